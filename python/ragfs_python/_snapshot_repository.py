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
import shlex
import shutil
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from . import _extension, _host
from ._snapshot_objects import changed_objects, commit_field, is_complete_tree, is_damaged, read_object

_LOCK_TIMEOUT_S = 60
_LOCK_POLL_S = 0.005
_PENDING = "ragfs-pending"
_SYNCED = "ragfs-synced"  # All objects that are older than this file are intact.
_DAMAGED = "ragfs-damaged"
# The packs are removed last, so that these commands can be repeated. The lender must be able to write the objects,
# because it renews their times.
_UNPACK = (
    "export GIT_DIR=. && mkdir -p unpacked objects/pack && "
    "git for-each-ref --format='%(refname) %(objectname)' > refs.txt && "
    'while read -r ref oid; do mkdir -p "${ref%/*}" && echo $oid > "$ref" || exit; done < refs.txt && '
    "for pack in $(find objects/pack -name '*.pack'); do "
    "GIT_OBJECT_DIRECTORY=unpacked git unpack-objects -q < $pack || exit; done && "
    "cp -rf unpacked/. objects && chmod -R u+w objects && sync -f . && "
    "rm -rf unpacked refs.txt packed-refs objects/pack"
)


class Repository:
    """A repository in a bucket needs no guard, because its objects are durable and a conditional PUT moves its refs."""

    def staging_parent(self) -> Path:
        """The directory for temporary copies of the account's files."""
        return Path(tempfile.gettempdir())

    def is_missing(self) -> bool:
        """Whether locked() would create the repository's directory."""
        return False

    def prepare_read(self) -> None:
        """Raises an error if the lender would misread the repository."""

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        """Excludes the other writers, and repairs the damage of a power cut."""
        yield

    @contextlib.contextmanager
    def changing(self) -> Iterator[None]:
        """Makes a change durable, and lets it be undone after a power cut. Needs locked()."""
        yield

    @contextlib.contextmanager
    def collecting(self) -> Iterator[None]:
        """For the garbage collection. It takes no lock, because it can run for long and is safe beside commits."""
        yield

    @contextlib.contextmanager
    def removing(self) -> Iterator[None]:
        """For the removal of the repository. Also removes the files that the lender does not know."""
        yield


class LocalRepository(Repository):
    def __init__(self, path: Path, is_durable: bool) -> None:
        self._path, self._is_durable = path, is_durable

    def staging_parent(self) -> Path:
        return self._path

    def is_missing(self) -> bool:
        return not self._path.exists()

    def prepare_read(self) -> None:
        self._refuse_packs()
        if not (self._path / _PENDING).exists() or not os.access(self._path, os.W_OK):
            return
        directory = _extension.native().RepositoryDirectory(os.fsencode(self._path))
        try:
            if directory.try_lock():  # Otherwise the change is still running.
                self._repair()
        finally:
            directory.unlock()

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        self._refuse_packs()
        with self._lock():
            self._repair()
            yield

    @contextlib.contextmanager
    def changing(self) -> Iterator[None]:
        refs = self._refs()
        pending = self._path / _PENDING
        pending.write_text(json.dumps(refs))
        if self._is_durable:
            _fsync(pending, self._path)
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
        self.prepare_read()
        yield
        if self._path.exists():
            self._sync()

    @contextlib.contextmanager
    def removing(self) -> Iterator[None]:
        with self._lock():
            yield
            for entry in [*self._path.glob("ragfs-*"), *self._path.glob("packed-refs")]:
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
        self._path.mkdir(0o700, parents=True, exist_ok=True)
        directory = _extension.native().RepositoryDirectory(os.fsencode(self._path))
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

    def _ref_names(self) -> list[str]:
        return [str(file.relative_to(self._path)) for file in self._path.glob("refs/**/*") if not file.is_dir()]

    def _refs(self) -> dict[str, str]:
        return {ref: (self._path / ref).read_text("latin-1").strip() for ref in self._ref_names()}

    def _new_objects(self) -> Iterator[Path]:
        synced = self._path / _SYNCED
        return changed_objects(self._path, synced.stat().st_mtime_ns if synced.exists() else 0)

    def _sync(self) -> None:
        if not self._is_durable:
            return
        directory = _extension.native().RepositoryDirectory(os.fsencode(self._path))
        if not directory.is_local():  # syncfs() may not reach the server.
            _fsync(*self._new_objects(), *(self._path / ref for ref in self._ref_names()))
        directory.sync_file_system()

    def _finish(self) -> None:
        (self._path / _PENDING).replace(self._path / _SYNCED)
        (self._path / _SYNCED).touch()

    def _repair(self) -> None:
        """Looks for damage even without a pending change, because other modules leave no record of theirs."""
        damaged = [file for file in self._new_objects() if is_damaged(file)]
        for file in damaged:
            _host.log.warning("snapshots: moving the damaged object %s to %s", file, self._path / _DAMAGED)
            (self._path / _DAMAGED).mkdir(exist_ok=True)
            file.replace(self._path / _DAMAGED / (file.parent.name + file.name))
        try:
            recorded = json.loads((self._path / _PENDING).read_bytes())
        except FileNotFoundError:
            return
        except ValueError:
            recorded = self._refs()  # The record was never synced, so the change had not begun.
        current = self._refs()
        moved = [ref for ref in current.keys() | recorded.keys() if current.get(ref) != recorded.get(ref)]
        lost = [ref for ref in moved if self._is_lost(current.get(ref, ""), recorded.get(ref, ""), bool(damaged))]
        if lost:
            _host.log.warning("snapshots: undoing an incomplete change of %s in %s", ", ".join(lost), self._path)
        self._reset({ref: recorded.get(ref) for ref in lost})
        self._sync()
        self._finish()

    def _is_lost(self, oid: str, previous: str, has_damage: bool) -> bool:
        """Whether the change of a ref from `previous` to `oid` has survived only in part."""
        found = read_object(self._path, oid)
        if found is None:
            return True
        kind, content = found
        if kind != "commit":  # The record of deleted snapshots is a blob that names other blobs.
            return has_damage
        # With another parent, a module without this repair has made further commits, which must stay.
        is_successor = commit_field(content, "parent") == previous
        return is_successor and not is_complete_tree(self._path, commit_field(content, "tree"))

    def _reset(self, refs: dict[str, str | None]) -> None:
        """Needs no atomic write, because the record of the pending change stays until the next sync."""
        for ref, oid in refs.items():
            if oid is None:
                (self._path / ref).unlink()
            else:
                (self._path / ref).parent.mkdir(parents=True, exist_ok=True)
                (self._path / ref).write_text(oid + "\n", "latin-1")


def _fsync(*paths: Path) -> None:
    for path in paths:
        fd = os.open(path, os.O_RDONLY)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)
