"""The functions that `bench/run fleet` runs inside the processes that have loaded the Python module."""

import time
from concurrent.futures import ThreadPoolExecutor

from harness.call_context import WithContext, ctx_of

READ_THREADS, WRITE_THREADS = 16, 5


def timed_read(client, path: str) -> tuple[bytes, float, float]:
    ctx = ctx_of(path)
    start_s = time.monotonic()
    return client.read(path, ctx=ctx), start_s, time.monotonic()


def timed_calls(client, calls: list[tuple[str, str]]) -> list[tuple[float, float]]:
    """Calls each method with its path, and returns the times at which each call began and ended."""
    times_s = []
    for method, path in calls:
        ctx = ctx_of(path)
        start_s = time.monotonic()
        result = getattr(client, method)(path, ctx=ctx)
        times_s.append((start_s, time.monotonic()))
        assert result, path
    return times_s


def call_all(client, calls: list[tuple[str, str]]) -> None:
    with ThreadPoolExecutor(READ_THREADS) as pool:
        list(pool.map(lambda call: timed_calls(client, [call]), calls))


def read_all(client, paths: list[str]) -> set[bytes]:
    with ThreadPoolExecutor(READ_THREADS) as pool:
        return set(pool.map(WithContext(client).read, paths))


def write_all(client, paths: list[str], data: bytes) -> None:
    """Each thread writes consecutive paths. Threads that race to create one directory need more requests."""

    def write(part: int) -> None:
        for path in paths[len(paths) * part // WRITE_THREADS : len(paths) * (part + 1) // WRITE_THREADS]:
            WithContext(client).ensure_parent_dirs(path)
            WithContext(client).write(path, data)

    with ThreadPoolExecutor(WRITE_THREADS) as pool:
        list(pool.map(write, range(WRITE_THREADS)))
