"""Chooses the files of a call that takes patterns, lists or directories, and works on them concurrently.

The rules are those of fsspec, except that _names.pattern_in() decides which names are patterns.
Thread safety: no shared state.
"""

import collections
import contextlib
import errno
import itertools
import math
import os
import posixpath
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from typing import Any, TypeVar

from fsspec import AbstractFileSystem
from fsspec.utils import other_paths, stringify_path

from ragfs_fsspec import _names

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


def pattern_of(fs: AbstractFileSystem, path: str, is_removed: bool = False) -> str | None:
    return _names.pattern_in(fs._strip_protocol(path), fs.exists, is_removed)


def expand(
    fs: AbstractFileSystem, paths: Names, recursive: bool, maxdepth: int | None, is_removed: bool = False
) -> list[str]:
    """Returns the sorted paths that `paths` name.

    A missing name is included, so that its use reports it. As in fsspec, a recursive read or copy skips it instead.
    """
    return list(types_of(fs, paths, recursive, maxdepth, is_removed))


def types_of(
    fs: AbstractFileSystem, paths: Names, recursive: bool, maxdepth: int | None, is_removed: bool
) -> dict[str, str | None]:
    """Like expand(), with the type of each path that a listing has shown."""
    if maxdepth is not None and maxdepth < 1:
        raise ValueError("maxdepth must be at least 1")
    found: dict[str, dict[str, Any]] = {}
    searches: list[tuple[str, int | None]] = []
    for path in map(fs._strip_protocol, as_list(paths)):
        if pattern := pattern_of(fs, path, is_removed):
            matches = fs.glob(pattern, maxdepth=maxdepth, detail=True)
            found.update(matches)
            depth = None if maxdepth is None else maxdepth - 1  # the pattern's own level counts towards the depth
            searches += [(top, depth) for top, info in matches.items() if info["type"] == "directory"]
            continue
        if is_removed or not recursive:
            found.setdefault(path, {})
        searches.append((path, maxdepth))

    def search(task: tuple[str, int | None]) -> Any:
        return fs.find(task[0], maxdepth=task[1], withdirs=True, detail=True)

    for below in concurrently(search, [task for task in searches if recursive and task[1] != 0]):
        found.update(below)
    if not found and as_list(paths):
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), as_list(paths)[0])
    return {path: found[path].get("type") for path in sorted(found)}


def pairs(
    source_fs: AbstractFileSystem,
    source: Names,
    target_fs: AbstractFileSystem,
    target: Names,
    recursive: bool,
    maxdepth: int | None,
    is_removed: bool = False,
) -> list[tuple[str, str]]:
    """Returns the source and the target of each file or directory that a copy creates."""
    given, targets = as_list(source), [target_fs._strip_protocol(path) for path in as_list(target)]
    if is_list(source) and is_list(target):
        return list(zip(map(source_fs._strip_protocol, given), targets, strict=True))
    types = types_of(source_fs, source, recursive, maxdepth, is_removed)
    sources = list(types)
    if not is_list(source) and (not recursive or maxdepth is not None):
        sources = [path for path in sources if types[path] != "directory"]
        sources = [path for path in sources if types[path] == "file" or not source_fs.isdir(path)]
    if is_list(target):
        return list(zip(sources, targets, strict=True))
    if is_list(source) or not sources:
        return list(zip(sources, other_paths(sources, targets[0], flatten=True)))
    if pattern_of(source_fs, given[0], is_removed):
        keeps_name = len(sources) == 1
    else:
        keeps_name = not _names.means_contents(given[0]) and is_directory_target(target_fs, as_list(target)[0])
    copies = list(zip(sources, other_paths(sources, targets[0], exists=keeps_name)))
    return copies if is_removed else omitted_directories(copies, targets[0]) + copies


def omitted_directories(copies: list[tuple[str, str]], top: str) -> list[tuple[str, str]]:
    """A pattern can select files without their directories, whose copies must not get more readers either."""
    implied = {
        pair
        for source, target in copies
        for pair in zip(_names.ancestors(source), _names.ancestors(target))
        if pair[1].startswith(top.rstrip("/") + "/") and pair[1] != top
    }
    return sorted(implied.difference(copies))


def is_directory_target(fs: AbstractFileSystem, target: str) -> bool:
    return target.endswith("/") or bool(fs.isdir(target))


def are_independent(copies: list[tuple[str, str]], same_file_system: bool) -> bool:
    """Whether the order of the copies does not matter."""
    targets = {target for _, target in copies}
    return len(targets) == len(copies) and not (same_file_system and any(source in targets for source, _ in copies))


def parents_first(copies: list[tuple[str, str]]) -> list[list[tuple[str, str]]]:
    """Returns stages in which each directory precedes its entries.

    On S3, a directory that an entry has already implied gets no marker, so it would disappear with its last file.
    """
    parents = {posixpath.dirname(target) for _, target in copies}
    stages = collections.defaultdict(list)
    for source, target in copies:
        stages[target.count("/") if target in parents else math.inf].append((source, target))
    return [stages[depth] for depth in sorted(stages)]


def concurrently(
    work: Callable[[Item], Value], items: Iterable[Item], may_overlap: bool = True, threads: int = THREADS
) -> Iterator[Value]:
    """Like map(). The module releases the GIL, so the requests of the threads overlap."""
    remaining = iter(items)
    while batch := list(itertools.islice(remaining, BATCH_SIZE)):
        yield from _in_threads(work, batch, threads) if may_overlap and len(batch) > 1 else map(work, batch)


def _in_threads(work: Callable[[Item], Value], batch: list[Item], max_threads: int) -> Iterator[Value]:
    """Uses no ThreadPoolExecutor, because that refuses tasks from the moment the main thread ends."""
    results: list[Future[Value]] = [Future() for _ in batch]
    waiting = collections.deque(zip(batch, results))

    def serve() -> None:
        with contextlib.suppress(IndexError):  # no task is left
            while True:
                item, result = waiting.popleft()
                try:
                    result.set_result(work(item))
                except BaseException as error:
                    result.set_exception(error)

    threads: list[threading.Thread] = []
    try:
        with contextlib.suppress(RuntimeError):  # Python 3.12 and later start no thread at exit
            while waiting and len(threads) < min(max_threads, len(batch)):
                thread = threading.Thread(target=serve, name="ragfs")
                thread.start()
                threads.append(thread)
        yield from (result.result() for result in results) if threads else map(work, batch)
    finally:
        waiting.clear()
        for thread in threads:
            thread.join()
