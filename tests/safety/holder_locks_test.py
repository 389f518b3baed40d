"""The path locks of OpenViking 0.5.3 and later: lock files beside their paths, holders, and recovery of handoffs.

The tests with the real module use the harness's OpenViking, and give our module the rules of that version.
"""

import re
import tempfile
import time
from pathlib import Path

import pytest


from harness.lock_peer import COUNTER, Peer, PeerError, check_turns, lease_ctx, read_turns
from harness.openviking_environment import RELEASE
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import FULL, wait_until
from lock_stores import D, Store, check_exclusion, raises_conflict
from lock_stores import store as store

NEW = (0, 6, 0)
F = f"{D}/f"
on_disk_and_s3 = pytest.mark.parametrize(
    "store", ["localfs", pytest.param("s3", marks=pytest.mark.integration)], indirect=True
)


def hand_off(peer: Peer, lease: dict) -> dict:
    handoff = peer.to_handoff(lease)
    peer.handoff(lease)
    return handoff


def raises_recovery(reason: str):
    return pytest.raises(PeerError, match=f"^HandoffRecoveryRequired: .*{reason}$")


def lock_file(store: Store, lease: dict) -> Path:
    return store.root / lease["lock_paths"][0].removeprefix("/local/")


@on_disk_and_s3
def test_holders_and_the_old_rules_exclude_each_other(store):
    new, other, old = store.start(release=NEW), store.start(release=NEW), store.start()
    for pair in ((new, other), (new, old), (old, new)):
        check_exclusion(*pair)
    lease = new.acquire("/local", "tree")  # its lock file cannot be beside it
    assert old.is_locked(F) and other.is_locked(F)
    new.release(lease)
    assert not store.lock_files()


@pytest.mark.parametrize(
    "store", ["localfs", "memory", pytest.param("s3", marks=pytest.mark.integration)], indirect=True
)
def test_a_tree_lock_leaves_its_directory_to_the_holder(store):
    peer = store.start(release=NEW)
    lease = peer.acquire(D, "tree")
    if store.pathlock.get("provider") == "memory":
        assert lease["lock_paths"] == [D] and peer.to_handoff(lease)["handle_mode"] == "logical_path"
        assert not (store.root / "a").exists()
        peer.mkdir("/local/a")
    peer.mkdir(D, ctx=lease_ctx(lease))
    peer.write(F, b"x", ctx=lease_ctx(lease))
    peer.rm(D, True, ctx=lease_ctx(lease))
    assert peer.refresh(lease) == "refreshed" and peer.try_acquire([F], "exact") is None
    peer.release(lease)
    assert peer.ls("/local/a") == []


@pytest.mark.parametrize(
    "release, name, token",
    [
        ((0, 5, 2), ".path.ovlock", "{owner_id}:[0-9]+:T"),
        ((0, 5, 3), ".exact.ovlock.d.", "{owner_id}:[0-9]+:T"),
        ((0, 5, 4), ".exact.ovlock.d.", r"v2\|{owner_id}\|{lease_ref}:T:[0-9]+"),
    ],
)
def test_each_version_gets_a_token_that_it_can_read_and_adopt(store, release, name, token):
    sender, receiver = store.start(release=release), store.start(release=release)
    lease = sender.acquire(D, "tree")
    handoff = hand_off(sender, lease)
    assert lock_file(store, lease).name.startswith(name)
    assert re.fullmatch(token.format(**lease), lock_file(store, lease).read_text())
    assert ("handle_mode" in handoff, "holder_id" in handoff) == (release > (0, 5, 2), release > (0, 5, 3))
    receiver.release(receiver.adopt(handoff))
    with raises_recovery("token_unavailable") if release > (0, 5, 2) else pytest.raises(PeerError, match="no longer"):
        receiver.adopt(handoff)


@on_disk_and_s3
def test_the_holders_of_one_owner_come_and_go_alone(store):
    first, second, other = (store.start(release=NEW) for _ in range(3))
    exact = first.acquire(D, "exact")
    nested = first.acquire_tree(D, 0.0, exact)
    replayed = second.reacquire(first.to_handoff(nested))
    assert replayed["owner_id"] == exact["owner_id"]
    assert other.conflicting_owners(F) == [exact["owner_id"]] * 3
    first.release(nested)
    assert other.is_locked(F) and second.refresh(replayed) == "refreshed"
    second.write(F, b"x", ctx=lease_ctx(replayed))
    second.release(replayed)
    assert not other.is_locked(F) and other.is_locked(D) and first.refresh(exact) == "refreshed"
    first.release(exact)
    assert not other.is_locked(D) and not store.lock_files()


@on_disk_and_s3
def test_an_adoption_replaces_only_the_named_holder(store):
    sender, receiver, other = (store.start(release=NEW) for _ in range(3))
    for adopter in (receiver, sender):
        outer = sender.acquire(D, "exact")
        handoff = hand_off(sender, sender.acquire_exact_tree_batch(["/local/a/e"], [D], 0.0, outer))
        adopted = adopter.adopt(handoff)
        assert adopted["owner_id"] == outer["owner_id"] and adopted["lease_ref"] != handoff["lease_ref"]
        for peer in (sender, receiver):
            with raises_recovery("token_unavailable"):
                peer.adopt(handoff)
        sender.abandon(handoff)
        adopter.write(F, b"x", ctx=lease_ctx(adopted))
        adopter.release(adopted)
        assert [other.is_locked(path) for path in (D, F, "/local/a/e")] == [True, False, False]
        sender.release(outer)
    assert not store.lock_files()


@pytest.mark.parametrize("store", ["localfs", "memory"], indirect=True)
def test_handoffs_that_cannot_be_adopted(store):
    peer = store.start(release=NEW)
    lease = peer.acquire(D, "tree")
    handoff = peer.to_handoff(lease)
    for call in (peer.adopt, peer.abandon):
        with pytest.raises(PeerError, match="handoff does not match parked lease"):
            call(handoff)
    peer.handoff(lease)
    other_mode = {"lock_path": "logical_path", "logical_path": "lock_path"}[handoff["handle_mode"]]
    historic = {"handle_id": handoff["owner_id"], "lock_paths": handoff["lock_paths"]}
    for changed, reason in (
        (handoff | {"handle_mode": other_mode}, "provider_changed"),
        (historic, "coverage_missing"),
        (historic | {"covered_paths": handoff["covered_paths"]}, "token_unavailable"),
    ):
        with raises_recovery(reason):
            peer.adopt(changed)
    for changes in ({"holder_id": "other"}, {"lock_paths": ["/local/x"]}, {"handle_mode": "x"}, {"owner_id": "a|b"}):
        with pytest.raises(PeerError, match="^ValueError"):
            peer.adopt(handoff | changes)
    with pytest.raises(PeerError, match="^ValueError.*owner_id"):
        peer.reacquire(handoff | {"owner_id": "a:b"})
    assert peer.is_locked(F)
    peer.abandon(handoff)
    assert not peer.is_locked(F) and not store.lock_files()
    with raises_recovery("token_unavailable"):
        peer.adopt(handoff)


@pytest.mark.parametrize("old_release", [(0, 5, 2), (0, 5, 3)])
def test_a_job_from_before_the_upgrade_is_recovered_beside_its_old_token(store, old_release):
    old, new, other = store.start(release=old_release), store.start(release=NEW), store.start(release=NEW)
    handoff = hand_off(old, old.acquire(D, "tree"))
    old.exit()
    with raises_recovery("token_unavailable"):
        new.adopt(handoff)
    lease = new.reacquire(handoff)
    assert ("legacy:T:" in lock_file(store, lease).read_text()) == (old_release == (0, 5, 3))
    new.write(F, b"x", ctx=lease_ctx(lease))
    new.release(lease)
    assert other.is_locked(F), "the old token stays until it expires"


def test_a_lost_or_expired_holder_is_not_revived(store):
    peer = store.start(release=NEW)
    lease = peer.acquire(D, "tree")
    lock_file(store, lease).unlink()
    assert peer.refresh(lease) == "lost"
    text = "^ValueError: invalid lock request: owned lease capability does not match ref '"  # OpenViking looks for it
    for call in (peer.refresh, peer.to_handoff, lambda lost: peer.acquire_exact(F, 0.0, lost)):
        with pytest.raises(PeerError, match=text):
            call(lease)
    peer.release(lease)

    lease = peer.acquire(D, "tree")
    handoff = hand_off(peer, lease)
    peer.exit()
    lock_file(store, lease).write_text(f"v2|{lease['owner_id']}|{lease['lease_ref']}:T:{time.time_ns() - 60 * 10**9}")
    peer = store.start(release=NEW)
    with raises_recovery("token_unavailable"):
        peer.adopt(handoff)
    peer.release(peer.reacquire(handoff))
    assert not store.lock_files()


def test_a_killed_holder_frees_its_locks_but_not_those_of_its_jobs(store):
    killed, survivor = store.start(release=NEW), store.start(release=NEW)
    killed.acquire("/local/a/own", "tree")
    handoff = hand_off(killed, killed.acquire(D, "tree"))
    killed.adopt(handoff)
    killed.kill()
    survivor.release(survivor.acquire("/local/a/own", "tree"))
    with raises_conflict():
        survivor.acquire(F, "exact")
    survivor.release(survivor.reacquire(handoff))
    assert not store.lock_files()


def test_paths_reports_and_metrics(store):
    peer = store.start(release=NEW)
    for path in ("/local//a", "/local/./a", "/local/a/..", "/local/a\0", "/local/a//", "local"):
        with pytest.raises(PeerError, match="^ValueError"):
            peer.acquire_exact(path)
    lease = peer.acquire(f"{D}/", "tree")
    assert peer.to_handoff(lease)["covered_paths"] == [{"path": D, "kind": "tree"}]
    peer.release(lease)
    reports = peer.observe_while_waiting(D, ["holder", "waiter", "third"])
    assert [(report["active_locks"], report["waiting_locks"]) for report in reports] == [(1, 0), (0, 1), (0, 0)]
    metrics = {metric["name"]: metric for metric in peer.metrics()}
    scans = metrics["lock_descendant_scan_duration_seconds"]
    assert scans["count"] == sum(scans["bucket_counts"]) == metrics["lock_descendant_scans_total"]["value"] > 0
    assert len(scans["bucket_bounds"]) == 33 and scans["bucket_bounds"][-1] == 5 * 10**15


def race(peers: list, removes: bool, has_real_module: bool = False) -> None:
    """The peers increment a counter under conflicting locks, with random pauses."""
    folder, goal = Path(tempfile.mkdtemp()), 300 if FULL else 24
    # The real module needs many more requests, and so loses most races in S3. Equal shares would take minutes.
    least = goal // (8 if has_real_module else len(peers))
    records = [folder / str(number) for number in range(len(peers))]
    peers[0].write(COUNTER, b"0")
    for number, (peer, record) in enumerate(zip(peers, records)):
        record.touch()
        peer.send("take_turns", record, folder / "stop", number, removes)

    def has_ended() -> bool:
        counts = [len(read_turns(record)) for record in records]
        return any(peer.has_reply() for peer in peers) or (min(counts) >= least and sum(counts) >= goal)

    assert wait_until(has_ended, seconds=1200)
    (folder / "stop").touch()
    for peer in peers:
        peer.receive()
    turns = sorted(turn for record in records for turn in read_turns(record))
    print(f"{len(turns)} turns")
    check_turns(turns)


@on_disk_and_s3
def test_holders_race_with_removals(store):
    race([store.start(release=NEW), store.start(release=NEW), store.start()], removes=True)


def start_real_module(store: Store, request) -> Peer:
    plugin, parameters = store.mount
    if plugin == "s3fs":  # Its listing cache would hide our lock files.
        uncached = {"cache_enabled": False, "stat_cache_enabled": False}
        parameters = parameters | uncached | {"endpoint": request.getfixturevalue("minio_for_upstream")}
    return store.start("upstream", mounts={"/local": (plugin, parameters)})


@pytest.mark.integration
@on_disk_and_s3
def test_a_race_with_the_real_module(store, request):
    """Nobody removes the tree, because the real module can overlook a removal (docs/internals/locks.md)."""
    race(
        [start_real_module(store, request), store.start(release=RELEASE), store.start()],
        removes=False,
        has_real_module=True,
    )


@pytest.mark.integration
@on_disk_and_s3
def test_handoffs_to_and_from_the_real_module(store, request):
    real, ours, other = start_real_module(store, request), store.start(release=RELEASE), store.start()
    for sender, receiver in ((real, ours), (ours, real)):
        adopted = receiver.adopt(hand_off(sender, sender.acquire(D, "tree")))
        assert other.try_acquire([F], "exact") is None
        receiver.write(F, b"x", ctx=lease_ctx(adopted))
        receiver.release(adopted)
        other.release(other.acquire(D, "tree"))
