#!/usr/bin/env python3
# Hit and write latency of three processes or hosts on one bucket, stale reads, and the cost in Redis. Needs root.
"""Usage: bench/run multi_writer [--quick].

The nodes use the Python module, on MinIO with 15 ms added to each request. 1 % of their operations are writes.
Ratios compare passes of the same round. The JSON has their medians, and under "spread" their minimum and maximum.
"""

import contextlib
import json
import os
import statistics
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from delayed_s3 import CONNECTIONS, tls_proxy
from harness import history, upstream
from harness.delaying_proxy import DelayingProxy
from harness.hosts import Host
from harness.nodes import UNLOCKED, Node, Run, local_tree, new_s3_tree
from harness.redis_server import RedisServer
from harness.s3_servers import minio_process
from harness.support import reserved_port

os.environ["AWS_EC2_METADATA_DISABLED"] = "true"

NODES = 3


def timed(node: Node, function: str, *arguments):
    return node.call("run", "harness.timed_calls", function, *arguments)


def on_each(nodes: list[Node], function: str, *arguments) -> list:
    with ThreadPoolExecutor(len(nodes)) as pool:
        return list(pool.map(lambda node: timed(node, function, *arguments), nodes))


def redis_log(redis: RedisServer) -> dict:
    return {"coordination": {"redis": {"endpoints": [redis.url]}}}


def start_nodes(stack, tree: tuple, count: int, separate_hosts: bool, cache=None, options=UNLOCKED, **more) -> list:
    hosts = [stack.enter_context(Host()) for _ in range(count if separate_hosts else 1)]
    return [
        stack.enter_context(Node(tree, hosts[number % len(hosts)], cache, options, **more)) for number in range(count)
    ]


def measure_pass(nodes: list[Node], proxy: DelayingProxy, seconds: float) -> dict:
    on_each(nodes, "warm")
    first = len(proxy.requests)
    results = on_each(nodes, "mixed", seconds)
    requests = Counter(request.kind for request in proxy.requests[first:])
    reads_ns, writes_ns = ([ns for result in results for ns in result[kind]] for kind in (0, 1))
    return {
        "hit_p50_us": statistics.median(reads_ns) / 1e3,
        "write_p50_ms": statistics.median(writes_ns) / 1e6,
        "reads": len(reads_ns),
        "writes": len(writes_ns),
        "requests": requests.total(),
        "record_requests": requests["epoch"],
    }


def measure_latencies(s3_port: int, redis: RedisServer, rounds: int, seconds: float) -> list[dict]:
    """Returns the figures of each round. Each variant has its own proxy, so idle nodes add no requests to another."""
    with contextlib.ExitStack() as stack:
        variants = {}
        for name, count, cache in (("single", 1, None), ("host", NODES, None), ("cluster", NODES, redis_log(redis))):
            proxy = tls_proxy(s3_port)
            nodes = start_nodes(stack, new_s3_tree(proxy.endpoint), count, bool(cache), cache)
            timed(nodes[0], "populate")
            variants[name] = (nodes, proxy)
        figures = []
        for _ in range(rounds):
            passes = {}
            for name, (nodes, proxy) in variants.items():
                passes[name] = measure_pass(nodes, proxy, seconds)
                modes = {node.coordination()["mode"] for node in nodes}
                assert modes == {"redis" if name == "cluster" else "host"}, f"{name}: {modes}"
            single, host, cluster = passes.values()
            # A single process has no misses, so its requests are those of its writes and of the epoch record.
            per_write = (single["requests"] - single["record_requests"]) / single["writes"]
            figures.append(
                {
                    "host_hit_ratio_p50": host["hit_p50_us"] / single["hit_p50_us"],
                    "cluster_hit_ratio_p50": cluster["hit_p50_us"] / single["hit_p50_us"],
                    "cluster_write_ratio_p50": cluster["write_p50_ms"] / single["write_p50_ms"],
                    "backend_requests_per_read": (cluster["requests"] - per_write * cluster["writes"])
                    / cluster["reads"],
                    "backend_requests_per_write": per_write,
                    "backend_requests_per_read_including_writes": cluster["requests"] / cluster["reads"],
                    **{
                        f"{name}_{key}": row[key]
                        for name, row in passes.items()
                        for key in ("hit_p50_us", "write_p50_ms")
                    },
                }
            )
        return figures


def count_stale_reads(s3_port: int, redis: RedisServer, seconds: float) -> dict:
    """Runs the workload and the oracle of tests/multi_writer on both modules, each with its cache in Redis."""
    cache = {"enabled": True, "runtime_enabled": True, "provider": "redis", "redis": {"endpoints": [redis.url]}}
    figures = {}
    for prefix, module in (("", {}), ("upstream_", {"module": upstream.directory()})):
        with contextlib.ExitStack() as stack:
            nodes = start_nodes(
                stack,
                new_s3_tree(tls_proxy(s3_port).endpoint),
                NODES,
                True,
                options={**UNLOCKED, "cache": cache},
                **module,
            )
            run = Run(nodes, seed=1)
            for node in nodes:
                node.call("workload.set_hurried", True)
            time.sleep(seconds)
            calls = {(index, event.start_ns): event.kind for index, event, _ in run.stop()}  # one ls has many events
            stale = Counter(calls.values())
            progress = [node.call("workload.progress") for node in nodes]
            figures |= {
                f"{prefix}stale_reads": stale.total(),
                f"{prefix}stale_file_contents": stale[history.READ],
                f"{prefix}checked_reads": sum(node["reads"] for node in progress),
            }
    return figures


def measure_outside_edits(directory: Path, edits: int) -> dict:
    """The time from an editor's rename() until a process that reads continuously sees the new content."""
    with Node(local_tree(directory)) as node, ThreadPoolExecutor(1) as pool:
        (directory / "file").write_bytes(b"%08d" % 0)
        node.wait_for_hit("/local/file", b"%08d" % 0)
        delays_ms = []
        for number in range(1, edits + 1):
            seen_ns = pool.submit(timed, node, "wait_for_content", "/local/file", b"%08d" % number)
            (directory / "saved").write_bytes(b"%08d" % number)
            time.sleep(0.005)
            start_ns = time.monotonic_ns()
            (directory / "saved").rename(directory / "file")
            delays_ms.append((seen_ns.result() - start_ns) / 1e6)
        assert node.coordination()["mode"] == "host"
    return {
        "outside_edit_p50_ms": statistics.median(delays_ms),
        "outside_edit_p99_ms": statistics.quantiles(delays_ms, n=100)[98],
    }


def redis_usage(redis: RedisServer, action) -> Counter:
    """The scripts, CPU time and bytes of the server during `action`, without those of the measurement."""

    def sample() -> Counter:
        info = dict(line.split(":", 1) for line in redis.cli("INFO", "all").splitlines() if ":" in line)
        scripts = info.get("cmdstat_evalsha", "calls=0").split(",")[0].removeprefix("calls=")
        return Counter(
            scripts=int(scripts),
            seconds=time.monotonic(),
            cpu_us=(float(info["used_cpu_sys"]) + float(info["used_cpu_user"])) * 1e6,
            bytes=int(info["total_net_input_bytes"]) + int(info["total_net_output_bytes"]),
        )

    first, before = sample(), sample()
    action()
    usage = sample()
    usage.subtract(before)
    for key in ("cpu_us", "bytes"):
        usage[key] -= before[key] - first[key]
    return usage


def measure_redis(s3_port: int, rounds: int, seconds: float) -> list[dict]:
    """The cost of a write includes its intent, its commit, and their delivery to the three nodes."""
    figures = []
    with contextlib.ExitStack() as stack:
        redis = stack.enter_context(RedisServer())
        nodes = start_nodes(stack, new_s3_tree(tls_proxy(s3_port, 0).endpoint), NODES, True, redis_log(redis))
        timed(nodes[0], "populate")
        for _ in range(rounds):
            on_each(nodes, "warm")
            polls = redis_usage(redis, lambda: on_each(nodes, "read_slowly", seconds))
            poll = {key: polls[key] / polls["scripts"] for key in ("cpu_us", "bytes")}
            time.sleep(1.1)  # the nodes become idle
            count = int(seconds * 60)
            writes = redis_usage(redis, lambda: timed(nodes[0], "write_many", count))
            write = {key: (writes[key] - (writes["scripts"] - 2 * count) * poll[key]) / count for key in poll}
            figures.append(
                {
                    "redis_polls_per_second_per_busy_node": polls["scripts"] / polls["seconds"] / NODES,
                    "redis_poll_cpu_us": poll["cpu_us"],
                    "redis_poll_bytes": poll["bytes"],
                    "redis_write_cpu_us": write["cpu_us"],
                    "redis_write_bytes": write["bytes"],
                }
            )
    return figures


def main() -> None:
    if sys.argv[1:] not in ([], ["--quick"]) or os.geteuid() != 0:
        sys.exit(__doc__ + "It must run as root.")
    rounds, seconds = (3, 2) if sys.argv[1:] else (7, 5)
    with (
        tempfile.TemporaryDirectory() as folder,
        reserved_port() as port,
        minio_process(Path(folder), port),
        RedisServer() as redis,
    ):
        tempfile.tempdir = os.environ["XDG_STATE_HOME"] = os.environ["XDG_RUNTIME_DIR"] = folder
        figures = [
            latencies | costs
            for latencies, costs in zip(
                measure_latencies(port, redis, rounds, seconds), measure_redis(port, rounds, seconds / 2)
            )
        ]
        single = count_stale_reads(port, redis, 2 * seconds) | measure_outside_edits(Path(folder, "tree"), 300 * rounds)
    result = {key: round(statistics.median(row[key] for row in figures), 4) for key in figures[0]}
    spread = {key: [round(bound(row[key] for row in figures), 4) for bound in (min, max)] for key in result}
    result |= {key: round(value, 3) for key, value in single.items()}
    for key, value in result.items():
        print(f"{key:44}{value:12}" + ("   {} to {}".format(*spread[key]) if key in spread else ""))

    print(f"\nPolls of busy nodes at these costs:\n{'nodes':>8}{'polls/s':>12}{'Redis CPUs':>12}{'MB/s':>10}")
    limits = {}
    for count in (10, 100, 1000):
        polls = count * result["redis_polls_per_second_per_busy_node"]
        limits[count] = {
            "polls_per_second": round(polls),
            "redis_cpus": round(polls * result["redis_poll_cpu_us"] / 1e6, 2),
            "megabytes_per_second": round(polls * result["redis_poll_bytes"] / 1e6, 2),
        }
        print("{:8}{:12}{:12}{:10}".format(count, *limits[count].values()))
    print(json.dumps({"bench": "multi_writer", **result, **CONNECTIONS, "spread": spread, "limits": limits}))


if __name__ == "__main__":
    main()
