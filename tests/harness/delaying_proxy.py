"""The proxy that delays and records the S3 requests of benchmarks.

It is separate from S3Proxy, which would distort the times: that one buffers whole replies, and opens a connection to
the store for each request.
"""

import asyncio
import contextlib
import re
import socket
import ssl
import time
import urllib.parse
from dataclasses import dataclass

IDLE_S = 5  # Amazon S3 is reported to close idle connections after 5 to 20 s
HANDSHAKE_ROUND_TRIPS = 2  # one for TCP, and one for TLS 1.3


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


async def read_body(reader: asyncio.StreamReader, head: bytes) -> bytes:
    """Returns the body as it was sent. Over TLS, botocore sends chunks with a checksum after them."""
    if length := re.search(rb"(?i)\ncontent-length: *(\d+)", head):
        return await reader.readexactly(int(length[1]))
    if not re.search(rb"(?i)\ntransfer-encoding: *chunked", head):
        return b""
    pieces = [await reader.readuntil(b"\r\n")]
    while size := int(pieces[-1].partition(b";")[0], 16):
        pieces += [await reader.readexactly(size + 2), await reader.readuntil(b"\r\n")]
    while pieces[-1] != b"\r\n":
        pieces.append(await reader.readuntil(b"\r\n"))
    return b"".join(pieces)


class Connection:
    """A client's connection. With `closes_idle`, it ends after IDLE_S without a request or a reply in progress."""

    def __init__(self, client: socket.socket, writer: asyncio.StreamWriter, closes_idle: bool):
        self.writer, self._socket, self._closes_idle = writer, client, closes_idle
        self.unanswered: list[Request] = []
        self._timer = None

    def start_idle_timer(self) -> None:
        if self._closes_idle and not self.unanswered:
            self._timer = asyncio.get_running_loop().call_later(IDLE_S, self._close)

    def stop_idle_timer(self) -> None:
        if self._timer:
            self._timer.cancel()

    def _close(self) -> None:
        self.writer.close()
        # Real servers close the socket at once, whereas asyncio would first wait for the client's end of TLS.
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)


class DelayingProxy:
    """Serves one client on `endpoint`. `requests` and `connections` may be read from any thread.

    With `tls`, it behaves like a cloud store: a new connection costs its round trips, and an idle one is closed.
    """

    def __init__(
        self, server_port: int, loop: asyncio.AbstractEventLoop, latency_ms: int, tls: ssl.SSLContext | None = None
    ):
        self.requests: list[Request] = []
        self.connections = 0  # all that it has accepted
        self.latency_ms = latency_ms
        self.round_trip_ms: int | None = None  # of a handshake, if that differs from `latency_ms`
        self.is_delaying = lambda: True  # a benchmark may turn the latency off for its preparations
        self.hold_s = 0.0  # a further delay of all requests, except those for the epoch record
        self._server_port, self._loop, self._tls = server_port, loop, tls
        self._tasks = set()  # the event loop keeps only weak references to tasks
        self.endpoint = f"{'https' if tls else 'http'}://127.0.0.1:{self._listen(is_tunnel=False)}"

    def tunnel(self) -> str:
        """A value for https_proxy. The requests then pass through this proxy, whichever endpoint they name."""
        return f"http://127.0.0.1:{self._listen(is_tunnel=True)}"

    def _listen(self, is_tunnel: bool) -> int:
        listener = socket.create_server(("127.0.0.1", 0), backlog=1024)
        listener.setblocking(False)
        self._loop.call_soon_threadsafe(self._start, self._accept(listener, is_tunnel))
        return listener.getsockname()[1]

    def _start(self, coroutine) -> None:
        self._tasks.add(task := self._loop.create_task(coroutine))
        task.add_done_callback(self._tasks.remove)

    async def _accept(self, listener: socket.socket, is_tunnel: bool) -> None:
        while True:
            client, _ = await self._loop.sock_accept(listener)
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.connections += 1
            self._start(self._relay(client, is_tunnel))

    async def _shake_hands(self, client: socket.socket, is_tunnel: bool):
        """Returns the client's streams."""
        if is_tunnel:
            head = b""
            while not head.endswith(b"\r\n\r\n") and (data := await self._loop.sock_recv(client, 4096)):
                head += data
            await self._loop.sock_sendall(client, b"HTTP/1.1 200 OK\r\n\r\n")
        if self._tls and self.is_delaying():
            round_trip_ms = self.latency_ms if self.round_trip_ms is None else self.round_trip_ms
            await asyncio.sleep(HANDSHAKE_ROUND_TRIPS * round_trip_ms / 1000)
        reader = asyncio.StreamReader()
        transport, protocol = await self._loop.connect_accepted_socket(
            lambda: asyncio.StreamReaderProtocol(reader), client, ssl=self._tls
        )
        return reader, asyncio.StreamWriter(transport, protocol, reader, self._loop)

    async def _relay(self, client: socket.socket, is_tunnel: bool) -> None:
        try:
            from_client, to_client = await self._shake_hands(client, is_tunnel)
        except OSError:  # the client has given up, or does not trust the certificate
            return client.close()
        with contextlib.closing(to_client), contextlib.suppress(ConnectionError):
            from_server, to_server = await asyncio.open_connection("127.0.0.1", self._server_port)
            connection = Connection(client, to_client, closes_idle=bool(self._tls))
            connection.start_idle_timer()
            await asyncio.gather(
                self._pass_requests(from_client, to_server, connection), self._pass_replies(from_server, connection)
            )
            connection.stop_idle_timer()

    async def _pass_requests(self, reader, writer, connection: Connection) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.IncompleteReadError):
            while True:
                head = await reader.readuntil(b"\r\n\r\n")
                connection.stop_idle_timer()
                head, expects_reply = re.subn(rb"(?i)\r\nexpect: *100-continue", b"", head)
                if expects_reply:  # the request is passed on only with its body
                    connection.writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
                body = await read_body(reader, head)
                self.requests.append(request := describe(head, body))
                connection.unanswered.append(request)
                latency_s = self.latency_ms / 1000 if self.is_delaying() else 0
                await asyncio.sleep(latency_s + (self.hold_s if request.kind != "epoch" else 0))
                writer.write(head + body)

    async def _pass_replies(self, reader, connection: Connection) -> None:
        with contextlib.closing(connection.writer) as writer, contextlib.suppress(OSError):
            while data := await reader.read(1 << 18):
                connection.stop_idle_timer()
                if connection.unanswered:
                    connection.unanswered.pop().reply_s = time.monotonic()
                writer.write(data)
                await writer.drain()
                connection.start_idle_timer()
