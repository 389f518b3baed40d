"""Runs the commands of docs/operations/backup.md."""

import os
import re
import subprocess
from pathlib import Path

from harness.support import BUILD, ROOT


def run_block(heading: str, number: int, folder: Path, **variables: str) -> str:
    """Runs a shell block of a subsection, which must succeed. Returns both outputs."""
    section = (ROOT / "docs/operations/backup.md").read_text().split(f"\n### {heading}\n")[1].split("\n##")[0]
    done = subprocess.run(
        ["sh", "-ec", re.findall(r"```sh\n(.*?)```", section, re.S)[number]],
        cwd=folder,
        text=True,
        env=os.environ | variables | {"PATH": f"{BUILD}:{os.environ['PATH']}"},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        timeout=600,
        check=False,
    )
    assert done.returncode == 0, done.stdout
    return done.stdout
