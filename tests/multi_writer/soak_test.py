"""Two servers on different hosts share a bucket and a Redis log, under mixed load and repeated faults.

No read may be wrong, no write may be lost, and the servers' memory, threads and descriptors must not grow.
The test takes 30 minutes with RAGFS_TEST_FULL=1, and otherwise 40 seconds. RAGFS_SOAK_SECONDS sets another length.
"""

import contextlib
import itertools
import json
import os
import signal
import statistics
import time
from collections import Counter
from pathlib import Path

import pytest

from hosts import Host, Link
from http_workload import ROOT, Workload
from nodes import port_of
from ragfs_server import Server
from s3_servers import KEY, SECRET
from support import FULL, stress_seed

pytestmark = [pytest.mark.full, pytest.mark.serial]

SECONDS = int(os.environ.get("RAGFS_SOAK_SECONDS") or (1800 if FULL else 40))
IS_LONG = SECONDS >= 600
ROUND_S = 15 if IS_LONG else 3
ROUNDS = max(12, SECONDS // ROUND_S)
FAULT_S = 2.5  # longer than every lease
RECOVERY_S = 600  # repeated failures of the log can suspend it for five minutes
MIN_HIT_RATIO = 0.5
# The allowed growth from the second to the last quarter of the run. A short run ends before all pools are full.
MAX_GROWTH = ({"RSS, MiB": 12, "threads": 8, "descriptors": 16} if IS_LONG
              else {"RSS, MiB": 32, "threads": 32, "descriptors": 48})
SERIES = {"hits": "ragfs_cache_file_hit_total", "misses": "ragfs_cache_file_miss_total",
          "version checks": "ragfs_cache_revalidated_total", "disk hits": "ragfs_store_disk_hits_total",
          "corrupt disk records": "ragfs_store_disk_corrupt_records_total", "S3 retries": "ragfs_s3_retries_total",
          "epoch changes": "ragfs_cache_coordination_epoch_changes_total"}


class Deployment:
    """The servers and their dependencies. Each fault is a method that returns when the fault has ended."""

    def __init__(self, stack: contextlib.ExitStack, endpoint: str, redis, seed: int):
        self._stack, self._redis = stack, redis
        self._s3_link, self._redis_link = (stack.enter_context(Link(port)) for port in (port_of(endpoint), redis.port))
        # Small caches and thread pools reach their limits during the warm-up.
        disk = {"directories": ["disk"], "capacity_bytes": "16MiB", "bucket_bytes": "1MiB"}
        self.servers = [self.start_server(embedded={"dram_bytes": "2MiB", "disk": disk}),
                        self.start_server(embedded={"dram_bytes": "8MiB", "disk": disk})]
        self.load = Workload(self.servers, seed)
        self._victims = itertools.cycle(self.servers)

    def start_server(self, **cache) -> Server:
        host = self._stack.enter_context(Host())
        s3 = {"bucket": "tree", "endpoint": f"http://127.0.0.1:{self._s3_link.port}", "access_key_id": KEY,
              "secret_access_key_env": "S3_SECRET"}
        cache["prefetch"] = {"concurrency": 4}
        cache["coordination"] = {"redis": {"endpoints": [f"redis://127.0.0.1:{self._redis_link.port}"]}}
        server = self._stack.enter_context(host.call(
            Server, mounts=f"      - {json.dumps({'path': ROOT, 'type': 's3fs', 's3': s3})}\n", cache=json.dumps(cache),
            environment={**host.variables, "S3_SECRET": SECRET}, before=lambda home: (home / "disk").mkdir()))
        assert server.url, server.start_error
        self._stack.push(lambda error, *_: print(f"Server log:\n{server.stderr()[-4000:]}") if error else None)
        return server

    def counters(self) -> Counter:
        """The sums of SERIES over the servers."""
        sums = Counter()
        for server in self.servers:
            for line in server.request("GET", "/metrics")[2].decode().splitlines():
                if not line.startswith("#"):
                    sums[line.split()[0].partition("{")[0]] += float(line.rpartition(" ")[2])
        return Counter({name: int(sums[series]) for name, series in SERIES.items()})

    def fail_s3_requests(self) -> None:
        self._s3_link.error_ratio = 0.3
        time.sleep(FAULT_S)
        self._s3_link.error_ratio = 0

    def delay_s3_requests(self) -> None:
        self._s3_link.delay_s = 0.3
        time.sleep(FAULT_S)
        self._s3_link.delay_s = 0

    def drop_s3_connections(self) -> None:
        self._s3_link.cut()
        time.sleep(FAULT_S / 5)
        self._s3_link.heal()

    def pause_server(self) -> None:
        self.load.paused = server = next(self._victims)
        server.process.send_signal(signal.SIGSTOP)
        try:
            time.sleep(FAULT_S)
        finally:
            server.process.send_signal(signal.SIGCONT)
            self.load.paused = None

    def reload_servers(self) -> None:
        for server in self.servers:
            server.process.send_signal(signal.SIGHUP)

    def damage_cache_files(self) -> None:
        for file in (file for server in self.servers for file in (server.home / "disk").rglob("*")):
            with contextlib.suppress(FileNotFoundError, IsADirectoryError), open(file, "r+b") as opened:
                for offset in range(10_000, file.stat().st_size - 8, 100_000):
                    os.pwrite(opened.fileno(), os.urandom(8), offset)

    def restart_redis(self) -> None:
        """Redis returns with an old copy of the log."""
        assert self._redis.cli("SAVE") == "OK"
        time.sleep(1)
        self._redis.kill()
        self._redis.start()

    def pause_redis(self) -> None:
        self._redis.suspend()
        time.sleep(FAULT_S)
        self._redis.resume()

    def flush_redis(self) -> None:
        assert self._redis.cli("FLUSHALL") == "OK"

    def drop_redis_connections(self) -> None:
        self._redis_link.cut()
        self._redis_link.heal()

    def schedule(self) -> list:
        """The fault of each round. Redis fails rarely, because each failure doubles the time without a log."""
        frequent = [self.fail_s3_requests, self.delay_s3_requests, self.pause_server, self.damage_cache_files,
                    self.drop_s3_connections, self.reload_servers]
        rare = [self.restart_redis, self.pause_redis, self.flush_redis, self.drop_redis_connections]
        faults = list(itertools.islice(itertools.cycle(frequent), ROUNDS))
        for number, fault in enumerate(rare if IS_LONG else rare[:1]):
            faults.insert(ROUNDS * (2 * number + 1) // 9 + 3, fault)
        return faults[:ROUNDS]

    def wait_for_hits(self) -> None:
        """Continues the load until most reads need no request to S3."""
        deadline = time.monotonic() + RECOVERY_S
        while True:
            before = self.counters()
            with self.load.running():
                time.sleep(2)
            if hit_ratios(window := self.counters() - before)[1] >= MIN_HIT_RATIO:
                return
            assert time.monotonic() < deadline, f"too few hits: {window}"


def hit_ratios(counters: Counter) -> tuple[float, float]:
    """The shares of file reads that were served from the cache: all, and those that needed no version check."""
    reads = max(1, counters["hits"] + counters["misses"])
    return (counters["hits"] + counters["version checks"]) / reads, counters["hits"] / reads


def descriptors(server: Server) -> int:
    """Omits one descriptor for each existing file of the disk tier, because their number varies with the load."""
    targets = []
    for link in Path(f"/proc/{server.process.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            targets.append(os.readlink(link))
    return len(targets) - len({target for target in targets if target.endswith(".data")})


def resources(server: Server) -> dict:
    assert server.alive()
    return {"RSS, MiB": server.memory_bytes() / 2**20, "descriptors": descriptors(server),
            "threads": len(list(Path(f"/proc/{server.process.pid}/task").iterdir()))}


def growing_resources(samples: list[list[dict]]) -> list[str]:
    """Takes resources() by round and server, and prints the median of each quarter. The first is the warm-up."""
    growing = []
    for number, rounds in enumerate(zip(*samples), start=1):
        for name, limit in MAX_GROWTH.items():
            values = [sample[name] for sample in rounds]
            medians = [statistics.median(values[len(values) * part // 4:len(values) * (part + 1) // 4])
                       for part in range(4)]
            line = f"server {number}, {name}, by quarter: {', '.join(f'{median:.1f}' for median in medians)}"
            print(f"{line}; maximum {max(values):.1f}")
            if medians[3] - medians[1] > limit:
                growing.append(line)
    return growing


def test_soak(minio, redis):
    with contextlib.ExitStack() as stack:
        soak(Deployment(stack, minio, redis, stress_seed(1)))


def soak(deployment: Deployment) -> None:
    load, samples, faults = deployment.load, [], deployment.schedule()
    load.populate()
    deployment.wait_for_hits()
    started = time.monotonic()
    for number, inject in enumerate(faults, start=1):
        with load.running():
            end = time.monotonic() + ROUND_S
            time.sleep(ROUND_S / 10)
            inject()
            time.sleep(max(0, end - time.monotonic()))
        samples.append([resources(server) for server in deployment.servers])
        print(f"round {number} of {ROUNDS}, {inject.__name__}: {dict(load.counts)}; RSS/descriptors/threads:",
              *("/".join(f"{value:.0f}" for value in sample.values()) for sample in samples[-1]), flush=True)
    deployment.wait_for_hits()
    counters = deployment.counters()
    for server in [*deployment.servers, deployment.start_server(enabled=False)]:  # the last finds lost writes
        load.read_all(server)

    cached, unchecked = hit_ratios(counters)
    print(f"{time.monotonic() - started:.0f} s, {ROUNDS} faults, {dict(load.counts)}: no wrong read, no lost write")
    print(f"hit ratio {cached:.3f}, without a version check {unchecked:.3f}; {dict(counters)}")
    assert not growing_resources(samples)
    assert (unchecked if IS_LONG else cached) >= MIN_HIT_RATIO
    assert load.counts["failures"] <= 0.05 * load.counts.total(), load.last_failure
    effects = ["disk hits", "epoch changes", *(["S3 retries", "corrupt disk records"] if IS_LONG else [])]
    assert all(counters[name] for name in effects), "a fault had no effect, or the disk tier was not used"
    assert [server.stop() for server in deployment.servers] == [0, 0]
