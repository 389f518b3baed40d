"""Chooses the files of a call that takes patterns, lists or directories, and works on them concurrently.

The rules are those of fsspec, with one addition: a name that exists is never a pattern, even if it contains [, * or ?.
Thread safety: no shared state.
"""

import errno
import glob
import itertools
import os
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

from fsspec import AbstractFileSystem
from fsspec.utils import other_paths, stringify_path

THREADS = 32
BATCH_SIZE = 1024  # bounds the waiting tasks

Name = str | os.PathLike[str]
Names = Name | Sequence[Name]
Item = TypeVar("Item")
Value = TypeVar("Value")


def is_list(paths: Names) -> bool:
    return isinstance(paths, (list, tuple, set))


def as_list(paths: Any) -> list[str]:
    return [stringify_path(path) for path in (paths if is_list(paths) else [paths])]


def is_pattern(fs: AbstractFileSystem, path: str) -> bool:
    return glob.has_magic(path) and not fs.exists(path)


def expand(fs: AbstractFileSystem, paths: Names, recursive: bool, maxdepth: int | None) -> list[str]:
    """Returns the sorted paths that `paths` name. A missing name is included, so that its use reports it."""
    if maxdepth is not None and maxdepth < 1:
        raise ValueError("maxdepth must be at least 1")
    found: set[str] = set()
    for path in map(fs._strip_protocol, as_list(paths)):
        tops, depth = [path], maxdepth
        if is_pattern(fs, path):
            # The pattern's own level counts towards the depth.
            tops, depth = fs.glob(path, maxdepth=maxdepth), None if maxdepth is None else maxdepth - 1
        found.update(tops)
        if recursive and depth != 0:
            for top in tops:
                found.update(fs.find(top, maxdepth=depth, withdirs=True))
    if not found and as_list(paths):
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), as_list(paths)[0])
    return sorted(found)


def pairs(
    source_fs: AbstractFileSystem,
    source: Names,
    target_fs: AbstractFileSystem,
    target: Names,
    recursive: bool,
    maxdepth: int | None,
) -> list[tuple[str, str]]:
    """Returns the source and the target of each file or directory that a copy creates."""
    given, targets = as_list(source), [target_fs._strip_protocol(path) for path in as_list(target)]
    if is_list(source) and is_list(target):
        return list(zip(map(source_fs._strip_protocol, given), targets, strict=True))
    sources = expand(source_fs, source, recursive, maxdepth)
    if not is_list(source) and (not recursive or maxdepth is not None):
        sources = [path for path in sources if not source_fs.isdir(path)]
    if is_list(target):
        return list(zip(sources, targets, strict=True))
    if is_list(source) or not sources:
        return list(zip(sources, other_paths(sources, targets[0], flatten=True)))
    if is_pattern(source_fs, given[0]):
        keeps_name = len(sources) == 1
    else:
        keeps_name = not given[0].endswith("/") and is_directory_target(target_fs, as_list(target)[0])
    return list(zip(sources, other_paths(sources, targets[0], exists=keeps_name)))


def is_directory_target(fs: AbstractFileSystem, target: str) -> bool:
    return target.endswith("/") or bool(fs.isdir(target))


def are_independent(copies: list[tuple[str, str]], same_file_system: bool) -> bool:
    """Whether the order of the copies does not matter."""
    targets = {target for _, target in copies}
    return len(targets) == len(copies) and not (same_file_system and any(source in targets for source, _ in copies))


def concurrently(work: Callable[[Item], Value], items: Iterable[Item], may_overlap: bool = True) -> Iterator[Value]:
    """Like map(). The module releases the GIL, so the requests of the threads overlap."""
    remaining = iter(items)
    batch = list(itertools.islice(remaining, BATCH_SIZE))
    # Python refuses new tasks for a pool once the main thread has ended.
    if len(batch) < 2 or not may_overlap or not threading.main_thread().is_alive():
        yield from map(work, itertools.chain(batch, remaining))
        return
    with ThreadPoolExecutor(THREADS, "ragfs") as pool:
        while batch:
            yield from pool.map(work, batch)
            batch = list(itertools.islice(remaining, BATCH_SIZE))
