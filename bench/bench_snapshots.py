#!/usr/bin/env python3
# What commits and restores of snapshots cost with our Python module, over what they cost with upstream's.
"""Usage: bench/run snapshots [--quick]. Each key is our cost over upstream's, with default settings.

  restore_requests           S3 requests that restore 100 changed files, with the files and the repository in S3
  commit_bytes_read          bytes that a commit reads after one of 2,000 local files with 32 MB has changed
  symlink_commit_bytes_read  the same, if one file is a symlink to its sibling
  commit_cpu                 CPU time of the first commit, or of a commit of one changed file
  restore_cpu                CPU time of a restore of all files. Only our module syncs them.
  peak_memory                the largest resident size of the process, which includes our cache

The last three are the worst of the trees: 2,000 files, and without --quick also 20,000 files and one file of 500 MB.
RAGFS_TEST_OPENVIKING selects a virtual environment with another OpenViking.
"""

import json
import sys

from harness import git_costs, upstream
from harness.s3_servers import running_minio
from harness.workers import OURS
from paired import print_table, print_targets, progress

# For each tree: the number of files, the bytes of each, and the number of commits of one changed file.
TREES = {"2000_files": (2_000, 16_000, 9), "20000_files": (20_000, 1_600, 5), "500_mb": (1, 500_000_000, 0)}
TARGETS = {"restore_requests": "<= 1.3", "commit_bytes_read": "<= 2", "symlink_commit_bytes_read": "<= 2"}
TARGETS |= dict.fromkeys(("commit_cpu", "restore_cpu", "peak_memory"), "<= 1.5")


def row_of(ours: float, theirs: float) -> dict[str, float]:
    return {"ours": round(ours, 3), "upstream": round(theirs, 3), "ratio": round(ours / theirs, 2)}


def measure(trees: list[str]) -> dict[str, dict[str, float]]:
    modules, rows = (OURS, upstream.directory()), {}
    with running_minio() as store:
        requests = (git_costs.restore_requests(module, store, str(at), 100) for at, module in enumerate(modules))
        rows["s3.restore_requests"] = row_of(*map(len, requests))
    for tree in trees:
        progress(tree)
        ours, theirs = (git_costs.on_a_disk(module, *TREES[tree]) for module in modules)
        rows |= {f"{tree}.{cost}": row_of(ours[cost], theirs[cost]) for cost in ours}
    linked = (git_costs.on_a_disk(module, *TREES["2000_files"], has_symlink=True, restores=False) for module in modules)
    ours, theirs = linked
    return rows | {
        f"symlink.{cost}": row_of(ours[cost], theirs[cost]) for cost in ("commit_read_bytes", "commit_cpu_s")
    }


def main() -> None:
    rows = measure(["2000_files"] if "--quick" in sys.argv else list(TREES))

    def worst(ending: str) -> float:
        return max(row["ratio"] for name, row in rows.items() if name.endswith(ending))

    keys = {
        "restore_requests": worst("restore_requests"),
        "commit_bytes_read": rows["2000_files.commit_read_bytes"]["ratio"],
        "symlink_commit_bytes_read": rows["symlink.commit_read_bytes"]["ratio"],
        "commit_cpu": worst("commit_cpu_s"),
        "restore_cpu": worst("restore_cpu_s"),
        "peak_memory": worst("peak_kib"),
    }
    print_table("Snapshots", {f"{name:32}": row for name, row in rows.items()})
    print_targets(keys, TARGETS)
    print(json.dumps({"bench": "snapshots", **keys, "rows": rows}))


if __name__ == "__main__":
    main()
