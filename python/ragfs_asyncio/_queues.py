"""Lets a poll of an empty queue wait for the next message (docs/guides/openviking.md).

Each queue of OpenViking has one worker with its own event loop. The worker dequeues until the queue is empty, pauses,
checks its stop event, and starts again. One such pass is called a round here. Without the wait, a job is delayed by
half a pause on average.

OpenViking relies on its polls in four ways, and the wait keeps all of them:
- The worker sees its stop event only between two rounds. All waits of a round therefore end within a second.
- The pause is the only delay before a job's retry. An enqueue by the worker itself therefore does not wake it, and
  whatever else ends the wait, the queue is not read until a pause has passed since the last delivery.
- Requests to summarize one directory are merged while they wait for a poll. Starting each at once would double the
  model calls for a burst of writes, so these messages are treated like retries.
- A writer enqueues before it releases its path lock, which the job may need. The worker is therefore woken only after
  that release.

Thread safety: `run()` may be called by several event loops at once. A race on a `_Queue`'s times only shifts a poll.
"""

import asyncio
import collections
import contextlib
import math
import os
import re
import threading
import time
import weakref
from collections.abc import Awaitable, Callable
from typing import Any

from ragfs_python import RAGFSBindingClient

_MOUNT = "/queue/"
_EMPTY = {"dequeue": b"{}", "size": b"0"}  # by control file
_MERGEABLE = re.compile(rb'"coalesce_key": "[^"]')
_PAUSE_S = 0.2  # of OpenViking's workers
_LONG_PAUSES_S = {"SessionCommit": 1.0, "ExternalTask": 1.0}
_ROUND_S = 0.98
_CHECK_S = 0.19  # below _PAUSE_S, so that a message from another process waits no longer than it does for a poll
_IDLE_CHECKS = 20  # the watcher's thread ends after this many checks without a waiter
_RELEASE_START_S = 0.001  # lets a writer get from its enqueue to its release


class _Waiter:
    """One wait. `woken` becomes True if the queue should be read, and False if the wait has ended without a message."""

    def __init__(self, client: RAGFSBindingClient, path: str, end_s: float):
        self.client, self.path, self.end_s = client, path, end_s
        self.woken: asyncio.Future[bool] = asyncio.get_running_loop().create_future()

    def wake(self, should_read: bool = True) -> None:
        """May be called from any thread."""

        def resolve() -> None:
            if not self.woken.done():
                self.woken.set_result(should_read)

        with contextlib.suppress(RuntimeError):  # the loop has been closed
            self.woken.get_loop().call_soon_threadsafe(resolve)


class _Watcher:
    """Finds the messages of other processes. One thread checks all queues, which is far cheaper than their polls."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._waiters: set[_Waiter] = set()
        self._is_running = False

    def add(self, waiter: _Waiter) -> None:
        with self._lock:
            if not self._is_running:
                threading.Thread(target=self._run, name="ragfs-queues", daemon=True).start()
                self._is_running = True
            self._waiters.add(waiter)

    def remove(self, waiter: _Waiter) -> None:
        with self._lock:
            self._waiters.discard(waiter)

    def _run(self) -> None:
        idle_checks, next_s = 0, time.monotonic() + _CHECK_S
        while True:
            time.sleep(max(0.0, next_s - time.monotonic()))
            next_s = time.monotonic() + _CHECK_S
            with self._lock:
                waiters = list(self._waiters)
                idle_checks = 0 if waiters else idle_checks + 1
                if idle_checks == _IDLE_CHECKS:
                    self._is_running = False
                    return
            while waiters:
                self._check(waiters.pop(), next_s)

    def _check(self, waiter: _Waiter, next_check_s: float) -> None:
        try:
            should_read = waiter.client.read(f"{waiter.path}/size") != _EMPTY["size"]
        except Exception:  # the waiter's own read reports the error
            should_read = True
        # A wait ends directly after a check, so that only the worker's pause lies between this check and its next poll.
        if should_read or next_check_s >= waiter.end_s:
            self.remove(waiter)
            waiter.wake(should_read)


class _Queue:
    """The state of one queue of one client. Times are those of time.monotonic()."""

    def __init__(self, path: str, pause_s: float):
        self.path, self.pause_s = path, pause_s
        self.worker: int | None = None  # the thread of the last poll
        self.waiters: set[_Waiter] = set()
        self.wakes = 0
        self.taken: collections.deque[bytes] = collections.deque()  # dequeued, but not yet delivered
        self.delivered_s = self.held_until_s = self.round_end_s = -math.inf

    def wake(self, *_: object) -> None:
        self.wakes += 1
        for waiter in self.waiters.copy():
            waiter.wake()

    async def poll(self, client: RAGFSBindingClient, control: str, kwargs: dict[str, Any]) -> bytes:
        self.worker = threading.get_ident()
        # Within a round, the worker's next dequeue directly follows a delivery.
        if time.monotonic() > self.delivered_s + _PAUSE_S / 2 or self.round_end_s == -math.inf:
            self.round_end_s = time.monotonic() + _ROUND_S
        end_s = self.round_end_s
        while True:
            wakes = self.wakes
            reply = await self._read(client, control, kwargs)
            if reply != _EMPTY[control]:
                self.delivered_s = time.monotonic()
                return reply
            # A wait needs time for one check by the watcher, and for the pause before a retry of the last job.
            if max(time.monotonic() + _CHECK_S, self.delivered_s + self.pause_s) >= end_s:
                break
            if not await self._wait(_Waiter(client, self.path, end_s), wakes):
                break
            await asyncio.sleep(self.held_until_s - time.monotonic())
        self.round_end_s = -math.inf
        return _EMPTY[control]

    async def _read(self, client: RAGFSBindingClient, control: str, kwargs: dict[str, Any]) -> bytes:
        path = f"{self.path}/{control}"
        if control == "size":
            return b"%d" % (int(await asyncio.to_thread(client.read, path, **kwargs)) + len(self.taken))

        def take() -> None:  # if the caller is cancelled meanwhile, the next dequeue gets the message
            if (message := client.read(path, **kwargs)) != _EMPTY[control]:
                self.taken.append(message)

        if not self.taken:
            await asyncio.to_thread(take)
        try:
            return self.taken.popleft()
        except IndexError:
            return _EMPTY[control]

    async def _wait(self, waiter: _Waiter, wakes: int) -> bool:
        """`wakes` is the count before the last read, so that an enqueue during that read is not missed."""
        # The watcher normally ends the wait first, but its check can hang.
        timer = asyncio.get_running_loop().call_later(waiter.end_s - time.monotonic(), waiter.wake, False)
        self.waiters.add(waiter)
        try:
            _process.watcher.add(waiter)
            return self.wakes != wakes or await waiter.woken
        finally:
            _process.watcher.remove(waiter)
            self.waiters.discard(waiter)
            timer.cancel()


class _Process:
    def __init__(self) -> None:
        self.watcher = _Watcher()
        self.queues: weakref.WeakKeyDictionary[RAGFSBindingClient, dict[str, _Queue]] = weakref.WeakKeyDictionary()
        self.releases: set[asyncio.Future[None]] = set()  # one for each lock release in progress


_process = _Process()
os.register_at_fork(after_in_child=lambda: _Process.__init__(_process))  # a child has no watcher and no workers


async def _release(call: Callable[[], Awaitable[Any]]) -> Any:
    done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    _process.releases.add(done)
    try:
        return await call()
    finally:
        _process.releases.discard(done)
        done.set_result(None)


async def _enqueue(queue: _Queue, message: object, call: Callable[[], Awaitable[Any]]) -> Any:
    if queue.worker == threading.get_ident() or (isinstance(message, bytes) and _MERGEABLE.search(message)):
        queue.held_until_s = queue.delivered_s + queue.pause_s
        return await call()
    loop = asyncio.get_running_loop()

    def wake_after_releases() -> None:
        if releases := [done for done in _process.releases.copy() if done.get_loop() is loop]:
            asyncio.gather(*releases).add_done_callback(queue.wake)
        else:
            queue.wake()

    result = await call()
    loop.call_later(_RELEASE_START_S, wake_after_releases)
    return result


def run(
    client: object, name: str, args: tuple[Any, ...], kwargs: dict[str, Any], call: Callable[[], Awaitable[Any]]
) -> Awaitable[Any] | None:
    """Runs a call that concerns the waits, and returns None for any other. `call` is OpenViking's way to run it."""
    if type(client) is not RAGFSBindingClient:  # a subclass or proxy may have overridden the methods
        return None
    if name == "pathlock_release":
        return _release(call)
    if name not in ("read", "write") or not args or not isinstance(args[0], str) or not args[0].startswith(_MOUNT):
        return None
    path, _, control = args[0].rpartition("/")
    queues = _process.queues.setdefault(client, {})
    if name == "write":
        if control == "clear" and path in queues:
            queues[path].taken.clear()
        return _enqueue(queues[path], args[-1], call) if control == "enqueue" and path in queues else None
    # A worker that runs one job at a time polls the size instead, and has no pause between its jobs. Other code also
    # reads the size, and must not wait. Python names a thread after its function.
    is_serial_poll = control == "size" and threading.current_thread().name.endswith("(_queue_worker_loop)")
    if len(args) > 1 or not (control == "dequeue" or is_serial_poll):
        return None
    if path not in queues:
        pause_s = 0.0 if is_serial_poll else _LONG_PAUSES_S.get(path.rpartition("/")[2], _PAUSE_S)
        queues.setdefault(path, _Queue(path, pause_s))
    return queues[path].poll(client, control, kwargs)
