"""The forms of a stat in the Python module, for the command `run` of a Node. Each raises if the path is missing."""

import asyncio
from typing import Any


def stat(client: Any, path: str) -> None:
    client.stat(path)


def stat_async(client: Any, path: str) -> None:
    """Tries the non-blocking form first, as OpenViking's calls do."""
    asyncio.run(client.stat_async(path))


def stat_many(client: Any, path: str) -> None:
    (result,) = client.stat_many([path])
    if isinstance(result, Exception):
        raise result
