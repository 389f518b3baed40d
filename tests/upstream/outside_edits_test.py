"""The real openviking-server with default settings of the storage, on a bucket that other programs write too."""

import contextlib
import http.client
import json
import random
import threading
import time
from collections.abc import Callable

import pytest

from harness import fake_models
from harness.context_history import ContextHistory
from harness.fake_models import FakeModels
from harness.levels import full
from harness.nodes import Node, new_s3_tree
from harness.openviking_environment import RELEASE, Environment
from harness.openviking_server import Api, Server, s3_storage
from harness.production_guide import GATEWAY_HEADERS
from harness.s3_deployed import objects_below, put_objects, send
from harness.s3_proxy import DENIED, Request, S3Proxy, empty_reply, endpoint
from harness.s3_servers import KEY, SECRET, running_minio
from harness.support import FULL, ROOT, stress_seed, wait_until

pytestmark = pytest.mark.integration  # without the mark slow, the cases share one process and one server

PREFIX = "openviking"
ACCOUNT = f"{PREFIX}/default"
# OpenViking refuses ovpacks unless it has a key.
AUTHENTICATION = {"auth_mode": "trusted", "root_api_key": GATEWAY_HEADERS["X-API-Key"]}
HEADERS = GATEWAY_HEADERS | {"X-OpenViking-Role": "admin"}
MCP_HEADERS = HEADERS | {"Accept": "application/json, text/event-stream"}


@pytest.fixture(scope="module")
def store():
    with running_minio() as endpoint:
        yield endpoint


class Proxy(S3Proxy):
    """Denies the first DELETE of each lock file that has DENIED_NAME in its path.

    A test may replace `before_get`, which runs before each GET of a key is forwarded.
    """

    DENIED_NAME = "denied_release"

    def __init__(self, store: str):
        super().__init__(store, self._handle)
        self.denied, self.before_get = set(), lambda request: None

    def _handle(self, request, forward):
        is_release = request.method == "DELETE" and "ovlock" in request.path
        if is_release and self.DENIED_NAME in request.path and request.path not in self.denied:
            self.denied.add(request.path)
            return DENIED
        if request.method == "GET" and not request.query:
            self.before_get(request)
        return forward(request)


@pytest.fixture(scope="module")
def proxy(store):
    with Proxy(store) as started:
        yield started


@pytest.fixture(scope="module")
def server(proxy, tmp_path_factory):
    folder = tmp_path_factory.mktemp("outside_edits")
    environment = Environment(folder / "venv")
    environment.install()
    with FakeModels() as models:
        settings = {"storage": s3_storage(proxy.url, KEY, SECRET, PREFIX), "server": AUTHENTICATION} | models.settings()
        with Server(environment, folder / "server", settings) as started:
            started.headers, started.launcher = HEADERS, ["-P", ROOT / "tests/harness/scripted_requests.py"]
            started.start()
            yield started


def write(api: Api, uri: str, text: str) -> None:
    api.call("POST", "content/write", {"uri": uri, "content": text, "mode": "create", "wait": True})
    api.wait_for_queues()


def tool_call(name: str, **arguments) -> dict:
    return {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": name, "arguments": arguments}}


def edit(api: Api, uri: str, old: str, new: str) -> str:
    """Calls the MCP tool, and returns its reply."""
    body = tool_call("edit", uri=uri, old_string=old, new_string=new, wait=True)
    return Api(api.port, MCP_HEADERS).request("POST", "/mcp", body)[1].decode()


def read(api: Api, name: str) -> str:
    return api.call("GET", "content/read", uri=f"viking://{name}")


def stored(store: str, name: str) -> str | None:
    return objects_below(store, f"{ACCOUNT}/{name}").get("")


def cache_and_add_a_line(server: Server, store: str, name: str) -> None:
    write(server, f"viking://{name}", "one\ntwo\n")
    assert read(server, name) == "one\ntwo\n"
    put_objects(store, {f"{ACCOUNT}/{name}": "one\ntwo\nadded\n"})


def test_edit_keeps_a_line_that_an_s3_client_has_added(server, store):
    cache_and_add_a_line(server, store, name := "resources/notes/edited.md")
    assert '"Edited ' in edit(server, f"viking://{name}", "one", "ONE")
    assert stored(store, name) == "ONE\ntwo\nadded\n"


@pytest.mark.parametrize("way", ["write", "batch-write", full("write after 70 s")])
def test_a_client_that_reads_and_writes_keeps_the_line(server, store, way):
    cache_and_add_a_line(server, store, name := f"resources/notes/{way.replace(' ', '_')}.md")
    change = {"uri": f"viking://{name}", "content": read(server, name).replace("one", "ONE"), "mode": "replace"}
    if way == "batch-write":
        server.call("POST", "content/batch-write", {"root_uri": "viking://resources/notes", "operations": [change]})
    else:
        time.sleep(0 if way == "write" else 70)
        server.call("POST", "content/write", change)
    server.wait_for_queues()
    assert stored(store, name) == "ONE\ntwo\nadded\n"


def test_another_replica_keeps_the_line(server, store):
    """The second process uses the module as a replica does. The read and the write are in different processes."""
    cache_and_add_a_line(server, store, name := "resources/notes/replica.md")
    plugin, parameters = new_s3_tree(store)
    with Node((plugin, parameters | {"prefix": PREFIX}), checks_content=True) as replica:
        replica.call("write", f"/local/default/{name}", read(server, name).replace("one", "ONE").encode())
    assert stored(store, name) == read(server, name) == "ONE\ntwo\nadded\n"


def test_a_changed_file_is_reindexed_appended_to_and_removed(server, store):
    cache_and_add_a_line(server, store, name := "resources/notes/other_calls.md")
    uri = f"viking://{name}"
    assert server.call("POST", "content/reindex", {"uri": uri, "wait": True})["failed_records"] == 0

    read(server, name)
    put_objects(store, {f"{ACCOUNT}/{name}": "again\n"})
    server.call("POST", "content/write", {"uri": uri, "content": "appended\n", "mode": "append", "wait": True})
    assert stored(store, name) == "again\nappended\n"

    read(server, name)
    put_objects(store, {f"{ACCOUNT}/{name}": "once more\n"})
    server.call("DELETE", "fs", uri=uri)
    server.wait_for_queues()
    assert stored(store, name) is None
    assert [task for task in server.call("GET", "tasks") if task["status"] == "failed"] == []


def list_and_upload(server: Server, store: str, directory: str, files: dict[str, str]) -> None:
    """Afterwards the server's cached listing of `directory` lacks the files, whose names are relative to it."""
    server.wait_for_queues()
    server.call("GET", "fs/ls", uri=f"viking://{directory}")
    put_objects(store, {f"{ACCOUNT}/{directory}/{name}": text for name, text in files.items()})


def test_an_import_does_not_take_the_name_of_an_upload(server, store):
    file = server.upload_file("minutes.md", b"# Minutes\nImported.\n")
    list_and_upload(server, store, "resources", {"minutes/minutes.md": "theirs", "minutes/other.md": "other"})
    result = server.call("POST", "resources", {"temp_file_id": file, "wait": True})
    assert result["root_uri"] != "viking://resources/minutes"
    assert objects_below(store, f"{ACCOUNT}/resources/minutes/") == {"minutes.md": "theirs", "other.md": "other"}


def test_an_ovpack_conflicts_with_an_upload(server, store):
    write(server, "viking://resources/packs/source/pack/a.md", "packed")
    status, pack = server.request("POST", "pack/export", {"uri": "viking://resources/packs/source/pack"})
    assert status == 200
    file = server.upload_file("pack.ovpack", pack)
    list_and_upload(server, store, "resources/packs", {"pack/a.md": "theirs"})
    request = {"temp_file_id": file, "parent": "viking://resources/packs", "on_conflict": "fail"}
    assert server.request("POST", "pack/import", request)[0] == 409
    assert stored(store, "resources/packs/pack/a.md") == "theirs"


def test_a_move_without_overwrite_keeps_an_upload(server, store):
    write(server, "viking://resources/notes/old.md", "ours")
    list_and_upload(server, store, "resources/notes", {"new.md": "theirs"})
    webdav = Api(server.port, HEADERS | {"Destination": "/webdav/resources/notes/new.md", "Overwrite": "F"})
    assert webdav.request("MOVE", "/webdav/resources/notes/old.md")[0] == 412
    assert [stored(store, f"resources/notes/{name}.md") for name in ("old", "new")] == ["ours", "theirs"]


def test_an_upload_in_a_new_directory_is_removed(server, store):
    list_and_upload(server, store, "resources", {"removed/a.md": "theirs"})
    server.call("DELETE", "fs", uri="viking://resources/removed/a.md")
    assert stored(store, "resources/removed/a.md") is None


def test_an_uploaded_directory_is_reindexed(server, store):
    list_and_upload(server, store, "resources", {"reindexed/a.md": "theirs"})
    result = server.call("POST", "content/reindex", {"uri": "viking://resources/reindexed", "wait": True})
    assert result["rebuilt_records"] > 0 and result["failed_records"] == 0


def test_a_session_without_archives_needs_no_check_of_its_missing_files(server, proxy):
    """OpenViking 0.5.2 looks for them in 17 places. The smallest count omits the requests of background work."""

    def listings_of_context() -> int:
        proxy.requests.clear()
        server.call("GET", "sessions/young/context")
        return sum(request.path.rstrip("/") == "/tree" for request in proxy.requests)

    server.call("POST", "sessions", {"session_id": "young"})
    server.call("POST", "sessions/young/messages", {"role": "user", "content": "Hello."})
    assert min(listings_of_context() for _ in range(5)) == 0


def test_an_import_ends_although_its_lock_file_stays(server, proxy):
    uri = f"viking://resources/{proxy.DENIED_NAME}"
    server.wait_for_task(server.start_import({"a.md": "Imported."}, uri))
    server.wait_for_queues()
    assert proxy.denied and "action=lock_not_removed" in server.log()
    server.call("DELETE", "fs", uri=uri, recursive="true")


def test_memory_extraction_keeps_the_line(server, store, monkeypatch):
    profile, plain_answer, programs = "user/default/memories/profile.md", fake_models.answer, []

    def answer(request: dict) -> str:
        """Like a real model, it rewrites the profile that its prompt shows."""
        text = plain_answer(request)
        if text != fake_models.NO_MEMORIES:
            return text
        facts = [fact for fact in ("Watches birds", "Added outside") if fact in json.dumps(request)]
        programs.append(f"sdk.set_profile(content={json.dumps('. '.join([*facts, f'Commit {len(programs)}']))})")
        return f"{programs[-1]}\n{text}"

    def commit(message: str) -> None:
        server.call("POST", "sessions/chat/messages", {"role": "user", "content": message})
        server.wait_for_task(server.call("POST", "sessions/chat/commit", {})["task_id"])
        server.wait_for_queues()

    monkeypatch.setattr(fake_models, "answer", answer)
    server.call("POST", "sessions", {"session_id": "chat"})
    commit("Watches birds")
    assert "Watches birds" in read(server, profile)
    put_objects(store, {f"{ACCOUNT}/{profile}": "Added outside\n" + stored(store, profile)})
    commit("I live at the coast.")
    assert f"Commit {len(programs) - 1}" in stored(store, profile) and "Added outside" in stored(store, profile)


# --- The calls of one request ---


def script(api: Api, *steps) -> list:
    """Runs the steps of scripted_requests.py in one request. The server calls back for a step that is a function."""
    callbacks = []

    def as_step(function: Callable[[], object]) -> list[str]:
        callbacks.append(function)
        return ["visit", f"{url}/{len(callbacks) - 1}"]

    with endpoint(lambda request: (callbacks[int(request.path[1:])](), empty_reply(200))[1]) as url:
        status, text = api.request("POST", "/script", json.dumps(steps, default=as_step).encode())
    assert status == 200, text
    return json.loads(text)


class Files:
    """A new directory with files that the server has read. `names` are relative to it."""

    def __init__(self, server: Server, store: str, *names: str):
        self.name, self._store = f"resources/d{time.monotonic_ns()}", store
        self.put(*names, text="old")
        assert script(server, *map(self.read, names)) == ["old"] * len(names)

    def path(self, name: str = "") -> str:
        return f"/local/default/{self.name}/{name}".rstrip("/")

    def read(self, name: str, *flags: str) -> list[str]:
        return ["read", self.path(name), *flags]

    def put(self, *names: str, text: str = "new") -> None:
        put_objects(self._store, {f"{ACCOUNT}/{self.name}/{name}": text for name in names})

    def remove(self, name: str) -> None:
        assert send(self._store, Request("DELETE", f"/tree/{ACCOUNT}/{self.name}/{name}", {}, {}))[0] == 204


def test_the_checks_of_a_request_are_sent_together_up_to_each_missing_path(server, store, proxy, monkeypatch):
    def wait_for_the_others(request: Request) -> None:
        if files.name in request.path:
            with contextlib.suppress(threading.BrokenBarrierError):
                together.wait(10)

    def sends_each_once() -> bool:
        """The request must end within two seconds."""
        together.reset()
        proxy.requests.clear()
        assert script(server, *steps) == ["old", "old", "old", "AGFSNotFoundError", "old", "old"]
        return not together.broken and sum(files.name in request.path for request in proxy.requests) == 6

    files, together = Files(server, store, "a", "b", "c", "d"), threading.Barrier(3)
    steps = [*map(files.read, ["a", "b", "b", "missing", "c", "d"]), ["call", "stat", files.path("absent")]]
    for _ in range(2):
        script(server, ["call", "ls", files.path()], *steps)
    (before,) = script(server, ["counters"])
    monkeypatch.setattr(proxy, "before_get", wait_for_the_others)
    assert wait_until(sends_each_once)
    (after,) = script(server, ["counters"])
    assert all(after[name] >= before[name] + 4 for name in ("early_check", "early_check_used"))


def test_a_request_reuses_its_check_until_it_has_a_reason_not_to(server, store):
    def second_read(steps_of: Callable[[Files], list], *flags: str) -> str:
        files = Files(server, store, "file", "other")
        steps = [files.read("file"), lambda: files.put("file"), *steps_of(files), files.read("file", *flags)]
        return script(server, *steps)[-1]

    assert wait_until(lambda: second_read(lambda files: [files.read("other")]) == "old")
    reasons = {
        "content": lambda files: [lambda: files.put("other"), files.read("other")],
        "content that another request has loaded": lambda files: [
            lambda: (files.put("other"), script(server, files.read("other"))),
            files.read("other"),
        ],
        "absence": lambda files: [lambda: files.remove("other"), files.read("other")],
        "stat": lambda files: [lambda: files.put("sub/new"), ["call", "stat", files.path("sub")]],
        "listing": lambda files: [["call", "ls", files.path()]],
        "search": lambda files: [["call", "grep", files.path("other"), "old"]],
        "lock": lambda files: [["lock", files.path("other"), "exact"], ["unlock"]],
        "write": lambda files: [["write", files.path("other")]],
        "time": lambda files: [lambda: time.sleep(2)],
    }
    assert [reason for reason, steps_of in reasons.items() if second_read(steps_of) != "new"] == []
    assert [second_read(lambda files: [], flag) for flag in ("refresh", "bypass_cache")] == ["new", "new"]


@pytest.mark.parametrize("way", ["write", "read outside a request", "never read"])
def test_a_removal_is_new_although_the_file_was_missing_before(server, store, way):
    files = Files(server, store, "file")
    assert script(server, files.read("flag")) == ["AGFSNotFoundError"]
    if way == "write":
        script(server, ["write", files.path("flag")])
    else:
        files.put("flag")
    if way == "read outside a request":
        assert script(server, ["detached", False, [files.read("flag")]]) == [["new"]]
    steps = [files.read("file"), lambda: (files.put("file"), files.remove("flag")), files.read("flag")]
    first, flag, second = script(server, *steps, files.read("file"))
    assert first == "old" and (flag != "AGFSNotFoundError" or second == "new")  # an early check may have found the flag


def test_the_check_of_a_read_does_not_hide_a_directory_from_a_stat(server, store):
    files = Files(server, store, "file")
    script(server, ["call", "ls", files.path()], files.read("directory"))
    files.put("directory/file")
    steps = [files.read("directory"), ["is_directory", files.path("directory")]]
    assert script(server, *steps)[-1] is True


def exchange(connection: http.client.HTTPConnection, path: str, body: object) -> str:
    connection.request(
        "POST", path, json.dumps(body), MCP_HEADERS | {"Content-Type": "application/json", "X-Request-ID": "1"}
    )
    return connection.getresponse().read().decode()


def as_websocket(connection: http.client.HTTPConnection) -> Callable[[list], list]:
    """Upgrades the connection, and returns a function that runs a script of less than 126 bytes."""

    def run(steps: list) -> list:
        message = json.dumps(steps).encode()
        connection.sock.sendall(bytes([0x81, 0x80 | len(message), 0, 0, 0, 0]) + message)
        return json.loads(replies.read(replies.read(2)[1]))

    headers = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nX-Request-ID: 1\r\n"
    key = "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
    connection.sock.sendall(f"GET /script HTTP/1.1\r\nHost: localhost\r\n{headers}{key}\r\n".encode())
    replies = connection.sock.makefile("rb")
    assert b" 101 " in replies.readline()
    while replies.readline().strip():
        pass
    return run


def test_two_requests_are_never_taken_for_one(server, store):
    """All of them have the same ID and one connection."""

    def assert_each_sees_the_present(read_file: Callable[[], object]) -> None:
        for number in range(3):
            files.put("file", text=(text := f"text{time.monotonic_ns()}"))
            assert text in str(read_file()) and text in str(read_file()), number

    def read_in_a_task_of_an_ended_request() -> str:
        exchange(connection, "/script", [files.read("file"), ["postpone", [files.read("file")]]])
        files.put("file", text="later")
        return exchange(connection, "/script", [["resume"]])

    files = Files(server, store, "file")
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", server.port, timeout=60)) as connection:
        assert_each_sees_the_present(lambda: exchange(connection, "/script", [files.read("file")]))
        mcp_read = tool_call("read", uris=[f"viking://{files.name}/file"])
        assert_each_sees_the_present(lambda: exchange(connection, "/mcp", mcp_read))
        assert "later" in read_in_a_task_of_an_ended_request()
        run = as_websocket(connection)
        assert_each_sees_the_present(lambda: run([files.read("file")]))
    steps = [files.read("file"), lambda: files.put("file"), files.read("file")]
    for is_job in (False, True):
        files.put("file", text="old")
        assert script(server, ["detached", is_job, [files.read("file"), *steps]]) == [["old", "old", "new"]]


@pytest.mark.parametrize("locked, kind", [("file", "exact"), ("", "tree"), ("", "exact")])  # the last as for a session
def test_only_the_holder_of_a_lock_reuses_a_check(server, store, locked, kind):
    def reads_under_the_lock(is_job: bool, *between) -> str:
        files = Files(server, store, "file")
        files.put("file", text="before")
        read_file, others = files.read("file"), []
        steps = [["lock", files.path(locked), kind], read_file, lambda: files.put("file"), *between, read_file]
        steps += [lambda: others.extend(script(server, read_file)), ["unlock"]]
        steps += [lambda: files.put("file", text="after"), read_file]
        results = script(server, ["detached", True, steps])[0] if is_job else script(server, *steps)
        assert (results[0], others, results[2]) == ("before", ["new"], "after")
        return results[1]

    assert wait_until(lambda: reads_under_the_lock(is_job=False) == "before")
    assert wait_until(lambda: reads_under_the_lock(is_job=True) == "before")
    if locked:
        assert reads_under_the_lock(False, lambda: time.sleep(2)) == "new"


def test_only_an_abstract_below_a_listing_or_in_a_job_needs_no_check(server, store):
    def reads_after(steps_of: Callable[[Files], list], is_job: bool | None = None) -> list[str]:
        files = Files(server, store, *names)
        files.put(*names)
        steps = [*steps_of(files), *map(files.read, names)]
        return script(server, *steps) if is_job is None else script(server, ["detached", is_job, steps])[0]

    def listing(files: Files) -> list:
        return [["call", "ls", files.path()]]

    names = ["sub/.abstract.md", "sub/.overview.md", ".abstract.md"]
    assert reads_after(listing) == ["old", "new", "new"]
    assert reads_after(lambda files: [], is_job=True) == ["old", "new", "old"]
    assert reads_after(lambda files: []) == reads_after(listing, is_job=False) == ["new"] * 3


def test_a_repeated_listing_needs_no_request(server, store, proxy):
    def requests_of(work: Callable[[], object]) -> list:
        proxy.requests.clear()
        assert "Listed abstract" in str(work())
        return [request for request in proxy.requests if files.name in request.path]

    files, mcp = Files(server, store, "sub/file"), Api(server.port, MCP_HEADERS)
    files.put("sub/.abstract.md", text="Listed abstract")
    uri = f"viking://{files.name}"
    for work in (
        lambda: server.call("GET", "fs/ls", uri=uri, output="agent"),
        lambda: server.call("GET", "fs/tree", uri=uri, output="agent"),
        lambda: mcp.request("POST", "/mcp", tool_call("tree", uri=uri, include_abstract=True)),
    ):
        assert wait_until(lambda: requests_of(work) == [])


@pytest.mark.parametrize("summary", [".overview.md", ".abstract.md"])
def test_an_edit_of_a_summary_keeps_the_line(server, store, summary):
    """Before 0.6.0, a client can only read a summary."""

    def add_line(line: str) -> None:
        mcp.request("POST", "/mcp", tool_call("tree", uri="viking://resources/summaries", include_abstract=True))
        assert "generated" in read(server, name)
        put_objects(store, {f"{ACCOUNT}/{name}": f"{stored(store, name)}\n{line}\n"})

    directory, mcp = f"resources/summaries/{summary[1:-3]}", Api(server.port, MCP_HEADERS)
    write(server, f"viking://{directory}/page.md", "Text.")
    name = f"{directory}/{summary}"
    add_line("first line")
    assert "first line" in read(server, name)
    if RELEASE >= (0, 6, 0):
        add_line("second line")
        assert '"Edited ' in edit(server, f"viking://{name}", "first line", "FIRST line")
        add_line("third line")
        server.call("POST", "content/write", {"uri": f"viking://{name}", "content": "last line", "mode": "append"})
        assert all(f"{word} line" in stored(store, name) for word in ("FIRST", "second", "third", "last"))


@pytest.fixture(scope="module")
def history(server, store):
    return ContextHistory(server, store, f"{ACCOUNT}/user/default/sessions", "history")


@pytest.fixture
def seed(proxy, monkeypatch):
    """Also delays each check at random, so that the store answers those of one request in any order."""
    delays = random.Random(seed := stress_seed(1))
    monkeypatch.setattr(proxy, "before_get", lambda request: time.sleep(delays.choice([0, 0, 0.03, 0.2])))
    return seed


def test_a_request_sees_the_writes_before_it_and_before_those_that_it_has_seen(server, history, seed):
    (before,), scale = script(server, ["counters"]), 20 if FULL else 1
    counts = history.run(seed, lambda counts: counts["replies"] >= 150 * scale and counts["writes"] >= 30, 120 * scale)
    used = script(server, ["counters"])[0]["early_check_used"] - before["early_check_used"]
    print(dict(counts), f"early checks used: {used}")
    assert (counts["stale"], counts["reordered"]) == (0, 0) and used > 0


@pytest.mark.parametrize("rule, violation", [("sent_after_begin", "stale"), ("drop_after_change", "reordered")])
def test_the_history_fails_without_either_rule(server, history, seed, rule, violation):
    assert script(server, ["disable", rule]) == [True], "this test needs a build with test hooks, such as debug"
    try:
        counts = history.run(seed, lambda counts: counts[violation] >= 3)
    finally:
        script(server, ["disable", None])
    print(dict(counts))
    assert counts[violation] >= 3
