"""Finds what the lender of an untested OpenViking has that this package does not know.

It compares the signatures, and the results and stored bytes of a few calls in a temporary directory. Those calls
include all that this package makes on its own initiative, so a missing method is found too. A new key of `ctx`, and a
change of meaning without a new name, key or format, stay invisible; only OpenViking's own tests find those.
Thread safety: the functions keep no state.
"""

import contextlib
import inspect
import re
import tempfile
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from . import _formats, _host
from ._borrowed_reads import READS
from ._lender import LenderClient

_INFO = {"name", "size", "mode", "modTime", "isDir", "timestamp_version"}
_LINES = {f"{side}_context{key}" for side in ("before", "after") for key in ("", ".line", ".content")}
_LEASE = {"lease_ref", "owner_id", "lock_paths"}
# The keys of our results, with dots for nested ones. A test compares this table with the extension.
RESULT_KEYS = {
    "stat": _INFO,
    "ls": _INFO,
    "tree_directory": {"path", "rel_path", "extra", "info", *(f"info.{key}" for key in _INFO)},
    "glob_directory": {"next_token", "entries", *(f"entries.{key}" for key in ("path", "rel_path", "name", "is_dir"))},
    "grep": {"count", "matches", *(f"matches.{key}" for key in ("file", "line", "content", "size", *_LINES))},
    "read": set(),
    "write": set(),
    "mkdir": {"message"},
    "mv": {"message"},
    "copy_within_mount": {"performed"},
    "rm": {"message"},
    "pathlock_acquire_batch": {*_LEASE, "ownership_ref", "owned"},
    "pathlock_to_handoff": {
        *_LEASE,
        *("holder_id", "handle_mode", "covered_paths", "covered_paths.path", "covered_paths.kind"),
    },
}
# The keys that our wrappers of borrowed reads and locks need.
_USED_KEYS = {
    "ls": {"name"},
    "tree_directory": {"path"},
    "glob_directory": {"entries.path"},
    "grep": {"matches.file"},
    "pathlock_acquire_batch": {"lease_ref", "ownership_ref", "lock_paths"},
    "pathlock_to_handoff": {"covered_paths.path", "covered_paths.kind"},
}
_OPTIONAL = {"mv", "copy_within_mount", "rm", "ls", "glob_directory", "grep"}  # we call these only if our caller does
_SECTIONS = {"service_name", "cache", "pathlock", "coordination", "log", "encryption", "git"}
_ENCRYPTION_SETTINGS = {"root_key", "provider_type"}
_LOCK_SETTINGS = {"provider", "lock_expire_secs", "lock_timeout_secs", "instance", "sqlite_path", "postgres_dsn_env"}
_BACKUP_SETTINGS = {"backups", "server_encryption_enabled", "primary_encryption_enabled"}
_MOUNT_SETTINGS = {
    "localfs": {"local_dir", "parallel_grep", "parallel_stat", "grep_respect_ignore_files"},
    "s3fs": {
        *("bucket", "region", "access_key_id", "secret_access_key", "endpoint", "prefix", "disable_ssl"),
        *("use_path_style", "directory_marker_mode", "disable_batch_delete", "normalize_encoding_chars"),
        *("auto_detect_content_type", "cache_enabled"),
    },
    "memfs": set(),
}
_MARKER_MODES = (None, "none", "empty", "nonempty")
_NAMES_A_FILE = re.compile(r"(?<![a-z])(ctx|path|uri|dir|file|mount|args|kwargs)")
_KEY = bytes(range(32))
_OLD_TOKEN = re.compile(r"[^:|]+:\d+:E")
_NEW_TOKEN = re.compile(r"v2\|[^:|]+\|[^:|]+:E:\d+")


@dataclass
class Differences:
    """Each entry names one unknown thing, such as "stat(follow_links)"."""

    services: list[str] = field(default_factory=list)
    locks: list[str] = field(default_factory=list)
    reads: list[str] = field(default_factory=list)
    storage: list[str] = field(default_factory=list)  # may change files or their format
    # Why the lender's locks or reads cannot be borrowed. That matters only if they must be.
    lock_gaps: list[str] = field(default_factory=list)
    read_gaps: list[str] = field(default_factory=list)
    has_new_tokens: bool = False  # its lock files name holders

    def of_method(self, name: str) -> list[str]:
        if "lock" in name.split("_")[0]:
            return self.locks
        return self.reads if name.removesuffix("_async") in READS else self.storage


def compare(ours: type, theirs: type) -> Differences:
    """Compares the two classes RAGFSBindingClient."""
    found = Differences()
    if unknown := _unknown_parameters(ours, theirs):
        found.storage.append(f"RAGFSBindingClient({unknown})")
    for name, method in sorted(vars(theirs).items()):
        if name.startswith(("_", "git_")) or not callable(method):  # all arguments of a snapshot are passed on
            continue
        if not hasattr(ours, name):
            is_service = not _NAMES_A_FILE.search(" ".join([name, *_parameters(method)]))
            kind = found.of_method(name)
            (found.services if is_service and kind is found.storage else kind).append(name)
        elif unknown := _unknown_parameters(getattr(ours, name), method):
            found.of_method(name).append(f"{name}({unknown})")
    if not found.storage:  # RAGFS falls back anyway, and a failure of the calls would hide the reason
        with tempfile.TemporaryDirectory(prefix="ragfs-") as folder:
            _compare_behaviour(found, Path(folder))
    return found


def _parameters(function: Callable[..., Any]) -> dict[str, inspect.Parameter]:
    parameters = inspect.signature(function).parameters.items()
    return {name.lstrip("_"): parameter for name, parameter in parameters if name != "self"}


def _unknown_parameters(ours: Callable[..., Any], theirs: Callable[..., Any]) -> str:
    """The parameters that we lack, or have at another position or with another default."""
    own, unknown = _parameters(ours), []
    lent = _parameters(theirs)
    for position, (name, parameter) in enumerate(lent.items()):
        is_placed = parameter.kind == parameter.KEYWORD_ONLY or list(own)[position : position + 1] == [name]
        # PyO3 shows a default that is not a plain literal as an ellipsis.
        if name not in own or not is_placed or parameter.default not in (parameter.empty, ..., own[name].default):
            unknown.append(name)
    unknown += [f"without {name}" for name in own if name not in lent and own[name].default is own[name].empty]
    return ", ".join(unknown)


def keys_of(result: Any, prefix: str = "") -> set[str]:
    if isinstance(result, list):
        return {key for item in result for key in keys_of(item, prefix)}
    if not isinstance(result, dict):
        return set()
    return {key for name, value in result.items() for key in (prefix + name, *keys_of(value, f"{prefix}{name}."))}


def file_calls(call: Callable[..., Any], can_call: Callable[[str], bool]) -> Iterator[tuple[str, Any]]:
    """Makes the file calls of RESULT_KEYS in the new account /local/b. Skips those that we can do without."""
    calls: list[tuple[str, tuple[Any, ...], dict[str, Any]]] = [
        ("mkdir", ("/local/b",), {}),
        *(("write", (f"/local/b/{name}", b"one\ntwo\nthree\n"), {}) for name in ("f", "old", "unwanted")),
        ("mv", ("/local/b/old", "/local/b/new"), {}),
        ("copy_within_mount", ("/local/b/f", "/local/b/copy"), {}),
        ("rm", ("/local/b/unwanted",), {}),
        *((name, ("/local/b/f",), {}) for name in ("read", "stat")),
        *((name, ("/local/b",), {}) for name in ("ls", "tree_directory")),
        ("glob_directory", ("/local/b", "*"), {}),
        ("grep", ("/local/b", "two"), {"recursive": True, "before_context": 1, "after_context": 1}),
    ]
    for name, args, kwargs in calls:
        if name not in _OPTIONAL or can_call(name):
            yield name, call(name, *args, **kwargs, ctx={"account_id": "b"})


def lock_calls(call: Callable[..., Any]) -> Iterator[tuple[str, Any]]:
    """Makes the calls on which borrowed locks rely, in the same forms. The lock is held while results are yielded."""
    lease = call("pathlock_acquire_batch", {"account_id": "b"}, [{"path": "/local/b/f", "kind": "exact"}], 0.0)
    yield "pathlock_acquire_batch", lease
    yield "pathlock_to_handoff", call("pathlock_to_handoff", None, lease)
    if (status := call("pathlock_refresh", None, lease)) != "refreshed":
        raise ValueError(f"pathlock_refresh returned {status!r}")
    call("pathlock_observe", None)
    call("pathlock_release", None, lease)


def _compare_behaviour(found: Differences, folder: Path) -> None:
    plain, sealed, base_dir = folder / "plain", folder / "sealed", folder / "snapshots"
    snapshot = {"log": {"provider": "none"}, "gc": {"enabled": False}}
    git = {"enabled": True, "backend": "local", "local": {"base_dir": str(base_dir)}, "snapshot": snapshot}
    with _client_on(plain, pathlock={"provider": "filesystem"}, git=git) as client:
        found.storage += _formats.changed_files(client, plain, b"")
        if not found.storage:
            with contextlib.closing(LenderClient({"service_name": "ragfs", "git": git})) as history:
                found.storage += _formats.changed_snapshots(client, history, base_dir)
        if not _reports_missing_mount(client):
            found.storage.append("the error of a write outside the mounts")
        for name, result in file_calls(client.call, client.can_call):
            _compare_keys(found, name, result)
        _compare_locks(found, client, plain / "b")
    encryption = {"root_key": _KEY, "provider_type": 1}
    with _client_on(sealed, pathlock={"provider": "memory"}, encryption=encryption) as client:
        found.storage += _formats.changed_files(client, sealed, _KEY)


@contextlib.contextmanager
def _client_on(folder: Path, **sections: Any) -> Iterator[LenderClient]:
    folder.mkdir()
    with contextlib.closing(LenderClient({"service_name": "ragfs", **sections})) as client:
        client.call("mount", "localfs", "/local", {"local_dir": str(folder)})
        yield client


def _reports_missing_mount(client: LenderClient) -> bool:
    """This error is the only sign that the lender's write hooks have accepted a write (_services.py)."""
    try:
        client.call("write", "/unmounted/f", b"", ctx={"disable_auto_pathlock": "true"})
    except Exception as error:
        return _host.is_error(error, "AGFSMountPointNotFoundError")
    return False


def _compare_keys(found: Differences, name: str, result: Any) -> None:
    keys = keys_of(result)
    if unknown := sorted(keys - RESULT_KEYS[name]):
        found.of_method(name).append(f"{', '.join(unknown)} in the result of {name}")
    if missing := sorted(_USED_KEYS.get(name, set()) - keys):
        gaps = found.read_gaps if name in READS else found.lock_gaps
        gaps.append(f"the result of {name} has no {', '.join(missing)}")


def _compare_locks(found: Differences, client: LenderClient, folder: Path) -> None:
    token = ""
    try:
        for name, result in lock_calls(client.call):
            _compare_keys(found, name, result)
            token = "\n".join(file.read_text(errors="replace").strip() for file in folder.glob(".exact.ovlock.f.*"))
    except Exception as error:
        found.lock_gaps.append(str(error))
    found.has_new_tokens = bool(_NEW_TOKEN.fullmatch(token))
    if not found.has_new_tokens and not _OLD_TOKEN.fullmatch(token):
        found.locks.append("the format of lock files")


def unknown_sections(config: Mapping[str, Any]) -> list[str]:
    """What the constructor gets that may change files or their format."""
    unknown = [f"encryption.{key}" for key in config.get("encryption") or () if key not in _ENCRYPTION_SETTINGS]
    if (git := config.get("git") or {}).get("enabled"):
        unknown += [f"git.local.{key}" for key in git.get("local") or () if key != "base_dir"]
        unknown += [] if git.get("backend") in (None, "local", "s3") else [f"git.backend={git['backend']}"]
    return [f"the setting {name}" for name in (*sorted(set(config) - _SECTIONS), *unknown)]


def unknown_lock_settings(section: Mapping[str, Any]) -> list[str]:
    return [f"the setting pathlock.{key}" for key in section if key not in _LOCK_SETTINGS]


def unknown_mount_settings(fstype: str, parameters: Mapping[str, Any]) -> list[str]:
    """What OpenViking passes for its storage that we would ignore. A setting without a value changes nothing."""
    if fstype not in _MOUNT_SETTINGS:
        return [f"the backend {fstype}"]
    known = _MOUNT_SETTINGS[fstype] | _BACKUP_SETTINGS
    unknown = [key for key, value in parameters.items() if key not in known and value]
    if (mode := parameters.get("directory_marker_mode")) not in _MARKER_MODES:
        unknown.append(f"directory_marker_mode={mode}")
    return [f"the setting {key} of {fstype}" for key in unknown]
