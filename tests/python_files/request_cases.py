"""The S3 requests of the file system, and what a program sees when they fail."""

import io
import os
import threading
import zipfile
from urllib.parse import quote

import fsspec
import pyarrow.fs
import pytest
from case_fixtures import fs, root  # noqa: F401 (fixtures)

from harness.s3_deployed import put_objects, send
from harness.s3_faults import error_reply
from harness.s3_proxy import Request, S3Proxy

MIB = 1 << 20


@pytest.fixture
def behind(root, monkeypatch):
    """Opens the tree with an empty cache, behind a proxy."""

    def open_tree(proxy: S3Proxy, **options):
        monkeypatch.setenv("AWS_ENDPOINT_URL", proxy.url)
        return fsspec.filesystem("ragfs", root=root, skip_instance_cache=True, **options)

    return open_tree


def test_a_part_of_a_large_file_costs_only_that_part(fs, behind):
    fs.pipe("/large", bytes(40 * MIB) + b"needle" + bytes(8 * MIB))
    sizes = []

    def count(request, forward):
        reply = forward(request)
        sizes.append(len(reply[2]))
        return reply

    with S3Proxy(os.environ["AWS_ENDPOINT_URL"], count) as proxy, behind(proxy).open("/large") as file:
        file.seek(40 * MIB)
        assert file.read(6) == b"needle" and sum(sizes) < 4 * MIB


def test_cat_requests_its_files_together(fs, behind):
    files = {f"/batch/{number}": b"x" for number in range(4)}
    fs.pipe(files)
    requested, all_requested, waits = set(), threading.Event(), []

    def wait_for_all(request, forward):
        if request.method == "GET" and "/batch/" in request.path:
            requested.add(request.path)
            if len(requested) == len(files):
                all_requested.set()
            waits.append(all_requested.wait(60))
        return forward(request)

    with S3Proxy(os.environ["AWS_ENDPOINT_URL"], wait_for_all) as proxy:
        assert behind(proxy).cat(list(files)) == files and waits and all(waits)


def test_a_lock_file_that_cannot_be_removed_is_an_error(fs, root, behind):
    put_objects(os.environ["AWS_ENDPOINT_URL"], {root.split("/", 3)[3] + "/backend_meta.json": ""})

    def deny_release(request, forward):
        is_release = request.method == "DELETE" and ".ovlock" in request.path
        return error_reply(403, "AccessDenied") if is_release else forward(request)

    with S3Proxy(os.environ["AWS_ENDPOINT_URL"], deny_release) as proxy:
        denied = behind(proxy)
        for files in ({"/a": b"new"}, {"/b": b"new", "/c": b"new"}):
            with pytest.raises(PermissionError, match=r"lock file \S+ovlock.* allow s3:DeleteObject"):
                denied.pipe(files)
        assert denied.cat("/a") == b"new"


def test_a_failure_of_the_storage_is_never_taken_for_a_missing_file(fs, behind):
    fs.pipe("/d/a", b"old")
    with S3Proxy(os.environ["AWS_ENDPOINT_URL"]) as proxy:
        denied, hanging = behind(proxy), behind(proxy, timeout=0.2)
        file = denied.open("/d/other", "w")
        with proxy.failing("deny"):
            for call in (denied.exists, denied.isfile, denied.isdir, denied.cat, denied.find, denied.glob):
                with pytest.raises(PermissionError):
                    call("/d/a")
            with pytest.raises(PermissionError):
                denied.open("/d/a", "w")
            with pytest.raises(PermissionError), file:
                file.write("new")
        with proxy.failing("hang"), pytest.raises(TimeoutError):
            hanging.exists("/d/a")
        assert denied.cat("/d/a") == b"old"
        del denied, hanging, file


@pytest.mark.parametrize("options, methods", [({}, ["GET"]), ({"content_revalidate_ms": 60_000}, [])])
def test_an_open_file_is_checked_once_unless_the_keyword_saves_that(fs, behind, options, methods):
    with S3Proxy(os.environ["AWS_ENDPOINT_URL"]) as proxy:
        tree = behind(proxy, **options)
        tree.pipe("/checked", b"0123456789")
        assert tree.cat("/checked") == b"0123456789"
        proxy.requests.clear()
        with tree.open("/checked", block_size=4) as file:
            assert file.read(2) + file.read() == b"0123456789"
        assert [request.method for request in proxy.requests if request.path.endswith("/checked")] == methods


@pytest.fixture
def other(root):
    """Sends a request as a program that does not use RAGFS."""

    def change(method: str, path: str, content: bytes = b"") -> None:
        request = Request(method, root.removeprefix("s3:/") + quote(path), {}, {}, content)
        assert send(os.environ["AWS_ENDPOINT_URL"], request)[0] in (200, 204)

    return change


def size_in_pyarrow(fs, path: str) -> int:
    return pyarrow.fs.PyFileSystem(pyarrow.fs.FSSpecHandler(fs)).get_file_info(path).size


def size_in_dask(fs, path: str) -> int:
    """dask divides a file into blocks by its info(), and reads no further."""
    return len(fs.read_block(path, 0, fs.info(path)["size"]))


def test_metadata_is_as_current_as_a_read(fs, other):
    sizes = (
        fs.size,
        lambda path: fs.sizes([path, path])[1],
        lambda path: fs.find(path, detail=True)[path]["size"],
        lambda path: fs.find("/", detail=True)[path]["size"],
        lambda path: fs.glob("/d/*", detail=True)[path]["size"],
        lambda path: fs.du("/d"),
        lambda path: fs.open(path).size,
        lambda path: fs.open(path, "ab").tell(),
        lambda path: size_in_pyarrow(fs, path),
        lambda path: size_in_dask(fs, path),
    )
    fs.pipe("/d/a", b"")
    for size, size_of in enumerate(sizes, 1):
        assert len(fs.cat("/d/a")) == fs.ls("/d")[0]["size"] == size - 1 and fs.ls("/")
        other("PUT", "/d/a", bytes(size))
        assert size_of("/d/a") == size
    for shows in (fs.exists, fs.isfile, fs.find, fs.glob, lambda path: fs.isdir("/e"), lambda path: fs.glob("/*/b")):
        for method in ("PUT", "DELETE"):
            list(fs.walk("/"))
            other(method, "/e/b")
            assert bool(shows("/e/b")) == (method == "PUT")


def test_an_uploaded_directory_is_not_missing(fs, other):
    fs.pipe("/d/a", b"")
    assert fs.ls("/d", detail=False) == ["/d/a"]
    other("PUT", "/d/listed/b")
    assert fs.ls("/d/listed", detail=False) == ["/d/listed/b"]
    fs.ls("/d")
    other("PUT", "/d/made/b")
    with pytest.raises(FileExistsError):
        fs.makedirs("/d/made")


def test_the_sizes_of_a_tree_need_no_request_for_each_file(behind):
    with S3Proxy(os.environ["AWS_ENDPOINT_URL"]) as proxy:
        tree = behind(proxy)
        tree.pipe({f"/d/{number % 3}/{number}": b"x" for number in range(12)})
        for call in (tree.du, lambda path: len(tree.glob(f"{path}/*/*"))):
            proxy.requests.clear()
            assert call("/d") == 12
            # Two listings, and at most a HEAD and a listing for the attributes of /d itself.
            assert len([one for one in proxy.requests if "epoch" not in one.path]) <= 4


def test_a_read_that_fails_keeps_its_position(fs, behind):
    data = os.urandom(MIB)
    fs.pipe("/a", data)
    with S3Proxy(os.environ["AWS_ENDPOINT_URL"]) as proxy, behind(proxy, bypass_cache=True).open("/a") as file:
        file.seek(MIB // 2)
        for read in (lambda: file.read(5), lambda: file.readinto(bytearray(5)), file.readline):
            with proxy.failing("deny"), pytest.raises(PermissionError):
                read()
        assert file.read() == data[MIB // 2 :]


def test_a_change_does_not_trust_what_the_cache_knows_of_a_name(fs, other):
    fs.pipe({"/d/gone": b"", "/d/sub/a": b""})
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w") as writer:
        writer.writestr("theirs", "1")

    assert fs.ls("/d") and not fs.exists("/d/a.zip")
    other("PUT", "/d/a.zip", archive.getvalue())
    with fs.open("/d/a.zip", "ab") as file, zipfile.ZipFile(file, "a") as writer:
        writer.writestr("ours", "2")
    assert zipfile.ZipFile(io.BytesIO(fs.cat("/d/a.zip"))).namelist() == ["theirs", "ours"]

    assert fs.ls("/d") and fs.exists("/d/gone")
    other("DELETE", "/d/gone")
    fs.open("/d/gone", "xb").close()

    assert fs.ls("/d") and fs.isdir("/d/sub")
    for marker_or_file in ("/d/sub/a", "/d/sub/"):
        other("DELETE", marker_or_file)
    other("PUT", "/d/sub", b"now a file")
    with pytest.raises(NotADirectoryError):
        fs.rmdir("/d/sub")


@pytest.mark.parametrize("source", ["/d", "/d/", "/d/*"])
@pytest.mark.parametrize("method", ["copy", "get", "mv"])
def test_a_copy_has_the_files_that_a_cached_listing_lacks(fs, other, tmp_path, method, source):
    fs.pipe({"/d/a": b"a", "/e/kept": b""})
    assert fs.find("/d") == fs.ls("/d", detail=False) == ["/d/a"]
    for name in ("new", "sub/new"):
        other("PUT", f"/d/{name}", b"new")
    target_fs, target = (fsspec.filesystem("file"), str(tmp_path)) if method == "get" else (fs, "/e")
    getattr(fs, method)(source, target, recursive=True)
    top = f"{target}/d" if source == "/d" else target
    assert [target_fs.cat(f"{top}/{name}") for name in ("a", "new", "sub/new")] == [b"a", b"new", b"new"]


def test_the_name_of_a_new_file_is_no_pattern(fs, other):
    fs.pipe({"/d/n1": b"1", "/d/n2": b"2"})
    assert len(fs.ls("/d")) == 2
    other("PUT", "/d/n[1]", b"new")
    assert fs.cat("/d/n[1]") == b"new" and len(fs.ls("/d")) == 3
    other("PUT", "/d/n[2]", b"new")
    fs.rm("/d/n[2]")
    assert fs.ls("/d", detail=False) == ["/d/n1", "/d/n2", "/d/n[1]"]
