"""The proxy that delays and records the S3 requests of benchmarks.

It is separate from S3Proxy, which would distort the times: that one buffers whole replies, and opens a connection to
the store for each request.
"""

import asyncio
import contextlib
import re
import time
import urllib.parse
from dataclasses import dataclass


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
    key = urllib.parse.unquote(url.path).removeprefix("/").partition("/")[2]  # without the bucket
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
    """Serves one client on `endpoint`. `requests` may be read from any thread."""

    def __init__(self, server_port: int, loop: asyncio.AbstractEventLoop, latency_ms: int):
        self.requests: list[Request] = []
        self.latency_ms = latency_ms
        self.is_delaying = lambda: True  # a benchmark may turn the latency off for its preparations
        self.hold_s = 0.0  # a further delay of all requests, except those for the epoch record
        self._server_port = server_port
        self._relays = set()  # the event loop keeps only weak references to tasks
        listening = asyncio.start_server(self._relay, "127.0.0.1", 0, backlog=1024)
        self._listener = asyncio.run_coroutine_threadsafe(listening, loop).result()
        self.endpoint = f"http://127.0.0.1:{self._listener.sockets[0].getsockname()[1]}"

    async def _relay(self, from_client, to_client) -> None:
        self._relays.add(asyncio.current_task())
        from_server, to_server = await asyncio.open_connection("127.0.0.1", self._server_port)
        unanswered = []
        await asyncio.gather(
            self._pass_requests(from_client, to_client, to_server, unanswered),
            self._pass_replies(from_server, to_client, unanswered),
        )
        self._relays.remove(asyncio.current_task())

    async def _pass_requests(self, reader, to_client, writer, unanswered: list[Request]) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.IncompleteReadError):
            while True:
                head = await reader.readuntil(b"\r\n\r\n")
                head, expects_reply = re.subn(rb"(?i)\r\nexpect: *100-continue", b"", head)
                if expects_reply:  # the request is passed on only with its body
                    to_client.write(b"HTTP/1.1 100 Continue\r\n\r\n")
                length = re.search(rb"(?i)\ncontent-length: *(\d+)", head)
                body = await reader.readexactly(int(length[1])) if length else b""
                self.requests.append(describe(head, body))
                unanswered.append(self.requests[-1])
                latency_s = self.latency_ms / 1000 if self.is_delaying() else 0
                await asyncio.sleep(latency_s + (self.hold_s if unanswered[-1].kind != "epoch" else 0))
                writer.write(head + body)

    async def _pass_replies(self, reader, writer, unanswered: list[Request]) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(1 << 18):
                if unanswered:
                    unanswered.pop().reply_s = time.monotonic()
                writer.write(data)
                await writer.drain()
