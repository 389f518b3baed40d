"""Files and directories behave as Python programs expect, on each kind of storage."""

import contextlib
import errno
import gc
import gzip
import io
import os
import pickle
import random
import subprocess
import sys
import tarfile
import zipfile

import pytest
from case_fixtures import fs, in_process, root  # noqa: F401 (fixtures)

from harness.command import succeeds

MIB = 1 << 20


def test_text_modes(fs):
    with fs.open("/new/directory/a.md", "w", encoding="utf-8") as file:
        file.write("第一\nzwei\n")
    with fs.open("ragfs:///new/directory/a.md", "a", encoding="utf-8") as file:
        print("three", file=file)
    with fs.open("new//directory/./a.md", "rt", encoding="utf-8") as file:
        assert list(file) == ["第一\n", "zwei\n", "three\n"]
    for text in ("a", "b"):
        with fs.open("/bom", "a", encoding="utf-16") as file:
            file.write(text)
    assert fs.cat("/bom") == "ab".encode("utf-16")


def test_append_stores_at_each_flush_and_keeps_the_lines_of_others(fs):
    with fs.open("/log", "ab") as first, fs.open("/log", "ab") as second:
        for file, line in ((first, b"1"), (second, b"2"), (first, b"3")):
            file.write(line)
            file.flush()
        assert fs.cat("/log") == b"123"
        second.write(b"4")
    assert fs.cat("/log") == b"1234"
    fs.open("/empty", "ab").close()
    assert fs.cat("/empty") == b""


def test_exclusive_creation_has_one_winner(fs):
    first, second = fs.open("/a", "xb"), fs.open("/a", "xb")
    first.write(b"first")
    second.write(b"second")
    first.close()
    with pytest.raises(FileExistsError):
        second.close()
    assert second.closed and fs.cat("/a") == b"first"


def test_errors_are_pythons_own(fs):
    fs.pipe("/d/f", b"x")
    for kind, path, call in (
        (FileNotFoundError, "/no", fs.open),
        (FileNotFoundError, "/no", fs.cat),
        (FileNotFoundError, "/no", fs.info),
        (FileNotFoundError, "/no", fs.ls),
        (FileNotFoundError, "/no", fs.rm),
        (FileNotFoundError, "/no", lambda path: fs.rm(path, recursive=True)),
        (FileNotFoundError, "/no", lambda path: fs.mv(path, "/other/directory")),
        (FileNotFoundError, "/no", lambda path: fs.copy(path, "/other/directory", recursive=True)),
        (FileNotFoundError, "/no/sub", lambda path: fs.mkdir(path, create_parents=False)),
        (OSError, "", lambda path: fs.rm(path, recursive=True)),
        (OSError, "", lambda path: fs.mv(path, "/other")),
        (FileExistsError, "/d", fs.mkdir),
        (FileExistsError, "/d/f", lambda path: fs.makedirs(path, exist_ok=True)),
        (IsADirectoryError, "/d", fs.open),
        (IsADirectoryError, "/d", lambda path: fs.pipe(path, b"")),
        (IsADirectoryError, "/d", lambda path: fs.open(path, "wb")),
        (IsADirectoryError, "/d", lambda path: fs.open(path, "a")),
        (FileExistsError, "/d/f", lambda path: fs.open(path, "x")),
        (NotADirectoryError, "/d/f", fs.rmdir),
        (NotADirectoryError, "/d/f/g", lambda path: fs.pipe(path, b"")),
        (OSError, "/d", fs.rm),
        (OSError, "/d/..", lambda path: fs.rm(path, recursive=True)),
        (OSError, "/a\0b", fs.cat),
    ):
        with pytest.raises(OSError) as raised:
            call(path)
        assert (raised.type, raised.value.filename) == (kind, path)
    with pytest.raises(OSError) as raised:
        fs.rmdir("/d")
    assert raised.value.errno == errno.ENOTEMPTY
    with pytest.raises(io.UnsupportedOperation):
        fs.open("/d/f", "rw")
    with pytest.raises(TypeError):
        fs.pipe("/d/f", "text")
    assert fs.find("/", withdirs=True) == ["/", "/d", "/d/f"] and fs.cat("/d/f") == b"x"
    assert not fs.exists("/d/f/g") and fs.isfile("/d/f") and fs.isdir("/d")


@pytest.mark.parametrize(("mode", "compression"), [("wb", None), ("w", None), ("ab", None), ("w", "gzip")])
def test_an_exception_in_the_block_keeps_the_old_content(fs, mode, compression):
    fs.pipe("/a", b"old")
    with pytest.raises(KeyboardInterrupt), fs.open("/a", mode, compression=compression) as file:
        file.write(b"half" if "b" in mode else "half")
        assert fs.cat("/a") == b"old"
        raise KeyboardInterrupt
    del file
    with pytest.raises(LookupError):
        fs.open("/a", "w", encoding="no such encoding")
    gc.collect()
    assert fs.cat("/a") == b"old"


@pytest.mark.parametrize("compression", [None, "gzip"])
@pytest.mark.parametrize(
    ("end", "content"),
    [(GeneratorExit(), "new"), (SystemExit(), "new"), (SystemExit(0), "new"), (SystemExit(1), "old")],
)
def test_an_orderly_end_of_the_block_stores(fs, end, content, compression):
    for path in ("/a", "/b"):
        fs.write_text(path, "old", compression=compression)
    with pytest.raises(type(end)), fs.open("/a", "w", compression=compression) as file:
        file.write("new")
        raise end
    with pytest.raises(type(end)), fs.transaction:
        fs.write_text("/b", "new", compression=compression)
        raise end
    assert [fs.read_text(path, compression=compression) for path in ("/a", "/b")] == [content] * 2


@pytest.mark.parametrize("end", ["raise RuntimeError", "import os; os.kill(os.getpid(), 9)"])
def test_a_program_that_fails_keeps_the_old_content(fs, root, end):
    fs.pipe("/a", b"old")
    code = f"import fsspec; file = fsspec.filesystem('ragfs', root={root!r}).open('/a', 'w'); file.write('half'); {end}"
    assert subprocess.run([sys.executable, "-c", code], capture_output=True).returncode in (1, -9)
    assert fs.cat("/a") == b"old" and fs.find("/") == ["/a"]


def test_a_file_that_is_never_closed_is_stored(fs, root):
    pickle.dump("value", fs.open("/a", "wb"))
    assert pickle.load(fs.open("/a")) == "value"
    in_process(root, "file = fs.open('/b', 'w'); file.write('at exit')")
    assert fs.cat("/b") == b"at exit"


@pytest.mark.parametrize("compression", [None, "gzip"])
@pytest.mark.parametrize("size", [5, 17 * MIB])
def test_a_file_in_a_reference_cycle_is_stored_whole(fs, compression, size):
    cycle = [fs.open("/a", "w", compression=compression)]
    cycle.append(cycle)
    gc.collect()  # reorders the objects, and so their finalizers
    cycle[0].write("x" * size)
    del cycle
    gc.collect()
    assert fs.read_text("/a", compression=compression) == "x" * size


@pytest.mark.parametrize("recursive", [False, True])
def test_a_missing_name_does_not_stop_the_removal_of_a_list(fs, monkeypatch, recursive):
    monkeypatch.setattr("ragfs_fsspec._batches.MAX_FILES", 1)
    monkeypatch.setattr("ragfs_fsspec._bulk.BATCH_SIZE", 1)
    fs.pipe({"/b/file": b"", "/c/file": b""})
    with pytest.raises(FileNotFoundError, match="/a"):
        fs.rm(["/a", "/b", "/c"] if recursive else ["/a", "/b/file", "/c/file"], recursive=recursive)
    assert fs.find("/") == []


def test_transaction(fs):
    with pytest.raises(RuntimeError), fs.transaction:
        fs.pipe("/a", b"1")
        raise RuntimeError
    with fs.transaction:
        fs.write_text("/b", "2")
        fs.pipe({"/c": b"3", "/d": b"4"})
        assert fs.find("/") == []
    assert fs.cat("/*") == {"/b": b"2", "/c": b"3", "/d": b"4"}


@pytest.mark.parametrize("mode", ["w", "a"])
def test_a_transaction_completes_a_compressed_file_that_is_still_open(fs, mode):
    with fs.transaction:
        file = fs.open("/a.gz", mode, compression="gzip")
        file.write("text")
    file.close()
    assert gzip.decompress(fs.cat("/a.gz")) == b"text"


def test_a_commit_that_fails_ends_the_transaction(fs):
    for in_block in (True, False):
        with pytest.raises(FileExistsError), fs.transaction if in_block else contextlib.nullcontext():
            if not in_block:
                fs.start_transaction()
            fs.pipe("/taken", b"", mode="create")
            fs.pipe("/taken", b"", mode="create")
            fs.pipe("/later", b"")
            if not in_block:
                fs.end_transaction()
        fs.pipe("/b", str(in_block).encode())
        assert fs.cat("/*") == {"/b": str(in_block).encode(), "/taken": b""}
        fs.rm("/taken")


def test_a_second_transaction_does_not_drop_the_files_of_the_first(fs):
    with fs.transaction:
        fs.pipe("/a", b"1")
        with pytest.raises(RuntimeError, match="already in a transaction"), fs.transaction:
            pass
    assert fs.cat("/a") == b"1"


@pytest.mark.parametrize("exists", [True, False])
def test_of_two_appends_to_an_archive_the_second_is_refused(fs, exists):
    def append(name: str):
        file = fs.open("/a.zip", "ab")
        with zipfile.ZipFile(file, "a") as archive:
            archive.writestr(name, "")
        return file

    if exists:
        append("old").close()
    first, second = append("first"), append("second")
    first.close()
    with pytest.raises(OSError, match="another program has changed the file"):
        second.close()
    append("again").close()
    assert zipfile.ZipFile(fs.open("/a.zip")).namelist() == ["old"] * exists + ["first", "again"]


def test_compression_and_archives(fs):
    with fs.open("/a.gz", "w", compression="infer") as file:
        file.write("text")
    assert gzip.decompress(fs.cat("/a.gz")) == b"text"
    assert fs.read_text("/a.gz", compression="infer") == "text"
    with fs.open("/a.zip", "wb") as file, zipfile.ZipFile(file, "w") as archive:
        archive.writestr("inner", "text")
    with fs.open("/a.zip") as file:
        assert zipfile.ZipFile(file).read("inner") == b"text"


@pytest.mark.parametrize("compression", ["gzip", "bz2", "xz"])
def test_compressed_text_has_one_byte_order_mark_and_is_whole_after_each_flush(fs, compression):
    options = {"compression": compression, "encoding": "utf-16"}
    fs.write_text("/a", "hé", **options)
    expected = "hé"
    with fs.open("/a", "a", **options) as first, fs.open("/a", "a", **options) as second:
        for file, text in ((first, "1"), (second, "2"), (first, "3")):
            file.write(text)
            file.flush()
            expected += text
            assert fs.read_text("/a", **options) == expected
        second.write("4")
    assert fs.read_text("/a", **options) == "hé1234"


@pytest.mark.parametrize("compression", ["gzip", "bz2", "xz"])
def test_a_compressed_tar_file(fs, compression):
    with fs.open("/a", "wb", compression=compression) as file, tarfile.open(fileobj=file, mode="w") as archive:
        archive.addfile(tarfile.TarInfo("inner"))
    assert tarfile.open(fileobj=fs.open("/a")).getnames() == ["inner"]


def test_an_append_that_cannot_work_keeps_the_archive(fs):
    fs.write_text("/a", "old", compression="zip")
    before = fs.cat("/a")
    with pytest.raises(io.UnsupportedOperation):
        fs.open("/a", "ab", compression="zip")
    file = fs.open("/a", "ab")
    with pytest.raises(OSError), zipfile.ZipFile(file, "a") as archive:
        archive.writestr("new", "text")
    with pytest.raises(OSError, match="not stored"):
        file.close()
    assert fs.cat("/a") == before


@pytest.mark.parametrize("size", [0, 2, 9, 17 * MIB])
def test_truncate(fs, size):
    with fs.open("/a", "wb") as file:
        file.write(b"12345")
        assert file.truncate(size) == size and file.tell() == 5
    assert fs.cat("/a") == b"12345"[:size].ljust(size, b"\0")


@pytest.mark.parametrize("size", [3, MIB])
def test_a_position_before_the_start_is_refused(fs, size):
    fs.pipe("/a", bytes(size))
    with fs.open("/a") as reader, fs.open("/b", "wb") as writer:
        writer.write(bytes(size))
        for file in (reader, writer):
            file.seek(1)
            for position in ((-1, os.SEEK_SET), (-2, os.SEEK_CUR), (-size - 1, os.SEEK_END)):
                with pytest.raises(OSError) as raised:
                    file.seek(*position)
                assert (raised.value.errno, file.tell()) == (errno.EINVAL, 1)


@pytest.mark.parametrize("size", [0, 10, 3 * MIB])
def test_ranges(fs, size):
    data = random.Random(size).randbytes(size)
    fs.pipe("/a", data)
    bounds = [None, 0, 3, -3, size // 2, size, size + 5, -size - 5]
    for start in bounds:
        for end in bounds:
            assert fs.cat_file("/a", start, end) == data[start:end], (start, end)
    assert fs.cat_ranges(["/a"] * 2, [1, 2], 5) == [data[1:5], data[2:5]]
    with fs.open("/a") as file:
        assert file.size == size and file.read(7) == data[:7] and file.read() == data[7:]
        for position in (size // 2, 0, size + 1, max(0, 256 * 1024 - 2)):
            assert file.seek(position) == position and file.read(MIB) == data[position : position + MIB]
        file.seek(size // 3)
        assert pickle.loads(pickle.dumps(file)).read(5) == data[size // 3 :][:5]


def test_a_reader_never_mixes_two_versions(fs):
    fs.pipe("/a", b"1" * 3 * MIB)
    with fs.open("/a") as file:
        assert file.read(1) == b"1"
        fs.pipe("/a", b"2" * 3 * MIB)
        try:
            assert file.read() == b"1" * (3 * MIB - 1)  # if the cache still has that version
        except OSError as error:
            assert "changed while it was read" in str(error)


MEASURE_MEMORY = """
import re
def peak_mib():
    return int(re.search(r"VmHWM:\\s+(\\d+)", open("/proc/self/status").read())[1]) >> 10
fs.pipe("/small", b"x")
before = peak_mib()
{}
print(peak_mib() - before)
"""
WRITE_LARGE = """
with fs.open("/large", "wb") as file:
    for number in range(200):
        file.write(bytes([number]) * (1 << 20))
"""
READ_PART = """
with fs.open("/large") as file:
    file.seek(150 << 20)
    assert file.read(2) == bytes([150, 150])
assert fs.cat_file("/large", -1) == bytes([199]) and fs.cat_file("/large", 7 << 20, (7 << 20) + 1) == bytes([7])
"""


def test_a_large_file_is_never_all_in_memory(fs, root):
    assert int(in_process(root, MEASURE_MEMORY.format(WRITE_LARGE))) < 150
    assert int(in_process(root, MEASURE_MEMORY.format(READ_PART))) < 50
    fs.rm("/large")


def test_put_and_get_of_a_large_file(fs, tmp_path):
    data = random.Random(1).randbytes(20 * MIB + 1)
    (tmp_path / "in").write_bytes(data)
    fs.put(tmp_path / "in", "/d/large")
    with pytest.raises(FileExistsError):
        fs.put_file(tmp_path / "in", "/d/large", mode="create")
    fs.get("/d/large", tmp_path / "out")
    assert (tmp_path / "out").read_bytes() == data
    with pytest.raises(FileNotFoundError):
        fs.get("/missing", tmp_path / "out")
    assert (tmp_path / "out").stat().st_size == len(data)


@pytest.mark.parametrize("name", ["a[1].txt", "a?.txt", "*", "记忆 é%20#.md"])
def test_a_name_that_exists_is_no_pattern(fs, tmp_path, name):
    fs.pipe({f"/d[x]/{name}": b"mine", "/d[x]/a1.txt": b"other", "/dx/a1.txt": b"other"})
    assert fs.cat(f"/d[x]/{name}") == b"mine" and f"/d[x]/{name}" in fs.ls("/d[x]", detail=False)
    fs.copy(f"/d[x]/{name}", "/copy")
    fs.get(f"/d[x]/{name}", str(tmp_path / name))
    fs.put(str(tmp_path / name), "/put")
    fs.copy("/d[x]", "/tree", recursive=True)
    fs.mv(f"/tree/{name}", "/moved")
    assert set(fs.cat(["/copy", "/put", "/moved"]).values()) == {b"mine"}
    fs.rm(f"/d[x]/{name}")
    assert fs.find("/d[x]") == ["/d[x]/a1.txt"]
    fs.rm("/d[x]", recursive=True)
    assert fs.find("/") == ["/copy", "/dx/a1.txt", "/moved", "/put", "/tree/a1.txt"]


@pytest.mark.parametrize("name", ["run[1]", "run?", "run*"])
def test_a_directory_that_exists_is_no_pattern(fs, name):
    files = {"/run1/a": b"other", "/run1/b": b"other", f"/{name}/a": b"mine"}
    fs.pipe(files)
    for call in (fs.cat, fs.rm, lambda path: fs.copy(path, "/copy"), lambda path: fs.mv(path, "/moved")):
        with pytest.raises(FileNotFoundError):
            call(f"/{name}/b")
    assert fs.cat(f"/{name}/*") == {f"/{name}/a": b"mine"} and fs.get_mapper(name).get("b") is None
    fs.rm(f"/{name}/*")
    assert fs.find("/") == ["/run1/a", "/run1/b"]


@pytest.mark.parametrize("name", ["/run[1]", "/run?", "/run[1]/a"])
def test_only_a_star_makes_a_missing_name_remove_other_files(fs, name):
    fs.pipe("/run1/a", b"")
    for paths in (name, [name]):
        for call in (fs.rm, lambda paths, recursive: fs.mv(paths, "/moved", recursive)):
            with pytest.raises(FileNotFoundError):
                call(paths, recursive=True)
    assert fs.cat(name, recursive=True) == {"/run1/a": b""}


def test_cat_of_several_files(fs):
    fs.pipe({"/d/a": b"12", "/d/sub/b": b"34"})
    assert fs.cat("/d", recursive=True) == {"/d/a": b"12", "/d/sub/b": b"34"}
    assert fs.cat("/d/*") == fs.cat(["/d/a", "/no"], on_error="omit") == {"/d/a": b"12"}
    assert fs.cat(["/d/a", "/d/sub/b"], start=1) == {"/d/a": b"2", "/d/sub/b": b"4"}
    assert fs.cat([]) == {} and fs.cat("/d/a", recursive=True) == b"12"
    results = fs.cat(["/..", "/d/a", "/no"], on_error="return")
    assert [type(result) for result in results.values()] == [OSError, bytes, FileNotFoundError]
    with pytest.raises(FileNotFoundError):
        fs.cat(["/d/a", "/no"])
    mapper = fs.get_mapper("/d")
    assert mapper.getitems(["a", "sub/b"]) == {"a": b"12", "sub/b": b"34"} and "no" not in mapper


def test_removal_by_pattern_and_depth(fs):
    fs.pipe(dict.fromkeys(["/a/1.md", "/a/2.txt", "/a/sub/3.md", "/b/sub/4", "/c/5", "/kept"], b""))
    fs.rm("/a/**/*.md")
    assert fs.find("/a") == ["/a/2.txt"]
    fs.rm("/b", recursive=True, maxdepth=2)
    fs.rm(["/a", "/a/2.txt", "/c*"], recursive=True)
    assert fs.find("/", withdirs=True) == ["/", "/kept"]


def test_a_copied_directory_outlives_its_files(fs):
    fs.pipe({f"/d/{number}/sub/f": b"" for number in range(8)})
    fs.copy("/d", "/e", recursive=True)
    fs.rm(fs.find("/e"))
    assert fs.glob("/e/*/sub") == [f"/e/{number}/sub" for number in range(8)]


def test_moves(fs):
    fs.pipe({"/d/a": b"a", "/d/sub/b": b"b", "/e/a": b"other", "/into/old": b""})
    with pytest.raises(ValueError, match="overwrite"):
        fs.mv(["/d/a", "/e/a"], "/into/")
    fs.mv("/d/a", "/d/./a")
    fs.mv("/d/*", "/d/")
    fs.mv("/d", "/new/name")
    fs.mv("/new/name", "/into")
    assert fs.find("/into") == ["/into/name/a", "/into/name/sub/b", "/into/old"]
    fs.mv("/into/name/*", "/flat/", recursive=True)
    fs.mv("/flat/", "/e", recursive=True)
    assert fs.cat("/", recursive=True) == {"/e/a": b"a", "/e/sub/b": b"b", "/into/old": b""}
    assert not fs.exists("/flat")


def test_a_move_of_a_directory_happens_or_is_refused_first(fs):
    fs.pipe({"/v/a": b"1", "/v/s/b": b"2", "/d/old": b""})
    fs.mv("/v/", "/v2")
    assert fs.find("/") == ["/d/old", "/v2/a", "/v2/s/b"]
    fs.mv("/v2/", "/d")
    before = fs.find("/", withdirs=True)
    assert before == ["/", "/d", "/d/a", "/d/old", "/d/s", "/d/s/b"]
    for source, target in (("/d/", "/d/new"), ("/d", "/d/x/y"), ("/d/", "/d/s"), ("/d/*", "/d/s/"), ("/", "/new")):
        with pytest.raises(OSError, match="into itself"):
            fs.mv(source, target, recursive=True)
    with pytest.raises(IsADirectoryError):
        fs.mv("/d/s*", "/new/")
    assert fs.find("/", withdirs=True) == before


def test_changes_of_another_process_are_seen_at_once(fs, root):
    fs.pipe("/d/a", b"0")
    for number in range(1, 4):
        key = fs.ukey("/d/a")
        assert len(fs.ls("/d")) == len(fs.glob("/d/*")) == number and not fs.exists(f"/d/{number}")
        succeeds("--root", root, "write", f"/d/{number}", "")
        succeeds("--root", root, "write", "/d/a", str(number))
        assert fs.exists(f"/d/{number}") and fs.read_text("/d/a") == str(number) and fs.ukey("/d/a") != key
    assert len(fs.dircache) == 0


def test_a_forked_child_uses_the_tree_and_leaves_open_files_to_its_parent(fs, root):
    fs.pipe("/a", b"parent")
    code = """
import os, sys
assert fs.cat("/a") == b"parent"
log = fs.open("/log", "a")
log.write("once")
with fs.open("/block", "a") as block:
    block.write("once")
    if os.fork() == 0:
        fs.pipe("/a", fs.cat("/a") + b" and child")
        sys.exit()
assert os.wait()[1] == 0 and fs.cat("/a") == b"parent and child"
log.close()
assert fs.cat("/block") == b"once"
"""
    in_process(root, code)
    assert fs.cat(["/a", "/log"]) == {"/a": b"parent and child", "/log": b"once"}
