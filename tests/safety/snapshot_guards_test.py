"""OpenViking's bundled module makes the snapshots, but they keep the guarantees of our files.

Most tests run the function of the same name in snapshot_guards_worker.py, which has their assertions.
"""

import json
from pathlib import Path

import pytest

from harness.config import agfs_config
from harness.loop_disk import LoopDisk
from harness.s3_deployed import objects_below, put_objects
from harness.s3_servers import KEY, SECRET
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.workers import run_python

pytestmark = pytest.mark.integration

WORKER = Path(__file__).with_name("snapshot_guards_worker.py")
MARKERS = [".ragfs-s3-directory", ".ragfs-s3-move-0123456789abcdef"]


def scenario(name: str, work: Path, *arguments, **options) -> None:
    assert run_python(WORKER, name, work, json.dumps(arguments), **options) == "done"


@pytest.mark.parametrize(
    "name",
    [
        "files_change_during_commits",
        "own_files_are_neither_stored_nor_restored",
        "links_do_not_lead_out_of_the_mount",
        "mounts_that_the_lender_cannot_read",
        "a_commit_replaces_a_truncated_object",
        "a_failed_sync_does_not_move_the_branch",
        "a_commit_waits_for_the_lock_of_the_repository",
        "a_restore_reaches_the_cache_and_the_backup",
        "a_restore_exchanges_files_and_directories",
        "an_interrupted_restore_tries_every_file",
        "a_killed_restore_leaves_no_plaintext",
        "a_child_of_fork_takes_snapshots",
        "later_methods_reach_the_lender",
    ],
)
def test_on_a_disk(name, tmp_path):
    scenario(name, tmp_path)


def test_a_restore_runs_no_write_hook(tmp_path, monkeypatch):
    monkeypatch.setenv("RAGFS_TEST_BORROW", "hooks")
    scenario("a_restore_runs_no_write_hook", tmp_path)


def test_keys_that_only_ragfs_knows(tmp_path):
    config = agfs_config(encryption={"root_key_file": str(tmp_path / "keys")})
    scenario("keys_that_only_ragfs_knows", tmp_path, config=config)


def test_files_in_s3(minio, tmp_path):
    mount = {"bucket": "tree", "region": "us-east-1", "endpoint": minio, "prefix": "p", "cache_enabled": True}
    mount |= {"access_key_id": KEY, "secret_access_key": SECRET}
    scenario("each_commit_has_the_latest_bytes", tmp_path, mount)
    put_objects(minio, {f"p/acme/d/{name}": "" for name in MARKERS})
    scenario("each_commit_has_the_latest_bytes", tmp_path, mount)
    assert objects_below(minio, "p/acme/d/").keys() >= {*MARKERS}


@pytest.mark.parametrize("file_system", [pytest.param("xfs", marks=pytest.mark.full), "ext4"])
def test_power_cuts(file_system):
    with LoopDisk(file_system) as disk:
        steps = [("commit", "1", ["1"]), ("commit_without_syncs", "2", ["1"]), ("commit", "2", ["2", "1"])]
        for step, message, history in steps:
            scenario(step, disk.path, message)
            disk.cut_power()
            disk.restart()
            scenario("has_history", disk.path, history)
