"""Fixtures for the tests of operations."""

import threading
import time

import pytest

from harness.s3_proxy import Recorded, S3Proxy


class RequestLog(list):
    """A handler for the proxy. Calls `hold` with each request's method and path before it forwards the request."""

    hold = None

    def __call__(self, request, forward):
        self.append(recorded := Recorded.of(request))
        if hold := self.hold:
            hold(recorded.method, recorded.path)
        return forward(request)

    def of(self, method: str, suffix: str) -> list[str]:
        return [path for sent, path, _ in list(self) if sent == method and path.endswith(suffix)]

    def gather(self, suffix: str, count: int, latency_s: float = 0) -> threading.Event:
        """Holds the GETs of such files until `count` of them are in flight, and then sets the event."""
        self.clear()
        gathered = threading.Event()

        def hold(method, path):
            time.sleep(latency_s)
            if method == "GET" and path.endswith(suffix):
                if len(self.of("GET", suffix)) >= count:
                    gathered.set()
                if not gathered.wait(20):
                    self.hold = None

        self.hold = hold
        return gathered


@pytest.fixture
def sent(minio, s3_root, monkeypatch):
    requests = RequestLog()
    with S3Proxy(minio, requests) as proxy:
        monkeypatch.setenv("AWS_ENDPOINT_URL", proxy.url)
        yield requests
