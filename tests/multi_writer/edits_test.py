"""An edit, which reads a file before it locks and writes it, erases no change that the cache has hidden from it."""

import contextlib
import itertools
import mmap
import random
import sqlite3
import time
from collections import Counter

import pytest

from harness.command import ragfs
from harness.nodes import Node, local_tree, new_s3_tree
from harness.s3_deployed import put_objects, send, use_keys
from harness.s3_faults import RandomFaults
from harness.s3_proxy import Request, S3Proxy
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import FULL, run, stress_seed
from harness.workers import config_file

NOTE = "/local/notes/note.md"
REFUSAL = "LockAcquisitionError: .*another program has changed this file"
BOUND_S = 0.5


class Bucket:
    """Like the next two classes, this is another program that uses the storage of `tree` without RAGFS."""

    def __init__(self, store: str, url: str | None = None):
        self.tree, self._store = new_s3_tree(url or store), store

    def write(self, path: str, content: bytes) -> None:
        put_objects(self._store, {self._key(path): content.decode()})

    def remove(self, path: str) -> None:
        assert send(self._store, Request("DELETE", f"/tree/{self._key(path)}", {}, {}))[0] == 204

    def _key(self, path: str) -> str:
        return self.tree[1]["prefix"] + path.removeprefix("/local")


class Database:
    def __init__(self, parameters: dict, execute):
        self.tree, self.execute = ("sqlfs", parameters), execute

    def write(self, path: str, content: bytes) -> None:
        data = f"'{content.decode()}'"
        data = f"CAST({data} AS BLOB)" if self.tree[1]["backend"] == "sqlite" else data
        self.execute(f"UPDATE files SET data = {data}, size = {len(content)} WHERE path = '{path[6:]}'")

    def remove(self, path: str) -> None:
        self.execute(f"DELETE FROM files WHERE path = '{path[6:]}'")


class MappedFiles:
    """inotify reports a write through mmap() only when the file is closed."""

    def __init__(self, root, stack):
        self.tree, self._root, self._stack = local_tree(root), root, stack

    def write(self, path: str, content: bytes) -> None:
        file = self._stack.enter_context((self._root / path.removeprefix("/local/")).open("r+b"))
        self._stack.enter_context(mmap.mmap(file.fileno(), 0))[:] = content


@pytest.fixture
def other(request, tmp_path, stack):
    if request.param == "s3":
        return Bucket(request.getfixturevalue("minio"))
    if request.param == "mmap":
        return MappedFiles(tmp_path / "tree", stack)
    if request.param == "sqlite":
        file = tmp_path / "tree.db"
        connection = stack.enter_context(contextlib.closing(sqlite3.connect(file, timeout=60, isolation_level=None)))
        return Database({"backend": "sqlite", "db_path": str(file)}, connection.execute)
    server = dict(request.getfixturevalue(request.param))
    client = {
        "postgresql": ["psql", f"postgresql://ragfs@127.0.0.1:{server['port']}/postgres", "-c"],
        "mariadb": ["mariadb", "--no-defaults", "-h", "127.0.0.1", "-P", str(server["port"]), "tree", "-e"],
    }[request.param]
    return Database(server, lambda statement: run([*client, statement]))


def storages(*names: str):
    quick = ("sqlite", "mmap")
    cases = [pytest.param(name, marks=() if name in quick else pytest.mark.integration) for name in names]
    return pytest.mark.parametrize("other", cases, indirect=True)


def serve_from_cache(node: Node, content: bytes, path: str = NOTE) -> None:
    node.call("write", path, content)
    node.wait_for_hit(path, content)


def lock_and_release(node: Node, method: str, *arguments) -> None:
    node.call("pathlock_release", {}, node.call(method, {}, *arguments))


def lock_as_an_edit(node: Node, path: str = NOTE) -> None:
    lock_and_release(node, "pathlock_acquire_exact", path)


def assert_refused_once(node: Node, path: str = NOTE) -> None:
    with pytest.raises(RuntimeError, match=REFUSAL):
        lock_as_an_edit(node, path)
    assert not node.call("pathlock_is_locked", {}, path)
    lock_as_an_edit(node, path)


@storages("s3", "sqlite", "postgresql", "mariadb", "mmap")
def test_a_hidden_change_refuses_the_edit_once(other):
    with Node(other.tree) as node:
        serve_from_cache(node, b"old")
        lock_as_an_edit(node)
        time.sleep(0.05)  # so that a local file gets another time
        other.write(NOTE, b"new")
        assert node.content(NOTE) == b"old"
        with pytest.raises(RuntimeError, match=REFUSAL):
            lock_as_an_edit(node)
        assert f"action=edit_refused path={NOTE}" in node.log()
        assert node.content(NOTE) == b"new"
        lock_as_an_edit(node)


@storages("s3", "sqlite")
@pytest.mark.parametrize("options", [{}, {"pathlock": {"provider": "memory"}}], ids=["lock_files", "memory_locks"])
def test_what_happens_between_the_read_and_the_lock(other, options):
    with Node(other.tree, options=options) as node:
        # The cache finds the change, and serves the new version to another caller.
        serve_from_cache(node, b"old")
        other.write(NOTE, b"new")
        lock_and_release(node, "pathlock_acquire_tree", "/local/notes")
        node.wait_for_hit(NOTE, b"new")
        assert_refused_once(node)

        # The edit would bring a removed file back.
        serve_from_cache(node, b"old")
        other.remove(NOTE)
        assert_refused_once(node)
        assert node.content(NOTE) is None

        # A batch has served the file.
        node.call("write", NOTE, b"old")
        other.write(NOTE, b"new")
        assert node.call("read_many", [NOTE]) == [b"old"]
        assert_refused_once(node)


# Calls that invalidate the cached note, whether they succeed or fail, but leave its content as it is.
CALLS_WITHOUT_A_WRITE = [
    ("cache_invalidate", NOTE),
    ("cache_invalidate", "/local/notes"),
    ("create", NOTE),
    ("mkdir", NOTE),
    ("chmod", NOTE, 0o600),
    ("touch", NOTE),
    ("mv", "/local/notes/missing.md", NOTE),
    ("rm", "/local/notes", False),
]


@storages("s3", "sqlite")
def test_a_call_that_writes_nothing_neither_prevents_nor_causes_a_refusal(other):
    def attempt(caller: Node, call: tuple) -> None:
        try:
            caller.call(*call)
        except RuntimeError as error:
            assert call[0] in ("create", "mkdir", "chmod", "mv", "rm") and "AttributeError" not in str(error)

    with Node(other.tree) as node, Node(other.tree) as replica:
        for caller, call in itertools.product((node, replica), CALLS_WITHOUT_A_WRITE):
            print("by the editor:" if caller is node else "by a replica:", call)
            serve_from_cache(node, b"old")
            other.write(NOTE, b"new")
            attempt(caller, call)
            assert_refused_once(node)

            for is_read_again in (False, True):
                serve_from_cache(node, b"old")
                attempt(caller, call)
                if is_read_again:
                    node.wait_for_hit(NOTE, b"old")
                lock_as_an_edit(node)

            # The call does not make the editor forget an earlier write.
            serve_from_cache(node, b"old")
            replica.call("write", NOTE, b"written")
            attempt(caller, call)
            lock_as_an_edit(node)


@storages("s3")
def test_the_cache_commands_prevent_no_refusal(other, monkeypatch):
    use_keys(monkeypatch)
    parameters = other.tree[1]
    root, variables = (
        f"s3://tree/{parameters['prefix']}",
        {"AWS_ENDPOINT_URL": parameters["endpoint"], "AWS_REGION": "us-east-1"},
    )
    with Node(other.tree) as node:
        for command in (["invalidate", "/notes/note.md"], ["invalidate", "/notes"], ["flush"], ["verify", "/notes"]):
            serve_from_cache(node, b"old")
            other.write(NOTE, b"new")
            ragfs("--root", root, "cache", *command, env=variables, code=1 if "verify" in command else 0)
            assert node.content(NOTE) == b"new"
            assert_refused_once(node)


@pytest.mark.integration
@storages("sqlite")
def test_an_edit_is_refused_although_the_table_of_versions_is_full(other):
    paths = [f"/local/many/{number}" for number in range(40_000)]
    with Node(other.tree, options={"pathlock": {"provider": "memory"}}) as node:
        node.call("mkdir", "/local/many")
        other.execute(
            "WITH RECURSIVE numbers(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM numbers WHERE n < 39999) "
            "INSERT INTO files (path, is_dir, mode, size, mod_time, data) "
            "SELECT '/many/' || n, 0, 420, 1, 0, x'78' FROM numbers"
        )
        node.call("cache_invalidate", "/local/many")
        notes = [f"/local/notes/{number}" for number in range(20)]
        for note in notes:
            serve_from_cache(node, b"old", note)
            other.write(note, b"new")
        for _ in ("miss", "hit"):
            assert set(node.call("read_many", paths)) == {b"x"}
        for note in notes:
            assert_refused_once(node, note)


@storages("s3", "sqlite")
def test_other_locks_are_never_refused(other):
    with Node(other.tree) as node:
        serve_from_cache(node, b"old")
        outer = node.call("pathlock_acquire_exact", {}, NOTE)
        other.write(NOTE, b"new")
        lock_and_release(node, "pathlock_acquire_exact", NOTE, 0.0, outer)
        handoff = node.call("pathlock_to_handoff", {}, outer)
        node.call("pathlock_handoff", {}, outer)
        lock_and_release(node, "pathlock_adopt", handoff)
        lock_and_release(node, "pathlock_acquire_exact", NOTE, 60.0)
        lock_and_release(node, "pathlock_acquire_exact_batch", [NOTE, "/local/notes/second.md"])
        lock_and_release(node, "pathlock_acquire_tree", NOTE)
        # This shows that the record was there all the time. A waiting lock does not share the edit's refusal.
        edit, waiting = node.call("run", "harness.async_locks", "lock_together", NOTE, [0.0, 60.0])
        assert "another program has changed this file" in edit and waiting == "locked"

        serve_from_cache(node, b"old")
        other.write(NOTE, b"new")
        node.call("write", NOTE, b"automatic lock")
        lock_as_an_edit(node)

        summary = "/local/notes/.abstract.md"
        serve_from_cache(node, b"old", summary)
        other.write(summary, b"new")
        lock_as_an_edit(node, summary)


@storages("s3", "sqlite")
def test_a_change_that_the_cache_has_not_hidden_refuses_nothing(other):
    with Node(other.tree) as node, Node(other.tree) as replica:
        serve_from_cache(node, b"old")
        replica.call("write", NOTE, b"written")
        lock_as_an_edit(node)

        node.wait_for_hit(NOTE, b"written")
        replica.call("write", "/local/notes/draft.md", b"moved")
        replica.call("mv", "/local/notes/draft.md", NOTE)
        lock_as_an_edit(node)

        replica.call("write", NOTE, b"missed")
        assert not node.is_hit(NOTE, b"missed")
        other.write(NOTE, b"new")
        lock_as_an_edit(node)

        node.wait_for_hit(NOTE, b"new")
        time.sleep(1.1)  # the version of an S3 object has its time in seconds
        other.write(NOTE, b"new")
        lock_as_an_edit(node)

    with Node(other.tree, cache={"shared": True}) as node:
        for _ in range(3):
            assert node.content(NOTE) == b"new"
        other.write(NOTE, b"newer")
        lock_as_an_edit(node)


@storages("s3", "sqlite")
def test_a_replaced_directory_refuses_nothing_although_it_was_locked_since(other):
    """The lock's mark replaces the commit of the move in the view of the log."""
    with Node(other.tree) as node:
        for is_read_again in (False, True):
            serve_from_cache(node, b"old")
            node.call("write", "/local/import/note.md", b"imported")
            node.call("rm", "/local/notes", True)
            node.call("mv", "/local/import", "/local/notes")
            lock_and_release(node, "pathlock_acquire_tree", "/local/notes")
            if is_read_again:
                node.wait_for_hit(NOTE, b"imported")
            lock_as_an_edit(node)


def test_a_change_that_inotify_reports_refuses_nothing(tmp_path):
    with Node(local_tree(tmp_path / "tree")) as node:
        for number in range(10):
            serve_from_cache(node, b"old")
            (tmp_path / "tree/notes/note.md").write_text(f"edition {number}")
            if number % 2:
                node.wait_for_hit(NOTE, b"edition %d" % number)
            lock_as_an_edit(node)


@pytest.mark.integration
def test_the_comparison_replaces_the_request_of_the_holders_first_read(minio):
    def requests_for_file(path: str, timeout_s: float) -> list[str]:
        serve_from_cache(node, b"old", path)
        proxy.requests.clear()
        lease = node.call("pathlock_acquire_exact", {}, path, timeout_s)
        assert node.content(path) == b"old"
        node.call("pathlock_release", {}, lease)
        return [request.method for request in proxy.requests if request.path.endswith(path.removeprefix("/local"))]

    with S3Proxy(minio) as proxy, Node(new_s3_tree(proxy.url)) as node:
        of_edit, of_waiting_lock = requests_for_file("/local/a/note.md", 0), requests_for_file("/local/b/note.md", 60)
    assert of_edit == of_waiting_lock and set(of_edit) == {"HEAD"}


class History:
    """Random reads, edits and faults of two processes, beside a program that announces none of its writes."""

    def __init__(self, other, nodes: list[Node], seed: int):
        self._other, self._nodes, self._random = other, nodes, random.Random(seed)
        self.counts = Counter()
        # For each file, its contents in order. Each but the last has the time until which a read may return it.
        self._versions = {f"/local/notes/{name}": [[b"first", None]] for name in "abc"}
        for path in self._versions:
            nodes[0].call("write", path, b"first")

    def step(self) -> None:
        actions = {self._read: 12, self._change_outside: 4, self._edit: 4, self._wait: 1, self._fail: 0.6}
        (action,) = self._random.choices(list(actions), list(actions.values()))
        action(self._random.choice(self._nodes), self._random.choice(list(self._versions)))

    def _replace(self, path: str, content: bytes, hidden_s: float) -> None:
        versions, until = self._versions[path], time.monotonic() + hidden_s
        versions[-1][1] = until
        for version in versions:
            version[1] = min(version[1], until)
        versions.append([content, None])

    def _read(self, node: Node, path: str) -> bytes:
        start = time.monotonic()
        content = node.content(path)
        until = dict(self._versions[path])[content]
        assert until is None or start < until, f"{path} was read {start - until:.3f} s after its bound"
        self.counts["current reads" if until is None else "stale reads"] += 1
        return content

    def _change_outside(self, _node: Node, path: str) -> None:
        content = self._versions[path][-1][0] + b" outside"
        self._other.write(path, content)
        self._replace(path, content, BOUND_S)

    def _edit(self, node: Node, path: str, is_retry: bool = False) -> None:
        content = self._read(node, path)
        for action in () if is_retry else self._random.choices([self._read, self._wait], [8, 1], k=2):
            action(node, path)
        try:
            lease = node.call("pathlock_acquire_exact", {}, path)
        except RuntimeError as error:
            assert "another program has changed this file" in str(error) and not is_retry
            self.counts["refusals"] += 1
            return self._edit(node, path, is_retry=True)
        assert content == self._versions[path][-1][0], f"an edit of {path} would erase a change"
        arguments = {"path": path, "data": content + b" edit", "ctx": {"lease_ref": lease["lease_ref"]}}
        node.call("with_keywords", "write", arguments)
        self._replace(path, content + b" edit", 0)
        node.call("pathlock_release", {}, lease)
        self.counts["edits"] += 1

    def _wait(self, _node: Node, _path: str) -> None:
        time.sleep(self._random.uniform(0, 1.2 * BOUND_S))

    def _fail(self, node: Node, path: str) -> None:
        self.counts["faults"] += 1
        if self.counts["faults"] % 2:
            node.kill()
            node.start()
        else:
            with node.stopped():
                self._change_outside(node, path)
                time.sleep(BOUND_S)


@pytest.mark.integration
@pytest.mark.parametrize("other", ["s3", "sqlite"], indirect=True)
def test_history_with_an_unannounced_writer(other, request, stack):
    seed = stress_seed(1)
    faults, goals = RandomFaults(seed), {"edits": 25, "refusals": 5, "stale reads": 10, "faults": 2}
    is_s3 = isinstance(other, Bucket)
    if is_s3:
        # Only reads fail. A write without a reply may be applied later, and then replace a later outside change.
        def fail_reads(sent, forward):
            return faults(sent, forward) if sent.method in ("GET", "HEAD") else forward(sent)

        store = request.getfixturevalue("minio")
        other = Bucket(store, stack.enter_context(S3Proxy(store, fail_reads)).url)
    config = config_file({"python": {"revalidate_ms": int(BOUND_S * 1000)}})
    history = History(other, [stack.enter_context(Node(other.tree, RAGFS_CONFIG=config)) for _ in range(2)], seed)
    faults.ratio = 0.02
    for _ in range(100_000):
        history.step()
        if all(history.counts[name] >= goal * (20 if FULL else 1) for name, goal in goals.items()):
            if faults.fired or not is_s3:
                print(dict(history.counts), f"failed requests: {faults.fired}")
                return
    pytest.fail(f"too few events: {history.counts}")
