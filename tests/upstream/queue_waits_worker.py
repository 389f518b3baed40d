"""Tests the waits of the asyncio adapter with OpenViking's own queue workers. Argument: an empty directory.

A scenario shows that a wait was ended by a certain event, by switching off the other ways to end it. So no assertion
needs a fast machine.
"""

import asyncio
import contextlib
import json
import queue
import sys
import time
from unittest import mock

import ragfs_asyncio.openviking
from openviking.pyagfs import AsyncAGFSClient
from openviking.storage.queuefs.named_queue import DequeueHandlerBase
from openviking.storage.queuefs.process_result import ProcessResult
from openviking.storage.queuefs.queue_manager import QueueManager
from openviking.storage.queuefs.semantic_msg import SemanticMsg
from ragfs_asyncio import _queues
from ragfs_python import RAGFSBindingClient

TIMEOUT_S = 60
NEVER_S = 1000

assert ragfs_asyncio.openviking.install()
client = RAGFSBindingClient(config={"service_name": "s"})
client.mount("queuefs", "/queue", {"backend": "sqlite", "db_path": f"{sys.argv[1]}/queue.db"})
client.mount("localfs", "/local", {"local_dir": sys.argv[1]})
agfs = AsyncAGFSClient(client)


@contextlib.contextmanager
def long_waits(check_s: float = NEVER_S):
    """Afterwards, a wait never ends by itself. By default, the watcher never checks a queue either."""
    with (
        mock.patch.multiple(_queues, _ROUND_S=10 * NEVER_S, _CHECK_S=check_s),
        mock.patch.object(_queues._process, "watcher", _queues._Watcher()),
    ):
        yield


async def until(condition) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline
        await asyncio.sleep(0.005)


def waiters(name: str) -> set:
    state = _queues._process.queues.get(client, {}).get(f"/queue/{name}")
    return state.waiters.copy() if state else set()


class Jobs(DequeueHandlerBase):
    """Runs OpenViking's worker for one queue. `results` gets what `work(data)` returns for each job."""

    def __init__(self, name: str, work):
        self.name, self.work, self.results = name, work, queue.Queue()
        self.manager = QueueManager(client)
        self.queue = self.manager.get_queue(name, dequeue_handler=self, allow_create=True)

    async def on_dequeue(self, data):
        self.results.put(await self.work(data["data"]))
        return ProcessResult.success()

    async def next_result(self):
        return await asyncio.to_thread(self.results.get, timeout=TIMEOUT_S)

    def __enter__(self):
        self.manager.start()
        return self

    def __exit__(self, *_error):
        def end_waits():
            for waiter in waiters(self.name):
                waiter.wake(False)
            return any(thread.is_alive() for thread in self.manager._queue_threads.values())

        for event in self.manager._queue_stop_events.values():
            event.set()
        while end_waits():
            time.sleep(0.01)
        self.manager.stop()


async def echo(data: str) -> str:
    return data


async def an_enqueue_wakes_the_worker():
    for name in ("parallel", QueueManager.DATA_CLEANUP):  # the second worker runs one job at a time
        with long_waits(), Jobs(name, echo) as jobs:
            for data in ("first", "second"):
                await until(lambda: waiters(name))
                assert await jobs.queue.size() == 0, "only the worker waits"
                assert client.read(f"/queue/{name}/dequeue") == b"{}", "the module does not wait"
                await jobs.queue.enqueue(data)
                assert await jobs.next_result() == data


async def the_watcher_finds_a_message_of_another_process():
    assert _queues._CHECK_S <= QueueManager(client)._poll_interval
    with long_waits(_queues._CHECK_S), Jobs("foreign", echo) as jobs:
        await until(lambda: waiters("foreign"))
        client.write("/queue/foreign/enqueue", b"unannounced")
        assert await jobs.next_result() == "unannounced"


async def a_job_starts_after_its_writer_has_released_the_lock():
    async def is_locked(path: str) -> bool:
        return client.pathlock_is_locked({}, path)

    def slow_release(*arguments):
        time.sleep(0.1)
        release(*arguments)

    release = RAGFSBindingClient.pathlock_release
    with (
        long_waits(),
        Jobs("locked", is_locked) as jobs,
        mock.patch.object(RAGFSBindingClient, "pathlock_release", slow_release),
    ):
        await until(lambda: waiters("locked"))
        lease = await agfs.pathlock_acquire_exact("/local/file")
        await jobs.queue.enqueue("/local/file")
        await agfs.pathlock_release(lease)
        assert await jobs.next_result() is False


async def run_first_job(jobs: Jobs) -> float:
    """Returns a time before the job's delivery. The worker's next wait has no wake-up pending."""
    await until(lambda: waiters(jobs.name))
    start_s = time.monotonic()
    await jobs.queue.enqueue("first try")
    assert await jobs.next_result() == "first try"
    return start_s


async def check_pause(jobs: Jobs, start_s: float, pause_s: float, held) -> None:
    """`held` has been enqueued. It must not run before the next wake-up, nor before `start_s + pause_s`."""
    await asyncio.sleep(0.05)
    assert await jobs.queue.size() == 1, "the worker was not woken"
    await jobs.queue.enqueue("other")
    assert await jobs.next_result() == held
    assert time.monotonic() - start_s >= pause_s
    assert await jobs.next_result() == "other"


async def a_retry_keeps_its_pause():
    async def fail_once(data: str) -> str:
        if data == "first try":
            await until(lambda: waiters(jobs.name))
            await jobs.queue.enqueue("retry")
        return data

    for name, pause_s in (("retried", 0.2), (QueueManager.SESSION_COMMIT, QueueManager._REQUEUE_POLL_INTERVAL)):
        with long_waits(), Jobs(name, fail_once) as jobs:
            start_s = await run_first_job(jobs)
            await check_pause(jobs, start_s, pause_s, "retry")


async def requests_for_a_summary_have_time_to_merge():
    message = SemanticMsg(uri="viking://resources/a", context_type="resource", coalesce_key="a").to_dict()
    with long_waits(), Jobs("merged", echo) as jobs:
        start_s = await run_first_job(jobs)
        await until(lambda: waiters(jobs.name))
        await jobs.queue.enqueue(message)
        await check_pause(jobs, start_s, 0.2, json.dumps(message))


async def a_cancelled_dequeue_loses_no_message():
    def dequeue():
        return asyncio.ensure_future(agfs.read("/queue/cancelled/dequeue"))

    async def cancel(task):
        task.cancel()
        await asyncio.wait([task])
        assert task.cancelled()

    client.mkdir("/queue/cancelled")
    with long_waits():
        waiting = dequeue()
        await until(lambda: waiters("cancelled"))
        await agfs.write("/queue/cancelled/enqueue", b"during the wait")
        await cancel(waiting)
        assert json.loads(await dequeue())["data"] == "during the wait"

        client.write("/queue/cancelled/enqueue", b"during the read")
        reading = dequeue()
        await asyncio.sleep(0)
        while client.read("/queue/cancelled/size") != b"0":  # blocks the loop, so the task cannot get its result
            time.sleep(0.001)
        await cancel(reading)
        assert json.loads(await dequeue())["data"] == "during the read"

    queue = _queues._process.queues[client]["/queue/cancelled"]
    queue.taken.append(b"left by a cancelled dequeue")
    assert await queue.poll(client, "size", {}) == b"1"  # as a serial worker asks
    await agfs.write("/queue/cancelled/clear", b"")
    assert not queue.taken


async def all_waits_of_a_round_share_one_second():
    """Otherwise, a steady stream of jobs would keep a worker from seeing its stop event."""
    client.mkdir("/queue/stream")
    start_s = None
    while True:
        asked_s = time.monotonic()
        timer = asyncio.get_running_loop().call_later(0.05, client.write, "/queue/stream/enqueue", b"job")
        with mock.patch.object(_queues, "_PAUSE_S", NEVER_S):  # a stall of this process must not start a new round
            _queues._process.queues[client].setdefault("/queue/stream", _queues._Queue("/queue/stream", 0.2))
            reply = await agfs.read("/queue/stream/dequeue")
        timer.cancel()
        if reply == b"{}":
            break
        start_s = start_s or time.monotonic()
        assert asked_s < start_s + TIMEOUT_S
        assert _queues._process.queues[client]["/queue/stream"].round_end_s < start_s + 1


async def main():
    await an_enqueue_wakes_the_worker()
    await the_watcher_finds_a_message_of_another_process()
    await a_job_starts_after_its_writer_has_released_the_lock()
    await a_retry_keeps_its_pause()
    await requests_for_a_summary_have_time_to_merge()
    await a_cancelled_dequeue_loses_no_message()
    await all_waits_of_a_round_share_one_second()


asyncio.run(main())
print("done")
