"""Random reads and mutations through the HTTP API of several servers and through a FUSE mount, at a limited rate.

The load runs in rounds. Each round's history is checked and then discarded, so memory does not grow with time.
"""

import contextlib
import errno
import http.client
import itertools
import json
import os
import random
import subprocess
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from threading import Event, Lock
from time import monotonic_ns

from harness import history
from harness.fuse_mount import Mount
from harness.history import ABSENT, ACKNOWLEDGED, BEGIN, LIST, PRESENT, READ, STAT
from harness.workload import is_move_without_lock

ROOT = "/s3"
NAMES = [".abstract.md", *(f"{number}.md" for number in range(7))]
SIZES = [200, 1000, 4000, 4000, 16_000, 32_000, 64_000, 128_000]
# All nodes overwrite the shared and the large files. Only one node mutates each other directory.
SHARED_DIRECTORIES = 12
DIRECTORIES = [*(f"shared{number}" for number in range(SHARED_DIRECTORIES)), "own0", "own1", "own2"]
SMALL = range(len(DIRECTORIES) * len(NAMES))
LARGE = {len(SMALL): 900_000, len(SMALL) + 1: 3_000_000}  # sizes below and above the cache's limit for a file
PATHS = [f"{ROOT}/{directory}/{name}" for directory in DIRECTORIES for name in NAMES]
PATHS += [f"{ROOT}/large/{file}" for file in LARGE]
CORRUPT = -2  # a value that nobody writes
READERS_PER_NODE = 2
READ_INTERVAL_S, WRITE_INTERVAL_S = 0.03, 0.75
LATE_APPLY_NS = 150 * 10**9  # a failed mutation takes effect within this time, or never
TIMEOUT_S = 180


def files_of(directory: int) -> range:
    return range(directory * len(NAMES), (directory + 1) * len(NAMES))


def content(file: int, value: int) -> bytes:
    """Every line has the value, so that a mixture of two writes is noticed."""
    line = b"%04d %058d\n" % (file, value)
    return b"value %020d\n" % value + line * (LARGE.get(file, SIZES[file % len(NAMES)]) // len(line))


def is_stopped_move(reply: bytes) -> bool:
    """If a move loses its lock after the copy, the server's reply has only the kind of the error and the remedy."""
    return is_move_without_lock(reply) or b'repeat the move to finish it","kind":"lock_conflict"' in reply


class Unavailable(Exception):
    """A request failed in a way that a fault can explain."""


class Unexpected(Exception):
    """A request failed in a way that no fault explains."""


class Client:
    """Appends its operations to `events`. It belongs to one thread.

    A subclass accesses the files. Its _load(), _stat() and _list() return None for a missing path.
    """

    def __init__(self, events: list, values):
        self._events, self._values = events, values

    def close(self) -> None:
        pass

    def read(self, file: int) -> None:
        data, *times = self._observe(self._load, PATHS[file])
        value = ABSENT if data is None else int(data[6:26]) if data[6:26].isdigit() else CORRUPT
        self._events.append((READ, file, value if data in (None, content(file, value)) else CORRUPT, *times))

    def stat(self, file: int) -> None:
        reply, *times = self._observe(self._stat, PATHS[file])
        self._events.append((STAT, file, ABSENT if reply is None else PRESENT, *times))

    def list_directory(self, file: int) -> None:
        directory = file // len(NAMES)
        listed, *times = self._observe(self._list, f"{ROOT}/{DIRECTORIES[directory]}")
        self._events += [
            (LIST, file, PRESENT if name in (listed or ()) else ABSENT, *times)
            for file, name in zip(files_of(directory), NAMES)
        ]

    def write(self, file: int) -> None:
        value = next(self._values)
        with self._changing({file: value}):
            self._store(PATHS[file], content(file, value))

    def remove(self, file: int) -> None:
        with self._changing({file: ABSENT}):
            self._remove(PATHS[file])

    def rename_onto(self, file: int) -> None:
        value = next(self._values)
        self._store(f"{ROOT}/staged/{value}", content(file, value))
        with self._changing({file: value}):
            self._rename(f"{ROOT}/staged/{value}", PATHS[file])

    def replace_directory(self, file: int) -> None:
        directory, value = file // len(NAMES), next(self._values)
        target, staged = f"{ROOT}/{DIRECTORIES[directory]}", f"{ROOT}/staged/{value}"
        kept = files_of(directory)[::3]
        for file in kept:
            self._store(f"{staged}/{NAMES[file % len(NAMES)]}", content(file, value))
        with self._changing(dict.fromkeys(files_of(directory), ABSENT)):
            self._remove_directory(target)
        with self._changing(dict.fromkeys(kept, value)):
            self._rename(staged, target)

    @contextlib.contextmanager
    def _changing(self, values: dict[int, int]):
        start_ns = monotonic_ns()
        self._events += [(BEGIN, file, value, start_ns, 0) for file, value in values.items()]
        yield
        end_ns = monotonic_ns()
        self._events += [(ACKNOWLEDGED, file, value, start_ns, end_ns) for file, value in values.items()]

    @staticmethod
    def _observe(function, *arguments, **options) -> tuple:
        start_ns = monotonic_ns()
        return function(*arguments, **options), start_ns, monotonic_ns()


class HttpClient(Client):
    """Uses one connection to one server."""

    def __init__(self, server, events: list, values):
        super().__init__(events, values)
        self._connection = http.client.HTTPConnection(server.host, server.port, timeout=TIMEOUT_S)

    def close(self) -> None:
        self._connection.close()

    def grep(self, file: int) -> None:
        directory = file // len(NAMES)
        query = {"path": f"{ROOT}/{DIRECTORIES[directory]}", "pattern": "value", "recursive": True}
        reply, *times = self._observe(self._call, "POST", "grep", json.dumps(query), may_be_absent=True)
        if reply:  # otherwise the directory was being replaced
            found = {match["file"]: int(match["content"][6:]) for match in json.loads(reply)["matches"]}
            self._events += [(READ, file, found.get(PATHS[file], ABSENT), *times) for file in files_of(directory)]

    def _load(self, path: str) -> bytes | None:
        return self._call("GET", f"files?path={path}", may_be_absent=True)

    def _stat(self, path: str) -> bytes | None:
        return self._call("GET", f"stat?path={path}", may_be_absent=True)

    def _list(self, path: str) -> list[str] | None:
        reply = self._call("GET", f"directories?path={path}", may_be_absent=True)
        return reply and [entry["name"] for entry in json.loads(reply)["files"]]

    def _store(self, path: str, data: bytes) -> None:
        self._call("PUT", f"files?path={path}", data)

    def _remove(self, path: str) -> None:
        self._call("DELETE", f"files?path={path}", may_be_absent=True)

    def _remove_directory(self, path: str) -> None:
        self._call("DELETE", f"files?path={path}&recursive=true", may_be_absent=True)

    def _rename(self, source: str, target: str) -> None:
        self._call("POST", f"rename?path={source}", json.dumps({"newPath": target}))

    def _call(self, method: str, route: str, body=None, may_be_absent: bool = False) -> bytes | None:
        try:
            self._connection.request(method, f"/api/v1/{route}", body)
            response = self._connection.getresponse()
            data = response.read()
        except (ConnectionError, http.client.IncompleteRead) as error:  # how a streamed read reports a failure
            self._connection.close()
            raise Unavailable(f"{method} {route}: {error!r}") from error
        if response.status == 404 and may_be_absent:
            return None
        if response.status >= 500 or (response.status >= 400 and is_stopped_move(data)):
            raise Unavailable(f"{method} {route}: {response.status} {data[:200]}")
        if response.status >= 300:
            raise Unexpected(f"{method} {route}: {response.status} {data[:200]}")
        return data


class MountClient(Client):
    """Uses system calls on a FUSE mount, and expects the semantics of docs/guides/mount.md."""

    # As on a local disk, a reader would see the incomplete file of a writer in the same mount.
    _file_locks = {path: Lock() for path in PATHS}

    def __init__(self, mount: Mount, events: list, values):
        super().__init__(events, values)
        self._mount = mount

    def grep(self, file: int) -> None:
        for each in files_of(file // len(NAMES)):
            self.read(each)

    def _load(self, path: str) -> bytes | None:
        replaced = [errno.ESTALE] if LARGE.get(PATHS.index(path), 0) > 2**20 else []
        with self._file_locks[path], self._using(path, *replaced) as file, contextlib.suppress(FileNotFoundError):
            return file.read_bytes()

    def _stat(self, path: str) -> os.stat_result | None:
        with self._using(path) as file, contextlib.suppress(FileNotFoundError):
            return file.stat()

    def _list(self, path: str) -> list[str] | None:
        removed = [] if "shared" in path else [errno.ESTALE]
        with self._using(path, *removed) as directory, contextlib.suppress(FileNotFoundError):
            return os.listdir(directory)

    def _store(self, path: str, data: bytes) -> None:
        """Writes in another process. Any child of this one would close the descriptor, and upload a partial file."""
        self._create_parent(path)
        with self._file_locks.get(path, Lock()), self._using(path) as file:
            done = subprocess.run(
                ["tee", file],
                input=data,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.PIPE,
                env={"LC_ALL": "C"},
                check=False,
            )
            if done.returncode != 0:
                reason = done.stderr.decode().rpartition(": ")[2].strip()
                raise OSError({os.strerror(number): number for number in errno.errorcode}.get(reason), reason)

    def _remove(self, path: str) -> None:
        with self._using(path) as file:
            file.unlink(missing_ok=True)

    def _remove_directory(self, path: str) -> None:
        for name in self._list(path) or ():
            self._remove(f"{path}/{name}")
        with self._using(path) as directory, contextlib.suppress(FileNotFoundError):
            directory.rmdir()

    def _rename(self, source: str, target: str) -> None:
        self._create_parent(target)  # a failed replace_directory() may have removed it
        with self._using(source, errno.ENOLCK, errno.EBUSY) as file:  # see is_move_without_lock()
            file.rename(self._mount / target[1:])

    def _create_parent(self, path: str) -> None:
        with self._using(path) as file, contextlib.suppress(FileExistsError):
            file.parent.mkdir()

    @contextlib.contextmanager
    def _using(self, path: str, *expected_errors: int):
        """Yields the local path, and classifies the errors of the block."""
        try:
            yield self._mount / path[1:]
        except OSError as error:
            kind = Unavailable if error.errno in (errno.EIO, *expected_errors) else Unexpected
            raise kind(f"mount, {path}: {error}") from error


class Workload:
    """Loads three nodes, each a Server or a Mount.

    `counts` has the number of "reads", "mutations", "failed reads" and "failed mutations" of each node.
    `unexpected` collects the errors that no fault explains, so that they do not end a long run.
    """

    def __init__(self, nodes: list, seed: int):
        self.counts = {node: Counter() for node in nodes}
        self.unexpected, self.last_failures, self.paused = [], {}, None
        self._nodes, self._random = nodes, random.Random(seed)
        self._events, self._values, self._counting = [], itertools.count(1), Lock()

    def totals(self) -> dict:
        return dict(sum(self.counts.values(), Counter()))

    def populate(self, server) -> None:
        # Without a file, the directory could disappear while the mount uses it.
        assert server.request("PUT", f"/api/v1/files?path={ROOT}/staged/kept", b"kept")[0] == 200
        with self._client(server) as client:
            for file in range(len(PATHS)):
                client.write(file)

    def read_all(self, node) -> None:
        with self._client(node) as client:
            for file in range(len(PATHS)):
                client.read(file)
        self._check()

    @contextlib.contextmanager
    def running(self):
        """One round: runs the load during the block, and then checks its history."""
        stop = Event()
        loops = [
            (loop, slot)
            for slot in range(len(self._nodes))
            for loop in [self._write_loop] + [self._read_loop] * READERS_PER_NODE
        ]
        with ThreadPoolExecutor(len(loops)) as pool:
            futures = [pool.submit(loop, slot, random.Random(self._random.random()), stop) for loop, slot in loops]
            try:
                yield
            finally:
                stop.set()
        for future in futures:
            future.result()
        self._check()

    def _client(self, node):
        kind = MountClient if isinstance(node, Mount) else HttpClient
        return contextlib.closing(kind(node, self._events, self._values))

    def _attempt(self, node, kind: str, operation, file: int) -> None:
        try:
            operation(file)
        except (Unavailable, Unexpected) as error:
            kind, message = f"failed {kind}", f"{operation.__name__}: {error}"
            self.last_failures[node] = message
            if isinstance(error, Unexpected):
                print(f"unexpected error in {message}")
                self.unexpected.append(message)
        with self._counting:
            self.counts[node][kind] += 1

    def _read_loop(self, slot: int, rng: random.Random, stop: Event) -> None:
        node = self._nodes[slot]
        with self._client(node) as client:
            reads = [
                (client.read, SMALL),
                (client.read, list(LARGE)),
                (client.stat, SMALL),
                (client.list_directory, SMALL),
                (client.grep, SMALL),
            ]
            while not stop.wait(READ_INTERVAL_S):
                read, files = rng.choices(reads, (82, 0.5, 8, 8, 1.5))[0]
                self._attempt(node, "reads", read, rng.choice(files))

    def _write_loop(self, slot: int, rng: random.Random, stop: Event) -> None:
        shared, own = range(SHARED_DIRECTORIES * len(NAMES)), files_of(SHARED_DIRECTORIES + slot)
        node = self._nodes[slot]
        with self._client(node) as client:
            mutations = [
                (client.write, shared),
                (client.write, list(LARGE)),
                (client.write, own),
                (client.rename_onto, own),
                (client.remove, own),
                (client.replace_directory, own),
            ]
            while not stop.wait(WRITE_INTERVAL_S):
                mutate, files = rng.choices(mutations, (50, 3, 22, 13, 9, 3))[0]
                file = rng.choice(files)
                self._attempt(node, "mutations", mutate, file)
                # A stale read is most likely just after the mutation.
                other = rng.choice([each for each in self._nodes if each not in (node, self.paused)])
                with self._client(other) as reader:
                    self._attempt(other, "reads", reader.read, file)

    def _check(self) -> None:
        """Fails on a wrong result. Keeps only the mutations that can explain a later read."""
        wrong = history.stale_reads([lambda: self._events])
        assert not wrong, f"{len(wrong)} wrong results:\n" + "\n".join(
            f"{history.KIND_NAMES[event.kind]} {PATHS[event.file]}, {age_ns / 1e6:.3f} ms after {event}"
            for _, event, age_ns in wrong[:10]
        )
        mutations, replaced_before_ns = {}, defaultdict(int)
        for event in map(history.Event._make, self._events):
            if event.kind <= ACKNOWLEDGED:
                mutations[event.file, event.value, event.start_ns] = event
            if event.kind == ACKNOWLEDGED:
                replaced_before_ns[event.file] = max(replaced_before_ns[event.file], event.start_ns)
        self._events[:] = [
            event
            for event in mutations.values()
            if (event.end_ns or event.start_ns + LATE_APPLY_NS) >= replaced_before_ns[event.file]
        ]
