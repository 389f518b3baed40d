"""Commits a copy of the files that our client has made, for storage in which the lender would see other files.

The copy is on a disk, because an account can be larger than the memory. It is encrypted with a key that is never
stored, so a crash leaves no readable file behind.
Thread safety: each call has a directory of its own.
"""

import codecs
import contextlib
import fcntl
import os
import shutil
import tempfile
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

from ._lender import LenderClient
from ._snapshot_files import IGNORE_FILE, UNDECODED, AccountFiles, ancestors_of, passable, reading

_PREFIX = "ragfs-staging-"


def commit_copy(
    open_lender: Callable[[Any], LenderClient], parent: Path, files: AccountFiles, paths: list[str], arguments: Any
) -> dict[str, Any]:
    """Commits the files at and below `paths`. `open_lender` takes a key. A file that vanishes counts as deleted."""
    rules, listing = reading(lambda: (files.read(IGNORE_FILE), files.listing(paths)))
    with _private_directory(parent) as scratch:
        tracked, ignored = _select(scratch, files.account, listing, rules or b"")
        with contextlib.closing(open_lender({"root_key": os.urandom(32), "provider_type": 1})) as lender:

            def copy(path: str) -> None:
                data = rules if path == IGNORE_FILE else reading(lambda: _content(files, path))
                if data is not None:
                    lender.call("write", files.absolute(path), data, ctx=files.ctx)

            _mount_directories(lender, scratch / "copy" / files.account, tracked)
            files.each(copy, sorted({*tracked, IGNORE_FILE}))
            return {**lender.call("git_commit", **arguments), "ignored": ignored}


def _select(scratch: Path, account: str, listing: Iterable[str], rules: bytes) -> tuple[list[str], int]:
    """Returns the files that belong in a snapshot, and the number of those that the rules exclude.

    Excluded files can be large or unreadable, so they must not be copied. The exclusions depend on the lender's
    version, so the lender selects the files itself: it commits empty files of the same names to a scratch repository.
    """
    names, root = {passable(path): path for path in listing}, scratch / "names" / account
    request = {"account": account, "branch": "main", "author_name": "RAGFS", "author_email": "ragfs@localhost"}
    git = {"enabled": True, "local": {"base_dir": f"{scratch}/repository"}, "snapshot": {"log": {"provider": "none"}}}
    config = {"service_name": "ragfs", "git": git, "pathlock": {"provider": "memory"}}
    with contextlib.closing(LenderClient(config)) as lender:
        _mount_directories(lender, root, names)
        for name in names:
            (root / name).touch()
        (root / IGNORE_FILE).write_bytes(rules.removeprefix(codecs.BOM_UTF8))
        ignored = lender.call("git_commit", **request, message="selection")["ignored"]
        plan = lender.call("git_restore", **request, source_commit="main", dry_run=True)
    return [names[name] for name in plan["diff"]["unchanged"] if name in names], ignored


def _mount_directories(lender: LenderClient, root: Path, paths: Iterable[str]) -> None:
    """Gives the lender a new tree, in which the account `root` has only the directories above `paths`."""
    root.mkdir(parents=True)
    lender.call("mount", "localfs", "/local", {"local_dir": str(root.parent)})
    for directory in sorted(ancestors_of(paths)):
        (root / directory).mkdir()


def _content(files: AccountFiles, path: str) -> bytes | None:
    try:
        data = files.read(path)
    except Exception:
        if files.is_directory(path):  # A link to a directory is not followed.
            return None
        raise
    if path != passable(path) or (data is None and UNDECODED in path):
        raise ValueError(
            f"OpenViking cannot store {files.root + '/' + path!r} in a snapshot, because the name ends with white "
            f"space or is not UTF-8. Rename the file, or add it to {IGNORE_FILE}"
        )
    return data


@contextlib.contextmanager
def _private_directory(parent: Path) -> Iterator[Path]:
    """A temporary directory with the mode 0700. Also removes those that killed processes have left in `parent`."""
    for other in parent.glob(f"{_PREFIX}*"):
        # A failure means that the directory is in use or another user's. An empty one may not be locked yet.
        with contextlib.suppress(OSError), _flock(other, fcntl.LOCK_NB):
            if any(other.iterdir()):
                shutil.rmtree(other)
    with tempfile.TemporaryDirectory(prefix=_PREFIX, dir=parent) as path, _flock(Path(path), 0):
        yield Path(path)


@contextlib.contextmanager
def _flock(directory: Path, flags: int) -> Iterator[None]:
    fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | flags)
        yield
    finally:
        os.close(fd)
