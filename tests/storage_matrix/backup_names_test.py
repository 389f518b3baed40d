"""An entry of a backup is the copy of a path only if it has exactly that name, whatever the disk takes for equal."""

import contextlib
import os
import random

import pytest

from harness.mirrored import Directory, Process, command, files_of
from harness.odd_disks import LooseNames, odd_disk
from harness.support import FULL, stress_seed
from harness.volumes import exfat

pytestmark = pytest.mark.integration

SPELLINGS = [
    pytest.param("exfat", "Notes", "notes", id="case"),
    pytest.param("exfat", "Ёж", "ёж", id="cyrillic_case", marks=pytest.mark.full),
    pytest.param("loose", "caf\u00e9", "cafe\u0301", id="normalization"),
]


@pytest.fixture
def disk(request, tmp_path):
    with exfat(tmp_path) if getattr(request, "param", "exfat") == "exfat" else odd_disk(LooseNames) as mount_point:
        yield Directory(parent=mount_point)


def backed_up(primary: Directory, backup: Directory, names: list[str]) -> tuple:
    """Each file contains its name."""
    for name in names:
        primary.put(name, name.encode())
    command((primary, backup), "backup", "verify", "--repair")
    return primary, backup


@pytest.mark.parametrize("found_by", ["event", "comparison"])
@pytest.mark.parametrize("disk, old, new", SPELLINGS, indirect=["disk"])
def test_rename_to_another_spelling(disk, old, new, found_by):
    primary, _ = pair = backed_up(Directory(), disk, [f"{old}/a", f"{old}/sub/b", f"dir/{old}"])
    for parent in ("", "dir/"):
        if found_by == "event":
            command(pair, "mv", f"/local/{parent}{old}", f"/local/{parent}{new}")
        else:
            os.rename(primary.path / parent / old, primary.path / parent / new)
            command(pair, "backup", "verify", "--repair")
        assert files_of(disk) == files_of(primary)
    command(pair, "backup", "verify")


@pytest.mark.parametrize("disk, old, new", SPELLINGS, indirect=["disk"])
def test_colliding_name_changes_no_other_copy(disk, old, new):
    primary, _ = pair = backed_up(Directory(), disk, [f"files/{old}", f"dirs/{old}/a"])
    before = files_of(disk)
    (primary.path / "dirs" / new).mkdir()
    for name in (f"files/{new}", f"dirs/{new}/a", f"dirs/{new}/b"):
        assert "cannot tell this name" in command(pair, "write", f"/local/{name}", "other")
    assert f"files/{new}" in command(pair, "backup", "verify", code=1)
    command(pair, "rm", "-r", f"/local/files/{new}", f"/local/dirs/{new}")
    assert files_of(disk) == before
    assert "has a copy" in command(pair, "backup", "restore", f"/local/files/{new}", code=1)
    command(pair, "backup", "verify")


@pytest.mark.parametrize("obstacle", ["copy", "unrelated_file", "unrelated_directory"])
@pytest.mark.parametrize("disk, old, new", SPELLINGS, indirect=["disk"])
def test_rename_to_a_colliding_name_keeps_the_old_copy(disk, old, new, obstacle):
    primary, inside = Directory(), "/file" if obstacle == "unrelated_directory" else ""
    (primary if obstacle == "copy" else disk).put(f"dir/{old}{inside}", b"other")
    pair = backed_up(primary, disk, [f"dir/draft{inside}"])
    before = files_of(disk)
    assert "backup_failed" in command(pair, "mv", "/local/dir/draft", f"/local/dir/{new}")
    assert files_of(disk) == before
    command(pair, "mv", f"/local/dir/{new}", "/local/dir/free")
    command(pair, "backup", "verify", "--repair")


def test_rename_onto_a_shared_directory_keeps_the_old_copy():
    backup = Directory()
    backup.put("shared/unrelated", b"other")
    pair = backed_up(Directory(), backup, ["shared/ours", "draft"])
    command(pair, "rm", "-r", "/local/shared")
    assert "has a directory there" in command(pair, "mv", "/local/draft", "/local/shared")
    assert files_of(backup) == {"shared/unrelated": b"other", "draft": b"draft"}


@pytest.mark.parametrize("disk, old, new", SPELLINGS, indirect=["disk"])
def test_swap_with_other_spellings_converges(disk, old, new):
    primary, _ = pair = backed_up(Directory(), disk, [f"dir/1{old}", f"dir/2{old}"])
    with Process() as process:
        process.mount(*pair)
        process.wait_until_copied()
        process("mv", f"/local/dir/1{old}", f"/local/dir/2{new}")
        process("mv", f"/local/dir/2{old}", f"/local/dir/1{new}")
        process.wait_until_healthy()
    assert files_of(disk) == files_of(primary)


def test_colliding_names_in_one_batch_have_one_winner(disk):
    primary = Directory()
    for i in range(20):
        for name in (f"{i}f", f"{i}F", f"{i}d/lower", f"{i}D/upper"):
            primary.put(name, name.encode())
    assert "cannot tell this name" in command((primary, disk), "backup", "verify", "--repair", code=None)
    assert len(files_of(disk)) == 40 and files_of(disk).items() < files_of(primary).items()
    command((primary, disk), "backup", "verify", code=1)


@pytest.mark.parametrize(
    "disk, name",
    [("exfat", "what?"), ("exfat", "dir/a:b/file"), ("loose", "dir/etc."), ("loose", "etc./file")],
    indirect=["disk"],
)
def test_unstorable_name_is_reported_and_the_rest_is_copied(disk, name):
    primary = Directory()
    for each in (name, "a", "dir/z"):
        primary.put(each, b"text")
    for _ in range(2):
        assert "cannot store this name" in command((primary, disk), "backup", "verify", "--repair", code=None)
        assert files_of(disk) == {"a": b"text", "dir/z": b"text"}
    assert not (disk.path / ".ragfs-trash").exists()
    command((primary, disk), "backup", "verify", code=1)


def test_modes_and_quick_changes_survive_a_disk_without_modes_or_fine_times(disk):
    primary, _ = pair = backed_up(Directory(), disk, ["dir/key"])
    (primary.path / "dir/key").chmod(0o400)
    (primary.path / "dir/link").symlink_to("key")
    for content in (b"1", b"2", b"3"):
        primary.put("dir/key", content)
        with Process() as process:
            process.mount(*pair)
            process.wait_until_copied()
        assert files_of(disk) == {"dir/key": content}
    primary.delete("dir/key")
    command(pair, "backup", "restore", "/local/dir/key")
    assert (primary.path / "dir/key").stat().st_mode & 0o777 == 0o400


@pytest.mark.parametrize("disk, old, new", SPELLINGS, indirect=["disk"])
def test_restore_does_not_merge_colliding_names(disk, old, new):
    primary = Directory()
    primary.put("private", b"text")
    (primary.path / "private").chmod(0o600)
    _, backup = backed_up(primary, Directory(), [old, new, f"dir/{old}/a", f"dir/{new}/b"])
    before = files_of(backup)
    output = command((disk, backup), "backup", "restore", "/local", "--overwrite", code=8)
    assert output.count("cannot tell this name") == 2, output
    assert len(files_of(disk)) == 3 and files_of(disk).items() < before.items()
    assert files_of(backup) == before


def test_primary_that_ignores_case(disk):
    _, backup = pair = backed_up(disk, Directory(), ["Notes/a"])
    assert command(pair, "write", "/local/NOTES/b", "new") == ""
    assert files_of(backup) == {"Notes/a": b"Notes/a", "Notes/b": b"new"}
    os.rename(disk.path / "Notes", disk.path / "between")
    os.rename(disk.path / "between", disk.path / "notes")
    command(pair, "backup", "verify", "--repair")
    assert files_of(backup) == {"notes/a": b"Notes/a", "notes/b": b"new"}


def test_random_changes_converge_without_a_comparison(disk):
    rng, primary = random.Random(stress_seed(1)), Directory()
    names = ["a", "A", "ä", "Ä", "b"]

    def entries() -> list[str]:
        return sorted(f"/local/{path.relative_to(primary.path)}" for path in (primary.path / "top").rglob("*"))

    def change() -> None:
        new = "/".join(["/local/top", *rng.choices(names, k=rng.randint(1, 3))])
        old = rng.choice(entries() or [new])
        respelled = old[:-1] + old[-1].swapcase()
        process(
            *rng.choice(
                [("store", new, rng.randbytes(8))] * 3
                + [("mv", old, respelled)] * 2
                + [("mv", old, new), ("rm", old, True)]
            )
        )

    with Process() as process:
        process.mount(primary, disk)
        process("store", "/local/kept/file", b"text")
        process.wait_until_copied()
        for _ in range(40 if FULL else 3):
            succeeded = 0
            while succeeded < 12:
                with contextlib.suppress(RuntimeError):
                    change()
                    succeeded += 1
            seen = set()
            for path in entries():  # a collision needs an operator
                if path.lower() in seen and path in entries():
                    process("rm", path, True)
                seen.add(path.lower())
            process.wait_until_healthy()
            assert files_of(disk) == files_of(primary)
            command((primary, disk), "backup", "verify")
