"""The same calls on the tree and on fsspec's local file system give the same results, and leave the same files."""

import contextlib
import errno
import io
import zipfile

import fsspec
import pytest
from case_fixtures import fs, root  # noqa: F401 (fixtures)
from fsspec.implementations.zip import ZipFileSystem

FILES = {"/d/a": b"one\ntwo\n", "/d/b": b"b", "/d/sub/c": b"c", "/d/sub/deep/e": b"e", "/f": b"f"}


@pytest.fixture
def compare(fs, tmp_path):
    """Runs `call(file system, top)` on both. `top` is the path of the tree in that file system."""

    def outcome(system, top: str, call):
        system.pipe({top + name: data for name, data in FILES.items()})
        system.mkdir(f"{top}/d/empty")
        try:
            result = call(system, top)
        except OSError as error:
            result = type(error)
        names = system.find(f"{top}/", withdirs=True)[1:]
        return result, {name.removeprefix(top): system.isfile(name) and system.cat(name) for name in names}

    def run(call) -> None:
        local = fsspec.filesystem("file", auto_mkdir=True)
        assert outcome(fs, "", call) == outcome(local, str(tmp_path / "local"), call)

    return run


@pytest.mark.parametrize(
    ("names", "depth"), [(["/d"], 1), (["/d"], 2), (["/d"], 3), (["/d/sub", "/f", "/d/empty"], 1), (["/no"], 1)]
)
def test_a_removal_with_a_depth(compare, names, depth):
    compare(lambda system, top: system.rm([top + name for name in names], recursive=True, maxdepth=depth))


@pytest.mark.parametrize(
    ("sources", "targets", "options"),
    [
        (["/no", "/f", "/d/sub"], "/new/", {"recursive": True}),
        (["/no", "/f/below", "/f"], ["/x", "/y", "/z"], {"recursive": True}),
        (["/no", "/none"], "/new/", {"recursive": True}),
        (["/f", "/no"], ["/x", "/y"], {"on_error": "ignore"}),
        (["/no"], ["/x"], {"recursive": True, "on_error": "raise"}),
        (["/no"], "/d/", {}),
    ],
)
def test_a_copy_with_a_missing_source(compare, sources, targets, options):
    def copy(system, top: str) -> None:
        target = top + targets if isinstance(targets, str) else [top + name for name in targets]
        system.copy([top + name for name in sources], target, **options)

    compare(copy)


def test_other_recursive_calls_with_a_missing_source(compare, tmp_path):
    def transfer(system, top: str):
        outside = tmp_path / ("theirs" if top else "ours")
        system.get([f"{top}/no", f"{top}/f"], f"{outside}/", recursive=True)
        system.put([f"{outside}/no", f"{outside}/f"], f"{top}/new/", recursive=True)
        return list(system.cat([f"{top}/no", f"{top}/d/sub/deep"], recursive=True, on_error="omit").values())

    compare(transfer)


def test_a_copy_that_must_raise_skips_no_source(fs):
    fs.pipe("/a", b"")
    with pytest.raises(FileNotFoundError):
        fs.copy(["/a", "/no"], "/new/", recursive=True, on_error="raise")
    assert fs.find("/") == ["/a"]


@pytest.mark.parametrize("mode", ["r+b", "rb+", "w+b", "a+b", "x+b", "w+", "a+"])
def test_the_modes_that_read_and_write(compare, mode):
    def edit(system, path: str) -> list:
        new = b"new" if "b" in mode else "new"
        with system.open(path, mode) as file:
            seen = [file.tell(), file.seek(0), file.readline(), file.seek(2), file.write(new), file.flush()]
            seen += [system.cat(path), file.write(new), file.seek(1), file.read(), file.truncate(7)]
        return seen

    def edit_both(system, top: str) -> list:
        results = []
        for name in ("/d/a", "/no", "/d"):
            try:
                results.append(edit(system, top + name))
            except OSError as error:
                results.append(type(error))
        return results

    compare(edit_both)


def test_an_edit_stores_nothing_unless_it_has_a_change_of_the_present_version(fs):
    fs.pipe("/a", b"old")
    with fs.open("/a", "r+b") as reader, fs.open("/a", "r+b") as loser:
        fs.pipe("/a", b"newer")
        assert reader.read() == b"old" and loser.write(b"x") == 1
        with pytest.raises(OSError, match="another program has changed the file"):
            loser.close()
    with pytest.raises(RuntimeError), fs.open("/a", "r+") as file:
        file.write("half")
        raise RuntimeError
    with pytest.raises(io.UnsupportedOperation):
        fs.open("/a", "r+b", compression="gzip")
    assert fs.cat("/a") == b"newer"


@pytest.mark.parametrize("name", ["/a.zip", "/a.whl"])
def test_a_zip_file_system_creates_and_extends_an_archive(fs, root, name):
    for member, source in (("first", name), ("second", name), ("third", None)):
        with contextlib.nullcontext(source) if source else fs.open(name, "r+b") as file:
            archive = ZipFileSystem(file, mode="a", target_protocol="ragfs", target_options={"root": root})
            archive.pipe(member, member.encode())
            archive.close()
            assert zipfile.ZipFile(fs.open(name)).read(member) == member.encode()
    assert zipfile.ZipFile(fs.open(name)).namelist() == ["first", "second", "third"]


@pytest.mark.parametrize("fails", [True, False])
def test_a_transaction_replaces_files_only_if_it_succeeds(fs, tmp_path, fails):
    names = ["/put", "/put_file", "/pipe", "/edit", "/touch"]
    fs.pipe(dict.fromkeys(names, b"old") | {"/d/a": b"new"})
    (tmp_path / "a").write_bytes(b"new")
    with contextlib.suppress(RuntimeError), fs.transaction:
        fs.put(str(tmp_path / "a"), "/put")
        fs.put_file(tmp_path / "a", "/put_file")
        fs.pipe("/pipe", b"new")
        with fs.open("/edit", "r+b") as file:
            file.write(b"new")
            file.flush()
        fs.touch("/touch")
        fs.rm("/d", recursive=True)
        if fails:
            raise RuntimeError
    assert fs.cat(names) == (dict.fromkeys(names, b"old") if fails else dict.fromkeys(names, b"new") | {"/touch": b""})


def test_copies_and_moves_to_new_names_do_not_wait_for_the_transaction(compare):
    def change(system, top: str) -> bytes:
        with system.transaction:
            system.copy(f"{top}/f", f"{top}/g")
            system.mv(f"{top}/g", f"{top}/h")
            return system.cat(f"{top}/h")

    compare(change)


@pytest.mark.parametrize("method", ["copy", "mv"])
def test_a_transaction_refuses_a_copy_or_move_onto_a_file(fs, method):
    files = {"/d/a": b"a", "/d/b": b"b", "/e/a": b"old", "/e/b": b"old"}
    fs.pipe(files)
    with fs.transaction:
        fs.pipe("/new", b"first")
        for source, target in (("/d/a", "/e/b"), ("/d/b", "/e"), ("/d/", "/e"), ("/d/*", "/e/"), ("/d/a", "/new")):
            with pytest.raises(OSError, match="after the transaction") as raised:
                getattr(fs, method)(source, target, recursive=True)
            assert raised.value.errno == errno.ENOTSUP
    assert fs.cat("/", recursive=True) == files | {"/new": b"first"}
