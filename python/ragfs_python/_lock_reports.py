"""Reports borrowed locks to the extension, for health(), the metrics, and the commands doctor, stats and locks.

The extension asks whenever it needs a figure or a health check (ragfs/locks/borrowed_lock_status.h). The threads that
answer hold no reference to the extension's client, and end when it is closed or destroyed.
Thread safety: all methods may be called from any thread.
"""

import contextlib
import os
import shlex
import threading
import time
import uuid
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from . import _host, _redis_settings
from ._lender import Arguments, LenderClient

if TYPE_CHECKING:
    from ._native import _LockStatus

_MIN_WAIT_S = 0.05  # The lender sleeps at least this long between two attempts.


class LockReports:
    def __init__(self, status: "_LockStatus", client: LenderClient) -> None:
        self._status, self._client = status, client
        self._mutex = threading.Lock()
        self._refused = self._waits = self._wait_ns = 0
        self._conflicts = 0  # the lender's count when it was last read
        self._conflict_seen_s = 0.0  # the time.monotonic() at which that count was last found to have risen
        threading.Thread(target=self._answer_figures, name="ragfs-lock-figures", daemon=True).start()
        if status.has_server():
            status.set_server(describe_server(client.arguments))
            threading.Thread(target=self._answer_health, name="ragfs-lock-health", daemon=True).start()

    @contextlib.contextmanager
    def counting(self, name: str, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Iterator[None]:
        """Counts a call of a lock method if it was refused or had to wait.

        The lender counts only conflicts, of which a request that waits has one for each attempt.
        """
        if "acquire" not in name:
            yield
            return
        sent_s, is_refused = time.monotonic(), False
        try:
            yield
        except Exception as error:
            is_refused = _host.is_error(error, "LockAcquisitionError")
            raise
        finally:
            elapsed_s = time.monotonic() - sent_s
            # The timeout is the only number among the arguments.
            may_wait = any(isinstance(value, int | float) and value > 0 for value in (*args, *kwargs.values()))
            may_have_waited = may_wait and elapsed_s >= _MIN_WAIT_S
            if is_refused or may_have_waited:
                self._count(sent_s, elapsed_s if may_have_waited else 0, is_refused)

    def _count(self, sent_s: float, wait_s: float, is_refused: bool) -> None:
        """A slow request is a wait only if the lender had a conflict meanwhile, because its storage may be slow too."""
        conflicts = 0
        with contextlib.suppress(Exception):  # A failure of the statistics must not lose a lock that was granted.
            conflicts = sum(m["value"] for m in self._client.call("metrics") if m["name"] == "lock_conflicts_total")
        with self._mutex:
            if conflicts > self._conflicts:
                self._conflicts, self._conflict_seen_s = conflicts, time.monotonic()
            self._refused += is_refused
            if wait_s and self._conflict_seen_s >= sent_s:
                self._waits += 1
                self._wait_ns += int(wait_s * 1e9)

    def _answer_figures(self) -> None:
        while self._status.wait_for_figures_question():
            observed = self._client.call("pathlock_observe", None)
            self._status.answer_figures(observed, self._refused, self._waits, self._wait_ns)

    def _answer_health(self) -> None:
        while self._status.wait_for_health_question():
            # After a restart of the server, the first request may fail only because its connection is the old one.
            self._status.answer_health(self._probe() and self._probe())

    def _probe(self) -> str | None:
        """Returns the error of a request to the server of the locks."""
        path = f"/local/_system/.ragfs-health-{uuid.uuid4().hex}"
        try:
            if self._client.can_call("pathlock_is_locked"):
                self._client.call("pathlock_is_locked", None, path)
            else:
                lease = self._client.call("pathlock_acquire_batch", None, [{"path": path, "kind": "exact"}], 0.0)
                self._client.call("pathlock_release", None, lease)
        except Exception as error:
            return str(error) or type(error).__name__
        return None


def describe_server(arguments: Arguments) -> str:
    """Names the server or the file of the locks, without its credentials."""
    settings = arguments.lock_settings()
    provider = settings.get("provider")
    if provider == "cache":
        cache = (arguments.config or {}).get("cache") or arguments.file().get("cache")
        instance = _redis_settings.instances(cache).get(settings.get("instance") or "default", {})
        endpoints = (instance.get("redis") or instance.get("params") or {}).get("endpoints") or ["127.0.0.1:6379"]
        return "Redis at " + ", ".join(str(url).rpartition("@")[2].rpartition("://")[2] for url in endpoints)
    if provider == "postgres":
        variable = str(settings.get("postgres_dsn_env"))
        address = _postgres_address(os.environ.get(variable, ""))
        return f"PostgreSQL at {address} (${variable})" if address else f"the PostgreSQL of ${variable}"
    if provider == "sqlite":
        return f"the SQLite file {settings.get('sqlite_path') or '_system/pathlock/pathlock.db in the workspace'}"
    return f"the server of the provider {provider}"


def _postgres_address(dsn: str) -> str:
    """Returns "" if the host cannot be told apart from the password."""
    try:
        if dsn.startswith(("postgres://", "postgresql://")):
            url = urlsplit(dsn)
            return url.netloc.rpartition("@")[2] if dsn.count("@") == url.netloc.count("@") else ""
        # The shell's rules of quoting equal PostgreSQL's only without backslashes.
        fields = dict(field.split("=", 1) for field in shlex.split(dsn)) if "\\" not in dsn else {}
    except ValueError:
        return ""
    return f"{fields['host']}:{fields.get('port', 5432)}" if "host" in fields else ""
