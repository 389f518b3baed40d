"""The copies and moves within the tree of a RagfsFileSystem. A move is a rename, except between two mounts.

They take effect at once, also in a transaction, as on a local disk. But a transaction that fails must keep the old
content of each file, so it refuses a copy or a move onto a file. Deferring such a copy would let a later removal of
its source lose the data.
Thread safety: no shared state.
"""

import contextlib
import errno
import os
import posixpath
import shutil
from collections.abc import Sequence, Set
from typing import TYPE_CHECKING

from ragfs_fsspec import _bulk, _names, _privacy
from ragfs_fsspec._bulk import Name, Names
from ragfs_fsspec._files import Writer
from ragfs_fsspec._readers import BLOCK_BYTES, MAX_READ_BYTES, Reader

if TYPE_CHECKING:
    from ragfs_fsspec._file_system import RagfsFileSystem


def copy_one(fs: "RagfsFileSystem", source: str, target: str, ignored: Set[str] | None = None) -> None:
    """Copies a file, or a directory without its entries. `ignored` is that of _privacy.mask_for_copy()."""
    mask = _privacy.mask_for_copy(fs._tree, source, target, ignored)
    _refuse_replacement_in_transaction(fs, source, target)
    try:
        if mask and mask != _privacy.mask_of_native_copy(fs._tree, source, target):
            with (
                Reader(fs, fs._tree, source, BLOCK_BYTES) as old,
                Writer(fs, fs._tree, target, "wb", autocommit=True) as new,
            ):
                new.mode_mask = mask
                shutil.copyfileobj(old, new, MAX_READ_BYTES)
        else:
            fs._tree.copy(source, target)
    except IsADirectoryError:
        if not fs.isdir(source):
            raise OSError(errno.EISDIR, os.strerror(errno.EISDIR), target) from None
        make_directory(fs, target, mask)


def _refuse_replacement_in_transaction(fs: "RagfsFileSystem", source: str, target: str) -> None:
    if fs._intrans and source != target and (target in fs.transaction.paths or fs.isfile(target)):
        message = "a transaction cannot undo a copy or move onto a file; write the file, or do it after the transaction"
        raise OSError(errno.ENOTSUP, message, source, None, target)


def check_put(fs: "RagfsFileSystem", lpath: Name, rpath: Name) -> None:
    """The local file may be in OpenViking's storage too, and the upload is then a copy within it."""
    fs._tree.check_transfer(fs._strip_protocol(rpath), os.fsencode(lpath), True, fs._accepted_risk)


def make_directory(fs: "RagfsFileSystem", path: str, mask: int) -> None:
    """A new directory lacks the permissions `mask`. An existing one keeps its mode."""
    if mask:
        with contextlib.suppress(FileExistsError):  # makedirs() reports it unless it is a directory
            fs._tree.mkdir(path, True, _privacy.directory_mode(mask))
    fs.makedirs(path, exist_ok=True)


def move(fs: "RagfsFileSystem", path1: Names, path2: Names, recursive: bool, maxdepth: int | None) -> None:
    sources, targets = _bulk.as_list(path1), _bulk.as_list(path2)
    has_list = _bulk.is_list(path1) or _bulk.is_list(path2)
    is_one_name = not (has_list or _bulk.pattern_of(fs, sources[0], True))
    if is_one_name and maxdepth is None:
        source, target = fs._strip_protocol(sources[0]), fs._strip_protocol(targets[0])
        is_contents = _names.means_contents(sources[0]) and fs.isdir(source)
        if not is_contents and source != target and _bulk.is_directory_target(fs, targets[0]):
            target = posixpath.join(target, posixpath.basename(source))
        if not is_contents or not fs.exists(target):
            _check(fs, source, target)
            _move_one(fs, source, target)
            return
    moves = _bulk.pairs(fs, path1, fs, path2, recursive or is_one_name, maxdepth, is_removed=True)
    if sources and not moves:
        raise OSError(errno.EISDIR, "only directories match; pass recursive=True and no maxdepth", sources[0])
    _move_each(fs, moves, [] if has_list else _bulk.omitted_directories(moves, fs._strip_protocol(targets[0])))


def _check(fs: "RagfsFileSystem", source: str, target: str) -> None:
    if source in _names.ancestors(target):
        raise OSError(errno.EINVAL, "cannot move a path into itself", source, None, target)
    _refuse_replacement_in_transaction(fs, source, target)
    fs._tree.check_index(source, target, True, fs._accepted_risk)


def _move_one(fs: "RagfsFileSystem", source: str, target: str) -> None:
    if not fs._tree.rename(source, target):
        names = fs.find(source, withdirs=True) or [source]
        if len(names) > 1:
            _move_each(fs, [(name, target + name.removeprefix(source.rstrip("/"))) for name in names])
            return
        fs.cp_file(source, target)
        fs.rm_file(source)


def _move_each(fs: "RagfsFileSystem", moves: list[tuple[str, str]], staying: Sequence[tuple[str, str]] = ()) -> None:
    """`staying` has the directories that the targets need, although their sources stay."""
    moves = [(source, target) for source, target in moves if source != target]
    for source, target in moves:
        _check(fs, source, target)
    if not _bulk.are_independent(moves, same_file_system=True):
        raise ValueError("the move would overwrite one of its own files; move the files in separate calls")
    # A directory whose entries move one by one is merged with its target, and removed when it is empty.
    parents = {posixpath.dirname(source) for source, _ in moves}
    for source, target in sorted([*staying, *(pair for pair in moves if pair[0] in parents)]):
        make_directory(fs, target, _privacy.mask_for_copy(fs._tree, source, target))
    list(_bulk.concurrently(lambda pair: _move_one(fs, *pair), [pair for pair in moves if pair[0] not in parents]))
    fs._remove_emptied(parents.intersection(source for source, _ in moves))
