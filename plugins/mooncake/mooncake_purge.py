"""Asks the other storage nodes to delete the files of a purge. Mooncake leaves the file when it removes an object.

Nodes can reach each other only through the store, so requests and replies are objects. Each node polls one key for a
request. A put keeps an existing value, so concurrent purges take turns.

Thread safety: all functions may be called from any thread.
"""

import json
import time
import uuid
from collections.abc import Callable

from mooncake_disk import INTERNAL_PREFIX

POLL_S = 0.25
MAX_WAIT_S = 30  # RAGFS kills a host that has not replied for 40 s


def request_key(node: str) -> str:
    return f"{INTERNAL_PREFIX}purge:{node}"


def reply_key(node: str, request_id: str) -> str:
    return f"{INTERNAL_PREFIX}purged:{node}:{request_id}"


def ask(client, nodes: list[str], prefixes: list[str], deadline: float) -> dict[str, str]:
    """Returns the problem of each node that has not confirmed the deletion. `deadline` is a time.monotonic() value."""
    request = {"id": uuid.uuid4().hex, "prefixes": prefixes}
    pending, problems = set(nodes), {}
    while pending and time.monotonic() < deadline:
        for node in sorted(pending):
            if client.is_exist(request_key(node)) != 0:  # the node removes a request after its reply
                continue
            if reply := client.get(reply_key(node, request["id"])):
                client.remove(reply_key(node, request["id"]), True)
                problems[node] = json.loads(reply)["problem"]
                pending.remove(node)
            else:  # also if the store has rejected or evicted one of the two objects
                client.put(request_key(node), json.dumps(request).encode())
        time.sleep(POLL_S / 5)
    problems |= dict.fromkeys(pending, "no confirmation in time")
    return {node: problem for node, problem in problems.items() if problem}


def answer(client, erase_files: Callable[[list[str]], None]) -> None:
    """Serves the request for this node, if there is one. `erase_files` takes the prefixes, and raises OSError."""
    node = client.get_hostname()
    if client.is_exist(request_key(node)) <= 0:
        return
    try:
        request, problem = json.loads(client.get(request_key(node))), ""
        try:
            erase_files(request["prefixes"])
        except OSError as error:
            problem = str(error)
        client.put(reply_key(node, request["id"]), json.dumps({"problem": problem}).encode())
    except (ValueError, RuntimeError):  # the client 0.3.15 raises the second for an I/O error of its own disk
        pass  # the request could not be read; its sender repeats it
    client.remove(request_key(node), True)
