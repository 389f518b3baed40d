"""The loops of `bench/run multi_writer`. They run in a node's process, and take its client."""

import os
import random
import time
from concurrent.futures import ThreadPoolExecutor

from harness.call_context import ctx_of

PATHS = [f"/local/account/resources/{number // 16}/{number}.md" for number in range(128)]
CTX = ctx_of(PATHS[0])
FILE_BYTES = 4096
OPERATIONS_PER_WRITE = 100


def populate(client) -> None:
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda path: client.write(path, os.urandom(FILE_BYTES), ctx=CTX), PATHS))


def warm(client) -> None:
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda path: client.read(path, ctx=CTX), PATHS * 2))


def mixed(client, seconds: float) -> tuple[list[int], list[int]]:
    """Returns the latencies of the reads and of the writes, in nanoseconds."""
    reads_ns, writes_ns, end = [], [], time.monotonic() + seconds
    read, now_ns = client.read, time.perf_counter_ns
    while time.monotonic() < end:
        written, *paths = random.choices(PATHS, k=OPERATIONS_PER_WRITE)
        data = os.urandom(FILE_BYTES)
        start_ns = now_ns()
        client.write(written, data, ctx=CTX)
        writes_ns.append(now_ns() - start_ns)
        for path in paths:
            start_ns = now_ns()
            read(path, ctx=CTX)
            reads_ns.append(now_ns() - start_ns)
    return reads_ns, writes_ns


def read_slowly(client, seconds: float) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        client.read(PATHS[0], ctx=CTX)
        time.sleep(0.002)


def write_many(client, count: int) -> None:
    for path in random.choices(PATHS, k=count):
        client.write(path, os.urandom(FILE_BYTES), ctx=CTX)


def wait_for_content(client, path: str, content: bytes) -> int:
    """Returns the time at which a read first returned `content`."""
    while client.read(path, ctx=ctx_of(path)) != content:
        pass
    return time.monotonic_ns()
