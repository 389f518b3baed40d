"""Answers reads from the memory cache on the event loop's thread, without starving other tasks or threads.

The remaining reads have threads of their own. In the default executor, a hit on a cache disk or in Redis would wait
behind writes, each of which occupies a thread for several requests to the backend.

Thread safety: each thread has its own state.
"""

import asyncio
import contextlib
import contextvars
import functools
import heapq
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any

# The non-blocking variant of each method. It answers from this process's memory: it returns the result, or raises if
# the path is known not to exist. Otherwise it returns None.
_ATTEMPTS = {
    "read": "_try_read",
    "cat": "_try_read",
    "stat": "_try_stat",
    "ls": "_try_ls",
    "tree_directory": "_try_tree_directory",
}
# These run even if they are cancelled while queued, because the lease would otherwise be renewed forever.
_NEVER_DROPPED = ("pathlock_release", "pathlock_release_selected")
_MAX_READ_THREADS = 32  # of each event loop, started on demand; a quarter of the default s3.max_calls
_MAX_WRITE_THREADS = 64  # likewise, for the other *_async methods, whose callers do not size the default executor
_BUDGET = 64  # small hits between two pauses
# A large result counts as one more hit per this many bytes or entries.
_UNITS_PER_HIT: dict[type, int] = {bytes: 16 * 1024, list: 16}


class _Pacer:
    """Makes the tasks of one event loop pause after a number of hits.

    An inline hit never suspends its task, so a loop of hits would starve all other tasks. asyncio.sleep(0) would let
    them run, but could still starve other threads. It releases the GIL only for a moment. A thread that wakes too late
    to take the GIL starts its wait again, and so never forces a switch.

    The pause is therefore a round trip to another thread. It does not use the default executor, where slow calls could
    delay it. All tasks share one budget, and the task that has waited longest is the first to get the next one.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop):
        self.loop = loop
        self.budget = _BUDGET
        self._executor = ThreadPoolExecutor(1, "ragfs-pause")  # its thread ends when this object is deleted
        self._waiters: list[tuple[int, asyncio.Future[None]]] = []  # a heap, by ticket
        self._tickets = itertools.count()
        self._resumed = _BUDGET  # waiters that got a part of the last budget
        self._is_pausing = False

    async def pause(self) -> None:
        """Returns when there is a budget."""
        ticket = next(self._tickets)
        while self.budget <= 0:
            woken = self.loop.create_future()
            heapq.heappush(self._waiters, (ticket, woken))
            self._start_pause()
            await woken
        self._resumed += 1

    def _start_pause(self) -> None:
        if self._waiters and not self._is_pausing:
            self.loop.run_in_executor(self._executor, lambda: None).add_done_callback(self._end_pause)
            self._is_pausing = True

    def _end_pause(self, _: object) -> None:
        # One task may use the whole budget, or each only one hit. Waking all of them would cost more than the hits.
        count = 2 * self._resumed or 1
        self._resumed, self._is_pausing = 0, False
        self.budget = 0  # otherwise one turn could use both the rest of this budget and the next
        self.loop.call_soon(setattr, self, "budget", _BUDGET)  # directly before the woken tasks, so no other takes it
        while self._waiters and count > 0:
            woken = heapq.heappop(self._waiters)[1]
            if not woken.cancelled():
                woken.set_result(None)
                count -= 1
        self.loop.call_soon(self._start_pause)


_thread_state = threading.local()


def _loop_state() -> Any:
    """Has the `pacer`, the `read_executor` and the `write_executor` of the running loop."""
    loop = asyncio.get_running_loop()
    pacer = getattr(_thread_state, "pacer", None)
    if pacer is None or pacer.loop is not loop:  # also in a child of fork(), which lacks the executors' threads
        _thread_state.pacer = _Pacer(loop)
        _thread_state.read_executor = ThreadPoolExecutor(_MAX_READ_THREADS, "ragfs-read")
        _thread_state.write_executor = ThreadPoolExecutor(_MAX_WRITE_THREADS, "ragfs-write")
    return _thread_state


def has_inline_variant(client: object, name: str) -> bool:
    """Whether the cache may answer the method `name` of `client`. A subclass or proxy may have overridden it."""
    return name in _ATTEMPTS and "_try_read" in vars(type(client))


async def try_inline(client: object, name: str, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
    """Returns the result of a call for which has_inline_variant() holds, or None if it needs a thread."""
    pacer = _loop_state().pacer
    if pacer.budget <= 0:
        await pacer.pause()
    try:
        result = getattr(client, _ATTEMPTS[name])(*args, **kwargs)
    except TypeError:  # wrong arguments: let the real method raise it, so that the message has its name
        return None
    except Exception:
        pacer.budget -= 1
        raise
    if result is not None:
        units = _UNITS_PER_HIT.get(type(result))
        pacer.budget -= 1 + (len(result) // units if units else 0)
    return result


async def run_method(
    client: object, name: str, args: tuple[Any, ...], kwargs: dict[str, Any], uses_default_executor: bool = True
) -> Any:
    """Calls the method `name` of `client`: inline if it is a memory hit, and otherwise on a thread."""
    executor = None if uses_default_executor else _loop_state().write_executor
    if has_inline_variant(client, name):
        result = await try_inline(client, name, args, kwargs)
        if result is not None:
            return result
        executor = _loop_state().read_executor
    elif name in _NEVER_DROPPED and not uses_default_executor:
        executor = _loop_state().read_executor  # writes that wait for the lock could occupy all of their threads
    call = functools.partial(contextvars.copy_context().run, getattr(client, name), *args, **kwargs)
    claim = threading.Lock()  # taken by whichever comes first: the thread or the cancellation
    loop = asyncio.get_running_loop()
    work = loop.run_in_executor(executor, lambda: call() if claim.acquire(blocking=False) else None)
    try:
        await asyncio.wait([work])
        return work.result()
    except asyncio.CancelledError:
        if name not in _NEVER_DROPPED and claim.acquire(blocking=False):
            work.cancel()
            raise
        # The thread cannot be stopped. Without this wait, the caller could release a lock before its write has ended.
        while not work.done():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.wait([work])
        work.exception()  # otherwise asyncio would log it
        raise
    finally:
        del work  # an exception refers to this frame, which would form a reference cycle with the future
