"""The downloads of RagfsFileSystem. A download that fails leaves the old local file, or no file.

Thread safety: no shared state.
"""

import contextlib
import os
import secrets
import shutil
import stat
import tempfile
from collections.abc import Iterator
from typing import TYPE_CHECKING, BinaryIO

from fsspec.callbacks import Callback

from ragfs_fsspec import _privacy
from ragfs_fsspec._bulk import Name
from ragfs_fsspec._names import scheme_of
from ragfs_fsspec._readers import BLOCK_BYTES, MAX_READ_BYTES, Reader

if TYPE_CHECKING:
    from ragfs_fsspec._file_system import RagfsFileSystem


def get_file(fs: "RagfsFileSystem", path: str, lpath: Name, callback: Callback, outfile: BinaryIO | None) -> None:
    place = _privacy.place_of(fs._tree, path)
    if outfile is None and place.host_path:
        fs._tree.check_transfer(path, os.fsencode(local_path(lpath)), False, fs._accepted_risk)
    if outfile is None:
        fs._tree.check_host_replacement(path, os.fsencode(local_path(lpath)), fs._accepted_risk)
    mask = _privacy.mask_for_get(place)
    try:
        source = Reader(fs, fs._tree, path, BLOCK_BYTES)
    except IsADirectoryError:
        if outfile is not None:
            raise
        os.makedirs(local_path(lpath), 0o777 & ~mask, exist_ok=True)
        return
    output = _local_target(lpath, place.host_path, mask) if outfile is None else contextlib.nullcontext(outfile)
    with source, output as target:
        callback.set_size(source.size)
        while data := source.read(min(MAX_READ_BYTES, source.size)):
            target.write(data)
            callback.relative_update(len(data))


def local_path(name: Name) -> str:
    path = os.fsdecode(name)
    if (scheme := scheme_of(path)) not in ("", "file", "local"):
        raise ValueError(f"{scheme}://... is not a local path; get() writes only to this host's file system")
    return path.removeprefix(f"{scheme}://")


@contextlib.contextmanager
def _local_target(name: Name, source: str, mode_mask: int) -> Iterator[BinaryIO]:
    """A new file lacks the permissions `mode_mask`. An existing file keeps its mode, its owner and its links.

    `source` is the path of the original on this host, or "".
    """
    path = local_path(name)
    os.makedirs(os.path.dirname(path) or ".", exist_ok=True)
    try:
        old = os.stat(path)
    except FileNotFoundError:
        old = None
    if old is not None and os.path.exists(source) and os.path.samestat(old, os.stat(source)):
        raise shutil.SameFileError(f"{path} is the tree's own file; download it to another place")
    if old is not None and not stat.S_ISREG(old.st_mode):  # a pipe or a device has no content to keep
        with open(path, "wb") as file:
            yield file
        return
    real_path = os.path.realpath(path)
    if old is None or _can_be_replaced(real_path, old):
        with _replacing(real_path, old, mode_mask) as replacement:
            yield replacement
        return
    with open(os.open(path, os.O_WRONLY), "wb") as file, tempfile.TemporaryFile() as spool:
        yield spool
        spool.seek(0)
        shutil.copyfileobj(spool, file)
        file.truncate()


def _can_be_replaced(path: str, old: os.stat_result) -> bool:
    """Whether a rename can put a file at `path` that differs from the old one only in its content."""
    directory = os.path.dirname(path)
    if old.st_nlink != 1 or (old.st_uid, old.st_gid) != (os.geteuid(), os.getegid()):
        return False
    if not os.access(path, os.W_OK) or not os.access(directory, os.W_OK) or os.stat(directory).st_dev != old.st_dev:
        return False
    with contextlib.suppress(OSError):  # the file system has no extended attributes
        return all(name.startswith("security.") for name in os.listxattr(path))
    return True


@contextlib.contextmanager
def _replacing(path: str, old: os.stat_result | None, mode_mask: int) -> Iterator[BinaryIO]:
    temporary = os.path.join(os.path.dirname(path), f".download-{secrets.token_hex(8)}")
    try:
        descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600 if old else 0o666 & ~mode_mask)
    except OSError as error:
        raise OSError(error.errno, error.strerror, path) from None
    try:
        with open(descriptor, "wb") as file:
            yield file
            new = os.fstat(descriptor)
            if old is not None and (new.st_gid, new.st_mode) != (old.st_gid, old.st_mode):
                os.fchown(descriptor, -1, old.st_gid)  # the directory may have given the file its own group
                os.fchmod(descriptor, old.st_mode & 0o777)
        os.replace(temporary, path)
    except BaseException:
        with contextlib.suppress(FileNotFoundError):
            os.unlink(temporary)
        raise
