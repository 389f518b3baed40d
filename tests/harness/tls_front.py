"""A TLS server in front of a plain HTTP server. It counts connections, and closes them at chosen moments."""

import contextlib
import random
import re
import select
import socket
import socketserver
import ssl
import threading
import time
import urllib.parse
from pathlib import Path
from typing import NamedTuple

from harness.support import run

NEW_KEY = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
EMPTY_REPLY = re.compile(rb"HTTP/1\.1 200 .*\r\ncontent-length: 0\r\n.*\r\n\r\n", re.DOTALL | re.IGNORECASE)


class Certificates(NamedTuple):
    ca: Path
    server: Path  # with its key


def make_certificates(folder: Path, name: str, address: str = "127.0.0.1") -> Certificates:
    """Returns a new CA, and a certificate that it has issued for `address`."""
    ca, key, server = (folder / f"{name}.{suffix}" for suffix in ("crt", "key", "pem"))
    run([*NEW_KEY, "-subj", f"/CN={name}", "-keyout", key, "-out", ca])
    extensions = ["-addext", f"subjectAltName=IP:{address}", "-addext", "basicConstraints=CA:FALSE"]
    run([*NEW_KEY, "-subj", "/CN=store", *extensions, "-CA", ca, "-CAkey", key, "-keyout", server, "-out", server])
    return Certificates(ca, server)


class TlsFront(contextlib.AbstractContextManager):
    """Serves `url` during a `with` block, and passes the bytes on to the URL `store`.

    `resumed` has one element for each connection: whether it has resumed a session.
    `dropped` has the first line of each request that met a closing connection, and never reached the store.
    With `idle_timeout_s`, a request that follows so long a pause is dropped, as if it had raced with that timeout.
    With `seed`, some reads on a used connection are dropped, and some replies are followed by an unannounced close.
    If `refuses_next` is set, the next connection is closed before its handshake, and counted in `refused`.
    """

    def __init__(self, store: str, pem: Path, *, idle_timeout_s=float("inf"), seed=None, max_version=None):
        self.resumed: list[bool] = []
        self.dropped: list[bytes] = []
        self.unannounced_closes = self.refused = 0
        self.refuses_next = False
        self._store, self._idle_timeout_s = urllib.parse.urlsplit(store), idle_timeout_s
        self._random = None if seed is None else random.Random(seed)
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._context.maximum_version = max_version or ssl.TLSVersion.MAXIMUM_SUPPORTED
        self._context.load_cert_chain(pem)
        self._upstreams: dict[socket.socket, threading.Event] = {}

    def __enter__(self):
        class Listener(socketserver.ThreadingTCPServer):
            daemon_threads, request_queue_size = True, 128

        self._server = Listener(("127.0.0.1", 0), lambda client, *_: self._serve(client))
        self.url = f"https://127.0.0.1:{self._server.server_address[1]}"
        threading.Thread(target=self._server.serve_forever, args=(0.02,), daemon=True).start()
        return self

    def __exit__(self, *_error):
        self._server.shutdown()
        self._server.server_close()
        self.close_connections()

    def close_connections(self) -> None:
        """Closes all connections with an alert, as a store does with idle ones."""
        for upstream, ended in list(self._upstreams.items()):
            with contextlib.suppress(OSError):
                upstream.shutdown(socket.SHUT_RDWR)
            assert ended.wait(60)

    def _serve(self, plain: socket.socket) -> None:
        if self.refuses_next:
            self.refuses_next = False
            self.refused += 1
            return
        with socket.create_connection((self._store.hostname, self._store.port)) as upstream:
            self._upstreams[upstream] = threading.Event()
            for side in (plain, upstream):
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with contextlib.suppress(OSError), self._context.wrap_socket(plain, server_side=True) as client:
                self.resumed.append(client.session_reused)
                self._relay(client, upstream)
                client.setblocking(False)  # so that the alert is sent without waiting for the client's
                with contextlib.suppress(OSError):
                    client.unwrap()
                client.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 0)
            self._upstreams.pop(upstream).set()

    def _happens(self) -> bool:
        return self._random is not None and self._random.random() < 0.05

    def _relay(self, client: ssl.SSLSocket, upstream: socket.socket) -> None:
        idle_since_s, poller = None, select.poll()
        poller.register(client, select.POLLIN)
        poller.register(upstream, select.POLLIN)
        while True:
            source, target = (client, upstream) if poller.poll()[0][0] == client.fileno() else (upstream, client)
            if not (data := source.recv(1 << 20)):
                return
            if source is client and idle_since_s is not None:
                is_read = data.startswith((b"GET ", b"HEAD "))
                if time.monotonic() - idle_since_s > self._idle_timeout_s or (is_read and self._happens()):
                    self.dropped.append(data.partition(b"\r\n")[0])
                    return
            is_last = source is upstream and EMPTY_REPLY.fullmatch(data) and self._happens()
            if is_last:  # the reply and the alert leave in one segment, so that the client can always see the alert
                client.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
                self.unannounced_closes += 1
            idle_since_s = time.monotonic() if source is upstream else None
            target.sendall(data)
            if is_last:
                return
