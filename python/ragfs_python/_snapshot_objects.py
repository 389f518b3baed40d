"""Reads loose Git objects, and checks those of a local repository, which a power cut may have truncated or lost.

Thread safety: the functions have no state.
"""

import contextlib
import hashlib
import os
import re
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, Literal

SHA1_DIGITS = 40
_CHUNK_BYTES = 1 << 16
_BLOCK_BYTES = 512  # the least that a disk writes or loses
_TREE_ENTRY = re.compile(rb"(\d+) [^\0]*\0(.{20})", re.DOTALL)


def blob_id(data: bytes) -> str:
    return hashlib.sha1(b"blob %d\0%b" % (len(data), data), usedforsecurity=False).hexdigest()


def name_of(oid: str) -> str:
    """The path of an object in its repository."""
    return f"objects/{oid[:2]}/{oid[2:]}"


def parse_object(stream: BinaryIO, oid: str) -> tuple[str, memoryview] | None:
    """The type and the content of a stored object, unless it is damaged or has another format."""
    stored = _inflate(stream)
    if not stored or hashlib.sha1(stored, usedforsecurity=False).hexdigest() != oid:
        return None
    return stored[: stored.find(b" ")].decode(), memoryview(stored)[stored.find(b"\0") + 1 :]


def _inflate(stream: BinaryIO) -> bytearray | None:
    """Works in chunks, so that a large object is in memory only once."""
    inflater, inflated = zlib.decompressobj(), bytearray()
    with contextlib.suppress(zlib.error):
        while chunk := stream.read(_CHUNK_BYTES):
            inflated += inflater.decompress(chunk)
    return inflated if inflater.eof else None


def changed_objects(repository: Path, since_ns: int) -> Iterator[Path]:
    """The files of the objects that were stored at or after that time."""
    for shard in list(os.scandir(repository / "objects")) if (repository / "objects").exists() else ():
        if len(shard.name) != 2 or shard.stat().st_ctime_ns < since_ns:
            continue
        for file in Path(shard).glob("?" * 38):
            with contextlib.suppress(FileNotFoundError):  # The lender's garbage collection may have removed it.
                if file.stat().st_ctime_ns >= since_ns:
                    yield file


def condition_of(file: Path) -> Literal["sound", "damaged", "unknown"]:
    """A damaged file holds only a part of a Git object, or zeros. Any other content may be a later format."""
    try:
        with file.open("rb") as stream:
            head = stream.read(_BLOCK_BYTES)
            stream.seek(0)
            if stored := _inflate(stream):
                oid = hashlib.sha1(stored, usedforsecurity=False).hexdigest()
                return "sound" if oid == file.parent.name + file.name else "unknown"
        start = zlib.decompressobj().decompress(head, 4) if any(head) else b""
    except FileNotFoundError:
        return "sound"  # The lender's garbage collection has removed it.
    except zlib.error:
        return "unknown"
    return "damaged" if any(kind.startswith(start) for kind in (b"blob", b"tree", b"commit")) else "unknown"


def read_object(repository: Path, oid: str) -> tuple[str, memoryview] | None:
    """Like parse_object(). Also returns None if the object is missing, or if `oid` is not an ID."""
    if not re.fullmatch(r"[0-9a-f]{40}", oid):
        return None
    with contextlib.suppress(FileNotFoundError), (repository / name_of(oid)).open("rb") as stream:
        return parse_object(stream, oid)
    return None


def commit_field(commit: memoryview, name: str) -> str:
    """The first value of a header, or an empty string."""
    found = re.search(rb"^%b (\w+)$" % name.encode(), bytes(commit).partition(b"\n\n")[0], re.MULTILINE)
    return found[1].decode() if found else ""


def is_complete_tree(repository: Path, oid: str) -> bool:
    """Whether all objects below a tree exist."""
    pending = [oid]
    while pending:
        tree = read_object(repository, pending.pop())
        if tree is None:
            return False
        for mode, entry in _TREE_ENTRY.findall(bytes(tree[1])):
            if mode == b"40000":
                pending.append(entry.hex())
            elif not os.path.exists(repository / name_of(entry.hex())):
                return False
    return True
