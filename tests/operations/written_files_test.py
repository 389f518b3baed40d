"""After a clean restart, the disk tier serves the files that an earlier process wrote. cold_reads_test.py covers S3."""

import os
import tempfile
import time
from pathlib import Path

import pytest

from harness.command import ragfs
from harness.roots import database_url, make_tree
from harness.server import Server

FILES = {f"d/{i}.md": f"written {i}".encode() for i in range(5)}


def reused_and_read(options: list, files: dict) -> tuple[int, int]:
    """Reads `files` in a new server. Returns the number of reused entries, and the bytes read from the backend."""
    with Server.of(*options) as server:
        for name, content in files.items():
            assert server.fetch(f"/api/v1/files?path=/{name}") == content.decode()
        counters = server.cache_stats()["counters"]
        return counters["revalidated"], counters["bytes_from_backend"]


@pytest.mark.parametrize(
    "database",
    [
        "sqlite",
        pytest.param("postgresql", marks=pytest.mark.integration),
        pytest.param("mariadb", marks=pytest.mark.integration),
    ],
)
def test_files_in_a_database_are_hits(database, request):
    work = Path(tempfile.mkdtemp())  # a database server owns tmp_path
    root = f"sqlite:{work}/tree.db"
    if database != "sqlite":
        root = database_url(database, request.getfixturevalue(database))
    options = ["--root", root, "--cache-dir", work / "cache"]
    ragfs(*options, "import", make_tree(work / "source", FILES), "/")
    ragfs(*options, "write", "/single.md", "single")
    assert reused_and_read(options, {**FILES, "single.md": b"single"}) == (6, 0)


def test_local_files_are_read_once_more(tmp_path):
    """An edit within one tick of the file system's clock can keep a file's version, so only the content shows it."""
    root = make_tree(tmp_path / "root", {})
    options = ["--root", root, "--cache-dir", tmp_path / "cache"]
    ragfs(*options, "import", make_tree(tmp_path / "source", FILES), "/")
    time.sleep(max(0, max(os.stat(root / name).st_mtime for name in FILES) + 2.1 - time.time()))  # the rule's 2 s
    assert reused_and_read(options, FILES) == (0, sum(map(len, FILES.values())))
    assert reused_and_read(options, FILES) == (5, 0)
