"""The requests of `bench/run agents`."""

import itertools
import json
import random
import re
import statistics
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable

from agent_turn import Conversation
from harness.openviking_server import Api
from openviking_rows import DIRECTORIES, PAGES, RESOURCES, WARM_TREE, page
from paired import in_parallel, progress

REMOVED_FILES, REMOVING_CLIENTS = 30, 5
CONFLICT, LOCKED_PATH = 409, rb"(?i)path_busy|\block"


class Tally:
    """The outcomes of all requests to one server. Any thread may call request()."""

    def __init__(self, name: str, api: Api):
        self._name, self._api, self._lock = name, api, threading.Lock()
        self.outcomes = Counter()  # "ok", "conflicts" and "failed"
        self.times_ms: dict[str, list[float]] = defaultdict(list)  # by the last segment of the request's path

    def request(self, method: str, path: str, body: dict | None = None, /, is_right=lambda _: True, **query) -> int:
        """Returns the status. A result that is_right() rejects counts as a failure."""
        start_s = time.perf_counter()
        status, text = self._api.request(method, path, body, **query)
        took_ms = (time.perf_counter() - start_s) * 1000
        is_ok = status == 200 and json.loads(text)["status"] == "ok" and is_right(json.loads(text).get("result"))
        is_conflict = status == CONFLICT and re.search(LOCKED_PATH, text)
        outcome = "ok" if is_ok else "conflicts" if is_conflict else "failed"
        if outcome == "failed":
            progress(f"{self._name}: {method} {path}: {status} {text[-1200:]!r}")  # a recall ends with its statistics
        with self._lock:
            self.outcomes[outcome] += 1
            self.times_ms[path.rpartition("/")[2]].append(took_ms)
        return status

    def read(self, directory: int, number: int) -> None:
        uri = f"{RESOURCES}/{WARM_TREE}/d{directory:02}/p{number}.md"
        self.request("GET", "content/read", is_right=lambda text: text == page(directory, number), uri=uri)


class Agents:
    """Agents of one user, each with a session. An agent sends its next request when it has the reply to the last."""

    def __init__(self, name: str, api: Api, sessions: list[str]):
        self._api, self.tally = api, Tally(name, api)
        self._conversations = [Conversation(api, session, number) for number, session in enumerate(sessions)]
        self.run(len(sessions), lambda: True)  # one turn of each session
        self.read_all()

    def read_all(self) -> None:
        for directory, number in itertools.product(range(DIRECTORIES), range(PAGES)):
            self.tally.read(directory, number)

    def run(self, count: int, is_over: Callable[[], bool]) -> float:
        """`count` agents take whole turns until is_over(). Returns the sum of their turns per second."""

        def work(agent: int) -> float:
            for done in itertools.count(1):
                self._take_turn(agent)
                if is_over():
                    return done / (time.monotonic() - start_s)

        start_s = time.monotonic()
        return sum(in_parallel(work, range(count)))

    def time_ms(self, request: str) -> float:
        """Has the first agent send a "recall" or a "batch"."""
        start_s = time.perf_counter()
        self._send(0, request)
        return (time.perf_counter() - start_s) * 1000

    def write_files(self, directory: str) -> list[str]:
        """Writes a directory for remove_files(), and returns the URIs of its files."""
        uris = [f"{RESOURCES}/{directory}/p{file}.md" for file in range(REMOVED_FILES)]
        for uri in uris:  # OpenViking locks only summaries that it has generated
            self._api.call(
                "POST", "content/write", {"uri": uri, "content": "Text.", "mode": "create", "wait": uri == uris[0]}
            )
        self._api.call("POST", "system/wait", {})
        return uris

    def remove_files(self, uris: list[str]) -> int:
        """Has several clients remove the files. Returns the number of conflicts."""

        def work(client: int) -> list[int]:
            return [self.tally.request("DELETE", "fs", uri=uri) for uri in uris[client::REMOVING_CLIENTS]]

        return sum(statuses.count(CONFLICT) for statuses in in_parallel(work, range(REMOVING_CLIENTS)))

    def beside(self, count: int, work: Callable[[], object]) -> tuple[float, object]:
        """Calls work() while `count` agents take turns. Returns their turns per second, and its result."""
        has_ended = threading.Event()

        def bystander() -> object:
            try:
                return work()
            finally:
                has_ended.set()

        return tuple(in_parallel(lambda call: call(), [lambda: self.run(count, has_ended.is_set), bystander]))

    def median_read_ms(self, seconds: float) -> float:
        """Reads one cached file at random times, about ten times a second."""
        times_ms, end_s = [], time.monotonic() + seconds
        while time.monotonic() < end_s:
            time.sleep(random.uniform(0.05, 0.15))
            start_s = time.perf_counter()
            self.tally.read(0, 0)
            times_ms.append((time.perf_counter() - start_s) * 1000)
        return statistics.median(times_ms)

    def _take_turn(self, agent: int) -> None:
        for request in ("recall", "batch"):
            self._send(agent, request)

    def _send(self, agent: int, request: str) -> None:
        conversation = self._conversations[agent]
        if request == "recall":
            self.tally.request("POST", *conversation.next_recall(), is_right=conversation.is_complete_recall)
        else:
            self.tally.request("POST", *conversation.next_batch(), is_right=conversation.is_complete_batch)
