"""Path locks of ours and of the original on one tree: exclusion, and what a killed holder leaves behind."""

import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import pytest

from redis_server import RedisServer
from support import FULL
from workers import HERE, OURS, worker_env

ROUNDS = 200 if FULL else 30
EXPIRE_S = 2.0


def start(module: Path, root: str, rounds: int, method: str, redis: RedisServer | None = None,
          **options) -> subprocess.Popen:
    env = {**os.environ, **worker_env(module)}
    sections = {"pathlock": {"provider": "cache" if redis else "filesystem", **options}}
    if redis:
        sections["cache"] = {"runtime_enabled": True, "provider": "redis",
                             "redis": {"endpoints": [redis.url], "command_timeout_ms": 5000}}
    arguments = [sys.executable, str(HERE / "lock_worker.py"), root, str(rounds), method, json.dumps(sections)]
    return subprocess.Popen(arguments, env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def files_left(root: str) -> list[str]:
    return [path.name for path in Path(root).rglob("*ovlock*")]


def exclude(modules: list[Path], methods: list[str], redis: RedisServer | None = None) -> None:
    with tempfile.TemporaryDirectory() as root:
        Path(root, "counter").write_text("0")
        Path(root, "d").mkdir()
        workers = [start(module, root, ROUNDS, method, redis)
                   for module, method in zip(modules, methods)]
        for worker in workers:
            out, errors = worker.communicate(timeout=180)
            assert out.strip() == "done", errors[-2000:]
        assert int(Path(root, "counter").read_text()) == ROUNDS * len(workers), "additions that were kept"
        assert files_left(root) == [], "lock files left"


def test_locks_of_two_processes_of_ours_exclude():
    exclude([OURS, OURS, OURS], ["pathlock_acquire_exact", "pathlock_acquire_tree", "pathlock_acquire_exact"])


@pytest.mark.integration
def test_locks_of_ours_and_the_original_exclude(theirs):
    exclude([OURS, theirs], ["pathlock_acquire_exact", "pathlock_acquire_exact"])
    exclude([OURS, theirs], ["pathlock_acquire_tree", "pathlock_acquire_exact"])
    exclude([OURS, theirs], ["pathlock_acquire_exact", "pathlock_acquire_tree"])


@pytest.mark.integration
def test_locks_in_redis_of_ours_and_the_original_exclude(theirs, redis):
    exclude([OURS, theirs, OURS], ["pathlock_acquire_exact", "pathlock_acquire_tree", "pathlock_acquire_tree"],
            redis)
    exclude([OURS, theirs], ["pathlock_acquire_tree", "pathlock_acquire_exact"], redis)
    assert redis.cli("KEYS", "*pathlock*") == "", "tokens left"


def kill_holder(holder: Path, next_one: Path, redis: RedisServer | None = None) -> None:
    with tempfile.TemporaryDirectory() as root:
        Path(root, "counter").write_text("0")
        Path(root, "d").mkdir()
        began = time.monotonic()  # before the lock is taken, so delays cannot shorten the measured time
        killed = start(holder, root, 0, "pathlock_acquire_exact", redis, lock_expire_secs=EXPIRE_S)
        assert killed.stdout.readline().strip() == "locked", "holder"
        killed.kill()
        killed.wait()
        waiter = start(next_one, root, 1, "pathlock_acquire_exact", redis, lock_expire_secs=EXPIRE_S)
        out, errors = waiter.communicate(timeout=60)
        took = time.monotonic() - began
        killed.stdout.close()
        killed.stderr.close()
        assert out.strip() == "done", errors[-2000:]
        assert EXPIRE_S * 0.9 < took < EXPIRE_S + 15, f"the lock of a killed holder was free after {took:.1f} s"
        assert files_left(root) == [], "lock files left"


def test_locks_in_redis_of_two_processes_of_ours_exclude(redis):
    exclude([OURS, OURS], ["pathlock_acquire_exact", "pathlock_acquire_tree"], redis)
    assert redis.cli("KEYS", "*pathlock*") == ""


def test_lock_of_a_killed_holder_expires():
    kill_holder(OURS, OURS)


@pytest.mark.integration
def test_lock_of_a_killed_holder_expires_for_the_other_module(theirs, redis):
    for holder, next_one in ((OURS, theirs), (theirs, OURS)):
        kill_holder(holder, next_one)
        kill_holder(holder, next_one, redis)
