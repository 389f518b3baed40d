"""Lock files on S3 take few round trips, and still exclude upstream's module in every race."""

import collections
import contextlib
import itertools
import os
import re
import threading
import time
from pathlib import Path

import pytest

from harness import upstream
from harness.config import agfs_config
from harness.lock_peer import TIMEOUT_S, Peer, PeerError, lease_ctx
from harness.nodes import new_s3_tree
from harness.s3_deployed import objects_below, put_objects, send
from harness.s3_proxy import Request, endpoint
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import wait_until
from harness.workers import EMBEDDED, OURS

pytestmark = pytest.mark.integration

D = "/local/a/d"
F, G = f"{D}/f", f"{D}/g"
RACES = 100
WAITERS = 40 if os.environ.get("RAGFS_TEST_FULL") else 4  # 40 exceed the threads for attempts
# Our locks, and conflicting locks of upstream.
CONFLICTS = [
    (([F], "exact"), ([D], "tree")),
    (([D], "tree"), ([F], "exact")),
    (([D], "exact"), (["/local/a"], "tree")),
    (([F, G], "exact"), ([G], "exact")),
]


class Tree:
    """One prefix of a bucket. With a proxy, the requests of `ours` first pass through `before`, which may reply."""

    def __init__(self, minio: str, stack: contextlib.ExitStack, has_proxy: bool):
        self.minio, self.stack, self.before = minio, stack, lambda _: None
        self.parameters = {**new_s3_tree(minio)[1], "prefix": "p"}
        self.endpoint = stack.enter_context(endpoint(self.forward)) if has_proxy else minio
        self.ours = self.start(OURS, endpoint=self.endpoint)
        for path in (F, G):
            self.ours.write(path, b"old")

    def forward(self, request):
        return self.before(request) or send(self.minio, request)

    def start(self, module, config: dict = EMBEDDED, **parameters) -> Peer:
        peer = Peer(
            {"/local": ("s3fs", {**self.parameters, **parameters})},
            {"pathlock": {"lock_expire_secs": 600}},
            module,
            config,
        )
        for close in (peer.process.stdout.close, peer.process.stdin.close, peer.kill):
            self.stack.callback(close)
        return peer

    def use_no_log(self) -> None:
        """Replaces `ours` by a process whose log answers no read of a lock file."""
        self.ours = self.start(OURS, agfs_config(cache={"shared": True}), endpoint=self.endpoint)
        for path in (F, G):
            self.ours.write(path, b"old")

    def start_upstream(self) -> Peer:
        return self.start(upstream.directory(), cache_enabled=False)  # its listing cache hides lock files from it

    def lock_files(self) -> list:
        return [key for key in objects_below(self.minio, "p/") if "ovlock" in key]


@pytest.fixture
def tree(minio, request):
    with contextlib.ExitStack() as stack:
        yield Tree(minio, stack, getattr(request, "param", "proxy") == "proxy")


def is_lock(request, method: str) -> bool:
    return request.method == method and "ovlock" in request.path


def lease_of_upstream(peer: Peer) -> dict | None:
    try:
        return peer.receive()
    except PeerError as error:
        # When upstream loses the race for a file on MinIO, its read of that file can fail on a closed connection.
        if "failed to read lock token" not in str(error) or "dispatch failure" not in str(error):
            raise
        return None


@pytest.mark.full
@pytest.mark.parametrize("tree", ["direct"], indirect=True)
def test_races_against_upstream_have_at_most_one_winner(tree):
    ours, theirs = tree.ours, tree.start_upstream()
    for our_locks, their_locks in CONFLICTS:
        wins, our_delay_s, step_s = collections.Counter(), 0.0, 0.002
        while wins.total() < RACES or not (wins[True, False] and wins[False, True]):
            assert wins.total() < RACES + 200, f"one side never wins: {wins}"
            ours.stat(D)
            ours.send("try_acquire", *our_locks, our_delay_s)
            theirs.send("try_acquire", *their_locks, -our_delay_s)
            leases = ours.receive(), lease_of_upstream(theirs)
            assert not all(leases), (our_locks, their_locks)
            wins[tuple(map(bool, leases))] += 1
            for peer, lease in zip((ours, theirs), leases):
                if lease:
                    peer.release(lease)
            # Delays the winner, which keeps the races close.
            turns = leases[1 if step_s > 0 else 0]
            step_s = (-0.002 if step_s > 0 else 0.002) if turns else max(-0.1, min(step_s * 1.5, 0.1))
            our_delay_s += step_s
        print(our_locks, their_locks, dict(wins))
    assert tree.lock_files() == []


def test_upstream_wins_if_it_locks_while_our_put_is_in_transit(tree):
    theirs = tree.start_upstream()
    for our_locks, their_locks in CONFLICTS:
        taken, first = [], threading.Lock()

        def overtake(request, taken=taken, first=first, locks=their_locks):
            if is_lock(request, "PUT"):
                with first:
                    taken[:] = taken or [theirs.try_acquire(*locks)]

        tree.ours.stat(D)
        tree.before = overtake
        assert tree.ours.try_acquire(*our_locks) is None and taken[0]
        theirs.release(taken[0])
    assert tree.lock_files() == []


@pytest.mark.parametrize(
    "module, how", [("ours", "rm"), pytest.param("ours", "mv", marks=pytest.mark.full), ("upstream", "rm")]
)
def test_a_write_fails_if_its_tree_is_locked_and_removed_during_its_search(tree, module, how):
    # Another address of the store gives the holder another log, as on another host.
    holder = tree.start(OURS, endpoint=tree.minio) if module == "ours" else tree.start_upstream()
    leases, removed, has_missed_guard = [], [], threading.Event()

    def interleave(request):
        if is_lock(request, "PUT") and not leases:
            leases.append(holder.acquire_exact_tree_batch(["/local/a/e"], [D]))
        elif leases and ".exact.ovlock.d." in request.path:
            reply = send(tree.minio, request)
            has_missed_guard.set()
            return reply
        elif leases and request.path == "/tree/p/a/d/.path.ovlock" and not removed:
            assert has_missed_guard.wait(TIMEOUT_S)
            removed.append(getattr(holder, how)(D, True if how == "rm" else "/local/a/e", ctx=lease_ctx(leases[0])))
        return None

    tree.before = interleave
    with pytest.raises(PeerError, match="^LockAcquisitionError"):
        tree.ours.write(F, b"new")
    assert removed and objects_below(tree.minio, "p/a/d/") == {}


@pytest.mark.parametrize("how", ["rm", pytest.param("mv", marks=pytest.mark.full)])
def test_the_lock_of_a_tree_is_deleted_after_its_files(tree, how):
    left = []

    def look(request):
        if b"a/d/.path.ovlock" in request.body or (request.method == "DELETE" and "a/d/.path.ovlock" in request.path):
            left.append(objects_below(tree.minio, "p/a/d/").keys() & {"f", "g"})

    tree.before = look
    getattr(tree.ours, how)(D, True if how == "rm" else "/local/a/e")
    assert left == [set()]


def test_a_removal_waits_until_a_competitor_above_it_has_withdrawn(tree):
    lease, competitor, searches = tree.ours.acquire(D, "tree"), "p/a/.path.ovlock", []
    put_objects(tree.minio, {competitor: f"other:{time.time_ns()}:T"})

    def withdraw_late(request):
        if request.path == f"/tree/{competitor}":
            searches.append(".path.ovlock" in objects_below(tree.minio, "p/a/d/"))
            if len(searches) == 2:
                send(tree.minio, Request("DELETE", request.path, {}, {}))

    tree.before = withdraw_late
    tree.ours.rm(D, True, ctx=lease_ctx(lease))
    assert searches == [True, True]


def test_a_refused_process_creates_no_file_that_could_block_the_holder(tree):
    methods = set()
    tree.start(OURS, endpoint=tree.endpoint).acquire(D, "tree")
    tree.ours.stat(D)
    tree.before = lambda request: methods.add(request.method) if "ovlock" in request.path else None
    assert tree.ours.try_acquire([F, G], "exact") is None
    with pytest.raises(PeerError, match="^LockAcquisitionError"):
        tree.ours.write(F, b"new")
    assert methods == {"GET"}


def test_a_batch_runs_each_phase_in_parallel(tree):
    tree.use_no_log()
    paths, sent = [f"{D}/{number}" for number in range(8)], [[]]
    # Two possible files for each path, for D and for /local/a, and one for the mount. That exceeds `max_parallel`.
    probe, search, own_files = ["GET"] * 21, ["GET"] * 13, ["GET"] * 8
    phases = [probe, ["PUT"] * 8, search, own_files, own_files, ["DELETE"] * 8]
    barriers = [threading.Barrier(len(phase), lambda: sent.append([]), TIMEOUT_S) for phase in phases]

    def wait_for_the_others(request):
        if "ovlock" in request.path:
            sent[-1].append(request.method)
            barriers[len(sent) - 1].wait()

    tree.before = wait_for_the_others
    lease = tree.ours.acquire_exact_batch(paths)
    tree.ours.release(lease)
    assert [sorted(phase) for phase in sent] == [*phases, []]


def test_an_attempt_notices_outside_changes(tree):
    def remove(key: str):
        send(tree.minio, Request("DELETE", f"/tree/p/{key}", {}, {}))

    def lock_path(path: str) -> str:
        lease = tree.ours.acquire(path, "exact")
        assert [f"/local/{key}" for key in tree.lock_files()] == lease["lock_paths"]
        tree.ours.release(lease)
        return lease["lock_paths"][0]

    cached = tree.ours
    tree.use_no_log()
    tree.ours.stat(D)
    put_objects(tree.minio, {"p/a/d/new/f": "x"})
    assert lock_path(f"{D}/new") == f"{D}/new/.path.ovlock"
    tree.ours.stat(f"{D}/new")
    remove("a/d/new/f")
    assert lock_path(f"{D}/new").startswith(f"{D}/.exact.ovlock.new.")

    # The holder of a tree lock removes our new file, and releases its lock before our search.
    def remove_once(request):
        if is_lock(request, "GET") and ".exact.ovlock.f." in request.path and tree.lock_files():
            tree.before = lambda _: None
            remove(request.path.removeprefix("/tree/p/"))

    tree.ours.stat(D)
    tree.before = remove_once
    assert tree.ours.try_acquire([F], "exact") is None
    lock_path(F)

    # A failed attempt creates no directory in the tree of another holder.
    put_objects(tree.minio, {"p/a/d/.path.ovlock": f"other:{time.time_ns()}:T"})
    keys = objects_below(tree.minio, "p/")
    for path in (F, f"{D}/no/such"):
        with pytest.raises(PeerError, match="^LockAcquisitionError"):
            tree.ours.write(path, b"new")
    assert objects_below(tree.minio, "p/") == keys
    remove("a/d/.path.ovlock")

    # The files of a lease are revalidated together, and a changed one is read again.
    tree.ours = cached
    assert [tree.ours.read(path) for path in (F, G)] == [b"old", b"old"]
    put_objects(tree.minio, {"p/a/d/g": "new"})
    lease = tree.ours.acquire_exact_batch([F, G])
    assert [tree.ours.read(path, ctx=lease_ctx(lease)) for path in (F, G)] == [b"old", b"new"]


def test_waiters_of_one_lock_keep_their_order_and_delay_no_other_lock(tree):
    other_is_done = threading.Event()

    def stall(request):
        if is_lock(request, "DELETE") and ".exact.ovlock.g." in request.path:
            other_is_done.set()
        elif ".exact.ovlock.f." in request.path:
            other_is_done.wait(TIMEOUT_S)

    tree.before = stall
    assert tree.ours.acquire_in_tasks([F] * WAITERS + [G]) == [WAITERS, *range(WAITERS)]


def test_a_lock_file_that_a_late_put_restores_does_not_block_its_creator(tree):
    held = []

    def hold_first_put(request):
        if is_lock(request, "PUT") and not held:
            held.append(request)
            return 503, {}, b""
        return None

    tree.before = hold_first_put
    tree.ours.write(F, b"1")
    assert send(tree.minio, held[0])[0] == 200 and tree.lock_files()
    tree.ours.write(F, b"2")
    assert tree.lock_files() == []


@pytest.mark.parametrize("ending", ["renewed again", "removed"])
def test_a_lock_file_that_a_late_renewal_restores_does_not_block_its_creator(tree, ending):
    """MinIO ignores If-Match for a missing key."""
    lease, puts = tree.ours.acquire(D, "tree"), []
    tree.before = lambda request: puts.append(request) if is_lock(request, "PUT") else None
    tree.ours.refresh(lease)
    [renewal] = puts
    if ending == "removed":
        tree.ours.rm(D, True, ctx=lease_ctx(lease))
    else:
        tree.ours.refresh(lease)
    tree.ours.release(lease)
    assert send(tree.minio, renewal)[0] == 200
    tree.ours.release(tree.ours.acquire(D, "tree"))


class EnforcedDeletes:
    """A value for Tree.before. It tests If-Match on DELETE, as AWS does, and passes lock requests to `on_lock`."""

    def __init__(self, minio: str):
        self.minio, self.on_lock, self._changing = minio, self.apply, threading.Lock()

    def __call__(self, request):
        return self.on_lock(request) if "ovlock" in request.path else self.apply(request)

    def apply(self, request):
        with self._changing:
            if request.method == "DELETE" and "if-match" in request.headers:
                status, headers, _ = send(self.minio, Request("HEAD", request.path, {}, {}))
                if status == 200 and headers["etag"] != request.headers["if-match"]:
                    return 412, {}, b"<Error><Code>PreconditionFailed</Code></Error>"
            return send(self.minio, request)


@pytest.fixture
def enforcing(tree):
    """Replaces the process of `tree` by one that has found the condition enforced."""
    tree.before = store = EnforcedDeletes(tree.minio)
    tree.ours = tree.start(OURS, endpoint=tree.stack.enter_context(endpoint(store)))
    tree.ours.write(F, b"old")
    return store


def test_a_release_is_one_request_if_its_condition_is_enforced(tree, enforcing):
    lease, sent = tree.ours.acquire(F, "exact"), []
    enforcing.on_lock = lambda request: sent.append(request.method) or enforcing.apply(request)
    tree.ours.release(lease)
    assert sent == ["DELETE"] and tree.lock_files() == []

    lease = tree.ours.acquire(F, "exact")
    [file] = tree.lock_files()
    put_objects(tree.minio, {f"p/{file}": f"next:{time.time_ns()}:E"})
    tree.ours.release(lease)
    assert tree.lock_files() == [file]


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
def test_one_failed_lock_request_blocks_no_process_if_all_conditions_are_enforced(tree, enforcing, method):
    other = tree.start(OURS, endpoint=tree.minio)
    for reply, is_applied in itertools.product([(500, {}, b""), None], [False, True]):
        failed = []

        def fail_once(request, reply=reply, is_applied=is_applied, failed=failed):
            if request.method != method or failed:
                return enforcing.apply(request)
            failed.append(request)
            if is_applied:
                enforcing.apply(request)
            return reply

        enforcing.on_lock = fail_once
        lease = tree.ours.acquire(F, "exact")
        tree.ours.refresh(lease)  # the released token is not the first one
        tree.ours.release(lease)
        assert failed and tree.lock_files() == []

        # The request arrives while the next process holds the lock, and again afterwards.
        lease = other.acquire(F, "exact")
        assert enforcing.apply(failed[0])[0] == 412
        other.release(lease)
        enforcing.apply(failed[0])
        other.release(other.acquire(F, "exact", TIMEOUT_S))  # a token lasts 600 s
        tree.ours.write(F, b"new")


def test_a_write_sends_the_requests_that_its_page_lists(tree):
    page = (Path(__file__).parents[2] / "docs/internals/locks.md").read_text()
    rounds = re.findall(r"^\| \d+ \| (\d+) ([A-Z]+) \|", page, re.MULTILINE)
    sent = []

    def record(request):  # omits the background requests, and the HEADs that depend on timing
        if request.query.get("prefix") == "p/a/d/f/":
            sent.append("LIST")
        elif "ovlock" in request.path or (request.method == "PUT" and request.path.endswith("/a/d/f")):
            sent.append(request.method)

    def requests_of_a_write() -> list:
        sent.clear()
        tree.ours.write(F, b"%d" % time.time_ns())
        return sent

    tree.before = record
    expected = [method for count, method in rounds for _ in range(int(count))]
    assert wait_until(lambda: requests_of_a_write() == expected), sent  # on a busy machine, a lease can lapse
