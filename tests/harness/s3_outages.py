"""Outages of a whole S3 store, including its epoch record."""

import contextlib
import time

from harness.s3_faults import error_reply
from harness.s3_proxy import empty_reply

REPLIES = {
    "502": empty_reply(502),
    "503": error_reply(503, "ServiceUnavailable"),
    "reset": None,
    "SlowDown": error_reply(503, "SlowDown"),
}


class Outage:
    """A handler for S3Proxy. `failed` counts the requests that have met an outage."""

    def __init__(self):
        self.failed, self._kind = 0, None

    def __call__(self, request, forward):
        if (kind := self._kind) is None:
            return forward(request)
        self.failed += 1
        return REPLIES[kind]

    @contextlib.contextmanager
    def ongoing(self, kind: str):
        """`kind` is a key of REPLIES. At least one request must fail."""
        failed, self._kind = self.failed, kind
        try:
            yield
        finally:
            self._kind = None
        assert self.failed > failed, "no request has met the outage"

    def last(self, kind: str, seconds: float) -> None:
        with self.ongoing(kind):
            time.sleep(seconds)
