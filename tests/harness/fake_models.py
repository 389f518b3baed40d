"""An OpenAI-compatible server on loopback, in threads of this process. It stops at the end of the `with` block."""

import contextlib
import json
import math
import re
import threading
import zlib
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

DIMENSION = 256
OPENAI_DIMENSIONS = {"text-embedding-3-small": 1536}  # OpenViking knows these, and rejects other lengths
NO_MEMORIES = "sdk.commit()"  # the prompt of the memory extraction offers this answer
SUMMARY = "# Notes\n\nA generated summary.\n\n## Details\n\nNothing else."


def embed(text: str, dimension: int) -> list[float]:
    """A hashed bag of words, so texts that share words are similar."""
    vector = [0.01] * dimension
    for word in re.findall(r"\w+", text.lower()):
        vector[zlib.crc32(word.encode()) % dimension] += 1
    length = math.hypot(*vector)
    return [value / length for value in vector]


def answer(request: dict) -> str:
    """The shortest valid answer to each kind of OpenViking's prompts."""
    if NO_MEMORIES in json.dumps(request["messages"]):
        return NO_MEMORIES
    return "{}" if request.get("tools") or request.get("response_format") else SUMMARY


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        reply = self._embeddings(request) if self.path.endswith("/embeddings") else self._completion(request)
        usage = {"prompt_tokens": 1, "completion_tokens": 1, "total_tokens": 2}
        body = json.dumps({"model": request.get("model"), "usage": usage, **reply}).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def handle(self):
        with contextlib.suppress(ConnectionError):  # tests kill the client
            super().handle()

    def log_message(self, *_arguments):
        pass

    def _embeddings(self, request: dict) -> dict:
        texts = request["input"] if isinstance(request["input"], list) else [request["input"]]
        dimension = OPENAI_DIMENSIONS.get(request["model"], DIMENSION)
        return {
            "object": "list",
            "data": [
                {"object": "embedding", "index": index, "embedding": embed(str(text), dimension)}
                for index, text in enumerate(texts)
            ],
        }

    def _completion(self, request: dict) -> dict:
        self.server.wait_while_stalled()
        message = {"role": "assistant", "content": answer(request)}
        return {
            "id": "fake",
            "object": "chat.completion",
            "created": 0,
            "choices": [{"index": 0, "finish_reason": "stop", "message": message}],
        }


class FakeModels(ThreadingHTTPServer):
    request_queue_size = 256

    def __init__(self):
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/v1"
        self._responsive, self._requested = threading.Event(), threading.Event()
        self._responsive.set()

    def __enter__(self):
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_error):
        self.shutdown()
        self.server_close()

    def settings(self) -> dict:
        """The sections of ov.conf that select these models."""
        model = {"provider": "openai", "api_key": "unused", "api_base": self.url, "model": "fake"}
        return {"vlm": model, "embedding": {"dense": {**model, "dimension": DIMENSION}}}

    @contextlib.contextmanager
    def stalled(self):
        """Delays all chat completions until the block ends. Yields an event that is set when one is waiting."""
        self._responsive.clear()
        self._requested.clear()
        try:
            yield self._requested
        finally:
            self._responsive.set()

    def wait_while_stalled(self) -> None:
        self._requested.set()
        self._responsive.wait()
