"""The row of `bench/run fleet` that runs the real openviking-server, beside messages and an import."""

import contextlib
import random
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from fleet_storage import NAMES, PREFIX, SLOW_S, Bucket, dollars_per_month, key_at, usual_delay_s
from harness.config import HITS
from harness.fake_models import FakeModels
from harness.openviking_environment import Environment
from harness.openviking_server import Server, s3_storage
from harness.synthetic_s3 import GENERATED, Request
from openviking_rows import add_message, create_session, import_files
from paired import in_parallel, ticks
from store_tls import trust_variables

READ_INTERVAL_S, MESSAGE_INTERVAL_S = 0.5, 5
HOLD_S = 1.5


def concerns(request: Request, directory: str) -> bool:
    """Whether a call for `directory`, a key, or for one of its files could need the request."""
    is_above = f"{directory}/".startswith(request.key.removesuffix("/") + "/")
    return request.method != "PUT" and (is_above or request.key.startswith(directory))


def call(server: Server, directory: str, is_listing: bool) -> None:
    uri = "viking://" + directory.removeprefix(f"{PREFIX}/default/")
    if is_listing:
        assert len(server.call("GET", "fs/ls", uri=uri)) == 2, uri
    else:
        assert server.call("GET", "content/read", uri=f"{uri}/p0.md") == GENERATED.data.decode(), uri


def has_waited(bucket: Bucket, server: Server, directory: str, is_listing: bool) -> bool:
    """The server's own work takes as long as a request, and it always has some in flight, so time alone cannot tell.

    The requests that the call could need are therefore held until it returns. If one is held for HOLD_S, it has waited.
    """
    start_s = time.monotonic()
    bucket.holds = lambda request: concerns(request, directory) and time.monotonic() < start_s + HOLD_S
    call(server, directory, is_listing)
    end_s = time.monotonic()
    bucket.holds = lambda _: False
    replies = [request for request in bucket.requests if start_s < request.reply_s < end_s]
    return any(
        concerns(request, directory)
        and end_s >= start_s + HOLD_S
        or request.is_epoch
        and request.reply_s - request.time_s >= SLOW_S
        for request in replies
    )


def real_server(stack: contextlib.ExitStack, work: Path, options) -> dict:
    bucket = stack.enter_context(Bucket(options.keys))
    environment = Environment(work / "venv")
    environment.install()
    settings = {
        **stack.enter_context(FakeModels()).settings(),
        "storage": s3_storage(bucket.endpoint, "server", "secret", PREFIX),
    }
    ragfs_config = {"python": {"exclusive": True} if options.exclusive else HITS}
    server = stack.enter_context(Server(environment, work / "server", settings, ragfs_config, **trust_variables()))
    numbers = random.sample(range(0, options.keys, len(NAMES)), options.files // 2)
    calls = [(key_at(number).rpartition("/")[0], is_listing) for number in numbers for is_listing in (False, True)]
    bucket.delay_s = lambda _: 0
    server.start()
    create_session(server, "chat")
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda arguments: call(server, *arguments), calls))
    bucket.delay_s = usual_delay_s
    minute_s, start_s = options.minute_s, time.monotonic()

    def read() -> list[bool]:
        waits = [
            (at_s, has_waited(bucket, server, *random.choice(calls))) for at_s in ticks(READ_INTERVAL_S, 5 * minute_s)
        ]
        return [waited for at_s, waited in waits if at_s >= minute_s]

    def chat() -> None:
        for _ in ticks(MESSAGE_INTERVAL_S, 5 * minute_s):
            add_message(server, "chat")

    def add_resource() -> None:
        time.sleep(2 * minute_s)
        import_files(server, "imported")

    waits, *_ = in_parallel(lambda task: task(), [read, chat, add_resource])
    requests = [request for request in bucket.requests if minute_s <= request.time_s - start_s < 5 * minute_s]
    return {
        "server_waited": round(statistics.fmean(waits), 3),
        "server_dollars": dollars_per_month(requests, 4 * minute_s),
    }
