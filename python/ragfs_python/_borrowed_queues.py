"""Message queues that the lender serves. Their formats and control files change with OpenViking's releases.

Thread safety: all methods may be called from any thread.
"""

import contextlib
import os
from collections.abc import Callable
from typing import Any

from . import _extension
from ._lender import Mount
from ._services import Services

# For each listing: how many arguments after the path the lender takes by position, and the names of the others.
# Those are passed only if they differ from their defaults, because a later lender may lack some of them.
_KEYWORD_ONLY = {
    "ls": (1, ("offset", "limit", "sort_by", "sort_order")),
    "tree_directory": (4, ("offset", "sort_by", "sort_order", "directories_only")),
}
_DEFAULTS = {"offset": 0, "directories_only": False}  # the others are None


def _sync(path: str) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fdatasync(descriptor)
    finally:
        os.close(descriptor)


class BorrowedQueues:
    def __init__(self, services: Services, default_durability: str) -> None:
        self._services, self._default_durability = services, default_durability
        self._logs: dict[str, str | None] = {}  # by the mount's path and a slash: the SQLite log that a change syncs
        self._prefixes: tuple[str, ...] = ()

    def owns(self, path: object) -> bool:
        return isinstance(path, str) and f"{path}/".startswith(self._prefixes)

    def mount(self, mount: Mount) -> dict[str, Any]:
        parameters = dict(mount.parameters)
        is_synced = parameters.pop("durability", self._default_durability) == "sync"
        database = parameters.get("db_path") if str(parameters.get("backend")).startswith("sqlite") else None
        database = os.path.realpath(database) if database and database != ":memory:" else None
        if database:  # Messages hold users' text.
            _extension.native().create_private(os.fsencode(database), is_directory=False)
        result: dict[str, Any] = self._services.client().call("mount", mount.fstype, mount.path, parameters)
        if database and is_synced:
            _sync(os.path.dirname(database))
        self._set_logs({**self._logs, f"{mount.path}/": f"{database}-wal" if database and is_synced else None})
        return result

    def unmount(self, path: str) -> dict[str, Any]:
        result: dict[str, Any] = self._services.client().call("unmount", path)
        self._set_logs({prefix: log for prefix, log in self._logs.items() if prefix != f"{path}/"})
        return result

    def _set_logs(self, logs: dict[str, str | None]) -> None:
        self._logs, self._prefixes = logs, tuple(logs)

    def native_read(self, path: object) -> Callable[..., Any] | None:
        """The lender's own read_async, if it has one and serves `path`. With it, a poll needs none of our threads."""
        if self.owns(path) and self._services.client().has("read_async"):
            return self._services.client().method("read_async")
        return None

    def route_read(self, name: str, own: Callable[..., Any]) -> Callable[..., Any]:
        """Wraps a method whose first argument is a path, so that the lender gets its calls for queues."""

        def routed(path: str, *args: Any, **kwargs: Any) -> Any:
            # This repeats owns(), because a further call would slow down every hit.
            if not (isinstance(path, str) and f"{path}/".startswith(self._prefixes)):
                return own(path, *args, **kwargs)
            if name.startswith("_try_"):
                return None
            count, keywords = _KEYWORD_ONLY.get(name, (len(args), ()))
            given = zip(keywords, args[count:])
            kwargs.update((key, value) for key, value in given if value != _DEFAULTS.get(key))
            return self._services.client().call(name, path, *args[:count], **kwargs)

        return routed

    def route_mutation(self, name: str, own: Callable[..., Any]) -> Callable[..., Any]:
        """Like route_read(). The lender does not sync an SQLite queue, so a power cut would lose its newest jobs."""

        def routed(path: str, *args: Any) -> Any:
            if not self.owns(path):
                return own(path, *args)
            client = self._services.client()
            # The context is the last argument. It is passed by name, because rm_async() has another one before it.
            result = client.call(name, path, *args[:-1], ctx=args[-1])
            for prefix, log in self._logs.items():
                if log and f"{path}/".startswith(prefix):
                    with contextlib.suppress(FileNotFoundError):  # a checkpoint has synced and removed the log
                        _sync(log)
            return result

        return routed
