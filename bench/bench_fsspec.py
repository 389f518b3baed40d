#!/usr/bin/env python3
# The fsspec file system against s3fs, plain and behind fsspec's filecache, on one delayed bucket.
"""Each row is one kind of read, with files of its own. The file systems have their default settings, except that
"ragfs" has `content_revalidate_ms=60000`. "checked" is ours with the default, 0.

A cold row is the first read of its files by a file system that is already connected. A warm row repeats that read.
Each round has a new copy of the files, and new file systems in a shuffled order. A ratio is the geometric mean of the
rows in one round; a warm row counts the faster of the two peers.

fsspec_requests.py then counts the S3 requests of other calls, which needs no optimized build.
"""

import argparse
import json
import os
import random
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import fsspec

from delayed_s3 import BUCKET, CONNECTIONS, CREDENTIALS, LATENCY_MS, DelayedBucket
from fsspec_requests import TARGETS, measure_requests
from harness.command import succeeds
from harness.config import HITS
from harness.workers import worker_env
from paired import print_table, print_targets, progress

NAMES = ("ragfs", "checked", "s3fs", "filecache")
SINGLE_FILES, BATCH_FILES, SMALL_BYTES, LARGE_BYTES, PART_BYTES = 10, 100, 4096, 8 << 20, 64 << 10
WARM_REPEATS, WARM_S = 9, 0.02  # the repetitions of a warm row end at either limit
CHANGES = 10

Times = dict[str, dict[str, float]]  # seconds, by row and file system


def files_of_rows() -> dict[str, bytes]:
    small = {f"{row}/{number}": SMALL_BYTES for row in ("cat", "open", "info") for number in range(SINGLE_FILES)}
    many = {f"{row}/{number}": SMALL_BYTES for row in ("batch", "ls") for number in range(BATCH_FILES)}
    tree = {f"glob/{number % 10}/{number}.md": SMALL_BYTES for number in range(BATCH_FILES)}
    sizes = small | many | tree | {"large/file": LARGE_BYTES, "part/file": LARGE_BYTES}
    return {name: random.Random(name).randbytes(size) for name, size in sizes.items()}


def read_file(fs: Any, path: str, offset: int = 0, size: int = -1) -> bytes:
    with fs.open(path) as file:
        file.seek(offset)
        data: bytes = file.read(size)
    return data


# Each row gets a file system and the path of the tree in it. Its result must be the same for all file systems.
ROWS: dict[str, Callable[[Any, str], object]] = {
    "cat": lambda fs, top: [fs.cat(f"{top}/cat/{number}") for number in range(SINGLE_FILES)],
    "open": lambda fs, top: [read_file(fs, f"{top}/open/{number}") for number in range(SINGLE_FILES)],
    "info": lambda fs, top: [fs.info(f"{top}/info/{number}")["size"] for number in range(SINGLE_FILES)],
    "batch": lambda fs, top: sorted(fs.cat([f"{top}/batch/{number}" for number in range(BATCH_FILES)]).values()),
    "ls": lambda fs, top: sum(info["type"] == "file" and info["size"] > 0 for info in fs.ls(f"{top}/ls", detail=True)),
    "glob": lambda fs, top: len(fs.glob(f"{top}/glob/**/*.md")),
    "large": lambda fs, top: read_file(fs, f"{top}/large/file"),
    "part": lambda fs, top: read_file(fs, f"{top}/part/file", LARGE_BYTES // 2, PART_BYTES),
}


def connect(name: str, prefix: str, cache: str) -> tuple[Any, str]:
    """Returns a new file system, and the path of `prefix` in it."""
    if name in ("ragfs", "checked"):
        # Two trees of one process would share a cache if its settings were equal, so one of them names a size.
        options: dict[str, Any] = HITS if name == "ragfs" else {"cache_size": "256MiB"}
        fs, top = fsspec.filesystem("ragfs", root=f"s3://{BUCKET}/{prefix}", skip_instance_cache=True, **options), ""
    else:
        fs, top = fsspec.filesystem("s3", skip_instance_cache=True), f"{BUCKET}/{prefix}"
    if name == "filecache":
        fs = fsspec.filesystem("filecache", fs=fs, cache_storage=cache, skip_instance_cache=True)
    fs.exists(f"{top}/connect")  # the client's start-up is not measured
    return fs, top


def measure_round(prefix: str) -> tuple[Times, Times]:
    cold: Times = {row: {} for row in ROWS}
    warm: Times = {row: {} for row in ROWS}
    with tempfile.TemporaryDirectory() as cache:
        systems = {name: connect(name, prefix, cache) for name in NAMES}
        for row, call in ROWS.items():
            results = []
            for name in random.sample(NAMES, len(NAMES)):
                times_s: list[float] = []
                while len(times_s) <= WARM_REPEATS and sum(times_s[1:]) < WARM_S:
                    start_s = time.perf_counter()
                    result = call(*systems[name])
                    times_s.append(time.perf_counter() - start_s)
                    results.append(result)
                    if len(results) > 1 and results.pop() != results[0]:
                        raise SystemExit(f"{name} has a different result in the row {row}")
                cold[row][name], warm[row][name] = times_s[0], statistics.median(times_s[1:])
    return cold, warm


def count_stale_reads(prefix: str, write: Callable[[str, str], object]) -> dict[str, int]:
    """After each change by `write`, every file system reads the changed file and lists its directory."""
    stale = dict.fromkeys(NAMES, 0)
    with tempfile.TemporaryDirectory() as cache:
        write("changes/file", "0")
        systems = {name: connect(name, prefix, cache) for name in NAMES}
        for number in range(CHANGES + 1):
            if number > 0:
                write("changes/file", str(number))
                write(f"changes/{number}", "new")
            for name, (fs, top) in systems.items():
                try:
                    stale[name] += fs.cat(f"{top}/changes/file") != str(number).encode()
                except OSError:  # s3fs can notice that its listing is outdated
                    stale[name] += 1
                stale[name] += len(fs.ls(f"{top}/changes")) != number + 1
    return stale


def quartiles(values: list[float]) -> list[float]:
    return [round(value, 3) for value in statistics.quantiles(values, method="inclusive")]


def summarize(kind: str, key: str, rounds: list[Times], peers: tuple[str, ...], result: dict[str, Any]) -> None:
    ratios = [{row: min(times[peer] for peer in peers) / times["ragfs"] for row, times in r.items()} for r in rounds]
    low, result[key], high = quartiles([statistics.geometric_mean(by_row.values()) for by_row in ratios])
    result["spread"][key] = [low, high]
    rows = result[kind] = {}
    for row in ROWS:
        low, median, high = quartiles([by_row[row] for by_row in ratios])
        rows[row] = {f"{name}_ms": quartiles([r[row][name] * 1000 for r in rounds])[1] for name in NAMES}
        rows[row] |= {"speed": median, "spread": [low, high]}
    result[f"{kind}_worst_row"] = min(row["speed"] for row in rows.values())
    print_table(f"{kind}: milliseconds, and our speed relative to {' or '.join(peers)}", rows)


def measure(rounds: int, direct_endpoint: str) -> None:
    times = []
    for number in range(rounds):
        progress(f"round {number + 1} of {rounds}")
        times.append(measure_round(f"round{number}"))
    result: dict[str, Any] = {"s3_latency_ms": LATENCY_MS, **CONNECTIONS, "rounds": rounds, "spread": {}}
    summarize("cold", "cold_over_s3fs", [cold for cold, _ in times], ("s3fs",), result)
    summarize("warm", "warm_over_best_peer", [warm for _, warm in times], ("s3fs", "filecache"), result)

    progress("a second writer")
    command = ("--root", f"s3://{BUCKET}/inside", "write", "--parents")
    stale = count_stale_reads("inside", lambda path, text: succeeds(*command, path, text))
    other = fsspec.filesystem("s3", endpoint_url=direct_endpoint)
    outside = count_stale_reads("outside", lambda path, text: other.pipe(f"{BUCKET}/outside/{path}", text.encode()))
    result |= {"stale_reads": stale["ragfs"], "checked_reads": 2 * CHANGES, "stale": stale, "stale_outside": outside}
    print_table(f"stale reads of {2 * CHANGES}", {"RAGFS writes": stale, "another program writes": outside})
    progress("requests")
    result |= measure_requests(direct_endpoint)
    print_targets(result, {"warm_over_best_peer": ">= 2", "cold_over_s3fs": ">= 1", "stale_reads": "== 0"} | TARGETS)
    print(json.dumps(result))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="3 rounds instead of 11")
    parser.add_argument("--client", metavar="DIRECT_ENDPOINT", help=argparse.SUPPRESS)
    options = parser.parse_args()
    rounds = 3 if options.quick else 11
    if options.client:
        measure(rounds, options.client)
        return
    with tempfile.TemporaryDirectory() as folder:
        home = Path(folder)
        for name, data in files_of_rows().items():
            (home / "files" / name).parent.mkdir(parents=True, exist_ok=True)
            (home / "files" / name).write_bytes(data)
        with DelayedBucket(home / "minio") as bucket:
            bucket.upload(home / "files", "files")
            for number in range(rounds):
                bucket.clone("files", f"round{number}")
            # The clients get their own process, so that they do not share the GIL with the proxy.
            own = {"HOME": folder, "AWS_ENDPOINT_URL": bucket.proxy().endpoint}
            names = ("PATH", "RAGFS_BUILD_DIR", "AWS_CA_BUNDLE")  # the proxy has set the last one
            inherited = {name: os.environ[name] for name in names if name in os.environ}
            command = [sys.executable, __file__, "--client", bucket.endpoint, *sys.argv[1:]]
            subprocess.run(command, env=inherited | CREDENTIALS | worker_env() | own, check=True)


if __name__ == "__main__":
    main()
