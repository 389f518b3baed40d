"""Prepares a commit for which the lender reads the storage itself.

The lender's index takes a file with the same size and time for unchanged. These functions keep that from hiding a
change. Thread safety: the functions have no state.
"""

import contextlib
import json
import time
from pathlib import Path
from typing import Any

from . import _extension
from ._lender import LenderClient
from ._snapshot_files import IGNORE_FILE, AccountFiles, passable, unless_absent
from ._snapshot_settings import endpoint_variable

_CLOCK_SKEW_S = 0.5  # how far the clock of an object store may be behind ours
_TICK_S = 0.02  # exceeds a step of the clock from which Linux takes the times of files


def prepare_directory(local_dir: str, account: str, paths: list[str], record: Path | None) -> bool:
    """Returns whether the lender can commit the local files itself, after discarding each index that hides a change.

    The file `record`, which is beside the indexes, keeps the stamps of the files for the next commit.
    """
    recorded = record.read_bytes() if record and record.exists() else b""
    scan = _extension.native().scan_directory(local_dir, account, [IGNORE_FILE, *paths], recorded)
    if not scan or not record:
        return bool(scan)
    changed, stamps, latest_ns = scan
    seen_ns = int.from_bytes(recorded[-8:], "little")
    for index in list(record.parent.rglob("*.json")):
        if index.is_file() and _may_hide_change(index, changed, seen_ns):
            index.unlink()
    record.parent.mkdir(exist_ok=True)
    record.write_bytes(stamps + max([seen_ns, *changed.values()]).to_bytes(8, "little"))
    # A second change within one step of the clock would keep the stamp, so the lender must read after that step.
    step_s = _TICK_S if latest_ns % 10**9 else 1 + _TICK_S
    time.sleep(max(0, min(step_s, latest_ns / 1e9 + step_s - time.time())))
    return True


def _may_hide_change(index: Path, changed: dict[str, int], seen_ns: int) -> bool:
    """Whether the index has the present time of a changed file.

    It cannot have that of a write since it was saved, unless that time was then in the future. `seen_ns` is the latest
    time that a file has had in a commit.
    """
    saved_ns, now_ns = max(index.stat().st_mtime_ns, seen_ns), time.time_ns()
    times = {path: time_ns for path, time_ns in changed.items() if not saved_ns < time_ns <= now_ns}
    with contextlib.suppress(ValueError, LookupError, TypeError):
        entries = json.loads(index.read_bytes())["entries"] if times else []
        return any(times.get(entry["path"]) == entry["mtime_ns"] for entry in entries)
    return True  # We do not know the format of this index.


def is_explicit_bucket(parameters: dict[str, Any]) -> bool:
    """Whether the parameters of a mount suffice for the lender, which reads no variables, profiles or roles."""
    has_keys = parameters.get("access_key_id") and parameters.get("secret_access_key")
    return bool(has_keys and (parameters.get("endpoint") or not endpoint_variable()))


def prepare_bucket(lender: LenderClient, files: AccountFiles, paths: list[str]) -> bool:
    """Returns whether the lender can commit the files in a bucket itself, after waiting until it safely can.

    The lender takes a file with the same size and time for unchanged, and S3's times have whole seconds. So it must not
    read a file in the second of its last write, or it would never notice another write in that second.
    """
    listing = files.listing(paths)
    latest_s = max((info["timestamp_version"] // 1000 for info in listing.values()), default=0)
    safe_at = time.monotonic() + min(1, latest_s + 1 + _CLOCK_SKEW_S - time.time())
    if not _has_same_keys(lender, files, paths, set(listing)):
        return False
    time.sleep(max(0, safe_at - time.monotonic()))
    return True


def _has_same_keys(lender: LenderClient, files: AccountFiles, paths: list[str], ours: set[str]) -> bool:
    def lent(name: str, path: str, *args: Any) -> Any:
        return unless_absent(lender.call, name, files.absolute(path), *args, ctx=files.ctx)

    try:
        entries = [entry for path in set(paths) - ours for entry in lent("tree_directory", path, True) or ()]
        theirs = {entry["path"][len(files.root) + 1 :] for entry in entries if not entry["info"]["isDir"]}
        if any(_extension.native().is_own_file(path) or path != passable(path) for path in ours | theirs):
            return False
        # A file may have been created or removed between the two listings.
        return all((lent("stat", path) is None) == (files.stat(path) is None) for path in ours ^ theirs)
    except Exception:
        return False  # The copy needs no listing by the lender, and reports the errors of our client.
