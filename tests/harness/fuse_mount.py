"""Runs `ragfs mount` for a test."""

import json
import os
import signal
import subprocess
from pathlib import Path

from harness.command import PROGRAM
from harness.support import assert_no_sanitizer_report

TIMEOUT_S = 120


def mounts_at(directory: Path) -> list[list[str]]:
    """Returns the fields of the lines of /proc/mounts for `directory`. Unlike stat(), this sends no request."""
    lines = Path("/proc/thread-self/mounts").read_text().splitlines()
    return [fields for fields in map(str.split, lines) if fields[1] == str(directory).replace(" ", r"\040")]


def detach(directory: Path) -> None:
    """Removes all mounts at `directory`, even dead or busy ones."""
    for _ in mounts_at(directory):
        subprocess.run(["fusermount3", "-uzq", directory], check=False)


class Mount:
    """A `ragfs mount` process in the foreground. `mount / "name"` is a path in it.

    `tree` is the value of --root, or a list of global options. `prefix` is a command that runs the program.
    """

    def __init__(self, tree, path: Path, options=(), prefix=(), env=None):
        self.program = [*prefix, PROGRAM, *(tree if isinstance(tree, list) else ["--root", tree])]
        self.path, self.options, self.env = path, options, {**os.environ, **(env or {})}
        self.log_file = path.with_name(f"{path.name}.log")
        path.mkdir(exist_ok=True)

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        was_running = self.process.poll() is None
        code = self.stop()
        detach(self.path)
        print(self.log())
        assert_no_sanitizer_report(self.log())
        assert code >= 0 or not was_running, f"signal {-code} ended the mount during its shutdown"

    def __truediv__(self, name) -> Path:
        return self.path / name

    def start(self) -> None:
        """Returns when the mount is ready. May be called again after stop()."""
        with open(self.log_file, "ab") as log:
            self.process = subprocess.Popen(
                [*self.program, "mount", *self.options, self.path],
                env=self.env,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=log,
            )
        with self.process.stdout as output:
            assert output.readline(), f"exit code {self.process.wait()}: {self.log()}"

    def stop(self, signal_number: int = signal.SIGTERM) -> int:
        """Returns the exit code. A process that does not exit in time is killed, which gives -9."""
        self.process.send_signal(signal_number)
        try:
            return self.process.wait(TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self.process.kill()
            return self.process.wait()

    def log(self) -> str:
        return self.log_file.read_text(errors="replace")

    def ragfs(self, *arguments, code: int | None = 0) -> str:
        """Runs another command on the same tree, and returns its output. `code` None accepts any exit code."""
        result = subprocess.run(
            [*self.program, *arguments],
            env=self.env,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        assert code in (None, result.returncode), (arguments, result.returncode, result.stdout, result.stderr)
        return result.stdout

    def json(self, *arguments, code: int | None = 0):
        return json.loads(self.ragfs("--json", *arguments, code=code))
