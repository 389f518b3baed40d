"""Moves for which rename(2) fails with EXDEV: lower directories of a real overlayfs, and mounts below the root."""

import contextlib
import errno
import os
import stat
import struct

import pytest

from harness import sandbox
from harness.command import PERMISSION, succeeds, try_ragfs
from harness.config import local_mount
from harness.deployed import GUARD_FILE, errors, give_to_nobody, python_calls, read_files, server, write_files
from harness.support import run

pytestmark = pytest.mark.integration

FILES = {"f": "one", ".hidden": "two", "sub/deep/g": "three"}


@contextlib.contextmanager
def mounted(kind: str, options: str, directory):
    directory.mkdir(parents=True, exist_ok=True)
    run(["mount", "-t", kind, "-o", options, kind, directory])
    try:
        yield directory
    finally:
        run(["umount", "--lazy", directory])


@contextlib.contextmanager
def bound(directory):
    """Makes `directory` a second mount of its own device."""
    run(["mount", "--bind", directory, directory])
    try:
        yield directory
    finally:
        run(["umount", "--lazy", directory])


def make_tree(top) -> None:
    write_files(top, FILES)
    (top / "empty").mkdir()
    (top / "link").symlink_to("sub/deep/g")
    for name, mode in (("f", 0o640), ("sub", 0o2750)):
        os.chown(top / name, 1234, 5678)
        (top / name).chmod(mode)
        os.utime(top / name, (1000, 2000))


def describe(top) -> dict:
    def entry(path):
        status = path.lstat()
        content = os.readlink(path) if path.is_symlink() else path.is_file() and path.read_text()
        return stat.filemode(status.st_mode), status.st_uid, status.st_gid, status.st_mtime_ns, content

    return {str(path.relative_to(top)): entry(path) for path in top.rglob("*")}


@contextlib.contextmanager
def overlay(folder):
    """Mounts folder/lower, which must exist, at folder/root."""
    with mounted("tmpfs", "mode=755", folder / "layers") as layers:  # TMPDIR itself may be on overlayfs
        (layers / "upper").mkdir(0o777)
        (layers / "upper").chmod(0o777)
        (layers / "work").mkdir()
        options = f"lowerdir={folder}/lower,upperdir={layers}/upper,workdir={layers}/work,redirect_dir=nofollow"
        with mounted("overlay", options, folder / "root") as root:
            with pytest.raises(OSError) as raised:
                os.rename(root / "a", root / "renamed")
            assert raised.value.errno == errno.EXDEV
            yield root


def test_a_lower_directory_is_moved_in_every_interface(tmp_path):
    for name in "abc":
        make_tree(tmp_path / "lower" / name)
    with overlay(tmp_path) as root:
        succeeds("--root", root, "mv", "/a", "/a2")
        results, _ = python_calls([["mount", "localfs", "/o", {"local_dir": root}], ["mv", "/o/b", "/o/b2"]])
        assert not errors(results)
        with server(cache={"provider": "embedded"}, mounts=[local_mount(root, "/o")]) as http:
            statuses = lambda: [http.request("GET", f"/api/v1/files?path=/o/{top}/f")[0] for top in ("c", "c2")]
            assert statuses() == [200, 404]
            assert http.json("POST", "/api/v1/rename?path=/o/c", {"newPath": "/o/c2"})[0] == 200
            assert statuses() == [404, 200]
        assert set(os.listdir(root)) == {"a2", "b2", "c2", GUARD_FILE}
        for name in "abc":
            assert describe(root / f"{name}2") == describe(tmp_path / "lower" / name), name


def test_a_move_that_cannot_finish_changes_nothing(tmp_path):
    write_files(tmp_path / "lower", {"a/f": "one", "a/z/closed/g": "two", "b/f": "three", "full/other": "four"})
    give_to_nobody(tmp_path)
    os.chown(tmp_path / "lower/a/z/closed", 0, 0)
    (tmp_path / "lower/a/z/closed").chmod(0o700)
    with overlay(tmp_path) as root:
        result = try_ragfs("--root", root, "mv", "/a", "/a2", restrictions=["nobody"])
        assert result.returncode == PERMISSION and "/a/z/closed" in result.stderr
        results, _ = python_calls([["mount", "localfs", "/o", {"local_dir": root}], ["mv", "/o/b", "/o/full"]])
        assert "not empty" in results[1]["message"]
        assert read_files(root) == read_files(tmp_path / "lower") and not (root / "a2").exists()
        succeeds("--root", root, "mv", "/b", "/b2", restrictions=["nobody"])


def test_files_and_directories_move_to_another_mount(tmp_path):
    make_tree(tmp_path / "a")
    expected = describe(tmp_path / "a")
    with mounted("tmpfs", "mode=755", tmp_path / "volume") as volume:
        succeeds("--root", tmp_path, "mv", "/a", "/volume/b")
        assert describe(volume / "b") == expected and not (tmp_path / "a").exists()
        succeeds("--root", tmp_path, "mv", "/volume/b/f", "/f")
        assert describe(tmp_path)["f"] == expected["f"] and not (volume / "b/f").exists()


def test_a_move_between_bind_mounts_is_checked_first(tmp_path):
    write_files(tmp_path, {"a/f": "one", "b/inner/g": "two", "volume/other": "three"})
    os.mkfifo(tmp_path / "a/fifo")
    with bound(tmp_path / "volume") as volume, bound(tmp_path / "b/inner"):
        assert "is not a regular file" in try_ragfs("--root", tmp_path, "mv", "/a", "/volume/a").stderr
        assert "is a mount point" in try_ragfs("--root", tmp_path, "mv", "/b", "/volume/b").stderr
        assert os.listdir(volume) == ["other"]


def test_the_acl_of_another_users_file_moves_with_it(tmp_path):
    name, no_id = "system.posix_acl_access", 0xFFFFFFFF
    # user::rw-, user:nobody:r--, group::---, mask::r--, other::---
    entries = [(1, 6, no_id), (2, 4, sandbox.NOBODY), (4, 0, no_id), (16, 4, no_id), (32, 0, no_id)]
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *entry) for entry in entries)
    write_files(tmp_path, {"f": "one", "volume/other": "two"})
    give_to_nobody(tmp_path)
    os.chown(tmp_path / "f", 0, sandbox.NOBODY)
    os.setxattr(tmp_path / "f", name, acl)
    with bound(tmp_path / "volume") as volume:
        succeeds("--root", tmp_path, "mv", "/f", "/volume/f", restrictions=["nobody"])
        assert os.getxattr(volume / "f", name) == acl


@pytest.mark.parametrize("interface", ["cli", "python"])
def test_repeating_an_interrupted_move_finishes_it(tmp_path, interface):
    def move(source: str) -> str:
        """Returns the error message, or "" on success."""
        if interface == "cli":
            return try_ragfs("--root", tmp_path, "mv", source, "/volume/b").stderr
        results, _ = python_calls(
            [
                ["mount", "localfs", "/o", {"local_dir": tmp_path}],
                ["mv", f"/o{source}", "/o/volume/b", {"disable_auto_pathlock": "true"}],
            ]
        )
        return "".join(error["message"] for error in errors(results))

    files = {f"d/{i}": str(i) * 40_000 for i in range(5)}
    write_files(tmp_path / "a", files)
    write_files(tmp_path, {"unrelated/f": "x"})
    with mounted("tmpfs", "size=100k", tmp_path / "volume") as volume:
        assert "repeat the move" in move("/a")
        moved = read_files(volume / "b/d")
        assert moved and {**moved, **read_files(tmp_path / "a/d")} == {name[2:]: text for name, text in files.items()}
        run(["mount", "-o", "remount,size=1m", volume])
        if interface == "python":
            assert "not empty" in move("/unrelated")
        assert move("/a") == ""
        assert read_files(volume / "b") == files and not (tmp_path / "a").exists()
