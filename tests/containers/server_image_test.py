"""Builds deploy/Dockerfile unchanged, and runs it alone and from the Compose files."""

import json
import os
import re
import shutil
import signal

import pytest

from harness.roots import make_tree, read_tree
from harness.s3_servers import responds
from harness.support import ROOT, build_package, installed_tool, run, wait_until
from podman_engine import DEBIAN_IMAGE, documented_command, private_network

PAGE = "docs/getting-started/install.md"
BUILD_COMMAND = "docker build --file deploy/Dockerfile"
USER = 10001
RUN = ["run", "--pull=never", "--network=none"]
CURL = ["curl", "--fail", "--silent", "--show-error", "--noproxy", "*"]
URL = "http://127.0.0.1:8080"
NOTE = f"{URL}/api/v1/files?path=/note.md"


def check_server_is_healthy_stops_and_keeps_its_volume(podman, tmp_path) -> None:
    assert "index.md" in podman(*RUN, *documented_command(PAGE, "docker run")[2:])

    def start(volume="data", *options: str) -> str:
        container = podman(*RUN, *options, "--detach", f"--volume={volume}:/var/lib/ragfs", "ragfs")
        assert wait_until(lambda: podman.succeeds("healthcheck", "run", container))
        return container

    first = start()
    podman("exec", first, *CURL, "--request", "PUT", "--data-binary", "kept", NOTE)
    assert podman("exec", first, "stat", "--format=%u", "/var/lib/ragfs/data/note.md") == str(USER)
    assert podman("exec", first, "ls", "/etc/ragfs") == "ragfs.yaml", "the package's token must not be in the image"
    unwanted = "cc c++ gcc g++ clang /usr/lib/systemd/systemd"
    assert podman("exec", first, "sh", "-c", f"for name in {unwanted}; do command -v $name || true; done") == ""
    assert podman.stop(first) == 0
    podman("rm", first)
    assert podman("exec", start(), *CURL, NOTE) == "kept"

    for user, group in ((1000660000, 0), (1234, 1234)):  # as on OpenShift, and as with --user "$(id -u):$(id -g)"
        other = start(f"data{user}", f"--user={user}:{group}", "--passwd=false", "--read-only", "--cap-drop=ALL")
        podman("exec", other, *CURL, "--request", "PUT", "--data-binary", "mine", NOTE)
        assert podman("exec", other, "stat", "--format=%u", "/var/lib/ragfs/data/note.md") == str(user)
        podman("exec", other, "ragfs", "doctor")
        assert "hits" in podman("exec", other, "ragfs", "cache", "stats")
        assert podman.stop(other) == 0
        assert "WARN" not in podman.log(other)

    (empty := tmp_path / "empty").mkdir()
    with pytest.raises(AssertionError, match=f"writable for user {USER}"):
        podman(*RUN, f"--volume={empty}:/var/lib/ragfs", "ragfs")
    os.chown(empty, USER, USER)
    podman("exec", start(empty), "ragfs", "doctor")

    without_server = podman(*RUN, "--detach", "--entrypoint=sleep", "ragfs", "infinity")
    assert not podman.succeeds("healthcheck", "run", without_server)


@pytest.mark.integration
@pytest.mark.slow
@pytest.mark.wheel  # so ./test has compiled the release libraries
def test_server_from_a_ready_package(podman, tmp_path):
    """This machine's package replaces the stage that compiles."""
    packages = tmp_path / "source/build/packages"
    packages.mkdir(parents=True)
    build_package("deb", packages)
    podman.build(f"--build-context=build={tmp_path}", "--layers=false", *documented_command(PAGE, BUILD_COMMAND)[2:])
    check_server_is_healthy_stops_and_keeps_its_volume(podman, tmp_path)
    podman.remove_containers()
    podman("rmi", "ragfs")


@pytest.mark.full
@pytest.mark.serial
def test_server_from_source(podman, tmp_path):
    podman.build_as_documented(PAGE, BUILD_COMMAND)
    check_server_is_healthy_stops_and_keeps_its_volume(podman, tmp_path)


@pytest.mark.full
@pytest.mark.serial
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL], ids=["stopped", "killed"])
def test_import_completes_after_a_restart(podman, tmp_path, number):
    podman.build_as_documented(PAGE, BUILD_COMMAND)
    source = make_tree(tmp_path / "source", {"big": b"", **{f"d/{i}.md": os.urandom(100) for i in range(100)}})
    os.truncate(source / "big", 64 << 30)  # sparse; only its beginning is ever copied
    target = make_tree(tmp_path / "target", {"big": b"old"})
    run(["chown", "-R", f"{USER}:{USER}", source, target])
    container = podman(
        *RUN,
        "--detach",
        f"--volume={source}:/source:ro",
        f"--volume={target}:/target",
        "ragfs",
        "--root",
        "/target",
        "import",
        "/source",
    )
    assert wait_until(lambda: any(target.glob("*.ragfs-tmp-*")))
    podman("kill", f"--signal={number.name}", container)
    assert podman("wait", container) == str(128 + number)
    assert (target / "big").read_bytes() == b"old"
    assert number == signal.SIGKILL or not any(target.rglob("*.ragfs-tmp-*"))

    os.truncate(source / "big", 1 << 20)
    podman("start", "--attach", container)
    for file in target.rglob("*.ragfs-tmp-*"):  # of the killed process
        file.unlink()
    assert read_tree(target) == read_tree(source)


@pytest.mark.full
@pytest.mark.serial
def test_demonstration_of_the_readme(podman):
    file = ROOT / documented_command("README.md", "docker compose --file")[3]
    podman.build_services(file)
    with private_network(), podman.compose(file) as compose:
        compose("up", "--detach", "--no-build", "--pull=never")
        assert wait_until(lambda: responds(f"{URL}/ready"), 180)
        assert "% hits" in compose("logs")
        assert "<html" in run([*CURL, "--location", "--header", "Accept: text/html", URL])
        assert json.loads(run([*CURL, f"{URL}/api/v1/directories?path=/"]))["files"]
        with pytest.raises(AssertionError, match="error: 403"):
            run([*CURL, "--request", "PUT", "--data-binary", "refused", NOTE])
        assert podman.stop("ragfs-demo-demo-1") == 0


@pytest.mark.full
@pytest.mark.serial
def test_two_servers_with_compose(podman, tmp_path):
    folder = shutil.copytree(ROOT / "deploy/compose", tmp_path / "compose", ignore=shutil.ignore_patterns("secrets"))
    podman.build_services(ROOT / "deploy/compose/compose.yaml")
    valkey, weed = re.findall(r"image: (\S+)", (folder / "compose.yaml").read_text())
    for image, instructions in (
        (valkey, "RUN apt-get update && apt-get install --yes libssl3 && useradd valkey\nCOPY valkey-server /usr/bin/"),
        (weed, 'COPY weed /usr/bin/\nENTRYPOINT ["weed"]'),
    ):
        podman.build_stand_in(
            f"docker.io/{image}", f"FROM {DEBIAN_IMAGE}\n{instructions}", installed_tool("servers/bin")
        )
    run([folder / "create_secrets.sh"])
    function, write, read = re.findall(r"^api.*", (ROOT / PAGE).read_text(), re.MULTILINE)

    def shell(command: str) -> str:
        return run(["bash", "-ec", f"{function}; {command}"], cwd=folder)

    def has_hits_in_redis_mode() -> bool:
        assert shell(read) == "hello"
        stats = json.loads(shell("api https://127.0.0.1:8082/api/v1/cache/stats"))
        return stats["coordination"]["/"]["mode"] == "redis" and stats["hits"] > 0

    with private_network(), podman.compose(folder / "compose.yaml") as compose:
        compose("up", "--detach", "--no-build", "--pull=never")
        shell(write)
        assert wait_until(has_hits_in_redis_mode, 120)
        shell(write.replace("hello", "again"))
        assert shell(read) == "again"
        podman("healthcheck", "run", "ragfs-ragfs-1-1")  # over TLS
        compose("down")
        compose("up", "--detach", "--no-build", "--pull=never")
        assert shell(f"{read} --fail") == "again"
