"""Runs the files in deploy/openviking, on a Debian 13 that is laid out like OpenViking's image.

That system has OpenViking 0.5.2, which cannot use PostgreSQL, so the replicas run without it.
tests/procedures/production_test.py runs their whole configuration with a newer OpenViking, but without containers.
"""

import base64
import contextlib
import json
import re
import shlex
import shutil
import signal
from pathlib import Path

import pytest

from harness.chat import Chat
from harness.debian_system import APT, Debian
from harness.fake_models import FakeModels
from harness.openviking_environment import REQUIREMENTS, VERSION, loaded_modules
from harness.openviking_server import TIMEOUT_S, Api, poll
from harness.production_guide import remove_database
from harness.s3_servers import KEY, SECRET, minio_process, responds
from harness.support import ROOT, installed_tool, run
from podman_engine import DEBIAN_IMAGE, documented_command, private_network

pytestmark = [pytest.mark.full, pytest.mark.serial]

RECIPE = ROOT / "deploy/openviking"
GUIDE = "docs/guides/openviking.md"
PATH = "/app/.venv/bin:/usr/sbin:/usr/bin"
HOST = "198.51.100.1"  # the containers reach the test's loopback servers at this address
RUN = ["run", "--rm", "--pull=never", "--network=none"]
BASE_IMAGE = f"""FROM localhost/openviking-root:{VERSION}
ENV PATH={PATH} HOME=/app LITELLM_LOCAL_MODEL_COST_MAP=True
WORKDIR /app
HEALTHCHECK --retries=100 CMD curl --fail --silent http://127.0.0.1:1933/health
"""
HEADERS = {"X-API-Key": "root-key", "X-OpenViking-Account": "default", "X-OpenViking-User": "default"}


def create_system(folder: Path) -> Debian:
    """As in the official image, the system has Python 3.13 with pip, and uv has installed OpenViking in /app/.venv."""
    system = Debian(folder, "trixie")
    system.sh(f"{APT} update; {APT} install curl python3-pip fuse3")
    (system.root / "tools").mkdir()
    for file in (installed_tool("venv/bin/uv"), REQUIREMENTS):
        shutil.copy(file, system.root / "tools")
    # A mirror of PyPI may have a private CA.
    shutil.copy("/etc/ssl/certs/ca-certificates.crt", system.root / "etc/pypi.crt")
    (system.root / "etc/pip.conf").write_text("[global]\ncert = /etc/pypi.crt\n")
    system.sh(
        "cd /tools; export SSL_CERT_FILE=/etc/pypi.crt UV_CACHE_DIR=/tools/cache;"
        " ./uv venv --python /usr/bin/python3.13 /app/.venv;"
        f" ./uv pip install --python /app/.venv --constraint requirements.txt openviking=={VERSION};"
        " rm -r /tools"
    )
    system.assert_has_no_compiler()
    return system


@pytest.fixture
def image(podman) -> str:
    dockerfile = (RECIPE / "Dockerfile").read_text().replace("\\\n", "")
    base = re.search(r"OPENVIKING_IMAGE=(\S+)", dockerfile)[1]
    newest_tested = re.findall(r'TESTED_VERSIONS = .*"([^"]+)"', (ROOT / "python/ragfs_python/_plan.py").read_text())[0]
    assert base.endswith(f"openviking:v{newest_tested}")  # the stand-in has the version that the index offers
    podman.import_system(f"localhost/openviking-root:{VERSION}", create_system)
    podman.build_stand_in(base, BASE_IMAGE)
    check = dockerfile.rpartition("\nRUN ")[2].strip()
    assert "does not load RAGFS" in podman(*RUN, base, "sh", "-c", f"! {check} 2>&1")
    podman.build_as_documented(GUIDE)
    assert podman(*RUN, "openviking-ragfs", "sh", "-c", "command -v c++ || true") == ""
    podman(*RUN, "openviking-ragfs", "python", "-c", "import psycopg")
    podman("tag", "localhost/openviking-ragfs", "docker.io/library/openviking-ragfs")  # as Docker names it
    return "openviking-ragfs"


@contextlib.contextmanager
def bucket_and_models(folder: Path):
    """Enters a private network with these servers, and writes the file .env of the guide."""
    with private_network(), minio_process(folder / "minio", 9000), FakeModels() as models:
        Path("/proc/sys/net/ipv4/conf/all/route_localnet").write_text("1")
        run(["iptables", "-t", "nat", "-A", "PREROUTING", "-d", HOST, "-j", "DNAT", "--to-destination", "127.0.0.1"])
        variables = {
            "ROOT_API_KEY": HEADERS["X-API-Key"],
            "DATABASE_PASSWORD": "password",
            "MASTER_KEY": bytes(32).hex(),
            "META_STORE_KEY": base64.b64encode(bytes(32)).decode(),
            "OPENVIKING_SOURCES": str(folder),
            "S3_ENDPOINT": f"http://{HOST}:9000",
            "S3_REGION": "us-east-1",
            "S3_BUCKET": "tree",
            "S3_ACCESS_KEY": KEY,
            "S3_SECRET_KEY": SECRET,
            "MODEL_URL": models.url.replace("127.0.0.1", HOST),
            "MODEL_API_KEY": "unused",
        }
        section = (ROOT / GUIDE).read_text().split("\n### Two replicas on one bucket\n")[1].split("\n##")[0]
        assert re.findall(r"^(\w+)=", section, re.MULTILINE) == list(variables)
        (folder / ".env").write_text("".join(f"{name}={value}\n" for name, value in variables.items()))
        yield models


def remove_database_service(folder: Path) -> None:
    import yaml  # not installed yet when the build lists the tests

    project = yaml.safe_load((folder / "compose.yaml").read_text())
    del project["services"]["database"], project["services"]["replica-1"]["depends_on"]["database"]
    (folder / "compose.yaml").write_text(json.dumps(project))
    settings = json.loads((folder / "ov.conf").read_text())
    remove_database(settings)
    del settings["encryption"]  # 0.5.2 takes its root key only from a file
    (folder / "ov.conf").write_text(json.dumps(settings))


def test_two_replicas_on_one_bucket(image, podman, tmp_path):
    folder = shutil.copytree(RECIPE, tmp_path / "recipe")
    podman.build_stand_in(
        "docker.io/library/redis:7",
        f"FROM {DEBIAN_IMAGE}\nRUN {APT} update && {APT} install redis-server\n"
        """ENTRYPOINT ["sh", "-c", "exec \\"$@\\" --protected-mode no", "sh"]""",
    )
    one, other = replicas = [Api(1933, HEADERS), Api(1934, HEADERS)]
    containers = ["openviking-replica-1-1", "openviking-replica-2-1"]

    def has_hits_in_redis_mode(container: str) -> bool:
        stats = json.loads(podman("exec", container, *documented_command(GUIDE, "docker compose exec")[4:], "--json"))
        return stats["coordination"]["/local"]["mode"] == "redis" and stats["hits"] >= 10

    with bucket_and_models(folder) as models, podman.compose(folder / "compose.yaml") as compose:
        compose("config", "--quiet")
        remove_database_service(folder)
        with podman.checking_health():
            compose("up", "--wait", "--pull=never")
        for replica, container in zip(replicas, containers):
            [module] = loaded_modules(podman.state(container)["Pid"])
            assert module.name.startswith("_native.cpython-313-")
            assert Api(replica.port).request("GET", "sessions")[0] == 401

        with Chat(replicas) as chat:
            chat.advance(10, until=lambda: all(map(has_hits_in_redis_mode, containers)))

        upload = one.upload({"tea.md": "Green tea needs cool water."})
        for replica in replicas:
            replica.wait_for_queues()
        with models.stalled() as is_summarizing:
            task = other.call("POST", "resources", {"temp_file_id": upload, "to": "viking://resources/notes"})
            assert is_summarizing.wait(TIMEOUT_S)
            podman("stop", "--time=0", containers[1])
        podman("start", containers[1])
        poll(lambda: responds(f"http://127.0.0.1:{other.port}/health"), "the restart")
        other.wait_for_task(task["task_id"])
        other.wait_for_queues()
        assert podman.stop(containers[1]) in (0, 128 + signal.SIGTERM)
        found = one.call("POST", "search/find", {"query": "green tea"})["resources"]
        [uri] = {result["uri"] for result in found if result["uri"].endswith("/tea.md")}
        assert "cool water" in one.call("GET", "content/read", uri=uri)
        assert podman.stop(containers[0]) in (0, 128 + signal.SIGTERM)


def test_program_mounts_as_a_normal_user(image, podman):
    """The wheel has its own libfuse, which must work with the system's fusermount3."""
    libraries = podman(*RUN, image, "sh", "-c", "ldd /app/.venv/lib/*/site-packages/ragfs_python.scripts/ragfs")
    assert "ragfs_python.libs/libfuse3" in libraries
    script = (
        f"set -e; PATH={PATH}; mkdir tree; ragfs --root sqlite:files.db mount --background tree > /dev/null;"
        " echo hello > tree/a.md; fusermount3 -u tree; ragfs --root sqlite:files.db cat /a.md"
    )
    assert (
        podman(
            *RUN,
            "--device=/dev/fuse",
            "--cap-add=SYS_ADMIN",
            "--security-opt=apparmor=unconfined",
            image,
            "sh",
            "-c",
            f"chmod 666 /dev/fuse; runuser --login me -c {shlex.quote(script)}",
        )
        == "hello"
    )
