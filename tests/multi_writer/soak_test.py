"""Two servers and a FUSE mount on three hosts share a bucket, a Redis log and a backup, under load and repeated faults.

No read may be wrong, no write may be lost, and the memory, threads and descriptors of these nodes must not grow.
At the end, the backup must equal the primary. malloc and all pools have their default settings.
The test takes 30 minutes with RAGFS_TEST_FULL=1, and otherwise 40 seconds. RAGFS_SOAK_SECONDS sets another length.
"""

import contextlib
import itertools
import os
import signal
import statistics
import time
from collections import Counter
from pathlib import Path

import pytest

from harness.config import HITS, agfs_config, write_config
from harness.fuse_mount import Mount
from harness.hosts import Host, Link
from harness.mirrored import Prefix, files_of, make_public
from harness.nodes import port_of
from harness.s3_servers import KEY, SECRET
from harness.server import Server
from harness.support import FULL, stress_seed
from http_workload import ROOT, Workload

pytestmark = [pytest.mark.full, pytest.mark.serial]

SECONDS = int(os.environ.get("RAGFS_SOAK_SECONDS") or (1800 if FULL else 40))
IS_LONG = SECONDS >= 600
ROUND_S = 15 if IS_LONG else 3
ROUNDS = max(12, SECONDS // ROUND_S)
FAULT_S = 2.5  # longer than every lease
RECOVERY_S = 600  # repeated failures of the log can suspend it for five minutes
# Only the next comparison, after five minutes, repairs a request that took effect late. That is rare in a short run.
BACKUP_DELAY_S = 600 if IS_LONG else 120
MIN_HIT_RATIO = 0.5
MAX_FAILED = {"reads": 0.05, "mutations": 0.3}  # the share on each node; all moves fail while the log is suspended
# The allowed growth from the second to the last quarter of the run. A short run ends before all pools are full.
MAX_GROWTH = (
    {"RSS, MiB": 12, "threads": 8, "other descriptors": 8}
    if IS_LONG
    else {"RSS, MiB": 32, "threads": 32, "sockets": 128, "other descriptors": 48}
)
# A backup that catches up opens about 200 sockets, which stay for two minutes. The count of a round therefore depends
# on the last fault, so a long run compares the first round with the quiet time after the last one.
MAX_SOCKET_GROWTH, SOCKETS_CLOSE_S = 40, 420
ENVIRONMENT = {"S3_SECRET": SECRET}
SERIES = {
    "hits": "ragfs_cache_file_hit_total",
    "misses": "ragfs_cache_file_miss_total",
    "version checks": "ragfs_cache_revalidated_total",
    "disk hits": "ragfs_store_disk_hits_total",
    "corrupt disk records": "ragfs_store_disk_corrupt_records_total",
    "S3 retries": "ragfs_s3_retries_total",
    "epoch changes": "ragfs_cache_coordination_epoch_changes_total",
    "backup errors": "ragfs_multiwrite_errors_total",
}


def s3_settings(storage: Prefix) -> dict:
    return {
        "type": "s3fs",
        "s3": {
            "bucket": "tree",
            "prefix": storage.name,
            "endpoint": storage.parameters["endpoint"],
            "access_key_id": KEY,
            "secret_access_key_env": "S3_SECRET",
        },
    }


class Deployment:
    """The nodes and their dependencies. Each fault is a method that returns when the fault has ended."""

    def __init__(self, stack: contextlib.ExitStack, endpoint: str, redis, home: Path, seed: int):
        self._stack, self._redis = stack, redis
        self._s3_link, backup_link, self._redis_link = (
            stack.enter_context(Link(port)) for port in (port_of(endpoint), port_of(endpoint), redis.port)
        )
        self._s3_link.random.seed(seed)
        make_public(endpoint)
        self.primary, self.backup = Prefix(endpoint, self._s3_link), Prefix(endpoint, backup_link)
        self._tree = {
            "path": ROOT,
            **HITS,
            **s3_settings(self.primary),
            "backups": [{"name": "b", **s3_settings(self.backup)}],
        }
        self._cache = {"coordination": {"redis": {"endpoints": [f"redis://127.0.0.1:{self._redis_link.port}"]}}}
        # Small caches reach their limits during the warm-up.
        disk = {"directories": ["disk"], "capacity_bytes": "16MiB"}
        self.servers = [
            self.start_server(embedded={"dram_bytes": "2MiB", "disk": disk}),
            self.start_server(embedded={"dram_bytes": "8MiB", "disk": disk}),
        ]
        self.mount = self.start_mount(home, embedded={"dram_bytes": "4MiB", "disk": disk})
        self._disks = [home / "disk", *(server.home / "disk" for server in self.servers)]
        self.nodes = {"mount": self.mount, "server 1": self.servers[0], "server 2": self.servers[1]}
        self.load = Workload(list(self.nodes.values()), seed)
        self._victims = itertools.cycle(self.nodes.values())

    def start_mount(self, home: Path, **cache) -> Mount:
        """Uses the real host, so that all threads of the test see the mount."""
        (home / "disk").mkdir(parents=True)
        config = home / "ragfs.yaml"
        write_config(config, agfs_config(mounts=[self._tree], cache=self._cache | cache))
        return self._stack.enter_context(Mount(["-c", config], home / "mount", env=ENVIRONMENT))

    def start_server(self, **cache) -> Server:
        host = self._stack.enter_context(Host())
        server = self._stack.enter_context(
            host.call(
                Server,
                mounts=[self._tree],
                cache=self._cache | cache,
                environment=host.variables | ENVIRONMENT,
                before=lambda home: (home / "disk").mkdir(),
            )
        )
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

    def pause_node(self) -> None:
        self.load.paused = node = next(self._victims)
        node.process.send_signal(signal.SIGSTOP)
        try:
            time.sleep(FAULT_S)
        finally:
            node.process.send_signal(signal.SIGCONT)
            self.load.paused = None

    def reload_nodes(self) -> None:
        for node in self.nodes.values():
            node.process.send_signal(signal.SIGHUP)

    def damage_cache_files(self) -> None:
        for file in (file for disk in self._disks for file in disk.rglob("*")):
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
        frequent = [
            self.fail_s3_requests,
            self.delay_s3_requests,
            self.pause_node,
            self.damage_cache_files,
            self.drop_s3_connections,
            self.reload_nodes,
        ]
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

    def check_backup(self) -> None:
        """Waits for the running mirrors. A new server would hide their mistakes, because it compares the trees."""
        started = time.monotonic()
        while not (report := self.mount.json("backup", "verify", code=None)).get("equal"):
            assert time.monotonic() < started + BACKUP_DELAY_S, report
            time.sleep(5)
        print(f"the backup is equal after {time.monotonic() - started:.0f} s: {report['backups']}")
        originals, copies = files_of(self.primary), files_of(self.backup)
        assert originals and not {name for name, _ in originals.items() ^ copies.items()}


def hit_ratios(counters: Counter) -> tuple[float, float]:
    """The shares of file reads that were served from the cache: all, and those that needed no version check."""
    reads = max(1, counters["hits"] + counters["misses"])
    return (counters["hits"] + counters["version checks"]) / reads, counters["hits"] / reads


def descriptors(process: Path) -> dict[str, int]:
    """Omits one descriptor for each existing file of the disk tier, because their number varies with the load."""
    targets = []
    for link in (process / "fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            targets.append(os.readlink(link))
    sockets = sum(target.startswith("socket:") for target in targets)
    cache_files = {target for target in targets if target.endswith(".data")}
    return {"sockets": sockets, "other descriptors": len(targets) - sockets - len(cache_files)}


def resources(node: Server | Mount) -> dict:
    assert node.process.poll() is None
    process = Path(f"/proc/{node.process.pid}")
    return {
        "RSS, MiB": int((process / "statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 2**20,
        **descriptors(process),
        "threads": len(list((process / "task").iterdir())),
    }


def growing_resources(node_names, samples: list[list[dict]]) -> list[str]:
    """Takes resources() by round and node, and prints the median of each quarter. The first is the warm-up."""
    growing = []
    for node_name, rounds in zip(node_names, zip(*samples)):
        for name, limit in MAX_GROWTH.items():
            values = [sample[name] for sample in rounds]
            medians = [
                statistics.median(values[len(values) * part // 4 : len(values) * (part + 1) // 4]) for part in range(4)
            ]
            line = f"{node_name}, {name}, by quarter: {', '.join(f'{median:.1f}' for median in medians)}"
            print(f"{line}; maximum {max(values):.1f}")
            if medians[3] - medians[1] > limit:
                growing.append(line)
    return growing


def leaked_sockets(deployment: Deployment, first: list[dict]) -> dict[str, int]:
    """Continues the load without faults. Returns the counts of the nodes that never get back near those in `first`."""
    limits = {name: sample["sockets"] + MAX_SOCKET_GROWTH for name, sample in zip(deployment.nodes, first)}
    counts, deadline = dict.fromkeys(limits), time.monotonic() + SOCKETS_CLOSE_S
    while counts and time.monotonic() < deadline:
        with deployment.load.running():
            time.sleep(5)
        counts = {name: resources(deployment.nodes[name])["sockets"] for name in counts}
        print(f"sockets without faults: {counts}; limits: {limits}", flush=True)
        counts = {name: count for name, count in counts.items() if count > limits[name]}
    return counts


def run_rounds(deployment: Deployment) -> list[list[dict]]:
    """Returns resources() by round and node."""
    load, backup_link, samples = deployment.load, deployment.backup.link, []
    for number, inject in enumerate(deployment.schedule(), start=1):
        is_backup_down = number % 7 in (3, 4)  # with this period, the outages overlap each of the frequent faults
        with load.running():
            end = time.monotonic() + ROUND_S
            time.sleep(ROUND_S / 10)
            (backup_link.cut if is_backup_down else backup_link.heal)()
            inject()
            time.sleep(max(0, end - time.monotonic()))
        samples.append([resources(node) for node in deployment.nodes.values()])
        print(
            f"round {number} of {ROUNDS}, {inject.__name__}{', backup down' if is_backup_down else ''}:",
            f"{load.totals()}; RSS/sockets/other descriptors/threads:",
            *("/".join(f"{value:.0f}" for value in sample.values()) for sample in samples[-1]),
            flush=True,
        )
    backup_link.heal()
    return samples


def test_soak(minio, redis, tmp_path):
    with contextlib.ExitStack() as stack:
        soak(Deployment(stack, minio, redis, tmp_path / "fuse", stress_seed(1)))


def soak(deployment: Deployment) -> None:
    load, nodes = deployment.load, deployment.nodes
    load.populate(deployment.servers[0])
    deployment.wait_for_hits()
    started = time.monotonic()
    samples = run_rounds(deployment)
    growing = growing_resources(nodes, samples)
    deployment.wait_for_hits()
    leaked = leaked_sockets(deployment, samples[0]) if IS_LONG else {}
    counters, mount_stats = deployment.counters(), deployment.mount.json("stats")
    cached, unchecked = hit_ratios(counters)
    print(f"servers: hit ratio {cached:.3f}, without a version check {unchecked:.3f}; {dict(counters)}")
    print(f"mount: hit ratio {mount_stats['hit_ratio']:.3f}; {mount_stats['fuse']}")
    for name, node in nodes.items():
        print(f"{name}: {dict(load.counts[node])}; last failure: {load.last_failures.get(node)}")
        load.read_all(node)
    deployment.check_backup()
    load.read_all(deployment.start_server(enabled=False))  # finds lost writes
    print(f"{time.monotonic() - started:.0f} s, {ROUNDS} faults, {load.totals()}: no wrong read, no lost write")

    assert [node.stop() for node in nodes.values()] == [0, 0, 0]
    assert not load.unexpected
    assert not growing and not leaked
    assert (unchecked if IS_LONG else cached) >= MIN_HIT_RATIO
    assert mount_stats["hit_ratio"] >= MIN_HIT_RATIO or not IS_LONG
    for counts, (kind, share) in itertools.product(load.counts.values(), MAX_FAILED.items()):
        assert counts[f"failed {kind}"] < share * (counts[kind] + counts[f"failed {kind}"])
    effects = ["disk hits", "epoch changes", "backup errors"]
    effects += ["S3 retries", "corrupt disk records"] if IS_LONG else []
    assert all(counters[name] for name in effects), "a fault had no effect, or the disk tier was not used"
