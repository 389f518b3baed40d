"""A helper process that holds one ragfs_python client (ours or upstream's) and executes calls sent by a test.

Running this file starts the process. Tests start and control it through the Peer class.
"""

import asyncio
import contextlib
import ctypes
import importlib
import itertools
import os
import pickle
import random
import select
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from harness import stand_in
from harness.support import NEW_PID_NAMESPACE, only_child, wait_until
from harness.workers import OURS, worker_env

TIMEOUT_S = 120.0
COUNTER = "/local/a/d/counter"
# The turns of Scripts.take_turns(): the paths of a lock set, their kind, and what the holder does besides counting.
TURNS = [
    (["/local/a/d"], "tree", None),
    ([COUNTER], "exact", None),
    (["/local/a/d"], "tree", "removal"),
    ([COUNTER, "/local/a/d/other"], "exact", None),
    (["/local/a"], "tree", "handoff"),
]


class Turn(NamedTuple):
    start_ns: int
    end_ns: int
    found: int  # the value of COUNTER at the start; 0 if it was missing
    left: int  # the same at the end


def read_turns(record: os.PathLike) -> list[Turn]:
    with open(record) as file:
        return [Turn(*map(int, line.split())) for line in file]


def check_turns(turns: list[Turn]) -> None:
    """`turns` are those of all processes, in the order of their starts."""
    for earlier, later in itertools.pairwise(turns):
        assert earlier.end_ns < later.start_ns, "two processes held conflicting locks"
        assert earlier.left == later.found, "an increment was lost"


class PeerError(Exception):
    """An exception raised in the peer process. The text is "Class: message"."""


class Peer:
    """Forwards method calls to Scripts or to the client. `pathlock_*` methods omit the prefix and `ctx`."""

    def __init__(
        self,
        mounts: dict,
        sections: dict,
        module=OURS,
        config: dict | None = None,
        has_own_pids: bool = False,
        release: tuple = (),
    ):
        """With `release`, our extension follows the lock rules of that OpenViking, such as (0, 6, 0)."""
        command = [*(NEW_PID_NAMESPACE if has_own_pids else []), sys.executable, __file__]
        self.process = subprocess.Popen(
            command, env={**os.environ, **worker_env(module, config)}, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        self.send("open", mounts, sections, release)
        try:
            self.receive()
        except PeerError:
            self.exit()
            raise
        self.pid = only_child(self.process.pid) if has_own_pids else self.process.pid

    def send(self, method: str, *arguments, **keywords) -> None:
        pickle.dump((method, arguments, keywords), self.process.stdin)
        self.process.stdin.flush()

    def receive(self):
        succeeded, value = pickle.load(self.process.stdout)
        if not succeeded:
            raise PeerError(value)
        return value

    def has_reply(self) -> bool:
        return bool(select.select([self.process.stdout], [], [], 0)[0])

    def __getattr__(self, method: str):
        def call(*arguments, **keywords):
            self.send(method, *arguments, **keywords)
            return self.receive()

        return call

    def suspend(self) -> None:
        self.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)

    def resume(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def exit(self) -> int:
        self.process.stdin.close()
        return self.process.wait(TIMEOUT_S)

    def kill(self) -> None:
        if self.process.poll() is None:
            os.kill(self.pid, signal.SIGKILL)
        self.process.wait()


def lease_ctx(lease: dict) -> dict:
    """Returns the `ctx` argument for a call that runs under `lease`."""
    return {"account_id": "a", "lease_ref": lease["lease_ref"]}


class Scripts:
    """Sequences of calls that run inside the peer."""

    def open(self, mounts: dict, sections: dict, release: tuple) -> None:
        stand_in.install()
        if "git" in sections:
            stand_in.lend()
        import ragfs_python

        config = {"service_name": "t", **sections}
        if release:
            self.client = importlib.import_module("ragfs_python._native").Client(
                config=config, openviking_release=release
            )
        else:
            self.client = ragfs_python.RAGFSBindingClient(config=config)
        self.conflict = sys.modules["openviking.storage.errors"].LockAcquisitionError
        for path, (plugin, parameters) in mounts.items():
            self.client.mount(plugin, path, parameters)

    def acquire(self, path: str, kind: str, timeout_s: float = 0.0) -> dict:
        """Acquires a lock as OpenViking does."""

        async def wait():
            return await self.client.pathlock_acquire_batch_async({}, [{"path": path, "kind": kind}], timeout_s)

        return asyncio.run(wait())

    def reacquire(self, handoff: dict) -> dict:
        """Locks the paths of a handoff again, as OpenViking does after a failed adoption."""

        async def wait():
            return await self.client.pathlock_reacquire_batch_async({}, handoff["covered_paths"], handoff["owner_id"])

        return asyncio.run(wait())

    def conflicting_owners(self, path: str) -> list:
        """Returns whom a blocking lock, an awaited lock and a write of `path` name as the cause of their conflict."""
        owners = []
        for call in (
            lambda: self.client.pathlock_acquire_exact({}, path),
            lambda: self.acquire(path, "exact"),
            lambda: self.client.write(path, b""),
        ):
            try:
                call()
            except self.conflict as error:
                owners.append(error.conflicting_owner)
        return owners

    def observe_while_waiting(self, path: str, accounts: list) -> list:
        """The first account locks `path`, and the second waits for it. Returns the report of each account."""
        contexts = [{"account_id": account} for account in accounts]

        async def observe():
            lease = self.client.pathlock_acquire_exact(contexts[0], path)
            waiter = self.client.pathlock_acquire_batch_async(contexts[1], [{"path": path, "kind": "tree"}], TIMEOUT_S)
            assert wait_until(lambda: self.client.pathlock_observe()["waiting_locks"] == 1)
            reports = [self.client.pathlock_observe(ctx, True) for ctx in contexts]
            self.client.pathlock_release({}, lease)
            self.client.pathlock_release({}, await waiter)
            return reports

        return asyncio.run(observe())

    def try_acquire(self, paths: list, kind: str, delay_s: float = 0.0) -> dict | None:
        time.sleep(max(delay_s, 0))
        try:
            return self.client.pathlock_acquire_batch({}, [{"path": path, "kind": kind} for path in paths])
        except self.conflict:
            return None
        except stand_in.pyagfs().AGFSInternalError as error:
            # Only upstream has this text. It reports a conflict in this way if the other lock ends before it is read.
            if "failed to create lock token" not in str(error):
                raise
            return None

    def acquire_in_tasks(self, paths: list) -> list:
        """Acquires and releases each path in its own task. Returns the indexes in the order of the grants."""
        granted = []

        async def lock(index, path):
            lease = await self.client.pathlock_acquire_batch_async({}, [{"path": path, "kind": "exact"}], TIMEOUT_S)
            granted.append(index)
            await asyncio.to_thread(self.client.pathlock_release, {}, lease)

        async def lock_all():
            await asyncio.gather(*(lock(*item) for item in enumerate(paths)))

        asyncio.run(lock_all())
        return granted

    def adopt_in_threads(self, handoffs: list) -> list:
        with ThreadPoolExecutor(len(handoffs)) as pool:
            return list(pool.map(lambda handoff: self.client.pathlock_adopt({}, handoff), handoffs))

    def increment(self, counter: str, path: str, kind: str, rounds: int) -> None:
        for _ in range(rounds):
            lease = self.acquire(path, kind, TIMEOUT_S)
            number = int(self.client.read(counter, ctx={"account_id": "a"}))
            time.sleep(0.002)
            self.client.write(counter, b"%d" % (number + 1), ctx=lease_ctx(lease))
            self.client.pathlock_release({}, lease)

    def take_turns(self, record: os.PathLike, stop: os.PathLike, first: int, removes: bool = True) -> None:
        """Increments COUNTER until `stop` exists. Appends the fields of each Turn to `record`, as one line."""
        turns = [turn for turn in TURNS if removes or turn[2] != "removal"]
        for paths, kind, action in itertools.islice(itertools.cycle(turns), first, None):
            while not (lease := self.try_acquire(paths, kind, random.uniform(0, 0.05))):
                pass
            start_ns, found = time.monotonic_ns(), 0
            with contextlib.suppress(stand_in.pyagfs().AGFSNotFoundError):
                found = int(self.client.read(COUNTER))
            if action == "handoff":
                handoff = self.client.pathlock_to_handoff({}, lease)
                self.client.pathlock_handoff({}, lease)
                lease = self.client.pathlock_adopt({}, handoff)
            end_ns, left = time.monotonic_ns(), 0
            if action == "removal":
                self.client.rm(paths[0], True, ctx=lease_ctx(lease))
            try:
                self.client.write(COUNTER, b"%d" % (found + 1), ctx=lease_ctx(lease))
                end_ns, left = time.monotonic_ns(), found + 1
            except Exception as error:
                # A contender's file in the removed tree ends the lock set; see "Removing a locked tree" in locks.md.
                if action != "removal" or "was lost" not in str(error):
                    raise
            with open(record, "a") as file:
                print(*Turn(start_ns, end_ns, found, left), file=file)
            self.client.pathlock_release({}, lease)
            if os.path.exists(stop):
                return

    def acquire_each(self, paths: list) -> dict:
        leases = {}
        for path in paths:
            with contextlib.suppress(self.conflict):
                leases[path] = self.client.pathlock_acquire_exact({}, path)
        return leases

    def write_while_waiting(self, path: str, tree: str, seconds: float) -> None:
        async def both():
            waiter = self.client.pathlock_acquire_batch_async({}, [{"path": tree, "kind": "tree"}], seconds)
            while not waiter.done():
                self.client.write(path, b"x")
                await asyncio.sleep(0)
            assert isinstance(waiter.exception(), self.conflict)

        asyncio.run(both())

    def hold_gil(self, fifo: str) -> None:
        """Holds the GIL for as long as the test keeps `fifo` open."""
        with open(fifo, "rb") as pipe:
            assert ctypes.PyDLL(None).read(pipe.fileno(), ctypes.create_string_buffer(1), 1) == 0

    def fork_children(self, lease: dict, count: int) -> None:
        """Forks while other threads take locks. No child may be able to use the parent's lease."""
        done, working = threading.Event(), set()

        def churn(path):
            while not done.is_set():
                own = self.acquire(path, "exact", TIMEOUT_S)
                assert self.client.pathlock_refresh({}, own) == "refreshed"
                self.client.pathlock_release({}, own)
                working.add(path)

        pool = ThreadPoolExecutor(2)
        churning = [pool.submit(churn, f"/local/a/busy{i}") for i in range(2)]
        try:
            assert wait_until(lambda: len(working) == 2)
            for number in range(count):
                if (child := os.fork()) == 0:
                    signal.alarm(int(TIMEOUT_S))
                    try:
                        self.check_child(lease, f"/local/a/child{number}")
                        os._exit(0)
                    except BaseException:
                        sys.excepthook(*sys.exc_info())
                        os._exit(1)
                assert os.waitpid(child, 0)[1] == 0
        finally:
            done.set()
            pool.shutdown()
            for future in churning:
                future.result()

    def check_child(self, lease: dict, path: str) -> None:
        for call in (
            lambda: self.client.pathlock_release({}, lease),
            lambda: self.client.pathlock_refresh({}, lease),
            lambda: self.client.write("/local/a/d/f", b"child", ctx=lease_ctx(lease)),
        ):
            try:
                call()
            except Exception as error:
                assert lease["lease_ref"] in str(error), error
            else:
                raise AssertionError("the child used its parent's lease")
        own = self.acquire(path, "exact")
        assert own["owner_id"] != lease["owner_id"]
        self.client.write(path, b"child", ctx=lease_ctx(own))
        self.client.pathlock_release({}, own)
        self.client.close()

    def fork_holder(self, path: str) -> int:
        """Returns the ID of a child that holds a lock until the test closes this process's input."""
        ready, signal_ready = os.pipe()
        if (child := os.fork()) == 0:
            self.acquire(path, "exact")
            os.write(signal_ready, b".")
            hangup = select.poll()  # a read would take a part of the parent's next request
            hangup.register(sys.stdin, select.POLLHUP)
            hangup.poll()
            os._exit(0)
        os.close(signal_ready)
        assert os.read(ready, 1) == b"."
        return child

    def fork_and_destroy_client(self) -> None:
        if (child := os.fork()) == 0:
            del self.client
            sys.exit(0)
        assert os.waitpid(child, 0)[1] == 0

    def call(self, method: str, arguments: tuple, keywords: dict):
        if hasattr(self, method):
            return getattr(self, method)(*arguments, **keywords)
        if hasattr(self.client, "pathlock_" + method):
            return getattr(self.client, "pathlock_" + method)({}, *arguments, **keywords)
        return getattr(self.client, method)(*arguments, **keywords)


def main() -> None:
    scripts = Scripts()
    while sys.stdin.buffer.peek(1):
        try:
            result = True, scripts.call(*pickle.load(sys.stdin.buffer))
        except Exception as error:
            result = False, f"{type(error).__name__}: {error}"
        pickle.dump(result, sys.stdout.buffer)
        sys.stdout.buffer.flush()


if __name__ == "__main__":
    main()
