#!/usr/bin/env python3
# The cost of each durability mode on XFS and ext4: single, concurrent and batched writes. Needs root.
"""Usage: bench/run durability [--quick]. Prints microseconds and device flushes per 4 KiB file."""

import json
import os
import shutil
import statistics
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from harness import stand_in
from harness.call_context import ctx_of
from harness.command import PROGRAM
from harness.loop_disk import LoopDisk
from harness.support import BUILD

MODES = ("none", "atomic", "sync")
THREADS = 16
DATA = b"x" * 4096
CTX = ctx_of("/local/d", disable_auto_pathlock="true")


def measure(disk: LoopDisk, mode: str, files: int) -> dict:
    """Returns (microseconds, flushes) per file for each workload."""
    ragfs_python = stand_in.load_module(BUILD / "python")
    root = disk.path / "tree"
    shutil.rmtree(root, ignore_errors=True)
    (root / "d").mkdir(parents=True)
    for number in range(files):
        (root / f"d/{number}").write_bytes(DATA)

    def timed(work) -> tuple[float, float]:
        disk.sync()
        flushes, start = disk.flushes(), time.perf_counter()
        work()
        return (time.perf_counter() - start) * 1e6 / files, (disk.flushes() - flushes) / files

    def overwrite(numbers) -> None:
        for number in numbers:
            client.write(f"/local/d/{number}", DATA, ctx=CTX)

    client = ragfs_python.RAGFSBindingClient()
    client.mount("localfs", "/local", {"local_dir": str(root), "durability": mode})
    results = {"single": timed(lambda: overwrite(range(files)))}
    with ThreadPoolExecutor(THREADS) as pool:
        shares = [range(first, files, THREADS) for first in range(THREADS)]
        results["concurrent"] = timed(lambda: list(pool.map(overwrite, shares)))
    client.close()
    copy = [PROGRAM, "--root", root, "--durability", mode, "cp", "-r", "/d", "/copy"]
    results["batched"] = timed(lambda: subprocess.run(copy, check=True))
    return results


def main() -> None:
    if sys.argv[1:] not in ([], ["--quick"]) or os.geteuid() != 0:
        sys.exit(f"{__doc__}\nIt needs root for loop devices.")
    rounds, files = (3, 256) if sys.argv[1:] else (7, 1024)
    report = {}
    for file_system in ("xfs", "ext4"):
        with LoopDisk(file_system) as disk:
            samples = [{mode: measure(disk, mode, files) for mode in MODES} for _ in range(rounds)]
        for mode in MODES:
            for workload in samples[0][mode]:
                times, flushes = zip(*(sample[mode][workload] for sample in samples), strict=True)
                row = {
                    "median_us": round(statistics.median(times)),
                    "min_us": round(min(times)),
                    "max_us": round(max(times)),
                    "flushes": round(statistics.median(flushes), 2),
                }
                report[f"{file_system}.{mode}.{workload}"] = row
                print(
                    f"{file_system:5}{mode:7}{workload:11}{row['median_us']:6} us "
                    f"({row['min_us']} to {row['max_us']}), {row['flushes']} flushes"
                )
    print(json.dumps({"files": files, "rounds": rounds, "threads": THREADS, "results": report}))


if __name__ == "__main__":
    main()
