"""A launcher of openviking-server that adds the route /script, for HTTP and for WebSockets.

A script is a JSON list of steps, which run in turn behind OpenViking's own middleware. A step is the name of a method
of Steps with its arguments. The reply lists the results that are not None.
Start it with `python -P`, or the modules of the harness could hide those of the server.
"""

import asyncio
import contextvars
import functools
import runpy
import sys
import time
import urllib.request

import fastapi

CTX = {"account_id": "default"}
postponed = []  # each has the event that resumes a task, and that task


class Steps:
    def __init__(self):
        from openviking.storage.viking_fs import get_viking_fs

        self.client, self.lease = get_viking_fs().agfs, None

    async def run(self, steps: list) -> list:
        results = [await getattr(self, name)(*arguments) for name, *arguments in steps]
        return [result for result in results if result is not None]

    async def read(self, path: str, *flags: str) -> str:
        try:
            return (await self.client.read_async(path, ctx=CTX | dict.fromkeys(flags, "true"))).decode()
        except Exception as error:
            return type(error).__name__

    async def call(self, method: str, *arguments) -> None:
        try:
            await asyncio.to_thread(getattr(self.client, method), *arguments, ctx=CTX)
        except Exception as error:
            assert "NotFound" in type(error).__name__, error

    async def is_directory(self, path: str) -> bool:
        return (await self.client.stat_async(path, ctx=CTX))["isDir"]

    async def write(self, path: str) -> None:
        await self.client.write_async(path, b"written", ctx=CTX)

    async def lock(self, path: str, kind: str) -> None:
        self.lease = await self.client.pathlock_acquire_batch_async(CTX, [{"path": path, "kind": kind}], 60.0)

    async def unlock(self) -> None:
        await self.client.pathlock_release_async(CTX, self.lease)

    async def visit(self, url: str) -> None:
        await asyncio.to_thread(lambda: urllib.request.urlopen(url).close())

    async def counters(self) -> dict:
        return self.client.cache_stats()["counters"]

    async def postpone(self, steps: list) -> None:
        """Starts a task that outlives this request, and runs `steps` when a later request calls resume()."""

        async def work() -> list:
            await resumed.wait()
            return await self.run(steps)

        postponed.append((resumed := asyncio.Event(), asyncio.create_task(work())))

    async def resume(self) -> list:
        resumed, task = postponed.pop()
        resumed.set()
        return await task

    async def detached(self, is_job: bool, steps: list) -> list:
        """Runs `steps` outside this request."""

        async def as_job() -> list:
            names = ("openviking.service.task.work_index", "openviking.service.task_work_index")
            module = next(sys.modules[name] for name in names if name in sys.modules)
            with module.bind_task_context(f"job{time.monotonic_ns()}", "default", "default"):
                return await self.run(steps)

        return await contextvars.Context().run(asyncio.create_task, as_job() if is_job else self.run(steps))

    async def disable(self, rule: str | None) -> bool:
        """Disables one rule of the early checks, or none. Returns False if this build cannot do that."""
        requests = sys.modules["ragfs_python._requests"]
        correct = vars(requests).setdefault("correct_new_request", requests._new_request)
        recent = {}

        def shared_for_a_second(root):
            return recent.setdefault((root.url_path, int(time.monotonic())), correct(root))

        def ignoring_results(root):
            request = correct(root)
            request._ignore_results()
            return request

        if rule == "drop_after_change" and not hasattr(self.client._native._Request, "_ignore_results"):
            return False
        variants = {None: correct, "sent_after_begin": shared_for_a_second, "drop_after_change": ignoring_results}
        requests._new_request = variants[rule]
        return True


async def run_http(request: fastapi.Request):
    return await Steps().run(await request.json())


async def run_websocket(socket: fastapi.WebSocket):
    await socket.accept()
    async for steps in socket.iter_json():
        await socket.send_json(await Steps().run(steps))


def with_routes(initialize):
    @functools.wraps(initialize)
    def initialize_and_add(app, *arguments, **options):
        initialize(app, *arguments, **options)
        app.add_api_route("/script", run_http, methods=["POST"])
        app.add_api_websocket_route("/script", run_websocket)

    return initialize_and_add


if __name__ == "__main__":
    fastapi.FastAPI.__init__ = with_routes(fastapi.FastAPI.__init__)
    del sys.argv[0]
    runpy.run_path(sys.argv[0], run_name="__main__")
