"""Runs one server of each set-up in docs/guides/production.md through a restore, and back to OpenViking's module."""

import json
import re
import shlex
import subprocess

import pytest

from harness.backup_guide import run_block
from harness.command import ragfs, try_ragfs
from harness.fake_models import FakeModels
from harness.openviking_environment import Environment
from harness.openviking_server import Api, Server, poll
from harness.s3_servers import KEY, SECRET
from harness.support import FULL, ROOT

GUIDE = ROOT / "docs/guides/production.md"
NOTE = "viking://resources/hello.md"
VARIABLES = {"S3_ACCESS_KEY": KEY, "S3_SECRET_KEY": SECRET, "ROOT_API_KEY": "root-key", "REDIS_PASSWORD": "password"}
GATEWAY_HEADERS = {"X-API-Key": "root-key", "X-OpenViking-Account": "default", "X-OpenViking-User": "default"}


def block(heading: str, language: str, number: int = 0) -> str:
    section = GUIDE.read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return re.findall(rf"```{language}\n(.*?)```", section, re.S)[number]


@pytest.fixture
def server(heading, tmp_path, minio, redis):
    """A stopped server with the guide's two files, in which this machine's addresses replace the examples."""
    replacements = {
        "https://s3.eu-west-1.amazonaws.com": minio,
        "my-agents": "tree",
        '"my-backups", "prefix": "prod"': '"tree", "prefix": "backup"',
        "redis://cache.internal:6379": redis.url,
        "32GiB": "256MiB",
        ":9464": ":0",
    }
    for path in ("/srv/openviking", "/mnt/backup", "/var/cache/ragfs"):
        directory = tmp_path / path[1:]
        directory.mkdir(0o700, parents=True)
        replacements[path] = str(directory)
    pattern = re.compile("|".join(map(re.escape, replacements)))
    ov_conf, ragfs_yaml = (
        pattern.sub(lambda found: replacements[found[0]], block(heading, kind)) for kind in ("json", "yaml")
    )
    settings = json.loads(ov_conf)
    del settings["server"]["host"], settings["server"]["port"]
    settings["storage"].pop("vectordb", None)  # one replica needs no remote store
    redis.cli("CONFIG", "SET", "requirepass", VARIABLES["REDIS_PASSWORD"])
    environment = Environment(tmp_path / "environment")
    environment.install()
    with (
        FakeModels() as models,
        Server(environment, tmp_path / "server", settings | models.settings(), **VARIABLES) as stopped,
    ):
        (stopped.folder / "ragfs.yaml").write_text(ragfs_yaml)
        yield stopped


def run_commands(server: Server, heading: str) -> None:
    for line in block(heading, "sh").splitlines():
        ragfs(*shlex.split(line)[1:], cwd=server.folder, env=VARIABLES | {"RAGFS_CONFIG": "ragfs.yaml"})


def run_curl(server: Server, heading: str, headers: dict[str, str]) -> str:
    """Runs the second shell block of a section, which must print no error. Returns its output."""
    options = shlex.join(["--no-progress-meter", *(f"-H{name}: {value}" for name, value in headers.items())])
    script = block(heading, "sh", 1).replace(":1933", f":{server.port}").replace("curl ", f"curl {options} ")
    done = subprocess.run(["sh", "-ec", script], capture_output=True, text=True, timeout=600, check=False)
    assert (done.returncode, done.stderr) == (0, ""), done.stdout
    return done.stdout


def is_found(api: Api) -> bool:
    found = api.call("POST", "search/find", {"query": "Hello", "limit": 20})["resources"]
    return NOTE in [resource["uri"] for resource in found]


def try_restore(server: Server) -> None:
    run_block("Trying a restore", 1, server.folder, RAGFS_CONFIG="ragfs.yaml", **VARIABLES)
    assert (server.folder / "trial/viking/default/resources/hello.md").read_text() == "Hello"


@pytest.mark.slow
@pytest.mark.integration
@pytest.mark.parametrize(
    "heading",
    [
        pytest.param("A server on a disk", id="disk", marks=pytest.mark.full),
        pytest.param("A server on S3", id="s3", marks=pytest.mark.full),
        pytest.param("Replicas with a shared cache", id="replicas"),
    ],
)
def test_restore_and_go_back(server):
    headers = GATEWAY_HEADERS if "root_api_key" in server.settings["server"] else {}
    api = Api(server.port, headers)
    server.start(RAGFS_CONFIG="ragfs.yaml")
    api.call("POST", "content/write", {"uri": NOTE, "content": "Hello", "mode": "create", "wait": True})
    assert re.fullmatch(r"[0-9.]+ s\n", run_curl(server, "Confirm the gain", headers))
    verify = ("--config", "ov.conf", "backup", "verify")
    poll(lambda: try_ragfs(*verify, cwd=server.folder, env=VARIABLES).returncode == 0, "the backup")
    api.call("DELETE", "fs", uri=NOTE)
    assert api.request("GET", "content/read", uri=NOTE)[0] == 404
    server.stop()
    run_commands(server, "Restore a backup")
    server.start(RAGFS_CONFIG="ragfs.yaml")
    assert not is_found(api)
    run_curl(server, "Restore a backup", headers)
    assert is_found(api)
    server.stop()

    run_commands(server, "Go back")
    try_restore(server)
    server.environment.uninstall()
    with_backups = server.settings["storage"]["agfs"]
    without_backups = {key: value for key, value in with_backups.items() if key != "backups"}
    variants = [without_backups, with_backups] if FULL else [with_backups]  # an operator may forget to remove them
    for agfs in variants:
        server.settings["storage"]["agfs"] = agfs
        server.start(RAGFS_CONFIG="ragfs.yaml")
        assert api.call("GET", "content/read", uri=NOTE) == "Hello"
        server.stop()
