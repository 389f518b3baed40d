"""Restores a snapshot through our client, so that its cache, backups, syncs and locks apply.

A client of the lender without a mount moves the branch, and reports the paths that it could not change. Our client then
changes them. A repeated restore does nothing, because it compares commits and not files. So everything that can refuse
the restore is checked before the branch moves, and afterwards every file is tried.
Thread safety: an object belongs to one call.
"""

import contextlib
import hashlib
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from typing import Any

from . import _extension, _host
from ._lender import LenderClient
from ._snapshot_files import AccountFiles, ancestors_of, unless_absent
from ._snapshot_links import Links
from ._snapshot_repository import Repository

_DEFAULT_MAX_RETRIES = 3  # of write(), which ignores it
_PARTIAL = "GitRestoreWritebackPartialError"
_STALL_S = 10
_BATCH_FILES = 64
_SHA1_DIGITS = 40


def blob_id(data: bytes) -> str:
    return hashlib.sha1(b"blob %d\0%b" % (len(data), data), usedforsecurity=False).hexdigest()


def plan_restore(history: LenderClient, arguments: dict[str, Any]) -> dict[str, Any]:
    """The result of a dry run. Upstream's module may have committed our own files, which must never be restored."""
    plan: dict[str, Any] = history.call("git_restore", **{**arguments, "dry_run": True})
    diff, is_own_file = plan["diff"], _extension.native().is_own_file
    plan["has_changes"] = bool(diff["to_write"] or diff["to_delete"])
    diff["to_write"] = [item for item in diff["to_write"] if not is_own_file(item["path"])]
    for key in ("to_delete", "unchanged"):
        diff[key] = [path for path in diff[key] if not is_own_file(path)]
    return plan


class Restore:
    def __init__(
        self, history: LenderClient, repository: Repository, files: AccountFiles, arguments: dict[str, Any], plan: Any
    ) -> None:
        self._history, self._repository, self._files, self._plan = history, repository, files, plan
        # The lease in `ctx` means nothing to the lender. The source may be a branch that moves meanwhile.
        self._arguments = {**arguments, "ctx": None, "source_commit": plan["source"]}
        self._directory = arguments.get("project_dir") or ""
        prefix = f"{self._directory}/" if self._directory else ""
        diff = plan.pop("diff")  # This frees its memory, which grows with the number of files.
        self._blobs = {prefix + item["path"]: item["oid"] for item in diff["to_write"]}
        self._deletions = [prefix + path for path in diff["to_delete"]]
        self._unchanged = [prefix + path for path in diff["unchanged"]]
        self._stall: str | None = None

    def run(self) -> dict[str, Any]:
        if not self._plan["has_changes"]:
            return {"result": "noop", "head": self._plan["head"], "source": self._plan["source"]}
        self._check_locks()
        return _without_interrupts(self._apply)

    def _check_locks(self) -> None:
        files, paths = self._files, [*self._blobs, *self._deletions]
        files.client._acquire_writer_locks(files.absolute(self._directory))

        def check(path: str) -> None:
            try:
                is_locked = files.client.pathlock_is_locked(files.ctx, files.absolute(path))
            except Exception:
                return
            if is_locked:
                message = f"{files.absolute(path)} is locked; nothing was restored. Try again later"
                raise _host.error("LockAcquisitionError", message)

        if files.ctx.get("disable_auto_pathlock") == "true":
            return
        if files.ctx.get("lease_ref"):
            files.client._check_lock_set([*map(files.absolute, paths)], files.ctx)
        else:
            files.each(check, paths)

    def _apply(self) -> dict[str, Any]:
        result = self._move_branch()
        writes = [*result["written_paths"], *(path for path, _ in result.pop("failed_writes", ()))]
        deletions = [*result["deleted_paths"], *(path for path, _ in result.pop("failed_deletes", ()))]
        is_own_file = _extension.native().is_own_file
        writes, deletions = (sorted(path for path in paths if not is_own_file(path)) for paths in (writes, deletions))
        links = Links(self._files, self._directory, writes, deletions, self._unchanged)
        failed_writes = self._try_each(self._write, self._write_in_batches(links.without(writes)))
        failed_deletes = self._try_each(self._delete, links.without(deletions))
        failed_in_links = links.restore(self._try_each, self._content, self._write)
        failed_deletes |= {path: failed_in_links.pop(path) for path in deletions if path in failed_in_links}
        deleted = [path for path in deletions if path not in failed_deletes]
        self._remove_empty_ancestors([links.by_path.get(path, path) for path in deleted])
        if deleted:  # One of these files or directories may have been in the way of a write.
            failed_writes = self._try_each(self._write, list(failed_writes))
        failed_writes |= failed_in_links
        written = [path for path in writes if path not in failed_writes]
        result |= {"written": len(written), "deleted": len(deleted), "written_paths": written, "deleted_paths": deleted}
        if not failed_writes and not failed_deletes:
            return {**result, "result": "applied"}
        result.pop("result", None)
        result |= {"failed_writes": list(failed_writes.items()), "failed_deletes": list(failed_deletes.items())}
        raise _host.error(
            _PARTIAL,
            f"restore writeback partial: {len(failed_writes)} write(s) and {len(failed_deletes)} delete(s) failed "
            f"after ref advanced to {result['new_commit_oid']}",
            result,
        )

    def _move_branch(self) -> dict[str, Any]:
        try:
            with self._repository.changing():
                result: dict[str, Any] = self._history.call("git_restore", **self._arguments)
            if result["result"] != "noop":  # Otherwise an earlier attempt, or another restore, has moved the branch.
                return result
        except Exception as error:
            if _host.is_error(error, _PARTIAL):
                return {key: value for key, value in vars(error).items() if key != "task_id"}
            # The branch may have moved all the same, as when the response of an object store is lost.
            if (result := plan_restore(self._history, self._arguments))["has_changes"]:
                raise
            _host.log.warning("snapshots: the branch of a restore has moved despite an error: %s", str(error))
        return {
            "new_commit_oid": result["head"],
            "source_commit": self._plan["source"],
            "parent_commit": self._plan["head"],
            "unchanged": len(self._unchanged),
            "written_paths": list(self._blobs),
            "deleted_paths": self._deletions,
        }

    def _content(self, path: str) -> bytes | memoryview:
        if path in self._blobs and (found := self._repository.read_object(self._blobs[path])):
            return found[1]
        # This lookup takes several requests and refuses some names. But it knows every format, or says what is wrong.
        shown = self._history.call("git_show", account=self._files.account, target_ref=self._plan["source"], path=path)
        if len(shown["oid"]) == _SHA1_DIGITS and blob_id(shown["bytes"]) != shown["oid"]:
            raise RuntimeError(f"the object {shown['oid']} of the snapshot is damaged")
        return bytes(shown["bytes"])

    def _write_in_batches(self, paths: list[str]) -> list[str]:
        """Saves requests and syncs. After a failure, returns the remaining paths, which each need their own error."""
        files, contents = self._files, dict[str, bytes | memoryview]()
        for start in range(0, len(paths), _BATCH_FILES):
            left = paths[start : start + _BATCH_FILES]
            with contextlib.suppress(Exception):
                files.each(
                    lambda path: contents.update({path: self._content(path)}), left, self._repository.read_threads
                )
                written = files.client._write_files([*map(files.absolute, left)], [*map(contents.pop, left)], files.ctx)
                left = [path for path, is_written in zip(left, written, strict=True) if not is_written]
            if left:
                return left + paths[start + _BATCH_FILES :]
        return []

    def _write(self, path: str) -> None:
        files, data = self._files, self._content(path)
        if files.ctx.get("disable_auto_pathlock") == "true":  # Otherwise the write creates the parents.
            files.client.ensure_parent_dirs(files.absolute(path), "755", files.ctx)
        files.client.write(files.absolute(path), data, _DEFAULT_MAX_RETRIES, files.ctx)

    def _delete(self, path: str) -> None:
        unless_absent(self._files.client.rm, self._files.absolute(path), False, self._files.ctx)

    def _remove_empty_ancestors(self, deleted: list[str]) -> None:
        def remove(path: str) -> None:
            if self._files.is_directory(path):  # A restored file may have replaced it.
                self._delete(path)

        ancestors = ancestors_of(deleted) - {self._directory, *ancestors_of([self._directory])}
        for depth in sorted({path.count("/") for path in ancestors}, reverse=True):
            # A directory that is not empty refuses its removal.
            self._try_each(remove, [path for path in ancestors if path.count("/") == depth])

    def _try_each(self, step: Callable[[str], None], paths: list[str]) -> dict[str, str]:
        """Returns the error of each path that has failed.

        After a step that fails slowly, no other is tried, because a server that does not respond would cost one
        timeout for each file.
        """
        errors: dict[str, str] = {}

        def attempt(path: str) -> None:
            if self._stall:
                errors[path] = f"not attempted after an earlier failure: {self._stall}"
                return
            began = time.monotonic()
            try:
                step(path)
            except Exception as error:
                errors[path] = f"vfs: {error}"
                if time.monotonic() - began > _STALL_S:
                    self._stall = str(error)

        self._files.each(attempt, paths)
        return dict(sorted(errors.items()))


def _without_interrupts(work: Callable[[], dict[str, Any]]) -> dict[str, Any]:
    """Runs `work` where no signal handler runs. An interrupt is raised when the work has ended."""
    if threading.current_thread() is not threading.main_thread():
        return work()
    future = Future[dict[str, Any]]()

    def run() -> None:
        try:
            if future.set_running_or_notify_cancel():
                future.set_result(work())
        except BaseException as error:
            future.set_exception(error)

    try:
        threading.Thread(target=run, name="ragfs-restore").start()
        wait([future])
    except BaseException as interrupt:
        while not future.cancel() and not future.done():  # Only work that has not begun can be cancelled.
            with contextlib.suppress(BaseException):
                wait([future])
        raise interrupt from (None if future.cancelled() else future.exception())
    return future.result()
