"""With default settings, a read returns the file's present content, so an edit keeps another program's change.

Likewise, a stat reports a path as missing only if it is missing at present.
"""

import contextlib
import json
import random
import sqlite3
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import upstream
from harness.command import ragfs
from harness.config import HITS_OPTION, agfs_config, write_config
from harness.nodes import Node, new_s3_tree
from harness.s3_deployed import put_objects, send, use_keys, without
from harness.s3_faults import RandomFaults, error_reply
from harness.s3_proxy import DENIED, Request, S3Proxy
from harness.server import Server
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import FULL, rounds_until, run, stress_seed, wait_until
from harness.workers import config_file

NOTE = "/local/notes/note.md"


class Bucket:
    """Like the next class, this is another program that uses the storage of `tree` without RAGFS."""

    def __init__(self, store: str, url: str | None = None):
        self.tree, self._store = new_s3_tree(url or store), store

    def write(self, path: str, content: bytes) -> None:
        put_objects(self._store, {self._key(path): content.decode()})

    create = write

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

    def create(self, path: str, content: bytes) -> None:
        """The parent must exist."""
        self.execute(f"INSERT INTO files (path, is_dir, mode, size, mod_time) VALUES ('{path[6:]}', 0, 420, 0, 1)")
        self.write(path, content)

    def remove(self, path: str) -> None:
        self.execute(f"DELETE FROM files WHERE path = '{path[6:]}'")


@pytest.fixture
def other(request, tmp_path, stack):
    if request.param == "s3":
        return Bucket(request.getfixturevalue("minio"))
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
    cases = [pytest.param(name, marks=() if name == "sqlite" else pytest.mark.integration) for name in names]
    return pytest.mark.parametrize("other", cases, indirect=True)


def default_node(tree: tuple[str, dict], **options) -> Node:
    return Node(tree, checks_content=True, **options)


def counter(node: Node, name: str) -> int:
    return node.call("cache_stats")["counters"][name]


STATS = ("stat", "stat_async", "stat_many")


def exists(node: Node, path: str, method: str = "stat") -> bool:
    try:
        node.call("run", "harness.stat_forms", method, path)
    except RuntimeError as error:
        if "NotFound" not in str(error):
            raise
        return False
    return True


class Watched(Bucket):
    """A bucket behind a proxy. `on_request` may replace the store, as a handler of S3Proxy does."""

    def __init__(self, store: str, stack):
        self.on_request, self._replies = lambda request, forward: forward(request), []
        super().__init__(store, stack.enter_context(S3Proxy(store, self._handle)).url)

    def _handle(self, request, forward):
        if ".ragfs-s3-" in request.target:
            return forward(request)
        reply = self.on_request(request, forward)
        self._replies.append(f"{'LIST' if 'list-type' in request.query else request.method} {reply[0]}")
        return reply

    def replies_during(self, work) -> list[str]:
        self._replies.clear()
        work()
        return sorted(self._replies)

    def requests_of(self, node: Node, expected: bytes | None, path: str = NOTE) -> list[str]:
        self._replies.clear()
        assert node.content(path) == expected
        return list(self._replies)


@pytest.fixture
def watched(minio, stack):
    return Watched(minio, stack)


QUIET = {"scan_requests_per_minute": 0}


@storages("s3", "sqlite", "postgresql", "mariadb")
def test_each_kind_of_read_sees_a_change_at_once(other):
    with default_node(other.tree) as node:
        node.call("write", NOTE, b"first")
        for content, read in (
            (b"whole", lambda: node.content(NOTE)),
            (b"range", lambda: node.call("read", NOTE, 0, 2) + node.call("read", NOTE, 2, 3)),
            (b"batch", lambda: node.call("read_many", [NOTE, NOTE])[1]),
        ):
            node.names("/local/notes")
            other.write(NOTE, content)
            assert read() == content
            checks, transferred = counter(node, "content_check"), counter(node, "bytes_from_backend")
            assert read() == content
            assert counter(node, "content_check") > checks and counter(node, "bytes_from_backend") == transferred
        other.remove(NOTE)
        assert node.content(NOTE) is None and "note.md" not in node.names("/local/notes")


@storages("s3", "sqlite", "postgresql", "mariadb")
def test_each_kind_of_stat_finds_a_new_file_at_once(other):
    with default_node(other.tree) as node:
        node.call("write", NOTE, b"first")
        for method in STATS:
            path = f"/local/notes/{method}"
            assert method not in node.names("/local/notes")
            checks = counter(node, "content_check")
            assert not exists(node, path, method) and counter(node, "content_check") == checks + 1
            other.create(path, b"new")
            assert exists(node, path, method) and method in node.names("/local/notes")


@pytest.mark.integration
@pytest.mark.parametrize("provider", ["embedded", "redis"])
def test_a_stat_finds_a_new_directory_and_later_listings_show_it(minio, request, provider):
    other, cache = Bucket(minio), QUIET | {"provider": provider}
    if provider == "redis":
        cache["redis"] = {"endpoints": [request.getfixturevalue("redis").url]}
    with default_node(other.tree, cache=cache) as node:
        node.call("write", NOTE, b"first")
        for name, below in ("directory", ""), ("deep", "/sub/file"), ("C++", ""):
            path = f"/local/notes/{name}{below}"
            assert name not in node.names("/local/notes") and not exists(node, path) and not exists(node, path)
            other.create(f"/local/notes/{name}/sub/file", b"new")
            assert node.call("stat", path)["isDir"] == (not below)
            assert name in node.names("/local/notes")


@pytest.mark.integration
def test_only_a_cached_absence_is_checked_and_in_one_round(watched):
    def requests_of(path: str) -> list[str]:
        return watched.replies_during(lambda: results.append(exists(node, f"/local/notes/{path}")))

    def hold_until_both_have_arrived(request, forward):
        both.wait(60)
        return forward(request)

    results, both = [], threading.Barrier(2)
    watched.write(NOTE, b"text")
    with default_node(watched.tree, cache=QUIET) as node:
        node.call("write", "/local/first", b"creates the epoch")
        assert requests_of("missing") == ["LIST 200"]
        assert requests_of("note.md") == []
        watched.on_request = hold_until_both_have_arrived
        assert (
            requests_of("missing")
            == requests_of("other/deep")
            == requests_of(".abstract.md")
            == ["GET 404", "LIST 200"]
        )
    watched.on_request = lambda request, forward: forward(request)
    with Node(watched.tree, cache=QUIET) as node:  # has content_revalidate_ms
        node.names("/local/notes")
        assert requests_of("missing") == []
    assert results == [False, True, False, False, False, False]


@storages("sqlite")
def test_the_former_directory_of_sessions_is_checked_only_if_it_exists(other):
    with default_node(other.tree) as node:
        node.call("write", NOTE, b"text")
        node.names("/local/notes")
        assert not any(exists(node, "/local/notes/session/chat/history", method) for method in ("stat", "stat_async"))
        assert counter(node, "content_check") == 0
        node.call("write", "/local/notes/session/old", b"text")
        node.names("/local/notes/session")
        other.create("/local/notes/session/new", b"new")
        assert exists(node, "/local/notes/session/new")


@pytest.mark.integration
def test_a_stat_does_not_trust_a_listing_that_began_before_it(watched):
    has_listed, released = threading.Event(), threading.Event()

    def hold_first_listing(request, forward):
        reply = forward(request)
        if "list-type" in request.query and not has_listed.is_set():
            has_listed.set()
            released.wait(60)
        return reply

    watched.write(NOTE, b"text")
    with default_node(watched.tree, cache=QUIET) as node:
        node.call("write", "/local/first", b"creates the epoch")
        watched.on_request = hold_first_listing
        node.call("in_thread", "stat", NOTE)
        assert has_listed.wait(60)
        watched.create("/local/notes/new", b"new")
        threading.Timer(0.3, released.set).start()  # if the stat comes later, the listing is cached, and as outdated
        assert exists(node, "/local/notes/new")


@pytest.mark.integration
def test_a_failed_check_is_an_error_but_a_denied_one_uses_a_new_listing(watched):
    def allow_only_the_parent(request, forward):
        return forward(request) if request.query.get("prefix", "").endswith("/notes/") else DENIED

    with default_node(watched.tree, cache=QUIET) as node:
        node.call("write", NOTE, b"text")
        node.names("/local/notes")
        watched.on_request = allow_only_the_parent
        assert not exists(node, "/local/notes/new")
        watched.create("/local/notes/new", b"new")
        assert exists(node, "/local/notes/new")
        for reply, error in (DENIED, "permission denied"), (error_reply(404, "NoSuchBucket"), "bucket"):
            watched.on_request = lambda request, forward: forward(request)
            node.names("/local/notes")
            watched.on_request = lambda request, forward: reply
            with pytest.raises(RuntimeError, match=error):
                exists(node, "/local/notes/missing")


@pytest.mark.integration
def test_a_check_is_one_request_and_upstream_needs_no_fewer(watched):
    def requests_of_all_cases(node: Node, is_ours: bool) -> dict[str, list[str]]:
        def knows_the_absence() -> bool:
            sent["missing"] = watched.requests_of(node, None)
            return not is_ours or sent["missing"] == ["GET 404"]

        watched.write(NOTE, b"first")
        sent = {"cold": watched.requests_of(node, b"first"), "unchanged": watched.requests_of(node, b"first")}
        watched.write(NOTE, b"second")
        sent["changed"] = watched.requests_of(node, b"second")
        time.sleep(1)  # a version has its time in seconds
        watched.write(NOTE, b"second")
        sent["uploaded again"] = watched.requests_of(node, b"second")
        watched.remove(NOTE)
        sent["removed"] = watched.requests_of(node, None)
        node.content(NOTE)
        # A read does not wait for a lapsed epoch lease, and without that lease it also looks for a directory.
        wait_until(knows_the_absence)
        watched.write(NOTE, b"third")
        sent["created"] = watched.requests_of(node, b"third")
        return sent

    with default_node(watched.tree, cache=QUIET) as node:
        node.call("write", "/local/first", b"creates the epoch")
        ours = requests_of_all_cases(node, is_ours=True)
    assert ours == {
        "cold": ["GET 200"],
        "unchanged": ["GET 304"],
        "changed": ["GET 200"],
        "uploaded again": ["GET 304"],
        "removed": ["GET 404"],
        "missing": ["GET 404"],
        "created": ["GET 200"],
    }
    with Node(watched.tree, module=upstream.directory()) as node:
        theirs = requests_of_all_cases(node, is_ours=False)
    assert [case for case in ours if len(ours[case]) > len(theirs[case])] == []


@pytest.mark.integration
def test_large_files_and_revoked_access(watched):
    old, new = b"o" * (3 << 20), b"n" * (3 << 20)
    watched.write(NOTE, old)
    time.sleep(2)  # the version of a younger large file confirms nothing
    with default_node(watched.tree, cache=QUIET) as node:
        node.call("write", "/local/small", b"small")
        assert node.content(NOTE) == old
        assert watched.requests_of(node, old) == ["GET 304"]
        watched.write(NOTE, new)
        assert node.call("read", NOTE, 2 << 20, 3) == b"nnn"

        node.names("/local")
        watched.on_request = lambda request, forward: forward(request) if "list-type" in request.query else DENIED
        for path in (NOTE, "/local/small"):
            with pytest.raises(RuntimeError, match="permission denied"):
                node.content(path)


@pytest.mark.integration
@pytest.mark.parametrize("deviation", ["ignores the condition", "rejects the condition", "omits the time"])
def test_a_store_without_a_usable_conditional_get_gets_a_head(watched, minio, deviation):
    def store(request, forward):
        if deviation != "omits the time":
            return without(minio, ("if-none-match",), ignore="ignores" in deviation)(request)
        status, headers, body = forward(request)
        return status, {name: headers[name] for name in headers if (status, name) != (304, "last-modified")}, body

    with default_node(watched.tree, cache=QUIET) as node:
        node.call("write", NOTE, b"old")
        watched.on_request = store
        assert node.content(NOTE) == node.content(NOTE) == b"old"
        assert watched.requests_of(node, b"old") == ["HEAD 200"]
        watched.write(NOTE, b"new")
        assert node.content(NOTE) == b"new"


@pytest.mark.integration
def test_a_batch_sends_its_checks_together_and_a_later_read_does_not_share_them(watched):
    paths = [NOTE, *(f"/local/notes/{number}" for number in range(7))]
    all_answered, released = threading.Barrier(len(paths) + 1), threading.Event()

    def hold_reply(request, forward):
        reply = forward(request)
        all_answered.wait(60)
        released.wait(60)
        return reply

    with default_node(watched.tree, cache=QUIET) as node:
        for path in paths:
            node.call("write", path, b"old")
        watched.on_request = hold_reply
        node.call("in_thread", "read_many", paths)
        all_answered.wait(60)
        watched.on_request = lambda request, forward: forward(request)
        watched.write(NOTE, b"new")
        assert node.content(NOTE) == b"new"
        released.set()
        assert node.call("join") == [b"old"] * len(paths)


@storages("sqlite")
def test_listings_and_grep_need_no_check_but_summaries_do(other):
    summaries = ["/local/notes/.abstract.md", "/local/notes/.overview.md"]
    with default_node(other.tree) as node:
        for path in (NOTE, *summaries):
            node.call("write", path, b"old")
        for _ in ("may miss", "hits"):
            misses = node.call("cache_stats")["misses"]
            assert node.call("stat", NOTE)["size"] == 3 and "note.md" in node.names("/local/notes")
            assert node.call("grep", "/local/notes", "old", True)["matches"]
        assert node.call("cache_stats")["misses"] == misses
        for path in summaries:
            assert node.content(path) == b"old"
            other.write(path, b"new")
            assert node.content(path) == b"new"


@storages("s3", "sqlite")
def test_outside_a_request_of_openviking_a_lock_set_saves_no_check(other):
    """Nothing shows that the reader is the holder. tests/upstream/outside_edits_test.py has the other case."""
    with default_node(other.tree) as node:
        node.call("write", NOTE, b"old")
        node.call("pathlock_acquire_tree", {}, "/local/notes")
        assert node.content(NOTE) == b"old" and "new" not in node.names("/local/notes")
        assert not exists(node, "/local/notes/new")
        other.write(NOTE, b"new")
        other.create("/local/notes/new", b"new")
        assert node.content(NOTE) == b"new" and exists(node, "/local/notes/new")


@storages("sqlite")
def test_the_setting_and_its_defaults(other, redis, tmp_path):
    def hides_a_change(pause_s: float = 0, python: dict | None = None, **options) -> bool:
        variables = {"RAGFS_CONFIG": config_file({"python": python})} if python else {}
        with default_node(other.tree, options=options, **variables) as node:
            node.call("write", NOTE, b"old")
            node.content(NOTE)
            other.write(NOTE, b"new")
            time.sleep(pause_s)
            return node.content(NOTE) == b"old"

    assert hides_a_change(python={"content_revalidate_ms": 60_000})
    assert hides_a_change(python={"content_revalidate_ms": 50_000})
    assert hides_a_change(python={"exclusive": True})
    assert not hides_a_change(0.3, {"content_revalidate_ms": 300})
    assert not hides_a_change(0.3, {"content_revalidate_ms": 60_000, "revalidate_ms": 300})
    assert not hides_a_change(cache={"enabled": True, "provider": "embedded"})

    conf = tmp_path / "ov.conf"
    provider = {"provider": "redis", "params": {"endpoints": [redis.url], "command_timeout_ms": 10_000}}
    for backend, python in ("local", None), ("cache", None), ("cache", {"content_revalidate_ms": 0}):
        conf.write_text(json.dumps({"cache": provider, "storage": {"agfs": {"cachefs": {"backend": backend}}}}))
        assert hides_a_change(python=python, ov_conf=str(conf)) == (backend == "cache" and not python)


@pytest.mark.integration
@pytest.mark.parametrize("is_encrypted", [False, True], ids=["plain", "encrypted"])
def test_each_route_of_the_server_asks_for_a_file_that_seems_missing(minio, monkeypatch, is_encrypted):
    def through_handle(path: str) -> bytes:
        handle = json.loads(server.succeed("POST", f"/api/v1/handles/open?path={path}"))["handle_id"]
        return server.succeed("GET", f"/api/v1/handles/{handle}/read")

    def in_batch(path: str) -> bytes:
        return (
            b"new"
            if "error" not in json.loads(server.fetch("/api/v1/read_many", {"paths": [path]}))["files"][0]
            else b""
        )

    use_keys(monkeypatch)
    other = Bucket(minio)
    s3 = {name: other.tree[1][name] for name in ("bucket", "prefix", "endpoint")}
    agfs = {"encryption": {"root_key_env": "ROOT_KEY"}} if is_encrypted else {}
    mounts = [{"path": "/s3", "type": "s3fs", "s3": s3}]
    with Server(mounts=mounts, default_mounts=False, environment={"ROOT_KEY": "ab" * 32}, agfs=agfs) as server:
        for name, read in {
            "whole": lambda path: server.succeed("GET", f"/api/v1/files?path={path}"),
            "stream": lambda path: server.succeed("GET", f"/api/v1/files?path={path}&stream=true"),
            "handle": through_handle,
            "batch": in_batch,
        }.items():
            server.succeed("GET", "/api/v1/directories?path=/s3")
            other.write(f"/local/{name}", b"new")
            assert read(f"/s3/{name}") == b"new", name
        for name, stat in {
            "stat": lambda path: server.fetch(f"/api/v1/stat?path={path}"),
            "stats": lambda path: server.fetch("/api/v1/stat_many", {"paths": [path]}),
        }.items():
            server.succeed("GET", "/api/v1/directories?path=/s3")
            assert server.request("GET", f"/api/v1/stat?path=/s3/{name}")[0] == 404
            other.write(f"/local/{name}", b"new")
            assert '"size"' in stat(f"/s3/{name}"), name


@pytest.mark.parametrize("option", [(), HITS_OPTION], ids=["default", "with_the_option"])
def test_stats_and_doctor_name_the_setting_if_checks_take_most_of_the_time(tmp_path, option):
    def has_enough_checks() -> bool:
        """If a busy machine has paused another call to the database, the checks need longer to outweigh it."""
        return bool(option) or "check_advice" in server.cache_stats()["coordination"]["/"]

    tree = ("--root", f"sqlite:{tmp_path}/tree.db")
    ragfs(*tree, "write", "/f", "text")
    with Server.of(*tree, *option) as server:
        assert "content_revalidate_ms" not in ragfs(*tree, "stats").stdout
        with ThreadPoolExecutor(2) as pool:
            for _ in rounds_until(has_enough_checks, at_least=1):
                assert set(pool.map(server.fetch, ["/api/v1/files?path=/f"] * 500)) == {"text"}
        for printed in (ragfs(*tree, "stats").stdout, ragfs("doctor", "--server", server.url).stdout):
            assert ("content_revalidate_ms" in printed) == (not option)


def test_the_tour_sets_it_and_says_so(tmp_path):
    mount = {"path": "/", "type": "sqlfs", "sql": {"db_path": "tree.db"}}
    tree = ("-c", write_config(tmp_path / "ragfs.yaml", agfs_config(mounts=[mount])))
    ragfs(*tree, "write", "/f", "text")
    assert "content_revalidate_ms 60000" in ragfs(*tree, "tour").stdout
    for option, percent in ((), 100), (("--content-revalidate-ms", "0"), 0):
        assert json.loads(ragfs(*tree, *option, "--json", "tour").stdout)["warm"]["hit_rate_percent"] == percent


class History:
    """Random reads, stats, edits and faults of two processes, beside a program that announces none of its writes."""

    def __init__(self, other, nodes: list[Node], seed: int):
        self._other, self._nodes, self._random = other, nodes, random.Random(seed)
        self.counts = Counter()
        self._contents = {f"/local/notes/{name}": b"first" for name in "abc"}
        for path, content in self._contents.items():
            nodes[0].call("write", path, content)

    def step(self) -> None:
        actions = {self._read: 12, self._list: 3, self._change_outside: 5, self._edit: 4, self._fail: 0.3}
        actions |= {self._stat: 6, self._upload: 2}
        (action,) = self._random.choices(list(actions), list(actions.values()))
        action(self._random.choice(self._nodes), self._random.choice(list(self._contents)))

    def _read(self, node: Node, path: str) -> bytes | None:
        assert node.content(path) == self._contents[path], path
        self.counts["reads"] += 1
        return self._contents[path]

    def _stat(self, node: Node, path: str) -> None:
        """A removed file may still be listed, so only the opposite error counts."""
        assert exists(node, path, self._random.choice(STATS)) or self._contents[path] is None, path

    def _upload(self, node: Node, _path: str) -> None:
        """Creates a file that the listing of `node` lacks, in S3 often in a new directory, and removes it again."""
        self.counts["uploads"] += 1
        first = last = f"/local/notes/upload{self.counts['uploads']}"
        if isinstance(self._other, Bucket) and self._random.random() < 0.5:
            last += "/deep/file"
        self._list(node, first)
        assert not exists(node, last)
        self._other.create(last, b"uploaded")
        if self._random.random() < 0.3:
            assert node.content(last) == b"uploaded"
        assert exists(node, self._random.choice([first, last]), self._random.choice(STATS)), last
        self._other.remove(last)

    def _list(self, node: Node, _path: str) -> None:
        with contextlib.suppress(RuntimeError):  # S3 has no directory while all files are removed
            node.names("/local/notes")
            node.call("grep", "/local/notes", "edit", True)

    def _change_outside(self, _node: Node, path: str) -> None:
        self.counts["outside changes"] += 1
        if self._random.random() < 0.2:
            self._other.remove(path)
            self._contents[path] = None
        else:
            write = self._other.create if self._contents[path] is None else self._other.write
            self._contents[path] = b"outside %06d" % self.counts["outside changes"]  # often of the same size
            write(path, self._contents[path])

    def _edit(self, node: Node, path: str) -> None:
        content = (self._read(node, path) or b"") + b" edit"
        lease = node.call("pathlock_acquire_exact", {}, path, 60.0)
        node.call("with_keywords", "write", {"path": path, "data": content, "ctx": {"lease_ref": lease["lease_ref"]}})
        node.call("pathlock_release", {}, lease)
        self._contents[path] = content
        self.counts["edits"] += 1

    def _fail(self, node: Node, path: str) -> None:
        self.counts["faults"] += 1
        if self.counts["faults"] % 2:
            node.kill()
            node.start()
        else:
            with node.stopped():
                self._change_outside(node, path)
                time.sleep(2.1)  # its leases end


@pytest.mark.integration
@pytest.mark.parametrize("other", ["s3", "sqlite"], indirect=True)
def test_history_with_an_unannounced_writer(other, request, stack):
    seed = stress_seed(1)
    faults, goals = RandomFaults(seed), {"edits": 25, "outside changes": 30, "uploads": 12, "faults": 2}
    is_s3 = isinstance(other, Bucket)
    if is_s3:
        # Only reads fail. A write without a reply may be applied later, and then replace a later outside change.
        def fail_reads(sent, forward):
            return faults(sent, forward) if sent.method in ("GET", "HEAD") else forward(sent)

        store = request.getfixturevalue("minio")
        other = Bucket(store, stack.enter_context(S3Proxy(store, fail_reads)).url)
    nodes = [stack.enter_context(default_node(other.tree)) for _ in range(2)]
    history = History(other, nodes, seed)
    faults.ratio = 0.02
    for _ in range(100_000):
        history.step()
        has_enough = all(history.counts[name] >= goal * (20 if FULL else 1) for name, goal in goals.items())
        if has_enough and (faults.fired or not is_s3) and any(counter(node, "content_check") for node in nodes):
            print(dict(history.counts), f"failed requests: {faults.fired}")
            return
    pytest.fail(f"too few events: {history.counts}")
