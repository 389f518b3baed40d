"""The class of `upath.UPath("ragfs:///...")`. Without one, universal_pathlib warns that the protocol is untested."""

import errno
from typing import Any

from upath import UPath


class RagfsPath(UPath):  # type: ignore[misc, unused-ignore]
    __slots__ = ()

    def rename(self, target: Any, **options: Any) -> Any:
        """A tree has no working directory, so a relative target starts at the root, as in the file system."""
        if not isinstance(target, UPath) and "://" not in str(target):
            target = self.with_segments("/", str(target))
        # mv() would move into a directory.
        if isinstance(target, RagfsPath) and target != self and target.fs.isdir(target.path):
            raise OSError(errno.EISDIR, "the new name is a directory", target.path)
        return super().rename(target, **options)

    def replace(self, target: Any) -> Any:
        return self.rename(target)
