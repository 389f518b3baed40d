"""Upstream's module and ours take turns writing one database: sqlfs, and queuefs in SQLite and Redis."""

import json
import tempfile
from pathlib import Path

import pytest

from harness.redis_server import RedisServer
from harness.workers import OURS, SCRIPTS, run_python

pytestmark = pytest.mark.integration

UNLOCKED = {"disable_auto_pathlock": "true"}  # lock files would add rows
UNUSUAL_NAMES = ["with space", "100%", "under_score", "UNDER", "under", "中文 name.md", "café", "cafe\u0301", "a'b\"c"]


def call(module: Path, calls: list, **client) -> list:
    output = run_python(SCRIPTS / "databases_worker.py", json.dumps(client), module=module, stdin=json.dumps(calls))
    return json.loads(output)


def tree(module: Path, database: str, paths: list[str]) -> dict:
    """Returns the metadata and content of each path as `module` sees them."""
    calls = [["mount", "sqlfs", "/s", {"backend": "sqlite", "db_path": database}]]
    for path in paths:
        calls += [["stat", path], ["read", path]]
    results = call(module, calls)[1:]
    seen = {}
    for path, info, content in zip(paths, results[::2], results[1::2]):
        metadata = {key: value for key, value in info.items() if key not in ("name", "timestamp_version")}
        seen[path] = (metadata, content["error"] if isinstance(content, dict) else content)
    return seen


def test_sqlfs_is_compatible_with_upstream(upstream_module, tmp_path):
    database = f"{tmp_path}/tree.db"
    mount = ["mount", "sqlfs", "/s", {"backend": "sqlite", "db_path": database}]
    known = []
    for number, module in enumerate([upstream_module, OURS, upstream_module, OURS]):
        calls = [mount, ["mkdir", f"/s/d{number}"]]
        for name in UNUSUAL_NAMES:
            path = f"/s/d{number}/{name}"
            calls.append(["write", path, f"b:{number} \xff\x00 {len(name)}"])
            known.append(path)
        # Overwrite files from earlier rounds, and remove and move new ones.
        for path in known[:2] if number else []:
            calls.append(["write", path, f"b:again {number}"])
        calls += [
            ["write", f"/s/d{number}/gone", "b:x"],
            ["rm", f"/s/d{number}/gone", False, UNLOCKED],
            ["write", f"/s/d{number}/old", "b:moved"],
            ["mv", f"/s/d{number}/old", f"/s/d{number}/new"],
        ]
        known.append(f"/s/d{number}/new")
        for request, result in zip(calls, call(module, calls)):
            assert not isinstance(result, dict) or "error" not in result, f"round {number}: {request}: {result}"
        absent = [f"/s/d{number}/gone", f"/s/d{number}/old"]
        paths = known + absent
        assert tree(OURS, database, paths) == tree(upstream_module, database, paths), f"after round {number}"


def test_sqlite_queue_is_compatible_with_upstream(upstream_module):
    for first, second in ((upstream_module, OURS), (OURS, upstream_module)):
        with tempfile.TemporaryDirectory() as work:
            mount = ["mount", "queuefs", "/queue", {"backend": "sqlite", "db_path": f"{work}/queue.db"}]
            call(
                first,
                [
                    mount,
                    ["mkdir", "/queue/q"],
                    *[["write", "/queue/q/enqueue", f"b:m{i}"] for i in range(3)],
                    ["read", "/queue/q/dequeue"],
                ],
            )  # never acknowledged
            results = call(second, [mount, ["read", "/queue/q/size"], *[["read", "/queue/q/dequeue"]] * 4])
            assert results[1] == "b:3", "the unacknowledged message is delivered again"
            assert [json.loads(result[2:]).get("data") for result in results[2:]] == ["m0", "m1", "m2", None]


def test_redis_queue_is_compatible_with_upstream(upstream_module):
    mount = ["mount", "queuefs", "/queue", {"backend": "cache", "service_name": "s"}]
    for first, second in ((upstream_module, OURS), (OURS, upstream_module)):
        with RedisServer() as redis:
            config = {
                "service_name": "s",
                "cache": {
                    "runtime_enabled": True,
                    "provider": "redis",
                    "redis": {"endpoints": [redis.url], "command_timeout_ms": 5000},
                },
            }
            call(
                first,
                [
                    mount,
                    ["mkdir", "/queue/a"],
                    ["mkdir", "/queue/a/q"],
                    *[["write", "/queue/a/q/enqueue", f"b:m{i}"] for i in range(3)],
                    ["read", "/queue/a/q/dequeue"],
                ],
                config=config,
            )  # never acknowledged
            # Simulate the expiry of the first process's heartbeat, which takes 30 seconds.
            for key in redis.cli("KEYS", "*:alive").split() + ["{s}:ov:queue:recovery:leader"]:
                redis.cli("DEL", key)
            results = call(
                second,
                [mount, ["until", "b:3", "read", "/queue/a/q/size"], *[["read", "/queue/a/q/dequeue"]] * 4],
                config=config,
            )
            assert results[1] == "b:3", "the unacknowledged message is delivered again"
            # Upstream requeues a recovered message at the back.
            order = ["m0", "m1", "m2"] if second == OURS else ["m1", "m2", "m0"]
            assert [json.loads(result[2:]).get("data") for result in results[2:]] == [*order, None]
