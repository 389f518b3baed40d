"""The real openviking-server answers cache hits on its event loop, with default settings."""

import re

import pytest

from harness.fake_models import FakeModels
from harness.openviking_environment import VERSION, Environment, site_packages
from harness.openviking_server import Server

pytestmark = [pytest.mark.integration, pytest.mark.slow, pytest.mark.wheel]

ROUNDS = 30
FOLDER = "viking://resources/watched"
# Records the name and the path of each blocking call, which the server makes on a thread.
OBSERVER = """
import os, ragfs_python

def observe(name, method):
    def observed(self, path, *args, **kwargs):
        with open(os.environ["THREAD_CALLS"], "a") as file:
            print(name, path, file=file)
        return method(self, path, *args, **kwargs)

    setattr(ragfs_python.RAGFSBindingClient, name, observed)

for name in ("read", "cat", "stat", "ls", "tree_directory", "write"):
    observe(name, getattr(ragfs_python.RAGFSBindingClient, name))
"""


def test_warm_requests_use_no_thread_and_see_writes(tmp_path):
    environment = Environment(tmp_path / "venv")
    environment.install_wheel()
    (site_packages(environment.folder) / "observer.py").write_text(OBSERVER)
    (site_packages(environment.folder) / "z_observer.pth").write_text("import observer\n")
    calls, note = tmp_path / "calls", f"{FOLDER}/note.md"

    def thread_calls() -> list[str]:
        return [line for line in calls.read_text().splitlines() if "/resources/watched" in line]

    with (
        FakeModels() as models,
        Server(environment, tmp_path / "server", models.settings(), THREAD_CALLS=str(calls)) as server,
    ):

        def check(content: str) -> None:
            assert server.call("GET", "content/read", uri=note) == content
            assert server.call("GET", "fs/stat", uri=note)["size"] == len(content)
            assert "generated summary" in server.call("GET", "content/abstract", uri=FOLDER)
            for route in ("fs/ls", "fs/tree"):
                assert [(node["uri"], node["size"]) for node in server.call("GET", route, uri=FOLDER)] == [
                    (note, len(content))
                ]

        server.start()
        for mode, content in (("create", "first"), ("replace", "the second")):
            server.call("POST", "content/write", {"uri": note, "content": content, "mode": mode, "wait": True})
            server.wait_for_queues()
            server.call("GET", "fs/ls", uri="viking://resources")  # the stat of a directory needs its parent's listing
            check(content)
            assert any(line.startswith("write ") for line in thread_calls()), "the observer sees no calls"
            calls.write_text("")
            for _ in range(ROUNDS):
                check(content)
            assert thread_calls() == []
        assert server.request("GET", "content/read", uri=f"{FOLDER}/missing.md")[0] == 404
        assert thread_calls() != []
        server.stop()
        assert server.log().count(f"inline_hits=on openviking={VERSION}") == 1
        assert re.findall(r".*\bERROR\b.*", server.log()) == []
