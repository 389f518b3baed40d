"""A process reads what its own storage holds: never the files of a copy, nor writes that the storage has lost."""

import contextlib
import os
import re
import shutil
import signal
import sqlite3
import time

import pytest

from harness.levels import full
from harness.command import succeeds, try_ragfs
from harness.config import HITS
from harness.database_copies import Mariadb, Postgresql, running_copy
from harness.database_servers import pgbouncer, psql, serve_mariadb, serve_postgresql
from harness.deployed import config_file
from harness.module_process import ModuleProcess
from harness.redis_server import RedisServer
from harness.s3_deployed import objects_below
from harness.s3_proxy import Request
from harness.s3_stores import running_store
from harness.server import Server
from harness.support import reserved_port, wait_until

pytestmark = pytest.mark.integration

EPOCH_LEASE_S = 2
COMMON = [f"f{number}" for number in range(20)]
OLD = dict.fromkeys([*COMMON, "removed"], b"old") | {"large": b"old" * 500_000}
NEW = dict.fromkeys([*COMMON, "added"], b"new") | {"large": b"new" * 500_000}
only_postgresql = pytest.mark.parametrize("production", ["postgresql"], indirect=True)
postgresql_in_ci = pytest.mark.parametrize("production", ["postgresql", full("mariadb")], indirect=True)


class Node(Server):
    """A server with one mount at /."""

    def __init__(self, mount: dict, cache: dict | None = None, **options):
        super().__init__(
            mounts=[{"path": "/", **({} if mount["type"] == "localfs" else HITS), **mount}],
            default_mounts=False,
            cache=cache or {},
            **options,
        )
        assert self.url, self.start_error

    def total(self, metric: str) -> float:
        page = self.request("GET", "/metrics")[2].decode()
        return sum(map(float, re.findall(rf"^{metric}\b.* (\S+)$", page, re.MULTILINE)))

    def names(self) -> set[str]:
        return {file["name"] for file in self.json("GET", "/api/v1/directories?path=/")[1]["files"]}

    def store(self, files: dict) -> None:
        for name in self.names() - {*files}:
            self.succeed("DELETE", f"/api/v1/files?path=/{name}")
        for name, data in files.items():
            self.succeed("PUT", f"/api/v1/files?path=/{name}", data)

    def read(self, name: str) -> bytes | None:
        status, _, data = self.request("GET", f"/api/v1/files?path=/{name}")
        assert status in (200, 404), data
        return data if status == 200 else None

    def check(self, files: dict) -> None:
        assert [name for name in OLD | NEW if self.read(name) != files.get(name)] == []
        assert self.names() == {*files}

    def check_until_cached(self, files: dict) -> None:
        def has_hits() -> bool:
            before = self.total("ragfs_cache_file_hit_total")
            self.check(files)
            return self.total("ragfs_cache_file_hit_total") >= before + len(COMMON)

        assert wait_until(has_hits), self.stderr()


def sqlfs(parameters: dict, **changes) -> dict:
    return {"type": "sqlfs", "sql": {**parameters, **changes}}


@pytest.fixture(params=["postgresql", "mariadb"])
def production(request, tmp_path):
    if request.param == "postgresql":
        yield from map(Postgresql, serve_postgresql(tmp_path))
    else:
        (tmp_path / "data").mkdir()
        yield from map(Mariadb, serve_mariadb(tmp_path / "data"))


@pytest.fixture
def in_redis():
    """The settings of a cache whose entries and log are in Redis."""
    with RedisServer() as redis:
        yield {"provider": "redis", "redis": {"endpoints": [redis.url]}}


def check_independent(original: Node, copy: Node) -> None:
    """Both start with OLD. Each then fills the cache before the other reads, by reading and by writing."""
    original.store(NEW)
    copy.check_until_cached(OLD)
    original.check_until_cached(NEW)
    copy.store(OLD)
    original.check(NEW)
    copy.check(OLD)


def check_one_log(first: Node, second: Node, files: dict) -> None:
    for number, (writer, reader) in enumerate([(first, second), (second, first)]):
        reader.check_until_cached(files)
        files = {**files, "f0": b"%d" % number}
        writer.succeed("PUT", "/api/v1/files?path=/f0", files["f0"])
        reader.check_until_cached(files)


def test_copy_of_a_server_shares_no_entries(production, in_redis):
    with Node(sqlfs(production.database), in_redis) as node:
        node.store(OLD)
        with running_copy(production) as copy, Node(sqlfs(copy), in_redis) as staging:
            check_independent(node, staging)


def mount_in_another_client(client, parameters: dict) -> None:
    type(client)(config={"service_name": "test"}).mount("sqlfs", "/local", parameters)


def read_in_a_child_that_mounts(client, parameters: dict) -> bytes:
    reader, writer = os.pipe()
    if os.fork() == 0:
        try:
            client.mount("sqlfs", "/copy", parameters)
            os.write(writer, b" ".join(client.read(f"/{mount}/f") for mount in ("copy", "local", "copy", "local")))
        finally:
            os._exit(0)
    os.close(writer)
    return os.read(reader, 100)


@postgresql_in_ci
def test_one_process_refuses_a_second_copy(production, tmp_path):
    with ModuleProcess("sqlfs", production.database) as module:
        module("write", "/local/f", b"old")
        with running_copy(production) as copy:
            module("write", "/local/f", b"new")
            mounts = [{"path": "/a", **sqlfs(production.database)}, {"path": "/b", **sqlfs(copy)}]
            result = try_ragfs("-c", config_file(tmp_path, mounts=mounts), "cat", "/b/f", "/a/f")
            assert result.returncode != 0 and "another copy of this database" in result.stderr, result
            for call in (("mount", "sqlfs", "/copy", copy), (mount_in_another_client, copy)):
                with pytest.raises(RuntimeError, match="another copy of this database"):
                    module(*call)
            assert module(read_in_a_child_that_mounts, copy) == b"old new old new"

            production.database.process.stop()
            production.database.process.start()
            module("mount", "sqlfs", "/again", production.database)  # a restarted server is no copy
            assert module("read", "/again/f") == b"new"
            module("unmount", "/again")
            module("unmount", "/local")
            module("mount", "sqlfs", "/local", copy)
            assert module("read", "/local/f") == b"old"


@postgresql_in_ci
def test_copy_can_be_the_backup_of_its_original(production, tmp_path):
    def config_of(primary: dict, *backups: dict):
        named = [{"name": "second", **sqlfs(backup)} for backup in backups]
        return config_file(tmp_path, mounts=[{"path": "/", **sqlfs(primary), "backups": named}])

    original = production.database
    succeeds("-c", config_of(original), "write", "/f", "old")
    result = try_ragfs("-c", config_of(original, {**original, "host": "127.1"}), "backup", "verify", "--repair")
    assert result.returncode != 0 and "the backup is the storage of its primary" in result.stderr, result
    with running_copy(production) as copy:
        succeeds("-c", config_of(original, copy), "backup", "verify", "--repair")
        succeeds("-c", config_of(original, copy), "write", "/f", "new")
        assert succeeds("-c", config_of(copy), "cat", "/f") == "new"


def test_servers_of_one_tidb_cluster_are_no_copies(tmp_path):
    """MariaDB stands in for TiDB: two servers with its version string read one data directory."""
    for cluster in map(Mariadb, serve_mariadb(tmp_path, "--version=8.0.11-TiDB-v8.5.0")):
        mounts = [{"path": "/a", **sqlfs(cluster.database)}]
        succeeds("-c", config_file(tmp_path, mounts=mounts), "write", "/a/f", "x")
        cluster.command.append("--innodb-read-only")
        cluster.restart()
        (tmp_path / "aria").mkdir()
        cluster.command.append(f"--aria-log-dir-path={tmp_path}/aria")
        (tmp_path / "socket").unlink()
        with reserved_port() as port, cluster.serve(cluster.data, port) as second:
            mounts.append({"path": "/b", **sqlfs(second)})
            assert succeeds("-c", config_file(tmp_path, mounts=mounts), "cat", "/a/f", "/b/f") == "xx"


@pytest.mark.parametrize(
    "event, log",
    [
        ("failover", "redis"),
        ("restore", "host"),
        pytest.param("failover", "host", marks=pytest.mark.full),
        pytest.param("restore", "redis", marks=pytest.mark.full),
    ],
)
@postgresql_in_ci
def test_lost_writes_are_not_served(production, in_redis, tmp_path, event, log):
    mount, cache = sqlfs(production.database), {"coordination": {"redis": in_redis["redis"]}} if log == "redis" else {}
    with_disk = {**cache, "embedded": {"disk": {"directories": [tmp_path / "disk"], "capacity_bytes": "256MiB"}}}
    (tmp_path / "disk").mkdir()
    with Node(mount, cache) as running:
        running.store(OLD)
        data = production.back_up()
        running.store(NEW)
        with Node(mount, with_disk) as stopped:
            stopped.check_until_cached(NEW)
        running.check_until_cached(NEW)
        production.database.process.stop()
        if event == "restore":
            time.sleep(1)  # the resolution of MariaDB's start time
            shutil.rmtree(production.data)
            data = data.rename(production.data)
        with production.serve(data, production.database["port"]), Node(mount, with_disk) as restarted:
            restarted.check(OLD)
            assert restarted.total("ragfs_store_disk_hits_total") > 0
            time.sleep(EPOCH_LEASE_S)
            running.check(OLD)
            check_one_log(running, restarted, OLD)


@postgresql_in_ci
def test_processes_from_before_and_after_a_restart_share_their_log_and_entries(production, in_redis):
    with Node(sqlfs(production.database), in_redis) as before:
        before.store(OLD)
        production.database.process.stop()
        production.database.process.start()
        with Node(sqlfs(production.database), in_redis, environment={"PGTZ": "Asia/Tokyo"}) as after:
            check_one_log(before, after, OLD)

            def write_is_a_hit_for_the_other() -> bool:
                hits = after.total("ragfs_cache_file_hit_total")
                before.succeed("PUT", "/api/v1/files?path=/f1", b"shared")
                assert after.read("f1") == b"shared"
                return after.total("ragfs_cache_file_hit_total") > hits

            assert wait_until(write_is_a_hit_for_the_other)


@postgresql_in_ci
def test_dump_is_loaded_on_the_same_server(production, in_redis):
    with Node(sqlfs(production.database), in_redis) as node:
        node.store(OLD)
        dump = production.dump()
        production.load(b"CREATE DATABASE staging")
        production.load(dump, "staging")
        with Node(sqlfs(production.database, database="staging"), in_redis) as staging:
            check_independent(node, staging)
        node.check_until_cached(NEW)
        # A large restore takes a while to fill its new tables. The node must not write to them meanwhile.
        pause = {b"\nCOPY public.file_tree": b"\nSELECT pg_sleep(2);", b"\nLOCK TABLES `file_tree`": b"\nDO SLEEP(2);"}
        (step,) = (step for step in pause if step in dump)
        production.load(dump.replace(step, pause[step] + step))
        time.sleep(EPOCH_LEASE_S)
        node.check_until_cached(OLD)


@only_postgresql
def test_database_is_recreated_from_a_template_behind_a_pooler(production, tmp_path):
    with Node(sqlfs(production.database)) as node:
        node.store(OLD)
    production.load(b"CREATE DATABASE saved TEMPLATE postgres", "template1")
    with (
        pgbouncer(tmp_path, production.database, "pool_mode = transaction", "server_login_retry = 0") as pooled,
        Node(sqlfs(pooled)) as node,
    ):
        node.store(NEW)
        node.check_until_cached(NEW)
        databases = {
            "/direct": sqlfs(production.database),
            "/pooled": sqlfs(pooled),
            "/saved": sqlfs(production.database, database="saved"),
        }
        config = config_file(tmp_path, mounts=[{"path": path, **mount} for path, mount in databases.items()])
        assert try_ragfs("-c", config, "cat", "/saved/f0", "/direct/f0", "/pooled/f0").stdout == "oldnewnew"
        production.load(b"DROP DATABASE postgres WITH (FORCE); CREATE DATABASE postgres TEMPLATE saved", "template1")
        time.sleep(EPOCH_LEASE_S)
        with Node(sqlfs(production.database)) as later:
            check_one_log(later, node, OLD)


@only_postgresql
def test_crash_loses_asynchronous_commits(production):
    """The server recovers from the crash of one of its processes without a new start time."""
    database, find_writer = production.database, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'"
    psql(database, "ALTER ROLE ragfs SET synchronous_commit = off")
    with Node({**sqlfs(database), "durability": "none"}) as node:
        node.store(OLD)
        psql(database, "CHECKPOINT")
        writer = int(psql(database, find_writer))
        os.kill(writer, signal.SIGSTOP)
        node.succeed("PUT", "/api/v1/files?path=/f0", b"lost")
        node.check_until_cached({**OLD, "f0": b"lost"})
        os.kill(writer, signal.SIGKILL)
        assert wait_until(lambda: not os.path.exists(f"/proc/{writer}") and database.process.is_ready())
        time.sleep(EPOCH_LEASE_S)
        stored = psql(database, "SELECT encode(data, 'escape') FROM files WHERE path = '/f0'")  # nearly always "old"
        node.check_until_cached({**OLD, "f0": stored.encode()})


def copy_sqlite(source, target) -> None:
    with contextlib.closing(sqlite3.connect(source)) as old, contextlib.closing(sqlite3.connect(target)) as new:
        old.backup(new)


def copy_directory(source, target) -> None:
    for file in target.glob("*"):
        file.unlink()
    shutil.copytree(source, target, dirs_exist_ok=True)


@pytest.mark.parametrize("kind", ["sqlite", "directory"])
def test_local_storage_is_copied_and_restored_in_place(in_redis, tmp_path, kind):
    original, copy = tmp_path / "original", tmp_path / "copy"
    copy_storage = copy_sqlite if kind == "sqlite" else copy_directory
    if kind == "directory":
        original.mkdir()

    def node_of(path) -> Node:
        mount = sqlfs({"backend": "sqlite", "db_path": path})
        return Node(mount if kind == "sqlite" else {"type": "localfs", "local_dir": path}, in_redis)

    with node_of(original) as node:
        node.store(OLD)
        copy_storage(original, copy)
        with node_of(copy) as staging:
            check_independent(node, staging)
        node.check_until_cached(NEW)
    copy_storage(copy, original)
    with node_of(original) as node:
        node.check_until_cached(OLD)


def test_bucket_is_copied_with_its_epoch_record(in_redis):
    with running_store("minio") as store:

        def node_of(bucket: str) -> Node:
            return Node({"type": "s3fs", "s3": {"bucket": bucket}}, in_redis, environment=store.variables())

        with node_of("tree") as node:
            node.store(OLD)
            assert store.send(Request("PUT", "/copy", {}, {}))[0] == 200
            for key in {*objects_below(store.endpoint, ""), ".ragfs-s3-epoch"}:
                assert store.send(Request("PUT", f"/copy/{key}", {}, {"x-amz-copy-source": f"/tree/{key}"}))[0] == 200
            with node_of("copy") as staging:
                staging.succeed("PUT", "/api/v1/files?path=/f0", OLD["f0"])  # replaces the copied record at once
                check_independent(node, staging)
