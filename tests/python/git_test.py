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


# Moves the branch while a commit, which has already read it, waits for the lock on the store.
CONCURRENT_COMMIT = """
import fcntl, os, re, sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
import oracle
from support import wait_until
oracle.stand_in_for_openviking()
import ragfs_python
root, store = sys.argv[1:]
client = ragfs_python.RAGFSBindingClient(config={"service_name": "s", "git": {
    "enabled": True, "backend": "local", "default_branch": "main", "author_name": "A", "author_email": "a@b",
    "local": {"base_dir": store}}})
client.mount("localfs", "/local", {"local_dir": root})

def commit(data):
    client.write("/local/acme/f", data, ctx={"account_id": "acme"})
    return client.git_commit(account="acme", branch="main", message="m", author_name="N", author_email="n@e")

first = commit(b"1")["commit_oid"]
commit(b"22")
branch = Path(store, "acme/refs/heads/main")
lock = os.open(f"{store}/acme", os.O_RDONLY)
fcntl.flock(lock, fcntl.LOCK_EX)
waiter = re.compile(f"-> FLOCK .*:{os.fstat(lock).st_ino} ")
with ThreadPoolExecutor() as pool:
    third = pool.submit(commit, b"333")
    waited = wait_until(lambda: waiter.search(Path("/proc/locks").read_text()))
    branch.write_text(first)
    os.close(lock)
assert waited, f"the commit did not wait for the lock: {third.exception()!r}"
assert type(third.exception()) is oracle.pyagfs().GitConcurrentCommitError, repr(third.exception())
assert branch.read_text() == first
print("done")
"""


def test_commit_to_a_moved_branch_raises_concurrent_commit_error(tmp_path):
    (tmp_path / "root").mkdir()
    assert run_python("-c", CONCURRENT_COMMIT, tmp_path / "root", tmp_path / "store") == "done"
