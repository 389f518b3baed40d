"""Several processes of the real openviking-server, with our module."""

import contextlib
import itertools
import subprocess

from harness.fake_models import FakeModels
from harness.openviking_environment import Environment
from harness.openviking_server import Server, poll
from harness.s3_servers import responds
from harness.support import ROOT, reserved_port


class Deployment:
    """Creates servers that share the models and a vector database. OpenViking's embedded one allows one process."""

    def __init__(self, stack: contextlib.ExitStack, folder, ragfs_config: dict | None = None):
        """`ragfs_config` has the sections of each server's RAGFS_CONFIG that server() does not replace."""
        self.stack, self.folder, self._ragfs_config = stack, folder, ragfs_config or {}
        self.environment = Environment(folder / "venv")
        self.environment.install()
        self.models = stack.enter_context(FakeModels())
        port = stack.enter_context(reserved_port())
        self.vectors = f"http://127.0.0.1:{port}"
        command = [
            self.environment.python,
            "-m",
            "uvicorn",
            "--port",
            str(port),
            "--log-level",
            "warning",
            "--app-dir",
            ROOT / "deploy/openviking",
            "vector_server:app",
        ]
        process = stack.enter_context(subprocess.Popen(command, env=self.environment.variables(folder), cwd=folder))
        stack.callback(process.kill)
        poll(lambda: responds(f"{self.vectors}/health"), "the vector database")
        self._numbers = itertools.count()

    def server(self, storage: dict, ragfs_config: dict | None = None, sections: dict | None = None) -> Server:
        """`sections` are added to ov.conf."""
        storage = {**storage, "vectordb": {"backend": "http", "url": self.vectors}}
        return self.stack.enter_context(
            Server(
                self.environment,
                self.folder / f"server{next(self._numbers)}",
                {**self.models.settings(), "storage": storage, **(sections or {})},
                self._ragfs_config | (ragfs_config or {}),
            )
        )
