"""A temporary tree that the lender can read and write in place of our mounts.

The tree is on a disk, because an account can be larger than the memory. It is encrypted with a key that is never
stored, so a crash leaves no readable file behind.
Thread safety: each call has a directory of its own.
"""

import contextlib
import fcntl
import os
import shutil
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

from ._lender import LenderClient

_PREFIX = "ragfs-staging-"

# Returns a new client of the lender for the repository. Its keywords are those of Snapshots._open().
Opener = Callable[..., LenderClient]


@contextlib.contextmanager
def private_directory(parent: Path) -> Iterator[Path]:
    """A temporary directory with the mode 0700. Also removes those that killed processes have left in `parent`."""
    for other in parent.glob(f"{_PREFIX}*"):
        # A failure means that the directory is in use or another user's. An empty one may not be locked yet.
        with contextlib.suppress(OSError), _flock(other, fcntl.LOCK_NB):
            if any(other.iterdir()):
                shutil.rmtree(other)
    path = Path(tempfile.mkdtemp(prefix=_PREFIX, dir=parent))
    with _flock(path, 0):
        try:
            yield path
        finally:
            shutil.rmtree(path)


@contextlib.contextmanager
def staging_client(open_lender: Opener, parent: Path) -> Iterator[LenderClient]:
    """A client of the lender for the real repository, with an empty tree at /local."""
    with private_directory(parent) as directory:
        key = {"root_key": os.urandom(32), "provider_type": 1}
        with contextlib.closing(open_lender(encryption=key, has_index=False)) as lender:
            lender.call("mount", "localfs", "/local", {"local_dir": str(directory)})
            yield lender


@contextlib.contextmanager
def _flock(directory: Path, flags: int) -> Iterator[None]:
    fd = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | flags)
        yield
    finally:
        os.close(fd)
