"""Random operations and SQLite through a real mount of S3, under faults. See also reference_model_test.cc."""

import contextlib
import errno
import fcntl
import os
import random
import sqlite3
import subprocess
import sys
from pathlib import Path

import pytest

from harness.config import agfs_config, write_config
from harness.fuse_mount import TIMEOUT_S
from harness.support import FULL, rounds_until, stress_seed, wait_until

pytestmark = [pytest.mark.integration, pytest.mark.smoke]

NAMES = ["a", "b", "d/c"]
REFUSALS = [dict(kind="deny"), dict(kind="deny", only_puts=True)]
FAULTS = [
    *REFUSALS,
    dict(kind="deny", after_lost_reply=True),
    dict(kind="busy", requests=5),
    dict(kind="away", after_lost_reply=True, requests=6),
]


class Comparison:
    """Makes each call in the mount, and if it succeeds there, in the model."""

    def __init__(self, mounted: Path, model: Path, s3, staging: Path):
        self.tops, self.s3, self.random = (mounted, model), s3, random.Random(stress_seed(1))
        self.files = []  # pairs of descriptors
        self.staging, self.errors = staging, 0

    def call(self, name: str, function, targets, faults=FAULTS):
        """Returns both results, or None after an error."""
        fault = self.random.choice(faults) if faults and self.random.random() < 0.3 else None
        hits, outcomes = self.s3.hits, []
        print(name, targets[0], fault)
        for target in targets:
            try:
                with self.s3.failing(**fault) if fault and not outcomes else contextlib.nullcontext():
                    outcomes.append((0, function(target)))
            except OSError as error:
                # An append with an unknown outcome is reported after the fault.
                is_excused = self.s3.hits > hits or (name in ("fsync", "close") and any(self.staging.glob("unsaved-*")))
                if not outcomes and is_excused and error.errno in (errno.EIO, errno.EACCES):
                    self.errors += 1
                    return None
                outcomes.append((error.errno, None))
        numbers, results = zip(*outcomes)
        assert numbers[0] == numbers[1]
        return None if numbers[0] else results

    def compare(self, name: str, function, targets, faults=FAULTS) -> None:
        results = self.call(name, function, targets, faults)
        is_equal = results is None or results[0] == results[1]
        assert is_equal

    def size(self) -> int:
        return self.random.randrange(1, 6000) + (1 << 20) * (self.random.random() < 0.12)

    def use_name(self) -> None:
        name, other = self.random.sample(NAMES, 2)
        paths = [top / name for top in self.tops]
        match self.random.randrange(9):
            case 0:  # after a lost reply, S3 may have both names
                self.call(f"rename {name} {other}", lambda top: os.rename(top / name, top / other), self.tops, REFUSALS)
            case 1:
                self.call("unlink", os.unlink, paths, REFUSALS)
            case 2:
                self.call("touch", os.utime, paths)
            case 3:
                self.compare("read", Path.read_bytes, paths)
            case 4:
                self.compare("list", lambda path: sorted(os.listdir(path.parent)), paths)
            case _:
                flags = os.O_RDWR | os.O_CREAT | self.random.choice([0, os.O_APPEND, os.O_TRUNC])
                if pair := self.call(f"open {flags:o}", lambda path: os.open(path, flags, 0o644), paths):
                    self.files.append(pair)
                    # The results differ if the file has got a second node.
                    self.call("lock", lambda fd: fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB), pair, [])

    def use_descriptor(self) -> None:
        pair, size = self.random.choice(self.files), self.size()
        match self.random.randrange(10):
            case 0 | 1:
                self.close(pair)
            case 2 | 3:
                self.call("fsync", os.fsync, pair)
            case 4:
                self.call("truncate", lambda fd: os.ftruncate(fd, size), pair)
            case 5:
                os.posix_fadvise(pair[0], 0, 0, os.POSIX_FADV_DONTNEED)
                self.compare("pread", lambda fd: os.pread(fd, os.fstat(fd).st_size + 1, 0), pair, [])
            case _:
                data = self.random.randbytes(self.size())
                self.compare("pwrite", lambda fd: os.pwrite(fd, data, size), pair)

    def close(self, pair) -> None:
        self.files.remove(pair)
        if self.call("close", os.close, pair) is None:
            os.close(pair[1])

    def step(self) -> None:
        (self.use_name if self.random.randrange(5) >= len(self.files) else self.use_descriptor)()


@pytest.mark.only_debug
@pytest.mark.parametrize("encrypted", [pytest.param(False, marks=pytest.mark.full), True], ids=["plain", "encrypted"])
def test_mount_matches_a_local_directory(tmp_path, s3, mount, staging, encrypted):
    agfs = {
        "mounts": [{"path": "/", "type": "s3fs", "s3": {"bucket": "tree", "prefix": "prefix"}}],
        **({"encryption": {"root_key_env": "ROOT_KEY"}} if encrypted else {}),
    }
    write_config(tmp_path / "ragfs.yaml", agfs_config(**agfs))
    m = mount(["-c", tmp_path / "ragfs.yaml"], "--staging-dir", staging, env={**s3.env, "ROOT_KEY": "ab" * 32})
    comparison = Comparison(m.path, tmp_path / "model", s3, staging)
    for top in comparison.tops:
        (top / "d").mkdir(parents=True)
    for _ in rounds_until(lambda: comparison.errors >= 3, at_least=3000 if FULL else 150, seconds=3000):
        comparison.step()
    while comparison.files:
        comparison.close(comparison.files[0])
    assert m.stop() == 0 and len(os.listdir(staging)) == 2 * m.log().count("action=append_unknown")  # with notes
    m.start()
    for name in NAMES:
        comparison.compare("read", Path.read_bytes, [top / name for top in comparison.tops], [])


# Inserts rows until its input ends, and prints those that were committed. Writer 0 keeps its connection.
WRITER = """
import itertools, select, sqlite3, sys
writer, database = int(sys.argv[2]), None
for row in itertools.count(writer, 3):
    if select.select([sys.stdin], [], [], 0.05)[0]:
        break
    try:
        database = database or sqlite3.connect(sys.argv[1], timeout=1, isolation_level=None)
        database.execute("PRAGMA wal_autocheckpoint = 10")
        database.execute("INSERT INTO t VALUES (?, randomblob(3000))", [row])
        print(row, flush=True)
    except sqlite3.OperationalError as error:
        print(row, error, file=sys.stderr)
        if database and "readonly" in str(error):
            database = database.close()
    if database and writer > 0:
        database = database.close()
"""


@pytest.mark.parametrize(
    "journal",
    [pytest.param("wal", marks=pytest.mark.only_debug), pytest.param("delete", marks=pytest.mark.only_release)],
)
def test_sqlite_loses_no_commit(tmp_path, s3, s3_root, mount, journal):
    def committed() -> set[int]:
        return set(map(int, (tmp_path / "commits").read_text().split()))

    m, generator = mount(s3_root, env=s3.env), random.Random(stress_seed(1))
    with contextlib.closing(sqlite3.connect(m / "db")) as database:  # it grows beyond 1 MiB
        database.executescript(
            f"PRAGMA journal_mode = {journal}; CREATE TABLE t (id INTEGER PRIMARY KEY, data);"
            "INSERT INTO t VALUES (-1, zeroblob(1020000))"
        )
    with open(tmp_path / "commits", "a") as output, contextlib.ExitStack() as stack:
        writers = [
            stack.enter_context(
                subprocess.Popen(
                    [sys.executable, "-c", WRITER, m / "db", str(number)], stdin=subprocess.PIPE, stdout=output
                )
            )
            for number in range(3)
        ]
        for fault in generator.sample(FAULTS, counts=[20 if FULL else 1] * 5, k=100 if FULL else 5):
            hits = s3.hits
            with s3.failing(**fault):
                assert wait_until(lambda: s3.hits >= hits + fault.get("requests", 3), TIMEOUT_S)
            commits = len(committed())
            assert wait_until(lambda: len(committed()) > commits + 1, TIMEOUT_S)
            os.utime(m / "db")
        assert wait_until(lambda: {row % 3 for row in committed()} == {0, 1, 2}, TIMEOUT_S)
    assert [writer.returncode for writer in writers] == [0, 0, 0] and m.stop() == 0
    m.start()
    with contextlib.closing(sqlite3.connect(m / "db")) as database:
        assert database.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        assert committed() <= {row for (row,) in database.execute("SELECT id FROM t")}
    print(f"{len(committed())} commits, {s3.hits} failed requests")
