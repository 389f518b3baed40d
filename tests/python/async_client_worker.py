"""Scenarios for ragfs_asyncio.AsyncClient. Arguments: an empty directory and the name of a scenario."""

import asyncio
import contextlib
import faulthandler
import os
import sys
import threading
import traceback
import types
from concurrent.futures import ThreadPoolExecutor

from harness import stand_in
from harness.support import wait_for_file_events

stand_in.install()
import ragfs_python  # noqa: E402
from ragfs_asyncio import AsyncClient  # noqa: E402
from ragfs_python import _inline  # noqa: E402

ROOT, SCENARIO = sys.argv[1:]
ENCRYPTED = SCENARIO == "encrypted"
FILE = "/local/a/d/f.md"


def call(name: str, *args, **kwargs) -> tuple:
    return name, args, kwargs


TREES = [
    call("tree_directory", "/local/a/d"),
    call("tree_directory", "/local/a/d", True, node_limit=2),
    call("tree_directory", "/local/a", node_limit=1),
]
HITS = [
    call("read", FILE),
    call("cat", FILE, 1, size=2),
    call("read", path=FILE, offset=99, ctx={"account_id": "a"}),
    call("read", "/local/a/d/empty"),
    call("read", "/local/a/d/\u9bc9"),
    call("read", f" {FILE}/"),
    call("stat", FILE),
    call("ls", "/local"),
    call("ls", "/local/a/d"),
    call("stat", "/local/a/d/sub"),
    call("ls", "/local/a/d/sub"),
    call("ls", "/local/a/d", offset=1, limit=3, sort_by="name", sort_order="desc"),
    *([] if ENCRYPTED else TREES),
]
MISSING = [
    call("read", "/local/a/d/none"),
    call("stat", "/local/a/d/other"),
    call("ls", "/local/a/d/no/ne"),
    call("tree_directory", "/local/a/d/sub/none"),
    call("stat", f"{FILE}/below"),
]
OTHERS = [
    call("read", "/local/a/d"),
    call("ls", FILE),
    call("tree_directory", "/local/a/d/sub/none", level_limit=0),
    call("read", "/none/f"),
    call("read", "/local/../f"),
    call("read", 7),
    call("read"),
    call("stat", FILE, other=1),
    call("read", FILE, ctx={"bypass_cache": "true"}),
    call("ls", "/local/a/d", {"bypass_cache": "true"}),
    call("ls", "/local/a/wide", limit=1),
    call("tree_directory", "/local/a/wide", node_limit=1),
    call("tree_directory", "/local/a/d", sort_by="name"),
    call("glob_directory", "/local/a/d", "*.md"),
    call("grep", FILE, "t"),
    call("mkdir", "/none/d"),
    *(TREES if ENCRYPTED else []),
]
INVALID = [call("read", FILE, stream=True), call("ls", "/local/a/d", limit=0), call("read", FILE, 1 << 70)]


class CountingExecutor(ThreadPoolExecutor):
    calls = 0

    def submit(self, *args, **kwargs):
        self.calls += 1
        return super().submit(*args, **kwargs)


def use_executor() -> CountingExecutor:
    executor = CountingExecutor(1)
    asyncio.get_running_loop().set_default_executor(executor)
    _inline._loop_state().read_executor = executor
    return executor


async def outcome(client, name: str, args: tuple, kwargs: dict):
    try:
        result = getattr(client, name)(*args, **kwargs)
        return await result if isinstance(client, AsyncClient) else result
    except Exception as error:
        return type(error), str(error)


async def compare(client: AsyncClient, cached: bool) -> None:
    """Both clients give the same outcomes. Hits are inline if `cached`, and everything else uses the executor."""
    wait_for_file_events()
    executor = use_executor()
    for item in HITS + MISSING + OTHERS + INVALID:
        first = await outcome(client, *item)
        if item in MISSING:  # a local directory is listed at the second miss
            assert await outcome(client, *item) == first, item
        before = executor.calls
        assert await outcome(client, *item) == first == await outcome(client.sync, *item), item
        if item not in INVALID:
            assert executor.calls - before == (0 if cached and item in HITS + MISSING else 1), item
        if item in HITS + MISSING:  # the synchronous client shares the code for hits, so also compare with the backend
            name, args, kwargs = item
            assert first == await outcome(client.sync, name, args, {**kwargs, "ctx": {"bypass_cache": "true"}}), item


async def counts(client: AsyncClient) -> None:
    """An inline hit is counted once, as the operation that was called."""

    def operations() -> list[int]:
        found = client.sync.get_stats("/local")["stats"]["operations"]
        return [found[name]["count"] for name in ("read", "stat", "read_dir")]

    before = operations()
    for _ in range(200):
        await asyncio.gather(client.read(FILE), client.stat(FILE), client.ls("/local/a/d"))
    assert operations() == [count + 200 for count in before]


def same_results(client: AsyncClient) -> None:
    public = {name for name in dir(client.sync) if not name.startswith("_")}
    assert public - set(dir(AsyncClient)) == {name for name in public if name.endswith("_async")}
    for name, data in (("empty", b""), ("\u9bc9", b"carp"), (".hidden", b"h")):
        client.sync.write(f"/local/a/d/{name}", data)
    client.sync.mkdir("/local/a/d/sub")
    client.sync.mkdir("/local/a/wide")
    for number in range(1025):
        open(f"{ROOT}/a/wide/{number}", "wb").close()
    client.sync.cache_invalidate()
    asyncio.run(compare(client, cached=True))
    asyncio.run(counts(client))

    lease = asyncio.run(client.pathlock_acquire_tree({}, "/local/a/d"))
    asyncio.run(client.write(FILE, b"changed text", ctx={"lease_ref": lease["lease_ref"]}))
    assert asyncio.run(client.read(FILE)) == b"changed text"
    asyncio.run(compare(client, cached=True))  # the directory now holds a lock file
    asyncio.run(client.pathlock_release({}, lease))

    child = os.fork()
    if child == 0:
        try:
            asyncio.run(compare(client, cached=True))
            asyncio.run(client.write(FILE, b"child's text"))
        except BaseException:
            traceback.print_exc()
            os._exit(1)
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0
    assert asyncio.run(client.read(FILE)) == b"child's text"

    class Overriding(ragfs_python.RAGFSBindingClient):
        def stat(self, path):
            return path

    assert asyncio.run(AsyncClient(Overriding()).stat(FILE)) == FILE
    asyncio.run(client.close())
    asyncio.run(compare(client, cached=False))


async def fairness(client: AsyncClient) -> None:
    """Readers that never await anything else run until a writer thread and another task have finished.

    Python never takes the GIL from a thread here, so the writer advances only if the readers give it up.
    """
    readers, rounds, reads = 4, 50, 0
    sys.setswitchinterval(1000)
    await client.read(FILE)
    executor = use_executor()

    def write() -> None:
        for number in range(rounds):
            client.sync.write("/local/a/other", b"%d" % number)

    async def tick() -> None:
        for _ in range(rounds * 10):
            before = reads
            await asyncio.sleep(0)
            assert reads - before <= 64 + readers  # each may also have finished a read on a thread
        while reads < 1000:
            await asyncio.sleep(0)

    async def read() -> None:
        nonlocal reads
        while writer.is_alive() or not ticker.done():
            assert await client.read(FILE) == b"text"
            reads += 1

    writer = threading.Thread(target=write)
    ticker = asyncio.create_task(tick())
    writer.start()
    await asyncio.gather(ticker, *(read() for _ in range(readers)))
    # A read needs a thread if the watcher is slow.
    assert executor.calls <= reads // 2, "the reads were not inline"
    assert await client.read("/local/a/other") == b"%d" % (rounds - 1)

    # Many tasks share one budget, and each gets its turn.
    served = set()

    async def read_until_all_are_served(number: int) -> None:
        nonlocal reads
        while len(served) < 200:
            if await _inline.try_inline(client.sync, "read", (FILE,), {}) is None:
                client.sync.read(FILE)  # renews the cache's leases
            else:
                reads += 1
                served.add(number)

    crowd = asyncio.gather(*map(read_until_all_are_served, range(200)))
    while not crowd.done():
        before = reads
        await asyncio.sleep(0)
        assert reads - before <= 64
    await crowd

    # Hits do not wait for a busy executor, and cancelling a paused reader does not affect the others.
    release = threading.Event()
    busy = executor.submit(release.wait)
    tasks = [asyncio.create_task(client.read(FILE)) for _ in range(200)]
    await asyncio.sleep(0)
    assert tasks.pop().cancel()
    assert await asyncio.gather(*tasks) == [b"text"] * 199
    release.set()
    busy.result()


async def busy_executor(client: AsyncClient) -> None:
    """No read waits for the default executor, whether it is a hit or not."""
    loop, release = asyncio.get_running_loop(), threading.Event()
    loop.set_default_executor(ThreadPoolExecutor(1))
    busy = loop.run_in_executor(None, release.wait)
    for name, args, kwargs in HITS:
        await outcome(client, name, args, {**kwargs, "ctx": {"bypass_cache": "true"}})
    assert await client.read(FILE, ctx={"bypass_cache": "true"}) == b"text"
    release.set()
    await busy


async def locks(client: AsyncClient) -> None:
    use_executor()  # with one thread, which a waiter must not occupy
    lease = await client.pathlock_acquire_exact({}, FILE)
    conflict = await outcome(client, *call("pathlock_acquire_exact", {}, FILE))
    assert conflict[0] is (await outcome(client.sync, *call("pathlock_acquire_exact", {}, FILE)))[0]
    assert conflict[0].__name__ == "LockAcquisitionError"
    waiter = asyncio.create_task(client.pathlock_acquire_exact({}, FILE, 1000.0))
    while (await client.pathlock_observe())["waiting_locks"] == 0:
        await asyncio.sleep(0.01)
    waiter.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await waiter
    await client.pathlock_release({}, lease)
    while any(thread.name.startswith("ragfs-lock") for thread in threading.enumerate()):
        await asyncio.sleep(0.01)
    assert not await client.pathlock_is_locked({}, FILE), "the cancelled waiter kept its lease"

    await cancellation(client)


async def cancellation(client: AsyncClient) -> None:
    """A running write ends before its caller continues. Queued writes are dropped, but a queued release is not."""
    started, resume = threading.Event(), threading.Event()

    def paused_write(*args):
        started.set()
        resume.wait()
        return client.sync.write(*args)

    executor = use_executor()
    lease = await client.pathlock_acquire_exact({}, "/local/a/locked")
    running = asyncio.create_task(AsyncClient(types.SimpleNamespace(write=paused_write)).write(FILE, b"late"))
    queued = [asyncio.create_task(client.write(f"/local/a/queued{i}", b"x")) for i in range(3)]
    release = asyncio.create_task(client.pathlock_release({}, lease))
    while executor.calls < 5 or not started.is_set():
        await asyncio.sleep(0.01)
    for _ in range(10):
        for task in (running, *queued, release):
            task.cancel()
        await asyncio.sleep(0)
    dropped, ended_early = [task.cancelled() for task in queued], running.done()
    resume.set()
    await asyncio.wait([running, *queued, release])
    assert all(dropped) and not ended_early
    assert running.cancelled() and client.sync.read(FILE) == b"late"
    assert not await client.pathlock_is_locked({}, "/local/a/locked")
    assert not [name for name in os.listdir(f"{ROOT}/a") if name.startswith("queued")]


def assert_cached(client, path: str, content: bytes) -> None:
    wait_for_file_events()
    client.ls("/local")  # renews the cache's leases
    assert client._try_read(path) == content, path


async def writes(client: AsyncClient) -> None:
    """A write fills the cache, even if its directory is new."""
    sync = client.sync
    for name, create in (
        ("made", sync.mkdir),
        ("moved", lambda path: sync.mv("/local/a/made", path)),
        ("ensured", lambda path: sync.ensure_parent_dirs(f"{path}/f")),
        ("implied", lambda _: None),
    ):
        sync.write(FILE, b"text")  # the watcher now lets events collect
        create(f"/local/a/{name}")
        sync.write(f"/local/a/{name}/f", b"new")
        assert_cached(sync, f"/local/a/{name}/f", b"new")

    # A lease keeps the hits, but the write of a previous holder without our cache is seen.
    lease = await sync.pathlock_acquire_batch_async({}, [{"path": FILE, "kind": "exact"}])
    assert_cached(sync, FILE, b"text")
    for number in range(20):
        sync.pathlock_release({}, lease)
        with open(f"{ROOT}/a/d/f.md", "wb") as outside:
            outside.write(b"%04d" % number)
        lease = await sync.pathlock_acquire_batch_async({}, [{"path": FILE, "kind": "exact"}])
        assert await client.read(FILE) == b"%04d" % number
    sync.pathlock_release({}, lease)


def main() -> None:
    faulthandler.dump_traceback_later(200, exit=True)  # starvation would be an endless loop
    encryption = {"encryption": {"root_key": bytes(range(32)), "provider_type": 1}} if ENCRYPTED else {}
    client = AsyncClient(ragfs_python.RAGFSBindingClient(config={"service_name": "t", **encryption}))
    asyncio.run(client.mount("localfs", "/local", {"local_dir": ROOT}))
    asyncio.run(client.write(FILE, b"text"))
    wait_for_file_events()
    if SCENARIO in ("plain", "encrypted"):
        same_results(client)
    else:
        asyncio.run(
            {scenario.__name__: scenario for scenario in (fairness, busy_executor, locks, writes)}[SCENARIO](client)
        )
    print("done")


main()
