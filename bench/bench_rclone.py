#!/usr/bin/env python3
# `ragfs serve` and `rclone serve http --vfs-cache-mode full` on the same delayed bucket, and the programs' commands.
"""Compares `ragfs serve` with `rclone serve http --vfs-cache-mode full`, and four commands with those of rclone.

The rows disk_... and s3_... time whole runs of import, export, `cp -r` and stat against `rclone copy` and
`rclone lsjson --stat`, with the default settings of both programs. The tree has one file of 8 MiB, and 2,000 files of
4 KiB on the disk or 200 in S3. rclone never syncs a disk, so the disk's rows also show RAGFS with `--durability none`.
"""

import argparse
import contextlib
import http.client
import json
import os
import random
import re
import signal
import statistics
import tempfile
import time
from pathlib import Path

import paired
from command_rows import COMMAND_ROWS, measure_commands
from delayed_s3 import BUCKET, CONNECTIONS, LATENCY_MS, DelayedBucket, clean_environment, rclone_command
from harness.command import PROGRAM
from harness.config import HITS_OPTION
from harness.s3_servers import responds
from harness.support import ServerProcess, reserved_port, run

FILES = {**{f"f{number:02}.md": random.randbytes(4096) for number in range(20)}, "large.bin": random.randbytes(8 << 20)}
CLIENTS = 16
HUGE_BYTES = 256 << 20
RANGE_BYTES, RANGES = 4096, 300
# Each row has a directory, which is numbered for a cold row, and a file. Without a file, it lists the directory.
ROWS = {
    "cold_list": ("listed", ""),
    "cold_read_after_list": ("listed", "f07.md"),
    "cold_read": ("unlisted", "f07.md"),
    "cold_read_8_mib": ("listed", "large.bin"),
    "warm_list": ("warm", ""),
    "warm_read": ("warm", "f07.md"),
    "warm_read_8_mib": ("warm", "large.bin"),
}


class FileServer:
    """A running ragfs or rclone with its own proxy, which `stack` stops."""

    def __init__(
        self,
        stack: contextlib.ExitStack,
        bucket: DelayedBucket,
        home: Path,
        is_ragfs: bool,
        prefix: str = "served",
        has_disk: bool = False,
    ):
        proxy, port = bucket.proxy(), stack.enter_context(reserved_port())
        self.requests, self.url, self._is_ragfs = proxy.requests, f"http://127.0.0.1:{port}", is_ragfs
        if is_ragfs:
            command = [
                f"AWS_ENDPOINT_URL={proxy.endpoint}",
                PROGRAM,
                "--root",
                f"s3://{BUCKET}/{prefix}",
                *HITS_OPTION,
                *(["--cache-dir", home / "cache"] if has_disk else []),
                "serve",
                "--address",
                f"127.0.0.1:{port}",
            ]
        else:
            command = rclone_command(proxy, prefix, f"127.0.0.1:{port}")
        home.mkdir()
        stack.enter_context(
            ServerProcess(
                [*clean_environment(home), *command],
                lambda: responds(self.url + self.target("", "")),
                signal.SIGTERM,
            )
        )
        self._connection = stack.enter_context(contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)))

    def target(self, directory: str, file: str) -> str:
        path = f"/{directory}/{file}" if directory else "/"
        return f"/api/v1/{'files' if file else 'directories'}?path={path}" if self._is_ragfs else path

    def fetch(self, directory: str, file: str) -> None:
        self._connection.request("GET", self.target(directory, file))
        response = self._connection.getresponse()
        body = response.read()
        assert response.status == 200, (directory, file, response.status, body[:500])
        assert body == FILES[file] if file else all(name.encode() in body for name in FILES), (directory, file)

    def fetch_huge(self, directory: str, content: bytes, offset: int | None = None) -> None:
        """Reads the whole file, or one range. A small buffer keeps the client's own time short."""
        position, end = (0, len(content)) if offset is None else (offset, offset + RANGE_BYTES)
        self._connection.request(
            "GET",
            self.target(directory, "huge.bin"),
            headers={} if offset is None else {"Range": f"bytes={offset}-{end - 1}"},
        )
        response, buffer = self._connection.getresponse(), memoryview(bytearray(min(end - position, 1 << 20)))
        while count := response.readinto(buffer):
            assert content.startswith(buffer[:count], position), (directory, response.status, position)
            position += count
        assert position == end, (directory, position)

    def reads_per_second(self, seconds: int) -> float:
        report = run(["wrk", "-t1", f"-c{CLIENTS}", f"-d{seconds}", self.url + self.target(*ROWS["warm_read"])])
        assert "Non-2xx" not in report and "Socket errors" not in report, report
        return float(re.search(r"Requests/sec: *([\d.]+)", report)[1])


def measure_row(row: str, servers: dict[str, FileServer], cold_rounds: int, seconds: float) -> dict:
    (directory, file), warm = ROWS[row], row.startswith("warm")
    return compare(
        lambda server, number: server.fetch(f"{directory}{'' if warm else number}", file),
        servers,
        warm,
        cold_rounds,
        seconds,
    )


def measure_huge_file(bucket: DelayedBucket, work: Path, cold_rounds: int, seconds: float) -> dict[str, dict]:
    """The file does not fit in the default memory, so RAGFS gets a cache disk, as rclone has."""
    content = os.urandom(HUGE_BYTES)
    (work / "huge").mkdir()
    (work / "huge" / "huge.bin").write_bytes(content)
    bucket.upload(work / "huge", "huge")
    for number in range(cold_rounds):
        bucket.clone("huge", f"large/huge{number}")  # two RAGFS servers on one prefix would need the same proxy
    time.sleep(2)  # RAGFS would read a younger file again after a minute

    def read_ranges(server: FileServer, number: int) -> None:
        for offset in random.Random(number).sample(range(0, HUGE_BYTES, RANGE_BYTES), RANGES):
            server.fetch_huge("huge0", content, offset)

    with contextlib.ExitStack() as stack:
        servers = {
            name: FileServer(stack, bucket, work / f"huge-{name}", name == "ragfs", "large", has_disk=True)
            for name in ("ragfs", "rclone", "control")
        }
        calls = {
            "cold_read_256_mib": lambda server, number: server.fetch_huge(f"huge{number}", content),
            "warm_read_256_mib": lambda server, _number: server.fetch_huge("huge0", content),
            f"warm_{RANGES}_ranges": read_ranges,
        }
        return {
            row: compare(call, servers, row.startswith("warm"), cold_rounds, seconds) for row, call in calls.items()
        }


def compare(call, servers: dict[str, FileServer], warm: bool, cold_rounds: int, seconds: float) -> dict:
    samples = paired.measure(
        lambda name, number: call(servers[name], number),
        {name: server.requests for name, server in servers.items()},
        warm=warm,
        rounds=range(5, 2000) if warm else range(cold_rounds, cold_rounds),
        seconds=seconds,
        control=("rclone", "control"),
    )
    return {
        **{f"{name}_ms": round(samples[name].median_ms(), 2) for name in ("rclone", "ragfs")},
        "speedup": round(samples["ragfs"].speedup_over(samples["rclone"]), 2),
        "control": round(samples["control"].speedup_over(samples["rclone"]), 2),
        "spread": {
            ratio: [round(end, 2) for end in samples[name].speedup_quartiles(samples["rclone"])[::2]]
            for ratio, name in (("speedup", "ragfs"), ("control", "control"))
        },
        **{f"{name}_requests": samples[name].requests_per_call(warm)["data"] for name in ("rclone", "ragfs")},
    }


def measure_servers(bucket: DelayedBucket, work: Path, quick: bool) -> dict:
    """Prints the table of the servers, and returns its part of the result."""
    cold_rounds, huge_rounds, seconds, load_seconds = (9, 3, 3, 1) if quick else (31, 5, 15, 5)
    with contextlib.ExitStack() as stack:
        (work / "template").mkdir()
        for name, data in FILES.items():
            (work / "template" / name).write_bytes(data)
        bucket.upload(work / "template", "template")
        for directory in ["warm", *(f"{name}{n}" for name in ("listed", "unlisted") for n in range(cold_rounds))]:
            bucket.clone("template", f"served/{directory}")
        servers = {
            name: FileServer(stack, bucket, work / name, name == "ragfs") for name in ("ragfs", "rclone", "control")
        }
        rows = {row: measure_row(row, servers, cold_rounds, seconds) for row in ROWS}
        passes = [
            {name: servers[name].reads_per_second(load_seconds) for name in random.sample(["ragfs", "rclone"], 2)}
            for _ in range(3)
        ]
        rows |= measure_huge_file(bucket, work, huge_rounds, seconds)
    large = {
        f"large_{state}_speedup": min(
            row["speedup"] for name, row in rows.items() if name.startswith(state) and name.endswith(("mib", "ranges"))
        )
        for state in ("warm", "cold")
    }
    rates = {name: round(statistics.median(rates[name] for rates in passes)) for name in ("rclone", "ragfs")}
    paired.print_table(
        f"One client, S3 with {LATENCY_MS} ms; speedup = rclone / ragfs, control = rclone / rclone",
        {name: {**row, "spread": row["spread"]["speedup"]} for name, row in rows.items()},
    )
    print(f"\nWarm reads per second with {CLIENTS} clients: rclone {rates['rclone']}, ragfs {rates['ragfs']}")
    return {
        "cold_speedup": rows["cold_read"]["speedup"],
        "warm_speedup": rows["warm_read"]["speedup"],
        **large,
        "warm_reads_per_second": rates,
        "rows": rows,
    }


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="bench/run rclone", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--quick", action="store_true", help="finish within three minutes, using fewer rounds")
    parser.add_argument("--rows", nargs="+", choices=["serve", *COMMAND_ROWS], default=["serve", *COMMAND_ROWS])
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stops the servers too
    result = {"bench": "rclone", "rclone": run(["rclone", "version"]).split()[1], "s3_latency_ms": LATENCY_MS}
    with contextlib.ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        bucket = stack.enter_context(DelayedBucket(work / "minio"))
        if "serve" in options.rows:
            result |= measure_servers(bucket, work, options.quick)
        if commands := measure_commands(options.rows, work / "commands", bucket, 3 if options.quick else 9):
            paired.print_table(
                "Commands; speedup = rclone / ragfs, no_sync = with --durability none",
                {name: {**row, "spread": row["spread"]["speedup"]} for name, row in commands.items()},
            )
            result["commands"] = commands
    print(json.dumps(result | CONNECTIONS))


if __name__ == "__main__":
    main()
