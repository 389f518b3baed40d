"""Outages of a whole S3 store, including its epoch record."""

import contextlib
import threading
import time

from harness.s3_faults import error_reply
from harness.s3_proxy import empty_reply

REPLIES = {
    "502": empty_reply(502),
    "503": error_reply(503, "ServiceUnavailable"),
    "reset": None,
    "SlowDown": error_reply(503, "SlowDown"),
}
# The store is running, so these requests are not repeated.
REFUSALS = {
    "ExpiredToken": error_reply(400, "ExpiredToken"),
    "InvalidAccessKeyId": error_reply(403, "InvalidAccessKeyId"),
    "AccessDenied": error_reply(403, "AccessDenied"),
}


class Outage:
    """A handler for S3Proxy. `failed` counts the requests that have met an outage."""

    def __init__(self):
        self.failed, self._kind, self._has_ended = 0, None, threading.Event()

    def __call__(self, request, forward):
        if (kind := self._kind) is None:
            return forward(request)
        if kind == "writes" and request.method in ("GET", "HEAD"):
            return forward(request)
        self.failed += 1
        if kind == "silence":
            self._has_ended.wait()
            return None if request.is_abandoned() else forward(request)
        return (REPLIES | REFUSALS | {"writes": REPLIES["503"]})[kind]

    @contextlib.contextmanager
    def ongoing(self, kind: str):
        """At least one request must fail. `kind` is a key of REPLIES or REFUSALS, or one of these:

        silence: all requests are held, and those whose sender still waits are delivered at the end
        writes: only the requests that would change something fail
        """
        self._has_ended.clear()
        failed, self._kind = self.failed, kind
        try:
            yield
        finally:
            self._kind = None
            self._has_ended.set()
        assert self.failed > failed, "no request has met the outage"

    def last(self, kind: str, seconds: float) -> None:
        with self.ongoing(kind):
            time.sleep(seconds)
