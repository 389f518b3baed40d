"""The backend contract, the locks, the mirror and OpenViking on Ceph, Garage and rclone's server."""

import re

import pytest

from harness.openviking_scenario import use_and_restart
from harness.openviking_server import s3_storage
from harness.s3_stores import running_store
from harness.s3_workloads import check_locks, check_mirror, check_random_operations, check_walks, command, new_prefix
from harness.support import BUILD, run, stress_seed

pytestmark = pytest.mark.full

STORES = ("ceph", "garage", "rclone")
on_each_store = pytest.mark.parametrize("store", STORES, indirect=True)

DIAGNOSES = {
    "ceph": "enforced: If-None-Match on PUT, If-Match on PUT (ETag without quotes)",
    "garage": "enforced: none; ignored",
    "rclone": "enforced: none; ignored",
}

# The contract cases that need a feature which the store lacks; docs/limits.md gives the consequences.
NEED_EPOCH_RECORD = "*/BackendRestarts.*"  # they count the hits that send no request
NEED_ATOMIC_PUT = "*.ReadersSeeWholeContentsDuringOverwrites/*:*.CompareAndWriteLosesNoIncrement/*"
EXCLUDED = {"ceph": [], "garage": [NEED_EPOCH_RECORD], "rclone": [NEED_EPOCH_RECORD, NEED_ATOMIC_PUT]}

LARGE_TREES = {
    "interleaved": [f"top/d{number % 40}/f{number}.md" for number in range(2400)],
    "wide": [name for number in range(1050) for name in (f"top/d{number}/f.md", f"top/f{number}.md")],
}


@pytest.fixture
def store(request):
    with running_store(request.param) as running:
        yield running


@pytest.mark.parametrize("store, excluded", EXCLUDED.items(), indirect=["store"], ids=EXCLUDED)
def test_backend_contract(store, excluded):
    cases = f"*/s3fs_INTEGRATION*-{':'.join(excluded)}"
    output = run(
        [BUILD / "tests/contract_test", f"--gtest_filter={cases}", "--gtest_brief=1"],
        timeout=3600,
        env={**store.variables(), "RAGFS_TEST_S3_BUCKET": "tree", "RAGFS_TEST_FULL": ""},
    )
    assert re.search(r"PASSED +\] [1-9]\d", output), output


@pytest.mark.parametrize("store, diagnosis", DIAGNOSES.items(), indirect=["store"], ids=DIAGNOSES)
def test_doctor_reports_the_conditions(store, diagnosis):
    assert diagnosis in command(store, new_prefix(), "doctor")


@pytest.mark.parametrize("store", ["ceph", "garage"], indirect=True)
def test_storage_test_passes(store):
    command(store, new_prefix(), "doctor", "--test-storage")


@pytest.mark.parametrize("store", ["rclone"], indirect=True)
def test_storage_test_finds_writes_in_place(store):
    with pytest.raises(AssertionError, match="damaged while it is overwritten"):
        command(store, new_prefix(), "doctor", "--test-storage")


# On a busy machine, rclone answers some parallel copies with 500, and RAGFS repeats them.
@pytest.mark.parametrize(
    "store, sends_500", [(name, name == "rclone") for name in STORES], indirect=["store"], ids=STORES
)
def test_random_operations_match_a_model(store, sends_500):
    check_random_operations(store, stress_seed(1), rounds=10, allows_server_errors=sends_500)


@on_each_store
def test_locks(store):
    check_locks(store, rounds=20)


@on_each_store
@pytest.mark.parametrize("role", ["primary", "backup"])
def test_mirror(store, role):
    check_mirror(store, role, file_count=1100)


@on_each_store
@pytest.mark.parametrize("shape", LARGE_TREES)
def test_more_keys_than_one_page(store, shape):
    prefix, names = new_prefix(), LARGE_TREES[shape]
    store.put({f"{prefix}/{name}": b"x" for name in names})
    command(store, prefix, "mv", "/top", "/moved")
    check_walks(store, prefix, [name.replace("top", "moved") for name in names])
    command(store, prefix, "rm", "-r", "/moved")
    assert command(store, prefix, "ls", "/") == ""


@pytest.mark.parametrize("store", ["ceph"], indirect=True)
def test_openviking(store, tmp_path):
    use_and_restart(tmp_path, s3_storage(store.endpoint, store.key, store.secret))
