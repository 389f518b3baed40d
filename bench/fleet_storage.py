"""The storage of `bench/run fleet`: a generated bucket with the delays of S3, and a delayed database."""

import asyncio
import contextlib
import random
import time

from delayed_s3 import tls_proxy
from harness.synthetic_s3 import PAGE_KEYS, LoopbackServer, Request, SyntheticS3

PREFIX = "openviking"
NAMES = (".abstract.md", ".overview.md", "p0.md", "p1.md")
LATENCY_S, PAGE_S, SLOW_S, SLOW_SHARE = 0.015, 0.1, 2, 0.01
UNDELAYED_CLIENT = "importer"
MONTH_S = 30 * 24 * 3600
# Of S3 Standard in us-east-1. A POST is a batch of deletes.
DOLLARS_PER_MILLION = {"GET": 0.4, "HEAD": 0.4, "PUT": 5, "LIST": 5, "LIST-RECURSIVE": 5, "DELETE": 0, "POST": 0}


def key_at(number: int) -> str:
    """A resource has 25 sections of 40 directories."""
    return (
        f"{PREFIX}/default/resources/r{number // 4000:04}/s{number // 160 % 25:02}/d{number // 4 % 40:02}/"
        f"{NAMES[number % 4]}"
    )


def usual_delay_s(request: Request) -> float:
    if request.client == UNDELAYED_CLIENT:
        return 0
    return SLOW_S if random.random() < SLOW_SHARE else LATENCY_S + PAGE_S * request.listed / PAGE_KEYS


def dollars_per_month(requests: list[Request], seconds: float) -> float:
    return round(sum(DOLLARS_PER_MILLION[request.method] for request in requests) / 1e6 * MONTH_S / seconds, 2)


class Bucket(SyntheticS3):
    def __init__(self, keys: int, layout=key_at):
        super().__init__(keys, layout)
        self.delay_s = usual_delay_s

    def __enter__(self):
        super().__enter__()
        self._proxy = tls_proxy(self.port, latency_ms=0)  # this server delays the requests itself
        self._proxy.round_trip_ms = round(LATENCY_S * 1000)
        return self

    @property
    def endpoint(self) -> str:
        return self._proxy.endpoint

    def mount(self, client: str) -> tuple[str, dict]:
        """The parameters that OpenViking passes by default. The access key tells the clients' requests apart."""
        return "s3fs", {
            "bucket": "tree",
            "region": "us-east-1",
            "endpoint": self.endpoint,
            "prefix": PREFIX,
            "access_key_id": client,
            "secret_access_key": "secret",
            "use_path_style": True,
            "directory_marker_mode": "empty",
            "disable_batch_delete": False,
            "normalize_encoding_chars": "?#%+@",
            "auto_detect_content_type": False,
        }

    def reply_times_s(self, client: str) -> list[float]:
        return [request.reply_s for request in self.requests if request.client == client]


class DelayedDatabase(LoopbackServer):
    """A proxy for the database with the mount parameters `database`. It cannot tell its clients apart."""

    def __init__(self, database: dict):
        self._database, self._replies_s = database, []
        self.latency_s = 0

    def mount(self, _client: str) -> tuple[str, dict]:
        return "sqlfs", {**self._database, "port": self.port}

    def reply_times_s(self, _client: str) -> list[float]:
        return self._replies_s

    async def serve(self, reader, writer) -> None:
        from_server, to_server = await asyncio.open_connection("127.0.0.1", self._database["port"])

        async def pass_requests():
            with contextlib.closing(to_server):
                while data := await reader.read(1 << 18):
                    await asyncio.sleep(self.latency_s)
                    to_server.write(data)

        async def pass_replies():
            while data := await from_server.read(1 << 18):
                self._replies_s.append(time.monotonic())
                writer.write(data)

        await asyncio.gather(pass_requests(), pass_replies())
