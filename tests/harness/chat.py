"""A workload that checks several OpenViking servers for stale reads and lost writes."""

import collections
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

from harness.openviking_server import Api, poll

CLIENTS = 3


class Chat:
    """Clients that add messages to one session through a load balancer, which never repeats a request.

    After each message, a client reads the session from the next server. It must have all acknowledged messages.
    It then reads a second session, which does not change and should therefore be cached.
    """

    def __init__(self, servers: list[Api]):
        self.servers, self.acknowledged = list(servers), []
        self._lock, self._active, self._turns = threading.Lock(), collections.Counter(), itertools.count()
        self._is_running = True
        servers[0].call("POST", "sessions", {"session_id": "chat"})
        servers[0].call("POST", "sessions/quiet/messages", {"role": "user", "content": "unchanged"})
        self._pool = ThreadPoolExecutor(CLIENTS)
        self._clients = [self._pool.submit(self._talk, number) for number in range(CLIENTS)]

    def __enter__(self):
        return self

    def __exit__(self, error_type, *_error):
        self._is_running = False
        self._pool.shutdown()
        if not error_type:
            self._check_clients()
            for _ in self.servers:
                assert sorted(self._messages()) == sorted(self.acknowledged)

    def advance(self, messages: int, until=lambda: True) -> None:
        goal = len(self.acknowledged) + messages
        poll(lambda: self._check_clients() or (len(self.acknowledged) >= goal and until()), "messages and hits")

    def replace(self, old: Api, new: Api) -> None:
        """Sends further requests to `new`, and waits for those that `old` has received."""
        with self._lock:
            self.servers[self.servers.index(old)] = new
        poll(lambda: not self._active[old], "the requests of the old server")

    def _check_clients(self) -> None:
        for client in self._clients:
            if client.done():
                client.result()

    def _call(self, *request):
        with self._lock:
            server = self.servers[next(self._turns) % len(self.servers)]
            self._active[server] += 1
        try:
            return server.call(*request)
        finally:
            with self._lock:
                self._active[server] -= 1

    def _messages(self, session: str = "chat") -> list[str]:
        context = self._call("GET", f"sessions/{session}/context")
        return [message["parts"][0]["text"] for message in context["messages"]]

    def _talk(self, client: int) -> None:
        for number in itertools.takewhile(lambda _: self._is_running, itertools.count()):
            self._call("POST", "sessions/chat/messages", {"role": "user", "content": f"{client}.{number}"})
            self.acknowledged.append(f"{client}.{number}")
            expected = set(self.acknowledged)
            assert expected - set(self._messages()) == set()
            assert self._messages("quiet") == ["unchanged"]
