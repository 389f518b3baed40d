"""`ragfs stats`, `cache stats` and `doctor` say what the cache saves, why calls are slow, and what has failed."""

import asyncio
import collections
import contextlib
import json
import os
import re
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.levels import full
from harness.command import ragfs, ragfs_json, succeeds, try_ragfs
from harness.config import HITS, HITS_OPTION, agfs_config, local_mount, write_config
from harness.file_changes import s3_mount
from harness.loop_disk import LoopDisk
from harness.module_process import ModuleProcess
from harness.openviking_server import s3_storage
from harness.s3_proxy import S3Proxy
from harness.s3_servers import KEY, SECRET
from harness.server import Server
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import run, wait_until

CACHE_FAILURE = 6  # an exit code
PATIENT = {"operation_timeout_ms": 20_000}  # the tests count hits, so no fill may time out
S3_TREE = ("--root", "s3://tree/p")
SLOW = r"the storage is slow; a small request takes (\d+) ms"


class Store:
    """A handler of S3Proxy that delays each request."""

    delay_s = 0.0

    def __call__(self, request, forward):
        time.sleep(self.delay_s)
        return forward(request)


@pytest.fixture
def store():
    return Store()


@pytest.fixture
def proxy(minio, store, monkeypatch):
    with S3Proxy(minio, store) as started:
        variables = {"ENDPOINT_URL": started.url, "ACCESS_KEY_ID": KEY, "SECRET_ACCESS_KEY": SECRET}
        for name, value in variables.items():
            monkeypatch.setenv(f"AWS_{name}", value)
        yield started


Process = collections.namedtuple("Process", "write read log")


@contextlib.contextmanager
def process_on_s3(program: str, proxy: S3Proxy, capfd):
    if program == "serve":
        with Server.of(*S3_TREE, *HITS_OPTION) as server:
            yield Process(
                lambda name, data: server.succeed("PUT", f"/api/v1/files?path=/{name}", data),
                lambda name: server.succeed("GET", f"/api/v1/files?path=/{name}"),
                server.stderr,
            )
        return
    logged = []
    with ModuleProcess("s3fs", s3_mount(proxy.url) | HITS) as module:
        yield Process(
            lambda name, data: module("write", f"/local/{name}", data),
            lambda name: module("read", f"/local/{name}"),
            lambda: logged.append(capfd.readouterr().err) or "".join(logged),
        )


@pytest.mark.integration
@pytest.mark.parametrize("program", [full("serve"), "module"])
def test_a_slow_store_shows_in_stats_doctor_and_the_log(program, proxy, store, capfd):
    with process_on_s3(program, proxy, capfd) as process:
        store.delay_s = 0.4
        assert wait_until(lambda: process.write("f", b"x") and "action=slow_storage " in process.log(), 120)
        assert re.search(rf'action=slow_storage mount=\S+ reason="{SLOW}" hint=', process.log())
        stats = ragfs_json(*S3_TREE, "stats")
        [mount] = stats["s3"].values()
        assert mount["kinds"]["put"]["p99_ns"] >= 400e6 and mount["kinds"]["put"]["mean_ns"] > 0
        text = succeeds(*S3_TREE, "stats")
        assert re.search(r"^s3 +\d+ requests for /", text, re.M) and re.search(r"^  put +\d+, mean ", text, re.M)
        # A busy machine may add a second problem of the mount, which takes precedence for a moment.
        assert wait_until(lambda: re.search(rf"^problem +mount \S+ {SLOW}", succeeds(*S3_TREE, "stats"), re.M))
        doctor = try_ragfs(*S3_TREE, "doctor").stdout
        assert int(re.search(rf"^warn  mount /: warning: {SLOW}", doctor, re.M)[1]) >= 400, doctor
        assert re.search(r"^warn  process \d+: mount \S+ warning: ", doctor, re.M), doctor

        store.delay_s = 0
        assert wait_until(lambda: process.write("f", b"x") and "action=slow_storage_ended" in process.log(), 120)


@pytest.mark.integration
@pytest.mark.parametrize("program", ["serve", "module"])
def test_stats_counts_the_real_requests_and_the_saved_reads(program, proxy, capfd):
    with process_on_s3(program, proxy, capfd) as process:
        process.write("f", b"x" * 1000)
        assert wait_until(lambda: process.read("f") and ragfs_json(*S3_TREE, "stats")["saved"]["reads"] > 0)
        for _ in range(100):
            process.read("f")

        def puts_agree():  # the process also writes its epoch record in the background
            puts = sum(request.method == "PUT" for request in proxy.requests)
            return next(iter(ragfs_json(*S3_TREE, "stats")["s3"].values()))["kinds"]["put"]["requests"] == puts

        assert wait_until(puts_agree)
        stats = ragfs_json(*S3_TREE, "stats")
        [mount] = stats["s3"].values()
        assert mount["requests"] == sum(kind["requests"] for kind in mount["kinds"].values())
        assert wait_until(lambda: mount["requests"] <= len(proxy.requests))
        assert mount["sent_bytes"] >= 1000 and stats["saved"]["bytes"] >= 90 * 1000 and stats["saved"]["reads"] > 1
        assert re.fullmatch(rf"tree/p at (http://)?127.0.0.1:{proxy.port}", mount["bucket"])
        path = "/" if program == "serve" else "/local"
        assert f"\nbucket      {mount['bucket']}, mounted at {path}\ns3 " in succeeds(*S3_TREE, "stats")


def test_savings_missing_files_and_the_version():
    with Server(cache={"prefetch": {"enabled": False}, **PATIENT}) as server:
        tree = ("-c", server.config)
        server.succeed("PUT", "/api/v1/files?path=/memfs/f", b"x" * 1024)
        for _ in range(100):
            server.succeed("GET", "/api/v1/files?path=/memfs/f")
        stats = ragfs_json(*tree, "stats")
        assert stats["saved"]["bytes"] in (99 * 1024, 100 * 1024) and stats["saved"]["reads"] >= 90
        assert stats["version"] == server.json("GET", "/api/v1/version")[1]["version"]
        text = succeeds(*tree, "stats")
        assert f"version     {stats['version']}\n" in text and re.search(r"^saved +\d+ reads and \S+ KiB", text, re.M)

        for route in ("files", "stat", "directories"):
            assert server.request("GET", f"/api/v1/{route}?path=/local/missing")[0] == 404
        assert ragfs_json(*tree, "stats")["errors_per_second"] == 0
        assert server.request("PUT", "/api/v1/files?path=/memfs/f/below-a-file", b"x")[0] >= 400
        assert ragfs_json(*tree, "stats")["errors"] > 0


@pytest.mark.integration
def test_the_first_read_of_a_prefetched_file_saves_nothing(proxy):
    names = [f"/d/{number}.md" for number in range(12)]
    succeeds(*S3_TREE, "mkdir", "/d")
    for name in names:
        succeeds(*S3_TREE, "write", name, "x" * 1000)
    with Server.of(*S3_TREE, *HITS_OPTION) as server:
        server.succeed("GET", "/api/v1/directories?path=/d")
        for name in names:
            server.succeed("GET", f"/api/v1/files?path={name}")
            time.sleep(0.05)  # lets the prefetch get ahead; the result must hold either way
        counters, saved = server.cache_stats()["counters"], ragfs_json(*S3_TREE, "stats")["saved"]
        assert counters["prefetch_hit_bytes"] == 1000 * counters["prefetch_hit"]
        assert saved["bytes"] == counters["bytes_from_cache"] - counters["prefetch_hit_bytes"]


@pytest.mark.parametrize("size", ["16MiB", "1GiB"])
def test_cached_bytes_do_not_depend_on_the_size_of_the_cache(size):
    def make_tree(home):
        for number in range(15):
            (home / f"data/{number}").write_bytes(b"x" * 3072)

    with Server(cache={"embedded": {"dram_bytes": size}, **PATIENT}, before=make_tree) as server:
        tree = ("-c", server.config)
        assert wait_until(lambda: try_ragfs(*tree, "cache", "warm", "/local").returncode == 0)
        [memory] = ragfs_json(*tree, "stats")["tiers"]
        assert 45 << 10 <= memory["cached_bytes"] < 60 << 10 < memory["used_bytes"]
        assert re.search(r"^memory +\d\d\.\d KiB cached in \d+ objects; .* allocated$", succeeds(*tree, "stats"), re.M)
        server.succeed("DELETE", "/api/v1/files?path=/local/0")
        assert wait_until(
            lambda: ragfs_json(*tree, "stats")["tiers"][0]["cached_bytes"] < memory["cached_bytes"] - 3072
        )


def wait_for_a_held_lock(client, how: str, release_file: str) -> None:
    """Returns after a second owner has waited for a lock until `release_file` has appeared."""
    held = client.pathlock_acquire_exact(None, "/local/f")
    with pytest.raises(Exception, match="timed out"):
        client.pathlock_acquire_exact(None, "/local/f")

    def release():
        wait_until(lambda: os.path.exists(release_file), 120)
        client.pathlock_release(None, held)

    async def acquire():
        await client.pathlock_acquire_batch_async(None, [{"path": "/local/f", "kind": "exact"}], 120)

    with ThreadPoolExecutor() as pool:
        pool.submit(release)
        asyncio.run(acquire()) if how == "async" else client.pathlock_acquire_exact(None, "/local/f", 120)


@pytest.mark.parametrize("how", ["blocking", "async"])
def test_lock_waits(how, tmp_path):
    (tmp_path / "data").mkdir()
    tree = ("--root", tmp_path / "data")
    with ModuleProcess("localfs", {"local_dir": str(tmp_path / "data")}) as module:
        module("write", "/local/f", b"x")
        assert ragfs_json(*tree, "stats")["locks"] == {"waits": 0, "wait_ns": 0, "waiting": 0, "refused": 0}
        waiter = module.start(wait_for_a_held_lock, how, str(tmp_path / "release"))
        assert wait_until(lambda: ragfs_json(*tree, "stats")["locks"]["waiting"] == 1)
        time.sleep(0.2)
        (tmp_path / "release").touch()
        waiter.result(120)
        locks = ragfs_json(*tree, "stats")["locks"]
        assert locks.pop("wait_ns") >= 0.2e9 and locks == {"waits": 1, "waiting": 0, "refused": 1}
        assert re.search(r"^lock waits  1 \(.* in total\); 0 waiting now, 1 refused$", succeeds(*tree, "stats"), re.M)


@pytest.mark.integration
def test_the_lag_of_each_backup(proxy, tmp_path):
    for name in ("data", "copy"):
        (tmp_path / name).mkdir(0o700)
    s3 = {"bucket": "tree", "prefix": "backup", "endpoint": proxy.url}
    backups = [
        {"name": "near", "type": "localfs", "local_dir": str(tmp_path / "copy")},
        {"name": "far", "type": "s3fs", "s3": s3},
    ]
    config = agfs_config(mounts=[local_mount(tmp_path / "data", "/m", backups=backups)])
    tree = ("-c", write_config(tmp_path / "ragfs.yaml", config))

    def lags() -> dict:
        return {backup["name"]: backup["lag_seconds"] for backup in ragfs_json(*tree, "stats")["backups"]}

    with Server.of(*tree) as server:
        assert wait_until(lambda: succeeds(*tree, "stats").count(": up to date\n") == 2)
        with proxy.failing("hang"):
            server.succeed("PUT", "/api/v1/files?path=/m/f", b"x")
            assert wait_until(lambda: lags()["/m:far"] > 1 and lags()["/m:near"] == 0)
            assert re.search(r"^backup +/m:far: [\d.]+ s behind, 1 change pending$", succeeds(*tree, "stats"), re.M)
        assert wait_until(lambda: lags()["/m:far"] == 0, 120)


@pytest.mark.integration
def test_the_time_left_of_an_upgrade_period(proxy, tmp_path):
    succeeds(*S3_TREE, "write", "/old", "text")
    conf = tmp_path / "ov.conf"
    storage = {**s3_storage(proxy.url, KEY, SECRET, "p"), "vectordb": {"backend": "http"}}
    conf.write_text(json.dumps({"storage": storage}))
    from_openviking = {"cache": {"enabled": False, "runtime_enabled": False}}
    with ModuleProcess("s3fs", s3_mount(proxy.url), ov_conf=conf, sections=from_openviking):
        left_ms = ragfs_json("-c", conf, "stats")["coordination"]["/local"]["upgrade_period_left_ms"]
        assert 600_000 < left_ms <= 900_000
        assert re.search(r"^upgrade +1\d min \d+ s left for /local", succeeds("-c", conf, "stats"), re.M)


def test_a_stopped_redis_shows_although_the_process_is_idle(redis, tmp_path, monkeypatch):
    (tmp_path / "data").mkdir()
    tree = ("--root", tmp_path / "data")
    cache = {"provider": "redis", "redis": {"endpoints": [redis.url]}, **PATIENT}
    monkeypatch.setenv("RAGFS_CONFIG", str(write_config(tmp_path / "ragfs.yaml", agfs_config(cache=cache))))
    with ModuleProcess("localfs", {"local_dir": str(tmp_path / "data")}) as module:
        monkeypatch.delenv("RAGFS_CONFIG")
        module("write", "/local/f", b"x")
        assert wait_until(lambda: "status      active\n" in succeeds(*tree, "cache", "stats"))
        redis.kill()
        assert wait_until(
            lambda: "problem     cache provider redis: the provider is failing" in succeeds(*tree, "stats")
        )
        assert "cache provider redis" in [problem["subject"] for problem in ragfs_json(*tree, "stats")["problems"]]
        assert "status      down\nproblem  " in succeeds(*tree, "cache", "stats")
        assert ragfs_json(*tree, "cache", "stats")["availability"] == module("cache_stats")["availability"] == "down"
        redis.start()
        assert wait_until(lambda: ragfs_json(*tree, "cache", "stats")["availability"] == "active", 120)


@pytest.mark.integration
@pytest.mark.skipif(os.geteuid() != 0, reason="mounting a loop device requires root")
def test_doctor_finds_a_dead_disk_while_everything_fits_in_memory():
    with LoopDisk("ext4") as disk:
        settings = {"directories": [str(disk.path)], "capacity_bytes": "16MiB", "min_free_bytes": 0}
        with Server(cache={"embedded": {"disk": settings}}) as server:
            tree = ("-c", server.config)
            server.succeed("PUT", "/api/v1/files?path=/local/f", b"x")
            assert wait_until(lambda: f"cache disk {disk.path}: works" in try_ragfs(*tree, "doctor").stdout)
            run(["mount", "-o", "remount,abort", disk.path])
            doctor = ragfs(*tree, "doctor", code=CACHE_FAILURE).stdout
            assert f"FAIL  process {server.process.pid}: cache disk {disk.path}: the disk is fenced" in doctor
            assert re.search(r"^ragfs_store_disk_fenced{.*} 1$", server.fetch("/metrics"), re.M)  # fires the alert
            assert f"problem     cache disk {disk.path}: the disk is fenced" in succeeds(*tree, "stats")
            assert server.succeed("GET", "/api/v1/files?path=/local/f") == b"x"


def test_operations_without_a_timed_call_have_a_plausible_minimum():
    with ModuleProcess("memfs", {}) as module:
        module("write", "/local/f", b"x")
        module("read_many", ["/local/f"])  # a batch is counted, but not timed
        read = module("get_stats", "/local")["stats"]["operations"]["read"]
        assert read["count"] > 0 and read["min_time_us"] <= read["max_time_us"]
