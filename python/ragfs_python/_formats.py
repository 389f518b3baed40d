"""Compares how the lender of an untested OpenViking stores files and snapshots with what this package expects.

Thread safety: the functions keep no state.
"""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from . import _extension, _host
from ._lender import LenderClient
from ._snapshot_restore import blob_id

ACCOUNT = "a"
_CTX = {"account_id": ACCOUNT}
_TEXT = b"A line that repeats, so that compression would make the file smaller.\n"
# A new format may apply only from a certain size on, or only to certain names.
_SAMPLES = {"empty": b"", "note.md": _TEXT * 100, "Größe 1+%.txt": _TEXT, "messages.jsonl": _TEXT * 30_000}


def changed_files(client: LenderClient, folder: Path, key: bytes) -> Iterator[str]:
    """Each module writes the samples, and the other reads them. `client` has the empty `folder` at /local, and `key`.

    The samples stay in the account ACCOUNT.
    """
    client.call("mkdir", f"/local/{ACCOUNT}", ctx=_CTX)
    for name, content in _SAMPLES.items():
        client.call("write", f"/local/{ACCOUNT}/{name}", content, ctx=_CTX)
    stored = {file.relative_to(folder) for file in folder.rglob("*") if file.is_file()}
    if stored - {Path("backend_meta.json")} != {Path(ACCOUNT, name) for name in _SAMPLES}:
        yield "the layout of files on a disk"
    elif not all(_both_read(client, folder, key, f"/{ACCOUNT}/{name}", data) for name, data in _SAMPLES.items()):
        yield "the format of encrypted files" if key else "the format of files on a disk"


def _both_read(client: LenderClient, folder: Path, key: bytes, path: str, content: bytes) -> bool:
    """The lender has written `content` to `path`. That file has the same content afterwards."""
    native, directory = _extension.native(), os.fsencode(folder)
    try:
        if native._read_stored(directory, key, path) != content:
            return False
        appended = b""
        with contextlib.suppress(Exception):  # The lender may lack this method, or refuse it for an encrypted file.
            client.call("append", f"/local{path}", _TEXT, ctx=_CTX)
            appended = _TEXT
        if native._read_stored(directory, key, path) != content + appended:
            return False
        native._write_stored(directory, key, path, content)
        return bool(client.call("read", f"/local{path}", ctx=_CTX) == content)
    except Exception:  # A module that knows only its own format may also reject the file.
        return False


def changed_snapshots(client: LenderClient, history: LenderClient, base_dir: Path) -> Iterator[str]:
    """Commits the samples with `client`. `history` has the same repository, and no mount.

    Our guards read the objects and refs to repair them, and remove an index that could hide a change.
    """
    branch = {"account": ACCOUNT, "branch": "main", "author_name": "ragfs", "author_email": "ragfs@localhost"}
    commit = client.call("git_commit", **branch, message="comparison")["commit_oid"]
    repository = base_dir / ACCOUNT
    oids = {file.parent.name + file.name for file in repository.glob("objects/**/*") if file.is_file()}
    ref = repository / "refs/heads/main"
    is_known = {commit, *map(blob_id, _SAMPLES.values())} <= oids
    is_known = is_known and all(map(_extension.native().RepositoryDirectory(os.fsencode(repository)).read_object, oids))
    is_known = is_known and any(repository.glob("index/**/*.json"))
    if not is_known or not ref.is_file() or ref.read_bytes().strip() != commit.encode():
        yield "the format of snapshots"
        return
    # Our guards make these calls in forms that OpenViking itself may not use.
    client.call("write", f"/local/{ACCOUNT}/note.md", b"changed", ctx=_CTX)
    client.call("git_commit", **branch, message="change", paths=["note.md"])
    history.call("git_log", account=ACCOUNT, branch="main", limit=0, paths=["note.md"])
    shown = history.call("git_show", account=ACCOUNT, target_ref=commit, path="note.md")
    plan = history.call("git_restore", **branch, source_commit=commit, dry_run=True)
    planned = [(item["path"], item["oid"]) for item in plan["diff"]["to_write"]]
    if shown["bytes"] != _SAMPLES["note.md"] or planned != [("note.md", shown["oid"])]:
        yield "the results of snapshots"
    try:
        history.call("git_restore", **branch, source_commit=commit)
    except Exception as error:
        # Our restore relies on this order: the lender moves the branch, and then reports what it could not write.
        is_partial = _host.is_error(error, "GitRestoreWritebackPartialError")
        if not is_partial or [path for path, _ in vars(error)["failed_writes"]] != ["note.md"]:
            yield "the steps of a restore"
