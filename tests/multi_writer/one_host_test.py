"""Servers, commands, Python workers and forked children share one tree on one host, without any configuration."""

import json

import pytest

from harness.command import succeeds
from harness.nodes import UNLOCKED, Node, Run, local_tree, new_s3_tree, summary, wait_for
from harness.s3_servers import KEY, SECRET
from harness.server import Server
from harness.support import FULL, stress_seed

FILE = "/api/v1/files?path=/file"


class CountingServer(Server):
    def is_hit(self, _path: str, expected: bytes) -> bool:
        before = self.cache_stats()["hits"]
        assert self.succeed("GET", FILE) == expected
        return self.cache_stats()["hits"] > before


@pytest.fixture(params=["local", "sqlite", pytest.param("s3", marks=pytest.mark.integration)])
def storage(request, tmp_path, monkeypatch) -> tuple[str, tuple]:
    """One tree, as an argument of --root and as a mount of the Python module."""
    if request.param == "local":
        return str(tmp_path / "tree"), local_tree(tmp_path / "tree")
    if request.param == "sqlite":
        return f"sqlite:{tmp_path}/tree.db", ("sqlfs", {"backend": "sqlite", "db_path": f"{tmp_path}/tree.db"})
    endpoint = request.getfixturevalue("minio")
    for name, value in (("ENDPOINT_URL", endpoint), ("ACCESS_KEY_ID", KEY), ("SECRET_ACCESS_KEY", SECRET)):
        monkeypatch.setenv(f"AWS_{name}", value)
    tree = new_s3_tree(endpoint)
    return f"s3://tree/{tree[1]['prefix']}", tree


def test_every_kind_of_process_writes_and_has_hits(storage, stack):
    root, tree = storage
    hits = () if tree[0] == "localfs" else ("--content-revalidate-ms", "60000")
    servers = [stack.enter_context(CountingServer.of("--root", root, *hits)) for _ in range(2)]
    workers = [stack.enter_context(Node(tree)) for _ in range(2)]
    workers[0].call("write", "/local/file", b"first")
    workers[0].wait_for_hit("/local/file", b"first")
    workers.append(stack.enter_context(workers[0].fork()))
    uncached = stack.enter_context(Node(tree, RAGFS_CACHE="off"))
    assert not uncached.call("cache_stats")["on"]

    writers = [
        lambda data: succeeds("--root", root, "write", "/file", data.decode()),
        *(lambda data, server=server: server.succeed("PUT", FILE, data) for server in servers),
        *(lambda data, node=node: node.call("write", "/local/file", data) for node in [*workers, uncached]),
    ]
    for number, write in enumerate(writers):
        data = b"%05d" % number
        write(data)
        for reader in [*servers, *workers]:  # each read must return `data`, including the first
            wait_for(lambda: reader.is_hit("/local/file", data), lambda: f"no hit in {reader} after writer {number}")
    assert succeeds("--root", root, "cat", "/file") == data.decode()
    assert [node.coordination()["mode"] for node in workers] == ["host"] * len(workers)
    assert [json.loads(server.fetch("/api/v1/health"))["status"] for server in servers] == ["healthy"] * len(servers)


@pytest.mark.seeded
@pytest.mark.no_slack  # the stopped worker must lose its presence lease
def test_no_stale_read_while_workers_are_killed_and_stopped(tmp_path, stack):
    tree = local_tree(tmp_path / "tree")
    parent, second, third = (stack.enter_context(Node(tree, options=UNLOCKED)) for _ in range(3))
    child = stack.enter_context(parent.fork())
    load = Run([parent, second, third, child], stress_seed(1))
    for _ in range(3 if FULL else 1):
        load.wait_until_cached("host")
        load.kill(second)
        load.advance([parent, third, child])
        load.restart(second)
        with third.stopped():
            load.advance([parent, second, child], seconds=2.5)
    load.wait_until_cached("host")
    print(summary("one host", load.finish(200_000 if FULL else 0)))
