"""Invariant: a close by a process that has written stores the file and returns the result, however the process ends.

The tree is a local directory, so that a test sees the storage without starting a process.
"""

import contextlib
import errno
import functools
import os
import random
import shlex
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness.support import FULL, run, stress_seed, wait_until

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


def test_only_fsync_and_the_close_of_a_writer_or_the_opener_upload(m, stored):
    generator = random.Random(stress_seed(1))

    def call(function, *arguments):
        return on_thread(function, *arguments) if generator.random() < 0.5 else function(*arguments)

    for _ in range(30):
        flags = generator.choice([os.O_WRONLY | os.O_TRUNC, os.O_RDWR | os.O_TRUNC, os.O_WRONLY | os.O_APPEND])
        expected = stored.read_bytes()
        written, has_written = b"" if flags & os.O_TRUNC else expected, False
        copies = [call(os.open, m / "f", flags)]
        kinds = ["write", "truncate", "dup", "close", "child", "writing child", "fsync", "read"]
        steps = generator.choices(kinds, k=8)
        print(flags, steps)
        while copies:
            copy, data = generator.choice(copies), b"%d," % generator.randrange(1000)
            match steps.pop(0) if steps else "close":
                case "write":
                    written += data[: call(os.write, copy, data)]
                    has_written = True
                case "truncate":
                    call(os.ftruncate, copy, len(written))
                case "dup":
                    copies.append(os.dup(copy))
                case "close":
                    copies.remove(copy)
                    call(os.close, copy)
                    expected = written if has_written or not copies else expected
                case "child":
                    subprocess.run(["true"], stdout=copy, close_fds=generator.random() < 0.5, check=True)
                case "writing child":
                    subprocess.run(["sh", "-c", "env printf $0; true", data], stdout=copy, check=True)
                    expected = written = written + data
                case "fsync":
                    call(os.fsync, copy)
                    expected = written
                case "read":
                    assert (m / "f").read_bytes() == written
            assert stored.read_bytes() == expected


def generate_script(generator: random.Random, name: str) -> str:
    """A script that writes the file `name`. Whenever a writer has ended, it copies that file from $STORE to $SEEN."""
    look = f"{{ cat $STORE/{name}; echo '|'; }} >> $SEEN"

    def writer() -> str:
        text = f"{generator.randrange(1000)},"
        ending = generator.choice(["KILL", "TERM", "INT", "HUP", "SEGV", "PIPE"])
        return generator.choice(
            [
                f"env printf {text}",
                f"(printf {text}; exit 3)",
                f"sh -c 'printf {text}; kill -{ending} $$'",
                f"timeout 100 sh -c 'printf {text}; kill -{ending} $$'",
                f"printf {text} | cat",
                f"sh -c 'printf {text}; (echo > $FIFO); exec sleep 100' & read go < $FIFO; kill $!; wait $!",
            ]
        )

    def command(depth: int) -> str:
        match generator.choice(["writer", "writer", "builtin", "bystander"] + ["group"] * depth):
            case "writer":
                return f"{writer()}; {look}"
            case "builtin":
                return f"printf {generator.randrange(1000)},"
            case "bystander":
                return generator.choice(["cat /dev/null", ": > /dev/null", "sh -c 'kill -KILL $$'", "exec 4>&1"])
        return group(depth - 1)

    def group(depth: int) -> str:
        body = "; ".join(command(depth) for _ in range(generator.randint(1, 3)))
        return generator.choice([f"{{ {body}; }}", f"( {body} )", f"sh -c {shlex.quote(body)}"])

    def redirected() -> str:
        redirection = f"{generator.choice(['>', '>', '>>', '1<>'])} {name}"
        ending = generator.choice(["", "", "; kill -KILL $$", "; kill -TERM $$"])
        in_own_shell = shlex.join([generator.choice(["dash", "bash"]), "-c", f"exec {redirection}; {group(1)}{ending}"])
        return generator.choice([f"{group(1)} {redirection}", f"{{ {writer()}; }} {redirection}", in_own_shell])

    # A truncation alone is stored when the last copy of the descriptor closes, and a bystander may have made one.
    return "ulimit -c 0; " + "; ".join(f"{redirected()}; exec 4>&-; {look}" for _ in range(3))


def test_scripts_store_what_they_would_leave_on_a_disk(m, local_root, staging, tmp_path):
    generator, disk = random.Random(stress_seed(1)), tmp_path / "disk"
    disk.mkdir()
    os.mkfifo(tmp_path / "fifo")

    def contents_seen(shell: str, script: str, directory: Path, store: Path) -> list[str]:
        seen = tmp_path / "seen"
        seen.write_text("")
        env = os.environ | {"STORE": str(store), "SEEN": str(seen), "FIFO": str(tmp_path / "fifo")}
        subprocess.run(
            [shell, "-c", script], cwd=directory, env=env, stderr=subprocess.DEVNULL, timeout=120, check=True
        )
        return seen.read_text().splitlines()

    for number in range(1000 if FULL else 40):
        name, shell = f"f{number}", generator.choice(["dash", "bash"])
        if generator.random() < 0.7:
            for directory in (disk, m):
                (directory / name).write_text("the previous run")
        script = generate_script(generator, name)
        expected = contents_seen(shell, script, disk, disk)
        assert contents_seen(shell, script, m.path, Path(local_root)) == expected, (shell, script)
        assert (m / name).read_text() + "|" == expected[-1]
    assert not list(staging.glob("unsaved-*"))


@pytest.mark.parametrize("shell", ["dash", "bash"])
def test_a_stopped_writer_leaves_what_it_wrote(m, stored, shell, tmp_path):
    os.mkfifo(tmp_path / "fifo")
    for script in (
        "sh -c 'printf new; exec sleep 100' > f & until grep -q new f; do :; done; kill $!; wait",
        "sh -c 'ulimit -c 0; printf new; kill -SEGV $$' > f; true",
        "timeout 100 tee f < $0 & exec 3> $0; printf new >&3; until grep -q new f; do :; done; kill -ALRM $!; wait",
    ):
        (m / "f").write_text("old")
        run([shell, "-c", script, tmp_path / "fifo"], cwd=m.path)
        assert stored.read_text() == (m / "f").read_text() == "new", script


def test_a_command_stores_its_lines_in_the_log_of_its_parent(m, stored):
    with open(m / "f", "a") as log:
        run_command = functools.partial(subprocess.run, stdout=log, check=True)
        run_command(["printf", "1"])
        assert stored.read_text() == "old1"
        run_command([sys.executable, "-c", "print(end='2')"])  # it leaves the close to its exit
        assert stored.read_text() == "old12"


@pytest.mark.parametrize("shell", ["dash", "bash"])
def test_a_redirection_stores_the_file_once(m, stored, shell):
    """A second upload would have shown other hosts an empty file."""
    scripts = {
        "echo x > f": "x\n",
        "env echo y > f 2>&1": "y\n",
        "echo z | dd of=f": "z\n",
        "sort -o f f": "z\n",
        ": > f": "",
    }
    for uploads, (script, expected) in enumerate(scripts.items(), 1):
        run([shell, "-c", script], cwd=m.path)
        assert stored.read_text() == expected
        assert m.json("stats")["fuse"]["ragfs_fuse_uploads_total"] == uploads, script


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
            with pytest.raises(OSError) if mode == "wb" else contextlib.nullcontext():
                os.close(os.dup(file.fileno()))
            (staging / "ballast").unlink()
            if repeats:
                file.write(bytes(100_000))
            elif mode == "wb":
                file.truncate(len(page))
        assert stored.read_bytes() == expected
