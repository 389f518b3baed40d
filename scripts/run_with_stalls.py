"""Runs a command, and now and then pauses it and all its descendants, as an overloaded machine would.

usage: run_with_stalls.py SEED INTERVAL_S COMMAND...

./test --stalls starts each process of tests through this script. The same SEED, which may be any text, gives the same
moments. The pauses are made with SIGSTOP and SIGCONT, so all clocks keep running.
"""

import contextlib
import ctypes
import os
import random
import signal
import sys
import time
from collections.abc import Iterator

PAUSE_S = 2.5
REPORT = "stall: paused"
MAX_STOP_WAIT_S = 1  # a thread in an uninterruptible system call stops only when that call returns
PR_SET_CHILD_SUBREAPER = 36
ENDING_SIGNALS = {signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM}
SIGNALS = {*ENDING_SIGNALS, signal.SIGCHLD}


def running_times(seed: str, interval_s: float) -> Iterator[float]:
    """Yields how long the command runs before each pause. The first pause can come at once, to reach short tests."""
    generator = random.Random(seed)
    yield generator.uniform(0, interval_s)
    while True:
        yield generator.uniform(interval_s / 2, interval_s * 3 / 2)


def status_of(task: str) -> dict[str, str]:
    """Returns the fields of /proc/TASK/status, or none if the process or thread has ended."""
    try:
        with open(f"/proc/{task}/status", errors="replace") as file:
            return {name: value.strip() for name, _, value in (line.partition(":") for line in file)}
    except OSError:
        return {}


def threads_of(pid: str) -> list[dict[str, str]]:
    try:
        return [status for task in os.listdir(f"/proc/{pid}/task") if (status := status_of(f"{pid}/task/{task}"))]
    except OSError:
        return []


def is_controlled_by_test(pid: str) -> bool:
    """A process that a test has stopped must stay stopped. A traced one waits for its tracer, which is paused."""
    return any(
        thread["State"][0] == "T"
        or thread["TracerPid"] != "0"
        or (int(thread["SigPnd"], 16) | int(thread["ShdPnd"], 16)) >> (signal.SIGSTOP - 1) & 1
        for thread in threads_of(pid)
    )


def send(pidfd: int, number: int) -> None:
    with contextlib.suppress(ProcessLookupError):
        signal.pidfd_send_signal(pidfd, number)


def stop_process(pid: str, parents: set[str], pause: contextlib.ExitStack) -> bool:
    """Stops the process until `pause` ends, if it is a child of one of `parents`. Returns whether it did."""
    try:
        pidfd = os.pidfd_open(int(pid))
    except ProcessLookupError:
        return False
    pause.callback(os.close, pidfd)
    # Check the parent again, because another process may have got the ID before the descriptor was opened.
    if status_of(pid).get("PPid") not in parents or is_controlled_by_test(pid):
        return False
    pause.callback(send, pidfd, signal.SIGCONT)
    send(pidfd, signal.SIGSTOP)
    return True


def stop_descendants(pause: contextlib.ExitStack) -> int:
    """Stops this process's descendants until `pause` ends, and returns their number.

    A parent stops before its children and continues after them. It thus never sees that a child is stopped, starts no
    child that the search would miss, and cannot send a SIGSTOP of its own that the end of the pause would undo.
    """
    known, count = {str(os.getpid())}, 0
    while children := [
        pid for pid in os.listdir("/proc") if pid.isdigit() and pid not in known and status_of(pid).get("PPid") in known
    ]:
        stopping = [pid for pid in children if stop_process(pid, known, pause)]
        deadline = time.monotonic() + MAX_STOP_WAIT_S
        while time.monotonic() < deadline and any(
            thread["State"][0] not in "TZX" for pid in stopping for thread in threads_of(pid)
        ):
            time.sleep(0.001)  # only a parent is notified of a stop
        known.update(children)
        count += len(stopping)
    return count


class Command:
    """The running command. `exit_code` is None until it has ended."""

    def __init__(self, words: list[str]) -> None:
        # Signals are handled only in wait(), so that none can end this process while its descendants are stopped.
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
        # A server that detaches from its parent then remains a descendant of this process.
        if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
            raise OSError(ctypes.get_errno(), "cannot adopt the orphans of the command")
        ignored_by_python = (signal.SIGPIPE, signal.SIGXFSZ)
        self._pid = os.posix_spawnp(words[0], words, os.environ, setsigmask=mask, setsigdef=ignored_by_python)
        self.exit_code: int | None = None

    def wait(self, until: float) -> bool:
        """Returns True at the monotonic time `until`, or False as soon as the command has ended or was told to end."""
        while self.exit_code is None:
            received = signal.sigtimedwait(SIGNALS, max(until - time.monotonic(), 0))
            if received is None:
                return True
            if received.si_signo in ENDING_SIGNALS:
                if received.si_pid != 0:  # The terminal's signals have no sender, and reach the command by themselves.
                    os.kill(self._pid, received.si_signo)
                return False
            self._reap()
        return False

    def _reap(self) -> None:
        with contextlib.suppress(ChildProcessError):
            while (ended := os.waitpid(-1, os.WNOHANG))[0] != 0:
                if ended[0] == self._pid:
                    code = os.waitstatus_to_exitcode(ended[1])
                    if code < 0:  # CTest sees only this process's exit code, and so cannot report the signal.
                        print(f"\nThe command was ended by signal {-code}.", file=sys.stderr)
                    self.exit_code = code if code >= 0 else 128 - code


def main(seed: str, interval_s: str, *words: str) -> int:
    started = time.monotonic()
    command = Command(list(words))
    for running_s in running_times(seed, float(interval_s)):
        if not command.wait(time.monotonic() + running_s):
            break
        with contextlib.ExitStack() as pause:
            paused_at = time.monotonic()
            count = stop_descendants(pause)
            print(f"\n{REPORT} {count} processes after {paused_at - started:.2f} s", file=sys.stderr, flush=True)
            if not command.wait(paused_at + PAUSE_S):
                break
    while command.exit_code is None:
        command.wait(time.monotonic() + 60)
    return command.exit_code


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
