"""Commits and restores trees with the ragfs_python on the path. Reads a JSON list of cases and prints their results.

A case is a list of steps: ["put", PATH, TEXT], ["commit", PATHS or null], ["lock", PATH], or
["restore", INDEX OF A COMMIT STEP, EXTRA KEYWORDS (optional)].
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path

from harness import stand_in

stand_in.install()
stand_in.lend()
import ragfs_python  # noqa: E402

BRANCH = {"account": "acme", "branch": "main", "author_name": "N", "author_email": "n@e"}


def committed_files(store: Path) -> list[str]:
    if not (store / "refs/heads/main").exists():
        return []
    (store / "HEAD").write_text("ref: refs/heads/main\n")
    listing = subprocess.check_output(["git", f"--git-dir={store}", "ls-tree", "-rz", "--name-only", "main"], text=True)
    return sorted(listing.split("\0")[:-1])


def run_case(steps: list) -> dict:
    work = Path(tempfile.mkdtemp())
    account = work / "root/acme"
    account.mkdir(parents=True)
    git = {
        "enabled": True,
        "backend": "local",
        "default_branch": "main",
        "author_name": "A",
        "author_email": "a@b",
        "local": {"base_dir": str(work / "store")},
        "snapshot": {"log": {"provider": "none"}},
    }
    client = ragfs_python.RAGFSBindingClient(config={"service_name": "s", "git": git})
    client.mount("localfs", "/local", {"local_dir": str(account.parent)})
    commits, oids, restore_errors = [], [], []
    for action, *arguments in steps:
        if action == "put":
            file = account / arguments[0]
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(arguments[1].encode(errors="surrogateescape"))
        elif action == "restore":
            try:
                client.git_restore(**BRANCH, source_commit=oids[arguments[0]], **dict(*arguments[1:]))
            except Exception as error:
                restore_errors.append(str(error))
        elif action == "lock":
            client.pathlock_acquire_exact({}, f"/local/acme/{arguments[0]}")
        else:
            try:
                result = client.git_commit(**BRANCH, message="m", paths=arguments[0])
                oids.append(result.pop("commit_oid"))
            except Exception as error:  # the class is the result
                result = {"error": type(error).__name__}
            commits.append({**result, "files": committed_files(work / "store/acme")})
    files = {
        str(file.relative_to(account)): file.read_text(errors="replace")
        for file in account.rglob("*")
        if file.is_file() and ".exact.ovlock" not in file.name
    }
    return {"commits": commits, "files": files, "restore_errors": restore_errors}


print(json.dumps([run_case(steps) for steps in json.load(sys.stdin)]))
