#!/usr/bin/env python3
# Compares the latencies of our Python module and upstream's for the same calls on the same tree, in rotating order.
"""Usage: bench/run python [--quick] [DIRECTORY]. The default is a generated tree. Prints medians in microseconds."""

import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from pathlib import Path

from harness import stand_in, upstream, write_syscalls
from harness.call_context import ctx_of
from harness.config import write_config
from harness.redis_server import RedisServer
from harness.support import TESTS
from harness.workers import OURS

NO_SYNC = {"python": {"durability": "none"}}  # upstream does not sync either
PYTHON = "/usr/bin/python3"
GENERATED_DIRECTORIES, GENERATED_FILES = 12, 300
NS_PER_US = 1000
THROUGHPUT_SECONDS = 0.3
# The first row of a balanced Latin square (Williams, 1949). In four rounds, each variant has each position and each
# predecessor once. A predecessor can affect a run, for example by the write-back of its files.
BALANCED_ORDER = (0, 1, 3, 2)


def make_tree(root: Path, source: str | None) -> None:
    if source:
        shutil.copytree(source, root)
        return
    for directory in range(GENERATED_DIRECTORIES):
        (root / f"d{directory}").mkdir(parents=True)
        for file in range(GENERATED_FILES):
            text = f"# page {file}\n" + "some words of text\n" * (file % 60)
            (root / f"d{directory}" / f"f{file}.md").write_text(text)


def measure(root: str, rounds: int) -> dict:
    """Runs in a child process with one module. Returns the median latency of each call in microseconds."""
    stand_in.install()
    import ragfs_python

    config = {"service_name": "bench"}
    if url := os.environ.get("RAGFS_BENCH_REDIS"):  # upstream's module with its cache
        config["cache"] = {
            "enabled": True,
            "runtime_enabled": True,
            "provider": "redis",
            "redis": {"endpoints": [url], "command_timeout_ms": 5000},
        }
    client = ragfs_python.RAGFSBindingClient(config=config)
    client.mount("localfs", "/local", {"local_dir": root})
    files = [f"/local/{path.relative_to(root)}" for path in sorted(Path(root).rglob("*.md"))]
    sizes = Counter(path.rsplit("/", 1)[0] for path in files)
    largest, top = max(sizes, key=sizes.get), min(sizes, key=len).rsplit("/", 1)[0]  # `top` contains only directories

    def timed(call, paths: list[str]) -> float:
        times = []
        for path in paths:
            ctx = ctx_of(path)
            start_ns = time.perf_counter_ns()
            call(path, ctx=ctx)
            times.append(time.perf_counter_ns() - start_ns)
        return round(statistics.median(times) / NS_PER_US, 2)

    def reads_per_second(threads: int) -> float:
        calls = [(path, ctx_of(path)) for path in files[:100]]

        def work(counts: list[int]) -> None:
            end = time.monotonic() + THROUGHPUT_SECONDS
            done = 0
            while time.monotonic() < end:
                for path, ctx in calls:
                    client.read(path, ctx=ctx)
                done += 100
            counts.append(done)

        counts = []
        workers = [threading.Thread(target=work, args=(counts,)) for _ in range(threads)]
        for worker in workers:
            worker.start()
        for worker in workers:
            worker.join()
        return sum(counts) / THROUGHPUT_SECONDS

    def glob(path: str, ctx: dict) -> None:
        client.glob_directory(path, "**/*.md", page_size=100, ctx=ctx)

    def grep(path: str, ctx: dict) -> None:
        client.grep(path=path, pattern="rare words", recursive=True, ctx=ctx)

    def write(path: str, ctx: dict) -> None:
        client.write(path, b"new words\n" * 50, ctx=ctx)

    client.write("/local/one_mib", b"x" * (1 << 20), ctx=ctx_of("/local/one_mib"))
    client.read("/local/one_mib", ctx=ctx_of("/local/one_mib"))
    new = [f"{largest}/new{number}.md" for number in range(200 * rounds)]
    return {
        "first_read": timed(client.read, files),  # a miss if there is a cache
        "read": timed(client.read, files),
        "read_1_mib": timed(client.read, ["/local/one_mib"] * 20 * rounds),
        "stat": timed(client.stat, files),
        "ls": timed(client.ls, [largest] * 20 * rounds),
        "ls_small": timed(client.ls, [top] * 500 * rounds),
        "tree": timed(client.tree_directory, ["/local"] * 3 * rounds),
        "glob": timed(glob, ["/local"] * 3 * rounds),
        "grep": timed(grep, ["/local"] * 2 * rounds),
        "overwrite": timed(write, files[: 200 * rounds]),
        "write_new": timed(write, new),
        "rm": timed(client.rm, new),
        # Microseconds per read, so that lower is better here too.
        "thread_1": round(1e6 / reads_per_second(1), 2),
        "thread_2": round(1e6 / reads_per_second(2), 2),
    }


def run(module: Path, root: str, rounds: int, config: str, redis_url: str) -> dict:
    env = {**os.environ, "PYTHONPATH": f"{module}:{TESTS}", "RAGFS_CONFIG": config, "RAGFS_BENCH_REDIS": redis_url}
    result = subprocess.run(
        [PYTHON, __file__, "--measure", root, str(rounds)], env=env, capture_output=True, text=True, check=False
    )
    if result.returncode != 0:
        sys.exit(result.stderr)
    return json.loads(result.stdout)


def compare_syscalls() -> dict:
    """Prints the system calls per write of both modules, and returns their part of the JSON."""
    ours, theirs = write_syscalls.measure(OURS), write_syscalls.measure(upstream.directory())
    rows = {name: {"upstream": theirs[name].all_threads, "ours": ours[name].all_threads} for name in ours}
    print(f"\n{'system calls of all threads':36}{'upstream':>10}{'ours':>10}")
    for name, row in rows.items():
        print(f"{name:36}{row['upstream']:10.1f}{row['ours']:10.1f}")
    worst = max(row["ours"] / row["upstream"] for name, row in rows.items() if name != write_syscalls.SPACED)
    return {"write_syscall_ratio": round(worst, 2), "syscalls": rows}


def main() -> None:
    if "--help" in sys.argv:
        print(__doc__)
        return
    quick = "--quick" in sys.argv
    source = next((word for word in sys.argv[1:] if not word.startswith("--")), None)
    ours, upstream_dir = OURS, upstream.directory()
    with tempfile.TemporaryDirectory() as work, RedisServer() as redis:
        config = Path(work, "ragfs.yaml")
        write_config(config, NO_SYNC)
        kinds = {
            "upstream": (upstream_dir, "", ""),
            "upstream_cached": (upstream_dir, "", redis.url),
            "ours_default": (ours, "", ""),
            "ours_cached": (ours, str(config), ""),
        }
        results = {kind: [] for kind in kinds}
        for number in range(len(kinds) * (1 if quick else 2)):
            for offset in BALANCED_ORDER:
                kind = list(kinds)[(number + offset) % len(kinds)]
                module, file, redis_url = kinds[kind]
                root = Path(work, f"{kind}{number}")
                make_tree(root, source)
                results[kind].append(run(module, str(root), 1 if quick else 3, file, redis_url))
                shutil.rmtree(root)
                redis.cli("FLUSHALL")
    table = {
        kind: {call: statistics.median(run[call] for run in runs) for call in runs[0]} for kind, runs in results.items()
    }
    print("Microseconds. The last two columns divide upstream's times, without and with a cache, by ours_cached.")
    print(f"{'call':12}" + "".join(f"{kind:>17}" for kind in kinds) + f"{'ratio':>8}{'cached':>8}")
    for call in table["upstream"]:
        row = [table[kind][call] for kind in kinds]
        print(f"{call:12}" + "".join(f"{us:17.1f}" for us in row) + f"{row[0] / row[-1]:8.1f}{row[1] / row[-1]:8.1f}")
    peers = {
        "hit_vs_uncached": ("upstream", "read"),
        "hit_vs_redis": ("upstream_cached", "read"),
        **{f"{call}_speedup": ("upstream", call) for call in table["upstream"]},
    }
    ratios, spread = {}, {}
    for key, (peer, call) in peers.items():
        ratios[key] = round(table[peer][call] / table["ours_cached"][call], 2)
        rounds = [theirs[call] / own[call] for theirs, own in zip(results[peer], results["ours_cached"], strict=True)]
        spread[key] = [round(min(rounds), 2), round(max(rounds), 2)]
    print(json.dumps({"bench": "python", **ratios, **compare_syscalls(), "spread": spread, "median_us": table}))


if __name__ == "__main__":
    if sys.argv[1:2] == ["--measure"]:
        print(json.dumps(measure(sys.argv[2], int(sys.argv[3]))))
    else:
        main()
