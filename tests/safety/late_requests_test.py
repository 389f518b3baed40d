"""A gateway answers a request with an error, and still delivers it later.

Invariant: that delivery undoes no later mutation. With a working log, only a mutation that it could undo waits.
Each wait takes 12 s, so the scenarios of one test run concurrently.
"""

import contextlib
import functools
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from harness.hosts import Host
from harness.nodes import UNLOCKED, Node, concurrently, new_s3_tree, wait_for
from harness.redis_server import RedisServer
from harness.s3_deployed import objects_below, put_objects, send
from harness.s3_proxy import DENIED, Request, S3Proxy, empty_reply
from harness.support import FULL, stress_seed

pytestmark = pytest.mark.integration

KEPT_S = 11  # a little less than the life of a kept lock
FILE = "/local/f"


class Gateway(contextlib.ExitStack):
    """A new tree behind a proxy. `deviate(request)` may change a request, or return a reply in place of the store's."""

    def __init__(self, store: str, deviate=lambda request: None, reply=empty_reply(500), **parameters):
        super().__init__()
        self.store, self._deviate, self._reply, self._held, self._holds = store, deviate, reply, [], False
        self.proxy = self.enter_context(S3Proxy(store, self._respond))
        plugin, defaults = new_s3_tree(self.proxy.url)
        self.tree, self.prefix = (plugin, defaults | parameters), defaults["prefix"]

    def _respond(self, request, _forward):
        if reply := self._deviate(request):
            return reply
        if self._holds and request.method in ("PUT", "DELETE") and request.path.endswith("/f"):
            self._holds = False
            self._held.append(request)
            return self._reply
        return send(self.store, request)

    def node(self, host: Host | None = None, cache: dict | None = None) -> Node:
        return self.enter_context(Node(self.tree, host, cache, UNLOCKED))

    def hold(self, mutation, *arguments) -> float:
        """Runs a mutation whose first change of the file is held back. Returns its duration in seconds."""
        self._holds, started = True, time.monotonic()
        mutation(*arguments)
        assert not self._holds
        return time.monotonic() - started

    def deliver(self) -> None:
        while self._held:
            send(self.store, self._held.pop(0))

    def deliver_during(self, mutation, *arguments) -> None:
        """Delivers after the mutation, or while it waits."""
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(mutation, *arguments)
            wait([running], 4)
            self.deliver()
        running.result()

    def files(self) -> dict:
        objects = objects_below(self.store, f"{self.prefix}/")
        return {name: objects[name] for name in ("f", "g") if name in objects}


def write(text: str, path: str = FILE):
    return lambda node: node.call("write", path, text.encode())


def remove(node: Node) -> None:
    node.call("rm", FILE)


def move(node: Node) -> None:
    node.call("mv", FILE, "/local/g")


def copy_old(node: Node) -> None:
    write("old", "/local/g")(node)
    node.call("copy_within_mount", "/local/g", FILE)


def each(scenario, cases: dict) -> None:
    concurrently({name: functools.partial(scenario, *case) for name, case in cases.items()})


def test_the_next_write_does_not_wait(minio):
    def scenario(prepare, reply):
        with Gateway(minio, reply=reply) as gateway:
            first, second = gateway.node(), gateway.node()
            write("", "/local/g")(first)
            prepare(gateway, first)
            started = time.monotonic()
            gateway.hold(write("1"), first)
            gateway.hold(write("2"), second)  # the file is not cached after an unknown outcome
            write("3")(first)
            assert time.monotonic() - started < KEPT_S
            gateway.deliver()
            assert (gateway.files()["f"], second.content(FILE)) == ("3", b"3")

    def store_outside(gateway, _node):
        put_objects(minio, {f"{gateway.prefix}/f": "old"})

    def list_only(gateway, node):
        store_outside(gateway, node)
        node.names("/local")

    cases = {
        "cached": (lambda _, node: write("old")(node), empty_reply(500)),
        "known to be absent": (lambda _, node: node.names("/local"), None),
        "unknown and absent": (lambda *_: None, empty_reply(503)),
        "unknown": (store_outside, None),
        "listed": (list_only, empty_reply(502)),
    }
    each(scenario, cases)


def test_a_write_does_not_wait_for_the_marker_of_its_directory(minio):
    failed = []

    def fail_one_marker(request):
        request.headers.pop("if-none-match", None)  # so that mkdir takes an exclusive lock, as on SeaweedFS
        if request.method == "PUT" and request.path.endswith("/d/") and not failed:
            failed.append(request)
            return empty_reply(500)

    with Gateway(minio, fail_one_marker) as gateway:
        first, second = gateway.node(), gateway.node()
        with ThreadPoolExecutor(1) as pool:
            started = time.monotonic()
            creating = pool.submit(first.call, "mkdir", "/local/d")
            wait_for(lambda: failed and "d/" in objects_below(minio, f"{gateway.prefix}/"), first.log)
            write("", "/local/d/f")(second)
            assert time.monotonic() - started < KEPT_S
        creating.result()


@pytest.mark.full
def test_a_mutation_that_could_be_undone_waits(minio):
    def scenario(old, first, second, expected, deviate=lambda request: None):
        with Gateway(minio, deviate) as gateway:
            one, other = gateway.node(), gateway.node()
            write(old or "", FILE if old else "/local/warm")(one)
            assert gateway.hold(first, one) < KEPT_S
            gateway.deliver_during(second, other)
            assert gateway.files() == expected

    cases = {
        "create, remove": (None, write("new"), remove, {}),
        "write, remove": ("old", write("new"), remove, {}),
        "write, move": ("old", write("new"), move, {"g": "new"}),
        "write, restore": ("old", write("new"), write("old"), {"f": "old"}),
        "write, restore by a copy": ("old", write("new"), copy_old, {"f": "old", "g": "old"}),
        "remove, write": ("old", remove, write("new"), {"f": "new"}),
        "copy, write": ("other", copy_old, write("new"), {"f": "new", "g": "old"}),
    }
    each(scenario, cases)


def test_generated_mutations_keep_their_order(minio):
    def scenario(seed):
        choose, content = random.Random(seed), "a"
        with Gateway(minio) as gateway, contextlib.ExitStack() as deliveries:
            nodes = [gateway.node(), gateway.node()]
            write(content)(nodes[0])
            faults = choose.sample(range(6), 3 if FULL else 1)
            for step in range(12):
                text = choose.choice(["a", "b", "c"])
                steps = [(write(text), text)] * 3 + ([(remove, None)] if content else [])
                mutation, content = choose.choice(steps)
                if step in faults:
                    gateway.hold(mutation, choose.choice(nodes))
                    delivery = threading.Timer(choose.uniform(0, 1), gateway.deliver)
                    delivery.start()
                    deliveries.callback(delivery.join)
                else:
                    mutation(choose.choice(nodes))
                time.sleep(choose.uniform(0, 0.2))
                assert choose.choice(nodes).content(FILE) == (content and content.encode()), (seed, step)
            deliveries.close()
            assert gateway.files().get("f") == content, seed

    each(scenario, {str(n): (stress_seed(1) + n,) for n in range(12 if FULL else 4)})


def test_a_failed_condition_of_our_own_refuses_no_write(minio):
    def not_found_as_at_aws(request):
        is_missing = "if-match" in request.headers and send(minio, Request("HEAD", request.path, {}, {}))[0] == 404
        return (404, {}, b"<Error><Code>NoSuchKey</Code></Error>") if is_missing else None

    def deny_if_match(request):
        return DENIED if "if-match" in request.headers and request.path.endswith("/f") else None

    for deviate in (lambda request: None, not_found_as_at_aws, deny_if_match):
        with Gateway(minio, deviate) as gateway:
            node, key = gateway.node(), f"{gateway.prefix}/f"
            assert "f" not in node.names("/local")
            outside_changes = (
                lambda: put_objects(minio, {key: "created"}),
                lambda: put_objects(minio, {key: "replaced"}),
                lambda: send(minio, Request("DELETE", f"/tree/{key}", {}, {})),
            )
            for number, change in enumerate(outside_changes):
                change()
                write(str(number))(node)
                assert (gateway.files(), node.content(FILE)) == ({"f": str(number)}, str(number).encode())


def test_the_writer_waits_if_nothing_else_protects_later_writes(minio):
    def ignore_if_match(request):
        request.headers.pop("if-match", None)

    def scenario(options, hosts=1, cache=None):
        with Gateway(minio, **options) as gateway:
            nodes = [gateway.node(gateway.enter_context(Host()), cache) for _ in range(hosts)]
            for node in nodes * 2:
                write("old")(node)
            assert gateway.hold(write("new"), nodes[0]) > KEPT_S

    cases = {
        "shared": ({}, 1, {"shared": True}),
        "a wrong ETag is accepted": ({"deviate": ignore_if_match},),
        "no common log": ({}, 2),
    }
    each(scenario, cases)


@pytest.mark.full
def test_a_process_that_leaves_the_log_waits(minio):
    def scenario(leave):
        with Gateway(minio) as gateway:
            node = gateway.node()
            write("old")(node)
            gateway.hold(write("new"), node)
            gateway.deliver_during(lambda: remove(leave(gateway, node)))
            assert "f" not in gateway.files()

    def restart_after(*command):
        def leave(gateway, node):
            node.call(*command)
            node.kill()
            return gateway.node()

        return leave

    def exit_without_close(gateway, node):
        node.exit()
        return gateway.node()

    def change_epoch(gateway, node):
        write("", "/local/g")(gateway.node(gateway.enter_context(Host())))
        return node

    cases = {
        "close": (restart_after("close"),),
        "unmount": (restart_after("unmount", "/local"),),
        "exit": (exit_without_close,),
        "new epoch": (change_epoch,),
    }
    each(scenario, cases)


@pytest.mark.full
def test_replicas_keep_the_guard_across_a_new_epoch(minio):
    def scenario(change_epoch, next_writer: int):
        with RedisServer() as redis, Gateway(minio, reply=empty_reply(504)) as gateway:
            cache = {"provider": "redis", "redis": {"endpoints": [redis.url]}}
            replicas = [gateway.node(cache=cache) for _ in range(2)]
            write("old")(replicas[0])
            replicas[1].wait_for_hit(FILE, b"old")
            assert gateway.hold(remove, replicas[0]) < KEPT_S
            delivery = threading.Timer(10, gateway.deliver)
            delivery.start()
            assert replicas[1].content(FILE) is None
            change_epoch(gateway, redis)
            write("new")(replicas[next_writer])
            delivery.join()
            assert gateway.files() == {"f": "new"} and replicas[next_writer].coordination()["epoch_changes"] > 0

    causes = {
        "emptied": lambda _gateway, redis: redis.succeed("FLUSHALL"),
        "stopped": lambda _gateway, redis: redis.kill(),
        "a writer without Redis": lambda gateway, _redis: write("", "/local/other")(gateway.node()),
    }
    each(scenario, {f"{name}, replica {n}": (cause, n) for name, cause in causes.items() for n in range(2)})


def test_the_guard_outlasts_a_new_epoch_during_the_mutation(minio):
    def empty_redis_once(request):
        if request.method == "DELETE" and request.path.endswith("/f") and not delivery.is_alive():
            redis.succeed("FLUSHALL")
            time.sleep(4)  # the process notices, and takes its lock again before the retry
            delivery.start()

    with RedisServer() as redis, Gateway(minio, empty_redis_once, empty_reply(504)) as gateway:
        delivery = threading.Timer(6, gateway.deliver)
        node = gateway.node(cache={"provider": "redis", "redis": {"endpoints": [redis.url]}})
        write("old")(node)
        gateway.hold(remove, node)
        write("new")(node)
        delivery.join()
        assert gateway.files() == {"f": "new"} and node.coordination()["epoch_changes"] > 0


def test_a_write_that_outlives_its_mount_waits_itself(minio):
    is_sent, is_unmounted = threading.Event(), threading.Event()

    def stall_until_unmounted(request):
        if request.method == "PUT" and request.body == b"new":
            is_sent.set()
            assert is_unmounted.wait(60)

    def write_during_unmount():
        node.call("in_thread", "write", FILE, b"new")
        assert is_sent.wait(60)
        node.call("unmount", "/local")
        is_unmounted.set()
        node.call("join")

    with Gateway(minio, stall_until_unmounted) as gateway:
        node = gateway.node()
        write("old")(node)
        assert gateway.hold(write_during_unmount) > KEPT_S


def test_a_kill_or_another_log_loses_no_later_content(minio):
    """Removals and the old content are not protected then; see docs/internals/locks.md."""

    def scenario(old, next_writer):
        with Gateway(minio) as gateway:
            node = gateway.node()
            write(old or "", FILE if old else "/local/g")(node)
            gateway.hold(write("1"), node)
            write("2")(next_writer(gateway, node))
            gateway.deliver()
            assert gateway.files()["f"] == "2"

    def after_kill(gateway, node):
        node.kill()
        return gateway.node()

    def on_other_host(gateway, _node):
        return gateway.node(gateway.enter_context(Host()))

    writers = (after_kill, on_other_host)
    each(scenario, {f"{writer.__name__}, {old}": (old, writer) for writer in writers for old in ("old", None)})
