"""A MinIO bucket behind proxies that delay and record each request."""

import asyncio
import contextlib
import os
import re
import shutil
import threading
import time
import urllib.parse
from dataclasses import dataclass
from pathlib import Path

from harness.s3_servers import KEY, SECRET, minio_process
from harness.support import BUILD, reserved_port, run

LATENCY_MS = 15
BUCKET = "tree"
MARKER_SUFFIX = "__XLDIR__"  # MinIO stores the key "a/" in the directory "a__XLDIR__"
CREDENTIALS = {
    "AWS_ACCESS_KEY_ID": KEY,
    "AWS_SECRET_ACCESS_KEY": SECRET,
    "AWS_REGION": "us-east-1",
    "AWS_EC2_METADATA_DISABLED": "true",
}


@dataclass
class Request:
    time_s: float  # of time.monotonic()
    kind: str  # "epoch", "lock" or "data"
    text: str  # such as "LIST prefix/directory/"
    reply_s: float = float("inf")  # when its reply began


def describe(head: bytes, body: bytes) -> Request:
    method, target = head.decode().split()[:2]
    url = urllib.parse.urlsplit(target)
    query = dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True))
    key = urllib.parse.unquote(url.path).removeprefix(f"/{BUCKET}").removeprefix("/")
    if "list-type" in query:
        method, key = "LIST" if query.get("delimiter") else "LIST-RECURSIVE", query.get("prefix", "")
    elif "delete" in query:
        method, key = "DELETE", " ".join(re.findall("<Key>(.*?)</Key>", body.decode()))
    elif b"\nx-amz-copy-source:" in head.lower():
        method = "COPY"
    is_lock = key and all(".ovlock" in name for name in key.split())
    kind = "epoch" if key.endswith(".ragfs-s3-epoch") else "lock" if is_lock else "data"
    return Request(time.monotonic(), kind, f"{method} {key}")


class DelayingProxy:
    """Serves one client on `endpoint`. `requests` may be read from any thread.

    It keeps connections open and needs no thread for each, so it adds little time besides the delay.
    A listing takes `listing_page_ms` longer for each 1,000 keys.
    """

    def __init__(self, server_port: int, loop: asyncio.AbstractEventLoop, listing_page_ms: int):
        self.requests: list[Request] = []
        self.latency_ms = LATENCY_MS
        self.last_reply_s = 0.0  # of time.monotonic()
        self._server_port, self._key_delay_s = server_port, listing_page_ms / 1000 / 1000
        self._relays = set()  # the event loop keeps only weak references to tasks
        listening = asyncio.start_server(self._relay, "127.0.0.1", 0, backlog=1024)
        self._listener = asyncio.run_coroutine_threadsafe(listening, loop).result()
        self.endpoint = f"http://127.0.0.1:{self._listener.sockets[0].getsockname()[1]}"

    async def _relay(self, from_client, to_client) -> None:
        self._relays.add(asyncio.current_task())
        from_server, to_server = await asyncio.open_connection("127.0.0.1", self._server_port)
        unanswered = []
        await asyncio.gather(
            self._pass_requests(from_client, to_server, unanswered),
            self._pass_replies(from_server, to_client, unanswered),
        )
        self._relays.remove(asyncio.current_task())

    async def _pass_requests(self, reader, writer, unanswered: list[Request]) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.IncompleteReadError):
            while True:
                head = await reader.readuntil(b"\r\n\r\n")
                length = re.search(rb"(?i)\ncontent-length: *(\d+)", head)
                body = await reader.readexactly(int(length[1])) if length else b""
                self.requests.append(describe(head, body))
                unanswered.append(self.requests[-1])
                await asyncio.sleep(self.latency_ms / 1000)
                writer.write(head + body)

    async def _pass_replies(self, reader, writer, unanswered: list[Request]) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(1 << 18):
                if self._key_delay_s and (keys := data.count(b"</Key>") + data.count(b"</CommonPrefixes>")):
                    await asyncio.sleep(keys * self._key_delay_s)
                self.last_reply_s = time.monotonic()
                if unanswered:
                    unanswered.pop().reply_s = self.last_reply_s
                writer.write(data)
                await writer.drain()


def rclone_command(proxy: DelayingProxy, directory: str, address: str) -> list[str]:
    return [
        "rclone",
        "serve",
        "http",
        f":s3:{BUCKET}/{directory}",
        "--vfs-cache-mode",
        "full",
        "--quiet",
        "--addr",
        address,
        "--s3-provider",
        "Minio",
        "--s3-env-auth",
        "--s3-endpoint",
        proxy.endpoint,
        "--use-server-modtime",
    ]  # as in RAGFS; otherwise a listing makes a HEAD request for each file


class DelayedBucket:
    """Runs MinIO in the new directory `home` during a `with` block."""

    def __init__(self, home: Path):
        self._home = home
        self._objects = home / "data" / BUCKET

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            self._port = stack.enter_context(reserved_port())
            self.endpoint = f"http://127.0.0.1:{self._port}"  # without the delay
            minio = minio_process(self._home, self._port)
            minio.command.append("--quiet")
            stack.enter_context(minio)
            self._loop = asyncio.new_event_loop()
            threading.Thread(target=self._loop.run_forever, daemon=True).start()
            self._resources = stack.pop_all()
        return self

    def __exit__(self, *_error):
        self._resources.close()

    def proxy(self, listing_page_ms: int = 0) -> DelayingProxy:
        return DelayingProxy(self._port, self._loop, listing_page_ms)

    def set_object(self, key: str, data: bytes | None) -> None:
        """Stores or deletes an object without RAGFS and without the delay."""
        run(
            [
                "curl",
                "--silent",
                "--fail",
                "--aws-sigv4",
                "aws:amz:us-east-1:s3",
                "--user",
                f"{KEY}:{SECRET}",
                "--header",
                "x-amz-content-sha256: UNSIGNED-PAYLOAD",
                f"{self.endpoint}/{BUCKET}/{key}",
                *(["--request", "DELETE"] if data is None else ["--request", "PUT", "--data-binary", data.decode()]),
            ]
        )

    def upload(self, folder: Path, directory: str) -> None:
        """Stores a local folder as `directory`, without the delay. Each directory gets a marker, as in OpenViking."""
        markers = [f"/{directory}/{path.relative_to(folder)}" for path in sorted(folder.rglob("*")) if path.is_dir()]
        for command in (["mkdir", f"/{directory}", *markers], ["import", folder, f"/{directory}"]):
            run(
                [BUILD / "ragfs", "--root", f"s3://{BUCKET}", *command],
                env={**CREDENTIALS, "AWS_ENDPOINT_URL": self.endpoint},
            )
        self.set_object(".ragfs-s3-epoch", None)  # the servers would warn that their prefixes are inside another tree

    def copy(self, directory: str, target: str) -> None:
        """Copies the objects in a directory by linking MinIO's files. Uploading each copy would take minutes."""
        shutil.copytree(self._objects / directory, self._objects / target, copy_function=os.link)

    def clone(self, directory: str, target: str) -> None:
        """Like copy() for an uploaded directory, and gives the target and its ancestors markers."""
        self.copy(directory, target)
        for path in (Path(target), *Path(target).parents[:-1]):
            shutil.copytree(
                self._objects / f"{directory}{MARKER_SUFFIX}",
                self._objects / f"{path}{MARKER_SUFFIX}",
                dirs_exist_ok=True,
            )
