"""The processes and the files of `./run --demo`. The tests and benchmarks of the engines use them too.

Thread safety: a Node's requests may be made from any thread.
"""

import contextlib
import hashlib
import http.client
import itertools
import json
import os
import secrets
import shutil
import socket
import subprocess
import time
from pathlib import Path

from harness.config import HITS, agfs_config, write_config
from harness.support import reserved_port

Files = dict[str, bytes]  # the content of each path


class Failure(Exception):
    """A wrong result, or one that did not come in time."""


def wait_for(description: str, condition, seconds: float = 90) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"waited {seconds} s for {description}")
        time.sleep(0.2)


class Site(contextlib.ExitStack):
    """The directory `home` with a tree in SQLite. The `with` block owns all processes. `program` is ragfs."""

    def __init__(self, home: Path, program: Path):
        super().__init__()
        self.home, self.program = home, program
        self.mount = {"path": "/", "type": "sqlfs", "sql": {"db_path": str(home / "tree.db")}}
        self.token = secrets.token_hex()  # a server shows the causes of failures only to an operator
        self.variables = {
            "PATH": os.environ["PATH"],
            "HOME": str(home),
            "XDG_RUNTIME_DIR": str(home),
            "RAGFS_TOKEN": self.token,
            "TOKENS": f"{self.token} scopes=read,write,admin,metrics",
        }
        self._folders = itertools.count()

    def port(self) -> int:
        return self.enter_context(reserved_port())

    def config(self, name: str, mount: dict, cache: dict) -> Path:
        """The demos and their tests show hits, so a cached mount of S3 or a database gets the setting HITS."""
        if mount["type"] in ("s3fs", "sqlfs") and cache.get("enabled", True):
            mount = HITS | mount
        file = self.home / f"{name}.yaml"
        write_config(file, {"server": {"tokens_env": "TOKENS"}} | agfs_config(mounts=[mount], cache=cache))
        return file

    def ragfs(self, *arguments) -> str:
        done = subprocess.run(
            [self.program, *arguments], env=self.variables, capture_output=True, text=True, timeout=120, check=False
        )
        if done.returncode != 0:
            raise Failure(f"ragfs {' '.join(map(str, arguments))} failed: {done.stdout}{done.stderr}")
        return done.stdout

    def add_files(self, count: int, size_bytes: int = 4096) -> Files:
        """Stores new files in a new folder of the tree, without caching them."""
        folder = self.home / f"files{next(self._folders)}"
        folder.mkdir()
        paths = [f"/{folder.name}/{number}.md" for number in range(count)]
        files = {path: hashlib.shake_128(path.encode()).digest(size_bytes) for path in paths}
        for path, content in files.items():
            (self.home / path[1:]).write_bytes(content)
        self.ragfs("-c", self.config("import", self.mount, {"enabled": False}), "import", folder, f"/{folder.name}")
        shutil.rmtree(folder)
        return files


class Service:
    """A process that listens on `port`, with its own working directory. It can be started repeatedly."""

    def __init__(self, site: Site, name: str, port: int, command: list):
        self.site, self.name, self.port, self.command = site, name, port, command
        self.folder = site.home / name
        self.folder.mkdir()
        self.launch()
        site.callback(self.kill)

    def launch(self) -> None:
        with open(self.folder / "log", "ab") as log:
            # Like a daemon, it has its own session, which Ctrl-C does not reach. It ends if its parent is killed.
            self.process = subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", *self.command],
                cwd=self.folder,
                env=self.site.variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )

    def is_ready(self) -> bool:
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.port), 5):
            return True
        return False

    def ready(self):
        """Waits for the process to serve requests. Returns self."""
        wait_for(f"{self.name} to start", lambda: self.process.poll() is not None or self.is_ready())
        if self.process.poll() is not None:
            raise Failure(f"{self.name} has exited: {(self.folder / 'log').read_text(errors='replace')[-2000:]}")
        return self

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def restart(self) -> None:
        self.process.terminate()
        self.process.wait(60)
        self.launch()
        self.ready()


class Node(Service):
    """`ragfs serve` with the section `cache`, by default on the site's tree."""

    def __init__(self, site: Site, name: str, cache: dict, mount: dict | None = None):
        port = site.port()
        self.config = site.config(name, mount or site.mount, cache)
        super().__init__(site, name, port, [site.program, "-c", self.config, "serve", "--address", f"127.0.0.1:{port}"])

    def kill(self) -> None:
        """An orderly stop also waits for the engine host, which may be writing to the site's directory."""
        self.process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(10)
        super().kill()

    def request(self, method: str, route: str, body: bytes | None = None) -> bytes:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)) as connection:
            connection.request(method, f"/api/v1/{route}", body, {"Authorization": f"Bearer {self.site.token}"})
            response = connection.getresponse()
            reply = response.read()
        if response.status != 200:
            raise Failure(f"{self.name}: {method} {route}: status {response.status}: {reply[:500]!r}")
        return reply

    def get(self, route: str) -> dict:
        return json.loads(self.request("GET", route))

    def ragfs(self, *arguments) -> str:
        return self.site.ragfs("--server", f"http://127.0.0.1:{self.port}", *arguments)

    def write(self, path: str, content: bytes) -> None:
        self.request("PUT", f"files?path={path}", content)

    def check(self, path: str, content: bytes) -> None:
        if self.request("GET", f"files?path={path}") != content:
            raise Failure(f"{self.name} returned wrong content for {path}")

    def read(self, files: Files, pause_s: float = 0) -> float:
        """Reads and checks the files. Returns the share of their bytes that came from the backend."""
        before = self.get("cache/stats")["counters"]["bytes_from_backend"]
        for path, content in files.items():
            self.check(path, content)
            time.sleep(pause_s)
        return (self.get("cache/stats")["counters"]["bytes_from_backend"] - before) / sum(map(len, files.values()))

    def backend_requests(self) -> int:
        return self.get("status")["backend"]["requests"]

    def provider_problem(self) -> str:
        """What the health check says about the provider, or "" if it is healthy."""
        [health] = (part for part in self.get("health")["components"] if part["kind"] == "provider")
        return "" if health["state"] == "ok" else health["reason"]

    def healthy(self):
        """Waits until the node can use its provider. Returns self."""
        self.ready()
        try:
            wait_for(f"the provider of {self.name}", lambda: not self.provider_problem())
        except Failure as failure:
            raise Failure(f"{failure}: {self.provider_problem()}") from None
        return self
