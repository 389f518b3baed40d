"""The git_* methods return the same results as upstream's, and each module reads the other's store."""

import json
import re
from pathlib import Path

import pytest

from support import run
from workers import HERE, OURS, run_python

OID = re.compile(r"[0-9a-f]{40}|(?<=')[0-9a-f]{8,12}(?=')|(?<=from )[0-9a-f]{12}")
TIME = re.compile(r'"time_seconds": \d+')


def run_worker(module: Path, work: Path, mode: str) -> str:
    (work / "root").mkdir(parents=True, exist_ok=True)
    return run_python(HERE / "git_worker.py", work / "root", work / "store", mode, module=module)


def without_times(text: str) -> list:
    """Commit IDs depend on the time, so this replaces them with numbers in order of appearance."""
    known: dict[str, str] = {}
    text = TIME.sub('"time_seconds": 0', text)
    return json.loads(OID.sub(lambda found: known.setdefault(found[0][:8], f"oid{len(known)}"), text))


def fsck(work: Path) -> None:
    store = work / "store" / "acme"
    (store / "HEAD").write_text("ref: refs/heads/main\n")
    run(["git", f"--git-dir={store}", "fsck", "--strict"], env={"GIT_INDEX_FILE": f"{work}/none"})


def test_store_is_a_valid_repository(tmp_path):
    run_worker(OURS, tmp_path, "all")
    fsck(tmp_path)


@pytest.mark.integration
def test_git_is_compatible_with_upstream(upstream_module, tmp_path):
    our_dir, upstream_dir = tmp_path / "ours", tmp_path / "upstream"
    actual = without_times(run_worker(OURS, our_dir, "all"))
    assert actual == without_times(run_worker(upstream_module, upstream_dir, "all"))
    for work in (our_dir, upstream_dir):
        assert json.loads(run_worker(OURS, work, "read")) == json.loads(run_worker(upstream_module, work, "read"))
        fsck(work)
