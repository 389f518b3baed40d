"""A mirror destroys nothing that it does not own, and a lost primary does not empty it."""

import contextlib

import pytest

from harness.mirrored import TIMEOUT_S, Directory, assert_converges, files_of
from harness.support import stress_seed, wait_until

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("pair", ["local-s3", "s3-local"], indirect=True)
def test_unrelated_data_stays(pair, start):
    primary, backup = pair
    unrelated = {"photos/cat.jpg": b"cat", "notes.txt": b"notes"}
    for name, data in unrelated.items():
        backup.put(name, data)
    process = start(*pair)
    process("mutate", stress_seed(1), 30)
    process("store", "/local/acme/removed.md", b"x")
    process.wait_until_copied()
    process("rm", "/local/acme", True)
    process.stop()
    assert_converges(*pair, unrelated)

    process = start(*pair)
    process("store", "/local/photos/dog.jpg", b"dog")  # an account with the name of the unrelated directory
    assert wait_until(lambda: process.metric("failing") == 1 or process.metric("pending_events") == 0)
    process("rm", "/local/photos", True)
    process.wait_until_copied()
    assert_converges(primary, backup, unrelated)


@pytest.mark.parametrize(
    "loss, pair",
    [
        ("emptied_while_running", "local-s3"),
        pytest.param("emptied_while_running", "s3-local", marks=pytest.mark.full),
        pytest.param("emptied_while_stopped", "local-s3", marks=pytest.mark.full),
        ("emptied_while_stopped", "s3-local"),
        pytest.param("unreadable", "local-s3", marks=pytest.mark.full),
        ("unreadable", "s3-local"),
    ],
    indirect=["pair"],
)
def test_lost_primary_leaves_the_backup(pair, start, loss):
    primary, backup = pair
    short_outage_budget = {"stall_timeout_ms": 2000} if primary.plugin == "s3fs" else {}
    process = start(*pair, backup_compare_ms=1000, **short_outage_budget)
    process("mutate", stress_seed(1), 10)
    process.wait_until_copied()
    before = files_of(backup)
    with contextlib.ExitStack() as faults:
        with process.paused():  # a disk is lost at once; files that vanish one by one count as deleted
            if loss == "unreadable":
                faults.enter_context(primary.outage())
            else:
                primary.clear()
            if loss == "emptied_while_stopped":
                process.kill()
        if loss == "emptied_while_stopped":
            process = start(*pair)
        if loss != "unreadable":
            process("store", "/local/default/resources/new.md", b"new")  # as OpenViking does in an empty workspace
        assert wait_until(lambda: process.metric("failing") == 1, TIMEOUT_S)
    process.stop()
    assert before and before.items() <= files_of(backup).items()


def test_backup_of_another_primary_is_refused(start):
    backup = Directory()
    owner = start(Directory(), backup)
    owner("store", "/local/acme/f", b"first")
    owner.wait_until_copied()
    other = start(Directory(), backup)
    other("store", "/local/acme/f", b"other")
    assert wait_until(lambda: other.metric("failing") == 1)
    assert files_of(backup) == {"acme/f": b"first"}


@pytest.mark.parametrize("pair", ["local-local", "s3-s3"], indirect=True)
def test_overlap_is_a_configuration_error(pair, start):
    outer, inner = pair
    key = "prefix" if outer.plugin == "s3fs" else "local_dir"
    outer.put("inside/f", b"")
    for suffix in ("", "/inside"):
        inner.parameters[key] = outer.parameters[key] + suffix
        for sides in ((outer, inner), (inner, outer)):
            with pytest.raises(RuntimeError, match="AGFSConfigError.*overlap"):
                start(*sides)
