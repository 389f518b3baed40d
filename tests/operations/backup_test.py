"""The procedures of docs/operations/backup.md, with the page's own commands. The cache disk survives each restore."""

import json
import re

import pytest

from harness.command import PROGRAM, ragfs
from harness.roots import database_url
from harness.server import Server
from harness.support import ROOT, run

pytestmark = pytest.mark.integration

CONTENT = "\\ 'old' \u00e9"  # a dump must quote it


def check_procedure(heading: str, folder, root: str, restored_root: str = "", replacements: dict | None = None):
    """The section's first shell block is the backup, and its second one the restore."""
    section = (ROOT / "docs/operations/backup.md").read_text().split(f"\n### {heading}\n")[1].split("\n##")[0]
    for old, new in {"\nragfs ": f"\n{PROGRAM} ", **(replacements or {})}.items():
        section = section.replace(old, new)
    backup, restore = re.findall(r"```sh\n(.*?)```", section, re.S)[:2]
    cache = ("--cache-dir", folder / "cache", "--cache-size", "16MiB")

    ragfs("--root", root, "mkdir", "/empty")
    ragfs("--root", root, "write", "/a.md", CONTENT)
    with Server.of("--root", root, *cache) as server:
        run(["sh", "-ec", backup], cwd=folder)
        ragfs("--root", root, "write", "/a.md", CONTENT.replace("old", "new"))
        ragfs("--root", root, "write", "/later.md", "x")
        assert "new" in server.fetch("/api/v1/files?path=/a.md")
    assert any((folder / "cache").glob("*.data"))
    run(["sh", "-ec", restore], cwd=folder)
    with Server.of("--root", restored_root or root, *cache) as server:
        assert server.fetch("/api/v1/files?path=/a.md") == CONTENT
        assert {entry["name"] for entry in json.loads(server.fetch("/api/v1/directories?path=/"))["files"]} == {
            "a.md",
            "empty",
        }
        assert ragfs("--root", restored_root or root, "cache", "flush").stdout
        if heading != "Local directory":  # there, the mode depends on the machine's inotify limits
            assert json.loads(server.fetch("/health"))["components"][0]["coordination"] == "host"


def test_local_directory(tmp_path):
    (tmp_path / "data").mkdir()
    check_procedure("Local directory", tmp_path, str(tmp_path / "data"))


def test_sqlite(tmp_path):
    check_procedure("SQLite", tmp_path, f"sqlite:{tmp_path}/tree.db")


def test_postgresql(tmp_path, postgresql, monkeypatch):
    for name, value in (("HOST", "127.0.0.1"), ("PORT", str(postgresql["port"])), ("USER", postgresql["user"])):
        monkeypatch.setenv(f"PG{name}", value)
    run(["createdb", "tree"])
    check_procedure(
        "PostgreSQL",
        tmp_path,
        database_url("postgres", {**postgresql, "database": "tree"}),
        database_url("postgres", {**postgresql, "database": "restored"}),
    )


def test_mariadb(tmp_path, mariadb):
    options = f"--no-defaults --socket={tmp_path}/socket"
    check_procedure(
        "MariaDB",
        tmp_path.parent,
        database_url("mariadb", mariadb),
        database_url("mariadb", {**mariadb, "database": "restored"}),
        {f"\n{program} ": f"\n{program} {options} " for program in ("mariadb", "mariadb-dump")},
    )


def test_s3(tmp_path, s3_root):
    check_procedure("S3", tmp_path, "s3://tree/prod", "s3://tree/restored", {"s3://my-agents/": "s3://tree/"})
