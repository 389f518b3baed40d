#!/usr/bin/env python3
# Rounds of S3 requests for the writes of openviking-server with default settings, against upstream's module.
"""Counts the rounds of S3 requests that openviking-server needs for its writes; see bench/README.md."""

import argparse
import contextlib
import json
import signal
import statistics
import tempfile
import time
from pathlib import Path

from bench_openviking import print_trace
from delayed_s3 import KEY, SECRET, DelayedBucket, Request
from harness.fake_models import FakeModels
from harness.openviking_environment import Environment
from harness.openviking_server import s3_storage
from openviking_rows import RESOURCES, add_message, create_session, import_files, page
from openviking_servers import RESOURCES_PATH, BenchServer
from paired import in_parallel, print_table, progress

LATENCY_MS = 40  # long enough that requests which are sent together also overlap on a busy machine
FILES_PER_DIRECTORY = 25
SNAPSHOT = "unchanged_snapshot_requests"
TARGETS = {SNAPSHOT: 54, "message": 13, "session": 18, "import": 330, "move": 1200}


def count_rounds(requests: list[Request]) -> int:
    """The length of the longest chain in which each request was sent after the reply to the previous one."""
    rounds, reply_s = 0, 0.0
    for request in sorted(requests, key=lambda request: request.reply_s):
        if request.time_s >= reply_s:
            rounds, reply_s = rounds + 1, request.reply_s
    return rounds


def write_files(root: Path, count: int) -> None:
    for index in range(count):
        directory, number = divmod(index, FILES_PER_DIRECTORY)
        (root / f"d{directory:02}").mkdir(parents=True, exist_ok=True)
        (root / f"d{directory:02}" / f"p{number:02}.md").write_text(page(directory, number))


class Subject:
    """One server with its own prefix in `bucket`. `rounds` and `requests` have the samples of each row."""

    def __init__(self, name: str, work: Path, bucket: DelayedBucket, models: FakeModels, options):
        self.name, self.rounds, self.requests = name, {}, {}
        self._options, self._proxy = options, bucket.proxy()
        self._proxy.latency_ms = 0
        environment = Environment(work / f"venv_{name}")
        if name == "ours":
            environment.install()
        storage = s3_storage(self._proxy.endpoint, KEY, SECRET, prefix=name)
        git = {"s3": {"prefix": f"git-{name}"}}  # by default, the servers would share one repository
        self.server = BenchServer(environment, work / name, {**models.settings(), "storage": storage, "git": git})
        self.server.requests = self._proxy.requests
        for tree in ("kept", "source"):
            bucket.clone("template", f"{name}/{RESOURCES_PATH}/{tree}")

    def run(self, rows: list[str]) -> None:
        self.server.start()
        self.server.wait_for_queues()
        if self._options.trace:
            self.server.command("trace", "calls")
        steps = {
            SNAPSHOT: self._snapshot,
            "message": self._message,
            "session": self._session,
            "import": self._import,
            "move": self._move,
        }
        for row in rows:
            progress(f"{self.name}: {row}")
            steps[row]()

    def _measure(self, row: str, work) -> None:
        """Counts the requests that are sent and answered during work(), except for the polls of the epoch record."""
        self._proxy.latency_ms = self._options.latency_ms
        start_s = time.monotonic()
        if self._options.trace:
            print_trace(f"{row} {self.name}", self.server, work)
        else:
            work()
        end_s = time.monotonic()
        self._proxy.latency_ms = 0
        requests = [
            request
            for request in self._proxy.requests
            if start_s <= request.time_s and request.reply_s <= end_s and request.kind != "epoch"
        ]
        self.rounds.setdefault(row, []).append(count_rounds(requests))
        self.requests.setdefault(row, []).append(len(requests))

    def _snapshot(self) -> None:
        def commit(expected: str) -> None:
            request = {"message": "m", "paths": [f"{RESOURCES}/kept"]}
            result = self.server.call("POST", "snapshot/commit", request)
            assert result["result"] == expected, result

        commit("created")
        self._measure(SNAPSHOT, lambda: commit("noop"))

    def _message(self) -> None:
        create_session(self.server, "chat")
        add_message(self.server, "chat")
        for _ in range(5 if self._options.quick else 15):
            self._measure("message", lambda: add_message(self.server, "chat"))

    def _session(self) -> None:
        create_session(self.server, "first")
        for number in range(5 if self._options.quick else 15):
            self._measure("session", lambda: create_session(self.server, f"s{number}"))

    def _import(self) -> None:
        import_files(self.server, "first", 1, 1)
        for number in range(1 if self._options.quick else 3):
            self.server.wait_for_queues()
            self._measure("import", lambda: import_files(self.server, f"import{number}"))
        self.server.wait_for_queues()

    def _move(self) -> None:
        """Moves a tree that the server has never read."""
        uris = {"from_uri": f"{RESOURCES}/source", "to_uri": f"{RESOURCES}/target"}
        self._measure("move", lambda: self.server.call("POST", "fs/mv", uris))
        query = {"uri": uris["to_uri"], "pattern": "**/p*.md", "node_limit": 2 * self._options.files}
        assert len(self.server.call("POST", "search/glob", query)["matches"]) == self._options.files

    def samples(self) -> dict[str, list[int]]:
        return {row: self.requests[row] if row == SNAPSHOT else rounds for row, rounds in self.rounds.items()}


def medians(samples: dict[str, list[int]]) -> dict[str, int]:
    return {row: statistics.median_high(values) for row, values in samples.items()}


def parse_options():
    parser = argparse.ArgumentParser(prog="bench/run s3_rounds", description=__doc__)
    parser.add_argument("--quick", action="store_true", help="fewer samples, and no import or move by upstream")
    parser.add_argument("--rows", nargs="+", choices=list(TARGETS), default=list(TARGETS))
    parser.add_argument("--files", type=int, default=500, help="in the moved tree and in the snapshot")
    parser.add_argument("--latency-ms", type=int, default=LATENCY_MS, help="the delay of each request")
    parser.add_argument("--trace", action="store_true", help="run only our module; print its calls and S3 requests")
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stops the servers too
    rows = {"ours": options.rows}
    if not options.trace:
        rows["upstream"] = [row for row in options.rows if not (options.quick and row in ("import", "move"))]
    with contextlib.ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        models, bucket = stack.enter_context(FakeModels()), stack.enter_context(DelayedBucket(work / "minio"))
        write_files(work / "template", options.files)
        bucket.upload(work / "template", "template")
        subjects = {name: Subject(name, work, bucket, models, options) for name in rows}
        for subject in subjects.values():
            stack.enter_context(subject.server)
        in_parallel(lambda subject: subject.run(rows[subject.name]), subjects.values())
    ours = subjects["ours"].samples()
    upstream = medians(subjects["upstream"].samples()) if "upstream" in subjects else {}
    requests = medians(subjects["ours"].requests)
    columns = {"ours": medians(ours), "target": TARGETS, "upstream": upstream, "our requests": requests}
    print_table(
        "median rounds",
        {
            row.removeprefix("unchanged_"): {name: values[row] for name, values in columns.items() if row in values}
            for row in ours
        },
    )
    print(
        json.dumps(
            {
                "bench": "s3_rounds",
                **medians(ours),
                "files": options.files,
                "requests": requests,
                **{f"upstream_{row}": value for row, value in upstream.items()},
                "spread": {row: [min(values), max(values)] for row, values in ours.items()},
            }
        )
    )


if __name__ == "__main__":
    main()
