#!/usr/bin/env python3
# `ragfs grep` on local Markdown files, and the server on a cached S3 tree, against ripgrep.
"""Compares searches with ripgrep. All local files are in the page cache, and both sides must find the same lines."""

import argparse
import json
import random
import shutil
import signal
import tempfile
from collections.abc import Callable
from pathlib import Path

import paired
from delayed_s3 import BUCKET, CONNECTIONS, DelayedBucket, clean_environment
from harness.command import PROGRAM
from harness.server import Server
from harness.support import run

PATTERNS = {"literal": "deadline", "regex": r"(timeout|refused)\s+\w+\s\d+", "chinese": "缓存一致性"}
MATCHING_LINE = "The deadline caused a timeout after 30 s. 检查缓存一致性。\n"  # in one file of 100
PART_FILES = 500  # a tree consists of copies of one part


def write_part(folder: Path) -> None:
    """Writes files of 0.5 to 6 KiB, ten per directory. A quarter of the lines are Chinese."""
    rng = random.Random(1)
    words = ["".join(rng.choices("eeettaaooiinnsshrdlucmfwyp", k=rng.randint(2, 9))) for _ in range(5000)]
    chinese = ["缓存", "文件", "系统", "一个", "数据", "性能", "目录", "的", "检索", "会话", "，"]

    def line() -> str:
        text = "".join(rng.choices(chinese, k=15)) if rng.random() < 0.25 else " ".join(rng.choices(words, k=12))
        return rng.choice(["", "", "- ", "## ", "1. "]) + text + "\n"

    for number in range(PART_FILES):
        lines = [line() for _ in range(rng.randint(6, 75))]
        if number % 100 == 0:
            lines.insert(rng.randrange(len(lines)), MATCHING_LINE)
        path = folder / f"topic{number // 10}" / f"note{number}.md"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("".join(lines))


def compare(name: str, search: Callable[[str], list[str]], tree: Path, rounds: int) -> dict:
    """`search` returns the matches of a pattern as "/PATH:LINE:TEXT". Returns the keys that start with `name`."""

    def ripgrep(pattern: str) -> list[str]:
        return run(["env", "-C", tree, "rg", "--no-config", "--line-number", pattern, "."]).splitlines()

    calls, result, spread = {"ragfs": search, "ripgrep": ripgrep}, {}, {}
    for kind, pattern in PATTERNS.items():
        paired.progress(f"{name}: {pattern}")
        assert sorted(search(pattern)) == sorted(line.removeprefix(".") for line in ripgrep(pattern)), pattern
        samples = paired.measure(
            lambda side, _: calls[side](pattern),
            {side: [] for side in calls},
            warm=False,
            rounds=range(rounds, rounds),
            seconds=0,
            control=("ragfs", "ripgrep"),
        )
        low, median, high = (round(ratio, 3) for ratio in samples["ripgrep"].speedup_quartiles(samples["ragfs"]))
        key = f"{name}_{kind}"
        result |= {key: median, **{f"{key}_{side}_ms": round(samples[side].median_ms(), 1) for side in calls}}
        spread[key] = [low, high]
        print(f"{key:16} ragfs / ripgrep = {median} ({low} to {high})", flush=True)
    worst, key = max(spread, key=result.get), f"{name}_over_ripgrep"
    return {key: result[worst], **result, "spread": {key: spread[worst], **spread}}


def compare_server(work: Path, rounds: int) -> dict:
    with DelayedBucket(work / "minio") as bucket:
        bucket.upload(work / "part", "part")
        for part in (work / "tree").iterdir():
            bucket.clone("part", f"served/{part.name}")
        launcher = clean_environment(work, AWS_ENDPOINT_URL=bucket.proxy(latency_ms=0).endpoint)
        with Server.of("--root", f"s3://{BUCKET}/served", prefix=launcher) as server:

            def search(pattern: str, path: str = "/") -> list[str]:
                reply = server.fetch("/api/v1/grep", {"path": path, "pattern": pattern, "recursive": True})
                return ["{file}:{line}:{content}".format(**match) for match in json.loads(reply)["matches"]]

            paired.progress("filling the cache")
            for part in (work / "tree").iterdir():  # one request for all could exceed the server's timeout
                search(PATTERNS["literal"], f"/{part.name}")
            return compare("cached", search, work / "tree", rounds) | CONNECTIONS


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/run grep", description=__doc__)
    parser.add_argument("--quick", action="store_true", help="finish within two minutes, using fewer rounds and files")
    parser.add_argument("--files", type=int, help="local files (default: 100000; quick: 50000); S3 has a fifth of them")
    options = parser.parse_args()
    parts = max(5, (options.files or (50_000 if options.quick else 100_000)) // PART_FILES)
    rounds = 5 if options.quick else 15
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stops the servers too
    with tempfile.TemporaryDirectory() as folder:
        work = Path(folder)
        tree = work / "tree"

        def add_parts(numbers: range) -> None:
            for number in numbers:
                shutil.copytree(work / "part", tree / f"part{number}", copy_function=shutil.copyfile)
            run(["sync", "--file-system", tree])  # writeback would take CPU time from the searches

        write_part(work / "part")
        add_parts(range(parts // 5))
        cached = compare_server(work, 3 * rounds)
        add_parts(range(parts // 5, parts))
        cli = compare("cli", lambda pattern: run([PROGRAM, "--root", tree, "grep", pattern]).splitlines(), tree, rounds)
    print(
        json.dumps(
            {
                "bench": "grep",
                "ripgrep": run(["rg", "--version"]).split()[1],
                "cli_files": parts * PART_FILES,
                "cached_files": parts // 5 * PART_FILES,
                **cli,
                **cached,
                "spread": cli["spread"] | cached["spread"],
            }
        )
    )


if __name__ == "__main__":
    main()
