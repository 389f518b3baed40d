#!/usr/bin/env python3
# What our Python module and upstream's lose in a power cut, on a full disk, after a kill and in a backup. Needs root.
"""Usage: bench/run faults [--quick]. Each module runs with default settings, and the files are then read without it.

- Power cut at once: 50 files are overwritten and 50 created. The file system then discards all that has not reached its
  device. A file is lost if it lacks its new content.
- Power cut after a journal commit: the same, but another program first syncs a file of its own. ext4 also commits every
  5 s.
- Full disk: 50 files are rewritten with more content than fits, as a session is for a new message. A file is lost if a
  failed write has changed it.
- Killed lock holder: a process with a tree lock gets SIGKILL, and another one keeps trying to write.
- Racing overwrites: four threads overwrite 50 files that have a backup. The process exits normally, and starts again.
  A file is lost if its copy still differs after 15 s. Upstream may still copy it minutes later.
"""

import contextlib
import errno
import json
import os
import select
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from harness import upstream
from harness.call_context import ctx_of
from harness.loop_disk import LoopDisk
from harness.mirrored import Directory, Process
from harness.support import wait_until
from harness.workers import OURS

NAMES = [f"acme/f{number}" for number in range(50)]
OLD, NEW = b"an old message\n" * 1000, b"a newer and longer message\n" * 4000
ROOM_BYTES = 32 << 10  # enough for a lock file, but not for NEW
WRITERS = 4
BACKUP_WAIT_S = 15
FIRST_COPY_S = 400  # the module of OpenViking 0.6.0 copies only every five minutes


class Figure(NamedTuple):
    label: str
    value: float
    counts_lost_files: bool = False


def content_of(file: Path) -> bytes | None:
    with contextlib.suppress(FileNotFoundError):
        return file.read_bytes()
    return None


def try_write(process: Process, name: str, data: bytes) -> bool:
    try:
        process("with_context", "write", f"/local/{name}", data)
    except RuntimeError:
        return False
    return True


@contextlib.contextmanager
def mounted(module: Path, root: Path) -> Iterator[Process]:
    """A process that has written OLD to all NAMES. It is killed at the end."""
    root.mkdir(exist_ok=True)
    with Process(module=module) as process:
        process("mount", "localfs", "/local", {"local_dir": str(root)})
        for name in NAMES:
            process("with_context", "write", f"/local/{name}", OLD)
        yield process


def cut_power(module: Path, file_system: str, commits_journal: bool) -> tuple[int, int]:
    """Overwrites NAMES, creates as many files, and cuts the power. Returns the damaged files and the undone writes."""
    before = dict.fromkeys(NAMES, OLD) | {f"{name}.new": None for name in NAMES}
    with LoopDisk(file_system) as disk:
        with mounted(module, disk.path / "tree") as process:
            disk.sync()
            for name in before:
                process("with_context", "write", f"/local/{name}", NEW)
            if commits_journal:
                with open(disk.path / "of another program", "wb") as file:
                    os.fsync(file)
            disk.cut_power()
        disk.restart()
        after = {name: content_of(disk.path / "tree" / name) for name in before}
    return (
        sum(after[name] not in (old, NEW) for name, old in before.items()),
        sum(after[name] == old for name, old in before.items()),
    )


def power_cuts(module: Path, file_system: str) -> Iterator[Figure]:
    title, files = f"power cut on {file_system}", 2 * len(NAMES)
    damaged, undone = cut_power(module, file_system, commits_journal=True)
    yield Figure(f"{title} after a journal commit: files lost, of {files}", damaged + undone, True)
    damaged, undone = cut_power(module, file_system, commits_journal=False)
    yield Figure(f"{title} at once: files damaged, of {files}", damaged, True)
    yield Figure(f"{title} at once: writes undone as a whole", undone, True)


def fill_disk(filler: Path) -> None:
    """Extends the file until only ROOM_BYTES are free."""
    with open(filler, "ab") as file:
        for step_bytes in (1 << 20, 4096):
            try:
                while True:
                    os.posix_fallocate(file.fileno(), filler.stat().st_size, step_bytes)
            except OSError as error:
                assert error.errno == errno.ENOSPC, error
        file.truncate(filler.stat().st_size - ROOM_BYTES)
        os.fsync(file)


def full_disk(module: Path) -> Iterator[Figure]:
    """OpenViking adds a message by writing the whole session again. A write that fails must leave the old file."""
    expected = {}
    with LoopDisk("ext4") as disk, mounted(module, disk.path / "tree") as process:
        for name in NAMES:
            fill_disk(disk.path / "filler")
            expected[name] = NEW if try_write(process, name, NEW) else OLD
        assert OLD in expected.values(), "the disk was not full"
        lost = sum(content_of(disk.path / "tree" / name) != content for name, content in expected.items())
    yield Figure(f"full disk: files lost, of {len(NAMES)}", lost, True)


def killed_lock_holder(module: Path) -> Iterator[Figure]:
    root = Path(tempfile.mkdtemp())
    with mounted(module, root) as survivor:
        with mounted(module, root) as holder:
            holder("pathlock_acquire_tree", ctx_of("/local/acme"), "/local/acme")
            assert not try_write(survivor, NAMES[0], NEW), "the lock excludes nothing"
        start_s = time.monotonic()
        assert wait_until(lambda: try_write(survivor, NAMES[0], NEW), 600)
        yield Figure("killed lock holder: seconds until a write succeeds", round(time.monotonic() - start_s, 3))


def racing_overwrites(module: Path, writes: int) -> Iterator[Figure]:
    primary, backup = Directory(), Directory()
    contents = [bytes([writer]) * len(NEW) for writer in range(WRITERS)]

    def differing() -> int:
        return sum(content_of(backup.path / name) != primary.get(name) for name in NAMES)

    def is_copied() -> bool:
        process("store", "/local/acme/wake", b"")  # upstream's worker can miss the last changes for five minutes
        time.sleep(0.5)  # each of these writes is one more change to copy
        return differing() == 0

    with mounted(module, primary.path) as process:  # upstream copies only the accounts in this file
        process("store", "/local/_system/accounts.json", json.dumps({"accounts": {"acme": {}}}).encode())
    with Process(module=module) as process:
        process.mount(primary, backup)
        for name in NAMES:  # 0.6.0 does not copy the files that it finds at its start
            process("store", f"/local/{name}", OLD)
        assert wait_until(is_copied, FIRST_COPY_S)
        process.send("overwrite_in_parallel", [f"/local/{name}" for name in NAMES], contents, writes // WRITERS)
        torn = set()
        while not select.select([process.child.stdout], [], [], 0.001)[0]:
            torn.update(name for name in NAMES if content_of(backup.path / name) not in (OLD, *contents))
        process.receive()
        process.stop()
    with Process(module=module) as process:
        process.mount(primary, backup)
        wait_until(is_copied, BACKUP_WAIT_S)
    yield Figure(f"racing overwrites: copies in the backup that were incomplete at times, of {len(NAMES)}", len(torn))
    yield Figure(f"racing overwrites: copies that are wrong {BACKUP_WAIT_S} s after a restart", differing(), True)


def measure(module: Path, quick: bool) -> Iterator[Figure]:
    for file_system in ["ext4"] if quick else ["ext4", "xfs"]:
        yield from power_cuts(module, file_system)
    yield from full_disk(module)
    yield from killed_lock_holder(module)
    yield from racing_overwrites(module, 1000 if quick else 10_000)


def lost_files(figures: list[Figure]) -> int:
    return sum(figure.value for figure in figures if figure.counts_lost_files)


def main() -> None:
    if os.geteuid() != 0:
        sys.exit("bench/run faults mounts loop devices. Run it as root.")
    with tempfile.TemporaryDirectory() as work:
        tempfile.tempdir = work
        ours, theirs = (list(measure(module, "--quick" in sys.argv)) for module in (OURS, upstream.directory()))
    rows = {own.label: {"ours": own.value, "upstream": other.value} for own, other in zip(ours, theirs, strict=True)}
    print(f"{'':80}{'ours':>10}{'upstream':>10}")
    for label, row in rows.items():
        print(f"{label:80}{row['ours']:10}{row['upstream']:10}")
    print(
        json.dumps(
            {"bench": "faults", "lost_files": lost_files(ours), "upstream_lost_files": lost_files(theirs), "rows": rows}
        )
    )


if __name__ == "__main__":
    main()
