"""Tests ./run from the tour to Ctrl-C. Uses the existing build, so nothing is installed or compiled."""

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

from harness.command import PROGRAM
from harness.config import HITS_OPTION
from harness.s3_servers import KEY, SECRET
from harness.support import ROOT

TIMEOUT_S = 180


class Run:
    """Context manager that starts ./run in a new session, as a terminal does, with a temporary home directory."""

    def __init__(self, *arguments, root=ROOT):
        self.home = tempfile.TemporaryDirectory(prefix="ragfs-run-")
        environment = {
            **os.environ,
            "RAGFS_SKIP_INSTALL": "1",
            "RAGFS_PROGRAM": str(PROGRAM),
            "HOME": self.home.name,
            "XDG_STATE_HOME": self.home.name,
            "XDG_CACHE_HOME": self.home.name,
        }
        self.process = subprocess.Popen(
            [root / "run", *arguments],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            env=environment,
            start_new_session=True,
        )
        self.watchdog = threading.Timer(TIMEOUT_S, self.kill)
        self.watchdog.start()
        self.output = ""

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.watchdog.cancel()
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
        """Reads output until the server prints its URL, and returns the URL. Returns "" if the process exits first."""
        for line in self.process.stdout:
            self.output += line
            if found := re.match(r"serving .* at (http://\S+)$", line):
                return found.group(1)
        return ""

    def wait(self):
        """Reads the remaining output and returns the exit code."""
        self.output += self.process.stdout.read()
        return self.process.wait(TIMEOUT_S)

    def interrupt(self):
        """Sends SIGINT to the process group, like Ctrl-C in a terminal, and returns the exit code."""
        os.killpg(self.process.pid, signal.SIGINT)
        return self.wait()

    def live_processes(self):
        """Returns the PIDs in the process group, except zombies, which a container's init may never reap."""
        pids = []
        for stat in Path("/proc").glob("[0-9]*/stat"):
            try:
                state, _, group = stat.read_text().rsplit(")", 1)[1].split()[:3]
            except OSError:
                continue  # the process has exited
            if int(group) == self.process.pid and state not in "ZX":
                pids.append(stat.parent.name)
        return pids


def get(url):
    with urllib.request.urlopen(url, timeout=TIMEOUT_S) as response:
        return response.read()


def read_tree(folder):
    return {path: path.read_bytes() for path in sorted(Path(folder).rglob("*")) if path.is_file()}


def test_serves_a_directory_until_ctrl_c(tmp_path):
    (tmp_path / "d").mkdir()
    (tmp_path / "d" / "a.md").write_text("hello\n")
    before = read_tree(tmp_path)
    with Run("--address", "127.0.0.1:0", tmp_path) as run:
        url = run.url()
        assert url, f"no URL was printed: {run.output}"
        assert "% hits" in run.output and "Commands to try" in run.output, "the tour and hints must come first"
        assert json.loads(get(url + "/health"))["status"] == "healthy"
        assert get(url + "/api/v1/files?path=/d/a.md") == b"hello\n"
        with pytest.raises(urllib.error.HTTPError, match="403"):
            get(urllib.request.Request(url + "/api/v1/files?path=/d/a.md", b"changed", method="PUT"))
        assert run.process.poll() is None, "the server exited"
        assert run.interrupt() == 0, f"nonzero exit code after Ctrl-C: {run.output}"
        assert run.live_processes() == []
        port = int(url.rsplit(":", 1)[1])
        with socket.socket() as probe:
            assert probe.connect_ex(("127.0.0.1", port)) != 0, "the port is still open"
    assert read_tree(tmp_path) == before, "the directory was changed"


def test_writable_allows_changes(tmp_path):
    with Run("--writable", "--address", "127.0.0.1:0", tmp_path) as run:
        get(urllib.request.Request(run.url() + "/api/v1/files?path=/a.md", b"written", method="PUT"))
        assert (tmp_path / "a.md").read_bytes() == b"written"


def test_sigterm_stops_the_server(tmp_path):
    with Run("--address=127.0.0.1:0", tmp_path) as run:
        assert run.url(), "no URL was printed"
        run.process.terminate()
        assert (run.wait(), run.live_processes()) == (0, [])


def test_creates_sample_workspace(tmp_path):
    """Runs a copy of the scripts, to simulate the first run in a fresh clone."""
    shutil.copy(ROOT / "run", tmp_path)
    shutil.copytree(ROOT / "packages", tmp_path / "packages")
    shutil.copytree(ROOT / "scripts", tmp_path / "scripts")
    with Run("--address", "127.0.0.1:0", root=tmp_path) as run:
        url = run.url()
        assert (tmp_path / "workspace").is_dir(), f"workspace/ was not created: {run.output}"
        assert "serving" in run.output and "workspace" in run.output, "workspace/ is not served"
        hints = [line.strip() for line in run.output.splitlines() if line.startswith(f"  {PROGRAM} ")]
        assert len(hints) >= 7, f"too few suggested commands: {hints}"
        for hint in hints:
            command = re.split(r" {3,}", hint)[0]  # drop the explanation after the command
            result = subprocess.run(
                command,
                shell=True,
                cwd=tmp_path,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=TIMEOUT_S,
                check=False,
            )
            assert (result.returncode, result.stderr) == (0, ""), f"the suggested command {command!r} failed"
        found = json.loads(get(url + "/api/v1/glob?path=/&pattern=**/.abstract.md&show_hidden=true"))
        assert len(found["entries"]) > 10, f"the sample has only {len(found['entries'])} abstracts"
        assert run.interrupt() == 0


def test_uses_another_port_if_8080_is_taken(tmp_path):
    with socket.socket() as other:
        other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            other.bind(("127.0.0.1", 8080))
            other.listen()
        except OSError:
            pass  # another process already holds the port
        with Run(tmp_path) as run:
            url = run.url()
            assert url and not url.endswith(":8080"), f"expected another port: {run.output}"
            assert json.loads(get(url + "/health"))["status"] == "healthy"
            assert run.interrupt() == 0


def test_exit_stops_before_the_server(tmp_path):
    (tmp_path / "a.md").write_text("hello\n")
    with Run("--exit", tmp_path) as run:
        assert (run.url(), run.wait()) == ("", 0)
        assert "% hits" in run.output, "the tour did not run"
        assert re.findall(r'reads +"The deadline is (\w+)." from \w+ (\w+)', run.output) == [
            ("Monday", "storage"),
            ("Monday", "cache"),
            ("Friday", "storage"),
            ("Friday", "cache"),
        ]


@pytest.fixture
def new_prefix(minio, monkeypatch) -> str:
    """A tree of 20 files that has no epoch record, like one that RAGFS has never used."""
    for name, value in (("ENDPOINT_URL", minio), ("ACCESS_KEY_ID", KEY), ("SECRET_ACCESS_KEY", SECRET)):
        monkeypatch.setenv(f"AWS_{name}", value)
    subprocess.run(
        [PROGRAM, "--root", "s3://tree", "shell"],
        text=True,
        check=True,
        input="".join(f"write -p /run/{number}.md text\n" for number in range(20)),
    )
    return "s3://tree/run"


@pytest.mark.integration
def test_shows_the_requests_saved_on_s3(new_prefix):
    with Run("--address=127.0.0.1:0", new_prefix) as run:
        assert get(run.url() + "/api/v1/files?path=/7.md") == b"text"
        assert 15 <= int(re.search(r"the cache saved (\d+)", run.output)[1]) <= 20, run.output  # the epoch is read too


@pytest.mark.integration
def test_suggested_shell_has_hits_on_s3(new_prefix):
    command = [PROGRAM, "--root", new_prefix, *HITS_OPTION, "--json", "shell"]
    output = subprocess.check_output(command, text=True, input="cat /7.md\n" * 3 + "cache stats\n")
    assert json.loads(output.splitlines()[-1])["hits"] > 0


def test_passes_the_options_for_access_to_the_server(tmp_path):
    (tmp_path / "tree").mkdir()
    (tmp_path / "tree/a.md").write_text("text")
    (tmp_path / "tokens").write_text("a-token-of-enough-length\n")
    (tmp_path / "tokens").chmod(0o600)
    options = ["--insecure", "--tokens-file", str(tmp_path / "tokens"), "--address=127.0.0.1:0"]
    with Run(*options, str(tmp_path / "tree")) as run:
        with pytest.raises(urllib.error.HTTPError, match="401") as refused:
            get(run.url() + "/api/v1/files?path=/a.md")
        refused.value.close()
        assert b"\0--insecure\0" in Path(f"/proc/{run.process.pid}/cmdline").read_bytes()


def test_rejects_invalid_arguments():
    for arguments, message in (
        (["--serve"], "unknown option --serve"),
        (["--address"], "requires HOST:PORT"),
        (["--tokens-file"], "requires FILE"),
        (["a", "b"], "at most one directory"),
        (["/no/such/directory"], "not a directory"),
    ):
        with Run(*arguments) as run:
            assert run.wait() == 2, f"{arguments}"
            assert message in run.output, f"{arguments}: {run.output}"
    with Run("--address", "0.0.0.0:0", str(ROOT / "docs")) as run:
        assert run.url() == "", "a public address must require tokens and TLS"
        assert run.wait() != 0 and "--insecure" in run.output, run.output[-300:]
