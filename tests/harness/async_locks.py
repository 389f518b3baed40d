"""Asynchronous lock calls, which run inside a Node (nodes.py) through its command `run`."""

import asyncio


def lock_together(client, path: str, timeouts_s: list[float]) -> list[str]:
    """Requests an exact lock of `path` once for each timeout, all at once. Returns "locked" or the error of each."""

    async def lock(timeout_s: float) -> str:
        lease = await client.pathlock_acquire_batch_async({}, [{"path": path, "kind": "exact"}], timeout_s)
        client.pathlock_release({}, lease)
        return "locked"

    async def lock_all() -> list:
        return await asyncio.gather(*map(lock, timeouts_s), return_exceptions=True)

    return list(map(str, asyncio.run(lock_all())))
