"""Installs the complete, pinned OpenViking and its tests into build/, and adds our module to private environments.

The variable RAGFS_TEST_OPENVIKING names an existing virtual environment with any version of OpenViking, which is then
used instead. It must have the Python that runs the tests. OpenViking's own tests are read from its folder `source`.
"""

import hashlib
import os
import re
import shutil
import sys
import sysconfig
import tarfile
import tempfile
import venv
from pathlib import Path

from harness.support import BUILD, FULL, ROOT, TESTS, build_lock, build_package, run

PINNED_VERSION = "0.5.2"
SOURCE_SHA256 = "64d04c075ae13fade4680667a14c93f5cedd732b260bc2e228b216cc6f6a28f5"
EXTENSION = "_native*.so"
REQUIREMENTS = ROOT / "tests/upstream/requirements.txt"


def site_packages(environment: Path) -> Path:
    return Path(sysconfig.get_path("platlib", "venv", {"platbase": environment}))


def _version_in(environment: Path) -> str:
    (metadata,) = site_packages(environment).glob("openviking-*.dist-info")
    return metadata.name.removeprefix("openviking-").removesuffix(".dist-info")


EXISTING = Path(os.environ["RAGFS_TEST_OPENVIKING"]).absolute() if os.environ.get("RAGFS_TEST_OPENVIKING") else None
VERSION = _version_in(EXISTING) if EXISTING else PINNED_VERSION
RELEASE = tuple(int(number) for number in re.findall(r"\d+", VERSION)[:3])


def cache_section(provider: str, params: dict) -> dict:
    """The section `cache` of ov.conf, in the form that VERSION accepts."""
    instance = {"provider": provider, "params": params}
    return {"instances": {"default": instance}} if RELEASE >= (0, 5, 6) else instance


def shared_environment() -> Path:
    """The virtual environment with OpenViking. Tests must not change it."""
    return EXISTING or pinned_environment()


def pinned_environment() -> Path:
    """The virtual environment with PINNED_VERSION. The first call installs it."""
    folder = ROOT / "build" / "openviking-venv"
    marker = folder / "requirements.sha256"  # written last, so an interrupted installation starts over
    digest = hashlib.sha256(sysconfig.get_python_version().encode() + REQUIREMENTS.read_bytes()).hexdigest()
    with build_lock(folder.name):
        if not marker.exists() or marker.read_text() != digest:
            run([sys.executable, "-I", "-m", "venv", "--clear", folder])
            # Most of the files are never imported, so they are compiled on first use.
            run(
                [
                    folder / "bin" / "python3",
                    "-I",
                    "-m",
                    "pip",
                    "install",
                    "--quiet",
                    "--no-deps",
                    "--no-compile",
                    "--requirement",
                    REQUIREMENTS,
                ],
                timeout=3600,
            )
            # Feishu's SDK imports its 10,000 modules here, which is 40 % of a server's start. No test calls Feishu.
            (site_packages(folder) / "lark_oapi/__init__.py").write_text("")
            marker.write_text(digest)
    return folder


def upstream_tests() -> Path:
    """A directory with tests/ and pyproject.toml of OpenViking's source distribution. The first call downloads it."""
    if EXISTING:
        return EXISTING / "source"
    folder = ROOT / "build" / f"openviking-tests-{VERSION}"
    python = shared_environment() / "bin" / "python3"
    with build_lock(folder.name), tempfile.TemporaryDirectory(dir=folder.parent) as staging:
        if not folder.exists():
            requirement = Path(staging, "requirement.txt")
            requirement.write_text(f"openviking=={VERSION} --hash=sha256:{SOURCE_SHA256}\n")
            run(
                [
                    python,
                    "-I",
                    "-m",
                    "pip",
                    "download",
                    "--quiet",
                    "--no-deps",
                    "--no-binary=:all:",
                    "--no-build-isolation",
                    "--require-hashes",
                    "--requirement",
                    requirement,
                    "--dest",
                    staging,
                ],
                timeout=3600,
            )
            top = f"openviking-{VERSION}"
            with tarfile.open(Path(staging, f"{top}.tar.gz")) as archive:
                wanted = (f"{top}/tests/", f"{top}/pyproject.toml")
                archive.extractall(staging, (member for member in archive if member.name.startswith(wanted)))
            Path(staging, top).rename(folder)
    return folder


def loaded_modules(pid: int) -> set[Path]:
    """Our extension if the process has mapped it, because it borrows from the bundled module. Otherwise, that one."""
    files = {Path(line.split(maxsplit=5)[-1]) for line in Path(f"/proc/{pid}/maps").read_text().splitlines()}
    ours = {file for file in files if file.match(f"ragfs_python/{EXTENSION}")}
    return ours or {file for file in files if file.name.startswith("ragfs_python")}


class Environment:
    """A private virtual environment in `folder` that sees the packages of the shared one.

    `module` is the file that OpenViking is expected to load. At first, this is its bundled module.
    """

    def __init__(self, folder: Path, shared: Path | None = None):
        self.folder = folder
        self.python = folder / "bin" / "python3"
        self._shared = shared or shared_environment()
        self.server_program = self._shared / "bin" / "openviking-server"
        self.uninstall()

    def install(self) -> None:
        """Installs the build's module as `pip install .` does, without compiling it again."""
        packages = site_packages(self.folder)
        with build_lock("openviking-install"):  # CMake writes a manifest into the build directory
            run(["cmake", "--install", BUILD, "--component", "python", "--prefix", packages])
        self.module = next(packages.glob(f"ragfs_python/{EXTENSION}")).resolve()

    def install_wheel(self) -> None:
        """Installs the release wheel with pip. The test needs the marker `wheel`."""
        wheel = build_package("wheel", self.folder)
        run([self.python, "-I", "-m", "pip", "--disable-pip-version-check", "install", "--no-index", wheel])
        self.module = next(site_packages(self.folder).glob(f"ragfs_python/{EXTENSION}")).resolve()

    def expose_bundled_module(self) -> None:
        """Makes `import ragfs_python` find upstream's module. Some of upstream's tests import it by that name."""
        (site_packages(self.folder) / "bundled.pth").write_text(f"{self.module.parent}\n")

    def uninstall(self) -> None:
        """Leaves only the shared packages."""
        shutil.rmtree(self.folder, ignore_errors=True)
        venv.create(self.folder, symlinks=True)
        shared = site_packages(self._shared)
        (site_packages(self.folder) / "shared.pth").write_text(f"{shared}\n")
        self.module = (shared / "openviking" / "lib" / "ragfs_python.abi3.so").resolve()

    def variables(self, home: Path) -> dict[str, str]:
        """The complete environment of a process. It inherits no credentials, proxies or module paths."""
        # Only tests get lean_start/sitecustomize.py. Full runs and other versions of OpenViking start unchanged.
        is_lean = "PYTEST_CURRENT_TEST" in os.environ and not FULL and not EXISTING
        return {
            **({"PYTHONPATH": str(TESTS / "harness/lean_start")} if is_lean else {}),
            "PATH": f"{self.python.parent}:{os.defpath}",
            "HOME": str(home),
            "TMPDIR": tempfile.gettempdir(),
            "LANG": "C.UTF-8",
            "PYTHONUNBUFFERED": "1",
            "AWS_EC2_METADATA_DISABLED": "true",
            "LITELLM_LOCAL_MODEL_COST_MAP": "True",
        }


if __name__ == "__main__":
    shared_environment()
