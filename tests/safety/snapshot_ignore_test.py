"""Snapshots exclude ignored and derived files, and a restore does not touch them."""

import json
from pathlib import Path

import pytest

from harness.workers import run_python

pytestmark = pytest.mark.integration

DERIVED = ["v.faiss", "a/v.index", "embedding_cache/e", "a/embedding_cache/b/e", "a/.abstract.md", "temp/t"]
SIMILAR_TO_DERIVED = ["v.faiss.md", "d.index/f", "b/embedding_cache", "my_embedding_cache/e", "a/temp/t"]
INVALID_RULES = ["!k.env", "x\n  !k", "a\\b", "\udcff", "#" * 65537, "{k.env", "[z-a]"]


def run_cases(cases: list) -> list:
    worker = Path(__file__).with_name("snapshot_worker.py")
    return json.loads(run_python(worker, stdin=json.dumps(cases)))


def put(paths: list[str], text: str = "old") -> list:
    return [["put", path, text] for path in paths]


def test_restore_keeps_ignored_and_derived_files():
    excluded = ["k.env", "a/k.env", "build/out", *DERIVED]
    kept = ["a.md", "c/build", *SIMILAR_TO_DERIVED]
    [result] = run_cases(
        [
            [
                *put([".ovgitignore"], "*.env\nbuild/\n.ovgitignore\n"),
                *put(excluded + kept),
                ["commit", None],
                *put([*excluded, *kept, "n.env", "n.faiss", "n.md"], "new"),
                ["commit", None],
                ["restore", 0],
            ]
        ]
    )
    first, second = result["commits"]
    assert first["files"] == sorted([".ovgitignore", *kept])
    assert (first["ignored"], second["ignored"]) == (3, 4)
    del result["files"][".ovgitignore"]
    assert result["files"] == dict.fromkeys([*excluded, "n.env", "n.faiss"], "new") | dict.fromkeys(kept, "old")


def test_naming_an_excluded_file_does_not_commit_it():
    [result] = run_cases(
        [
            [
                *put([".ovgitignore"], "\ufeff*.env\r\n"),
                *put(["k.env", "v.faiss", "a.md"]),
                ["commit", ["k.env", "v.faiss", "a.md"]],
            ]
        ]
    )
    assert result["commits"] == [{"result": "created", "changed": 1, "ignored": 1, "files": ["a.md"]}]


def test_an_invalid_ignore_file_commits_nothing():
    results = run_cases([[*put([".ovgitignore"], rules), *put(["k.env"]), ["commit", None]] for rules in INVALID_RULES])
    for result in results:
        assert result["commits"] == [{"error": "AGFSInvalidOperationError", "files": []}]


def test_an_unreadable_ignore_file_commits_nothing():
    [result] = run_cases([[*put([".ovgitignore/directory", "k.env"]), ["commit", None]]])
    assert result["commits"] == [{"error": "RuntimeError", "files": []}]


def test_a_git_directory_is_committed_and_restored():
    files = ["r/.git/config", "r/.git.md", "r/a/.GIT", "r/a.md", "r/git~1"]
    [result] = run_cases([[*put(files), ["commit", None], *put(files, "new"), ["commit", None], ["restore", 0]]])
    assert result["commits"][0]["files"] == sorted(files)
    assert result["files"] == dict.fromkeys(files, "old")


@pytest.mark.parametrize(
    "steps, error",
    [
        ([["lock", "a"], ["restore", 0]], "/local/acme/a is locked"),
        ([["restore", 0, {"dryrun": True}]], "unexpected keyword"),
    ],
)
def test_a_rejected_restore_changes_nothing(steps, error):
    [result] = run_cases([[*put(["a"]), ["commit", None], *put(["a", "b"], "new"), ["commit", None], *steps]])
    assert error in result["restore_errors"][0]
    assert result["files"] == {"a": "new", "b": "new"}
