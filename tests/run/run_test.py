"""./run: the tour, then the server, up to Ctrl-C; with the debug build's program, so nothing is installed or built."""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import threading
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from support import BUILD, ROOT

PROGRAM = BUILD / "ragfs"
TIMEOUT_S = 180


class Run:
    """./run in a session of its own, as a terminal gives it one, with a home of its own. A context manager."""

    def __init__(self, *arguments, root=ROOT):
        self.home = tempfile.TemporaryDirectory(prefix="ragfs-run-")
        environment = {**os.environ, "RAGFS_SKIP_INSTALL": "1", "RAGFS_PROGRAM": str(PROGRAM), "HOME": self.home.name,
                       "XDG_STATE_HOME": self.home.name, "XDG_CACHE_HOME": self.home.name}
        self.process = subprocess.Popen([root / "run", *arguments], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                        stderr=subprocess.STDOUT, text=True, env=environment, start_new_session=True)
        self.kill_later = threading.Timer(TIMEOUT_S, self.kill)
        self.kill_later.start()
        self.printed = ""

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill_later.cancel()
        self.kill()
        self.process.wait()
        self.process.stdout.close()
        self.home.cleanup()

    def kill(self):
        try:
            os.killpg(self.process.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass

    def url(self):
        """Reads on until the address is printed; "" when it ends without one."""
        for line in self.process.stdout:
            self.printed += line
            if found := re.match(r"serving .* at (http://\S+)$", line):
                return found.group(1)
        return ""

    def end(self):
        """The exit code, when everything is printed."""
        self.printed += self.process.stdout.read()
        return self.process.wait(TIMEOUT_S)

    def interrupt(self):
        """What a terminal does on Ctrl-C: the signal goes to all of its foreground."""
        os.killpg(self.process.pid, signal.SIGINT)
        return self.end()

    def processes_left(self):
        """Of the session; one that has ended and that nobody asked for yet (a container's init may not) is none."""
        left = []
        for stat in Path("/proc").glob("[0-9]*/stat"):
            try:
                state, _, group = stat.read_text().rsplit(")", 1)[1].split()[:3]
            except OSError:
                continue  # ended meanwhile
            if int(group) == self.process.pid and state not in "ZX":
                left.append(stat.parent.name)
        return left


def get(url):
    with urllib.request.urlopen(url, timeout=TIMEOUT_S) as answer:
        return answer.read()


def tree_of(folder):
    return {path: path.read_bytes() for path in sorted(Path(folder).rglob("*")) if path.is_file()}


def test_serves_a_directory_until_ctrl_c(tmp_path):
    (tmp_path / "d").mkdir()
    (tmp_path / "d" / "a.md").write_text("hello\n")
    before = tree_of(tmp_path)
    with Run("--address", "127.0.0.1:0", tmp_path) as run:
        url = run.url()
        assert url, f"an address is printed: {run.printed}"
        assert "% hits" in run.printed and "What to try next" in run.printed, "after the tour and the hints"
        assert json.loads(get(url + "/health"))["status"] == "healthy"
        assert get(url + "/api/v1/files?path=/d/a.md") == b"hello\n", "its files are served"
        with pytest.raises(urllib.error.HTTPError, match="403"):
            get(urllib.request.Request(url + "/api/v1/files?path=/d/a.md", b"changed", method="PUT"))
        assert run.process.poll() is None, "it stays up"
        assert run.interrupt() == 0, f"Ctrl-C ends it well: {run.printed}"
        assert run.processes_left() == [], "no process is left"
        port = int(url.rsplit(":", 1)[1])
        with socket.socket() as at:
            assert at.connect_ex(("127.0.0.1", port)) != 0, "nobody listens any more"
    assert tree_of(tmp_path) == before, "nothing in the directory was changed"


def test_writable_allows_changes(tmp_path):
    with Run("--writable", "--address", "127.0.0.1:0", tmp_path) as run:
        get(urllib.request.Request(run.url() + "/api/v1/files?path=/a.md", b"written", method="PUT"))
        assert (tmp_path / "a.md").read_bytes() == b"written"


def test_sigterm_ends_it_too(tmp_path):
    with Run("--address=127.0.0.1:0", tmp_path) as run:
        assert run.url(), "an address is printed"
        run.process.terminate()
        assert (run.end(), run.processes_left()) == (0, [])


def test_makes_a_workspace(tmp_path):
    """In a copy of the checkout's scripts, as a clone's first run."""
    shutil.copy(ROOT / "run", tmp_path)
    shutil.copytree(ROOT / "packages", tmp_path / "packages")
    shutil.copytree(ROOT / "scripts", tmp_path / "scripts")
    with Run("--address", "127.0.0.1:0", root=tmp_path) as run:
        url = run.url()
        assert (tmp_path / "workspace").is_dir(), f"workspace/ is there: {run.printed}"
        assert "serving" in run.printed and "workspace" in run.printed, "and is what is served"
        hints = [line.strip() for line in run.printed.splitlines() if line.startswith(f"  {PROGRAM} ")]
        assert len(hints) >= 7, f"commands to try next: {hints}"
        for hint in hints:
            command = re.split(r" {3,}", hint)[0]  # what follows says what it is for
            done = subprocess.run(command, shell=True, cwd=tmp_path, stdin=subprocess.DEVNULL, capture_output=True,
                                  text=True, timeout=TIMEOUT_S, check=False)
            assert (done.returncode, done.stderr) == (0, ""), f"{command!r} works as it is printed"
        found = json.loads(get(url + "/api/v1/glob?path=/&pattern=**/.abstract.md&show_hidden=true"))
        assert len(found["entries"]) > 10, f"the sample is served: {len(found['entries'])} abstracts"
        assert run.interrupt() == 0


def test_a_taken_port_is_no_obstacle(tmp_path):
    with socket.socket() as other:
        other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            other.bind(("127.0.0.1", 8080))
            other.listen()
        except OSError:
            pass  # somebody else has it, which does as well
        with Run(tmp_path) as run:
            url = run.url()
            assert url and not url.endswith(":8080"), f"another port: {run.printed}"
            assert json.loads(get(url + "/health"))["status"] == "healthy"
            assert run.interrupt() == 0


def test_exit_stops_before_the_server(tmp_path):
    (tmp_path / "a.md").write_text("hello\n")
    with Run("--exit", tmp_path) as run:
        assert (run.url(), run.end()) == ("", 0), "no address, and a good end"
        assert "% hits" in run.printed, "after the tour"


def test_refuses_what_it_does_not_know():
    for arguments, said in ((["--serve"], "unknown option --serve"), (["--address"], "wants HOST:PORT"),
                            (["a", "b"], "one directory at most"), (["/no/such/directory"], "not a directory")):
        with Run(*arguments) as run:
            assert run.end() == 2, f"{arguments}"
            assert said in run.printed, f"{arguments} says why: {run.printed}"
    with Run("--address", "0.0.0.0:0", str(ROOT / "docs")) as run:
        assert run.url() == "", "strangers are not let in without tokens and TLS"
        assert run.end() != 0 and "--insecure" in run.printed, f"and it says so: {run.printed[-300:]}"
