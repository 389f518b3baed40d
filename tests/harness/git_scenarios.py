"""Scenarios of git_test.py and git_s3_test.py. Arguments: the name of a function below, and its arguments as JSON.

Prints the function's result as JSON.
"""

import hashlib
import json
import os
import sys
import zlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.git_client import AUTHOR, MAIN, RAGFSBindingClient, failure, open_client, put
from harness.support import overwrite_unnoticed

NOBODY = 65534


def name_of(error: Exception) -> str:
    return type(error).__name__


def call(git, files, method, arguments):
    """Returns the result of one call, or its exception as text."""
    try:
        return getattr(open_client(git, files), method)(**arguments)
    except Exception as error:
        return f"{name_of(error)}: {error}"


def health(toml_file, text):
    Path(toml_file).write_text(text)
    try:
        return RAGFSBindingClient(git_config_path=toml_file).health()
    except Exception as error:
        return name_of(error)


def health_of_each(toml_file, texts):
    return [health(toml_file, text) for text in texts]


def contents(number: int) -> dict:
    """The files of version `number`. Sizes differ, because upstream detects changes by size and time."""
    return {"same.md": b"same", "d/e/changed \u00e9+%.md": b"v" * number, f"d/only{number}/new": bytes(range(256))}


def next_version(git, files, number):
    """Checks all earlier versions, restores the previous one twice over, and commits version `number`."""
    client = open_client(git, files)
    if number > 0:
        history = client.git_log(**MAIN, limit=100)
        versions = {int(commit["message"]): commit["oid"] for commit in history if commit["message"].isdigit()}
        assert sorted(versions) == list(range(number)), history
        for old, oid in versions.items():
            listed = client.git_diff_paths(account="acme", head=oid, paths=["d"])
            assert [path for path, _ in listed] == sorted(contents(old))[:-1], listed
            for path, data in contents(old).items():
                assert client.git_show(account="acme", target_ref=oid[:10], path=path)["bytes"] == data
        assert client.git_commit(**AUTHOR, message="no change")["result"] == "noop"
        for old in (0, number - 1):
            client.git_restore(**AUTHOR, source_commit=versions[old])
            assert all(client.read(f"/local/acme/{path}") == data for path, data in contents(old).items())
        client.rm(f"/local/acme/d/only{number - 1}", True)
    for path, data in contents(number).items():
        put(client, path, data)
    return client.git_commit(**AUTHOR, message=str(number))["changed"]


def race(git, files, name):
    """Commits from two threads, retrying after conflicts. Returns the acknowledged commits."""
    client = open_client(git, files)

    def commit(path):
        put(client, path, path.encode())
        while True:
            try:
                return client.git_commit(**AUTHOR, message=path, paths=[path])["commit_oid"]
            except Exception as error:
                if name_of(error) != "GitConcurrentCommitError":
                    raise

    with ThreadPoolExecutor(2) as pool:
        return list(pool.map(commit, [f"{name}/{i}" for i in range(4)]))


def long_history(store, files):
    """Returns the results of calls on a history at the limit of a filtered log, and beyond it."""
    client = open_client({"local": {"base_dir": store}}, files)
    tree = hashlib.sha1(b"tree 0\0").hexdigest()

    def write(kind: str, text: str) -> str:
        data = f"{kind} {len(text)}\0{text}".encode()
        oid = hashlib.sha1(data).hexdigest()
        file = Path(store, "acme/objects", oid[:2], oid[2:])
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(zlib.compress(data))
        return oid

    write("tree", "")
    oids = []
    for i in range(1001):
        parent = f"parent {oids[-1]}\n" if oids else ""
        oids.append(write("commit", f"tree {tree}\n{parent}author a <b> 1 +0130\ncommitter a <b> 1 -0200\n\n{i}"))
    Path(store, "acme/refs/heads").mkdir(parents=True, exist_ok=True)
    Path(store, "acme/refs/heads/main").write_text(oids[-1] + "\n")
    prefixes = [oid[:4] for oid in oids]
    ambiguous = next(prefix for prefix in prefixes if prefixes.count(prefix) > 1)
    too_long = failure(client.git_log, **MAIN, paths=["f"])
    return {
        "at_limit": client.git_log(account="acme", branch=oids[-2], paths=["f"]),
        "beyond_limit": f"{name_of(too_long)}: {too_long}",
        "unfiltered": len(client.git_log(**MAIN, limit=2000)),
        "ambiguous": name_of(failure(client.git_show, account="acme", target_ref=ambiguous)),
        "author": client.git_show(account="acme", target_ref="main")["author"],
    }


def two_versions(work: Path):
    """Returns a client that file modes apply to, and the IDs of two commits. Only the second has d/new."""
    os.environ["XDG_STATE_HOME"] = str(work / "state")
    if os.getuid() == 0:
        work.parent.chmod(0o755)
        os.chown(work, NOBODY, NOBODY)
        os.setuid(NOBODY)
    (work / "root").mkdir()
    client = open_client({"local": {"base_dir": str(work / "store")}}, str(work / "root"))
    put(client, "d/old", b"1")
    first = client.git_commit(**AUTHOR, message="1")["commit_oid"]
    put(client, "d/old", b"22")
    put(client, "d/new", b"333")
    return client, first, client.git_commit(**AUTHOR, message="2")["commit_oid"]


def unreadable_files(work):
    client, first, second = two_versions(Path(work))
    account = Path(work, "root/acme")
    for path, mode in (("d/old", 0), ("d", 0), ("d", 0o400), ("", 0)):
        (account / path).chmod(mode)
        for paths in (None, ["d"], ["d/old"]):
            error = failure(client.git_commit, **AUTHOR, message="m", paths=paths)
            assert name_of(error) == "RuntimeError" and "denied" in str(error), (path, paths, error)
        (account / path).chmod(0o700)
    assert client.git_log(**MAIN)[0]["oid"] == second
    (account / "d").chmod(0)
    error = failure(client.git_restore, **AUTHOR, source_commit=first)
    (account / "d").chmod(0o700)
    assert name_of(error) == "GitRestoreWritebackPartialError", error
    report = error.args[1]
    assert [path for path, _ in report["failed_writes"] + report["failed_deletes"]] == ["d/old", "d/new"], report
    assert report["written_paths"] == report["deleted_paths"] == []


def unreadable_objects(work):
    """Damages each object of the head in turn. No call may take its files for absent."""
    client, first, second = two_versions(Path(work))
    objects = Path(work, "store/acme/objects")

    def file_of(oid: str) -> Path:
        return objects / oid[:2] / oid[2:]

    root = client.git_show(account="acme", target_ref=second)["tree"]
    subtree = zlib.decompress(file_of(root).read_bytes())[-20:].hex()
    blob = client.git_show(account="acme", target_ref=second, path="d/new")["oid"]
    calls = [
        (client.git_show, {"account": "acme", "target_ref": "main", "path": "d/new"}),
        (client.git_restore, {**AUTHOR, "source_commit": first, "project_dir": "d"}),
        (client.git_commit, {**AUTHOR, "message": "m", "paths": ["d/old"]}),
        (client.git_log, {**MAIN, "paths": ["d/new"]}),
        (client.git_diff_paths, {"account": "acme", "base": first, "head": "main", "paths": ["d"]}),
    ]
    damages = [
        ("RuntimeError", lambda file: file.chmod(0)),
        ("RuntimeError", lambda file: file.parent.chmod(0)),
        ("RuntimeError", lambda file: os.truncate(file, 12)),
        ("AGFSNotFoundError", Path.unlink),
    ]
    for oid in (second, root, subtree, blob):
        file = file_of(oid)
        data = file.read_bytes()
        for expected, damage in damages:
            damage(file)
            for method, arguments in calls[:1] if oid == blob else calls:
                error = failure(method, **arguments)
                assert name_of(error) == expected, (oid, arguments, error)
            file.parent.chmod(0o700)
            file.unlink(missing_ok=True)
            file.write_bytes(data)
    assert client.git_log(**MAIN)[0]["oid"] == second and client.read("/local/acme/d/new") == b"333"


def unusual_names(work):
    """Files that other programs created are neither skipped nor confused with each other."""
    account = Path(work, "root/acme")
    (account / "d").mkdir(parents=True)
    client = open_client({"local": {"base_dir": f"{work}/store"}}, str(account.parent))
    files = {"name": b"1", "name ": b"22", "only ": b"333", os.fsdecode(b"\xff"): b"4444", "d/f": b"5"}
    for name, data in files.items():
        (account / name).write_bytes(data)
    (account / "link").symlink_to("d")
    first = client.git_commit(**AUTHOR, message="1")
    assert first["changed"] == len(files), first
    for name in files:
        (account / name).write_bytes(b"changed")
    client.git_commit(**AUTHOR, message="2")
    assert client.git_restore(**AUTHOR, source_commit=first["commit_oid"])["written"] == len(files)
    assert {name: (account / name).read_bytes() for name in files} == files
    assert client.read("/local/acme/d/f") == b"5"
    overwrite_unnoticed(account / "d/f", b"6")
    assert client.git_commit(**AUTHOR, message="not from the cache")["changed"] == 1


print(json.dumps(globals()[sys.argv[1]](*json.loads(sys.argv[2]))))
