"""/health tells the truth: what does not work is named, and is gone from it when it works again. /ready, the log."""

import concurrent.futures
import json
import os
import signal
import subprocess
from pathlib import Path

import pytest

from ragfs_server import HOST, Server, slow_search
from support import wait_until

# Only a token with the admin or metrics scope sees the details of a problem.
OPERATOR = {"Authorization": "Bearer operator-token-0123456789"}
WITH_TOKEN = {"server": "tokens_env: TOKENS",
              "environment": {"TOKENS": "operator-token-0123456789 scopes=read,write,admin,metrics"}}


def health(server):
    return server.json("GET", "/health", headers=OPERATOR)[1]


def degraded_by(server, *words):
    """True when a problem holds all the words."""
    found = health(server)
    return (found["status"] == "degraded" and found["degraded"] is True
            and any(all(word in problem for word in words) for problem in found["problems"]))


def is_healthy(server):
    found = health(server)
    return found["status"] == "healthy" and found["degraded"] is False and found["problems"] == []


def test_a_directory_that_is_gone():
    with Server(**WITH_TOKEN) as server:
        assert wait_until(lambda: health(server)["checked_ms_ago"] >= 0 and is_healthy(server)), "healthy at first"
        assert health(server)["mounts"] == {"total": 2, "pending": 0, "mounted": 2, "failed": 0}
        server.data.rmdir()
        assert wait_until(lambda: degraded_by(server, "mount /local", "was removed")), f"it is named: {health(server)}"
        assert health(server)["mounts"] == {"total": 2, "pending": 0, "mounted": 1, "failed": 1}
        assert server.request("GET", "/health")[0] == 200, "degraded is not down: the other mount works"
        assert server.request("PUT", "/api/v1/files?path=/memfs/a", b"x", OPERATOR)[0] == 200
        assert server.json("POST", "/api/v1/unmount", {"path": "/local"}, OPERATOR)[0] == 200
        assert wait_until(lambda: is_healthy(server)), f"and healthy again without it: {health(server)}"


def test_a_provider_that_is_gone(redis):
    cache = f'{{provider: redis, operation_timeout_ms: 5000, redis: {{endpoints: ["{redis.url}"]}}}}'
    with Server(cache=cache) as server:
        assert server.url, f"it starts: {server.start_error}"
        server.request("PUT", "/api/v1/files?path=/local/a", b"x")
        read = lambda: server.request("GET", "/api/v1/files?path=/local/a")  # noqa: E731
        read()
        assert wait_until(lambda: is_healthy(server)), f"healthy at first: {health(server)}"
        redis.kill()
        assert wait_until(lambda: read() and degraded_by(server, "cache provider redis")), (
            f"it is named: {health(server)}"
        )
        assert read()[2] == b"x", "reads go to the backend"
        redis.start()
        assert wait_until(lambda: read() and is_healthy(server)), f"and healthy again: {health(server)}"


@pytest.mark.integration
@pytest.mark.skipif(os.geteuid() != 0, reason="mounting a loop device requires root")
def test_a_cache_disk_that_failed(tmp_path):
    image, disk = tmp_path / "image", tmp_path / "disk"
    disk.mkdir()
    with image.open("wb") as file:
        file.truncate(400 << 20)  # the least that XFS takes
    subprocess.run(["mkfs.xfs", "-q", image], check=True)
    subprocess.run(["mount", "-o", "loop", image, disk], check=True)
    try:
        (disk / "cache").mkdir()
        sizes = "capacity_bytes: 16MiB, bucket_bytes: 1MiB, min_free_bytes: 0"
        settings = f"directories: ['{disk}/cache'], {sizes}, admission: on_put, flush_ms: 1"
        with Server(cache=f"{{provider: embedded, embedded: {{disk: {{{settings}}}}}}}", **WITH_TOKEN) as server:
            assert server.url, f"it starts: {server.start_error}"
            assert wait_until(lambda: is_healthy(server)), f"healthy at first: {health(server)}"
            subprocess.run(["xfs_io", "-x", "-c", "shutdown -f", disk], check=True)

            def write_and_read():
                server.request("PUT", "/api/v1/files?path=/local/a", b"x", OPERATOR)
                return server.request("GET", "/api/v1/files?path=/local/a", headers=OPERATOR)[2]

            words = [str(disk), "disk_fence_info", "EIO"]
            assert wait_until(lambda: write_and_read() and degraded_by(server, *words)), (
                f"it is named, and why: {health(server)}"
            )
            figures = server.json("GET", "/api/v1/cache/stats", headers=OPERATOR)[1]["provider_metrics"]
            assert any("EIO" in name for name in figures), f"in the statistics too: {sorted(figures)}"
            assert write_and_read() == b"x", "files are served without it"
    finally:
        subprocess.run(["umount", "-l", disk], check=True)


def test_workers_that_are_busy():
    """One worker, and a second request that waits for it."""
    with Server("worker_threads: 1\nqueue_limit: 200", cache="{enabled: false}") as server:
        with concurrent.futures.ThreadPoolExecutor(2) as pool, slow_search(server) as search:
            searches = [pool.submit(server.json, "POST", "/api/v1/grep", search) for _ in range(2)]
            assert wait_until(lambda: degraded_by(server, "workers are busy")), health(server)
        assert [one.result()[0] for one in searches] == [200, 200]
        assert wait_until(lambda: is_healthy(server)), f"and over with the work: {health(server)}"


@pytest.mark.serial  # a draining server accepts requests for only 500 ms
def test_ready_until_it_is_told_to_end(server):
    assert server.json("GET", "/ready") == (200, {"ready": True})
    with server.socket() as kept:
        kept.sendall(b"PUT /api/v1/files?path=/local/x HTTP/1.1\r\n" + HOST + b"Content-Length: 2\r\n\r\na")
        assert wait_until(lambda: server.metric("ragfs_http_buffered_bytes") == 1), "one is sending its body"
        server.process.send_signal(signal.SIGTERM)
        seen = []

        def ask():
            try:
                seen.append(server.request("GET", "/ready")[0])
            except OSError:
                seen.append(0)
            return 503 in seen

        assert wait_until(ask, 5), f"503 as soon as it is told: {seen}"
        kept.sendall(b"b")
        assert kept.recv(1000).startswith(b"HTTP/1.1 200"), "what had begun is finished"
    assert server.process.wait(20) == 0
    assert (server.data / "x").read_bytes() == b"ab"


def test_the_access_log_is_beside_its_configuration():
    with Server("access_log: logs/access.jsonl", before=lambda home: (home / "logs").mkdir()) as server:
        assert server.start_error == "", "it starts"
        for query in ("", "&token=secret"):
            server.request("GET", f"/api/v1/stat?path=/local{query}", headers={"Authorization": "Bearer secret"})
        log = server.home / "logs" / "access.jsonl"
        assert wait_until(lambda: log.exists() and log.read_text().count("\n") == 2), f"the log is at {log}"
        lines = [json.loads(line) for line in log.read_text().splitlines()]
        assert [(line["method"], line["route"], line["path"], line["status"]) for line in lines] == [
            ("GET", "/api/v1/stat", "/local", 200), ("GET", "/api/v1/stat", "/local", 400)
        ]
        assert "secret" not in log.read_text(), "no secrets"
        assert not Path("logs").exists(), "nothing in the directory it was started from"
