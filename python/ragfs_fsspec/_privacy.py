"""Keeps a copy on a local disk from having more readers than its original, by the rules of the command.

A "mask" is a set of permissions that a copy must not get: all those of the group, of other users, or of both.
Thread safety: no shared state.
"""

import contextlib
import os
import re
import stat
from collections.abc import Iterable, Set
from pathlib import Path
from typing import NamedTuple

from ragfs_python._native import _Tree

from ragfs_fsspec._names import ancestors
from ragfs_fsspec._trees import new_databases

OWNER_ONLY = stat.S_IRWXG | stat.S_IRWXO


class Place(NamedTuple):
    """Where a path of the tree is stored."""

    mount: str = ""
    local_dir: str = ""  # of the mount; "" unless that is a directory of this host
    host_path: str = ""  # likewise
    is_encrypted: bool = False


def place_of(tree: _Tree, path: str) -> Place:
    place = Place()
    for raw_mount, raw_directory, is_encrypted in tree.mounts():
        mount, directory = os.fsdecode(raw_mount).rstrip("/") + "/", os.fsdecode(raw_directory)
        if f"{path}/".startswith(mount) and len(mount) > len(place.mount):
            host_path = directory and os.path.normpath(os.path.join(directory, path[len(mount) :]))
            place = Place(mount, directory and os.path.normpath(directory), host_path, is_encrypted)
    return place


def directories_above(paths: Iterable[str]) -> frozenset[str]:
    """Like the system's cp, a copy ignores the modes of the directories above the sources that its caller has named."""
    return frozenset(directory for path in paths for directory in ancestors(path))


def mask_of(host_path: str) -> int:
    try:
        mode = os.stat(host_path).st_mode
    except OSError:
        return 0  # the copy reports the error
    if not stat.S_ISREG(mode) and not stat.S_ISDIR(mode):
        return 0
    return (0 if mode & stat.S_IRGRP else stat.S_IRWXG) | (0 if mode & stat.S_IROTH else stat.S_IRWXO)


def _inherited_mask(host_path: str, ignored: Set[str]) -> int:
    """Includes the masks of the directories above, because their copies may exist already with wider permissions."""
    mask = mask_of(host_path)
    for directory in ancestors(host_path):
        if directory in ignored:
            break
        mask |= mask_of(directory)
    return mask


def mask_for_get(source: Place) -> int:
    if not source.host_path or source.is_encrypted:
        return OWNER_ONLY  # other users can read neither a bucket nor a database nor a ciphertext
    return _inherited_mask(source.host_path, directories_above([source.local_dir]))


def mask_for_put(host_path: str, target: Place, ignored: Set[str]) -> int:
    """`ignored` is a result of directories_above()."""
    return _inherited_mask(host_path, ignored) if target.host_path else 0


def protect_new_database(tree: _Tree, sources: Iterable[str], ignored: Set[str]) -> None:
    """If opening the tree has created an SQLite file, closes it to the users who cannot read one of the `sources`."""
    if (database := new_databases.get(tree)) is None:
        return
    mask = 0
    for source in sources:
        mask |= _inherited_mask(source, ignored)
    for file in (database, f"{database}-wal", f"{database}-shm"):
        with contextlib.suppress(FileNotFoundError):  # SQLite gives later files the mode of the database
            if (mode := os.stat(file).st_mode) & mask:
                os.chmod(file, mode & ~mask)


def mask_for_copy(tree: _Tree, path: str, target_path: str, ignored: Set[str] | None = None) -> int:
    """`ignored` is a result of directories_above() for paths of the tree. By default, `path` is the named source."""
    source, target = place_of(tree, path), place_of(tree, target_path)
    if not target.host_path:
        return 0
    if not source.host_path or (source.is_encrypted and not target.is_encrypted):
        return OWNER_ONLY
    mask = mask_of(source.host_path)
    for directory in () if ignored is None else set(ancestors(path)) - ignored:
        mask |= mask_of(place_of(tree, directory).host_path)
    return mask


def mask_of_native_copy(tree: _Tree, source: str, target: str) -> int:
    """Returns the mask that the module's copy() applies by itself."""
    place = place_of(tree, source)
    return mask_of(place.host_path) if not place.is_encrypted and place.mount == place_of(tree, target).mount else 0


def directory_mode(mask: int) -> int:
    """The module applies no umask to a given mode. os.umask() would change it for the other threads, so read /proc."""
    umask = OWNER_ONLY
    with contextlib.suppress(OSError):
        if found := re.search(rb"^Umask:\s*([0-7]+)", Path("/proc/self/status").read_bytes(), re.MULTILINE):
            umask = int(found[1], 8)
    return 0o777 & ~mask & ~umask
