#!/usr/bin/env python3
# Reads from S3 while one of three cache nodes is lost, or the provider is slow. Needs root.
"""Compares a host whose cache provider is failing with a host without a cache.

Each provider runs on three nodes with default timeouts, and the log has its own Redis. Two simulated hosts run
`ragfs serve` on an exclusive mount, without prefetching. The first caches 600 files from S3. Then one node is killed or
stopped with SIGSTOP, or all replies to the second host are 200 ms late. For a minute, the second host reads ten of the
files a second, each once. A server without a cache reads a copy of each file directly afterwards. The share from S3
covers the second half of that minute.

Meanwhile, the first host rewrites one of twelve other files each second, and the second host must return the new
content. It checks them again after the node has returned, with an empty near cache.
"""

import argparse
import itertools
import json
import os
import signal
import statistics
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from delayed_s3 import BUCKET, CONNECTIONS, CREDENTIALS, LATENCY_MS, DelayedBucket
from harness.cache_clusters import CLUSTERS, new_site
from harness.demo_nodes import Files, Node
from harness.engine_servers import private_network
from paired import print_table, progress
from store_tls import trust_variables

CASES = [f"{provider}_{fault}" for provider in CLUSTERS for fault in ("killed", "stopped", "late")]
READS_PER_S, REWRITTEN_FILES, RETURN_S = 10, 12, 10
TARGETS = {"mean_over_uncached": 1.5, "from_backend": 0.5, "wrong_reads": 0}


class Read(NamedTuple):
    time_ms: float
    is_wrong: bool


def read(node: Node, path: str, content: bytes) -> Read:
    start_s = time.perf_counter()
    reply = node.request("GET", f"files?path={path}")
    return Read((time.perf_counter() - start_s) * 1000, reply != content)


def paced(items, per_s: float):
    for item in items:
        next_s = time.monotonic() + 1 / per_s
        yield item
        time.sleep(max(0, next_s - time.monotonic()))


def rewrite(writer: Node, reader: Node, files: Files, seconds: int) -> int:
    """Changes one of `files` a second, and reads it on the other host. Returns the number of wrong reads."""
    wrong = 0
    for path in paced(itertools.islice(itertools.cycle(files), seconds), 1):
        files[path] = os.urandom(4096)
        writer.write(path, files[path])
        wrong += read(reader, path, files[path]).is_wrong
    return wrong


def measure(case: str, bucket: DelayedBucket, seconds: int) -> dict:
    progress(case)
    provider, fault = case.split("_")
    with new_site() as site, ThreadPoolExecutor(4) as threads:
        proxy = bucket.proxy()
        site.variables |= CREDENTIALS | trust_variables()
        s3 = {"bucket": BUCKET, "prefix": case, "endpoint": proxy.endpoint}
        site.mount = {"path": "/", "type": "s3fs", "exclusive": True, "s3": s3}
        files, rewritten = site.add_files(seconds * READS_PER_S), site.add_files(REWRITTEN_FILES)
        bucket.copy(f"{case}/files0", f"uncached-{case}/files0")  # a host without the log must not join the tree
        uncached = Node(site, "uncached", {"enabled": False}, site.mount | {"s3": s3 | {"prefix": f"uncached-{case}"}})
        cluster = CLUSTERS[provider](site, has_links=fault == "late")
        writer, reader = cluster.hosts()
        writer.read(files | rewritten)
        reader.read(rewritten)
        proxy.requests.clear()

        with cluster.failing(fault):
            rewrites = threads.submit(rewrite, writer, reader, rewritten, seconds)
            states = threads.submit(lambda: [reader.get("health")["status"] for _ in paced(range(seconds), 1)])
            ours, theirs = zip(
                *[(read(reader, *file), read(uncached, *file)) for file in paced(files.items(), READS_PER_S)]
            )
            wrong = rewrites.result() + sum(one.is_wrong for one in ours)
            fetched = {request.text for request in proxy.requests}
        cluster.victim.ready()
        reader.restart()  # its near cache would hide the outdated entries of the node that has returned
        reader.healthy()
        wrong += sum(read(reader, *file).is_wrong for file in paced(rewritten.items(), READS_PER_S))
        wrong += rewrite(writer, reader, rewritten, min(RETURN_S, seconds // 6))

    mean_ms, uncached_ms = (statistics.fmean(one.time_ms for one in reads) for reads in (ours, theirs))
    from_backend = statistics.fmean(f"GET {case}{path}" in fetched for path in list(files)[len(files) // 2 :])
    return {
        "mean_ms": round(mean_ms, 1),
        "uncached_ms": round(uncached_ms, 1),
        "mean_over_uncached": round(mean_ms / uncached_ms, 2),
        "from_backend": round(from_backend, 2),
        "degraded_s": states.result().count("degraded"),
        "wrong_reads": wrong,
    }


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="bench/run degraded", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--quick", action="store_true", help="the same: the benchmark always makes one run")
    parser.add_argument("--cases", nargs="+", choices=CASES, default=CASES)
    parser.add_argument("--seconds", type=int, default=60, help="the length of each fault; the targets assume 60")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stops the servers too
    with tempfile.TemporaryDirectory() as work, private_network(), DelayedBucket(Path(work, "minio")) as bucket:
        rows = {case: measure(case, bucket, options.seconds) for case in options.cases}
    print_table(f"{READS_PER_S} reads a second for {options.seconds} s; S3 adds {LATENCY_MS} ms per request", rows)
    result = {
        "mean_over_uncached": max(row["mean_over_uncached"] for row in rows.values()),
        "wrong_reads": sum(row["wrong_reads"] for row in rows.values()),
    }
    if shares := [row["from_backend"] for case, row in rows.items() if not case.endswith("late")]:
        result["from_backend"] = max(shares)
    for key, value in result.items():
        print(f"{key:28}{value:>8}  target <= {TARGETS[key]}")
    print(json.dumps({"bench": "degraded", **result, **CONNECTIONS, "cases": rows}))


if __name__ == "__main__":
    main()
