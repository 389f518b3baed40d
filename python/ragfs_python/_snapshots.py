"""Snapshots: the git_* methods, which the lender runs under our guards.

Three kinds of the lender's clients share the repository. None has a cache, backups or a connection to Redis.
- The history client has no mount, so no call, not even one of a later version, can change a file behind our cache. It
  lives until close(), because it runs the garbage collection in the background.
- The storage client has our storage mounted, and only commits (_snapshot_commit.py).
- A client for a temporary copy lives for one commit (_snapshot_copy.py).

The lender's constructor holds the GIL while it waits for a server. So the clients that need a server are constructed
at the start, and the later ones get settings with which they contact none.
Thread safety: all methods may be called from any thread.
"""

import codecs
import contextlib
import copy
import functools
import os
from collections.abc import Mapping
from typing import Any, Literal

from . import _extension, _host
from ._extension import Client
from ._lender import Arguments, LenderClient, Mount
from ._snapshot_commit import is_explicit_bucket, prepare_bucket, prepare_directory
from ._snapshot_copy import commit_copy
from ._snapshot_files import IGNORE_FILE, AccountFiles, reading
from ._snapshot_repository import BucketRepository, LocalRepository, Repository
from ._snapshot_restore import Restore, plan_restore
from ._snapshot_settings import parse_settings

_READERS = ("git_show", "git_log", "git_diff_paths", "git_path_is_file")
_RESTORE_KEYWORDS = {"account", "branch", "source_commit", "project_dir", "allow_missing_source", "message", "dry_run"}
_RESTORE_KEYWORDS |= {"author_name", "author_email", "ctx"}
_S3_THREADS = 32
_OTHER_THREADS = 4
_ATTEMPTS = 8
_HISTORY, _UNMOUNTED = "history", "unmounted"


class _RetryingClient(LenderClient):
    """Repeats a call after a broken connection to the object store, which the lender does not.

    MinIO resets a connection after it has rejected the PUT of an object that exists, and the lender then reuses it.
    Objects are named by their content, so writing one again is safe. An error of a ref is never repeated.
    """

    def call(self, name: str, /, *args: Any, **kwargs: Any) -> Any:
        for _ in range(_ATTEMPTS - 1):
            try:
                return super().call(name, *args, **kwargs)
            except RuntimeError as error:
                if not (str(error).startswith("object store error") and "DispatchFailure" in str(error)):
                    raise
        return super().call(name, *args, **kwargs)


class Snapshots:
    def __init__(self, arguments: Arguments, mounts: Mapping[str, Mount], native: Client, calls: Client) -> None:
        """`mounts` is the client's live table, by path. `calls` is `native` with the locks that the client uses."""
        self._arguments, self._mounts, self._calls, resolved = arguments, mounts, calls, native._settings()
        self._settings = settings = parse_settings(resolved["git"])
        self._is_durable, self._is_encrypted = resolved["durability"] != "none", resolved["has_keys"]
        self._key = arguments.sections("encryption").get("encryption")
        self._is_for_openviking, self._pid = _host.is_caller(), os.getpid()
        self._bucket = functools.cache(lambda: _extension.native().RepositoryBucket(native, settings.s3))
        self._lenders: dict[str, LenderClient] = {}  # The key of a storage client is the text of its mount.
        if not settings.lacks_keys and (settings.s3 or settings.has_log_server):
            with contextlib.suppress(Exception):  # The first call tries again, and then reports the error.
                self._history()
                if settings.has_log_server:
                    self._lenders[_UNMOUNTED] = self._open("first storage", self._key)

    def call(self, name: str, arguments: dict[str, Any]) -> Any:
        """Runs the method `name` of the client, which starts with "git_"."""
        if name == "git_diff_text":  # It compares two strings, and needs no repository.
            return self._history().call(name, **arguments)
        if not self._settings.enabled:
            raise _host.error("AGFSNotSupportedError", "git feature disabled")
        if (s3 := self._settings.s3) and self._settings.lacks_keys:
            raise RuntimeError(
                f"git.s3: no credentials for bucket {s3['bucket']}. OpenViking's snapshots cannot use a profile, "
                "a role or a session token; set git.s3.access_key and secret_key, or set git.backend to local"
            )
        history = self._history()
        if not history.can_call(name):
            raise AttributeError(f"the installed OpenViking has no method {name}()")
        if not isinstance(arguments.get("account"), str):
            return history.call(name, **arguments)
        try:
            return self._call_for_account(history, name, arguments)
        except OSError as error:  # OpenViking would take a FileNotFoundError for a missing snapshot.
            raise RuntimeError(f"snapshots: i/o error: {error}") from error

    def health(self) -> dict[str, str]:
        """The keys that health() adds."""
        backend = {} if self._settings.section is None else {"git_backend": self._settings.backend}
        return {"git_enabled": "true" if self._settings.enabled else "false", **backend}

    def close(self) -> None:
        """Ends the work in the background. A later call starts new clients."""
        self._bucket.cache_clear()
        lenders, self._lenders = self._lenders, {}
        for lender in lenders.values():
            lender.close()

    def _call_for_account(self, history: LenderClient, name: str, arguments: dict[str, Any]) -> Any:
        account = arguments["account"]
        history.call("git_log", account=account, branch="main", limit=0)  # checks the name, which becomes a path
        repository = self._repository(account)
        if name == "git_restore":
            return self._restore(repository, arguments)
        if name in _READERS or (name == "git_delete" and (arguments.get("dry_run") or repository.is_missing())):
            repository.prepare_read()
            return history.call(name, **arguments)
        if name in ("git_gc", "git_remove_account"):
            with repository.collecting() if name == "git_gc" else repository.removing():
                return history.call(name, **arguments)
        with repository.locked(), repository.changing():
            if name == "git_commit":
                return self._commit(self._files(account), repository, arguments)
            return history.call(name, **arguments)

    def _commit(self, files: AccountFiles, repository: Repository, arguments: dict[str, Any]) -> Any:
        paths = _checked_paths(self._history(), arguments)
        arguments = arguments if paths == [""] else {**arguments, "paths": paths}
        if lender := reading(lambda: self._storage_client(files, repository, paths)):
            try:
                return lender.call("git_commit", **arguments)
            except RuntimeError as error:
                # The lender fails if a file vanishes, or was encrypted with an earlier key. Our client handles both.
                if not str(error).startswith("vfs:"):
                    raise
        return commit_copy(functools.partial(self._open, "copy"), repository.staging_parent, files, paths, arguments)

    def _restore(self, repository: Repository, arguments: dict[str, Any]) -> Any:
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
        if repository.is_missing():
            plan_restore(self._history(), arguments)  # fails before the lock creates a directory
        with repository.locked():
            plan = plan_restore(self._history(), arguments)  # also checks the arguments
            files = self._files(arguments["account"], arguments.get("ctx"))
            return Restore(self._history(), repository, files, arguments, plan).run()

    def _repository(self, account: str) -> Repository:
        if not self._settings.base_dir:
            return BucketRepository(self._settings.s3 or {}, account, self._bucket)
        return LocalRepository(self._settings.base_dir / account, self._is_durable, self._local_dir())

    def _local_dir(self) -> str:
        mount = self._mounts.get("/local")
        return str(mount.parameters.get("local_dir", "")) if mount else ""

    def _files(self, account: str, ctx: dict[str, str] | None = None) -> AccountFiles:
        has_bucket = any(mount.fstype == "s3fs" for mount in list(self._mounts.values()))
        return AccountFiles(self._calls, account, _S3_THREADS if has_bucket else _OTHER_THREADS, ctx, self._local_dir())

    def _storage_client(self, files: AccountFiles, repository: Repository, paths: list[str]) -> LenderClient | None:
        """A client of the lender that sees the same files at `paths` as ours, if there can be one."""
        mounts = [mount for mount in list(self._mounts.values()) if f"{mount.path}/".startswith(f"{files.root}/")]
        mount = self._mounts.get("/local")
        if mounts or not mount or mount.fstype not in ("localfs", "s3fs") or (self._is_encrypted and not self._key):
            return None
        # The lender takes a byte order mark for a part of the first rule, and then commits what that rule excludes.
        if (files.read(IGNORE_FILE) or b"").startswith(codecs.BOM_UTF8):
            return None
        if mount.fstype == "s3fs":
            lender = self._mounted(mount) if is_explicit_bucket(mount.parameters) else None
            return lender if lender and prepare_bucket(lender, files, paths) else None
        is_ready = prepare_directory(str(mount.parameters["local_dir"]), files.account, paths, repository.stamps_file)
        return self._mounted(mount) if is_ready else None

    def _mounted(self, mount: Mount) -> LenderClient | None:
        if lender := self._kept(repr(mount)):
            return lender
        lender = self._lenders.pop(_UNMOUNTED, None) or self._open("storage", self._key)
        try:
            lender.call("mount", mount.fstype, "/local", mount.uncached_parameters())
        except Exception as error:
            _host.log.info("snapshots: OpenViking's module cannot mount /local, so its files are copied: %s", error)
            self._lenders[_UNMOUNTED] = lender
            return None
        self._lenders[repr(mount)] = lender
        return lender

    def _history(self) -> LenderClient:
        # Two threads may both open a client, of which one is then dropped. A mutex would be held across I/O.
        return self._kept(_HISTORY) or self._lenders.setdefault(_HISTORY, self._open("history"))

    def _kept(self, key: str) -> LenderClient | None:
        """A child of fork() lacks the threads of the inherited clients, so it opens its own."""
        if any(lender.is_inherited for lender in list(self._lenders.values())):
            self._lenders = {}
        return self._lenders.get(key)

    def _open(self, role: Literal["history", "first storage", "storage", "copy"], key: Any = None) -> LenderClient:
        """A new client without mounts. `key` is its section `encryption`."""
        git = copy.deepcopy(self._settings.section or {})
        if role == "copy":
            git.setdefault("tuning", {})["commit_index_enabled"] = False
        if role != "history" or self._settings.lacks_keys:  # The collection would need the bucket's versioning.
            git.setdefault("snapshot", {})["gc"] = {"enabled": False}
        # SQLite cannot share a database with a parent that had it open during fork(). Without its database, the lender
        # reads the history from the repository, and other clients add the missing commits to the database.
        if os.getpid() != self._pid or (self._settings.has_log_server and role in ("storage", "copy")):
            git.setdefault("snapshot", {})["log"] = {"provider": "none"}
        config = {**self._arguments.sections(), "git": git, "pathlock": {"provider": "memory"}}
        return _RetryingClient({**config, "encryption": key} if key else config)


def _checked_paths(history: LenderClient, arguments: dict[str, Any]) -> list[str]:
    """The paths of a commit, where "" is the whole account. The lender rejects those that could leave the account."""
    paths = arguments.get("paths")
    if paths is None:
        return [""]
    if isinstance(paths, str) or not hasattr(paths, "__getitem__") or not all(isinstance(item, str) for item in paths):
        raise ValueError("kwarg paths must be a list of strings")
    trimmed = [path.rstrip() if _extension.native().ends_with_white_space(path) else path for path in paths]
    for path in trimmed:
        history.call("git_log", account=arguments["account"], branch="main", limit=0, paths=[path])
    return trimmed
