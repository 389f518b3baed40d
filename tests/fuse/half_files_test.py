"""The storage never loses its content to half a file through a copy of a descriptor, a failed write or a kill.

The tree is a local directory, so that a test sees the storage without starting a process.
"""

import contextlib
import errno
import os
import random
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness.support import run, stress_seed, wait_until

pytestmark = pytest.mark.integration


@pytest.fixture
def stored(local_root):
    Path(local_root, "f").write_bytes(b"old")
    return Path(local_root, "f")


@pytest.fixture
def m(stored, local_root, mount, staging):
    return mount(local_root, "--staging-dir", staging)


def on_thread(function, *arguments):
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(function, *arguments).result()


def test_only_fsync_and_the_last_close_replace_stored_data(m, stored):
    generator = random.Random(stress_seed(1))

    def call(function, *arguments):
        return on_thread(function, *arguments) if generator.random() < 0.5 else function(*arguments)

    for _ in range(30):
        flags = generator.choice([os.O_WRONLY | os.O_TRUNC, os.O_RDWR | os.O_TRUNC, os.O_WRONLY | os.O_APPEND])
        expected = stored.read_bytes()
        written = b"" if flags & os.O_TRUNC else expected
        may_grow = written == expected  # by an early close
        copies = [call(os.open, m / "f", flags)]
        steps = generator.choices(["write", "dup", "close", "child", "writing child", "fsync", "read"], k=8)
        print(flags, steps)
        while copies:
            copy, data = generator.choice(copies), b"%d," % generator.randrange(1000)
            match steps.pop(0) if steps else "close":
                case "write":
                    written += data[: call(os.write, copy, data)]
                case "dup":
                    copies.append(os.dup(copy))
                case "close":
                    copies.remove(copy)
                    call(os.close, copy)
                    if may_grow and stored.read_bytes() == written:
                        expected = written
                case "child":
                    subprocess.run(["true"], close_fds=generator.random() < 0.5, check=True)
                case "writing child":
                    subprocess.run(["sh", "-c", "env printf $0; true", data], stdout=copy, check=True)
                    written += data
                case "fsync":
                    call(os.fsync, copy)
                    expected, may_grow = written, True
                case "read":
                    assert (m / "f").read_bytes() == written
            assert stored.read_bytes() == (expected if copies else written)


@pytest.mark.parametrize(
    "shell, script",
    [("sh", "{ %s; } > f"), ("bash", "exec > f 2>&1; %s"), ("bash", "sh -c '%s' > f"), ("sh", "rm f; (%s) >> f")],
)
def test_commands_that_share_a_log_do_not_each_upload_it(m, stored, shell, script):
    run([shell, "-c", script % "for i in $(seq 100); do head -c 9999 /dev/zero; echo; : > /dev/null; done"], cwd=m.path)
    assert stored.stat().st_size == 1_000_000
    assert m.json("stats")["fuse"]["ragfs_fuse_uploads_total"] <= 12  # 10, and one more every 15 s


@pytest.mark.parametrize("shell", ["dash", "bash"])
def test_redirected_command_reports_a_failed_upload(m, stored, shell):
    commands = [
        "cat > $0/f",
        "cat >> $0/f",
        "cat > $0/f 2>&1",
        "timeout 100 cat > $0/f",
        "flock -s / cat > $0/f",
        "{ cat; } > $0/f",
        "sh -c 'cat; exit $?' > $0/f",
        "tar czf $0/f -T -",
    ]
    for name, command in zip("ABCDEFGH", commands, strict=True):
        (m / name).mkdir()
        arguments = [shell, "-c", f"{command} || exit 7", name]
        with subprocess.Popen(arguments, cwd=m.path, stdin=subprocess.PIPE) as program:
            assert wait_until((m / name / "f").exists)
            stored.with_name(name).rmdir()
            stored.with_name(name).touch()
            program.communicate(b"f\n")
        assert program.returncode == 7, command


@pytest.mark.parametrize("first, seen", [("printf", "old"), ("env printf", "ab")])
def test_later_commands_of_a_group_upload_only_if_that_replaces_nothing(m, stored, first, seen):
    run(["sh", "-c", f"{{ {first} a; env printf b; cat $0; }} > f", stored], cwd=m.path)
    assert stored.read_text() == "ab" + seen


def test_messages_to_a_redirected_standard_error_do_not_each_upload_it(m, stored):
    run(["sh", "-c", "exec 2> f; for i in $(seq 100); do echo >&2; done"], cwd=m.path)
    assert stored.stat().st_size == 100
    assert m.json("stats")["fuse"]["ragfs_fuse_uploads_total"] <= 12


def test_last_process_gets_the_result_of_the_upload(m, stored):
    for conflicts in False, True:
        with open(m / "f", "r+b") as file:
            child = subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=file)
        if conflicts:
            stored.write_bytes(b"other")
        child.communicate(b"new")
        assert (child.returncode, stored.read_bytes()) == ((1, b"other") if conflicts else (0, b"new"))


def test_other_opens_neither_delay_nor_cause_the_upload(m, stored, local_root, mount):
    for number, (held, mode) in enumerate([(m, "rb"), (mount(local_root), "ab"), (m, "ab")]):
        with open(held / "f", mode):
            (m / "f").write_text(f"own {number}")
            assert stored.read_text() == f"own {number}"
            run(["sh", "-c", "env printf child > f"], cwd=m.path)
            assert stored.read_text() == "child"
    with open(m / "f", "wb", 0) as file:
        file.write(b"half")
        run(["touch", m / "f"])
        assert stored.read_text() == "child"


def test_exec_of_the_writer_closes_and_uploads(m, stored):
    script = "import os; f = open('f', 'wb', 0); f.write(b'new'); os.dup(f.fileno()); os.execlp('cat', 'cat', %r)"
    assert run([sys.executable, "-c", script % str(stored)], cwd=m.path) == "new"


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGABRT])
def test_killed_writer_replaces_nothing(m, stored, staging, number):
    for name, redirection, expected in ("f", ">", "old"), ("f", ">>", "oldhalf"), ("new", ">", "half"):
        script = f"ulimit -c 0; exec {redirection} {name}; printf half; kill -{number:d} $$"
        assert subprocess.run(["sh", "-c", script], cwd=m.path, check=False).returncode == -number
        assert stored.with_name(name).read_text() == (m / name).read_text() == expected
    assert [kept.read_text() for kept in staging.glob("unsaved-*")] == ["half"]


@pytest.mark.parametrize(
    "script, expected",
    [
        ("{ sh -c 'printf half; kill -KILL $$'; true; } > f", "old"),
        ("timeout 100 sh -c 'ulimit -c 0; printf half; kill -SEGV $$' > f; true", "old"),
        ("{ sh -c 'printf half; kill -KILL $$'; printf +; } > f", "half+"),
        ("{ printf all; sh -c 'kill -KILL $$'; true; } > f", "all"),
        ("{ sh -c 'printf all; kill -TERM $$'; true; } > f", "all"),  # as in `timeout 5 tail -f log > f`
    ],
)
def test_parent_does_not_store_the_half_file_of_a_killed_child(m, stored, staging, script, expected):
    run(["sh", "-c", script], cwd=m.path)
    assert stored.read_text() == (m / "f").read_text() == expected
    assert [kept.read_text() for kept in staging.glob("unsaved-*")] == (["half"] if expected == "old" else [])


@pytest.mark.full
def test_timer_uploads_a_log_but_not_a_copy_in_progress(m, stored):
    (m / "log").write_text("old")
    with open(m / "f", "wb", 0) as copy, open(m / "log", "wb", 0) as log:
        copy.write(bytes(5 << 20))
        log.write(b"line")
        assert wait_until(lambda: stored.with_name("log").read_text() == "line", 30)
        time.sleep(1)  # both files were due together
        assert stored.read_bytes() == b"old"
    assert stored.stat().st_size == 5 << 20


def test_failed_write_replaces_nothing(small_staging, m, stored, staging):
    def fill(file) -> None:
        for _ in range(100):
            file.write(bytes(10_000))

    def fill_and_add_trailer(file) -> None:
        with contextlib.suppress(OSError):
            file.write(bytes(1 << 20))
        file.write(b"end")
        os.fsync(file)

    for mode, fail, number in [
        ("wb", fill, errno.ENOSPC),
        ("r+b", fill, errno.ENOSPC),
        ("wb", fill_and_add_trailer, errno.ENOSPC),
        ("wb", lambda file: file.truncate(1 << 50), errno.EFBIG),
    ]:
        with pytest.raises(OSError) as raised, open(m / "f", mode, 0) as file:
            with pytest.raises(OSError):
                fail(file)
            with pytest.raises(OSError):
                (m / "f").rename(m / "g")
        assert raised.value.errno == number and stored.read_bytes() == (m / "f").read_bytes() == b"old"
        assert wait_until(lambda: not os.listdir(staging))
    run(["sh", "-c", "! head -c 1M /dev/zero > f"], cwd=m.path)
    assert m.stop() == 0 and stored.read_bytes() == b"old" and m.log().count("action=upload_refused path=/f ") == 5


def test_writer_can_recover_from_a_failed_write(small_staging, m, stored, staging):
    page = b"a" * 4096  # after a part of a page, the kernel would make a short write first
    for mode, repeats, expected in ("wb", True, page + bytes(100_000)), ("wb", False, page), ("ab", False, 2 * page):
        assert wait_until(lambda: not os.listdir(staging))
        (staging / "ballast").write_bytes(bytes(200_000))
        with open(m / "f", mode, 0) as file:
            file.write(page)
            with pytest.raises(OSError):
                file.write(bytes(100_000))
            (staging / "ballast").unlink()
            if repeats:
                file.write(bytes(100_000))
            elif mode == "wb":
                file.truncate(len(page))
        assert stored.read_bytes() == expected
