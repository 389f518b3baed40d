"""Inline attempts do not wait for stalled storage, nor for the threads that do.

Arguments: an empty directory, what to stall, and unless that is the disk, the ports of S3 and Redis.
The kernel counts how often the loop's thread sleeps, so even a short timeout shows, and a busy machine does not.
"""

import asyncio
import contextlib
import faulthandler
import os
import resource
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from harness import stand_in
from harness.config import HITS, agfs_config
from harness.s3_servers import KEY, SECRET
from harness.stalling_proxy import StallingProxy
from harness.workers import config_file

stand_in.install()
import ragfs_python  # noqa: E402
from ragfs_python import _inline  # noqa: E402

ROOT, STALLED, *PORTS = sys.argv[1:]
CALLS = [("read", "d/f"), ("stat", "d/f"), ("ls", "d"), ("tree_directory", "d"), ("stat", "d/none")]
DISK_CALLS = "%file,%fstat,pread64,getdents64,fsync"
MIN_ROUNDS = 50


def sleeps() -> int:
    return resource.getrusage(resource.RUSAGE_THREAD).ru_nvcsw


async def is_inline(client, name: str, path: str) -> bool:
    """Makes the attempt of OpenViking's adapter and of AsyncClient."""
    _inline._loop_state().pacer.budget = 1  # a pause would count as a sleep
    try:
        return await _inline.try_inline(client, name, (path,), {}) is not None
    except stand_in.pyagfs().AGFSNotFoundError:
        return True


async def count_inline(client, mount: str) -> int:
    return sum([await is_inline(client, name, f"{mount}/{path}") for name, path in CALLS])


def read_all(client, mount: str) -> None:
    for name, path in CALLS:
        with contextlib.suppress(stand_in.pyagfs().AGFSNotFoundError):
            getattr(client, name)(f"{mount}/{path}")


async def warm_up(client) -> None:
    client.write("/m/d/f", b"old")
    read_all(client, "/m")
    while await count_inline(client, "/m") < len(CALLS):
        read_all(client, "/m")


@contextlib.contextmanager
def stalled_disk(threads: list[str], options=("-o", os.devnull)):
    """Each file system call of these threads hangs, even if the kernel could answer it from memory."""
    command = ["strace", "-e", f"inject={DISK_CALLS}:delay_enter=1000s", *options, "-p", ",".join(threads)]
    with subprocess.Popen(command, stderr=subprocess.PIPE) as tracer:
        try:
            for _ in threads:
                assert b"attach" in tracer.stderr.readline()  # or it could not, because the thread has ended
            yield
        finally:
            tracer.kill()


@contextlib.contextmanager
def stalled_disk_for_loop():
    """Like stalled_disk(), but the thread may look up a path in the kernel's cache, and call fstat() on the result."""
    trace = f"{ROOT}.trace"
    with stalled_disk([str(os.getpid())], ("-e", "inject=openat2,fstat:delay_enter=1us", "-o", trace)):
        yield
    with open(trace) as lines:
        opened = [line for line in lines if line.startswith("openat2(")]
    assert all("O_PATH" in line and "RESOLVE_CACHED" in line for line in opened), opened


async def assert_no_sleep_until_hits_end(client) -> None:
    """The hits end when they would need the storage. A round may meet a mutex or the GIL, but most must not."""
    slept = {True: [], False: []}  # by whether the round had hits
    while len(slept[False]) < MIN_ROUNDS:
        before, start_s = sleeps(), time.monotonic()
        had_hits = await count_inline(client, "/m") > 0
        has_slept = sleeps() > before
        assert not has_slept or time.monotonic() - start_s < 5, "an attempt has waited for a timeout"
        slept[had_hits].append(has_slept)
        await asyncio.sleep(0.005)
    for rounds in slept.values():
        assert sum(rounds) <= 2 + len(rounds) // 5, slept


async def disk(threads: ThreadPoolExecutor) -> None:
    client = ragfs_python.RAGFSBindingClient(config={"service_name": "t"})
    client.mount("localfs", "/m", {"local_dir": ROOT})
    os.symlink(ROOT, f"{ROOT}.link")
    client.mount("localfs", "/link", {"local_dir": f"{ROOT}.link"})  # the watcher does not see this path
    await warm_up(client)
    threads.submit(read_all, client, "/link").result()
    # The loop's thread is stalled separately, because a traced thread sleeps in each system call.
    loop_thread = str(os.getpid())
    time.sleep(1)  # older entries are compared with the disk
    with stalled_disk_for_loop():
        while await count_inline(client, "/m") < len(CALLS):  # a lease of the cache may have ended meanwhile
            threads.submit(read_all, client, "/m").result()
        await count_inline(client, "/link")

    with stalled_disk([thread for thread in os.listdir("/proc/self/task") if thread != loop_thread]):
        write = threads.submit(client.write, "/m/d/other", b"x")
        with open(f"{ROOT}/d/f", "wb") as outside:
            outside.write(b"new")
        with stalled_disk_for_loop():
            assert not await is_inline(client, "read", "/m/d/f")
        await assert_no_sleep_until_hits_end(client)
        assert not write.done()
    write.result()
    assert client.read("/m/d/f") == b"new"
    await warm_up(client)


def mount_s3(kind: str) -> tuple[ragfs_python.RAGFSBindingClient, StallingProxy, StallingProxy]:
    s3, redis = (StallingProxy(int(port)) for port in PORTS)
    endpoints = {"redis": {"endpoints": [f"redis://127.0.0.1:{redis.port}"]}}
    cache = {"s3": {}, "redis_log": {"coordination": endpoints}, "redis_cache": {"provider": "redis", **endpoints}}
    os.environ["RAGFS_CONFIG"] = config_file(agfs_config(cache=cache[kind]) | {"python": HITS})
    client = ragfs_python.RAGFSBindingClient(config={"service_name": "t"})
    client.mount(
        "s3fs",
        "/m",
        {
            "bucket": "tree",
            "prefix": STALLED,
            "region": "us-east-1",
            "access_key_id": KEY,
            "secret_access_key": SECRET,
            "endpoint": f"http://127.0.0.1:{s3.port}",
        },
    )
    return client, s3, redis


async def server(threads: ThreadPoolExecutor) -> None:
    client, s3, redis = mount_s3(STALLED)
    await warm_up(client)
    proxy = s3 if STALLED == "s3" else redis
    proxy.stall()
    threads.submit(client.read, "/m/uncached/f")
    threads.submit(client.write, "/m/other/d/f", b"x")
    assert proxy.stalled.wait(60)
    await assert_no_sleep_until_hits_end(client)
    proxy.resume()


async def writer(threads: ThreadPoolExecutor) -> None:
    """Hits stay inline while another directory is written. With a ring, 10 ms of an open intent once ended them."""
    client, s3, _ = mount_s3(STALLED.removeprefix("writer_"))
    unlocked = {"disable_auto_pathlock": "true"}
    client.write("/m/other/d/f", b"x")
    await warm_up(client)

    async def stays_inline() -> bool:
        """On a busy machine, a lease can end before its renewal."""
        threads.submit(read_all, client, "/m").result()
        s3.stall()
        write = threads.submit(client.write, "/m/other/d/f", b"y", ctx=unlocked)
        counts = []
        for _ in range(5):
            await asyncio.sleep(0.015)
            counts.append(await count_inline(client, "/m"))
        s3.resume()
        write.result()
        return counts == [len(CALLS)] * len(counts)

    while not await stays_inline():
        pass


faulthandler.dump_traceback_later(120, exit=True)  # a blocked loop cannot end the stall
with ThreadPoolExecutor(1 if STALLED == "disk" else 2) as executor:
    scenario = writer if STALLED.startswith("writer") else disk if STALLED == "disk" else server
    asyncio.run(scenario(executor))
print("done")
