"""Concurrent readers and writers of one file."""

import threading

VERSIONS = 300


def write_and_read(clients: list, **options) -> None:
    """The clients take turns writing while two threads per client read.

    Each read must be complete, and at least as new as the last finished write and as the thread's previous read.
    """
    last_written, violations, stop = [0], [], threading.Event()
    clients[0].write("/local/f", b"%08d" % 0 * 500)

    def read(client) -> None:
        last = 0
        while not stop.is_set():
            min_version = max(last_written[0], last)
            data = client.read("/local/f", **options)
            if len(data) != 4000 or data != data[:8] * 500 or int(data[:8]) < min_version:
                violations.append((min_version, data[:16]))
                return
            last = int(data[:8])

    readers = [threading.Thread(target=read, args=(client,)) for client in clients * 2]
    for reader in readers:
        reader.start()
    for version in range(1, VERSIONS):
        clients[version % len(clients)].write("/local/f", b"%08d" % version * 500)
        last_written[0] = version
    stop.set()
    for reader in readers:
        reader.join()
    assert not violations, violations[:3]
