"""Path locks after a restart, on a full disk, with hanging storage, and on a store without conditional writes."""

import contextlib
import fcntl
import itertools
import os
import resource
import signal
import threading
import time

import pytest

from harness.config import agfs_config
from harness.levels import full
from harness.lock_peer import TIMEOUT_S, Peer, PeerError, lease_ctx
from harness.s3_deployed import send, without
from harness.s3_proxy import endpoint
from harness.support import run, wait_until
from lock_stores import LONG_EXPIRE_S, D, Store, check_counter, check_exclusion, raises_conflict, raises_lease_lost
from lock_stores import store as store

pytestmark = pytest.mark.integration

F = f"{D}/f"


def container(store: Store, expire_s: float = 3600) -> Peer:
    return store.start(has_own_pids=True, lock_expire_secs=expire_s)


def hand_off(peer: Peer, lease: dict) -> dict:
    handoff = peer.to_handoff(lease)
    peer.handoff(lease)
    return handoff


def raises_not_adopted():
    return pytest.raises(PeerError, match="is no longer owned by")


def test_a_kill_frees_held_locks_at_once_and_keeps_those_of_jobs(store):
    old, new = container(store), container(store)
    assert old.refresh(old.acquire_exact_tree_batch(["/local/f"], [D])) == "refreshed"
    jobs = {path: hand_off(old, old.acquire(path, "tree")) for path in ("/local/queued", "/local/running")}
    old.adopt(jobs["/local/running"])
    with raises_conflict():
        new.write(F, b"x")
    with raises_not_adopted():
        new.adopt(jobs["/local/running"])
    old.kill()
    new.write("/local/f", b"x")
    new.rm("/local/a", True)
    for path, handoff in jobs.items():
        with raises_conflict():
            new.write(f"{path}/f", b"x")
        new.release(new.adopt(handoff))
    assert store.lock_files() == []


def test_only_a_proven_exit_frees_a_lock(store):
    stopped, theirs, killed = (store.start(name, lock_expire_secs=3600) for name in ("ours", "upstream", "ours"))
    holders = {"/local/stopped": stopped, "/local/upstream": theirs, "/local/other_boot": killed}
    for path, peer in holders.items():
        peer.acquire(path, "tree")
    stopped.suspend()
    killed.kill()
    file = store.root / "other_boot/.path.ovlock"
    owner, mark, rest = file.read_text().partition("~holder-")
    file.write_text(owner + mark + "0" * 16 + rest[16:])
    other = container(store)
    assert not other.acquire_each(list(holders))


def test_parent_and_child_of_a_fork_exit_separately(store):
    parent, other = store.start(lock_expire_secs=3600), container(store)
    parent.acquire(D, "tree")
    first, second = parent.fork_holder("/local/first"), parent.fork_holder("/local/second")
    os.kill(first, signal.SIGKILL)
    other.acquire("/local/first", "exact", TIMEOUT_S)
    assert other.is_locked(D)
    parent.kill()
    other.acquire(D, "tree")
    assert other.is_locked("/local/second")
    os.kill(second, signal.SIGKILL)


@pytest.mark.parametrize("store", [full("s3"), "redis", full("sqlite")], indirect=True)
def test_an_adoption_waits_until_the_token_is_renewed_or_expires(store):
    old = container(store, LONG_EXPIRE_S)
    handoff = hand_off(old, old.acquire(D, "tree"))
    lease = old.adopt(handoff)
    new = container(store, LONG_EXPIRE_S)
    with raises_not_adopted():
        new.adopt(handoff)
    old.write(F, b"old", ctx=lease_ctx(lease))
    old.kill()
    lease = new.adopt(handoff)
    new.write(F, b"new", ctx=lease_ctx(lease))


@pytest.mark.parametrize("store", ["s3", full("redis"), full("sqlite")], indirect=True)
def test_a_restarted_process_waits_for_the_locks_of_the_killed_one(store):
    old, running = container(store, LONG_EXPIRE_S), container(store, LONG_EXPIRE_S)
    running.acquire("/local/in_use", "exact")
    old.acquire_exact_batch([F, f"{D}/g"])
    old.kill()
    writer, locker = container(store, LONG_EXPIRE_S), container(store, LONG_EXPIRE_S)
    writer.send("write", F, b"x")
    locker.send("acquire", f"{D}/g", "exact")  # through the event loop
    writer.receive()
    locker.receive()
    with raises_conflict():
        writer.write("/local/in_use", b"x")


def test_an_adoption_fails_only_if_the_locks_are_free_or_in_use(store):
    theirs, ours = (store.start(name, lock_expire_secs=LONG_EXPIRE_S) for name in ("upstream", "ours"))
    handoff = hand_off(theirs, theirs.acquire(D, "tree"))
    theirs.release(theirs.adopt(handoff))
    theirs.acquire(F, "exact")
    with raises_not_adopted():
        ours.adopt(handoff)
    assert ours.is_locked(F)
    theirs.kill()
    with raises_not_adopted():
        ours.adopt(handoff)
    ours.acquire(D, "tree")


@pytest.mark.parametrize(
    "store, module",
    [
        ("localfs", "ours"),
        ("localfs", "upstream"),
        ("redis", "ours"),
        full("sqlite", "ours"),
    ],
    indirect=["store"],
)
def test_two_jobs_of_one_lease_resume_with_their_nested_locks(store, module):
    old = store.start(module, lock_expire_secs=3600)
    first = hand_off(old, old.acquire(D, "tree"))
    lease = old.adopt(first)
    old.acquire_exact_batch([F], 0.0, lease)
    second = hand_off(old, lease)
    old.kill()
    new, other = container(store), container(store)
    leases = [new.adopt(first), new.adopt(second)]
    for handoff in (first, second):
        with pytest.raises(PeerError, match="was already adopted"):
            new.adopt(handoff)
    for lease in leases:
        assert other.is_locked(D)
        new.release(new.acquire_exact_batch([F], 0.0, lease))
        new.write(F, b"x", ctx=lease_ctx(lease))
        new.release(lease)
    other.rm(D, True)


def kill_with_two_jobs(peer: Peer) -> list:
    """Returns two handoffs of one lease, both of which the peer had adopted."""
    first = hand_off(peer, peer.acquire(D, "tree"))
    second = hand_off(peer, peer.adopt(first))
    peer.adopt(second)
    peer.kill()
    return [first, second]


@pytest.mark.parametrize("store", ["sqlite"], indirect=True)
def test_two_jobs_of_one_lease_wait_together(store):
    old, new = container(store, LONG_EXPIRE_S), container(store, LONG_EXPIRE_S)
    for lease in new.adopt_in_threads(kill_with_two_jobs(old)):
        new.write(F, b"x", ctx=lease_ctx(lease))


@pytest.mark.parametrize("store", ["localfs", "redis"], indirect=True)
def test_a_shared_token_is_offered_when_its_last_job_ends(store):
    old, new, other = (store.start(lock_expire_secs=3600) for _ in range(3))
    passed_on, running = map(new.adopt, kill_with_two_jobs(old))
    handoff = hand_off(new, passed_on)
    with raises_not_adopted():
        other.adopt(handoff)
    assert new.refresh(running) == "refreshed"
    new.release(running)
    other.adopt(handoff)


@pytest.mark.parametrize("store", ["localfs", "s3"], indirect=True)
def test_a_finished_handoff_does_not_return_after_a_removal(store):
    sender, receiver = store.start(), store.start()
    sender.write(f"{D}/s/f", b"x")
    handoff = hand_off(sender, sender.acquire(f"{D}/s", "tree"))
    receiver.release(receiver.adopt(handoff))
    sender.rm(D, True)
    receiver.write(f"{D}/s/f", b"again")
    with raises_not_adopted():
        sender.adopt(handoff)  # renews the offered file, as the background does within 10 s
    assert not receiver.is_locked(f"{D}/s")


@pytest.mark.parametrize("store", ["s3"], indirect=True)
@pytest.mark.parametrize("module", ["ours", full("upstream")])
def test_a_holder_that_is_stopped_inside_a_renewal_loses_its_lock(store, minio, module):
    """MinIO accepts the renewal's PUT, although the next holder has removed the lock file."""
    renewals, is_armed, is_stopped, may_arrive = [], threading.Event(), threading.Event(), threading.Event()

    def respond(request):
        if not (
            is_armed.is_set() and request.method == "PUT" and "if-match" in request.headers and "ovlock" in request.path
        ):
            return send(minio, request)
        is_armed.clear()
        holder.suspend()
        is_stopped.set()
        may_arrive.wait(TIMEOUT_S)
        renewals.append(send(minio, request))
        return renewals[0]

    with endpoint(respond) as url:
        store.mount[1]["endpoint"] = url
        holder, other = (store.start(kind, lock_expire_secs=LONG_EXPIRE_S) for kind in ("ours", module))
        holder.write(F, b"old")
        lease = holder.acquire(F, "exact")
        is_armed.set()
        assert is_stopped.wait(TIMEOUT_S)
        taken = other.acquire(F, "exact", TIMEOUT_S)
        other.write(F, b"update", ctx=lease_ctx(taken))
        other.release(taken)
        may_arrive.set()
        assert wait_until(lambda: renewals) and renewals[0][0] == 200
        holder.resume()
        with raises_lease_lost():
            holder.write(F, b"erases the update", ctx=lease_ctx(lease))
        assert other.read(F) == b"update"


@pytest.mark.parametrize("store", ["localfs", "s3"], indirect=True)
def test_a_tree_that_is_handed_off_after_its_removal_can_be_locked_anew(store):
    sender, receiver = store.start(), store.start()

    def remove_and_hand_off() -> dict:
        sender.write(F, b"x")
        lease = sender.acquire(D, "tree")
        sender.rm(D, True, ctx=lease_ctx(lease))
        assert receiver.try_acquire([D], "tree") is None
        return hand_off(sender, lease)

    handoff = remove_and_hand_off()
    with pytest.raises(PeerError, match="is no longer owned by"):
        receiver.adopt(handoff)
    lease = receiver.acquire(D, "tree")
    with pytest.raises(PeerError, match="is no longer owned by"):
        sender.adopt(handoff)
    receiver.release(lease)

    lease = sender.adopt(remove_and_hand_off())
    assert receiver.try_acquire([F], "exact") is None
    sender.write(F, b"again", ctx=lease_ctx(lease))
    sender.release(lease)
    receiver.release(receiver.acquire(D, "tree"))
    assert not store.lock_files()


@pytest.mark.parametrize("store", ["s3"], indirect=True)
def test_a_surviving_worker_takes_over_nested_locks_and_the_guard(store, minio):
    def respond(request):
        response = send(minio, request)
        if request.method == "PUT" and "ovlock.d." in request.path:
            old.kill()
            return None
        return response

    survivor = store.start()
    survivor.write(F, b"x")
    with endpoint(respond) as url:
        old = store.start(mounts={"/local": ("s3fs", {**store.mount[1], "endpoint": url})})
        handoff = hand_off(old, old.acquire(D, "tree"))
        lease = old.adopt(handoff)
        old.acquire_exact_batch([F], 0.0, lease)
        old.send("rm", D, True, ctx=lease_ctx(lease))
        old.process.wait(TIMEOUT_S)
    lease = survivor.adopt(handoff)
    survivor.release(survivor.acquire_exact_batch([F], 0.0, lease))
    survivor.rm(D, True, ctx=lease_ctx(lease))


@pytest.mark.parametrize("store", ["s3"], indirect=True)
@pytest.mark.parametrize(
    "hanging_locks, healthy",
    [(1, "/local/z"), full(70, "/z/f")],
    ids=["same_mount", "other_mount"],
)
def test_a_hanging_renewal_delays_no_other(store, minio, hanging_locks, healthy):
    responds, has_hung = threading.Event(), threading.Event()
    responds.set()

    def respond(request):
        if "ovlock.hangs" in request.path and not responds.is_set():
            has_hung.set()
            responds.wait(TIMEOUT_S)
            return None
        return send(minio, request)

    with endpoint(respond) as url:
        mounts = {
            "/local": ("s3fs", {**store.mount[1], "endpoint": url}),
            "/z": ("localfs", {"local_dir": str(store.root)}),
        }
        holder, rival = (store.start(mounts=mounts, lock_expire_secs=LONG_EXPIRE_S) for _ in range(2))
        holder.acquire_exact_batch([f"/local/hangs{number}" for number in range(hanging_locks)])
        holder.acquire(healthy, "exact")
        responds.clear()
        try:
            assert has_hung.wait(TIMEOUT_S)
            time.sleep(LONG_EXPIRE_S + 0.5)  # the lock would expire without renewal
            assert rival.try_acquire([healthy], "exact") is None
            holder.close()
        finally:
            responds.set()


@pytest.fixture
def small_disk(store):
    run(["mount", "-t", "tmpfs", "-o", "size=256k,nr_inodes=200", "tmpfs", store.root])
    yield store
    run(["umount", "--lazy", store.root])


def fill(store: Store, content: bytes = b"x") -> None:
    """Uses up the blocks or, with empty files, the inodes."""
    with pytest.raises(OSError, match="No space left"):
        for number in itertools.count():
            (store.root / f"filler{number}").write_bytes(content)


@pytest.mark.parametrize("content", [b"x", full(b"")], ids=["blocks", "inodes"])
def test_a_full_disk_can_be_emptied_under_locks(small_disk, content):
    killed = small_disk.start()
    for path in (F, "/local/b/f", "/local/c/f", "/local/stale/f"):
        killed.write(path, b"x")
    killed.acquire("/local/stale", "tree")
    killed.kill()
    fill(small_disk, content)
    holder, other = container(small_disk), container(small_disk)
    lease = holder.acquire(D, "tree")
    for path, is_tree in (("/local/b", True), ("/local/c/f", False), ("/local/stale", True)):
        fill(small_disk, content)
        assert holder.refresh(lease) == "refreshed"
        other.rm(path, is_tree)
        for wanted, kind in ((F, "exact"), (D, "exact"), ("/local/a", "tree")):
            assert other.try_acquire([wanted], kind) is None
    assert holder.refresh(lease) == "refreshed"
    assert small_disk.lock_files() == [small_disk.root / "a/d/.path.ovlock"], "written as soon as there is room"
    fill(small_disk, content)
    holder.rm(D, True, ctx=lease_ctx(lease))
    assert other.is_locked(F)
    holder.release(lease)
    other.rm("/local/a", True)
    assert small_disk.lock_files() == []


def test_a_lock_on_a_full_disk_expires_if_its_holder_is_stopped(small_disk):
    holder, other = (small_disk.start(lock_expire_secs=1) for _ in range(2))
    (small_disk.root / "a/d").mkdir(parents=True)
    fill(small_disk)
    lease = holder.acquire(D, "tree")
    holder.suspend()
    assert wait_until(lambda: not other.is_locked(D))
    other.rm(D, True)
    holder.resume()
    with raises_lease_lost():
        holder.rm(D, True, ctx=lease_ctx(lease))


def test_a_handoff_on_a_full_disk_is_completed_when_there_is_room(small_disk):
    holder = small_disk.start(lock_expire_secs=LONG_EXPIRE_S)
    lease = holder.acquire(D, "tree")
    fill(small_disk)
    hand_off(holder, lease)
    (small_disk.root / "filler0").unlink()
    assert wait_until(lambda: "~" not in (small_disk.root / "a/d/.path.ovlock").read_text())
    holder.kill()
    assert container(small_disk).is_locked(D)


def test_a_job_resumes_on_a_full_disk(small_disk):
    old, new, other = (container(small_disk) for _ in range(3))
    handoff = hand_off(old, old.acquire(D, "tree"))
    old.kill()
    fill(small_disk)
    assert new.refresh(new.adopt(handoff)) == "refreshed"
    with raises_not_adopted():
        other.adopt(handoff)
    new.kill()
    other.release(other.adopt(handoff))
    assert small_disk.lock_files() == []


def test_writers_that_race_to_remove_a_dead_holders_lock_all_succeed(store):
    killed, *writers = (store.start(lock_expire_secs=3600) for _ in range(4))
    trees = [f"/local/tree{number}" for number in range(200)]
    killed.acquire_exact_tree_batch([], trees)
    killed.kill()
    for writer in writers:
        writer.send("acquire_each", [f"{tree}/{writer.pid}" for tree in trees])
    assert [len(writer.receive()) for writer in writers] == [len(trees)] * len(writers)


def test_a_readers_lock_of_the_root_blocks_nothing(store):
    with contextlib.ExitStack() as stack:
        root = os.open(store.root, os.O_RDONLY)
        stack.callback(os.close, root)
        fcntl.lockf(root, fcntl.LOCK_SH)
        check_exclusion(store.start(), store.start())


@pytest.mark.parametrize("store", ["s3"], indirect=True)
@pytest.mark.parametrize("ignore", [True, full(False)], ids=["ignored", "rejected"])
def test_a_store_without_conditions_excludes_the_processes_of_a_host(store, minio, ignore):
    forward = without(minio, ("if-none-match", "if-match"), ignore)

    def respond(request):
        if request.method == "PUT" and "ovlock.race" in request.path:
            time.sleep(next(delays_s))  # one PUT arrives after the other process has checked its file
        return forward(request)

    delays_s = itertools.cycle([0.3, 0])
    with endpoint(respond) as url:
        store.mount[1]["endpoint"] = url
        peers = [store.start() for _ in range(2)]
        for number in range(4):
            for peer in peers:
                peer.send("try_acquire", [f"/local/race{number}"], "exact")
            [(winner, lease)] = [(peer, lease) for peer in peers if (lease := peer.receive())]
            assert winner.refresh(lease) == "refreshed"
        peers[1].release(peers[1].adopt(hand_off(peers[0], peers[0].acquire(D, "tree"))))
        check_counter(peers, rounds=3)


@pytest.mark.parametrize("store", ["s3"], indirect=True)
def test_a_store_without_conditions_grants_no_lock_without_its_log(store, minio):
    with endpoint(without(minio, ("if-none-match", "if-match"), True)) as url:
        store.mount[1]["endpoint"] = url
        store.start().write("/local/f", b"x")  # the first mount of a bucket needs a lock too
        config = agfs_config(cache={"coordination": {"redis": {"endpoints": ["redis://127.0.0.1:1"]}}})
        peer = store.start(config=config)
        with pytest.raises(PeerError, match="working cache.coordination.redis"):
            peer.acquire("/local/f", "exact")


def test_kernel_locks_work_after_a_shortage_of_descriptors(store):
    peer = store.start(lock_expire_secs=3600)
    limits = resource.prlimit(peer.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(peer.pid, resource.RLIMIT_NOFILE, (3, limits[1]))
    with pytest.raises(PeerError, match="Too many open files"):
        peer.acquire_tree(D)
    resource.prlimit(peer.pid, resource.RLIMIT_NOFILE, limits)
    peer.acquire(D, "tree")
    peer.kill()
    assert not store.start().is_locked(D)
