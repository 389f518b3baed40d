"""Random reads and mutations through the HTTP API of several servers, at a limited rate.

The load runs in rounds. Each round's history is checked and then discarded, so memory does not grow with time.
"""

import contextlib
import http.client
import itertools
import json
import random
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from threading import Event, Lock
from time import monotonic_ns

import history
from history import ABSENT, ACKNOWLEDGED, BEGIN, LIST, PRESENT, READ, STAT
from workload import is_move_without_lock

ROOT = "/s3"
NAMES = [".abstract.md", *(f"{number}.md" for number in range(7))]
SIZES = [200, 1000, 4000, 4000, 16_000, 32_000, 64_000, 128_000]
# All servers overwrite the shared and the large files. Only one server mutates each other directory.
SHARED_DIRECTORIES = 12
DIRECTORIES = [*(f"shared{number}" for number in range(SHARED_DIRECTORIES)), "own0", "own1"]
SMALL = range(len(DIRECTORIES) * len(NAMES))
LARGE = {len(SMALL): 900_000, len(SMALL) + 1: 3_000_000}  # sizes below and above the cache's limit for a file
PATHS = [f"{ROOT}/{directory}/{name}" for directory in DIRECTORIES for name in NAMES]
PATHS += [f"{ROOT}/large/{file}" for file in LARGE]
CORRUPT = -2  # a value that nobody writes
READERS_PER_SERVER = 2
READ_INTERVAL_S, WRITE_INTERVAL_S = 0.03, 0.5
LATE_APPLY_NS = 150 * 10**9  # a failed mutation takes effect within this time, or never
TIMEOUT_S = 180


def files_of(directory: int) -> range:
    return range(directory * len(NAMES), (directory + 1) * len(NAMES))


def content(file: int, value: int) -> bytes:
    """Every line has the value, so that a mixture of two writes is noticed."""
    line = b"%04d %058d\n" % (file, value)
    return b"value %020d\n" % value + line * (LARGE.get(file, SIZES[file % len(NAMES)]) // len(line))


class Unavailable(Exception):
    """A request failed in a way that a fault can explain."""


class Client:
    """Uses one connection to one server, and appends to `events`. It belongs to one thread."""

    def __init__(self, server, events: list, values):
        self._connection = http.client.HTTPConnection(server.host, server.port, timeout=TIMEOUT_S)
        self._events, self._values = events, values

    def close(self) -> None:
        self._connection.close()

    def read(self, file: int) -> None:
        data, *times = self._observe("GET", f"files?path={PATHS[file]}")
        value = ABSENT if data is None else int(data[6:26]) if data[6:26].isdigit() else CORRUPT
        self._events.append((READ, file, value if data in (None, content(file, value)) else CORRUPT, *times))

    def stat(self, file: int) -> None:
        reply, *times = self._observe("GET", f"stat?path={PATHS[file]}")
        self._events.append((STAT, file, ABSENT if reply is None else PRESENT, *times))

    def list_directory(self, file: int) -> None:
        directory = file // len(NAMES)
        reply, *times = self._observe("GET", f"directories?path={ROOT}/{DIRECTORIES[directory]}")
        listed = {entry["name"] for entry in json.loads(reply)["files"]} if reply else set()
        self._events += [(LIST, file, PRESENT if name in listed else ABSENT, *times)
                         for file, name in zip(files_of(directory), NAMES)]

    def grep(self, file: int) -> None:
        directory = file // len(NAMES)
        query = {"path": f"{ROOT}/{DIRECTORIES[directory]}", "pattern": "value", "recursive": True}
        reply, *times = self._observe("POST", "grep", json.dumps(query))
        if reply:  # otherwise the directory was being replaced
            found = {match["file"]: int(match["content"][6:]) for match in json.loads(reply)["matches"]}
            self._events += [(READ, file, found.get(PATHS[file], ABSENT), *times) for file in files_of(directory)]

    def write(self, file: int) -> None:
        value = next(self._values)
        with self._changing({file: value}):
            self._store(PATHS[file], content(file, value))

    def remove(self, file: int) -> None:
        with self._changing({file: ABSENT}):
            self._call("DELETE", f"files?path={PATHS[file]}", may_be_absent=True)

    def rename_onto(self, file: int) -> None:
        value = next(self._values)
        self._store(f"{ROOT}/staged/{value}", content(file, value))
        with self._changing({file: value}):
            self._call("POST", f"rename?path={ROOT}/staged/{value}", json.dumps({"newPath": PATHS[file]}))

    def replace_directory(self, file: int) -> None:
        directory, value = file // len(NAMES), next(self._values)
        target, staged = f"{ROOT}/{DIRECTORIES[directory]}", f"{ROOT}/staged/{value}"
        kept = files_of(directory)[::3]
        for file in kept:
            self._store(f"{staged}/{NAMES[file % len(NAMES)]}", content(file, value))
        with self._changing(dict.fromkeys(files_of(directory), ABSENT)):
            self._call("DELETE", f"files?path={target}&recursive=true", may_be_absent=True)
        with self._changing(dict.fromkeys(kept, value)):
            self._call("POST", f"rename?path={staged}", json.dumps({"newPath": target}))

    def _store(self, path: str, data: bytes) -> None:
        self._call("PUT", f"files?path={path}", data)

    @contextlib.contextmanager
    def _changing(self, values: dict[int, int]):
        start_ns = monotonic_ns()
        self._events += [(BEGIN, file, value, start_ns, 0) for file, value in values.items()]
        yield
        end_ns = monotonic_ns()
        self._events += [(ACKNOWLEDGED, file, value, start_ns, end_ns) for file, value in values.items()]

    def _observe(self, *request) -> tuple[bytes | None, int, int]:
        start_ns = monotonic_ns()
        return self._call(*request, may_be_absent=True), start_ns, monotonic_ns()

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
        if response.status >= 500 or (response.status >= 400 and is_move_without_lock(data)):
            raise Unavailable(f"{method} {route}: {response.status} {data[:200]}")
        assert response.status < 300, f"{method} {route}: {response.status} {data[:200]}"
        return data


class Workload:
    """Loads two servers. `counts` has the number of "reads", "mutations" and "failures"."""

    def __init__(self, servers: list, seed: int):
        self.counts, self.last_failure, self.paused = Counter(), None, None
        self._servers, self._random = servers, random.Random(seed)
        self._events, self._values, self._counting = [], itertools.count(1), Lock()

    def populate(self) -> None:
        with self._client(self._servers[0]) as client:
            for file in range(len(PATHS)):
                client.write(file)

    def read_all(self, server) -> None:
        with self._client(server) as client:
            for file in range(len(PATHS)):
                client.read(file)
        self._check()

    @contextlib.contextmanager
    def running(self):
        """One round: runs the load during the block, and then checks its history."""
        stop = Event()
        loops = [(loop, slot) for slot in range(len(self._servers))
                 for loop in [self._write_loop] + [self._read_loop] * READERS_PER_SERVER]
        with ThreadPoolExecutor(len(loops)) as pool:
            futures = [pool.submit(loop, slot, random.Random(self._random.random()), stop) for loop, slot in loops]
            try:
                yield
            finally:
                stop.set()
        for future in futures:
            future.result()
        self._check()

    def _client(self, server):
        return contextlib.closing(Client(server, self._events, self._values))

    def _attempt(self, kind: str, operation, file: int) -> None:
        try:
            operation(file)
        except Unavailable as error:
            kind, self.last_failure = "failures", error
        with self._counting:
            self.counts[kind] += 1

    def _read_loop(self, slot: int, rng: random.Random, stop: Event) -> None:
        with self._client(self._servers[slot]) as client:
            reads = [(client.read, SMALL), (client.read, list(LARGE)), (client.stat, SMALL),
                     (client.list_directory, SMALL), (client.grep, SMALL)]
            while not stop.wait(READ_INTERVAL_S):
                read, files = rng.choices(reads, (82, 0.5, 8, 8, 1.5))[0]
                self._attempt("reads", read, rng.choice(files))

    def _write_loop(self, slot: int, rng: random.Random, stop: Event) -> None:
        shared, own = range(SHARED_DIRECTORIES * len(NAMES)), files_of(SHARED_DIRECTORIES + slot)
        other_server = self._servers[1 - slot]
        with self._client(self._servers[slot]) as client, self._client(other_server) as other:
            mutations = [(client.write, shared), (client.write, list(LARGE)), (client.write, own),
                         (client.rename_onto, own), (client.remove, own), (client.replace_directory, own)]
            while not stop.wait(WRITE_INTERVAL_S):
                mutate, files = rng.choices(mutations, (50, 3, 22, 13, 9, 3))[0]
                file = rng.choice(files)
                self._attempt("mutations", mutate, file)
                if self.paused is not other_server:  # a stale read is most likely just after the mutation
                    self._attempt("reads", other.read, file)

    def _check(self) -> None:
        """Fails on a wrong result. Keeps only the mutations that can explain a later read."""
        wrong = history.stale_reads([lambda: self._events])
        assert not wrong, f"{len(wrong)} wrong results:\n" + "\n".join(
            f"{history.KIND_NAMES[event.kind]} {PATHS[event.file]}, {age_ns / 1e6:.3f} ms after {event}"
            for _, event, age_ns in wrong[:10])
        mutations, replaced_before_ns = {}, defaultdict(int)
        for event in map(history.Event._make, self._events):
            if event.kind <= ACKNOWLEDGED:
                mutations[event.file, event.value, event.start_ns] = event
            if event.kind == ACKNOWLEDGED:
                replaced_before_ns[event.file] = max(replaced_before_ns[event.file], event.start_ns)
        self._events[:] = [event for event in mutations.values()
                           if (event.end_ns or event.start_ns + LATE_APPLY_NS) >= replaced_before_ns[event.file]]
