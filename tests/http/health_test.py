"""/health reports each failure and clears it after recovery. Also covers /ready and the access log."""

import concurrent.futures
import json
import os
import signal
import subprocess
import time
from pathlib import Path

import pytest

from harness.server import HOST, Server, slow_search
from harness.support import FULL, wait_until

# Only a token with the admin or metrics scope sees the details of a problem.
OPERATOR = {"Authorization": "Bearer operator-token-0123456789"}
WITH_TOKEN = {
    "server": {"tokens_env": "TOKENS"},
    "environment": {"TOKENS": "operator-token-0123456789 scopes=read,write,admin,metrics"},
}


def health(server):
    return server.json("GET", "/health", headers=OPERATOR)[1]


def degraded_by(server, *fragments):
    """True if the server is degraded and one problem contains all `fragments`."""
    report = health(server)
    return (
        report["status"] == "degraded"
        and report["degraded"] is True
        and any(all(fragment in problem for fragment in fragments) for problem in report["problems"])
    )


def is_healthy(server):
    report = health(server)
    return report["status"] == "healthy" and report["degraded"] is False and report["problems"] == []


def test_reports_removed_directory():
    with Server(**WITH_TOKEN) as server:
        assert wait_until(lambda: health(server)["checked_ms_ago"] >= 0 and is_healthy(server)), "healthy at first"
        assert health(server)["mounts"] == {"total": 2, "pending": 0, "mounted": 2, "failed": 0}
        server.data.rmdir()
        assert wait_until(lambda: degraded_by(server, "mount /local", "was removed")), health(server)
        assert health(server)["mounts"] == {"total": 2, "pending": 0, "mounted": 1, "failed": 1}
        assert server.request("GET", "/health")[0] == 200, "a degraded server still returns 200"
        for method, route in (("PUT", "files"), ("POST", "files"), ("POST", "directories")):
            status, _, body = server.request(method, f"/api/v1/{route}?path=/local/a", b"", OPERATOR)
            assert status == 500 and b"was removed" in body, (method, route, body)
        assert server.request("PUT", "/api/v1/files?path=/memfs/a", b"x", OPERATOR)[0] == 200
        assert server.json("POST", "/api/v1/unmount", {"path": "/local"}, OPERATOR)[0] == 200
        assert wait_until(lambda: is_healthy(server)), f"healthy after the unmount: {health(server)}"


def test_reports_unreachable_provider(redis):
    cache = {"provider": "redis", "operation_timeout_ms": 5000, "redis": {"endpoints": [redis.url]}}
    with Server(cache=cache) as server:
        assert server.url, server.start_error
        server.succeed("PUT", "/api/v1/files?path=/local/a", b"x")
        read = lambda: server.request("GET", "/api/v1/files?path=/local/a")
        read()
        assert wait_until(lambda: is_healthy(server)), f"healthy at first: {health(server)}"
        redis.kill()
        assert wait_until(lambda: read() and degraded_by(server, "cache provider redis")), health(server)
        assert read()[2] == b"x", "reads go to the backend"
        redis.start()
        assert wait_until(lambda: read() and is_healthy(server)), f"healthy after the restart: {health(server)}"


def test_reports_full_redis(redis):
    cache = {"provider": "redis", "operation_timeout_ms": 5000, "redis": {"endpoints": [redis.url]}}
    with Server(cache=cache) as server:
        (server.data / "a").write_bytes(b"x")
        read = lambda: server.request("GET", "/api/v1/files?path=/local/a")[2] == b"x"
        assert wait_until(lambda: is_healthy(server)), health(server)
        redis.succeed("CONFIG", "SET", "maxmemory-policy", "noeviction", "maxmemory", "1")
        assert wait_until(lambda: read() and degraded_by(server, "cache provider redis", "is full")), health(server)
        assert server.request("GET", "/ready")[0] == 200
        if FULL:  # the state lasts 30 s
            redis.succeed("CONFIG", "SET", "maxmemory", "0")
            assert wait_until(lambda: read() and is_healthy(server), 120), health(server)


@pytest.mark.integration
@pytest.mark.skipif(os.geteuid() != 0, reason="mounting a loop device requires root")
def test_reports_failed_cache_disk(tmp_path):
    image, disk = tmp_path / "image", tmp_path / "disk"
    disk.mkdir()
    with image.open("wb") as file:
        file.truncate(400 << 20)  # XFS needs at least 300 MiB
    subprocess.run(["mkfs.xfs", "-q", image], check=True)
    subprocess.run(["mount", "-o", "loop", image, disk], check=True)
    try:
        (disk / "cache").mkdir()
        settings = {"directories": [disk / "cache"], "capacity_bytes": "8MiB", "min_free_bytes": 0}
        with Server(cache={"provider": "embedded", "embedded": {"disk": settings}}, **WITH_TOKEN) as server:
            assert server.url, server.start_error
            assert wait_until(lambda: is_healthy(server)), f"healthy at first: {health(server)}"
            subprocess.run(["xfs_io", "-x", "-c", "shutdown -f", disk], check=True)

            def write_and_read():
                server.succeed("PUT", "/api/v1/files?path=/local/a", b"x", OPERATOR)
                # This writes the entry to the cache disk.
                server.json("POST", "/api/v1/cache/warm", {"path": "/local", "load": "subtree"}, OPERATOR)
                return server.request("GET", "/api/v1/files?path=/local/a", headers=OPERATOR)[2]

            fragments = [str(disk), "the disk is fenced", "EIO"]
            assert wait_until(lambda: write_and_read() and degraded_by(server, *fragments)), health(server)
            metrics = server.json("GET", "/api/v1/cache/stats", headers=OPERATOR)[1]["provider_metrics"]
            assert any("EIO" in name for name in metrics), f"the statistics show the error: {sorted(metrics)}"
            assert write_and_read() == b"x", "files are served without the disk"
    finally:
        subprocess.run(["umount", "-l", disk], check=True)


def test_reports_busy_workers():
    """One worker, and a second request that waits for it."""
    with Server({"worker_threads": 1, "queue_limit": 200}, cache={"enabled": False}) as server:
        with concurrent.futures.ThreadPoolExecutor(2) as pool, slow_search(server) as search:
            searches = [pool.submit(server.json, "POST", "/api/v1/grep", search) for _ in range(2)]
            assert wait_until(lambda: degraded_by(server, "workers are busy")), health(server)
        assert [future.result()[0] for future in searches] == [200, 200]
        assert wait_until(lambda: is_healthy(server)), f"healthy after the searches: {health(server)}"


def test_not_ready_after_sigterm(server):
    assert server.json("GET", "/ready") == (200, {"ready": True})
    with server.socket() as probe, server.socket() as upload:
        probe.sendall(b"GET /ready HTTP/1.1\r\n" + HOST)
        upload.sendall(b"PUT /api/v1/files?path=/local/x HTTP/1.1\r\n" + HOST + b"Content-Length: 2\r\n\r\na")
        assert wait_until(lambda: server.metric("ragfs_http_buffered_bytes") == 1), "the upload has begun"
        start = time.monotonic()
        server.process.send_signal(signal.SIGTERM)

        def is_draining():
            try:
                return server.request("GET", "/ready")[0] == 503
            except ConnectionError:
                assert time.monotonic() - start >= 0.5, "a draining server accepts connections for 500 ms"
                return True

        assert wait_until(is_draining)
        probe.sendall(b"\r\n")
        assert probe.recv(1000).startswith(b"HTTP/1.1 503")
        upload.sendall(b"b")
        assert upload.recv(1000).startswith(b"HTTP/1.1 200"), "the request in progress completes"
    assert server.process.wait(20) == 0
    assert (server.data / "x").read_bytes() == b"ab"


def test_access_log_path_is_relative_to_the_configuration():
    with Server(
        {"access_log": "logs/access.jsonl"}, ["--log-format", "json"], before=lambda home: (home / "logs").mkdir()
    ) as server:
        assert server.start_error == ""
        for query in ("", "&token=secret"):
            server.request("GET", f"/api/v1/stat?path=/local{query}", headers={"Authorization": "Bearer secret"})
        log = server.home / "logs" / "access.jsonl"
        assert wait_until(lambda: log.exists() and log.read_text().count("\n") == 2), f"the log is at {log}"
        lines = [json.loads(line) for line in log.read_text().splitlines()]
        assert [(line["method"], line["route"], line["path"], line["status"]) for line in lines] == [
            ("GET", "/api/v1/stat", "/local", 200),
            ("GET", "/api/v1/stat", "/local", 400),
        ]
        assert "secret" not in log.read_text(), "no secrets"
        assert not Path("logs").exists(), "nothing is created in the working directory"
