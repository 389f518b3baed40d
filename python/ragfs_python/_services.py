"""The lender's services that need no storage: leader election, revisions, Redis commands and write hooks.

Thread safety: all methods may be called from any thread.
"""

import threading
from collections.abc import Callable
from typing import Any

from . import _host, _lender
from ._extension import Client
from ._lender import Arguments, LenderClient

_WITHOUT_LOCK = {"disable_auto_pathlock": "true"}


class Services:
    """Owns the client of the lender that has no storage mount, and creates it on first use."""

    def __init__(self, arguments: Arguments, has_locks: bool) -> None:
        """With `has_locks`, that client also uses the configured provider of path locks."""
        self._arguments, self._has_locks = arguments, has_locks
        self._mutex = threading.Lock()
        self.started: LenderClient | None = None
        self._hooks_of_child: LenderClient | None = None

    def client(self) -> LenderClient:
        if self.started is None:
            created = LenderClient(self._config(), self._arguments.config_path)
            with self._mutex:
                self.started = self.started or created
        return self.started

    def _config(self) -> dict[str, Any]:
        names = [name for name in self._arguments.config or () if name not in ("encryption", "git")]
        config = self._arguments.sections(*names)
        if not self._has_locks:
            config["pathlock"] = {"provider": "memory"}
        # Upstream's cache of files must be off, but queues, locks and coordination may share its Redis.
        if isinstance(cache := config.get("cache"), dict):
            cache["runtime_enabled"] = bool(cache.get("runtime_enabled") or cache.get("enabled"))
            cache["enabled"] = False
            if isinstance(cache.get("cachefs"), dict):
                cache["cachefs"]["enabled"] = False
        return config

    def with_hooks(self, name: str, mutate: Callable[..., Any], native: Client) -> Callable[..., Any]:
        """Wraps `write`, `append` or `write_context`, so that the lender's write hooks can reject the data first."""

        def checked(path: str, data: Any, *args: Any) -> Any:
            has_name = name == "write_context" and isinstance(path, str)
            # The hooks match the text of a path, so they get the one that is written. None is no stored file.
            target = native._normalize(f"{path}/{args[2]}" if has_name else path)
            if target and data is not None:
                self.run_hooks(name, target, data)
            return mutate(path, data, *args)

        return checked

    def run_hooks(self, name: str, path: str, data: Any) -> None:
        """The lender runs its hooks before it looks for the mount, so a missing mount means that they have passed."""
        client = self._client_for_hooks()
        if isinstance(data, memoryview):  # the lender would convert it one byte at a time
            data = data.tobytes()
        try:
            client.call(name if client.has(f"{name}_async") else "write", path, data, ctx=_WITHOUT_LOCK)
        except Exception as error:
            if not _host.is_error(error, "AGFSMountPointNotFoundError"):
                raise

    def _client_for_hooks(self) -> LenderClient:
        client = self.client()
        # A child of fork() can use a new client, but only its synchronous methods.
        if client.is_inherited and hasattr(_lender.load().RAGFSBindingClient, "write"):
            if self._hooks_of_child is None or self._hooks_of_child.is_inherited:
                self._hooks_of_child = LenderClient({**self._arguments.sections(), "pathlock": {"provider": "memory"}})
            return self._hooks_of_child
        return client

    def close(self) -> None:
        if self.started:
            self.started.close()
