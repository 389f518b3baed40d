"""Databases that the original's module and ours write in turn: sqlfs and queuefs, this in Redis too."""

import json
import tempfile
from pathlib import Path

import pytest

from redis_server import RedisServer
from workers import HERE, OURS, run_python

pytestmark = pytest.mark.integration

UNLOCKED = {"disable_auto_pathlock": "true"}  # its lock files would be rows too
ODD = ["with space", "100%", "under_score", "UNDER", "under", "中文 name.md", "café", "cafe\u0301", "a'b\"c"]


def call(module: Path, calls: list, **client) -> list:
    return json.loads(run_python(HERE / "databases.py", json.dumps(client), module=module, stdin=json.dumps(calls)))


def tree(module: Path, database: str, paths: list[str]) -> dict:
    """Content, size and kind of each path, as a module sees them."""
    calls = [["mount", "sqlfs", "/s", {"backend": "sqlite", "db_path": database}]]
    for path in paths:
        calls += [["stat", path], ["read", path]]
    answers = call(module, calls)[1:]
    seen = {}
    for path, info, content in zip(paths, answers[::2], answers[1::2]):
        kept = {key: value for key, value in info.items() if key != "name"}
        seen[path] = (kept, content["error"] if isinstance(content, dict) else content)
    return seen


def test_sqlfs_of_the_original_opens_here_and_the_other_way_round(theirs, tmp_path):
    database = f"{tmp_path}/tree.db"
    mount = ["mount", "sqlfs", "/s", {"backend": "sqlite", "db_path": database}]
    known = []
    for turn, module in enumerate([theirs, OURS, theirs, OURS]):
        calls = [mount, ["mkdir", f"/s/d{turn}"]]
        for name in ODD:
            path = f"/s/d{turn}/{name}"
            calls.append(["write", path, f"b:{turn} \xff\x00 {len(name)}"])
            known.append(path)
        # What the other one wrote before is overwritten, moved and removed.
        for path in known[:2] if turn else []:
            calls.append(["write", path, f"b:again {turn}"])
        calls += [["write", f"/s/d{turn}/gone", "b:x"], ["rm", f"/s/d{turn}/gone", False, UNLOCKED],
                  ["write", f"/s/d{turn}/old", "b:moved"], ["mv", f"/s/d{turn}/old", f"/s/d{turn}/new"]]
        known.append(f"/s/d{turn}/new")
        for given, answer in zip(calls, call(module, calls)):
            assert not isinstance(answer, dict) or "error" not in answer, f"turn {turn}: {given}: {answer}"
        absent = [f"/s/d{turn}/gone", f"/s/d{turn}/old"]
        assert tree(OURS, database, known + absent) == tree(theirs, database, known + absent), f"after turn {turn}"


def test_queues_of_the_original_open_here_and_the_other_way_round(theirs):
    for first, second in ((theirs, OURS), (OURS, theirs)):
        with tempfile.TemporaryDirectory() as work:
            mount = ["mount", "queuefs", "/queue", {"backend": "sqlite", "db_path": f"{work}/queue.db"}]
            call(first, [mount, ["mkdir", "/queue/q"], *[["write", "/queue/q/enqueue", f"b:m{i}"] for i in range(3)],
                         ["read", "/queue/q/dequeue"]])  # never acknowledged
            answers = call(second, [mount, ["read", "/queue/q/size"], *[["read", "/queue/q/dequeue"]] * 4])
            assert answers[1] == "b:3", "taken and not acknowledged: given out again"
            assert [json.loads(answer[2:]).get("data") for answer in answers[2:]] == ["m0", "m1", "m2", None]


def test_queues_in_redis_of_the_original_open_here_and_the_other_way_round(theirs):
    mount = ["mount", "queuefs", "/queue", {"backend": "cache", "service_name": "s"}]
    for first, second in ((theirs, OURS), (OURS, theirs)):
        with RedisServer() as redis:
            config = {"service_name": "s", "cache": {"runtime_enabled": True, "provider": "redis",
                                                     "redis": {"endpoints": [redis.url], "command_timeout_ms": 5000}}}
            call(first, [mount, ["mkdir", "/queue/a"], ["mkdir", "/queue/a/q"],
                         *[["write", "/queue/a/q/enqueue", f"b:m{i}"] for i in range(3)],
                         ["read", "/queue/a/q/dequeue"]], config=config)  # never acknowledged
            # As when it has been gone for half a minute.
            for key in redis.cli("KEYS", "*:alive").split() + ["{s}:ov:queue:recovery:leader"]:
                redis.cli("DEL", key)
            answers = call(second, [mount, ["until", "b:3", "read", "/queue/a/q/size"],
                                    *[["read", "/queue/a/q/dequeue"]] * 4], config=config)
            assert answers[1] == "b:3", "taken and not acknowledged: given out again"
            # The original puts behind the others what comes back.
            order = ["m0", "m1", "m2"] if second == OURS else ["m1", "m2", "m0"]
            assert [json.loads(answer[2:]).get("data") for answer in answers[2:]] == [*order, None]
