"""Copies between the tree and the local disk lose nothing, and have no more readers than their originals."""

import os
import shutil
import stat
from pathlib import Path

import fsspec
import pytest
from case_fixtures import fs, root  # noqa: F401 (fixtures)

from harness.config import agfs_config, local_mount, write_config
from harness.roots import read_tree

MODES = {".": 0o755, "open": 0o644, "secret": 0o600, "group": 0o640, "closed": 0o700, "closed/inner": 0o644}


@pytest.fixture(autouse=True)
def usual_umask():
    previous = os.umask(0o022)
    yield
    os.umask(previous)


def make_originals(top: Path) -> None:
    (top / "closed").mkdir(parents=True)
    for name, mode in MODES.items():
        if not (top / name).exists():
            (top / name).write_text(name)
        (top / name).chmod(mode)


def modes_below(top: Path) -> dict[str, int]:
    return {name: stat.S_IMODE((top / name).stat().st_mode) for name in MODES}


@pytest.mark.parametrize("method", ["get", "put", "copy", "copy to a mount", "mv to a mount"])
def test_the_copy_of_a_private_file_is_private(tmp_path, method):
    for name in "ab":
        (tmp_path / name).mkdir()
    mounts = [local_mount(tmp_path / name, f"/{name}") for name in "ab"]
    fs = fsspec.filesystem("ragfs", config=write_config(tmp_path / "ragfs.yaml", agfs_config(mounts=mounts)))
    make_originals(tmp_path / "a/d")
    target = "/a/e" if method == "copy" else "/b/e"
    on_disk = tmp_path / target[1:]
    source = tmp_path / "a/d" if method == "put" else "/a/d"
    getattr(fs, method.split()[0])(source, on_disk if method == "get" else target, recursive=True)
    modes = modes_below(on_disk)
    assert modes == MODES | {"closed/inner": modes["closed/inner"]}
    assert (on_disk / "secret").read_text() == "secret"


@pytest.mark.parametrize("method", ["get", "put", "copy"])
def test_the_files_of_a_private_directory_stay_private_in_a_public_one(fs, root, method):
    make_originals(Path(root, "d"))
    Path(root, "public").mkdir()
    source, target = f"{root * (method == 'put')}/d/closed/", f"{root * (method == 'get')}/public"
    getattr(fs, method)(source, target, recursive=True)
    assert [stat.S_IMODE(Path(root, name).stat().st_mode) for name in ("public", "public/inner")] == [0o755, 0o600]


@pytest.mark.parametrize("method", ["get", "put", "copy"])
def test_a_pattern_that_selects_only_files_keeps_their_directory_private(fs, root, method):
    make_originals(Path(root, "d"))
    getattr(fs, method)(f"{root * (method == 'put')}/d/**", f"{root * (method == 'get')}/e/")
    assert modes_below(Path(root, "e")) == MODES | {"closed/inner": 0o600}


def test_a_move_by_a_pattern_keeps_the_directory_private(fs, root):
    make_originals(Path(root, "d"))
    fs.mv("/d/**", "/e/")
    assert modes_below(Path(root, "e")) == MODES
    assert fs.find("/d") == [] and fs.isdir("/d/closed")


@pytest.mark.parametrize("size", [1, 17 << 20])
def test_one_private_file_also_in_a_transaction(fs, root, tmp_path, size):
    (tmp_path / "secret").touch(0o600)
    (tmp_path / "secret").write_bytes(bytes(size))
    fs.put_file(tmp_path / "secret", "/a")
    with fs.transaction:
        fs.put(tmp_path / "secret", "/b")
    assert [stat.S_IMODE(Path(root, name).stat().st_mode) for name in "ab"] == [0o600] * 2


def test_a_download_from_a_database_is_private(tmp_path):
    fs = fsspec.filesystem("ragfs", root=f"sqlite:{tmp_path}/notes.db")
    fs.pipe("/d/a", b"")
    fs.get("/d", tmp_path / "d", recursive=True)
    assert [stat.S_IMODE((tmp_path / name).stat().st_mode) for name in ("d", "d/a")] == [0o700, 0o600]


@pytest.mark.parametrize(("name", "mode"), [(".", 0o600), ("group", 0o640), ("open", 0o644)])
def test_a_new_database_is_as_private_as_the_files_that_are_put_into_it(tmp_path, name, mode):
    make_originals(tmp_path / "d")
    fsspec.filesystem("ragfs", root=f"sqlite:{tmp_path}/notes.db").put(tmp_path / "d" / name, "/e", recursive=True)
    assert {stat.S_IMODE((tmp_path / f"notes.db{end}").stat().st_mode) for end in ("", "-wal")} == {mode}


def test_a_download_onto_the_trees_own_file_is_refused(fs, root, tmp_path):
    data = bytes(1 << 20)
    fs.pipe("/d/a", data)
    (tmp_path / "link").symlink_to(Path(root, "d/a"))
    for source, target in (("/d/a", f"{root}/d/a"), ("/d/a", tmp_path / "link"), ("/d", root)):
        with pytest.raises(shutil.SameFileError):
            fs.get(source, target, recursive=True)
    assert read_tree(Path(root)) == {"d": None, "d/a": data}


class Failing(fsspec.Callback):
    def relative_update(self, inc=1):
        raise KeyboardInterrupt


def test_a_download_replaces_only_the_content_and_only_if_it_succeeds(fs, tmp_path):
    fs.pipe("/a", b"new")
    out = tmp_path / "out"
    out.mkdir()
    for name in ("plain", "linked", "referent"):
        (out / name).touch(0o640)
        (out / name).write_text("the old text")
    (out / "hard").hardlink_to(out / "linked")
    (out / "symbolic").symlink_to("referent")
    before = read_tree(out)
    for name in ("plain", "hard", "symbolic", "missing"):
        with pytest.raises(KeyboardInterrupt):
            fs.get_file("/a", out / name, Failing())
    assert read_tree(out) == before
    for name in ("plain", "hard", "symbolic"):
        fs.get_file("/a", out / name)
    assert {(path.read_text(), stat.S_IMODE(path.stat().st_mode)) for path in out.iterdir()} == {("new", 0o640)}
    assert (out / "symbolic").is_symlink()
    fs.get_file("/a", os.devnull)


@pytest.mark.parametrize("source", [".", "./", Path(), "../work/.", "sub/.."])
def test_a_dot_stands_for_the_contents_of_a_directory(fs, tmp_path, monkeypatch, source):
    (tmp_path / "work/sub").mkdir(parents=True)
    (tmp_path / "work/sub/a").write_text("a")
    monkeypatch.chdir(tmp_path / "work")
    for _ in range(2):  # the second time, the targets exist
        fs.put(source, "/site", recursive=True)
        fs.copy("/site/.", "/copy", recursive=True)
        fs.get("/site/.", tmp_path / "out", recursive=True)
    assert fs.find("/") == ["/copy/sub/a", "/site/sub/a"]
    assert read_tree(tmp_path / "out") == {"sub": None, "sub/a": b"a"}


@pytest.mark.parametrize("url", ["s3://bucket/p/a.md", "viking://resources/a.md", "ragfs://ftp://user:secret@host/a"])
def test_the_url_of_another_file_system_is_refused(fs, tmp_path, monkeypatch, url):
    monkeypatch.chdir(tmp_path)
    fs.pipe("/a", b"")
    writes = (fs.touch, fs.mkdir, lambda url: fs.open(url, "wb"), lambda url: fs.pipe_file(url, b""))
    copies = (lambda url: fs.mv("/a", url), lambda url: fs.copy("/a", url), lambda url: fs.get("/a", url))
    for call in (fs.exists, fs.cat, fs.ls, fs.rm, *writes, *copies):
        with pytest.raises(ValueError, match=r"^\w+://\.\.\. is not a"):
            call(url)
    assert read_tree(tmp_path) == {"tree": None, "tree/a": b""}
