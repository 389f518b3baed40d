"""Lets the lender commit exactly the files that our client shows.

The lender reads the storage itself if it sees the same files there as we do. It does not if the storage has a symlink,
one of our markers, or a format or key that it lacks. It then commits a copy that our client has made.
Thread safety: the functions have no state.
"""

import codecs
import contextlib
import os
import stat
import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, TypeVar

from . import _extension
from ._lender import LenderClient
from ._snapshot_files import IGNORE_FILE, AccountFiles, ancestors_of, is_absence, is_own_file
from ._snapshot_settings import endpoint_variable
from ._snapshot_staging import Opener, private_directory, staging_client

_CLOCK_SKEW_S = 0.5  # how far the clock of an object store may be behind ours
_UNDECODED = "\N{REPLACEMENT CHARACTER}"  # stands for the bytes of a name that are not UTF-8

_Result = TypeVar("_Result")


def is_plain_directory(local_dir: str, files: AccountFiles, paths: list[str]) -> bool:
    """Whether `paths` hold only what the lender reads correctly.

    It follows links out of the mount, waits on a FIFO, takes a file that it may not examine for deleted, and skips or
    confuses files with unusual names.
    """
    if not Path(local_dir).is_absolute():  # The working directory may have changed since the mount.
        return False
    mount = Path(local_dir).resolve()
    pending: list[str] = []
    try:
        for path in (IGNORE_FILE, *paths):
            named = mount / files.account / path
            if os.path.realpath(named) != str(named):
                return False
            pending.append(str(named))
        while pending:
            path = pending.pop()
            with contextlib.suppress(FileNotFoundError):
                mode = os.lstat(path).st_mode
                if stat.S_ISDIR(mode):
                    pending += (f"{path}/{name}" for name in os.listdir(path))
                elif not stat.S_ISREG(mode):
                    return False
            if is_own_file(path) or path != _passable(path):
                return False
    except OSError:
        return False  # Our client reports the error.
    return True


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
    theirs: set[str] = set()
    for path in paths:
        if path in ours:
            continue
        try:
            entries = lender.call("tree_directory", files.absolute(path), True, ctx=files.ctx)
        except Exception as error:
            if not is_absence(error):
                return False
        else:
            theirs |= {entry["path"][len(files.root) + 1 :] for entry in entries if not entry["info"]["isDir"]}

    def agree(path: str) -> bool:
        """A file may have been created or removed between the two listings."""
        try:
            found = bool(lender.call("stat", files.absolute(path), ctx=files.ctx))
        except Exception:
            found = False
        return found == (files.stat(path) is not None)

    if any(is_own_file(path) or path != _passable(path) for path in ours | theirs):
        return False
    return all(agree(path) for path in ours ^ theirs)


def has_plain_rules(rules: bytes | None) -> bool:
    """The lender takes a byte order mark for a part of the first rule, and then commits what that rule excludes."""
    return not (rules or b"").startswith(codecs.BOM_UTF8)


def commit_copy(
    open_lender: Opener, parent: Path, files: AccountFiles, paths: list[str], arguments: dict[str, Any]
) -> dict[str, Any]:
    """Commits a copy of the files at and below `paths`. A file that vanishes meanwhile counts as deleted."""
    rules, listing = reading(lambda: (files.read(IGNORE_FILE), files.listing(paths)))
    tracked, ignored = _select(open_lender, parent, files, set(listing), rules)
    with staging_client(open_lender, parent) as lender:

        def copy(path: str) -> None:
            data = rules if path == IGNORE_FILE else reading(lambda: _content(files, path))
            if data is not None:
                lender.call("write", files.absolute(path), data, ctx=files.ctx)

        _make_directories(lender, files, tracked)
        files.each(copy, sorted({*tracked, IGNORE_FILE}))
        return {**lender.call("git_commit", **arguments), "ignored": ignored}


def reading(step: Callable[[], _Result]) -> _Result:
    """Raises the errors of files as upstream's commit does, because its other classes refer to the repository."""
    try:
        return step()
    except Exception as error:
        failure: Exception = _extension.native().commit_error(str(error), is_absence(error))
    # This is outside the handler, because OpenViking would also search the text of a chained exception.
    raise failure


def _make_directories(lender: LenderClient, files: AccountFiles, paths: Iterable[str]) -> None:
    """The lender's ensure_parent_dirs() would trim white space from the name of a directory."""
    for directory in ("", *sorted(ancestors_of(paths))):
        lender.call("mkdir", files.absolute(directory), ctx=files.ctx)


def _passable(path: str) -> str:
    """A similar path that the lender's calls neither reject nor trim."""
    text = os.fsencode(path).decode(errors="replace")
    return text if text == text.rstrip() else text + _UNDECODED


def _content(files: AccountFiles, path: str) -> bytes | None:
    try:
        data = files.read(path)
    except Exception:
        if files.is_directory(path):  # A link to a directory is not followed.
            return None
        raise
    if path != _passable(path) or (data is None and _UNDECODED in path):
        raise ValueError(
            f"OpenViking cannot store {files.absolute(path)!r} in a snapshot, because the name ends with white space "
            f"or is not UTF-8. Rename the file, or add it to {IGNORE_FILE}"
        )
    return data


def _select(
    open_lender: Opener, parent: Path, files: AccountFiles, listing: set[str], rules: bytes | None
) -> tuple[list[str], int]:
    """Returns the files that belong in a snapshot, and the number of those that the rules exclude.

    Excluded files can be large or unreadable, so they must not be copied. The exclusions depend on the lender's
    version, so the lender selects the files itself: it commits empty files of the same names to a scratch repository.
    """
    names = {_passable(path): path for path in listing}
    request = {"account": files.account, "branch": "main", "author_name": "RAGFS", "author_email": "ragfs@localhost"}
    with private_directory(parent) as scratch, contextlib.closing(open_lender(base_dir=scratch)) as lender:
        lender.call("mount", "memfs", "/local", {})
        _make_directories(lender, files, names)
        for name in names.keys() - {IGNORE_FILE}:
            lender.call("create", files.absolute(name))
        lender.call("write", files.absolute(IGNORE_FILE), (rules or b"").removeprefix(codecs.BOM_UTF8))
        ignored = lender.call("git_commit", **request, message="selection")["ignored"]
        plan = lender.call("git_restore", **request, source_commit="main", dry_run=True)
    return [names[name] for name in plan["diff"]["unchanged"] if name in names], ignored
