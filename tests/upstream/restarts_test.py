"""The real openviking-server finishes the work that it has accepted, although its container is restarted."""

import contextlib
import json
import random
import signal
import time

import pytest

from harness.fake_models import FakeModels
from harness.openviking_environment import Environment
from harness.openviking_guide import files_below
from harness.openviking_server import TIMEOUT_S, Server, s3_storage
from harness.s3_servers import KEY, SECRET
from harness.support import FULL, stress_seed

pytestmark = [pytest.mark.integration, pytest.mark.slow]

RESTARTS = 20 if FULL else 2  # one for each signal


class Work:
    """An import, a write and the commit of a session, which the server has accepted."""

    def __init__(self, server: Server, number: int):
        self.server, self.text = server, f"The otter number {number} cracks shells."
        self.tree, self.file = f"viking://resources/tree{number}", f"viking://resources/notes{number}/note.md"
        self.session = f"sessions/chat{number}"
        server.call("POST", "sessions", {"session_id": f"chat{number}"})
        server.call("POST", f"{self.session}/messages", {"role": "user", "content": self.text})
        self.tasks = {
            "write": server.call("POST", "content/write", {"uri": self.file, "content": self.text, "mode": "create"})[
                "task_id"
            ],
            "commit": server.call("POST", f"{self.session}/commit", {})["task_id"],
            "import": server.start_import({"a.md": self.text, "b.md": self.text}, self.tree),
        }

    def stored_texts(self, kind: str) -> list[str]:
        if kind == "import":
            return [text.strip() for text in files_below(self.server, self.tree).values()]
        if kind == "write":
            return [self.server.call("GET", "content/read", uri=self.file)]
        archive = self.server.call("GET", f"{self.session}/archives/archive_001")
        return [message["parts"][0]["text"] for message in archive["messages"]]

    def failures(self) -> list[str]:
        """Waits for the tasks. A completed one must have stored its data."""
        failures = []
        for kind, task_id in self.tasks.items():
            task = self.server.finished_task(task_id)
            if task["status"] != "completed":
                failures.append(f"{kind} of {self.tree}: {task['error']}")
            elif (texts := self.stored_texts(kind)) != [self.text] * (2 if kind == "import" else 1):
                failures.append(f"{kind} of {self.tree}: stored {texts}")
        return failures


@pytest.mark.full
@pytest.mark.parametrize("module", ["ours", "upstream"])
@pytest.mark.parametrize("backend", ["localfs", "s3fs"])
def test_accepted_work_survives_restarts(backend, module, tmp_path, request):
    storage = s3_storage(request.getfixturevalue("minio"), KEY, SECRET) if backend == "s3fs" else {}
    environment = Environment(tmp_path / "venv")
    if module == "ours":
        environment.install()
    rng, accepted, failures = random.Random(stress_seed(1)), [], []
    with (
        FakeModels() as models,
        Server(environment, tmp_path / "server", {**models.settings(), "storage": storage}) as server,
    ):
        server.has_own_pids = True
        server.start()
        server.wait_for_queues()
        for number in range(RESTARTS):
            # The first kill is certain to find a job that holds its lock.
            with models.stalled() if number == 0 else contextlib.nullcontext() as waiting:
                try:
                    accepted.append(Work(server, number))
                except AssertionError as error:
                    # On S3, upstream's module can fail with "already exists" while it creates a lock's directory.
                    if "failed to create lock dir" not in str(error):
                        raise
                    failures.append(f"refused: {error}")
                assert waiting is None or waiting.wait(TIMEOUT_S)
                time.sleep(rng.uniform(0, 1.5))
                server.end_with(signal.SIGTERM if number % 2 else signal.SIGKILL)
            print(*(line for line in server.log().splitlines() if "ERROR" in line), sep="\n")
            server.start()
        failures += [failure for work in accepted for failure in work.failures()]
    print(f"{module} on {backend}: {len(failures)} of {3 * RESTARTS} tasks failed", json.dumps(failures, indent=2))
    if module == "upstream" and failures:
        pytest.xfail(f"with upstream's module, {len(failures)} of {3 * RESTARTS} tasks failed")
    assert failures == []
