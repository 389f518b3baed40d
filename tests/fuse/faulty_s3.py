"""A proxy in front of S3 that fails on request."""

import contextlib
import io
import threading

from recording_proxy import RecordingProxy


class FaultyS3(RecordingProxy):
    """`hits` counts the requests that a fault has affected. The kinds of faults:

    deny: the status 403, which is not retried    busy: the status 503    away: the connection is closed
    hang: no reply until the fault ends
    """

    def __init__(self, target: str):
        super().__init__(target)
        self.hits, self._fault, self._lock = 0, None, threading.Lock()
        self.env = {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.port}"}
        proxy = self

        class Handler(self.RequestHandlerClass):
            def forward(self):
                kind, ended = proxy._fault_for(self.command, self.path)
                if kind is None:
                    return super().forward()
                self.close_connection = kind not in ("deny", "busy")
                if kind == "lose":
                    self.wfile = io.BytesIO()
                    return super().forward()
                self.rfile.read(int(self.headers["Content-Length"] or 0))
                if kind == "hang":
                    ended.wait()
                elif kind != "away":
                    self.send_response_only(403 if kind == "deny" else 503)
                    self.send_header("Content-Length", "0")
                    self.end_headers()

            do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward

        self.RequestHandlerClass = Handler

    def handle_error(self, *_):
        """The mount abandons requests."""

    def _fault_for(self, method: str, path: str):
        with self._lock:
            fault = self._fault
            if not fault or fault["requests"] == 0 or ".ragfs" in path:  # the epoch record has its own tests
                return None, None
            if (fault["only_puts"] or fault["after_lost_reply"]) and method != "PUT":
                return None, None
            kind = "lose" if fault["after_lost_reply"] else fault["kind"]
            fault.update(after_lost_reply=False, requests=fault["requests"] - 1)
            self.hits += 1
            return kind, fault["ended"]

    @contextlib.contextmanager
    def failing(self, kind: str, *, only_puts=False, after_lost_reply=False, requests=-1):
        """With `after_lost_reply`, the fault begins when the store has applied the next PUT."""
        ended = threading.Event()
        self._fault = dict(
            kind=kind, only_puts=only_puts, after_lost_reply=after_lost_reply, requests=requests, ended=ended
        )
        try:
            yield
        finally:
            self._fault = None
            ended.set()
