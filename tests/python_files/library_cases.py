"""Data tools get right results. A library that is too large to install is represented by the calls that it makes."""

import contextlib
import gzip
import pickle
import random
from pathlib import Path

import fsspec
import pandas
import pytest
import zarr
from case_fixtures import fs, root  # noqa: F401 (fixtures)

MIB = 1 << 20


def open_array(root: str, path: str):
    return zarr.open_array(f"ragfs://{path}", mode="w", shape=4, chunks=2, dtype="i4", storage_options={"root": root})


def test_zarr_cannot_replace_an_array_at_the_root_and_says_so(fs, root):
    open_array(root, "/")[:] = 7
    before = fs.cat("/", recursive=True)
    with pytest.raises(OSError, match="subdirectory"):
        open_array(root, "/")
    assert fs.cat("/", recursive=True) == before


@pytest.mark.parametrize("name", ["run[1]", "run?"])
def test_zarr_leaves_an_array_whose_name_matches_its_own(root, name):
    neighbour = open_array(root, "/run1")
    neighbour[:] = 7
    array = open_array(root, f"/{name}")
    array[:] = 0
    assert list(neighbour[:]) == [7] * 4 and list(array[:]) == [0] * 4


@pytest.mark.parametrize(("mode", "compression"), [("wb", None), ("w", None), ("ab", "gzip")])
def test_no_file_object_has_a_name_that_pymupdf_would_open_on_the_local_disk(fs, mode, compression):
    fs.pipe("/a.pdf", b"")
    with (
        fs.open("/a.pdf", mode, compression=compression) as writer,
        fs.open("/a.pdf", mode.replace(mode[0], "r")) as reader,
    ):
        assert not hasattr(writer, "name") and not hasattr(reader, "name")


class Interrupting:
    def __str__(self) -> str:
        raise KeyboardInterrupt


@pytest.mark.parametrize(("name", "mode"), [("a.csv", "w"), ("a.csv", "a"), ("a.csv.gz", "w"), ("a.zip", "w")])
def test_ctrl_c_in_pandas_keeps_the_old_file(fs, root, name, mode):
    fs.pipe(name, b"old")
    frame = pandas.DataFrame({"a": [*range(5000), Interrupting()]})
    with pytest.raises(KeyboardInterrupt):
        frame.to_csv(f"ragfs:///{name}", mode=mode, chunksize=100, storage_options={"root": root})
    assert fs.cat(name) == b"old"


@pytest.mark.parametrize(("mode", "compression"), [("wb", None), ("w", None), ("a", None), ("w", "gzip")])
def test_an_exception_in_the_block_of_fsspec_open_keeps_the_old_file(fs, root, mode, compression):
    fs.pipe({"/a": b"old", "/b": b"old"})
    half = b"half" if "b" in mode else "half"
    with pytest.raises(RuntimeError), fsspec.open("ragfs:///a", mode, compression, root=root) as file:
        file.write(half)
        raise RuntimeError
    with (
        pytest.raises(RuntimeError),
        fsspec.open_files(["ragfs:///a", "ragfs:///b"], mode, compression, root=root) as files,
    ):
        for file in files:
            file.write(half)
        raise RuntimeError
    assert fs.cat(["/a", "/b"]) == {"/a": b"old", "/b": b"old"}


def test_a_handler_of_an_exception_can_save_files_with_fsspec_and_pandas(fs, root):
    opened = fsspec.open("ragfs:///closed", "w", root=root)
    opened.open().write("a\n1\n")
    with contextlib.suppress(KeyboardInterrupt), fsspec.open("ragfs:///lost", "w", root=root):
        try:
            raise KeyboardInterrupt
        finally:
            opened.close()
            pandas.DataFrame({"a": [1]}).to_csv("ragfs:///frame", index=False, storage_options={"root": root})
            with fsspec.open("ragfs:///block", "w", root=root) as file:
                file.write("a\n1\n")
    assert fs.cat("/*") == dict.fromkeys(["/block", "/closed", "/frame"], b"a\n1\n")


@pytest.mark.filterwarnings("ignore:unclosed file.*/blocks/:ResourceWarning")  # fsspec leaves its own file open
@pytest.mark.parametrize("size", [0, 10, MIB])
def test_blockcache(fs, root, tmp_path, size):
    data = random.Random(size).randbytes(size)
    options = {"ragfs": {"root": root}, "blockcache": {"cache_storage": str(tmp_path / "blocks")}}
    with fsspec.open("blockcache::ragfs:///a", "wb", **options) as file:
        file.write(data)
    with fsspec.open("blockcache::ragfs:///a", **options) as file:
        file.seek(size // 2)
        assert file.read(3) == data[size // 2 :][:3]
    with fsspec.open("blockcache::ragfs:///a", **options) as file:
        assert file.read() == data
    assert file.closed
    Path(root, "a").unlink()
    if size:
        with fsspec.open("blockcache::ragfs:///a", **options) as file:
            assert file.read() == data


@pytest.mark.parametrize("layer", ["filecache", "simplecache"])
def test_caches_of_whole_files(fs, root, tmp_path, layer):
    options = {"ragfs": {"root": root}, layer: {"cache_storage": str(tmp_path / "files")}}
    with fsspec.open(f"{layer}::ragfs:///a.gz", "wb", "gzip", **options) as file:
        pickle.dump("value", file)
    with fsspec.open(f"{layer}::ragfs:///a.gz", "rb", "gzip", **options) as file:
        assert pickle.load(file) == pickle.loads(gzip.decompress(fs.cat("/a.gz"))) == "value"


@pytest.mark.parametrize("base", ["t", "./t", "/t"])
def test_listed_names_start_with_the_directory_that_pyarrow_has_passed(fs, base):
    fs.pipe("/t/year=2027/0.parquet", b"")
    found = fs.find(base, maxdepth=None, withdirs=True, detail=True)
    expected = [base, f"{base}/year=2027", f"{base}/year=2027/0.parquet"]
    assert list(found) == [info["name"] for info in found.values()] == expected
    assert fs.ls(base, detail=False) == expected[1:2]


def test_zarr_with_a_path_without_a_first_slash(fs):
    from fsspec.implementations.asyn_wrapper import AsyncFileSystemWrapper

    wrapper = AsyncFileSystemWrapper(fs, asynchronous=True)
    group = zarr.open_group(zarr.storage.FsspecStore(wrapper, path="t"), mode="w")
    group.create_array("a", shape=2, dtype="i4")[:] = 1
    assert list(group.keys()) == ["a"] and group["a"].nchunks_initialized == 1
