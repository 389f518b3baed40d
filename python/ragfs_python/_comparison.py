"""Finds what the lender of an untested OpenViking has that this package does not know.

It compares the signatures, and the results and stored bytes of a few calls in a temporary directory. A change of
meaning without a new name, key or format stays invisible; only OpenViking's own tests find that.
Thread safety: the functions keep no state.
"""

import inspect
import re
import tempfile
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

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
_NAMES_A_FILE = re.compile(r"(?<![a-z])(ctx|path|uri|dir|file|mount|args|kwargs)")
_CONTENT = b"one\ntwo\nthree\n"
_OLD_TOKEN = re.compile(r"[^:|]+:\d+:E")
_NEW_TOKEN = re.compile(r"v2\|[^:|]+\|[^:|]+:E:\d+")
_ENCRYPTED_START = b"OVE1\x01"


@dataclass
class Differences:
    """Each entry names one unknown thing, such as "stat(follow_links)"."""

    services: list[str] = field(default_factory=list)
    locks: list[str] = field(default_factory=list)
    reads: list[str] = field(default_factory=list)
    storage: list[str] = field(default_factory=list)  # may change files or their format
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
    _compare_results(found)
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


def sample_calls(call: Callable[..., Any]) -> Iterator[tuple[str, Any]]:
    """Makes each call of RESULT_KEYS on an empty /local. The lock is held while its two results are yielded."""
    ctx = {"account_id": "a"}
    yield "mkdir", call("mkdir", "/local/a", ctx=ctx)
    yield "write", call("write", "/local/a/new", _CONTENT, ctx=ctx)
    yield "mv", call("mv", "/local/a/new", "/local/a/f", ctx=ctx)
    yield "copy_within_mount", call("copy_within_mount", "/local/a/f", "/local/a/copy", ctx=ctx)
    yield "rm", call("rm", "/local/a/copy", ctx=ctx)
    yield from ((name, call(name, "/local/a/f", ctx=ctx)) for name in ("read", "stat"))
    yield from ((name, call(name, "/local/a", ctx=ctx)) for name in ("ls", "tree_directory"))
    yield "glob_directory", call("glob_directory", "/local/a", "*", ctx=ctx)
    yield "grep", call("grep", "/local/a", "two", recursive=True, before_context=1, after_context=1, ctx=ctx)
    lease = call("pathlock_acquire_batch", ctx, [{"path": "/local/a/f", "kind": "exact"}])
    yield "pathlock_acquire_batch", lease
    yield "pathlock_to_handoff", call("pathlock_to_handoff", ctx, lease)
    call("pathlock_release", ctx, lease)


def _compare_results(found: Differences) -> None:
    with tempfile.TemporaryDirectory(prefix="ragfs-") as plain, tempfile.TemporaryDirectory(prefix="ragfs-") as sealed:
        client = _client_on(plain)
        for name, result in sample_calls(client.call):
            if unknown := sorted(keys_of(result) - RESULT_KEYS[name]):
                found.of_method(name).append(f"{', '.join(unknown)} in the result of {name}")
            if name == "pathlock_acquire_batch":
                _compare_tokens(Path(plain, "a"), found)
        client.close()
        if _files_in(plain) != {"a/f": _CONTENT}:
            found.storage.append("the layout of files on a disk")
        client = _client_on(sealed, encryption={"root_key": bytes(32), "provider_type": 1})
        client.call("write", "/local/a/f", _CONTENT, ctx={"account_id": "a"})
        client.close()
        if not _files_in(sealed).get("a/f", b"").startswith(_ENCRYPTED_START):
            found.storage.append("the format of encrypted files")


def _client_on(folder: str, **sections: Any) -> LenderClient:
    client = LenderClient({"service_name": "ragfs", "pathlock": {"provider": "filesystem"}, **sections})
    client.call("mount", "localfs", "/local", {"local_dir": folder})
    return client


def _files_in(folder: str) -> dict[str, bytes]:
    files = (file for file in Path(folder).rglob("*") if file.is_file() and file.name != "backend_meta.json")
    return {str(file.relative_to(folder)): file.read_bytes() for file in files}


def _compare_tokens(folder: Path, found: Differences) -> None:
    token = "\n".join(file.read_text(errors="replace").strip() for file in folder.glob(".exact.ovlock.f.*"))
    found.has_new_tokens = bool(_NEW_TOKEN.fullmatch(token))
    if not found.has_new_tokens and not _OLD_TOKEN.fullmatch(token):
        found.locks.append("the format of lock files")


def unknown_sections(config: Mapping[str, Any]) -> list[str]:
    """What the constructor gets that may change files or their format."""
    unknown = [f"encryption.{key}" for key in config.get("encryption") or () if key not in _ENCRYPTION_SETTINGS]
    return [f"the setting {name}" for name in (*sorted(set(config) - _SECTIONS), *unknown)]


def unknown_lock_settings(section: Mapping[str, Any]) -> list[str]:
    return [f"the setting pathlock.{key}" for key in section if key not in _LOCK_SETTINGS]


def unknown_mount_settings(fstype: str, parameters: Mapping[str, Any]) -> list[str]:
    """What OpenViking passes for its storage that we would ignore. A setting without a value changes nothing."""
    if fstype not in _MOUNT_SETTINGS:
        return [f"the backend {fstype}"]
    known = _MOUNT_SETTINGS[fstype] | _BACKUP_SETTINGS
    return [f"the setting {key} of {fstype}" for key, value in parameters.items() if key not in known and value]
