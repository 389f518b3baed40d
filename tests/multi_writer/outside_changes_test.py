"""Changes by other programs become visible with the default settings.

A test of a time bound sleeps for that time and then reads once, so a slow machine cannot fail it.
"""

import contextlib
import os
import time
from pathlib import Path

import pytest

from harness import upstream
from harness.call_context import ctx_of
from harness.config import HITS
from harness.hosts import Host
from harness.nodes import Node, local_tree, new_s3_tree, wait_for
from harness.s3_deployed import objects_below, put_objects, send
from harness.s3_proxy import Request, S3Proxy
from harness.s3_servers import minio_process
from harness.support import reserved_port, run

REVALIDATE_S = 60
EVENT_TIMEOUT_S = 40  # less than REVALIDATE_S, so only an inotify event can explain the change


def expect(node: Node, path: str, content: bytes | None) -> None:
    """Waits until the file has `content` and its parent's listing agrees. The file must then be cached again."""
    parent, name = path.rsplit("/", 1)
    wait_for(lambda: node.content(path) == content, lambda: f"{path} is {node.content(path)}", EVENT_TIMEOUT_S)
    wait_for(lambda: (name in node.names(parent)) == (content is not None), lambda: node.names(parent), EVENT_TIMEOUT_S)
    if content is not None:
        node.wait_for_hit(path, content)


def exclusive(tree: tuple[str, dict]) -> tuple[str, dict]:
    return tree[0], {**tree[1], "exclusive": True}


def git(root: Path, *arguments: str) -> None:
    run(
        ["git", "-c", "user.name=Test", "-c", "user.email=test@example.com", *arguments],
        cwd=root,
        env={"GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_SYSTEM": os.devnull},
    )


def test_editors_and_git(tmp_path):
    root = tmp_path / "tree"
    with Node(local_tree(root)) as node:
        (root / "docs" / "deep").mkdir(parents=True)
        file, path = root / "docs" / "deep" / "a.md", "/local/docs/deep/a.md"
        file.write_bytes(b"created")
        expect(node, path, b"created")
        git(root, "init")
        git(root, "add", ".")
        git(root, "commit", "-m", "first")

        with file.open("r+b") as editor:
            editor.write(b"inplace")
        expect(node, path, b"inplace")
        (root / "saved").write_bytes(b"renamed")
        (root / "saved").rename(file)
        expect(node, path, b"renamed")
        node.call("write", "/local/docs/b.md", b"own")
        expect(node, "/local/docs/b.md", b"own")
        git(root, "add", ".")
        git(root, "commit", "-m", "second")

        git(root, "checkout", "HEAD~")
        expect(node, path, b"created")
        expect(node, "/local/docs/b.md", None)

        (root / "docs").rename(root / "moved")
        wait_for(lambda: node.content(path) is None and "docs" not in node.names("/local"), node.log, EVENT_TIMEOUT_S)
        expect(node, "/local/moved/deep/a.md", b"created")
        (root / "moved" / "deep" / "a.md").write_bytes(b"changed")
        expect(node, "/local/moved/deep/a.md", b"changed")

        # Events arrive in order, so the event of our own write has been handled once the later edit is visible.
        node.call("write", "/local/own.md", b"own")
        (root / "moved" / "deep" / "a.md").write_bytes(b"edited again")
        expect(node, "/local/moved/deep/a.md", b"edited again")
        misses = node.call("cache_stats")["misses"]
        assert node.content("/local/own.md") == b"own"
        assert node.call("cache_stats")["misses"] == misses
        assert node.coordination()["mode"] == "host"


def test_queue_overflow_and_replaced_root(tmp_path):
    root = tmp_path / "tree"
    with Node(local_tree(root)) as node, Node(local_tree(root), RAGFS_CACHE="off") as uncached:
        for name in ("a", "b", "file"):
            (root / name).write_bytes(b"old")
        expect(node, "/local/file", b"old")
        with node.stopped(), (root / "a").open("r+b") as a, (root / "b").open("r+b") as b:
            for _ in range(int(Path("/proc/sys/fs/inotify/max_queued_events").read_text())):
                for file in (a, b):  # the kernel merges equal consecutive events
                    os.pwrite(file.fileno(), b"x", 0)
            (root / "file").write_bytes(b"new")
            (root / "unwatched").mkdir()
            (root / "unwatched" / "file").write_bytes(b"old")
        expect(node, "/local/file", b"new")
        expect(node, "/local/unwatched/file", b"old")
        (root / "unwatched" / "file").write_bytes(b"new")
        expect(node, "/local/unwatched/file", b"new")

        root.rename(tmp_path / "previous")
        root.mkdir()
        for content in (b"one", b"two"):
            for directory in (root, tmp_path / "previous"):
                (directory / "file").write_bytes(content + directory.name.encode())
            assert node.content("/local/file") == uncached.content("/local/file") == content + b"tree"


def test_a_child_watches_the_mounted_directory_after_a_change_of_the_working_directory(tmp_path):
    root, link = tmp_path / "tree", tmp_path / "link"
    root.mkdir()
    link.symlink_to(root)
    (root / "file").write_bytes(b"old")
    with Node(("localfs", {"local_dir": os.path.relpath(link)})) as node:
        database = {"backend": "sqlite", "db_path": os.path.relpath(tmp_path / "tree.db")}
        node.call("mount", "sqlfs", "/sql", database | HITS)
        node.call("write", "/sql/file", b"row")
        node.call("chdir", str(root))
        with node.fork() as child:
            child.wait_for_hit("/sql/file", b"row")
            child.wait_for_hit("/local/file", b"old")
            (root / "file").write_bytes(b"new")
            for process in (node, child):
                expect(process, "/local/file", b"new")

        root.rename(tmp_path / "previous")
        root.mkdir()
        with node.fork() as child:
            for content in (b"one", b"three"):
                (root / "file").write_bytes(content)
                assert child.content("/local/file") == content


@pytest.mark.integration
@pytest.mark.serial
def test_at_most_half_of_the_watches_are_used(tmp_path, stack):
    def watches(node: Node) -> int:
        lines = set()  # a duplicated descriptor lists the same watches
        for file in Path(f"/proc/{node.pid}/fdinfo").iterdir():
            with contextlib.suppress(FileNotFoundError):
                lines.update(file.read_text().splitlines())
        return sum(line.startswith("inotify wd:") for line in lines)

    host = stack.enter_context(Host())
    host.set_kernel_file("/proc/sys/fs/inotify/max_user_watches", "1024")
    root = tmp_path / "tree"
    for number in range(400):
        (root / str(number)).mkdir(parents=True)
    (root / "399" / "file").write_bytes(b"0")
    watching = stack.enter_context(Node(local_tree(root), host))
    watching.wait_for_hit("/local/399/file", b"0")
    limited = stack.enter_context(Node(local_tree(root), host))
    wait_for(lambda: "max_user_watches" in limited.coordination()["reason"], limited.coordination)
    assert 400 < watches(watching) + watches(limited) <= 512
    for content in (b"1", b"22", b"333"):
        (root / "399" / "file").write_bytes(content)
        assert limited.content("/local/399/file") == content
        expect(watching, "/local/399/file", content)


@pytest.mark.integration
@pytest.mark.parametrize("backend", ["s3", "sqlite"])
def test_writes_of_upstreams_module(backend, request, tmp_path):
    tree = (
        new_s3_tree(request.getfixturevalue("minio"))
        if backend == "s3"
        else ("sqlfs", {"backend": "sqlite", "db_path": f"{tmp_path}/tree.db"})
    )
    with (
        Node(tree) as node,
        Node((tree[0], {**tree[1], "cache_enabled": False}), module=upstream.directory()) as other,
    ):
        node.call("write", "/local/docs/a.md", b"old")
        node.wait_for_hit("/local/docs/a.md", b"old")
        for number, (acquire, path) in enumerate(
            (("pathlock_acquire_exact", "/local/docs/a.md"), ("pathlock_acquire_tree", "/local/docs"))
        ):
            content = b"%03d" % number
            other.call("write", "/local/docs/a.md", content)
            lease = node.call(acquire, {}, path, 60.0)
            assert node.content("/local/docs/a.md") == content
            node.wait_for_hit("/local/docs/a.md", content)
            node.call("pathlock_release", {}, lease)


@pytest.mark.integration
@pytest.mark.parametrize("call", ["read", "stat"])
def test_an_old_entry_needs_no_more_requests_than_upstream(minio, call):
    plugin, parameters = new_s3_tree(minio)
    expected = {"same": b"old", "changed": b"longer", "removed": None}
    put_objects(minio, {f"{parameters['prefix']}/{name}/f": "old" for name in expected})

    def requests_of(node: Node, name: str) -> int:
        proxy.requests.clear()
        if call == "read":
            assert node.content(f"/local/{name}/f") == expected[name]
        elif expected[name] is None:
            with pytest.raises(RuntimeError, match="NotFound"):
                node.call("stat", f"/local/{name}/f")
        else:
            assert node.call("stat", f"/local/{name}/f")["size"] == len(expected[name])
        return sum(".ragfs-s3-" not in request.path for request in proxy.requests)

    with S3Proxy(minio) as proxy:
        tree = plugin, parameters | {"endpoint": proxy.url, "cache_ttl": 1}
        with Node(tree, cache={"scan_requests_per_minute": 0}) as ours:
            for name in expected:
                ours.wait_for_hit(f"/local/{name}/f", b"old")
            put_objects(minio, {f"{parameters['prefix']}/changed/f": "longer"})
            send(minio, Request("DELETE", f"/tree/{parameters['prefix']}/removed/f", {}, {}))
            time.sleep(1)
            counts = {name: requests_of(ours, name) for name in expected}
        with Node(tree, module=upstream.directory()) as theirs:
            for name, count in counts.items():
                assert 0 < count <= requests_of(theirs, name), counts


@pytest.mark.integration
@pytest.mark.parametrize("mode", ["revalidate", "host"])
def test_a_lock_does_not_recreate_a_directory_that_another_host_has_removed(minio, mode):
    tree = new_s3_tree(minio)
    with Node(tree) as node:
        for path in ("/local/d/p/f", "/local/d/other"):
            node.call("write", path, b"old")
        node.wait_for_hit("/local/d/other", b"old")
        assert node.names("/local/d") == {"p", "other"}
        with Host() as host, Node(tree, host) as other:
            other.call("rm", "/local/d/p", True)
        wait_for(lambda: node.content("/local/d/other") and node.coordination()["mode"] == mode, node.coordination)

        lease = node.call("pathlock_acquire_exact", {}, "/local/d/p", 60.0)
        context = ctx_of("/local/d/p", lease_ref=lease["lease_ref"])
        node.call("with_keywords", "write", {"path": "/local/d/p", "data": b"file", "ctx": context})
        node.call("pathlock_release", {}, lease)
    assert objects_below(minio, f"{tree[1]['prefix']}/d/p") == {"": "file"}


@pytest.mark.integration
@pytest.mark.slow
def test_changes_in_s3_and_sql_appear_within_a_minute(postgresql, mariadb, tmp_path, stack):
    port = stack.enter_context(reserved_port())
    stack.enter_context(minio_process(tmp_path / "minio", port))
    s3 = new_s3_tree(f"http://127.0.0.1:{port}")
    trees = [s3, ("sqlfs", dict(postgresql)), ("sqlfs", dict(mariadb))]
    nodes = [stack.enter_context(Node(tree)) for tree in trees]
    exclusive_nodes = [stack.enter_context(Node(exclusive(tree))) for tree in trees]
    for node in nodes:
        for name in ("changed", "removed"):
            node.call("write", f"/local/{name}", b"old")
            node.wait_for_hit(f"/local/{name}", b"old")
        assert "removed" in node.names("/local")
    for node in exclusive_nodes:
        node.wait_for_hit("/local/changed", b"old")
        node.wait_for_hit("/local/removed", b"old")

    with Node(s3, module=upstream.directory()) as other:
        other.call("write", "/local/changed", b"new")
        other.call("rm", "/local/removed")
    statements = "UPDATE files SET data = 'new' WHERE path = '/changed'; DELETE FROM files WHERE path = '/removed'"
    run(["psql", f"postgresql://ragfs@127.0.0.1:{postgresql['port']}/postgres", "-c", statements])
    run(["mariadb", "--no-defaults", "-h", "127.0.0.1", "-P", str(mariadb["port"]), "tree", "-e", statements])

    deadline = time.monotonic() + REVALIDATE_S
    while time.monotonic() < deadline:  # hits must not extend the bound
        for node in nodes:
            node.content("/local/changed")
            node.names("/local")
        time.sleep(1)
    for node in nodes:
        assert node.content("/local/changed") == b"new"
        assert node.content("/local/removed") is None and "removed" not in node.names("/local")
        node.wait_for_hit("/local/changed", b"new")
    for node in exclusive_nodes:  # the first reads may be stale
        expect(node, "/local/changed", b"new")
        assert node.content("/local/removed") is None
