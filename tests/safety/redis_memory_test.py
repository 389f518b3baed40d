"""A cache in Redis displaces no queue or lock, and one large file does not displace the other entries."""

import json
import os
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.command import succeeds, try_ragfs
from harness.config import HITS, local_mount
from harness.deployed import config_file, server
from harness.redis_server import RedisServer
from harness.reloading import python_module

pytestmark = pytest.mark.integration
QUEUE = {"path": "/queue", "type": "queuefs", "queue": {"in_redis": True}}


def limited_redis(policy: str) -> RedisServer:
    return RedisServer("--maxmemory", "24mb", "--maxmemory-policy", policy)


def cache_in(redis: RedisServer) -> dict:
    return {
        "provider": "redis",
        "operation_timeout_ms": 5000,
        "near_cache_bytes": 0,
        "redis": {"endpoints": [redis.url]},
    }


def serve(redis: RedisServer, *mounts: dict):
    return server(cache=cache_in(redis), mounts=mounts)


def make_files(folder) -> list[str]:
    """Creates twice as much as the server can hold."""
    sizes = [900_000, 30_000, 270_000] * 40
    for number, size in enumerate(sizes):
        (folder / str(number)).write_bytes(os.urandom(size))
    return [f"/local/{number}" for number in range(len(sizes))]


def file_hits(served) -> int:
    return served.json("GET", "/api/v1/cache/stats")[1]["counters"]["file_hit"]


def assert_never_full(redis: RedisServer) -> None:
    assert re.search(r"evicted_keys:0\b", redis.cli("INFO", "stats")) and "OOM" not in redis.cli("INFO", "errorstats")


@pytest.mark.parametrize(
    "policy, reader",
    [
        ("allkeys-lfu", "same"),
        pytest.param("noeviction", "same", marks=pytest.mark.full),
        pytest.param("allkeys-lru", "other", marks=pytest.mark.full),
    ],
)
def test_queues_work_with_a_full_cache(policy, reader):
    with limited_redis(policy) as redis, serve(redis, QUEUE) as queues, serve(redis) as other:
        files = queues if reader == "same" else other
        queues.succeed("POST", "/api/v1/directories?path=/queue/q")

        def read_and_enqueue(path: str):
            files.succeed("GET", f"/api/v1/files?path={path}")
            queues.succeed("PUT", "/api/v1/files?path=/queue/q/enqueue", path)

        paths = make_files(files.data)
        with ThreadPoolExecutor(4) as threads:
            list(threads.map(read_and_enqueue, paths))
        assert_never_full(redis)
        assert {queues.json("GET", "/api/v1/files?path=/queue/q/dequeue")[1]["data"] for _ in paths} == set(paths)

        hits = file_hits(files)
        for path in paths[:6]:
            for _ in range(2):
                files.succeed("GET", f"/api/v1/files?path={path}")
        assert file_hits(files) >= hits + 6, "a full cache still takes new entries"


@pytest.mark.parametrize("policy", [pytest.param("volatile-ttl", marks=pytest.mark.full), "noeviction"])
def test_locks_of_the_module_work_with_a_full_cache(policy, tmp_path):
    paths = make_files(tmp_path)
    with limited_redis(policy) as redis, python_module() as module:

        def call(expression: str):
            result = module.evaluate(expression)
            assert "error" not in result, result

        config = {
            "service_name": "s",
            "pathlock": {"provider": "cache"},
            "cache": {
                "enabled": True,
                "provider": "redis",
                "redis": {"endpoints": [redis.url], "command_timeout_ms": 5000},
            },
        }
        call(f"(client := ragfs_python.RAGFSBindingClient(config={config!r}))")
        module.mount("localfs", "/local", {"local_dir": str(tmp_path)})
        take_lock = "client.pathlock_acquire_exact({}, '/local/a/held', 0.0)"
        call(take_lock)
        for path in paths:
            call(f"len(client.read({path!r}))")
            call("client.pathlock_release({}, client.pathlock_acquire_exact({}, '/local/b/f', 0.0))")
        assert redis.calls("set") > len(paths) / 2
        assert_never_full(redis)
        assert "/local/a/held" in redis.cli("HKEYS", "{s}:ov:pathlock:scope:account:a:tokens")


def test_one_large_file_leaves_the_other_entries(tmp_path):
    mount = {"path": "/db", "type": "sqlfs", "sql": {"db_path": f"{tmp_path}/db", "max_file_bytes": "64MiB"}, **HITS}
    with limited_redis("allkeys-random") as redis, serve(redis, mount) as served:
        served.succeed("PUT", "/api/v1/files?path=/db/large", bytes(40 << 20))
        for number in range(20):
            served.succeed("PUT", f"/api/v1/files?path=/db/{number}", "small")
        before = set(redis.cli("KEYS", "*file:*").split())
        served.succeed("GET", "/api/v1/files?path=/db/large")
        assert len(before) == 20 and before < set(redis.cli("KEYS", "*file:*").split())


@pytest.mark.parametrize("provider", ["redis", "embedded"])
def test_doctor_recommends_noeviction_for_queues_and_locks(provider, tmp_path):
    with limited_redis("noeviction") as redis:
        cache = {"provider": provider, "redis": {"endpoints": [redis.url]}}
        files = {"path": "/m", "type": "memfs"}
        for use in ({"mounts": [files, QUEUE]}, {"mounts": [files], "pathlock": {"provider": "cache"}}):
            for policy in ("noeviction", "allkeys-lfu", "volatile-lru"):
                redis.succeed("CONFIG", "SET", "maxmemory-policy", policy)
                report = succeeds("-c", config_file(tmp_path, cache=cache, **use), "doctor")
                assert report.count("use noeviction") == (policy != "noeviction") and "use allkeys" not in report


@pytest.mark.parametrize("sign", ["statistics", pytest.param("keys", marks=pytest.mark.full)])
def test_single_commands_leave_room_for_the_queues_of_others(sign, tmp_path):
    (tmp_path / "data").mkdir()
    with RedisServer("--maxmemory", "8mb", "--maxmemory-policy", "allkeys-lfu") as redis:
        with serve(redis, QUEUE) as queues:
            queues.succeed("POST", "/api/v1/directories?path=/queue/q")
        redis.succeed(*{"statistics": ["FLUSHALL"], "keys": ["CONFIG", "RESETSTAT"]}[sign])
        mount = local_mount(tmp_path / "data", "/local")
        config = config_file(tmp_path, cache=cache_in(redis), mounts=[mount])
        for number in range(16):
            (tmp_path / f"data/{number}").write_text("x" * 600_000)
            succeeds("-c", config, "cat", f"/local/{number}")
        assert redis.calls("set") >= 12
        assert_never_full(redis)


def test_a_cache_without_queues_or_locks_uses_all_memory():
    with (
        limited_redis("allkeys-lfu") as redis,
        server(server={"allow_local_mounts": True}, cache=cache_in(redis)) as served,
    ):
        for path in make_files(served.data):
            served.succeed("GET", f"/api/v1/files?path={path}")
        assert int(re.search(r"used_memory:(\d+)", redis.cli("INFO", "memory"))[1]) > 16 << 20


@pytest.mark.parametrize("files, queues", [("cache", "cache"), ("cache", "sqlite"), ("local", "cache")])
def test_doctor_knows_where_openviking_keeps_its_queues(files, queues, tmp_path):
    (tmp_path / "data/viking").mkdir(parents=True)
    with limited_redis("allkeys-lfu") as redis:
        agfs = {"cachefs": {"backend": files}, "queuefs": {"backend": queues}}
        (tmp_path / "ov.conf").write_text(
            json.dumps(
                {
                    "service_name": "s",
                    "storage": {"workspace": f"{tmp_path}/data", "agfs": agfs},
                    "cache": {"provider": "redis", "params": {"endpoints": [redis.url]}},
                }
            )
        )
        report = try_ragfs("-c", tmp_path / "ov.conf", "doctor").stdout
        assert files == "local" or "stored and read back" in report, report
        assert ("use noeviction" in report) == (queues == "cache"), report
