"""The functions that `bench/run fleet` runs inside the processes that have loaded the Python module."""

import time
from concurrent.futures import ThreadPoolExecutor

THREADS = 16


def timed_read(client, path: str) -> tuple[bytes, float, float]:
    start_s = time.monotonic()
    return client.read(path), start_s, time.monotonic()


def read_all(client, paths: list[str]) -> set[bytes]:
    with ThreadPoolExecutor(THREADS) as pool:
        return set(pool.map(client.read, paths))


def write_all(client, paths: list[str], data: bytes) -> None:
    def write(path: str) -> None:
        client.ensure_parent_dirs(path)
        client.write(path, data)

    with ThreadPoolExecutor(THREADS) as pool:
        list(pool.map(write, paths))
