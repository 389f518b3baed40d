"""Exclusive mounts on real storage. tests/coherence/exclusive_test.cc has their longer timers."""

import contextlib
import sqlite3
import threading
import time
import uuid

import pytest

from harness.config import agfs_config, write_config
from harness.nodes import UNLOCKED, Node, Run, new_s3_tree, wait_for
from harness.s3_deployed import put_objects, send, use_keys
from harness.s3_proxy import DENIED, endpoint
from harness.server import Server
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import FULL, stress_seed

pytestmark = pytest.mark.integration
REVALIDATE_S = 0.05


@pytest.fixture
def start(stack, tmp_path):
    """Starts an exclusive node whose entries are soon old."""

    def start_node(tree, cache=None, revalidate_s=REVALIDATE_S, **settings) -> Node:
        config = tmp_path / f"{uuid.uuid4()}.yaml"
        python = {"exclusive": True, "revalidate_ms": int(revalidate_s * 1000)}
        write_config(config, {"python": python} | agfs_config(cache=cache or {"provider": "embedded"}))
        return stack.enter_context(Node(tree, RAGFS_CONFIG=str(config), **settings))

    return start_node


def count(node: Node, counter: str) -> int:
    return node.call("cache_stats")["counters"][counter]


def test_defaults(minio, tmp_path, monkeypatch):
    s3, sql = new_s3_tree(minio), ("sqlfs", {"db_path": f"{tmp_path}/tree.db"})
    inner = {"prefix": s3[1]["prefix"] + "/inner"}  # warns of unannounced writes
    cases = [
        ("/local", s3, {}, False),
        ("/local", s3, {"exclusive": True, "cache_ttl": 3600}, True),
        ("/local", s3, {"exclusive": True} | inner, False),
        ("/other", s3, {}, False),
        ("/other", s3, {"exclusive": True}, True),
        ("/other", sql, {}, False),
        ("/other", sql, {"exclusive": True}, True),
    ]
    with Node(("localfs", {"local_dir": str(tmp_path)})) as node:
        assert not node.coordination()["exclusive"]
        node.call("unmount", "/local")
        for path, (plugin, parameters), extra, expected in cases:
            node.call("mount", plugin, path, parameters | extra)
            assert node.call("cache_stats")["coordination"][path]["exclusive"] == expected, (path, plugin, extra)
            node.call("unmount", path)
    for config, expected in (
        ({"python": {"exclusive": True, "revalidate_ms": 70000}}, True),
        ({"python": {"exclusive": False}}, False),
        ({"python": {"exclusive": True}} | agfs_config(cache={"shared": True}), False),
    ):
        write_config(tmp_path / "module.yaml", config)
        with Node(sql, RAGFS_CONFIG=f"{tmp_path}/module.yaml") as node:
            assert node.coordination()["exclusive"] == expected, config

    use_keys(monkeypatch)
    monkeypatch.setenv("AWS_ENDPOINT_URL", minio)
    bucket, database = "s3://tree/program", f"sqlite://{tmp_path}/tree.db"
    for *options, expected in (
        (bucket, False),
        (bucket, "--exclusive", True),
        (database, False),
        (database, "--exclusive", True),
        (database, "--exclusive=false", False),
    ):
        with Server.of("--root", *options) as server:
            assert server.cache_stats()["coordination"]["/"]["exclusive"] == expected, options


def test_a_read_does_not_wait_for_its_check_and_a_denial_ends_the_hits(minio, start):
    checking, released = threading.Event(), threading.Event()

    def store(request):
        if request.path.endswith("/file") and (request.method == "HEAD" or released.is_set()):
            checking.set()
            released.wait()
            return DENIED
        return send(minio, request)

    with endpoint(store) as url, contextlib.ExitStack() as cleanup:
        cleanup.callback(released.set)
        tree = new_s3_tree(url)
        put_objects(minio, {f"{tree[1]['prefix']}/file": "text"})
        node = start(tree)
        wait_for(lambda: node.content("/local/file") and checking.is_set(), node.log)
        assert node.is_hit("/local/file", b"text")  # a read that has waited counts as a miss
        released.set()

        def is_refused() -> bool:
            with contextlib.suppress(RuntimeError):
                return not node.content("/local/file")
            return True

        wait_for(is_refused, node.log)
        with pytest.raises(RuntimeError, match="(?i)denied"):
            node.content("/local/file")
        assert node.coordination()["exclusive"]


@pytest.mark.parametrize("backend", ["s3", "sqlite"])
def test_an_outside_change_reaches_all_nodes(backend, request, start, tmp_path):
    minio = request.getfixturevalue("minio") if backend == "s3" else None
    tree = new_s3_tree(minio) if minio else ("sqlfs", {"db_path": f"{tmp_path}/tree.db"})
    finder, other = start(tree), start(tree, revalidate_s=3600)
    names = ("first", "second", "keys")
    for name in names:
        finder.call("write", f"/local/{name}", b"old")
        other.wait_for_hit(f"/local/{name}", b"old")

    def write_outside(text: str) -> None:
        if minio:
            put_objects(minio, {f"{tree[1]['prefix']}/{name}": text for name in names})
        else:
            with contextlib.closing(sqlite3.connect(tree[1]["db_path"])) as database, database:
                database.execute("UPDATE files SET data = ? WHERE size = 3", (text.encode(),))

    write_outside("new")
    time.sleep(REVALIDATE_S)
    assert finder.content("/local/first") == b"old"
    wait_for(lambda: count(finder, "outside_change") and "action=outside_change" in finder.log(), finder.log)
    for node in (other, finder):
        assert {node.content(f"/local/{name}") for name in names} == {b"new"}
        assert node.coordination()["floor_rises"]["outside_change"] == 1
        assert node.coordination()["exclusive"]

    other.wait_for_hit("/local/keys", b"new")
    write_outside("end")
    other.call("stat", "/local/keys", {"bypass_cache": "true"})  # as OpenViking's key watcher does
    assert other.content("/local/keys") == b"end"


@pytest.mark.parametrize("is_outside", [True, False])
def test_a_difference_that_is_seen_without_the_log_is_judged_when_it_returns(is_outside, minio, redis, start):
    tree = new_s3_tree(minio)
    redis.succeed("ACL", "SETUSER", "finder", "on", ">secret", "~*", "&*", "+@all")
    finder, other = (
        start(tree, {"coordination": {"redis": {"endpoints": [redis.url], **user}}}, 3600, PASSWORD="secret")
        for user in ({"username": "finder", "password_env": "PASSWORD"}, {})
    )
    paths = ("/local/first", "/local/second")
    for path in paths:
        other.call("write", path, b"old")
        for node in finder, other:
            node.wait_for_hit(path, b"old")

    def wait_for_mode(mode: str) -> None:
        wait_for(lambda: finder.names("/local") and finder.coordination()["mode"] == mode, finder.log)

    redis.succeed("ACL", "SETUSER", "finder", "-@all")
    wait_for_mode("revalidate")
    if is_outside:
        put_objects(minio, {f"{tree[1]['prefix']}/{name}": "new" for name in ("first", "second")})
    else:
        other.call("write", paths[0], b"new")
    assert finder.content(paths[0]) == b"new"
    redis.succeed("ACL", "SETUSER", "finder", "+@all")
    wait_for_mode("redis")
    assert finder.content(paths[0]) == b"new"
    other.call("write", "/local/third", b"")  # reads the log
    for node in finder, other:
        assert node.content(paths[1]) == (b"new" if is_outside else b"old")
        assert node.coordination()["floor_rises"].get("outside_change", 0) == is_outside


@pytest.mark.parametrize("backend", ["s3", pytest.param("postgresql", marks=pytest.mark.full)])
def test_ragfs_writers_cause_no_stale_read_and_no_warning(backend, request, redis, start):
    tree = (
        new_s3_tree(request.getfixturevalue("minio"))
        if backend == "s3"
        else ("sqlfs", dict(request.getfixturevalue("postgresql")))
    )
    cache = {"coordination": {"redis": {"endpoints": [redis.url]}}}
    nodes = [start(tree, cache, options=UNLOCKED) for _ in range(3)]
    run = Run(nodes, stress_seed(1))
    wait_for(lambda: all(count(node, "background_check") >= 100 for node in nodes), nodes[0].log)
    if FULL:  # the paths of a killed writer are blocked for 12 s, and uncached for 30 s
        run.kill(nodes[0])
        run.restart(nodes[0])
    run.advance(seconds=40 if FULL else 0)
    assert [count(node, "outside_change") for node in nodes] == [0, 0, 0]
    assert run.stop() == []


def test_one_listing_confirms_the_entries_of_another_process(minio, redis, stack):
    tree, paths = new_s3_tree(minio), [f"/local/{number}/file" for number in range(20)]
    tree[1]["exclusive"] = True
    cache = {"provider": "redis", "operation_timeout_ms": 5000, "redis": {"endpoints": [redis.url]}}
    first = stack.enter_context(Node(tree, cache=cache, options=UNLOCKED))
    for path in paths:
        first.call("write", path, b"old")
    put_objects(minio, {f"{tree[1]['prefix']}/0/file": "new"})
    second = stack.enter_context(Node(tree, cache=cache))
    unread = sorted(paths[1:])  # the last key is confirmed last
    wait_for(lambda: second.is_hit(unread.pop(), b"old"), second.log, interval_s=0.5)
    checks = count(second, "revalidated")
    assert {second.content(path) for path in unread} == {b"old"} and count(second, "revalidated") == checks
    assert second.content(paths[0]) == b"new"
    assert (count(first, "scan_requests"), count(second, "scan_requests")) == (0, 1)
    assert second.coordination()["exclusive"]


def test_a_slow_epoch_read_is_repeated_and_voids_nothing(minio):
    slow, released = threading.Semaphore(0), threading.Event()
    reads = []  # the times of the slow read and of the later ones
    records = []  # only a fast store gets a second request, so the reads do not wait for MinIO

    def store(request):
        if request.method != "GET" or not request.path.endswith("-epoch") or request.path.count("/") < 3:
            return send(minio, request)
        if reads or slow.acquire(blocking=False):
            reads.append(time.monotonic())
            if len(reads) == 1:
                released.wait()
                return None
        if not records or records[-1][0] != 200:  # it does not exist yet
            records.append(send(minio, request))
        return records[-1]

    with endpoint(store) as url, Node(new_s3_tree(url)) as node, contextlib.ExitStack() as cleanup:
        cleanup.callback(released.set)
        node.call("write", "/local/file", b"text")
        node.wait_for_hit("/local/file", b"text")
        before = node.coordination()
        wait_for(lambda: node.coordination()["record_reads"] > before["record_reads"] + 1, node.log)
        slow.release()
        wait_for(lambda: len(reads) >= 3, node.log)
        assert reads[1] - reads[0] < 4.5, "the read was repeated only after its timeout of 5 s"
        assert node.coordination()["floor_rises"] == before["floor_rises"]


def test_a_rise_of_the_floor_is_logged_with_its_cause(tmp_path):
    with Node(("sqlfs", {"db_path": f"{tmp_path}/tree.db"})) as node:
        node.call("write", "/local/file", b"text")
        node.wait_for_hit("/local/file", b"text")
        with node.stopped():
            time.sleep(2.5)  # longer than the presence lease
        node.wait_for_hit("/local/file", b"text")
        wait_for(lambda: "action=floor_raised mount=/local cause=presence_lapsed" in node.log(), node.log, 15)
        assert node.coordination()["floor_rises"]["presence_lapsed"] > 0
