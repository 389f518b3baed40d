"""A TCP proxy that can go silent. It holds data instead of dropping it, so an abandoned request still arrives later."""

import contextlib
import socket
import threading
import time


class StallingProxy:
    def __init__(self, server_port: int):
        self.server_port = server_port
        self.listener = socket.socket()
        self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)  # so that a large request blocks
        self.listener.bind(("127.0.0.1", 0))
        self.listener.listen(256)
        self.port = self.listener.getsockname()[1]
        self.flowing, self.stalled, self.released, self.answered = (threading.Event() for _ in range(4))
        self.flowing.set()
        self.triggers = []
        self.delay_s = 0.0  # per 16 KiB of a response
        self.cut_reply_to = None  # once, close the connection instead of answering the request that contains this
        self.before_cut = lambda: None  # runs when the server has answered that request
        self.cut_request = b""
        threading.Thread(target=self._accept, daemon=True).start()

    def stall(self) -> None:
        """Holds all data until resume(). `stalled` is set when data arrives."""
        self.stalled.clear()
        self.flowing.clear()

    def stall_at(self, *triggers: bytes) -> None:
        """Stalls once the requests have contained these texts in order. The last one is held until release()."""
        for event in (self.stalled, self.released, self.answered):
            event.clear()
        self.triggers = list(triggers)

    def resume(self) -> None:
        self.flowing.set()

    def release(self) -> None:
        """Sends the request that stall_at() held, and waits for the server's response."""
        self.released.set()
        assert self.answered.wait(30)

    def _accept(self) -> None:
        while True:
            client, _ = self.listener.accept()
            server = socket.create_connection(("127.0.0.1", self.server_port))
            state = set()
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for relay in (self._relay_requests, self._relay_responses):
                threading.Thread(target=relay, args=(client, server, state), daemon=True).start()

    def _is_triggered(self, data: bytes) -> bool:
        if not self.triggers or self.triggers[0] not in data:
            return False
        self.triggers.pop(0)
        return not self.triggers

    def _relay_requests(self, client, server, state) -> None:
        with contextlib.suppress(OSError):
            while data := client.recv(16384):
                is_held = self._is_triggered(data)
                if is_held:
                    self.flowing.clear()
                if not self.flowing.is_set():
                    self.stalled.set()
                (self.released if is_held else self.flowing).wait()
                if is_held:
                    state.add("held")
                if self.cut_reply_to and self.cut_reply_to in data:
                    self.cut_reply_to, self.cut_request = None, data
                    state.add("cut")
                server.sendall(data)
                if is_held:
                    self.answered.wait()  # a server may drop the request of a client that has disconnected
        with contextlib.suppress(OSError):
            server.shutdown(socket.SHUT_WR)

    def _relay_responses(self, client, server, state) -> None:
        with contextlib.suppress(OSError):
            while (data := server.recv(16384)) and "cut" not in state:
                if "held" in state:
                    state.remove("held")
                    self.answered.set()
                if not self.flowing.is_set():
                    self.stalled.set()
                self.flowing.wait()
                time.sleep(self.delay_s)
                with contextlib.suppress(OSError):
                    client.sendall(data)
        if "cut" in state:
            self.before_cut()
        with contextlib.suppress(OSError):
            client.shutdown(socket.SHUT_RDWR)
