"""Invariant: an outage of the store that is shorter than its budget fails no call, and changes no result.

Once the budget is used up, calls fail fast. The scenarios of one test run concurrently, because they mostly wait.
"""

import contextlib
import functools
import random
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.command import PROGRAM, try_ragfs
from harness.nodes import Node, concurrently, new_s3_tree, wait_for
from harness.s3_deployed import MEMORY_LOCKS, cli, objects_below, use_keys
from harness.s3_deviations import both
from harness.s3_faults import AllConditions
from harness.s3_outages import REFUSALS, REPLIES, Outage
from harness.s3_proxy import S3Proxy
from harness.s3_servers import minio_process
from harness.support import FULL, reserved_port, stress_seed

pytestmark = [pytest.mark.integration, pytest.mark.slow]

LOCKS = {"lock files": {}, "memory locks": MEMORY_LOCKS}
OUTAGE_S = 10 if FULL else 5
PROMPT_S = 20  # a third of the budget


class Model:
    """Makes random calls in /local/NAME, and compares their results with the expected files."""

    def __init__(self, node: Node, name: str, seed: int):
        self.node, self.directory, self.random = node, f"/local/{name}", random.Random(seed)
        self.files, self.steps = {}, 0

    def step(self) -> None:
        self.steps += 1
        name, text = f"f{self.steps}", f"text {self.steps}"
        old = self.random.choice(sorted(self.files)) if self.files else None
        path, old_path = f"{self.directory}/{name}", f"{self.directory}/{old}"
        match self.random.choice(["create", "rewrite", "move", "remove", "read", "list"]) if old else "create":
            case "create":
                self.node.call("write", path, text.encode())
                self.files[name] = text
            case "rewrite":  # as OpenViking adds a message
                lease = self.node.call("pathlock_acquire_exact", {}, old_path, 60)
                self.files[old] = self.node.content(old_path).decode() + text
                write = {"path": old_path, "data": self.files[old].encode(), "ctx": {"lease_ref": lease["lease_ref"]}}
                self.node.call("with_keywords", "write", write)
                self.node.call("pathlock_release", {}, lease)
            case "move":
                self.node.call("mv", old_path, path)
                self.files[name] = self.files.pop(old)
            case "remove":
                self.node.call("rm", old_path)
                del self.files[old]
            case "read":
                assert self.node.content(old_path) == self.files[old].encode()
            case "list":
                assert {name for name in self.node.names(self.directory) if "ovlock" not in name} == {*self.files}

    def run_through(self, outage) -> None:
        """Makes calls before, during and after `outage()`."""
        for _ in range(5):
            self.step()
        with ThreadPoolExecutor(1) as pool:
            ongoing = pool.submit(lambda: (time.sleep(self.random.uniform(0, 0.2)), outage()))
            while not ongoing.done():
                self.step()
        ongoing.result()
        self.step()

    def check_stored(self, store: str) -> None:
        stored = objects_below(store, f"{self.node.tree[1]['prefix']}/{self.directory.removeprefix('/local/')}/")
        assert {name: text for name, text in stored.items() if name.startswith("f")} == self.files


def test_a_short_outage_is_only_a_delay(minio):
    def scenario(kind: str, options: dict, seed: int):
        outage = Outage()
        # On MinIO itself, a lock file whose DELETE has failed blocks its path until it expires.
        with S3Proxy(minio, both(outage, AllConditions(minio))) as proxy:
            with Node(new_s3_tree(proxy.url), options=options) as node:
                model = Model(node, "d", seed)
                model.run_through(lambda: outage.last(kind, OUTAGE_S))
                model.check_stored(minio)
                assert "the storage has failed for" not in node.log()

    seeds = random.Random(stress_seed(1))
    concurrently(
        {
            f"{kind}, {locks}, run {run}": functools.partial(scenario, kind, options, seeds.getrandbits(32))
            for kind in REPLIES
            for locks, options in LOCKS.items()
            for run in range(5 if FULL else 1)
        },
        jobs=8,
    )


@pytest.mark.full
def test_a_restart_of_the_store_is_only_a_delay(tmp_path):
    with reserved_port() as port, minio_process(tmp_path, port) as store, contextlib.ExitStack() as stack:
        url, seed = f"http://127.0.0.1:{port}", stress_seed(1)
        nodes = [stack.enter_context(Node(new_s3_tree(url), options=MEMORY_LOCKS)) for _ in range(4)]
        models = [Model(node, "d", seed + number) for number, node in enumerate(nodes)]

        def restart():
            store.stop()
            time.sleep(OUTAGE_S)
            store.start()

        began = threading.Barrier(len(models), restart)  # the last model restarts the store, and the others wait
        concurrently({str(n): functools.partial(model.run_through, began.wait) for n, model in enumerate(models)})
        for model in models:
            model.check_stored(url)


@pytest.mark.full
def test_a_move_outlasts_refused_connections(tmp_path):
    """Its exclusive lock needs the epoch record before each request."""
    with reserved_port() as port, minio_process(tmp_path, port) as store:
        url = f"http://127.0.0.1:{port}"
        with Node(new_s3_tree(url), options=MEMORY_LOCKS) as node:
            for number in range(200):
                node.call("write", f"/local/a/f{number}", b"x")
            prefix = node.tree[1]["prefix"]
            node.call("in_thread", "mv", "/local/a", "/local/b")
            wait_for((tmp_path / "data/tree" / prefix / "b").exists, node.log, interval_s=0.001)
            store.stop()
            time.sleep(10)
            store.start()
            node.call("join")
            assert len(node.names("/local/b")) == 200 and "a" not in node.names("/local")


def seconds_until_failure(node: Node, *call) -> float:
    started = time.monotonic()
    with pytest.raises(RuntimeError, match="502"):
        node.call(*call)
    return time.monotonic() - started


@pytest.mark.full
def test_the_limits_of_the_wait(minio, tmp_path, monkeypatch):
    use_keys(monkeypatch)

    @contextlib.contextmanager
    def failing_node(**parameters):
        outage = Outage()
        with S3Proxy(minio, outage) as proxy:
            plugin, defaults = new_s3_tree(proxy.url)
            with Node((plugin, defaults | parameters)) as node:
                node.call("write", "/local/f", b"old")
                with outage.ongoing("502"):
                    yield node
                wait_for(lambda: node.call("health")["status"] == "healthy", node.log)
                assert node.content("/local/f") == b"old"

    def calls_fail_fast_after_the_budget():
        with failing_node(stall_timeout_ms=6_000) as node:
            assert seconds_until_failure(node, "write", "/local/f", b"new") >= 17
            assert seconds_until_failure(node, "write", "/local/f", b"new") < 17
            assert seconds_until_failure(node, "read", "/local/g") < 17
            wait_for(lambda: "the storage has failed for 15 s" in node.log(), node.log)
            assert node.log().count("action=long_outage") == 1

    def a_refusal_is_not_repeated_but_reported(kind: str):
        outage = Outage()
        with S3Proxy(minio, outage) as proxy, Node(new_s3_tree(proxy.url)) as node:
            node.call("write", "/local/f", b"old")
            with outage.ongoing(kind):
                started = time.monotonic()
                with pytest.raises(RuntimeError):
                    node.call("write", "/local/f", b"new")
                assert time.monotonic() - started < PROMPT_S
                state = 'degraded reason="the credentials' if kind == "AccessDenied" else "down"
                wait_for(lambda: f"name=/local state={state}" in node.log(), node.log, PROMPT_S)
                assert "long_outage" not in node.log()
            wait_for(lambda: "action=long_outage" in node.log(), node.log)
            [line] = [line for line in node.log().splitlines() if "action=long_outage" in line]
            assert "restart OpenViking" in line and "reindex" in line

    def one_attempt_is_one_attempt():
        with failing_node(attempts=1) as node:
            assert seconds_until_failure(node, "write", "/local/f", b"new") < PROMPT_S

    def health_is_prompt_while_a_call_waits():
        with failing_node() as node:
            node.call("in_thread", "write", "/local/g", b"new")
            wait_for(lambda: "name=/local state=down" in node.log(), node.log, PROMPT_S)
            assert node.call("health")["status"] == "unhealthy"

    def a_wrong_endpoint_fails_at_the_start(kind: str):
        outage, started = Outage(), time.monotonic()
        with S3Proxy(minio, outage) as proxy, outage.ongoing(kind):
            with pytest.raises(RuntimeError):
                Node(new_s3_tree(proxy.url))
            folder = tmp_path / kind
            folder.mkdir()
            assert try_ragfs(*cli(folder, proxy.url, "p"), "doctor").returncode != 0
        assert time.monotonic() - started < 2 * PROMPT_S

    def ctrl_c_ends_the_wait():
        outage = Outage()
        with S3Proxy(minio, outage) as proxy:
            command = ["env", "--default-signal=INT", PROGRAM, *cli(tmp_path, proxy.url, "q"), "shell"]
            with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as shell:
                print("write /local/f text\ncat /local/f", file=shell.stdin, flush=True)
                assert shell.stdout.read(1)
                with outage.ongoing("502"):
                    print("write /local/f new", file=shell.stdin, flush=True)
                    shell.stdin.close()
                    wait_for(lambda: outage.failed > 10, lambda: outage.failed)
                    shell.send_signal(signal.SIGINT)
                    shell.wait(PROMPT_S)

    scenarios = [
        calls_fail_fast_after_the_budget,
        one_attempt_is_one_attempt,
        health_is_prompt_while_a_call_waits,
        ctrl_c_ends_the_wait,
    ]
    at_start = {kind: functools.partial(a_wrong_endpoint_fails_at_the_start, kind) for kind in ("502", "503", "reset")}
    refusals = {kind: functools.partial(a_refusal_is_not_repeated_but_reported, kind) for kind in REFUSALS}
    concurrently({scenario.__name__: scenario for scenario in scenarios} | at_start | refusals)


def test_an_exit_does_not_wait_for_its_locks(minio):
    def scenario(idle_s: float):
        is_hanging, ended = threading.Event(), threading.Event()

        def hang(request, forward):
            return ended.wait() and None if is_hanging.is_set() else forward(request)

        with S3Proxy(minio, hang) as proxy, Node(new_s3_tree(proxy.url)) as node, contextlib.ExitStack() as stack:
            stack.callback(ended.set)
            for number in range(4):
                node.call("pathlock_acquire_tree", {}, f"/local/d{number}")
            is_hanging.set()
            time.sleep(idle_s)
            started = time.monotonic()
            node.exit()
            assert time.monotonic() - started < 15

    # With the epoch lease, after its end, and during a renewal of the locks.
    concurrently({f"after {idle_s} s": functools.partial(scenario, idle_s) for idle_s in (0, 5, 11)})
