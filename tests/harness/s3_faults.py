"""Handlers for S3Proxy: single failed requests, and a store that enforces every condition."""

import itertools
import random
import threading
from collections import defaultdict
from dataclasses import dataclass
from urllib.parse import quote, unquote
from xml.etree import ElementTree
from xml.sax.saxutils import escape

from harness.s3_deployed import send
from harness.s3_proxy import Request


def error_reply(status: int, code: str) -> tuple[int, dict, bytes]:
    return status, {}, f"<Error><Code>{code}</Code></Error>".encode()


@dataclass(frozen=True)
class Fault:
    is_reset: bool  # otherwise the reply is a 500
    is_applied: bool

    def __call__(self, request, forward):
        if self.is_applied:
            forward(request)
        return None if self.is_reset else error_reply(500, "InternalError")

    def __str__(self) -> str:
        return f"{'reset' if self.is_reset else '500'}, {'applied' if self.is_applied else 'not applied'}"


FAULTS = [Fault(*flags) for flags in itertools.product((False, True), repeat=2)]


class RandomFaults:
    """Fails the share `ratio` of the requests. `fired` counts them."""

    def __init__(self, seed: int):
        self.ratio, self.fired = 0.0, 0
        self._random, self._lock = random.Random(seed), threading.Lock()

    def __call__(self, request, forward):
        with self._lock:
            fault = self._random.choice(FAULTS) if self._random.random() < self.ratio else None
            self.fired += fault is not None
        return fault(request, forward) if fault else forward(request)


class AllConditions:
    """Adds what MinIO at the URL `store` ignores: If-Match on a DELETE, in a batch, and on a missing key.

    The check and the change are atomic among the requests that pass this object.
    """

    def __init__(self, store: str):
        self._store, self._locks, self._table_lock = store, defaultdict(threading.Lock), threading.Lock()

    def __call__(self, request, forward):
        if request.method in ("GET", "HEAD"):
            return forward(request)
        if "delete" in request.query:
            return self._delete_each(request)
        with self._table_lock:
            key_lock = self._locks[unquote(request.path)]
        with key_lock:
            if wanted := request.headers.get("if-match"):
                status, headers, _ = send(self._store, Request("HEAD", request.path, {}, {}))
                if status == 404:
                    return error_reply(404, "NoSuchKey")
                if headers["etag"].strip('"') != wanted.strip('"'):
                    return error_reply(412, "PreconditionFailed")
            return forward(request)

    def _delete_each(self, batch: Request):
        results = ""
        for entry in ElementTree.fromstring(batch.body).findall("{*}Object"):
            key, etag = entry.findtext("{*}Key"), entry.findtext("{*}ETag")
            single = Request("DELETE", f"{batch.path.rstrip('/')}/{quote(key)}", {}, {"if-match": etag} if etag else {})
            status = self(single, lambda request: send(self._store, request))[0]
            assert status in (204, 404, 412), (key, status)
            name = f"<Key>{escape(key)}</Key>"
            failed = f"<Error>{name}<Code>PreconditionFailed</Code></Error>"
            results += failed if status == 412 else f"<Deleted>{name}</Deleted>"
        return 200, {}, f"<DeleteResult>{results}</DeleteResult>".encode()
