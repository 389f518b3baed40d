"""grep searches the same files on every backend, in the CLI and over HTTP."""

import json

import pytest

from harness.command import ragfs
from harness.config import agfs_config, write_config
from harness.roots import database_url, make_tree
from harness.server import Server
from harness.workers import run_python

TEXT = b"a needle\n"
ALWAYS = [".abstract.md", "a.md", "d/.overview.md", "d/keep.log", "utf16.txt"]
HIDDEN = [".env", ".git/.abstract.md", ".git/config"]
IGNORED = ["build/out.md", "d/private.md", "x.log"]
TREE = {
    **dict.fromkeys(ALWAYS + HIDDEN + IGNORED, TEXT),
    "utf16.txt": TEXT.decode().encode("utf-16"),
    "binary": b"\0" + TEXT,
    ".gitignore": b"*.log\nbuild/\n",
    "d/.ignore": b"!keep.log\nprivate.md\n",
}
CASES = {
    (): ALWAYS,
    ("hidden",): ALWAYS + HIDDEN,
    ("no_ignore",): ALWAYS + IGNORED,
    ("hidden", "no_ignore"): ALWAYS + HIDDEN + IGNORED,
}


def check_searches(source, *options):
    """Imports TREE and runs every case in one process, so that most of them find a warm cache."""
    flags = [" ".join("--" + name.replace("_", "-") for name in case) for case in CASES]
    script = [f"import {source} /", *(f"grep needle {text}" for text in flags), "grep needle /.env"]
    lines = ragfs(*options, "--json", "shell", stdin="\n".join(script)).stdout.splitlines()
    found = [[(match["path"], match["content"]) for match in json.loads(line)["matches"]] for line in lines[1:]]
    expected = [*CASES.values(), [".env"]]
    assert found == [[("/" + name, "a needle") for name in sorted(names)] for names in expected], options


def configured(folder, mount: dict, **agfs) -> list:
    write_config(folder / "ragfs.yaml", agfs_config(mounts=[{"path": "/", **mount}], **agfs))
    return ["-c", folder / "ragfs.yaml"]


def test_local_backends(tmp_path, monkeypatch):
    source = make_tree(tmp_path / "source", TREE)
    monkeypatch.setenv("ROOT_KEY", "ab" * 32)
    check_searches(source, "--root", make_tree(tmp_path / "local", {}))
    check_searches(source, "--root", tmp_path / "local", "--bypass-cache")
    check_searches(source, "--root", f"sqlite:{tmp_path}/tree.db")
    check_searches(source, *configured(tmp_path, {"type": "kvfs"}))
    check_searches(source, *configured(tmp_path, {"type": "memfs", "cached_grep": True}))
    check_searches(source, *configured(tmp_path, {"type": "memfs"}, encryption={"root_key_env": "ROOT_KEY"}))
    for root in (tmp_path / "local", f"sqlite:{tmp_path}/tree.db"):
        with Server.of("--root", root) as server:
            for case, names in CASES.items():
                body = {"path": "/", "pattern": "needle", "recursive": True, **dict.fromkeys(case, True)}
                matches = json.loads(server.fetch("/api/v1/grep", body))["matches"]
                assert [match["file"] for match in matches] == ["/" + name for name in sorted(names)]


@pytest.mark.parametrize("settings, fills", [({}, True), ({"cached_grep": False}, False)], ids=["default", "off"])
def test_cached_grep_applies_to_an_encrypted_mount(tmp_path, monkeypatch, settings, fills):
    monkeypatch.setenv("ROOT_KEY", "ab" * 32)
    mount = {"type": "localfs", "local_dir": str(make_tree(tmp_path / "local", {})), **settings}
    options = configured(tmp_path, mount, encryption={"root_key_env": "ROOT_KEY"})
    ragfs(*options, "import", make_tree(tmp_path / "source", {"a.md": TEXT}), "/")
    with Server.of(*options) as server:

        def hits() -> int:
            return server.cache_stats()["counters"]["file_hit"]

        body = {"path": "/", "pattern": "needle", "recursive": True}
        assert len(json.loads(server.fetch("/api/v1/grep", body))["matches"]) == 1
        before = hits()
        server.fetch("/api/v1/grep", body)
        assert (hits() > before) == fills


@pytest.mark.parametrize("agfs", [{}, {"encryption": {"root_key_env": "ROOT_KEY"}}], ids=["plain", "encrypted"])
def test_a_search_on_several_threads_keeps_its_order_and_sees_writes(tmp_path, monkeypatch, agfs):
    monkeypatch.setenv("ROOT_KEY", "ab" * 32)
    names = [f"/d{number // 50:02}/{number:03}.md" for number in range(600)]
    mount = {"type": "localfs", "local_dir": str(make_tree(tmp_path / "local", {})), "durability": "none"}
    options = configured(tmp_path, mount, **agfs)
    ragfs(*options, "import", make_tree(tmp_path / "source", {name[1:]: TEXT for name in names}), "/")
    assert ragfs(*options, "grep", "needle").stdout.splitlines() == [f"{name}:1:a needle" for name in names]
    with Server.of(*options) as server:
        for limit in (1000, 1000, 450):
            body = {"path": "/", "pattern": "needle", "recursive": True, "limit": limit}
            matches = json.loads(server.fetch("/api/v1/grep", body))["matches"]
            assert [match["file"] for match in matches] == names[:limit]
            ragfs(*options, "write", names.pop(400), stdin="hay")


UPSTREAM_RULES = """
import json, sys
from harness import stand_in
stand_in.install()
import ragfs_python
client = ragfs_python.RAGFSBindingClient(config={"service_name": "grep"})
client.mount("localfs", "/local", {"local_dir": sys.argv[1]})
client.mount("memfs", "/memory", {})
for mount in ("/local", "/memory"):
    for name in (".abstract.md", ".env", "a.md"):
        client.write(f"{mount}/{name}", b"needle")
    print(json.dumps([match["file"] for match in client.grep(mount, "needle", recursive=True)["matches"]]))
"""


def test_python_module_keeps_the_rules_of_upstream(tmp_path):
    lines = run_python("-c", UPSTREAM_RULES, tmp_path).splitlines()
    assert [json.loads(line) for line in lines] == [["a.md"], [".abstract.md", ".env", "a.md"]]


@pytest.mark.integration
def test_s3(tmp_path, s3_root, monkeypatch):
    source = make_tree(tmp_path / "source", TREE)
    monkeypatch.setenv("ROOT_KEY", "ab" * 32)
    check_searches(source, "--root", s3_root)
    uncached = {"type": "s3fs", "cache": False, "s3": {"bucket": "tree", "prefix": "uncached"}}
    check_searches(source, *configured(tmp_path, uncached))
    encrypted = {"type": "s3fs", "s3": {"bucket": "tree", "prefix": "encrypted"}}
    check_searches(source, *configured(tmp_path, encrypted, encryption={"root_key_env": "ROOT_KEY"}))


@pytest.mark.integration
def test_postgresql(tmp_path, postgresql):
    check_searches(make_tree(tmp_path / "source", TREE), "--root", database_url("postgres", postgresql))
