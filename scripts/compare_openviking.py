#!/usr/bin/env python3
"""Prints what a release of OpenViking has changed in its storage module, and in the Python code around it.

Downloads both wheels with pip, and loads their modules in child processes.
"""

import argparse
import difflib
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "python"))
from version_check import SUPPORTED_VERSIONS, interface_of

# These show changes that signatures do not, such as new keys of a dict.
CALLERS = (
    "openviking/pyagfs/*.py",
    "*/utils/agfs_utils.py",
    "*/storage/errors.py",
    "openviking_cli/utils/config/agfs_config.py",
    "openviking_cli/utils/config/git_config.py",
)
# The module imports its exceptions from OpenViking, whose dependencies are not installed.
STUBS = """
import sys, types
stub = types.ModuleType("openviking")
stub.__getattr__ = lambda name: Exception
sys.modules.update({"openviking" + name: stub for name in ("", ".pyagfs", ".storage", ".storage.errors")})
"""


def unpack(release: str, scratch: str) -> Path:
    if Path(release).is_dir():
        return Path(release)
    command = [
        sys.executable,
        "-m",
        "pip",
        "download",
        "--quiet",
        "--no-deps",
        "--only-binary=:all:",
        "--dest",
        scratch,
        f"openviking=={release}",
    ]
    if subprocess.run(command, check=False).returncode != 0:
        sys.exit(f"cannot download OpenViking {release}. Check the version, and use a Python that has pip.")
    with zipfile.ZipFile(next(Path(scratch).glob("*.whl"))) as wheel:
        wheel.extractall(scratch)
    return Path(scratch)


def describe(release: str) -> dict[str, list[str]]:
    """Returns the lines of the module's interface and of each caller."""
    with tempfile.TemporaryDirectory() as scratch:
        package = unpack(release, scratch)
        module = next(package.glob("openviking/lib/ragfs_python*.so"), None)
        if module is None:
            sys.exit(f"OpenViking {release} has no module in openviking/lib")
        members = sorted(name + (signature or "") for name, signature in interface_of(str(module), STUBS).items())
        files = sorted(file for pattern in CALLERS for file in package.glob(pattern))
        return {
            "ragfs_python": members,
            **{str(file.relative_to(package)): file.read_text().splitlines() for file in files},
        }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("release", help="a version, or the directory of an unpacked wheel")
    parser.add_argument("--since", default=SUPPORTED_VERSIONS[-1], help="the older release (default: %(default)s)")
    options = parser.parse_args()
    old, new = describe(options.since), describe(options.release)
    if old == new:
        print("The module's interface and its callers are unchanged.")
    for name in old | new:
        for line in difflib.unified_diff(
            old.get(name, []), new.get(name, []), f"{options.since}/{name}", f"{options.release}/{name}", lineterm=""
        ):
            print(line)


if __name__ == "__main__":
    main()
