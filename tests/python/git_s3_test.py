"""Snapshots in S3: upstream's layout and results, concurrent commits, and failing requests."""

import pytest

from harness import git_checks
from harness.git_checks import MAIN, scenario
from harness.s3_deployed import put_objects
from harness.s3_proxy import S3Proxy, empty_reply
from harness.s3_servers import KEY, SECRET
from harness.shared_minio import minio  # noqa: F401 (a fixture)

COMMIT = {**MAIN, "message": "m", "author_name": "N", "author_email": "n@e"}


def in_s3(endpoint: str, **settings) -> dict:
    return {
        "backend": "s3",
        "s3": {
            "bucket": "tree",
            "region": "us-east-1",
            "endpoint": endpoint,
            "access_key": KEY,
            "secret_key": SECRET,
            **settings,
        },
    }


@pytest.mark.full
def test_results_equal_upstreams(upstream_module, minio_for_upstream, tmp_path):
    stores = (in_s3(minio_for_upstream, prefix=prefix) for prefix in ("a b+/c/", ""))
    git_checks.check_same_results(upstream_module, tmp_path, *stores)


@pytest.mark.integration
def test_a_commit_downloads_only_changed_files(minio, tmp_path):
    def commit() -> tuple[int, int]:
        """Runs a new process. Returns the numbers of changed and of downloaded files."""
        recorder.requests.clear()
        result = scenario("call", {"local": {"base_dir": str(tmp_path)}}, files, "git_commit", COMMIT)
        downloads = [path for method, path, _ in recorder.requests if method == "GET" and path.endswith(".md")]
        return result.get("changed", 0), len(downloads)

    with S3Proxy(minio) as recorder:
        files = {"bucket": "tree", "region": "us-east-1", "endpoint": recorder.url, "prefix": "files"}
        files |= {"access_key_id": KEY, "secret_access_key": SECRET}
        scenario("call", {"enabled": False}, files, "health", {})  # the first mount reads files to detect encryption
        put_objects(minio, {f"files/acme/d/{number}.md": "old" for number in range(10)})
        assert commit() == (10, 10)
        put_objects(minio, {"files/acme/d/3.md": "new"})
        assert commit() == (1, 1)
        assert commit() == (0, 0)


@pytest.mark.integration
def test_modules_commit_alternately(upstream_module, minio, minio_for_upstream):
    files = {
        "bucket": "tree",
        "region": "us-east-1",
        "endpoint": minio,
        "prefix": "files",
        "access_key_id": KEY,
        "secret_access_key": SECRET,
    }
    git_checks.check_alternating_commits(upstream_module, in_s3(minio_for_upstream), files)


@pytest.mark.integration
def test_concurrent_commits_are_not_lost(minio_for_upstream, tmp_path):
    (tmp_path / "root").mkdir()
    git_checks.check_concurrent_commits(in_s3(minio_for_upstream), tmp_path / "root")


@pytest.mark.integration
def test_a_restore_changes_the_files_although_the_move_of_its_branch_is_not_confirmed(minio, tmp_path):
    file = tmp_path / "acme/f"
    file.parent.mkdir()
    commits = []
    for text in ("old", "newer"):
        file.write_text(text)
        commits.append(scenario("call", in_s3(minio), tmp_path, "git_commit", COMMIT)["commit_oid"])

    def hide_success(request, forward):
        response = forward(request)
        moves_branch = request.method == "PUT" and request.path == "/tree/.ovgit/acme/refs/heads/main"
        return empty_reply(403) if moves_branch else response

    with S3Proxy(minio, hide_success) as proxy:
        result = scenario("call", in_s3(proxy.url), tmp_path, "git_restore", {**COMMIT, "source_commit": commits[0]})
    assert (result["written_paths"], file.read_text()) == (["f"], "old")
    assert scenario("call", in_s3(minio), tmp_path, "git_log", MAIN)[0]["oid"] == result["new_commit_oid"]


@pytest.mark.integration
def test_a_commit_and_a_restore_survive_broken_connections(minio, tmp_path):
    def call(name: str, **arguments):
        breaks = iter(range(4))  # more than the attempts of any S3 client

        def break_connection(request, forward):
            is_object = request.method == "PUT" and "/objects/" in request.path
            return None if is_object and next(breaks, None) is not None else forward(request)

        with S3Proxy(minio, break_connection) as proxy:
            result = scenario("call", in_s3(proxy.url), tmp_path, name, {**COMMIT, **arguments})
        assert next(breaks, None) is None and isinstance(result, dict), result
        return result

    file = tmp_path / "acme/f"
    file.parent.mkdir()
    file.write_text("old")
    first = call("git_commit")["commit_oid"]
    file.write_text("newer")
    assert call("git_commit")["result"] == "created"
    assert call("git_restore", source_commit=first)["written_paths"] == ["f"] and file.read_text() == "old"


@pytest.mark.integration
def test_a_bucket_that_cannot_be_written_safely_is_refused(minio, tmp_path):
    (tmp_path / "acme").mkdir()
    (tmp_path / "acme/f").write_text("x")

    def commit(git: dict, **env: str) -> str:
        return scenario("call", git, tmp_path, "git_commit", COMMIT, **env)

    def ignore_conditions(request, forward):
        response = forward(request)
        return empty_reply(200) if response[0] == 412 else response

    with S3Proxy(minio, ignore_conditions) as proxy:
        assert "set git.backend to local" in commit(in_s3(proxy.url))
    assert "the bucket's default" in commit(in_s3(minio), RAGFS_S3_SERVER_SIDE_ENCRYPTION="AES256")
    assert "check the secret access key" in commit(in_s3(minio, secret_key="wrong"))
    assert commit(in_s3(minio, cas_mode="other")) == "ValueError: unsupported cas_mode: other"
    without_keys = in_s3(minio, access_key=None, secret_key=None)
    keys = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}
    assert "set git.s3.access_key" in commit(without_keys, **keys, AWS_SESSION_TOKEN="token")
    assert "ref not found" in scenario("call", without_keys, tmp_path, "git_log", MAIN, **keys)
