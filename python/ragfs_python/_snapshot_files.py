"""The files of one account, as our client shows them. Paths are relative to the account, as they are in a snapshot.

Thread safety: all methods may be called from any thread.
"""

import contextlib
import os
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import PurePosixPath
from typing import Any, TypeVar

from . import _extension, _host
from ._extension import Client

IGNORE_FILE = ".ovgitignore"
UNDECODED = "\N{REPLACEMENT CHARACTER}"  # stands for the bytes of a name that are not UTF-8

_Result = TypeVar("_Result")


def passable(path: str) -> str:
    """A similar path that the lender's calls neither reject nor trim."""
    text = os.fsencode(path).decode(errors="replace")
    return text + UNDECODED if _extension.native().ends_with_white_space(text) else text


def ancestors_of(paths: Iterable[str]) -> set[str]:
    return {str(parent) for path in paths for parent in PurePosixPath(path).parents} - {"."}


def _is_absence(error: BaseException) -> bool:
    return _host.is_error(error, "AGFSNotFoundError") or _host.is_error(error, "AGFSNotADirectoryError")


def unless_absent(call: Callable[..., _Result], *args: Any, **kwargs: Any) -> _Result | None:
    """Returns None if the path of the call does not exist."""
    try:
        return call(*args, **kwargs)
    except Exception as error:
        if not _is_absence(error):
            raise
    return None


def reading(step: Callable[[], _Result]) -> _Result:
    """Raises the errors of files as upstream's commit does, because its other classes refer to the repository."""
    try:
        return step()
    except Exception as error:
        failure: Exception = _extension.native().commit_error(str(error), _is_absence(error))
    # This is outside the handler, because OpenViking would also search the text of a chained exception.
    raise failure


class AccountFiles:
    def __init__(self, client: Client, account: str, threads: int, ctx: dict[str, str] | None, local_dir: str) -> None:
        """`local_dir` is empty unless the account is in a directory."""
        self.client, self.account, self._threads, self.local_dir = client, account, threads, local_dir
        self.root, self.ctx = f"/local/{account}", {**(ctx or {}), "account_id": account}
        # Reads bypass the cache, because it may not show a recent change by another program.
        self._read_ctx = {**self.ctx, "bypass_cache": "true"}

    def absolute(self, path: str) -> str:
        # A client trims white space from a path. A final slash protects it, because the slash is removed afterwards.
        return f"{self.root}/{path}/" if path != path.rstrip() else f"{self.root}/{path}".rstrip("/")

    def stat(self, path: str) -> Mapping[str, Any] | None:
        return unless_absent(self.client.stat, self.absolute(path), self._read_ctx)

    def is_directory(self, path: str) -> bool:
        info = self.stat(path)
        return bool(info and info["isDir"])

    def read(self, path: str) -> bytes | None:
        return unless_absent(self.client.read, self.absolute(path), ctx=self._read_ctx)

    def listing(self, paths: Iterable[str]) -> dict[str, Mapping[str, Any]]:
        """Everything but directories at and below `paths`. Only the account's own directory, "", must exist."""
        files: dict[str, Mapping[str, Any]] = {}
        for path in paths:
            info = self.stat(path) if path else {"isDir": True}
            if info and not info["isDir"]:
                files[path] = info
            if not info or not info["isDir"]:
                continue
            for entry in self.client.tree_directory(self.absolute(path), show_hidden=True, ctx=self._read_ctx):
                if entry["extra"].get("skipped"):  # Its files would be recorded as deleted.
                    raise _host.error("AGFSPermissionDeniedError", f"permission denied: {entry['path']}")
                if not entry["info"]["isDir"]:
                    files[f"{path}/{entry['rel_path']}" if path else entry["rel_path"]] = entry["info"]
        return files

    def each(self, step: Callable[[str], None], paths: Sequence[str], threads: int = 0) -> None:
        """Runs the steps concurrently, by default on as many threads as suit the storage of the files.

        After an exception, no further step begins.
        It uses plain threads, because an executor refuses work once the main thread of the program has returned.
        """
        pending, failures, helpers = iter(paths), list[BaseException](), list[threading.Thread]()

        def work() -> None:
            try:
                while not failures and (path := next(pending, None)) is not None:
                    step(path)
            except BaseException as error:
                failures.append(error)

        with contextlib.suppress(RuntimeError):  # If no thread can start, the calling thread does all the work.
            for _ in range(min(threads or self._threads, len(paths)) - 1):
                (helper := threading.Thread(target=work, name="ragfs-snapshot")).start()
                helpers.append(helper)
        work()
        for helper in helpers:
            helper.join()
        if failures:
            raise failures[0]
