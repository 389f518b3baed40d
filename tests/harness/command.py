"""Runs the program `ragfs` to its end. server.py and fuse_mount.py have the commands that keep running."""

import json
import os
import re
import subprocess
from pathlib import Path

from harness import sandbox
from harness.support import BUILD, SLACK_S

PROGRAM = BUILD / "ragfs"
USAGE, PERMISSION, CONFLICT = 2, 4, 8  # exit codes


def changed_environment(changes: dict | None) -> dict:
    """Returns this process's environment with `changes`. The value None removes a variable."""
    return {name: value for name, value in {**os.environ, **(changes or {})}.items() if value is not None}


def ragfs(
    *arguments,
    code: int | None = 0,
    stdin="",
    env: dict | None = None,
    prefix=(),
    restrictions=(),
    program: Path = PROGRAM,
    timeout_s: float = 300,
    **options,
) -> subprocess.CompletedProcess:
    """Checks that the exit code is `code`, unless that is None. Both outputs are text.

    Without slack, the standard error omits the warnings of slow backend calls, which a busy machine can cause.
    `stdin` is a text or a file. `env` changes the environment. `prefix` is a command that runs the program.
    `restrictions` are those of sandbox.py, and `options` those of subprocess.run().
    """
    result = subprocess.run(
        [*prefix, *sandbox.prefix(*restrictions), program, *arguments],
        env=changed_environment(env),
        capture_output=True,
        text=True,
        errors="backslashreplace",
        timeout=timeout_s,
        check=False,
        **{"input" if isinstance(stdin, str) else "stdin": stdin},
        **options,
    )
    assert code in (None, result.returncode), (arguments, result.returncode, result.stdout, result.stderr)
    if not SLACK_S:
        result.stderr = re.sub(r".* action=slow_operation .*\n", "", result.stderr)
    return result


def try_ragfs(*arguments, **options) -> subprocess.CompletedProcess:
    """Like ragfs(), but accepts any exit code."""
    return ragfs(*arguments, code=None, **options)


def succeeds(*arguments, **options) -> str:
    """Like ragfs(), but returns the standard output."""
    return ragfs(*arguments, **options).stdout


def ragfs_json(*arguments, **options):
    return json.loads(succeeds("--json", *arguments, **options))
