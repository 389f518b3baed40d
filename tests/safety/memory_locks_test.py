"""Locks in memory exclude no other process. Invariant: with OpenViking's configuration, only one process writes."""

import contextlib
import json

import pytest

from harness.command import ragfs, try_ragfs
from harness.hosts import Host
from harness.levels import integration
from harness.nodes import Node, concurrently, local_tree, new_s3_tree, wait_for
from harness.openviking_server import s3_storage
from harness.s3_deployed import MEMORY_LOCKS, put_objects
from harness.s3_proxy import S3Proxy
from harness.s3_servers import KEY, SECRET
from harness.server import Server

REFUSAL = 'another process of this host writes .*, and pathlock.provider "memory" allows only one'
OF_OPENVIKING = {**MEMORY_LOCKS, "cache": {"enabled": False, "runtime_enabled": False}}
LOCKED = 7  # the exit code
FILE = "/local/d/f"


@pytest.fixture(params=["localfs", integration("s3fs")])
def tree(request, tmp_path) -> tuple[str, dict]:
    """Also writes the ov.conf of that storage, which has a backup."""
    if request.param == "localfs":
        mount, agfs = local_tree(tmp_path / "viking"), {}
    else:
        mount = new_s3_tree(request.getfixturevalue("minio"))
        agfs = s3_storage(mount[1]["endpoint"], KEY, SECRET, mount[1]["prefix"])["agfs"]
    (tmp_path / "backup").mkdir(0o700)
    backups = {"items": [{"name": "b", "backend": "local", "params": {"workspace": str(tmp_path / "backup")}}]}
    storage = {"workspace": str(tmp_path), "agfs": {**agfs, **MEMORY_LOCKS, "backups": backups}}
    (tmp_path / "ov.conf").write_text(json.dumps({"storage": storage}))
    return mount


def writer(tree, host: Host | None = None, options: dict = MEMORY_LOCKS, **arguments) -> Node:
    node = Node(tree, host, options=options, **arguments)
    node.call("write", FILE, b"first")
    return node


def test_a_second_process_can_only_read(tree):
    with writer(tree) as first, Node(tree, options=MEMORY_LOCKS) as second:
        for call in (
            ("write", FILE, b"second"),
            ("create", "/local/d/g"),
            ("mkdir", "/local/e"),
            ("rm", FILE),
            ("rm", "/local/d", True),
            ("mv", FILE, "/local/d/g"),
            ("copy_within_mount", FILE, "/local/d/g"),
            ("with_keywords", "write", {"path": FILE, "data": b"", "ctx": {"disable_auto_pathlock": "true"}}),
            ("pathlock_acquire_exact", {}, FILE),
            ("pathlock_acquire_tree", {}, "/local"),
        ):
            with pytest.raises(RuntimeError, match=f"LockAcquisitionError: {REFUSAL}"):
                second.call(*call)
        assert (second.content(FILE), second.names("/local/d")) == (b"first", {"f"})
        with pytest.raises(RuntimeError, match=REFUSAL):
            Node(tree, options=OF_OPENVIKING)

        first.call("close")
        second.call("write", FILE, b"second")
        with pytest.raises(RuntimeError, match=REFUSAL):
            first.call("write", FILE, b"first")


def test_a_successor_waits_briefly_and_children_hold_nothing(tree):
    with writer(tree) as first, Node(tree, options=MEMORY_LOCKS) as second:
        first.call("write_with_another_client", FILE, b"same process")
        with first.fork() as child:
            child.call("write", FILE, b"child")
            with pytest.raises(RuntimeError, match=REFUSAL):
                Node(tree, options=OF_OPENVIKING)
            second.call("in_thread", "write", FILE, b"second")
            first.kill()
            second.call("join")
            assert child.content(FILE) == b"second"


def test_one_of_several_racing_processes_wins(tmp_path):
    tree = local_tree(tmp_path / "viking")
    with contextlib.ExitStack() as stack:
        nodes = [stack.enter_context(Node(tree, options=MEMORY_LOCKS)) for _ in range(4)]

        def wins(node: Node) -> bool:
            with contextlib.suppress(RuntimeError):
                return bool(node.call("write", FILE, b"x"))
            return False

        assert sum(concurrently({str(node.pid): lambda node=node: wins(node) for node in nodes}).values()) == 1
        with writer(local_tree(tmp_path / "viking2")):
            pass  # another tree has its own lock


@pytest.mark.parametrize("tree", ["localfs", pytest.param("s3fs", marks=pytest.mark.full)], indirect=True)
def test_commands_beside_the_server(tree, tmp_path):
    config = ("--config", tmp_path / "ov.conf")
    with writer(tree, options=OF_OPENVIKING):
        assert ragfs(*config, "cat", FILE).stdout == "first"
        for command in (
            "ls /local/d",
            "cache invalidate /local/d",
            "backup verify --repair",
            "backup restore / --dry-run",
        ):
            ragfs(*config, *command.split())
        for options in ([], ["--test-storage"]):
            findings = json.loads(try_ragfs(*config, "--json", "doctor", *options).stdout)["findings"]
            assert {finding["subject"] for finding in findings if not finding["ok"]} <= {"module"}, findings
        refused = concurrently(
            {
                command: lambda command=command: ragfs(*config, *command.split(), code=LOCKED).stderr
                for command in (f"write {FILE} x", "rm -r /local/d", "backup restore /")
            }
        )
        assert all("allows only one" in error and "try again" not in error for error in refused.values()), refused
    ragfs(*config, "write", FILE, "later")


@pytest.mark.integration
def test_a_refused_snapshot_restore_does_not_move_the_branch(tmp_path):
    tree, author = local_tree(tmp_path / "viking"), {"author_name": "a", "author_email": "a@example.com"}
    options = {
        **MEMORY_LOCKS,
        "git": {"enabled": True, "backend": "local", "local": {"base_dir": str(tmp_path / "git")}},
    }
    with Node(tree, options=options) as first, Node(tree, options=options) as second:
        commits = []
        for text in (b"old", b"new"):
            first.call("write", "/local/acme/resources/f", text)
            arguments = {"account": "acme", "branch": "main", "message": "m", **author}
            commits.append(first.call("with_keywords", "git_commit", arguments)["commit_oid"])
        with pytest.raises(RuntimeError, match=REFUSAL):
            second.call("with_keywords", "git_restore", arguments | {"source_commit": commits[0]})
        assert first.call("with_keywords", "git_show", {"account": "acme", "target_ref": "main"})["oid"] == commits[1]


def test_servers_with_their_own_configuration_have_several_writers(tmp_path):
    mounts = [{"path": "/d", "type": "localfs", "local_dir": str(tmp_path)}]
    with Server(mounts=mounts) as one, Server(mounts=mounts) as other, writer(local_tree(tmp_path)):
        for server in (one, other):
            server.succeed("PUT", "/api/v1/files?path=/d/f", b"x")


@pytest.mark.integration
@pytest.mark.parametrize("cache", ["on", pytest.param("off", marks=pytest.mark.full)])
def test_a_writer_on_another_host_is_reported(minio, cache):
    tree = new_s3_tree(minio)
    with Host() as one, Host() as other, Host() as third:
        with writer(tree, third, RAGFS_CACHE=cache):
            pass  # a predecessor is no second writer
        with writer(tree, one, RAGFS_CACHE=cache) as first:
            with Node(tree, third, RAGFS_CACHE=cache) as reader:
                assert reader.content(FILE) == b"first"
            first.call("write", FILE, b"again")
            assert "updates can be lost" not in str(first.call("health"))
            with writer(tree, other, RAGFS_CACHE=cache) as second:

                def is_reported(node: Node) -> bool:
                    node.call("write", FILE, b"x")
                    lines = [line for line in node.log().splitlines() if "updates can be lost" in line]
                    return lines and " error " in lines[0] and "updates can be lost" in node.call("health")["problems"]

                wait_for(lambda: all([is_reported(first), is_reported(second)]), lambda: first.log() + second.log())


@pytest.mark.integration
@pytest.mark.parametrize("options", [{}, MEMORY_LOCKS], ids=["lock_files", "memory"])
def test_a_lock_set_sees_a_correction_by_another_program(minio, options):
    tree = new_s3_tree(minio)
    with writer(tree, options=options) as node:
        for number, (method, path) in enumerate(
            [("exact", FILE), ("tree", "/local/d"), ("exact_batch", [FILE, "/local/d/g"])]
        ):
            node.call("write", FILE, b"wrong")
            node.wait_for_hit(FILE, b"wrong")
            put_objects(minio, {f"{tree[1]['prefix']}/d/f": f"right{number}"})
            lease = node.call(f"pathlock_acquire_{method}", {}, path)
            assert node.content(FILE) == f"right{number}".encode()
            node.call("pathlock_release", {}, lease)


@pytest.mark.integration
def test_a_lock_set_keeps_the_listings_above_its_directory(minio):
    """OpenViking keeps looking for files of its old layout, which the listing of the account answers."""
    without_background_reads = {"scan_requests_per_minute": 0, "prefetch": {"enabled": False}}
    with S3Proxy(minio) as proxy, writer(new_s3_tree(proxy.url), cache=without_background_reads) as node:

        def requests_of_a_listing() -> list[str]:
            first = len(proxy.requests)
            assert node.names("/local") == {"backend_meta.json", "d"}
            return [request.path for request in proxy.requests[first:] if "epoch" not in request.path]

        node.wait_for_hit(FILE, b"first")
        wait_for(lambda: not requests_of_a_listing(), requests_of_a_listing)
        node.call("pathlock_release", {}, node.call("pathlock_acquire_exact", {}, FILE))
        assert requests_of_a_listing() == []
