"""A server on S3 keeps its hits under ordinary activity, and regains them soon after a fault or a misconfiguration."""

import contextlib
import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.hosts import Host
from harness.nodes import wait_for
from harness.redis_server import RedisServer
from harness.s3_proxy import S3Proxy
from harness.served_prefix import RECORD, call, command, prefix_mount, serve
from harness.server import Server
from harness.shared_minio import minio  # noqa: F401 (a fixture)

pytestmark = pytest.mark.integration

RECOVERY_S = 18  # allows for a slow machine; tests/redis/epoch_policy_test.cc checks the 10 s on a manual clock


@pytest.fixture(params=["embedded", "redis"])
def provider(request):
    """The cache settings for a provider in the server's process, and for a remote one."""
    if request.param == "embedded":
        yield {}
        return
    with RedisServer() as redis:
        yield {"provider": "redis", "redis": {"endpoints": [redis.url]}, "coordination": {"read_lease_ms": 200}}


def coordination(server: Server) -> dict:
    return json.loads(server.request("GET", "/api/v1/cache/stats")[2])["coordination"]["/t"]


def wait_for_recovery(server: Server, mode: str, content: bytes, changes_before: int) -> None:
    def has_recovered() -> bool:
        assert call(server, "files", "/f") == content
        state = coordination(server)
        return state["mode"] == mode and state["epoch_changes"] > changes_before

    start = time.monotonic()
    wait_for(has_recovered, server.stderr, RECOVERY_S, interval_s=0.25)
    print(f"recovered after {time.monotonic() - start:.1f} s")


@contextlib.contextmanager
def recorded(endpoint: str, intercept=lambda request, forward: forward(request)):
    """Yields a proxy's endpoint and its requests, without the reads of the epoch record and recursive listings."""
    requests = []

    def record(request, forward):
        is_recursive = "list-type" in request.query and "delimiter" not in request.query
        if request.method != "GET" or not (RECORD in request.target or is_recursive):
            requests.append(f"{request.method} {request.target}")
        return intercept(request, forward)

    with S3Proxy(endpoint, record) as proxy:
        yield proxy.url, requests


def test_the_first_read_of_a_small_file_is_one_request(minio, tmp_path):
    files = {"/a/small": "x", "/b/empty": "", "/c/limit": "y" * (1 << 20), "/d/large": "z" * ((1 << 20) + 2)}
    with recorded(minio) as (store, requests):
        for path, content in files.items():
            command(tmp_path, prefix_mount(store), "write", f"/t{path}", data=content)
        with serve(prefix_mount(store)) as server:
            for path, content in files.items():
                requests.clear()
                assert [call(server, "files", path) for _ in range(2)] == [content.encode()] * 2
                if 0 < len(content) <= 1 << 20:
                    assert [r for r in requests if path[1:3] in r.replace("%2F", "/")] == [f"GET /tree/p{path}"]
            call(server, "files", "/e/missing", status=404)


def test_a_write_elsewhere_does_not_cost_a_listing(minio, provider):
    def intercept(request, forward):
        if request.method == "PUT" and "/p/a/" in request.path:
            call(server, "files", "/b/0", b"x")
        return forward(request)

    with recorded(minio, intercept) as (store, requests), serve(prefix_mount(store), **provider) as server:
        for number in range(5):
            if number == 4:
                time.sleep(1.5)  # the read lease ends
            call(server, "files", f"/a/{number}", b"x")
            requests.clear()
            assert len(json.loads(call(server, "directories", "/a"))["files"]) == number + 1
            assert number == 0 or not [r for r in requests if "a%2F" in r]


def test_a_directory_of_50000_entries_proves_absence(minio, provider):
    def intercept(request, forward):  # storing that many objects would take minutes
        if request.query.get("prefix") != "p/big/" or "delimiter" not in request.query:
            return forward(request)
        first = int(request.query.get("continuation-token", 0))
        page = "".join(
            f"<CommonPrefixes><Prefix>p/big/{n:036}/</Prefix></CommonPrefixes>" for n in range(first, first + 1000)
        )
        more = f"<IsTruncated>true</IsTruncated><NextContinuationToken>{first + 1000}</NextContinuationToken>"
        page += more if first < 49_000 else "<IsTruncated>false</IsTruncated>"
        return 200, {}, f"<ListBucketResult>{page}</ListBucketResult>".encode()

    with recorded(minio, intercept) as (store, requests), serve(prefix_mount(store), **provider) as server:

        def is_listed() -> bool:  # misses start the listing in the background
            name = f"missing{time.monotonic_ns()}"
            call(server, "stat", f"/big/{name}", status=404)
            return not [r for r in requests if name in r]

        wait_for(is_listed, server.stderr)
        for written in (f"/big/{7:036}/message", "/big/new/message"):
            call(server, "files", written, b"x")
            requests.clear()
            call(server, "stat", written.removesuffix("/message"))
            for route in ("stat", "files", "directories"):
                call(server, route, "/big/other/file", status=404)
            assert not [r for r in requests if "big" in r]


def test_a_command_that_only_reads_creates_nothing(minio, tmp_path):
    with recorded(minio) as (store, requests):
        for verb in ("ls", "tree", "stat"):
            assert command(tmp_path, prefix_mount(store, "mistyped"), verb, "/t") == ""
        assert requests and all(request.startswith(("GET", "HEAD")) for request in requests)


@pytest.mark.full
def test_a_slow_store_fails_no_read(minio, tmp_path):
    delay_s = 0

    def intercept(request, forward):
        time.sleep(delay_s)
        return forward(request)

    targets = [("files", "/d/f"), ("stat", "/d/f"), ("directories", "/d")]
    with S3Proxy(minio, intercept) as proxy, serve(prefix_mount(proxy.url)) as server, ThreadPoolExecutor() as pool:
        call(server, "files", "/d/f", b"x")
        for delay_s in (0, 3.5, 6):
            time.sleep(2.1)  # the epoch lease
            list(pool.map(lambda target: call(server, *target), targets))
        command(tmp_path, prefix_mount(proxy.url), "ls", "/t/d")


@pytest.mark.full
@pytest.mark.parametrize("cause", ["restart", "outage", "no Redis", "spelling"])
def test_repeated_faults_do_not_delay_the_recovery(minio, tmp_path, cause):
    with RedisServer() as redis, serve(prefix_mount(minio), None if cause == "spelling" else redis) as server:
        for content in "0123":
            changes = coordination(server)["epoch_changes"]
            if cause == "spelling":
                command(tmp_path, prefix_mount(minio.replace("127.0.0.1", "localhost")), "write", "/t/f", data=content)
            elif cause == "no Redis":
                with Host() as host:
                    host.call(command, tmp_path, prefix_mount(minio), "write", "/t/f", data=content, **host.variables)
                call(server, "files", "/other", b"x")
            else:
                call(server, "files", "/f", content.encode())
                redis.kill()
                if cause == "outage":
                    call(server, "files", "/other", b"x")
                redis.start()
            wait_for_recovery(server, "host" if cause == "spelling" else "redis", content.encode(), changes)
