"""After random mutations under each fault, a backup has the same files as its primary."""

import random
import shutil

import pytest

from harness.mirrored import TIMEOUT_S, Directory, assert_converges, command, files_of
from harness.support import stress_seed, wait_until

pytestmark = pytest.mark.integration

PAIRS = ("local-s3", "s3-local", "encrypted_local-encrypted_s3", "encrypted_s3-encrypted_local")
MUTATIONS = 30
PERIODIC = {"backup_compare_ms": 1000}


def on_pairs(*names: str, full: tuple = ()):
    """Runs a test on the pairs `names` in CI, and on the other pairs of `full` at that level."""
    others = [pytest.param(name, marks=pytest.mark.full) for name in full if name not in names]
    return pytest.mark.parametrize("pair", [*names, *others], indirect=True)


@pytest.fixture
def seed():
    return stress_seed(1)


def filled(process, seed: int):
    process("store", "/local/_system/kept.md", b"old")
    process("mutate", seed, MUTATIONS)
    process.wait_until_copied()
    return process


def kill_while_writing(process, pair, seed: int) -> None:
    process.send("mutate", seed, 10**9)
    requests = next(side.link.requests for side in pair if side.plugin == "s3fs")
    enough = requests["PUT"] + 10 + seed % 20
    assert wait_until(lambda: requests["PUT"] >= enough)
    process.kill()


@on_pairs("s3-local", full=(*PAIRS, "encrypted_local-s3", "encrypted_s3-local"))
def test_normal_exit_loses_nothing(pair, start, seed):
    process = filled(start(*pair), seed)
    process("mutate", seed + 1, MUTATIONS)
    process("store", "/local/acme/large", bytes(range(256)) * 40_000)
    process.stop()
    assert_converges(*pair)


@on_pairs("encrypted_local-encrypted_s3", full=PAIRS)
def test_kill(pair, start, seed):
    kill_while_writing(filled(start(*pair), seed), pair, seed + 1)
    start(*pair).wait_until_copied()
    assert_converges(*pair)


@on_pairs("local-s3", full=PAIRS)
def test_outage_of_the_backup(pair, start, seed):
    process = filled(start(*pair), seed)
    with pair[1].outage():
        process("store", "/local/_system/kept.md", b"new")
        process("mutate", seed + 1, MUTATIONS)
        assert wait_until(lambda: process.metric("failing") == 1, TIMEOUT_S)
        assert process.metric("lag_seconds") > 0 and process("health")["status"] == "degraded"
    process.wait_until_copied()
    assert_converges(*pair)
    assert process.metric("failing") == 0


@on_pairs("encrypted_s3-encrypted_local", full=PAIRS)
def test_loss_of_the_writing_host(pair, start, new_host, seed):
    writer = filled(start(*pair, host=new_host()), seed)
    start(*pair, host=new_host(), **PERIODIC).wait_until_copied()
    kill_while_writing(writer, pair, seed + 1)
    assert_converges(*pair)


@on_pairs("s3-local", full=PAIRS)
def test_several_writing_processes_and_hosts(pair, start, new_host, seed):
    writers = [start(*pair), start(*pair), start(*pair, host=new_host())]
    for number, writer in enumerate(writers):
        writer.send("mutate", seed + number, MUTATIONS // 3, 1.0)
    for writer in writers:
        writer.receive()
    for writer in writers:
        writer.wait_until_copied()
    assert_converges(*pair)


@on_pairs("local-s3", full=PAIRS)
def test_backups_are_added_removed_and_emptied(pair, start, seed):
    (primary, first), second = pair, Directory()
    filled(start(primary, first), seed).stop()
    before = files_of(first)
    process = filled(start(primary, second), seed + 1)
    process("store", "/local/_system/kept.md", b"new")
    process.stop()
    assert_converges(primary, second)
    assert files_of(first) == before
    process = start(primary, first)
    process.wait_until_copied()
    if process.metric("held_files") > 0:  # nothing has recorded the removals while it was not a backup
        command(pair, "backup", "verify", "--repair", "--force")
    process.stop()
    assert_converges(primary, first)
    first.clear()
    process = start(primary, first)
    process.wait_for_problem("unmounted, emptied, replaced")
    assert not first.stored()
    command(pair, "backup", "verify", "--repair", "--force")
    process.wait_until_healthy()
    assert_converges(primary, first)
    assert not first.encrypted or wait_until(lambda: first.stored().get("backend_meta.json"))


@on_pairs("local-s3")
def test_hung_backup_blocks_no_mount_write_or_other_backup(pair, start, seed):
    (primary, hung), working = pair, Directory()
    hung.link.delay_s = 10 * TIMEOUT_S
    process = start(primary, hung, working)
    process("mutate", seed, MUTATIONS)
    assert_converges(primary, working)
    assert wait_until(hung.link.requests.total) and not hung.stored()
    process.stop()


@on_pairs("local-s3", "s3-local", full=(*PAIRS, "encrypted_local-s3", "encrypted_s3-local"))
def test_restart_transfers_no_unchanged_file(pair, link, start):
    files = 40
    process = start(*pair)
    for number in range(files):
        process("store", f"/local/acme/{number}/f", b"%02d" % number)
    process.wait_until_copied()
    assert process.metric("copied_files_total") >= files
    process.stop()
    link.requests.clear()
    process = start(*pair)
    process.wait_until_copied()
    assert process.metric("copied_files_total") == 0 and link.requests.total() < files, link.requests


@on_pairs("local-s3")
def test_file_and_directory_of_one_name_do_not_stay_in_s3(pair, start):
    primary, backup = pair
    primary.put("acme/empty", b"")
    primary.put("acme/file", b"1")
    primary.put("acme/directory/f", b"1")
    process = start(*pair)
    process.wait_until_copied()
    (primary.path / "acme/empty").unlink()
    primary.put("acme/empty/d/f", b"1")
    process("store", "/local/acme/empty/d/f", b"2")
    process.stop()
    assert_converges(*pair)
    backup.put("acme/file/f", b"late")  # as racing processes can
    backup.put("acme/directory", b"late")
    start(*pair).wait_until_copied()
    assert_converges(*pair)


@on_pairs("local-s3")
def test_repair_keeps_a_directory_that_only_its_last_object_implied(pair):
    primary, backup = pair
    primary.put("acme/kept", b"1")
    command(pair, "backup", "verify", "--repair")
    (primary.path / "acme/outer/inner").mkdir(parents=True)
    backup.put("acme/outer/inner/surplus", b"1")
    assert ", 0 differences" in command(pair, "backup", "verify", "--repair")


@pytest.mark.full
@on_pairs("local-s3")
def test_forced_repair_of_several_batches_begins_no_hold(pair):
    primary, backup = pair
    primary.put("acme/kept", b"1")
    command(pair, "backup", "verify", "--repair")
    for number in range(600):
        backup.put(f"acme/surplus/{number}", b"1")
    assert "backup_held" not in command(pair, "backup", "verify", "--repair", "--force")
    assert files_of(backup) == files_of(primary)


def change_from_outside(storage, rng: random.Random) -> None:
    """Removes whatever is in the way of a random file, and may then write it."""
    name = "/".join(["acme", str(rng.randrange(10)), *rng.choices("ab", k=rng.randint(0, 2))])
    for other in storage.names():
        if f"{name}/".startswith(f"{other}/") or other.startswith(f"{name}/"):
            storage.delete(other)
    if rng.random() < 0.6:
        if storage.plugin == "localfs" and (storage.path / name).is_dir():
            shutil.rmtree(storage.path / name)
        storage.put(name, rng.randbytes(4))


@on_pairs("local-s3", full=("s3-local", "s3-s3", "local-local"))
def test_one_repair_removes_every_difference(pair, seed):
    rng = random.Random(seed)
    pair[0].put("acme/kept", b"1")
    command(pair, "backup", "verify", "--repair")
    for _ in range(4):
        for storage in rng.choices(pair, k=60):
            change_from_outside(storage, rng)
        assert ", 0 differences" in command(pair, "backup", "verify", "--repair", "--force")
        assert files_of(pair[1]) == files_of(pair[0])
