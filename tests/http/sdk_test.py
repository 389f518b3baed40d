"""Tests the server through every method of pyagfs, the public SDK of AGFS, including streams, handles and errors."""

import importlib
from pathlib import Path

import pytest

from harness.support import installed_tool

pytestmark = pytest.mark.integration


@pytest.fixture
def pyagfs(monkeypatch):
    """The SDK, imported from build/venv."""
    venv = installed_tool("venv/bin/python3").parents[1]
    monkeypatch.syspath_prepend(next(venv.glob("lib/python3*/site-packages")))
    return importlib.import_module("pyagfs")


@pytest.fixture
def sdk(pyagfs, server):
    return pyagfs.AGFSClient(server.url, timeout=20)


def test_every_method_is_covered(pyagfs):
    """Every public method of the SDK must be called somewhere in this file."""
    text = Path(__file__).read_text()
    methods = [name for name in dir(pyagfs.AGFSClient) + dir(pyagfs.FileHandle) if name[0].islower()]
    for name in methods:
        is_attribute = name in ("session", "api_base", "timeout", "closed", "path", "flags", "handle_id")
        assert f".{name}(" in text or is_attribute, f"no test calls {name}"


def test_files(sdk):
    assert sdk.create("/local/new.md")["message"] == "file created"
    assert sdk.write("/local/a.md", b"hello world") == "Written 11 bytes"
    assert sdk.read("/local/a.md") == b"hello world"
    assert sdk.cat("/local/a.md", 6, 3) == b"wor", "cat with offset and size"
    assert sdk.cat("/local/a.md", 0, 0) == b"", "size 0 reads no bytes"
    assert sdk.write("/local/s.md", iter([b"one ", b"two"])) == "Written 7 bytes"
    assert b"".join(sdk.cat("/local/s.md", stream=True).iter_content(3)) == b"one two", "streamed both ways"
    big = bytes(range(256)) * 4096 * 5
    assert sdk.write("/local/big.bin", big) == f"Written {len(big)} bytes"
    assert b"".join(sdk.read("/local/big.bin", stream=True).iter_content(65536)) == big, "5 MiB streamed"
    assert sdk.read("/local/big.bin") == big, "5 MiB in one response"
    info = sdk.stat("/local/a.md")
    assert (info["name"], info["size"], info["isDir"]) == ("a.md", 11, False)
    assert sdk.chmod("/local/a.md", 0o600)["message"] == "permissions changed"
    sdk.write("/memfs/m", b"")
    sdk.chmod("/memfs/m", 0o600)
    assert sdk.stat("/memfs/m")["mode"] == 0o600, "memfs stores modes"
    assert sdk.touch("/local/t.md")["message"] == "touched"
    assert sdk.mv("/local/t.md", "/local/u.md")["message"] == "renamed"
    assert sdk.rm("/local/u.md")["message"] == "deleted"
    assert sdk.ls("/local")[0]["name"] == "a.md"
    assert len(sdk.ls("/local")) == 4


def test_directories_and_root(sdk, pyagfs):
    assert [entry["name"] for entry in sdk.ls()] == ["local", "memfs"], "the virtual root"
    assert sdk.stat("/")["isDir"], "stat of the root"
    assert sdk.mkdir("/memfs/d")["message"] == "directory created"
    assert sdk.mkdir("/memfs/e", mode="700")["message"] == "directory created"
    assert sdk.ls("/memfs/d") == [], "an empty directory"
    sdk.write("/memfs/d/x", b"1")
    with pytest.raises(pyagfs.AGFSClientError, match="directory not empty"):
        sdk.rm("/memfs/d")
    assert sdk.rm("/memfs/d", recursive=True)["message"] == "deleted"
    assert [entry["name"] for entry in sdk.ls("/memfs")] == ["e"]


def test_health_mounts_and_plugins(sdk, pyagfs):
    assert sdk.health()["status"] == "healthy"
    assert [mount["path"] for mount in sdk.mounts()] == ["/local", "/memfs"]
    assert sdk.mount("memfs", "/more", {"max_entries": 100})["message"] == "plugin mounted"
    with pytest.raises(pyagfs.AGFSClientError, match="already exists"):
        sdk.mount("memfs", "/more", {})
    with pytest.raises(pyagfs.AGFSClientError, match="max_entrees"):
        sdk.mount("memfs", "/m2", {"max_entrees": 1})
    sdk.write("/more/f", b"x")
    assert [entry["name"] for entry in sdk.ls("/")] == ["local", "memfs", "more"]
    assert sdk.unmount("/more")["message"] == "plugin unmounted"
    with pytest.raises(pyagfs.AGFSClientError, match="not found"):
        sdk.read("/more/f")
    assert sdk.list_plugins() == [], "there are no external plugins"
    assert {"localfs", "memfs"} <= {plugin["name"] for plugin in sdk.get_plugins_info()}, "built-in backends"
    with pytest.raises(pyagfs.AGFSClientError, match="libraries"):
        sdk.load_plugin("/x.so")
    with pytest.raises(pyagfs.AGFSClientError, match="libraries"):
        sdk.unload_plugin("/x.so")


def test_searches(sdk, pyagfs):
    sdk.mkdir("/local/d")
    sdk.write("/local/d/a.md", b"first\nSecond line\nthird line\n")
    sdk.write("/local/b.md", b"a line\n")
    found = sdk.grep("/local", "LINE", recursive=True, case_insensitive=True)
    assert found["count"] == 3
    assert {(m["file"], m["line"]) for m in found["matches"]} == {
        ("/local/d/a.md", 2),
        ("/local/d/a.md", 3),
        ("/local/b.md", 1),
    }
    streamed = list(sdk.grep("/local", "line", recursive=True, stream=True))
    assert streamed[-1] == {"type": "summary", "count": 3}
    assert {m["content"] for m in streamed[:-1]} == {"Second line", "third line", "a line"}
    with pytest.raises(pyagfs.AGFSClientError, match="recursive"):
        sdk.grep("/local", "x")
    assert sdk.digest("/local/b.md", "md5")["digest"] == "bdd6a92cd10ae454d62ed203abe3fe92"
    assert sdk.digest("/local/b.md") == {
        "algorithm": "xxh3",
        "path": "/local/b.md",
        "digest": sdk.digest("/local/b.md", "xxh3")["digest"],
    }


def test_handles(sdk, pyagfs):
    sdk.write("/local/h", b"0123456789")
    with sdk.open_handle("/local/h", flags=2, lease=30) as file:
        assert file.read(4) == b"0123"
        assert file.tell() == 4
        assert file.read_at(2, 8) == b"89"
        assert file.write(b"XY") == 2
        assert file.write_at(b"Z", 9) == 1
        assert file.seek(-3, 2) == 7
        assert file.read() == b"78Z"
        assert file.stat()["size"] == 10
        file.sync()
        file.renew(120)
        assert file.info()["lease"] == 120
        assert [h["handle_id"] for h in sdk.list_handles()] == [file.handle_id]
        assert sdk.get_handle_info(file.handle_id)["path"] == "/local/h"
    assert sdk.list_handles() == [], "the with block closes the handle"
    assert sdk.read("/local/h") == b"0123XY678Z"
    handle = sdk.open_handle("/local/n", flags=1 | 16 | 32).handle_id
    assert sdk.handle_write(handle, b"abc") == 3
    assert sdk.handle_write(handle, b"d", offset=1) == 1
    with pytest.raises(pyagfs.AGFSClientError, match="not opened for reading"):
        sdk.handle_read(handle)
    assert sdk.handle_seek(handle, 0, 0) == 0
    sdk.handle_sync(handle)
    assert sdk.handle_stat(handle)["size"] == 3
    sdk.renew_handle(handle, 5)
    sdk.close_handle(handle)
    with pytest.raises(pyagfs.AGFSClientError, match="not found"):
        sdk.handle_stat(handle)
    with pytest.raises(pyagfs.AGFSClientError, match="already exists"):
        sdk.open_handle("/local/n", flags=1 | 16 | 32)
    appending = sdk.open_handle("/local/n", flags=1 | 8)
    appending.write(b"!")
    assert sdk.read("/local/n") == b"adc!"
    appending.close()
    sdk.open_handle("/local/n", flags=1 | 64).close()
    assert sdk.read("/local/n") == b"", "truncated at open"
    with pytest.raises(pyagfs.AGFSClientError, match="not found"):
        sdk.open_handle("/local/absent")


def test_errors(sdk, pyagfs, server):
    with pytest.raises(pyagfs.AGFSClientError, match="^not found"):
        sdk.read("/local/absent")
    sdk.create("/local/x")
    with pytest.raises(pyagfs.AGFSClientError, match="already exists"):
        sdk.create("/local/x")
    with pytest.raises(pyagfs.AGFSClientError, match="invalid path"):
        sdk.stat("/local/../../etc")
    with pytest.raises(pyagfs.AGFSClientError, match="is a directory"):
        sdk.read("/local")
    with pytest.raises(pyagfs.AGFSClientError, match="root"):
        sdk.rm("/", recursive=True)
    server.stop()
    with pytest.raises(pyagfs.AGFSClientError, match="refused"):
        pyagfs.AGFSClient(server.url).ls("/")
