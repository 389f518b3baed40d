"""The copy of a private file is private, and a restore does not silently drop access rules."""

import json
import os
import stat
import subprocess
from pathlib import Path

import pytest

from harness.command import ragfs
from harness.config import agfs_config, local_mount, write_config
from harness.deployed import errors, python_calls
from harness.lock_peer import Peer
from harness.roots import make_tree, read_tree

FILES = {"open": b"1", "key": b"2", "team": b"3", "closed/sub/f": b"4", "keys/key": b"5"}
PUBLIC = {"open"}


@pytest.fixture(autouse=True)
def usual_umask():
    previous = os.umask(0o022)
    yield
    os.umask(previous)


def mode(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


def readable_by_others(top: Path) -> set[str]:
    """The files that any user who can reach `top` may read."""

    def is_readable(name: Path) -> bool:
        return bool(mode(top / name) & stat.S_IROTH) and all(mode(top / up) & stat.S_IXOTH for up in name.parents)

    names = [path.relative_to(top) for path in top.rglob("*") if path.is_file()]
    assert names
    return {str(name) for name in names if is_readable(name)}


def mixed_tree(root: Path) -> Path:
    make_tree(root, FILES)
    for name, bits in (("key", 0o600), ("team", 0o640), ("closed", 0o700), ("keys/key", 0o600)):
        (root / name).chmod(bits)
    return root


@pytest.mark.parametrize("kind", ["private", "encrypted", "sqlite", pytest.param("s3", marks=pytest.mark.integration)])
def test_export_of_private_storage_is_private(tmp_path, request, monkeypatch, kind):
    data = make_tree(tmp_path / "data", {})
    tree = ["--root", {"private": data, "sqlite": f"sqlite:{tmp_path}/tree.db"}.get(kind)]
    if kind == "s3":
        tree = ["--root", request.getfixturevalue("s3_root")]
    if kind == "encrypted":
        for folder in (tmp_path.parent, tmp_path):
            folder.chmod(0o755)
        monkeypatch.setenv("ROOT_KEY", "ab" * 32)
        agfs = agfs_config(mounts=[local_mount(data, "/")], encryption={"root_key_env": "ROOT_KEY"})
        tree = ["-c", write_config(tmp_path / "ragfs.yaml", agfs)]
    ragfs(*tree, "import", make_tree(tmp_path / "source", FILES))

    ragfs(*tree, "export", "/", f"{tmp_path}/above/new/")
    assert (mode(tmp_path / "above"), mode(tmp_path / "above/new")) == (0o755, 0o700)
    existing = make_tree(tmp_path / "existing", {"closed": None})
    ragfs(*tree, "export", "/", existing)
    assert mode(existing) == 0o755 and readable_by_others(existing) == set()
    assert read_tree(existing) == read_tree(tmp_path / "above/new") == read_tree(tmp_path / "source")


def test_export_of_a_public_directory_keeps_its_modes(tmp_path):
    for folder in (tmp_path.parent, tmp_path):
        folder.chmod(0o755)
    ragfs("--root", mixed_tree(tmp_path / "tree"), "export", "/", tmp_path / "out")
    assert readable_by_others(tmp_path / "out") == PUBLIC


@pytest.mark.parametrize("command", ["import", "cp"])
@pytest.mark.parametrize("has_directories", [False, True], ids=["new", "merged"])
def test_copy_of_a_tree_keeps_private_entries_private(tmp_path, command, has_directories):
    source, target = mixed_tree(tmp_path / "source"), tmp_path / "target"
    if has_directories:
        make_tree(target, {"closed/sub": None})
    arguments = ["import", source, "/target"] if command == "import" else ["cp", "-r", "-T", "/source", "/target"]
    ragfs("--root", tmp_path, *arguments)
    assert read_tree(target) == read_tree(source) and readable_by_others(target) == PUBLIC
    assert [mode(target / name) for name in ("key", "team", "keys")] == [0o600, 0o640, 0o755]
    assert mode(target / "closed") == (0o755 if has_directories else 0o700)


def test_copy_of_a_private_source_is_private(tmp_path):
    source, tree = make_tree(tmp_path / "source", FILES), make_tree(tmp_path / "tree", {})
    source.chmod(0o700)
    ragfs("--root", tree, "import", source)
    ragfs("--root", tree, "cp", "/key", "/copied")
    ragfs("--root", tree, "write", "/written", "--from", tree / "key")
    ragfs("--root", f"sqlite:{tmp_path}/tree.db", "import", source)
    assert mode(tmp_path / "tree.db") == 0o600
    mounts = [local_mount(tree, "/local"), {"path": "/sql", "type": "sqlfs", "sql": {"db_path": tmp_path / "tree.db"}}]
    ragfs("-c", write_config(tmp_path / "ragfs.yaml", agfs_config(mounts=mounts)), "cp", "-r", "/sql/keys", "/local/x")
    assert readable_by_others(tree) == set()


@pytest.mark.parametrize("command", ["import", "write", "cp"])
@pytest.mark.parametrize("bits", [0o600, 0o640, 0o644], ids=oct)
def test_new_database_is_as_private_as_its_files(tmp_path, command, bits):
    source = make_tree(tmp_path / "source", {"open": b"1", "sub/key": b"2"})
    (source / "sub/key").chmod(bits)
    mounts = [local_mount(source, "/local")]
    mounts += [{"path": f"/{name}", "type": "sqlfs", "sql": {"db_path": tmp_path / f"{name}.db"}} for name in "ab"]
    tree = ["-c", write_config(tmp_path / "ragfs.yaml", agfs_config(mounts=mounts))]
    arguments, copy = {
        "import": ([source, "/a"], "/a/sub/key"),
        "write": (["/a/key", "--from", source / "sub/key"], "/a/key"),
        "cp": (["-r", "/local/sub", "/a"], "/a/sub/key"),
    }[command]
    ragfs(*tree, command, *arguments)
    assert (mode(tmp_path / "a.db"), mode(tmp_path / "b.db")) == (bits, 0o644)
    assert ragfs(*tree, "cat", copy).stdout == "2"


def test_directories_above_the_original_are_ignored_as_by_cp(tmp_path):
    tree = make_tree(tmp_path / "tree", {"closed/docs/f": b"1"})
    (tree / "closed").chmod(0o700)
    subprocess.run(["cp", "-r", tree / "closed/docs", tree / "system"], check=True)
    ragfs("--root", tree, "cp", "-r", "/closed/docs", "/copied")
    ragfs("--root", tree, "import", tree / "closed/docs", "/imported")
    ragfs("--root", tree, "write", "/written", "--from", tree / "closed/docs/f")
    ragfs("--root", tree, "cp", "-r", "/closed", "/whole")
    assert readable_by_others(tree) == {"system/f", "copied/f", "imported/f", "written"}


def test_copy_in_the_module_keeps_private_files_private(tmp_path):
    tree = mixed_tree(tmp_path / "tree")
    names = ("key", "team", "open")
    copies = [["copy_within_mount", f"/l/{name}", f"/l/new/{name}"] for name in names]
    results, _ = python_calls([["mount", "localfs", "/l", {"local_dir": tree}], *copies])
    assert not errors(results)
    assert [mode(tree / "new" / name) for name in (*names, "")] == [0o600, 0o640, 0o644, 0o755]


@pytest.mark.integration
def test_snapshots_are_private(tmp_path):
    git = {"enabled": True, "backend": "local", "local": {"base_dir": str(tmp_path / "snapshots")}}
    peer = Peer(
        {"/local": ("localfs", {"local_dir": str(make_tree(tmp_path / "data", {"acme/f": b"1"}))})}, {"git": git}
    )
    try:
        peer.git_commit(account="acme", branch="main", message="m", author_name="a", author_email="a@example.com")
    finally:
        peer.exit()
        peer.process.stdout.close()
    assert readable_by_others(tmp_path / "snapshots") == set()


def ov_conf(folder: Path, name: str) -> list:
    backup = {"name": "b", "backend": "local", "params": {"workspace": str(folder / "backup")}}
    settings = {"storage": {"workspace": str(folder / name), "agfs": {"backups": {"items": [backup]}}}}
    (folder / f"{name}.conf").write_text(json.dumps(settings))
    return ["-c", folder / f"{name}.conf"]


def backed_up_openviking(folder: Path, has_acls: bool) -> list:
    files = {
        "_system/accounts.json": b"{}",
        "acme/_system/setting.json": json.dumps({"acl": {"enabled": has_acls}}).encode(),
        "acme/resources/pay.md": b"restricted",
        "acme/user/note.md": b"note",
        "other/resources/a.md": b"shared",
    }
    make_tree(folder, {"backup": None, **{f"old/viking/{name}": content for name, content in files.items()}})
    old = ov_conf(folder, "old")
    ragfs(*old, "backup", "verify", "--repair")
    return old


@pytest.mark.parametrize("form", ["ov_conf", "yaml"])
def test_restore_of_access_rules_needs_a_confirmation(tmp_path, form):
    backed_up_openviking(tmp_path, has_acls=True)
    new = ov_conf(tmp_path, "new")
    if form == "yaml":
        [copy] = (tmp_path / "backup").rglob("acme")
        backup = {"name": "b", "type": "localfs", "local_dir": copy.parent}
        mount = local_mount(tmp_path / "new/viking", "/local") | {"backups": [backup]}
        new = ["-c", write_config(tmp_path / "new.yaml", agfs_config(mounts=[mount]))]
    restore = [*new, "backup", "restore"]
    for path in ("/", "/local/acme", "/local/acme/resources/pay.md"):
        refusal = ragfs(*restore, path, "--no-trash", "--overwrite", code=1).stderr
        assert "accounts: acme." in refusal and "--accept-lost-acls" in refusal
        assert not (tmp_path / "new").exists()
    assert "--accept-lost-acls" in ragfs(*restore, "/", "--dry-run").stderr
    for path in ("/local/other", "/local/acme/user"):  # neither has ACLs
        ragfs(*restore, path)
    ragfs(*restore, "/", "--accept-lost-acls")
    assert (tmp_path / "new/viking/acme/resources/pay.md").read_bytes() == b"restricted"


def test_restore_from_the_trash_needs_the_confirmation_too(tmp_path):
    old = backed_up_openviking(tmp_path, has_acls=True)
    ragfs(*old, "rm", "-r", "/local/acme")
    assert "accounts: acme." in ragfs(*old, "backup", "restore", "/", code=1).stderr
    ragfs(*old, "backup", "restore", "/", "--no-trash")
    assert not (tmp_path / "old/viking/acme").exists()


@pytest.mark.parametrize("path", ["/", "/local", "/local/acme"])
def test_import_of_an_export_needs_the_confirmation_too(tmp_path, path):
    ragfs(*backed_up_openviking(tmp_path, has_acls=True), "export", path, tmp_path / "acme")
    load = ["--root", make_tree(tmp_path / "new", {}), "import", tmp_path / "acme"]
    assert "accounts: acme." in ragfs(*load, code=1).stderr
    assert read_tree(tmp_path / "new") == {}
    ragfs(*load, "--accept-lost-acls")
    assert [file.read_bytes() for file in (tmp_path / "new").rglob("pay.md")] == [b"restricted"]


@pytest.mark.parametrize(
    ("root", "path", "file"),
    [
        (None, "/local/acme/resources", "new.md"),
        (None, "/local/acme/resources/sub", "new.md"),
        (None, "/local/acme", "resources/new.md"),
        (None, "/local", "acme/resources/new.md"),
        (None, "/", "local/acme/resources/new.md"),
        ("old/viking/acme", "/resources", "new.md"),
        ("old/viking/acme/resources", "/", "new.md"),
    ],
)
def test_import_into_resources_with_access_rules_needs_the_confirmation(tmp_path, root, path, file):
    old = backed_up_openviking(tmp_path, has_acls=True)
    source = make_tree(tmp_path / "part", {file: b"restricted"})
    load = [*(["--root", tmp_path / root] if root else old), "import", source, path]
    assert "--accept-lost-acls" in ragfs(*load, code=1).stderr
    assert not list((tmp_path / "old").rglob("new.md"))
    ragfs(*load, "--accept-lost-acls")
    assert [copy.read_bytes() for copy in (tmp_path / "old").rglob("new.md")] == [b"restricted"]


@pytest.mark.parametrize(
    ("has_acls", "path"), [(False, "/local/acme/resources"), (True, "/local/other/resources"), (True, "/local/acme")]
)
def test_import_beside_access_rules_needs_no_confirmation(tmp_path, has_acls, path):
    ragfs(*backed_up_openviking(tmp_path, has_acls), "import", make_tree(tmp_path / "part", {"new.md": b"1"}), path)
    assert len(list((tmp_path / "old").rglob("new.md"))) == 1


def test_restore_without_access_rules_needs_no_confirmation(tmp_path):
    backed_up_openviking(tmp_path, has_acls=False)
    ragfs(*ov_conf(tmp_path, "new"), "backup", "restore", "/")
    assert (tmp_path / "new/viking/acme/resources/pay.md").exists()
