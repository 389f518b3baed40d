"""Concurrent readers and writers of one file."""

import threading
from concurrent.futures import ThreadPoolExecutor

from harness.support import rounds_until

VERSIONS = 300


def write_and_read(clients: list, **options) -> None:
    """The clients take turns writing while two threads per client read.

    Each read must be complete, and at least as new as the last finished write and as the thread's previous read.
    """
    last_written, stop = [0], threading.Event()
    seen_by_reader = [set() for _ in clients * 2]
    clients[0].write("/local/f", b"%08d" % 0 * 500)

    def read(client, seen: set) -> None:
        last = 0
        while not stop.is_set():
            min_version = max(last_written[0], last)
            data = client.read("/local/f", **options)
            assert len(data) == 4000 and data == data[:8] * 500, (len(data), data[:16])
            last = int(data[:8])
            assert last >= min_version, (last, min_version)
            seen.add(last)

    def is_finished() -> bool:
        return min(map(len, seen_by_reader)) >= 10 or any(reader.done() for reader in readers)

    with ThreadPoolExecutor(len(seen_by_reader)) as pool:
        readers = [pool.submit(read, *arguments) for arguments in zip(clients * 2, seen_by_reader)]
        try:
            for version in rounds_until(is_finished, at_least=VERSIONS):
                clients[version % len(clients)].write("/local/f", b"%08d" % version * 500)
                last_written[0] = version
        finally:
            stop.set()
    for reader in readers:
        reader.result()
