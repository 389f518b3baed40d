"""Path locks that the lender manages, and the guards that our mutations need around them.

The extension's own locks are then private to this process. This class takes the automatic lock of each mutation, or
checks the caller's lock set, and tells the extension when that lock expires. OpenViking calls a lock set a lease.
Thread safety: all methods may be called from any thread.
"""

import asyncio
import contextlib
import json
import posixpath
import threading
import time
from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

from . import _extension, _host
from ._extension import Client
from ._lender import LenderClient, Mount
from ._lock_reports import LockReports

Request = dict[str, str]  # has the keys `path` and `kind`

# The mutations that need an automatic lock. The last argument of each is the context.
_OF_A_RESTORE = ("_check_lock_set", "_write_files")
MUTATIONS = ("write", "append", "create", "touch", "rm", "mv", "copy_within_mount", "write_context", *_OF_A_RESTORE)
_USABLE_SHARE = 0.8  # of lock_expire_secs; the lender gives a lease up after that time without a renewal
_RENEWAL_SHARE = 1 / 3
_ENDS_LEASE = ("pathlock_release", "pathlock_handoff")
_RELEASES = ("pathlock_release", "pathlock_release_selected", "pathlock_abandon")


@dataclass
class _Lease:
    value: dict[str, Any]  # as the lender has returned it
    renewed_s: float  # the time.monotonic() before the request that last confirmed the lease
    # By locked path, the function that ends its mark in the cache. A mark whose function is dropped stays in effect.
    marks: dict[str, Callable[[str], None]] = field(default_factory=dict)

    def end_marks(self, still_held: Collection[str] = ()) -> None:
        for path, end in self.marks.items():
            if path not in still_held:
                end(path)


def _covers(held: Request, wanted: Request) -> bool:
    if held["kind"] == "tree":
        return f"{wanted['path']}/".startswith(held["path"].rstrip("/") + "/")
    return held == wanted


def _lease_error(problem: str) -> Exception:
    return _host.error("AGFSInternalError", f"internal error: lock lease error: invalid lock request: {problem}")


@contextlib.contextmanager
def _warning_if_release(name: str) -> Iterator[None]:
    """Only logs that the storage has failed the method `name`, if that is a release, as the extension does.

    The lender stops renewing such a lease, and repeats the release by itself.
    """
    try:
        yield
    except Exception as error:
        is_failure = _host.is_error(error, "AGFSClientError") or _host.is_error(error, "LockAcquisitionError")
        if not is_failure or name.removesuffix("_async") not in _RELEASES:
            raise
        _host.log.warning("action=lock_release_failed error=%s", json.dumps(str(error)))


class _Renewals:
    """Stops each mutation before its lease can expire, and renews the leases of long ones.

    Its thread must not keep the extension's client alive. That client's own threads would then still use OpenSSL while
    exit() frees it.
    """

    def __init__(self, client: LenderClient, expire_s: float) -> None:
        self._client, self._expire_s = client, expire_s
        self._mutex = threading.Lock()
        self._running: dict[Any, _Lease] = {}  # by the LockDeadline of each mutation in progress
        self._is_renewing = False

    @contextlib.contextmanager
    def extending(self, deadline: Any, lease: _Lease) -> Iterator[None]:
        """Keeps the LockDeadline of a mutation at the time until which it may rely on `lease`."""
        if not self._renew_if_due(lease):
            raise _host.error("LockAcquisitionError", "the operation was refused, because its path lock was lost")
        deadline.set(self._seconds_left(lease))
        try:
            with self._mutex:
                self._running[deadline] = lease
                if not self._is_renewing:
                    threading.Thread(target=self._renew_running, name="ragfs-locks", daemon=True).start()
                    self._is_renewing = True
            yield
        finally:
            with self._mutex:
                self._running.pop(deadline, None)

    def _seconds_left(self, lease: _Lease) -> float:
        return lease.renewed_s + self._expire_s * _USABLE_SHARE - time.monotonic()

    def _renew_if_due(self, lease: _Lease) -> bool:
        """The lender renews its leases too, but does not tell when. Returns False unless the lease is still held."""
        sent_s = time.monotonic()
        if sent_s < lease.renewed_s + self._expire_s * _RENEWAL_SHARE:
            return True
        try:
            status = self._client.call("pathlock_refresh", None, lease.value)
        except ValueError:
            return False
        if status == "refreshed":
            lease.renewed_s = sent_s
        return status != "lost" and self._seconds_left(lease) > 0

    def _renew_running(self) -> None:
        """Extends the deadlines of long mutations. The thread ends when it finds none."""
        while True:
            time.sleep(self._expire_s * _RENEWAL_SHARE / 2)
            with self._mutex:
                running = list(self._running.items())
                self._is_renewing = bool(running)
            if not running:
                return
            for deadline, lease in running:
                with contextlib.suppress(Exception):  # the deadline then stays, and stops the mutation
                    deadline.set(self._seconds_left(lease) if self._renew_if_due(lease) else 0.0)


class BorrowedLocks:
    def __init__(self, native: Client, client: LenderClient, mounts: Mapping[str, Mount], has_storage: bool) -> None:
        """`has_storage`: the lender's `client` shares the storage, and may create directories and lock files in it."""
        self._native, self.client, self._mounts, self._has_storage = native, client, mounts, has_storage
        settings = native._settings()
        self._timeout_s, self._is_shared = float(settings["lock_timeout_secs"]), settings["lock_provider"] != "memory"
        self._leases: dict[str, _Lease] = {}  # by lease_ref; the lender holds as many
        self._renewals = _Renewals(client, float(settings["lock_expire_secs"]))
        self._reports = LockReports(native._lock_status(), client)

    def method(self, name: str) -> Callable[..., Any]:
        """Wraps any lock method of the lender. A grant is recognized by its result, so a new method needs no code."""
        if not self.client.has(name) and name in _BATCH_FORMS:
            return lambda ctx, *args: self.method("pathlock_acquire_batch")(ctx, *_BATCH_FORMS[name](*args))

        def call(*args: Any, **kwargs: Any) -> Any:
            sent_s, result = time.monotonic(), None
            with _warning_if_release(name), self._reports.counting(name, args, kwargs):
                result = self.client.call(name, *args, **kwargs)
            self._forget_if_ended(name, args)
            return self._prepare(result, sent_s) if self._is_grant(result) else result

        async def finish(pending: Awaitable[Any], sent_s: float, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
            result = None
            with _warning_if_release(name), self._reports.counting(name, args, kwargs):
                result = await pending
            self._forget_if_ended(name.removesuffix("_async"), args)
            return await asyncio.to_thread(self._prepare, result, sent_s) if self._is_grant(result) else result

        def start(*args: Any, **kwargs: Any) -> Awaitable[Any]:
            sent_s = time.monotonic()
            work = asyncio.ensure_future(finish(self.client.method(name)(*args, **kwargs), sent_s, args, kwargs))
            # The lender goes on after a cancellation, and would renew forever a lease that nobody has got.
            result = asyncio.shield(work)

            def on_done(_: object) -> None:
                if result.cancelled():
                    work.add_done_callback(self._release_abandoned)

            result.add_done_callback(on_done)
            return result

        return start if name.endswith("_async") else call

    @staticmethod
    def _is_grant(result: Any) -> bool:
        return isinstance(result, dict) and "ownership_ref" in result

    def _forget_if_ended(self, name: str, args: tuple[Any, ...]) -> None:
        if name in _ENDS_LEASE and len(args) > 1:
            self._forget(args[1].get("lease_ref"))
        elif name == "pathlock_release_selected" and len(args) > 1:
            lease = self._leases.get(args[1].get("lease_ref"))
            if lease:
                lease.end_marks(still_held=self._held_paths(lease))

    def _forget(self, reference: str) -> None:
        if lease := self._leases.pop(reference, None):
            lease.end_marks()

    def _held_paths(self, lease: _Lease) -> set[str]:
        try:
            return {request["path"] for request in self._coverage(lease.value)}
        except ValueError:  # the lender has given the lease up
            return set()

    def _release(self, lease: dict[str, Any]) -> None:
        self._forget(lease["lease_ref"])
        with _warning_if_release("pathlock_release"):
            self.client.call("pathlock_release", None, lease)

    def _release_abandoned(self, work: asyncio.Future[Any]) -> None:
        if not work.cancelled() and not work.exception() and self._is_grant(work.result()):
            work.get_loop().run_in_executor(None, self._release, work.result())

    def _coverage(self, lease: dict[str, Any]) -> list[Request]:
        covered: list[Request] = self.client.call("pathlock_to_handoff", None, lease)["covered_paths"]
        return covered

    def _prepare(self, lease: dict[str, Any], sent_s: float) -> dict[str, Any]:
        """Makes the holder of a new lock set see the present files, as our own locks do."""
        try:
            self._show_new_directories(lease)
            paths = [request["path"] for request in self._coverage(lease)]
            marks = dict.fromkeys(paths, self._native._prepare_borrowed_lock(paths))
        except BaseException:
            self._release(lease)
            raise
        self._leases[lease["lease_ref"]] = _Lease(lease, sent_s, marks)
        return lease

    def _show_new_directories(self, lease: dict[str, Any]) -> None:
        """The lender creates the parents of a lock file, which our cache may still know as missing."""
        for directory in {posixpath.dirname(file) for file in lease["lock_paths"]} if self._has_storage else ():
            topmost = None
            while directory not in self._mounts and self._is_storage(directory) and self._seems_missing(directory):
                topmost, directory = directory, posixpath.dirname(directory)
            if topmost:
                self._native.cache_invalidate(topmost)

    def _seems_missing(self, path: str) -> bool:
        (result,) = self._native.stat_many([path])
        return isinstance(result, Exception)

    def _is_storage(self, path: str) -> bool:
        return any(mount.is_storage and mount.contains(path) for mount in list(self._mounts.values()))

    def with_automatic_lock(self, mutate: Callable[..., Any]) -> Callable[..., Any]:
        """Wraps one of MUTATIONS. The extension says which paths it needs, before it changes anything."""

        def locked(*args: Any) -> Any:
            ctx = args[-1] or {}
            if not isinstance(ctx, dict):  # The extension rejects it.
                return mutate(*args)
            own_ctx = {key: value for key, value in ctx.items() if key != "lease_ref"}
            if self._is_shared:
                own_ctx["_lock_deadline"] = _extension.native().LockDeadline()

            def take(requests: list[Request]) -> None:
                lease = held.enter_context(self._lease_for(requests, ctx))
                if self._is_shared:
                    held.enter_context(self._renewals.extending(own_ctx["_lock_deadline"], lease))

            with contextlib.ExitStack() as held:
                return self._native._with_borrowed_locks(take, self._has_storage, mutate, (*args[:-1], own_ctx))

        return locked

    @contextlib.contextmanager
    def _lease_for(self, requests: list[Request], ctx: dict[str, str]) -> Iterator[_Lease]:
        if reference := ctx.get("lease_ref"):
            yield self._covering_lease(reference, requests)
            return
        sent_s = time.monotonic()
        with self._reports.counting("pathlock_acquire_batch", (self._timeout_s,), {}):
            value = self.client.call("pathlock_acquire_batch", ctx, requests, self._timeout_s)
        try:
            self._show_new_directories(value)
            yield _Lease(value, sent_s)
        except BaseException:
            with contextlib.suppress(Exception):  # the mutation's error matters more, and the lock expires
                self._release(value)
            raise
        self._release(value)

    def _covering_lease(self, reference: str, requests: list[Request]) -> _Lease:
        lease = self._leases.get(reference)
        try:
            covered = self._coverage(lease.value) if lease else None
        except ValueError:  # the lender has given the lease up
            covered = None
            self._leases.pop(reference, None)
        if not lease or covered is None:
            raise _lease_error(f"unknown pathlock lease ref '{reference}'")
        if not all(any(_covers(held, wanted) for held in covered) for wanted in requests):
            raise _lease_error(f"pathlock lease ref '{reference}' does not cover the requested operation")
        return lease


def _requests(paths: list[str], kind: str) -> list[Request]:
    return [{"path": path, "kind": kind} for path in paths]


# Newer lenders have only the general form of these methods. Each entry converts the arguments after the context.
_BATCH_FORMS: dict[str, Callable[..., tuple[Any, ...]]] = {
    "pathlock_acquire_exact": lambda path, *rest: (_requests([path], "exact"), *rest),
    "pathlock_acquire_tree": lambda path, *rest: (_requests([path], "tree"), *rest),
    "pathlock_acquire_exact_batch": lambda paths, *rest: (_requests(paths, "exact"), *rest),
    "pathlock_acquire_tree_batch": lambda paths, *rest: (_requests(paths, "tree"), *rest),
    "pathlock_acquire_exact_tree_batch": lambda exact, trees, *rest: (
        _requests(exact, "exact") + _requests(trees, "tree"),
        *rest,
    ),
}
