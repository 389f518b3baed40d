"""Snapshots: the git_* methods, which the lender runs under our guards.

Three kinds of the lender's clients share the repository. None has a cache, backups or a connection to Redis.
- The history client has no mount, so no call, not even one of a later version, can change a file behind our cache. It
  lives until close(), because it runs the garbage collection in the background.
- The storage client has our storage mounted, and only commits (_snapshot_commit.py).
- A staging client has a temporary tree, and lives for one commit or restore (_snapshot_staging.py).

Thread safety: all methods may be called from any thread.
"""

import contextlib
import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from . import _host
from ._lender import Arguments, LenderClient, Mount
from ._snapshot_commit import (
    commit_copy,
    has_plain_rules,
    is_explicit_bucket,
    prepare_bucket,
    is_plain_directory,
    reading,
)
from ._snapshot_files import IGNORE_FILE, AccountFiles
from ._snapshot_repository import LocalRepository, Repository
from ._snapshot_restore import Restore, plan_restore
from ._snapshot_retries import RetryingClient
from ._snapshot_settings import parse_settings

if TYPE_CHECKING:
    from ._client import RAGFSBindingClient

_READERS = ("git_show", "git_log", "git_diff_paths", "git_path_is_file")
_RESTORE_KEYWORDS = {"account", "branch", "source_commit", "project_dir", "allow_missing_source", "message", "dry_run"}
_RESTORE_KEYWORDS |= {"author_name", "author_email", "ctx"}
_SSE_VARIABLES = ("RAGFS_S3_SERVER_SIDE_ENCRYPTION", "RAGFS_S3_SSE_KMS_KEY_ID")
_S3_THREADS = 32
_OTHER_THREADS = 4


class Snapshots:
    def __init__(self, arguments: Arguments, mounts: Mapping[str, Mount], resolved: dict[str, Any]) -> None:
        """`mounts` is the client's live table, by path. `resolved` has the settings that the extension has read."""
        self._arguments, self._mounts = arguments, mounts
        self._settings = parse_settings(resolved["git"])
        self._is_durable, self._is_encrypted = resolved["durability"] != "none", resolved["has_keys"]
        self._is_for_openviking = _host.is_caller()
        self._pid = os.getpid()
        # The key None stands for the history client, and the text of a mount for its storage client.
        self._lenders: dict[str | None, LenderClient] = {}
        self._has_checked_bucket = False

    def call(self, client: "RAGFSBindingClient", name: str, arguments: dict[str, Any]) -> Any:
        """Runs the method `name` of `client`, which starts with "git_"."""
        if name == "git_diff_text":  # It compares two strings, and needs no repository.
            return self._history().call(name, **arguments)
        if not self._settings.enabled:
            raise _host.error("AGFSNotSupportedError", "git feature disabled")
        if (s3 := self._settings.s3) and not (s3["access_key"] and s3["secret_key"]):
            raise RuntimeError(
                f"git.s3: no credentials for bucket {s3['bucket']}. OpenViking's snapshots cannot use a profile, "
                "a role or a session token; set git.s3.access_key and secret_key, or set git.backend to local"
            )
        history = self._history()
        if not history.has(name) and not history.has(f"{name}_async"):
            raise AttributeError(f"the installed OpenViking has no method {name}()")
        if not isinstance(arguments.get("account"), str):
            return history.call(name, **arguments)
        with _repository_errors():
            return self._call_for_account(client, history, name, arguments)

    def health(self) -> dict[str, str]:
        """The keys that health() adds."""
        backend = {} if self._settings.section is None else {"git_backend": self._settings.backend}
        return {"git_enabled": "true" if self._settings.enabled else "false", **backend}

    def close(self) -> None:
        """Ends the work in the background. A later call starts new clients."""
        lenders, self._lenders = self._lenders, {}
        for lender in lenders.values():
            lender.close()

    def _call_for_account(
        self, client: "RAGFSBindingClient", history: LenderClient, name: str, arguments: dict[str, Any]
    ) -> Any:
        account = arguments["account"]
        history.call("git_log", account=account, branch="main", limit=0)  # checks the name, which becomes a path
        base_dir = self._settings.base_dir
        repository = LocalRepository(base_dir / account, self._is_durable) if base_dir else Repository()
        if name == "git_restore":
            return self._restore(client, repository, arguments)
        if name in _READERS or (name == "git_delete" and (arguments.get("dry_run") or repository.is_missing())):
            repository.prepare_read()
            return history.call(name, **arguments)
        if name in ("git_gc", "git_remove_account"):
            with repository.collecting() if name == "git_gc" else repository.removing():
                return history.call(name, **arguments)
        self._check_bucket(client, account)
        with repository.locked(), repository.changing():
            if name == "git_commit":
                return self._commit(self._files(client, account), repository, arguments)
            return history.call(name, **arguments)

    def _commit(self, files: AccountFiles, repository: Repository, arguments: dict[str, Any]) -> Any:
        paths = _checked_paths(self._history(), arguments)
        if lender := reading(lambda: self._storage_client(files, paths)):
            try:
                return lender.call("git_commit", **arguments)
            except RuntimeError as error:
                # The lender fails if a file vanishes, or was encrypted with an earlier key. Our client handles both.
                if not str(error).startswith("vfs:"):
                    raise
        return commit_copy(self._open, repository.staging_parent(), files, paths, arguments)

    def _restore(self, client: "RAGFSBindingClient", repository: Repository, arguments: dict[str, Any]) -> Any:
        # The lender ignores unknown keywords, so a misspelled `dry_run` would change the files. OpenViking may pass
        # keywords that are newer than this list.
        unknown = sorted(arguments.keys() - _RESTORE_KEYWORDS)
        if unknown and not self._is_for_openviking:
            raise TypeError(f"unexpected keyword argument '{unknown[0]}'")
        dry_run = arguments.get("dry_run")
        if dry_run is not None and not isinstance(dry_run, bool):
            raise ValueError("kwarg dry_run must be a bool")
        if dry_run:
            repository.prepare_read()
            plan = plan_restore(self._history(), arguments)
            del plan["has_changes"]
            return plan
        self._check_bucket(client, arguments["account"])
        if repository.is_missing():
            plan_restore(self._history(), arguments)  # fails before the lock creates a directory
        with repository.locked():
            plan = plan_restore(self._history(), arguments)  # also checks the arguments
            files = self._files(client, arguments["account"], arguments.get("ctx"))
            return Restore(self._history(), files, arguments, plan).run(self._open, repository)

    def _check_bucket(self, client: "RAGFSBindingClient", account: str) -> None:
        """Refuses to change a repository in S3 that the lender cannot write as configured, or not safely."""
        s3 = self._settings.s3
        if not s3 or self._has_checked_bucket:
            return
        if variables := [name for name in _SSE_VARIABLES if os.environ.get(name)]:
            raise RuntimeError(
                f"OpenViking cannot store snapshots in the bucket {s3['bucket']} with the encryption that "
                f"{variables[0]} requests. Make it the bucket's default and unset the variable, "
                "or set git.backend to local"
            )
        if not client._native._has_conditional_writes(s3, f"{s3['prefix']}/{account}/refs/heads/main".lstrip("/")):
            raise RuntimeError(
                f"the store of the bucket {s3['bucket']} does not enforce conditional writes, so concurrent snapshots "
                "could replace each other; set git.backend to local"
            )
        self._has_checked_bucket = True

    def _files(self, client: "RAGFSBindingClient", account: str, ctx: dict[str, str] | None = None) -> AccountFiles:
        has_bucket = any(mount.fstype == "s3fs" for mount in list(self._mounts.values()))
        return AccountFiles(client, account, _S3_THREADS if has_bucket else _OTHER_THREADS, ctx)

    def _storage_client(self, files: AccountFiles, paths: list[str]) -> LenderClient | None:
        """A client of the lender that sees the same files at `paths` as ours, if there can be one."""
        mounts = [mount for mount in list(self._mounts.values()) if f"{mount.path}/".startswith(f"{files.root}/")]
        mount = self._mounts.get("/local")
        key = self._arguments.sections("encryption").get("encryption")
        if mounts or not mount or mount.fstype not in ("localfs", "s3fs") or (self._is_encrypted and not key):
            return None
        is_local = mount.fstype == "localfs"
        if is_local and not is_plain_directory(mount.parameters["local_dir"], files, paths):
            return None
        if not is_local and not is_explicit_bucket(mount.parameters):
            return None
        if not has_plain_rules(files.read(IGNORE_FILE)):
            return None
        lender = self._kept(repr(mount))
        if not lender:
            # The lender's index takes a file with the same size and time for unchanged. That is wrong after an edit
            # that keeps the time, so the index is used only where it saves a request for each file.
            lender = self._open(encryption=key, has_index=not is_local or bool(self._settings.s3))
            try:
                lender.call("mount", mount.fstype, "/local", mount.uncached_parameters())
            except Exception as error:
                _host.log.info("snapshots: OpenViking's module cannot mount /local, so its files are copied: %s", error)
                return None
            self._lenders[repr(mount)] = lender
        return lender if is_local or prepare_bucket(lender, files, paths) else None

    def _history(self) -> LenderClient:
        # Two threads may both open a client, of which one is then dropped. A mutex would be held across I/O.
        return self._kept(None) or self._lenders.setdefault(None, self._open())

    def _kept(self, key: str | None) -> LenderClient | None:
        """A child of fork() lacks the threads of the inherited clients, so it opens its own."""
        lender = self._lenders.get(key)
        if lender and lender.is_inherited:
            self._lenders = {}
            return None
        return lender

    def _open(
        self, encryption: dict[str, Any] | None = None, has_index: bool = True, base_dir: Path | None = None
    ) -> LenderClient:
        """A new client without mounts. `base_dir` selects a scratch repository in place of the real one."""
        git = dict(self._settings.section or {})
        if base_dir:
            git = {"enabled": True, "local": {"base_dir": str(base_dir)}}
        if not has_index:
            git["tuning"] = {**git.get("tuning", {}), "commit_index_enabled": False}
        # SQLite cannot share a database with a parent that had it open during fork(). The lender then reads the
        # history from the repository, and other processes add the missing commits to the database.
        if base_dir or os.getpid() != self._pid:
            git["snapshot"] = {**git.get("snapshot", {}), "log": {"provider": "none"}}
        config = {**self._arguments.sections(), "git": git, "pathlock": {"provider": "memory"}}
        return RetryingClient({**config, "encryption": encryption} if encryption else config)


def _checked_paths(history: LenderClient, arguments: dict[str, Any]) -> list[str]:
    """The paths of a commit, where "" is the whole account. The lender rejects those that could leave the account."""
    paths = arguments.get("paths")
    if paths is None:
        return [""]
    if isinstance(paths, str) or not hasattr(paths, "__getitem__") or not all(isinstance(item, str) for item in paths):
        raise ValueError("kwarg paths must be a list of strings")
    for path in paths:
        history.call("git_log", account=arguments["account"], branch="main", limit=0, paths=[path])
    return list(paths)


@contextlib.contextmanager
def _repository_errors() -> Iterator[None]:
    """OpenViking would take a FileNotFoundError for a missing snapshot, so this raises the lender's class."""
    try:
        yield
    except OSError as error:
        raise RuntimeError(f"snapshots: i/o error: {error}") from error
