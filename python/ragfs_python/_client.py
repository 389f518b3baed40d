"""RAGFSBindingClient: the class that OpenViking constructs (docs/reference/python.md).

Thread safety: threads and event loops may share a client.
"""

from __future__ import annotations

import functools
import importlib
import inspect
import logging
import os
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar

from . import _host, _lender, _plan, _requests, _verdict
from ._inline import run_method
from ._lender import Arguments, Mount
from ._methods import FileMethods, LockMethods
from ._routes import Routes, normalize_mount_path

if TYPE_CHECKING:
    from ._native import _Context, _Mount

_P = ParamSpec("_P")
_R = TypeVar("_R")


def _asynchronous(
    method: Callable[Concatenate[Any, _P], _R],
) -> Callable[Concatenate[Any, _P], Coroutine[Any, Any, _R]]:
    """Makes the method NAME_async, which answers a hit in memory without a thread."""
    name = method.__name__

    async def call(self: Any, /, *args: _P.args, **kwargs: _P.kwargs) -> Any:
        if name == "read" and args and (queues := self._routes.queues) and (read := queues.native_read(args[0])):
            return await read(*args, **kwargs)
        return await run_method(self, name, args, kwargs, uses_default_executor=False)

    setattr(call, "__signature__", inspect.signature(method))
    call.__name__, call.__qualname__ = f"{name}_async", f"RAGFSBindingClient.{name}_async"
    return call


def _snapshot_method(name: str) -> Callable[..., Any]:
    def call(self: RAGFSBindingClient, /, **arguments: Any) -> Any:
        return self._routes.snapshots.call(name, arguments)

    call.__name__, call.__qualname__ = name, f"RAGFSBindingClient.{name}"
    return call


class RAGFSBindingClient(FileMethods, LockMethods):
    """A tree of mounts with a cache. The methods that this class lacks are borrowed from OpenViking's own module."""

    def __init__(
        self, config_path: str | None = None, config: dict[str, Any] | None = None, git_config_path: str | None = None
    ) -> None:
        if config is not None and not isinstance(config, dict):
            raise TypeError("argument 'config': object cannot be cast as 'dict'")
        self._arguments = Arguments(config_path, config, git_config_path)
        try:
            plan = _plan.make_plan(RAGFSBindingClient, self._arguments, _host.is_active())
        except _plan.UnsupportedError as reason:
            self._fall_back(reason)
            return
        self._routes = Routes(RAGFSBindingClient, self._arguments, plan)
        self._native, self._calls = self._routes.native, self._routes.calls
        vars(self).update(self._routes.passed_through)
        if _host.is_active():
            self._calls = _requests.within_requests(self._calls)
            vars(self).update(_requests.wrap_unknown(self._routes.passed_through))
        if plan.unknown:
            _host.log.warning("%s", plan.line())
        elif plan.release:
            _host.announce(plan.line())
        _set_up_inline_hits(self._native._settings()["has_cache"])

    def _fall_back(self, reason: _plan.UnsupportedError, mounts: tuple[Mount, ...] = ()) -> None:
        """Turns this object into a client of OpenViking's own module, unless that would do harm."""
        arguments = self._arguments
        refusal = _verdict.refuse(reason, arguments.config_path)
        _host.log.log(logging.ERROR if refusal.stops else logging.WARNING, "%s", refusal.message)
        if refusal.stops:
            raise RuntimeError(refusal.message) from None
        if "_routes" in vars(self):
            self.close()
        vars(self).clear()
        setattr(self, "__class__", _UpstreamClient)
        options = {name: value for name, value in vars(arguments).items() if value is not None}
        vars(self)["_client"] = client = _lender.load().RAGFSBindingClient(**options)
        for mount in mounts:
            client.mount(mount.fstype, mount.path, mount.parameters)

    def mount(self, fstype: str, path: str, config: dict[str, Any] | None = None) -> dict[str, Any]:
        if not (isinstance(fstype, str) and isinstance(path, str) and isinstance(config, dict | None)):
            return self._native.mount(fstype, path, config)  # raises the TypeError
        mount = Mount(fstype, normalize_mount_path(path), dict(config or {}))
        try:
            if _host.is_caller():
                _plan.check_mount(self._routes.plan, mount)
            return self._routes.mount(mount, path, config)
        except _plan.UnsupportedError as reason:
            self._fall_back(reason, tuple(self._routes.mounts.values()))
        return self.mount(fstype, path, config)

    def unmount(self, path: str) -> dict[str, Any]:
        return self._routes.unmount(path)

    def mounts(self) -> list[_Mount]:
        return self._routes.mount_list()

    def health(self) -> dict[str, str]:
        return {**self._native.health(), **self._routes.snapshots.health()}

    def get_stats(self, path: str | None = None) -> dict[str, Any]:
        stats: dict[str, Any] = self._routes.stats(path)
        return stats

    def metrics(self) -> list[dict[str, Any]]:
        return self._routes.metrics()

    def close(self) -> None:
        self._routes.close()

    # Defined here, because _inline.py takes this name as proof that no subclass has overridden the reads.
    _try_read = FileMethods._try_read

    read_async = _asynchronous(FileMethods.read)
    cat_async = _asynchronous(FileMethods.cat)
    stat_async = _asynchronous(FileMethods.stat)
    ls_async = _asynchronous(FileMethods.ls)
    tree_directory_async = _asynchronous(FileMethods.tree_directory)
    glob_directory_async = _asynchronous(FileMethods.glob_directory)
    grep_async = _asynchronous(FileMethods.grep)
    grep_files_async = _asynchronous(FileMethods.grep_files)
    write_async = _asynchronous(FileMethods.write)
    append_async = _asynchronous(FileMethods.append)
    mkdir_async = _asynchronous(FileMethods.mkdir)
    ensure_parent_dirs_async = _asynchronous(FileMethods.ensure_parent_dirs)
    mv_async = _asynchronous(FileMethods.mv)
    copy_within_mount_async = _asynchronous(FileMethods.copy_within_mount)
    pathlock_release_async = _asynchronous(LockMethods.pathlock_release)

    async def rm_async(
        self, path: str, recursive: bool = False, force: bool = True, ctx: _Context = None
    ) -> dict[str, Any]:
        """As in upstream, `force` has no effect."""
        result: dict[str, Any] = await run_method(self, "rm", (path, recursive, ctx), {}, uses_default_executor=False)
        return result

    git_commit = _snapshot_method("git_commit")
    git_restore = _snapshot_method("git_restore")
    git_show = _snapshot_method("git_show")
    git_log = _snapshot_method("git_log")
    git_diff_paths = _snapshot_method("git_diff_paths")
    git_diff_text = _snapshot_method("git_diff_text")

    if not TYPE_CHECKING:  # so that a type checker still reports a misspelled method

        def __getattr__(self, name: str) -> Any:
            return self._borrowed_method(name)

    def _borrowed_method(self, name: str) -> Any:
        """A method of a service. It runs on a client without storage, so it cannot change files behind the cache."""
        missing = AttributeError(f"'builtins.RAGFSBindingClient' object has no attribute '{name}'")
        try:
            if name.startswith("_") or not hasattr(_lender.load().RAGFSBindingClient, name):
                raise missing
        except _lender.MissingLenderError:
            raise missing from None
        if name.startswith("git_"):
            return functools.partial(_snapshot_method(name), self)
        return self._routes.services.client().method(name)


class _UpstreamClient:
    """What a RAGFSBindingClient becomes when it falls back."""

    def __getattr__(self, name: str) -> Any:
        return getattr(vars(self)["_client"], name)


def _set_up_inline_hits(has_cache: bool) -> None:
    """Installs the adapter that makes OpenViking answer cache hits on its event loop, unless the user forbids it."""
    value = os.environ.get("RAGFS_INLINE_HITS", "")
    if value not in ("", "0", "1"):
        raise RuntimeError(f"RAGFS_INLINE_HITS must be 0 or 1, not '{value}'")
    if value == "1" and not has_cache:
        _host.log.warning(
            "RAGFS_INLINE_HITS has no effect on a client without a cache. Check RAGFS_CACHE and the key cache.enabled."
        )
    # Another program must not import OpenViking only because it is installed.
    elif value == "1" or (value == "" and has_cache and _host.is_caller()):
        importlib.import_module("ragfs_asyncio.openviking").install()
