"""The git_* methods return the same results as upstream's, and each module reads the other's store."""

from pathlib import Path

import pytest

from harness import git_checks
from harness.git_checks import scenario
from harness.support import run
from harness.workers import run_python

pytestmark = pytest.mark.integration


def in_directory(store: Path) -> dict:
    return {"local": {"base_dir": str(store)}}


def fsck(store: Path) -> None:
    (store / "acme/HEAD").write_text("ref: refs/heads/main\n")
    run(["git", f"--git-dir={store}/acme", "fsck", "--strict"], env={"GIT_INDEX_FILE": f"{store}/none"})


def test_git_is_compatible_with_upstream(upstream_module, tmp_path):
    stores = [tmp_path / "our_store", tmp_path / "upstream_store"]
    git_checks.check_same_results(upstream_module, tmp_path, *map(in_directory, stores))
    for store in stores:
        fsck(store)


def test_modules_commit_alternately(upstream_module, tmp_path):
    (tmp_path / "root").mkdir()
    git_checks.check_alternating_commits(upstream_module, in_directory(tmp_path / "store"), tmp_path / "root")


def test_concurrent_commits_are_not_lost(tmp_path):
    (tmp_path / "root").mkdir()
    git_checks.check_concurrent_commits(in_directory(tmp_path / "store"), tmp_path / "root")


@pytest.mark.parametrize("name", ["unreadable_files", "unreadable_objects", "unusual_names"])
def test_nothing_is_taken_for_absent(tmp_path, name):
    scenario(name, tmp_path)


def test_git_config_path(tmp_path):
    s3 = "[git]\nenabled = true\nbackend = 's3'\n[git.s3]\nregion = 'r'\nendpoint = 'http://127.0.0.1:9'\n"
    local = "[git]\nenabled = true\nlocal.base_dir = 'x'"
    off, on = ({"status": "healthy", "git_enabled": enabled} for enabled in ("false", "true"))
    expected = {
        "": off,
        "[git]\nenabled = false": {**off, "git_backend": "local"},
        local: {**on, "git_backend": "local"},
        s3 + "bucket = 'tree'": {**on, "git_backend": "s3"},
        s3: "RuntimeError",
        "git =": "RuntimeError",
        "git = 1": "RuntimeError",
        "[git]\nenabled = 1": "RuntimeError",
        "[git]\nenabled = true": "ValueError",
    }
    assert scenario("health_of_each", tmp_path / "git.toml", list(expected)) == list(expected.values())


WITHOUT_OPENVIKING = """
import sys
import ragfs_python
git = {"enabled": True, "local": {"base_dir": sys.argv[1]}}
client = ragfs_python.RAGFSBindingClient(config={"service_name": "s", "git": git})
assert client.health()["git_enabled"] == "true"
for use in (
    lambda: client.git_log(account="acme", branch="main"),
    lambda: client.git_diff_text(before="", after="", fromfile="", tofile=""),
    lambda: ragfs_python.PrivacyMatcher,
    lambda: ragfs_python.PrivacyExtractor,
):
    try:
        use()
    except ImportError as error:
        print("pip install openviking" in str(error))
"""


def test_without_openviking_the_error_says_to_install_it(tmp_path):
    assert run_python("-c", WITHOUT_OPENVIKING, tmp_path).split() == ["True"] * 4
