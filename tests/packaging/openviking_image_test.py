"""Runs the files in deploy/openviking without Docker, in a Debian 13 that is laid out like OpenViking's image."""

import contextlib
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from chat import Chat
from debian_system import APT, Debian
from fake_models import FakeModels
from openviking_environment import REQUIREMENTS, VERSION, loaded_modules
from openviking_server import TIMEOUT_S, Api, poll
from s3_servers import KEY, SECRET, responds
from support import ROOT, build_package, reserved_port, run

pytestmark = [pytest.mark.full, pytest.mark.serial, pytest.mark.skipif(os.getuid() != 0, reason="requires root")]

RECIPE = ROOT / "deploy/openviking"
PATH = "/app/.venv/bin:/usr/bin"
HEADERS = {"X-API-Key": "root-key", "X-OpenViking-Account": "default", "X-OpenViking-User": "default"}


def create_base_image(folder: Path) -> Debian:
    """As in the official image, the system has Python 3.13 with pip, and uv has installed OpenViking in /app/.venv."""
    system = Debian(folder, "trixie")
    system.sh(f"{APT} update; {APT} install python3-pip fuse3")
    run([sys.executable, "-I", "-m", "venv", system.root / "tools"])
    run([system.root / "tools/bin/pip", "install", "--quiet", "uv"])
    for file in (REQUIREMENTS, "/etc/ssl/certs/ca-certificates.crt"):  # a mirror of PyPI may have a private CA
        shutil.copy(file, system.root / "tools")
    system.sh("cd /tools; export SSL_CERT_FILE=/tools/ca-certificates.crt UV_CACHE_DIR=/tools/cache;"
              " bin/uv venv --python /usr/bin/python3.13 /app/.venv;"
              f" bin/uv pip install --python /app/.venv --constraint requirements.txt openviking=={VERSION};"
              " rm -r /tools")
    return system


@pytest.fixture(scope="module")
def image(tmp_path_factory):
    system = create_base_image(tmp_path_factory.mktemp("image"))
    build_package("3.13", system.packages)
    dockerfile = (RECIPE / "Dockerfile").read_text().replace("\\\n", "")
    assert f"openviking:v{VERSION}\n" in dockerfile
    install, check = re.findall(r"^RUN +(?:--\S+ +)*(.*)", dockerfile, re.MULTILINE)
    assert "does not load RAGFS" in system.sh(f"PATH={PATH}; ! {check} 2>&1")
    system.sh(f"PATH={PATH}; {install}; {check}")
    system.assert_has_no_compiler()
    return system


class Container(Api):
    """A service of compose.yaml. It has its own volume, shared memory and boot ID, but this machine's network."""

    def __init__(self, stack: contextlib.ExitStack, image: Debian, service: dict, volume: Path, variables: dict):
        super().__init__(stack.enter_context(reserved_port()), HEADERS)
        self.url = f"http://127.0.0.1:{self.port}"
        variables = {"PATH": PATH, "HOME": "/app", "LITELLM_LOCAL_MODEL_COST_MAP": "True", **variables,
                     **service.get("environment", {})}
        self._env = ["env", "-i", "--chdir=/app/.openviking", *map("=".join, variables.items())]
        command = [{"0.0.0.0": "127.0.0.1", "1933": str(self.port)}.get(word, word) for word in service["command"]]
        volume.mkdir()
        self._nspawn = stack.enter_context(subprocess.Popen(
            [*image.nspawn, f"--machine=ragfs-test-{self.port}", "--kill-signal=SIGKILL",
             f"--bind={volume}:{service['volumes'][0].partition(':')[2]}", *self._env, *command],
            stdin=subprocess.DEVNULL, env={**os.environ, "SYSTEMD_NSPAWN_LOCK": "0"}))  # the containers share a root
        stack.callback(self._nspawn.terminate)
        poll(lambda: self._nspawn.poll() is not None or responds(f"{self.url}/health"), volume.name)
        assert self._nspawn.poll() is None, f"{volume.name} has stopped"
        self.pid = int(run(["pgrep", "--parent", str(self._nspawn.pid)]))

    def has_hits_in_redis_mode(self) -> bool:
        stats = json.loads(run(["nsenter", "--all", f"--target={self.pid}", *self._env,
                                "ragfs", "--config", "/etc/ov.conf", "--json", "cache", "stats"]))
        return stats["coordination"]["/local"]["mode"] == "redis" and stats["hits"] >= 10

    def stop(self) -> None:
        os.kill(self.pid, signal.SIGTERM)  # as `docker stop` does
        assert self._nspawn.wait(TIMEOUT_S) in (0, 128 + signal.SIGTERM)


def test_two_replicas_on_one_bucket(image, minio, redis, tmp_path):
    import yaml  # not installed yet when the build lists the tests

    compose = yaml.safe_load((RECIPE / "compose.yaml").read_text())
    with FakeModels() as models, contextlib.ExitStack() as stack:
        variables = {"ROOT_API_KEY": HEADERS["X-API-Key"], "S3_ENDPOINT": minio, "S3_REGION": "us-east-1",
                     "S3_BUCKET": "tree", "S3_ACCESS_KEY": KEY, "S3_SECRET_KEY": SECRET, "MODEL_URL": models.url,
                     "MODEL_API_KEY": "unused"}
        guide = (ROOT / "docs/guides/openviking-containers.md").read_text()
        assert re.findall(r"^(\w+)=", guide, re.MULTILINE) == list(variables)
        urls = {"redis://redis:6379": redis.url}

        def start(name: str) -> Container:
            service = compose["services"][name]
            for config in service["configs"]:
                text = (RECIPE / compose["configs"][config["source"]]["file"]).read_text()
                (image.root / config["target"][1:]).write_text(re.sub(r"\w+://\w+:\d+", lambda url: urls[url[0]], text))
            return Container(stack, image, service, tmp_path / name, variables if "env_file" in service else {})

        urls["http://vectors:1933"] = start("vectors").url
        one, other = replicas = [start("replica-1"), start("replica-2")]
        for replica in replicas:
            [module] = loaded_modules(replica.pid)
            assert module.name.startswith("ragfs_python.cpython-313-")
            assert Api(replica.port).request("GET", "sessions")[0] == 401

        with Chat(replicas) as chat:
            chat.advance(10, until=lambda: all(replica.has_hits_in_redis_mode() for replica in replicas))

        upload = one.upload({"tea.md": "Green tea needs cool water."})
        task = other.call("POST", "resources", {"temp_file_id": upload, "to": "viking://resources/notes"})
        other.wait_for_task(task["task_id"])
        other.wait_for_queues()
        other.stop()
        found = one.call("POST", "search/find", {"query": "green tea"})["resources"]
        [uri] = {result["uri"] for result in found if result["uri"].endswith("/tea.md")}
        assert "cool water" in one.call("GET", "content/read", uri=uri)
        one.stop()


def test_program_mounts_as_a_normal_user(image):
    """The wheel has its own libfuse, which must work with the system's fusermount3."""
    assert "ragfs_python.libs/libfuse3" in image.sh("ldd /app/.venv/lib/*/site-packages/ragfs_python.scripts/ragfs")
    script = (f"set -e; PATH={PATH}; mkdir tree; ragfs --root sqlite:files.db mount --background tree > /dev/null;"
              " echo hello > tree/a.md; fusermount3 -u tree; ragfs --root sqlite:files.db cat /a.md")
    prepare = "ln -sf /proc/mounts /etc/mtab; test -e /dev/fuse || mknod --mode=666 /dev/fuse c 10 229"  # as in Docker
    assert image.sh(f"{prepare}; runuser --login me -c {shlex.quote(script)}") == "hello\n"
