"""What a server stores in its provider: every entry can expire or be purged, and no directory is left out by name."""

import contextlib
import os
from pathlib import Path

import pytest

from harness.command import succeeds
from harness.config import s3_mount
from harness.module_process import ModuleProcess
from harness.redis_server import RedisServer
from harness.s3_deployed import use_keys
from harness.s3_proxy import S3Proxy
from harness.server import Server
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import wait_until

QUEUE = {"path": "/queue", "type": "queuefs", "queue": {"in_redis": True}}


def serve_with(redis: RedisServer, store: str, **cache) -> Server:
    """The entries, the invalidation log and a queue are all in `redis`."""
    cache = {"provider": "redis", "operation_timeout_ms": 5000, "redis": {"endpoints": [redis.url]}, **cache}
    server = Server(cache=cache, mounts=[s3_mount(store), QUEUE], default_mounts=False)
    assert server.url, server.start_error
    return server


def use_account(server: Server, account: str, directories: int) -> None:
    """Runs each kind of call that stores entries, and then removes or renames the directories."""
    server.succeed("POST", f"/api/v1/directories?path=/s3/{account}")
    server.succeed("PUT", f"/api/v1/files?path=/s3/{account}/large", os.urandom(3 << 20))
    server.succeed("GET", f"/api/v1/files?path=/s3/{account}/large")
    for number in range(directories):
        directory = f"/s3/{account}/d{number}"
        server.succeed("POST", f"/api/v1/directories?path={directory}")
        server.succeed("PUT", f"/api/v1/files?path={directory}/f.md", b"text")
        server.succeed("GET", f"/api/v1/tree?path=/s3/{account}")
        if number % 5 == 0:
            assert server.json("POST", f"/api/v1/rename?path={directory}", {"newPath": f"{directory}-moved"})[0] == 200
        else:
            server.succeed("DELETE", f"/api/v1/files?path={directory}&recursive=true")
    server.succeed("GET", f"/api/v1/tree?path=/s3/{account}")


def keys_of(redis: RedisServer) -> set[str]:
    return set(redis.cli("KEYS", "*").split())


def log_and_queue_keys(redis: RedisServer, server: Server) -> set[str]:
    """Call this before the server has stored any entry."""
    server.succeed("POST", "/api/v1/directories?path=/queue/q")
    server.succeed("PUT", "/api/v1/files?path=/queue/q/enqueue", b"job")
    server.succeed("PUT", "/api/v1/files?path=/s3/first.lock", b"")
    return keys_of(redis)


@contextlib.contextmanager
def lock_that_must_last(redis: RedisServer, directory: Path):
    """Holds a path lock of the account "acme" in `redis`, and checks at the end that it still excludes others."""
    cache = {"runtime_enabled": True, "provider": "redis", "redis": {"endpoints": [redis.url]}}
    sections = {"pathlock": {"provider": "cache"}, "cache": cache}
    acquire = ("pathlock_acquire_exact", {}, "/local/acme/held", 0.0)
    with ModuleProcess("localfs", {"local_dir": str(directory)}, sections=sections) as holder:
        holder(*acquire)
        yield
        with (
            ModuleProcess("localfs", {"local_dir": str(directory)}, sections=sections) as other,
            pytest.raises(RuntimeError, match="LockAcquisitionError"),
        ):
            other(*acquire)


@pytest.mark.integration
def test_every_entry_expires(minio, monkeypatch):
    use_keys(monkeypatch)
    with RedisServer() as redis, serve_with(redis, minio, default_ttl_seconds=2) as server:
        permanent = {key for key in log_and_queue_keys(redis, server) if redis.cli("TTL", key) == "-1"}
        use_account(server, "acme", directories=10)
        assert any(":acme:" in key for key in keys_of(redis))
        assert wait_until(lambda: not any(":acme:" in key for key in keys_of(redis))), keys_of(redis)
        assert {key for key in keys_of(redis) if redis.cli("TTL", key) == "-1"} == permanent
        assert server.cache_stats()["counters"]["subtree_generation_bump"] == 10
        assert b"job" in server.succeed("GET", "/api/v1/files?path=/queue/q/dequeue")


@pytest.mark.integration
def test_purge_removes_every_entry_of_the_account(minio, monkeypatch):
    use_keys(monkeypatch)
    with RedisServer() as redis, serve_with(redis, minio) as server:
        permanent = {key for key in log_and_queue_keys(redis, server) if redis.cli("TTL", key) == "-1"}
        for account in ("acme", "other"):
            use_account(server, account, directories=2)
        others = {key for key in keys_of(redis) if ":other:" in key}
        assert {key.split(":")[1] for key in keys_of(redis) if ":acme:" in key} == {"file", "dir"}

        succeeds("-c", server.config, "cache", "purge", "--account", "acme")
        assert not any(":acme:" in key for key in keys_of(redis))
        assert permanent and others and permanent | others <= keys_of(redis)


@pytest.mark.integration
def test_path_locks_are_neither_expired_nor_purged(minio, monkeypatch, tmp_path):
    use_keys(monkeypatch)
    with (
        RedisServer() as redis,
        lock_that_must_last(redis, tmp_path),
        serve_with(redis, minio, default_ttl_seconds=2) as server,
    ):
        use_account(server, "acme", directories=1)
        assert any(":file:" in key for key in keys_of(redis))
        assert wait_until(lambda: not any(":file:" in key for key in keys_of(redis))), keys_of(redis)
        succeeds("-c", server.config, "cache", "purge", "--account", "acme")


@pytest.mark.integration
def test_tree_is_cached_with_directories_named_like_control_files(minio, monkeypatch):
    use_keys(monkeypatch)
    with S3Proxy(minio) as proxy, Server(mounts=[s3_mount(proxy) | {"exclusive": True}]) as server:
        for path in ("", "/docs", "/messages", "/status", "/status/pid"):
            server.succeed("POST", f"/api/v1/directories?path=/s3/a{path}")
            server.succeed("PUT", f"/api/v1/files?path=/s3/a{path}/f.md", b"text")

        def trees() -> list[bytes]:
            return [server.succeed("GET", f"/api/v1/tree?path=/s3/{root}") for root in ("a", "a/messages")]

        first = trees()
        assert b"status/pid/f.md" in first[0]
        proxy.requests.clear()
        assert all(trees() == first for _ in range(10))
        assert [request for request in proxy.requests if ".ragfs-s3-epoch" not in request.path] == []
