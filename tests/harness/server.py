"""A private `ragfs serve` process, with helpers for HTTP requests and raw sockets."""

import contextlib
import http.client
import json
import os
import re
import signal
import socket
import ssl
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from harness.command import PROGRAM, changed_environment
from harness.config import agfs_config, local_mount, write_config
from harness.support import assert_no_sanitizer_report

TIMEOUT_S = 20
ADDRESS = "127.0.0.1:0"
JSON_CONTENT = {"Content-Type": "application/json"}
HOST = b"Host: localhost\r\n"


class Server:
    """`ragfs serve` with a temporary directory at /local and a memfs at /memfs. Use it as a context manager.

    `server` is that section of the configuration. `cache`, `mounts` and the keys in `agfs` belong to storage.agfs.
    Without `default_mounts`, the server has only `mounts`. `tree` replaces the whole configuration with options, such
    as ["--root", directory].

    `before(home)` runs before the start. `home_arguments` are arguments of `serve` in which HOME stands for the
    temporary directory. `prefix` is a command that runs the program. `options` are those of subprocess.Popen.
    If the server fails to start, `url` is empty and `start_error` holds its standard error.
    """

    def __init__(
        self,
        server: dict | None = None,
        arguments=(),
        environment: dict | None = None,
        *,
        cache: dict | None = None,
        mounts: Sequence[dict] = (),
        agfs: dict | None = None,
        default_mounts: bool = True,
        tree: Sequence | None = None,
        before=None,
        home_arguments=(),
        prefix=(),
        program: Path = PROGRAM,
        timeout_s: float = TIMEOUT_S,
        **options,
    ):
        assert not any(isinstance(part, str) for part in (server, cache, mounts)), "pass data instead of YAML"
        self.timeout_s = timeout_s
        self.folder = tempfile.TemporaryDirectory(prefix="ragfs-http-")
        self.home = Path(self.folder.name)
        self.data = self.home / "data"
        self.data.mkdir()
        if before is not None:
            before(self.home)
        if tree is None:
            if default_mounts:
                mounts = [local_mount(self.data, "/local"), {"path": "/memfs", "type": "memfs"}, *mounts]
            self.settings = agfs_config(mounts=mounts, cache=cache or {}, **(agfs or {}))
            self.settings["server"] = {"address": ADDRESS, **(server or {})}
            self.config = write_config(self.home / "ragfs.yaml", self.settings)
            tree = ["-c", self.config]
        else:
            assert not (server or cache or mounts or agfs), "`tree` replaces the configuration"
            arguments = ["--address", ADDRESS, *arguments]
        arguments = [*arguments, *(argument.replace("HOME", str(self.home)) for argument in home_arguments)]
        self.errors = open(self.home / "stderr", "w+b")
        self.process = subprocess.Popen(
            [*prefix, program, *tree, "--json", "serve", *arguments],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=self.errors,
            env=changed_environment(environment),
            **options,
        )
        first_line = self.process.stdout.readline()
        if not first_line:
            self.process.wait()
            self.start_error = self.stderr()
            self.url = ""
            return
        self.start_error = ""
        self.url = json.loads(first_line)["url"]
        self.host, port = re.fullmatch(r"https?://(.*):(\d+)", self.url).groups()
        self.port = int(port)

    @classmethod
    def of(cls, *tree, **options):
        """Starts a server on the tree that these options select. It must start, and its requests may be slow."""
        server = cls(tree=tree, timeout_s=120, **options)
        assert server.url, server.start_error
        return server

    def __enter__(self):
        return self

    def __exit__(self, *_):
        was_running = self.alive()
        code = self.stop()
        self.errors.close()
        with self.folder:
            assert_no_sanitizer_report(self.stderr())
        assert code >= 0 or not was_running, f"signal {-code} ended the server during its shutdown"

    def stderr(self):
        return (self.home / "stderr").read_text(errors="replace")

    def stop(self, signal_number=signal.SIGTERM):
        """Returns the exit code. A server that does not exit in time is killed, which gives -9."""
        if self.process.poll() is None:
            self.process.send_signal(signal_number)
        try:
            return self.process.wait(self.timeout_s)
        except subprocess.TimeoutExpired:
            self.process.kill()
            return self.process.wait()
        finally:
            self.process.stdout.close()

    def alive(self):
        return self.process.poll() is None

    def connection(self, context=None):
        if self.url.startswith("https"):
            return http.client.HTTPSConnection(
                self.host, self.port, timeout=self.timeout_s, context=context or ssl._create_unverified_context()
            )
        return http.client.HTTPConnection(self.host, self.port, timeout=self.timeout_s)

    def request(self, method, target, body=None, headers=None):
        """Sends a request on a new connection and returns (status, headers, body)."""
        connection = self.connection()
        try:
            connection.request(method, target, body=body, headers=headers or {})
            response = connection.getresponse()
            return response.status, response.headers, response.read()
        finally:
            connection.close()

    def json(self, method, target, body=None, headers=None):
        """Returns (status, parsed body). A dict `body` is sent as JSON."""
        status, _, text = self.request(method, target, json.dumps(body) if isinstance(body, dict) else body, headers)
        return status, json.loads(text)

    def succeed(self, method, target, body=None, headers=None) -> bytes:
        """Sends a request that must get a 2xx status, and returns the reply's body. A dict `body` is sent as JSON."""
        status, _, text = self.request(method, target, json.dumps(body) if isinstance(body, dict) else body, headers)
        assert 200 <= status < 300, f"{method} {target}: {status} {text[:500]!r}"
        return text

    def fetch(self, target, body: dict | None = None) -> str:
        """Like succeed(), with GET, or with POST if there is a body."""
        return self.succeed("GET" if body is None else "POST", target, body, JSON_CONTENT).decode()

    def cache_stats(self) -> dict:
        return json.loads(self.fetch("/api/v1/cache/stats"))

    def socket(self):
        sock = socket.create_connection((self.host, self.port), timeout=self.timeout_s)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return sock

    def raw(self, data):
        """Sends `data` and returns all bytes received until the server closes the connection."""
        with self.socket() as sock:
            try:
                sock.sendall(data)
                sock.shutdown(socket.SHUT_WR)
            except OSError:
                pass
            return read_all(sock)

    def metric(self, name):
        _, _, text = self.request("GET", "/metrics")
        found = re.search(rf"^{re.escape(name)} (\S+)$", text.decode(), re.MULTILINE)
        return float(found.group(1)) if found else None

    def open_files(self):
        return len(list(Path(f"/proc/{self.process.pid}/fd").iterdir()))

    def memory_bytes(self):
        return int(Path(f"/proc/{self.process.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")

    def peak_memory_bytes(self):
        return int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text()).group(1)) << 10


def read_all(sock):
    """Reads until the server closes the connection. Raises TimeoutError if it stays open."""
    out = b""
    while True:
        try:
            part = sock.recv(65536)
        except ConnectionResetError:
            return out
        if not part:
            return out
        out += part


@contextlib.contextmanager
def slow_search(server):
    """Yields a grep request that scans 200 GB of hard links. Leaving the block empties them, which ends the search."""
    first = server.data / "0"
    first.write_bytes(b"nothing but hay in here\n" * (2 << 20))
    for number in range(1, 4000):
        os.link(first, server.data / str(number))
    try:
        yield {"path": "/local", "pattern": "needle", "recursive": True}
    finally:
        os.truncate(first, 0)
