"""A mutation in S3 is applied once, is not applied, or has an unknown outcome. Its result says which."""

import contextlib
import itertools
import json
import os
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from harness.command import succeeds, try_ragfs
from harness.config import s3_mount
from harness.deployed import server
from harness.hosts import Host
from harness.nodes import Node, new_s3_tree
from harness.s3_deployed import cli, objects_below, put_objects, send, use_keys
from harness.s3_proxy import DENIED, Request, endpoint
from harness.support import FULL, stress_seed, wait_until
from harness.workers import worker_env

pytestmark = pytest.mark.integration

LOST = None
EMPTY_OK = (200, {}, b"")
SLOW_DOWN = (503, {}, b"<Error><Code>SlowDown</Code></Error>")
BAD_REPLIES = (
    LOST,
    EMPTY_OK,
    SLOW_DOWN,
    (503, {}, b""),
    (429, {}, b""),
    (500, {}, b""),
    (200, {}, b"<Error><Code>InternalError</Code></Error>"),
)
LARGE = "x" * (5 << 20) + "end"


class Store:
    """MinIO behind a proxy. Requests are matched by their method and a part of "PATH?QUERY_NAMES"."""

    def __init__(self, direct: str, stack: contextlib.ExitStack):
        self.direct, self.stack, self.rules, self.ignores = direct, stack, [], lambda _: False
        self.url = stack.enter_context(endpoint(self._respond))
        self.in_background = stack.enter_context(ThreadPoolExecutor()).submit

    def _respond(self, request):
        if self.ignores(request):
            request.headers = {name: value for name, value in request.headers.items() if not name.startswith("if-")}
        for rule in list(self.rules):
            method, part, handle = rule
            if request.method == method and part in f"{request.path}?{'&'.join(request.query)}":
                self.rules.remove(rule)
                return handle(request)
        return send(self.direct, request)

    def fail(self, method: str, part: str, reply, is_applied: bool, then=lambda: None) -> None:
        """Answers the next such request with `reply`, after calling `then`."""

        def handle(request):
            if is_applied:
                send(self.direct, request)
            then()
            return reply

        self.rules.append((method, part, handle))

    @contextlib.contextmanager
    def holding(self, method: str, part: str, *call):
        """Starts `call` and yields its future. Its first such request reaches the store after the block."""
        arrived, released = threading.Event(), threading.Event()

        def handle(request):
            arrived.set()
            released.wait()
            return send(self.direct, request)

        self.rules.append((method, part, handle))
        future = self.in_background(*call)
        try:
            assert wait_until(lambda: arrived.is_set() or future.done()) and arrived.is_set(), future.result()
            yield future
        finally:
            released.set()

    def serve(self, host: Host | None = None, attempts: int = 2, **options) -> "Client":
        options["mounts"] = [s3_mount(self.url, prefix="p", part_bytes="5MiB", attempts=attempts)]
        return Client(self.stack.enter_context(host.call(server, **options) if host else server(**options)))

    def files(self) -> dict:
        return objects_below(self.direct, "p/")

    def has_uploads(self) -> bool:
        return b"<UploadId>" in send(self.direct, Request("GET", "/tree", {"uploads": "", "prefix": "p/f"}, {}))[2]


class Client:
    """Each mutation returns "ok", or the status and the body of its error."""

    def __init__(self, served):
        self.served = served

    def _call(self, method: str, target: str, body=None, etag: str = "") -> str:
        status, _, text = self.served.request(method, f"/api/v1/{target}", body, {"If-Match": etag} if etag else {})
        return "ok" if status == 200 else f"{status} {text.decode()}"

    def etag(self, name: str) -> str:
        return self.served.request("GET", f"/api/v1/files?path=/s3/{name}")[1]["ETag"]

    def write(self, name: str, text: str, etag: str = "") -> str:
        return self._call("PUT", f"files?path=/s3/{name}", text, etag)

    def append(self, name: str, text: str, etag: str = "") -> str:
        return self.write(f"{name}&append=true", text, etag)

    def remove(self, name: str, etag: str = "") -> str:
        return self._call("DELETE", f"files?path=/s3/{name}", etag=etag)

    def rename(self, source: str, target: str) -> str:
        return self._call("POST", f"rename?path=/s3/{source}", json.dumps({"newPath": f"/s3/{target}"}))


@pytest.fixture
def store(minio, monkeypatch):
    use_keys(monkeypatch)
    with contextlib.ExitStack() as stack:
        yield Store(minio, stack)


@pytest.mark.parametrize("is_applied", [True, False])
def test_each_request_is_applied_once_whatever_its_reply(store, redis, is_applied):
    # Each request has its own directory, because one that may be in transit keeps its paths locked.
    old = {"f": "old", "d/a": "a", "d/b": "b"}
    steps = [
        ("POST", "?delete", lambda at: client.remove(f"{at}/d&recursive=true"), {"d/a": None, "d/b": None}),
        ("PUT", "/f?", lambda at: client.append(f"{at}/f", "+"), {"f": "old+"}),
        ("PUT", "/f?", lambda at: client.write(f"{at}/f", "new"), {"f": "new"}),
        ("PUT", "/f?", lambda at: client.write(f"{at}/f", "if", client.etag(f"{at}/f")), {"f": "if"}),
        ("DELETE", "/f?", lambda at: client.remove(f"{at}/f"), {"f": None}),
        ("PUT", "/g?", lambda at: client.append(f"{at}/g", "created"), {"g": "created"}),
        ("PUT", "/g?", lambda at: client.rename(f"{at}/f", f"{at}/g"), {"f": None, "g": "old"}),
        ("DELETE", "/f?", lambda at: client.rename(f"{at}/f", f"{at}/g"), {"f": None, "g": "old"}),
    ]
    # Without Redis, each retried request would delay its reply by 12 s.
    client = store.serve(cache={"coordination": {"redis": {"endpoints": [redis.url]}}})
    cases = list(itertools.product(BAD_REPLIES, steps))
    if not FULL:  # every third case still has each reply and each step
        cases = cases[stress_seed(1) % 3 :: 3]
    for at, (reply, (method, part, call, changes)) in enumerate(cases):
        assert [client.write(f"{at}/{name}", text) for name, text in old.items()] == ["ok"] * 3
        store.fail(method, part, reply, is_applied)
        expected = {name: text for name, text in {**old, **changes}.items() if text}
        assert (call(at), objects_below(store.direct, f"p/{at}/"), store.rules) == ("ok", expected, []), (at, reply)


def test_a_request_that_a_gateway_delivers_late_undoes_no_later_change(store, redis):
    cache = {"coordination": {"redis": {"endpoints": [redis.url]}}}
    a, b = (
        store.serve(store.stack.enter_context(Host()), cache=cache, server={"worker_threads": 32}) for _ in range(2)
    )
    races = [
        ("PUT", lambda at: a.append(f"{at}/f", "+"), lambda at: b.remove(f"{at}/f"), {}),
        ("PUT", lambda at: a.write(f"{at}/f", "new"), lambda at: b.remove(f"{at}&recursive=true"), {}),
        ("PUT", lambda at: a.append(f"{at}/f", "+"), lambda at: b.rename(f"{at}/f", f"{at}/g"), {"g": "old+"}),
        ("PUT", lambda at: a.write(f"{at}/f", "v1"), lambda at: b.write(f"{at}/f", "v2"), {"f": "v2"}),
        ("PUT", lambda at: a.append(f"{at}/f", "+"), lambda at: b.write(f"{at}/f", "old"), {"f": "old"}),
        ("DELETE", lambda at: a.remove(f"{at}/f"), lambda at: b.write(f"{at}/f", "new"), {"f": "new"}),
    ]
    replies = [(503, {}, b"<p>No upstream"), (500, {}, b"<Error><Code>InternalError</Code></Error>"), LOST]

    def race(at, reply, method, first, second, expected):
        held = []
        assert a.write(f"{at}/f", "old") == "ok"
        store.rules.append((method, f"/{at}/f?", lambda request: held.append(request) or reply))
        assert first(at) == "ok"
        following = threads.submit(second, at)
        wait([following], 2)  # it finishes now only if nothing excludes it
        send(store.direct, held[0])
        assert (following.result(), objects_below(store.direct, f"p/{at}/")) == ("ok", expected), (at, reply)

    assert a.write("warm", "") == b.append("warm", "+") == a.append("warm", "+") == "ok"
    with ThreadPoolExecutor(32) as threads:
        cases = enumerate(itertools.product(replies, races))
        for result in [threads.submit(race, at, reply, *case) for at, (reply, case) in cases]:
            result.result()


def test_a_late_request_of_a_process_that_exits_undoes_no_later_write(store, tmp_path):
    held, command = [], [*cli(tmp_path, store.url, "p"), "write", "/local/f"]
    store.rules.append(("PUT", "/p/f?", lambda request: held.append(request) or (503, {}, b"")))
    writes = store.in_background(lambda: [succeeds(*command, text) for text in ("1", "2")])
    assert wait_until(lambda: held)
    wait([writes], 6)  # they finish now only if the first does not wait
    send(store.direct, held[0])
    writes.result()
    assert store.files()["f"] == "2"


def test_a_write_that_was_applied_is_not_reported_as_rejected(store):
    client = store.serve()
    assert client.write("f", "") == "ok"
    for reply in ((412, {}, b""), (400, {}, b""), DENIED):
        store.fail("PUT", "/f?", reply, is_applied=True)
        assert client.append("f", "+") == "ok"
    assert store.files() == {"f": "+++"}


def test_the_page_of_a_proxy_is_not_taken_for_content(store):
    replies = {"empty": EMPTY_OK, "none": (204, {}, b""), "page": (200, {}, b"<p>Back soon")}
    put_objects(store.direct, {f"p/{name}": "old" for name in replies})
    client = store.serve()
    for name, reply in replies.items():
        store.fail("GET", f"/{name}?", reply, is_applied=False)
        assert client.served.request("GET", f"/api/v1/files?path=/s3/{name}")[2] == b"old"
        store.fail("GET", f"/{name}?", reply, is_applied=False)
        assert (client.append(name, "+"), store.files()[name], store.rules) == ("ok", "old+", [])
    store.fail("GET", "/page?", (200, {"last-modified": "Wed, 01 Jan 2020 00:00:00 GMT"}, b"<p>"), is_applied=False)
    assert client.append("page", "+") != "ok" and store.files()["page"] == "old+"


def test_names_that_the_store_rejects_do_not_degrade_health(store):
    client = store.serve()
    for name in ("%2B" * 200, ".%20", "..%20"):
        assert client.write(name, "x")[:3] == "400"
        assert "ok" not in (client.append(name, "x"), client.remove(name), client.rename(name, "g"))
    assert not wait_until(lambda: client.served.json("GET", "/health")[1]["problems"], 6)


def test_an_upload_needs_proof_and_is_aborted_without_it(store):
    client = store.serve()
    assert client.write("f", "old") == "ok"
    store.fail("POST", "/f?uploadId", EMPTY_OK, is_applied=False)
    assert "outcome unknown" in store.serve(attempts=1).write("f", LARGE)
    assert store.files() == {"f": "old"} and not store.has_uploads()
    store.fail("POST", "/f?uploadId", EMPTY_OK, is_applied=True)
    assert client.write("f", LARGE) == "ok" and store.files() == {"f": LARGE}

    impatient = store.serve(server={"request_timeout_ms": 5000})
    with store.holding("PUT", "/f?partNumber", impatient.write, "f", LARGE) as writing:
        assert store.has_uploads()
        assert writing.result() != "ok" and not store.has_uploads()


def test_each_interface_says_what_an_error_has_changed(store, tmp_path):
    client = store.serve()
    assert client.write("f", "old") == "ok"
    store.fail("PUT", "/g?", DENIED, is_applied=False)
    refused = client.rename("f", "g")
    assert refused.startswith("403") and "effect" not in refused and store.files() == {"f": "old"}

    store.fail("DELETE", "/f?", DENIED, is_applied=False)
    half_done = client.rename("f", "g")
    assert '"effect":"partial"' in half_done and "repeat the move" in half_done

    store.fail("DELETE", "/f?", DENIED, is_applied=False)
    error = json.loads(try_ragfs(*cli(tmp_path, store.url, "p"), "--json", "mv", "/local/f", "/local/h").stderr)[
        "error"
    ]
    assert error["effect"] == "partial" and "repeat the move" in error["message"]
    assert client.rename("f", "g") == "ok" and store.files() == {"g": "old", "h": "old"}


def test_a_context_write_has_the_effect_of_all_its_files(store):
    client = store.serve()
    body = json.dumps({"path": "/s3/d", "content": "c", "abstract": "a"})
    for denied, effect, stored in (
        (["content", ".abstract"], None, {}),
        (["content"], "partial", {"d/.abstract.md": "a"}),
    ):
        for name in denied:
            store.fail("PUT", f"/d/{name}.md?", DENIED, is_applied=False)
        status, _, reply = client.served.request("POST", "/api/v1/context", body)
        assert (status, json.loads(reply).get("effect")) == (403, effect)
        assert {name: text for name, text in store.files().items() if text} == stored


def test_a_lock_file_with_an_unknown_outcome_is_no_effect_of_the_write(store):
    tree = new_s3_tree(store.url)
    tree[1]["attempts"] = 1
    node = store.stack.enter_context(Node(tree))
    node.call("write", "/local/d/f", b"old")
    store.fail("PUT", ".ovlock", (500, {}, b""), is_applied=False)
    with pytest.raises(RuntimeError, match="(?s)^(?!.*outcome unknown).*500"):
        node.call("write", "/local/d/f", b"new")
    assert objects_below(store.direct, tree[1]["prefix"] + "/")["d/f"] == "old"


def test_a_retry_does_not_undo_later_writes(store, tmp_path):
    first, second = store.serve(), store.serve()
    for later, result in ((16, "ok"), (40, "outcome unknown")):
        assert first.write("f", "") == "ok"
        store.fail("PUT", "/f?", LOST, True, lambda: [second.append("f", "b") for _ in range(later)])
        assert result in first.append("f", "a") and store.files() == {"f": "a" + "b" * later}
    store.fail("PUT", "/f?", SLOW_DOWN, True, lambda: second.append("f", "b"))
    assert first.write("f", "a") == "ok" and store.files() == {"f": "ab"}

    put_objects(store.direct, {f"p/{name}/source": "copied" for name in "abcde"})
    put_objects(store.direct, {f"p/{name}/f": "old" for name in "bcde"})
    options = cli(tmp_path, store.url, "p")

    def check(directory: str, method: str, part: str, command: str) -> None:
        store.fail(method, part, LOST, True, lambda: put_objects(store.direct, {f"p/{directory}/f": command}))
        assert "outcome unknown" in try_ragfs(*options, *command.split()).stderr, command
        assert objects_below(store.direct, f"p/{directory}/")["f"] == command

    # Together, because a command does not exit while its request could still arrive.
    checks = [
        store.in_background(check, "a", "PUT", "/a/f?", "write /local/a/f a"),
        store.in_background(check, "b", "PUT", "/b/f?", "write --append /local/b/f a"),
        store.in_background(check, "c", "PUT", "/c/f?", "cp /local/c/source /local/c/f"),
        store.in_background(check, "d", "DELETE", "/d/f?", "rm /local/d/f"),
        store.in_background(check, "e", "POST", "?delete", "rm -r /local/e"),
    ]
    for running in checks:
        running.result()


def overlap(store: Store, method: str, part: str, first: tuple, second: tuple, seconds: float = 0.5) -> list[str]:
    """Runs `second` while a request of `first` is in transit. Returns "ok" or the status of each."""
    with store.holding(method, part, *first) as running:
        following = store.in_background(*second)
        wait([following], seconds)  # it finishes now only if nothing excludes it
    return [running.result()[:3], following.result()[:3]]


@pytest.mark.parametrize("hosts", ["one_host", "redis"])
def test_races_with_a_delete_whose_condition_is_ignored(store, redis, hosts):
    cache = {"coordination": {"redis": {"endpoints": [redis.url]}}}
    a, b = (
        store.serve(store.stack.enter_context(Host()), cache=cache) if hosts == "redis" else store.serve()
        for _ in range(2)
    )
    assert a.write("f", "old") == "ok"
    etag = a.etag("f")
    assert overlap(store, "DELETE", "/f?", (a.remove, "f", etag), (b.write, "f", "new", etag)) == ["ok", "412"]
    assert a.write("f", "old") == "ok"
    assert overlap(store, "PUT", "/f?", (b.write, "f", "new", etag), (a.remove, "f", etag)) == ["ok", "412"]
    assert overlap(store, "DELETE", "/f?", (a.rename, "f", "d/g"), (b.append, "f", "+")) == ["ok", "ok"]
    assert overlap(store, "PUT", "/f?", (b.append, "f", "+"), (a.rename, "f", "d/h")) == ["ok", "ok"]
    assert overlap(store, "POST", "?delete", (a.rename, "d", "e"), (b.write, "d/g", "later")) == ["ok", "ok"]
    assert store.files() == {"e/g": "new", "e/h": "++", "d/g": "later"}
    assert overlap(store, "PUT", "/d/g?", (b.append, "d/g", "+"), (a.remove, "d/g")) == ["ok", "ok"]
    assert "d/g" not in store.files()


@pytest.mark.parametrize("method, old", [("PUT", "old"), ("POST", LARGE)], ids=["put", "upload"])
def test_appends_on_a_store_that_ignores_their_condition(store, method, old):
    store.ignores = lambda request: request.method == method
    a, b = store.serve(), store.serve()
    assert a.write("f", old) == "ok"
    part = "/f?" if method == "PUT" else "/f?uploadId"
    assert overlap(store, method, part, (a.append, "f", "a"), (b.append, "f", "b"), seconds=2) == ["ok", "ok"]
    assert store.files()["f"].removeprefix(old) == "ab"


def test_conditions_on_appends_and_large_files_hold_across_servers(store):
    a, b = store.serve(server={"max_request_body_bytes": 1 << 20}), store.serve()
    for method, part, write, text in (("PUT", "/f?", a.append, "+"), ("POST", "/f?uploadId", a.write, LARGE)):
        assert a.write("f", "old") == "ok"
        with store.holding(method, part, write, "f", text, a.etag("f")) as writing:
            assert b.write("f", "new") == "ok"
        assert writing.result()[:3] == "412" and store.files() == {"f": "new"}
    assert a.write("f", LARGE, a.etag("f")) == "ok"
    assert overlap(store, "PUT", "/f?", (b.write, "f", "new"), (a.remove, "f", a.etag("f"))) == ["ok", "412"]
    assert a.write("f", LARGE) == a.remove("f", a.etag("f")) == "ok" and store.files() == {}


def test_a_slow_move_keeps_its_lock(store):
    a, b = store.serve(), store.serve()
    assert a.write("f", "old") == "ok"
    assert overlap(store, "DELETE", "/f?", (a.rename, "f", "g"), (b.write, "f", "new"), seconds=14) == ["ok", "ok"]
    assert store.files() == {"f": "new", "g": "old"}


def test_a_stopped_move_loses_its_lock_and_deletes_nothing(store):
    a, b = store.serve(), store.serve()
    assert a.write("f", "same") == "ok"
    with store.holding("PUT", "/g?", a.rename, "f", "g") as moving:
        a.served.process.send_signal(signal.SIGSTOP)
        written = b.write("f", "same")
    a.served.process.send_signal(signal.SIGCONT)
    assert written == "ok" and moving.result() != "ok" and store.files()["f"] == "same"


def test_hosts_without_a_common_lock_are_refused(store, tmp_path):
    a, b = (store.serve(store.stack.enter_context(Host())) for _ in range(2))
    assert [client.write("f", "x") for client in (a, b, a, b)] == ["ok"] * 4
    for message in (a.rename("f", "g"), b.remove("f", b.etag("f"))):
        assert "cache.coordination.redis" in message and "pathlock.provider" in message and store.files() == {"f": "x"}
    succeeds(*cli(tmp_path, store.url, "p", "filesystem"), "mv", "/local/f", "/local/g")
    assert store.files() == {"g": "x"}


def test_doctor_shows_the_conditions(store, tmp_path):
    assert (
        "enforced: If-None-Match on PUT, If-Match on PUT, conditions on multipart uploads; ignored: If-Match on "
        "PUT of a missing key, If-Match on DELETE, ETags in"
    ) in succeeds(*cli(tmp_path, store.url, "p"), "doctor")
    store.ignores = lambda _: True
    assert "enforced: none" in succeeds(*cli(tmp_path, store.url, "p"), "doctor")
    assert store.files() == {}


@pytest.mark.parametrize("provider", ["filesystem", "memory"])
def test_doctor_recommends_a_faster_lock_provider(store, tmp_path, provider):
    report = succeeds(*cli(tmp_path, store.url, "p", provider), "doctor")
    assert ("set pathlock.provider to memory if only one process writes" in report) == (provider == "filesystem")


@pytest.mark.parametrize("provider", ["filesystem", "memory"])
def test_the_start_up_log_recommends_a_faster_lock_provider(store, tmp_path, provider):
    program = f"""
import logging, ragfs_python
logging.basicConfig()
client = ragfs_python.RAGFSBindingClient(config={{"service_name": "t", "pathlock": {{"provider": "{provider}"}}}})
client.mount("s3fs", "/local", {new_s3_tree(store.url)[1]!r})
client.mount("localfs", "/disk", {{"local_dir": "{tmp_path}"}})
"""
    environment = {**os.environ, **worker_env()}
    log = subprocess.run([sys.executable, "-c", program], env=environment, capture_output=True, check=True).stderr
    assert log.count(b"set pathlock.provider to memory if only one process writes") == (provider == "filesystem")


def test_a_release_never_deletes_the_lock_of_the_next_holder(store):
    plugin, parameters = new_s3_tree(store.url)
    with Node((plugin, {**parameters, "prefix": "p"})) as node:

        def lock(name: str) -> tuple[dict, str]:
            lease = node.call("pathlock_acquire_exact", {}, f"/local/{name}", 0.0)
            return lease, lease["lock_paths"][0].removeprefix("/local/")

        lease, file = lock("f")
        token = f"next:{time.time_ns()}:E"
        store.fail("DELETE", file, LOST, True, lambda: put_objects(store.direct, {f"p/{file}": token}))
        node.call("pathlock_release", {}, lease)
        assert store.files()[file] == token

        lease, file = lock("g")
        store.fail("DELETE", file, LOST, is_applied=False)  # it could still arrive, so nobody may hold the lock yet
        node.call("pathlock_release", {}, lease)
        with pytest.raises(RuntimeError, match="LockAcquisitionError"):
            lock("g")
