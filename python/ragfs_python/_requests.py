"""Tells the extension to which request or background job of OpenViking each call belongs.

The calls of one request share their checks (ragfs/cache/read/client_request.h), so two requests must never be taken for
one. A request is therefore identified by an object that OpenViking has made for it, and not by its ID, which a client
may choose. A call that belongs to no known request or job is checked alone.
Thread safety: all functions may be called from any thread.
"""

from __future__ import annotations

import asyncio
import functools
import sys
import weakref
from collections.abc import Callable, Iterable, Mapping
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from . import _extension

if TYPE_CHECKING:
    from typing import TypeAlias

    from ._native import Client

    Request: TypeAlias = Client._Request

_Call = Callable[..., Any]
_Targets = list[tuple[str, bool]]  # locked paths, each with whether its lock covers the subtree

# Every other method ends the early checks of its request, because it may lock or change something.
_READS = {
    *("read", "cat", "stat", "ls", "tree_directory", "glob_directory", "grep", "grep_files"),
    *("_try_read", "_try_stat", "_try_ls", "_try_tree_directory", "read_many", "stat_many", "list_with_abstracts"),
}
_UNLOCKS = ("pathlock_release", "pathlock_release_selected", "pathlock_handoff")
_TASK_MODULES = ("openviking.service.task.work_index", "openviking.service.task_work_index")  # the second up to 0.5.2

# Each entry has the id() of an object of OpenViking, and is removed before Python can give that ID to another object.
_states: dict[int, tuple[weakref.ref[Any], Request]] = {}
_jobs: weakref.WeakValueDictionary[str, Request] = weakref.WeakValueDictionary()  # by task ID
_holders: weakref.WeakValueDictionary[str, Request] = weakref.WeakValueDictionary()  # by lease_ref


def _result_of(module: str, function: str) -> Any:
    getter = getattr(sys.modules.get(module), function, None)
    return getter() if getter else None


def _state_of(owner: object, create: Callable[[Any], Request]) -> Request:
    key, states = id(owner), _states
    if key not in states:
        states.setdefault(key, (weakref.ref(owner, lambda _: states.pop(key, None)), create(owner)))
    return states[key][1]


def _new_request(root: Any) -> Request:
    return _extension.Client._Request(False, f"{root.http_method} {root.url_path}")


def _job_of(task: Any) -> Request:
    """The steps of one job have separate contexts, but share its locks."""
    return _jobs.setdefault(task.task_id, _extension.Client._Request(True, ""))


def _is_single_mcp_call(root: Any) -> bool:
    """An MCP tool runs after its response has begun. Unless the server is stateless, a session's calls share a root."""
    if root.url_path != "/mcp":
        return False
    return sys.modules["openviking.server.mcp_endpoint"].mcp.session_manager.stateless is True


def _recognize() -> Request | None:
    root = _result_of("openviking.observability.context", "get_root_observability_context")
    task = _result_of(_TASK_MODULES[0], "get_task_context") or _result_of(_TASK_MODULES[1], "get_task_context")
    # Some jobs have a root too, but only that of an HTTP request has a scheme.
    is_http = root is not None and root.url_scheme is not None
    # A task inherits the context of the request that has started it, and may later work for other requests. The request
    # therefore ends with the start of its response.
    if is_http and root.http_status_code is None:
        request = _state_of(root, _new_request)
        if task is not None:  # the work of a task may be shared with other requests too
            request.end_early_checks()
        return request
    if task is not None:
        return _state_of(task, _job_of)
    if is_http and _is_single_mcp_call(root):
        request = _state_of(root, _new_request)
        request.end_early_checks()  # nothing shows when the call has ended
        return request
    return None


def current() -> Request | None:
    """The request or job of the calling context, if it can be recognized."""
    try:
        return _recognize()
    except (AttributeError, KeyError, RuntimeError, TypeError):  # this OpenViking keeps its context in another way
        return None


def _of_kind(paths: Iterable[str], is_tree: bool) -> _Targets:
    return [(path, is_tree) for path in paths]


def _of_batch(requests: Iterable[Mapping[str, str]], *_: object) -> _Targets:
    return [(request["path"], request["kind"] == "tree") for request in requests]


def _of_handoff(handoff: Mapping[str, Any]) -> _Targets:
    return _of_batch(handoff.get("covered_paths") or ())


# Each entry converts the arguments after the context of a method that has granted a lock set.
_GRANTS: dict[str, Callable[..., _Targets]] = {
    "pathlock_acquire_exact": lambda path, *_: [(path, False)],
    "pathlock_acquire_tree": lambda path, *_: [(path, True)],
    "pathlock_acquire_exact_batch": lambda paths, *_: _of_kind(paths, False),
    "pathlock_acquire_tree_batch": lambda paths, *_: _of_kind(paths, True),
    "pathlock_acquire_exact_tree_batch": lambda exact, trees, *_: _of_kind(exact, False) + _of_kind(trees, True),
    "pathlock_acquire_batch": _of_batch,
    "pathlock_acquire_batch_async": _of_batch,
    "pathlock_reacquire_batch_async": _of_batch,
    "pathlock_adopt": _of_handoff,
}


def _as_read(call: _Call) -> _Call:
    def read(*args: Any, **kwargs: Any) -> Any:
        request = current()
        return call(*args, **kwargs) if request is None else request.run(call, *args, **kwargs)

    return read


def _as_change(call: _Call) -> _Call:
    def change(*args: Any, **kwargs: Any) -> Any:
        request = current()
        if request is None:
            return call(*args, **kwargs)
        request.end_early_checks()
        return request.run(call, *args, **kwargs)

    return change


def _as_grant(call: _Call, targets_of: Callable[..., _Targets]) -> _Call:
    def hold(request: Request, args: tuple[Any, ...], lease: Mapping[str, Any]) -> None:
        request.on_lock(lease["lease_ref"], targets_of(*args[1:]))
        _holders[lease["lease_ref"]] = request

    def hold_if_granted(request: Request, args: tuple[Any, ...], grant: asyncio.Future[Any]) -> None:
        if not grant.cancelled() and grant.exception() is None:
            hold(request, args, grant.result())

    def acquire(*args: Any) -> Any:
        result, request = call(*args), current()
        if request is not None and asyncio.isfuture(result):
            result.add_done_callback(functools.partial(hold_if_granted, request, args))
        elif request is not None:
            hold(request, args, result)
        return result

    return acquire


def _as_unlock(call: _Call) -> _Call:
    def unlock(ctx: object, lease: Any, *args: Any) -> Any:
        # Another context than the holder's may end a lock set.
        reference = lease.get("lease_ref") if isinstance(lease, dict) else None
        if isinstance(reference, str) and (holder := _holders.pop(reference, None)) is not None:
            holder.on_unlock(reference)
        return call(ctx, lease, *args)

    return unlock


def wrap_unknown(calls: Mapping[str, _Call]) -> dict[str, _Call]:
    """Wraps methods whose arguments we may not know."""
    return {name: _as_read(call) if name in _READS else _as_change(call) for name, call in calls.items()}


def within_requests(calls: Any) -> Any:
    """Wraps the methods of Routes.calls, whose callers pass all arguments by position."""
    wrapped = wrap_unknown(vars(calls))
    wrapped |= {name: _as_grant(wrapped[name], targets_of) for name, targets_of in _GRANTS.items()}
    wrapped |= {name: _as_unlock(wrapped[name]) for name in _UNLOCKS}
    return SimpleNamespace(**wrapped)
