"""A mutation changes nothing after its path lock has expired."""

import contextlib
import fcntl
import sqlite3
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.hosts import Link
from harness.lock_peer import lease_ctx
from harness.nodes import Node, new_s3_tree
from harness.s3_deployed import send
from harness.s3_proxy import endpoint
from harness.support import wait_until

EXPIRE_S = 5  # a renewed lock outlasts a pause of two seconds
FILE = "/local/a/f"


def lock_options(redis_port: int | None) -> dict:
    """Without Redis, the locks are files."""
    pathlock = {"lock_expire_secs": EXPIRE_S, "lock_timeout_secs": 60}
    if redis_port is None:
        return {"pathlock": pathlock}
    redis = {"endpoints": [f"redis://127.0.0.1:{redis_port}"], "command_timeout_ms": 5000}
    return {
        "pathlock": {**pathlock, "provider": "cache"},
        "cache": {"runtime_enabled": True, "provider": "redis", "redis": redis},
    }


@pytest.fixture
def stack():
    with contextlib.ExitStack() as resources:
        yield resources


def start_write(stack, holder: Node, uses_lease: bool = False):
    ctx = lease_ctx(holder.call("pathlock_acquire_exact", {}, FILE, 0.0)) if uses_lease else {}
    return stack.enter_context(ThreadPoolExecutor(1)).submit(holder.call, "write", FILE, b"late", 3, ctx)


@pytest.mark.integration
@pytest.mark.parametrize("provider, uses_lease", [("filesystem", False), ("filesystem", True), ("cache", True)])
def test_a_holder_that_is_cut_off_from_s3_sends_nothing_later(minio, redis, stack, provider, uses_lease):
    is_cut, is_healed, puts = threading.Event(), threading.Event(), []

    def store(request):
        if request.body == b"late":
            puts.append(request)
            is_cut.set()
        if is_cut.is_set() and not is_healed.is_set():
            is_healed.wait(120)
            return None
        return send(minio, request)

    plugin, direct = new_s3_tree(minio)
    link, in_redis = stack.enter_context(Link(redis.port)), provider == "cache"
    holder = stack.enter_context(
        Node(
            (plugin, {**direct, "endpoint": stack.enter_context(endpoint(store))}),
            options=lock_options(link.port if in_redis else None),
        )
    )
    other = stack.enter_context(Node((plugin, direct), options=lock_options(redis.port if in_redis else None)))
    holder.call("write", FILE, b"old")
    writing = start_write(stack, holder, uses_lease)
    assert wait_until(lambda: is_cut.is_set() or writing.done())
    link.cut()
    other.call("pathlock_acquire_exact", {}, FILE, 60.0)
    is_healed.set()
    assert "outcome unknown" in str(writing.exception())
    assert len(puts) == 1 and other.content(FILE) == b"old"


@contextlib.contextmanager
def blocked_writes(plugin: str, folder):
    if plugin == "localfs":
        with open(folder / "a/f", "r+b") as file:
            fcntl.lockf(file, fcntl.LOCK_EX, 2**63 - 1)  # with a length, as another RAGFS writer would
            yield
    else:
        with contextlib.closing(sqlite3.connect(folder / "tree.db", isolation_level=None)) as database:
            database.execute("BEGIN IMMEDIATE")
            yield


@pytest.mark.parametrize("plugin, is_renewed", [("sqlfs", True), ("sqlfs", False), ("localfs", False)])
def test_a_delayed_write_is_applied_only_while_its_lock_is_renewed(redis, stack, tmp_path, plugin, is_renewed):
    link = stack.enter_context(Link(redis.port))
    tree = (
        plugin,
        {"local_dir": str(tmp_path)}
        if plugin == "localfs"
        else {"db_path": str(tmp_path / "tree.db"), "busy_timeout_ms": 60_000},
    )
    holder = stack.enter_context(Node(tree, options=lock_options(link.port)))
    other = stack.enter_context(Node(tree, options=lock_options(redis.port)))
    holder.call("write", FILE, b"old")
    with blocked_writes(plugin, tmp_path):
        writing = start_write(stack, holder)
        assert wait_until(lambda: other.call("pathlock_is_locked", {}, FILE) or writing.done())
        if is_renewed:
            time.sleep(EXPIRE_S + 0.5)  # the lock would expire without renewal
        else:
            # A renewal shows that the holder has received the grant, which the cut would otherwise lose.
            [key] = redis.cli("KEYS", "*pathlock*").split()
            granted = redis.cli("HVALS", key)
            assert wait_until(lambda: redis.cli("HVALS", key) != granted)
            link.cut()
            other.call("pathlock_acquire_exact", {}, FILE, 60.0)
    assert writing.result() if is_renewed else "path lock has expired" in str(writing.exception())
    assert other.content(FILE) == (b"late" if is_renewed else b"old")
