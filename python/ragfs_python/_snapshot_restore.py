"""Restores a snapshot through our client, so that its cache, backups, syncs and locks apply.

The lender moves the branch and writes the files into a temporary tree, from which our client copies them. A repeated
restore does nothing, because it compares commits and not files. So everything that can refuse the restore is checked
before the branch moves, and afterwards every file is tried.
Thread safety: an object belongs to one call.
"""

import contextlib
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

from . import _host
from ._lender import LenderClient
from ._snapshot_files import AccountFiles, ancestors_of, is_absence, is_own_file
from ._snapshot_objects import blob_id
from ._snapshot_repository import Repository
from ._snapshot_retries import with_retries
from ._snapshot_staging import Opener, staging_client

_DEFAULT_MAX_RETRIES = 3  # of write(), which ignores it

_PARTIAL = "GitRestoreWritebackPartialError"
_STALL_S = 10


def plan_restore(history: LenderClient, arguments: dict[str, Any]) -> dict[str, Any]:
    """The result of a dry run. Upstream's module may have committed our own files, which must never be restored."""
    plan: dict[str, Any] = history.call("git_restore", **{**arguments, "dry_run": True})
    diff = plan["diff"]
    plan["has_changes"] = bool(diff["to_write"] or diff["to_delete"])
    diff["to_write"] = [item for item in diff["to_write"] if not is_own_file(item["path"])]
    for key in ("to_delete", "unchanged"):
        diff[key] = [path for path in diff[key] if not is_own_file(path)]
    return plan


class Restore:
    def __init__(
        self, history: LenderClient, files: AccountFiles, arguments: dict[str, Any], plan: dict[str, Any]
    ) -> None:
        self._history, self._files, self._plan = history, files, plan
        # The lease in `ctx` means nothing to the lender. The source may be a branch that moves meanwhile.
        self._arguments = {**arguments, "ctx": None, "source_commit": self._plan["source"]}
        self._directory = arguments.get("project_dir") or ""
        prefix = f"{self._directory}/" if self._directory else ""
        self._blobs = {prefix + item["path"]: item["oid"] for item in self._plan["diff"]["to_write"]}
        self._deletions = [prefix + path for path in self._plan["diff"]["to_delete"]]
        self._stall: str | None = None

    def run(self, open_lender: Opener, repository: Repository) -> dict[str, Any]:
        if not self._plan["has_changes"]:
            return {"result": "noop", "head": self._plan["head"], "source": self._plan["source"]}
        self._check_locks()
        with staging_client(open_lender, repository.staging_parent()) as staging:
            return _without_interrupts(lambda: self._apply(staging, repository))

    def _check_locks(self) -> None:
        files = self._files
        files.client._native._acquire_writer_locks(files.absolute(self._directory))
        if files.ctx.get("lease_ref") or files.ctx.get("disable_auto_pathlock") == "true":
            return

        def check(path: str) -> None:
            try:
                is_locked = files.client.pathlock_is_locked(files.ctx, files.absolute(path))
            except Exception:
                return
            if is_locked:
                message = f"{files.absolute(path)} is locked; nothing was restored. Try again later"
                raise _host.error("LockAcquisitionError", message)

        files.each(check, [*self._blobs, *self._deletions])

    def _apply(self, staging: LenderClient, repository: Repository) -> dict[str, Any]:
        with repository.changing():
            result = with_retries(lambda: self._move_branch(staging))
        if result.get("result") == "noop":
            return result
        # The temporary tree is not the real one, so the files that have failed there are tried too.
        writes = [*result["written_paths"], *(path for path, _ in result.pop("failed_writes", ()))]
        deletions = [*result["deleted_paths"], *(path for path, _ in result.pop("failed_deletes", ()))]
        writes, deletions = (sorted(path for path in paths if not is_own_file(path)) for paths in (writes, deletions))

        def write(path: str) -> None:
            self._write(path, self._content(staging, path))

        failed_writes = self._try_each(write, writes)
        failed_deletes = self._try_each(self._delete, deletions)
        deleted = [path for path in deletions if path not in failed_deletes]
        self._remove_empty_ancestors(deleted)
        if deleted:  # One of these files or directories may have been in the way of a write.
            failed_writes = self._try_each(write, list(failed_writes))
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

    def _move_branch(self, staging: LenderClient) -> dict[str, Any]:
        try:
            return dict(staging.call("git_restore", **self._arguments))
        except Exception as error:
            if _host.is_error(error, _PARTIAL):
                return {key: value for key, value in vars(error).items() if key != "task_id"}
            # If the response of an object store is lost, the lender reports an error although the branch has moved.
            after = plan_restore(self._history, self._arguments)
            if after["has_changes"]:
                raise
        return {
            "new_commit_oid": after["head"],
            "source_commit": self._plan["source"],
            "parent_commit": self._plan["head"],
            "unchanged": len(self._plan["diff"]["unchanged"]),
            "written_paths": list(self._blobs),
            "deleted_paths": self._deletions,
        }

    def _content(self, staging: LenderClient, path: str) -> bytes:
        # The temporary tree saves a lookup in the commit for each file. If it lacks the file, the lookup says why.
        with contextlib.suppress(Exception):
            data: bytes = staging.call("read", self._files.absolute(path), ctx={"account_id": self._files.account})
            if blob_id(data) == self._blobs.get(path):
                return data
        shown = self._history.call("git_show", account=self._files.account, target_ref=self._plan["source"], path=path)
        if blob_id(shown["bytes"]) != shown["oid"]:
            raise RuntimeError(f"the object {shown['oid']} of the snapshot is damaged")
        return bytes(shown["bytes"])

    def _write(self, path: str, data: bytes) -> None:
        files = self._files
        if files.ctx.get("disable_auto_pathlock") == "true":  # Otherwise the write creates the parents.
            files.client.ensure_parent_dirs(files.absolute(path), ctx=files.ctx)
        files.client._routes.write_without_hooks(files.absolute(path), data, _DEFAULT_MAX_RETRIES, files.ctx)

    def _delete(self, path: str) -> None:
        try:
            self._files.client.rm(self._files.absolute(path), ctx=self._files.ctx)
        except Exception as error:
            if not is_absence(error):
                raise

    def _remove_empty_ancestors(self, deleted: list[str]) -> None:
        def remove(path: str) -> None:
            if self._files.is_directory(path):  # A restored file may have replaced it.
                self._delete(path)

        ancestors = ancestors_of(deleted)
        for depth in sorted({path.count("/") for path in ancestors}, reverse=True):
            # A directory that is not empty refuses its removal.
            self._try_each(remove, [path for path in ancestors if path.count("/") == depth])

    def _try_each(self, step: Callable[[str], None], paths: list[str]) -> dict[str, str]:
        """Returns the error of each path that has failed.

        After a step that fails slowly, no other is tried, because a server that does not respond would cost one
        timeout for each file.
        """

        def attempt(path: str) -> str | None:
            if self._stall:
                return f"not attempted after an earlier failure: {self._stall}"
            began = time.monotonic()
            try:
                step(path)
            except Exception as error:
                if time.monotonic() - began > _STALL_S:
                    self._stall = str(error)
                return f"vfs: {error}"
            return None

        return {path: error for path, error in zip(paths, self._files.each(attempt, paths), strict=True) if error}


def _without_interrupts(work: Callable[[], dict[str, Any]]) -> dict[str, Any]:
    """Runs `work` on another thread, where no signal handler runs. An interrupt is raised when the work has ended."""
    interrupt = None
    with ThreadPoolExecutor(1, "ragfs-restore") as pool:
        # The pool does not wait for a thread whose start was interrupted, so the thread starts without the work.
        pool.submit(lambda: None).result()
        future = pool.submit(work)
        while not future.done():
            try:
                wait([future])
            except BaseException as error:
                interrupt = error
    if interrupt:
        raise interrupt from future.exception()
    return future.result()
