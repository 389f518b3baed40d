"""With the module's default settings, neither a late request nor an old cache entry undoes an acknowledged change.

A history is a text of steps, such as "!write f new; rm f". In a step with "!", a gateway answers the first request
that changes a file with an error, and keeps it. It delivers that request after each later step, so one history covers
all moments. At first, the files `f` and `o` both contain "old", and the cache knows their directory.
"""

import contextlib
import functools
import random
import re
import time
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from harness.config import HITS
from harness.hosts import Host
from harness.nodes import Node, concurrently, new_s3_tree
from harness.s3_deployed import objects_below, put_objects, send
from harness.s3_deviations import both
from harness.s3_faults import AllConditions, Fault
from harness.s3_proxy import Request, S3Proxy
from harness.support import FULL, stress_seed
from harness.workers import config_file

pytestmark = [pytest.mark.integration, pytest.mark.slow]

REVALIDATE_MS = 100
MAX_DELAY_S = 8  # RAGFS assumes 12 s
LATE_REQUESTS = [
    "!write f new; write f next; write f old",
    "!write f old; write f next; write f old",
    "!write f new; !write f next; write f new",
    "!write f new; clear",
    "!write f new; cp o f",
    "!write n new; write n next; rm n",
    "!write f new; peer; write f next; write f old",
    "!write n new; exit; rm n",
    "outside f other; !write f new; write f next; write f other",
]
MORE_LATE_REQUESTS = [
    "!mv f g; write g next",
    "!write f new; host; write f next",
    "!write f new; kill; write f next",
    "!write f new; exit; write f old",
    "!rm f; write f old",
    "!write f new; mv f g",
    "!write f new; write f next; rm f",
    "!write f new; write f old",
    "!write f new; write f next; write f last",
    "!write f new; mv o f",
    "!write f new; !write f next; write f old",
    "!write f new; write f next; peer; write f old",
    "!write f new; peer; rm f",
    "!write f new; close; write f old",
    "!write f new; unmount; write f old",
    "!write f new; forget; write f next; write f old",
    "forget; !write f new; write f next; write f old",
    "!write n new; clear",
    "!write n new; mv n g",
    "!write n new; kill; write n next",
    "!write n new; host; write n next",
    "!cp o n; write n next",
    "!mkdir x; clear",
    "!mkdir x; rm x; write x new",
    "!rm f; write f new",
    "!rm f; exit; write f old",
    "outside f; !write f new; write f next; rm f",
    "outside n other; !write n new; write n other",
    "rm f; !write f old; write f next; rm f",
]
OUTSIDE_CHANGES = [
    "outside f other; write f old",
    "outside f other; write f new; write f next",
    "outside f; write f old",
    "outside f; mkdir f; write f/a new",
    "outside f; write f/a new",
    "outside n other; write n new",
    "outside n other; rm n",
    "outside n other; mv n g",
    "outside n other; clear",
    "outside f other; cp f g",
    "mkdir x; outside x/; write x new",
    "write x/a new; outside x/a; outside x/; write x new",
]


def after_step(objects: dict[str, str], verb: str, name: str = "", text: str = "") -> dict[str, str]:
    """The objects of the directory after a step. `text` is the content, or the name of the target."""
    without = {key: value for key, value in objects.items() if key not in (name, f"{name}/")}
    match verb:
        case "write" | "outside":
            return {**objects, name: text} if text else without
        case "mkdir":
            return {**objects, f"{name}/": ""}
        case "rm":
            return without
        case "mv" | "cp":
            return {**(without if verb == "mv" else objects), text: objects[name]}
    return {} if verb == "clear" else objects


class Gateway:
    """A handler for S3Proxy. If `is_armed`, it fails and keeps the next request that changes a file in `d`."""

    def __init__(self):
        self.is_armed, self._kept = False, []

    def __call__(self, request, forward):
        changes_file = request.method in ("PUT", "DELETE") and "/d/" in request.path and ".ovlock" not in request.path
        if not (self.is_armed and changes_file):
            return forward(request)
        self.is_armed = False
        self._kept.append((time.monotonic(), functools.partial(forward, request)))
        return Fault(is_reset=len(self._kept) > 1, is_applied=False)(request, forward)

    def deliver(self, min_delay_s: float = 0) -> None:
        for sent_s, deliver in list(self._kept):
            if min_delay_s <= time.monotonic() - sent_s < MAX_DELAY_S:
                deliver()


class History:
    """Runs one history on its own prefix and proxy."""

    def __init__(self, minio: str, store, stack: contextlib.ExitStack, **variables: str):
        self._minio, self._stack, self._gateway = minio, stack, Gateway()
        self._tree = new_s3_tree(stack.enter_context(S3Proxy(minio, both(self._gateway, store))).url)
        self._directory = f"{self._tree[1]['prefix']}/d/"
        self._node = stack.enter_context(Node(self._tree, **variables))
        self._submit = stack.enter_context(ThreadPoolExecutor(1)).submit

    def run(self, history: str) -> None:
        expected = {"f": "old", "o": "old"}
        for name, text in expected.items():
            self._step("write", name, text)
        assert self._node.names("/local/d") == {*expected}
        self._node.wait_for_hit("/local/d/f", b"old")
        for step in history.split("; "):
            self._gateway.is_armed, words = step.startswith("!"), step.removeprefix("!").split()
            running = self._submit(self._step, *words)
            while not wait([running], 0.1).done:
                self._gateway.deliver(min_delay_s=MAX_DELAY_S - 1)  # the step waits, so this is the last chance
            running.result()
            assert not self._gateway.is_armed, f"{step} sent no request"
            self._gateway.deliver()
            expected = after_step(expected, *words)
            stored = objects_below(self._minio, self._directory)
            # A write may add the markers of its parents.
            assert {key: text for key, text in stored.items() if text or key in expected} == expected, f"after {step}"
            assert expected or not stored, f"after {step}"
        if words[0] == "write":
            assert self._node.content(f"/local/d/{words[1]}") == words[2].encode()

    def _step(self, verb: str, name: str = "", text: str = "") -> None:
        node, path = self._node, f"/local/d/{name}"
        match verb:
            case "write":
                node.call("ensure_parent_dirs", path)
                node.call("write", path, text.encode())
            case "mkdir" | "rm":
                node.call(verb, path)
            case "mv" | "cp":
                node.call("mv" if verb == "mv" else "copy_within_mount", path, f"/local/d/{text}")
            case "clear":
                node.call("rm", "/local/d", True)
            case "outside" if text:
                put_objects(self._minio, {self._directory + name: text})
            case "outside":
                send(self._minio, Request("DELETE", f"/tree/{self._directory}{name}", {}, {}))
            case "pause":
                time.sleep(2 * REVALIDATE_MS / 1000)
            case "forget":
                node.call("cache_invalidate", "/local")
            case "close":
                node.call("close")
            case "unmount":
                node.call("unmount", "/local")
                node.call("mount", self._tree[0], "/local", HITS | self._tree[1])
            case "exit" | "kill":
                getattr(node, verb)()
                node.start()
            case "peer" | "host":  # the later steps run in a second process
                host = self._stack.enter_context(Host()) if verb == "host" else None
                self._node = self._stack.enter_context(Node(self._tree, host))
            case _:
                raise ValueError(verb)


def random_history(rng: random.Random) -> str:
    """Rewrites with few contents, of which the first and some others fail, and one last step."""
    name = rng.choice("fn")
    writes = [f"write {name} {rng.choice(['old', 'new', 'next'])}" for _ in range(rng.randint(1, 4))]
    steps = [f"!{write}" if number == 0 or rng.random() < 0.3 else write for number, write in enumerate(writes)]
    steps += rng.choice([[], [], ["peer"], ["exit"], ["forget"]])
    last = [f"write {name} old", f"write {name} new", f"rm {name}", f"mv {name} g", f"cp o {name}", "clear"]
    return "; ".join([*steps, rng.choice(last)])


def check_all(histories: list[str], minio: str, enforces_all: bool, **variables: str) -> None:
    def check(history: str) -> None:
        store = AllConditions(minio) if enforces_all else lambda request, forward: forward(request)
        with contextlib.ExitStack() as stack:
            History(minio, store, stack, **variables).run(history)

    concurrently({history: functools.partial(check, history) for history in histories}, jobs=9)


@pytest.mark.parametrize("store", ["minio", pytest.param("all_conditions", marks=pytest.mark.full)])
def test_a_late_request_undoes_no_later_change(store, minio):
    rng = random.Random(stress_seed(1))
    more = [*MORE_LATE_REQUESTS, *(random_history(rng) for _ in range(20))] if FULL else []
    check_all([*LATE_REQUESTS, *more], minio, store == "all_conditions")


@pytest.mark.full
@pytest.mark.parametrize("store", ["minio", "all_conditions"])
def test_a_change_after_an_outside_change_is_stored(store, minio):
    check_all(OUTSIDE_CHANGES, minio, store == "all_conditions")


@pytest.mark.full
@pytest.mark.parametrize("store", ["minio", "all_conditions"])
def test_an_old_entry_neither_refuses_nor_skips_a_change(store, minio):
    histories = [*OUTSIDE_CHANGES, "mkdir x; outside x/; mkdir x"]  # a recent entry does answer mkdir
    histories = [re.sub("(outside [^;]*;)", r"\1 pause;", history) for history in histories]
    config = config_file({"python": {"exclusive": True, "revalidate_ms": REVALIDATE_MS}})
    check_all(histories, minio, store == "all_conditions", RAGFS_CONFIG=config)
