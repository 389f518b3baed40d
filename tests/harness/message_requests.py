"""Counts the S3 requests with which openviking-server adds a message to a session."""

import statistics
from typing import NamedTuple

from harness.openviking_environment import RELEASE
from harness.openviking_server import Api
from harness.s3_proxy import S3Proxy

MESSAGES = 9
MAX_MESSAGE_REQUESTS = 24
# A PUT, a search and a DELETE for the session's directory and for each of its two files, and one GET of a token. The
# directory's search reads 10 files, and that of a file reads one.
MESSAGE_LOCK_REQUESTS = 19
if RELEASE >= (0, 5, 3):  # as counted under 0.6.0, whose locks follow other rules
    MAX_MESSAGE_REQUESTS, MESSAGE_LOCK_REQUESTS = 28, 21


class MessageRequests(NamedTuple):
    total: int  # includes those of a backup's background copies
    for_locks: int


def requests_per_message(api: Api, proxy: S3Proxy, session: str) -> MessageRequests:
    """Returns the medians, because the first message fills the cache, and background work adds requests to others.

    The periodic reads of the epoch record are not counted, because their number depends on the speed of the machine.
    """
    counts = []
    for number in range(MESSAGES):
        proxy.requests.clear()
        api.call("POST", f"sessions/{session}/messages", {"role": "user", "content": f"Message {number}."})
        paths = [request.path for request in proxy.requests if not request.path.endswith("/.ragfs-s3-epoch")]
        counts.append((len(paths), sum("ovlock" in path for path in paths)))
    print(f"all requests, and those for locks, of the messages of {session}: {counts}")
    return MessageRequests(*map(statistics.median, zip(*counts)))
