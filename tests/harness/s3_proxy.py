"""The proxy that records S3 requests and injects faults, and the HTTP server that it is built on.

A reply is a tuple of status, headers and body. None instead of a reply closes the connection.
Faults of the network, below HTTP, come from hosts.Link and from StallingProxy.
"""

import contextlib
import http.client
import select
import socket
import ssl
import sys
import threading
import urllib.parse
from collections.abc import Callable
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import NamedTuple

NOT_IMPLEMENTED = (501, {}, b"<Error><Code>NotImplemented</Code></Error>")
DENIED = (403, {}, b"<Error><Code>AccessDenied</Code></Error>")
NO_SUCH_KEY = (404, {"content-type": "application/xml"}, b"<Error><Code>NoSuchKey</Code></Error>")


@dataclass
class Request:
    method: str
    path: str  # percent-encoded
    query: dict
    headers: dict  # names in lower case
    body: bytes = b""
    # Tells whether the sender has closed its connection. Unlike the socket, a function lets tests copy the request.
    is_abandoned: Callable[[], bool] = field(default=lambda: False, compare=False, repr=False)

    @property
    def target(self) -> str:
        """The path and the query, percent-encoded."""
        query = urllib.parse.urlencode(self.query, quote_via=urllib.parse.quote)
        return f"{self.path}?{query}" if query else self.path


class Recorded(NamedTuple):
    method: str
    path: str  # decoded
    headers: dict  # names in lower case

    @classmethod
    def of(cls, request: Request) -> "Recorded":
        return cls(request.method, urllib.parse.unquote(request.path), request.headers)


def is_closed_by_peer(connection: socket.socket) -> bool:
    poller = select.poll()
    poller.register(connection, select.POLLRDHUP)
    return bool(poller.poll(0))


def empty_reply(status: int) -> tuple[int, dict, bytes]:
    return status, {}, b""


@contextlib.contextmanager
def endpoint(respond, pem: Path | None = None):
    """Yields the URL of a server that answers with `respond(request)`. With `pem`, it uses TLS."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def handle_request(self):
            path, _, query = self.path.partition("?")
            response = respond(
                Request(
                    self.command,
                    path,
                    dict(urllib.parse.parse_qsl(query, keep_blank_values=True)),
                    {name.lower(): value for name, value in self.headers.items()},
                    self.rfile.read(int(self.headers["Content-Length"] or 0)),
                    lambda: is_closed_by_peer(self.connection),
                )
            )
            if response is None:
                self.close_connection = True
                return
            status, headers, body = response
            self.send_response_only(status)
            for name, value in {**headers, **({} if self.command == "HEAD" else {"content-length": len(body)})}.items():
                self.send_header(name, value)
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(body)

        do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = handle_request

    class Listener(ThreadingHTTPServer):
        request_queue_size = 128

        def handle_error(self, *arguments):
            if not isinstance(sys.exc_info()[1], ConnectionError):  # clients abandon requests
                super().handle_error(*arguments)

    with Listener(("127.0.0.1", 0), Handler) as server:
        if pem:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(pem)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield f"{'https' if pem else 'http'}://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@dataclass
class _Fault:
    kind: str
    only_puts: bool
    spares_empty: bool
    after_lost_reply: bool
    remaining_requests: int
    ended: threading.Event = field(default_factory=threading.Event)


class S3Proxy(contextlib.AbstractContextManager):
    """Serves `url` during a `with` block, and forwards to the URL `store`.

    `handler(request, forward)` returns the reply, normally that of `forward(request)`. It runs in many threads.
    The client's signature is kept. To change what it covers, forward with s3_deployed.send(), which signs again.
    `requests` records all requests. `hits` counts those that failing() has affected.
    """

    def __init__(self, store: str, handler=lambda request, forward: forward(request)):
        self.requests: list[Recorded] = []
        self.hits = 0
        self._store, self._handler = urllib.parse.urlsplit(store).netloc, handler
        self._fault: _Fault | None = None
        self._lock = threading.Lock()

    def __enter__(self):
        self._server = contextlib.ExitStack()
        self.url = self._server.enter_context(endpoint(self._respond))
        self.port = urllib.parse.urlsplit(self.url).port
        self.env = {"AWS_ENDPOINT_URL": self.url}
        return self

    def __exit__(self, *_error):
        self._server.close()

    @contextlib.contextmanager
    def failing(self, kind: str, *, only_puts=False, spares_empty=False, after_lost_reply=False, requests=-1):
        """Fails the given number of requests, or all of them, except those for the epoch record. The kinds:

        deny: the status 403, which is not retried    busy: the status 503    away: the connection is closed
        hang: no reply until the block ends

        With `after_lost_reply`, the fault begins when the store has applied the next PUT.
        With `spares_empty`, requests without a body succeed.
        """
        self._fault = fault = _Fault(kind, only_puts, spares_empty, after_lost_reply, requests)
        try:
            yield
        finally:
            self._fault = None
            fault.ended.set()

    def _respond(self, request: Request):
        self.requests.append(Recorded.of(request))
        kind, ended = self._fault_for(request)
        if kind is None:
            return self._handler(request, self._forward)
        if kind == "lose":
            self._forward(request)
        elif kind == "hang":
            ended.wait()
        return {"deny": empty_reply(403), "busy": empty_reply(503), "away": None, "hang": None, "lose": None}[kind]

    def _fault_for(self, request: Request):
        with self._lock:
            fault = self._fault
            if not fault or fault.remaining_requests == 0 or ".ragfs" in request.target:
                return None, None
            if (fault.only_puts or fault.after_lost_reply) and request.method != "PUT":
                return None, None
            if fault.spares_empty and not request.body:
                return None, None
            kind = "lose" if fault.after_lost_reply else fault.kind
            fault.after_lost_reply = False
            fault.remaining_requests -= 1
            self.hits += 1
            return kind, fault.ended

    def _forward(self, request: Request) -> tuple[int, dict, bytes]:
        with contextlib.closing(http.client.HTTPConnection(self._store, timeout=60)) as connection:
            connection.request(request.method, request.target, request.body or None, request.headers)
            response = connection.getresponse()
            headers = {name.lower(): value for name, value in response.getheaders()}
            headers.pop("transfer-encoding", None)
            return response.status, headers, response.read()
