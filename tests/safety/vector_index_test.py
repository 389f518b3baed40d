"""No interface removes, moves or copies files behind the back of OpenViking's vector index without a confirmation."""

import json
import os
import subprocess

import pytest

from harness.command import PROGRAM, ragfs
from harness.config import agfs_config, local_mount, write_config
from harness.fuse_mount import Mount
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


@pytest.fixture
def storage(tmp_path):
    (tmp_path / "data").mkdir()
    return make_tree(tmp_path / "data/viking", {name: text.encode() for name, text in FILES.items()})


def check_refusals(tree: list, top: str) -> None:
    errors = ragfs(*tree, "shell", stdin="\n".join(REFUSED).replace("~", top), code=1).stderr.splitlines()
    assert len(errors) == len(REFUSED), errors
    for error, (command, flag) in zip(errors, REFUSED.items()):
        assert f"`ov {command[:2]}`" in error and error.endswith(flag), error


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


def test_a_whole_storage_is_guarded_from_above(storage, tmp_path):
    before = read_tree(storage)
    assert STALE in ragfs("--root", storage.parent, "mv", "/viking", "/moved", code=1).stderr
    assert STALE in ragfs("--root", tmp_path, "rm", "-r", "/data", code=1).stderr
    assert read_tree(storage) == before
    make_tree(tmp_path / "other", {"deep/backend_meta.json": b"", "deep/a/resources/f": b"no account"})
    ragfs("--root", tmp_path, "rm", "-r", "/other")
    ragfs("--root", storage.parent, "mv", STALE, "/viking", "/moved")
    ragfs("--root", tmp_path, "rm", "-r", STALE, "/data")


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
    ragfs("--root", storage, "write", "--from", storage / "open/resources/x/a.md", target)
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
    put_objects(minio, {f"high/above/{name}": text for name, text in FILES.items()})
    assert STALE in ragfs("--root", "s3://tree", "rm", "-r", "/high", code=1).stderr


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


@pytest.mark.integration
def test_the_fuse_mount_needs_a_confirmation(storage, tmp_path):
    with Mount(storage, tmp_path / "mount") as mount:
        with pytest.raises(PermissionError):
            os.unlink(mount / "open/resources/x/a.md")
        assert STALE in mount.log()
        edit = subprocess.run(["sed", "-i", "s/text/new/", mount / "open/resources/x/a.md"], check=False)
        assert edit.returncode != 0 and read_tree(storage / "open/resources/x") == {"a.md": b"text"}
    with Mount(storage, tmp_path / "mount", ["--read-write"]) as mount:
        os.unlink(mount / "open/resources/x/a.md")
        with pytest.raises(PermissionError):
            os.rename(mount / "guarded/resources/x", mount / "guarded/resources/y")
    with Mount(storage, tmp_path / "mount", [ACLS]) as mount:
        os.rename(mount / "guarded/resources/x", mount / "guarded/resources/y")
    assert (storage / "guarded/resources/y/a.md").exists()
