"""The real openviking-server with default settings of the storage, on a bucket that other programs write too."""

import json
import time

import pytest

from harness import fake_models
from harness.fake_models import FakeModels
from harness.levels import full
from harness.nodes import Node, new_s3_tree
from harness.openviking_environment import Environment
from harness.openviking_server import Api, Server, s3_storage
from harness.production_guide import GATEWAY_HEADERS
from harness.s3_deployed import objects_below, put_objects
from harness.s3_proxy import DENIED, S3Proxy
from harness.s3_servers import KEY, SECRET, running_minio

pytestmark = pytest.mark.integration  # without the mark slow, the cases share one process and one server

PREFIX = "openviking"
ACCOUNT = f"{PREFIX}/default"
# OpenViking refuses ovpacks unless it has a key.
AUTHENTICATION = {"auth_mode": "trusted", "root_api_key": GATEWAY_HEADERS["X-API-Key"]}
HEADERS = GATEWAY_HEADERS | {"X-OpenViking-Role": "admin"}


@pytest.fixture(scope="module")
def store():
    with running_minio() as endpoint:
        yield endpoint


class Proxy(S3Proxy):
    """Denies the first DELETE of each lock file that has DENIED_NAME in its path."""

    DENIED_NAME = "denied_release"

    def __init__(self, store: str):
        super().__init__(store, self._handle)
        self.denied = set()

    def _handle(self, request, forward):
        is_release = request.method == "DELETE" and "ovlock" in request.path
        if is_release and self.DENIED_NAME in request.path and request.path not in self.denied:
            self.denied.add(request.path)
            return DENIED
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
            started.headers = HEADERS
            started.start()
            yield started


def write(api: Api, uri: str, text: str) -> None:
    api.call("POST", "content/write", {"uri": uri, "content": text, "mode": "create", "wait": True})
    api.wait_for_queues()


def edit(api: Api, uri: str, old: str, new: str) -> str:
    """Calls the MCP tool, and returns its reply."""
    tool = {"name": "edit", "arguments": {"uri": uri, "old_string": old, "new_string": new, "wait": True}}
    body = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": tool}
    client = Api(api.port, HEADERS | {"Accept": "application/json, text/event-stream"})
    return client.request("POST", "/mcp", body)[1].decode()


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
