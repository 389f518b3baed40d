#!/usr/bin/env python3
# The lag of a backup in S3, its effect on writes, and the requests of work on whole trees, beside rclone's.
"""Measures backups. The part `writes` is here, and mirror_bulk.py describes the others.

Two processes with default settings each write 20 files a second, and only one has a backup. They take turns of one
second in shuffled order, so that the copying does not slow the other's writes. A last, longer pass measures the lag:
the time from the return of a write to the store's reply to its PUT.

MinIO stores its data in memory, because a real backup does not share the primary's disk. It still shares the CPUs.
"""

import argparse
import json
import os
import random
import signal
import statistics
import tempfile
import time
from pathlib import Path
from types import SimpleNamespace

from delayed_s3 import CONNECTIONS, LATENCY_MS, DelayedBucket
from harness.mirrored import Directory, Process
from harness.support import ROOT
from mirror_bulk import PARTS, s3_parameters, with_worst
from paired import progress

WRITES_PER_SECOND = 20
FILES_PER_DIRECTORY = 5


def write_paced(process: Process, label: str, seconds: int) -> dict[str, tuple[float, float]]:
    """Creates files of 4 KiB in new directories. Returns the start and end time of each write."""
    times, start_s = {}, time.monotonic()
    for number in range(seconds * WRITES_PER_SECOND):
        name = f"acme/resources/{label}/{number // FILES_PER_DIRECTORY}/{number}.md"
        if number % FILES_PER_DIRECTORY == 0:
            process("with_context", "ensure_parent_dirs", f"/local/{name}")
        time.sleep(max(0, start_s + (number + 1) / WRITES_PER_SECOND - time.monotonic()))
        times[name] = process("timed_write", f"/local/{name}", os.urandom(4096))
    return times


def measure_writes(mirrored: Process, plain: Process, rounds: int) -> dict:
    medians_ms = {mirrored: [], plain: []}
    for number in range(rounds):
        for process in random.sample([mirrored, plain], 2):
            times = write_paced(process, str(number), 1).values()
            medians_ms[process].append(1000 * statistics.median(end - start for start, end in times))
            mirrored.wait_until_copied()
    low, ratio, high = statistics.quantiles(a / b for a, b in zip(*medians_ms.values(), strict=True))
    return {
        "write_with_backup_ms": round(statistics.median(medians_ms[mirrored]), 3),
        "write_without_backup_ms": round(statistics.median(medians_ms[plain]), 3),
        "write_ratio_p50": round(ratio, 3),
        "spread": {"write_ratio_p50": [round(low, 3), round(high, 3)]},
    }


def measure_lag(mirrored: Process, proxy, seconds: int) -> dict:
    first = len(proxy.requests)
    times = write_paced(mirrored, "lag", seconds)
    mirrored.wait_until_copied()
    replies_s = {request.text: request.reply_s for request in reversed(proxy.requests)}
    lags_s = [replies_s[f"PUT backup/{name}"] - end_s for name, (_, end_s) in times.items()]
    percentiles = statistics.quantiles(lags_s, n=100, method="inclusive")
    return {
        "lag_p50_seconds": round(percentiles[49], 3),
        "lag_p99_seconds": round(percentiles[98], 3),
        "lag_max_seconds": round(max(lags_s), 3),
        "writes": len(times),
        "requests_per_write": round((len(proxy.requests) - first) / len(times), 2),
    }


def measure_writing(bucket: DelayedBucket, quick: bool) -> dict:
    rounds, seconds = (12, 20) if quick else (60, 120)
    proxy = bucket.proxy()  # first, so that the processes inherit the trust in its certificate
    with Process() as mirrored, Process() as plain:
        parameters = s3_parameters(proxy.endpoint, "backup")
        mirrored.mount(Directory(), SimpleNamespace(name="b", plugin="s3fs", encrypted=False, parameters=parameters))
        plain.mount(Directory())
        mirrored.wait_until_copied()
        return {**measure_writes(mirrored, plain, rounds), **measure_lag(mirrored, proxy, seconds)}


def main() -> None:
    parts = ["writes", *PARTS]
    parser = argparse.ArgumentParser(prog="bench/run mirror", description=__doc__)
    parser.add_argument("--quick", action="store_true", help="fewer writes, and no part `large`")
    parser.add_argument("--parts", nargs="+", choices=parts)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stops the servers too
    result = {}
    for part in options.parts or [part for part in parts if part != "large" or not options.quick]:
        progress(part)
        # The many files of `large` would not fit into the memory.
        store = ROOT / "build" if part == "large" else "/dev/shm"
        with tempfile.TemporaryDirectory(dir=ROOT / "build") as folder, tempfile.TemporaryDirectory(dir=store) as s3:
            tempfile.tempdir = os.environ["XDG_STATE_HOME"] = folder
            with DelayedBucket(Path(s3)) as bucket:
                measured = (
                    measure_writing(bucket, options.quick) if part == "writes" else PARTS[part](bucket, Path(folder))
                )
        for key, value in measured.items():
            print(f"{key:36}{value}", flush=True)
        result |= measured
    print(
        json.dumps(
            {"writes_per_second": WRITES_PER_SECOND, "latency_ms": LATENCY_MS, **CONNECTIONS, **with_worst(result)}
        )
    )


if __name__ == "__main__":
    main()
