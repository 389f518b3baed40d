"""Decides what one client borrows from the installed OpenViking, or that RAGFS cannot serve it.

docs/guides/openviking.md has the rules. `ragfs doctor` prints the same line as the server logs.
Thread safety: concurrent first calls may each run the comparison.
"""

import functools
import os
from dataclasses import dataclass
from typing import Any

from . import _comparison, _extension, _host, _lender, _redis_settings
from ._comparison import Differences
from ._host import Release
from ._lender import Arguments

# These versions are not compared at the start. CONTRIBUTING.md says how to add one.
TESTED_VERSIONS = ("0.5.1", "0.5.1.1", "0.5.2", "0.5.6", "0.6.0")
_OLDEST, _NEWEST = _host.release_of(TESTED_VERSIONS[0]), _host.release_of(TESTED_VERSIONS[-1])
# Up to this release, our queues and locks are safer than upstream's, and its module has no further services.
_LAST_OWN = (0, 5, 2)
_MAX_NAMED = 3  # OpenViking cuts a long log line off


class UnsupportedError(Exception):
    """RAGFS cannot serve this OpenViking. The text completes "because ..."."""


@dataclass(frozen=True)
class Plan:
    release: Release = ()  # OpenViking's version; empty without OpenViking
    lock_rules: Release = ()  # the release whose rules our locks follow
    is_untested: bool = False
    borrows_queues: bool = False
    borrows_locks: bool = False
    borrows_reads: bool = False
    runs_hooks: bool = False
    lock_provider: str = "filesystem"
    unknown: tuple[str, ...] = ()  # the changes that cost speed
    unknown_if_remote: tuple[str, ...] = ()  # the changes that rule out a mount of remote storage

    def known_part(self, config: dict[str, Any] | None) -> dict[str, Any] | None:
        """`config` without the unknown settings that only concern the lender, which the extension would reject."""
        if not self.is_untested or not config or not isinstance(config.get("cache"), dict):
            return config
        return {**config, "cache": _redis_settings.without_unknown_settings(config["cache"])}

    def line(self) -> str:
        """What is borrowed, and what that costs."""
        parts = {"queues": self.borrows_queues, "locks": self.borrows_locks, "reads": self.borrows_reads}
        borrowed = ",".join(["services", "snapshots", *(name for name, is_borrowed in parts.items() if is_borrowed)])
        costs = []
        if self.borrows_locks and self.lock_provider == "filesystem":
            costs.append("each write needs as many requests for lock files as with OpenViking's own module")
        if self.borrows_reads:
            costs.append("no read uses the cache")
        line = f'openviking={_host.version()} borrowed={borrowed} cost="{"; ".join(costs) or "none"}"'
        if self.unknown:
            line += f' remedy="Upgrade ragfs-python, because {_extension.VERSION} does not know {named(self.unknown)}."'
        return line


def named(changes: list[str] | tuple[str, ...]) -> str:
    rest = len(changes) - _MAX_NAMED
    return "; ".join(changes[:_MAX_NAMED]) + (f"; and {rest} more" if rest > 0 else "")


def _borrows_provider(provider: str, release: Release) -> bool:
    """Whether the lender manages the locks of this provider, even if we know all of its lock methods."""
    if provider in ("filesystem", "memory"):
        return False
    if provider == "cache":
        return release[:3] > _LAST_OWN
    return bool(release)


@functools.cache
def _differences(client_class: type) -> Differences:
    try:
        return _comparison.compare(client_class, _lender.load().RAGFSBindingClient)
    except Exception as error:
        raise UnsupportedError(f"its bundled module cannot be compared with ours ({error})") from error


def make_plan(client_class: type, arguments: Arguments, is_for_openviking: bool) -> Plan:
    """Errors: UnsupportedError."""
    locks = arguments.lock_settings()
    provider = str(locks.get("provider", "filesystem"))
    forced = os.environ.get("RAGFS_TEST_BORROW", "").split(",")
    release: Release = ()
    found, is_untested = Differences(), False
    if is_for_openviking:
        release, found, is_untested = _inspect_host(client_class, arguments)
    changed_locks = [*found.locks, *(_comparison.unknown_lock_settings(locks) if is_untested else ())]
    is_newer = release[:3] > _LAST_OWN
    plan = Plan(
        release=release,
        lock_rules=_lock_rules(release, found, is_untested),
        is_untested=is_untested,
        borrows_queues=is_newer or "queues" in forced,
        borrows_locks=bool(changed_locks) or _borrows_provider(provider, release) or "locks" in forced,
        borrows_reads=bool(found.reads) or "reads" in forced,
        runs_hooks=is_newer or "hooks" in forced,
        lock_provider=provider,
        unknown=(*found.reads, *changed_locks),
        unknown_if_remote=(*_redis_settings.unknown_settings(arguments, has_remote_storage=True),)
        if is_untested
        else (),
    )
    if plan.borrows_locks and found.lock_gaps:
        raise UnsupportedError(f"it cannot borrow the path locks ({named(found.lock_gaps)})")
    if plan.borrows_reads and found.read_gaps:
        raise UnsupportedError(f"it cannot borrow the reads ({named(found.read_gaps)})")
    return plan


def _inspect_host(client_class: type, arguments: Arguments) -> tuple[Release, Differences, bool]:
    if _extension.error:
        raise UnsupportedError(f"its extension cannot be loaded ({_extension.error})")
    version = _host.version()
    release = _host.release_of(version)
    if version in TESTED_VERSIONS:
        return release, Differences(), False
    if () < release < _OLDEST:
        raise UnsupportedError("that version is too old")
    found = _differences(client_class)
    unknown = [*found.storage, *_comparison.unknown_sections(arguments.config or {})]
    unknown += _redis_settings.unknown_settings(arguments, has_remote_storage=False)
    if unknown:
        raise UnsupportedError(f"it does not know {named(unknown)}")
    return release or _NEWEST, found, True


def _lock_rules(release: Release, found: Differences, is_untested: bool) -> Release:
    """The version of an untagged or future build says nothing about its locks, so its tokens decide."""
    if not is_untested or release < _NEWEST:
        return release
    return _NEWEST if found.has_new_tokens else _LAST_OWN


def check_mount(plan: Plan, mount: _lender.Mount) -> None:
    """For a mount that OpenViking makes. Errors: UnsupportedError."""
    if plan.is_untested and mount.is_storage:
        unknown = _comparison.unknown_mount_settings(mount.fstype, mount.parameters)
        unknown += plan.unknown_if_remote if mount.fstype == "s3fs" else ()
        if unknown:
            raise UnsupportedError(f"it does not know {named(unknown)}")
