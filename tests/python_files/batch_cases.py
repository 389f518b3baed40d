"""The requests of pipe(), put() and rm() for many files in S3, and the checks and locks that a batch must keep."""

import errno
import os
import re
import sqlite3
from contextlib import closing
from urllib.parse import quote

import fsspec
import pytest
import ragfs_python
from case_fixtures import in_process, root  # noqa: F401 (a fixture)

from harness.config import HITS, agfs_config, s3_mount, write_config
from harness.roots import read_tree
from harness.s3_deployed import send
from harness.s3_proxy import DENIED, Request, S3Proxy

FILES = {f"/d/{number:03}": b"%d" % number for number in range(100)}
FEW = dict(list(FILES.items())[:10])
MIB = 1 << 20


class Store:
    """The tree behind a proxy, and the same keys as another program sees them."""

    def __init__(self, root: str):
        self.root, self.prefix, self.endpoint = root, root.removeprefix("s3://tree/"), os.environ["AWS_ENDPOINT_URL"]
        self.sent: list[Request] = []
        self.handler = lambda request, forward: forward(request)
        self.proxy = S3Proxy(self.endpoint, self._respond)

    def _respond(self, request, forward):
        if ".ragfs-s3-epoch" not in request.path:
            self.sent.append(request)
        return self.handler(request, forward)

    def open(self, **options):
        """Returns a tree that has already tested the store's features."""
        source = {} if "config" in options else {"root": self.root}
        fs = fsspec.filesystem("ragfs", skip_instance_cache=True, **source, **options)
        fs.pipe("/connect", b"x")
        return fs

    def requests_of(self, call, *arguments, **options) -> list[str]:
        self.sent.clear()
        call(*arguments, **options)
        return [request.method for request in self.sent]

    def put(self, path: str, data: bytes) -> None:
        assert send(self.endpoint, Request("PUT", quote(f"/tree/{self.prefix}{path}"), {}, {}, data))[0] == 200

    def get(self, path: str) -> bytes | None:
        status, _, data = send(self.endpoint, Request("GET", quote(f"/tree/{self.prefix}{path}"), {}, {}))
        return data if status == 200 else None

    def config(self, folder, sections=None, **settings):
        mount = s3_mount(self.proxy, "/", prefix=self.prefix) | settings
        return write_config(folder / "ragfs.yaml", agfs_config(mounts=[mount], **(sections or {})))


@pytest.fixture
def store(root, monkeypatch):
    opened = Store(root)
    with opened.proxy:
        monkeypatch.setenv("AWS_ENDPOINT_URL", opened.proxy.url)
        yield opened
        fsspec.get_filesystem_class("ragfs").clear_instance_cache()


@pytest.mark.parametrize("recursive", [False, True])
def test_a_batch_needs_few_requests_and_keeps_the_caches_right(store, recursive):
    fs, other = store.open(**HITS), store.open(cache_size="64MiB", **HITS)
    assert not other.exists("/d")
    assert len(store.requests_of(fs.pipe, FILES)) <= 110
    assert len(store.requests_of(fs.cat, list(FILES))) <= 10  # the batch has filled the cache
    for tree in (fs, other):
        assert tree.cat(list(FILES)) == FILES and tree.ls("/d", detail=False) == list(FILES) and tree.ls("/")
    sent = store.requests_of(fs.rm, list(FILES), recursive=recursive)
    assert len(sent) <= 5 and sent.count("POST") == 1
    for tree in (fs, other):
        assert tree.cat(list(FILES), on_error="omit") == {} and tree.ls("/", detail=False) == ["/connect"]


def test_put_needs_few_requests(store, tmp_path):
    files = {f"a{number % 2}/b{number % 6}/{number}": b"%d" % number for number in range(60)} | {"big": bytes(2 * MIB)}
    for name, data in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(data)
    fs, progress = store.open(), fsspec.Callback()
    assert len(store.requests_of(fs.put, tmp_path, "/d", recursive=True, callback=progress)) <= 1.5 * len(files)
    assert progress.value == progress.size == len(files) + 9
    (tmp_path / "empty").mkdir()
    fs.put(tmp_path, "/e", recursive=True)
    assert fs.cat("/d", recursive=True) == {f"/d/{name}": data for name, data in files.items()} and fs.isdir("/e/empty")


def test_a_write_sends_nothing_after_its_put(store):
    fs = store.open()
    for number in range(3):
        fs.pipe(f"/d/{number}", b"new")
        assert [request.method for request in store.sent if request.path.endswith(f"/d/{number}")][-1] == "PUT"
    assert fs.cat("/d/2") == b"new" and [info["size"] for info in fs.ls("/d")] == [3, 3, 3]


def test_a_path_below_missing_directories_costs_two_requests_and_finally_none(store):
    fs = store.open(**HITS)
    counts = [len(store.requests_of(fs.exists, "/a/b/c/d/file")) for _ in range(4)]
    assert max(counts) <= 2 and counts[-1] == 0 and not fs.exists("/a/b/c/d/file")
    assert not fs.exists("/e/f/g/h/file")
    fs.pipe("/e/f/g/h/file", b"")
    assert fs.exists("/e/f/g/h/file") and not fs.exists("/connect/below/a/file")


@pytest.mark.parametrize("first", [[], [9, 0, 10]], ids=["in_order", "as_threads_do"])
def test_a_reader_of_columns_does_not_wait_for_each_one(store, first):
    data = os.urandom(15 * MIB)
    store.put("/table", data)
    fs = store.open()

    def read_columns():
        with fs.open("/table") as file:
            for number in first + [number for number in range(21) if number not in first]:
                offset = MIB + number * 700_000
                file.seek(offset)
                assert file.read(70_000) == data[offset : offset + 70_000]

    assert len(store.requests_of(read_columns)) <= 8  # of 21 reads


def test_a_batch_lets_no_file_hide_a_directory(store):
    fs = store.open()
    assert not fs.exists("/d/005")
    store.put("/d/005/inner", b"theirs")
    with pytest.raises(IsADirectoryError, match="/d/005"):
        fs.pipe(FEW)
    assert [name for name, data in FEW.items() if store.get(name) != data] == ["/d/005"]
    with pytest.raises(NotADirectoryError):
        fs.pipe({f"/d/001/{number}": b"" for number in range(8)})
    with pytest.raises(NotADirectoryError):
        fs.pipe({"/e": b"file", "/e/below": b""})
    with pytest.raises(FileExistsError):
        fs.pipe(dict.fromkeys(FEW, b"new"), mode="create")
    assert fs.cat("/d/001") == b"1" and store.get("/d/001/0") is store.get("/e/below") is None


def test_a_batch_removes_what_single_calls_would(store):
    fs = store.open()
    names = ["/d/C++.md", "/d/empty", "/d/记忆", "/d/记忆2"]
    fs.pipe(dict.fromkeys([*names, "/d/full/kept", "/d/marked/kept"], b"") | FEW)
    fs.mkdir("/d/directory")

    def mark_directory(request, forward):
        """Some programs mark a directory with an empty object of its name. MinIO would not list the keys below it."""
        status, headers, body = forward(request)
        if request.query.get("prefix") == f"{store.prefix}/d/" and "delimiter" not in request.query:
            body = re.sub(rb"(<Contents><Key>[^<]*marked)/kept(.*?</Contents>)", rb"\1\2\g<0>", body)
        return status, headers, body

    store.handler = mark_directory
    fs.rm([*names, "/d/directory"])
    for name, number in (("/d/full", errno.ENOTEMPTY), ("/d/marked", errno.ENOTEMPTY), ("/d/no", errno.ENOENT)):
        fs.pipe(FEW)
        with pytest.raises(OSError) as raised:
            fs.rm([*FEW, name])
        assert (raised.value.errno, raised.value.filename) == (number, name)
        assert fs.ls("/d", detail=False) == ["/d/full", "/d/marked"]


def test_more_files_than_one_batch_holds(store):
    fs, files = store.open(**HITS), {f"/d/{number % 3}/{number}": b"x" for number in range(300)}
    fs.pipe(files | {"/d/kept": b""})
    assert len(fs.find("/d")) == 301
    assert store.requests_of(fs.rm, list(files)).count("POST") == 3
    assert fs.find("/d", withdirs=True) == ["/d", "/d/kept"]


def test_a_refused_file_fails_alone(store):
    def refuse(request, forward):
        if "delete" not in request.query:
            return DENIED if request.method == "PUT" and request.path.endswith("/004") else forward(request)
        keys = re.findall("<Key>(.*?)</Key>", request.body.decode())
        for key in keys[1:]:
            send(store.endpoint, Request("DELETE", f"/tree/{key}", {}, {}))
        error = f"<Error><Key>{keys[0]}</Key><Code>AccessDenied</Code><Message>no</Message></Error>"
        return 200, {}, f"<DeleteResult>{error}</DeleteResult>".encode()

    fs = store.open(**HITS)
    store.handler = refuse
    with pytest.raises(PermissionError, match="/d/004"):
        fs.pipe(FEW)
    assert len(written := fs.ls("/d", detail=False)) == 9 and not fs.exists("/d/004")
    with pytest.raises(PermissionError, match="/d/000"):
        fs.rm(written)
    assert fs.cat("/d/*") == {"/d/000": b"0"}


def test_batches_work_without_the_permission_to_list(store):
    fs = store.open()
    store.handler = lambda request, forward: DENIED if "list-type" in request.query else forward(request)
    fs.pipe(FEW)
    assert {name: store.get(name) for name in FEW} == FEW
    fs.rm(list(FEW))
    assert not any(map(store.get, FEW))


def test_a_batch_keeps_the_locks_and_the_index_of_openviking(store):
    client = ragfs_python.RAGFSBindingClient(config={"service_name": "test", "pathlock": {"provider": "filesystem"}})
    keys = {name: os.environ[f"AWS_{name.upper()}"] for name in ("access_key_id", "secret_access_key")}
    client.mount("s3fs", "/local", {"bucket": "tree", "endpoint": store.endpoint, "prefix": store.prefix, **keys})
    store.put("/backend_meta.json", b"")
    store.put("/acme/resources/.abstract.md", b"indexed")
    fs, files = store.open(), {f"/acme/temp/{number}": b"old" for number in range(3)}
    fs.pipe(files)
    lease = client.pathlock_acquire_exact(None, "/local/acme/temp/1")
    impatient = fsspec.filesystem("ragfs", root=store.root, timeout=1)
    for change in (lambda: impatient.pipe(dict.fromkeys(files, b"new")), lambda: impatient.rm(list(files))):
        with pytest.raises(OSError) as raised:
            change()
        assert raised.value.errno in (errno.EBUSY, errno.ETIMEDOUT) and store.get("/acme/temp/1") == b"old"
    client.pathlock_release(None, lease)
    client.close()
    fs.pipe(files)
    with pytest.raises(PermissionError, match="nothing was changed"):
        fs.rm([*files, "/acme/resources/.abstract.md"])
    assert fs.cat(list(files)) == files
    fs.rm(list(files))
    assert fs.find("/acme/temp") == []


def test_a_batch_is_encrypted_and_spares_the_guard_file(store, tmp_path):
    (tmp_path / "key").touch(0o600)
    (tmp_path / "key").write_text(bytes(range(32)).hex())
    fs = store.open(config=store.config(tmp_path, {"encryption": {"root_key_file": str(tmp_path / "key")}}))
    files = dict.fromkeys(FEW, b"secret")
    fs.pipe(files)
    assert fs.cat(list(files)) == files and not any(b"secret" in store.get(name) for name in files)
    assert store.requests_of(fs.rm, list(files)[:5]).count("POST") == 1
    with pytest.raises(OSError):
        fs.rm([*list(files)[5:], "/backend_meta.json"])
    assert fs.find("/") == ["/connect"] and store.get("/backend_meta.json")


def test_the_backup_follows_a_batch(store, tmp_path):
    (backup := tmp_path / "backup").mkdir()
    config = store.config(tmp_path, backups=[{"name": "copy", "type": "localfs", "local_dir": str(backup)}])
    for call, left in ((f"pipe({FEW!r})", FEW), (f"rm({list(FEW)[1:]!r})", {"/d/000": b"0"})):
        in_process(store.root, f"fsspec.filesystem('ragfs', config={str(config)!r}).{call}")
        assert {f"/d/{name}": data for name, data in read_tree(backup / "d").items()} == left


@pytest.mark.parametrize("names", [["/d/new"], ["/d/new", "/d/sub/new"]])
def test_a_write_creates_a_directory_whose_rows_another_program_has_deleted(tmp_path, names):
    fs = fsspec.filesystem("ragfs", root=f"sqlite:{tmp_path}/tree.db", skip_instance_cache=True)
    fs.pipe({"/d/old": b"", "/d/sub/old": b"", "/moved": b""})
    for change in (lambda: fs.pipe(dict.fromkeys(names, b"new")), lambda: fs.mv("/moved", "/d/moved")):
        assert fs.ls("/") and fs.ls("/d") and fs.isdir("/d")
        with closing(sqlite3.connect(tmp_path / "tree.db")) as database, database:
            assert database.execute("DELETE FROM files WHERE path LIKE '/d%'").rowcount
        change()
    assert fs.cat("/d/moved") == b""
