"""The real openviking-server with an unchanged ov.conf, on a bucket that other programs write too."""

import json
import time

import pytest

from harness import fake_models, upstream
from harness.fake_models import FakeModels
from harness.levels import full
from harness.nodes import Node, new_s3_tree
from harness.openviking_environment import Environment
from harness.openviking_server import Api, Server, s3_storage
from harness.s3_deployed import objects_below, put_objects
from harness.s3_servers import KEY, SECRET, running_minio

pytestmark = [pytest.mark.integration, pytest.mark.slow]

PREFIX = "openviking"
ACCOUNT = f"{PREFIX}/default"


@pytest.fixture(scope="module")
def store():
    with running_minio() as endpoint:
        yield endpoint


@pytest.fixture(scope="module")
def server(store, tmp_path_factory):
    folder = tmp_path_factory.mktemp("outside_edits")
    environment = Environment(folder / "venv")
    environment.install()
    with FakeModels() as models:
        settings = {"storage": s3_storage(store, KEY, SECRET, PREFIX)} | models.settings()
        with Server(environment, folder / "server", settings) as started:
            started.start()
            yield started


def write(api: Api, uri: str, text: str) -> None:
    api.call("POST", "content/write", {"uri": uri, "content": text, "mode": "create", "wait": True})
    api.wait_for_queues()


def edit(api: Api, uri: str, old: str, new: str) -> str:
    """Calls the MCP tool, and returns its reply."""
    tool = {"name": "edit", "arguments": {"uri": uri, "old_string": old, "new_string": new, "wait": True}}
    body = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": tool}
    return Api(api.port, {"Accept": "application/json, text/event-stream"}).request("POST", "/mcp", body)[1].decode()


@pytest.mark.parametrize("pause_s", [2, full(70)])
def test_edit_keeps_a_line_that_an_s3_client_has_added(server, store, pause_s):
    name = f"resources/notes/after_{pause_s}.md"
    write(server, f"viking://{name}", "one\ntwo\n")
    assert server.call("GET", "content/read", uri=f"viking://{name}") == "one\ntwo\n"
    put_objects(store, {f"{ACCOUNT}/{name}": "one\ntwo\nadded\n"})
    time.sleep(pause_s)

    reply = edit(server, f"viking://{name}", "one", "ONE")
    if pause_s < 60:
        assert "resource is busy" in reply
        assert f"action=edit_refused path=/local/default/{name}" in server.log()
        assert objects_below(store, f"{ACCOUNT}/{name}") == {"": "one\ntwo\nadded\n"}
        reply = edit(server, f"viking://{name}", "one", "ONE")
    assert '"Edited ' in reply
    assert objects_below(store, f"{ACCOUNT}/{name}") == {"": "ONE\ntwo\nadded\n"}


def test_messages_commits_memories_and_summaries_are_never_refused(server, store, monkeypatch):
    """Before each step, the server caches its files, and upstream's module then rewrites all of them."""
    folder, profile, facts = "viking://resources/birds", "viking://user/default/memories/profile.md", []
    plain_answer = fake_models.answer

    def answer(request: dict) -> str:
        text = plain_answer(request)
        return f"sdk.set_profile(content={json.dumps(facts[-1])})\n{text}" if text == fake_models.NO_MEMORIES else text

    def add_message(text: str) -> None:
        server.call("POST", "sessions/chat/messages", {"role": "user", "content": text})

    def commit(fact: str) -> None:
        facts.append(fact)
        server.wait_for_task(server.call("POST", "sessions/chat/commit", {})["task_id"])
        server.wait_for_queues()
        assert fact in objects_below(store, f"{ACCOUNT}/user/default/memories/profile.md")[""]

    def rewrite_cached_files() -> None:
        for _ in ("miss", "hit"):
            server.call("GET", "sessions/chat/context")
            server.call("GET", "content/read", uri=profile)
            for summary in ("abstract", "overview"):
                server.call("GET", f"content/{summary}", uri=folder)
        for below in ("user/default/sessions/chat/", "user/default/memories/", "resources/birds/"):
            for name, text in objects_below(store, f"{ACCOUNT}/{below}").items():
                if name.endswith((".json", ".jsonl", ".md")) and "ovlock" not in name:
                    other.call("write", f"/local/default/{below}{name}", text.encode() + b"\n")

    monkeypatch.setattr(fake_models, "answer", answer)
    server.call("POST", "sessions", {"session_id": "chat"})
    add_message("I watch birds.")
    commit("Watches birds")
    write(server, f"{folder}/heron.md", "The heron fishes.")
    log_start = len(server.log())
    plugin, parameters = new_s3_tree(store)
    with Node((plugin, parameters | {"prefix": PREFIX, "cache_enabled": False}), module=upstream.directory()) as other:
        rewrite_cached_files()
        add_message("I live at the coast.")
        rewrite_cached_files()
        commit("Watches birds at the coast")
        rewrite_cached_files()
        monkeypatch.setattr(fake_models, "SUMMARY", "# Birds\n\nA second summary.")
        write(server, f"{folder}/owl.md", "The owl hunts.")

    archived = server.call("GET", "sessions/chat/archives/archive_002")["messages"]
    assert [message["parts"][0]["text"] for message in archived] == ["I live at the coast."]
    assert "A second summary." in server.call("GET", "content/overview", uri=folder)
    assert not [word for word in ("edit_refused", "LockAcquisitionError") if word in server.log()[log_start:]]
