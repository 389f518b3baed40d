"""A minimal Debian system without a compiler, in systemd-nspawn. Needs root and a Debian mirror."""

import contextlib
import os
import platform
import shutil
import signal
import subprocess
from pathlib import Path

from harness.support import ROOT, build_lock, run, wait_until

APT = "DEBIAN_FRONTEND=noninteractive apt-get --yes --quiet --no-install-recommends"


class Debian:
    """A private copy of a new system of `release`, by default this machine's.

    `packages` appears in it as /packages, and as build/packages in the home directory of the user `me`.
    """

    def __init__(self, folder: Path, release: str = ""):
        self.root, self.init_pid = folder / "root", None
        release = release or platform.freedesktop_os_release()["VERSION_CODENAME"]
        original = ROOT / "build" / f"debian-{release}"
        with build_lock("debian"):
            if not original.exists():
                run([ROOT / "scripts/create_debian_root.sh", release, self.root], timeout=None)
                shutil.rmtree(original.with_suffix(".new"), ignore_errors=True)
                run(["mv", self.root, original.with_suffix(".new")])
                original.with_suffix(".new").rename(original)
        run(["cp", "-a", original, self.root])
        self.packages = self.root / "packages"
        self.packages.mkdir()
        (self.root / "home/me/build").mkdir()
        (self.root / "home/me/build/packages").symlink_to("/packages")
        self.nspawn = [
            "systemd-nspawn",
            "--quiet",
            "--register=no",
            "--keep-unit",
            "--console=pipe",
            f"--directory={self.root}",
            f"--machine=ragfs-test-{os.getpid()}",
        ]

    def sh(self, script: str, user: str = "root") -> str:
        """Runs a script in the booted system, or else in a new container that has this machine's network."""
        enter = ["nsenter", "--all", f"--target={self.init_pid}"] if self.init_pid else [*self.nspawn, "--as-pid2"]
        return run([*enter, "env", "-i", "/sbin/runuser", "--login", user, "-c", f"set -e; {script}"], timeout=1800)

    def assert_has_no_compiler(self) -> None:
        assert self.sh("for name in cc c++ gcc g++ clang; do command -v $name || true; done") == ""

    @contextlib.contextmanager
    def started(self, *options: str):
        """Runs a container with a private network. Within the block, sh() enters it."""
        with subprocess.Popen([*self.nspawn, "--private-network", *options], stdin=subprocess.DEVNULL) as container:

            def find_init() -> bool:
                assert container.poll() is None, "the container has stopped"
                found = subprocess.run(
                    ["pgrep", "--parent", str(container.pid), "--exact", "systemd"], capture_output=True, check=False
                ).stdout
                self.init_pid = int(found) if found else None
                return self.init_pid is not None

            try:
                assert wait_until(find_init)
                yield container
            finally:
                if container.poll() is None:
                    os.kill(self.init_pid or container.pid, signal.SIGKILL)
                self.init_pid = None

    def wait_for(self, condition: str, user: str = "root") -> None:
        assert wait_until(lambda: self.sh(f"if ({condition}) > /dev/null; then echo yes; fi", user), 180), condition
