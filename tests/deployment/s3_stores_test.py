"""s3fs at stores that lack optional features, behind proxies, with few permissions, and after interruptions."""

import json
import re
import subprocess
import threading
from pathlib import Path

import pytest

from harness.command import PERMISSION, succeeds, try_ragfs
from harness.config import s3_mount
from harness.deployed import errors, server
from harness.git_checks import MAIN, scenario
from harness.s3_deployed import (
    MEMORY_LOCKS,
    allow,
    below,
    cli,
    module_calls,
    objects_below,
    put_objects,
    send,
    session,
    use_keys,
    without,
)
from harness.s3_proxy import DENIED, NOT_IMPLEMENTED, endpoint
from harness.support import reserved_port, wait_until

pytestmark = pytest.mark.integration

TREE = {"a.md": "a", "d/b.md": "bb", "d/e/c.md": "ccc", "empty": ""}


@pytest.fixture(autouse=True)
def root_key(monkeypatch):
    use_keys(monkeypatch)


def test_stores_without_conditional_writes(minio, tmp_path):
    (tmp_path / "root/acme").mkdir(parents=True)
    (tmp_path / "root/acme/f").write_text("x")
    both = ("if-none-match", "if-match")
    for prefix, headers, ignore in (("rejects", both, False), ("ignores", both, True), ("half", ("if-match",), True)):
        with endpoint(without(minio, headers, ignore)) as url:
            results, log = module_calls(
                url, prefix, [["write", "/local/f", "one"], ["mv", "/local/f", "/local/g"]], MEMORY_LOCKS
            )
            assert not errors(results) and "atomic only among the processes" in log, (results, log)
            options = cli(tmp_path, url, prefix)
            assert "exists" in try_ragfs(*options, "write", "--create-new", "/local/g", "lost").stderr
            succeeds(*options, "touch", "/local/g")
            succeeds(*options, "write", "--append", "/local/g", " two")
            assert "does not enforce conditional writes" in succeeds(*options, "doctor")
            results, log = module_calls(url, prefix, [["write", "/local/h", "x"]])
            assert not errors(results) and re.search("lock files.*cache.coordination.redis", log), (results, log)
            succeeds(*cli(tmp_path, url, prefix, "filesystem"), "rm", "/local/h")
            git = {"backend": "s3", "s3": {"bucket": "tree", "region": "us-east-1", "endpoint": url}}
            commit = {**MAIN, "message": "m", "author_name": "N", "author_email": "n@e"}
            assert "git.backend to local" in scenario("call", git, tmp_path / "root", "git_commit", commit)
        assert objects_below(minio, f"{prefix}/") == {"backend_meta.json": "", "g": "one two"}
    assert "conditional" not in succeeds(*cli(tmp_path, minio, "full", "filesystem"), "doctor")


def test_lock_files_work_if_the_mount_could_not_test_the_store(minio, tmp_path):
    ignoring = without(minio, ("if-none-match", "if-match"), ignore=True)
    with endpoint(lambda request: DENIED if "/p/.ragfs" in request.path else ignoring(request)) as url:
        (mounted, written), _ = module_calls(url, "p", [["write", "/local/d/f", "x"]])
    assert not errors([mounted, written])
    assert objects_below(minio, "p/d/") == {"": "", "f": "x"}


@pytest.mark.full
def test_stores_without_other_optional_features(minio, tmp_path):
    def minimal(request, ignore):
        if "delete" in request.query:
            return (405, {}, b"") if ignore else NOT_IMPLEMENTED
        if "uploads" in request.query or ("list-type" in request.query and not ignore):
            return NOT_IMPLEMENTED
        if "prefix" in request.query:  # version 1, in small pages
            request.query = {
                **{
                    name: value
                    for name, value in request.query.items()
                    if name not in ("list-type", "start-after", "continuation-token")
                },
                "max-keys": "2",
            }
        request.headers.pop("range", None)
        return without(minio, ("x-amz-copy-source", "if-match"), ignore)(request)

    large = "x" * (5 << 20) + "end"
    for prefix, ignore in (("rejects", False), ("ignores", True)):
        put_objects(minio, below(f"{prefix}/from", TREE))
        with endpoint(lambda request, ignore=ignore: minimal(request, ignore)) as url:
            options = cli(tmp_path, url, prefix, part_bytes="5MiB")
            assert sorted(succeeds(*options, "ls", "/local/from").replace("/", "").split()) == ["a.md", "d", "empty"]
            succeeds(*options, "cp", "-r", "/local/from", "/local/copy")
            succeeds(*options, "mv", "/local/copy", "/local/to")
            succeeds(*options, "rm", "-r", "/local/from")
            succeeds(*options, "write", "/local/large", stdin=large)
            assert module_calls(url, prefix, [["read", "/local/large", 5 << 20, 2]], MEMORY_LOCKS)[0][1] == "en"
        assert objects_below(minio, f"{prefix}/to/") == {"": "", **TREE}
        assert objects_below(minio, f"{prefix}/from/") == objects_below(minio, f"{prefix}/copy/") == {}


def test_proxy_that_closes_connections_unannounced(minio, tmp_path):
    connection, dropped = threading.local(), []

    def slow_tinyproxy(request):  # closes a connection only after the next request was sent
        if getattr(connection, "is_used", False):
            dropped.append(request)
            return None
        connection.is_used = True
        status, headers, body = send(minio, request)
        return status, {**headers, "via": "1.1 host (tinyproxy/1.11.1)"}, body

    with endpoint(slow_tinyproxy) as url:
        for command in (["write", "/local/d/f", "x"], ["mv", "/local/d", "/local/e"], ["rm", "-r", "/local/e"]):
            succeeds(*cli(tmp_path, url, "p", "filesystem"), *command)
    assert not dropped


def test_proxies(minio, tmp_path):
    with reserved_port() as port:
        (tmp_path / "proxy.conf").write_text(f"Port {port}\nListen 127.0.0.1\nBasicAuth user password\n")
        with subprocess.Popen(["tinyproxy", "-d", "-c", tmp_path / "proxy.conf"], stdout=subprocess.DEVNULL) as proxy:
            try:
                options, anonymous = cli(tmp_path, minio, "p", "filesystem"), {"http_proxy": f"127.0.0.1:{port}"}
                assert wait_until(lambda: "to http_proxy" in try_ragfs(*options, "ls", "/local", env=anonymous).stderr)
                for variable in ("http_proxy", "HTTP_PROXY"):
                    assert try_ragfs(*options, "ls", "/local", env={variable: f"127.0.0.1:{port}"}).returncode != 0
                    for command in (
                        ["write", "/local/d/a b+c", "x"],
                        ["mv", "/local/d", "/local/e"],
                        ["cat", "/local/e/a b+c"],
                        ["rm", "-r", "/local/e"],
                    ):
                        succeeds(*options, *command, env={variable: f"http://user:password@127.0.0.1:{port}"})
                tunnel = try_ragfs(
                    *cli(tmp_path, minio.replace("http", "https"), "p", attempts=1),
                    "--json",
                    "write",
                    "/local/f",
                    "x",
                    env={"https_proxy": f"127.0.0.1:{port}"},
                )
                assert "407" in tunnel.stdout + tunnel.stderr and "network" not in tunnel.stdout + tunnel.stderr
            finally:
                proxy.kill()

    put_objects(minio, {"p/kept": "x"})
    page = b"<html>error</html>"

    def gateway(request):
        if len(request.body) > 1000:
            return 413, {}, page
        return (404, {}, page) if request.method == "DELETE" else send(minio, request)

    with endpoint(gateway) as url:
        options = cli(tmp_path, url, "p")
        assert "request size limit" in try_ragfs(*options, "write", "/local/large", "x" * 1001).stderr
        assert try_ragfs(*options, "rm", "/local/kept").returncode != 0


def test_operations_need_only_their_own_permissions(minio, tmp_path, monkeypatch):
    put_objects(minio, {**below("p/team", TREE), "p/other/secret": "s"})
    options = cli(tmp_path, minio, "p")
    listing = allow("ListBucket", "tree", StringLike={"s3:prefix": ["p/team/*"]})

    def check(statements: list, allowed: list, denied: list) -> None:
        use_keys(monkeypatch, session(minio, *statements))
        for command in allowed:
            succeeds(*options, *command.replace("~", "/local/team").split())
        for command in denied:
            result = try_ragfs(*options, *command.replace("~", "/local/team").split())
            assert result.returncode == PERMISSION, (command, result.stderr)

    check(
        [allow("GetObject", "tree/p/*"), allow("ListBucket", "tree")],
        ["doctor", "grep a ~"],
        ["write ~/a.md x", "mv ~/d ~/moved", "rm -r ~/d"],
    )
    for config in (None, MEMORY_LOCKS):
        results, _ = module_calls(minio, "p", [["read", "/local/team/a.md"], ["write", "/local/f", "x"]], config)
        assert results[1] == "a" and errors(results) == [results[2]], results
    check([allow("GetObject", "tree/p/team/*")], ["cat ~/a.md", "cat ~/empty", "stat ~/empty"], ["ls ~"])
    check([listing], ["ls ~", "tree ~", "stat ~/a.md"], ["cat ~/a.md", "ls /local/other"])
    check([allow("PutObject", "tree/p/team/*")], ["write ~/new x"], ["cat ~/new"])
    check(
        [allow("GetObject PutObject DeleteObject", "tree/p/team/*")],
        ["cp ~/new ~/copy", "mv ~/copy ~/moved", "write --append ~/moved y", "rm ~/moved"],
        ["mv ~/d ~/moved"],
    )
    check([allow("DeleteObject", "tree/p/team/*"), listing], ["rm ~/new"], [])
    check(
        [allow("GetObject PutObject DeleteObject", "tree/p/team/*"), listing],
        ["cp -r ~/d ~/copy", "mv ~/copy ~/moved", "rm -r ~/moved"],
        ["cat /local/other/secret", "mv ~/d /local/out"],
    )
    assert objects_below(minio, "p/") == {**below("team", TREE), "other/secret": "s"}
    assert not errors(module_calls(minio, "p/team", [["write", "/local/d/f", "x"], ["mv", "/local/d", "/local/e"]])[0])

    # Unlike MinIO, AWS denies access to a missing key if the permission to list has a condition.
    def like_aws(request):
        response = send(minio, request)
        return DENIED if response[0] == 404 else response

    with endpoint(like_aws) as url:
        results, _ = module_calls(url, "q", [["write", "/local/d/f", "x"], ["stat", "/local/d"], ["read", "/local/no"]])
    assert [error["error"] for error in errors(results)] == ["AGFSNotFoundError"], results
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
    assert "check the secret access key" in module_calls(minio, "p", [])[0][0]["message"]


def test_a_move_does_not_treat_an_unreadable_target_as_absent(minio, tmp_path):
    files = {"f": "f", "closed": "secret", "closed_dir/g": "g"}
    put_objects(minio, below("p", files))

    def store(request):
        is_closed = "p/closed" in request.path + request.query.get("prefix", "")
        return DENIED if is_closed and request.method in ("GET", "HEAD") else send(minio, request)

    with endpoint(store) as url:
        results, _ = module_calls(
            url, "p", [["mv", "/local/f", f"/local/{name}"] for name in ("closed", "closed_dir")], MEMORY_LOCKS
        )
    assert errors(results) == results[1:], results
    assert objects_below(minio, "p/") == {"backend_meta.json": "", **files}


def test_expired_credentials_do_not_make_a_directory_missing(minio, tmp_path):
    put_objects(minio, below("p", TREE))
    expired = (400, {}, b"<Error><Code>ExpiredToken</Code></Error>")
    with endpoint(lambda request: expired if request.query.get("prefix") == "p/d/" else send(minio, request)) as url:
        results, _ = module_calls(url, "p", [["read", "/local/d"]], MEMORY_LOCKS)
    assert "renew the session token" in results[1]["message"], results


def test_a_move_with_a_bad_copy_keeps_the_source(minio, tmp_path):
    put_objects(minio, below("p/from", TREE))

    def store(request):
        response = send(minio, request)
        if request.method == "PUT" and request.path.endswith("/to/a.md"):
            put_objects(minio, {"p/to/a.md": "A"})
        return response

    with endpoint(store) as url:
        assert "differs" in try_ragfs(*cli(tmp_path, url, "p"), "mv", "/local/from", "/local/to").stderr
    assert objects_below(minio, "p/from/") == TREE


def test_a_partial_target_is_not_a_finished_move(minio, tmp_path):
    put_objects(minio, below("p/from", TREE))

    def store(request):  # denies one copy, and the rollback
        is_denied = request.path.endswith("/to/d/b.md") or request.method == "DELETE"
        return DENIED if is_denied else send(minio, request)

    with endpoint(store) as url:
        assert try_ragfs(*cli(tmp_path, url, "p"), "mv", "/local/from", "/local/to").returncode == PERMISSION
    assert any(name.startswith(".ragfs-s3-move") for name in objects_below(minio, "p/to/"))
    succeeds(*cli(tmp_path, minio, "p"), "rm", "-r", "/local/from")
    assert "not found" in try_ragfs(*cli(tmp_path, minio, "p"), "mv", "/local/from", "/local/to").stderr


class FailingStore:
    """A proxy's handler that denies the next request for which `matches` is true."""

    def __init__(self, store: str):
        self.store, self.matches = store, None

    def __call__(self, request):
        if self.matches and self.matches(request):
            self.matches = None
            return DENIED
        return send(self.store, request)


def is_batch_delete(request) -> bool:
    return "delete" in request.query


def test_repeating_an_interrupted_operation_finishes_it(minio, tmp_path):
    store = FailingStore(minio)
    with endpoint(store) as url:
        options = cli(tmp_path, url, "cli")
        put_objects(minio, below("cli/from", TREE))
        for command, again, matches, expected in (
            ("mv from to", "", is_batch_delete, below("to", TREE)),
            ("mv to/a.md to/z.md", "", lambda request: request.method == "DELETE", None),
            ("mv to/z.md to/a.md", "", lambda request: request.method == "PUT", below("to", TREE)),
            (
                "cp -r to copy",
                "-T",
                lambda request: "/to/d/b.md" in request.headers.get("x-amz-copy-source", ""),
                {**below("to", TREE), **below("copy", TREE), "copy/": ""},
            ),
            ("rm -r copy", "", lambda request: b"copy/</Key>" in request.body, below("to", TREE)),
        ):
            verb, *words = command.split()
            arguments = [verb, *(word if word == "-r" else f"/local/{word}" for word in words)]
            store.matches = matches
            failed = try_ragfs(*options, *arguments)
            assert failed.returncode != 0 and again in failed.stderr, command
            succeeds(*options, *arguments, *again.split())
            assert expected is None or objects_below(minio, "cli/") == expected, command

        for prefix, config in (("files", None), ("memory", MEMORY_LOCKS)):
            put_objects(minio, below(f"{prefix}/from", TREE))
            for call, expected in (
                (["mv", "/local/from", "/local/to"], below("to", TREE)),
                (["rm", "/local/to", True], {}),
            ):
                store.matches = is_batch_delete
                results, _ = module_calls(url, prefix, [call, call], config)
                assert errors(results) == [results[1]], results
                assert objects_below(minio, f"{prefix}/") == {"backend_meta.json": "", **expected}


def test_only_the_same_move_is_resumed(minio, tmp_path):
    store = FailingStore(minio)
    with (
        endpoint(store) as url,
        server(mounts=[s3_mount(url)]) as served,
    ):

        def move(source: str, target: str) -> str:
            status, _, body = served.request(
                "POST", f"/api/v1/rename?path=/s3/{source}", json.dumps({"newPath": f"/s3/{target}"})
            )
            return "moved" if status == 200 else body.decode()

        def remove(path: str) -> None:
            assert served.request("DELETE", f"/api/v1/files?path=/s3/{path}&recursive=true")[0] == 200

        def interrupt(name: str) -> None:
            put_objects(minio, below(f"{name}/from", TREE))
            store.matches = is_batch_delete
            message = move(f"{name}/from", f"{name}/to")
            assert "permission denied" in message and "repeat the move" in message, message

        interrupt("a")
        put_objects(minio, below("a/twin", TREE))
        assert "not empty" in move("a/twin", "a/to") and "not empty" in move("a/from", "a/twin")
        put_objects(minio, {"a/to/a.md": "A", "a/to/theirs": "t", "a/from/added": "n"})
        assert "a/from/a.md differs from a/to/a.md" in move("a/from", "a/to")
        remove("a/from/a.md")
        assert move("a/from", "a/to") == "moved"
        assert objects_below(minio, "a/to/") == {**TREE, "a.md": "A", "theirs": "t", "added": "n"}
        assert objects_below(minio, "a/from/") == {}
        for name, replaced in (("b", "from"), ("c", "to")):
            interrupt(name)
            remove(f"{name}/{replaced}")
            put_objects(minio, {f"{name}/{replaced}/unrelated": "u"})
            assert "not empty" in move(f"{name}/from", f"{name}/to")


def check_file_cannot_replace_leftover_directory(store: str, tmp_path: Path) -> None:
    """The store's cleanup of an emptied directory would delete a file that took its name."""
    put_objects(store, {"reuse/gone/f": "x", "reuse/kept": "k"})

    def emptied(request):  # hides the file instead of deleting it, so the cleanup cannot run during the test
        status, headers, body = send(store, request)
        if request.query.get("prefix") == "reuse/gone/":
            body = re.sub(rb"<Contents>.*</Contents>", b"", body, flags=re.DOTALL)
        return status, headers, body

    with endpoint(emptied) as url:
        for command in (["write", "/local/gone", "file"], ["mv", "/local/kept", "/local/gone"]):
            result = try_ragfs(*cli(tmp_path, url, "reuse"), *command)
            assert result.returncode != 0 and "has yet to clean up" in result.stderr, (command, result.stderr)
    assert objects_below(store, "reuse/") == {"gone/f": "x", "kept": "k"}


def check_move_keeps_nested_markers(store: str, tmp_path: Path) -> None:
    """The store can lose a directory's marker that is written at the same time as a key below it."""
    markers = [f"{branch}/" + "sub/" * depth for branch in "abc" for depth in range(6)]
    put_objects(store, {f"nested/from/{marker}": "" for marker in markers})
    written, too_early = {"/tree/nested/to/"}, []

    def watched(request):
        is_marker = request.method == "PUT" and request.path.endswith("/")
        if is_marker and request.path.rsplit("/", 2)[0] + "/" not in written:
            too_early.append(request.path)
        response = send(store, request)
        if is_marker:
            written.add(request.path)
        return response

    with endpoint(watched) as url:
        succeeds(*cli(tmp_path, url, "nested"), "mv", "/local/from", "/local/to")
    assert too_early == [] and len(written) == len(markers) + 1


@pytest.mark.full
def test_directories_vanish_with_their_last_file_on_seaweedfs(seaweedfs, tmp_path):
    with endpoint(lambda request: send(seaweedfs, request)) as disguised:
        for prefix, url in (("direct", seaweedfs), ("proxied", disguised)):
            put_objects(seaweedfs, {**{f"{prefix}/d/gone{i}/sub/f": "x" for i in range(6)}, f"{prefix}/d/kept": "k"})
            options = cli(tmp_path, url, prefix)
            succeeds(*options, "rm", "-r", *(f"/local/d/gone{i}" for i in range(5)))
            mount = [s3_mount(url, prefix=prefix)]
            with server(mounts=mount, cache={"provider": "embedded"}) as served:

                def names(served=served) -> set:
                    return {entry["name"] for entry in served.json("GET", "/api/v1/directories?path=/s3/d")[1]["files"]}

                assert names() == {"gone5", "kept"}
                assert served.request("DELETE", "/api/v1/files?path=/s3/d/gone5/sub/f")[0] == 200
                assert names() == {"kept"}
            assert "not found" in try_ragfs(*options, "cat", "/local/d/gone0").stderr
            assert "not a directory" in try_ragfs(*options, "write", "/local/d/kept/below", "x").stderr
            assert "normalize_encoding_chars" in try_ragfs(*options, "write", "/local/d\\kept", "x").stderr
            # The store omits "kept" from a short listing without a delimiter, because empty directories precede it.
            assert "not empty" in try_ragfs(*options, "rm", "/local/d").stderr
            succeeds(*options, "mv", "/local/d", "/local/e")
            assert objects_below(seaweedfs, f"{prefix}/e/") == {"kept": "k"}
    check_file_cannot_replace_leftover_directory(seaweedfs, tmp_path)
    check_move_keeps_nested_markers(seaweedfs, tmp_path)
