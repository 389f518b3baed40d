"""Checks docs/operations/upgrade.md with the real program of the previous release."""

import contextlib
import json
import os
import re
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import quote, urlencode

import pytest

from harness.command import PROGRAM, ragfs
from harness.config import agfs_config, s3_mount, write_config
from harness.previous_release import build_previous_release
from harness.roots import make_tree
from harness.s3_proxy import S3Proxy
from harness.server import JSON_CONTENT, Server
from harness.support import ROOT, run, wait_until
from harness.workers import OURS, run_python

pytestmark = pytest.mark.full

NEW = PROGRAM
INVALID_CONFIG = 3  # exit code
CHINESE = "/\u8d44\u6599/\u8bf4\u660e.md"
CHANGING = ["/docs/.abstract.md", "/docs/C++ 100%?.md", CHINESE, "/large"]
UNCHANGED = [f"/unchanged/{number}.bin" for number in range(60)]  # together larger than the memory tier
USE_MODULE = """
import json, sys, ragfs_python
start, mount = int(sys.argv[1]), json.loads(sys.argv[2])
client = ragfs_python.RAGFSBindingClient(config={"service_name": "test"})
client.mount("s3fs", "/local", mount)
for number in range(20):
    if start == 0:
        client.write(f"/local/{number}.bin", bytes([number]) * 5000)
    assert client.read(f"/local/{number}.bin") == bytes([number]) * 5000
assert start == 0 or client.read("/local/start") == bytes([start - 1])
client.write("/local/start", bytes([start]))
client.close()
"""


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

    def reads_from_cache(self) -> float:
        return self.sample("cache_file_hit_total") + self.sample("cache_revalidated_total")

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

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


@pytest.fixture
def serve():
    """Runs a program during a `with` block. All servers of a test expect the same tree."""
    tree = {}

    @contextlib.contextmanager
    def serving(program: Path, config: Path):
        with TreeServer.of("-c", config, program=program) as server:
            server.tree = tree
            yield server
            assert server.process.returncode is not None or server.stop() == 0

    return serving


@pytest.fixture
def proxy(minio, s3_root):
    with S3Proxy(minio) as recording:
        yield recording


def bucket(proxy, prefix: str) -> dict:
    return s3_mount(proxy, "/", prefix=prefix, part_bytes="5MiB")


def write_mount(file: Path, mount: dict, **sections) -> Path:
    return write_config(file, agfs_config(mounts=[{"path": "/", **mount}], **sections))


@pytest.mark.parametrize("stop", ["stopped", "killed"])
@pytest.mark.parametrize("storage", ["s3", "s3-slash-prefix", "s3-encrypted", "sqlite", "local-encrypted"])
def test_upgrade_and_rollback_keep_the_files_and_the_cache_disk(old, serve, storage, stop, tmp_path, request):
    sent, sections = [], {}
    if storage.startswith("s3"):
        proxy = request.getfixturevalue("proxy")
        sent = proxy.requests
        mount = bucket(proxy, {"s3": "", "s3-slash-prefix": "/team/", "s3-encrypted": "some/prefix"}[storage])
    elif storage == "sqlite":
        mount = {"type": "sqlfs", "sql": {"db_path": "files.db", "max_file_bytes": "8MiB"}}
    else:
        mount = {"type": "localfs", "local_dir": str(make_tree(tmp_path / "files", {}))}
    if storage.endswith("encrypted"):
        (tmp_path / "root.key").touch(0o600)
        (tmp_path / "root.key").write_text(os.urandom(32).hex())
        sections["encryption"] = {"root_key_file": "root.key"}
    embedded = {"dram_bytes": "1MiB", "disk": {"directories": [str(make_tree(tmp_path / "disk", {}))]}}
    cache = {"embedded": embedded, "operation_timeout_ms": 5000}
    config = write_mount(tmp_path / "ragfs.yaml", mount, cache=cache, **sections)
    uncached = write_mount(tmp_path / "uncached.yaml", mount, cache={"enabled": False}, **sections)
    reusable = len(UNCHANGED) if stop == "stopped" else len(UNCHANGED) // 2  # a kill loses the memory tier

    for start, program in enumerate([old, NEW, old, NEW]):
        print(f"start {start}: {program}")
        with serve(program, config) as server:
            if start == 0:
                server.create_tree()
                if mount["type"] == "localfs":  # an entry is reusable only if it was filled 2 s after the write
                    time.sleep(2.1)
                    server.call("POST", "cache/flush")
            else:
                sent.clear()
                server.check_files(UNCHANGED)
                assert server.sample("store_disk_hits_total") >= reusable
                assert server.reads_from_cache() >= reusable
                downloads = {path for method, path, _ in list(sent) if method == "GET" and path.endswith(".bin")}
                assert len(downloads) <= len(UNCHANGED) - reusable
                server.check_tree()
                server.change_tree()
            server.check_tree()
            assert server.sample("store_disk_corrupt_records_total") == 0
            assert server.sample("store_disk_quarantined_buckets_total") == 0
            if stop == "killed":
                assert wait_until(lambda: server.sample("store_disk_queue_objects") == 0)
                server.kill()
        with serve(program, uncached) as server:  # makes entries on the disk stale
            server.change_tree()


def test_python_module_keeps_the_bucket_and_the_cache_disk(old, proxy, tmp_path):
    cache = {
        "embedded": {"disk": {"directories": [str(make_tree(tmp_path / "disk", {}))]}},
        "operation_timeout_ms": 5000,
    }
    mount = {"bucket": "tree", "prefix": "team", "endpoint": proxy.url}
    for start, module in enumerate([old.parent, OURS] * 2):
        proxy.requests.clear()
        run_python(
            "-c",
            USE_MODULE,
            str(start),
            json.dumps(mount),
            module=module,
            config=agfs_config(cache=cache),
        )
        downloads = [path for method, path, _ in list(proxy.requests) if method == "GET" and path.endswith(".bin")]
        assert start == 0 or downloads == []


@pytest.mark.parametrize("mode", ["host", "redis"])
def test_each_version_reads_the_writes_of_the_other_at_once(old, serve, mode, proxy, tmp_path, request):
    cache = {"operation_timeout_ms": 5000}
    if mode == "redis":
        cache |= {"provider": "redis", "redis": {"endpoints": [request.getfixturevalue("redis").url]}}
    config = write_mount(tmp_path / "ragfs.yaml", bucket(proxy, "team"), cache=cache)
    with serve(old, config) as first:
        first.create_tree()
        with serve(NEW, config) as second:
            for writer, reader in [(first, second), (second, first)] * 2:
                reader.check_tree()
                hits = reader.sample("cache_file_hit_total")
                writer.change_tree()
                reader.check_tree()
                assert reader.sample("cache_file_hit_total") - hits >= len(UNCHANGED) // 2
            assert first.mode() == second.mode() == mode


@pytest.mark.parametrize("storage", ["local", "s3", "sqlite", "postgresql", "mariadb"])
def test_a_rolling_upgrade_loses_no_write_and_ends_with_hits(old, serve, storage, tmp_path, request):
    if storage == "local":
        mount = {"type": "localfs", "local_dir": make_tree(tmp_path / "files", {})}
    elif storage == "s3":
        mount = bucket(request.getfixturevalue("proxy"), "team")
    else:
        sql = {"db_path": "files.db"} if storage == "sqlite" else request.getfixturevalue(storage)
        mount = {"type": "sqlfs", "sql": sql | {"max_file_bytes": "8MiB"}}
    config = write_mount(tmp_path / "ragfs.yaml", mount)

    def append_lines(server: TreeServer, name: str) -> list[bytes]:
        lines = [f"{name} {number}\n".encode() for number in range(30)]
        for line in lines:
            server.call("PUT", "files", line, path="/lines", append="true")
        return lines

    with serve(old, config) as first:
        first.create_tree()
        first.write("/lines", b"")
        with serve(NEW, config) as second, ThreadPoolExecutor(2) as pool:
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
                return second.mode() == "host" and second.sample("cache_file_hit_total") - hits >= len(UNCHANGED)

            assert wait_until(has_hits, 120)


def test_an_sqlite_queue_keeps_its_messages(old, serve, tmp_path):
    config = write_mount(tmp_path / "ragfs.yaml", {"type": "queuefs", "queue": {"db_path": "queue.db"}})
    with serve(old, config) as server:
        server.write("/jobs", None)
        for number in range(4):
            server.write("/jobs/enqueue", f"job {number}".encode())
    for number, program in enumerate([old, NEW, old]):
        with serve(program, config) as server:
            done, unacknowledged = (json.loads(server.read("/jobs/dequeue")) for _ in range(2))
            assert [done["data"], unacknowledged["data"]] == [f"job {number}", f"job {number + 1}"]
            server.write("/jobs/ack", done["id"].encode())
            server.kill()


def defaults(program: Path) -> dict[str, str]:
    """Maps the full name of each setting to its default, as YAML."""
    return {
        f"{section}.{key}": default.strip(" `")
        for section, table in re.findall(
            r"^### `(\S+)`(.*?)(?=^### |\Z)", run([program, "config", "keys"]), re.MULTILINE | re.DOTALL
        )
        for key, default in re.findall(r"^\| `(\w+)` \|(.*?)\|", table, re.MULTILINE)
    }


def test_changed_settings_are_documented_and_removed_ones_are_errors(old, tmp_path):
    before, after = defaults(old), defaults(NEW)
    assert len(before) > 100
    page = (ROOT / "docs/operations/upgrade.md").read_text()
    changed = [key for key in before if before[key] != after.get(key)]
    assert [key for key in changed if f"`{key.rpartition('.')[2]}`" not in page] == []
    for key in before.keys() - after.keys():
        text = before[key]
        for name in reversed(key.split(".")):
            text = f"{{{name[:-2]}: [{text}]}}" if name.endswith("[]") else f"{{{name}: {text}}}"
        (tmp_path / "ragfs.yaml").write_text("---\n" + text)
        errors = ragfs("config", "check", tmp_path / "ragfs.yaml", code=INVALID_CONFIG).stderr
        assert key.replace("[]", "[0]") + ": unknown key" in errors, errors
