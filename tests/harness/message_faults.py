"""Adds messages to the sessions of openviking-server while single S3 requests fail."""

import itertools
import json
import re
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, wait
from typing import NamedTuple

from harness.openviking_server import TIMEOUT_S, Api
from harness.s3_deployed import objects_below
from harness.s3_faults import FAULTS, Fault, RandomFaults
from harness.support import wait_until

SESSIONS = 16
READS = ("GET", "HEAD")
OVERLAP_AFTER_S = 5  # the next case then starts beside a stalled one


def is_accepted(api: Api, session: str, text: str) -> bool:
    return api.request("POST", f"sessions/{session}/messages", {"role": "user", "content": text})[0] == 200


def start_session(api: Api, session: str) -> None:
    api.call("POST", "sessions", {"session_id": session})
    assert is_accepted(api, session, "first")


def chat_under_faults(api: Api, store: str, prefix: str, faults: RandomFaults, ratio: float, messages: int) -> dict:
    """Sends `messages` to each of several sessions at once. Like most clients, these never repeat a request.

    A message is lost if it was accepted, but is missing in the server's reply, or below `prefix` at the URL `store`.
    """

    def talk(session: str) -> list[str]:
        texts = [f"{session} {number}" for number in range(messages)]
        return [text for text in texts if is_accepted(api, session, text)]

    names = [f"talk{number}" for number in range(SESSIONS)]
    start_session(api, names[0])  # also creates the user's directories
    with ThreadPoolExecutor(SESSIONS) as pool:
        list(pool.map(lambda name: start_session(api, name), names[1:]))
        faults.ratio = ratio
        accepted = list(pool.map(talk, names))
    faults.ratio, lost, doubled = 0.0, set(), set()
    objects = objects_below(store, f"{prefix}/default/user/default/sessions/")
    for name, texts in zip(names, accepted):
        served = api.call("GET", f"sessions/{name}/context")["messages"]
        stored = objects[f"{name}/messages.jsonl"]
        for found in (served, map(json.loads, stored.splitlines())):
            counts = Counter(message["parts"][0]["text"] for message in found)
            lost |= {(name, text) for text in ["first", *texts] if not counts[text]}
            doubled |= {(name, text) for text, count in counts.items() if count > 1}
    sent = SESSIONS * messages
    refused = sent - sum(map(len, accepted))
    return {"sent": sent, "faults": faults.fired, "lost": len(lost), "doubled": len(doubled), "refused": refused}


class SingleFaults:
    """A proxy's handler that fails one chosen request of a message.

    Parallel requests arrive in any order. A request is therefore named by its method, its key without the session's
    name, and the number of equal requests before it.
    """

    def __init__(self):
        self._lock = threading.Lock()
        self.begin("")

    def begin(self, session: str, name: tuple | None = None, fault: Fault | None = None) -> None:
        """Starts to record the requests for `session` in `names`."""
        with self._lock:
            self._session, self._name, self._fault, self._counts, self.names = session, name, fault, Counter(), []

    def __call__(self, request, forward):
        with self._lock:
            key = re.sub(r"(ovlock\..*)\.[0-9a-f]+$", r"\1", request.query.get("prefix", request.path))
            key = key.replace(self._session, "SESSION") if self._session else key
            name = None
            if not re.search(r"stall\d|\.ragfs", key):  # another session, the epoch record or a probe
                name = (request.method, key, self._counts[request.method, key])
                self._counts[request.method, key] += 1
                self.names.append(name)
            fault = self._fault if name and name == self._name else None
        return fault(request, forward) if fault else forward(request)


class Stall(NamedTuple):
    seconds: float  # until the message was accepted
    refusals: int  # before that


def send_until_accepted(api: Api, session: str) -> Stall:
    start_s = time.monotonic()
    for refusals in itertools.count():
        if is_accepted(api, session, "text"):
            return Stall(time.monotonic() - start_s, refusals)
        assert time.monotonic() < start_s + TIMEOUT_S, f"{session} refuses all messages"


def stalls_after_single_faults(api: Api, faults: SingleFaults, faults_per_read: int) -> dict[str, list[Stall]]:
    """Fails each request of a message in turn, and sends one more message. Returns the two results of each case.

    A mutation gets every fault. A read gets up to two, because applying it changes nothing.
    """

    def new_session() -> str:
        faults.begin("")
        start_session(api, session := f"stall{next(numbers):04}")
        return session

    def requests_of_message() -> list[tuple]:
        faults.begin(session)
        assert is_accepted(api, session, "text")
        return list(faults.names)

    numbers, cases, stalls = itertools.count(), [], {}
    session = new_session()
    # The HEAD after a PUT and the renewal of a lock depend on the time, so they may be missing later.
    first, *later = (requests_of_message() for _ in range(3))
    names = [name for name in first if all(name in others for others in later)]
    unapplied = itertools.cycle(fault for fault in FAULTS if not fault.is_applied)
    for name in sorted(names, key=lambda name: name[0] not in READS):
        kinds = itertools.islice(unapplied, faults_per_read) if name[0] in READS else FAULTS
        cases += [(name, fault) for fault in kinds]
    with ThreadPoolExecutor(len(cases)) as pool:
        for name, fault in cases:
            faults.begin(session, name, fault)
            stall = pool.submit(lambda session: [send_until_accepted(api, session) for _ in range(2)], session)
            assert wait_until(lambda: name in faults.names or stall.done(), TIMEOUT_S)
            wait([stall], OVERLAP_AFTER_S)
            if name in faults.names:
                stalls[f"{name[0]} {name[1]} #{name[2] + 1}: {fault}"] = stall
            else:
                assert name[0] in READS or name[2] > 0, f"the message did not send {name}"
            if name[0] not in READS or not stall.done():  # the fault may have left a lock
                session = new_session()
    faults.begin("")
    return {case: stall.result() for case, stall in stalls.items()}
