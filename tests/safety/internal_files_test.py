"""Clients cannot reach internal files, and neither their content nor a reader's locks can do harm."""

import concurrent.futures
import fcntl
import os
import time

import pytest

from harness.command import try_ragfs
from harness.config import local_mount
from harness.lock_peer import Peer, PeerError
from harness.server import Server

LOCK_FILES = {"pathlock": {"provider": "filesystem"}}
SQLITE = {"path": "/sql", "type": "sqlfs", "sql": {"db_path": "tree.db"}}
RESERVED = [".path.ovlock", ".exact.ovlock.f.0", ".path.ovlock/f", "backend_meta.json", "backend_meta.json/f"]


@pytest.fixture
def server():
    def prepare(home):
        (home / "tokens").write_text(
            "tenant-token-0123456789 root=/local/a\noperator-token-0123456789 scopes=read,write,admin\n"
        )
        for name in ("a/d/f", "b/secret"):
            (home / "data" / name).parent.mkdir(parents=True)
            (home / "data" / name).write_text("old")
            os.utime(home / "data" / name, (1, 1))  # as a lock file, it would be stale

    with Server({"tokens_file": "tokens"}, before=prepare, mounts=[SQLITE], agfs=LOCK_FILES) as started:
        yield started


@pytest.fixture
def peer(tmp_path):
    started = Peer({"/local": ("localfs", {"local_dir": str(tmp_path)})}, {"pathlock": {"provider": "filesystem"}})
    yield started
    started.exit()
    started.process.stdout.close()


def call(server, method, target, body=None, token="operator", headers=None) -> int:
    headers = {"Authorization": f"Bearer {token}-token-0123456789", **(headers or {})}
    return server.json(method, f"/api/v1/{target}", body, headers)[0]


@pytest.mark.parametrize("mount", ["/local", "/memfs", "/sql"])
def test_http_cannot_create_an_internal_file(server, mount):
    assert call(server, "PUT", f"files?path={mount}/f", b"OVE1") == 200
    for path in (f"{mount}/{name}" for name in [*RESERVED, ".redirect.json"]):
        for request in [
            ("PUT", f"files?path={path}", b"OVE1"),
            ("PUT", f"files?path={path}&append=true", b"OVE1"),
            ("POST", f"directories?path={path}"),
            ("POST", f"truncate?path={path}&size=9"),
            ("POST", f"chmod?path={path}", {"mode": 0}),
            ("POST", f"rename?path={mount}/f", {"newPath": path}),
        ]:
            assert call(server, *request) == 400, request
        assert call(server, "GET", f"stat?path={path}") == 404


def test_the_module_and_the_command_line_cannot_either(peer, tmp_path):
    peer.write("/local/f", b"OVE1")
    for name in RESERVED:
        with pytest.raises(PeerError, match="reserved"):
            peer.write(f"/local/{name}", b"OVE1")
        for command in (["write", f"/{name}", "OVE1"], ["cp", "/f", f"/{name}"], ["mv", "/f", f"/{name}"]):
            assert try_ragfs("--root", tmp_path, *command).returncode != 0, command
    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == {"f": "OVE1", "backend_meta.json": ""}


def test_links_do_not_lead_to_internal_files(server):
    internal = {"backend_meta.json": "", "b/.path.ovlock": "owner:1:E"}
    for name, content in internal.items():
        (server.data / name).write_text(content)
    for name, target in {"up": "..", "guard": "../backend_meta.json", "lock": "../b/.path.ovlock"}.items():
        (server.data / "a" / name).symlink_to(target)
    for path in ("up/backend_meta.json", "guard", "lock"):
        for append in ("true", "false"):
            assert call(server, "PUT", f"files?path=/local/a/{path}&append={append}", b"OVE1") == 400, path
    assert call(server, "DELETE", "files?path=/local/b/.path.ovlock") == 400
    assert {name: (server.data / name).read_text() for name in internal} == internal
    for path in ("/local", "/local/a/up"):
        assert call(server, "POST", f"chmod?path={path}", {"mode": 0}) == 403


def from_the_future(file):
    file.write_text(f"owner:{time.time_ns() * 2}:T")
    os.utime(file, (time.time() + 86400,) * 2)


FAKE_LOCK_FILES = {
    "link": lambda file: file.symlink_to("../../b/secret"),
    "dangling": lambda file: file.symlink_to("../../b/missing"),
    "loop": lambda file: file.symlink_to(file.name),
    "outside": lambda file: file.symlink_to("/dev/zero"),
    "hard_link": lambda file: file.hardlink_to(file.parents[2] / "b/secret"),
    "directory": lambda file: (file / "below").mkdir(parents=True),
    "fifo": os.mkfifo,
    "large": lambda file: file.write_bytes(bytes(1 << 20)),
    "future": from_the_future,
}


@pytest.mark.parametrize("kind", FAKE_LOCK_FILES)
def test_a_fake_lock_file_blocks_and_destroys_nothing(server, kind):
    FAKE_LOCK_FILES[kind](server.data / "a/d/.path.ovlock")
    assert call(server, "PUT", "files?path=/local/a/d/f", b"new", "tenant") == 200
    assert call(server, "DELETE", "files?path=/local/a/d&recursive=true") == 200
    assert os.listdir(server.data / "a") == []
    assert {file.name: file.read_text() for file in (server.data / "b").iterdir()} == {"secret": "old"}


def test_a_tenant_cannot_keep_its_tree_from_being_removed(server):
    for mode in (0, 0o500, 0o300):
        assert call(server, "POST", "chmod?path=/local/a/d", {"mode": mode}, "tenant") == 403
    assert call(server, "POST", "directories?path=/local/a/e&mode=500", token="tenant") == 403
    for _ in range(40):  # the deepest path grows to twice the limit
        assert call(server, "POST", "directories?path=/local/a/top", token="tenant") == 201
        for source, target in (("d", "top/" + "n" * 200), ("top", "d")):
            body = {"newPath": f"/local/a/{target}"}
            assert call(server, "POST", f"rename?path=/local/a/{source}", body, "tenant") == 200
    assert call(server, "DELETE", "files?path=/local/a&recursive=true") == 200
    assert os.listdir(server.data) == ["b"]


@pytest.mark.parametrize("hard_link", [False, True])
def test_a_reader_cannot_block_conditional_writes(server, hard_link):
    file = server.data / "a/d/f"
    if hard_link:
        os.link(file, server.data / "a/link")
    for method, body, before in (("PUT", b"new", "old"), ("DELETE", None, "new")):
        with file.open() as reader:
            assert reader.read() == before
            fcntl.lockf(reader, fcntl.LOCK_SH)
            fcntl.flock(reader, fcntl.LOCK_EX)
            assert call(server, method, "files?path=/local/a/d/f", body, headers={"If-Match": "*"}) == 200
    assert os.listdir(file.parent) == []


def test_a_reader_cannot_block_path_locks(peer, tmp_path):
    lease = peer.acquire("/local/d", "tree")
    with (tmp_path / "d/.path.ovlock").open() as reader:
        fcntl.lockf(reader, fcntl.LOCK_SH)
        peer.release(lease)
        assert os.listdir(tmp_path / "d") == []


@pytest.mark.parametrize("append", ["false", "true"])
def test_of_two_servers_with_one_tag_one_succeeds(append):
    with (
        Server() as first,
        concurrent.futures.ThreadPoolExecutor() as pool,
        Server(mounts=[local_mount(first.data, "/same")]) as second,
    ):
        for number in range(30):
            tag = {"If-Match": first.request("PUT", "/api/v1/files?path=/local/f", b"%d" % number)[1]["ETag"]}
            replies = [
                pool.submit(one.request, "PUT", f"/api/v1/files?path={mount}/f&append={append}", b"+", tag)
                for one, mount in ((first, "/local"), (second, "/same"))
            ]
            assert sorted(reply.result()[0] for reply in replies) == [200, 412]
