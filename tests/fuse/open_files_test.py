"""Files that stay open while other descriptors and mounts change them. `a` and `b` are two mounts of one tree."""

import mmap
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.support import wait_until

pytestmark = [pytest.mark.integration, pytest.mark.smoke]


@pytest.fixture
def a(sqlite_root, mount):
    return mount(sqlite_root)


@pytest.fixture
def b(sqlite_root, mount):
    return mount(sqlite_root)


def append(path, data: bytes) -> None:
    with open(path, "ab", 0) as file:
        file.write(data)


def test_appends_that_cross_a_page_stay_whole(a, b):
    def append_lines(writer: int) -> None:
        for _ in range(15):
            append((a, b)[writer % 2] / "log", lines[writer] + b"\n")

    lines = [b"%d" % writer * 3000 for writer in range(8)]
    with ThreadPoolExecutor(len(lines)) as pool:
        list(pool.map(append_lines, range(len(lines))))
    found = (a / "log").read_bytes().splitlines()
    assert [found.count(line) for line in lines] == [15] * len(lines)


def test_direct_append_keeps_its_order(local_root, mount):
    m = mount(local_root)
    with mmap.mmap(-1, 32 << 20) as data:
        data[:: 1 << 20] = bytes(range(32))
        with open(os.open(m / "f", os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_DIRECT), "ab", 0) as file:
            file.write(data)
    assert (m / "f").read_bytes()[:: 1 << 20] == bytes(range(32))


def test_rotation_does_not_repeat_the_appends_of_a_second_creator(a, b):
    with open(a / "log", "ab", 0) as file:
        append(b / "log", b"1")
        file.write(b"2")
        os.fsync(file)
        (b / "log").rename(b / "old")
        file.write(b"3")
    assert ((b / "old").read_bytes(), (b / "log").read_bytes()) == (b"12", b"3")


def test_rmdir_does_not_discard_a_file_that_was_moved_elsewhere(a, b):
    (a / "d").mkdir()
    (a / "d/f").write_bytes(b"old")
    with pytest.raises(OSError), open(a / "d/f", "ab", 0) as file:
        file.write(b"new")
        (b / "d/f").rename(b / "f")
        (a / "d").rmdir()
    assert wait_until(lambda: "action=upload_failed path=/d/f " in a.log())
