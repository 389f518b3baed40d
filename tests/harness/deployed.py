"""Runs the HTTP server and the Python module with the restrictions of sandbox.py."""

import json
import os
import subprocess
import sys
from pathlib import Path

from harness import sandbox
from harness.config import agfs_config, write_config
from harness.server import Server
from harness.workers import worker_env

GUARD_FILE = "backend_meta.json"  # created by every mount in Python


def config_file(folder: Path, **agfs) -> Path:
    """Writes a configuration with the given keys of storage.agfs."""
    return write_config(folder / f"config{len(list(folder.glob('config*')))}.yaml", agfs_config(**agfs))


def python_calls(calls: list, restrictions=(), ragfs_config: dict | None = None, **client) -> tuple[list, str]:
    """Returns the results of the calls, and the module's standard error."""
    result = subprocess.run(
        [sys.executable, Path(__file__).with_name("sandboxed_worker.py"), json.dumps([restrictions, client])],
        input=json.dumps(calls, default=str),
        text=True,
        capture_output=True,
        timeout=120,
        check=False,
        env={**os.environ, **worker_env(config=ragfs_config)},
    )
    assert result.returncode == 0, (result.returncode, result.stderr)
    return json.loads(result.stdout), result.stderr


def errors(results: list) -> list:
    return [result for result in results if isinstance(result, dict) and "error" in result]


def give_to_nobody(folder: Path) -> None:
    """Makes nobody the owner of a folder below the test's TMPDIR, and of its contents."""
    Path(os.environ["TMPDIR"]).chmod(0o711)
    subprocess.run(["chown", "-hR", f"{sandbox.NOBODY}:{sandbox.NOBODY}", folder], check=True)


def server(restrictions=(), **options) -> Server:
    started = Server(prefix=sandbox.prefix(*restrictions), **options)
    assert started.url, started.start_error
    return started


def write_files(root: Path, files: dict[str, str]) -> None:
    for name, content in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(content)


def read_files(root: Path) -> dict[str, str]:
    return {
        str(path.relative_to(root)): path.read_text()
        for path in root.rglob("*")
        if path.is_file() and not path.is_symlink() and path.name != GUARD_FILE
    }
