"""The file objects of RagfsFileSystem.open().

A reader sees one version of its file. A writer collects its data and stores it in one call, so that other readers see
the old or the new content, and a write that fails leaves the old content.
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
from types import TracebackType
from typing import TYPE_CHECKING, Any, BinaryIO

from ragfs_python import _Tree

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer, WriteableBuffer

    from ragfs_fsspec._file_system import RagfsFileSystem

BLOCK_BYTES = 256 << 10  # the cache's block size. The cache itself reads ahead for a sequential reader.
MAX_READ_BYTES = 8 << 20  # of one readinto(), which copies its data once more
MAX_UNSTREAMED_BYTES = 16 << 20  # as in the command


class _Ranges(io.RawIOBase):
    """Reads the parts of a file that is larger than its `start`."""

    def __init__(self, tree: _Tree, path: str, start: bytes, state: tuple[int, int, bytes]) -> None:
        self._tree, self._path, self._start, self._state = tree, path, start, state
        self._size, self._position = state[0], 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        origins = {os.SEEK_SET: 0, os.SEEK_CUR: self._position, os.SEEK_END: self._size}
        if whence not in origins or origins[whence] + offset < 0:
            raise OSError(errno.EINVAL, os.strerror(errno.EINVAL), self._path)
        self._position = origins[whence] + offset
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
        data = self._tree.read_part(self._path, self._state, self._position, size) if size > 0 else b""
        self._position += len(data)
        return data


class Reader(io.BufferedReader):
    """If the file is replaced meanwhile, a read that needs more of the old version raises OSError."""

    mode = "rb"

    def __init__(self, fs: "RagfsFileSystem", tree: _Tree, path: str, block_bytes: int) -> None:
        start, state = tree.read_start(path, block_bytes)
        self.fs, self.path, self.size, self.blocksize = fs, path, state[0], block_bytes
        if len(start) >= self.size:
            super().__init__(io.BytesIO(start))
        else:
            super().__init__(_Ranges(tree, path, start, state), block_bytes)

    @property
    def name(self) -> str:
        return self.path

    @property
    def full_name(self) -> str:
        return f"ragfs://{self.path}"

    @property
    def details(self) -> dict[str, Any]:
        return self.fs.info(self.path)

    def __reduce_ex__(self, _protocol: object) -> tuple[Any, ...]:
        return _reopen, (self.fs, self.path, self.blocksize, self.tell())


def _reopen(fs: "RagfsFileSystem", path: str, block_bytes: int, position: int) -> BinaryIO:
    file = fs.open(path, "rb", block_bytes)
    file.seek(position)
    return file


class _InMemory(io.BytesIO):
    """The data of a Writer, until it outgrows the memory."""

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


class _Storing(io.IOBase):
    """A file for writing, or a wrapper of one. Decides whether its end stores the data."""

    _pid = 0  # of the process that opened the file; 0 if the finalizer must do nothing

    def discard(self) -> None:
        """Drops the data that is not yet stored."""
        raise NotImplementedError

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if kind is not None:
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

    def __init__(self, fs: "RagfsFileSystem", tree: _Tree, path: str, mode: str, autocommit: bool) -> None:
        self.fs, self.path, self.name, self.mode, self.autocommit = fs, path, path, mode, autocommit
        self._tree = tree
        self._offset = fs.size(path) if mode == "ab" and fs.exists(path) else 0  # of the spool in the file
        # If the mount needs the whole file in memory anyway, a temporary file would only put plaintext on a disk.
        self._may_stream = mode != "ab" and tree.streams_writes(path)
        self._spool: _InMemory | _OnDisk = _InMemory()
        self._is_on_disk = False
        self._is_discarded = self._has_failed = False
        self._pid = os.getpid()
        _writers.add(self)

    def writable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def tell(self) -> int:
        return self._offset + self._spool.tell()

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        if self.mode != "ab":
            return self._spool.seek(offset, whence)
        if offset != (self.tell() if whence == os.SEEK_SET else 0):
            raise io.UnsupportedOperation(f"{self.path} is open for appending, so its position cannot change")
        return self.tell()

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
            self._store()

    def close(self) -> None:
        if self.closed:
            return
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
            raise OSError(errno.EIO, "not stored, because an earlier write to this file failed", self.path)
        self._has_failed = True  # until the call returns, because repeating an append could double its data
        self._spool.seek(0)
        if self.mode == "ab":
            data = self._spool.read()
            if data or self._offset == 0:  # an empty append only creates the file
                self._tree.append(self.path, data)
            self._offset += len(data)
            self._spool.seek(0)
            self._spool.truncate()
        elif self._is_on_disk:
            self._tree.write_from(self.path, self._spool.fileno(), self.mode == "xb")
        else:
            self._tree.write(self.path, self._spool.read(), self.mode == "xb")
        self._has_failed = False


class CompressingWriter(_Storing, io.BufferedIOBase):
    """Most compressors do not close their file, which would leave the storing and its errors to the finalizer."""

    def __init__(self, compressor: BinaryIO, file: Writer) -> None:
        self._compressor, self._file, self.name, self.mode = compressor, file, file.name, file.mode
        # Only this object's finalizer may close the file, which is incomplete until the compressor has been closed.
        self._pid, file._pid = os.getpid(), 0

    @property
    def closed(self) -> bool:
        return self._file.closed

    def writable(self) -> bool:
        return True

    def write(self, data: "ReadableBuffer") -> int:
        return self._compressor.write(data)

    def flush(self) -> None:
        if self.mode == "ab" and not self.closed:
            self._compressor.flush()

    def discard(self) -> None:
        self._file.discard()

    def close(self) -> None:
        if not self.closed:
            with self._file:
                self._compressor.close()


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
