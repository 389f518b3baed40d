"""Runs git_* calls on the module in PYTHONPATH and prints their results as JSON.

Arguments: the directory of the files, the directory of the store, and a mode. Mode "all" creates and restores a history
and then reads it; mode "read" only reads it.
"""

import json
import os
import sys

import oracle

oracle.stand_in_for_openviking()


class GitRestoreWritebackPartialError(Exception):
    """Stub of OpenViking's class, which the module constructs with a message and a dict."""


pyagfs = sys.modules["openviking.pyagfs"]
pyagfs.GitRestoreWritebackPartialError = GitRestoreWritebackPartialError
sys.modules["openviking.pyagfs.exceptions"] = pyagfs
import ragfs_python  # noqa: E402

root, store, mode = sys.argv[1:]
client = ragfs_python.RAGFSBindingClient(config={"service_name": "s", "git": {
    "enabled": True, "backend": "local", "default_branch": "main", "author_name": "A", "author_email": "a@b",
    "local": {"base_dir": store}}})
client.mount("localfs", "/local", {"local_dir": root})
ACME = {"account_id": "acme"}
AUTHOR = {"account": "acme", "branch": "main", "author_name": "N", "author_email": "n@e"}
results = []


def record(name: str, **arguments):
    try:
        result = getattr(client, name)(**arguments)
    except Exception as error:  # noqa: BLE001: classes are compared
        result = [type(error).__name__, *map(repr, error.args)]
    results.append([name, sorted(map(repr, arguments.items())), json.loads(json.dumps(result, default=repr))])
    return result


def put(path: str, data: bytes = b"x") -> None:
    client.write(f"/local/acme/{path}", data, ctx=ACME)


def commit(message: str, **extra) -> str:
    return record("git_commit", **{**AUTHOR, "message": message, **extra}).get("commit_oid", "")


def make_history() -> None:
    for path in ("a/f.md", "a/.abstract.md", "a/b/g.md", "a.b", "temp/t", "tasks/t", "u/temp/t", ".hidden", "u/e"):
        put(path, path.encode())
    first = commit("first")
    commit("nothing new")
    put("a/f.md", b"changed")
    client.rm("/local/acme/u", True, ctx=ACME)
    put("new/n")
    commit("part", paths=["a", "none"])
    second = commit("all")
    commit("branch", branch="side/one")
    for paths in (["/a"], ["a/../b"], [""], "a", [1]):
        record("git_commit", **AUTHOR, message="m", paths=paths)
    for invalid in ({"account": "../x"}, {"account": "_x"}, {"account": ""}, {"branch": "a b"}, {"branch": "a..b"},
                  {"branch": ""}, {"account": 5}, {"author_name": "<"}, {"account": "nobody"}):
        record("git_commit", **{**AUTHOR, "message": "wrong", "branch": "w", **invalid})
    record("git_commit", account="acme")
    record("git_restore", **AUTHOR, source_commit=first, dry_run=True)
    record("git_restore", **AUTHOR, source_commit=first, dry_run=True, project_dir="a")
    record("git_restore", **AUTHOR, source_commit=first[:8], project_dir="a")
    record("git_restore", **AUTHOR, source_commit=first, message="back")
    record("git_restore", **AUTHOR, source_commit=first)
    for invalid in ({"source_commit": "0" * 40}, {"source_commit": "none"}, {"project_dir": "none"},
                  {"project_dir": "/a"}, {"branch": "none"}, {"dry_run": 1}):
        record("git_restore", **{**AUTHOR, "source_commit": first, **invalid})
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
for path in ("a/f.md", "a", "none", "/a", ""):
    record("git_show", account="acme", target_ref="main", path=path)
record("git_show", account="acme", target_ref="main", path="a/f.md", max_blob_bytes=1)
record("git_diff_paths", account="acme", head="main", paths=["a"])
for paths in (["a/f.md"], ["a"], ["u"]):
    record("git_log", account="acme", branch="main", paths=paths)
for reference in ("none", "abc", "refs/heads/main", "0" * 40, "main~1"):
    record("git_show", account="acme", target_ref=reference)
print(json.dumps(results))
