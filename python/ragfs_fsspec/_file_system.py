"""RagfsFileSystem: fsspec's interface to a tree of the module.

It keeps no listings or contents itself, because only the module's cache learns about the changes of other processes.
Thread safety: all methods may be called from any thread. A transaction applies to all users of its object.
"""

import contextlib
import errno
import hashlib
import io
import itertools
import os
import posixpath
import shutil
import stat
from collections.abc import Callable, Mapping, Sequence, Set
from datetime import datetime, timezone
from typing import IO, TYPE_CHECKING, Any, BinaryIO, Literal, TextIO, overload

from fsspec import AbstractFileSystem
from fsspec.callbacks import DEFAULT_CALLBACK, Callback
from fsspec.compression import compr
from fsspec.core import get_compression
from fsspec.implementations.local import LocalFileSystem
from fsspec.utils import stringify_path

from ragfs_fsspec import _batches, _bulk, _copies, _downloads, _names, _privacy, _trees
from ragfs_fsspec._bulk import Name, Names
from ragfs_fsspec._files import WRITING_MODES, CompressingWriter, TextWriter, Writer, WriteTransaction
from ragfs_fsspec._listings import Listings
from ragfs_fsspec._names import ancestors as _ancestors
from ragfs_fsspec._readers import BLOCK_BYTES, MAX_READ_BYTES, BlockCachedReader, Reader, open_reader

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer

Info = dict[str, Any]
ABSENT = (FileNotFoundError, NotADirectoryError)
# fsspec and its users pass these to every file system. They concern an event loop and a cache that this one lacks.
IGNORED_OPTIONS = {"asynchronous", "loop", "max_paths"}


def os_error(number: int, path: str) -> OSError:
    return OSError(number, os.strerror(number), path)


class RagfsFileSystem(AbstractFileSystem, metaclass=_trees.ByAbsolutePaths):  # type: ignore[misc]
    """A RAGFS tree. The options are those of the command `ragfs`.

    root: a directory, s3://BUCKET/PREFIX, sqlite:FILE, postgres://... or mysql://...
    config: instead of root, a ragfs.yaml or an ov.conf. Without both, $RAGFS_CONFIG or ./ragfs.yaml is used.
    endpoint_url, key, secret, token, profile, anon: with an s3:// root, as in s3fs. They precede the environment.
    cache: with root, the URL of a Redis server that holds the cache.
    cache_dir: with root, a directory for the cache on disk.
    cache_size: with root, the size of the cache in cache_dir, or else in memory, in bytes or like "2GiB".
    exclusive: whether only RAGFS changes the bucket or the database.
    shared: whether every call asks the storage, so that listings also show the changes of other programs at once.
    content_revalidate_ms: how long cached content of S3 or a database is served without a check; 0 by default.
    use_listings_cache, listings_expiry_time: as in s3fs, whether and for how many seconds ls() may use the cache.
    durability: "sync" (the default), "atomic" or "none".
    timeout: the time limit of each read or change, in seconds; 0 means no limit.
    bypass_cache: read from the backend instead of the cache.
    accept_stale_index: remove, replace and move files that OpenViking has indexed, although search still returns them.
    accept_lost_acls: also move and copy resources that may have access rules, which their new names lack.

    Raises ValueError if the tree cannot be opened with these options.
    """

    protocol = "ragfs"
    root_marker = "/"
    transaction_type = WriteTransaction

    def __init__(
        self,
        root: Name | None = None,
        *,
        config: Name | None = None,
        endpoint_url: str | None = None,
        key: str | None = None,
        secret: str | None = None,
        token: str | None = None,
        profile: str | None = None,
        anon: bool = False,
        cache: str | None = None,
        cache_dir: Name | None = None,
        cache_size: int | str | None = None,
        exclusive: bool | None = None,
        shared: bool | None = None,
        content_revalidate_ms: int | None = None,
        durability: Literal["sync", "atomic", "none"] | None = None,
        timeout: float = 0,
        bypass_cache: bool = False,
        accept_stale_index: bool = False,
        accept_lost_acls: bool = False,
        use_listings_cache: bool = True,
        listings_expiry_time: float | None = None,
        **ignored: object,
    ) -> None:
        if unknown := sorted(ignored.keys() - IGNORED_OPTIONS):
            raise TypeError(f"unknown option {unknown[0]!r}; help(ragfs_fsspec.RagfsFileSystem) lists the options")
        access = {"endpoint_url": endpoint_url, "key": key, "secret": secret, "token": token, "profile": profile}
        flags = {"exclusive": exclusive, "shared": shared, "anon": anon, "bypass_cache": bypass_cache}
        flags |= {"accept_stale_index": accept_stale_index, "accept_lost_acls": accept_lost_acls}
        _trees.check_types(content_revalidate_ms, flags, access)
        super().__init__(use_listings_cache=False)
        self._listings = Listings(use_listings_cache, listings_expiry_time)
        self._accepted_risk = 2 if accept_lost_acls else int(bool(accept_stale_index))  # an IndexRisk of index_guard.h
        texts = ("" if value is None else str(value) for value in (root, config, cache, cache_dir, cache_size))
        options = (*texts, exclusive, content_revalidate_ms, str(durability or ""), float(timeout or 0))
        more = (bool(bypass_cache), shared, *(value or "" for value in access.values()), bool(anon))
        self._tree = _trees.shared_tree(_trees.TreeOptions._make(options + more))

    def to_dict(self, *, include_password: bool = True) -> dict[str, Any]:
        """By default, this and to_json() include the secrets, because from_json() needs them to open the tree."""
        options: dict[str, Any] = super().to_dict(include_password=include_password)
        return options if include_password else _trees.without_secrets(options)

    def stats(self) -> dict[str, Any]:
        """Returns the cache's `hits` and `misses`, the `requests` to the storage, and the coordination `mode`.

        The counts include all objects with equal options. `coordination` has the mode of each mount, with its reason.
        """
        stats = self._tree.stats()
        modes = [status["mode"] for status in stats["coordination"].values()] or ["off"]
        return stats | {"mode": "revalidate" if "revalidate" in modes else modes[0]}

    def invalidate_cache(self, path: Name | None = None) -> None:
        """Makes later calls of this process see what other programs have changed at and below `path`."""
        self._tree.require_revalidation(self._strip_protocol(path or "/"))

    @classmethod
    def clear_instance_cache(cls) -> None:
        _trees.stop_sharing()
        super().clear_instance_cache()

    @classmethod
    def _strip_protocol(cls, path: Any) -> Any:
        if isinstance(path, list):
            return [cls._strip_protocol(item) for item in path]
        return _names.tree_path(path if isinstance(path, str) else stringify_path(path))

    # --- Metadata ---

    def info(self, path: Name, refresh: bool = False, **_: object) -> Info:
        """Is as current as a read, because libraries such as dask read only as many bytes as this reports."""
        if refresh:
            self.invalidate_cache(path)
        return self._tree.info(self._strip_protocol(path), is_checked=True, is_uncached=self._listings.has_limit)

    def _type_of(self, path: Name) -> str | None:
        """Unlike in fsspec's base class, a failure of the storage raises, so that it is not mistaken for absence."""
        try:
            return str(self.info(path)["type"])
        except ABSENT:
            return None

    def exists(self, path: Name, refresh: bool = False, **_: object) -> bool:
        if refresh:
            self.invalidate_cache(path)
        return self._type_of(path) is not None

    def isdir(self, path: Name) -> bool:
        return self._type_of(path) == "directory"

    def isfile(self, path: Name) -> bool:
        return self._type_of(path) == "file"

    def size(self, path: Name) -> int:
        return int(self.info(path)["size"])

    def sizes(self, paths: Sequence[Name]) -> list[int]:
        return list(_bulk.concurrently(self.size, paths))

    def du(
        self, path: Name, total: bool = True, maxdepth: int | None = None, withdirs: bool = False, **options: object
    ) -> int | dict[str, int]:
        """Takes the sizes from the listing, whereas fsspec's base class would send a request for each file."""
        found = self.find(self._strip_protocol(path), maxdepth, withdirs, detail=True, **options)
        sizes = {name: info["size"] if info["type"] == "file" else 0 for name, info in found.items()}
        return sum(sizes.values()) if total else sizes

    def modified(self, path: Name) -> datetime:
        return datetime.fromtimestamp(self.info(path)["mtime"], timezone.utc)

    def ukey(self, path: Name) -> str:
        # Size and time are not enough: two writes to S3 within one second have the same time.
        info = self.info(path)
        version = self._tree.version(info["name"]) if info["type"] == "file" else b""
        return hashlib.sha256(ascii((info["name"], info["size"], version or info["mtime"])).encode()).hexdigest()

    def checksum(self, path: Name) -> int:
        return int(self.ukey(path), 16)

    def _follow_links(self, entries: list[Info]) -> list[Info]:
        """Describes a symlink to a file as that file. A link to a directory stays "other", so no walk enters it."""
        for entry in entries:
            if entry["type"] == "other":
                with contextlib.suppress(OSError):  # the link is broken, or leaves the tree
                    if (target := self._tree.info(entry["name"]))["type"] == "file":
                        entry.update(target, islink=True)
        return entries

    def _spelled_like(self, path: Name, entries: list[Info]) -> list[Info]:
        if respell := _names.spelled_like(stringify_path(path), self._strip_protocol(path)):
            for entry in entries:
                entry["name"] = respell(entry["name"])
        return entries

    @overload
    def ls(self, path: Name, detail: Literal[True] = True, refresh: bool = False, **_: object) -> list[Info]: ...
    @overload
    def ls(self, path: Name, detail: Literal[False], refresh: bool = False, **_: object) -> list[str]: ...
    def ls(self, path: Name, detail: bool = True, refresh: bool = False, **_: object) -> list[Info] | list[str]:
        if refresh:
            self.invalidate_cache(path)
        try:
            entries = self._listings.entries(self._tree, self._strip_protocol(path))
        except NotADirectoryError:
            entries = [self.info(path)]
        entries.sort(key=lambda entry: entry["name"])
        entries = self._spelled_like(path, self._follow_links(entries) if detail else entries)
        return entries if detail else [entry["name"] for entry in entries]

    def find(
        self, path: Name, maxdepth: int | None = None, withdirs: bool = False, detail: bool = False, **options: object
    ) -> Any:
        """Returns the sorted paths at and below `path`, or with `detail` a dict of their info()."""
        if maxdepth is not None and maxdepth < 1:
            raise ValueError("maxdepth must be at least 1")
        if options.get("refresh"):
            self.invalidate_cache(path)
        name = self._strip_protocol(path)
        entries: list[Info] = []
        with contextlib.suppress(*ABSENT):
            with contextlib.suppress(NotADirectoryError):
                entries = self._follow_links(self._tree.entries_below(name, maxdepth, self._listings.has_limit))
            if withdirs or not entries:
                entries.append(self._info_of_directory(name) if entries else self.info(name))
        entries = self._spelled_like(path, entries)
        found = {entry["name"]: entry for entry in entries if withdirs or entry["type"] != "directory"}
        return {name: found[name] for name in sorted(found)} if detail else sorted(found)

    def _info_of_directory(self, name: str) -> Info:
        """Needs no check if the cache agrees with the caller, which has just listed the directory."""
        with contextlib.suppress(*ABSENT):
            if (info := self._tree.info(name))["type"] == "directory":
                return info
        return self.info(name)

    def expand_path(self, path: Names, recursive: bool = False, maxdepth: int | None = None, **_: object) -> list[str]:
        return _bulk.expand(self, path, recursive, maxdepth)

    # --- Files ---

    @overload
    def open(
        self, path: Name, mode: Literal["rb", "wb", "ab", "xb"] = "rb", *arguments: Any, **options: Any
    ) -> BinaryIO: ...
    @overload
    def open(
        self, path: Name, mode: Literal["r", "w", "a", "x", "rt", "wt", "at", "xt"], *arguments: Any, **options: Any
    ) -> TextIO: ...
    @overload
    def open(self, path: Name, mode: str, *arguments: Any, **options: Any) -> IO[Any]: ...
    def open(
        self,
        path: Name,
        mode: str = "rb",
        block_size: int | None = None,
        cache_options: object = None,
        compression: str | None = None,
        **options: Any,
    ) -> Any:
        """Opens a file. Writing creates the missing directories, and changes the file only when it is closed.

        If an exception ends the `with` block of a writer, its data is discarded and the file keeps its old content.
        GeneratorExit and sys.exit(0) are no failures, so they store the data.
        """
        kind = mode.replace("b" if "b" in mode else "t", "", 1)
        name = self._strip_protocol(path)
        compress = compr[get_compression(name, compression)] if compression else None
        if kind == "a" and compress is compr["zip"]:
            raise io.UnsupportedOperation(f"{name}: a second archive would hide the first; append with zipfile instead")
        if "+" in kind and compress:
            raise io.UnsupportedOperation(f"{name}: a compressed file can be opened only for reading or for writing")
        autocommit = options.get("autocommit", not self._intrans)
        file = self._open(name, kind + "b", block_size, autocommit)
        text_options = {key: options[key] for key in ("encoding", "errors", "newline") if key in options}
        if isinstance(file, Reader):
            reader = compress(file, mode="r") if compress else file
            return reader if "b" in mode else io.TextIOWrapper(reader, **text_options)
        try:
            writer = CompressingWriter(compress, file, kind) if compress else file
            if not autocommit:
                self.transaction.defer(writer)
            return writer if "b" in mode else TextWriter(writer, **text_options)
        except BaseException:
            file.discard()  # an unknown encoding, for example, must not empty the file
            raise

    def _open(
        self, path: str, mode: str = "rb", block_size: object = None, autocommit: bool = True, **options: object
    ) -> Reader | Writer:
        path = self._strip_protocol(path)
        if mode == "rb":
            is_size = isinstance(block_size, int) and block_size > 0  # fsspec also passes 0 and "default"
            # Only blockcache:: passes cache_type to this method.
            kind = BlockCachedReader if "cache_type" in options else open_reader
            return kind(self, self._tree, path, block_size if is_size else BLOCK_BYTES)  # type: ignore[arg-type]
        if mode not in WRITING_MODES:
            raise io.UnsupportedOperation(f"{path}: the mode must be r, w, a or x, optionally with +, and with b or t")
        return Writer(self, self._tree, path, mode, autocommit)

    def cat_file(self, path: Name, start: int | None = None, end: int | None = None, **_: object) -> bytes:
        name, offset = self._strip_protocol(path), start or 0
        if offset >= 0 and (end is None or end > offset):
            return self._tree.read(name, offset, 0 if end is None else end - offset)
        head, state = self._tree.read_start(name, 1)
        offset, stop, _step = slice(start, end).indices(state[0])
        if stop <= max(offset, len(head)):
            return head[offset:stop]
        return self._tree.read_part(name, state, offset, stop - offset)

    def cat(self, path: Names, recursive: bool = False, on_error: str = "raise", **options: Any) -> Any:
        """Returns the bytes of one file, or for a list, a pattern or a directory a dict of them by path."""
        if not _bulk.is_list(path) and not recursive and not _bulk.pattern_of(self, stringify_path(path)):
            return self.cat_file(stringify_path(path), **options)
        paths = self.expand_path(path, recursive, options.get("maxdepth"))
        start, end = options.get("start"), options.get("end")
        is_whole = start is None and end is None
        results = self._tree.read_many(paths) if is_whole else self.cat_ranges(paths, start, end)
        named = set(self._strip_protocol(_bulk.as_list(path)))
        contents: dict[str, bytes | OSError] = {}
        for name, result in zip(paths, results):
            if isinstance(result, IsADirectoryError) and (recursive or name not in named):
                continue
            if isinstance(result, OSError) and on_error == "raise":
                raise result
            if isinstance(result, bytes) or on_error == "return":
                contents[name] = result
        is_one_file = not _bulk.is_list(path) and contents.keys() == named
        return contents[paths[0]] if is_one_file else contents

    def cat_ranges(
        self,
        paths: Sequence[Name],
        starts: Sequence[int | None] | int | None,
        ends: Sequence[int | None] | int | None,
        max_gap: int | None = None,
        on_error: str = "return",
        **_: object,
    ) -> list[bytes | OSError]:
        def read(part: tuple[Name, int | None, int | None]) -> bytes | OSError:
            try:
                return self.cat_file(*part)
            except OSError as error:
                if on_error != "return":
                    raise
                return error

        firsts, lasts = (bound if isinstance(bound, Sequence) else [bound] * len(paths) for bound in (starts, ends))
        return list(_bulk.concurrently(read, zip(paths, firsts, lasts, strict=True)))

    def pipe_file(self, path: Name, value: "ReadableBuffer", mode: str = "overwrite", **_: object) -> None:
        data = memoryview(value)
        if self._intrans:
            with self.open(path, "xb" if _must_be_new(mode) else "wb") as file:
                file.write(data)
        else:
            self._check_replacements([path], mode)
            self._tree.write(self._strip_protocol(path), data, _must_be_new(mode))

    def _check_replacements(self, paths: Sequence[Name], mode: str) -> None:
        if not _must_be_new(mode):
            self._tree.check_replacements([self._strip_protocol(path) for path in paths], self._accepted_risk)

    def pipe(self, path: "Name | Mapping[str, ReadableBuffer]", value: Any = None, **options: Any) -> None:
        given = path.items() if isinstance(path, Mapping) else [(path, value)]
        items = {self._strip_protocol(name): memoryview(data) for name, data in given}
        in_batches = len(items) > 1 and self._may_batch(options.get("mode", "overwrite"))
        if len(items) > 1:  # a refusal must precede the first write
            self._check_replacements(list(items), options.get("mode", "overwrite"))
        left = _batches.pipe_small(self._tree, items) if in_batches else list(items)
        list(_bulk.concurrently(lambda name: self.pipe_file(name, items[name], **options), left))

    def _may_batch(self, mode: str) -> bool:
        """A batch always replaces its files, and stores them at once."""
        return not _must_be_new(mode) and not self._intrans

    def touch(self, path: Name, truncate: bool = True, **_: object) -> None:
        if truncate:
            self.pipe_file(path, b"")
        else:
            self._tree.touch(self._strip_protocol(path))

    # --- Directories and removal ---

    def mkdir(self, path: Name, create_parents: bool = True, **_: object) -> None:
        name = self._strip_protocol(path)
        if not create_parents and not self.exists(posixpath.dirname(name)):  # S3 itself needs no parent
            raise os_error(errno.ENOENT, name)
        if self.exists(name):  # the mkdir itself may trust a cached listing
            raise os_error(errno.EEXIST, name)
        self._tree.mkdir(name, create_parents)

    def makedirs(self, path: Name, exist_ok: bool = False) -> None:
        if not exist_ok:
            self.mkdir(path)
        elif not self.isdir(path):  # the lookup comes first because it takes no lock
            try:
                self._tree.mkdir(self._strip_protocol(path), True)
            except FileExistsError:
                if not self.isdir(path):
                    raise

    def rmdir(self, path: Name) -> None:
        info = self.info(path)
        if info["type"] != "directory":
            raise os_error(errno.ENOTDIR, info["name"])
        self._tree.remove(info["name"], False, self._accepted_risk)

    def rm_file(self, path: Name) -> None:
        """Removes a file or an empty directory."""
        self._tree.remove(self._strip_protocol(path), False, self._accepted_risk)

    def rm(self, path: Names, recursive: bool = False, maxdepth: int | None = None) -> None:
        """A missing name raises FileNotFoundError, but only after the other names have been removed.

        With `maxdepth`, the deeper files stay, and so do the directories above them.
        """
        self._refuse_empty_name(path)
        if recursive and maxdepth is None:
            names = set(_bulk.expand(self, path, False, None, is_removed=True))
            outermost = sorted(name for name in names if names.isdisjoint(_ancestors(name)))
            self._remove_trees(outermost)
            return
        types = _bulk.types_of(self, path, recursive, maxdepth, is_removed=True)
        names = set(types)
        directories = names.intersection(ancestor for name in names for ancestor in _ancestors(name))
        if recursive:
            directories.update(name for name in names if types[name] == "directory")
            # A search follows a symlink at its start, but a removal takes only the link.
            links = {name for name in directories if self._is_link(name)}
            names = {name for name in names if links.isdisjoint(_ancestors(name))}
            directories = (directories & names) - links
        # A refusal says that nothing was changed, so it must precede the first removal.
        self._tree.check_removals(sorted(names - {"/"}), False, self._accepted_risk)
        missing = _batches.remove(self._tree, names - directories, self._accepted_risk)
        self._remove_emptied(directories, may_keep_entries=recursive)
        if missing:
            raise missing[0]

    def _is_link(self, name: str) -> bool:
        place = _privacy.place_of(self._tree, name)
        return place.host_path != place.local_dir and os.path.islink(place.host_path)

    def _refuse_empty_name(self, paths: Names) -> None:
        if "" in _bulk.as_list(paths):
            raise _names.empty_name_error(has_entries=bool(self.find("/", 1, withdirs=True)[1:]))

    def _remove_trees(self, names: list[str]) -> None:
        def is_file(name: str) -> bool:
            with contextlib.suppress(OSError):  # the removal reports it
                return bool(self._tree.info(name)["type"] == "file")  # unchecked, because the removal corrects it
            return False

        def remove_tree(name: str) -> FileNotFoundError | None:
            try:
                self._tree.remove(name, True, self._accepted_risk)
            except FileNotFoundError as error:
                return error
            return None

        files = set(itertools.compress(names, _bulk.concurrently(is_file, names))) if len(names) > 1 else set()
        others = [name for name in names if name not in files]
        if len(names) > 1:
            self._tree.check_removals(sorted(files), False, self._accepted_risk)
            self._tree.check_removals(others, True, self._accepted_risk)
        missing = _batches.remove(self._tree, files, self._accepted_risk, recursive=True)
        missing += filter(None, _bulk.concurrently(remove_tree, others))
        if missing:
            raise missing[0]

    def _remove_emptied(self, directories: set[str], may_keep_entries: bool = False) -> None:
        for directory in sorted(directories - {"/"}, reverse=True):
            try:
                self.rm_file(directory)
            except OSError as error:
                # In S3, a directory may disappear with its last file.
                if error.errno != errno.ENOENT and not (may_keep_entries and error.errno == errno.ENOTEMPTY):
                    raise

    # --- Copies and moves ---

    def cp_file(self, path1: Name, path2: Name, **_: object) -> None:
        self._check_copy(path1, path2)
        _copies.copy_one(self, self._strip_protocol(path1), self._strip_protocol(path2))

    def _check_copy(self, path1: Name, path2: Name) -> None:
        self._tree.check_index(self._strip_protocol(path1), self._strip_protocol(path2), False, self._accepted_risk)

    def copy(
        self,
        path1: Names,
        path2: Names,
        recursive: bool = False,
        maxdepth: int | None = None,
        on_error: str | None = None,
        **_: object,
    ) -> None:
        """With on_error="ignore", which is the default of a recursive copy, a missing source is skipped."""
        skips_missing = on_error == "ignore" or (recursive and on_error is None)
        if recursive and not skips_missing:
            self.sizes(self.expand_path(path1))  # raises for a missing source, which the search below would omit
        ignored = _privacy.directories_above(self._strip_protocol(_bulk.as_list(path1)))

        def copy_one(source: str, target: str, **_: object) -> None:
            try:
                _copies.copy_one(self, source, target, ignored)
            except ABSENT:
                if not skips_missing or self.exists(source):  # the error may concern the target
                    raise

        def check(copies: _batches.Pairs) -> None:
            list(_bulk.concurrently(lambda pair: self._check_copy(*pair), copies))

        _transfer(self, path1, self, path2, recursive, maxdepth, DEFAULT_CALLBACK, copy_one, check)

    def mv(self, path1: Names, path2: Names, recursive: bool = False, maxdepth: int | None = None, **_: object) -> None:
        """Renames a file or a directory. Only between two mounts is it copied."""
        self._refuse_empty_name(path1)
        _copies.move(self, path1, path2, recursive, maxdepth)

    def get_file(
        self,
        rpath: Name,
        lpath: Any = None,
        callback: Callback = DEFAULT_CALLBACK,
        outfile: BinaryIO | None = None,
        **_: object,
    ) -> None:
        if hasattr(lpath, "write"):
            outfile = lpath
        _downloads.get_file(self, self._strip_protocol(rpath), lpath, callback, outfile)

    def put_file(
        self, lpath: Name, rpath: Name, callback: Callback = DEFAULT_CALLBACK, mode: str = "overwrite", **_: object
    ) -> None:
        source = os.fspath(lpath)
        _copies.check_put(self, source, rpath)
        self._check_replacements([rpath], mode)
        ignored = _privacy.directories_above([source])
        _privacy.protect_new_database(self._tree, [source], ignored)
        self._put(source, self._strip_protocol(rpath), callback, mode, ignored)

    def _put(self, lpath: str, rpath: str, callback: Callback, mode: str, ignored: Set[str]) -> None:
        mask = _privacy.mask_for_put(lpath, _privacy.place_of(self._tree, rpath), ignored)
        if os.path.isdir(lpath):
            _copies.make_directory(self, rpath, mask)
            return
        with open(lpath, "rb") as source:
            status = os.fstat(source.fileno())
            callback.set_size(status.st_size)
            # The size of a pipe or of a file in /proc says nothing about its content.
            if not stat.S_ISREG(status.st_mode) or self._intrans:
                with self.open(rpath, "xb" if _must_be_new(mode) else "wb") as target:
                    target.mode_mask = mask  # type: ignore[attr-defined]
                    shutil.copyfileobj(source, target)
            elif status.st_size > MAX_READ_BYTES:
                self._tree.write_from(rpath, source.fileno(), _must_be_new(mode), mode_mask=mask)
            else:
                # This spares the lookup of open().
                self._tree.write(rpath, source.read(), _must_be_new(mode), mode_mask=mask)
            callback.relative_update(status.st_size)

    def get(
        self,
        rpath: Names,
        lpath: Names,
        recursive: bool = False,
        callback: Callback = DEFAULT_CALLBACK,
        maxdepth: int | None = None,
        **_: object,
    ) -> None:
        for target in _bulk.as_list(lpath):
            _downloads.local_path(target)
        _transfer(self, rpath, LocalFileSystem(), lpath, recursive, maxdepth, callback, self.get_file)

    def put(
        self,
        lpath: Names,
        rpath: Names,
        recursive: bool = False,
        callback: Callback = DEFAULT_CALLBACK,
        maxdepth: int | None = None,
        mode: str = "overwrite",
        **_: object,
    ) -> None:
        ignored = _privacy.directories_above(map(LocalFileSystem._strip_protocol, _bulk.as_list(lpath)))

        def put_one(source: str, target: str, callback: Callback) -> None:
            self._put(source, target, callback, mode, ignored)

        def put_small(stage: _batches.Pairs, copies: _batches.Pairs) -> _batches.Pairs:
            # A batch would give its files the default permissions.
            masks = {
                pair: _privacy.mask_for_put(pair[0], _privacy.place_of(self._tree, pair[1]), ignored) for pair in stage
            }
            public = [pair for pair in stage if not masks[pair]]
            return [pair for pair in stage if masks[pair]] + _batches.put_small(self._tree, public, copies, callback)

        def protect(copies: _batches.Pairs) -> None:
            for pair in copies:
                _copies.check_put(self, *pair)
            self._check_replacements([target for _, target in copies], mode)
            _privacy.protect_new_database(self._tree, (source for source, _ in copies), ignored)

        batch = put_small if self._may_batch(mode) else None
        _transfer(LocalFileSystem(), lpath, self, rpath, recursive, maxdepth, callback, put_one, protect, batch)


def _must_be_new(mode: str) -> bool:
    if mode not in ("overwrite", "create"):
        raise ValueError(f"mode must be 'overwrite' or 'create', not {mode!r}")
    return mode == "create"


def _transfer(
    source_fs: AbstractFileSystem,
    source: Names,
    target_fs: AbstractFileSystem,
    target: Names,
    recursive: bool,
    maxdepth: int | None,
    callback: Callback,
    copy_one: Callable[..., None],
    prepare: Callable[[_batches.Pairs], None] | None = None,
    batch: Callable[[_batches.Pairs, _batches.Pairs], _batches.Pairs] | None = None,
) -> None:
    """`batch(stage, copies)` makes some of the copies of a stage together, and returns the others."""

    def copy_pair(pair: tuple[str, str]) -> None:
        with callback.branched(*pair) as child:
            copy_one(*pair, callback=child)

    copies = _bulk.pairs(source_fs, source, target_fs, target, recursive, maxdepth)
    if prepare is not None:
        prepare(copies)
    callback.set_size(len(copies))
    may_overlap = _bulk.are_independent(copies, source_fs is target_fs)
    for stage in _bulk.parents_first(copies) if may_overlap else [copies]:
        left = batch(stage, copies) if batch and may_overlap and len(copies) > 1 else stage
        for _ in _bulk.concurrently(copy_pair, left, may_overlap):
            callback.relative_update(1)
