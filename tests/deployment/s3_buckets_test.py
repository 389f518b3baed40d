"""s3fs on buckets with a rate limit, versioning or mandatory encryption, and within the limit on descriptors."""

import concurrent.futures
import itertools
import threading
import time

import pytest

from harness.command import PERMISSION, succeeds, try_ragfs
from harness.config import s3_mount
from harness.deployed import errors, read_files
from harness.s3_deployed import below, cli, module_calls, objects_below, put_objects, send, use_keys, without
from harness.s3_proxy import DENIED, Request, endpoint
from harness.s3_servers import KMS_KEY
from harness.server import Server
from harness.support import FULL

pytestmark = pytest.mark.integration

SLOW_DOWN = (503, {}, b"<Error><Code>SlowDown</Code></Error>")
SSE = "x-amz-server-side-encryption"


@pytest.fixture(autouse=True)
def root_key(monkeypatch):
    use_keys(monkeypatch)


class RateLimit:
    """A proxy's handler that accepts 30 requests in each second."""

    def __init__(self, store: str):
        self.store, self.counters = store, {}

    def __call__(self, request):
        counter = self.counters.setdefault(int(time.monotonic()), itertools.count())
        return send(self.store, request) if next(counter) < 30 else SLOW_DOWN


def test_commands_finish_under_a_rate_limit(minio, tmp_path):
    files = {f"d{i % 4}/{i}": "text" for i in range(70)}
    put_objects(minio, below("p/from", files))
    with endpoint(RateLimit(minio)) as url:
        options = cli(tmp_path, url, "p", attempts=2)
        assert len(succeeds(*options, "grep", "text", "/local").splitlines()) == len(files)
        succeeds(*options, "mv", "/local/from", "/local/to")
        succeeds(*options, "export", "/local/to", tmp_path / "out")
    assert read_files(tmp_path / "out") == files and objects_below(minio, "p/") == below("to", files)


def test_endless_throttling_ends_in_an_error(minio, tmp_path):
    with endpoint(lambda request: SLOW_DOWN if request.path.endswith("/f") else send(minio, request)) as url:
        for options in (
            [*cli(tmp_path, url, "p", stall_timeout_ms=600_000), "--timeout", "1"],
            cli(tmp_path, url, "p", stall_timeout_ms=500, attempts=2),
        ):
            put_objects(minio, {"p/f": "x"})
            assert try_ragfs(*options, "--json", "cat", "/local/f").returncode > 1


def check_versioned_bucket(store: str, tmp_path) -> None:
    enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    assert send(store, Request("PUT", "/tree", {"versioning": ""}, {}, enabled))[0] == 200
    kept = {f"k{i}/f": "k" for i in range(16)}
    with endpoint(lambda request: DENIED if "versioning" in request.query else send(store, request)) as proxy:
        for prefix, url in (("direct", store), ("proxied", proxy)):
            results, _ = module_calls(
                url,
                prefix,
                [
                    ["write", "/local/a/b/c/f", "x"],
                    ["write", "/local/gone/d/f", "x"],
                    ["mkdir", "/local/again"],
                    ["rm", "/local/gone", True],
                    ["rm", "/local/again"],
                    ["mkdir", "/local/again"],
                    ["mv", "/local/a/b", "/local/a/moved"],
                    ["ls", "/local"],
                ],
            )
            assert not errors(results), results
            assert {entry["name"] for entry in results[-1] if entry["isDir"]} == {"a", "again"}
            put_objects(store, below(prefix, kept))
            succeeds(*cli(tmp_path, url, prefix), "export", "/local", tmp_path / prefix)
            assert read_files(tmp_path / prefix) == {"a/moved/c/f": "x", **kept}
            assert not (tmp_path / prefix / "gone").exists() and not (tmp_path / prefix / "a/b").exists()


def test_versioning_at_minio(minio, tmp_path):
    check_versioned_bucket(minio, tmp_path)
    results, _ = module_calls(
        minio,
        "p",
        [
            ["write", "/local/f", "x"],
            ["rm", "/local/f"],
            ["ls", "/local"],
            ["mkdir", "/local/f"],
            ["write", "/local/f/hidden", "x"],
        ],
    )
    assert all("versions of a deleted file" in result["message"] for result in results[-2:]), results
    assert objects_below(minio, "p/") == {"backend_meta.json": ""}


def check_deleted_files_hide_nothing(store: str, tmp_path) -> None:
    """SeaweedFS counts deleted files towards max-keys, and then reports a short page as the last one."""
    deleted = [f"{letter}{i:03}" for letter in "am" for i in range(140)]
    # The store sorts each of these names after the longer ones that start with it.
    kept = {f"f{i}{suffix}": "k" for i in range(60) for suffix in ("", "-1", ".md")} | {"sub/f": "k", "z +%é": "k"}
    put_objects(store, {**below("gaps/d", dict.fromkeys(deleted, "x") | kept), "gaps/other/f0": "other"})
    for name in deleted:
        assert send(store, Request("DELETE", f"/tree/gaps/d/{name}", {}, {}))[0] == 204

    def small_pages(request):  # has the effect of 500 times as many files
        if "prefix" in request.query:
            request.query["max-keys"] = str(max(int(request.query.get("max-keys", 1000)) // 500, 2))
        return send(store, request)

    with endpoint(small_pages) as proxy:
        for url in (store, proxy):
            options = cli(tmp_path, url, "gaps")
            assert sorted(succeeds(*options, "ls", "/local/d").splitlines()) == sorted(
                name.replace("sub/f", "sub/") for name in kept
            )
            assert "not empty" in try_ragfs(*options, "rm", "/local/d").stderr
            results, _ = module_calls(url, "gaps", [["mv", "/local/other", "/local/d"]])
            assert "not empty" in results[-1]["message"].lower()

    def fails_to_report_versioning(request):
        if "versioning" in request.query:
            return 400, {}, b"<Error><Code>BadRequest</Code></Error>"
        status, headers, body = small_pages(request)
        headers = {name: value for name, value in headers.items() if name.lower() != "x-amz-version-id"}
        return status, {**headers, "Server": "SeaweedFS"}, body

    with endpoint(fails_to_report_versioning) as proxy:
        assert len(succeeds(*cli(tmp_path, proxy, "gaps"), "ls", "/local/d").splitlines()) == len(kept)


@pytest.mark.full
def test_versioning_at_seaweedfs(seaweedfs, tmp_path):
    check_versioned_bucket(seaweedfs, tmp_path)
    check_deleted_files_hide_nothing(seaweedfs, tmp_path)


@pytest.mark.parametrize("kind", ["minio", pytest.param("seaweedfs", marks=pytest.mark.full)])
def test_leading_slash_at_a_store_that_does_not_keep_it(kind, request, tmp_path):
    store = request.getfixturevalue(kind)
    succeeds(*cli(tmp_path, store, "/p"), "write", "-p", "/local/d/f", "text")
    succeeds(*cli(tmp_path, store, "/p"), "mv", "/local/d", "/local/e")
    assert "/local/e/f" in succeeds(*cli(tmp_path, store, "/p"), "grep", "text", "/local")
    assert objects_below(store, "p/")["e/f"] == "text"


def test_parallel_moves_stay_within_the_descriptor_limit(minio, monkeypatch):
    timeout_s = 120  # each move lasts about as long as all of them
    moves, limit = (64, 1024) if FULL else (16, 256)  # without a bound, each move takes 18 descriptors
    files = {f"{move}/{i}": "x" for move in range(moves) for i in range(16)}
    put_objects(minio, below("p/from", files))
    copying, all_copying, open_files = set(), threading.Event(), []

    def store(request):
        if "x-amz-copy-source" in request.headers:
            copying.add(request.path.split("/")[-2])
            if len(copying) == moves:
                all_copying.set()
            all_copying.wait(15)
            open_files.append(served.open_files())
        return send(minio, request)

    with endpoint(store) as url:
        mount = [s3_mount(url, prefix="p")]
        with Server(
            timeout_s=timeout_s,
            mounts=mount,
            server={"worker_threads": 2 * moves},
            prefix=["prlimit", f"--nofile={limit}"],
        ) as served:

            def move(i: int) -> int:
                return served.json("POST", f"/api/v1/rename?path=/s3/from/{i}", {"newPath": f"/s3/to/{i}"})[0]

            with concurrent.futures.ThreadPoolExecutor(moves) as pool:
                assert set(pool.map(move, range(moves))) == {200}
    assert max(open_files) < limit * 3 // 4 and objects_below(minio, "p/") == below("to", files)


def test_encryption_is_requested_for_every_new_object(minio, tmp_path, monkeypatch):
    denied = []

    def policy(request):
        creates = "uploads" in request.query or (request.method == "PUT" and not request.query)
        if creates == (SSE in request.headers):
            return send(minio, request)
        denied.append(request.path)
        return DENIED

    with endpoint(policy) as url:
        options = cli(
            tmp_path,
            url,
            "p",
            "filesystem",
            server_side_encryption="aws:kms",
            sse_kms_key_id=KMS_KEY,
            part_bytes="5MiB",
        )
        succeeds(*options, "mkdir", "/local/d")
        succeeds(*options, "write", "/local/d/large", stdin="x" * (6 << 20))
        succeeds(*options, "mv", "/local/d", "/local/e")
        assert "unencrypted" not in succeeds(*options, "doctor")
        assert not errors(module_calls(url, "p", [["write", "/local/m/f", "x"]], server_side_encryption="AES256")[0])
        assert denied == []
        assert try_ragfs(*cli(tmp_path, url, "p"), "write", "/local/f", "x").returncode == PERMISSION
        monkeypatch.setenv("RAGFS_S3_SERVER_SIDE_ENCRYPTION", "AES256")
        succeeds(*cli(tmp_path, url, "p"), "write", "/local/f", "x")
    for key, kind in (("e/large", "aws:kms"), ("m/f", "AES256"), ("f", "AES256")):
        assert send(minio, Request("HEAD", f"/tree/p/{key}", {}, {}))[1][SSE] == kind
    with endpoint(without(minio, (SSE,), ignore=True)) as url:
        assert "unencrypted" in try_ragfs(*cli(tmp_path, url, "p"), "doctor").stdout
