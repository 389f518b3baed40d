"""Starts and controls processes that use the Python module, and checks what they read."""

import contextlib
import copy
import functools
import os
import signal
import subprocess
import sys
import tempfile
import time
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from multiprocessing import Pipe, reduction
from pathlib import Path

from harness import history
from harness.config import HITS, agfs_config
from harness.hosts import Host
from harness.s3_servers import KEY, SECRET
from harness.workers import OURS, worker_env
from harness.workload import FILES

TIMEOUT_S = 180
MIN_HIT_RATIO = 0.6
WINDOW_READS = 500
# Without path locks, writers of one file really overlap, and a killed writer blocks nobody.
UNLOCKED = {"is_unlocked": True}


def wait_for(condition, describe, timeout_s: float = TIMEOUT_S, interval_s: float = 0.1) -> None:
    deadline = time.monotonic() + timeout_s
    while not condition():
        assert time.monotonic() < deadline, f"waited {timeout_s} s: {describe()}"
        time.sleep(interval_s)


def concurrently(scenarios: dict, jobs: int | None = None) -> dict:
    """Runs functions that mostly wait, and returns their results by name. A failure names its scenario."""
    with ThreadPoolExecutor(jobs or len(scenarios)) as pool:
        futures = {name: pool.submit(scenario) for name, scenario in scenarios.items()}
    failed = [name for name, future in futures.items() if future.exception()]
    if failed:
        raise AssertionError(f"failed: {', '.join(failed)}") from futures[failed[0]].exception()
    return {name: future.result() for name, future in futures.items()}


def port_of(endpoint: str) -> int:
    return int(endpoint.rsplit(":", 1)[1])


def new_s3_tree(endpoint: str) -> tuple[str, dict]:
    """The plugin and the parameters of a mount with an unused prefix."""
    return "s3fs", {
        "bucket": "tree",
        "region": "us-east-1",
        "endpoint": endpoint,
        "prefix": uuid.uuid4().hex,
        "access_key_id": KEY,
        "secret_access_key": SECRET,
        "use_path_style": True,
    }


def local_tree(directory: Path) -> tuple[str, dict]:
    directory.mkdir(exist_ok=True)
    return "localfs", {"local_dir": str(directory)}


class Node:
    """A process that mounts `tree` at /local. It is killed at the end of the `with` block.

    `cache` is the section of a RAGFS_CONFIG file; without it, there is no such file. `options` go to the constructor.
    The option `ov_conf` is the path of that file.
    A mount of S3 or a database gets the setting HITS, because a check of each read would hide the faults of the cache
    protocol. With `checks_content`, it has the default instead.
    """

    def __init__(
        self,
        tree: tuple[str, dict],
        host: Host | None = None,
        cache: dict | None = None,
        options: dict | None = None,
        module: Path = OURS,
        checks_content: bool = False,
        **variables: str,
    ):
        needs_setting = tree[0] in ("s3fs", "sqlfs") and module == OURS and not checks_content
        self._parameters = {**(HITS if needs_setting else {}), **tree[1]}
        self.tree, self.host, self._options = tree, host, {"service_name": "openviking", **(options or {})}
        config = agfs_config(cache=cache) if cache else None
        self._variables = {**os.environ, **worker_env(module, config), **(host.variables if host else {}), **variables}
        self._log = tempfile.NamedTemporaryFile("a+", errors="replace")
        self.start()

    def __enter__(self):
        return self

    def __exit__(self, error_type, *_error):
        self.kill()
        if error_type:
            print(f"The log of process {self.pid}, on {self.tree}:\n{self.log()[-3000:]}")

    def start(self) -> None:
        self._connection, other_end = Pipe()
        command = [sys.executable, Path(__file__).with_name("node_process.py"), str(other_end.fileno())]
        spawn = functools.partial(
            subprocess.Popen,
            command,
            env=self._variables,
            pass_fds=[other_end.fileno()],
            stdin=subprocess.DEVNULL,
            stdout=self._log,
            stderr=self._log,
        )
        with other_end:
            self._process = self.host.call(spawn) if self.host else spawn()
        self.pid = self._process.pid
        try:
            self.call("open", self._options, self.tree[0], self._parameters)
        except RuntimeError:
            self.kill()
            raise

    def fork(self) -> "Node":
        """Returns a child of fork() that uses this node's client. Kill it before its parent."""
        child = copy.copy(self)
        child._process, (child._connection, other_end) = None, Pipe()
        with other_end:
            self._connection.send(("fork", ()))
            reduction.send_handle(self._connection, other_end.fileno(), self.pid)
        child.pid = self._reply("fork")
        assert child._reply("fork") == child.pid
        return child

    def exit(self) -> None:
        """Lets the process end normally, and waits for that."""
        self._connection.close()
        assert self._process.wait(TIMEOUT_S) == 0, self.log()

    def kill(self) -> None:
        if not self._connection.closed:
            os.kill(self.pid, signal.SIGKILL)
            self._connection.close()
            if self._process:
                self._process.wait()

    @contextlib.contextmanager
    def stopped(self):
        os.kill(self.pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(self.pid, signal.SIGCONT)

    def call(self, command: str, *arguments):
        """Runs a command of node_process.py. Raises RuntimeError if it fails."""
        self._connection.send((command, arguments))
        return self._reply(command)

    def log(self) -> str:
        return Path(self._log.name).read_text(errors="replace")

    def content(self, path: str) -> bytes | None:
        try:
            return self.call("read", path)
        except RuntimeError as error:
            if "NotFound" not in str(error):
                raise
            return None

    def names(self, path: str) -> set[str]:
        return {entry["name"] for entry in self.call("ls", path)}

    def coordination(self) -> dict:
        return self.call("cache_stats")["coordination"]["/local"]

    def hits(self) -> int:
        """The number of hits that needed no version check."""
        stats = self.call("cache_stats")
        return stats["hits"]

    def is_hit(self, path: str, expected: bytes) -> bool:
        before = self.hits()
        assert self.content(path) == expected
        return self.hits() > before

    def wait_for_hit(self, path: str, expected: bytes) -> None:
        wait_for(lambda: self.is_hit(path, expected), lambda: f"no hit for {path}: {self.call('cache_stats')}")

    def _reply(self, command: str):
        assert self._connection.poll(TIMEOUT_S), f"process {self.pid} does not answer {command}"
        result, error = self._connection.recv()
        if error:
            raise RuntimeError(f"{command}: {error}")
        return result


class Run:
    """Runs the workload (workload.py) on each node. `roots` are the nodes' names for the same directory."""

    def __init__(self, nodes: list[Node], seed: int, roots: list[str] | None = None):
        self.nodes, self._seed = nodes, seed
        self._roots = roots or ["/local"] * len(nodes)
        self._folder = Path(tempfile.mkdtemp())
        self._histories = []
        self._of_killed_nodes = Counter()
        for slot, node in enumerate(nodes):
            self._prepare(node, slot)
        nodes[0].call("workload.populate")
        for node in nodes:
            node.call("workload.start")

    def kill(self, node: Node) -> None:
        self._of_killed_nodes.update(self._counts(node))
        node.kill()

    def restart(self, node: Node) -> None:
        node.start()
        self._prepare(node, self.nodes.index(node))
        node.call("workload.start")

    def advance(self, writers: list[Node] | None = None, readers=(), seconds: float = 0) -> None:
        """Lets the workload run for `seconds`, and until the nodes have made progress. By default, all must write."""
        writers = writers or self.nodes
        goals = [(node, "writes", self._progress(node)["writes"] + 4) for node in writers]
        goals += [(node, "reads", self._progress(node)["reads"] + 100) for node in readers or writers]
        for node in writers:
            node.call("workload.set_hurried", True)
        time.sleep(seconds)
        for node, name, goal in goals:
            wait_for(lambda: self._progress(node)[name] >= goal, lambda: f"no {name} in process {node.pid}")
        for node in writers:
            node.call("workload.set_hurried", False)

    def wait_until_cached(self, mode: str) -> None:
        """Waits until each node has had a window of reads in `mode` that were mostly hits. Mutations continue."""
        windows = {node: self._counts(node) for node in self.nodes}

        def check_windows() -> bool:
            for node, start in list(windows.items()):
                now = self._counts(node)
                reads = now["reads"] - start["reads"]
                if node.coordination()["mode"] != mode:
                    windows[node] = now
                elif reads >= WINDOW_READS:
                    windows[node] = now
                    if now["hits"] - start["hits"] >= MIN_HIT_RATIO * reads:
                        del windows[node]
            return not windows

        wait_for(
            check_windows,
            lambda: f"too few hits in mode {mode}: {[(self._counts(node), node.coordination()) for node in windows]}",
            interval_s=0.25,
        )

    def totals(self) -> Counter:
        """The reads, writes and hits of all nodes."""
        return sum(map(self._counts, self.nodes), self._of_killed_nodes)

    def stop(self) -> list[tuple]:
        """Ends the workload and reads the backend without a cache. Returns the result of history.stale_reads()."""
        for node in self.nodes:
            node.call("workload.stop")
        for node in self.nodes:
            node.call("workload.read_all")
        with Node(self.nodes[0].tree, RAGFS_CACHE="off") as uncached:
            self._prepare(uncached, 0)
            uncached.call("workload.read_all")
        return history.stale_reads([functools.partial(history.load, file) for file in self._histories])

    def finish(self, operations: int = 0) -> Counter:
        """Runs until `operations` are done, mostly as hits. Checks the histories, and returns totals()."""

        def is_enough() -> bool:
            totals = self.totals()
            return totals["reads"] + totals["writes"] >= operations and totals["hits"] >= totals["reads"] / 2

        wait_for(is_enough, self.totals, 10 * TIMEOUT_S)
        stale = self.stop()
        lines = [
            f"{'lost write' if index == len(self._histories) - 1 else 'stale read'} in history {index}: "
            f"{history.KIND_NAMES[event.kind]} {FILES[event.file]}, {age_ns / 1e6:.3f} ms after {event}"
            for index, event, age_ns in stale[:10]
        ]
        assert not stale, f"{len(stale)} wrong results:\n" + "\n".join(lines)
        return self.totals()

    def _prepare(self, node: Node, slot: int) -> None:
        self._histories.append(self._folder / str(len(self._histories)))
        seed = self._seed * 100 + len(self._histories)
        node.call("new_workload", self._roots[slot], slot, str(self._histories[-1]), seed)

    def _progress(self, node: Node) -> dict:
        progress = node.call("workload.progress")
        assert not progress["errors"], f"operations of process {node.pid} failed: {progress['errors']}"
        return progress

    def _counts(self, node: Node) -> Counter:
        progress = self._progress(node)
        return Counter(reads=progress["reads"], writes=progress["writes"], hits=node.hits())


def summary(name: str, totals: Counter) -> str:
    return (
        f"{name}: {totals['reads'] + totals['writes']} operations, {totals['writes']} mutations, "
        f"hit ratio {totals['hits'] / totals['reads']:.3f}, no stale read, no lost write"
    )
