"""A short life of the real OpenViking server with our module, on any storage."""

import re
from pathlib import Path

from harness.fake_models import FakeModels
from harness.openviking_environment import Environment
from harness.openviking_server import Server


def use_and_restart(folder: Path, storage: dict) -> None:
    """Imports, chats and takes snapshots, and checks the results after a restart. `storage` is a section of ov.conf."""
    guide, pages = "viking://resources/guide", {"heron.md": "The heron wades.", "fish/carp.md": "The carp grows old."}
    environment = Environment(folder / "venv")
    environment.install()
    with (
        FakeModels() as models,
        Server(environment, folder / "server", {**models.settings(), "storage": storage}) as server,
    ):
        server.start()
        server.wait_for_task(server.start_import(pages, guide))
        server.wait_for_queues()
        server.call("POST", "sessions", {"session_id": "chat"})
        commits = []
        for text in ("one", "two"):
            server.call("POST", "sessions/chat/messages", {"role": "user", "content": text})
            commits.insert(0, server.call("POST", "snapshot/commit", {"message": text})["commit_oid"])
        server.wait_for_task(server.call("POST", "sessions/chat/commit", {})["task_id"])
        server.stop()
        assert re.findall(r".*\bERROR\b.*", server.log()) == []

        server.start()
        found = server.call("POST", "search/glob", {"uri": guide, "pattern": "**/*.md"})["matches"]
        assert sorted(server.call("GET", "content/read", uri=uri).strip() for uri in found) == sorted(pages.values())
        messages = server.call("GET", "sessions/chat/archives/archive_001")["messages"]
        assert [message["parts"][0]["text"] for message in messages] == ["one", "two"]
        assert [commit["oid"] for commit in server.call("GET", "snapshot/log")] == commits
        server.call("DELETE", "fs", uri=guide, recursive="true")  # fails if the import has left its lock
