"""Regression tests for bugs that upstream shows with its cache on, run against our module.

Each function covers one bug and starts with the bug's ID. Arguments: a directory, the ID. Prints "done".
"""

import os
import re
import resource
import signal
import sys
from pathlib import Path

import races
from harness import stand_in

stand_in.install()
import ragfs_python  # noqa: E402

MIB = 1 << 20


class Fixture:
    def __init__(self, root: Path, *mounts: str):
        self.client = ragfs_python.RAGFSBindingClient(config={"service_name": "findings"})
        self.dirs = {}
        for name in mounts:
            self.dirs[name] = root / name
            self.dirs[name].mkdir()
            self.mount(name, self.dirs[name])

    def mount(self, name: str, directory: Path) -> None:
        self.client.mount("localfs", f"/{name}", {"local_dir": str(directory)})

    def read_twice(self, path: str) -> bytes:
        """Reads `path` twice, so that the second read is a hit, and returns the content. Both reads must agree."""
        first = self.client.read(path)
        assert self.client.read(path) == first
        return first

    def names(self, path: str) -> list[str]:
        return [entry["name"] for entry in self.client.ls(path) if entry["name"] != "backend_meta.json"]


def g_two_mounts(root: Path) -> None:
    """Two mounts of one client do not see each other's files."""
    s = Fixture(root, "one", "two")
    s.client.write("/one/f", b"first")
    s.client.write("/two/f", b"second")
    assert (s.read_twice("/one/f"), s.read_twice("/two/f")) == (b"first", b"second")
    s.client.write("/two/only", b"")
    assert s.names("/one") == ["f"] and s.names("/two") == ["f", "only"]
    s.client.write("/two/f", b"third")
    assert s.read_twice("/one/f") == b"first"


def h_remount(root: Path) -> None:
    """After a remount of another directory or memfs at the same path, the old contents are not served."""
    s = Fixture(root, "local")
    s.client.write("/local/f", b"old")
    assert s.read_twice("/local/f") == b"old" and s.names("/local") == ["f"]
    (root / "other").mkdir()
    (root / "other" / "f").write_bytes(b"new")
    s.client.unmount("/local")
    s.mount("local", root / "other")
    assert s.read_twice("/local/f") == b"new" and s.client.stat("/local/f")["size"] == 3
    s.client.mount("memfs", "/mem", {})
    s.client.write("/mem/f", b"old")
    assert s.read_twice("/mem/f") == b"old"
    s.client.unmount("/mem")
    s.client.mount("memfs", "/mem", {})
    try:
        raise AssertionError(s.client.read("/mem/f"))
    except stand_in.pyagfs().AGFSNotFoundError:
        pass


def i_aliases(root: Path) -> None:
    """Different spellings of a path share one cache entry."""
    s = Fixture(root, "local")
    s.client.write("/local/d/f", b"v1")
    spellings = ["/local/d//f", "/local/./d/f", "/local/d/./f", "/local/d/f/", " /local/d/f "]
    for spelling in spellings:
        assert s.read_twice(spelling) == b"v1", spelling
    s.client.write("/local/d/f", b"v2")
    for spelling in spellings:
        assert s.read_twice(spelling) == b"v2", spelling
        s.client.write(spelling, spelling.encode())
        assert s.read_twice("/local/d/f") == spelling.encode()
        s.client.write("/local/d/f", b"v2")


def c_sizes(root: Path) -> None:
    """Files that are empty, small, at the size limit and above it."""
    s = Fixture(root, "local")
    for size in (0, 1, MIB, MIB + 1, 2 * MIB):
        s.client.write("/local/f", b"x" * size)
        assert s.read_twice("/local/f") == b"x" * size
        assert s.client.stat("/local/f")["size"] == size


def d_rename_and_recreate(root: Path) -> None:
    """A renamed, recreated or removed directory shows its current contents."""
    s = Fixture(root, "local")
    s.client.write("/local/d/f", b"old")
    assert s.read_twice("/local/d/f") == b"old" and s.names("/local") == ["d"]
    s.client.mv("/local/d", "/local/e")
    s.client.write("/local/d/f", b"new")
    assert (s.read_twice("/local/d/f"), s.read_twice("/local/e/f")) == (b"new", b"old")
    s.client.rm("/local/d", True)
    assert s.names("/local") == ["e"]
    s.client.mkdir("/local/d")
    assert s.names("/local/d") == []


def j_external_change(root: Path) -> None:
    """An external change is visible with bypass_cache, and to all reads after cache_invalidate()."""
    s = Fixture(root, "local")
    s.client.write("/local/f", b"old")
    assert s.read_twice("/local/f") == b"old"
    (root / "local" / "f").write_bytes(b"changed")
    assert s.client.read("/local/f", ctx={"bypass_cache": "true"}) == b"changed"
    s.client.cache_invalidate("/local/f")
    assert s.read_twice("/local/f") == b"changed" and s.client.stat("/local/f")["size"] == 7
    (root / "local" / "f").write_bytes(b"changed again")
    s.client.cache_invalidate()  # "/" is not a mount
    assert s.read_twice("/local/f") == b"changed again"


def l_overwrite_fails_half_way(root: Path) -> None:
    """A write that fails partway leaves the old contents."""
    s = Fixture(root, "local")
    s.client.write("/local/f", b"old")
    assert s.read_twice("/local/f") == b"old"
    signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
    resource.setrlimit(resource.RLIMIT_FSIZE, (4096, resource.RLIM_INFINITY))
    try:
        s.client.write("/local/f", b"n" * 10_000)
        raise AssertionError("a file above the size limit was written")
    except stand_in.pyagfs().AGFSClientError:
        pass
    assert s.read_twice("/local/f") == b"old" and s.client.stat("/local/f")["size"] == 3
    assert (root / "local" / "f").read_bytes() == b"old"


def m_torn_reads(root: Path) -> None:
    """With bypass_cache, a reader sees only complete versions, in order, while a writer overwrites the file."""
    races.write_and_read([Fixture(root, "local").client], ctx={"bypass_cache": "true"})


def s0_without_a_cache(root: Path) -> None:
    """A client without a cache sees only complete versions, in order."""
    s = Fixture(root, "local")
    assert not s.client.cache_stats()["configured"]
    races.write_and_read([s.client])


def s3_one_client(root: Path) -> None:
    """A client with a cache sees only complete versions, in order."""
    s = Fixture(root, "local")
    races.write_and_read([s.client])
    assert s.client.cache_stats()["hits"] > 0


def s4_two_clients(root: Path) -> None:
    """Two clients that write and read concurrently see only complete versions, in order."""
    s = Fixture(root, "local")
    second = ragfs_python.RAGFSBindingClient(config={"service_name": "findings"})
    second.mount("localfs", "/local", {"local_dir": str(s.dirs["local"])})
    races.write_and_read([s.client, second])


def n_lock_files(root: Path) -> None:
    """Lock files prevent neither the removal of an empty directory nor the use of a moved one."""
    s = Fixture(root, "local")
    s.client.mkdir("/local/empty")
    s.client.rm("/local/empty")
    s.client.write("/local/d/f", b"1")
    s.client.mv("/local/d", "/local/e")
    s.client.write("/local/e/g", b"2")
    s.client.rm("/local/e", True)
    assert s.names("/local") == []


def u_user_file_named_like_a_lock(root: Path) -> None:
    """A user file with the name of a lock file is rejected, and the mount keeps working."""
    s = Fixture(root, "local")
    for name in (".path.ovlock", ".exact.ovlock.x.0123456789abcdef"):
        try:
            s.client.write(f"/local/{name}", b"x")
            raise AssertionError(f"{name} was written")
        except stand_in.pyagfs().AGFSInvalidOperationError:
            pass
    s.client.write("/local/f", b"x")
    assert s.names("/local") == ["f"]


CASES = {
    name.split("_")[0]: function
    for name, function in list(globals().items())
    if callable(function) and re.match(r"[a-z]\d?_", name)
}

if __name__ == "__main__":
    os.umask(0o022)
    CASES[sys.argv[2]](Path(sys.argv[1]))
    print("done")
