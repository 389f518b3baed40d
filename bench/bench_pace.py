#!/usr/bin/env python3
# Reads at an agent's pace from a large bucket: in a running server, after a restart and on a new host. Needs root.
"""Measures how many reads wait for S3 at an agent's pace, in real time; see bench/README.md."""

import argparse
import contextlib
import json
import random
import signal
import statistics
import tempfile
import time
from pathlib import Path

from delayed_s3 import LATENCY_MS, DelayedBucket
from harness import engine_servers
from harness.redis_server import RedisServer
from pace_hosts import LISTING_PAGE_MS, PREFIX, FileServer, create_tree
from paired import in_parallel, print_table, progress, ticks

READ_INTERVAL_S, WRITE_INTERVAL_S = 0.5, 1
SETTLING_S, STEADY_S, AFTER_START_S = 60, 300, 120
OUTSIDE_CHANGES_AT_S = range(5, 230, 37)  # an odd interval, so that they meet all phases of a periodic scan
REWRITTEN_FILES = 10
PROVIDERS = ("redis", "mooncake", "yuanrong")
TARGETS = {
    "steady_waited": "<= 0.02",
    "restart_waited": "<= 0.1",
    "new_host_waited": "<= 0.1",
    "scan_requests_per_minute": "<= 60",
    "outside_change_seconds": "<= 60",
    "stale_reads": "0",
}


def sibling(path: str, name: str) -> str:
    return f"{path.rpartition('/')[0]}/{name}"


def read_at_pace(server: FileServer, paths: list[str], from_s: float, seconds: float) -> dict:
    """The result covers the time after `from_s`."""
    time.sleep(random.uniform(0, READ_INTERVAL_S))  # the servers share the CPUs, so they should not read together
    counted_s = time.monotonic() + from_s
    reads = [(at_s, server.timed_read(random.choice(paths))) for at_s in ticks(READ_INTERVAL_S, seconds)]
    times_ms, waited = zip(*(read for at_s, read in reads if at_s >= from_s))
    requests = [request.text for request in server.proxy.requests if request.time_s >= counted_s]
    minutes = (seconds - from_s) / 60
    return {
        "reads": len(waited),
        "waited": round(statistics.fmean(waited), 3),
        "median_ms": round(statistics.median(times_ms), 2),
        "mean_ms": round(statistics.fmean(times_ms), 2),
        "scans_per_minute": round(sum(text.startswith("LIST-RECURSIVE") for text in requests) / minutes, 1),
        "requests_per_minute": round(len(requests) / minutes, 1),
    }


def write_at_pace(writer: FileServer, readers: dict[str, FileServer], paths: list[str], seconds: float) -> dict:
    """Alternately creates a file and rewrites one. Returns each reader's stale reads of these files."""
    rewritten, stale = random.sample(paths, REWRITTEN_FILES), dict.fromkeys(readers, 0)
    for number, _ in enumerate(ticks(WRITE_INTERVAL_S, seconds)):
        path = sibling(random.choice(rewritten if number % 2 else paths), "written.md")
        data = b"%020d" % time.monotonic_ns()
        writer.write(path, data)
        for name, reader in readers.items():
            stale[name] += reader.read(path) != data
    return stale


def shows(server: FileServer, path: str, data: bytes | None) -> bool:
    return server.read(path) == data and server.is_listed(path) == (data is not None)


class OutsideChanges:
    """Another program overwrites, creates and removes files. Create this object before the servers start."""

    def __init__(self, bucket: DelayedBucket, paths: list[str]):
        self._bucket = bucket
        self._changes = [
            (at_s, sibling(random.choice(paths), f"outside{at_s}-{kind}.md"), old, new)
            for at_s in OUTSIDE_CHANGES_AT_S
            for kind, (old, new) in enumerate([(b"old", b"new"), (None, b"new"), (b"old", None)])
        ]
        for _, path, old, _ in self._changes:
            bucket.set_object(PREFIX + path, old)

    def measure(self, servers: dict[str, FileServer]) -> dict:
        """Returns each server's longest delay in seconds. A change that it never shows counts until the end."""
        unseen, longest = {}, dict.fromkeys(servers, 0)
        for now_s in ticks(READ_INTERVAL_S, STEADY_S):
            for at_s, path, old, new in self._changes:
                if now_s in (0, at_s):  # caches the old state
                    assert all(shows(server, path, old) for server in servers.values()), path
                if now_s == at_s:
                    self._bucket.set_object(PREFIX + path, new)
                    unseen |= {(name, path, new): time.monotonic() for name in servers}
            for (name, path, new), changed_s in list(unseen.items()):
                longest[name] = max(longest[name], round(time.monotonic() - changed_s, 1))
                if shows(servers[name], path, new):
                    del unseen[name, path, new]
        return longest


def run_phase(servers: dict[str, FileServer], writer: FileServer, paths: list[str], from_s: int, seconds: int) -> dict:
    stale, *rows = in_parallel(
        lambda server: (
            read_at_pace(server, paths, from_s, seconds)
            if server is not writer
            else write_at_pace(writer, servers, paths, seconds)
        ),
        [writer, *servers.values()],
    )
    return {name: {**row, "stale_reads": stale[name]} for name, row in zip(servers, rows, strict=True)}


def start_provider(stack: contextlib.ExitStack, name: str, home: Path, redis: dict) -> dict:
    """Returns the section `cache` of the hosts that share this provider."""
    if name == "redis":
        return {"provider": "redis", "redis": redis}
    return {**stack.enter_context(engine_servers.shared(name, home, memory_mib=512)), "coordination": {"redis": redis}}


def run_once(stack: contextlib.ExitStack, options) -> dict:
    work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    bucket = stack.enter_context(DelayedBucket(work / "minio"))
    paths = create_tree(bucket, work / "template", options.resources)
    outside = OutsideChanges(bucket, paths)
    redis = {"endpoints": [stack.enter_context(RedisServer()).url]}
    providers = {name: start_provider(stack, name, work / name, redis) for name in options.providers}

    def start(name: str, cache: dict | None) -> FileServer:
        return FileServer(stack, bucket, work / f"host-{name}", cache)

    writer = start("writer", {"coordination": {"redis": redis}})
    for name, cache in providers.items():
        progress(f"reading {len(paths)} files into {name}")
        # The fill saturates the machine. With the default timeout, the provider would not get all files.
        first = start(f"first-{name}", {**cache, "operation_timeout_ms": 5000})
        first.read_all(paths)
        if name != "mooncake":  # Mooncake keeps the objects in the memory of its clients
            first.stop()
    progress(f"reading {len(paths)} files into ragfs and rclone")
    (work / "disk").mkdir()
    with_disk = {"coordination": {"redis": redis}, "embedded": {"disk": {"directories": [str(work / "disk")]}}}
    servers = {"ragfs": start("ragfs", with_disk), "rclone": start("rclone", None)}
    in_parallel(lambda server: server.read_all(paths), servers.values())

    progress(f"steady: {STEADY_S} s")
    steady, delays_s = in_parallel(
        lambda task: task(),
        [lambda: run_phase(servers, writer, paths, SETTLING_S, STEADY_S), lambda: outside.measure(servers)],
    )
    progress(f"restart: {AFTER_START_S} s")
    in_parallel(FileServer.stop, servers.values())
    for server in reversed(servers.values()):  # ours last, so that it gets no time before the first read
        server.start()
    restart = run_phase(servers, writer, paths, 0, AFTER_START_S)
    in_parallel(FileServer.stop, servers.values())
    progress(f"new hosts: {AFTER_START_S} s")
    caches = {**providers, "rclone": None}
    hosts = dict(zip(caches, in_parallel(lambda name: start(f"new-{name}", caches[name]), caches)))
    phases = {"steady": steady, "restart": restart, "new_host": run_phase(hosts, writer, paths, 0, AFTER_START_S)}
    print_table(
        f"{len(paths)} files; S3 adds {LATENCY_MS} ms per request and {LISTING_PAGE_MS} ms per listing page",
        {f"{phase}, {name}": row for phase, rows in phases.items() for name, row in rows.items()},
    )
    return {"files": len(paths), **summarize(phases, delays_s)}


def summarize(phases: dict, delays_s: dict) -> dict:
    """Reduces our rows to the worst value of each key, and adds rclone's under keys that start with its name."""
    summary = {}
    for prefix, program in (("", "ragfs"), ("rclone_", "rclone")):
        rows = {
            phase: [row for name, row in table.items() if (name == "rclone") == (program == "rclone")]
            for phase, table in phases.items()
        }
        summary |= {
            f"{prefix}{phase}_{key}": max(row[key] for row in rows[phase])
            for phase in phases
            for key in ("waited", "mean_ms")
        }
        summary |= {
            f"{prefix}scan_requests_per_minute": rows["steady"][0]["scans_per_minute"],
            f"{prefix}outside_change_seconds": delays_s[program],
            f"{prefix}stale_reads": sum(row["stale_reads"] for table in rows.values() for row in table),
        }
    return summary | {
        f"{phase}_speedup": round(summary[f"rclone_{phase}_mean_ms"] / summary[f"{phase}_mean_ms"], 2)
        for phase in phases
    }


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/run pace", description=__doc__)
    parser.add_argument("--quick", action="store_true", help="make one run of about 15 minutes instead of three")
    parser.add_argument("--resources", type=int, default=100, help="the size of the tree, in units of 200 files")
    parser.add_argument("--providers", nargs="+", choices=PROVIDERS, default=PROVIDERS, help="those of the new hosts")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stops the servers too
    runs = []
    for _ in range(1 if options.quick else 3):
        with contextlib.ExitStack() as stack:
            runs.append(run_once(stack, options))
    values = {key: [run[key] for run in runs] for key in runs[0]}
    # A guarantee must hold in every run.
    result = {
        key: (max if key.endswith(("stale_reads", "change_seconds")) else statistics.median)(samples)
        for key, samples in values.items()
    }
    print(f"\n{'':26}{'ragfs':>9}{'rclone':>9}  target")
    for key, target in TARGETS.items():
        print(f"{key:26}{result[key]:>9}{result[f'rclone_{key}']:>9}  {target}")
    print(
        json.dumps(
            {
                "bench": "pace",
                **result,
                "spread": {key: [min(samples), max(samples)] for key, samples in values.items()},
            }
        )
    )


if __name__ == "__main__":
    main()
