"""The random reads and mutations of one node, and their history. Runs in the node's process."""

import contextlib
import itertools
import os
import random
import sys
import threading
import time
from array import array
from time import monotonic_ns

from harness.history import ABSENT, ACKNOWLEDGED, BEGIN, LIST, PRESENT, READ, STAT

MAX_NODES = 4
NAMES = [".abstract.md", *(f"{number}.md" for number in range(7))]
# All nodes overwrite the shared files. Each other directory has one writer, so that none of its mutations may fail.
SHARED = ["shared/a", "shared/b", "shared/c"]
DIRECTORIES = SHARED + [f"own/{slot}" for slot in range(MAX_NODES)]
FILES = [f"{directory}/{name}" for directory in DIRECTORIES for name in NAMES]
BATCH = 25
READS_PER_WRITE = 100
WRITE_INTERVAL_S = 0.1


def files_of(directory: int) -> range:
    return range(directory * len(NAMES), (directory + 1) * len(NAMES))


def is_not_found(error: Exception) -> bool:
    return "NotFound" in type(error).__name__


def is_move_without_lock(error: Exception | bytes) -> bool:
    """On MinIO, a move must fail if the writers share no log, or if their log changes meanwhile."""
    return "have no common lock" in str(error) or "lost the lock that excludes" in str(error)


class Workload:
    """One thread reads and another mutates, so reads continue while a mutation waits.

    `slot` selects the node's own directory. `history` is the file that receives the events.
    """

    def __init__(self, client, root: str, slot: int, history: str, seed: int):
        self.client, self.root, self.slot, self.seed = client, root, slot, seed
        self.paths = [f"{root}/{file}" for file in FILES]
        self.history = os.open(history, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        self.values = itertools.count(os.getpid() << 32)
        self.reads, self.writes, self.errors = 0, 0, []
        self.is_running, self.is_writing, self.is_hurried = True, True, False
        self.write_due, self.writing = threading.Event(), threading.Lock()
        self.threads = [threading.Thread(target=loop, daemon=True) for loop in (self._read_loop, self._write_loop)]

    def populate(self) -> None:
        for file in range(len(FILES)):
            self._write(file)

    def read_all(self) -> None:
        os.write(self.history, array("q", [word for file in range(len(FILES)) for word in self._read(file)]))

    def start(self) -> None:
        sys.setswitchinterval(0.0002)  # a late timestamp would hide a read that is stale for a short time
        for thread in self.threads:
            thread.start()

    def stop(self) -> None:
        self.is_running = False
        for thread in self.threads:
            thread.join()

    def set_writing(self, is_writing: bool) -> None:
        self.is_writing = is_writing
        with self.writing:  # waits for the current mutation
            pass

    def set_hurried(self, is_hurried: bool) -> None:
        """Mutations normally follow the number of reads. In a hurry, they also follow the clock."""
        self.is_hurried = is_hurried

    def progress(self) -> dict:
        return {"reads": self.reads, "writes": self.writes, "errors": self.errors[:10]}

    def _read_loop(self) -> None:
        rng = random.Random(self.seed)
        while self.is_running:
            events, started = array("q"), time.monotonic()
            for _ in range(BATCH):
                observe = rng.choices((self._read, self._stat, self._list), (85, 10, 5))[0]
                try:
                    events.extend(observe(rng.randrange(len(FILES))))
                except Exception as error:
                    self.errors.append(f"{observe.__name__}: {error!r}")
            os.write(self.history, events)
            self.reads += BATCH
            if self.reads % READS_PER_WRITE == 0:
                self.write_due.set()
            # Hits may use half of a CPU. Slow reads load the servers too, so they get longer pauses.
            elapsed_s = time.monotonic() - started
            time.sleep(elapsed_s if elapsed_s < 0.02 else min(3 * elapsed_s, 0.3))

    def _observe(self, call, path: str):
        """Returns the result or None, and the start and end of the call."""
        start_ns = monotonic_ns()
        try:
            result = call(path)
        except Exception as error:
            if not is_not_found(error):
                raise
            result = None
        return result, start_ns, monotonic_ns()

    def _read(self, file: int) -> list[int]:
        data, *times = self._observe(self.client.read, self.paths[file])
        return [READ, file, ABSENT if data is None else int(data), *times]

    def _stat(self, file: int) -> list[int]:
        info, *times = self._observe(self.client.stat, self.paths[file])
        return [STAT, file, ABSENT if info is None else PRESENT, *times]

    def _list(self, file: int) -> list[int]:
        directory = file // len(NAMES)
        entries, *times = self._observe(self.client.ls, f"{self.root}/{DIRECTORIES[directory]}")
        listed = {entry["name"] for entry in entries or []}
        return [
            word
            for file, name in zip(files_of(directory), NAMES)
            for word in (LIST, file, PRESENT if name in listed else ABSENT, *times)
        ]

    def _write_loop(self) -> None:
        rng = random.Random(-self.seed)
        shared, own = range(len(SHARED) * len(NAMES)), files_of(len(SHARED) + self.slot)
        mutations = (
            (self._write, shared),
            (self._write, own),
            (self._rename_onto, own),
            (self._remove, own),
            (self._replace_directory, own),
        )
        while self.is_running:
            if not self.write_due.wait(WRITE_INTERVAL_S) and not self.is_hurried:
                continue
            self.write_due.clear()
            mutate, files = rng.choices(mutations, (50, 32, 10, 6, 2))[0]
            with self.writing:
                try:
                    if self.is_writing:
                        mutate(rng.choice(files))
                        self.writes += 1
                except Exception as error:
                    if not is_move_without_lock(error):
                        self.errors.append(f"{mutate.__name__}: {error!r}")

    @contextlib.contextmanager
    def _changing(self, values: dict[int, int]):
        """Records the mutation before it starts, because the node may be killed."""

        def record(kind: int, end_ns: int) -> None:
            os.write(
                self.history,
                array("q", [word for file, value in values.items() for word in (kind, file, value, start_ns, end_ns)]),
            )

        start_ns = monotonic_ns()
        record(BEGIN, 0)
        yield
        record(ACKNOWLEDGED, monotonic_ns())

    def _store(self, path: str, value: int) -> None:
        self.client.write(path, b"%020d" % value)  # all values have one size, so it does not reveal a change

    def _delete(self, path: str, recursive: bool) -> None:
        self._observe(lambda path: self.client.rm(path, recursive), path)

    def _write(self, file: int) -> None:
        value = next(self.values)
        with self._changing({file: value}):
            self._store(self.paths[file], value)

    def _remove(self, file: int) -> None:
        with self._changing({file: ABSENT}):
            self._delete(self.paths[file], recursive=False)

    def _rename_onto(self, file: int) -> None:
        value = next(self.values)
        self._store(f"{self.root}/staged/{value}", value)
        with self._changing({file: value}):
            self.client.mv(f"{self.root}/staged/{value}", self.paths[file])

    def _replace_directory(self, file: int) -> None:
        directory, value = file // len(NAMES), next(self.values)
        target, staged = f"{self.root}/{DIRECTORIES[directory]}", f"{self.root}/staged/{value}"
        kept = files_of(directory)[::2]
        for name in NAMES[::2]:
            self._store(f"{staged}/{name}", value)
        with self._changing(dict.fromkeys(files_of(directory), ABSENT)):
            self._delete(target, recursive=True)
        with self._changing(dict.fromkeys(kept, value)):
            self.client.mv(staged, target)
