"""The file objects of RagfsFileSystem.open().

A reader sees one version of its file. A writer collects its data and stores it in one call, so that other readers see
the old or the new content, and a write that fails leaves the old content.
No file object has the attribute `name`, because libraries such as PyMuPDF would open that path on the local disk.
Thread safety: threads may share a reader. A writer must be used by one thread at a time.
"""

import atexit
import errno
import io
import os
import shutil
import sys
import tempfile
import threading
import weakref
from collections.abc import Callable
from types import SimpleNamespace, TracebackType
from typing import TYPE_CHECKING, Any, BinaryIO, TypeVar

from fsspec.transaction import Transaction
from ragfs_python._native import _Tree

from ragfs_fsspec._owners import error_of_block

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer, WriteableBuffer

    from ragfs_fsspec._file_system import RagfsFileSystem

BLOCK_BYTES = 256 << 10  # the cache's block size. The cache itself reads ahead for a sequential reader.
MAX_READ_BYTES = 8 << 20  # of one readinto(), which copies its data once more
MAX_UNSTREAMED_BYTES = 16 << 20  # as in the command

Value = TypeVar("Value")


def _seek_target(offset: int, whence: int, position: int, size: int) -> int:
    origins = {os.SEEK_SET: 0, os.SEEK_CUR: position, os.SEEK_END: size}
    if whence not in origins or origins[whence] + offset < 0:
        raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))
    return origins[whence] + offset


class _Ranges(io.RawIOBase):
    """Reads the parts of a file that is larger than its `start`."""

    def __init__(self, tree: _Tree, path: str, start: bytes, state: tuple[int, int, bytes]) -> None:
        self._tree, self._path, self._start, self._state = tree, path, start, state
        self._size, self._position = state[0], 0
        self.block_cache: Any = None

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self._position = _seek_target(offset, whence, self._position, self._size)
        return self._position

    def readinto(self, buffer: "WriteableBuffer") -> int:
        view = memoryview(buffer).cast("B")
        if self._position < len(self._start):
            data = self._start[self._position : self._position + len(view)]
            self._position += len(data)
        else:
            data = self._fetch(min(len(view), MAX_READ_BYTES))
        view[: len(data)] = data
        return len(data)

    def readall(self) -> bytes:
        return self._fetch(self._size)

    def _fetch(self, size: int) -> bytes:
        size = min(size, self._size - self._position)
        fetch = self.fetch_range if self.block_cache is None else self.block_cache._fetch
        data = fetch(self._position, self._position + size) if size > 0 else b""
        self._position += len(data)
        return data

    def fetch_range(self, start: int, end: int) -> bytes:
        size = min(end, self._size) - start
        return self._tree.read_part(self._path, self._state, start, size) if size > 0 else b""


class Reader(io.BufferedReader):
    """If the file is replaced meanwhile, a read that needs more of the old version raises OSError.

    DuckDB's threads each call seek() and then read() on one object, without a lock. A read therefore starts at the
    position of its own thread's seek(). If that thread has no unused seek, it continues where any thread has stopped.
    Such a read shows that the threads take turns, as in asyncio.to_thread(), so all earlier seeks are then obsolete.
    """

    mode = "rb"

    def __init__(self, fs: "RagfsFileSystem", tree: _Tree, path: str, block_bytes: int) -> None:
        self.fs, self.path, self.blocksize = fs, path, block_bytes
        self._lock = threading.RLock()
        # The unused seeks, by the kernel's ID of their thread. A new thread would get the Python ID of an ended one,
        # and a thread that C++ has started loses its threading.local after each call.
        self._seeks: dict[int, int] = {}
        raw = self._open_raw(tree)
        super().__init__(raw, block_bytes if isinstance(raw, _Ranges) else io.DEFAULT_BUFFER_SIZE)

    def _open_raw(self, tree: _Tree) -> "_Ranges | _InMemory":
        start, state = tree.read_start(self.path, self.blocksize)
        self.size, self.version = state[0], state[2]
        return _InMemory(start) if len(start) >= self.size else _Ranges(tree, self.path, start, state)

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        with self._lock:
            if whence == os.SEEK_CUR:
                offset, whence = self.tell() + offset, os.SEEK_SET
            position = super().seek(offset, whence)
            if (offset, whence) == (0, os.SEEK_END):
                # Nothing can be read there, and another thread may rewind the file before this one reads.
                self._seeks.pop(threading.get_native_id(), None)
            else:
                self._seeks[threading.get_native_id()] = position
            return position

    def tell(self) -> int:
        with self._lock:
            return self._seeks.get(threading.get_native_id(), super().tell())

    def _at_own_position(self, read: Callable[[Any, Any], Value], argument: object) -> Value:
        with self._lock:
            if self._seeks:
                if (position := self._seeks.pop(threading.get_native_id(), None)) is not None:
                    super().seek(position)
                else:
                    self._seeks.clear()
            return read(self, argument)

    def read(self, size: int | None = -1) -> bytes:
        return self._at_own_position(io.BufferedReader.read, size)

    def read1(self, size: int = -1) -> bytes:
        return self._at_own_position(io.BufferedReader.read1, size)

    def readline(self, size: int | None = -1) -> bytes:
        return self._at_own_position(io.BufferedReader.readline, size)

    def peek(self, size: int = 0) -> bytes:
        return self._at_own_position(io.BufferedReader.peek, size)

    def readinto(self, buffer: "WriteableBuffer") -> int:
        return self._at_own_position(io.BufferedReader.readinto, buffer)

    def readinto1(self, buffer: "WriteableBuffer") -> int:
        return self._at_own_position(io.BufferedReader.readinto1, buffer)

    @property
    def full_name(self) -> str:
        return f"ragfs://{self.path}"

    @property
    def details(self) -> dict[str, Any]:
        return self.fs.info(self.path)

    def info(self) -> dict[str, Any]:
        return self.details

    def __reduce_ex__(self, _protocol: object) -> tuple[Any, ...]:
        return _reopen, (self.fs, self.path, self.blocksize, self.tell())


class BlockCachedReader(Reader):
    """Has the members of fsspec's AbstractBufferedFile that blockcache:: uses."""

    def _open_raw(self, tree: _Tree) -> _Ranges:
        _, state = tree.read_start(self.path, 1)
        self.size, self._ranges = state[0], _Ranges(tree, self.path, b"", state)
        self._fetch_range = self._ranges.fetch_range
        return self._ranges

    @property
    def cache(self) -> Any:
        return self._ranges.block_cache

    @cache.setter
    def cache(self, cache: Any) -> None:
        self._ranges.block_cache = cache

    @property
    def closed(self) -> bool:
        return super().closed

    @closed.setter
    def closed(self, _is_closed: bool) -> None:
        """blockcache:: sets this after it has closed the file."""


def _reopen(fs: "RagfsFileSystem", path: str, block_bytes: int, position: int) -> BinaryIO:
    file = fs.open(path, "rb", block_bytes)
    file.seek(position)
    return file


class _InMemory(io.BytesIO):
    """The data of a small Reader, or of a Writer until it outgrows the memory."""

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


class Writer(_Storing, io.BufferedIOBase):
    """Stores its data at close(), or at commit() in a transaction. In mode "ab", flush() also stores it."""

    mode_mask = 0  # the permissions that the file must not get if it is new

    def __init__(self, fs: "RagfsFileSystem", tree: _Tree, path: str, mode: str, autocommit: bool) -> None:
        try:
            # An append builds on the present file, and a refusal must not rest on a file that is gone.
            info = tree.info(path, is_checked=mode == "ab")
            if mode == "xb" or info["type"] == "directory":
                info = tree.info(path, is_checked=True)
        except FileNotFoundError:
            info = None
        # The write checks this again, atomically.
        if info and (mode == "xb" or info["type"] == "directory"):
            number = errno.EEXIST if mode == "xb" else errno.EISDIR
            raise OSError(number, os.strerror(number), path)
        # pandas extends an archive through mode "ab", but zipfile must read and overwrite the archive's index.
        if mode == "ab" and path.lower().endswith(".zip"):
            mode = "r+b"
        self.fs, self.path, self.mode, self.autocommit = fs, path, mode, autocommit
        self._tree = tree
        self._offset: int = info["size"] if info and mode == "ab" else 0  # of the spool in the file
        # If the mount needs the whole file in memory anyway, a temporary file would only put plaintext on a disk.
        self._may_stream = mode != "ab" and tree.streams_writes(path)
        self._spool: _InMemory | _OnDisk = _InMemory()
        self._is_on_disk = False
        self._is_discarded = self._has_failed = False
        # An archive is replaced only if it is still the one that was read, or is still missing.
        self._must_be_new, self._version = mode == "xb" or (mode == "r+b" and not info), b""
        if info and mode == "r+b":
            with Reader(fs, tree, path, BLOCK_BYTES) as old:
                self._version = old.version
                shutil.copyfileobj(old, self, MAX_READ_BYTES)
        self._pid = os.getpid()
        _writers.add(self)

    @property
    def full_name(self) -> str:
        return f"ragfs://{self.path}"

    def readable(self) -> bool:
        return self.mode == "r+b"

    def read(self, size: int | None = -1) -> bytes:
        return self._spool.read(size) if self.readable() else super().read(size)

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
            self.write(b"\0")
        self.seek(position)
        return self._spool.truncate(size)

    def _stay_at_end(self, position: int) -> int:
        if position != self.tell():
            self._has_failed = True  # what a program appends after this error would damage the file
            raise io.UnsupportedOperation(f"{self.path} is open for appending, so it can change only at its end")
        return position

    def write(self, data: "ReadableBuffer") -> int:
        if self.closed:
            raise ValueError("write to closed file")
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
        if self.mode == "ab" and self.autocommit and not self._spool.closed and self._spool.tell() > 0:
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
        self._has_failed = True  # until the call returns, because repeating an append could double its data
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
        self._has_failed = False

    def _store_whole(self) -> None:
        options = self._must_be_new, self._version, self.mode_mask
        try:
            if self._is_on_disk:
                self._tree.write_from(self.path, self._spool.fileno(), *options)
            else:
                self._tree.write(self.path, self._spool.read(), *options)
        except OSError as error:
            if self.mode != "r+b" or error.errno not in (errno.ESTALE, errno.EEXIST, errno.ENOENT):
                raise
            message = "not stored, because another program has changed the archive; open it and append again"
            raise OSError(errno.ESTALE, message, self.path) from None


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
