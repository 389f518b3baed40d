"""Paths and helpers shared by the Python tests. Uses only the standard library."""

import contextlib
import fcntl
import os
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TESTS = ROOT / "tests"  # a child process needs this in PYTHONPATH to import the harness
BUILD = ROOT / os.environ.get("RAGFS_BUILD_DIR", "build/debug")
CLANG_BUILD = ROOT / "build" / "clang"
FULL = os.environ.get("RAGFS_TEST_FULL") == "1"
SLACK_S = int(os.environ.get("RAGFS_TEST_SLACK_MS", "0")) / 1000  # see ragfs/base/slack.h
JOBS = int(os.environ.get("RAGFS_BUILD_JOBS") or min(3, os.cpu_count() or 2))


def installed_tool(path: str) -> Path:
    """Returns a program that scripts/install_test_tools.sh installs. `path` is relative to build/."""
    program = ROOT / "build" / path
    if not program.exists():
        raise FileNotFoundError(f"{program} is missing; run scripts/install_test_tools.sh")
    return program


def run(command: list, *, timeout: float | None = 300, stdin: str = "", env: dict | None = None, cwd=None) -> str:
    """Runs a command that must succeed and returns its output. Kills any processes that it leaves behind.

    `env` is added to the current environment.
    """
    with subprocess.Popen(
        command,
        env={**os.environ, **(env or {})},
        cwd=cwd,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        errors="replace",
        start_new_session=True,
    ) as process:
        try:
            output, errors = process.communicate(stdin, timeout)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
    assert process.returncode == 0, f"{command} exited with {process.returncode}\n{output[-20000:]}\n{errors[-20000:]}"
    return output


def assert_no_sanitizer_report(log: str) -> None:
    """Checks the standard error of a server. A sanitizer's exit code looks like that of an ordinary failure."""
    report = re.search(r"(ERROR|WARNING): \w+Sanitizer|: runtime error: ", log)
    assert not report, log[report.start() :][:20000]


def stress_seed(default: int) -> int:
    """Returns and prints RAGFS_STRESS_SEED if it is set, else a random seed in a full run, else `default`."""
    seed = int(os.environ.get("RAGFS_STRESS_SEED", "0")) or (random.randrange(1, 2**31) if FULL else default)
    print(f"RAGFS_STRESS_SEED={seed}")
    return seed


def wait_until(condition, seconds: float = 60) -> bool:
    """Polls until the condition holds. Returns False on timeout."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        if condition():
            return True
        time.sleep(0.02)
    return bool(condition())


def rounds_until(condition, at_least: int = 0, seconds: float = 120):
    """Yields the round numbers of a workload: `at_least` many, and then more until the condition holds."""
    yield from range(at_least)
    number, deadline = at_least, time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"the workload has not reached its goal in {number} rounds"
        yield number
        number += 1


def wait_for_file_events(pid: int | str = "self") -> None:
    """Waits until a RAGFS process without running calls has handled the inotify events of all earlier changes.

    The watcher's thread wakes within 30 ms of an event, and looks idle until then.
    """
    time.sleep(0.03)
    idle_polls = 0

    def is_awake(thread: Path) -> bool:
        with contextlib.suppress(OSError):  # the thread has ended
            return (thread / "stat").read_text().rpartition(") ")[2][0] in "RD"
        return False

    def stays_idle() -> bool:
        nonlocal idle_polls
        threads = set(Path(f"/proc/{pid}/task").iterdir()) - {Path(f"/proc/{pid}/task/{threading.get_native_id()}")}
        idle_polls = 0 if any(map(is_awake, threads)) else idle_polls + 1
        return idle_polls == 2  # the watcher also sleeps for a moment between two batches of events

    assert wait_until(stays_idle), f"process {pid} stays busy"


def overwrite_unnoticed(file: Path | str, data: bytes) -> None:
    """Replaces the content with `data`. A write through another hard link causes no inotify event for `file`."""
    with tempfile.TemporaryDirectory() as folder:
        os.link(file, f"{folder}/link")
        Path(folder, "link").write_bytes(data)


class ServerProcess:
    """A server that runs during a `with` block, and that a test can stop and start again."""

    def __init__(self, command: list, is_ready, stop_signal: int = signal.SIGKILL):
        self.command, self.is_ready, self.stop_signal = command, is_ready, stop_signal

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stop()

    def start(self) -> None:
        self.process = subprocess.Popen(self.command)
        if not wait_until(self.is_ready):
            self.stop()
            raise RuntimeError(f"{self.command} did not start")

    def stop(self) -> None:
        self.process.send_signal(self.stop_signal)
        self.process.wait()


def server_directory() -> tempfile.TemporaryDirectory:
    """For the data of a test server. It is in memory if there is room, which halves the time of MinIO's writes."""
    has_room = not FULL and shutil.disk_usage("/dev/shm").free >= 4 << 30
    return tempfile.TemporaryDirectory(prefix="test-server-", dir="/dev/shm" if has_room else "/tmp")


@contextlib.contextmanager
def reserved_port():
    """Yields a loopback port that the kernel assigns to no other test. A server with SO_REUSEADDR can listen on it."""
    with socket.socket() as reservation:
        reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reservation.bind(("127.0.0.1", 0))
        yield reservation.getsockname()[1]


@contextlib.contextmanager
def build_lock(name: str):
    """Gives this process exclusive use of build/`name`."""
    (ROOT / "build").mkdir(exist_ok=True)
    with open(ROOT / "build" / f"{name}.lock", "wb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def build_with_clang(*targets: str) -> None:
    """Configures the clang preset and builds the targets, if any."""
    with build_lock("clang"):
        run(["cmake", "--preset", "clang"], cwd=ROOT)
        if targets:
            run(["cmake", "--build", CLANG_BUILD, "--parallel", str(JOBS), "--target", *targets], timeout=None)


def build_package(kind: str, folder: Path) -> Path:
    """Builds the package "deb", "wheel" or "3.N" (the wheel for that Python), and returns a copy of it in `folder`."""
    minor = kind.partition(".")[2] or sys.version_info.minor
    with build_lock("packages"):
        if kind != "wheel" or "RAGFS_TEST_WHEEL_IS_BUILT" not in os.environ:  # ./test sets it
            run([ROOT / "scripts/build_packages.sh", kind], env={"PYTHON": sys.executable}, timeout=None)
        [package] = (ROOT / "build/packages").glob("*.deb" if kind == "deb" else f"*-cp3{minor}-*.whl")
        return Path(shutil.copy(package, folder))


# Runs a command as process 1 of a new PID namespace. Needs root.
NEW_PID_NAMESPACE = ["unshare", "--pid", "--mount-proc", "--kill-child"]


def only_child(pid: int) -> int:
    children = []
    for status in Path("/proc").glob("[0-9]*/status"):
        with contextlib.suppress(OSError):  # the process has ended
            if f"\nPPid:\t{pid}\n" in status.read_text():
                children.append(int(status.parent.name))
    (child,) = children
    return child
