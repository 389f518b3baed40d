#!/usr/bin/env python3
# Waits and request costs of the Python module on a bucket with two million objects, and on PostgreSQL. Needs root.
"""Measures whether hits last at production size. It runs in real time, as agents return to a file after minutes.

The bucket has two million objects, four in each directory. tests/harness/synthetic_s3.py computes them. A request takes
15 ms, and a full page of a listing 100 ms more. One request in a hundred takes 2 s. The Python module has OpenViking's
settings and `exclusive: true`, which is meant for a tree of this size. It reads 2,000 scattered files once, and then
two a second. Another process writes a file beside them once a second, which a reader checks at once. A read has waited
if it took at least 15 ms, and its process got a reply from the storage in that time.

Each row has its own storage. These rows count minutes 2 to 5:
  steady               one reader
  postgres             one reader, on a database that holds only the files that are read, with 15 ms per round trip
  eight_readers        the requests of eight readers that share the two reads a second, at the prices of S3 Standard in
                       us-east-1
  real_server          openviking-server, which also gets a message every 5 s and one import
  default_...          the same four rows without `exclusive: true`
  sessions             one reader without `exclusive: true` and without a writer, which serves the sessions of
                       fleet_sessions.py. It has read their files a minute before. A request has waited if any of its
                       calls has.
These count minutes 2 and 3 of one reader:
  restart              with a cache disk, stopped and started
  new_host             with a Redis that another host has filled
  after_weekend        with a Redis whose entries are three days old; a process under faketime stores them after the
                       reader has started
  after_outside_write  just after it has noticed a PUT of another program
The others:
  after_import         the first minute after a third process has written 100,000 files of new resources, in five
                       threads and without delays or lock files
  limited_tree         the requests of a tree of 10 nodes and of its prefetches, in a reader that has just started

confirmation_mib is the largest growth of a reader's anonymous memory in restart and new_host. It includes buffers and
the files that were read.

openviking-server is too slow to be judged by time. S3 therefore holds the requests for a call's directory and its
ancestors until the call returns. The call has waited if that takes 1.5 s. server_dollars extrapolates all requests of
four minutes to a month. It thus includes an import every four minutes, and more checks of listings than their budget
allows in the long run.

For a short trial, pass --keys 40000 --files 100 --imported 1000 --minute-s 3.
"""

import argparse
import contextlib
import json
import random
import re
import signal
import statistics
import tempfile
import threading
import time
from pathlib import Path

from delayed_s3 import CONNECTIONS
from fleet_server import real_server
from fleet_sessions import CONCURRENT_SESSIONS, TURN_INTERVAL_S, plan_turns, user_key_at
from fleet_storage import LATENCY_S, PREFIX, UNDELAYED_CLIENT, Bucket, DelayedDatabase, dollars_per_month, key_at
from harness.database_servers import serve_postgresql
from harness.hosts import Host
from harness.nodes import UNLOCKED, Node, wait_for
from harness.redis_server import RedisServer
from harness.s3_servers import put
from harness.support import ROOT
from harness.synthetic_s3 import GENERATED
from harness.workers import worker_env
from paired import in_parallel, progress, ticks
from report_sections import FLEET_ROWS

READ_INTERVAL_S, WRITE_INTERVAL_S = 0.5, 1
REWRITTEN_FILES, WRITTEN_NAME = 10, "written.md"
FILES_PER_CALL = 1000
THREE_DAYS_AGO = {
    "LD_PRELOAD": "/usr/$LIB/faketime/libfaketimeMT.so.1",
    "FAKETIME": "-3d",
    "NO_FAKE_STAT": "1",
    "FAKETIME_DONT_FAKE_MONOTONIC": "1",
}


def path_at(number: int) -> str:
    return "/local" + key_at(number).removeprefix(PREFIX)


class Process(Node):
    """A process with the Python module, whose requests to `storage` are those of the client `name`. Thread-safe."""

    def __init__(self, storage: Bucket | DelayedDatabase, name: str, exclusive: bool, **settings):
        self.name, self._storage, self._lock = name, storage, threading.Lock()
        plugin, parameters = storage.mount(name)
        tree = plugin, parameters | ({"exclusive": True} if exclusive else {})
        super().__init__(tree, PYTHONPATH=f"{worker_env()['PYTHONPATH']}:{ROOT / 'bench'}", **settings)

    def run(self, function: str, *arguments):
        with self._lock:
            return self.call("run", "fleet_calls", function, *arguments)

    def has_waited(self, start_s: float, end_s: float) -> bool:
        """Whether a call between these times has waited for the storage."""
        return end_s - start_s >= LATENCY_S and any(
            start_s < reply_s < end_s for reply_s in self._storage.reply_times_s(self.name)
        )

    def memory_mib(self) -> float:
        return int(re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{self.pid}/status").read_text())[1]) / 1024


class Fleet:
    """The processes of one row, on storage of their own. `stack` stops them."""

    def __init__(self, stack: contextlib.ExitStack, options, storage: Bucket | DelayedDatabase):
        self._stack, self._minute_s, self._exclusive = stack, options.minute_s, options.exclusive
        self.storage = stack.enter_context(storage)
        self.paths = [path_at(number) for number in random.sample(range(options.keys), options.files)]
        self.stale_reads = 0
        self.growth_mib = 0  # the most that a reader's memory has grown during measure()

    def start(self, name: str, **settings) -> Process:
        return self._stack.enter_context(Process(self.storage, name, self._exclusive, **settings))

    def start_warm(self, name: str, **settings) -> Process:
        reader = self.start(name, **settings)
        assert reader.run("read_all", self.paths) == {GENERATED.data}
        return reader

    def import_files(self, paths: list[str]) -> None:
        importer = self.start(UNDELAYED_CLIENT, options=UNLOCKED)
        for first in range(0, len(paths), FILES_PER_CALL):
            importer.run("write_all", paths[first : first + FILES_PER_CALL], GENERATED.data)
        importer.call("close")

    def measure(self, readers: list[Process], writer: Process, first_minute: int, last_minute: int) -> float:
        """Reads and writes until the end of `last_minute`. Returns the share of waits since `first_minute`."""
        from_s, seconds = (first_minute - 1) * self._minute_s, last_minute * self._minute_s
        return in_parallel(
            lambda task: task(),
            [lambda: self._read(readers, from_s, seconds), lambda: self._write(readers, writer, seconds)],
        )[0]

    def _read(self, readers: list[Process], from_s: float, seconds: float) -> float:
        time.sleep(random.uniform(0, READ_INTERVAL_S))  # the rows share the CPUs, so they should not read together
        initial_mib, waits = {reader: reader.memory_mib() for reader in readers}, []
        for at_s in ticks(READ_INTERVAL_S, seconds):
            reader = random.choice(readers)
            data, start_s, end_s = reader.run("timed_read", random.choice(self.paths))
            assert data == GENERATED.data
            self.growth_mib = max(self.growth_mib, round(reader.memory_mib() - initial_mib[reader], 1))
            if at_s >= from_s:
                waits.append(reader.has_waited(start_s, end_s))
        return round(statistics.fmean(waits), 3)

    def _write(self, readers: list[Process], writer: Process, seconds: float) -> None:
        """Alternately creates a file beside one that is read, and rewrites one. A reader then reads it at once."""
        for number, _ in enumerate(ticks(WRITE_INTERVAL_S, seconds)):
            neighbour = random.choice(self.paths[:REWRITTEN_FILES] if number % 2 else self.paths)
            path, data = f"{neighbour.rpartition('/')[0]}/{WRITTEN_NAME}", b"%020d" % time.monotonic_ns()
            writer.call("with_context", "write", path, data)
            self.stale_reads += random.choice(readers).run("timed_read", path)[0] != data


def waits_and_cost(stack: contextlib.ExitStack, options, reader_count: int) -> tuple[float, float, int]:
    """Returns the share of reads that wait, the readers' dollars a month, and the number of stale reads."""
    fleet = Fleet(stack, options, Bucket(options.keys))
    writer = fleet.start("writer")
    readers = in_parallel(fleet.start_warm, [f"reader{number}" for number in range(reader_count)])
    from_s = time.monotonic() + options.minute_s
    waited = fleet.measure(readers, writer, 2, 5)
    # The reads of the written files only look for stale results, and are not a part of the load.
    requests = [
        request
        for request in fleet.storage.requests
        if request.time_s >= from_s and request.client != writer.name and WRITTEN_NAME not in request.key
    ]
    return waited, dollars_per_month(requests, time.monotonic() - from_s), fleet.stale_reads


def steady(stack: contextlib.ExitStack, _work: Path, options) -> dict:
    waited, cost, stale_reads = waits_and_cost(stack, options, 1)
    cost_key = "steady_dollars" if options.exclusive else "dollars"
    return {"steady_waited": waited, cost_key: cost, "stale_reads": stale_reads}


def sessions(stack: contextlib.ExitStack, _work: Path, options) -> dict:
    bucket = stack.enter_context(Bucket(options.keys, user_key_at))
    reader = stack.enter_context(Process(bucket, "reader", exclusive=False))
    turns = plan_turns(options.keys, 5 * options.minute_s)
    reader.run("call_all", sorted({call for turn in turns for request in turn for call in request}))
    time.sleep(options.minute_s)
    from_s, waits = time.monotonic() + options.minute_s, []
    schedule = ticks(TURN_INTERVAL_S / CONCURRENT_SESSIONS, 5 * options.minute_s)
    for at_s, turn in zip(schedule, turns, strict=True):
        for request in turn:
            times_s = reader.run("timed_calls", request)
            if at_s >= options.minute_s:
                waits.append(any(reader.has_waited(*call_s) for call_s in times_s))
    requests = [request for request in bucket.requests if request.time_s >= from_s]
    return {
        "sessions_waited": round(statistics.fmean(waits), 3),
        "sessions_dollars": dollars_per_month(requests, time.monotonic() - from_s),
    }


def postgres(stack: contextlib.ExitStack, work: Path, options) -> dict:
    database = DelayedDatabase(stack.enter_context(contextlib.contextmanager(serve_postgresql)(work)))
    fleet = Fleet(stack, options, database)
    writer = fleet.start("writer")
    fleet.import_files(fleet.paths)
    database.latency_s = LATENCY_S
    waited = fleet.measure([fleet.start_warm("reader")], writer, 2, 5)
    return {"postgres_waited": waited, "stale_reads": fleet.stale_reads}


def eight_readers(stack: contextlib.ExitStack, _work: Path, options) -> dict:
    waited, cost, stale_reads = waits_and_cost(stack, options, 8)
    return {"dollars_8_processes": cost, "waited_8_processes": waited, "stale_reads": stale_reads}


def restart(stack: contextlib.ExitStack, work: Path, options) -> dict:
    fleet = Fleet(stack, options, Bucket(options.keys))
    writer = fleet.start("writer")
    reader = fleet.start_warm("reader", cache={"embedded": {"disk": {"directories": [str(work)]}}})
    reader.call("close")
    reader.kill()
    reader.start()
    waited = fleet.measure([reader], writer, 2, 3)
    return {"restart_waited": waited, "confirmation_mib": fleet.growth_mib, "stale_reads": fleet.stale_reads}


def new_host(stack: contextlib.ExitStack, _work: Path, options) -> dict:
    fleet = Fleet(stack, options, Bucket(options.keys))
    cache = {"provider": "redis", "redis": {"endpoints": [stack.enter_context(RedisServer()).url]}}
    writer = fleet.start_warm("writer", cache=cache)
    waited = fleet.measure([fleet.start("reader", cache=cache, host=stack.enter_context(Host()))], writer, 2, 3)
    return {"new_host_waited": waited, "confirmation_mib": fleet.growth_mib, "stale_reads": fleet.stale_reads}


def after_weekend(stack: contextlib.ExitStack, _work: Path, options) -> dict:
    """A process whose clock is three days behind fills the Redis of a running reader, whose floor does not rise."""
    fleet = Fleet(stack, options, Bucket(options.keys))
    cache = {"provider": "redis", "redis": {"endpoints": [stack.enter_context(RedisServer()).url]}}
    reader = fleet.start("reader", cache=cache)
    reader.call("with_context", "write", f"/local/{WRITTEN_NAME}", b"starts the epoch")
    reader.wait_for_hit(path_at(0), GENERATED.data)
    writer = fleet.start("writer", cache=cache)
    floor_rises = reader.coordination()["floor_rises"]
    fleet.start_warm("friday", cache=cache, **THREE_DAYS_AGO).call("close")
    time.sleep(options.minute_s)  # the other rows of this stage list their buckets first
    assert reader.coordination()["floor_rises"] == floor_rises, "this would measure a restart"
    assert reader.call("cache_stats")["counters"]["scan_requests"] == 0, "the reader has scanned too early"
    waited = fleet.measure([reader], writer, 2, 3)
    assert reader.call("cache_stats")["counters"]["revalidated"], "the entries were not old; install faketime"
    return {"after_weekend_waited": waited, "stale_reads": fleet.stale_reads}


def after_outside_write(stack: contextlib.ExitStack, _work: Path, options) -> dict:
    fleet = Fleet(stack, options, Bucket(options.keys))
    writer, reader = fleet.start("writer"), fleet.start_warm("reader")
    path = fleet.paths.pop()
    put(f"{fleet.storage.endpoint}/tree/{PREFIX}{path.removeprefix('/local')}", b"of another program")
    wait_for(lambda: reader.content(path) and "action=outside_change" in reader.log(), reader.log, 120, interval_s=1)
    return {"after_outside_write_waited": fleet.measure([reader], writer, 2, 3), "stale_reads": fleet.stale_reads}


def after_import(stack: contextlib.ExitStack, _work: Path, options) -> dict:
    fleet = Fleet(stack, options, Bucket(options.keys))
    writer, reader = fleet.start("writer"), fleet.start_warm("reader")
    fleet.import_files([path_at(options.keys + number) for number in range(options.imported)])
    return {"after_import_waited": fleet.measure([reader], writer, 1, 1), "stale_reads": fleet.stale_reads}


def limited_tree(stack: contextlib.ExitStack, _work: Path, options) -> dict:
    fleet = Fleet(stack, options, Bucket(options.keys))
    reader = fleet.start("reader")
    start_s = time.monotonic()
    assert len(reader.call("with_context", "tree_directory", "/local", False, 10)) == 10
    time.sleep(3)  # the prefetches that the call has started count too
    return {
        "limited_tree_requests": sum(
            request.time_s >= start_s and not request.is_epoch for request in fleet.storage.requests
        )
    }


def with_defaults(row):
    """The same row without `exclusive: true`. Its name and its keys start with "default_"."""

    def run(stack: contextlib.ExitStack, work: Path, options) -> dict:
        result = row(stack, work, argparse.Namespace(**vars(options) | {"exclusive": False}))
        return {key if key == "stale_reads" else f"default_{key}": value for key, value in result.items()}

    run.__name__ = f"default_{row.__name__}"
    return run


# The rows of one stage mostly sleep, so they run at the same time.
STAGES = [
    [limited_tree, steady, postgres, eight_readers],
    [restart, new_host, after_weekend, after_outside_write],
    [after_import],
    [*(with_defaults(row) for row in (steady, postgres, eight_readers)), sessions],
    [real_server],
    [with_defaults(real_server)],
]


def run_row(row, options) -> dict:
    with contextlib.ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()), "work")
        work.mkdir()
        result = row(stack, work, options)
    progress(f"{row.__name__}: {result}")
    return result


def main() -> None:
    names = [row.__name__ for stage in STAGES for row in stage]
    parser = argparse.ArgumentParser(
        prog="bench/run fleet", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--quick", action="store_true", help="omit the rows with the real server")
    parser.add_argument("--rows", nargs="+", choices=names, default=names)
    parser.add_argument("--keys", type=int, default=2_000_000, help="the number of objects in the bucket")
    parser.add_argument("--files", type=int, default=2000, help="how many of them are read")
    parser.add_argument("--imported", type=int, default=100_000, help="the number of files that after_import writes")
    parser.add_argument("--minute-s", type=float, default=60, help="shortens the phases, but not the timers of RAGFS")
    parser.set_defaults(exclusive=True)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    selected = set(options.rows) - ({"real_server", "default_real_server"} if options.quick else set())
    results = []
    for stage in STAGES:
        if rows := [row for row in stage if row.__name__ in selected]:
            results += in_parallel(lambda row: run_row(row, options), rows)
    summary = {
        key: (sum if key == "stale_reads" else max)(result.get(key, 0) for result in results)
        for row in results
        for key in row
    }
    print(f"\n{'':30}{'ragfs':>9}")
    for row in FLEET_ROWS:
        if row.key in summary:
            print(f"{row.key:30}{summary[row.key]:>9}")
    print(json.dumps({"bench": "fleet", "keys": options.keys, "files": options.files, **CONNECTIONS, **summary}))


if __name__ == "__main__":
    main()
