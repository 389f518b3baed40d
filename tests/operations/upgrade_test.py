"""Checks the rolling upgrade of docs/operations/upgrade.md with the real program of the previous release."""

import contextlib
import json
import os
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import quote, urlencode

import pytest

from harness.command import PROGRAM
from harness.config import HITS_OPTION, agfs_config, s3_mount, write_config
from harness.previous_release import build_previous_release
from harness.roots import make_tree
from harness.server import JSON_CONTENT, Server
from harness.support import wait_until

pytestmark = pytest.mark.full

NEW = PROGRAM
CHINESE = "/\u8d44\u6599/\u8bf4\u660e.md"
CHANGING = ["/docs/.abstract.md", "/docs/C++ 100%?.md", CHINESE, "/large"]
UNCHANGED = [f"/unchanged/{number}.bin" for number in range(60)]


@pytest.fixture(scope="module")
def old() -> Path:
    return build_previous_release()


class TreeServer(Server):
    """Its mutations update `tree`: the content of each file, or None for a directory."""

    tree: dict

    def call(self, method: str, route: str, body: bytes | None = None, **query) -> bytes:
        return self.succeed(method, f"/api/v1/{route}?{urlencode(query, quote_via=quote)}", body, JSON_CONTENT)

    def sample(self, name: str) -> float:
        return float(re.search(rf"^ragfs_{name}\b.* (\S+)$", self.call("GET", "metrics").decode(), re.MULTILINE)[1])

    def mode(self) -> str:
        return self.cache_stats()["coordination"]["/"]["mode"]

    def read(self, path: str) -> bytes:
        return self.call("GET", "files", path=path)

    def write(self, path: str, content: bytes | None) -> None:
        if content is None:
            self.call("POST", "directories", path=path)
        else:
            self.call("PUT", "files", content, path=path)
        self.tree[path] = content

    def create_tree(self) -> None:
        for path in ("/docs", "/unchanged", "/empty", "/empty/nested", os.path.dirname(CHINESE)):
            self.write(path, None)
        sizes = {"/zero": 0, "/log": 10, "/moving": 10, **dict.fromkeys(CHANGING, 500), "/large": 6 << 20}
        for path, size in {**sizes, **dict.fromkeys(UNCHANGED, 40_000)}.items():
            self.write(path, os.urandom(size))

    def change_tree(self) -> None:
        """Overwrites files without changing their sizes, appends to one file and moves another."""
        for path in CHANGING:
            self.write(path, os.urandom(len(self.tree[path])))
        self.call("PUT", "files", b"line", path="/log", append="true")
        self.tree["/log"] += b"line"
        [path] = [path for path in self.tree if path.startswith("/moving")]
        self.call("POST", "rename", json.dumps({"newPath": path + "x"}).encode(), path=path)
        self.tree[path + "x"] = self.tree.pop(path)

    def sizes_below(self, directory: str) -> dict:
        sizes = {}
        for entry in json.loads(self.call("GET", "directories", path=directory))["files"]:
            path = os.path.join(directory, entry["name"])
            sizes |= {path: None, **self.sizes_below(path)} if entry["isDir"] else {path: entry["size"]}
        return sizes

    def check_files(self, paths) -> None:
        assert [path for path in paths if self.read(path) != self.tree[path]] == []

    def check_tree(self) -> None:
        files = {path: len(content) for path, content in self.tree.items() if content is not None}
        self.check_files(files)
        [moved] = [path for path in files if path.startswith("/moving")]
        assert self.request("GET", f"/api/v1/files?path={moved[:-1]}")[0] == 404
        listed = self.sizes_below("/")
        listed.pop("/backend_meta.json", None)
        assert listed == dict.fromkeys(self.tree) | files


@pytest.fixture
def serve():
    """Runs a program during a `with` block. All servers of a test expect the same tree."""
    tree = {}

    @contextlib.contextmanager
    def serving(program: Path, config: Path, *options: str):
        with TreeServer.of("-c", config, *options, program=program) as server:
            server.tree = tree
            yield server
            assert server.process.returncode is not None or server.stop() == 0

    return serving


@pytest.fixture
def store(minio, s3_root):
    return minio


@pytest.mark.parametrize("storage", ["local", "s3", "s3-redis", "sqlite", "postgresql", "mariadb"])
def test_a_rolling_upgrade_loses_no_write_and_ends_with_hits(old, serve, storage, tmp_path, request):
    if storage == "local":
        mount = {"type": "localfs", "local_dir": make_tree(tmp_path / "files", {})}
    elif storage.startswith("s3"):
        mount = s3_mount(request.getfixturevalue("store"), "/", prefix="team", part_bytes="5MiB")
    else:
        sql = {"db_path": "files.db"} if storage == "sqlite" else request.getfixturevalue(storage)
        mount = {"type": "sqlfs", "sql": sql | {"max_file_bytes": "8MiB"}}
    mode, cache = "host", {"operation_timeout_ms": 5000}
    if storage == "s3-redis":
        mode = "redis"
        cache |= {"provider": "redis", "redis": {"endpoints": [request.getfixturevalue("redis").url]}}
    config = write_config(tmp_path / "ragfs.yaml", agfs_config(mounts=[{"path": "/", **mount}], cache=cache))

    def append_lines(server: TreeServer, name: str) -> list[bytes]:
        lines = [f"{name} {number}\n".encode() for number in range(30)]
        for line in lines:
            server.call("PUT", "files", line, path="/lines", append="true")
        return lines

    with serve(old, config) as first:
        first.create_tree()
        first.write("/lines", b"")
        with serve(NEW, config, *(() if storage == "local" else HITS_OPTION)) as second, ThreadPoolExecutor(2) as pool:
            for writer, reader in [(first, second), (second, first)] * 2:
                reader.check_tree()
                writer.change_tree()
                reader.check_tree()
            old_lines, new_lines = pool.map(append_lines, (first, second), ("old", "new"))
            second.tree["/lines"] = first.read("/lines")
            assert sorted(second.tree["/lines"].splitlines(keepends=True)) == sorted(old_lines + new_lines)
            assert first.stop() == 0

            def has_hits() -> bool:
                hits = second.sample("cache_file_hit_total")
                second.check_tree()
                return second.mode() == mode and second.sample("cache_file_hit_total") - hits >= len(UNCHANGED)

            assert wait_until(has_hits, 120)
