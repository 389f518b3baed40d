"""Checks the loose Git objects of a local repository, which a power cut may have truncated or lost.

Thread safety: the functions have no state.
"""

import hashlib
import os
import re
import zlib
from collections.abc import Iterator
from pathlib import Path

_CHUNK_BYTES = 1 << 16
_TREE_ENTRY = re.compile(rb"(\d+) [^\0]*\0(.{20})", re.DOTALL)


def blob_id(data: bytes) -> str:
    digest = hashlib.sha1(b"blob %d\0" % len(data), usedforsecurity=False)
    digest.update(data)
    return digest.hexdigest()


def changed_objects(repository: Path, since_ns: int) -> Iterator[Path]:
    """The files of the objects that were stored at or after that time."""
    for shard in repository.glob("objects/??"):
        if shard.stat().st_ctime_ns < since_ns:
            continue
        for file in shard.glob("?" * 38):
            try:
                if file.stat().st_ctime_ns >= since_ns:
                    yield file
            except FileNotFoundError:
                continue  # The lender's garbage collection has removed it.


def is_damaged(file: Path) -> bool:
    """The compressed stream ends with a checksum of its content. A missing file is not damaged."""
    inflater = zlib.decompressobj()
    try:
        with file.open("rb") as stream:
            while chunk := stream.read(_CHUNK_BYTES):
                inflater.decompress(chunk)
    except FileNotFoundError:
        return False
    except zlib.error:
        return True
    return not inflater.eof


def read_object(repository: Path, oid: str) -> tuple[str, bytes] | None:
    """The type and the content of an object, unless it is missing or damaged, or `oid` is not an ID."""
    if not re.fullmatch(r"[0-9a-f]{40}", oid):
        return None
    try:
        header, _, content = zlib.decompress(_file_of(repository, oid).read_bytes()).partition(b"\0")
    except (FileNotFoundError, zlib.error):
        return None
    return header.partition(b" ")[0].decode(), content


def commit_field(commit: bytes, name: str) -> str:
    """The first value of a header, or an empty string."""
    found = re.search(rb"^%b (\w+)$" % name.encode(), commit.partition(b"\n\n")[0], re.MULTILINE)
    return found[1].decode() if found else ""


def is_complete_tree(repository: Path, oid: str) -> bool:
    """Whether all objects below a tree exist."""
    pending = [oid]
    while pending:
        tree = read_object(repository, pending.pop())
        if tree is None:
            return False
        for mode, entry in _TREE_ENTRY.findall(tree[1]):
            if mode == b"40000":
                pending.append(entry.hex())
            elif not os.path.exists(_file_of(repository, entry.hex())):
                return False
    return True


def _file_of(repository: Path, oid: str) -> Path:
    return repository / "objects" / oid[:2] / oid[2:]
