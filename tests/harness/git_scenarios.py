"""Scenarios of git_test.py and git_s3_test.py. Arguments: the name of a function below, and its arguments as JSON.

Prints the function's result as JSON.
"""

import json
import os
import sys
import zlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import git_client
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
        git_client.call(client, "rm", f"/local/acme/d/only{number - 1}", True)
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


def two_versions(work: Path):
    """Returns a client that file modes apply to, and the IDs of two commits. Only the second has d/new."""
    os.environ["XDG_STATE_HOME"] = str(work / "state")
    RAGFSBindingClient().git_diff_text(before="", after="", fromfile="", tofile="")  # loads the lender while it can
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
    report = vars(error)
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
    files = {"name": b"1", "blank /f": b"22", "d/back\\slash": b"333", "d/f": b"5"}
    (account / "blank ").mkdir()
    for name, data in files.items():
        (account / name).write_bytes(data)
    for name in ("name ", os.fsdecode(b"n\xff")):
        (account / name).write_bytes(b"cannot be named in a call")
        error = failure(client.git_commit, **AUTHOR, message="m")
        assert "Rename the file" in str(error), error
        (account / name).rename(account / "blank " / f"ignored{name}")
    (account / ".ovgitignore").write_text("ignored*")
    first = client.git_commit(**AUTHOR, message="1")
    assert (first["changed"], first["ignored"]) == (len(files) + 1, 2), first
    for file in account.glob("*/ignored*"):
        file.unlink()
    for name in files:
        (account / name).write_bytes(b"changed")
    client.git_commit(**AUTHOR, message="2")
    assert client.git_restore(**AUTHOR, source_commit=first["commit_oid"])["written"] == len(files)
    assert {name: (account / name).read_bytes() for name in files} == files
    client.git_commit(**AUTHOR, message="lets the lender record sizes and times")
    assert client.read("/local/acme/d/f") == b"5"
    overwrite_unnoticed(account / "d/f", b"6")
    assert client.git_commit(**AUTHOR, message="not from a cache")["changed"] == 1


print(json.dumps(globals()[sys.argv[1]](*json.loads(sys.argv[2]))))
