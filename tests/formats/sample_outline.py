"""Describes the encoding of a sample, without the IDs and times that differ from run to run.

Opening a sample does not show every change of an encoding, because a reader may replace a record that it does not
understand. Two outlines differ after such a change too.
"""

import contextlib
import ctypes
import json
import re
import sqlite3
import tempfile
import zlib
from pathlib import Path

from sample_site import files_below

XXHASH = ctypes.CDLL("libxxhash.so.0")
XXHASH.XXH3_64bits.argtypes, XXHASH.XXH3_64bits.restype = (ctypes.c_char_p, ctypes.c_size_t), ctypes.c_uint64

# The state of running processes, and the record that a sample of a queue keeps for its check.
TRANSIENT = re.compile(r"\.ragfs-s3-takeover$|\.ovlock|\.db[.-](lock|shm|wal)$|^messages\.json$")
# The files of a repository of snapshots that can be deleted, or that depend on the version of Git.
DISPENSABLE = re.compile(
    r"^snapshots/acme/(index/|ragfs-synced|\.ref-locks/|(objects/)?info/|objects/pack/.*(?<!pack)$)"
)
VARYING = {
    r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}": "UUID",
    r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z": "RFC3339",
    r"\d{4}-\d\d-\d\d/\d{6}(\.\d+)?": "DATE/TIME",
    r"\d{4}-\d\d-\d\d(/\d+)?": "DATE",
    r"(?<=/)[0-9a-f]{16}-[0-9a-f]{16}$": "TIME-SERIES",
    r"\b[12]\d{9}\b": "SECONDS",
}
# For each record of the mirror, the positions of the numbers that are random IDs, counters or times.
VARYING_NUMBERS = {"mirror": (0, 1, 2, 4, 6), "pairings": (0, 2), "removal": (1,), "database": (0, 2, 3)}


def masked(text: str) -> str:
    for pattern, name in VARYING.items():
        text = re.sub(pattern, name, text)
    return text


def xxh3(data: bytes) -> int:
    return XXHASH.XXH3_64bits(data, len(data))


def without_checksum(record: bytes) -> str:
    assert record[-17:] == b"%016x\n" % xxh3(record[:-17]), record
    return record[:-17].decode()


def mirror_record(record: bytes) -> list[str]:
    header, _, texts = without_checksum(record).partition("\n")
    name, version, *numbers = header.split(" ")
    varying = VARYING_NUMBERS.get(name.removeprefix("ragfs-"), ())
    if name == "ragfs-pairings":  # three numbers for each backup, in the order of the random IDs
        groups = sorted((numbers[at : at + 3] for at in range(0, len(numbers), 3)), key=lambda group: group[1])
        numbers = [number for group in groups for number in group]
        varying = [position for position in range(len(numbers)) if position % 3 in varying]
    for position in varying:
        numbers[position] = "NUMBER" if int(numbers[position], 16) else "0"
    paths = [masked(text) for text in texts.split("\0")]
    if name == "ragfs-attributes":  # one number for each path; the number of trash folders varies
        numbers, paths = numbers[:1], [f"{path} {number}" for path, number in zip(paths, numbers[1:])]
    return [" ".join([name, version, *numbers]), *(paths if name == "ragfs-removal" else sorted(set(paths)))]


def sqlite_database(file: Path) -> list[str]:
    with contextlib.closing(sqlite3.connect(file)) as database:
        lines = [" ".join(sql.split()) for (sql,) in database.execute("SELECT sql FROM sqlite_schema WHERE sql > ''")]
        for (table,) in database.execute("SELECT name FROM sqlite_schema WHERE type = 'table'"):
            rows = database.execute(f"SELECT * FROM {table}")
            for row in rows:
                values = {column[0]: value for column, value in zip(rows.description, row)}
                for column in values.keys() & {"mod_nanos", "version", "parts", "owner", "consumer", "copy_id"}:
                    values[column] = type(values[column]).__name__
                if isinstance(values.get("data"), bytes):
                    values["data"] = f"crc-{zlib.crc32(values['data']):x}"
                lines.append(masked(f"{table} {values}"))
    return sorted(lines)


def database_copy(content: bytes) -> list[str]:
    record, image = content[:102], content[102:]
    assert int(record.split(b"\n")[0].split()[-1], 16) == xxh3(image)
    with tempfile.NamedTemporaryFile() as file:
        Path(file.name).write_bytes(image)
        return mirror_record(record) + sqlite_database(Path(file.name))


def sql_schema(dump: str) -> list[str]:
    """Returns the columns and indexes. The rows have the same encoding as in SQLite, whose outline has them."""
    tables = re.findall(r"^CREATE TABLE (\S+) \(\n(.*?)\n\)", dump, re.M | re.S)
    # A server's version decides how it prints an expression, or the width of a number.
    columns = [
        f"{table} {re.sub(r'(?<=int)[(][0-9]+[)]|( DEFAULT | GENERATED ).*', '', line.strip(' ,'))}"
        for table, body in tables
        for line in body.split("\n")
    ]
    return sorted(columns + re.findall(r"^CREATE INDEX .*", dump, re.M))


def describe(name: str, content: bytes) -> list[str]:
    if name.endswith((".ragfs-mirror.digests", "/ragfs-index")):  # whether these caches exist depends on timing
        head = b"RGFDIG01" + xxh3(content[16:]).to_bytes(8, "little")
        assert content.startswith(b"OVE1") or (content.startswith(head) and len(content) % 24 == 16), content
        return []
    if content.startswith(b"OVE1"):
        return [f"encrypted {content[:12].hex()} {len(content)}"]
    if name.endswith(".ragfs-s3-epoch"):  # epoch_record_test.cc has the fields
        fields = without_checksum(content).split(" ")
        return [f"{fields[:2]} and {len(fields) - 2} further fields"]
    if content.startswith(b"ragfs-"):
        return mirror_record(content)
    if name.endswith(("ragfs-mirror.id", ".ragfs-mirror/incomplete")):  # their contents are never parsed
        return ["text"]
    if name.startswith(("snapshots/acme/refs/", "snapshots/acme/packed-refs")):
        return [re.sub("[0-9a-f]{40}", "ID", content.decode())]
    return [repr(content)]


def outline(folder: Path) -> set[str]:
    """`folder` has the files of an archive."""
    files, lines = files_below(folder), set()
    if "bucket.json" in files:
        files |= {key: text.encode("latin-1") for key, text in json.loads(files.pop("bucket.json")).items()}
    for name, content in files.items():
        if content is None or TRANSIENT.search(name) or DISPENSABLE.search(name):
            continue
        if ".ragfs-mirror/databases/" in name:
            parts = database_copy(content) if content.startswith(b"ragfs-") else describe(name, content)
        elif name.endswith(".db"):
            parts = sqlite_database(folder / name)
        elif name == "database.sql":
            parts = sql_schema(content.decode(errors="replace"))
        elif name == "redis.json":
            parts = [masked(" ".join(command)) for command in json.loads(content)]
        elif re.fullmatch(r"snapshots/acme/objects/../.{38}", name):
            stored = zlib.decompress(content)
            if stored.startswith(b"commit "):  # its ID depends on the time
                name, stored = "commit", re.sub(rb"(?<=parent )\w{40}", b"ID", stored)
                stored = re.sub(rb"^commit \d+|ov-branch main\n", b"", stored)  # later versions of OpenViking add it
            parts = [masked(repr(stored))]
        elif name.endswith(".pack"):
            name, parts = "pack", [repr(content[:12])]  # the version and the number of objects
        else:
            parts = describe(name, content)
        lines |= {f"{masked(name)}: {part}" for part in parts}
    return lines
