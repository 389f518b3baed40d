"""OpenViking's bundled module makes the snapshots, but they keep the guarantees of our files.

Most tests run the function of the same name in snapshot_guards_worker.py, which has their assertions.
"""

import json
from pathlib import Path

import pytest

from harness.config import agfs_config
from harness.levels import full
from harness.loop_disk import LoopDisk
from harness.s3_deployed import objects_below, put_objects
from harness.s3_proxy import S3Proxy
from harness.s3_servers import KEY, SECRET
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import run, wait_until
from harness.workers import run_python

pytestmark = pytest.mark.integration

WORKER = Path(__file__).with_name("snapshot_guards_worker.py")
MARKERS = [".ragfs-s3-directory", ".ragfs-s3-move-0123456789abcdef"]


def scenario(name: str, work: Path, *arguments, **options) -> None:
    assert run_python(WORKER, name, work, json.dumps(arguments), **options) == "done"


ON_A_DISK = [
    "files_change_during_commits",
    "own_files_are_neither_stored_nor_restored",
    "links_do_not_lead_out_of_the_mount",
    "only_a_link_that_the_lender_misreads_needs_a_copy",
    "a_restore_changes_no_file_through_a_link",
    "the_paths_of_a_commit_are_trimmed",
    "a_change_that_keeps_size_and_time_is_committed",
    "an_encrypted_file_without_bytes_is_stored_as_empty",
    "an_existing_repository_is_closed_to_other_users",
    "mounts_that_the_lender_cannot_read",
    "a_commit_replaces_a_truncated_object",
    "an_unknown_format_is_not_repaired",
    "a_failed_sync_does_not_move_the_branch",
    "a_commit_waits_for_the_lock_of_the_repository",
    "a_restore_reaches_the_cache_and_the_backup",
    "a_restore_exchanges_files_and_directories",
    "a_restore_of_many_files_reports_only_the_one_that_fails",
    "a_lease_for_other_paths_does_not_move_the_branch",
    "a_copy_refuses_only_the_names_that_the_lender_trims",
    "a_restore_keeps_its_emptied_project_dir",
    "a_restore_asks_the_lender_for_an_object_of_an_unknown_format",
    "a_restore_writes_no_damaged_object",
    "a_restore_goes_on_after_an_error_that_follows_the_move_of_its_branch",
    "an_interrupted_restore_tries_every_file",
    "a_killed_restore_can_be_finished",
    "a_killed_commit_leaves_no_plaintext",
    "a_child_of_fork_takes_snapshots",
    "only_the_start_connects_to_the_database_of_the_history",
]
NEEDS_A_COPY = ["links_do_not_lead_out_of_the_mount", "mounts_that_the_lender_cannot_read"]


@pytest.mark.parametrize("name", [*ON_A_DISK, "later_methods_reach_the_lender"])
def test_on_a_disk(name, tmp_path):
    scenario(name, tmp_path)


@pytest.mark.parametrize("name", [name if name in NEEDS_A_COPY else full(name) for name in ON_A_DISK])
def test_with_the_next_lender(name, tmp_path):
    scenario(name, tmp_path, NEXT_LENDER="1")


def test_a_thread_restores_after_the_main_thread_has_returned(tmp_path):
    scenario("a_thread_restores_after_the_main_thread_has_returned", tmp_path)
    assert [file.read_text() for file in tmp_path.glob("root/acme/d/*")] == ["old"] * 9


def test_a_restore_needs_space_only_for_its_files(tmp_path):
    run(["mount", "-t", "tmpfs", "-o", "size=32m", "tmpfs", tmp_path])
    try:
        scenario("a_restore_needs_space_only_for_its_files", tmp_path)
    finally:
        run(["umount", "--lazy", tmp_path])


def test_a_request_without_an_answer_stops_no_other_thread(minio, tmp_path):
    late_queries = []

    def hold_one_request(request, forward):
        # The constructor of the lender asks for the versioning, and holds the GIL meanwhile.
        if "versioning" in request.query and (tmp_path / "started").exists():
            late_queries.append(request)
        if (tmp_path / "restoring").exists() and not (tmp_path / "held").exists():
            (tmp_path / "held").touch()
            wait_until((tmp_path / "served").exists)
        return forward(request)

    with S3Proxy(minio, hold_one_request) as proxy:
        s3 = {"bucket": "tree", "region": "us-east-1", "endpoint": proxy.url, "access_key": KEY, "secret_key": SECRET}
        scenario("a_request_without_an_answer_stops_no_other_thread", tmp_path, s3)
    assert not late_queries


def test_a_restore_runs_no_write_hook(tmp_path, monkeypatch):
    monkeypatch.setenv("RAGFS_TEST_BORROW", "hooks")
    scenario("a_restore_runs_no_write_hook", tmp_path)


def test_a_restore_takes_borrowed_locks(tmp_path):
    scenario("a_restore_takes_borrowed_locks", tmp_path, RAGFS_TEST_BORROW="locks")


def test_a_borrowed_lease_for_other_paths_does_not_move_the_branch(tmp_path):
    scenario("a_lease_for_other_paths_does_not_move_the_branch", tmp_path, RAGFS_TEST_BORROW="locks")


def test_keys_that_only_ragfs_knows(tmp_path):
    config = agfs_config(encryption={"root_key_file": str(tmp_path / "keys")})
    scenario("keys_that_only_ragfs_knows", tmp_path, config=config)


def test_files_in_s3(minio, tmp_path):
    mount = {"bucket": "tree", "region": "us-east-1", "endpoint": minio, "prefix": "p", "cache_enabled": True}
    mount |= {"access_key_id": KEY, "secret_access_key": SECRET}
    scenario("each_commit_has_the_latest_bytes", tmp_path, mount)
    # Reads are borrowed, and the listings of this lender have no times.
    scenario("each_commit_has_the_latest_bytes", tmp_path, mount, NEXT_LENDER="1", RAGFS_TEST_BORROW="reads")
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
