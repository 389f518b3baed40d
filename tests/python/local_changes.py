"""Changes a cached local directory from outside, and expects the very next call to show the change."""

import os
import shutil
import tempfile
from pathlib import Path

from harness import stand_in

stand_in.install()
import ragfs_python  # noqa: E402


def mount(directory: Path):
    client = ragfs_python.RAGFSBindingClient()
    client.mount("localfs", "/local", {"local_dir": str(directory)})
    return client


def expect_cached(client, path: str, content: bytes) -> None:
    assert client.read(path) == content
    hits = client.cache_stats()["hits"]
    assert client.read(path) == content and client.cache_stats()["hits"] == hits + 1


def reads_see_queued_events(root: Path) -> None:
    client = mount(root)
    views = [
        lambda: len(client.read("/local/d/f")),
        lambda: client.stat("/local/d/f")["size"],
        lambda: client.ls("/local/d")[0]["size"],
        lambda: len(client.read_many(["/local/d/f"])[0]),
        lambda: len(client._try_read("/local/d/f") or client.read("/local/d/f")),
    ]
    for size in range(1, 301):
        if size % 3 == 1:
            client.write("/local/d/f", b"")
        if size % 7 == 0:
            shutil.rmtree(root / "d")
            (root / "d").mkdir()
        (root / "d/f").write_bytes(b"x" * size)
        for first in range(len(views)):
            assert views[(size + first) % len(views)]() == size
        (root / "d/f").write_bytes(b"y" * size)
        expect_cached(client, "/local/d/f", b"y" * size)


def calls_follow_a_replaced_root(base: Path, replaced: str) -> None:
    def make(name: str, content: bytes) -> None:
        (base / name / "root").mkdir(parents=True)
        (base / name / "root/f").write_bytes(content)

    make("parent", b"first")
    (base / "link").symlink_to("parent")
    root = base / "link/root"
    client = mount(root)
    expect_cached(client, "/local/f", b"first")
    descriptors = len(os.listdir("/proc/self/fd"))
    for name in map(str, range(12)):
        make(name, name.encode())
        if replaced == "link":
            (base / "next").symlink_to(name)
        (base / replaced).rename(base / f"old{name}")
        if int(name) % 3 == 2:
            try:
                client.write("/local/lost", b"")
                raise AssertionError("a write without a root directory succeeded")
            except stand_in.pyagfs().AGFSClientError as error:
                assert "was removed or moved" in str(error), error
        (base / ("next" if replaced == "link" else replaced.replace("parent", name))).rename(base / replaced)
        if int(name) % 2:
            expect_cached(client, "/local/f", name.encode())
        client.write("/local/d/g", b"written")
        assert (root / "d/g").read_bytes() == b"written"
        expect_cached(client, "/local/f", name.encode())
    assert len(os.listdir("/proc/self/fd")) < descriptors + 12


reads_see_queued_events(Path(tempfile.mkdtemp()))
for part in ("parent/root", "parent", "link"):
    calls_follow_a_replaced_root(Path(tempfile.mkdtemp()), part)
print("done")
