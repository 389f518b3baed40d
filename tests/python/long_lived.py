"""Scenarios of a long-lived process. Arguments: a directory, the scenario's name. Prints "done"."""

import asyncio
import gc
import os
import resource
import sys
import threading
import time
from pathlib import Path

from harness import stand_in
from harness.support import wait_until

stand_in.install()
import ragfs_python  # noqa: E402

THREADS = 8
TREE = {f"d{number % 7}/f{number}.md": b"some words\n" * number for number in range(100)}


def new_client(root: str, **sections):
    client = ragfs_python.RAGFSBindingClient(config={"service_name": "s", **sections})
    client.mount("localfs", "/local", {"local_dir": root})
    return client


def keep_busy(client) -> None:
    """Starts daemon threads that call the module until the process exits."""
    working = set()

    def fail(failure) -> None:
        threading.__excepthook__(failure)
        os._exit(1)

    def work(number: int) -> None:
        while True:
            for path, data in TREE.items():
                client.read(f"/local/{path}")
                client.write(f"/local/{number}/{path}", data)
                client.ls("/local")
                client.tree_directory(f"/local/{number}")
                working.add(number)

    threading.excepthook = fail
    for number in range(THREADS):
        threading.Thread(target=work, args=(number,), daemon=True).start()
    assert wait_until(lambda: len(working) == THREADS)


def exit_in_flight(root: str) -> None:
    """The interpreter exits while threads are in calls and a lock waiter is pending."""
    client = new_client(root)
    fill(client)
    keep_busy(client)
    lease = client.pathlock_acquire_exact({}, "/local/held")

    async def wait() -> None:
        request = [{"path": "/local/held", "kind": "exact"}]
        waiter = asyncio.ensure_future(client.pathlock_acquire_batch_async({}, request, 600.0))
        await asyncio.sleep(0.1)
        assert not waiter.done() and lease["owned"]

    asyncio.run(wait())


def bounded_lock_waiters(root: str) -> None:
    """The limit includes the waiters that the retry thread is working on."""
    client = new_client(root, pathlock={"provider": "memory"})
    client.pathlock_acquire_exact({}, "/local/held")

    async def wait() -> None:
        request = [{"path": "/local/held", "kind": "exact"}]
        waiters = [client.pathlock_acquire_batch_async({}, request, 600.0) for _ in range(16_384 + 100)]
        errors = [str(waiter.exception()) for waiter in waiters if waiter.done()]
        assert len(errors) == 100 and "too many requests" in errors[0], (len(errors), errors[:1])

    asyncio.run(wait())


def fork_in_flight(root: str) -> None:
    """A child that is forked while other threads are in calls can use the inherited client and a new one."""
    client = new_client(root)
    fill(client)
    keep_busy(client)
    for _ in range(30):
        child = os.fork()
        if child == 0:
            assert client.read("/local/d1/f1.md") == TREE["d1/f1.md"]
            assert client.stat("/local/d1/f1.md")["size"] == len(TREE["d1/f1.md"])
            os.makedirs(f"{root}-{os.getpid()}")  # outside the directory that the parent caches
            own = new_client(f"{root}-{os.getpid()}")
            own.write("/local/f", b"of the child")
            assert own.read("/local/f") == b"of the child"
            os._exit(0)
        deadline = time.monotonic() + 60
        while (status := os.waitpid(child, os.WNOHANG)) == (0, 0):
            if time.monotonic() > deadline:
                os.kill(child, 9)
                os.waitpid(child, 0)
                sys.exit("a forked child hangs")
            time.sleep(0.005)
        assert status[1] == 0, status


def resident_kib() -> int:
    gc.collect()
    return int(Path("/proc/self/statm").read_text().split()[1]) * resource.getpagesize() // 1024


def flat_memory(root: str) -> None:
    """A million reads and other frequent calls do not leak memory."""
    client = new_client(root)
    fill(client)
    paths = [f"/local/{path}" for path in TREE]

    def run_reads(number: int) -> None:
        for _ in range(number):
            for path in paths:
                client.read(path)

    def run_other_calls(number: int) -> None:
        for _ in range(number):
            client.ls("/local/d1")
            client.stat(paths[0])
            client.read(paths[1], 3, 5)
            client.read_many(paths)
            client.metrics()
            try:
                client.read("/local/none")
            except Exception:  # the class does not matter
                pass

    run_reads(500)
    run_other_calls(500)
    before = resident_kib()
    run_reads(10_000)
    run_other_calls(2_000)
    grown_kib = resident_kib() - before
    assert grown_kib < 2048, f"{grown_kib} KiB more"


def releases_gil(root: str) -> None:
    """A call that waits for a lock releases the GIL, so another thread can release that lock."""
    client = new_client(root, pathlock={"lock_timeout_secs": 20.0})
    lease = client.pathlock_acquire_exact({}, "/local/f")
    failures = []

    def write() -> None:
        try:
            client.write("/local/f", b"x")
        except Exception as error:  # reported below
            failures.append(error)

    waiter = threading.Thread(target=write)
    waiter.start()
    assert wait_until(lambda: client.pathlock_observe()["waiting_locks"] > 0)
    client.pathlock_release({}, lease)
    waiter.join()
    assert not failures, failures


def collected_client(root: str) -> None:
    """A client can be garbage-collected after an async lock request timed out, and while one is pending."""
    other = new_client(root)
    for times_out in (True, False):
        client = new_client(root)
        lease = client.pathlock_acquire_exact({}, "/local/held")
        request = [{"path": "/local/held", "kind": "exact"}]

        async def wait(client=client, request=request, times_out=times_out):
            timeout_s = 0.2 if times_out else 600.0
            waiter = asyncio.ensure_future(client.pathlock_acquire_batch_async({}, request, timeout_s))
            done, _ = await asyncio.wait([waiter], timeout=60 if times_out else 0.1)
            return bool(done)

        assert asyncio.run(wait()) == times_out and lease["owned"]
        del client, wait
        gc.collect()
    other.write("/local/f", b"still there")


def fill(client) -> None:
    for path, data in TREE.items():
        client.write(f"/local/{path}", data)
        client.read(f"/local/{path}")


if __name__ == "__main__":
    {
        "exit_in_flight": exit_in_flight,
        "fork_in_flight": fork_in_flight,
        "flat_memory": flat_memory,
        "releases_gil": releases_gil,
        "collected_client": collected_client,
        "bounded_lock_waiters": bounded_lock_waiters,
    }[sys.argv[2]](sys.argv[1])
    print("done", flush=True)
