"""The files of one account, as our client shows them. Paths are relative to the account, as they are in a snapshot.

Thread safety: all methods may be called from any thread.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Any, TypeVar

from . import _host

if TYPE_CHECKING:
    from ._client import RAGFSBindingClient

IGNORE_FILE = ".ovgitignore"
# The locks, markers and old temporary files of our backends (docs/internals/formats.md). The lender does not know them.
# The extension's _is_internal() is wider: it also matches a user's file such as `.ragfs-s3-notes`, which must be kept.
_OWN_NAME = re.compile(
    r"(^|/)\.ragfs-(tmp-[0-9a-f]{8}-[0-9a-f]{8}-[0-9a-f]{16}"
    r"|s3-(directory|epoch|takeover|move-[0-9a-f]{16}|probe-[0-9a-f-]{36}[^/]*))(/|$)"
)

_Result = TypeVar("_Result")


def is_own_file(path: str) -> bool:
    return bool(_OWN_NAME.search(path))


def ancestors_of(paths: Iterable[str]) -> set[str]:
    return {str(parent) for path in paths for parent in PurePosixPath(path).parents} - {"."}


def is_absence(error: BaseException) -> bool:
    return _host.is_error(error, "AGFSNotFoundError") or _host.is_error(error, "AGFSNotADirectoryError")


class AccountFiles:
    def __init__(self, client: "RAGFSBindingClient", account: str, threads: int, ctx: dict[str, str] | None) -> None:
        self.client, self.account, self._threads = client, account, threads
        self.root = f"/local/{account}"
        # The cache may not show a recent change by another program.
        self.ctx = {**(ctx or {}), "account_id": account, "bypass_cache": "true"}

    def absolute(self, path: str) -> str:
        # A client trims white space from a path. A final slash protects it, because the slash is removed afterwards.
        return f"{self.root}/{path}/" if path != path.rstrip() else f"{self.root}/{path}".rstrip("/")

    def stat(self, path: str) -> Mapping[str, Any] | None:
        """Follows links. Returns None if the path does not exist."""
        try:
            return self.client.stat(self.absolute(path), ctx=self.ctx)
        except Exception as error:
            if is_absence(error):
                return None
            raise

    def is_directory(self, path: str) -> bool:
        info = self.stat(path)
        return bool(info and info["isDir"])

    def read(self, path: str) -> bytes | None:
        """Returns None if the file does not exist."""
        try:
            return self.client.read(self.absolute(path), ctx=self.ctx)
        except Exception as error:
            if is_absence(error):
                return None
            raise

    def listing(self, paths: Iterable[str]) -> dict[str, Mapping[str, Any]]:
        """Everything but directories at and below `paths`. Only the account's own directory, "", must exist."""
        files: dict[str, Mapping[str, Any]] = {}
        for path in paths:
            info = self.stat(path) if path else {"isDir": True}
            if info and not info["isDir"]:
                files[path] = info
            if not info or not info["isDir"]:
                continue
            for entry in self.client.tree_directory(self.absolute(path), show_hidden=True, ctx=self.ctx):
                if entry["extra"].get("skipped"):  # Its files would be recorded as deleted.
                    raise _host.error("AGFSPermissionDeniedError", f"permission denied: {entry['path']}")
                if not entry["info"]["isDir"]:
                    files[f"{path}/{entry['rel_path']}" if path else entry["rel_path"]] = entry["info"]
        return files

    def each(self, step: Callable[[str], _Result], paths: Sequence[str]) -> list[_Result]:
        """Runs the steps concurrently. After an exception, the steps that have not begun are cancelled."""
        with ThreadPoolExecutor(self._threads, "ragfs-snapshot") as pool:
            return list(pool.map(step, paths))
