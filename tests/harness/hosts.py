"""Simulated hosts, and network links that a test can partition. Hosts need root."""

import contextlib
import ctypes
import os
import random
import re
import socket
import tempfile
import threading
import time
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.support import run

CLONE_NEWNS, CLONE_NEWIPC, CLONE_NEWNET = 0x20000, 0x8000000, 0x40000000
MS_BIND, MS_REC, MS_PRIVATE = 0x1000, 0x4000, 0x40000
HTTP_METHODS = (b"GET /", b"HEAD /", b"PUT /", b"POST /", b"DELETE /")
HTTP_ERROR = b"HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
_libc = ctypes.CDLL(None, use_errno=True)


def _check(result: int, action: str) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), f"{action}: {os.strerror(ctypes.get_errno())}; this test needs root")


def _mount(source, target, flags: int = 0, kind: bytes | None = None) -> None:
    _check(_libc.mount(os.fsencode(source), os.fsencode(target), kind, ctypes.c_ulong(flags), None), f"mount {target}")


class Host:
    """A thread with its own root directory, /dev/shm, System V memory and boot ID. Its child processes inherit them.

    RAGFS processes on different hosts therefore share no ring and see none of each other's presence locks.
    With `ports`, the host also has its own network. It then reaches only these loopback ports, through `links`.
    `variables` are the environment variables of the host's private directories.
    """

    def __init__(self, ports=()):
        self._folder = tempfile.TemporaryDirectory()
        self.variables = {"XDG_STATE_HOME": f"{self._folder.name}/state", "XDG_RUNTIME_DIR": self._folder.name}
        self._thread = ThreadPoolExecutor(1)
        self.call(self._isolate, bool(ports))
        self.set_kernel_file("/proc/sys/kernel/random/boot_id", str(uuid.uuid4()))
        self.links = {port: Link(port, self.call(socket.create_server, ("127.0.0.1", port))) for port in ports}

    def __enter__(self):
        return self

    def __exit__(self, *_error):
        for link in self.links.values():
            link.close()
        self._thread.shutdown()
        self._folder.cleanup()

    def call(self, function, /, *arguments, **options):
        """Runs `function` on this host and returns its result."""
        return self._thread.submit(function, *arguments, **options).result()

    def set_kernel_file(self, path: str, text: str) -> None:
        """Changes the content that this host reads from a file in /proc."""
        file = Path(self._folder.name, Path(path).name)
        file.write_text(text + "\n")
        self.call(_mount, file, path, MS_BIND)

    @staticmethod
    def _isolate(has_own_network: bool) -> None:
        directory, root = os.getcwd(), Path("/dev/shm")  # any directory can be the mount point of the new root
        _check(_libc.unshare(CLONE_NEWNS | CLONE_NEWIPC | (CLONE_NEWNET if has_own_network else 0)), "unshare")
        _mount("none", "/", MS_REC | MS_PRIVATE)
        _mount("tmpfs", root, kind=b"tmpfs")
        for entry in Path("/").iterdir():
            if entry.is_symlink():
                (root / entry.name).symlink_to(entry.readlink())
            elif entry.is_dir():
                (root / entry.name).mkdir()
                _mount(entry, root / entry.name, MS_BIND | MS_REC)
        os.chroot(root)
        os.chdir(directory)
        _mount("tmpfs", "/dev/shm", kind=b"tmpfs")
        if has_own_network:
            run(["ip", "link", "set", "lo", "up"])


class Link:
    """Relays the connections of `listener`, by default on a free port, to a loopback port.

    `requests` counts HTTP requests by method, except that those for the epoch record count as "epoch".
    Each HTTP request is delayed by `delay_s`. The share `error_ratio` of them gets status 503 instead.
    A request whose first line matches the pattern `no_space_for` gets status 507.
    The replies of any protocol are delayed by `reply_delay_s`.
    `replacement` is a pair of byte strings. In the requests of any protocol, the second one replaces the first.
    """

    def __init__(self, server_port: int, listener: socket.socket | None = None, delay_s: float = 0):
        self._listener = listener or socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        self.requests = Counter()
        self.random = random.Random(1)  # selects the requests that fail
        self._server_port, self.delay_s, self.error_ratio = server_port, delay_s, 0
        self.no_space_for, self.reply_delay_s, self.replacement = None, 0, None
        self._changed = threading.Condition()
        self._held = {}  # direction -> the first bytes of the data to hold
        self._is_cut = False
        self._sockets = set()
        self._is_holding = threading.Event()
        threading.Thread(target=self._accept, daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_error):
        self.close()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self.cut()

    def hold(self, direction: str, prefix: bytes = b"") -> None:
        """Holds the "requests" or "replies" that start with `prefix` until heal(). Returns when one has arrived."""
        self._is_holding.clear()
        self._held = {direction: prefix}
        assert self._is_holding.wait(120), f"no {direction} for port {self._server_port}"

    def cut(self) -> None:
        """Closes all connections, and each new one until heal()."""
        with self._changed:
            self._is_cut, self._held = True, {}
            for end in self._sockets:
                with contextlib.suppress(OSError):
                    end.shutdown(socket.SHUT_RDWR)
            self._changed.notify_all()

    def heal(self) -> None:
        """Delivers the held data, even if its sender has given up or died."""
        with self._changed:
            self._is_cut, self._held = False, {}
            self._changed.notify_all()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self._listener.accept()[0],), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", self._server_port)) as server:
            with self._changed:
                if self._is_cut:
                    return
                self._sockets |= {client, server}
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            replies = threading.Thread(target=self._relay, args=("replies", server, client), daemon=True)
            replies.start()
            self._relay("requests", client, server)
            replies.join()
            with self._changed:
                self._sockets -= {client, server}

    def _relay(self, direction: str, source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                with self._changed:
                    while direction in self._held and data.startswith(self._held[direction]):
                        self._is_holding.set()
                        self._changed.wait()
                    if is_http_request := data.startswith(HTTP_METHODS):
                        method, path, _ = data.split(b" ", 2)
                        self.requests["epoch" if path.endswith(b"/.ragfs-s3-epoch") else method.decode()] += 1
                if direction == "replies" and self.reply_delay_s:
                    time.sleep(self.reply_delay_s)
                if is_http_request and self.delay_s:
                    time.sleep(self.delay_s)
                if is_http_request and self.random.random() < self.error_ratio:
                    source.sendall(HTTP_ERROR)
                    break
                if is_http_request and (pattern := self.no_space_for) and re.match(pattern, data):
                    source.sendall(HTTP_ERROR.replace(b"503", b"507"))
                    break
                if direction == "requests" and self.replacement:
                    data = data.replace(*self.replacement)
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)
