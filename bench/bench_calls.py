#!/usr/bin/env python3
# Times each method that our module owns against upstream's, on a disk and on S3, and prints the slowest rows first.
"""A ratio is upstream's time over ours. Upstream never syncs, so the ratio of a write on a disk is that of
`durability: none`, and the default stands beside it. A cold call is the first of a new process; the kernel's page cache
is warm. calls_scenarios.py has the work of each row. On S3, ours has `content_revalidate_ms: 60000`, except in the rows
of `s3_defaults`.
"""

import argparse
import contextlib
import json
import random
import shutil
import statistics
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatch
from functools import partial
from pathlib import Path
from typing import Any

import calls_scenarios
from calls_scenarios import DIRECTORY_FILES, Scenario
from calls_sites import CPU_STEP, RESOURCES, SiteProcess, import_openviking
from delayed_s3 import BUCKET, CONNECTIONS, LATENCY_MS, DelayedBucket, into_rounds
from harness import upstream, write_syscalls
from harness.config import HITS, write_config
from harness.delaying_proxy import Request
from harness.s3_servers import KEY, SECRET
from harness.workers import OURS
from paired import Samples, print_targets, progress

Rows = dict[str, dict[str, Any]]

LARGE_TREE, QUICK_S3_TREE = 20_000, 500
SETTLE_S = 2.1  # RAGFS reads a younger file twice, so the first rows would otherwise depend on --only
REPEATS = {"disk": 30, "s3": 1}
# Each key is the lowest ratio of the rows that match its pattern.
KEYS = {
    "read_after_write": ("disk.read_after_write.1KB", ">= 1"),
    "write_in_lease": ("disk.write_in_lease.1KB", ""),
    "append": ("disk.append.1KB", ">= 1.2"),
    "overwrite": ("disk.overwrite.1KB", ">= 1.2"),
    "rm": ("disk.rm.1KB", ">= 1.2"),
    "cold_reads": ("disk.cold_reads", ">= 0.9"),
    "cold_glob": (f"disk.cold_glob.{LARGE_TREE}", ">= 1"),
    "grep_large_file": ("disk.grep_file.10MB", ">= 1"),
    "grep_again": (f"disk.grep_again.{LARGE_TREE}", ">= 4"),
    "queue_size": ("disk.queue.size", ">= 1"),
    "hit_vs_uncached": ("disk.read.1KB", ""),
}
PAUSED_WRITE_KEY, PAUSED_WRITE_ROW = "paused_write_cpu_over_upstream", f"s3_defaults.paused_write.{CPU_STEP}"


def summarize(samples: dict[str, Samples]) -> dict[str, Any]:
    compared = samples.get("unsynced", samples["default"])
    low, median, high = (round(ratio, 2) for ratio in compared.speedup_quartiles(samples["upstream"]))
    row = {"ratio": median, "spread": [low, high]}
    row |= {
        "us": round(compared.median_ms() * 1000, 2),
        "upstream_us": round(samples["upstream"].median_ms() * 1000, 2),
    }
    if "unsynced" in samples:
        row["synced_us"] = round(samples["default"].median_ms() * 1000, 2)
    return row


def rounds_during(requests: list[Request], interval_ns: tuple[int, int]) -> int:
    """Omits the requests for the epoch record, because a background thread sends them."""
    start_s, end_s = (time_ns / 1e9 for time_ns in interval_ns)
    return len(into_rounds([one for one in requests if start_s <= one.time_s <= end_s and one.kind != "epoch"]))


def measure(scenario: Scenario, sites: dict[str, SiteProcess], rounds: int, logs: dict[str, list[Request]]) -> Rows:
    """Returns the rows of one scenario. `logs` has the S3 requests of each site, and is empty on a disk."""
    names = [name for name in sites if scenario.writes or name != "unsynced"]
    samples: dict[str, dict[str, Samples]] = defaultdict(lambda: {name: Samples() for name in names})
    s3_rounds: dict[str, dict[str, int]] = defaultdict(dict)
    for name in names if scenario.pause_s else []:
        sites[name].play(scenario.play, scenario.arguments)
    for _ in range(rounds):
        time.sleep(scenario.pause_s)
        for name in random.sample(names, len(names)):
            if scenario.cold:
                sites[name].stop()
            for step, intervals in sites[name].play(scenario.play, scenario.arguments).items():
                samples[step][name].rounds_s.append(statistics.median(end - start for start, end in intervals) / 1e9)
                if logs and step != CPU_STEP:
                    key = "upstream_rounds" if name == "upstream" else "rounds"
                    s3_rounds[step][key] = rounds_during(logs[name], intervals[-1])
    return {f"{scenario.name}.{step}".rstrip("."): summarize(samples[step]) | s3_rounds[step] for step in samples}


def measure_all(
    storage: str, scenarios: list[Scenario], sites: dict[str, SiteProcess], rounds: int, logs: dict[str, list[Request]]
) -> Rows:
    rows: Rows = {}
    with contextlib.ExitStack() as stack:
        for site in sites.values():
            stack.enter_context(site)
        for scenario in scenarios:
            progress(f"{storage}.{scenario.name}")
            rows |= {f"{storage}.{name}": row for name, row in measure(scenario, sites, rounds, logs).items()}
    return rows


def directories_of_trees(scenarios: list[Scenario]) -> list[str]:
    sizes = {scenario.files for scenario in scenarios}
    return [f"tree{files}/d{number}" for files in sizes for number in range(files // DIRECTORY_FILES)]


def measure_disk(work: Path, scenarios: list[Scenario], rounds: int) -> Rows:
    sites = {}
    for name, module in (("upstream", upstream.directory()), ("default", OURS), ("unsynced", OURS)):
        resources = work / name / "viking" / RESOURCES
        calls_scenarios.write_sized_files(resources / "sized")
        if name == "unsynced":
            write_config(work / name / "ragfs.yaml", {"python": {"durability": "none"}})
        else:
            for directory in directories_of_trees(scenarios):
                calls_scenarios.write_directory(resources / directory)
        sites[name] = SiteProcess(module, work / name, REPEATS["disk"], None)
    time.sleep(SETTLE_S)
    rows = measure_all("disk", scenarios, sites, rounds, {})
    with ThreadPoolExecutor(32) as pool:  # one thread can take minutes, if each removal waits for a discard
        list(pool.map(shutil.rmtree, list(work.glob(f"*/viking/{RESOURCES}/tree*/*"))))
    return rows


def measure_s3(work: Path, scenarios: list[Scenario], rounds: int, has_defaults: bool = False) -> Rows:
    sites, logs = {}, {}
    calls_scenarios.write_sized_files(work / "sized")
    calls_scenarios.write_directory(work / "directory")
    with DelayedBucket(work / "minio") as bucket:
        for folder in ("sized", "directory"):
            bucket.upload(work / folder, folder)
        for name, module in (("upstream", upstream.directory()), ("default", OURS)):
            bucket.clone("sized", f"{name}/{RESOURCES}/sized")
            for directory in directories_of_trees(scenarios):
                bucket.clone("directory", f"{name}/{RESOURCES}/{directory}")
            proxy = bucket.proxy()
            s3 = {"bucket": BUCKET, "prefix": name, "endpoint": proxy.endpoint, "region": "us-east-1"}
            (work / name).mkdir()
            if not has_defaults:
                write_config(work / name / "ragfs.yaml", {"python": HITS})
            sites[name] = SiteProcess(
                module, work / name, REPEATS["s3"], s3 | {"access_key": KEY, "secret_key": SECRET}
            )
            proxy.is_delaying = sites[name].is_timing
            logs[name] = proxy.requests
        return measure_all("s3_defaults" if has_defaults else "s3", scenarios, sites, rounds, logs)


def compare_syscalls() -> dict[str, Any]:
    """Prints the system calls per write of both modules, and returns their part of the JSON."""
    ours, theirs = write_syscalls.measure(OURS), write_syscalls.measure(upstream.directory())
    rows = {name: {"upstream": theirs[name].all_threads, "ours": ours[name].all_threads} for name in ours}
    print(f"\n{'system calls of all threads':36}{'upstream':>10}{'ours':>10}")
    for name, row in rows.items():
        print(f"{name:36}{row['upstream']:10.1f}{row['ours']:10.1f}")
    worst = max(row["ours"] / row["upstream"] for name, row in rows.items() if name != write_syscalls.SPACED)
    return {"write_syscall_ratio": round(worst, 2), "syscalls": rows}


def headline(rows: Rows) -> dict[str, Any]:
    """The keys of the JSON. A key is None if its rows were not selected."""
    keys: dict[str, Any] = {
        key: min((row["ratio"] for name, row in rows.items() if fnmatch(name, pattern)), default=None)
        for key, (pattern, _) in KEYS.items()
    }
    paused = rows.get(PAUSED_WRITE_ROW)
    keys[PAUSED_WRITE_KEY] = round(paused["us"] / paused["upstream_us"], 2) if paused else None
    keys["rows_behind"] = sum(row["ratio"] < 1 for row in rows.values())
    return keys


def print_rows(rows: Rows) -> None:
    columns = ("ratio", "spread", "us", "upstream_us", "synced_us", "rounds", "upstream_rounds")
    print(f"{'row':42}" + "".join(f"{column:>16}" for column in columns))
    for name, row in rows.items():
        print((f"{name:42}" + "".join(f"{row.get(column, '')!s:>16}" for column in columns)).rstrip())


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench/run calls", description=__doc__)
    parser.add_argument("--quick", action="store_true", help=f"fewer rounds, and {QUICK_S3_TREE} files on S3")
    parser.add_argument("--only", nargs="+", metavar="PATTERN", help="such as 'disk.*' or 's3.async'")
    parser.add_argument("--rounds", type=int, help="instead of 11, or with --quick 1 for s3 and 3 for the others")
    parser.add_argument("--list", action="store_true", help="print the scenarios that --only selects from")
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    plans: dict[str, tuple[Callable[..., Rows], Iterator[Scenario], int]] = {
        "disk": (measure_disk, calls_scenarios.on_a_disk(LARGE_TREE), 3),
        "s3": (measure_s3, calls_scenarios.on_any_storage(QUICK_S3_TREE if options.quick else LARGE_TREE), 1),
        "s3_defaults": (partial(measure_s3, has_defaults=True), calls_scenarios.on_s3_with_defaults(), 3),
    }
    selected = {
        storage: [one for one in scenarios if any(fnmatch(f"{storage}.{one.name}", p) for p in options.only or ["*"])]
        for storage, (_, scenarios, _) in plans.items()
    }
    if not any(selected.values()):
        raise SystemExit(f"bench/run calls: no scenario matches {' or '.join(options.only)}; see --list")
    if options.list:
        print("\n".join(f"{storage}.{one.name}" for storage, scenarios in selected.items() for one in scenarios))
        return
    import_openviking()
    rows: Rows = {}
    for storage, (measure_storage, _, quick_rounds) in plans.items():
        if selected[storage]:
            with tempfile.TemporaryDirectory() as work:
                rounds = options.rounds or (quick_rounds if options.quick else 11)
                rows |= measure_storage(Path(work), selected[storage], rounds)
    rows = dict(sorted(rows.items(), key=lambda item: item[1]["ratio"]))
    print_rows(rows)
    syscalls = {} if options.only else compare_syscalls()
    keys = headline(rows)
    targets = {key: target for key, (_, target) in KEYS.items()}
    print_targets(keys, targets | {PAUSED_WRITE_KEY: "<= 1.3", "rows_behind": f"of {len(rows)}"})
    print(json.dumps({"bench": "calls", **keys, **syscalls, "s3_latency_ms": LATENCY_MS, **CONNECTIONS, "rows": rows}))


if __name__ == "__main__":
    main()
