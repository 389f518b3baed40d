"""Helpers for the tests of logs, reloading and rotation: a server that takes SIGHUP, and the Python module."""

import contextlib
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

from harness.config import write_config
from harness.server import Server
from harness.support import run, wait_until
from harness.workers import worker_env

MODULE_PROGRAM = """
import json, sys
from harness import stand_in
stand_in.install()
import ragfs_python
client = ragfs_python.RAGFSBindingClient()
for line in sys.stdin:
    try:
        print(json.dumps({"value": eval(line)}, default=repr), flush=True)
    except Exception as error:
        print(json.dumps({"error": str(error)}), flush=True)
"""


class ReloadableServer(Server):
    """Its read() and write() return None and False for a failure, like those of Module."""

    def __enter__(self):
        assert self.url, self.start_error
        return self

    def save(self) -> None:
        """Writes the changed `settings` to the configuration file."""
        write_config(self.config, self.settings)

    def reload(self, log: Path | None = None) -> str:
        """Sends SIGHUP, waits for the outcome, and returns the new lines of the log."""
        log = log or self.home / "stderr"
        start = len(text_of(log))
        self.process.send_signal(signal.SIGHUP)
        assert wait_until(lambda: "action=reload" in text_of(log)[start:]), self.stderr()
        return text_of(log)[start:]

    def read(self, path: str) -> str | None:
        status, _, body = self.request("GET", f"/api/v1/files?path={path}")
        return body.decode() if status == 200 else None

    def write(self, path: str, text: str) -> bool:
        return self.request("PUT", f"/api/v1/files?path={path}", text)[0] == 200


class Module:
    """A client of ragfs_python in a child process."""

    def __init__(self, process: subprocess.Popen):
        self.process = process

    def evaluate(self, expression: str) -> dict:
        print(expression, file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def mount(self, *arguments) -> None:
        result = self.evaluate(f"client.mount(*{arguments!r})")
        assert "error" not in result, result

    def read(self, path: str) -> str | None:
        return self.evaluate(f"client.read({path!r}).decode()").get("value")

    def write(self, path: str, text: str) -> bool:
        return "error" not in self.evaluate(f"client.write({path!r}, {text.encode()!r})")


@contextlib.contextmanager
def python_module(config: dict | None = None, stderr=None, **environment: str):
    """`config` is written to the RAGFS_CONFIG file."""
    with subprocess.Popen(
        [sys.executable, "-c", MODULE_PROGRAM],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=stderr,
        text=True,
        env={**os.environ, **worker_env(config=config), **environment},
    ) as process:
        try:
            yield Module(process)
        finally:
            process.kill()


def text_of(file: Path) -> str:
    return file.read_text(errors="replace") if file.exists() else ""


def replace_file(file: Path, text: str) -> None:
    """Replaces the file atomically, as a secret manager does."""
    temporary = file.with_name(file.name + ".new")
    temporary.write_text(text)
    temporary.rename(file)


def make_certificate(stem: Path) -> tuple[Path, Path]:
    """Creates or replaces a self-signed certificate for 127.0.0.1. Returns its file and that of its key."""
    certificate, key = stem.with_suffix(".crt"), stem.with_suffix(".key")
    run(
        [
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:P-256",
            "-nodes",
            "-subj",
            f"/CN={stem.name}",
            "-addext",
            "subjectAltName=IP:127.0.0.1",
            "-keyout",
            key,
            "-out",
            certificate,
        ]
    )
    return certificate, key
