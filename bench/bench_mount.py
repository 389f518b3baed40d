#!/usr/bin/env python3
# `ragfs mount`, `rclone mount --vfs-cache-mode full`, s3fs and the local disk, under ordinary programs.
"""Compares `ragfs mount` with `rclone mount --vfs-cache-mode full`, and shows s3fs and the local disk.

The mount "ragfs" has `content_revalidate_ms: 60000`, and "checked" has the default, 0.
"""

import argparse
import contextlib
import json
import os
import random
import signal
import statistics
import tempfile
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import paired
from delayed_s3 import BUCKET, CONNECTIONS, CREDENTIALS, LATENCY_MS, DelayedBucket, clean_environment
from harness.command import PROGRAM
from harness.config import HITS_OPTION
from harness.fuse_mount import detach, mounts_at
from harness.support import ServerProcess, installed_tool, run

RCLONE = "rclone/bin/rclone"
RAGFS_OPTIONS = {"ragfs": HITS_OPTION, "checked": [], "exclusive": ["--exclusive"]}
FILES_PER_DIRECTORY = 20
FILE_BYTES = 1024
UNTAR_FILES = 100
SHARED_ROUNDS = 20
WARM_PASSES = 5


def make_files(top: Path, count: int) -> list[str]:
    names = [f"d{number // FILES_PER_DIRECTORY:02}/f{number:04}.md" for number in range(count)]
    for name in names:
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_text(f"needle\n{random.randbytes(FILE_BYTES).hex()}"[:FILE_BYTES])
    return names


def mount_command(name: str, endpoint: str, prefix: str, path: Path) -> list:
    if name in RAGFS_OPTIONS:
        options = ["--root", f"s3://{BUCKET}/{prefix}", *RAGFS_OPTIONS[name]]
        return [f"AWS_ENDPOINT_URL={endpoint}", PROGRAM, *options, "mount", path]
    if name == "rclone":
        return [
            installed_tool(RCLONE),
            "mount",
            f":s3:{BUCKET}/{prefix}",
            path,
            "--vfs-cache-mode",
            "full",
            "--quiet",
            "--s3-provider",
            "Minio",
            "--s3-env-auth",
            "--s3-endpoint",
            endpoint,
            "--use-server-modtime",
        ]  # as in RAGFS; otherwise a listing makes a HEAD request for each file
    return [
        *(f"{key.replace('_', '')}={value}" for key, value in CREDENTIALS.items()),  # the names of s3fs 1.90
        "s3fs",
        f"{BUCKET}:/{prefix}",
        path,
        "-f",
        "-o",
        f"url={endpoint},use_path_request_style,logfile=/dev/null",
    ]


class Benchmark:
    """`seconds` and `requests` hold the samples of each row and file system."""

    def __init__(self, work: Path, bucket: DelayedBucket, files: int, large_bytes: int):
        self._work, self._bucket, self._large_bytes = work, bucket, large_bytes
        self.seconds, self.requests = (defaultdict(lambda: defaultdict(list)) for _ in range(2))
        self._proxies = defaultdict(bucket.proxy)  # mounts share a log only if they use the same endpoint
        self._names = make_files(work / "small", files)
        for prefix in ("large", "empty"):
            (work / prefix).mkdir()
        (work / "large/file").write_bytes(os.urandom(large_bytes))
        for prefix in ("small", "large", "empty"):
            bucket.upload(work / prefix, prefix)
        # A mount with another endpoint counts as another host of the same tree, and must revalidate each hit.
        for prefix in ("small", "large"):
            bucket.clone(prefix, f"{prefix}-checked")

    @contextlib.contextmanager
    def _mounted(self, name: str, prefix: str):
        """Yields the path and the requests of a new mount, whose caches are empty."""
        if name == "local":
            yield self._work / prefix, []
            return
        proxy = self._proxies[name]
        with tempfile.TemporaryDirectory(dir=self._work) as home:
            path = Path(tempfile.mkdtemp(dir=self._work))
            command = [*clean_environment(home), *mount_command(name, proxy.endpoint, prefix, path)]
            try:
                with ServerProcess(command, lambda: mounts_at(path), signal.SIGTERM):
                    path.stat()  # waits until the mount responds
                    yield path, proxy.requests
            finally:
                detach(path)

    def _measure(self, row: str, name: str, mount: tuple, action) -> None:
        path, requests = mount
        first, start = len(requests), time.perf_counter()
        action(path)
        self.seconds[row][name].append(time.perf_counter() - start)
        counted = [request.text for request in requests[first:] if request.kind != "epoch"]
        if "warm" in row:  # background scans are recursive listings
            counted = [text for text in counted if not text.startswith("LIST-RECURSIVE")]
        self.requests[row][name].append(len(counted))

    def _find(self, top: Path) -> None:
        assert len(run(["find", top, "-name", "*.md"]).splitlines()) == len(self._names)

    def _rg(self, top: Path) -> None:
        assert len(run(["rg", "-l", "needle", top], timeout=1800).splitlines()) == len(self._names)

    def _read(self, top: Path) -> None:
        for name in self._names:
            descriptor = os.open(f"{top}/{name}", os.O_RDONLY)
            assert len(os.read(descriptor, 65536)) == FILE_BYTES
            os.close(descriptor)

    def _read_large(self, top: Path) -> None:
        buffer = bytearray(1 << 20)
        with open(top / "file", "rb", buffering=0) as file:
            assert sum(iter(lambda: file.readinto(buffer), 0)) == self._large_bytes

    def _cold_then_warm(self, names: list[str], prefix: str, cold: dict, warm: dict) -> None:
        with contextlib.ExitStack() as stack:
            mounts = {}
            for name in sorted(names, key=lambda name: (name != "s3fs", random.random())):
                mounts[name] = stack.enter_context(self._mounted(name, prefix + "-checked" * (name == "checked")))
                # s3fs keeps no contents. Its passes are slow enough to outlast rclone's cache, so it has one, first.
                for row, action in {**cold, **(warm if name == "s3fs" else {})}.items():
                    self._measure(row, name, mounts[name], action)
            mounts.pop("s3fs", None)
            for row, action in [*warm.items()] * WARM_PASSES:
                for name in random.sample(list(mounts), len(mounts)):
                    self._measure(row, name, mounts[name], action)

    def measure_reads(self, with_s3fs: bool) -> None:
        names = ["ragfs", "checked", "rclone", "local"]
        self._cold_then_warm([*names, "s3fs"], "small", {"cold_find": self._find}, {"warm_find": self._find})
        names += ["s3fs"] * with_s3fs
        self._cold_then_warm(names, "small", {"cold_rg": self._rg}, {"warm_rg": self._rg, "warm_read": self._read})
        self._cold_then_warm(names, "large", {"large_cold": self._read_large}, {"large_warm": self._read_large})

    def measure_untar(self, names: list[str]) -> None:
        source, archive = self._work / "archived", self._work / "files.tar"
        make_files(source, UNTAR_FILES)
        run(["tar", "-cf", archive, "-C", self._work, source.name])
        for name in names:
            prefix = f"untar-{name}"
            (self._work / prefix).mkdir()
            self._bucket.upload(self._work / prefix, prefix)
            with self._mounted(name, prefix) as mount:
                self._measure("untar", name, mount, lambda top: run(["tar", "-xf", archive, "-C", top]))
                if name in RAGFS_OPTIONS:  # the files must be stored when tar returns; rclone uploads them later
                    with self._mounted(name, prefix) as (other, _):
                        run(["diff", "-r", source, other / source.name])

    def count_errors(self) -> dict:
        """Two mounts of RAGFS write in turn and read each other's changes. Then both append to one file."""

        def append(top: Path) -> None:
            for number in range(SHARED_ROUNDS):
                with open(top / "log", "a") as file:
                    file.write(f"{top.name} {number}\n")

        with self._mounted("ragfs", "empty") as (writer, _), self._mounted("ragfs", "empty") as (reader, _):
            stale = 0
            for number in range(SHARED_ROUNDS):
                text = str(number) * (number + 1)
                (writer / "file").write_text(text)
                (writer / str(number)).touch()
                for top in (reader, writer):
                    stale += ((top / "file").stat().st_size != len(text)) + ((top / "file").read_text() != text)
                    stale += str(number) not in os.listdir(top)
                writer, reader = reader, writer
            with ThreadPoolExecutor(2) as pool:
                list(pool.map(append, (writer, reader)))
            kept = set((reader / "log").read_text().splitlines())
        return {"stale_results": stale, "lost_appends": 2 * SHARED_ROUNDS - len(kept)}


def summarize(seconds: dict, requests: dict) -> dict:
    pairs = {
        f"{row}_speedup": zip(seconds[row]["rclone"], seconds[row]["ragfs"])
        for row in ("warm_read", "warm_rg", "cold_rg")
    }
    pairs["large_warm_over_local"] = zip(seconds["large_warm"]["ragfs"], seconds["large_warm"]["local"])
    ratios = {key: [first / second for first, second in samples] for key, samples in pairs.items()}

    def medians(rows: dict, scale: int) -> dict:
        return {
            row: {name: round(scale * statistics.median(cells[name]), 1) for name in sorted(cells)}
            for row, cells in rows.items()
        }

    return {
        **{key: round(statistics.median(values), 2) for key, values in ratios.items()},
        "spread": {
            key: [round(end, 2) for end in statistics.quantiles(values, method="inclusive")[::2]]
            for key, values in ratios.items()
            if len(values) > 1
        },
        "cold_find_requests": max(requests["cold_find"]["ragfs"]),
        "warm_requests": sum(sum(cells["ragfs"]) for row, cells in requests.items() if "warm" in row),
        "untar_requests_per_file": requests["untar"]["ragfs"][0] / UNTAR_FILES,
        "exclusive_untar_requests_per_file": requests["untar"]["exclusive"][0] / UNTAR_FILES,
        "ms": medians(seconds, 1000),
        "requests": medians(requests, 1),
    }


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/run mount", description=__doc__)
    parser.add_argument("--quick", action="store_true", help="one round instead of five, and s3fs only under find")
    parser.add_argument("--files", type=int, default=1000, help="the number of small files")
    parser.add_argument("--large-mib", type=int, default=256, help="the size of the large file")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stops the mounts too
    with tempfile.TemporaryDirectory() as work, DelayedBucket(Path(work, "minio")) as bucket:
        benchmark = Benchmark(Path(work), bucket, options.files, options.large_mib << 20)
        for number in range(1 if options.quick else 5):
            benchmark.measure_reads(with_s3fs=number == 0 and not options.quick)
        benchmark.measure_untar([*RAGFS_OPTIONS, "rclone", "local", *([] if options.quick else ["s3fs"])])
        result = {**benchmark.count_errors(), **summarize(benchmark.seconds, benchmark.requests)}
    paired.print_table(f"Milliseconds for {options.files} files, S3 with {LATENCY_MS} ms", result["ms"])
    paired.print_table("S3 requests; rclone uploads after tar has returned", result["requests"])
    print(
        json.dumps(
            {
                "bench": "mount",
                "rclone": run([installed_tool(RCLONE), "version"]).split()[1],
                "files": options.files,
                "large_mib": options.large_mib,
                "s3_latency_ms": LATENCY_MS,
                **CONNECTIONS,
                **result,
            }
        )
    )


if __name__ == "__main__":
    main()
