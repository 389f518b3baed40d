"""Lists the names that programs of users depend on, one per line as in names.txt.

As a script, it prints the names of the current build, or those of the release that its arguments name.
"""

import argparse
import json
import re
import sys
import tempfile
from pathlib import Path

from harness.command import PROGRAM, succeeds
from harness.config import local_mount
from harness.server import Server
from harness.support import BUILD, ROOT, run

PYTHON_NAMES = """
import ragfs_asyncio, ragfs_python
for module in (ragfs_asyncio, ragfs_python):
    for name in vars(module).get("__all__") or [name for name in dir(module) if not name.startswith("_")]:
        print(f"{module.__name__}.{name}")
        if isinstance(getattr(module, name), type):
            for member in dir(getattr(module, name)):
                if not member.startswith("_"):
                    print(f"{module.__name__}.{name}.{member}")
"""


def settings(schema: dict, path: str = ""):
    """Yields each key, and `KEY=VALUE` for each value of a key that has a fixed choice."""
    schema = schema.get("items", schema)
    for value in schema.get("enum", ()):
        yield f"setting {path}={value}"
    for key, child in schema.get("properties", {}).items():
        name = f"{path}.{key}".lstrip(".")
        yield f"setting {name}"
        yield from settings(child, name)


def commands_and_options(program: Path):
    page = succeeds("page", "markdown", program=program)
    for title, section in re.findall(r"^## (Global options|ragfs .*?)\n(.*?)(?=^## |\Z)", page, re.M | re.S):
        command = title if title.startswith("ragfs") else "ragfs"
        if command != "ragfs":
            yield f"command {command}"
        for spellings in re.findall(r"^\| `(-[^` ]*)", section, re.M):
            yield from (f"command {command} {option}" for option in spellings.split(","))


def routes_and_metrics(program: Path, manual: Path):
    """Most metrics need a certain provider or backend, so they come from the manual.

    metrics_lint_test.py checks that the product exports those, except for those of backups and of the FUSE mount.
    The former must therefore be exported here, and the latter must be strings of the program.
    """
    with tempfile.TemporaryDirectory() as primary, tempfile.TemporaryDirectory() as backup:
        mount = local_mount(primary, "/data", backups=[{"name": "copy", "type": "localfs", "local_dir": backup}])
        with Server(mounts=[mount], program=program) as server:
            paths = server.json("GET", "/openapi.json")[1]["paths"]
            exported = re.findall(r"^# TYPE (\w+)", server.fetch("/metrics"), re.M)
    exported += map(bytes.decode, re.findall(rb"(ragfs_fuse_\w+)\0", program.read_bytes()))
    for path, operations in paths.items():
        yield from (f"route {method.upper()} {path}" for method in operations if method != "parameters")
    for name in re.findall(r"^\| `(\w+)[`{]", (manual / "reference/metrics.md").read_text(), re.M):
        if name in exported or not name.startswith(("ragfs_multiwrite_", "ragfs_fuse_")):
            yield f"metric {name}"


def public_names(program: Path = PROGRAM, module: Path = BUILD / "python", manual: Path = ROOT / "docs") -> set[str]:
    python = run([sys.executable, "-c", PYTHON_NAMES], env={"PYTHONPATH": str(module)})
    return {
        *settings(json.loads(succeeds("config", "schema", program=program))),
        *commands_and_options(program),
        *routes_and_metrics(program, manual),
        *(f"python {name}" for name in python.split()),
    }


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "paths", nargs="*", type=Path, metavar="PATH", help="the program, the module's folder and docs/"
    )
    print(*sorted(public_names(*parser.parse_args().paths)), sep="\n")
