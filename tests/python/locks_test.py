"""Path locks exclude other processes, including upstream's module, and expire after their holder is killed."""

import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import pytest

from harness.redis_server import RedisServer
from harness.support import FULL
from harness.workers import OURS, SCRIPTS, worker_env

ROUNDS = 200 if FULL else 30
EXPIRE_S = 2.0


def start(
    module: Path, root: str, rounds: int, method: str, redis: RedisServer | None = None, **options
) -> subprocess.Popen:
    env = {**os.environ, **worker_env(module)}
    sections = {"pathlock": {"provider": "cache" if redis else "filesystem", **options}}
    if redis:
        sections["cache"] = {
            "runtime_enabled": True,
            "provider": "redis",
            "redis": {"endpoints": [redis.url], "command_timeout_ms": 5000},
        }
    arguments = [sys.executable, str(SCRIPTS / "lock_worker.py"), root, str(rounds), method, json.dumps(sections)]
    return subprocess.Popen(arguments, env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def files_left(root: str) -> list[str]:
    return [path.name for path in Path(root).rglob("*ovlock*")]


def check_exclusion(modules: list[Path], methods: list[str], redis: RedisServer | None = None) -> None:
    with tempfile.TemporaryDirectory() as root:
        Path(root, "counter").write_text("0")
        Path(root, "d").mkdir()
        workers = [start(module, root, ROUNDS, method, redis) for module, method in zip(modules, methods)]
        for worker in workers:
            out, errors = worker.communicate(timeout=180)
            assert out.strip() == "done", errors[-2000:]
        assert int(Path(root, "counter").read_text()) == ROUNDS * len(workers), "an increment was lost"
        assert files_left(root) == [], "lock files left"


def test_lock_files_exclude_other_processes():
    check_exclusion([OURS, OURS, OURS], ["pathlock_acquire_exact", "pathlock_acquire_tree", "pathlock_acquire_exact"])


@pytest.mark.integration
def test_lock_files_exclude_upstream(upstream_module):
    check_exclusion([OURS, upstream_module], ["pathlock_acquire_exact", "pathlock_acquire_exact"])
    check_exclusion([OURS, upstream_module], ["pathlock_acquire_tree", "pathlock_acquire_exact"])
    check_exclusion([OURS, upstream_module], ["pathlock_acquire_exact", "pathlock_acquire_tree"])


@pytest.mark.integration
def test_redis_locks_exclude_upstream(upstream_module, redis):
    check_exclusion(
        [OURS, upstream_module, OURS],
        ["pathlock_acquire_exact", "pathlock_acquire_tree", "pathlock_acquire_tree"],
        redis,
    )
    check_exclusion([OURS, upstream_module], ["pathlock_acquire_tree", "pathlock_acquire_exact"], redis)
    assert redis.cli("KEYS", "*pathlock*") == "", "tokens left"


def check_expiry(holder: Path, successor: Path, redis: RedisServer | None = None, how=signal.SIGKILL) -> None:
    with tempfile.TemporaryDirectory() as root:
        Path(root, "counter").write_text("0")
        Path(root, "d").mkdir()
        start_time = time.monotonic()  # before the lock is taken, so delays cannot shorten the measured time
        killed = start(holder, root, 0, "pathlock_acquire_exact", redis, lock_expire_secs=EXPIRE_S)
        assert killed.stdout.readline().strip() == "locked", "the holder did not get the lock"
        killed.send_signal(how)
        waiter = start(successor, root, 1, "pathlock_acquire_exact", redis, lock_expire_secs=EXPIRE_S)
        try:
            out, errors = waiter.communicate(timeout=60)
        finally:
            killed.kill()
            killed.wait()
        elapsed = time.monotonic() - start_time
        killed.stdout.close()
        killed.stderr.close()
        assert out.strip() == "done", errors[-2000:]
        assert EXPIRE_S * 0.9 < elapsed < EXPIRE_S + 15, f"the lock was free after {elapsed:.1f} s"
        assert files_left(root) == [], "lock files left"


def test_redis_locks_exclude_other_processes(redis):
    check_exclusion([OURS, OURS], ["pathlock_acquire_exact", "pathlock_acquire_tree"], redis)
    assert redis.cli("KEYS", "*pathlock*") == ""


def test_lock_of_a_stopped_holder_expires():
    check_expiry(OURS, OURS, how=signal.SIGSTOP)  # a kill would free it at once


@pytest.mark.integration
def test_lock_of_a_killed_holder_expires_for_the_other_module(upstream_module, redis):
    for holder, successor in ((OURS, upstream_module), (upstream_module, OURS)):
        check_expiry(holder, successor)
        check_expiry(holder, successor, redis)
