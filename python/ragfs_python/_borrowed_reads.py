"""Reads that the lender serves from the storage, because they have an argument or a result that we do not know.

All reads are borrowed together: the lender's version of a file beside our cached bytes could lose a conditional write.
The lender does not know our internal files, and follows symlinks out of a local directory, so both are hidden here.
Thread safety: all methods may be called from any thread.
"""

import inspect
import posixpath
from collections.abc import Callable, Collection, Mapping
from typing import Any

from . import _extension
from ._extension import Client
from ._lender import LenderClient, Mount

READS = ("read", "cat", "stat", "ls", "tree_directory", "glob_directory", "grep", "grep_files")
_LIMITS = {"ls": "limit", "tree_directory": "node_limit", "grep": "node_limit", "grep_files": "node_limit"}


class BorrowedReads:
    def __init__(self, native: Client, client: LenderClient, mounts: Mapping[str, Mount]) -> None:
        self._native, self.client, self._mounts = native, client, mounts

    def method(self, name: str, own: Callable[..., Any], own_parameters: Collection[str]) -> Callable[..., Any]:
        """Wraps one of READS. `own` gets the calls for paths that the lender must not see, and reports their errors."""
        lent = name if self.client.has(name) else f"{name}_async"
        if not self.client.has(lent):
            return own
        signature = inspect.signature(self.client.method(lent))

        def read(*args: Any, **kwargs: Any) -> Any:
            arguments = dict(signature.bind(*args, **kwargs).arguments)
            if name == "grep_files":
                arguments["paths"] = [path for path in arguments["paths"] if self._is_visible(path)]
            elif not self._is_visible(arguments["path"]):
                return own(**{key: value for key, value in arguments.items() if key in own_parameters})
            if name in ("read", "cat", "stat"):
                return self.client.call(name, **arguments)
            return self._visible_part(name, arguments)

        return read

    def _visible_part(self, name: str, arguments: dict[str, Any]) -> Any:
        # The page is cut out here, because the lender would count the hidden entries.
        offset = max(arguments.pop("offset", 0), 0)
        limit = arguments.pop(_LIMITS.get(name, ""), None)
        page = slice(offset, None if limit is None else offset + max(limit, 0))
        base, result = arguments.get("path", "/"), self.client.call(name, **arguments)

        def visible(entries: list[dict[str, Any]], key: str) -> list[dict[str, Any]]:
            paths = (posixpath.normpath(posixpath.join(base, entry[key])) for entry in entries)
            return [entry for entry, path in zip(entries, paths) if self._is_visible(path)][page]

        if name in ("ls", "tree_directory"):
            return visible(result, "name" if name == "ls" else "path")
        if name == "glob_directory":
            return {**result, "entries": visible(result["entries"], "path")}
        matches = visible(result["matches"], "file")
        return {**result, "matches": matches, "count": len(matches)}

    def _is_visible(self, path: str) -> bool:
        normal = self._native._normalize(path)
        if not normal or self._native._is_internal(normal):
            return False
        containing = (mount for mount in list(self._mounts.values()) if mount.contains(normal))
        mount = max(containing, key=lambda mount: len(mount.path), default=None)
        if mount is None or mount.fstype != "localfs":
            return mount is not None
        local_dir = str(mount.parameters["local_dir"])
        return bool(_extension.native().stays_inside(local_dir, posixpath.relpath(normal, mount.path)))
