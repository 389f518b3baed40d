"""Runs git_* calls on the module in PYTHONPATH and prints their results as JSON.

Arguments: the directory of the files, the section `git` as JSON, and a mode. Mode "all" creates and restores a history
and then reads it; mode "read" only reads it.
"""

import json
import os
import sys

from harness import git_client
from harness.git_client import AUTHOR, MAIN

root, git, mode = sys.argv[1:]
client = git_client.open_client(json.loads(git), root)
ACME = {"account_id": "acme"}
BAD_PATHS = ("", "/a", "a/", "a//b", "a/./b", "a/../b", "a\\b", "a\nb")
results = []


def record(name: str, **arguments):
    try:
        result = getattr(client, name)(**arguments)
    except Exception as error:  # classes are compared
        result = [type(error).__name__, *map(repr, error.args)]
    results.append([name, sorted(map(repr, arguments.items())), json.loads(json.dumps(result, default=repr))])
    return result


def put(path: str, data: bytes = b"x") -> None:
    git_client.put(client, path, data)


def commit(message: str, **extra) -> str:
    return record("git_commit", **{**AUTHOR, "message": message, **extra}).get("commit_oid", "")


def make_history() -> None:
    for path in ("a/f.md", "a/.abstract.md", "a/b/g.md", "a.b", "temp/t", "tasks/t", "u/temp/t", ".hidden", "u/e"):
        put(path, path.encode())
    first = commit("first")
    commit("nothing new")
    put("a/f.md", b"changed")
    git_client.call(client, "rm", "/local/acme/u", True, ctx=ACME)
    put("new/n")
    commit("part", paths=["a", "none"])
    second = commit("all")
    # Upstream keeps the emptied directory u in main's tree. This file makes the trees below differ from it in both.
    put("side")
    commit("branch", branch="side/one")
    commit("\n\nodd message\n", branch="side/one.lock", author_name=" N Jr. ", author_email="")
    commit("beside a branch that looks like its lock", branch="side/two.lock")
    commit("part of a new branch", branch="side/two", paths=["a/b", "a/b/g.md", "a.b"])
    git_client.call(client, "rm", "/local/acme/side", ctx=ACME)
    for paths in (*([path] for path in BAD_PATHS), "a", [1], [], ["a.b/c"], ["temp/t"], ["x" * 300]):
        record("git_commit", **AUTHOR, message="m", paths=paths)
    for invalid in (
        {"account": "../x"},
        {"account": "_x"},
        {"account": ""},
        {"branch": "a b"},
        {"branch": "a..b"},
        {"branch": ""},
        {"account": 5},
        {"author_name": "<"},
        {"account": "nobody"},
        {"account": "."},
        {"account": "a@b@c"},
        {"account": "\udc80"},
        {"branch": "a/"},
    ):
        record("git_commit", **{**AUTHOR, "message": "wrong", "branch": "w", **invalid})
    record("git_commit", account="acme")
    record("git_restore", **AUTHOR, source_commit=first, dry_run=True)
    record("git_restore", **AUTHOR, source_commit=first, dry_run=True, project_dir="a")
    record("git_restore", **AUTHOR, source_commit=first[:8], project_dir="a")
    record("git_restore", **AUTHOR, source_commit=first, message="back")
    record("git_restore", **AUTHOR, source_commit=first)
    for invalid in (
        {"source_commit": "0" * 40},
        {"source_commit": "none"},
        {"project_dir": "none"},
        {"project_dir": "/a"},
        {"branch": "none"},
        {"dry_run": 1},
        {"project_dir": "a.b"},
        {"project_dir": "a\\b"},
        {"source_commit": ""},
        {"ctx": 1},
        {"branch": "refs/heads/main"},
    ):
        record("git_restore", **{**AUTHOR, "source_commit": first, **invalid})
    put("new\nline")
    record("git_commit", **AUTHOR, message="m")
    git_client.call(client, "rm", "/local/acme/new\nline", ctx=ACME)
    os.makedirs(f"{root}/acme/new/n/in_the_way")
    record("git_restore", **AUTHOR, source_commit=second)


if mode == "all":
    make_history()
    tree = {os.path.relpath(os.path.join(base, name), root) for base, _, names in os.walk(root) for name in names}
    results.append(["tree", [], sorted(tree)])
history = record("git_log", account="acme", branch="main", limit=50)
for entry in history:
    record("git_show", account="acme", target_ref=entry["oid"])
    record("git_diff_paths", account="acme", base=entry["oid"], head="main", paths=["a", "u", "a/b"])
for path in ("a/f.md", "a", "none", "a.b/c", *BAD_PATHS):
    record("git_show", account="acme", target_ref="main", path=path)
record("git_show", account="acme", target_ref="main", path="a/f.md", max_blob_bytes=1)
record("git_diff_paths", account="acme", head="main", paths=["a"])
many = [f"p{i}" for i in range(33)]
for paths in (
    ["a/f.md"],
    ["a"],
    ["u"],
    ["a.b/c"],
    many,
    many[1:] * 2,
    [*many, "/a"],
    ["x/" * 63 + "x"],
    ["x/" * 64 + "x"],
):
    record("git_log", **MAIN, paths=paths)
for limit in (0, 1, True, -1, 2**63, 2**64, "1", None):
    record("git_log", **MAIN, limit=limit)
    record("git_log", **MAIN, limit=limit, paths=["a"])
for reference in (
    "none",
    "abc",
    "abcd",
    "refs/heads/main",
    "refs/tags/none",
    "0" * 40,
    "0" * 41,
    "main~1",
    "",
    "side/one",
    "side/one.lock",
    "side/two",
    "side/two.lock",
    history[1]["oid"],
    history[1]["tree"],
):
    record("git_show", account="acme", target_ref=reference)
    record("git_log", account="acme", branch=reference, limit=2)
    record("git_diff_paths", account="acme", head=reference, paths=["a", "a.b"])
record("git_diff_text", before="a\nb\n", after="a\nc\n", fromfile="x", tofile="y")
for name in ("git_commit", "git_restore", "git_show", "git_log", "git_diff_paths"):
    record(name)
    record(name, account="acme")
print(json.dumps(results))
