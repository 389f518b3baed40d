"""Each shared provider loses one of three nodes, or is slow. `bench/run degraded` measures the same faults."""

import os
import re
import statistics
import subprocess
import time

import pytest

from harness.cache_clusters import CLUSTERS, MooncakeWithStandby, RedisCluster, YuanrongCluster, new_site, redis_cli
from harness.demo_nodes import Files, Node, Site, wait_for
from harness.engine_servers import private_network
from harness.levels import full
from harness.s3_servers import KEY, SECRET, minio_process

pytestmark = pytest.mark.integration
ENGINE_TIMEOUT_S = 0.5


@pytest.fixture
def site():
    with private_network(), new_site() as started:
        yield started


def counter(node: Node, name: str) -> int:
    return node.get("cache/stats")["counters"][name]


def timed(call, files: Files) -> list[float]:
    """Calls `call(path, content)` for each file, at most twenty times a second. Returns the seconds of each call."""
    times_s = []
    for file in files.items():
        start_s = time.monotonic()
        call(*file)
        times_s.append(time.monotonic() - start_s)
        time.sleep(max(0, 0.05 - times_s[-1]))
    return times_s


def is_cached(node: Node, files: Files) -> bool:
    """Checks the contents too. A few calls time out on a busy machine."""
    return node.read(files) <= 0.05


def start_hosts(cluster, files: Files, **settings) -> list[Node]:
    """Without a near cache, every read asks the provider, and would find an outdated entry there."""
    hosts = cluster.hosts(near_cache_bytes=0, **settings)
    wait_for("the fills", lambda: is_cached(hosts[0], files))
    hosts[1].read(dict(list(files.items())[:8]))
    return hosts


def changed(files: Files, count: int) -> Files:
    return {path: os.urandom(4096) for path in list(files)[:count]}


def wait_until_shared(writer: Node, reader: Node, files: Files) -> None:
    for node in (reader, writer):
        wait_for("hits and a healthy provider", lambda: is_cached(node, files) and not node.provider_problem())


@pytest.mark.parametrize(
    ("provider", "fault"),
    [
        ("redis", "stopped"),
        full("mooncake", "stopped"),
        full("yuanrong", "stopped"),
        *(full(provider, "killed") for provider in CLUSTERS),
    ],
)
def test_lost_node_costs_only_its_share(site: Site, provider, fault):
    files, cluster = site.add_files(90), CLUSTERS[provider](site)
    writer, reader = start_hosts(cluster, files)
    node = {"redis": f"node 127.0.0.1:{cluster.victim.port}", "mooncake": r"storage node at 127.0.0.1:\d+"}
    problems = []

    def read_and_watch(path: str, content: bytes) -> None:
        reader.check(path, content)
        problems.append(reader.provider_problem())

    def is_reported() -> bool:
        return any(re.search(f"some calls .*{node.get(provider, '')}", problem) for problem in problems)

    with cluster.failing(fault):
        times_s = timed(read_and_watch, files)
        assert counter(reader, "bytes_from_backend") > 0
        assert sum(time_s >= ENGINE_TIMEOUT_S for time_s in times_s) <= 5, times_s
        wait_for("the health report", lambda: is_reported() or not timed(read_and_watch, files), seconds=20)
        # While the CPUs are overloaded, SQLite is faster than the healthy nodes too, and bypassing them is correct.
        some = dict(list(files.items())[-30:])
        wait_for("hits on the other nodes", lambda: reader.read(some, pause_s=0.02) < 0.75, seconds=20)
        for _ in range(2):  # an abandoned put of the first round may be applied last
            files |= (update := changed(files, 15))
            times_s = timed(writer.write, update)
            reader.read(update)
        assert sum(time_s >= ENGINE_TIMEOUT_S for time_s in times_s) <= 2, times_s
    wait_until_shared(writer, reader, files)


@pytest.mark.parametrize(
    ("provider", "fault"), [("redis", "killed"), full("redis", "stopped"), full("mooncake", "stopped")]
)
def test_idle_host_tells_a_lost_node_from_a_lost_provider(site: Site, provider, fault):
    cluster = CLUSTERS[provider](site)
    host = Node(site, "idle", cluster.caches[0]).healthy()
    with cluster.failing(fault):
        wait_for("degraded", lambda: re.match(r"some calls .*127.0.0.1:\d+", host.provider_problem()), seconds=20)
        for server in cluster.servers:
            if server is not cluster.victim:
                server.kill()
        wait_for("down", lambda: host.provider_problem().startswith("the provider is failing"), seconds=20)


@pytest.mark.full
@pytest.mark.serial
@pytest.mark.parametrize(("provider", "limit_s"), [("redis", 1), ("mooncake", 6)])
def test_command_does_not_wait_long_for_a_node_that_hangs(site: Site, provider, limit_s):
    files, cluster = site.add_files(1), CLUSTERS[provider](site)
    config = site.config("command", site.mount, cluster.caches[0])
    with cluster.failing("stopped"):
        assert max(timed(lambda path, _: site.ragfs("-c", config, "stat", path), files)) < limit_s


@pytest.mark.full
@pytest.mark.parametrize("provider", CLUSTERS)
def test_late_provider_is_bypassed_until_it_is_fast(site: Site, provider):
    files, cluster = site.add_files(100) | site.add_files(2, 4 << 20), CLUSTERS[provider](site, has_links=True)
    writer, reader = start_hosts(cluster, files)
    with cluster.failing("late"):
        assert statistics.median(timed(reader.check, files)) < 0.1
        assert reader.provider_problem() and counter(reader, "provider_bypassed") > 0
        for host in (reader, writer):
            files |= (update := changed(files, 20))
            assert statistics.median(timed(host.write, update)) < 0.2
    wait_until_shared(writer, reader, files)


@pytest.mark.full
@pytest.mark.serial
@pytest.mark.parametrize("provider", ["mooncake", "yuanrong"])
def test_healthy_engine_keeps_its_hits_on_a_busy_machine(site: Site, provider):
    files = site.add_files(300)
    _, reader = start_hosts(CLUSTERS[provider](site), files)
    for _ in range(4 * os.cpu_count()):
        busy = site.enter_context(subprocess.Popen(["sh", "-c", "while :; do :; done"], start_new_session=True))
        site.callback(busy.kill)
    assert reader.read(files) <= 0.02


@pytest.mark.full
@pytest.mark.parametrize("holds_log", [False, True])
def test_log_in_the_cluster_that_loses_a_node(site: Site, holds_log):
    site.enter_context(minio_process(site.home / "minio", port := site.port()))
    site.variables |= {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_REGION": "us-east-1"}
    site.mount = {"path": "/", "type": "s3fs", "s3": {"bucket": "tree", "endpoint": f"http://127.0.0.1:{port}"}}
    files, cluster = site.add_files(90), RedisCluster(site)
    writer, reader = start_hosts(cluster, files, has_own_log=False)
    cluster.victim = next(server for server in cluster.servers if ("{" in redis_cli(server, "KEYS", "*")) == holds_log)
    with cluster.failing("stopped"):
        files |= (update := changed(files, 10))
        timed(writer.write, update)
        assert statistics.fmean(timed(reader.check, files)) < 0.1
        assert counter(reader, "bytes_from_backend") / 4096 / len(files) < 0.75
    wait_until_shared(writer, reader, files)


@pytest.mark.full
@pytest.mark.parametrize("fault", ["killed", "stopped"])
def test_host_leaves_its_own_failed_worker(site: Site, fault):
    files, cluster = site.add_files(60), YuanrongCluster(site)
    cluster.caches[1]["yuanrong"]["other_workers"] = [f"127.0.0.1:{cluster.workers[2].port}"]
    cluster.victim = cluster.workers[1]
    _, reader = start_hosts(cluster, files)
    with cluster.failing(fault):
        wait_for("hits through the other worker", lambda: reader.read(files, pause_s=0.05) < 0.75, seconds=40)


@pytest.mark.full
@pytest.mark.parametrize("fault", ["killed", "stopped"])
def test_standby_master_of_mooncake_takes_over(site: Site, fault):
    files, cluster = site.add_files(20), MooncakeWithStandby(site)
    writer, reader = start_hosts(cluster, files)
    with cluster.failing(fault):
        files |= (update := changed(files, 5))
        timed(writer.write, update)
        wait_until_shared(writer, reader, files)
    wait_until_shared(writer, reader, files)
