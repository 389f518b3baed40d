"""Snapshots in S3: upstream's layout and results, concurrent commits, and failing requests."""

import json

import pytest

from harness import git_checks
from harness.git_checks import MAIN, scenario
from harness.s3_proxy import S3Proxy, empty_reply
from harness.s3_servers import KEY, SECRET
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import run
from harness.workers import run_python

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
def test_results_equal_upstreams(upstream_module, minio, minio_for_upstream, tmp_path):
    git_checks.check_same_results(
        upstream_module, tmp_path, in_s3(minio, prefix="a b+/c/"), in_s3(minio_for_upstream, prefix="")
    )


@pytest.mark.integration
@pytest.mark.parametrize("storage", ["s3", pytest.param("local", marks=pytest.mark.full)])
def test_a_commit_downloads_only_changed_files(storage, minio, tmp_path):
    git = in_s3(minio) if storage == "s3" else {"backend": "local", "local": {"base_dir": str(tmp_path)}}

    def store(key: str, text: str) -> None:
        run(
            [
                "curl",
                "--silent",
                "--fail",
                "--aws-sigv4",
                "aws:amz:us-east-1:s3",
                "--user",
                f"{KEY}:{SECRET}",
                "-H",
                "x-amz-content-sha256: UNSIGNED-PAYLOAD",
                "-X",
                "PUT",
                "--data-binary",
                text,
                f"{minio}/tree/{key}",
            ]
        )

    def commit(**changes) -> tuple[int, int]:
        """Runs a new process. Returns the numbers of changed and of downloaded files."""
        recorder.requests.clear()
        result = scenario("call", git, files, "git_commit", {**COMMIT, **changes})
        return result.get("changed", 0), sum(path.endswith(".md") for _, path, _ in recorder.requests)

    with S3Proxy(minio) as recorder:
        files = {
            "bucket": "tree",
            "region": "us-east-1",
            "endpoint": recorder.url,
            "prefix": "files",
            "access_key_id": KEY,
            "secret_access_key": SECRET,
        }
        scenario("call", git, files, "health", {})  # the first mount reads existing files to detect encryption
        store("files/acme/d/[0-9].md", "old")
        assert commit() == (10, 10)
        store("files/acme/d/3.md", "new")
        assert commit(branch="other") == (10, 10)
        assert commit() == (1, 1), "the index has the new version, but this branch has the old content"
        store("files/acme/d/4.md", "new")
        assert commit() == (1, 1)
        if storage == "local":
            (tmp_path / "acme/ragfs-index").write_text("damaged")
            assert commit() == (0, 10)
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
def test_concurrent_commits_are_not_lost(minio, tmp_path):
    (tmp_path / "root").mkdir()
    git_checks.check_concurrent_commits(in_s3(minio), tmp_path / "root")


@pytest.mark.integration
def test_races_and_failures_of_requests(minio, tmp_path):
    root = tmp_path / "root"
    (root / "acme").mkdir(parents=True)

    def commit(endpoint: str, text: str):
        (root / "acme/f").write_text(text)
        return scenario("call", in_s3(endpoint), root, "git_commit", {**COMMIT, "message": text})

    def history() -> list[str]:
        return [entry["message"] for entry in scenario("call", in_s3(minio), root, "git_log", MAIN)]

    def moves_branch(request) -> bool:
        return request.method == "PUT" and request.target == "/tree/.ovgit/acme/refs/heads/main"

    for winner in ("creates", "moves"):

        def overtake(request, forward, winner=winner):
            if moves_branch(request):
                commit(minio, winner)
            return forward(request)

        with S3Proxy(minio, overtake) as proxy:
            assert commit(proxy.url, "loses").startswith("GitConcurrentCommitError")
    assert history() == ["moves", "creates"]

    def lose_response(request, forward):
        response = forward(request)
        return None if moves_branch(request) else response

    with S3Proxy(minio, lose_response) as proxy:
        assert commit(proxy.url, "unanswered")["result"] == "created"
    for denied in (("GET", "/refs/"), ("GET", "/objects/"), ("PUT", "/objects/"), ("PUT", "/refs/")):

        def deny(request, forward, denied=denied):
            return empty_reply(403) if request.method == denied[0] and denied[1] in request.target else forward(request)

        with S3Proxy(minio, deny) as proxy:
            error = commit(proxy.url, "denied")
            assert error.startswith("RuntimeError") and "check the credentials" in error, denied

    def ignore_conditions(request, forward):
        response = forward(request)
        return empty_reply(200) if response[0] == 412 else response

    with S3Proxy(minio, ignore_conditions) as proxy:
        assert "set git.backend to local" in commit(proxy.url, "unprotected")
    assert history() == ["unanswered", "moves", "creates"]

    applied = []

    def apply_and_overtake(request, forward):
        if not moves_branch(request):
            return forward(request)
        if applied:
            return empty_reply(403)  # ends the retries
        applied.append(forward(request))
        commit(minio, "follows")
        return None

    with S3Proxy(minio, apply_and_overtake) as proxy:
        assert commit(proxy.url, "overtaken")["result"] == "created"
    assert history()[:3] == ["follows", "overtaken", "unanswered"]


@pytest.mark.integration
def test_settings(minio, tmp_path):
    def log(git: dict, **env: str) -> str:
        return scenario("call", git, tmp_path, "git_log", MAIN, **env)

    assert "bucket none does-not-exist" in log(in_s3(minio, bucket="none"))
    assert "check the secret access key" in log(in_s3(minio, secret_key="wrong"))
    assert log(in_s3(minio, cas_mode="other")) == "ValueError: unsupported cas_mode: other"
    without_keys = in_s3(minio, access_key=None, secret_key=None)
    assert "ref not found" in log(without_keys, AWS_ACCESS_KEY_ID=KEY, AWS_SECRET_ACCESS_KEY=SECRET)
    requests = []
    with S3Proxy(minio, lambda request, _: requests.append(request) or empty_reply(404)) as proxy:
        log(in_s3(proxy.url.replace("127.0.0.1", "localhost"), use_path_style=False, region="eu-west-9"))
    assert requests[0].headers["host"].startswith("tree.localhost:")
    assert requests[-1].target == "/.ovgit/acme/refs/heads/main"
    assert "/eu-west-9/" in requests[0].headers["authorization"]


REPEATED_READS = """
import json, sys
from harness.git_client import AUTHOR, MAIN, failure, open_client, put
from harness.s3_proxy import S3Proxy, empty_reply

deleted = False
with S3Proxy(sys.argv[1], lambda request, forward: empty_reply(404) if deleted else forward(request)) as proxy:
    git = json.loads(sys.argv[2])
    git["s3"]["endpoint"] = proxy.url
    client, other = (open_client(git, sys.argv[3]) for _ in range(2))

    def commit(text):
        put(other, "d/f", text)
        return other.git_commit(**AUTHOR, message="m")["commit_oid"]

    def requests(method, **arguments):
        # Returns the last part of the key of each request of a repeated call.
        first = method(account="acme", **arguments)
        proxy.requests.clear()
        assert method(account="acme", **arguments) == first
        return sorted(request.path.rpartition("/")[2] for request in proxy.requests)

    other.ensure_parent_dirs("/local/acme/d/f", ctx={"account_id": "acme"})
    old, _, _ = commit(b"one"), commit(b"two"), commit(b"three")
    assert requests(client.git_log, branch="main", limit=10, paths=["d/f"]) == ["main"]
    assert requests(client.git_show, target_ref="main", path="d/f") == ["main"]
    assert requests(client.git_show, target_ref=old, path="d/f") == [old[2:]]
    assert requests(client.git_diff_paths, base=old, head="main", paths=["d"]) == [old[2:], "main"]

    show = {"account": "acme", "path": "d/f"}
    commit(b"four")
    assert client.git_show(**show, target_ref="main")["bytes"] == b"four"
    assert "exceeds" in str(failure(client.git_show, **show, target_ref="main", max_blob_bytes=3))
    assert "not found" in str(failure(client.git_show, account="stranger", target_ref=old))
    deleted = True
    for reference in (old, "main"):
        assert "not found" in str(failure(client.git_show, **show, target_ref=reference))
print("done")
"""


@pytest.mark.integration
def test_a_repeated_read_requests_only_its_references(minio, tmp_path):
    assert run_python("-c", REPEATED_READS, minio, json.dumps(in_s3(minio)), tmp_path) == "done"
