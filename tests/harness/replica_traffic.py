"""A client of several OpenViking replicas that remembers every acknowledged write, and checks that none is lost."""

import contextlib
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

from harness.openviking_server import Api

ROOT_KEY = "root-key-of-the-test"
FOLDER = "viking://resources/notes"
PAGE = f"{FOLDER}/page.md"
USERS = "admin/accounts/acme/users"
PAUSE_S = 4


def with_key(server: Api, key: str) -> Api:
    return Api(server.port, {"X-API-Key": key, "Accept": "application/json, text/event-stream"})


class Ledger:
    """Each method uses the given server, which needs ROOT_KEY. Every request must succeed. Not thread-safe."""

    def __init__(self, server: Api):
        account = {"account_id": "acme", "admin_user_id": "alice"}
        self._key = with_key(server, ROOT_KEY).call("POST", "admin/accounts", account)["user_key"]
        self.messages, self.edits, self.files, self.removed, self.keys = [], [], [], [], {}
        self._names = (f"n{number}" for number in itertools.count())
        self._write(server, PAGE, "END")
        self.add_message(server)

    def add_message(self, server: Api) -> None:
        text = next(self._names)
        self._api(server).call("POST", "sessions/chat/messages", {"role": "user", "content": text})
        self.messages.append(text)

    def edit(self, server: Api) -> None:
        text = next(self._names)
        tool = {
            "name": "edit",
            "arguments": {"uri": PAGE, "old_string": "END", "new_string": f"{text} END", "wait": True},
        }
        _, reply = self._api(server).request(
            "POST", "/mcp", {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": tool}
        )
        assert b'"Edited ' in reply, reply
        self.edits.append(text)

    def create_file(self, server: Api) -> None:
        uri = f"{FOLDER}/{next(self._names)}.md"
        self._write(server, uri, uri)
        self.files.append(uri)

    def remove_file(self, server: Api) -> None:
        self._api(server).call("DELETE", "fs", uri=self.files[-1], wait=True)
        self.removed.append(self.files.pop())

    def add_user(self, server: Api) -> str:
        user = next(self._names)
        self.keys[user] = [self._api(server).call("POST", USERS, {"user_id": user})["user_key"]]
        return user

    def revoke_key(self, server: Api, user: str | None = None) -> None:
        """By default, that of a new user, so that no later revocation hides the loss of this one."""
        user = user or self.add_user(server)
        self.keys[user].append(self._api(server).call("POST", f"{USERS}/{user}/key", {})["user_key"])

    def read(self, server: Api) -> set[str]:
        """Checks the messages and edits, which also fills the server's cache. Returns the listed files."""
        api = self._api(server)
        messages = api.call("GET", "sessions/chat/context")["messages"]
        assert [message["parts"][0]["text"] for message in messages] == self.messages, (messages, self.messages)
        page = api.call("GET", "content/read", uri=PAGE)
        assert page.split() == [*self.edits, "END"], (page, self.edits)
        return {entry["uri"] for entry in api.call("GET", "fs/ls", uri=FOLDER)}

    def check(self, server: Api) -> None:
        """Checks everything. Upstream remembers listings, so it must have made or started after the last change."""
        api, listed = self._api(server), self.read(server)
        assert listed == {PAGE, *self.files}, (listed, self.files)
        for uri in self.files:
            assert api.call("GET", "content/read", uri=uri) == uri
        for uri in self.removed:
            assert api.request("GET", "content/read", uri=uri)[0] == 404, uri
        api.call("GET", USERS)  # reloads the keys
        for user, keys in self.keys.items():
            statuses = [with_key(server, key).request("GET", "fs/stat", uri=PAGE)[0] for key in keys]
            assert statuses == [401] * (len(keys) - 1) + [200], (user, statuses)

    def _api(self, server: Api) -> Api:
        return with_key(server, self._key)

    def _write(self, server: Api, uri: str, text: str) -> None:
        self._api(server).call("POST", "content/write", {"uri": uri, "content": text, "mode": "create", "wait": True})


class Traffic(contextlib.AbstractContextManager):
    """A load balancer with one client that keeps writing. Simultaneous requests would race even without our module."""

    def __init__(self, *servers: Api):
        self.ledger, self._servers = Ledger(servers[0]), list(servers)
        self._lock, self._stop, self._pool = threading.Lock(), threading.Event(), ThreadPoolExecutor(1)
        self._writer = self._pool.submit(self._keep_writing)

    def __exit__(self, *_error):
        self._stop.set()
        self._pool.shutdown()
        self._writer.result()

    def remove(self, server: Api) -> None:
        with self._lock:
            self._servers.remove(server)

    def add(self, server: Api) -> None:
        """Checks all writes through a server that has just started, and then sends requests to it."""
        with self._lock:
            self.ledger.check(server)
            self._servers.append(server)

    @contextlib.contextmanager
    def paused(self):
        with self._lock:
            yield self.ledger

    def write_in_turn(self) -> None:
        """Each server makes every kind of write to files that the next one has cached, and then changes too."""
        with self.paused() as ledger:
            for server, following in zip(self._servers, self._servers[1:] + self._servers[:1]):
                ledger.read(following)
                for write in (ledger.add_message, ledger.edit, ledger.revoke_key, ledger.create_file):
                    write(server)
                ledger.remove_file(following)
            ledger.check(self._servers[0])

    def _keep_writing(self) -> None:
        ledger = self.ledger
        writes = itertools.cycle(
            [ledger.add_message, ledger.edit, ledger.add_message, ledger.revoke_key, ledger.add_message]
        )
        for turn in itertools.takewhile(lambda _: not self._stop.wait(PAUSE_S), itertools.count()):
            with self._lock:
                if self._servers:
                    next(writes)(self._servers[turn % len(self._servers)])
