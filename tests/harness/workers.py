"""Runs code that uses ragfs_python in a child process.

The module has process-wide state and the same name as upstream's, so pytest itself never imports it.
"""

import sys
import tempfile
from pathlib import Path

from harness.config import agfs_config, write_config
from harness.support import BUILD, TESTS, run

SCRIPTS = TESTS / "python"
OURS = BUILD / "python"


def embedded_cache(**settings) -> dict:
    return agfs_config(cache={"enabled": True, "provider": "embedded", **settings})


EMBEDDED = embedded_cache()
NO_CACHE = agfs_config(cache={"enabled": False})


def config_file(config: dict) -> str:
    """Writes a configuration file below the test's TMPDIR and returns its path."""
    return str(write_config(Path(tempfile.mkdtemp(), "ragfs.yaml"), config))


def worker_env(module: Path = OURS, config: dict | None = None) -> dict:
    """Environment variables that select the module's directory and its configuration."""
    return {"PYTHONPATH": f"{module}:{TESTS}", **({"RAGFS_CONFIG": config_file(config)} if config else {})}


def run_python(*arguments, module: Path = OURS, config: dict | None = None, stdin: str = "", **env: str) -> str:
    """Runs the interpreter, which must succeed, and returns its stripped output."""
    return run([sys.executable, *arguments], stdin=stdin, env={**worker_env(module, config), **env}).strip()


def run_script(name: str, *arguments: str, **options) -> None:
    """Runs a script from tests/python with an empty directory as its first argument. It must print "done"."""
    root = Path(tempfile.mkdtemp(), "root")
    root.mkdir()
    output = run_python(SCRIPTS / name, root, *arguments, **options)
    assert output == "done", output
