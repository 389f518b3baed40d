"""Writes and removes many files with the module's batches, in which one listing replaces the checks of each file.

A batch is not atomic. If one of its files fails, the others are still changed, and the first error is raised.
Batches that have not started are then dropped, unless the error is only that a file to remove is missing.
Thread safety: no shared state.
"""

import contextlib
import errno
import os
import posixpath
import stat
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from fsspec.callbacks import Callback
from ragfs_python._native import _Tree

from ragfs_fsspec._bulk import Value, concurrently

MAX_FILES = 128  # of one batch, so that the invalidation log can name each of them
MAX_BYTES = 16 << 20  # of one batch
MAX_FILE_BYTES = 1 << 20  # a larger file is written alone, because its transfer takes longer than its checks
THREADS = 4  # each batch sends its own requests concurrently

Pairs = list[tuple[str, str]]  # sources and targets


def _in_batches(work: Callable[[list[str]], Value], sizes: dict[str, int]) -> Iterator[Value]:
    """Sorts the names, because the listing of a batch covers the range from its first to its last name."""
    batches: list[list[str]] = []
    batch_bytes = 0
    for name in sorted(sizes):
        if not batches or len(batches[-1]) == MAX_FILES or batch_bytes + sizes[name] > MAX_BYTES:
            batches.append([])
            batch_bytes = 0
        batches[-1].append(name)
        batch_bytes += sizes[name]
    return concurrently(work, batches, threads=THREADS)


def pipe_small(tree: _Tree, contents: dict[str, memoryview]) -> list[str]:
    """Writes the small files, and returns the names of the others."""
    sizes = {name: data.nbytes for name, data in contents.items() if data.nbytes <= MAX_FILE_BYTES}
    list(_in_batches(lambda names: tree.write_many(names, [contents[name] for name in names]), sizes))
    return [name for name in contents if name not in sizes]


def _inner_directories(copies: Pairs) -> set[str]:
    """Returns the targets that contain another target, and that are themselves in one."""
    targets = {target for _, target in copies}
    return {parent for parent in map(posixpath.dirname, targets) if posixpath.dirname(parent) in targets}


def put_small(tree: _Tree, stage: Pairs, copies: Pairs, callback: Callback) -> Pairs:
    """Uploads the small files of `stage`, which is a part of `copies`, and returns the pairs that are left.

    In S3, an inner directory is not left either, because its entries imply it, and a marker costs several requests.
    """
    inner = _inner_directories(copies)
    sources = {target: source for source, target in stage}
    sizes: dict[str, int] = {}
    implied: set[str] = set()
    for source, target in stage:
        with contextlib.suppress(OSError):  # put_file() reports it
            status = os.stat(source)
            if stat.S_ISREG(status.st_mode) and status.st_size <= MAX_FILE_BYTES:
                sizes[target] = status.st_size
            elif stat.S_ISDIR(status.st_mode) and target in inner and tree.implies_directories(target):
                implied.add(target)
                callback.relative_update(1)

    def upload(targets: list[str]) -> list[str]:
        tree.write_many(targets, [memoryview(Path(sources[target]).read_bytes()) for target in targets])
        return targets

    for targets in _in_batches(upload, sizes):
        for target in targets:
            with callback.branched(sources[target], target) as child:
                child.set_size(sizes[target])
                child.relative_update(sizes[target])
            callback.relative_update(1)
    return [(source, target) for source, target in stage if target not in sizes and target not in implied]


def remove(tree: _Tree, names: Iterable[str], accepted_risk: int, recursive: bool = False) -> list[FileNotFoundError]:
    """Removes files and empty directories, and returns the errors of the missing ones.

    With `recursive`, a name may also have become a directory with entries.
    """

    def remove_batch(batch: list[str]) -> list[FileNotFoundError]:
        errors = dict(zip(batch, tree.remove_many(batch, accepted_risk)))
        for name, error in errors.items():
            if error is not None and recursive and error.errno == errno.ENOTEMPTY:
                tree.remove(name, True, accepted_risk)
            elif error is not None and not isinstance(error, FileNotFoundError):
                raise error
        return [error for error in errors.values() if isinstance(error, FileNotFoundError)]

    return [error for missing in _in_batches(remove_batch, dict.fromkeys(names, 0)) for error in missing]
