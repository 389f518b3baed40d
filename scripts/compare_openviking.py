#!/usr/bin/env python3
"""Prints what a release of OpenViking has changed in its storage module, and in the Python code around it.

Downloads both wheels with pip, and loads their modules in child processes.
"""

import argparse
import difflib
import re
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

PLAN = Path(__file__).resolve().parents[1] / "python/ragfs_python/_plan.py"
# These show changes that signatures do not, such as new keys of a dict.
CALLERS = (
    "openviking/pyagfs/*.py",
    "*/utils/agfs_utils.py",
    "*/storage/errors.py",
    "openviking_cli/utils/config/agfs_config.py",
    "openviking_cli/utils/config/git_config.py",
)
# Prints the signatures in a module. It imports its exceptions from OpenViking, whose dependencies are not installed.
DESCRIBE = """
import importlib.util, inspect, sys, types
stub = types.ModuleType("openviking")
stub.__getattr__ = lambda name: Exception
sys.modules.update({"openviking" + name: stub for name in ("", ".pyagfs", ".storage", ".storage.errors")})
spec = importlib.util.spec_from_file_location("ragfs_python", sys.argv[1])
module = importlib.util.module_from_spec(spec)
spec.loader.exec_module(module)
def describe(owner, prefix=""):
    for name, value in vars(owner).items():
        if not name.startswith("_"):
            try:
                print(f"{prefix}{name}{inspect.signature(value)}")
            except (TypeError, ValueError):
                print(prefix + name)
            if owner is module and inspect.isclass(value):
                describe(value, name + ".")
describe(module)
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
        members = sorted(
            subprocess.check_output([sys.executable, "-I", "-c", DESCRIBE, module], text=True).splitlines()
        )
        files = sorted(file for pattern in CALLERS for file in package.glob(pattern))
        return {
            "ragfs_python": members,
            **{str(file.relative_to(package)): file.read_text().splitlines() for file in files},
        }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("release", help="a version, or the directory of an unpacked wheel")
    newest_tested = re.findall(r'TESTED_VERSIONS = .*"([^"]+)"', PLAN.read_text())[0]
    parser.add_argument("--since", default=newest_tested, help="the older release (default: %(default)s)")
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
