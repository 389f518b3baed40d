"""Stops each dependency in turn. The log, /health, /ready, the metrics, `doctor` and the alert rules must agree."""

import json
import os
import re
import shutil
import signal

import pytest

from harness.command import try_ragfs
from harness.levels import full
from harness.loop_disk import LoopDisk
from harness.prometheus_server import prometheus_tool
from harness.s3_servers import KEY, SECRET, minio_process
from harness.server import Server
from harness.support import ROOT, reserved_port, run, wait_until
from harness.workers import run_script

TOKEN = "operator-token-0123456789"
OPERATOR = {"Authorization": f"Bearer {TOKEN}"}
TENANT = {"Authorization": "Bearer tenant-token-0123456789"}
ENVIRONMENT = {
    "TOKENS": f"{TOKEN} scopes=read,write,admin,metrics; tenant-token-0123456789 scopes=read",
    "S3_SECRET": SECRET,
}
ALERTS = {"mount": "RagfsMountDown", "provider": "RagfsCacheProviderDown", "disk": "RagfsCacheDiskFailed"}


class WatchedServer(Server):
    """A server with tokens, of whose mounts only those in `keep` remain."""

    def __init__(self, keep, **options):
        super().__init__({"tokens_env": "TOKENS", "allow_local_mounts": True}, environment=ENVIRONMENT, **options)
        assert self.url, self.start_error
        for path in {"/local", "/memfs"} - set(keep):
            self.post("unmount", path=path)

    def post(self, route, **body):
        status, reply = self.json("POST", f"/api/v1/{route}", body or None, OPERATOR)
        assert status == 200, reply

    def use(self, mount):
        """Writes a file and reads it back. Returns whether both worked."""
        target, content = f"/api/v1/files?path={mount}/file", os.urandom(8)
        written = self.request("PUT", target, content, OPERATOR)[0] == 200
        return written and self.request("GET", target, headers=OPERATOR)[2] == content

    def health(self):
        return self.json("GET", "/health", headers=OPERATOR)[1]

    def unwell(self):
        """Returns the state of each component that is not ok, by name."""
        return {part["name"]: part["state"] for part in self.health()["components"] if part["state"] != "ok"}

    def samples(self):
        lines = self.request("GET", "/metrics", headers=OPERATOR)[2].decode().splitlines()
        return {series: float(value) for series, _, value in (line.rpartition(" ") for line in lines if line[0] != "#")}

    def logged(self, text):
        return [line for line in self.stderr().splitlines() if text in line]

    def doctor(self):
        result = try_ragfs("-c", self.config, "--json", "doctor", env=ENVIRONMENT)
        failures = [finding for finding in json.loads(result.stdout)["findings"] if not finding["ok"]]
        assert (result.returncode != 0) == bool(failures), result
        return failures

    def expect_metrics(self, values, *alerts):
        """Waits for samples with `values`. Exactly `alerts` fire if those samples persist for a quarter of an hour."""
        scrapes = []
        assert wait_until(lambda: scrapes.append(self.samples()) or values.items() <= scrapes[-1].items()), scrapes[-1]
        # Deletes wait for a retry during a few seconds after a failed write. That value does not persist.
        series = [
            {"series": name, "values": f"{value:f}+0x15"}
            for name, value in scrapes[-1].items()
            if not re.search("_bucket{|retry_pending", name)
        ]
        firing = {
            "expr": 'group by (alertname) (ALERTS{alertstate="firing"})',
            "eval_time": "15m",
            "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in alerts],
        }
        (self.home / "rules_test.json").write_text(
            json.dumps(
                {
                    "rule_files": [str(ROOT / "deploy/alerts.yml")],
                    "tests": [{"interval": "1m", "input_series": series, "promql_expr_test": [firing]}],
                }
            )
        )
        run([prometheus_tool("promtool"), "test", "rules", self.home / "rules_test.json"])


def expect_outage(server, kind, name, stop, start, *, mount, cause, hint):
    """Calls stop() and start(), and checks every view of the component in between and afterwards."""
    gauge, if_down, down_line, up_line = {
        "mount": (f'ragfs_mount_up{{mount="{name}"}}', 0, f"name={name} state=down", f"name={name} state=ok"),
        "provider": (f'ragfs_cache_provider_up{{provider="{name}"}}', 0, f"{name} state=down", f"{name} state=ok"),
        "disk": (f'ragfs_store_disk_fenced{{dir="{name}"}}', 1, f"disk_fenced dir={name}", f"disk_attached dir={name}"),
    }[kind]
    serves = kind != "mount"  # each server has one mount
    assert wait_until(lambda: server.use(mount) and server.unwell() == {}), server.health()

    def logged_recoveries():
        """On a busy machine, the component may also have been degraded for a moment at the start."""
        return server.stderr().partition(down_line)[2].count(up_line)

    stop()
    assert wait_until(lambda: server.use(mount) == serves and server.unwell() == {name: "down"}), server.health()
    assert wait_until(lambda: server.logged(down_line)), server.stderr()
    health = server.health()
    [component] = [part for part in health["components"] if part["name"] == name]
    assert component["kind"] == kind and hint in component["hint"], component
    assert re.search(cause, component["reason"]) and re.search(cause, server.logged(down_line)[0]), component
    assert (health["status"], health["ready"]) == ("degraded" if serves else "unhealthy", serves)
    assert server.request("GET", "/ready")[0] == (200 if serves else 503)
    for headers in ({}, TENANT):
        public = server.json("GET", "/health", headers=headers)[1]
        assert (public["status"], public["problems"], public["components"]) == (health["status"], [], [])
    server.expect_metrics({gauge: if_down, "ragfs_degraded": 1}, ALERTS[kind])
    failures = server.doctor()
    assert any(name in failure["subject"] and hint in failure["hint"] for failure in failures), failures
    assert logged_recoveries() == 0

    start()
    assert wait_until(lambda: server.health()["status"] == "healthy"), server.health()  # without any request
    assert wait_until(logged_recoveries), server.stderr()
    assert server.request("GET", "/ready")[0] == 200 and wait_until(lambda: server.use(mount))
    server.expect_metrics({gauge: 1 - if_down, "ragfs_degraded": 0, "ragfs_cache_active": 1})
    assert server.doctor() == []
    # A restarted provider may be degraded again until its new epoch is claimed.
    assert len(server.logged(down_line)) == 1, server.stderr()
    assert logged_recoveries() <= 1 + len(server.logged(f"{name} state=degraded")), server.stderr()


def redis_cache(redis):
    # With the default timeout of 20 ms, a busy machine would open the circuit breaker.
    return {"provider": "redis", "operation_timeout_ms": 5000, "redis": {"endpoints": [redis.url]}}


@pytest.mark.integration
def test_s3(tmp_path):
    with reserved_port() as port, minio_process(tmp_path, port) as minio:
        s3 = {
            "bucket": "tree",
            "endpoint": f"http://127.0.0.1:{port}",
            "access_key_id": KEY,
            "secret_access_key_env": "S3_SECRET",
            "attempts": 1,
        }
        with WatchedServer([], mounts=[{"path": "/s3", "type": "s3fs", "s3": s3}]) as server:
            expect_outage(
                server, "mount", "/s3", minio.stop, minio.start, mount="/s3", cause=f"127.0.0.1:{port}", hint="S3 store"
            )


@pytest.mark.integration
@pytest.mark.parametrize("backend", ["postgresql", full("mariadb")])
def test_database(backend, request):
    database = request.getfixturevalue(backend)
    if backend == "mariadb":
        database.process.stop_signal = signal.SIGTERM  # a new data directory does not survive SIGKILL
    mount = {"path": "/db", "type": "sqlfs", "sql": database}
    with WatchedServer([], mounts=[mount]) as server:
        expect_outage(
            server,
            "mount",
            "/db",
            database.process.stop,
            database.process.start,
            mount="/db",
            cause=f"127.0.0.1:{database['port']}",
            hint="database server",
        )


@pytest.mark.integration
def test_redis(redis):
    with WatchedServer(["/local"], cache=redis_cache(redis)) as server:
        expect_outage(
            server,
            "provider",
            "redis",
            redis.kill,
            redis.start,
            mount="/local",
            cause=f"127.0.0.1:{redis.port}|circuit breaker",
            hint="Redis is running",
        )


@pytest.mark.integration
def test_local_directory():
    with WatchedServer(["/local"]) as server:

        def replace_directory():
            server.data.mkdir()
            server.post("unmount", path="/local")
            server.post("mount", fstype="localfs", path="/local", config={"local_dir": str(server.data)})

        expect_outage(
            server,
            "mount",
            "/local",
            lambda: shutil.rmtree(server.data),
            replace_directory,
            mount="/local",
            cause="was removed",
            hint="local_dir",
        )


@pytest.mark.integration
@pytest.mark.skipif(os.geteuid() != 0, reason="mounting a loop device requires root")
def test_cache_disk():
    with LoopDisk("xfs") as disk:
        directory = str(disk.path)
        settings = {"directories": [directory], "capacity_bytes": "8MiB", "min_free_bytes": 0}
        with WatchedServer(["/local"], cache={"embedded": {"disk": settings}}) as server:

            def fail_disk():
                disk.cut_power()
                server.post("cache/warm", path="/local", load="subtree")  # writes to the disk

            def replace_disk():
                server.post("disks/drain", directory=directory)
                disk.restart()
                server.post("disks/attach", directory=directory)

            expect_outage(
                server,
                "disk",
                directory,
                fail_disk,
                replace_disk,
                mount="/local",
                cause="EIO|errno=5",
                hint="replace the disk",
            )


def test_hanging_mount_does_not_hide_the_others(redis):
    """The queue and the path locks are in a Redis server that accepts connections but does not respond."""
    cache = {"provider": "embedded", "operation_timeout_ms": 60000, "redis": {"endpoints": [redis.url]}}
    mounts = [{"path": "/queue", "type": "queuefs", "queue": {"in_redis": True}}]
    locks = {"pathlock": {"provider": "cache"}}
    with WatchedServer(["/local", "/memfs"], cache=cache, mounts=mounts, agfs=locks) as server:
        redis.suspend()
        server.data.rmdir()
        down = dict.fromkeys(["/queue", "/local", "pathlock"], "down")
        assert wait_until(lambda: server.unwell() == down), server.health()
        assert server.request("GET", "/ready")[0] == 200, "/memfs can be served"
        redis.resume()
        assert wait_until(lambda: server.unwell() == {"/local": "down"}), server.health()


def test_strict_mode_is_not_ready_without_its_provider(redis):
    with WatchedServer(["/local"], cache={"failure_mode": "strict", **redis_cache(redis)}) as server:
        redis.kill()
        assert wait_until(lambda: server.request("GET", "/ready")[0] == 503), server.health()
        assert server.unwell() == {"/local": "down", "redis": "down"} and not server.use("/local")
        redis.start()
        assert wait_until(lambda: server.request("GET", "/ready")[0] == 200 and server.use("/local")), server.health()


def test_moved_directory_is_down_but_a_shared_one_is_not():
    with WatchedServer(["/local"]) as server, Server() as other:
        moved = server.data.rename(server.home / "moved")
        server.post("mount", fstype="localfs", path="/shared", config={"local_dir": str(other.data)})
        assert wait_until(lambda: server.unwell() == {"/local": "down"}), server.health()
        assert not server.use("/local") and server.use("/shared")
        moved.rename(server.data)
        assert server.use("/local") and wait_until(lambda: not server.unwell()), server.health()


@pytest.mark.integration
def test_python_module():
    run_script("outages.py")
