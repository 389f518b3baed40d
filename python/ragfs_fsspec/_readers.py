"""The file objects for reading. Each sees one version of its file, and has one position, like a local file.

No file object has the attribute `name`, because libraries such as PyMuPDF would open that path on the local disk.
Thread safety: threads may share a reader, and their reads overlap.
"""

import io
import os
import sys
import threading
from typing import TYPE_CHECKING, Any, BinaryIO

from ragfs_python._native import _Position, _reader_read, _reader_readinto, _reader_seek, _Tree

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

    from ragfs_fsspec._file_system import RagfsFileSystem

BLOCK_BYTES = 256 << 10  # the cache's block size. The cache itself reads ahead for a sequential reader.
MAX_READ_BYTES = 8 << 20  # of a part that is copied once more


class _Content:
    """One version of a file. It keeps the first block and the latest one, which serve small reads.

    A range is given by its start and its end, and is empty or within the file.
    """

    def __init__(self, tree: _Tree, path: str, first_bytes: int, block_bytes: int) -> None:
        self._tree, self._path, self._block_bytes = tree, path, min(block_bytes, MAX_READ_BYTES)
        self.first, self._state = tree.read_start(path, first_bytes)
        self.size, _, self.version = self._state
        self._latest = 0, b""  # the offset and the data are one value, because any thread may replace them
        self.block_cache: Any = None

    def read(self, start: int, end: int) -> bytes:
        offset, block = self._kept_block(start)
        head = block[start - offset : end - offset]
        rest = start + len(head)
        if rest == end:
            return head
        if end - start > MAX_READ_BYTES:
            return self._fetch(start, end)
        if end - rest >= self._block_bytes:
            return head + self._fetch(rest, end)
        return head + self._fetch_block(rest)[: end - rest]

    def read_into(self, start: int, end: int, buffer: "WriteableBuffer") -> int:
        view = memoryview(buffer).cast("B")
        for offset in range(start, end, MAX_READ_BYTES):
            data = self.read(offset, min(offset + MAX_READ_BYTES, end))
            view[offset - start : offset - start + len(data)] = data
        return end - start

    def read_line(self, start: int, end: int) -> bytes:
        parts: list[bytes] = []
        while start < end:
            offset, block = self._kept_block(start)
            if not block:
                offset, block = start, self._fetch_block(start)
            line_end = block.find(b"\n", start - offset, end - offset) + 1
            parts.append(block[start - offset : line_end or end - offset])
            start = end if line_end else offset + len(block)
        return b"".join(parts)

    def drop_blocks(self) -> None:
        self.first, self._latest = b"", (0, b"")

    def _kept_block(self, position: int) -> tuple[int, bytes]:
        """Returns the offset and the data of the block that contains `position`. Without one, the data is empty."""
        for offset, block in (self._latest, (0, self.first)):
            if offset <= position < offset + len(block):
                return offset, block
        return position, b""

    def _fetch_block(self, start: int) -> bytes:
        block = self._fetch(start, min(start + self._block_bytes, self.size))
        self._latest = start, block
        return block

    def _fetch(self, start: int, end: int) -> bytes:
        return self.fetch_range(start, end) if self.block_cache is None else self.block_cache._fetch(start, end)

    def fetch_range(self, start: int, end: int) -> bytes:
        """Reads from the tree. This range may extend beyond the file."""
        size = min(end, self.size) - start
        return self._tree.read_part(self._path, self._state, start, size) if size > 0 else b""


class Reader(io.BufferedIOBase):
    """If the file is replaced meanwhile, a read that needs more of the old version raises OSError."""

    mode = "rb"
    # bind_position.h explains why these are in the extension. They use the attributes _position and _content.
    seek, read, readinto = _reader_seek, _reader_read, _reader_readinto

    def __init__(
        self, fs: "RagfsFileSystem", tree: _Tree, path: str, block_bytes: int, first_bytes: int | None = None
    ) -> None:
        self.fs, self.path, self.blocksize = fs, path, block_bytes
        self._content = _Content(tree, path, first_bytes or block_bytes, block_bytes)
        self.size, self.version = self._content.size, self._content.version
        self._position = _Position(self.size)

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def tell(self) -> int:
        return int(_reader_seek(self, 0, os.SEEK_CUR))

    def read1(self, size: int | None = -1) -> bytes:
        return bytes(self.read(self.blocksize if size is None or size < 0 else size))

    def readline(self, size: int | None = -1) -> bytes:
        while True:
            start = self.tell()
            end = self.size if size is None or size < 0 else min(start + size, self.size)
            line = self._content.read_line(start, end)
            if self._position.replace(start, start + len(line)):  # otherwise another thread has read or sought
                return line

    def peek(self, size: int = 0) -> bytes:
        start = min(self.tell(), self.size)
        return self._content.read(start, min(start + io.DEFAULT_BUFFER_SIZE, self.size))

    def close(self) -> None:
        if hasattr(self, "_position"):  # the finalizer also closes a reader whose file was missing
            self._position.close()
            self._content.drop_blocks()
        super().close()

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

    def __init__(self, fs: "RagfsFileSystem", tree: _Tree, path: str, block_bytes: int) -> None:
        super().__init__(fs, tree, path, block_bytes, first_bytes=1)
        self._content.drop_blocks()  # every byte must pass through the block cache, which stores it
        self._fetch_range = self._content.fetch_range

    @property
    def cache(self) -> Any:
        return self._content.block_cache

    @cache.setter
    def cache(self, cache: Any) -> None:
        self._content.block_cache = cache

    @property
    def closed(self) -> bool:
        return super().closed

    @closed.setter
    def closed(self, _is_closed: bool) -> None:
        """blockcache:: sets this after it has closed the file."""


class _AttachedDatabase(Reader):
    """A database file of DuckDB, in a program that has imported a DuckDB before version 2.

    Those versions release the GIL between a seek() and its read(). They give each thread its own object of any other
    file, but share that of a database. A block from another thread's position has a valid checksum, so it would cause
    a wrong result instead of an error. Each read therefore repeats the absolute seek of its own thread.
    """

    def __init__(self, fs: "RagfsFileSystem", tree: _Tree, path: str, block_bytes: int) -> None:
        super().__init__(fs, tree, path, block_bytes)
        self._lock = threading.Lock()
        # By the kernel's ID of the thread, because a thread of C++ loses its threading.local after each call.
        self._unused_seeks: dict[int, int] = {}

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        with self._lock:
            position = int(_reader_seek(self, offset, whence))
            if whence == os.SEEK_SET:
                self._unused_seeks[threading.get_native_id()] = position
            else:
                self._unused_seeks.clear()  # the caller relies on the shared position, so it is not DuckDB
            return position

    def read(self, size: int | None = -1) -> bytes:
        with self._lock:
            if (position := self._unused_seeks.pop(threading.get_native_id(), None)) is not None:
                _reader_seek(self, position)
            return bytes(_reader_read(self, size))


def open_reader(fs: "RagfsFileSystem", tree: _Tree, path: str, block_bytes: int) -> Reader:
    reader = Reader(fs, tree, path, block_bytes)
    has_old_duckdb = str(getattr(sys.modules.get("duckdb"), "__version__", "")).startswith(("0.", "1."))
    if has_old_duckdb and reader._content.first[8:12] == b"DUCK":
        return _AttachedDatabase(fs, tree, path, block_bytes)
    return reader


def _reopen(fs: "RagfsFileSystem", path: str, block_bytes: int, position: int) -> BinaryIO:
    file = fs.open(path, "rb", block_bytes)
    file.seek(position)
    return file
