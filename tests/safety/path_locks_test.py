"""Path locks exclude other processes, including upstream's module, and do not expire while they are held."""

import contextlib
import os
import re
import sqlite3
import tempfile
import threading
import time

import pytest

from harness.levels import full, integration
from harness.lock_peer import TIMEOUT_S, PeerError, lease_ctx
from harness.server import Server
from harness.support import wait_for_file_events, wait_until
from harness.workers import EMBEDDED, NO_CACHE
from lock_stores import LONG_EXPIRE_S, D, Store, check_counter, check_exclusion, raises_conflict, raises_lease_lost
from lock_stores import store as store

EXPIRE_S = 1.0
SUMMARIES = [f"{D}/.abstract.md", f"{D}/.overview.md"]

BACKENDS = ["localfs", "encrypted", "sqlite", integration("s3"), integration("postgresql"), full("mariadb")]
SHARED_PROVIDERS = pytest.mark.parametrize("store", ["localfs", integration("redis")], indirect=True)


@pytest.mark.parametrize("config", [full(NO_CACHE), EMBEDDED], ids=["uncached", "cached"])
@pytest.mark.parametrize("store", BACKENDS, indirect=True)
def test_default_provider_excludes_other_processes(store, config):
    peers = [store.start(config=config) for _ in range(3)]
    check_exclusion(*peers[:2])
    check_counter(peers)
    assert store.lock_files() == []


@pytest.mark.integration
@pytest.mark.parametrize("config", [full(NO_CACHE), EMBEDDED], ids=["uncached", "cached"])
@pytest.mark.parametrize("store", ["localfs", full("encrypted"), "s3"], indirect=True)
def test_upstream_is_excluded_in_both_directions(store, config):
    ours = store.start(config=config)
    if store.mount[0] == "s3fs":
        store.mount[1]["cache_enabled"] = False  # upstream's own listing cache hides lock files from it
    upstream = store.start("upstream")
    check_exclusion(upstream, ours)
    check_exclusion(ours, upstream)
    check_counter([ours, upstream])


@pytest.mark.parametrize("store", ["localfs"], indirect=True)
def test_blocked_write_creates_no_lock_file_in_the_holders_tree(store):
    """Even a short-lived file would make a lock fail that the holder takes inside its tree."""
    holder, writer = store.start(config=EMBEDDED), store.start(config=EMBEDDED)
    writer.write(f"{D}/f", b"old")
    directory = store.root / D.removeprefix("/local/")
    for _ in range(10):
        lease = holder.acquire(D, "tree")
        locked_ns = directory.stat().st_mtime_ns
        time.sleep(0.011)  # longer than a tick of the file system's clock
        with raises_conflict():
            writer.write(f"{D}/f", b"refused")
        assert directory.stat().st_mtime_ns == locked_ns
        holder.release(lease)
        writer.write(f"{D}/f", b"new")


def test_second_process_of_an_exclusive_cache_uses_locks(store):
    first, second = store.start(config=EMBEDDED), store.start(config=EMBEDDED)
    lease = first.acquire(D, "tree")
    with raises_conflict():
        second.acquire(D, "tree")
    first.release(lease)
    second.acquire(D, "tree")
    with raises_conflict():
        first.write(f"{D}/f", b"x")


def test_lease_reads_what_the_previous_holder_wrote(store):
    peer = store.start(config=EMBEDDED)
    peer.write(f"{D}/f", b"old")
    assert peer.read(f"{D}/f") == b"old"
    (store.root / "a/d/f").write_bytes(b"new")
    peer.acquire(D, "exact")
    assert peer.read(f"{D}/f") == b"new"


@pytest.mark.parametrize("top", ["/", "/local"])
def test_tree_lock_covers_the_mounts_below_it(store, top):
    inner = {"/local/inner": ("localfs", {"local_dir": tempfile.mkdtemp()})}
    holder, other = store.start(mounts={"/local": store.mount, **inner}), store.start(mounts=inner)
    lease = holder.acquire(top, "tree")
    with raises_conflict():
        other.write("/local/inner/f", b"x")
    holder.release(lease)
    other.acquire("/local/inner/f", "exact")
    with raises_conflict():
        holder.acquire(top, "tree")


@pytest.mark.parametrize(
    "how, store",
    [
        ("rm", "localfs"),
        full("rm", "sqlite"),
        full("rm", "s3"),
        ("rm_recursive", "localfs"),
        integration("rm_recursive", "sqlite"),
        integration("rm_recursive", "s3"),
        ("mv", "localfs"),
        full("mv", "sqlite"),
        integration("mv", "s3"),
    ],
    indirect=["store"],
)
def test_lock_outlives_its_directory(store, how):
    holder, other = store.start(), store.start()
    lease = holder.acquire_exact_tree_batch(["/local/a/e"], [D])
    if how == "mv":
        holder.mv(D, "/local/a/e", ctx=lease_ctx(lease))
        other.write("/local/a/e/f", b"no lock file moved along")
    else:
        holder.rm(D, how == "rm_recursive", ctx=lease_ctx(lease))
    assert holder.refresh(lease) == "refreshed"
    for path, kind in ((D, "tree"), (f"{D}/f", "exact")):
        with raises_conflict():
            other.acquire(path, kind)
    with pytest.raises(PeerError, match="NotFound"):
        other.stat(D)
    holder.write(f"{D}/f", b"again", ctx=lease_ctx(lease))
    holder.write(f"{D}/g", b"again", ctx=lease_ctx(lease))
    with raises_conflict():
        other.write(f"{D}/f", b"x")
    holder.release(lease)
    other.rm(D, True)


def test_lock_files_leave_no_trace(store):
    peer = store.start()
    peer.write(f"{D}/f", b"x")
    for name, target in (("link", "d"), ("loop", "loop"), ("outside", "/")):
        (store.root / "a" / name).symlink_to(target)
        wait_for_file_events(peer.process.pid)
        peer.mv(f"/local/a/{name}", "/local/a/renamed")
        peer.rm("/local/a/renamed", True)
    for method, *arguments in (
        ("rm", "/local/no/such", True),
        ("mv", "/local/no/such", "/local/nor/this"),
        ("copy_within_mount", "/local/no/such", "/local/nor/this"),
    ):
        with pytest.raises(PeerError, match="NotFound"):
            getattr(peer, method)(*arguments)
    (store.root / "a/empty").mkdir()
    (store.root / "a/empty/.exact.ovlock.f.0").write_text("dead:1:E")
    wait_for_file_events(peer.process.pid)
    peer.rm("/local/a/empty")
    assert {str(path.relative_to(store.root)) for path in store.root.rglob("*")} == {
        "backend_meta.json",
        "a",
        "a/d",
        "a/d/f",
    }


def test_waiter_polls_without_blocking_its_own_process(store):
    holder, waiter = store.start(), store.start()
    holder.acquire(f"{D}/held", "exact")
    waiter.write_while_waiting(f"{D}/f", D, 1.0)


def test_is_locked_counts_stale_locks_on_request(store):
    peer = store.start()
    (store.root / ".path.ovlock").write_text("dead:1:T")
    assert not peer.is_locked(D)
    assert peer.is_locked(D, False)


@pytest.mark.parametrize("store", ["localfs", full("sqlite"), integration("s3")], indirect=True)
def test_one_process_takes_over_the_lock_of_a_killed_holder(store):
    paths = [f"/local/f{i}" for i in range(12)]
    holder, *peers = [store.start(lock_expire_secs=LONG_EXPIRE_S) for _ in range(4)]
    holder.acquire_exact_batch(paths)
    holder.kill()
    assert wait_until(lambda: not any(peers[0].is_locked(path) for path in paths))
    for peer in peers:
        peer.send("acquire_each", paths)
    won = [(peer, path, lease) for peer in peers for path, lease in peer.receive().items()]
    assert 0 < len(won) == len({path for _, path, _ in won})
    for peer, path, lease in won:
        peer.write(path, b"x", ctx=lease_ctx(lease))


# --- renewal ---


@pytest.mark.parametrize(
    "store", ["memory", "localfs", full("sqlite"), integration("redis"), integration("s3")], indirect=True
)
def test_held_and_parked_leases_are_renewed_without_the_gil(store, tmp_path):
    in_memory = store.pathlock.get("provider") == "memory"
    expire_s = EXPIRE_S if in_memory else LONG_EXPIRE_S
    holder = store.start(lock_expire_secs=expire_s)
    other = holder if in_memory else store.start(lock_expire_secs=expire_s)
    held, parked = holder.acquire(D, "tree"), holder.acquire("/local/a/parked", "tree")
    handoff = holder.to_handoff(parked)
    holder.handoff(parked)
    os.mkfifo(tmp_path / "fifo")
    holder.send("hold_gil", str(tmp_path / "fifo"))
    with open(tmp_path / "fifo", "wb"):
        time.sleep(expire_s + 0.5)  # the leases would expire without renewal
        assert in_memory or wait_until(lambda: other.is_locked(D) and other.is_locked("/local/a/parked"))
    holder.receive()
    holder.write(f"{D}/f", b"x", ctx=lease_ctx(held))
    holder.write("/local/a/parked/f", b"x", ctx=lease_ctx(holder.adopt(handoff)))


@pytest.mark.parametrize("store", ["localfs", full("redis")], indirect=True)
def test_many_leases_are_renewed(store):
    paths = [f"/local/a/{i // 50}/{i}" for i in range(500)]
    holder, other = store.start(lock_expire_secs=LONG_EXPIRE_S), store.start(lock_expire_secs=LONG_EXPIRE_S)
    leases = holder.acquire_each(paths)
    time.sleep(2.1 * LONG_EXPIRE_S)  # one renewal is not enough
    assert all(wait_until(lambda: other.is_locked(path)) for path in paths[::37])
    assert all(holder.refresh(leases[path]) == "refreshed" for path in paths)


@SHARED_PROVIDERS
@pytest.mark.parametrize(
    "path, module",
    [(D, "ours"), integration(D, "upstream"), (f"{D}/f", "ours"), full(f"{D}/f", "upstream")],
    ids=["same-ours", "same-upstream", "below-ours", "below-upstream"],
)
def test_suspended_holder_cannot_write_after_a_takeover(store, module, path):
    holder, other = (store.start(name, lock_expire_secs=LONG_EXPIRE_S) for name in ("ours", module))
    holder.ensure_parent_dirs(f"{D}/f")
    lease = holder.acquire(D, "tree")
    holder.suspend()
    taken = other.acquire(path, "tree" if path == D else "exact", TIMEOUT_S)
    other.write(f"{D}/f", b"new", ctx=lease_ctx(taken))
    holder.send("write", f"{D}/f", b"old", ctx=lease_ctx(lease))
    holder.resume()
    with raises_lease_lost():
        holder.receive()
    assert holder.refresh(lease) == "failed"
    holder.release(lease)
    assert other.refresh(taken) == "refreshed"
    assert other.read(f"{D}/f") == b"new"


def test_holder_cannot_write_when_redis_has_been_unreachable_for_the_expiry(request, redis):
    holder = Store("redis", request).start(lock_expire_secs=EXPIRE_S)
    lease = holder.acquire(D, "tree")
    redis.kill()
    time.sleep(EXPIRE_S)
    with pytest.raises(PeerError, match="lock I/O error"):
        holder.write(f"{D}/f", b"x", ctx=lease_ctx(lease))
    assert holder.exit() == 0


@SHARED_PROVIDERS
def test_close_ends_renewal_and_exit_releases(store):
    holder, other = store.start(lock_expire_secs=EXPIRE_S), store.start(lock_expire_secs=EXPIRE_S)
    holder.acquire(D, "tree")
    holder.close()
    other.acquire(D, "tree", TIMEOUT_S)
    holder = store.start(lock_expire_secs=86400)
    holder.acquire("/local/a/e", "tree")
    assert holder.exit() == 0
    assert not other.is_locked("/local/a/e", False)


@pytest.mark.integration
@pytest.mark.parametrize("store", ["sqlite"], indirect=True)
def test_http_handle_outlives_a_call_that_is_longer_than_its_lease(store):
    database = store.mount[1]["db_path"]
    mount = [{"path": "/sql", "type": "sqlfs", "sql": {"db_path": database, "busy_timeout_ms": 60000}}]
    with Server(mounts=mount) as server:
        assert not server.start_error
        _, opened = server.json("POST", "/api/v1/handles/open?path=/sql/f&flags=18&lease=4")
        handle = f"/api/v1/handles/{opened['handle_id']}"
        with contextlib.closing(sqlite3.connect(database, check_same_thread=False)) as blocker:
            blocker.execute("BEGIN IMMEDIATE")
            timer = threading.Timer(5, blocker.rollback)
            timer.start()
            assert server.request("PUT", f"{handle}/write", b"x")[0] == 200
            timer.join()
        assert server.request("DELETE", handle)[0] == 200


# --- handoff ---


@pytest.mark.parametrize(
    "first, second, store",
    [
        ("ours", "ours", "localfs"),
        integration("ours", "ours", "redis"),
        full("ours", "ours", "s3"),
        integration("ours", "upstream", "localfs"),
        integration("ours", "upstream", "redis"),
        integration("ours", "upstream", "s3"),
        integration("upstream", "ours", "localfs"),
        integration("upstream", "ours", "redis"),
        full("upstream", "ours", "s3"),
    ],
    indirect=["store"],
)
def test_lease_is_handed_to_another_process(store, first, second):
    sender, receiver, other = store.start(first), store.start(second), store.start()
    other.ensure_parent_dirs(f"{D}/f")
    lease = sender.acquire_exact_tree_batch(["/local/a/中 f"], [D])
    handoff = sender.to_handoff(lease)
    sender.handoff(lease)
    adopted = receiver.adopt(handoff)
    assert adopted["owner_id"] == lease["owner_id"]
    if second == "ours":
        for peer in (other, sender) if first == "ours" else (other,):  # upstream adopts its own lease unchecked
            with pytest.raises(PeerError, match="is no longer owned by"):
                peer.adopt(handoff)
    with raises_conflict():
        other.write(f"{D}/f", b"x")
    receiver.write(f"{D}/f", b"x", ctx=lease_ctx(adopted))
    receiver.write("/local/a/中 f", b"x", ctx=lease_ctx(adopted))
    receiver.release(adopted)
    sender.write(f"{D}/f", b"y")
    other.write("/local/a/中 f", b"y")


@pytest.mark.parametrize(
    "module, store",
    [("ours", "localfs"), integration("ours", "redis"), integration("upstream", "localfs"), full("upstream", "redis")],
    indirect=["store"],
)
def test_sender_does_not_renew_for_a_killed_adopter(store, module):
    sender, receiver = (store.start(name, lock_expire_secs=LONG_EXPIRE_S) for name in ("ours", module))
    lease = sender.acquire(D, "tree")
    handoff = sender.to_handoff(lease)
    sender.handoff(lease)
    receiver.refresh(receiver.adopt(handoff))
    receiver.kill()
    sender.release(sender.acquire(D, "tree", TIMEOUT_S))
    assert wait_until(lambda: sender.observe()["active_locks"] == 0)


@SHARED_PROVIDERS
def test_lease_of_a_killed_adopter_is_adopted_again(store):
    first, second, third = (store.start(lock_expire_secs=600) for _ in range(3))
    lease = first.acquire_exact_tree_batch(["/local/a/f"], [D])
    handoff = first.to_handoff(lease)
    first.handoff(lease)
    first.adopt(handoff)
    first.kill()
    lease = second.adopt(handoff)
    with pytest.raises(PeerError, match="is no longer owned by"):
        third.adopt(handoff)
    second.write(f"{D}/f", b"x", ctx=lease_ctx(lease))
    second.release(lease)
    assert not third.is_locked(D, False)


@SHARED_PROVIDERS
def test_handoff_survives_a_restart_and_can_be_repeated(store):
    sender = store.start()
    lease = sender.acquire(D, "tree")
    handoff = sender.to_handoff(lease)
    sender.handoff(lease)
    assert sender.exit() == 0
    first, second = store.start(), store.start()
    for peer in (first, first, second, first):
        peer.handoff(peer.adopt(handoff))
    lease = first.adopt(handoff)
    with pytest.raises(PeerError, match="is no longer owned by"):
        second.adopt(handoff)
    first.release(lease)
    assert not second.is_locked(D, False)


@pytest.mark.parametrize("store", ["memory", "localfs", integration("redis")], indirect=True)
def test_adoption_errors_are_those_that_openviking_handles(store):
    peer = store.start()
    lease = peer.acquire(f"{D}/f", "exact")
    handoff = peer.to_handoff(lease)
    with pytest.raises(PeerError, match="^ValueError"):
        peer.adopt({**handoff, "covered_paths": [{"path": f"{D}/f", "kind": "tree"}]})
    peer.release(peer.adopt({"handle_id": handoff["owner_id"], "lock_paths": handoff["lock_paths"]}))
    peer.release(lease)
    with pytest.raises(PeerError, match="^LockAcquisitionError: .* is no longer owned by"):
        peer.adopt(handoff)


# --- fork ---


@pytest.mark.parametrize("store", ["memory", "localfs"], indirect=True)
def test_child_has_its_own_locks(store):
    parent = store.start()
    lease = parent.acquire(D, "tree")
    parent.fork_children(lease, 20)
    parent.fork_and_destroy_client()
    parent.write(f"{D}/f", b"parent", ctx=lease_ctx(lease))


def test_child_renews_only_its_own_lease(store):
    parent, other = store.start(lock_expire_secs=EXPIRE_S), store.start(lock_expire_secs=EXPIRE_S)
    parent.acquire(D, "tree")
    child = parent.fork_holder("/local/a/child")
    parent.kill()
    other.acquire(D, "tree", TIMEOUT_S)
    time.sleep(2 * EXPIRE_S)
    assert wait_until(lambda: other.is_locked("/local/a/child"))
    os.kill(child, 9)


# --- settings ---


def test_unknown_option_is_rejected(store):
    with pytest.raises(PeerError, match="unsupported pathlock field: shared"):
        store.start(shared=True)


@pytest.mark.parametrize("store", ["localfs", full("s3")], indirect=True)
def test_only_the_exact_locks_of_summaries_wait_without_a_timeout(store):
    holder, waiter = store.start(), store.start()
    lease = holder.acquire(D, "tree")

    def waited_ms(method: str, *arguments) -> int:
        start_s = time.monotonic()
        with raises_conflict() as raised:
            getattr(waiter, method)(*arguments)
        reported_ms = int(re.search(r"after (\d+)ms", str(raised.value))[1])
        assert (time.monotonic() - start_s) * 1000 >= 0.9 * reported_ms
        return reported_ms

    # `acquire` is the asynchronous call.
    assert waited_ms("acquire", SUMMARIES[0], "exact") >= 1000
    assert waited_ms("acquire_exact_batch", SUMMARIES) >= 1000
    assert waited_ms("acquire", SUMMARIES[0], "tree") == 0
    assert waited_ms("acquire_tree", SUMMARIES[1]) == 0
    assert waited_ms("acquire", f"{D}/my.abstract.md", "exact") == 0
    assert waited_ms("acquire_exact_batch", [*SUMMARIES, f"{D}/f"]) == 0
    holder.release(lease)
    waiter.release(waiter.acquire_exact_batch(SUMMARIES))
