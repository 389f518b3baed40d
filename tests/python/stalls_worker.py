"""Calls that stall, and are interrupted or time out. Arguments: a directory, a function below, its argument as JSON."""

import asyncio
import contextlib
import json
import mmap
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from harness import stand_in
from harness.stalling_proxy import StallingProxy
from harness.support import SLACK_S, wait_until

stand_in.install()
import ragfs_asyncio  # noqa: E402
import ragfs_python  # noqa: E402

ROOT = sys.argv[1]
UNLOCKED = {"disable_auto_pathlock": "true"}
UNCACHED = {"bypass_cache": "true"}
threads = ThreadPoolExecutor(4)


class RunningClock:
    """Counts seconds, but a pause by a busy machine counts as one short step.

    It counts in a child process, so a call that blocks while it holds the GIL does not stop the clock.
    """

    def __init__(self):
        self._shared = memoryview(mmap.mmap(-1, 8)).cast("d")
        parent = os.getpid()
        if os.fork() == 0:
            while os.getppid() == parent:
                start = time.monotonic()
                time.sleep(0.01)
                self._shared[0] += min(time.monotonic() - start, 0.02)
            os._exit(0)

    @property
    def seconds(self) -> float:
        return self._shared[0]


clock = RunningClock()


def new_client(**config):
    return ragfs_python.RAGFSBindingClient(config={"service_name": "stalls", **config})


def signal_when_stalled(number: int, stalled: threading.Event | None):
    """Returns a future of the time at which the signal was sent."""

    def send():
        assert stalled is None or stalled.wait(30)
        due = clock.seconds + 0.15
        assert wait_until(lambda: clock.seconds >= due)
        sent = clock.seconds
        os.kill(os.getpid(), number)
        return sent

    return threads.submit(send)


def expect_interrupt(call, *arguments, stalled: threading.Event | None = None, **keywords) -> None:
    sent = signal_when_stalled(signal.SIGINT, stalled)
    try:
        result = call(*arguments, **keywords)
    except KeyboardInterrupt as interrupt:
        delay = clock.seconds - sent.result()
        assert interrupt.__context__ is None, interrupt.__context__
        assert delay < 1, f"{call.__name__} was interrupted after {delay:.2f} s"
    else:
        raise AssertionError(f"{call.__name__} did not stall: {result!r:.200}")


def expect_timeout(limit_s: float, call, *arguments, **keywords) -> None:
    start = clock.seconds
    try:
        result = call(*arguments, **keywords)
    except stand_in.pyagfs().AGFSClientError as error:
        assert "timed out" in str(error), repr(error)
        assert clock.seconds - start < limit_s, f"{call.__name__} took {clock.seconds - start:.1f} s"
    else:
        raise AssertionError(f"{call.__name__} did not time out: {result!r:.200}")


class Proxied:
    """A client whose mount /m reaches its server through a proxy, and has the file /m/f."""

    def __init__(self, server: dict, config: dict | None = None, **settings):
        self.proxy = StallingProxy(server["port"])
        if "bucket" in server:
            self.type, self.parameters = "s3fs", {**server, "endpoint": f"http://127.0.0.1:{self.proxy.port}"}
            del self.parameters["port"]
        else:
            self.type, self.parameters = "sqlfs", {**server, "port": self.proxy.port}
        self.parameters.update(settings)
        self.client = new_client(**(config or {}))
        self.client.mount(self.type, "/m", self.parameters)
        self.client.write("/m/f", b"old", ctx=UNLOCKED)  # the wait for a new epoch would outlast a short lock

    def interrupt(self, call, *arguments, **keywords) -> None:
        self.proxy.stall()
        expect_interrupt(call, *arguments, stalled=self.proxy.stalled, **keywords)
        self.proxy.resume()
        assert self.client.read("/m/f", ctx=UNCACHED) == b"old"


def interrupt_every_call(server: dict) -> None:
    mount = Proxied(server)
    client = mount.client
    client.cache_invalidate("/m")  # its listing would answer these calls
    mount.interrupt(client.read, "/m/missing")
    mount.interrupt(client.ls, "/m")
    mount.interrupt(client.grep, "/m", "x", True)
    mount.interrupt(client.read_many, [f"/m/{number}" for number in range(100)])
    mount.interrupt(client.write, "/m/g", b"x")
    mount.interrupt(client.mv, "/m/missing", "/m/h")
    mount.interrupt(client.pathlock_acquire_tree, {}, "/m/d", 30)
    mount.interrupt(client.mount, mount.type, "/again", mount.parameters)
    assert [entry["path"] for entry in client.mounts()] == ["/m"]
    client.write("/m/g", b"x")

    # Only the main thread is interrupted, whether it leads or follows a shared read.
    client.cache_invalidate("/m")
    mount.proxy.stall()
    other = threads.submit(lambda: mount.proxy.stalled.wait() and client.read("/m/f"))
    expect_interrupt(client.read, "/m/f", stalled=mount.proxy.stalled)
    expect_interrupt(client.read, "/m/f")
    mount.proxy.resume()
    assert other.result() == b"old"

    # A handler that raises nothing runs during the call, and may use the client.
    signal.signal(signal.SIGUSR1, lambda *_: (mount.proxy.resume(), client.stat("/m/f", ctx=UNCACHED)))
    mount.proxy.stall()
    signal_when_stalled(signal.SIGUSR1, mount.proxy.stalled)
    assert client.read("/m/f", ctx=UNCACHED) == b"old"


def abandon_mutations(server: dict) -> None:
    mount = Proxied(server)
    client, proxy = mount.client, mount.proxy
    assert client.read("/m/f") == b"old"
    on_wire = (lambda data: data.hex().encode()) if server.get("backend") == "mariadb" else bytes
    proxy.stall_at(on_wire(b"new content"), *([b"COMMIT"] if mount.type == "sqlfs" else []))
    expect_interrupt(client.write, "/m/f", b"new content", stalled=proxy.stalled)
    proxy.resume()
    assert client.read("/m/f") == b"old"
    proxy.release()
    assert client.read("/m/f") == b"new content"
    client.write("/m/f", b"old")  # the lock file of the interrupted write is no obstacle

    proxy.stall_at(on_wire(b"large"))
    expect_interrupt(client.write, "/m/large", b"large" * 1_000_000, stalled=proxy.stalled)


def interrupt_during_renewal(server: dict) -> None:
    mount = Proxied(server, {"pathlock": {"lock_expire_secs": 1}})
    lease = mount.client.pathlock_acquire_exact({}, "/m/f")
    mount.proxy.stall()
    assert mount.proxy.stalled.wait(30)
    expect_interrupt(mount.client.pathlock_release, {}, lease)
    mount.proxy.resume()
    mount.client.write("/m/f", b"new")


def time_out_only_in_silence(server: dict) -> None:
    is_sql = "bucket" not in server
    mount = Proxied(server)
    mount.client.write("/m/d/large", b"x" * 400_000)
    mount.client.unmount("/m")
    short = {"stall_timeout_ms": 700, **({"busy_timeout_ms": 0} if is_sql else {})}
    client, proxy = new_client(pathlock={"provider": "memory"}), mount.proxy
    client.mount(mount.type, "/m", {**mount.parameters, **short})

    proxy.delay_s = 0.06
    assert len(client.read("/m/d/large")) == 400_000
    proxy.delay_s = 0
    if is_sql:  # the server is silent while it removes a large tree
        proxy.stall_at(b"DELETE FROM files WHERE path >")
        pause = threads.submit(lambda: (proxy.stalled.wait(30), time.sleep(1.5), proxy.resume(), proxy.release()))
        client.rm("/m/d", True)
        assert pause.result()[0], "the removal did not stall"

    for call in (client.read, client.touch, client.rm):
        proxy.stall()
        # Less than the default timeout. A mutation may first wait for the epoch record and for a new connection.
        expect_timeout(18, call, "/m/f")
        proxy.resume()
        assert client.stat("/m/f", ctx=UNCACHED)["size"] == 3
    if not is_sql:  # each new SQL connection would add its connect timeout
        proxy.stall()
        start = time.monotonic()
        results = client.read_many([f"/m/{number}" for number in range(2000)])
        assert {type(result).__name__ for result in results} == {"AGFSTimeoutError"}
        assert time.monotonic() - start < 15


def stall_beyond_the_lease(mount: Proxied) -> dict:
    """Caches /m, and silences its server until hits have ended. Returns each kind of read, with its arguments."""
    reads = {"read": ["/m/f"], "stat": ["/m/f"], "ls": ["/m"], "read_many": [["/m/f"]], "tree_directory": ["/m"]}
    reads["grep"] = ["/m", "old", True]
    for name, arguments in reads.items():
        getattr(mount.client, name)(*arguments)
    mount.proxy.stall()
    time.sleep(2.1)  # the epoch lease
    return reads


def delay_cached_reads(server: dict) -> None:
    mount = Proxied(server)
    client = mount.client
    client.mount("localfs", "/other", {"local_dir": ROOT})
    client.write("/other/f", b"other")
    reads = stall_beyond_the_lease(mount)
    expect_interrupt(client.read, "/m/f")

    async def wait_without_blocking_the_loop():
        async_client, end = ragfs_asyncio.AsyncClient(client), time.monotonic() + 8
        waiting = [asyncio.create_task(getattr(async_client, name)(*arguments)) for name, arguments in reads.items()]
        await asyncio.sleep(0)
        assert await async_client.read("/other/f") == b"other"
        assert client.health()["status"] != "healthy"
        await asyncio.sleep(end - time.monotonic())
        assert not any(task.done() for task in waiting), waiting
        mount.proxy.resume()
        return await asyncio.gather(*waiting)

    results = asyncio.run(wait_without_blocking_the_loop())
    assert results == [getattr(client, name)(*arguments) for name, arguments in reads.items()]


def time_out_cached_reads(server: dict) -> None:
    """A cached file costs the timeout of its version check, and not a second one for its content."""
    mount = Proxied(server)
    reads = stall_beyond_the_lease(mount)

    def seconds_until_timeout(name: str, *arguments, **keywords) -> float:
        start = time.monotonic()
        with contextlib.suppress(stand_in.pyagfs().AGFSTimeoutError):
            [result] = getattr(mount.client, name)(*arguments, **keywords)
            assert isinstance(result, stand_in.pyagfs().AGFSTimeoutError), result
        return time.monotonic() - start

    with ThreadPoolExecutor(len(reads)) as pool:
        waits = {name: pool.submit(seconds_until_timeout, name, *arguments) for name, arguments in reads.items()}
    seconds = {name: wait.result() for name, wait in waits.items()}
    print(seconds, file=sys.stderr)
    assert max(seconds[name] for name in ("read", "stat", "ls", "read_many")) < 60, seconds
    assert max(seconds.values()) < 120, seconds  # a walk first tries a recursive listing


def time_out_by_default(server: dict) -> None:
    mount = Proxied(server)
    mount.proxy.stall()
    expect_timeout(60, mount.client.read, "/m/f")
    expect_timeout(60, mount.client.write, "/m/f", b"new")
    expect_timeout(60, new_client().mount, mount.type, "/m", mount.parameters)


def interrupt_lock_waits(provider: str) -> None:
    config = {"pathlock": {"provider": provider, "lock_timeout_secs": 30}}
    holder, other = new_client(**config), new_client(**config)
    for client in (holder, other):
        client.mount("localfs", "/m", {"local_dir": ROOT})
    waiter = holder if provider == "memory" else other
    lease = holder.pathlock_acquire_tree({}, "/m/d")
    expect_interrupt(waiter.pathlock_acquire_exact, {}, "/m/d/f", 30)
    expect_interrupt(waiter.write, "/m/d/f", b"x")
    holder.pathlock_release({}, lease)
    waiter.write("/m/d/f", b"x")
    assert waiter.pathlock_observe()["active_locks"] == 0


@contextlib.contextmanager
def locked_database(path: str):
    code = "import sqlite3, sys; db = sqlite3.connect(sys.argv[1]); db.execute('BEGIN IMMEDIATE'); print(); input()"
    with subprocess.Popen([sys.executable, "-uc", code, path], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        holder.stdout.readline()
        try:
            yield holder
        finally:
            holder.kill()


def fork_and_wait() -> None:
    child = os.fork()
    if child == 0:
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0


def interrupt_busy_sqlite(kind: str) -> None:
    database = f"{ROOT}/db"
    parameters = {"backend": "sqlite", "db_path": database, "busy_timeout_ms": 60_000}
    client = new_client()
    client.mount(kind, "/m", parameters)
    client.mkdir("/m/q")
    impatient = new_client()
    impatient.mount(kind, "/m", {**parameters, "busy_timeout_ms": 300})
    with locked_database(database) as holder:
        expect_interrupt(client.write, "/m/q/enqueue", b"x")
        expect_interrupt(client.mount, kind, "/again", parameters)
        start, running_start = time.monotonic(), clock.seconds
        with contextlib.suppress(stand_in.pyagfs().AGFSTimeoutError):
            raise AssertionError(impatient.mkdir("/m/other"))
        assert time.monotonic() - start >= 0.3 and clock.seconds - running_start < 3  # the default is 5 s
        # fork() holds the GIL while it waits for SQLite, and the main thread takes the GIL to run signal handlers.
        forking = threads.submit(lambda: (time.sleep(0.3), fork_and_wait(), time.sleep(0.3), holder.kill()))
        client.write("/m/q/enqueue", b"x")
        forking.result()


def redis_client(port: int):
    redis = {"endpoints": [f"redis://127.0.0.1:{port}"], "command_timeout_ms": 5000}
    client = new_client(
        cache={"runtime_enabled": True, "provider": "redis", "redis": redis}, pathlock={"provider": "cache"}
    )
    client.mount("queuefs", "/queue", {"backend": "cache", "service_name": "stalls"})
    client.mkdir("/queue/first")
    return client


def interrupt_redis(port: int) -> None:
    proxy = StallingProxy(port)
    client = redis_client(proxy.port)
    client.pathlock_release({}, client.pathlock_acquire_exact({}, "/local/a/f"))  # loads the scripts
    proxy.stall_at(b"/local/a/f")
    expect_interrupt(client.pathlock_acquire_exact, {}, "/local/a/f", stalled=proxy.stalled)
    expect_interrupt(client.write, "/queue/first/enqueue", b"x")
    expect_interrupt(client.read, "/queue/first/dequeue")
    expect_timeout(5 + SLACK_S, client.read, "/queue/first/size")
    proxy.resume()
    proxy.release()
    assert wait_until(lambda: not isinstance(client.read_many(["/queue/first/size"])[0], Exception))
    assert client.pathlock_is_locked({}, "/local/a/f"), "the abandoned request has taken the lock"
    client.pathlock_acquire_exact({}, "/local/a/f")


def interrupt_connecting_to_redis(_) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        redis = {"endpoints": [f"redis://127.0.0.1:{silent.getsockname()[1]}"], "connect_timeout_ms": 20_000}
        expect_interrupt(new_client, cache={"enabled": True, "provider": "redis", "redis": redis})


def lose_the_reply_to_mkdir(port: int) -> None:
    proxy = StallingProxy(port)
    client = redis_client(proxy.port)
    proxy.cut_reply_to = b"second"
    client.mkdir("/queue/second")
    assert proxy.cut_reply_to is None
    with contextlib.suppress(stand_in.pyagfs().AGFSAlreadyExistsError):
        raise AssertionError(client.mkdir("/queue/second"))


signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job starts with SIGINT ignored
globals()[sys.argv[2]](json.loads(sys.argv[3]))
print("done")
