"""The symlinks among the paths of a restore. A snapshot has the files that a link shows, but not the link.

A change through a link could destroy another file of the snapshot, or one outside `project_dir`. So a restore changes
the other files first, and then replaces each link that does not show the snapshot.
Thread safety: an object belongs to one restore.
"""

import contextlib
import functools
import os
from collections import defaultdict
from collections.abc import Callable

from ._snapshot_files import AccountFiles, unless_absent

_Step = Callable[[str], None]
_Content = Callable[[str], bytes | memoryview]
_TryEach = Callable[[_Step, list[str]], dict[str, str]]


class Links:
    def __init__(
        self, files: AccountFiles, directory: str, writes: list[str], deletions: list[str], unchanged: list[str]
    ) -> None:
        """Must precede the changes. A link at or above `directory` only says where the restore happens."""

        def link_of(path: str) -> str | None:
            if path in (directory, "") or not files.local_dir:
                return None
            return link_of_parent(path.rpartition("/")[0]) or (path if os.path.islink(self._on_disk(path)) else None)

        self._files, self._deletions, link_of_parent = files, set(deletions), functools.cache(link_of)
        self.by_path = {path: link for path in (*writes, *deletions, *unchanged) if (link := link_of(path))}
        self._paths = defaultdict[str, list[str]](list)  # by link, until that is replaced
        for path, link in self.by_path.items():
            self._paths[link].append(path)
        self._versions = {path: self._version(path) for path in unchanged if path in self.by_path}

    def without(self, paths: list[str]) -> list[str]:
        return [path for path in paths if path not in self.by_path]

    def restore(self, try_each: _TryEach, content: _Content, write: _Step) -> dict[str, str]:
        """Returns the error of each path whose link could not be replaced."""
        errors, count = dict[str, str](), 0
        while count != len(self._paths):  # One link may lead through another that has just been replaced.
            count = len(self._paths)
            errors |= try_each(lambda link: self._restore(link, content, write), sorted(self._paths))
        return {path: errors[link] for path, link in self.by_path.items() if link in errors}

    def _restore(self, link: str, content: _Content, write: _Step) -> None:
        files, kept = self._files, [path for path in self._paths[link] if path not in self._deletions]

        def is_restored(path: str) -> bool:
            # An unchanged path keeps its uncommitted edits, unless the restore has changed its target.
            if path in self._versions and self._versions[path] == self._version(path):
                return True
            with contextlib.suppress(Exception):
                return not files.stat(path) if path in self._deletions else files.read(path) == content(path)
            return False

        if kept and all(map(is_restored, self._paths[link])):
            return
        del self._paths[link]
        unless_absent(files.client.rm, files.absolute(link), False, files.ctx)
        if os.path.islink(self._on_disk(link)):  # A client neither shows nor removes a broken link.
            os.unlink(self._on_disk(link))
        for path in kept:
            write(path)

    def _version(self, path: str) -> tuple[int, int] | None:
        with contextlib.suppress(OSError):
            status = os.stat(self._on_disk(path))
            return status.st_ino, status.st_ctime_ns
        return None

    def _on_disk(self, path: str) -> str:
        return f"{self._files.local_dir}/{self._files.account}/{path}"
