"""Acknowledged writes survive outages of S3, locks and kills."""

import contextlib
import errno
import json
import os
import re
import signal
import sqlite3
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness.config import agfs_config, local_mount, write_config
from harness.fuse_mount import TIMEOUT_S
from harness.lock_peer import Peer
from harness.support import run, wait_until

pytestmark = pytest.mark.integration


@pytest.fixture
def m(s3, s3_root, mount, staging):
    return mount(s3_root, "--staging-dir", staging, env=s3.env)


@pytest.mark.parametrize("journal", ["wal", pytest.param("delete", marks=pytest.mark.full)])
def test_second_sqlite_connection_shares_the_files(m, s3, journal):
    def insert_elsewhere(row: int) -> None:
        script = f"import sqlite3; sqlite3.connect('db').executescript('INSERT INTO t VALUES ({row})')"
        subprocess.run([sys.executable, "-c", script], cwd=m.path, timeout=TIMEOUT_S, check=True)

    with contextlib.closing(sqlite3.connect(m / "db", isolation_level=None)) as database:
        database.executescript(
            "CREATE TABLE t (x); CREATE TABLE large AS SELECT zeroblob(2000000);"
            f"PRAGMA journal_mode = {journal}; INSERT INTO t VALUES (1)"
        )
        with s3.failing("deny", only_puts=True), pytest.raises(sqlite3.OperationalError):
            database.execute("INSERT INTO t VALUES (2)")
        insert_elsewhere(3)
        database.execute("INSERT INTO t VALUES (4)")
        os.utime(m / "db")
        insert_elsewhere(5)
        database.execute("INSERT INTO t VALUES (6)")
    assert m.stop() == 0
    m.start()
    with contextlib.closing(sqlite3.connect(m / "db")) as database:
        assert [row for (row,) in database.execute("SELECT x FROM t")] == [1, 3, 4, 5, 6]


@pytest.mark.smoke
def test_rename_uploads_first_or_fails(m, s3):
    (m / "f").write_text("old")
    script = "{ echo >&2; read go; echo new; } > f.tmp && mv f.tmp f"
    with subprocess.Popen(["sh", "-c", script], cwd=m.path, stdin=subprocess.PIPE, stderr=subprocess.PIPE) as shell:
        shell.stderr.readline()
        with s3.failing("deny", only_puts=True):
            shell.communicate(b"\n", TIMEOUT_S)
            run(["mount", "-i", "-o", "remount", m.path])  # the kernel forgets the unused nodes
    assert shell.returncode != 0 and (m / "f").read_text() == "old"
    (m / "f.tmp").rename(m / "f")
    assert m.ragfs("cat", "/f") == "new\n"


@pytest.mark.parametrize("shell", ["dash", "bash"])
def test_command_gets_the_upload_error_although_it_does_not_close_last(m, s3, shell):
    """`pause` returns when the storage has begun to refuse uploads."""
    python = f"{sys.executable} -c 'import os; os.write(1, bytes(1)); %s; os.close(1)'"
    scripts = [
        "{ env echo; pause; env echo; } > $0",
        "{ echo; pause; env echo; } > $0",
        "{ echo; pause; env echo; } > $0.new",
        "{ echo; pause; env echo; } >> $0",
        "{ pause; for i in $(seq 20); do env echo; done; } > $0",
        "exec 3> $0.new; pause; env echo >&3",
        f"pause; {python % 'os.dup(1)'} >> $0",
        f"pause; {python % 'pass'} > $0 2>&1",
    ]
    for name in range(len(scripts)):
        (m / str(name)).write_text("old")
    programs = []
    for name, script in enumerate(scripts):
        arguments = [shell, "-c", f"pause() {{ env echo >&2; read go; }}; {script} || exit 7", str(name)]
        programs.append(subprocess.Popen(arguments, cwd=m.path, stdin=subprocess.PIPE, stderr=subprocess.PIPE))
        programs[-1].stderr.readline()
    with s3.failing("deny", only_puts=True):
        for program in programs:
            program.communicate(b"\n", TIMEOUT_S)
    assert [script for script, program in zip(scripts, programs) if program.returncode != 7] == []


def test_a_close_that_uploads_nothing_reports_an_earlier_failure(m, s3):
    with open(m / "f", "wb", 0) as file:
        with s3.failing("deny", only_puts=True):
            assert subprocess.run(["echo"], stdout=file, check=False).returncode == 1
            assert subprocess.run(["cat", "/dev/null"], stdout=file, check=False).returncode == 1
        file.write(b"end")
    assert m.ragfs("cat", "/f") == "\nend"


def test_close_outlasts_an_outage_and_harmless_signals(m, s3):
    script = """if True:
        import os, signal, sys
        with open(sys.argv[1], sys.argv[2]) as file:
            file.write("new")
            signal.signal(signal.SIGALRM, lambda *_: None)
            signal.setitimer(signal.ITIMER_REAL, 0.05, 0.05)
            os.write(1, b"open\\n"), os.read(0, 1)
        signal.setitimer(signal.ITIMER_REAL, 0)"""
    expected, programs = {"w": "new", "r+": "new data", "a": "old datanew"}, []
    for mode in expected:
        (m / mode).write_text("old data")
        programs.append(
            subprocess.Popen(
                [sys.executable, "-c", script, m / mode, mode], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0
            )
        )
        programs[-1].stdout.readline()
    with s3.failing("away"):
        for program in programs:
            program.stdin.write(b"\n")
        assert wait_until(lambda: s3.hits > 0)
        time.sleep(3)  # the length of the outage
    for program, (name, text) in zip(programs, expected.items()):
        program.communicate(timeout=TIMEOUT_S)
        assert program.returncode == 0 and m.ragfs("cat", f"/{name}") == text


@pytest.mark.parametrize(
    "command, expected",
    [
        pytest.param("mv a b", {"b": "old"}, id="mv"),
        pytest.param("rm a", {}, id="rm"),
        pytest.param("touch a", {"a": "old"}, id="touch", marks=pytest.mark.full),
        pytest.param("printf + >> a", {"a": "old+"}, id="append", marks=pytest.mark.full),
    ],
)
def test_other_changes_outlast_an_outage(m, s3, command, expected):
    (m / "a").write_text("old")
    assert os.listdir(m.path) == ["a"]  # a lookup that the cache cannot answer fails at once
    with s3.failing("away"):
        program = subprocess.Popen(["sh", "-c", command], cwd=m.path)
        assert wait_until(lambda: s3.hits > 0)
        time.sleep(3)  # the length of the outage
    assert program.wait(TIMEOUT_S) == 0
    assert {file.name: file.read_text() for file in m.path.iterdir()} == expected


@pytest.mark.smoke
def test_waiting_programs_can_be_killed(m, s3, staging):
    script = "exec 3> $0; echo; read go; exec cat >&3 3>&-"
    options = dict(cwd=m.path, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
    writer = subprocess.Popen(["sh", "-c", script, "f"], **options)
    writer.stdout.readline()
    with s3.failing("hang"):
        writer.stdin.write(b"\nnew")
        writer.stdin.close()
        assert wait_until(lambda: s3.hits > 0)
        reader = subprocess.Popen(["mkdir", m / "d"])
        assert wait_until(lambda: s3.hits > 1)
        writer.terminate()
        reader.kill()
        assert (writer.wait(40), reader.wait(40)) == (-signal.SIGTERM, -signal.SIGKILL)  # the deadline is 60 s
    writer.stdout.close()
    assert wait_until(lambda: not os.listdir(staging)) and m.ragfs("cat", "/f") == "new"


def test_kill_during_a_hanging_shutdown_keeps_all_files(m, s3):
    (m / "d").mkdir()
    names = [f"d/{number}" for number in range(5)]
    descriptors = [os.open(m / name, os.O_WRONLY | os.O_CREAT) for name in names]
    for name, descriptor in zip(names, descriptors):
        os.write(descriptor, name.encode())
    with s3.failing("hang"):
        m.process.terminate()
        assert wait_until(lambda: s3.hits > 0)
        m.stop(signal.SIGKILL)
    for descriptor in descriptors:
        with pytest.raises(OSError):
            os.close(descriptor)
    m.start()
    assert wait_until(lambda: m.log().count("action=unsaved_file") == len(names))
    kept = re.findall(r"action=unsaved_file path=/(\S+) .* kept=(\S+)", m.log())
    assert {name: Path(file).read_text() for name, file in kept} == {name: name for name in names}
    assert "unsaved files" in m.ragfs("doctor", code=None)


@pytest.mark.parametrize("old_bytes", [0, 100, 2 << 20])
def test_append_to_a_full_disk_is_repeated_once_there_is_space(local_root, mount, old_bytes):
    stored, ballast, new = Path(local_root, "f"), Path(local_root, "ballast"), os.urandom(500_000)
    with contextlib.ExitStack() as stack:
        run(["mount", "-t", "tmpfs", "-o", "size=4m", "none", local_root])
        stack.callback(run, ["umount", "--lazy", local_root])
        if old_bytes:
            stored.write_bytes(bytes(old_bytes))
        ballast.write_bytes(bytes(4_000_000 - old_bytes))
        m = mount(local_root)
        with open(m / "f", "ab", 0) as file:
            file.write(new)
            for _ in range(2):
                with pytest.raises(OSError) as raised:
                    os.fsync(file)
                assert raised.value.errno == errno.ENOSPC
            ballast.unlink()
            file.write(b"end")
        assert stored.read_bytes() == (m / "f").read_bytes() == bytes(old_bytes) + new + b"end"
        assert m.stop() == 0 and "append_unknown" not in m.log()


def test_open_logs_are_uploaded(local_root, mount):
    m = mount(local_root)
    with open(m / "appended", "ab", 0) as appended, open(m / "redirected", "wb", 0) as redirected:

        def are_stored() -> bool:
            appended.write(b"line\n")
            redirected.write(b"line\n")
            return sum(path.read_bytes().startswith(b"line\n") for path in Path(local_root).glob("[ar]*ed")) == 2

        assert wait_until(are_stored, 30)


def test_write_waits_for_a_path_lock(tmp_path, mount):
    tree = tmp_path / "workspace/viking"
    (tree / "d").mkdir(parents=True)
    (tree / "d/f").write_text("old")
    (tmp_path / "ov.conf").write_text(json.dumps({"storage": {"workspace": str(tree.parent)}}))
    m = mount(["-c", tmp_path / "ov.conf"], "--read-write")
    holder = Peer({"/local": ("localfs", {"local_dir": str(tree)})}, {})
    with holder.process, ThreadPoolExecutor(1) as pool:
        lease = holder.acquire("/local/d", "tree")
        shell = pool.submit(run, ["sh", "-c", "echo new > f"], cwd=m / "local/d")
        assert not wait_until(shell.done, 1) and (tree / "d/f").read_text() == "old"
        holder.release(lease)
        shell.result()
    assert (tree / "d/f").read_text() == "new\n"


@pytest.mark.full  # waits for the deadline
def test_only_the_first_close_waits_for_the_storage(tmp_path, mount):
    tree = tmp_path / "workspace/viking"
    (tree / "d").mkdir(parents=True)
    (tmp_path / "ov.conf").write_text(json.dumps({"storage": {"workspace": str(tree.parent)}}))
    m = mount(["-c", tmp_path / "ov.conf"], "--read-write")
    holder = Peer({"/local": ("localfs", {"local_dir": str(tree)})}, {})
    with holder.process:
        lease = holder.acquire("/local/d", "tree")
        run(["sh", "-c", "{ ! env echo a && ! env echo b && ! env echo c; } > f"], cwd=m / "local/d", timeout=115)
        holder.release(lease)
    assert wait_until((tree / "d/f").exists, 30) and (tree / "d/f").read_text() == "a\nb\nc\n"


def test_locked_file_does_not_delay_the_others_at_shutdown(tmp_path, mount):
    tree = tmp_path / "workspace/viking"
    for name in "ab":
        (tree / name).mkdir(parents=True)
    (tmp_path / "ov.conf").write_text(json.dumps({"storage": {"workspace": str(tree.parent)}}))
    m = mount(["-c", tmp_path / "ov.conf"], "--read-write")
    holder = Peer({"/local": ("localfs", {"local_dir": str(tree)})}, {})
    with holder.process:
        lease = holder.acquire("/local/a", "tree")
        descriptors = [os.open(m / f"local/{name}/f", os.O_WRONLY | os.O_CREAT) for name in "ab"]
        for descriptor in descriptors:
            os.write(descriptor, b"new")
        m.process.terminate()
        assert wait_until((tree / "b/f").exists, 20) and not (tree / "a/f").exists()
        holder.release(lease)
    assert m.process.wait(TIMEOUT_S) == 0
    for descriptor in descriptors:
        with pytest.raises(OSError):
            os.close(descriptor)
    assert (tree / "a/f").read_text() == (tree / "b/f").read_text() == "new"


@pytest.mark.full
def test_encrypted_append_of_three_parts(tmp_path, local_root, mount):
    agfs = {
        "mounts": [local_mount(local_root, "/")],
        "encryption": {"root_key_env": "ROOT_KEY"},
    }
    write_config(tmp_path / "ragfs.yaml", agfs_config(**agfs))
    m = mount(["-c", tmp_path / "ragfs.yaml"], env={"ROOT_KEY": "ab" * 32})
    (m / "f").write_bytes(b"old")
    with open(m / "f", "ab") as file:
        file.write(bytes(129 << 20))
    assert m.stop() == 0
    m.start()
    assert (m / "f").stat().st_size == 3 + (129 << 20)


def test_failed_lookup_keeps_a_bind_mount(m, s3):
    (m / "d").mkdir()
    for name in "d/.env", "other":
        (m / name).write_text("secret")
    run(["mount", "--bind", "/dev/null", m / "d/.env"])
    m.ragfs("cache", "off")
    with s3.failing("deny"):
        time.sleep(1.1)  # the kernel caches the name of a directory for 1 s
        assert (m / "d/.env").read_text() == ""
        for call in (m / "other").stat, (m / "other").read_text, (m / "d").stat:
            with pytest.raises(OSError) as raised:
                call()
            assert raised.value.errno == errno.EACCES
    assert (m / "d/.env").read_text() == "" and (m / "other").read_text() == "secret"
