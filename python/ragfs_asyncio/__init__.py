"""An asyncio client for ragfs_python that answers memory hits without a thread (docs/reference/python.md).

Thread safety: an AsyncClient may be used by several event loops at once.
"""

import asyncio
import functools
from collections.abc import Callable, Coroutine
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Concatenate, ParamSpec, TypeVar

from ragfs_python import RAGFSBindingClient
from ragfs_python._inline import run_method

from ragfs_asyncio._index import GuardedChanges

__all__ = ["AsyncClient"]

_P = ParamSpec("_P")
_R = TypeVar("_R")


async def _acquire(client: RAGFSBindingClient, name: str, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
    """Runs a method that acquires a path lock. If the task is cancelled, a lock that is granted later is released."""

    def release(abandoned: Future[Any]) -> None:
        if not abandoned.cancelled() and abandoned.exception() is None:
            client.pathlock_release(None, abandoned.result())

    # Not the default executor: waiters could occupy all of its threads, and the lock's holder needs one to release it.
    executor = ThreadPoolExecutor(1, "ragfs-lock")
    work = executor.submit(functools.partial(getattr(client, name), *args, **kwargs))
    try:
        return await asyncio.wrap_future(work)
    except asyncio.CancelledError:
        executor.submit(release, work)  # runs after `work`; otherwise the lease would be renewed forever
        raise
    finally:
        executor.shutdown(wait=False)


def _method(
    method: Callable[Concatenate[RAGFSBindingClient, _P], _R],
    runner: Callable[..., Coroutine[Any, Any, Any]] = run_method,
) -> Callable[Concatenate["AsyncClient", _P], Coroutine[Any, Any, _R]]:
    """Turns a method of RAGFSBindingClient into a coroutine method of AsyncClient, which `runner` executes."""
    name = method.__name__

    async def call(self: "AsyncClient", /, *args: _P.args, **kwargs: _P.kwargs) -> Any:
        return await runner(self._guarded if hasattr(GuardedChanges, name) else self.sync, name, args, kwargs)

    call.__name__, call.__qualname__, call.__doc__ = name, f"AsyncClient.{name}", method.__doc__
    return call


class AsyncClient:
    """The methods of a RAGFSBindingClient as coroutines, with the same arguments, results and exceptions.

    A change that OpenViking's index would miss raises PermissionError, unless one of these options confirms it:
    accept_stale_index: remove, replace and move indexed files, although search then still returns their old content.
    accept_lost_acls: also move and copy resources that may have access rules, which their new names lack.
    """

    def __init__(self, client: RAGFSBindingClient, *, accept_stale_index: bool = False, accept_lost_acls: bool = False):
        self.sync = client
        self._guarded = GuardedChanges(client, accept_stale_index, accept_lost_acls)

    ls = _method(RAGFSBindingClient.ls)
    read = _method(RAGFSBindingClient.read)
    cat = _method(RAGFSBindingClient.cat)
    read_many = _method(RAGFSBindingClient.read_many)
    stat_many = _method(RAGFSBindingClient.stat_many)
    list_with_abstracts = _method(RAGFSBindingClient.list_with_abstracts)
    write_context = _method(RAGFSBindingClient.write_context)
    write = _method(RAGFSBindingClient.write)
    append = _method(RAGFSBindingClient.append)
    create = _method(RAGFSBindingClient.create)
    touch = _method(RAGFSBindingClient.touch)
    mkdir = _method(RAGFSBindingClient.mkdir)
    ensure_parent_dirs = _method(RAGFSBindingClient.ensure_parent_dirs)
    rm = _method(RAGFSBindingClient.rm)
    stat = _method(RAGFSBindingClient.stat)
    mv = _method(RAGFSBindingClient.mv)
    copy_within_mount = _method(RAGFSBindingClient.copy_within_mount)
    chmod = _method(RAGFSBindingClient.chmod)
    grep = _method(RAGFSBindingClient.grep)
    grep_files = _method(RAGFSBindingClient.grep_files)
    tree_directory = _method(RAGFSBindingClient.tree_directory)
    glob_directory = _method(RAGFSBindingClient.glob_directory)
    mount = _method(RAGFSBindingClient.mount)
    unmount = _method(RAGFSBindingClient.unmount)
    mounts = _method(RAGFSBindingClient.mounts)
    health = _method(RAGFSBindingClient.health)
    get_capabilities = _method(RAGFSBindingClient.get_capabilities)
    list_plugins = _method(RAGFSBindingClient.list_plugins)
    get_plugins_info = _method(RAGFSBindingClient.get_plugins_info)
    load_plugin = _method(RAGFSBindingClient.load_plugin)
    unload_plugin = _method(RAGFSBindingClient.unload_plugin)
    digest = _method(RAGFSBindingClient.digest)
    get_stats = _method(RAGFSBindingClient.get_stats)
    metrics = _method(RAGFSBindingClient.metrics)
    cache_stats = _method(RAGFSBindingClient.cache_stats)
    cache_invalidate = _method(RAGFSBindingClient.cache_invalidate)
    close = _method(RAGFSBindingClient.close)
    pathlock_acquire_exact = _method(RAGFSBindingClient.pathlock_acquire_exact, _acquire)
    pathlock_acquire_exact_batch = _method(RAGFSBindingClient.pathlock_acquire_exact_batch, _acquire)
    pathlock_acquire_tree = _method(RAGFSBindingClient.pathlock_acquire_tree, _acquire)
    pathlock_acquire_tree_batch = _method(RAGFSBindingClient.pathlock_acquire_tree_batch, _acquire)
    pathlock_acquire_exact_tree_batch = _method(RAGFSBindingClient.pathlock_acquire_exact_tree_batch, _acquire)
    pathlock_acquire_batch = _method(RAGFSBindingClient.pathlock_acquire_batch, _acquire)
    pathlock_as_borrowed = _method(RAGFSBindingClient.pathlock_as_borrowed)
    pathlock_refresh = _method(RAGFSBindingClient.pathlock_refresh)
    pathlock_release = _method(RAGFSBindingClient.pathlock_release)
    pathlock_release_selected = _method(RAGFSBindingClient.pathlock_release_selected)
    pathlock_to_handoff = _method(RAGFSBindingClient.pathlock_to_handoff)
    pathlock_handoff = _method(RAGFSBindingClient.pathlock_handoff)
    pathlock_adopt = _method(RAGFSBindingClient.pathlock_adopt, _acquire)
    pathlock_abandon = _method(RAGFSBindingClient.pathlock_abandon)
    pathlock_handle_mode = _method(RAGFSBindingClient.pathlock_handle_mode)
    pathlock_is_locked = _method(RAGFSBindingClient.pathlock_is_locked)
    pathlock_observe = _method(RAGFSBindingClient.pathlock_observe)
    git_commit = _method(RAGFSBindingClient.git_commit)
    git_restore = _method(RAGFSBindingClient.git_restore)
    git_show = _method(RAGFSBindingClient.git_show)
    git_log = _method(RAGFSBindingClient.git_log)
    git_diff_paths = _method(RAGFSBindingClient.git_diff_paths)
    git_diff_text = _method(RAGFSBindingClient.git_diff_text)
