"""The file objects for writing, and the transactions that defer them.

A writer collects its data and stores it in one call, so that other readers see the old or the new content, and a write
that fails leaves the old content. Like a reader, it has no attribute `name`.
Thread safety: a writer must be used by one thread at a time.
"""

import atexit
import errno
import io
import os
import sys
import tempfile
import weakref
from collections.abc import Callable
from types import SimpleNamespace, TracebackType
from typing import TYPE_CHECKING, Any, BinaryIO

from fsspec.transaction import Transaction
from ragfs_python._native import _Tree

from ragfs_fsspec._owners import error_of_block
from ragfs_fsspec._readers import BLOCK_BYTES, MAX_READ_BYTES, Reader

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer

    from ragfs_fsspec._file_system import RagfsFileSystem

MAX_UNSTREAMED_BYTES = 16 << 20  # as in the command
EDITING_MODES = ("r+b", "a+b")
WRITING_MODES = ("wb", "ab", "xb", "w+b", "x+b", *EDITING_MODES)


def _seek_target(offset: int, whence: int, position: int, size: int) -> int:
    origins = {os.SEEK_SET: 0, os.SEEK_CUR: position, os.SEEK_END: size}
    if whence not in origins or origins[whence] + offset < 0:
        raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))
    return origins[whence] + offset


class _InMemory(io.BytesIO):
    """The data of a Writer until it outgrows the memory."""

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        """Unlike BytesIO, refuses a position before the start."""
        position, size = self.tell(), super().seek(0, os.SEEK_END)
        super().seek(position)
        return super().seek(_seek_target(offset, whence, position, size))

    def __del__(self) -> None:
        """Does not close, because the garbage collector may finalize this object before its Writer has stored it."""


class _OnDisk(io.FileIO):
    """The data of a large Writer. It has no buffer, which a forked child could write a second time."""

    def __init__(self) -> None:
        with tempfile.TemporaryFile(buffering=0) as file:
            super().__init__(os.dup(file.fileno()), "r+")

    def __del__(self) -> None:
        """Does not close, like _InMemory."""

    def write(self, data: "ReadableBuffer") -> int:
        rest = whole = memoryview(data).cast("B")
        while rest:
            rest = rest[super().write(rest) :]
        return len(whole)


def _keeps_writes(error: BaseException | None, pid: int) -> bool:
    """Whether a block that process `pid` entered has succeeded. A forked child that exits leaves it to the parent."""
    is_orderly = isinstance(error, GeneratorExit) or (isinstance(error, SystemExit) and error.code in (None, 0))
    return error is None or (is_orderly and pid == os.getpid())


class WriteTransaction(Transaction):  # type: ignore[misc]
    """Judges the end of its block as a file does."""

    def __init__(self, fs: "RagfsFileSystem", **options: Any) -> None:
        super().__init__(fs, **options)
        self.paths: set[str] = set()  # of the deferred files

    def defer(self, file: "Writer | CompressingWriter") -> None:
        self.files.append(file)
        self.paths.add(file.path)

    def __enter__(self) -> "WriteTransaction":
        if self.fs._intrans:  # start() would drop the files of the running transaction
            raise RuntimeError("this file system object is already in a transaction; end that one first")
        self._pid, self.fs._transaction = os.getpid(), self
        self.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.complete(commit=_keeps_writes(error, self._pid))

    def complete(self, commit: bool = True) -> None:
        """Ends the transaction even if a commit fails. fsspec before 2026.9 would defer all later writes forever."""
        try:
            while commit and self.files:
                self.files.popleft().commit()
        finally:
            self.fs._intrans, self.fs._transaction = False, None
            self.paths.clear()
            while self.files:
                self.files.popleft().discard()


class _Storing(io.IOBase):
    """A file for writing, or a wrapper of one. Decides whether its end stores the data."""

    _pid = 0  # of the process that opened the file; 0 if the finalizer must do nothing

    def discard(self) -> None:
        """Drops the data that is not yet stored."""
        raise NotImplementedError

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if not _keeps_writes(error, self._pid):
            self.discard()
        self.close()

    def __del__(self, getpid: Callable[[], int] = os.getpid) -> None:
        # Programs such as `pickle.dump(value, fs.open(path, "wb"))` never close their file, so this stores it. Unlike
        # the inherited finalizer, it prints a failure. A forked child leaves its copy of the data to the parent.
        if self._pid == 0:
            return
        if self._pid != getpid():
            self.discard()
        self.close()


def _existing_file(tree: _Tree, path: str, mode: str) -> dict[str, Any] | None:
    """Returns the info() of the file, or None. Raises if it cannot be opened; the write checks that again."""
    try:
        # Most modes build on the present file, and a refusal must not rest on a file that is gone.
        info = tree.info(path, is_checked=not mode.startswith("w"))
        if mode.startswith("w") and info["type"] == "directory":
            info = tree.info(path, is_checked=True)
    except FileNotFoundError:
        if mode == "r+b":
            raise
        return None
    if mode.startswith("x") or info["type"] == "directory":
        number = errno.EEXIST if mode.startswith("x") else errno.EISDIR
        raise OSError(number, os.strerror(number), path)
    return info


class Writer(_Storing, io.BufferedIOBase):
    """Stores its data at close(), or at commit() in a transaction. In "ab" and the modes with "+", so does flush().

    The modes "r+b" and "a+b" edit a copy of the file, which replaces only the version that they have read or stored.
    """

    mode_mask = 0  # the permissions that the file must not get if it is new

    def __init__(self, fs: "RagfsFileSystem", tree: _Tree, path: str, mode: str, autocommit: bool) -> None:
        info = _existing_file(tree, path, mode)
        self._stores_at_flush = autocommit and (mode == "ab" or "+" in mode)
        self._is_changed = mode == "ab" or not (info and mode in EDITING_MODES)  # whether there is something to store
        # pandas extends an archive through mode "ab", but zipfile must read and overwrite the archive's index.
        starts_at_end = mode.startswith("a")
        if mode == "ab" and path.lower().endswith(".zip"):
            mode, self._stores_at_flush = "r+b", False
        # For the index guard: whether the next store overwrites or cuts off data that was there at the open.
        self._replaces, self._old_bytes = mode.startswith("w"), 0
        if info and self._replaces:  # refuse early, and before a transaction has stored other files
            tree.check_replacements([path], fs._accepted_risk)
        self.fs, self.path, self.mode, self.autocommit = fs, path, mode, autocommit
        self._tree = tree
        self._offset: int = info["size"] if info and mode == "ab" else 0  # of the spool in the file
        # If the mount needs the whole file in memory anyway, a temporary file would only put plaintext on a disk.
        self._may_stream = mode != "ab" and tree.streams_writes(path)
        self._spool: _InMemory | _OnDisk = _InMemory()
        self._is_on_disk = False
        self._is_discarded = self._has_failed = False
        self._must_be_new = mode.startswith("x") or (mode in EDITING_MODES and not info)
        self._version: bytes | None = None
        if info and mode in EDITING_MODES:
            with Reader(fs, tree, path, BLOCK_BYTES) as old:
                self._version = old.version
                while data := old.read(MAX_READ_BYTES):
                    self._write_to_spool(data)
            self._old_bytes = self._spool.tell()
            self._spool.seek(0, os.SEEK_END if starts_at_end else os.SEEK_SET)
        self._pid = os.getpid()
        _writers.add(self)

    @property
    def full_name(self) -> str:
        return f"ragfs://{self.path}"

    def readable(self) -> bool:
        return "+" in self.mode

    def read(self, size: int | None = -1) -> bytes:
        return self._spool.read(size) if self.readable() else super().read(size)

    def read1(self, size: int = -1) -> bytes:
        return self.read(size)

    def readline(self, size: int | None = -1) -> bytes:
        return self._spool.readline(size) if self.readable() else super().readline(size)

    def writable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def tell(self) -> int:
        return self._offset + self._spool.tell()

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        if self.mode != "ab":
            return self._spool.seek(offset, whence)
        return self._stay_at_end(offset if whence == os.SEEK_SET else self.tell() + offset)

    def truncate(self, size: int | None = None) -> int:
        position = self.tell()
        size = position if size is None else _seek_target(size, os.SEEK_SET, 0, 0)
        if self.mode == "ab":
            return self._stay_at_end(size)
        if size > self.seek(0, os.SEEK_END):  # BytesIO.truncate() only shrinks
            self.seek(size - 1)
            self._write_to_spool(b"\0")
        self.seek(position)
        self._is_changed = True
        self._replaces |= size < self._old_bytes
        return self._spool.truncate(size)

    def _stay_at_end(self, position: int) -> int:
        if position != self.tell():
            self._has_failed = True  # what a program appends after this error would damage the file
            raise io.UnsupportedOperation(f"{self.path} is open for appending, so it can change only at its end")
        return position

    def write(self, data: "ReadableBuffer") -> int:
        if self.closed:
            raise ValueError("write to closed file")
        if self.mode == "a+b":
            self._spool.seek(0, os.SEEK_END)
        self._is_changed = True
        self._replaces |= self._spool.tell() < self._old_bytes
        return self._write_to_spool(data)

    def _write_to_spool(self, data: "ReadableBuffer") -> int:
        end = self._spool.tell() + memoryview(data).nbytes
        try:
            if end > MAX_UNSTREAMED_BYTES and self._may_stream and isinstance(self._spool, _InMemory):
                memory, self._spool, self._is_on_disk = self._spool, _OnDisk(), True
                self._spool.write(memory.getvalue())
                self._spool.seek(memory.tell())
            return self._spool.write(data) if end > self._spool.tell() else 0
        except BaseException:
            self._has_failed = True  # the spool may have a gap
            raise

    def flush(self) -> None:
        if self._stores_at_flush and not self._spool.closed and (self.mode != "ab" or self._spool.tell() > 0):
            self._discard_if_block_failed()
            self._store()

    def _discard_if_block_failed(self) -> None:
        if not _keeps_writes(error_of_block(self), self._pid):
            self.discard()

    def close(self) -> None:
        if self.closed:
            return
        self._discard_if_block_failed()
        try:
            if self.autocommit or self._is_discarded:
                self.commit()
        finally:
            super().close()

    def commit(self) -> None:
        """Stores the data, and closes the file."""
        if self._spool.closed:
            return
        try:
            self._store()
        finally:
            self._spool.close()
            super().close()

    def discard(self) -> None:
        self._is_discarded = True
        if self.closed:
            self._spool.close()

    def _store(self) -> None:
        if self._is_discarded:
            return
        if self._has_failed:
            raise OSError(errno.EIO, "not stored, because an earlier call on this file failed", self.path)
        if not self._is_changed:
            return
        self._has_failed = True  # until the call returns, because repeating an append could double its data
        position = self._spool.tell()
        self._spool.seek(0)
        if self.mode == "ab":
            data = self._spool.read()
            if data or self._offset == 0:  # an empty append only creates the file
                self._tree.append(self.path, data)
            self._offset += len(data)
            self._spool.seek(0)
            self._spool.truncate()
        else:
            self._store_whole()
            self._spool.seek(position)
        self._has_failed = False

    def _store_whole(self) -> None:
        if self._replaces:  # the file may have been created since it was opened
            self._tree.check_replacements([self.path], self.fs._accepted_risk)
        options = self._must_be_new, self._version, self.mode_mask
        try:
            if self._is_on_disk:
                version = self._tree.write_from(self.path, self._spool.fileno(), *options)
            else:
                version = self._tree.write(self.path, self._spool.read(), *options)
        except OSError as error:
            if self.mode not in EDITING_MODES or error.errno not in (errno.ESTALE, errno.EEXIST, errno.ENOENT):
                raise
            message = "not stored, because another program has changed the file; open it and repeat the change"
            raise OSError(errno.ESTALE, message, self.path) from None
        self._is_changed = self._must_be_new = self._replaces = False
        self._version = version if self.mode in EDITING_MODES else None


class CompressingWriter(_Storing, io.BufferedIOBase):
    """Most compressors do not close their file, which would leave the storing and its errors to the finalizer."""

    def __init__(self, compress: Callable[..., BinaryIO], file: Writer, kind: str) -> None:
        self._file, self.path, self.mode = file, file.path, file.mode
        self._position = file.tell()  # not 0 in an append, so that a text gets no second byte order mark
        # An append outlives its compressors, and some of them flush or close their file.
        sink = SimpleNamespace(write=file.write, flush=lambda: None, close=lambda: None) if kind == "a" else file
        self._start_stream: Callable[[], BinaryIO] = lambda: compress(sink, mode=kind)
        self._compressor: BinaryIO | None = self._start_stream()
        # Only this object's finalizer may close the file, which is incomplete until the compressor has been closed.
        self._pid, file._pid = os.getpid(), 0

    @property
    def closed(self) -> bool:
        return self._file.closed

    def writable(self) -> bool:
        return True

    def seekable(self) -> bool:
        """Only tell() works. TextIOWrapper asks this before it calls tell() and writes a byte order mark."""
        return True

    def tell(self) -> int:
        return self._position

    def write(self, data: "ReadableBuffer") -> int:
        if self.closed:
            raise ValueError("write to closed file")
        if self._compressor is None:
            self._compressor = self._start_stream()
        self._compressor.write(data)
        size = memoryview(data).nbytes
        self._position += size
        return size

    def flush(self) -> None:
        # Each append is a complete stream, so that the file is always readable, also with several writers.
        if self.mode == "ab" and not self.closed:
            self._end_stream()
            self._file.flush()

    def _end_stream(self) -> None:
        if self._compressor is not None:
            self._compressor.close()
            self._compressor = None

    def commit(self) -> None:
        """Ends the stream first, because the file may still be open at the end of its transaction."""
        self.close()
        self._file.commit()

    def discard(self) -> None:
        self._file.discard()

    def close(self) -> None:
        if not self.closed:
            with self._file:
                self._end_stream()


class TextWriter(_Storing, io.TextIOWrapper):
    def __init__(self, file: Writer | CompressingWriter, **text_options: str | None) -> None:
        # Without a buffer of its own, this object loses nothing if the garbage collector finalizes `file` first.
        super().__init__(file, write_through=True, **text_options)  # type: ignore[arg-type]
        self._file: Writer | CompressingWriter | None = file
        self._pid = os.getpid()

    def discard(self) -> None:
        if self._file is not None:
            self._file.discard()

    def detach(self) -> BinaryIO:
        self._file, self._pid = None, 0
        return super().detach()  # type: ignore[return-value]


_writers: weakref.WeakSet[Writer] = weakref.WeakSet()


@atexit.register
def _discard_after_crash() -> None:
    """A program that ends with an uncaught exception must not replace files with the part that it has written."""
    if hasattr(sys, "last_value") and not hasattr(sys, "ps1"):
        for writer in list(_writers):
            if writer.mode != "ab":
                writer.discard()
