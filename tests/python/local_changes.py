"""Changes a cached local directory from outside, and expects the very next call to show the change."""

import os
import shutil
import tempfile
import time
from pathlib import Path

from harness import stand_in
from harness.support import wait_until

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


def reads_see_writes_through_later_links(base: Path) -> None:
    """The links are outside the tree and are removed again, so the tree gets no event at all."""
    (base / "root").mkdir()
    client = mount(base / "root")
    views = {
        "read": lambda d: len(client.read(f"{d}/f")),
        "inline": lambda d: len(client._try_read(f"{d}/f") or client.read(f"{d}/f")),
        "read_many": lambda d: len(client.read_many([f"{d}/f"])[0]),
        "stat": lambda d: client.stat(f"{d}/f")["size"],
        "ls": lambda d: client.ls(d)[0]["size"],
        "large_ls": lambda d: client.ls(d)[0]["size"],
        "grep": lambda d: len(client.grep(d, ".", True)["matches"][0]["content"]),
        "tree": lambda d: client.tree_directory(d)[0]["info"]["size"],
    }
    for name in (*views, "unchanged"):
        (base / "root" / name).mkdir()
        (base / "root" / name / "f").write_bytes(b"old")
    for number in range(300):
        (base / f"root/large_ls/g{number}").touch()
    for size in (3, 5):
        for name, view in views.items():
            assert view(f"/local/{name}") == view(f"/local/{name}") == size, name
            os.link(base / "root" / name / "f", base / "link")
            (base / "link").write_bytes(b"x" * (size + 2))
            (base / "link").unlink()
        expect_cached(client, "/local/unchanged/f", b"old")
        client.ls("/local/unchanged")
        time.sleep(1)
        # Old entries that equal the disk are still hits, and need no thread.
        assert client._try_read("/local/unchanged/f") == b"old" and client._try_ls("/local/unchanged")
    assert {name: view(f"/local/{name}") for name, view in views.items()} == dict.fromkeys(views, 7)


def searches_use_the_cache_and_see_changes(root: Path) -> None:
    (root / "d").mkdir()
    for number in range(400):  # enough for a grep on several threads
        (root / f"d/{number}.md").write_text("needle\n" if number == 399 else "hay\n")
    (root / "d/large.md").write_text("hay\n" * 20_000)
    client = mount(root)

    def found() -> tuple[list[str], int]:
        matches = client.grep("/local/d", "needle", True)["matches"]
        return sorted(match["file"] for match in matches), len(client.glob_directory("/local/d", "*.md")["entries"])

    assert len(client.glob_directory("/local/d", "*.md")["entries"]) == 401
    assert client._try_ls("/local/d") is None, "the first glob has read the attributes of every file"
    assert found() == (["399.md"], 401)
    assert wait_until(lambda: found() and client._try_read("/local/d/7.md") == b"hay\n")  # a lease may have ended
    assert client._try_read("/local/d/large.md") is None
    assert wait_until(lambda: found() and client._try_ls("/local/d"))
    for number in range(10):
        (root / f"d/{number}.md").write_text("needle\n")
        (root / f"d/{100 + number}.md").unlink()
        assert found() == (sorted(f"{n}.md" for n in (*range(number + 1), 399)), 400 - number)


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
reads_see_writes_through_later_links(Path(tempfile.mkdtemp()))
searches_use_the_cache_and_see_changes(Path(tempfile.mkdtemp()))
for part in ("parent/root", "parent", "link"):
    calls_follow_a_replaced_root(Path(tempfile.mkdtemp()), part)
print("done")
