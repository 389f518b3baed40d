"""Guards the lender's changes of one account's repository.

In a directory, the lender syncs nothing, and trusts every object that exists. So each change takes a lock, records the
refs durably in `ragfs-pending`, lets the lender work, syncs, and renames that file to `ragfs-synced`.
If `ragfs-pending` exists although the lock is free, a change was cut short. A ref that leads to lost objects then gets
its recorded value back.
Thread safety: an object belongs to one call. Threads exclude each other as processes do.
"""

import contextlib
import json
import os
import re
import shlex
import shutil
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

from . import _extension, _host

if TYPE_CHECKING:
    from ._native import RepositoryBucket, RepositoryDirectory

_LOCK_TIMEOUT_S = 60
_LOCK_POLL_S = 0.005
_PENDING = "ragfs-pending"
_SYNCED = "ragfs-synced"  # All objects that are older than this file are intact.
_DAMAGED = "ragfs-damaged"
_TREE_ENTRY = re.compile(rb"(\d+) [^\0]*\0(.{20})", re.DOTALL)
_SSE_VARIABLES = ("RAGFS_S3_SERVER_SIDE_ENCRYPTION", "RAGFS_S3_SSE_KMS_KEY_ID")
# The packs are removed last, so that these commands can be repeated. The lender must be able to write the objects,
# because it renews their times.
_UNPACK = (
    "export GIT_DIR=. GIT_INDEX_FILE=none && mkdir -p unpacked objects/pack && "
    "git for-each-ref --format='%(refname) %(objectname)' > refs.txt && "
    'while read -r ref oid; do mkdir -p "${ref%/*}" && echo $oid > "$ref" || exit; done < refs.txt && '
    "for pack in $(find objects/pack -name '*.pack'); do "
    "GIT_OBJECT_DIRECTORY=unpacked git unpack-objects -q < $pack || exit; done && "
    "cp -rf unpacked/. objects && chmod -R u+w objects && sync -f . && "
    "rm -rf unpacked refs.txt packed-refs objects/pack"
)

GitObject = tuple[str, memoryview]  # the kind and the content


class BucketRepository:
    """Its objects are durable, and a conditional PUT moves its refs. The methods are those of LocalRepository."""

    changing = collecting = removing = contextlib.nullcontext
    read_threads = 32

    def __init__(self, s3: dict[str, Any], account: str, bucket: Callable[[], "RepositoryBucket"]) -> None:
        self._name, self._bucket = s3["bucket"], bucket
        self._prefix = f"{s3['prefix']}/{account}/" if s3["prefix"] else f"{account}/"
        self.staging_parent, self.stamps_file = Path(tempfile.gettempdir()), None

    def is_missing(self) -> bool:
        return False

    def prepare_read(self) -> None:
        pass

    def read_object(self, oid: str) -> GitObject | None:
        return self._bucket().read_object(self._prefix, oid)

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Takes no lock, but refuses a bucket that the lender cannot write as configured, or not safely."""
        if variables := [name for name in _SSE_VARIABLES if os.environ.get(name)]:
            raise RuntimeError(
                f"OpenViking cannot store snapshots in the bucket {self._name} with the encryption that "
                f"{variables[0]} requests. Make it the bucket's default and unset the variable, "
                "or set git.backend to local"
            )
        if not self._bucket().has_conditional_writes(f"{self._prefix}refs/heads/main"):
            raise RuntimeError(
                f"the store of the bucket {self._name} does not enforce conditional writes, so concurrent snapshots "
                "could replace each other; set git.backend to local"
            )
        yield


class LocalRepository:
    read_threads = 1  # The lender has just read the objects of a restore, so no read waits for the disk.

    def __init__(self, path: Path, is_durable: bool, local_dir: str) -> None:
        """`local_dir` holds the original files. It is empty for other storage."""
        self._path, self._is_durable, self._local_dir = path, is_durable, local_dir
        self.staging_parent, self.stamps_file = path, path / "index/.ragfs-stamps"
        self._opened: RepositoryDirectory | None = None

    def is_missing(self) -> bool:
        """Whether locked() would create the repository's directory."""
        return not self._path.exists()

    def read_object(self, oid: str) -> GitObject | None:
        """Returns None if the object is missing, damaged or of another format."""
        return self._directory().read_object(oid)

    def prepare_read(self) -> None:
        """Raises an error if the lender would misread the repository."""
        self._refuse_packs()
        if not (self._path / _PENDING).exists() or not os.access(self._path, os.W_OK):
            return
        directory = self._directory()
        try:
            if directory.try_lock():  # Otherwise the change is still running.
                self._repair()
        finally:
            directory.unlock()

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Excludes the other writers, and repairs the damage of a power cut."""
        self._refuse_packs()
        with self._lock():
            self._repair()
            yield

    @contextlib.contextmanager
    def changing(self) -> Iterator[None]:
        """Makes a change durable, and lets it be undone after a power cut. Needs locked()."""
        refs = self._refs()
        pending = self._path / _PENDING
        pending.write_text(json.dumps(refs))
        if self._is_durable:
            for name in (_PENDING.encode(), b"."):
                self._directory().sync(name)
        try:
            yield
        finally:  # A call that has failed may have stored objects too.
            try:
                self._sync()
            except OSError as error:
                self._reset({ref: refs.get(ref) for ref, oid in self._refs().items() if oid != refs.get(ref)})
                raise RuntimeError(f"cannot sync {self._path}, so its branches were not moved: {error}") from error
            self._finish()

    @contextlib.contextmanager
    def collecting(self) -> Iterator[None]:
        """For the garbage collection. It takes no lock, because it can run for long and is safe beside commits."""
        self.prepare_read()
        yield
        if self._path.exists():
            self._sync()

    @contextlib.contextmanager
    def removing(self) -> Iterator[None]:
        """For the removal of the repository. Also removes the files that the lender does not know."""
        with self._lock():
            yield
            for entry in [*self._path.glob("ragfs-*"), *self._path.glob("packed-refs"), *self._path.glob("index")]:
                shutil.rmtree(entry) if entry.is_dir() else entry.unlink()
        with contextlib.suppress(OSError):  # The directory stays if it holds other files.
            self._path.rmdir()

    def _refuse_packs(self) -> None:
        if (self._path / "packed-refs").exists() or any(self._path.glob("objects/pack/*.pack")):
            raise RuntimeError(
                f"Git has packed the snapshots in {self._path}. OpenViking cannot read packs, and would start a new "
                f"history. Unpack them with: (cd {shlex.quote(str(self._path))} && {_UNPACK})"
            )

    @contextlib.contextmanager
    def _lock(self) -> Iterator[None]:
        # The repository holds plaintext copies of files that may be encrypted, so it is closed to other users.
        self._path.parent.mkdir(parents=True, exist_ok=True)
        _extension.native().create_private(os.fsencode(self._path), is_directory=True)
        directory = self._directory()
        directory.make_private(os.fsencode(self._local_dir))
        deadline = time.monotonic() + _LOCK_TIMEOUT_S
        try:
            while not directory.try_lock():  # flock() has no timeout.
                if time.monotonic() > deadline:
                    message = f"another call is still changing the snapshots in {self._path}; try again later"
                    raise _host.error("GitConcurrentCommitError", message)
                time.sleep(_LOCK_POLL_S)
            for name in (_PENDING, "refs", "refs/heads", *self._ref_names()):
                directory.revalidate(os.fsencode(name))
            yield
        finally:
            directory.unlock()

    def _directory(self) -> "RepositoryDirectory":
        self._opened = self._opened or _extension.native().RepositoryDirectory(os.fsencode(self._path))
        return self._opened

    def _ref_names(self) -> list[str]:
        return [str(file.relative_to(self._path)) for file in self._path.glob("refs/**/*") if not file.is_dir()]

    def _refs(self) -> dict[str, str]:
        return {ref: (self._path / ref).read_text("latin-1").strip() for ref in self._ref_names()}

    def _new_objects(self) -> list[bytes]:
        synced = self._path / _SYNCED
        return self._directory().objects_since(synced.stat().st_mtime_ns if synced.exists() else 0)

    def _sync(self) -> None:
        if not self._is_durable:
            return
        directory = self._directory()
        # On a network volume, syncfs() may not reach the server.
        for name in () if directory.is_local() else [*self._new_objects(), *map(os.fsencode, self._ref_names())]:
            directory.sync(name)
        directory.sync_file_system()

    def _finish(self) -> None:
        (self._path / _PENDING).replace(self._path / _SYNCED)
        (self._path / _SYNCED).touch()

    def _repair(self) -> None:
        """Looks for damage even without a pending change, because other modules leave no record of theirs."""
        conditions = {name: self._directory().condition_of(name) for name in self._new_objects()}
        damaged = [self._path / os.fsdecode(name) for name, condition in conditions.items() if condition == "damaged"]
        if not damaged and not (self._path / _PENDING).exists():
            return
        current = self._refs()
        try:
            recorded = json.loads((self._path / _PENDING).read_bytes())
        except (FileNotFoundError, ValueError):  # A record that was never synced means that the change had not begun.
            recorded = current
        moved = [ref for ref in current.keys() | recorded.keys() if current.get(ref) != recorded.get(ref)]
        if "unknown" in conditions.values() or not self._has_known_layout([current.get(ref, "") for ref in moved]):
            _host.log.warning("snapshots: not repairing %s after a crash, because its format is unknown", self._path)
            damaged, moved = [], []
        for file in damaged:
            _host.log.warning("snapshots: moving the damaged object %s to %s", file, self._path / _DAMAGED)
            (self._path / _DAMAGED).mkdir(exist_ok=True)
            file.replace(self._path / _DAMAGED / (file.parent.name + file.name))
        lost = [ref for ref in moved if self._is_lost(current.get(ref, ""), recorded.get(ref, ""), bool(damaged))]
        if lost:
            _host.log.warning("snapshots: undoing an incomplete change of %s in %s", ", ".join(lost), self._path)
        self._reset({ref: recorded.get(ref) for ref in lost})
        self.stamps_file.unlink(missing_ok=True)  # It may have survived, although the removal of an index has not.
        self._sync()
        if (self._path / _PENDING).exists():
            self._finish()

    def _has_known_layout(self, oids: list[str]) -> bool:
        """`oids` are the contents of refs. A power cut may have left only a part of one, or zeros."""
        has_shards = all(re.fullmatch(r"[0-9a-f]{2}|info|pack", entry.name) for entry in self._path.glob("objects/*"))
        return has_shards and all(re.fullmatch(r"[0-9a-f]{0,40}\0*", oid) for oid in oids)

    def _is_lost(self, oid: str, previous: str, has_damage: bool) -> bool:
        """Whether the change of a ref from `previous` to `oid` has survived only in part."""
        found = self.read_object(oid)
        if found is None:
            return True
        kind, content = found
        if kind != "commit":  # The record of deleted snapshots is a blob that names other blobs.
            return has_damage
        header = bytes(content).partition(b"\n\n")[0].decode("latin-1")
        fields = dict(reversed(re.findall(r"^(tree|parent) (\w+)$", header, re.MULTILINE)))
        # With another parent, a module without this repair has made further commits, which must stay.
        return fields.get("parent", "") == previous and not self._is_complete_tree(fields.get("tree", ""))

    def _is_complete_tree(self, oid: str) -> bool:
        """Whether all objects below a tree exist."""
        pending = [oid]
        while pending:
            if (tree := self.read_object(pending.pop())) is None:
                return False
            for mode, entry in _TREE_ENTRY.findall(bytes(tree[1])):
                if mode == b"40000":
                    pending.append(entry.hex())
                elif not os.path.exists(self._path / "objects" / entry[:1].hex() / entry[1:].hex()):
                    return False
        return True

    def _reset(self, refs: dict[str, str | None]) -> None:
        """Needs no atomic write, because the record of the pending change stays until the next sync."""
        for ref, oid in refs.items():
            if oid is None:
                (self._path / ref).unlink()
            else:
                (self._path / ref).parent.mkdir(parents=True, exist_ok=True)
                (self._path / ref).write_text(oid + "\n", "latin-1")


Repository = BucketRepository | LocalRepository
