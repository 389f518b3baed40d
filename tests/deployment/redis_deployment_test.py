"""Redis behind twemproxy (nutcracker), with restricted ACL users, and with low size limits."""

import contextlib
import json
import re
import socket
import subprocess

import pytest

from harness.command import succeeds
from harness.config import agfs_config, local_mount
from harness.deployed import config_file, errors, python_calls, server, write_files
from harness.support import ROOT, reserved_port, wait_for_file_events, wait_until

pytestmark = pytest.mark.integration

MIB = 1 << 20


@contextlib.contextmanager
def twemproxy(folder, redis):
    """Yields the URL of a proxy with default settings."""
    with reserved_port() as port, reserved_port() as stats_port:
        password = f"  redis_auth: {redis.password}\n" if redis.password else ""
        (folder / "proxy.yml").write_text(
            f"pool:\n  listen: 127.0.0.1:{port}\n  redis: true\n{password}  servers:\n   - 127.0.0.1:{redis.port}:1\n"
        )
        with subprocess.Popen(
            ["/usr/sbin/nutcracker", "-c", folder / "proxy.yml", "-a", "127.0.0.1", "-s", str(stats_port)]
        ) as proxy:

            def listens():
                with socket.socket() as probe:
                    return probe.connect_ex(("127.0.0.1", port)) == 0

            try:
                assert wait_until(listens)
                yield f"redis://127.0.0.1:{port}"
            finally:
                proxy.kill()


def cache_section(url: str, **redis) -> dict:
    return {
        "provider": "redis",
        "operation_timeout_ms": 10_000,
        "near_cache_bytes": 0,
        "max_file_size_bytes": 8 * MIB,
        "redis": {"endpoints": [url], "connect_timeout_ms": 10_000, **redis},
    }


def cached_server(url: str, password: str = "", **redis):
    if password:
        redis["password_env"] = "REDIS_PASSWORD"
    return server(cache=cache_section(url, **redis), environment={"REDIS_PASSWORD": password})


def get(http, name: str) -> bytes:
    status, _, body = http.request("GET", f"/api/v1/files?path=/local/{name}")
    return body if status == 200 else status


def put(http, name: str, content: bytes) -> None:
    assert http.request("PUT", f"/api/v1/files?path=/local/{name}", content)[0] == 200


def counters(http) -> dict:
    return http.json("GET", "/api/v1/cache/stats")[1]["counters"]


def is_hit(http, name: str) -> bool:
    before = counters(http)["file_hit"]
    get(http, name)
    return counters(http)["file_hit"] > before


def check_queue_and_locks(url: str, **redis) -> None:
    config = {
        "service_name": "s",
        "pathlock": {"provider": "cache"},
        "cache": {
            "runtime_enabled": True,
            "provider": "redis",
            "redis": {"endpoints": [url], "command_timeout_ms": 10_000, **redis},
        },
    }
    results, _ = python_calls(
        [
            ["mount", "queuefs", "/q", {"backend": "cache", "service_name": "s"}],
            ["mount", "memfs", "/m", {}],
            ["write", "/m/f", "locked"],
            ["mkdir", "/q/jobs"],
            ["write", "/q/jobs/enqueue", "job"],
            ["read", "/q/jobs/size"],
            ["read", "/q/jobs/dequeue"],
        ],
        config=config,
    )
    assert not errors(results) and json.loads(results[-1])["data"] == "job", results


@pytest.mark.parametrize("password", ["", "secret"])
def test_the_cache_works_through_a_proxy(tmp_path, redis, password):
    if password:
        redis.require_password(password)
    with twemproxy(tmp_path, redis) as url, cached_server(url, password) as http:
        put(http, "f", b"one")
        assert is_hit(http, "f")
        batch = {"path": "/local/d", "content": "two", "abstract": "three"}
        assert http.json("POST", "/api/v1/context", batch)[0] == 200
        wait_for_file_events(http.process.pid)
        assert get(http, "d/.abstract.md") == b"three" and is_hit(http, "d/.abstract.md")
        assert counters(http)["breaker_opened"] == counters(http)["delete_failed"] == counters(http)["set_failed"] == 0


def test_a_restart_behind_a_proxy_serves_nothing_stale(tmp_path, redis):
    with twemproxy(tmp_path, redis) as url, cached_server(url) as http:
        for name in ("changed", "removed", "kept"):
            put(http, name, b"old")
        assert redis.cli("SAVE") == "OK"
        put(http, "changed", b"new")
        assert http.request("DELETE", "/api/v1/files?path=/local/removed")[0] == 200
        redis.kill()
        redis.start()  # with the old values; the connection to the proxy stays open
        assert wait_until(lambda: is_hit(http, "kept"))
        assert (get(http, "changed"), get(http, "removed")) == (b"new", 404)


def test_queues_and_locks_work_through_a_proxy(tmp_path, redis):
    with twemproxy(tmp_path, redis) as url:
        check_queue_and_locks(url)
        assert redis.calls("hset") > 0
        mounts = [local_mount(tmp_path, "/")]
        assert "proxies" in succeeds("-c", config_file(tmp_path, mounts=mounts, cache=cache_section(url)), "doctor")


def documented_acl(use: str) -> list[str]:
    row = re.search(rf"^\| {use} .*?\| `(.*?)`", (ROOT / "docs/guides/redis.md").read_text(), re.MULTILINE)
    return row.group(1).split()


def test_the_documented_permissions_suffice_for_queues_and_locks(redis):
    redis.succeed(
        "ACL",
        "SETUSER",
        "app",
        "on",
        ">pw",
        "~*",
        *documented_acl("everything"),
        *documented_acl("queues"),
        *documented_acl("path locks"),
    )
    check_queue_and_locks(redis.url, username="app", password="pw")
    assert redis.cli("ACL", "LOG") == ""


@pytest.mark.parametrize(
    "use, file",
    [
        ("queues", "backends/queue/redis_queue_store.cc"),
        ("path locks", "locks/redis/redis_lock_store.cc"),
        ("the invalidation log", "coordination/redis/redis_log.cc"),
    ],
)
def test_the_permissions_of_each_use_cover_its_scripts(use, file):
    commands = re.findall(r"redis\.call\('(\w+)'", (ROOT / "ragfs" / file).read_text())
    allowed = documented_acl("everything") + documented_acl(use)
    assert commands and not [name for name in commands if f"+{name.lower()}" not in allowed]


@pytest.mark.parametrize("access", ["administrator", "acl", "proxy"])
@pytest.mark.parametrize("setting", ["proto-max-bulk-len", "client-query-buffer-limit"])
def test_a_size_limit_affects_only_large_values(tmp_path, redis, monkeypatch, setting, access):
    assert redis.cli("CONFIG", "SET", setting, "2mb") == "OK"
    redis.succeed("ACL", "SETUSER", "app", "on", ">pw", "~*", "+@all", "-@dangerous")
    write_files(tmp_path / "data", {"large": "x" * (3 * MIB), "medium": "y" * (MIB + MIB // 2), "small": "z"})
    monkeypatch.setenv("REDIS_PASSWORD", "pw")
    login = {"username": "app", "password_env": "REDIS_PASSWORD"} if access == "acl" else {}
    with twemproxy(tmp_path, redis) if access == "proxy" else contextlib.nullcontext(redis.url) as url:
        config = agfs_config(cache={"enabled": True, **cache_section(url, **login)})
        results, _ = python_calls(
            [
                ["mount", "localfs", "/l", {"local_dir": tmp_path / "data"}],
                *[["read", "/l/large"]] * 12,
                ["write", "/l/large", 4 * MIB],
                ["read", "/l/large"],
                *[["read", "/l/medium"], ["read", "/l/small"]] * 2,
                ["cache_stats"],
            ],
            ragfs_config=config,
        )
    assert not errors(results) and results[12] == 3 * MIB and results[14] == 4 * MIB
    stats = results[-1]["counters"]
    assert (stats["fill_failed"], stats["set_failed"], stats["file_hit"]) == (13, 1, 2), stats
    assert stats["breaker_opened"] == stats["new_epoch"] == 0


def test_a_value_cannot_evict_the_whole_cache(redis):
    redis.succeed("CONFIG", "SET", "maxmemory", "4mb", "maxmemory-policy", "allkeys-lru")
    with cached_server(redis.url) as http:
        put(http, "small", b"z")
        put(http, "large", b"x" * (5 * MIB))
        assert is_hit(http, "small") and "evicted_keys:0" in redis.cli("INFO", "stats")


def test_the_limit_is_named(tmp_path, redis):
    redis.succeed("CONFIG", "SET", "proto-max-bulk-len", "1mb")
    mounts = [local_mount(tmp_path, "/")]
    report = succeeds("-c", config_file(tmp_path, mounts=mounts, cache=cache_section(redis.url)), "doctor")
    assert "proto-max-bulk-len of 1048576" in report
    queue = [{"path": "/q", "type": "queuefs", "queue": {"in_redis": True}}]
    with server(cache=cache_section(redis.url), mounts=queue) as http:
        assert http.request("POST", "/api/v1/directories?path=/q/jobs")[0] == 201
        enqueue = lambda size: http.json("PUT", "/api/v1/files?path=/q/jobs/enqueue", b"x" * size)
        status, reply = enqueue(MIB + 1)
        assert status == 413 and "proto-max-bulk-len" in reply["error"], reply
        assert enqueue(10)[0] == 200
        redis.succeed("CONFIG", "SET", "proto-max-bulk-len", "512mb")
        assert wait_until(lambda: enqueue(MIB + 1)[0] == 200, 10), "a raised limit takes effect without a restart"
