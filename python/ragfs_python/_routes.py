"""Routes: the owner of each call of one client, which is the extension or a client of the lender.

Each borrowed part wraps the functions of the extension once, when the client is made, so that a call makes no further
decision. Thread safety: all methods may be called from any thread.
"""

import inspect
import posixpath
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from . import _extension, _host, _plan
from ._borrowed_locks import MUTATIONS, BorrowedLocks
from ._borrowed_queues import BorrowedQueues
from ._borrowed_reads import READS, BorrowedReads
from ._lender import Arguments, LenderClient, Mount
from ._plan import Plan
from ._services import Services
from ._snapshots import Snapshots

_INLINE_READS = ("_try_read", "_try_stat", "_try_ls", "_try_tree_directory")
_CHECKED_WRITES = ("write", "append", "write_context")
_QUEUE_MUTATIONS = ("write", "append", "create", "touch", "mkdir", "ensure_parent_dirs", "rm", "mv", "chmod")
_OWN_LOCK_SETTINGS = ("provider", "lock_expire_secs", "lock_timeout_secs", "instance", "sqlite_path")


def normalize_mount_path(path: str) -> str:
    return posixpath.normpath("/" + path.strip().lstrip("/"))


class Routes:
    def __init__(self, client_class: type, arguments: Arguments, plan: Plan) -> None:
        self.plan, self.mounts = plan, dict[str, Mount]()
        # Only these two providers keep a lock beside its file, or create its directory.
        locks_need_storage = plan.borrows_locks and plan.lock_provider in ("filesystem", "memory")
        self.services = Services(arguments, has_locks=plan.borrows_locks and not locks_need_storage)
        if plan.borrows_queues:
            self.services.client()  # first, so that a wrong setting of a service gets upstream's own error
        with _host.logging_errors():
            self.native: _extension.Client = _extension.native().Client(
                arguments.config_path,
                self._own_config(arguments),
                arguments.git_config_path,
                openviking_release=plan.release,
                lock_rules=plan.lock_rules,
                borrows_locks=plan.borrows_locks,
            )
        self.queues: BorrowedQueues | None = None
        self.locks: BorrowedLocks | None = None
        self.passed_through: dict[str, Callable[..., Any]] = {}  # methods that may have arguments that we do not know
        self._storage: LenderClient | None = None
        self._has_own_keys = self.native._settings()["has_keys"] and "encryption" not in (arguments.config or {})
        names = (name for name in dir(self.native) if not name.startswith("__"))
        self._calls: dict[str, Callable[..., Any]] = {name: getattr(self.native, name) for name in names}
        if locks_need_storage or plan.borrows_reads:
            config = {"pathlock": {"provider": plan.lock_provider}, **arguments.sections("encryption", "pathlock")}
            self._storage = LenderClient(
                config if locks_need_storage else {**config, "pathlock": {"provider": "memory"}}
            )
        if plan.borrows_locks:
            self._borrow_locks(client_class, self._storage if locks_need_storage else None)
        # Snapshots read through the extension, and a restore runs no write hooks, as in upstream.
        own_calls: Any = SimpleNamespace(**self._calls)
        self.snapshots = Snapshots(arguments, self.mounts, self.native, own_calls)
        if plan.runs_hooks:
            self._wrap(_CHECKED_WRITES, lambda name, own: self.services.with_hooks(name, own, self.native))
        if plan.borrows_reads and self._storage:
            self._borrow_reads(client_class, BorrowedReads(self.native, self._storage, self.mounts))
        if plan.borrows_queues:
            self._borrow_queues()
        if plan.borrows_reads:
            self.passed_through.update({name: self._calls[name] for name in READS if name in self._calls})
        # It has the methods of the extension's client.
        self.calls: Any = SimpleNamespace(**self._calls)

    def _own_config(self, arguments: Arguments) -> dict[str, Any] | None:
        """The lender checks the settings of borrowed locks, so the extension gets only those that it uses."""
        config = self.plan.known_part(arguments.config)
        if not self.plan.borrows_locks or not config or not isinstance(config.get("pathlock"), dict):
            return config
        return {**config, "pathlock": {k: v for k, v in config["pathlock"].items() if k in _OWN_LOCK_SETTINGS}}

    def _wrap(self, names: tuple[str, ...], wrap: Callable[[str, Callable[..., Any]], Callable[..., Any]]) -> None:
        self._calls.update({name: wrap(name, self._calls[name]) for name in names if name in self._calls})

    def _borrow_locks(self, client_class: type, storage: LenderClient | None) -> None:
        client = storage or self.services.client()
        self.locks = BorrowedLocks(self.native, client, self.mounts, has_storage=storage is not None)
        for name in dir(client_class):
            if name.startswith("pathlock_"):
                self._calls[name] = self.locks.method(name)
        if self.plan.unknown:
            names = (name for name in client.names() if "lock" in name.split("_")[0])
            self.passed_through.update({name: self.locks.method(name) for name in names})
        self._calls |= {name: self.locks.with_automatic_lock(self._calls[name]) for name in MUTATIONS}

    def _borrow_reads(self, client_class: type, reads: BorrowedReads) -> None:
        self._wrap(
            READS, lambda name, own: reads.method(name, own, inspect.signature(getattr(client_class, name)).parameters)
        )
        self._wrap(_INLINE_READS, lambda name, own: lambda *args, **kwargs: None)

    def _borrow_queues(self) -> None:
        self.queues = BorrowedQueues(self.services, self.native._settings()["durability"])
        self._wrap(tuple(name for name in (*READS, *_INLINE_READS) if name != "grep_files"), self.queues.route_read)
        self._wrap(_QUEUE_MUTATIONS, self.queues.route_mutation)

    def mount(self, mount: Mount, path: str, parameters: dict[str, Any] | None) -> dict[str, Any]:
        """`path` and `parameters` are as the caller has passed them. Errors: also UnsupportedError."""
        if mount.path in self.mounts:
            raise _host.error("AGFSMountPointExistsError", f"mount point already exists: {mount.path}")
        if self.queues and mount.fstype == "queuefs":
            result = self.queues.mount(mount)
        else:
            with _host.logging_errors():
                result = self.native.mount(mount.fstype, path, parameters)
            if self._storage and mount.is_storage:
                self._share(mount, self._storage)
        self.mounts[mount.path] = mount
        return result

    def _share(self, mount: Mount, storage: LenderClient) -> None:
        try:
            if self.plan.borrows_reads and mount.fstype not in ("localfs", "s3fs"):
                raise RuntimeError(f"it cannot share a mount of the type {mount.fstype}")
            if self.plan.borrows_reads and self._has_own_keys:
                raise RuntimeError("it lacks the keys that RAGFS_CONFIG or ov.conf names")
            storage.call("mount", mount.fstype, mount.path, mount.uncached_parameters())
        except Exception as error:
            self.native.unmount(mount.path)
            unknown = _plan.named(self.plan.unknown)
            raise _plan.UnsupportedError(f"only OpenViking's module knows {unknown}, and {error}") from error

    def unmount(self, path: str) -> dict[str, Any]:
        mount = self.mounts.get(normalize_mount_path(path)) if isinstance(path, str) else None
        if mount and self.queues and mount.fstype == "queuefs":
            result = self.queues.unmount(mount.path)
        else:
            result = self.native.unmount(path)
            if mount and self._storage and mount.is_storage:
                self._storage.call("unmount", mount.path)
        if mount:
            self.mounts.pop(mount.path, None)
        return result

    def mount_list(self) -> list[Any]:
        borrowed = self.services.client().call("mounts") if self.queues else []
        return [*self.native.mounts(), *borrowed]

    def stats(self, path: str | None) -> Any:
        if self.queues and self.queues.owns(path):
            return self.services.client().call("get_stats", path)
        stats = self.native.get_stats(path)
        if self.queues and path is None:
            stats["mounts"] += self.services.client().call("get_stats")["mounts"]
        return stats

    def metrics(self) -> list[dict[str, Any]]:
        """Each series comes from the owner of what it counts."""
        metrics = self.native.metrics()
        if self.locks and not self.locks.client.is_inherited:
            metrics = [metric for metric in metrics if not metric["name"].startswith("lock_")]
            metrics += [metric for metric in self.locks.client.call("metrics") if metric["name"].startswith("lock_")]
        if self.queues and not self.services.client().is_inherited:
            lent = self.services.client().call("metrics")
            metrics += [metric for metric in lent if metric["labels"].get("plugin") == "queuefs"]
        # Later releases of upstream report no empty histogram.
        return [metric for metric in metrics if metric.get("count") != 0] if self.plan.borrows_queues else metrics

    def close(self) -> None:
        """The lender's client with the storage has nothing to close, and file calls continue to use it."""
        try:
            self.snapshots.close()
            self.services.close()
        finally:
            self.native.close()
