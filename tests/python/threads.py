"""Calls the module concurrently from many threads and an event loop, and checks that no read is torn.

Arguments: a directory, seconds, a seed. Prints "done". threads_test.py runs this under ThreadSanitizer.
"""

import asyncio
import random
import sys
import threading
import time

from harness import stand_in
from harness.support import wait_until

stand_in.install()
import ragfs_python  # noqa: E402

THREADS, TASKS, FILES = 64, 16, 40
ROOT, SECONDS, SEED = sys.argv[1], float(sys.argv[2]), int(sys.argv[3])
EXPECTED_ERRORS = (stand_in.pyagfs().AGFSClientError, sys.modules["openviking.storage.errors"].LockAcquisitionError)


def new_client():
    client = ragfs_python.RAGFSBindingClient(config={"service_name": "threads", "pathlock": {"lock_timeout_secs": 1.0}})
    client.mount("localfs", "/local", {"local_dir": ROOT})
    return client


clients = [new_client(), new_client()]
clients[0].mount("queuefs", "/queue", {"backend": "memory"})
clients[0].mkdir("/queue/q")
calls, failures = [0] * (THREADS + 1), []  # only successful calls count
checked_contents, stop = set(), threading.Event()


def content(number: int) -> bytes:
    return b"%06d needle\n" % number * (number % 50 + 1)


def check(data: bytes) -> None:
    assert not data or data == content(int(data[:6])), data[:100]
    checked_contents.add(data[:6])


def random_call(rng: random.Random) -> None:
    client, directory = rng.choice(clients), f"/local/d{rng.randrange(4)}"
    path = f"{directory}/f{rng.randrange(FILES)}"
    other = f"/local/d{rng.randrange(4)}/f{rng.randrange(FILES)}"
    draw = rng.randrange(100)
    if draw < 50:
        check(client.read(path))
    elif draw < 60:
        client.write(path, content(rng.randrange(10**6)))
    elif draw < 64:
        for data in client.read_many([path, other, "/local/none"]):
            check(data if isinstance(data, bytes) else b"")
    else:
        rng.choice(
            [
                lambda: client.stat(path),
                lambda: client.ls(directory),
                lambda: client.tree_directory("/local"),
                lambda: client.tree_directory("/local", sort_by="name"),
                lambda: client.grep("/local", "needle", recursive=True, node_limit=10),
                lambda: client.glob_directory("/local", "**/f1*", page_size=5),
                lambda: client.rm(path),
                lambda: client.mv(path, other),
                lambda: client.copy_within_mount(path, other),
                lambda: client.touch(path),
                lambda: client.rm(directory, True) if rng.random() < 0.1 else None,
                lambda: client.cache_invalidate(directory),
                client.metrics,
                client.cache_stats,
                client.get_stats,
                lambda: client.stat_many([path, other]),
                lambda: client.list_with_abstracts("/local"),
                lambda: clients[0].write("/queue/q/enqueue", b"work"),
                lambda: clients[0].read("/queue/q/dequeue"),
                lambda: mount_and_unmount(client, rng.randrange(10**9)),
                lambda: client.pathlock_release({}, client.pathlock_acquire_exact({}, path, 0.1)),
            ]
        )()


def mount_and_unmount(client, number: int) -> None:
    client.mount("memfs", f"/m{number}", {})
    client.write(f"/m{number}/f", b"x")
    assert client.read(f"/m{number}/f") == b"x"
    client.unmount(f"/m{number}")


def work(number: int) -> None:
    rng = random.Random(SEED * 100 + number)
    while not stop.is_set() and not failures:
        try:
            random_call(rng)
            calls[number] += 1
        except EXPECTED_ERRORS:
            pass
        except BaseException as error:  # reported at the end
            failures.append(repr(error))


async def lock_and_write(number: int) -> None:
    rng, client = random.Random(SEED * 100 + THREADS + number), clients[number % 2]
    loop = asyncio.get_running_loop()
    while not stop.is_set():
        path = f"/local/d{rng.randrange(4)}/locked{rng.randrange(4)}"
        pending = client.pathlock_acquire_batch_async({}, [{"path": path, "kind": "exact"}], 0.2)
        try:
            lease = await (asyncio.wait_for(pending, 0.01) if rng.random() < 0.3 else pending)
        except (*EXPECTED_ERRORS, asyncio.TimeoutError):
            continue
        try:
            lease_ctx = {"lease_ref": lease["lease_ref"]}
            await loop.run_in_executor(None, lambda: client.write(path, content(number), ctx=lease_ctx))
            check(await loop.run_in_executor(None, client.read, path))
            calls[THREADS] += 1
        except EXPECTED_ERRORS:
            pass
        finally:
            client.pathlock_release({}, lease)


async def tasks() -> None:
    await asyncio.gather(*[lock_and_write(number) for number in range(TASKS)])


def loop() -> None:
    try:
        asyncio.run(tasks())
    except BaseException as error:  # reported at the end
        failures.append(repr(error))


threads = [threading.Thread(target=work, args=(number,)) for number in range(THREADS)] + [threading.Thread(target=loop)]
for thread in threads:
    thread.start()
time.sleep(SECONDS * 0.9)
has_worked = wait_until(lambda: failures or (min(calls) > 0 and len(checked_contents) >= 50), 300)
clients[1].close()  # calls on this client continue without its cache
time.sleep(SECONDS * 0.1)
stop.set()
for thread in threads:
    thread.join()
assert not failures, failures[:3]
assert has_worked, f"{calls.count(0)} threads had no success; {len(checked_contents)} contents were read"
print(f"{sum(calls)} calls, {calls[-1]} of the event loop", file=sys.stderr)
print("done", flush=True)
