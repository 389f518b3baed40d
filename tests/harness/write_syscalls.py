"""Counts the system calls of either module's writes to a local directory, with default settings. Needs strace.

Our background threads run at intervals. On a busy machine, where strace is very slow, they add more calls per write.
"""

import os
import re
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from harness import stand_in
from harness.call_context import ctx_of
from harness.support import run
from harness.workers import worker_env

SESSION = "/local/default/user/default/sessions/s"  # each ancestor adds to the cost of a lock
FILES = [f"{SESSION}/messages.jsonl", f"{SESSION}/.meta.json"]
CTX = ctx_of(SESSION)
CONTENT = b"some words\n" * 50
MARK = "/syscall-mark"
PAUSE_S = 0.07  # lets our watcher become idle
SPACED = "overwrite after a pause"


def add_message(client, _number: int) -> None:
    """Takes the locks that OpenViking takes for a message."""
    session = client.pathlock_acquire_exact(CTX, SESSION)
    files = client.pathlock_acquire_exact_batch(CTX, FILES, 0.0, session)
    for path in FILES:
        assert client.read(path, ctx=CTX) == CONTENT
    for path in FILES:
        client.write(path, CONTENT, ctx=ctx_of(path, lease_ref=files["lease_ref"]))
    client.pathlock_release(CTX, files)
    client.pathlock_release(CTX, session)


def overwrite_after_pause(client, _number: int) -> None:
    time.sleep(PAUSE_S)
    client.write(FILES[0], CONTENT, ctx=CTX)


WORK = {
    "new file": lambda client, number: client.write(f"{SESSION}/new{number}", CONTENT, ctx=CTX),
    "overwrite": lambda client, _number: client.write(FILES[0], CONTENT, ctx=CTX),
    "a lease, two reads and two writes": add_message,
    SPACED: overwrite_after_pause,
}


class Cost(NamedTuple):
    """Means per repetition."""

    all_threads: float
    calling_thread: float  # without futex(), whose count depends on the scheduling
    syncs: float
    polls: float  # in our module, the wake-ups of the watcher's thread
    seconds: float


def cost_of(trace: str, repetitions: int) -> Cost:
    """`trace` ends within the line of a mark."""
    *calls, mark = re.findall(r"^(\d+) +([\d.]+) (\w+)\(", trace, re.MULTILINE)
    _, times, names = zip(*calls)
    own = sum(thread == mark[0] and name != "futex" for thread, _, name in calls)
    totals = (
        len(calls),
        own,
        names.count("fsync"),
        names.count("poll") + names.count("ppoll"),
        float(mark[1]) - float(times[0]),
    )
    return Cost(*(total / repetitions for total in totals))


def measure(module: Path, repetitions: int = 200) -> dict[str, Cost]:
    with tempfile.TemporaryDirectory() as root, tempfile.NamedTemporaryFile("r") as trace:
        run(
            ["strace", "-f", "-ttt", "-o", trace.name, sys.executable, __file__, root, str(repetitions)],
            env=worker_env(module),
        )
        parts = trace.read().split(MARK)[1:-1]
    return {name: cost_of(part, repetitions) for name, part in zip(WORK, parts, strict=True)}


def work(root: str, repetitions: int) -> None:
    stand_in.install()
    import ragfs_python

    client = ragfs_python.RAGFSBindingClient(config={"service_name": "syscalls"})
    client.mount("localfs", "/local", {"local_dir": root})
    for path in FILES:
        client.write(path, CONTENT, ctx=CTX)
    add_message(client, 0)  # starts the threads
    for step in WORK.values():
        os.access(MARK, os.F_OK)
        for number in range(repetitions):
            step(client, number)
    os.access(MARK, os.F_OK)


if __name__ == "__main__":
    work(sys.argv[1], int(sys.argv[2]))
