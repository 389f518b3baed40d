"""The git_* methods return the same results as upstream's, and each module reads the other's store."""

from pathlib import Path

import pytest

from harness import git_checks
from harness.git_checks import scenario
from harness.support import run
from harness.workers import OURS, run_python


def in_directory(store: Path) -> dict:
    return {"local": {"base_dir": str(store)}}


def fsck(store: Path) -> None:
    (store / "acme/HEAD").write_text("ref: refs/heads/main\n")
    run(["git", f"--git-dir={store}/acme", "fsck", "--strict"], env={"GIT_INDEX_FILE": f"{store}/none"})


def test_store_is_a_valid_repository(tmp_path):
    git_checks.run_worker(OURS, tmp_path / "root", in_directory(tmp_path / "store"), "all")
    fsck(tmp_path / "store")


@pytest.mark.integration
def test_git_is_compatible_with_upstream(upstream_module, tmp_path):
    stores = [tmp_path / "our_store", tmp_path / "upstream_store"]
    git_checks.check_same_results(upstream_module, tmp_path, *map(in_directory, stores))
    for store in stores:
        fsck(store)


@pytest.mark.integration
def test_modules_commit_alternately(upstream_module, tmp_path):
    (tmp_path / "root").mkdir()
    git_checks.check_alternating_commits(upstream_module, in_directory(tmp_path / "store"), tmp_path / "root")


def test_concurrent_commits_are_not_lost(tmp_path):
    (tmp_path / "root").mkdir()
    git_checks.check_concurrent_commits(in_directory(tmp_path / "store"), tmp_path / "root")


def test_log_scan_limit_and_ambiguous_commit_id(tmp_path):
    assert scenario("long_history", tmp_path / "store", tmp_path) == {
        "at_limit": [],
        "unfiltered": 1001,
        "ambiguous": "AGFSInvalidOperationError",
        "beyond_limit": "AGFSInvalidOperationError: snapshot log scan limit exceeded: scanned 1000/1000 commits, "
        "matched 0/20",
        "author": {"name": "a", "email": "b", "time_seconds": 1, "tz_offset_seconds": 5400},
    }


@pytest.mark.parametrize("name", ["unreadable_files", "unreadable_objects", "unusual_names"])
def test_nothing_is_taken_for_absent(tmp_path, name):
    scenario(name, tmp_path)


def test_git_config_path(tmp_path):
    s3 = "[git]\nenabled = true\nbackend = 's3'\n[git.s3]\nregion = 'r'\naccess_key = 'a'\nsecret_key = 'b'\n"
    local = "[git]\nenabled = true\nlocal.base_dir = 'x'"
    off, on = ({"status": "healthy", "git_enabled": enabled} for enabled in ("false", "true"))
    expected = {
        "": off,
        "[git]\nenabled = false": {**off, "git_backend": "local"},
        local: {**on, "git_backend": "local"},
        s3 + "bucket = 'tree'": {**on, "git_backend": "s3"},
        s3: "RuntimeError",
        "git =": "RuntimeError",
        "git = 1": "RuntimeError",
        "[git]\nenabled = 1": "RuntimeError",
        "[git]\nenabled = true": "ValueError",
    }
    assert scenario("health_of_each", tmp_path / "git.toml", list(expected)) == list(expected.values())


# Moves the branch while a commit, which has already read it, waits for the lock on the store.
CONCURRENT_COMMIT = """
import fcntl, os, sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from harness import stand_in
from harness.support import wait_until
stand_in.install()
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
fcntl.flock(os.open(f"{store}/acme", os.O_RDONLY), fcntl.LOCK_EX)  # any reader can do this, so it must block nothing
lock_file = f"{store}/acme/.ragfs-tmp-00000000-00000000-0000000000000000"
lock = os.open(lock_file, os.O_WRONLY | os.O_CREAT)
fcntl.flock(lock, fcntl.LOCK_EX)
def commit_has_opened_the_lock():
    return [os.path.realpath(fd) for fd in Path("/proc/self/fd").iterdir()].count(os.path.realpath(lock_file)) > 1

with ThreadPoolExecutor() as pool:
    third = pool.submit(commit, b"333")
    waited = wait_until(commit_has_opened_the_lock)
    branch.write_text(first)
    os.close(lock)
assert waited, f"the commit did not wait for the lock: {third.exception()!r}"
assert type(third.exception()) is stand_in.pyagfs().GitConcurrentCommitError, repr(third.exception())
assert branch.read_text() == first
print("done")
"""


def test_commit_to_a_moved_branch_raises_concurrent_commit_error(tmp_path):
    (tmp_path / "root").mkdir()
    assert run_python("-c", CONCURRENT_COMMIT, tmp_path / "root", tmp_path / "store") == "done"
