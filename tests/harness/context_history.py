"""A random history of concurrent clients of openviking-server, beside a program that writes the bucket unannounced.

The context of a session shows two files: the server reads the messages first, and the overview of the archive later.
The writer puts the next number into the overview, and then into the messages. Each reply must obey two rules:
  stale      Both numbers are at least the one whose writes had ended before the request began.
  reordered  The overview's number is at least that of the messages, because it was written earlier and read later.
"""

import json
import random
import re
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from harness.openviking_server import Api
from harness.s3_deployed import objects_below, put_objects

CLIENTS = 3


class ContextHistory:
    def __init__(self, api: Api, store: str, sessions_key: str, session: str):
        """Creates the session, whose directory will be below `sessions_key` in the bucket."""
        self._api = Api(api.port, api.headers | {"X-Request-ID": "1"})
        self._store, self._session, self._key = store, session, f"{sessions_key}/{session}"
        api.call("POST", "sessions", {"session_id": session})
        api.call("POST", f"sessions/{session}/messages", {"role": "user", "content": "Archived."})
        api.wait_for_task(api.call("POST", f"sessions/{session}/commit", {})["task_id"])
        api.wait_for_queues()
        api.call("POST", f"sessions/{session}/messages", {"role": "user", "content": "number 0"})
        self._messages = objects_below(store, f"{self._key}/messages.jsonl")[""]
        self._written, self._lock = 0, threading.Lock()
        self._write_next()

    def run(self, seed: int, is_over: Callable[[Counter], bool], seconds: float = 120) -> Counter:
        """Returns the numbers of "replies", of "writes", and of the replies that break each rule."""
        counts, has_ended, deadline = Counter(), threading.Event(), time.monotonic() + seconds

        def repeat(step: Callable[[], list[str]], pauses_s: list[float], choices: random.Random) -> None:
            try:
                while not has_ended.wait(choices.choice(pauses_s)):
                    events = step()
                    with self._lock:
                        counts.update(events)
                        if is_over(counts):
                            return
                    assert time.monotonic() < deadline, f"the history has not reached its goal: {counts}"
            finally:
                has_ended.set()

        actors = [(self._write_next, [0, 0.01, 0.05, 0.4]), *[(self._request, [0, 0.01, 0.1])] * CLIENTS]
        with ThreadPoolExecutor(len(actors)) as pool:
            running = [pool.submit(repeat, *actor, random.Random(f"{seed} {n}")) for n, actor in enumerate(actors)]
        for actor in running:
            actor.result()
        return counts

    def _write_next(self) -> list[str]:
        text = f"number {self._written + 1}"
        put_objects(self._store, {f"{self._key}/history/archive_001/.overview.md": text})
        put_objects(self._store, {f"{self._key}/messages.jsonl": self._messages.replace("number 0", text)})
        self._written += 1
        return ["writes"]

    def _request(self) -> list[str]:
        written = self._written
        context = self._api.call("GET", f"sessions/{self._session}/context")
        messages, overview = (
            int(re.findall(r"number (\d+)", json.dumps(context[part]))[0])
            for part in ("messages", "latest_archive_overview")
        )
        return ["replies", *["stale"] * (min(messages, overview) < written), *["reordered"] * (overview < messages)]
