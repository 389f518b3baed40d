"""A mount loses nothing silently."""

import contextlib
import errno
import fcntl
import mmap
import os
import re
import shutil
import signal
import sqlite3
import subprocess
import time
from pathlib import Path

import pytest

from harness.s3_servers import minio_process
from harness.support import reserved_port, run, wait_until

pytestmark = [pytest.mark.integration, pytest.mark.smoke]


@pytest.fixture
def m(sqlite_root, mount, staging):
    running = mount(sqlite_root, "--staging-dir", staging)
    (running / "f").write_bytes(b"old")
    return running


@pytest.fixture
def failing_writes(sqlite_root):
    @contextlib.contextmanager
    def scope():
        with contextlib.closing(sqlite3.connect(sqlite_root.removeprefix("sqlite:"), timeout=60)) as database:
            database.execute("CREATE TRIGGER fault BEFORE UPDATE ON files BEGIN SELECT abs(-1 << 63); END")
            yield
            database.execute("DROP TRIGGER fault")

    return scope


def kept_file(m) -> Path:
    assert wait_until(lambda: "action=upload_failed path=/f " in m.log())
    return Path(re.findall(r" kept=(\S+)", m.log())[-1])


@pytest.mark.full  # waits for the deadline
def test_close_reports_an_outage_and_keeps_the_data(tmp_path, s3_root, mount):
    with reserved_port() as port:
        with minio_process(tmp_path / "second", port):
            m = mount(s3_root, env={"AWS_ENDPOINT_URL": f"http://127.0.0.1:{port}"})
            descriptor = os.open(m / "f", os.O_WRONLY | os.O_CREAT)
        os.write(descriptor, b"new")
        with pytest.raises(OSError) as raised:
            os.close(descriptor)
        assert raised.value.errno == errno.EIO and kept_file(m).read_bytes() == b"new"


def test_failed_upload_is_retried_until_its_data_is_removed(m, failing_writes, staging):
    with failing_writes():
        run(["sh", "-c", "echo new > f || true"], cwd=m.path)
        assert (m / "f").read_text() == "new\n" and m.ragfs("cat", "/f") == "old"
    assert wait_until(lambda: not os.listdir(staging)) and m.ragfs("cat", "/f") == "new\n"
    with failing_writes():
        run(["sh", "-c", "echo unwanted > f || true"], cwd=m.path)
        next(staging.glob("unsaved-*")).unlink()
        assert wait_until(lambda: not os.listdir(staging))
    assert (m / "f").read_text() == "new\n"


def test_failure_that_a_shell_misses_shows_until_the_data_is_removed(m, failing_writes):
    with failing_writes():
        run(["sh", "-c", "echo new > f || true"], cwd=m.path)
        assert m.json("stats")["fuse"]["ragfs_fuse_upload_errors_total"] > 0
        assert m.stop() > 0
    m.start()
    assert "uploads have failed" in m.ragfs("doctor", code=None)
    assert kept_file(m).read_bytes() == b"new\n"
    kept_file(m).unlink()
    assert "uploads have failed" not in m.ragfs("doctor", code=None)


@pytest.mark.only_debug
@pytest.mark.parametrize("mode, expected", [("wb", b"N"), ("r+b", b"Nld"), ("ab", b"oldN")])
def test_close_repeats_a_failed_fsync(m, failing_writes, staging, mode, expected):
    with open(m / "f", mode, 0) as file, failing_writes():
        file.write(b"N")
        for _ in range(2):
            with pytest.raises(OSError):
                os.fsync(file)
        assert b"N" in kept_file(m).read_bytes()
    assert (m / "f").read_bytes() == expected
    assert wait_until(lambda: not os.listdir(staging))


@pytest.mark.only_debug
@pytest.mark.parametrize("old, other", [(b"", b""), (b"old", b""), (b"old", b"+")], ids=["new", "stored", "shared"])
def test_append_without_a_response_is_not_repeated(s3, s3_root, mount, old, other):
    a, b = (mount(s3_root, env=s3.env) for _ in range(2))
    if old:
        (a / "f").write_bytes(old)
    with pytest.raises(OSError) as raised, open(a / "f", "ab", 0) as file:
        if other:
            (b / "f").write_bytes(old + other)
        file.write(b"1")
        with s3.failing("deny", after_lost_reply=True), pytest.raises(OSError):
            os.fsync(file)
        file.write(b"2")
    assert (b / "f").read_bytes() == old + other + b"12"
    assert a.stop() == b.stop() == 0
    assert raised.value.errno == errno.EIO and "action=append_unknown path=/f " in a.log()


@pytest.mark.only_debug
def test_one_command_learns_of_an_append_without_a_response(s3, s3_root, mount):
    a, b = (mount(s3_root, env=s3.env) for _ in range(2))
    (a / "f").write_bytes(b"old")
    with open(a / "f", "ab", 0) as log:
        (b / "f").write_bytes(b"old+")
        log.write(b"1")
        with s3.failing("deny", after_lost_reply=True), pytest.raises(OSError):
            os.fsync(log)
        commands = [
            ["sh", "-c", "printf 2"],
            ["printf", "3"],
            ["printf", "4"],
        ]  # the first leaves the close to its exit
        assert [subprocess.call(command, stdout=log, stderr=log) for command in commands] == [0, 1, 0]


@pytest.mark.only_debug
@pytest.mark.parametrize("fails", [False, True])
def test_shutdown_saves_mapped_changes(m, failing_writes, fails):
    data = b"new" * 1_000_000
    (m / "f").write_bytes(bytes(len(data)))
    with open(m / "f", "r+b", 0) as file:
        mapped = mmap.mmap(file.fileno(), 0)
    with mapped, failing_writes() if fails else contextlib.nullcontext():
        mapped.write(data)
        assert (m.stop() != 0) == fails
    saved = kept_file(m).read_text() if fails else m.ragfs("cat", "/f")
    assert saved.count("new") == 1_000_000


def test_failed_upload_at_shutdown_sets_the_exit_code(m, failing_writes):
    descriptor = os.open(m / "f", os.O_WRONLY)
    os.write(descriptor, b"new")
    with failing_writes():
        assert m.stop() > 0
    with pytest.raises(OSError):
        os.close(descriptor)
    assert kept_file(m).read_bytes() == b"new"


def test_full_staging_disk(small_staging, m):
    with open(m / "f", "ab", 0) as file, pytest.raises(OSError) as raised:
        written = 0
        for _ in range(100):
            written += file.write(b"x" * 10_000)
    assert raised.value.errno == errno.ENOSPC and (m / "f").read_bytes() == b"old" + b"x" * written
    with pytest.raises(OSError), open(m / "mapped", "w+b", 0) as file:
        file.truncate(1 << 20)
        with mmap.mmap(file.fileno(), 0) as mapped:
            mapped.write(b"x" * (1 << 20))
            mapped.flush()
    assert not (m / "mapped").exists()
    assert "writes were lost" in m.ragfs("doctor", code=None)


def test_limits_are_reported_before_close(m):
    with open(m / "f", "r+b", 0) as file, pytest.raises(OSError) as raised:
        os.pwrite(file.fileno(), b"x", 1 << 32)
    assert raised.value.errno == errno.EFBIG
    with pytest.raises(PermissionError):
        os.open(m / ".path.ovlock", os.O_WRONLY | os.O_CREAT)


def test_kill_leaves_only_flushed_states(root, mount, staging):
    m = mount(root, "--staging-dir", staging)
    (m / "replaced").write_bytes(b"old")
    descriptors = [os.open(m / name, os.O_WRONLY | os.O_CREAT | os.O_TRUNC) for name in ("synced", "replaced", "new")]
    os.write(descriptors[0], b"synced")
    os.fsync(descriptors[0])
    for descriptor in descriptors:
        os.write(descriptor, b"unflushed")
    descriptors.append(os.open(m / "clean", os.O_WRONLY | os.O_CREAT))
    os.fsync(descriptors[-1])
    m.stop(signal.SIGKILL)
    for descriptor in descriptors:
        with pytest.raises(OSError):
            os.close(descriptor)
    m.start()
    stored = {path.name: path.read_bytes() for path in m.path.iterdir()}
    assert stored == {"synced": b"synced", "replaced": b"old", "clean": b""}
    kept = {path.name.split("-")[-1]: path.read_bytes() for path in staging.glob("unsaved-*")}
    assert kept == {"synced": b"syncedunflushed", "replaced": b"unflushed", "new": b"unflushed"}
    assert not list(staging.glob("*-clean"))


@pytest.mark.only_debug
def test_copying_a_kept_file_during_the_retries_is_harmless(m, failing_writes):
    with failing_writes():
        with pytest.raises(OSError):
            (m / "f").write_bytes(b"new")
        with pytest.raises(OSError):
            shutil.copyfile(kept_file(m), m / "f")
    assert wait_until(lambda: m.ragfs("cat", "/f") == "new")


@pytest.mark.only_debug
def test_removing_the_kept_data_of_an_open_file_is_reported(m, failing_writes):
    with open(m / "f", "wb", 0) as file, failing_writes():
        file.write(b"new")
        with pytest.raises(OSError):
            os.fsync(file)
        kept_file(m).unlink()
        with pytest.raises(OSError):
            os.fsync(file)
    assert wait_until(lambda: "action=write_lost path=/f " in m.log())


def rotate(other) -> None:
    (other / "f").rename(other / "f.1")
    (other / "f").write_bytes(b"successor")


@pytest.mark.only_debug
def test_old_descriptor_leaves_the_successor_alone(m, sqlite_root, mount):
    other = mount(sqlite_root)
    for change in lambda fd: os.open(f"/proc/self/fd/{fd}", os.O_WRONLY | os.O_TRUNC), lambda fd: os.chmod(fd, 0o777):
        (m / "f").write_bytes(b"old")
        with open(m / "f", "ab", 0) as file:
            rotate(other)
            before = (other / "f").stat()
            with pytest.raises(OSError) as raised:
                change(file.fileno())
            os.utime(file.fileno(), (1, 1))
        assert raised.value.errno == errno.ESTALE and (other / "f").stat() == before


@pytest.mark.only_debug
def test_last_of_overlapping_replacements_wins(m, sqlite_root, mount):
    other = mount(sqlite_root)
    with open(m / "f", "wb", 0) as last:
        (m / "f").write_bytes(b"1")
        (other / "f").write_bytes(b"2")
        last.write(b"3")
    assert (other / "f").read_bytes() == b"3"


@pytest.mark.only_debug
def test_exclusive_file_does_not_overwrite_its_successor(m, sqlite_root, mount):
    other = mount(sqlite_root)
    (m / "f").unlink()
    with pytest.raises(OSError) as raised, open(m / "f", "xb", 0) as file:
        rotate(other)
        file.write(b"new")
    assert raised.value.errno == errno.ESTALE and (other / "f").read_bytes() == b"successor"


@pytest.mark.only_debug
def test_removing_the_successor_keeps_the_changes_of_a_rotated_file(m, sqlite_root, mount):
    other = mount(sqlite_root)
    with pytest.raises(OSError) as raised, open(m / "f", "r+b", 0) as file:
        file.write(b"new")
        rotate(other)
        (m / "f").unlink()
    assert raised.value.errno == errno.ESTALE and kept_file(m).read_bytes() == b"new"


@pytest.mark.only_debug
@pytest.mark.parametrize("old", [pytest.param(b"", marks=pytest.mark.full), b"old"], ids=["empty", "stored"])
def test_append_without_a_response_is_not_repeated_after_a_rotation(s3, s3_root, mount, old):
    a, b = (mount(s3_root, env=s3.env) for _ in range(2))
    (a / "f").write_bytes(old)
    with pytest.raises(OSError) as raised, open(a / "f", "ab", 0) as file:
        file.write(b"1")
        with s3.failing("deny", after_lost_reply=True), pytest.raises(OSError):
            os.fsync(file)
        rotate(b)
    assert raised.value.errno == errno.EIO
    assert [(b / name).read_bytes() for name in ("f.1", "f")] == [old + b"1", b"successor"]


@pytest.mark.only_debug
def test_chmod_elsewhere_keeps_the_lock_of_a_large_file(m, sqlite_root, mount):
    other = mount(sqlite_root)
    (other / "f").write_bytes(bytes(2 << 20))
    with open(m / "f", "rb") as holder:
        fcntl.flock(holder, fcntl.LOCK_EX)
        (other / "f").chmod(0o600)
        with open(m / "f", "rb") as second, pytest.raises(BlockingIOError):
            fcntl.flock(second, fcntl.LOCK_EX | fcntl.LOCK_NB)


@pytest.mark.only_debug
def test_shutdown_reports_mapped_changes_that_it_cannot_reach(m, sqlite_root, mount):
    other = mount(sqlite_root)
    with open(m / "f", "r+b", 0) as file:
        mapped = mmap.mmap(file.fileno(), 0)
    with mapped:
        mapped.write(b"new")
        rotate(other)
        assert m.stop() > 0
    assert "action=write_lost path=/f " in m.log()


def test_staging_error_is_not_retried(s3_root, mount, staging):
    m = mount(s3_root, "--staging-dir", staging)
    staging.rmdir()
    start = time.monotonic()
    with pytest.raises(OSError) as raised:
        (m / "f").write_bytes(b"new")
    assert raised.value.errno == errno.EIO and time.monotonic() - start < 30  # retries take 60 s
