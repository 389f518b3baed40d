"""Starts the real openviking-server on loopback, and calls its HTTP API. Uses only the standard library."""

import contextlib
import http.client
import io
import json
import os
import signal
import subprocess
import time
import urllib.parse
import zipfile
from pathlib import Path

from harness.config import write_config
from harness.openviking_environment import Environment, loaded_modules
from harness.support import NEW_PID_NAMESPACE, only_child, reserved_port

TIMEOUT_S = 300


def s3_storage(endpoint: str, key: str, secret: str, prefix: str = "openviking") -> dict:
    """The section `storage` of ov.conf for the bucket "tree" of a local S3 server."""
    return {
        "agfs": {
            "backend": "s3",
            "s3": {
                "bucket": "tree",
                "region": "us-east-1",
                "endpoint": endpoint,
                "prefix": prefix,
                "access_key": key,
                "secret_key": secret,
                "use_ssl": False,
            },
        }
    }


def poll(probe, description: str):
    """Returns the first true result of `probe`. The interval is long, because a request costs the server CPU time."""
    deadline = time.monotonic() + TIMEOUT_S
    while not (result := probe()):
        assert time.monotonic() < deadline, f"waited {TIMEOUT_S} s for {description}"
        time.sleep(0.5)
    return result


class Api:
    """A thread-safe client. Each request has its own connection, so requests spread over a server's workers."""

    def __init__(self, port: int, headers: dict[str, str] | None = None):
        self.port, self.headers = port, headers or {}

    def request(
        self,
        method: str,
        path: str,
        body: dict | bytes | None = None,
        /,
        *,
        content_type: str = "application/json",
        **query,
    ) -> tuple[int, bytes]:
        """Returns the status and the body. A relative `path` is below /api/v1."""
        url = urllib.parse.urljoin("/api/v1/", f"{path}?{urllib.parse.urlencode(query)}")
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_S)) as connection:
            connection.request(
                method,
                url,
                json.dumps(body) if isinstance(body, dict) else body,
                {"Content-Type": content_type, **self.headers},
            )
            response = connection.getresponse()
            return response.status, response.read()

    def call(self, method: str, path: str, body: dict | bytes | None = None, /, **options):
        """Like request(), but the request must succeed. Returns the field `result` of the response."""
        status, text = self.request(method, path, body, **options)
        assert status == 200 and json.loads(text)["status"] == "ok", f"{method} {path}: {status} {text[:2000]!r}"
        return json.loads(text).get("result")

    def upload(self, files: dict[str, str]) -> str:
        """Uploads the files as a ZIP archive. Returns the ID of the temporary file."""
        archive = io.BytesIO()
        with zipfile.ZipFile(archive, "w") as packed:
            for name, text in files.items():
                packed.writestr(name, text)
        return self.upload_file("files.zip", archive.getvalue())

    def upload_file(self, name: str, content: bytes) -> str:
        head = f'--boundary\r\nContent-Disposition: form-data; name="file"; filename="{name}"\r\n\r\n'
        form = head.encode() + content + b"\r\n--boundary--\r\n"
        upload = self.call("POST", "resources/temp_upload", form, content_type="multipart/form-data; boundary=boundary")
        return upload["temp_file_id"]

    def start_import(self, files: dict[str, str], uri: str) -> str:
        """Uploads the files and starts to import them as `uri`. Returns the ID of the task."""
        return self.call("POST", "resources", {"temp_file_id": self.upload(files), "to": uri})["task_id"]

    def finished_task(self, task_id: str) -> dict:
        """Waits until a background task has ended, and returns its record."""

        def finished():
            task = self.call("GET", f"tasks/{task_id}")
            return task if task["status"] in ("completed", "failed", "cancelled") else None

        return poll(finished, f"task {task_id}")

    def wait_for_task(self, task_id: str) -> dict:
        """Waits for a background task, which must succeed. Returns its result."""
        task = self.finished_task(task_id)
        assert task["status"] == "completed", task
        return task["result"]

    def wait_for_queues(self) -> None:
        """Waits until all queued summaries and embeddings are done. None may have failed since the start."""
        queues = self.call("POST", "system/wait", {})
        assert not any(queue["error_count"] for queue in queues.values()), queues


class Server(Api):
    """One openviking-server. It can be started repeatedly, and is killed at the end of the `with` block.

    `folder` is created for its ov.conf, log and home directory, and for its workspace unless `settings` names one.
    `settings` are the sections of ov.conf, which start() writes. `ragfs_config` is written to a RAGFS_CONFIG file.
    `variables` are added to the environment.
    """

    def __init__(
        self, environment: Environment, folder: Path, settings: dict, ragfs_config: dict | None = None, **variables: str
    ):
        self._resources = contextlib.ExitStack()
        super().__init__(self._resources.enter_context(reserved_port()))
        self.environment, self.folder = environment, folder
        self.process = None
        self.launcher = []  # a Python script that runs the server's program, with its arguments
        self.has_own_pids = False  # each start gets a new PID namespace, as in a container
        self._log = folder / "server.log"
        self._variables = {**environment.variables(home=folder), **variables}
        folder.mkdir(parents=True)
        self.settings = {
            **settings,
            "server": {"host": "127.0.0.1", "port": self.port, **settings.get("server", {})},
            "storage": {"workspace": str(folder / "workspace"), **settings.get("storage", {})},
        }
        if ragfs_config:
            write_config(folder / "ragfs.yaml", ragfs_config)
            self._variables["RAGFS_CONFIG"] = str(folder / "ragfs.yaml")

    def __enter__(self):
        return self

    def __exit__(self, error_type, *_error):
        if self.process:
            self.kill()
            if error_type and error_type is not SystemExit:  # a demo exits with a message of its own
                print(f"The end of {self._log}:\n{self.log()[-20000:]}")
        self._resources.close()

    def start(self, *arguments: str, **variables: str) -> None:
        """Returns when the server is ready. Fails unless it has loaded exactly the environment's module."""
        (self.folder / "ov.conf").write_text(json.dumps(self.settings, indent=2))
        command = [
            self.environment.python,
            *self.launcher,
            self.environment.server_program,
            "--config",
            "ov.conf",
            *arguments,
        ]
        if self.has_own_pids:
            command = [*NEW_PID_NAMESPACE, *command]
        with self._log.open("w") as log:
            self.process = subprocess.Popen(
                command,
                env=self._variables | variables,
                cwd=self.folder,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        poll(self._is_ready, "the server to start")
        assert loaded_modules(self._pid()) == {self.environment.module}
        assert "cannot serve OpenViking" not in self.log()

    def use(self, environment: Environment) -> None:
        """Makes the next start() run in another environment."""
        self.environment = environment
        self._variables["PATH"] = environment.variables(home=self.folder)["PATH"]

    def stop(self) -> None:
        """Shuts the server down, as a service manager does."""
        self.process.terminate()
        assert self.process.wait(TIMEOUT_S) in (0, 128 + signal.SIGTERM)  # with several workers, and with one

    def end_with(self, signal_number: int) -> None:
        """Sends the signal, and SIGKILL after 10 s, as `docker stop` does."""
        pid = self._pid()
        os.kill(pid, signal_number)
        try:
            self.process.wait(10)
        except subprocess.TimeoutExpired:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
            self.process.wait()

    def kill(self) -> None:
        """Sends SIGKILL to the server and its workers."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def log(self) -> str:
        """The output since the last start()."""
        return self._log.read_text(errors="replace")

    def _pid(self) -> int:
        return only_child(self.process.pid) if self.has_own_pids else self.process.pid

    def _is_ready(self) -> bool:
        assert self.process.poll() is None, f"the server exited with {self.process.returncode}"
        with contextlib.suppress(ConnectionError):
            return self.request("GET", "/ready")[0] == 200
        return False
