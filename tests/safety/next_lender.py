"""Makes the installed OpenViking's module look like its successors, for snapshot_guards_worker.py.

As on OpenViking's main branch, it has no memfs and no create(), and most file methods exist only as NAME_async. As in
an open pull request, its listings have no times.
"""

import asyncio
import functools
import inspect

from ragfs_python import _lender

REMOVED = {"create", "touch", "chmod", "digest"}
ONLY_ASYNC = set("cat write append mkdir ensure_parent_dirs rm mv copy_within_mount grep tree_directory".split())


def without_times(result):
    if isinstance(result, list):
        return [without_times(item) for item in result]
    if isinstance(result, dict):
        return {key: without_times(item) for key, item in result.items() if key not in ("modTime", "timestamp_version")}
    return result


def install() -> None:
    real_class = _lender.load().RAGFSBindingClient

    class NextClient:
        def __init__(self, *arguments):
            self._real = real_class(*arguments)

        def mount(self, fstype, path, config=None):
            if fstype in ("memfs", "kvfs", "sqlfs"):
                raise RuntimeError(f"plugin error: Plugin '{fstype}' not registered")
            return self._real.mount(fstype, path, config)

        def __getattr__(self, name):
            if name in REMOVED | ONLY_ASYNC:
                raise AttributeError(name)
            if name.removesuffix("_async") not in ONLY_ASYNC:
                return getattr(self._real, name)
            method = getattr(self._real, name, None) or getattr(self._real, name.removesuffix("_async"))

            @functools.wraps(method)
            async def call(*arguments, **keywords):
                await asyncio.sleep(0)
                result = method(*arguments, **keywords)
                return without_times(await result if inspect.isawaitable(result) else result)

            return call

    _lender.load().RAGFSBindingClient = NextClient
