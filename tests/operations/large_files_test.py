"""Large files in S3 and SQL are cached in blocks."""

import contextlib
import json
import os
import random
import subprocess
import time

import pytest

from harness.command import PROGRAM, ragfs, ragfs_json
from harness.config import HITS_OPTION, agfs_config, write_config
from harness.levels import full
from harness.roots import database_url, make_tree
from harness.s3_proxy import Recorded, S3Proxy
from harness.s3_servers import KEY, SECRET
from harness.server import Server
from harness.support import run

pytestmark = pytest.mark.integration
MIB = 1 << 20
CONTENT = random.Random(1).randbytes(18 * MIB + 1)
FILE = "/api/v1/files?path=/a/large"


@contextlib.contextmanager
def serve(*options):
    """Yields a function that sends a request and returns the body of its response."""
    with Server.of(*options) as server, contextlib.closing(server.connection()) as connection:

        def request(target=FILE, status=200, **headers) -> bytes:
            connection.request("GET", target, headers={name.replace("_", "-"): text for name, text in headers.items()})
            response = connection.getresponse()
            assert response.status == status
            return response.read()

        yield request


class Requests(list):
    """A handler for the proxy. It records the requests for the large file."""

    ignores_headers = False

    def __call__(self, request, forward):
        if request.path.endswith("/large"):
            self.append(Recorded.of(request))
            if self.ignores_headers:  # the signature covers them, so the object must be public
                for name in ("range", "if-match", "authorization", "x-amz-content-sha256", "x-amz-date"):
                    request.headers.pop(name, None)
        return forward(request)


@pytest.fixture
def source(tmp_path):
    return make_tree(tmp_path / "source", {"a/large": CONTENT, "a/small": b"0123456789", "a/empty": b""})


@pytest.fixture
def sent(minio, s3_root, source, monkeypatch):
    """The requests for the large file."""
    requests = Requests()
    with S3Proxy(minio, requests) as proxy:
        monkeypatch.setenv("AWS_ENDPOINT_URL", proxy.url)
        ragfs("--root", s3_root, "import", source, "/")
        time.sleep(2)  # the version of a younger file confirms nothing
        requests.clear()
        yield requests


def check_reads(request):
    for first, last in ((0, 0), (MIB - 5, MIB + 5), (3, 2 * MIB), (5 * MIB + 1, 15 * MIB), (18 * MIB - 9, 99 * MIB)):
        assert request(status=206, Range=f"bytes={first}-{last}") == CONTENT[first : last + 1]
    assert request(status=206, Range="bytes=-7") == CONTENT[-7:]
    assert request(Range="bytes=0-5", If_Range='"other"') == request(FILE + "&stream=true") == CONTENT
    assert request(FILE + "&size=0") == request(status=304, If_None_Match="*") == b""
    request(status=416, Range=f"bytes={99 * MIB}-")


def test_s3_requests(s3_root, sent):
    with serve("--root", s3_root, *HITS_OPTION) as request:
        assert request(status=206, Range=f"bytes={9 * MIB}-{9 * MIB + 9}") == CONTENT[9 * MIB : 9 * MIB + 10]
        assert len(sent) == 1
        assert request() == CONTENT
        assert len(sent) == 6 and all(headers.get("if-match") for _, _, headers in sent[1:])
        check_reads(request)
        assert len(sent) == 6
        assert request("/api/v1/files?path=/a/small", 206, Range="bytes=2-4") == b"234"
        request("/api/v1/files?path=/a/empty", 416, Range="bytes=0-4")
        request("/api/v1/files?path=/a/missing", 404, Range="bytes=0-4")
        ragfs("--root", s3_root, "write", "/a/large", stdin="x" * 2 * MIB)
        assert request() == b"x" * 2 * MIB


@pytest.mark.full
def test_store_that_ignores_ranges_and_conditions(minio, s3_root, sent):
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::tree/*"}
    run(
        [
            "curl",
            "--silent",
            "--fail",
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
            "--user",
            f"{KEY}:{SECRET}",
            "--header",
            "x-amz-content-sha256: UNSIGNED-PAYLOAD",
            "--request",
            "PUT",
            f"{minio}/tree?policy=",
            "--data-binary",
            json.dumps({"Version": "2012-10-17", "Statement": [statement]}),
        ]
    )
    sent.ignores_headers = True
    with serve("--root", s3_root, *HITS_OPTION) as request:
        assert request() == request() == CONTENT
        assert [method for method, _, _ in sent].count("GET") == 1


@pytest.mark.integration
@pytest.mark.parametrize("store", ["disk", full("redis"), "shared"])
def test_blocks_survive_a_restart(s3_root, sent, store, redis, tmp_path):
    cache = {
        "provider": "redis",
        "operation_timeout_ms": 30_000,
        "shared": store == "shared",
        "redis": {"endpoints": [f"redis://127.0.0.1:{redis.port}"]},
    }
    s3 = {"bucket": "tree", "prefix": "some/prefix", "endpoint": os.environ["AWS_ENDPOINT_URL"]}
    config = tmp_path / "ragfs.yaml"
    write_config(config, agfs_config(mounts=[{"path": "/", "type": "s3fs", "s3": s3}], cache=cache))
    options = ["--root", s3_root, "--cache-dir", tmp_path / "cache"] if store == "disk" else ["-c", config]
    assert subprocess.check_output([PROGRAM, *options, "cat", "/a/large"]) == CONTENT
    sent.clear()
    with serve(*options, *HITS_OPTION) as request:
        assert request() == CONTENT
        assert [method for method, _, _ in sent] in ([], ["HEAD"])
        assert ragfs_json(*options, "cache", "purge", "--account", "a")
        assert request() == CONTENT and len(sent) >= 4


@pytest.mark.parametrize("kind", ["sqlite", "postgresql", "mariadb"])
@pytest.mark.full
def test_databases(kind, source, tmp_path, request):
    root = f"sqlite://{tmp_path}/tree.db" if kind == "sqlite" else database_url(kind, request.getfixturevalue(kind))
    ragfs("--root", root, "import", source, "/")
    with serve("--root", root, *HITS_OPTION) as get:

        def bytes_from_backend() -> int:
            check_reads(get)
            return json.loads(get("/api/v1/cache/stats"))["counters"]["bytes_from_backend"]

        assert bytes_from_backend() == bytes_from_backend() >= len(CONTENT)
