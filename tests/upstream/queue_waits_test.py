"""With the asyncio adapter, OpenViking starts a queued job at once, and requeues, skips or fails no more jobs."""

import re
from pathlib import Path

import pytest

from harness.fake_models import FakeModels
from harness.openviking_environment import Environment
from harness.openviking_server import Server
from harness.support import run

pytestmark = [pytest.mark.integration, pytest.mark.slow]


@pytest.fixture
def environment(tmp_path):
    created = Environment(tmp_path / "venv")
    created.install()
    return created


def test_waits_of_openvikings_workers(environment, tmp_path):
    root = tmp_path / "root"
    root.mkdir()
    command = [environment.python, Path(__file__).with_name("queue_waits_worker.py"), root]
    assert run(command, env=environment.variables(home=tmp_path)).splitlines()[-1] == "done"


def test_no_job_is_requeued_skipped_or_failed(environment, tmp_path):
    """These writers enqueue before they release their lock, or hand it to the job.

    Each step waits for its jobs, so with OpenViking's polls alone, none of them would be requeued, skipped or failed.
    """
    with (
        FakeModels() as models,
        Server(environment, tmp_path / "server", {**models.settings(), "log": {"level": "INFO"}}) as server,
    ):

        def step(method: str, path: str, body: dict | None = None, **query):
            result = server.call(method, path, body, **query)
            server.wait_for_queues()
            return result

        server.start()
        server.wait_for_task(server.start_import({"a/x.md": "# X", "b/y.md": "# Y"}, "viking://resources/imported"))
        server.wait_for_queues()
        skill = {"name": "one", "description": "A skill.", "content": "# One"}
        skill_uri = step("POST", "skills", {"data": skill, "target_uri": "viking://agent/skills"})["root_uri"]
        for folder in (skill_uri, "viking://resources/notes"):
            step("POST", "content/write", {"uri": f"{folder}/note.md", "content": "A note.", "mode": "create"})
        step("POST", "content/write", {"uri": "viking://resources/notes/.abstract.md", "content": "Notes."})
        step("DELETE", "fs", uri="viking://resources/notes/note.md")
        server.call("POST", "sessions", {"session_id": "chat"})
        server.call("POST", "sessions/chat/messages", {"role": "user", "content": "Hello."})
        step("POST", "sessions/chat/commit", {})

        queues = server.call("POST", "system/wait", {})
        assert all(queues[name]["processed"] for name in ("AddResource", "ContentWrite", "Semantic", "SessionCommit"))
        assert {name: queue["requeue_count"] for name, queue in queues.items() if queue["requeue_count"]} == {}
        assert "inline_hits=on" in server.log()
        assert re.findall(r".*(?:Skipping.*busy|\bERROR\b).*", server.log()) == []
