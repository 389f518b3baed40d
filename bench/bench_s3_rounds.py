#!/usr/bin/env python3
# Rounds of S3 requests for the reads and writes of openviking-server with default settings, against upstream's module.
"""Counts the rounds of S3 requests that openviking-server needs for its reads and writes.

A round is one step of the longest chain of S3 requests in which each was sent after the reply to the previous one. A
proxy delays each request by 40 ms, so that parallel requests overlap. Background requests count too, except for the
polls of the epoch record. A busy machine can only raise the result, and so can a request that waits for a new
connection. A commit archives two messages of a new session, and counts until its reply. The moved tree has 20
directories of 25 files, which the server has never read.

By default, the lock files are in the bucket, and the invalidation log is on the host. The prefix of a row changes that:
  replica_    a replica after its upgrade period, with the cache and the log in Redis
  redis_log_  the log in Redis
  memory_     path locks in memory
  redis_      path locks in Redis
  sqlite_     path locks in SQLite, and the production guide's server on S3; needs OpenViking 0.5.3 or later
  paused_     after 70 s without a request, or 30 s in a turn; the polls of the epoch record count too
  configured_ the user has a user_config.json
  old_        with `content_revalidate_ms: 60000` and no scans, as in a tree that exceeds them. The server lists 20
              directories, whose abstracts it has read 70 s before.
RAGFS_TEST_OPENVIKING selects a virtual environment with another OpenViking, whose locks need other rounds.

These rows have servers with API keys, and the user of agent_turn.py:
  recall, batch  the two requests of a turn. In new_recall, the session has no archives. In slow_recall, each answer of
                 the model takes 3 s.
  context        the context of that session, after a batch. The rows paused_context and configured_context only repeat
                 the read of a session without archives.
  account        creates an account, with default settings and path locks in SQLite, or in memory before 0.5.3

The rows with faults have default settings and no delay. A fault is a 500 or a closed connection, and the store may or
may not have applied the request. MinIO ignores some conditions, such as If-Match on a DELETE. Rows without the prefix
minio_ or upstream_ have a proxy that enforces them all, as AWS does.
  fault_stall_s  Each request of a message fails in turn. The result is the longest time until that message or the next
                 is accepted. With --quick, a read gets only one of the faults, or none on MinIO.
  chat           One request in 200 fails, while 16 sessions get 12 messages each, or 4 with --quick. The result is the
                 messages that the server has refused, lost or stored twice.
"""

import argparse
import contextlib
import functools
import json
import signal
import statistics
import tempfile
import time
from collections import Counter, defaultdict
from pathlib import Path

import agent_turn
from agent_turn import API_KEYS, Conversation, create_account, prepare_user
from bench_openviking import print_trace
from delayed_s3 import CONNECTIONS, KEY, SECRET, DelayedBucket, into_rounds
from fault_rows import FAULT_ROWS, measure_faults
from harness.config import HITS, agfs_config
from harness.delaying_proxy import Request
from harness.fake_models import FakeModels
from harness.openviking_environment import RELEASE, Environment
from harness.openviking_server import s3_storage
from harness.production_guide import S3, WITH_MODULE_FILE, set_up_files
from harness.redis_server import RedisServer
from openviking_rows import RESOURCES, add_message, create_session, import_files, ls, page, write_tree
from openviking_servers import RESOURCES_PATH, BenchServer, redis_section
from paired import in_parallel, print_table, print_targets, progress

LATENCY_MS = 40  # long enough that requests which are sent together also overlap on a busy machine
FILES_PER_DIRECTORY = 25
SNAPSHOT = "unchanged_snapshot_requests"
WRITES = ["message", "session", "commit", "import"]
READS = ["read", "paused_read", "paused_context", "configured_read", "configured_context"]
PAUSE_S = 70
SLOW_MODEL_S = 3
LEARNING_TURNS = 2  # are not measured, because our module checks a file early only after two requests have read it
HAS_NEW_LOCKS = RELEASE >= (0, 5, 3)
TURNS = ["recall", "batch", "context", "new_recall", "slow_recall", "paused_recall", "paused_batch"]
# These servers have API keys. The first serves TURNS, and the second has the production guide's settings.
AGENT, SQLITE_AGENT, ACCOUNTS = "agent", "sqlite_agent", "accounts"
KEYED_ROWS = {
    **{operation: (AGENT, operation) for operation in TURNS},
    **({"sqlite_recall": (SQLITE_AGENT, "recall")} if HAS_NEW_LOCKS else {}),
    "account": (ACCOUNTS, "account"),
}
UPSTREAM_PEERS = {"ours": "upstream", AGENT: "upstream_agent", ACCOUNTS: "upstream_accounts"}  # have equal settings
# The key of each other row has the server, unless that is "ours", and the operation.
ROWS = [
    SNAPSHOT,
    *WRITES,
    "paused_import",
    "move",
    *READS,
    "configured_import",
    "old_ls",
    "replica_message",
    *(f"redis_log_{operation}" for operation in WRITES),
    *"memory_message memory_session memory_import redis_message".split(),
    *("sqlite_message sqlite_session sqlite_import".split() if HAS_NEW_LOCKS else []),
    *KEYED_ROWS,
]
LOCK_PROVIDERS = {"memory": "memory", "redis": "cache", "sqlite": "sqlite"}  # by server; the others have lock files
LOCK_PROVIDERS |= {SQLITE_AGENT: "sqlite", ACCOUNTS: "sqlite" if HAS_NEW_LOCKS else "memory"}
REDIS_LOG = "redis_log"  # this server keeps the invalidation log in Redis; the server "redis" keeps its locks there
REPLICA = "replica"  # has its cache and its log in Redis, and its upgrade period has ended
OLD = "old"  # has no scans, so its entries become old
OLD_TREES = [f"old{number}" for number in range(5)]
LIMITS = {"message": 7, "message_requests": 24, "session": 15, "commit": 35, "import": 230}
if HAS_NEW_LOCKS:
    LIMITS = {"message": 10, "session": 17, "import": 245}
TARGETS = {f"{prefix}{key}": f"<= {limit}" for prefix in ("", f"{REDIS_LOG}_") for key, limit in LIMITS.items()}
TARGETS |= {f"{REPLICA}_{key}": TARGETS[key] for key in LIMITS if key.startswith("message")} | {"move": "<= 600"}
TARGETS |= {"old_ls": "<= 2", "recall": "<= 8", "context": "<= 2", "account_requests_over_upstream": "<= 1"}
if HAS_NEW_LOCKS:
    TARGETS |= {"sqlite_message": "<= 3", "sqlite_session": "<= 4", "sqlite_import": "<= 150", "sqlite_recall": "<= 3"}


def split_key(key: str) -> tuple[str, str]:
    if key in KEYED_ROWS:
        return KEYED_ROWS[key]
    server, _, operation = key.rpartition("_")
    return (server, operation) if server in (*LOCK_PROVIDERS, REDIS_LOG, REPLICA, OLD) else ("ours", key)


def changes_data(request: Request) -> bool:
    return request.kind == "data" and request.text.startswith(("PUT ", "COPY ", "DELETE "))


def print_rounds(title: str, rounds: list[list[Request]]) -> None:
    lines, kinds = [], Counter()
    for number, requests in enumerate(rounds, 1):
        kinds[" + ".join(sorted({f"{request.kind} {request.text.split()[0]}" for request in requests}))] += 1
        lines += [f"{number:5} {request.kind} {request.text[:200]}" for request in requests]
    lines += [f"{count:5} rounds of {kind}" for kind, count in kinds.most_common()]
    print("\n".join([f"== {title}: {len(rounds)} rounds", *lines]), flush=True)


class SlowModels(FakeModels):
    """Each chat completion takes `delay_s`."""

    delay_s = 0

    def wait_while_stalled(self) -> None:
        time.sleep(self.delay_s)


def write_files(root: Path, count: int) -> None:
    for index in range(count):
        directory, number = divmod(index, FILES_PER_DIRECTORY)
        (root / f"d{directory:02}").mkdir(parents=True, exist_ok=True)
        (root / f"d{directory:02}" / f"p{number:02}.md").write_text(page(directory, number))


class Subject:
    """One server with its own prefix in `bucket`. `samples` has the S3 requests of each run of each operation."""

    def __init__(self, name: str, work: Path, bucket: DelayedBucket, settings: dict, ragfs_config: dict, options):
        self.name, self.samples, self.models = name, defaultdict(list), SlowModels()
        settings = self.models.settings() | settings
        self._options, self._bucket, self._proxy = options, bucket, bucket.proxy(latency_ms=0)
        is_upstream = name in UPSTREAM_PEERS.values()
        self._set_up = name.removeprefix("upstream_")
        self._repeats = 15 if not options.quick else 1 if is_upstream else 5
        environment = Environment(work / f"venv_{name}")
        if not is_upstream:
            environment.install()
        storage = s3_storage(self._proxy.endpoint, KEY, SECRET, prefix=name)
        variables, ragfs_yaml = {}, ""
        if name in ("sqlite", SQLITE_AGENT):
            home = work / f"guide_{name}"
            guide, ragfs_yaml = set_up_files(S3, home, self._proxy.endpoint, "", has_memory_locks=False)
            settings, storage, variables = guide | settings, guide["storage"], WITH_MODULE_FILE
            storage["agfs"]["s3"]["prefix"] = name
            # No request waits for the guide's backup, but the proxy would count the mirror's reads as rounds.
            del storage["agfs"]["backups"]
        if self._set_up in LOCK_PROVIDERS:
            storage["agfs"]["pathlock"] = {"provider": LOCK_PROVIDERS[self._set_up]}
        if self._set_up in (AGENT, SQLITE_AGENT, ACCOUNTS):
            settings = settings | {"server": settings.get("server", {}) | API_KEYS}
        if name == REPLICA:
            storage["skip_process_lock"] = True  # as a remote vector store does
            bucket.set_object(f"{name}/.ragfs-s3-takeover", b"")
        git = {"s3": {"prefix": f"git-{name}"}}  # by default, the servers would share one repository
        self.server = BenchServer(
            environment, work / name, {**settings, "storage": storage, "git": git}, ragfs_config, **variables
        )
        if ragfs_yaml:
            (self.server.folder / "ragfs.yaml").write_text(ragfs_yaml)
        self.server.requests = self._proxy.requests
        for tree in ("kept", "source"):
            bucket.clone("template", f"{name}/{RESOURCES_PATH}/{tree}")
        if name == OLD:
            write_tree(work / "resource")
            bucket.upload(work / "resource", "resource")
            for tree in OLD_TREES:
                bucket.clone("resource", f"{name}/{RESOURCES_PATH}/{tree}")

    def start(self) -> None:
        self.server.start()
        if self._set_up in (AGENT, SQLITE_AGENT):
            self._conversation = prepare_user(self.server, create_account(self.server))
        elif self._set_up == ACCOUNTS:
            self._user = create_account(self.server, "first")
            self._user.wait_for_queues()
        else:
            self.server.wait_for_queues()
        if self.name in (REDIS_LOG, REPLICA):
            assert "consistency=redis" in self.server.log(), "the server does not keep its log in Redis"
        if self._options.trace:
            self.server.command("trace", "calls")

    def run(self, operations: list[str]) -> None:
        steps = {
            SNAPSHOT: self._snapshot,
            "message": self._message,
            "session": self._session,
            "commit": self._commit,
            "import": self._import,
            "move": self._move,
            "ls": self._old_ls,
            "account": self._account,
        }
        for operation in operations:
            progress(f"{self.name}: {operation}")
            if operation.startswith("configured_"):
                self._bucket.set_object(f"{self.name}/default/user/default/settings/user_config.json", b"{}")
            if operation in TURNS:
                self._turn(operation)
            elif operation in READS:
                self._read(operation)
            elif operation.endswith("_import"):
                self._import(operation)
            else:
                steps[operation]()

    def counts(self, operation: str) -> list[int]:
        """The rounds of each run. For the snapshot, these are the requests."""
        return [len(sample if operation == SNAPSHOT else into_rounds(sample)) for sample in self.samples[operation]]

    def median_run(self, operation: str) -> list[Request]:
        counts = self.counts(operation)
        return self.samples[operation][counts.index(statistics.median_high(counts))]

    def _measure(self, operation: str, work) -> None:
        """Keeps the requests that are sent and answered during work(), except for the polls of the epoch record."""
        self._proxy.latency_ms = self._options.latency_ms
        start_s = time.monotonic()
        if self._options.trace:
            print_trace(f"{operation} {self.name}", self.server, work)
        else:
            work()
        end_s = time.monotonic()
        self._proxy.latency_ms = 0
        self.samples[operation].append(
            [
                request
                for request in self._proxy.requests
                if start_s <= request.time_s
                and request.reply_s <= end_s
                and (request.kind != "epoch" or operation.startswith("paused_"))
            ]
        )

    def _snapshot(self) -> None:
        def commit(expected: str) -> None:
            request = {"message": "m", "paths": [f"{RESOURCES}/kept"]}
            result = self.server.call("POST", "snapshot/commit", request)
            assert result["result"] == expected, result

        commit("created")
        self._measure(SNAPSHOT, lambda: commit("noop"))

    def _read(self, operation: str) -> None:
        """Repeats the read of a file, or of a session's context."""
        if operation.endswith("read"):
            request = functools.partial(self.server.call, "GET", "content/read", uri=f"{RESOURCES}/kept/d00/p00.md")
        else:
            create_session(self.server, operation)
            add_message(self.server, operation)
            request = functools.partial(self.server.call, "GET", f"sessions/{operation}/context")
        request()
        is_paused = operation.startswith("paused_")
        for _ in range(1 if is_paused else self._repeats):
            time.sleep(PAUSE_S * is_paused)
            self._measure(operation, request)

    def _turn(self, operation: str) -> None:
        """Takes whole turns, and measures one of their requests."""
        conversation, is_paused = self._conversation, operation.startswith("paused_")
        if operation == "new_recall":
            conversation = Conversation(conversation.api, "new")
            conversation.prepare(archives=0)
            conversation.turn()
        self.models.delay_s = SLOW_MODEL_S * (operation == "slow_recall")
        first = conversation.context if operation == "context" else conversation.recall
        for _ in range(LEARNING_TURNS):
            first()
            conversation.batch()
        for _ in range(1 if is_paused else self._repeats):
            for request in (first, conversation.batch):
                if operation.endswith(request.__name__):
                    time.sleep(agent_turn.PAUSE_S * is_paused)
                    self._measure(operation, request)
                else:
                    request()
        self.models.delay_s = 0

    def _account(self) -> None:
        for number in range(3 if self._options.quick else 7):
            self._measure("account", functools.partial(create_account, self.server, f"account{number}"))
            self._user.wait_for_queues()

    def _old_ls(self) -> None:
        for tree in OLD_TREES:
            ls(self.server, tree)
        time.sleep(PAUSE_S)
        for tree in OLD_TREES:
            self._measure("ls", functools.partial(ls, self.server, tree))

    def _message(self) -> None:
        create_session(self.server, "chat")
        add_message(self.server, "chat")
        for _ in range(self._repeats):
            self._measure("message", lambda: add_message(self.server, "chat"))

    def _session(self) -> None:
        create_session(self.server, "first")
        for number in range(self._repeats):
            self._measure("session", lambda: create_session(self.server, f"s{number}"))

    def _commit(self) -> None:
        """Commits two messages of a new session. The extraction of memories follows the reply, so it does not count."""

        def commit() -> None:
            tasks.append(self.server.call("POST", f"sessions/{session}/commit", {})["task_id"])

        tasks = []
        for number in range(4 if self._options.quick else 8):
            create_session(self.server, session := f"committed{number}")
            for _ in range(2):
                add_message(self.server, session)
            if number == 0:
                commit()  # makes the server import the code of a commit
            else:
                self._measure("commit", commit)
            self.server.wait_for_task(tasks.pop())
            self.server.wait_for_queues()

    def _import(self, operation: str = "import") -> None:
        import_files(self.server, f"before_{operation}", 1, 1)
        for number in range(1 if self._options.quick else 3):
            self.server.wait_for_queues()
            time.sleep(PAUSE_S * operation.startswith("paused_"))
            self._measure(operation, lambda: import_files(self.server, f"{operation}{number}"))
        self.server.wait_for_queues()

    def _move(self) -> None:
        """Moves a tree that the server has never read."""
        uris = {"from_uri": f"{RESOURCES}/source", "to_uri": f"{RESOURCES}/target"}
        self._measure("move", lambda: self.server.call("POST", "fs/mv", uris))
        query = {"uri": uris["to_uri"], "pattern": "**/p*.md", "node_limit": 2 * self._options.files}
        assert len(self.server.call("POST", "search/glob", query)["matches"]) == self._options.files


def parse_options():
    parser = argparse.ArgumentParser(
        prog="bench/run s3_rounds", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--quick", action="store_true", help="fewer samples, and no commit, import or move by upstream")
    parser.add_argument("--rows", nargs="+", choices=[*ROWS, *FAULT_ROWS], default=[*ROWS, *FAULT_ROWS])
    parser.add_argument("--files", type=int, default=500, help="in the moved tree and in the snapshot")
    parser.add_argument("--latency-ms", type=int, default=LATENCY_MS, help="the delay of each request")
    parser.add_argument("--only-ours", action="store_true", help="start upstream's module only for the row `account`")
    parser.add_argument("--show-rounds", action="store_true", help="run only our module; print each round's requests")
    parser.add_argument("--trace", action="store_true", help="run only our module; print its calls and S3 requests")
    return parser.parse_args()


def plan(rows: list[str], options) -> dict[str, list[str]]:
    """The operations of each server."""
    operations = defaultdict(list)
    for server, operation in map(split_key, rows):
        operations[server].append(operation)
        is_slow = options.quick and operation.endswith(("commit", "import", "move"))
        is_omitted = options.trace or options.show_rounds or (options.only_ours and operation != "account")
        if server in UPSTREAM_PEERS and not (is_omitted or is_slow):
            operations[UPSTREAM_PEERS[server]].append(operation)
    return operations


def summarize(rows: list[str], subjects: dict[str, Subject], options) -> dict:
    """Prints the table of rounds, and returns its part of the result."""
    result, table = {"floor": {}, "spread": {}}, {}
    for key in rows:
        server, operation = split_key(key)
        counts, requests = subjects[server].counts(operation), subjects[server].median_run(operation)
        if options.show_rounds:
            print_rounds(key, into_rounds(requests))
        result[key], result["spread"][key] = statistics.median_high(counts), [min(counts), max(counts)]
        if operation != SNAPSHOT:
            result[f"{key}_requests"] = len(requests)
            result["floor"][key] = len(into_rounds(list(filter(changes_data, requests))))
        if (peer := subjects.get(UPSTREAM_PEERS.get(server))) and (theirs := peer.counts(operation)):
            result[f"upstream_{key}"] = statistics.median_high(theirs)
            if operation == "account":
                our_count, their_count = (
                    statistics.median_high(map(len, subject.samples[operation])) for subject in (subjects[server], peer)
                )
                result |= {"account_requests": our_count, "upstream_account_requests": their_count}
                result["account_requests_over_upstream"] = round(our_count / their_count, 3)
        table[key.removeprefix("unchanged_")] = {
            "ours": result[key],
            "floor": result["floor"].get(key, ""),
            "upstream": result.get(f"upstream_{key}", ""),
            "our requests": result.get(f"{key}_requests", len(requests)),
        }
    print_table("median rounds", table)
    return result


def measure_rounds(rows: list[str], work: Path, bucket: DelayedBucket, options) -> dict:
    operations, subjects = plan(rows, options), {}
    write_files(work / "template", options.files if {SNAPSHOT, "move"} & {*rows} else 1)
    bucket.upload(work / "template", "template")
    with contextlib.ExitStack() as stack:
        for name in operations:
            settings, ragfs_config = {}, {}
            if name == "redis":
                settings["cache"] = redis_section(stack.enter_context(RedisServer()))
            if name == REPLICA:
                url = stack.enter_context(RedisServer()).url
                ragfs_config = agfs_config(cache={"provider": "redis", "redis": {"endpoints": [url]}})
            if name == OLD:
                ragfs_config = {"python": HITS, **agfs_config(cache={"scan_requests_per_minute": 0})}
            if name == REDIS_LOG:
                log = {"redis": {"endpoints": [stack.enter_context(RedisServer()).url]}}
                ragfs_config = agfs_config(cache={"coordination": log})
            subjects[name] = Subject(name, work, bucket, settings, ragfs_config, options)
            stack.enter_context(subjects[name].models)
            stack.enter_context(subjects[name].server)
        in_parallel(Subject.start, subjects.values())
        in_parallel(lambda subject: subject.run(operations[subject.name]), subjects.values())
    return summarize(rows, subjects, options)


def main() -> None:
    options = parse_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stops the servers too
    result = {"bench": "s3_rounds", "files": options.files, **CONNECTIONS}
    with contextlib.ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        models, bucket = stack.enter_context(FakeModels()), stack.enter_context(DelayedBucket(work / "minio"))
        if rows := [row for row in options.rows if row in ROWS]:
            result |= measure_rounds(rows, work, bucket, options)
        if rows := [row for row in options.rows if row in FAULT_ROWS]:
            result |= measure_faults(rows, work / "faults", bucket.endpoint, models, options.quick)
    print_targets(result, TARGETS)
    print(json.dumps(result))


if __name__ == "__main__":
    main()
