"""No interface removes, replaces, moves or copies files that OpenViking's vector index knows without a confirmation."""

import asyncio
import fcntl
import json
import os
import re
import subprocess

import pytest

from harness.command import PROGRAM, ragfs
from harness.config import agfs_config, local_mount, write_config
from harness.fuse_mount import Mount
from harness.module_process import ModuleProcess
from harness.roots import make_tree, read_tree
from harness.s3_deployed import objects_below, put_objects, use_keys
from harness.server import Server
from harness.shared_minio import minio as minio

STALE, ACLS = "--accept-stale-index", "--accept-lost-acls"
FILES = {"backend_meta.json": ""} | {
    f"{account}/{name}": text
    for account in ("open", "guarded")
    for name, text in {
        "_system/setting.json": json.dumps({"acl": {"enabled": account == "guarded"}}),
        "resources/.abstract.md": "",
        "resources/x/a.md": "text",
        "user/bob/memories/a.md": "text",
        "temp/a.md": "text",
    }.items()
}
# Each command, in which ~ is the root of the storage, and the flag that it needs.
REFUSED = {
    "rm -r ~/open/resources/x": STALE,
    "rm ~/guarded/resources/x/a.md": STALE,
    "rm ~/open/user/bob/memories/a.md": STALE,
    "rm -r ~/open": STALE,
    "mv ~/open/resources/x ~/open/resources/y": STALE,
    "mv ~/guarded/resources/x ~/guarded/resources/y": ACLS,
    "cp -r ~/guarded/resources/x ~/guarded/resources/y": ACLS,
    "cp ~/guarded/resources/x/a.md ~/guarded/user/bob": ACLS,
    "cp ~/open/temp/a.md ~/guarded/resources": ACLS,
    "cp -r ~/guarded ~/clone": ACLS,
}
MEMORY = "/open/user/bob/memories/a.md"
# The commands that replace an indexed file.
REPLACING = [
    f"write ~{MEMORY} new",
    f"write ~{MEMORY} ''",
    f"write --offset 3 ~{MEMORY} new",
    f"cp ~/open/temp/a.md ~{MEMORY}",
    "cp ~/open/temp/a.md ~/open/resources/x",
    "cp -r -T ~/open/temp ~/open/resources/x",
    f"mv ~/open/temp/a.md ~{MEMORY}",
]


@pytest.fixture
def storage(tmp_path):
    (tmp_path / "data").mkdir()
    return make_tree(tmp_path / "data/viking", {name: text.encode() for name, text in FILES.items()})


def check_refusals(tree: list, top: str) -> None:
    errors = ragfs(*tree, "shell", stdin="\n".join(REFUSED).replace("~", top), code=1).stderr.splitlines()
    assert len(errors) == len(REFUSED), errors
    for error, (command, flag) in zip(errors, REFUSED.items()):
        assert f"`ov {command[:2]}`" in error and error.endswith(flag), error
    errors = ragfs(*tree, "shell", stdin="\n".join(REPLACING).replace("~", top), code=1).stderr.splitlines()
    assert len(errors) == len(REPLACING), errors
    assert all(
        "a.md: not replaced" in error and error.endswith(f"`ov write`, or confirm with {STALE}") for error in errors
    ), errors


@pytest.mark.parametrize("form", ["ov_conf", "root", "above", "yaml"])
def test_the_command_needs_a_confirmation(storage, tmp_path, form):
    (tmp_path / "ov.conf").write_text(json.dumps({"storage": {"workspace": str(storage.parent)}}))
    with_lock_files = agfs_config(mounts=[local_mount(storage, "/local")], pathlock={"provider": "filesystem"})
    tree, top = {
        "ov_conf": (["-c", tmp_path / "ov.conf"], "/local"),
        "root": (["--root", storage], ""),
        "above": (["--root", storage.parent], "/viking"),
        "yaml": (["-c", write_config(tmp_path / "ragfs.yaml", with_lock_files)], "/local"),
    }[form]
    before = read_tree(storage)
    check_refusals(tree, top)
    ragfs(*tree, "mv", STALE, f"{top}/guarded/resources/x", f"{top}/guarded/resources/y", code=1)
    assert read_tree(storage) == before
    allowed = [
        "rm ~/open/temp/a.md",
        "rm -f ~/open/resources/missing",
        "cp -r ~/open/resources/x ~/open/resources/y",
        f"rm -r {STALE} ~/open/resources/x",
        f"cp -r {ACLS} ~/guarded/resources/x ~/guarded/resources/y",
        f"mv {ACLS} ~/guarded/resources/x ~/guarded/resources/z",
    ]
    ragfs(*tree, "shell", stdin="\n".join(allowed).replace("~", top))
    assert {str(path.parent.relative_to(storage)) for path in storage.glob("*/resources/*/a.md")} == {
        "open/resources/y",
        "guarded/resources/y",
        "guarded/resources/z",
    }


def test_a_tree_inside_the_storage_is_guarded_and_a_copy_outside_is_not(storage, tmp_path):
    assert STALE in ragfs("--root", storage / "open/resources", "rm", "-r", "/x", code=1).stderr
    assert ACLS in ragfs("--root", storage / "guarded/resources", "mv", "/x", "/y", code=1).stderr
    assert STALE in ragfs("--root", storage, "rm", "-r", "-f", "/", code=1).stderr
    assert STALE in ragfs("--root", storage.parent, "rm", "-r", "/viking", code=1).stderr
    ragfs("--root", storage.parent, "cp", "-r", "/viking/guarded", "/outside")
    ragfs("--root", storage.parent, "rm", "-r", "/outside/resources/x")


def test_a_whole_storage_is_guarded_from_above(storage):
    before = read_tree(storage)
    assert STALE in ragfs("--root", storage.parent, "mv", "/viking", "/moved", code=1).stderr
    assert read_tree(storage) == before
    ragfs("--root", storage.parent, "mv", STALE, "/viking", "/moved")


@pytest.mark.integration
def test_a_removal_lists_each_directory_once(tmp_path):
    tree = make_tree(tmp_path / "tree", {f"d/{number}/f": b"" for number in range(5)})
    strace = ["strace", "-y", "-e", "trace=getdents64", "-o", tmp_path / "trace"]
    ragfs("--root", tree, "rm", "-r", "/d", prefix=strace)
    # Count the listings that have the file besides "." and "..". The removal also confirms that a directory is empty.
    listed = re.findall(r"/tree/d/(\d)>, \w+ /\* 3 entries", (tmp_path / "trace").read_text())
    assert sorted(listed) == list("01234")


def test_the_command_creates_and_appends_freely_and_replaces_if_confirmed(storage):
    memory = storage / MEMORY[1:]
    allowed = [
        f"write --append {MEMORY} +",
        f"write --offset 5 {MEMORY} +",
        f"touch {MEMORY} /open/user/bob/empty.md",
        "write /open/user/bob/empty.md filled",
        "write /open/user/bob/new.md new",
        "write /open/temp/a.md other",
        "cp -r -T /open/temp /open/user/bob",
    ]
    ragfs("--root", storage, "shell", stdin="\n".join(allowed))
    assert memory.read_text() == "text++"
    assert STALE not in ragfs("--root", storage, "write", "--create-new", MEMORY, "new", code=None).stderr
    assert STALE not in ragfs("--root", storage, "mv", "/open/temp/missing", MEMORY, code=1).stderr
    confirmed = [line.replace("~", "").replace(" ", f" {STALE} ", 1) for line in REPLACING]
    ragfs("--root", storage, "shell", stdin="\n".join(confirmed))
    assert memory.read_text() == (storage / "open/resources/x/a.md").read_text() == "other"


def test_a_replacement_through_a_symlink_is_guarded(storage):
    (storage.parent / "link").symlink_to(f"viking{MEMORY}")
    (storage / "open/temp/memories").symlink_to("../user/bob/memories")
    for path in ("/link", "/viking/open/temp/memories/a.md"):
        assert STALE in ragfs("--root", storage.parent, "write", path, "new", code=1).stderr
    assert (storage / MEMORY[1:]).read_text() == "text"


@pytest.mark.parametrize("size", [1, 5 << 20], ids=["small", "streamed"])
@pytest.mark.parametrize("direction", ["import", "export"])
def test_a_transfer_replaces_no_indexed_file_unless_confirmed(storage, tmp_path, direction, size):
    files, target = {"a.md": b"n" * size, "new.md": b"new"}, storage / "open/resources/x"
    source = make_tree(tmp_path / "source", files)
    command = {
        "import": ["--root", storage, "import", source, "/open/resources/x"],
        "export": ["--root", source, "export", "/", target],
    }[direction]
    assert "a.md: not replaced" in ragfs(*command, code=1).stderr
    assert read_tree(target) == files | {"a.md": b"text"}
    ragfs(*command, STALE)
    assert read_tree(target) == files
    assert "2 already up to date" in ragfs(*command).stdout


def test_a_copy_through_a_path_of_the_host_is_guarded(storage, tmp_path):
    restricted, target = storage / "guarded/resources/x", "/guarded/user/bob/copy"
    (tmp_path / "link").symlink_to(restricted / "a.md")
    before = read_tree(storage)
    commands = [
        ("write", "--from", restricted / "a.md", target),
        ("write", "--append", "--from", tmp_path / "link", target),
        ("import", restricted, f"{target}2"),
        ("export", "/guarded/resources/x", f"{storage}{target}3"),
    ]
    for command in commands:
        assert ACLS in ragfs("--root", storage, *command, code=1).stderr
    with open(restricted / "a.md") as file:
        redirected = subprocess.run([PROGRAM, "--root", storage, "write", target], stdin=file, check=False)
    assert redirected.returncode == 1 and read_tree(storage) == before
    for command in commands:
        ragfs("--root", storage, *command, ACLS)
    ragfs("--root", storage, "write", "--from", storage / "open/resources/x/a.md", f"{target}4")
    ragfs("--root", tmp_path, "write", "--from", restricted / "a.md", "/outside")
    ragfs("--root", storage, "export", "/guarded/resources/x", tmp_path / "exported")


@pytest.mark.integration
def test_a_bucket_is_guarded_too(minio, monkeypatch):
    use_keys(monkeypatch)
    put_objects(minio, {f"viking/{name}": text for name, text in FILES.items()})
    monkeypatch.setenv("AWS_ENDPOINT_URL", minio)
    check_refusals(["--root", "s3://tree/viking"], "")
    assert ACLS in ragfs("--root", "s3://tree/viking/guarded/resources", "mv", "/x", "/y", code=1).stderr
    assert STALE in ragfs("--root", "s3://tree", "mv", "/viking", "/moved", code=1).stderr
    assert objects_below(minio, "viking/") == FILES
    ragfs("--root", "s3://tree/viking", "write", "/open/resources/x/new.md", "new")


@pytest.mark.parametrize(("flags", "statuses"), [([], [400, 400]), ([STALE], [200, 400]), ([ACLS], [200, 200])])
def test_the_server_needs_a_confirmation(storage, flags, statuses):
    with Server.of("--root", storage, arguments=flags) as server:
        target = json.dumps({"newPath": "/guarded/resources/y"})
        replies = [
            server.request("DELETE", "/api/v1/files?path=/open/resources/x&recursive=true"),
            server.request("POST", "/api/v1/rename?path=/guarded/resources/x", target),
        ]
    assert [status for status, _, _ in replies] == statuses
    assert all(status == 200 or b"OpenViking's own command" in body for status, _, body in replies)
    assert [(storage / name / "resources/x").exists() for name in ("open", "guarded")] == [s == 400 for s in statuses]


def test_the_server_replaces_no_indexed_file_unless_confirmed(storage):
    def replace_in_every_way(server) -> list[int]:
        handle = server.json("POST", f"/api/v1/handles/open?path={MEMORY}&flags=2")[1]["handle_id"]
        etag = server.request("GET", f"/api/v1/files?path={MEMORY}")[1]["ETag"]
        context = {"path": os.path.dirname(MEMORY), "content_name": "a.md", "content": "new"}
        requests = [
            ("PUT", f"files?path={MEMORY}", b"new", {"If-Match": etag}),
            ("PUT", f"files?path={MEMORY}", b"new"),
            ("PUT", f"files?path={MEMORY}&offset=1", b"new"),
            ("POST", f"write?path={MEMORY}", b"new"),
            ("POST", f"truncate?path={MEMORY}&size=2"),
            ("PUT", f"handles/{handle}/write", b"new"),
            ("POST", f"handles/{handle}/truncate?size=1"),
            ("POST", f"handles/open?path={MEMORY}&flags=65"),
            ("POST", "context", json.dumps(context)),
            ("POST", "rename?path=/open/temp/a.md", json.dumps({"newPath": MEMORY})),
        ]
        replies = [server.request(method, f"/api/v1/{route}", *rest) for method, route, *rest in requests]
        assert all(status == 200 or b"`ov write`" in body for status, _, body in replies), replies
        return [status for status, _, _ in replies]

    with Server.of("--root", storage) as server:
        before = read_tree(storage)
        assert {*replace_in_every_way(server)} == {400} and read_tree(storage) == before
        assert server.request("PUT", f"/api/v1/files?path={MEMORY}", b"new", {"If-None-Match": "*"})[0] == 412
        server.succeed("PUT", f"/api/v1/files?path={MEMORY}&append=true", b"+")
        handle = server.json("POST", "/api/v1/handles/open?path=/open/user/new.md&flags=81")[1]["handle_id"]
        for data in (b"first", b"F"):
            server.succeed("PUT", f"/api/v1/handles/{handle}/write?offset=0", data)
    assert [(storage / name).read_text() for name in (MEMORY[1:], "open/user/new.md")] == ["text+", "First"]
    with Server.of("--root", storage, arguments=[STALE]) as server:
        assert {*replace_in_every_way(server)} == {200}


def call_with_asyncio(client, options: dict, method: str, *arguments):
    from ragfs_asyncio import AsyncClient

    return asyncio.run(getattr(AsyncClient(client, **options), method)(*arguments))


def test_the_asyncio_client_needs_a_confirmation_but_openvikings_module_does_not(storage):
    memory, temp = f"/local{MEMORY}", "/local/open/temp/a.md"
    changes = [
        ("write", memory, b"new"),
        ("write_context", os.path.dirname(memory), b"new", None, None, "a.md"),
        ("copy_within_mount", temp, memory),
        ("mv", temp, memory),
        ("rm", memory),
    ]
    with ModuleProcess("localfs", {"local_dir": str(storage)}) as module:
        module("write", memory, b"by OpenViking")
        module(call_with_asyncio, {}, "append", memory, b"+")
        module(call_with_asyncio, {}, "write", f"{memory}.new", b"new")
        for change in changes:
            with pytest.raises(RuntimeError, match="^PermissionError: .*accept_stale_index=True$"):
                module(call_with_asyncio, {}, *change)
        assert module("read", memory) == b"by OpenViking+"
        for change in changes:
            module(call_with_asyncio, {"accept_stale_index": True}, *change)
        move = ("mv", "/local/guarded/resources/x", "/local/guarded/resources/y")
        with pytest.raises(RuntimeError, match="accept_lost_acls=True$"):
            module(call_with_asyncio, {"accept_stale_index": True}, *move)
        module(call_with_asyncio, {"accept_lost_acls": True}, *move)
    assert not (storage / MEMORY[1:]).exists()


def check_that_the_mount_only_appends(memory) -> None:
    for flags in (os.O_WRONLY | os.O_TRUNC, os.O_RDWR, os.O_WRONLY | os.O_APPEND | os.O_TRUNC):
        with pytest.raises(PermissionError):
            os.open(memory, flags)
    with pytest.raises(PermissionError):
        os.truncate(memory, 1)
    with open(memory, "ab", buffering=0) as file:
        with pytest.raises(PermissionError):
            file.truncate(1)
        file.write(b"+")
        fcntl.fcntl(file, fcntl.F_SETFL, 0)  # clears O_APPEND
        with pytest.raises(PermissionError):
            os.pwrite(file.fileno(), b"new", 0)
    subprocess.run(["touch", memory], check=True)
    for text in ("first", "second"):  # a program may rewrite the file that it has just created
        memory.with_name("new.md").write_text(text)


@pytest.mark.integration
def test_the_fuse_mount_needs_a_confirmation(storage, tmp_path):
    with Mount(storage, tmp_path / "mount") as mount:
        with pytest.raises(PermissionError):
            os.unlink(mount / "open/resources/x/a.md")
        assert STALE in mount.log()
        edit = subprocess.run(["sed", "-i", "s/text/new/", mount / "open/resources/x/a.md"], check=False)
        assert edit.returncode != 0 and read_tree(storage / "open/resources/x") == {"a.md": b"text"}
        check_that_the_mount_only_appends(mount / MEMORY[1:])
        with pytest.raises(PermissionError):
            os.rename(mount / "open/temp/a.md", mount / MEMORY[1:])
        assert read_tree(storage / "open/user/bob/memories") == {"a.md": b"text+", "new.md": b"second"}
    with Mount(storage, tmp_path / "mount", ["--read-write"]) as mount:
        (mount / MEMORY[1:]).write_text("new")
        assert (storage / MEMORY[1:]).read_text() == "new"
        os.unlink(mount / "open/resources/x/a.md")
        with pytest.raises(PermissionError):
            os.rename(mount / "guarded/resources/x", mount / "guarded/resources/y")
    with Mount(storage, tmp_path / "mount", [ACLS]) as mount:
        os.rename(mount / "guarded/resources/x", mount / "guarded/resources/y")
    assert (storage / "guarded/resources/y/a.md").exists()
