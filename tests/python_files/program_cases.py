"""The options of the file system, its use from several threads and processes, and the libraries on top of it."""

import errno
import json
import multiprocessing
import os
import pickle
import resource
import sqlite3
import threading
import zipfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import fsspec
import pandas
import pytest
import ragfs_python
from case_fixtures import fs, in_process, root  # noqa: F401 (fixtures)
from upath import UPath

from harness.command import succeeds, try_ragfs
from harness.config import agfs_config, local_mount, write_config
from harness.roots import read_tree
from harness.support import ROOT


def ragfs_fs(**options):
    return fsspec.filesystem("ragfs", **options)


def test_pandas(root):
    frame = pandas.DataFrame({"name": ["a", "记忆"], "size": [1, 2]})
    for url in ("ragfs:///data.csv", "ragfs:///new/data.csv.gz"):
        frame.to_csv(url, index=False, storage_options={"root": root})
        assert pandas.read_csv(url, storage_options={"root": root}).equals(frame)
    assert Path(root, "data.csv").read_text() == "name,size\na,1\n记忆,2\n"


@pytest.mark.filterwarnings("ignore:zip and tar do not support mode")
def test_pandas_extends_an_archive(root):
    for name in ("a.csv", "b.csv"):
        compression = {"method": "zip", "archive_name": name}
        frame = pandas.DataFrame({name: [1]})
        frame.to_csv("ragfs:///a.zip", mode="a", index=False, compression=compression, storage_options={"root": root})
    with zipfile.ZipFile(Path(root, "a.zip")) as archive:
        assert [archive.read(name) for name in archive.namelist()] == [b"a.csv\n1\n", b"b.csv\n1\n"]


def test_the_example_of_the_manual(capsys):
    section = (ROOT / "docs/reference/python.md").read_text().partition("\n## fsspec\n")[2]
    exec(section.partition("```python\n")[2].partition("```")[0], {})
    assert capsys.readouterr().out.split() == ["['/tables/a.csv']", "name", "size", "0", "a.md", "3"]


def test_universal_pathlib(root):
    notes = UPath("ragfs:///notes", root=root)
    (notes / "2027").mkdir(parents=True)
    (notes / "2027/a.md").write_text("text")
    moved = (notes / "2027/a.md").rename(notes / "b.md")
    assert (str(moved), moved.name, moved.parent, moved.read_text()) == ("ragfs:///notes/b.md", "b.md", notes, "text")
    assert sorted(path.name for path in notes.iterdir()) == ["2027", "b.md"] and list(notes.rglob("*.md")) == [moved]
    assert moved.stat().st_size == 4 and moved.stat().st_mtime == pytest.approx(
        Path(root, "notes/b.md").stat().st_mtime
    )
    moved.touch()
    assert moved.read_bytes() == b"text"
    moved = moved.rename("g").replace(Path("notes/h"))
    assert moved == notes / "h" and moved.read_text() == Path(root, "notes/h").read_text() == "text"
    with pytest.raises(IsADirectoryError):
        moved.replace(notes / "2027")
    moved.unlink()
    assert not moved.exists() and notes.is_dir()


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"root": "missing"}, "root /.*/missing: No such file"),
        ({"root": ""}, "root is empty"),
        ({"root": "ftp://user:secret@host"}, r"^root ftp://\.\.\.: unknown scheme"),
        ({"root": ".", "config": "ragfs.yaml"}, "use root or config, not both"),
        ({"root": ".", "cache_dir": "inner"}, "cache_dir .* is inside the tree"),
        ({"root": ".", "cache_size": "large"}, "cache_size must be a size"),
        ({"root": ".", "cache_size": 5}, "cache_size 5 B is not allowed"),
        ({"root": ".", "durability": "some"}, "durability must be"),
        ({"root": ".", "exclusive": True}, "exclusive: no mount is in S3"),
        ({"root": ".", "content_revalidate_ms": 5}, "content_revalidate_ms: no mount is in S3"),
        ({"root": ".", "content_revalidate_ms": -1}, "content_revalidate_ms must be"),
        ({"root": ".", "timeout": -1}, "timeout must be"),
        ({"root": ".", "listings_expiry_time": -1}, "listings_expiry_time must be"),
        ({"root": ".", "listings_expiry_time": "soon"}, "listings_expiry_time must be"),
        ({"config": "missing.yaml"}, "missing.yaml"),
        ({}, "no configuration found; use root"),
    ],
)
def test_wrong_options(tmp_path, monkeypatch, options, message):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ValueError, match=message):
        ragfs_fs(**options)
    assert not list(tmp_path.iterdir())


def test_unknown_option(root):
    with pytest.raises(TypeError, match="cache_directory"):
        ragfs_fs(root=root, cache_directory="/tmp")


@pytest.mark.parametrize("relative", [".", "sqlite:notes.db"])
def test_a_relative_root_keeps_its_meaning_in_the_instance_cache_and_in_a_pickle(tmp_path, monkeypatch, relative):
    pickles = {}
    for name in ("a", "b"):
        (tmp_path / name).mkdir()
        monkeypatch.chdir(tmp_path / name)
        assert ragfs_fs(root=relative) is ragfs_fs(root=relative)
        ragfs_fs(root=relative).write_text("/name", name)
        pickles[name] = pickle.dumps(ragfs_fs(root=relative))
    ragfs_fs(root=relative).clear_instance_cache()
    for name, data in pickles.items():
        assert pickle.loads(data).read_text("/name") == name


def test_the_default_configuration_and_moves_between_mounts(tmp_path, monkeypatch):
    for name in "ab":
        (tmp_path / name).mkdir()
    mounts = [local_mount(tmp_path / name, f"/{name}") for name in "ab"]
    write_config(tmp_path / "ragfs.yaml", agfs_config(mounts=mounts))
    monkeypatch.chdir(tmp_path)
    fs = ragfs_fs()
    fs.pipe({"/a/d/f": b"1", "/a/d/sub/g": b"2", "/a/h": b"3"})
    fs.mkdir("/a/d/empty")
    fs.mv("/a/d", "/b/e")
    fs.mv("/a/h", "/b")
    assert fs.ls("/", detail=False) == ["/a", "/b"] and not fs.exists("/c/d") and read_tree(tmp_path / "a") == {}
    assert read_tree(tmp_path / "b") == {
        "e": None,
        "e/empty": None,
        "e/f": b"1",
        "e/sub": None,
        "e/sub/g": b"2",
        "h": b"3",
    }


def test_cache_dir_is_private(root, tmp_path):
    fs = ragfs_fs(root=root, cache_dir=tmp_path / "cache", cache_size="64MiB")
    fs.pipe("/a", b"x")
    assert fs.cat("/a") == b"x" and (tmp_path / "cache").stat().st_mode & 0o777 == 0o700
    assert list((tmp_path / "cache").iterdir())


def test_symlinks_and_names_that_are_not_unicode(fs, root):
    Path(root, os.fsdecode(b"\xff")).write_text("text")
    Path(root, "link").symlink_to(os.fsdecode(b"\xff"))
    Path(root, "cycle").symlink_to(".")
    assert {info["name"]: info["type"] for info in fs.ls("/")} == {
        "/cycle": "other",
        "/link": "file",
        "/\udcff": "file",
    }
    assert fs.cat("/", recursive=True) == {"/link": b"text", "/\udcff": b"text"} and len(list(fs.walk("/"))) == 1
    fs.rm("/cycle", recursive=True)
    assert fs.find("/") == ["/link", "/\udcff"]


def test_a_removal_with_a_depth_takes_a_symlink_but_not_its_target(fs, root):
    fs.pipe("/d/a", b"")
    for path in ("/link", "/l*"):
        Path(root, "link").symlink_to("d")
        fs.rm(path, recursive=True, maxdepth=2)
        assert read_tree(Path(root)) == {"d": None, "d/a": b""} and not Path(root, "link").is_symlink()


def test_metadata_shows_what_an_sql_client_has_changed(tmp_path):
    fs = ragfs_fs(root=f"sqlite:{tmp_path}/tree.db")
    fs.pipe({"/d/a": b"1", "/d/b": b"2"})
    assert len(fs.ls("/d")) == 2 and fs.du("/d") == 2
    with closing(sqlite3.connect(tmp_path / "tree.db")) as database, database:
        database.execute("UPDATE files SET data = x'313233', size = 3 WHERE path = '/d/a'")
    assert fs.size("/d/a") == 3
    with closing(sqlite3.connect(tmp_path / "tree.db")) as database, database:
        database.execute("DELETE FROM files WHERE path = '/d/b'")
    assert fs.du("/d", total=False) == {"/d/a": 3}


def append_line(fs, number: int) -> None:
    with fs.open("/log", "a") as file:
        print(number, file=file)


@pytest.mark.filterwarnings("ignore:.*multi-threaded.*:DeprecationWarning")
@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_worker_processes(fs, method):
    fs.pipe("/log", b"")
    with multiprocessing.get_context(method).Pool(2) as pool:
        pool.starmap(append_line, [(fs, number) for number in range(20)])
    assert sorted(map(int, fs.cat("/log").split())) == list(range(20))


def test_a_handler_at_exit_can_write_several_files(fs, root):
    in_process(root, "import atexit; atexit.register(fs.pipe, {'/a': b'1', '/b': b'2'})")
    assert fs.cat("/*") == {"/a": b"1", "/b": b"2"}


OUTLIVE_MAIN = """
import threading
started = threading.Event()
class Late(fsspec.Callback):
    def relative_update(self, inc=1):
        started.set()
        threading.main_thread().join()
def work():
    fs.get("/d", {target!r}, recursive=True, callback=Late())
    fs.rm("/d/*")
threading.Thread(target=work).start()
started.wait()
"""


def test_the_main_thread_may_end_during_a_call(fs, root, tmp_path):
    Path(root, "d").mkdir()
    for number in range(5):
        Path(root, f"d/{number}").touch()
    small_batches = "import ragfs_fsspec; ragfs_fsspec._bulk.BATCH_SIZE = 2"
    in_process(root, small_batches + OUTLIVE_MAIN.format(target=str(tmp_path / "out")))
    assert len(os.listdir(tmp_path / "out")) == 5 and os.listdir(Path(root, "d")) == []


def test_calls_work_when_no_thread_can_start(fs, monkeypatch):
    def refuse(_thread):
        raise RuntimeError("can't create new thread at interpreter shutdown")

    monkeypatch.setattr(threading.Thread, "start", refuse)
    fs.pipe({"/a": b"1", "/b": b"2"})
    assert fs.cat("/*") == {"/a": b"1", "/b": b"2"}


def test_threads_share_one_tree(fs, root):
    with ThreadPoolExecutor(4) as pool:
        trees = set(pool.map(lambda _: ragfs_fs(root=root)._tree, range(8)))
    assert trees == {fs._tree} and ragfs_fs(root=root, skip_instance_cache=True)._tree not in trees


def test_a_full_temporary_directory_keeps_the_old_content(fs):
    fs.pipe("/a", b"old")
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    file = fs.open("/a", "wb")
    file.write(bytes(17 << 20))
    resource.setrlimit(resource.RLIMIT_FSIZE, (18 << 20, limits[1]))
    try:
        with pytest.raises(OSError):
            file.write(bytes(2 << 20))
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    with pytest.raises(OSError, match="not stored"):
        file.close()
    assert fs.cat("/a") == b"old"


def openviking_client(storage: Path, **sections):
    storage.mkdir(parents=True, exist_ok=True)
    client = ragfs_python.RAGFSBindingClient(config={"service_name": "test", **sections})
    client.mount("localfs", "/local", {"local_dir": str(storage)})
    return client


def write_ov_conf(folder: Path, **sections) -> Path:
    (folder / "ov.conf").write_text(json.dumps({"storage": {"workspace": str(folder / "data")}, **sections}))
    return folder / "ov.conf"


@pytest.mark.parametrize("option", ["root", "config"])
def test_openvikings_locks_hold_as_they_do_for_the_command(tmp_path, option):
    client = openviking_client(tmp_path / "data/viking", pathlock={"provider": "filesystem"})
    client.mkdir("/local/acme")
    value, path = (
        (tmp_path / "data/viking", "/acme/a") if option == "root" else (write_ov_conf(tmp_path), "/local/acme/a")
    )
    fs = ragfs_fs(**{option: value}, timeout=0.2)
    lease = client.pathlock_acquire_tree(None, "/local/acme")
    assert try_ragfs(f"--{option}", value, "--timeout", "0.2", "write", path, "x").returncode == 7
    with pytest.raises(OSError) as raised:
        fs.pipe(path, b"x")
    assert raised.value.errno in (errno.EBUSY, errno.ETIMEDOUT) and client.ls("/local/acme") == []
    client.pathlock_release(None, lease)
    ragfs_fs(**{option: value}).pipe(path, b"x")
    assert client.read("/local/acme/a") == b"x"


def test_changes_that_openvikings_index_would_miss_need_a_confirmation(tmp_path):
    config, top = write_ov_conf(tmp_path), "/local/acme/resources"
    (tmp_path / "data/viking").mkdir(parents=True)
    fs = ragfs_fs(config=config)
    fs.pipe({f"{top}/x/a.md": b"restricted", "/local/acme/_system/setting.json": b'{"acl": {"enabled": true}}'})
    for change in (fs.mv, fs.copy):
        for source in (f"{top}/x", f"{top}/x/*"):
            with pytest.raises(PermissionError, match="confirm with accept_lost_acls=True"):
                change(source, f"{top}/y/", recursive=True)
    with pytest.raises(PermissionError, match="`ov rm`, or confirm with accept_stale_index=True"):
        fs.rm(f"{top}/x", recursive=True)
    fs.pipe(temp := "/local/acme/temp/t", b"not indexed")
    for recursive in (True, False):
        with pytest.raises(PermissionError, match="nothing was changed"):
            fs.rm([temp, f"{top}/x/a.md"], recursive=recursive)
    with pytest.raises(PermissionError, match="nothing was changed"):
        fs.copy([temp, f"{top}/x/a.md"], [f"{temp}2", f"{top}/b.md"])
    stored = tmp_path / "data/viking/acme"
    for transfer in (
        lambda: fs.put(str(stored / "resources/x"), "/local/acme/temp/x", recursive=True),
        lambda: fs.put_file(stored / "resources/x/a.md", f"{temp}2"),
        lambda: fs.get(f"{top}/x", str(stored / "temp/x"), recursive=True),
        lambda: fs.get_file(f"{top}/x/a.md", stored / "temp/a.md"),
    ):
        with pytest.raises(PermissionError, match="confirm with accept_lost_acls=True"):
            transfer()
    fs.get(f"{top}/x/a.md", str(tmp_path / "outside"))
    assert fs.find("/local/acme/temp") == [temp]
    assert fs.find(top, withdirs=True) == [top, f"{top}/x", f"{top}/x/a.md"]
    ragfs_fs(config=config, accept_lost_acls=True).mv(f"{top}/x", f"{top}/y")
    ragfs_fs(config=config, accept_stale_index=True).rm(f"{top}/y", recursive=True)
    assert fs.ls(top) == []


def test_replacing_an_indexed_file_needs_a_confirmation(tmp_path):
    config, top, temp = write_ov_conf(tmp_path), "/local/acme/user", "/local/acme/temp/t"
    (tmp_path / "data/viking").mkdir(parents=True)
    (tmp_path / "data/viking/backend_meta.json").touch()
    (local := tmp_path / "local").write_text("new")
    memory, new = f"{top}/a.md", f"{top}/new.md"
    ragfs_fs(config=config).pipe({memory: b"secret", temp: b"new", "/local/acme/resources/.abstract.md": b"sign"})

    def overwrite_in_place(fs):
        with fs.open(memory, "r+b") as file:
            file.write(b"n")

    changes = [
        lambda fs: fs.pipe(memory, b"new"),
        lambda fs: fs.pipe({new: b"new", memory: b"new"}),
        lambda fs: fs.write_text(memory, "new"),
        overwrite_in_place,
        lambda fs: fs.put_file(local, memory),
        lambda fs: fs.put([str(local)] * 2, [new, memory]),
        lambda fs: fs.copy([temp] * 2, [new, memory]),
        lambda fs: fs.get_file(temp, tmp_path / "data/viking/acme/user/a.md"),
        lambda fs: fs.mv(temp, memory),
        lambda fs: fs.touch(memory),
    ]
    fs = ragfs_fs(config=config)
    for change in changes:
        with pytest.raises(PermissionError, match="a.md: not replaced.*accept_stale_index=True"):
            change(fs)
    with pytest.raises(FileExistsError):
        fs.pipe(memory, b"new", mode="create")
    for mode in ("a", "a+"):
        with fs.open(memory, mode) as file:
            file.write("+")
    fs.touch(memory, truncate=False)
    assert fs.cat(f"{top}/*") == {memory: b"secret++"}
    with pytest.raises(PermissionError), fs.open(new, "w"):
        fs.pipe(new, b"created after the open")
    assert fs.cat(new) == b"created after the open"
    for change in changes:
        change(ragfs_fs(config=config, accept_stale_index=True))
    assert fs.cat(memory) == b""


def test_encrypted_storage_of_openviking(tmp_path):
    key = bytes(range(32))
    (tmp_path / "key").touch(0o600)
    (tmp_path / "key").write_text(key.hex())
    client = openviking_client(tmp_path / "data/viking", encryption={"root_key": key, "provider_type": 1})
    config = write_ov_conf(tmp_path, encryption={"enabled": True, "local": {"key_file": str(tmp_path / "key")}})
    fs, large = ragfs_fs(config=config), b"secret" * 100_000
    fs.pipe("/local/acme/large", large)
    for mode in "wa":
        with fs.open("/local/acme/a.md", mode) as file:
            file.write("secret")
    assert client.read("/local/acme/a.md") == b"secretsecret"
    assert succeeds("--config", config, "cat", "/local/acme/a.md") == "secretsecret"
    with fs.open("/local/acme/large") as file:
        assert file.seek(-6, os.SEEK_END) == len(large) - 6 and file.read() == b"secret"
    assert fs.cat_file("/local/acme/large", -3) == b"ret" and fs.cat_file("/local/acme/large", 1, 3) == b"ec"
    assert [info["size"] for info in fs.ls("/local/acme")] == [12, len(large)]
    assert not any(b"secret" in (data or b"") for data in read_tree(tmp_path / "data").values())


def test_the_backup_has_the_last_write_of_a_program(root, tmp_path):
    (tmp_path / "backup").mkdir()
    mount = local_mount(root, "/", backups=[{"name": "copy", "type": "localfs", "local_dir": str(tmp_path / "backup")}])
    config = write_config(tmp_path / "ragfs.yaml", agfs_config(mounts=[mount]))
    in_process(root, f"fsspec.filesystem('ragfs', config={str(config)!r}).pipe('/a', b'last')")
    assert (tmp_path / "backup/a").read_bytes() == b"last"
