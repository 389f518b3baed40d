"""The tree and the servers of `bench/run pace`. Each RAGFS server runs on its own simulated host."""

import contextlib
import http.client
import signal
import time
from pathlib import Path

from delayed_s3 import BUCKET, LATENCY_MS, DelayedBucket, clean_environment, rclone_command
from harness.command import PROGRAM
from harness.config import agfs_config, write_config
from harness.hosts import Host
from harness.s3_servers import responds
from harness.support import ServerProcess, reserved_port
from paired import in_parallel

PREFIX = "served"
NAMES = [".abstract.md", ".overview.md", "p0.md", "p1.md", "p2.md"]
DIRECTORIES_PER_RESOURCE = 40
LISTING_PAGE_MS = 100
FILL_THREADS = 32


def content_of(path: str) -> bytes:
    """The resources are copies of each other, so the content depends on the directory and the name."""
    title = " ".join(path.split("/")[-2:])
    return f"# {title}\n".encode() + b"Some ordinary words about the topic of this page.\n" * 20


def create_tree(bucket: DelayedBucket, template: Path, resources: int) -> list[str]:
    """Returns the paths of the files."""
    pages = [f"d{number:02}/{name}" for number in range(DIRECTORIES_PER_RESOURCE) for name in NAMES]
    for page in pages:
        (template / page).parent.mkdir(parents=True, exist_ok=True)
        (template / page).write_bytes(content_of(page))
    bucket.upload(template, "template")
    roots = [f"/default/resources/r{number:03}" for number in range(resources)]
    for root in roots:
        bucket.clone("template", PREFIX + root)
    return [f"{root}/{page}" for root in roots for page in pages]


class FileServer:
    """`ragfs serve` with the settings `cache`, or rclone if there are none. `stack` stops it. Thread-safe."""

    def __init__(self, stack: contextlib.ExitStack, bucket: DelayedBucket, home: Path, cache: dict | None):
        self.proxy, self._port = bucket.proxy(LISTING_PAGE_MS), stack.enter_context(reserved_port())
        self._is_ragfs, self._host = cache is not None, stack.enter_context(Host())
        home.mkdir()
        address, variables = f"127.0.0.1:{self._port}", dict(self._host.variables)
        if self._is_ragfs:
            # All hosts must name the same endpoint, so each reaches it through its own forward proxy.
            variables["http_proxy"] = self.proxy.endpoint
            mount = {
                "path": "/",
                "type": "s3fs",
                "s3": {"bucket": BUCKET, "prefix": PREFIX, "endpoint": bucket.endpoint},
            }
            write_config(home / "ragfs.yaml", agfs_config(mounts=[mount], cache=cache))
            command = [PROGRAM, "-c", home / "ragfs.yaml", "serve", "--address", address]
        else:
            command = rclone_command(self.proxy, PREFIX, address)
        command = [*clean_environment(home, **variables), *command]
        url = f"http://{address}/{'ready' if self._is_ragfs else ''}"
        self._server = ServerProcess(command, lambda: responds(url), signal.SIGTERM)
        self.start()
        stack.callback(self.stop)

    def start(self) -> None:
        self._host.call(self._server.start)

    def stop(self) -> None:
        self._server.stop()

    def read(self, path: str) -> bytes | None:
        return self._request("GET", f"/api/v1/files?path={path}" if self._is_ragfs else path)

    def is_listed(self, path: str) -> bool:
        directory, name = path.rsplit("/", 1)
        return name.encode() in self._request(
            "GET", f"/api/v1/directories?path={directory}" if self._is_ragfs else f"{directory}/"
        )

    def write(self, path: str, data: bytes) -> None:
        assert self._request("PUT", f"/api/v1/files?path={path}", data) is not None, path

    def read_all(self, paths: list[str]) -> None:
        size = -(-len(paths) // FILL_THREADS)
        in_parallel(
            lambda first: [self.timed_read(path) for path in paths[first : first + size]], range(0, len(paths), size)
        )

    def timed_read(self, path: str) -> tuple[float, bool]:
        """Returns the milliseconds, and whether the read waited for S3.

        It has waited if it lasted as long as an S3 request, and the server got any reply from S3 in that time. This
        does not rely on the server's statistics. It also counts a read that was slow for another reason during a scan.
        """
        start_s = time.monotonic()
        assert self.read(path) == content_of(path), path
        elapsed_ms = (time.monotonic() - start_s) * 1000
        return elapsed_ms, elapsed_ms >= LATENCY_MS and self.proxy.last_reply_s > start_s

    def _request(self, method: str, target: str, body: bytes | None = None) -> bytes | None:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self._port, timeout=120)) as connection:
            connection.request(method, target, body)
            response = connection.getresponse()
            reply = response.read()
        assert response.status < 300 or response.status == 404, (method, target, response.status, reply[:500])
        return None if response.status == 404 else reply
