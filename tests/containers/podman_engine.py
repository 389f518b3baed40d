"""Podman without a registry, and Docker Compose as its client. Needs root and a Debian mirror."""

import contextlib
import ctypes
import json
import shlex
import signal
import subprocess
import tempfile
import threading
from pathlib import Path

from harness.debian_system import Debian
from harness.support import ROOT, ServerProcess, installed_tool, run

CLONE_NEWNET = 0x40000000
DEBIAN_IMAGE = "docker.io/library/debian:bookworm-slim"
STORAGE = ROOT / "build/containers"  # keeps the layers, so that the tests of one commit compile RAGFS once
# crun fails with hybrid cgroups. The other settings avoid systemd, and limits above those of this process.
SETTINGS = """
[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
log_driver = "k8s-file"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
[network]
network_backend = "netavark"
"""


@contextlib.contextmanager
def private_network():
    """Moves this thread into a network namespace, so that ports, bridges and firewall rules stay off the machine."""
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net", "rb") as original:
        assert libc.unshare(CLONE_NEWNET) == 0
        try:
            run(["ip", "link", "set", "lo", "up"])
            yield
        finally:
            assert libc.setns(original.fileno(), CLONE_NEWNET) == 0


class Podman:
    """Calling it runs a command that must succeed. It never sees the machine's own images or containers."""

    def __init__(self):
        STORAGE.mkdir(exist_ok=True)
        (STORAGE / "containers.conf").write_text(SETTINGS)
        state = f"/run/ragfs-podman-{STORAGE.stat().st_ino}"  # Podman allows only 50 characters
        self.command = [
            "env",
            f"CONTAINERS_CONF={STORAGE}/containers.conf",
            "podman",
            f"--root={STORAGE}/images",
            f"--runroot={state}",
            f"--tmpdir={state}/libpod",
            f"--network-config-dir={STORAGE}/networks",
        ]

    def __call__(self, *arguments, **options) -> str:
        return run([*self.command, *arguments], **options).strip()

    def succeeds(self, *arguments) -> bool:
        return subprocess.run([*self.command, *arguments], capture_output=True, check=False).returncode == 0

    def state(self, container: str) -> dict:
        return json.loads(self("container", "inspect", container))[0]["State"]

    def log(self, container: str) -> str:
        return subprocess.check_output([*self.command, "logs", container], stderr=subprocess.STDOUT, text=True)

    def stop(self, container: str) -> int:
        """Returns the exit code."""
        self("stop", "--time=120", container)
        return self.state(container)["ExitCode"]

    def remove_containers(self) -> None:
        self("rm", "--all", "--force", "--time=0")
        self("volume", "prune", "--force")
        self("network", "prune", "--force")

    def remove_outdated_images(self) -> None:
        """Podman 4.3 may reuse the layer of a `RUN --mount` although the mounted package has changed."""
        sources = run(["git", "rev-parse", "HEAD"], cwd=ROOT)
        sources += run(["git", "diff", "HEAD", "--", ":!tests/containers"], cwd=ROOT)
        marker = STORAGE / "sources.txt"
        if not marker.exists() or marker.read_text() != sources:
            self("rmi", "--all", "--force")
            marker.write_text(sources)

    def import_system(self, image: str, create_system) -> None:
        """Unless the image exists, makes it from the Debian that `create_system(folder)` returns."""
        if self.succeeds("image", "exists", image):
            return
        with tempfile.TemporaryDirectory() as folder:
            system = create_system(Path(folder))
            run(["tar", "--create", "--numeric-owner", "--file", f"{folder}/root.tar", "-C", system.root, "."])
            self("import", "--change=ENV PATH=/usr/sbin:/usr/bin:/sbin:/bin", f"{folder}/root.tar", image, timeout=1800)

    def build(self, *arguments, **options) -> None:
        # Only Docker's format has health checks.
        self(
            "build",
            "--pull-never",
            "--layers",
            "--network=host",
            "--format=docker",
            "--ulimit=nofile=4096:4096",
            *arguments,
            cwd=ROOT,
            timeout=None,
            **options,
        )

    def build_stand_in(self, image: str, dockerfile: str, context: Path = ROOT / "deploy") -> None:
        self.build("--file=-", f"--tag={image}", context, stdin=dockerfile)

    def build_as_documented(self, page: str, start: str = "docker build") -> None:
        self.build(*documented_command(page, start)[2:])

    def import_debian(self) -> None:
        self.import_system(DEBIAN_IMAGE, lambda folder: Debian(folder, "bookworm"))

    def build_services(self, file: Path) -> None:
        """Builds the images of a Compose file under Compose's names. Compose itself would need BuildKit."""
        import yaml  # not installed yet when the build lists the tests

        project = yaml.safe_load(file.read_text())
        for name, service in project["services"].items():
            if build := service.get("build"):
                context = (file.parent / build["context"]).resolve()
                self.build(
                    f"--file={context / build['dockerfile']}",
                    f"--target={build.get('target', '')}",
                    f"--tag=docker.io/library/{project['name']}-{name}",
                    context,
                )

    @contextlib.contextmanager
    def checking_health(self):
        """Runs the health checks of all containers. Podman leaves that to systemd, which may be absent."""
        done = threading.Event()

        def check() -> None:
            while not done.wait(5):
                for container in self("ps", "--quiet").split():
                    self.succeeds("healthcheck", "run", container)

        thread = threading.Thread(target=check)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()

    @contextlib.contextmanager
    def compose(self, file: Path):
        """Yields a function that runs `docker compose` on the file. Use it in a private_network()."""
        socket = Path(tempfile.mkdtemp(), "podman.sock")

        def compose(*arguments) -> str:
            return run(
                [installed_tool("compose/bin/docker-compose"), "--file", file, *arguments],
                timeout=900,
                env={"DOCKER_HOST": f"unix://{socket}", "DOCKER_CONFIG": str(socket.parent)},
            )

        service = [*self.command, "system", "service", "--time=0", f"unix://{socket}"]
        with ServerProcess(service, socket.exists, signal.SIGTERM):
            try:
                yield compose
            finally:
                for container in self("ps", "--all", "--quiet").split():
                    subprocess.run([*self.command, "logs", "--names", "--tail=50", container], check=False)
                self.remove_containers()


def documented_command(page: str, start: str) -> list[str]:
    [line] = [line for line in (ROOT / page).read_text().splitlines() if line.startswith(start)]
    return [word.replace("$PWD", str(ROOT)) for word in shlex.split(line, comments=True)]
