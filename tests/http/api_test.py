"""Tests of the HTTP API without the SDK: error statuses, aliases, searches, cache routes, batches and limits."""

import concurrent.futures
import json

import pytest

from harness.server import Server, slow_search
from harness.support import overwrite_unnoticed, wait_until

pytestmark = pytest.mark.smoke


def create_files(server):
    for folder in ("/memfs/d", "/memfs/d/e"):
        server.succeed("POST", f"/api/v1/directories?path={folder}")
    server.succeed("PUT", "/api/v1/files?path=/memfs/d/a.md", b"one needle\ntwo\nthree needle\n")
    server.succeed("PUT", "/api/v1/files?path=/memfs/d/e/b.md", b"needle\n")
    server.succeed("PUT", "/api/v1/files?path=/memfs/d/.hidden.md", b"nothing\n")


# This mount would send an environment variable of the server to a host that the client chooses.
EXFILTRATING_MOUNT = {
    "fstype": "s3fs",
    "path": "/m",
    "config": {
        "s3": {
            "bucket": "bucket",
            "endpoint": "http://127.0.0.1:9",
            "access_key_id": "x",
            "secret_access_key_env": "PATH",
            "session_token_env": "PATH",
        }
    },
}
REDIS_QUEUE_MOUNT = {"fstype": "queuefs", "path": "/m", "config": {"queue": {"in_redis": True}}}


def test_error_status_and_kind():
    with Server({"max_request_body_bytes": "64KiB"}) as server:
        create_files(server)
        for method, target, body, status, kind in (
            ("GET", "/api/v1/files?path=/memfs/none", None, 404, "not_found"),
            ("GET", "/api/v1/stat?path=/nowhere", None, 404, "not_found"),
            ("GET", "/api/v1/nothing", None, 404, "not_found"),
            ("POST", "/api/v1/unmount", '{"path": "/m"}', 404, "mount_point_not_found"),
            ("GET", "/api/v1/files", None, 400, "invalid_argument"),
            ("GET", "/api/v1/files?path=/a/../../b", None, 400, "invalid_path"),
            ("GET", "/api/v1/files?path=/memfs/d", None, 400, "is_a_directory"),
            ("GET", "/api/v1/directories?path=/memfs/d/a.md", None, 400, "not_a_directory"),
            ("POST", "/api/v1/directories?path=/memfs/x&mode=9", None, 400, "invalid_argument"),
            ("POST", "/api/v1/grep", "{", 400, "invalid_argument"),
            ("POST", "/api/v1/grep", '{"path": "/memfs", "pattern": "("}', 400, "is_a_directory"),
            ("POST", "/api/v1/grep", '{"path": "/memfs/d/a.md", "pattern": "("}', 400, "invalid_operation"),
            ("POST", "/api/v1/digest", '{"path": "/memfs/d/a.md", "algorithm": "md4"}', 400, "invalid_argument"),
            ("DELETE", "/api/v1/files?path=/&recursive=true", None, 400, "invalid_operation"),
            ("POST", "/api/v1/mount", '{"fstype": "nofs", "path": "/m"}', 400, "config"),
            ("POST", "/api/v1/mount", '{"fstype": "memfs", "path": "/m", "config": {"backups": [{}]}}', 400, "config"),
            (
                "POST",
                "/api/v1/mount",
                '{"fstype": "localfs", "path": "/m", "config": {"local_dir": "/etc"}}',
                403,
                "permission_denied",
            ),
            ("POST", "/api/v1/mount", json.dumps(EXFILTRATING_MOUNT), 403, "permission_denied"),
            ("POST", "/api/v1/mount", json.dumps(REDIS_QUEUE_MOUNT), 403, "permission_denied"),
            ("POST", "/api/v1/files?path=/memfs/d/a.md", None, 409, "already_exists"),
            ("POST", "/api/v1/mount", '{"fstype": "memfs", "path": "/memfs"}', 409, "mount_point_exists"),
            ("DELETE", "/api/v1/files?path=/memfs/d", None, 409, "directory_not_empty"),
            ("PATCH", "/api/v1/files?path=/memfs/d/a.md", None, 405, "invalid_operation"),
            ("PUT", "/api/v1/files?path=/memfs/big", b"x" * 65537, 413, "invalid_argument"),
            ("POST", "/api/v1/symlink?path=/memfs/l", '{"target": "/a"}', 501, "not_supported"),
            ("GET", "/api/v1/readlink?path=/memfs/l", None, 501, "not_supported"),
            ("POST", "/api/v1/plugins/load", '{"library_path": "/a.so"}', 501, "not_supported"),
        ):
            actual, response = server.json(method, target, body)
            assert (actual, response.get("kind")) == (status, kind), f"{method} {target} {str(body)[:60]}: {response}"
            assert sorted(response) == ["error", "kind"], f"{method} {target}"
        _, headers, _ = server.request("PATCH", "/api/v1/files?path=/memfs/d/a.md")
        assert sorted(headers["Allow"].split(", ")) == ["DELETE", "GET", "POST", "PUT"]
        assert server.request("GET", "/api/v1/files?path=/memfs/d/a.md")[2][:10] == b"one needle", "unchanged"


def test_aliases(server):
    assert server.json("POST", "/api/v1/mkdir?path=/memfs/d")[0] == 201
    json_type = {"Content-Type": "application/json"}
    assert server.json("POST", "/api/v1/write?path=/memfs/d/a", '{"data": "text"}', json_type) == (
        200,
        {"message": "Written 4 bytes"},
    )
    assert server.request("GET", "/api/v1/files?path=/memfs/d/a")[2] == b"text"
    assert server.json("POST", "/api/v1/write?path=/memfs/d/b", b"raw \xff")[0] == 200
    assert server.request("GET", "/api/v1/files?path=/memfs/d/b")[2] == b"raw \xff"
    assert server.json("POST", "/api/v1/write?path=/memfs/d/c", "[]", json_type)[0] == 400
    listed = server.json("GET", "/api/v1/list?path=/memfs/d")
    assert [entry["name"] for entry in listed[1]["files"]] == ["a", "b"]
    assert listed == server.json("GET", "/api/v1/directories?path=/memfs/d")
    for path in ("/health", "/ready", "/openapi.json"):
        assert server.request("GET", path)[0] == server.request("GET", "/api/v1" + path)[0], path
    assert server.json("GET", "/")[1]["service"] == "ragfs"
    assert {"handlefs", "grep", "digest", "stream", "touch"} <= set(
        server.json("GET", "/api/v1/capabilities")[1]["features"]
    ), "capabilities"
    assert sorted(server.json("GET", "/api/v1/version")[1]) == ["buildTime", "gitCommit", "version"]
    status, headers, body = server.request("HEAD", "/api/v1/files?path=/memfs/d/a")
    assert (status, headers["Content-Length"], body) == (200, "4", b""), "HEAD"


def test_a_mount_request_has_no_variables(server):
    for path in ("/$name", "/$$name"):
        server.succeed("POST", "/api/v1/mount", {"fstype": "memfs", "path": path})
    assert {"/$name", "/$$name"} <= {mount["path"] for mount in server.json("GET", "/api/v1/mounts")[1]["mounts"]}


def test_searches(server):
    create_files(server)
    grep = {"path": "/memfs/d", "pattern": "needle", "recursive": True}
    status, headers, text = server.request("POST", "/api/v1/grep", json.dumps({**grep, "stream": True}))
    assert (status, headers["Content-Type"]) == (200, "application/x-ndjson")
    lines = [json.loads(line) for line in text.splitlines()]
    assert lines[-1] == {"type": "summary", "count": 3}, "a summary ends a stream"
    found = server.json("POST", "/api/v1/grep", grep)[1]
    assert (found["count"], found["matches"]) == (3, lines[:-1]), "streaming gives the same matches"
    assert server.json("POST", "/api/v1/grep", {**grep, "limit": 2})[1]["count"] == 2
    around = server.json("POST", "/api/v1/grep", {**grep, "path": "/memfs/d/a.md", "limit": 1, "after_context": 1})[1]
    assert around["matches"][0]["metadata"] == {"before": [], "after": [{"line": 2, "content": "two"}]}
    tree = server.json("GET", "/api/v1/tree?path=/memfs")[1]
    assert [entry["rel_path"] for entry in tree["entries"]] == ["d", "d/e", "d/e/b.md", "d/a.md"]
    assert server.json("GET", "/api/v1/tree?path=/memfs&show_hidden=true")[1]["count"] == 5
    assert server.json("GET", "/api/v1/tree?path=/memfs&level_limit=1")[1]["count"] == 1
    names, token = [], ""
    for _ in range(9):
        _, page = server.json("GET", f"/api/v1/glob?path=/memfs&pattern=**/*.md&page_size=1&continuation_token={token}")
        names += [entry["rel_path"] for entry in page["entries"]]
        token = page["next_token"]
        if token is None:
            break
    assert sorted(names) == ["d/a.md", "d/e/b.md"], "paging returns every match"
    server.succeed("PUT", "/api/v1/files?path=/memfs/empty", b"")
    # xxh3: the low 64 bits of XXH3-128, which for empty input is 99aa06d3014798d86001c324468d497f.
    for algorithm, digest in (("xxh3", "6001c324468d497f"), ("md5", "d41d8cd98f00b204e9800998ecf8427e")):
        digested = server.json("POST", "/api/v1/digest", {"path": "/memfs/empty", "algorithm": algorithm})[1]
        assert digested["digest"] == digest, algorithm


def test_cache_routes(server):
    """Statistics count the hits, and an external change becomes visible after an invalidation."""
    server.succeed("PUT", "/api/v1/files?path=/local/a", b"old")
    read = lambda: server.request("GET", "/api/v1/files?path=/local/a")[2]
    for _ in range(5):
        assert read() == b"old"
    stats = server.json("GET", "/api/v1/cache/stats")[1]
    assert stats["on"] and stats["provider"] == "embedded" and stats["hits"] >= 3, f"hits are counted: {stats}"
    assert 0 < stats["hit_rate"] <= 1
    assert server.metric("ragfs_http_fast_path_total") >= 3, "hits needed no worker"
    top = server.json("GET", "/api/v1/cache/top?path=/")[1]["keys"]
    assert top and top[0]["path"] == "/local/a" and top[0]["reads"] >= 3, f"/local/a is the hottest key: {top}"
    assert server.json("GET", "/api/v1/cache/top?path=/other")[1] == {"keys": [], "more": False}
    assert server.json("POST", "/api/v1/cache/warm", {"path": "/local"})[1]["cached"] == 1
    overwrite_unnoticed(server.data / "a", b"new")
    assert server.json("POST", "/api/v1/cache/invalidate", {"path": "/local"})[0] == 200
    assert read() == b"new"
    assert server.metric("ragfs_http_requests_total") >= 8, "metrics"


def test_many_paths_in_one_request(server):
    """read_many, stat_many, abstracts and context: one result per path, in the order of the request."""
    parts = {"path": "/local/d/one", "content": "page", "abstract": "about one", "overview": "more of it"}
    status, written = server.json("POST", "/api/v1/context", parts)
    assert status == 200
    assert [(file["path"], file["bytes"]) for file in written["files"]] == [
        ("/local/d/one/content.md", 4),
        ("/local/d/one/.abstract.md", 9),
        ("/local/d/one/.overview.md", 10),
    ]
    server.succeed("POST", "/api/v1/context", {"path": "/local/d/two", "content": "x", "content_name": "other.md"})
    paths = ["/local/d/one/.overview.md", "/local/none", "/local/d/one", "/local/d/two/other.md"]
    for _ in range(2):
        files = server.json("POST", "/api/v1/read_many", {"paths": paths})[1]["files"]
        assert [file["path"] for file in files] == paths
        assert [file.get("data", file.get("kind")) for file in files] == [
            "more of it",
            "not_found",
            "is_a_directory",
            "x",
        ]
        files = server.json("POST", "/api/v1/stat_many", {"paths": paths})[1]["files"]
        assert [file["info"]["size"] if "info" in file else file["kind"] for file in files][:2] == [10, "not_found"]
        assert files[2]["info"]["isDir"], "a directory"
        entries = server.json("GET", "/api/v1/abstracts?path=/local/d")[1]["entries"]
        assert [(entry["rel_path"], entry.get("abstract")) for entry in entries] == [
            ("one", "about one"),
            ("two", None),
        ]
        deep = server.json("GET", "/api/v1/abstracts?path=/local&levels=3&show_hidden=true")[1]
        assert deep["count"] == 7
        assert "/local/d/one/.abstract.md" in [entry["path"] for entry in deep["entries"]], f"{deep}"
    for body in ({}, {"paths": []}, {"paths": "a"}, {"paths": [1]}, {"paths": ["/x"] * 1001}):
        assert server.json("POST", "/api/v1/read_many", body)[0] == 400
    assert server.json("POST", "/api/v1/context", {"path": "/local/e"})[0] // 100 == 4, "the request has no content"
    server.succeed("PUT", "/api/v1/files?path=/local/f", b"a file")
    status = server.json("POST", "/api/v1/context", {"path": "/local/f", "abstract": "x"})[0]
    assert status // 100 == 4, "the path is a file"


def test_full_queue_rejects_requests():
    """With one worker and one queue slot, further requests get 503 and have no effect."""
    with Server({"worker_threads": 1, "queue_limit": 1}) as server:
        with concurrent.futures.ThreadPoolExecutor(16) as pool, slow_search(server) as search:
            searches = [pool.submit(server.request, "POST", "/api/v1/grep", json.dumps(search)) for _ in range(16)]
            assert wait_until(lambda: sum(not future.done() for future in searches) <= 2), "one runs and one is queued"
            writes = [pool.submit(server.request, "PUT", f"/api/v1/files?path=/local/w{n}", b"x") for n in range(16)]
            assert wait_until(lambda: sum(not future.done() for future in searches + writes) <= 2)
        responses = [future.result() for future in searches]
        assert {response[0] for response in responses} <= {200, 503}, f"{[response[0] for response in responses]}"
        rejected = [response for response in responses if response[0] == 503]
        assert rejected, "the queue overflowed"
        for _, headers, text in rejected:
            assert headers["Retry-After"] == "1"
            assert json.loads(text)["kind"] == "would_block"
        assert 503 in [write.result()[0] for write in writes]
        for number, write in enumerate(writes):
            assert (server.data / f"w{number}").exists() == (write.result()[0] == 200), (
                f"w{number}: {write.result()[0]}"
            )
        assert wait_until(lambda: server.request("GET", "/api/v1/stat?path=/local")[0] == 200), "the server recovers"


def test_tokens_from_a_file():
    def tokens(home):
        (home / "tokens").write_text("# ours\nadmin-token-0123456789\n")
        (home / "others").write_text("other-token-0123456789\n")

    for key, arguments, token in (
        ({"tokens_file": "tokens"}, (), "admin"),
        ({}, ("--tokens-file", "HOME/others"), "other"),
        ({"tokens_file": "tokens"}, ("--tokens-file", "HOME/others"), "other"),
    ):
        with Server(key, before=tokens, home_arguments=arguments) as server:
            assert server.request("GET", "/api/v1/stat?path=/")[0] == 401, f"{key} {arguments}"
            for name in ("admin", "other"):
                bearer = {"Authorization": f"Bearer {name}-token-0123456789"}
                status = server.request("GET", "/api/v1/stat?path=/", headers=bearer)[0]
                assert status == (200 if name == token else 401), f"{key} {arguments} {name}"
    with Server({"tokens_file": "none"}) as server:
        assert "none" in server.start_error, f"a missing file prevents the start: {server.start_error}"


def test_serverinfofs_rejects_mutations_as_read_only():
    with Server(mounts=[{"path": "/info", "type": "serverinfofs"}]) as server:
        for method, route in (
            ("PUT", "files?path=/info/version"),
            ("DELETE", "files?path=/info/version"),
            ("POST", "files?path=/info/new"),
            ("POST", "directories?path=/info/new"),
        ):
            status, response = server.json(method, f"/api/v1/{route}")
            assert (status, response["kind"]) == (403, "read_only"), route
