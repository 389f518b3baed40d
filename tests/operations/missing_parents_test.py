"""A command that creates missing parents also does so if the cache still shows them."""

import contextlib
import sqlite3
import subprocess

import pytest

from harness.command import PROGRAM, succeeds


@pytest.mark.parametrize("command", ["write -p /d/e/new text", "mkdir -p /d/e/new", "import source /d/e/new"])
def test_another_program_has_deleted_the_rows_of_the_parents(tmp_path, command):
    (tmp_path / "source").mkdir()
    root = ("--root", "sqlite:tree.db")
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([PROGRAM, *root, "shell"], cwd=tmp_path, text=True, **pipes) as shell:
        print("write -p /d/e/old text", "ls /", "ls /d", "ls /d/e", sep="\n", file=shell.stdin, flush=True)
        assert [shell.stdout.readline().strip() for _ in range(3)] == ["d/", "e/", "old"]
        with contextlib.closing(sqlite3.connect(tmp_path / "tree.db", timeout=60)) as database, database:
            assert database.execute("DELETE FROM files WHERE path LIKE '/d%'").rowcount == 3
        _, errors = shell.communicate(command + "\n", timeout=120)
    assert shell.returncode == 0, errors
    assert succeeds(*root, "ls", "/d/e", cwd=tmp_path).strip().rstrip("/") == "new"
