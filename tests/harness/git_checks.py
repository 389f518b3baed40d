"""Checks that git_test.py runs on snapshots in a directory, and git_s3_test.py on snapshots in S3.

`git` is the section of that name in the module's configuration. `files` is described in git_client.py.
"""

import json
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.workers import OURS, run_python

HERE = Path(__file__).resolve().parent
OID = re.compile(r"[0-9a-f]{40}|(?<=')[0-9a-f]{8,12}(?=')|(?<=from )[0-9a-f]{12}")
TIME = re.compile(r'"time_seconds": \d+')
MAIN = {"account": "acme", "branch": "main"}


def scenario(name: str, *arguments, module: Path = OURS, **env: str):
    return json.loads(
        run_python(HERE / "git_scenarios.py", name, json.dumps(arguments, default=str), module=module, **env)
    )


def run_worker(module: Path, root: Path, git: dict, mode: str) -> str:
    root.mkdir(parents=True, exist_ok=True)
    return run_python(HERE / "git_worker.py", root, json.dumps(git), mode, module=module)


def without_times(text: str) -> list:
    """Commit IDs depend on the time, so this replaces them with numbers in order of appearance."""
    known: dict[str, str] = {}
    text = TIME.sub('"time_seconds": 0', text)
    return json.loads(OID.sub(lambda found: known.setdefault(found[0][:8], f"oid{len(known)}"), text))


def check_same_results(upstream_module: Path, work: Path, our_git: dict, upstream_git: dict) -> None:
    """Both modules build the same history, and both read each history alike."""
    actual = without_times(run_worker(OURS, work / "ours", our_git, "all"))
    expected = without_times(run_worker(upstream_module, work / "upstream", upstream_git, "all"))
    for ours, upstreams in zip(actual, expected, strict=True):
        assert ours == upstreams, f"{ours}\n{upstreams}"
    for git in (our_git, upstream_git):
        actual, expected = (json.loads(run_worker(module, work, git, "read")) for module in (OURS, upstream_module))
        assert actual == expected


def check_alternating_commits(upstream_module: Path, git: dict, files) -> None:
    for number, module in enumerate((OURS, upstream_module, OURS, upstream_module)):
        assert scenario("next_version", git, files, number, module=module) == 3


def check_concurrent_commits(git: dict, files: Path) -> None:
    """Three processes with two threads each commit to one branch. No acknowledged commit is lost."""
    with ThreadPoolExecutor() as pool:
        acknowledged = sum(pool.map(lambda name: scenario("race", git, files, name), ("d/a", "d/b", "d/c")), [])
    history = scenario("call", git, files, "git_log", MAIN)
    assert len(history) == 12 and sorted(commit["oid"] for commit in history) == sorted(acknowledged)
    listing = scenario("call", git, files, "git_diff_paths", {"account": "acme", "head": "main", "paths": ["d"]})
    assert len(listing) == 12
