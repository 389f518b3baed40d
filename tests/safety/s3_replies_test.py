"""Replies that say less than they seem to: the 404 of a proxy, and the errors that AWS documents."""

import base64
import dataclasses
import hashlib
import json
import re

import pytest

from harness.command import PERMISSION, ragfs, succeeds, try_ragfs
from harness.config import s3_mount
from harness.fuse_mount import Mount
from harness.nodes import Node, new_s3_tree
from harness.roots import make_tree
from harness.s3_deployed import allow, cli, module_calls, objects_below, put_objects, send, session, use_keys
from harness.s3_faults import error_reply
from harness.s3_proxy import Request, S3Proxy, endpoint
from harness.server import Server
from harness.shared_minio import minio as minio

pytestmark = pytest.mark.integration

LIKE_A_STORE = (404, {"content-type": "application/xml", "x-amz-request-id": "1"}, b"")
PAGES = {
    "text": (404, {"content-type": "text/plain", "x-request-id": "1"}, b"404 page not found\n"),
    "api_gateway": (404, {"content-type": "application/json", "x-amzn-requestid": "1"}, b'{"message":"Not Found"}'),
    "soap": (404, {"content-type": "text/xml"}, b"<fault/>"),
    "empty": (404, {}, b""),
    "xml": (404, {}, b"<Error><Message>no route</Message></Error>"),
    "like_a_store": LIKE_A_STORE,
}
NO_CACHE = {"enabled": False}
FILES = {"p/d/a": "old", "p/d/b": "old", "p/d/c": "old"}


class Store:
    """MinIO behind a proxy that gives its own reply to some requests."""

    def __init__(self, minio: str):
        self.minio, self.requests = minio, []
        self.answer(lambda _: False, None)

    def answer(self, matches, reply, times=10**6):
        self._matches, self._reply, self._turns, self.answered = matches, reply, iter(range(times)), 0

    def __call__(self, request):
        self.requests.append(request)
        if not self._matches(request) or next(self._turns, None) is None:
            return send(self.minio, request)
        self.answered += 1
        return self._reply(request) if callable(self._reply) else self._reply

    def batches(self) -> int:
        return sum("delete" in request.query for request in self.requests)


@pytest.fixture
def store(minio, monkeypatch):
    use_keys(monkeypatch)
    put_objects(minio, FILES)
    store = Store(minio)
    with endpoint(store) as store.url:
        yield store


def on(method: str, ending: str = "/d/a"):
    return lambda request: request.method == method and request.path.endswith(ending)


def reads(ending: str):
    return lambda request: on("GET", ending)(request) or on("HEAD", ending)(request)


@pytest.mark.parametrize("page", PAGES)
def test_the_404_of_a_proxy_proves_no_absence(store, tmp_path, page):
    options = cli(tmp_path, store.url, "p", attempts=2)
    for matches, command in (
        (on("GET"), "cat /local/d/a"),
        (on("GET"), "write --append /local/d/a +"),
        (reads("/d/a"), "--bypass-cache stat /local/d/a"),
        (reads("/d/a"), "rm -f /local/d/a"),
        (on("DELETE"), "rm -f /local/d/a"),
        (on("PUT", "/d/copy"), "cp /local/d/a /local/d/copy"),
        (lambda request: request.query.get("prefix") == "p/d/", "rm -r -f /local/d"),
    ):
        store.answer(matches, PAGES[page])
        result = ragfs(*options, *command.split(), code=5)
        assert "check the endpoint and its proxies" in result.stderr, command
    assert objects_below(store.minio, "") == FILES


@pytest.mark.parametrize("code", ["NotFound", "404"])
def test_any_error_document_proves_absence(store, tmp_path, code):
    def renames_the_code(request):
        # This store also refuses to delete a missing key.
        if request.method == "DELETE" and send(store.minio, Request("HEAD", request.path, {}, {}))[0] == 404:
            return error_reply(404, code)
        reply = send(store.minio, request)
        return error_reply(404, code) if reply[0] == 404 else reply

    store.answer(lambda _: True, renames_the_code)
    options = cli(tmp_path, store.url, "p", "filesystem", attempts=1)
    for command in ("cat ~/none", "--bypass-cache stat ~/none", "cp ~/none ~/copy", "rm ~/none"):
        assert "not found" in ragfs(*options, *command.replace("~", "/local/d").split(), code=1).stderr, command
    for command in ("write ~/new x", "write --append ~/new y", "mv ~/a ~/moved", "rm -f ~/none", "rm ~/b", "mkdir ~/e"):
        succeeds(*options, *command.replace("~", "/local/d").split())
    results, _ = module_calls(store.url, "p", [["write", "/local/d/c", "new"], ["read", "/local/d/c"]])
    assert results[2] == "new", results
    assert objects_below(store.minio, "p/d/") | {"": ""} == {"": "", "new": "xy", "moved": "old", "c": "new", "e/": ""}
    assert send(store.minio, Request("HEAD", "/tree/p/.ragfs-s3-epoch", {}, {}))[0] == 200


def test_a_missing_bucket_proves_no_absence_of_a_file(store, tmp_path):
    reply = (404, {"Content-Type": "application/xml"}, b"<Error><Code>NoSuchBucket</Code></Error>")
    for matches in (reads("/d/a"), on("DELETE", "/d/a")):
        store.answer(matches, reply)
        assert "bucket" in ragfs(*cli(tmp_path, store.url, "p"), "rm", "-f", "/local/d/a", code=3).stderr
    assert objects_below(store.minio, "") == FILES


def test_one_404_of_a_proxy_loses_nothing(store, tmp_path):
    store.answer(on("GET"), PAGES["text"], times=1)
    results, _ = module_calls(store.url, "p", [["read", "/local/d/a"]])
    assert (results[1], store.answered) == ("old", 1)
    options = [*cli(tmp_path, store.url, "p"), "--bypass-cache"]
    for method, command in (("HEAD", "stat /local/d/a"), ("GET", "write --append /local/d/a +")):
        store.answer(on(method), PAGES["text"], times=1)
        succeeds(*options, *command.split())
        assert store.answered == 1
    assert objects_below(store.minio, "p/d/")["a"] == "old+"


def test_the_404_of_a_proxy_hides_no_lock(store, tmp_path):
    options = cli(tmp_path, store.url, "p", "filesystem", attempts=2)
    store.answer(on("GET", "/d/.path.ovlock"), PAGES["text"])
    assert "proxies" in ragfs(*options, "write", "/local/d/a", "new", code=5).stderr
    assert objects_below(store.minio, "") == FILES


def test_no_command_takes_a_hidden_object_for_missing(store, tmp_path):
    options = [*cli(tmp_path, store.url, "p", attempts=1), "--bypass-cache"]
    put_objects(store.minio, {"p/d/C++": "old"})
    for hidden, command in (
        ("/d/a", "rm -r -f ~/a"),
        ("/d/a", "mv ~/a ~/new"),
        ("/d/a", "cp ~/a ~/new"),
        ("/d/a", "mkdir ~/a"),
        ("/d/a", "write ~/a/below new"),
        ("/d/a", "ls ~/a"),
        ("/d/C%2B%2B", "write --create-new ~/C++ new"),
    ):
        store.answer(reads(hidden), LIKE_A_STORE)
        assert "proxies" in ragfs(*options, *command.replace("~", "/local/d").split(), code=5).stderr, command
    assert objects_below(store.minio, "") == {**FILES, "p/d/C++": "old"}


def test_the_404_of_a_head_is_never_believed(store, tmp_path):
    options = [*cli(tmp_path, store.url, "p"), "--bypass-cache"]
    put_objects(store.minio, {"p/d/empty": ""})
    store.answer(lambda request: request.method == "HEAD", LIKE_A_STORE)
    assert succeeds(*options, "stat", "/local/d/a") and store.answered
    assert "not found" in ragfs(*options, "stat", "/local/d/none", code=1).stderr
    assert "proxies" in ragfs(*options, "rm", "-f", "/local/d/empty", code=5).stderr, "only a HEAD describes it"
    put_objects(store.minio, {"p/d/empty": "full"})
    with Server(mounts=[s3_mount(store.url, prefix="p")], cache=NO_CACHE) as server:
        files = server.json("POST", "/api/v1/stat_many", {"paths": ["/s3/d/a", "/s3/d/none", "/s3/d"]})[1]["files"]
        assert ["error" in file for file in files] == [False, True, False], files
    for command in ("mv ~/a ~/moved", "cp ~/b ~/copy", "rm -f ~/c", "mv ~ /local/e"):
        succeeds(*options, *command.replace("~", "/local/d").split())
    assert objects_below(store.minio, "p/") == {"e/moved": "old", "e/b": "old", "e/copy": "old", "e/empty": "full"}


def test_the_listing_of_a_stat_proves_the_absence(minio, tmp_path, monkeypatch):
    def hide_from_head(request, forward):
        return LIKE_A_STORE if request.method == "HEAD" else forward(request)

    use_keys(monkeypatch)
    similar = {f"p/{name}.{number}": "" for name in "xy" for number in range(9)}
    put_objects(minio, {**FILES, **similar, "p/d.md": "", "p/d/b0": "", "p/x/f": ""})
    with (
        S3Proxy(minio, hide_from_head) as proxy,
        Server(mounts=[s3_mount(proxy, prefix="p")], cache=NO_CACHE) as server,
    ):
        server.succeed("GET", "/api/v1/directories?path=/s3")
        for path, status, requests in (
            ("d", 200, 2),
            ("d/none", 404, 2),
            ("d/b0/x", 404, 2),
            ("d/b", 200, 4),
            ("x", 200, 4),
            ("y", 404, 4),
        ):
            proxy.requests.clear()
            assert server.request("GET", f"/api/v1/stat?path=/s3/{path}")[0] == status, path
            assert sum(".ragfs-s3-" not in sent.path for sent in proxy.requests) == requests, path
        paths = [f"/s3/{path}" for path in ("d", "d/none", "d/b", "x", "y")]
        files = server.json("POST", "/api/v1/stat_many", {"paths": paths})[1]["files"]
        assert [file.get("kind") or file["info"]["isDir"] for file in files] == [
            True,
            "not_found",
            False,
            True,
            "not_found",
        ]


def test_a_lookup_does_not_download_an_object_whose_range_is_ignored(store):
    put_objects(store.minio, {"p/d/large": "x" * 4_000_000})

    def without_range(request):
        return send(store.minio, dataclasses.replace(request, headers={}))

    store.answer(on("GET", "/d/large"), without_range)
    with Server(mounts=[s3_mount(store.url, prefix="p")]) as server:
        server.succeed("DELETE", "/api/v1/files?path=/s3/d/large")
        metrics = server.request("GET", "/metrics")[2].decode()
    assert int(re.search(r"^ragfs_s3_received_bytes_total\S* (\d+)$", metrics, re.MULTILINE)[1]) < 100_000
    assert store.answered == 1 and "large" not in objects_below(store.minio, "p/d/")


@pytest.mark.parametrize("code", ["InternalError", "SlowDown"])
@pytest.mark.parametrize("command", ["rm -r /local/d", "mv /local/d /local/e"])
def test_a_key_that_a_batch_has_not_deleted_is_retried(store, tmp_path, code, command):
    def fail_one_key(request):
        body = re.sub(rb"<Object><Key>p/d/b</Key>.*?</Object>", b"", request.body)
        assert send(store.minio, dataclasses.replace(request, body=body, headers=md5_header(body)))[0] == 200
        return 200, {}, f"<DeleteResult><Error><Key>p/d/b</Key><Code>{code}</Code></Error></DeleteResult>".encode()

    store.answer(lambda request: b"<Key>p/d/b<" in request.body, fail_one_key)
    succeeds(*cli(tmp_path, store.url, "p"), *command.split())
    assert store.answered == 1 and not objects_below(store.minio, "p/d/")


def md5_header(body: bytes) -> dict:
    return {"content-md5": base64.b64encode(hashlib.md5(body).digest()).decode()}


def test_only_a_missing_feature_ends_the_batches(store):
    with Server(mounts=[s3_mount(store.url, prefix="p")]) as server:
        for number, (reply, status, has_batches) in enumerate(
            (
                (error_reply(400, "ExpiredToken"), 403, True),
                (error_reply(400, "IncompleteBody"), 200, True),
                (PAGES["text"], 200, True),
                (error_reply(501, "NotImplemented"), 200, False),
            )
        ):
            put_objects(store.minio, {f"p/{tree}{number}/{name}": "" for tree in "xy" for name in "ab"})
            store.answer(lambda request: "delete" in request.query, reply, times=1)
            assert server.request("DELETE", f"/api/v1/files?path=/s3/x{number}&recursive=true")[0] == status
            before = store.batches()
            server.succeed("DELETE", f"/api/v1/files?path=/s3/y{number}&recursive=true")
            assert (store.batches() > before, store.answered) == (has_batches, 1), reply


def test_an_error_names_its_real_cause(store, tmp_path):
    options = cli(tmp_path, store.url, "p")
    store.answer(lambda request: request.path.endswith("/d/a"), error_reply(400, "ExpiredToken"))
    for command in ("stat /local/d/a", "rm /local/d/a", "cp /local/d/a /local/d/copy"):
        assert "renew the session token" in ragfs(*options, *command.split(), code=PERMISSION).stderr

    def needs_content(request):
        return on("GET")(request) or request.headers.get("x-amz-copy-source", "").endswith("/d/a")

    store.answer(needs_content, error_reply(403, "InvalidObjectState"))
    for command in ("cat /local/d/a", "cp /local/d/a /local/d/copy", "mv /local/d/a /local/d/moved"):
        errors = ragfs(*options, *command.split(), code=5).stderr
        assert "the object is archived; restore it" in errors and "credentials" not in errors, errors


def removes_lock(request) -> bool:
    return request.method == "DELETE" and ".ovlock" in request.path


DENIED = error_reply(403, "AccessDenied")
LOCK_STAYS = r"the lock file /local/\S+ovlock\S* could not be removed, and can block other writers until 20\S+Z; "
LACKS_RIGHT = LOCK_STAYS + "allow s3:DeleteObject"


@pytest.mark.parametrize(
    "status, code, exit_code", [(403, "AccessDenied", PERMISSION), (503, "SlowDown", 5), (500, "InternalError", 5)]
)
def test_a_lock_file_that_stays_is_named_with_its_expiry(store, tmp_path, status, code, exit_code):
    # With more attempts, SlowDown is retried until the lock expires, and the last attempt may end as a timeout.
    options = cli(tmp_path, store.url, "p", "filesystem", attempts=1 if code == "SlowDown" else 2)
    assert ragfs(*options, "write", "/local/d/a", "first").stderr == ""
    store.answer(removes_lock, error_reply(status, code))
    warning, error = ragfs(*options, "write", "/local/d/a", "new", code=exit_code).stderr.splitlines()
    assert re.search(LACKS_RIGHT if status == 403 else LOCK_STAYS, error) and "the change was made" in error
    stored = objects_below(store.minio, "p/d/")
    [lock] = [name for name in stored if ".ovlock" in name]
    assert re.search(rf"action=lock_not_removed path=/local/d/{re.escape(lock)} expires=20\S+Z .*{code}", warning)
    assert stored["a"] == "new"


@pytest.fixture
def denied_releases(store, monkeypatch):
    """OpenViking's storage, in which only the lock files cannot be deleted. Returns the value of --root."""
    put_objects(store.minio, {"p/backend_meta.json": "", "p/t/f": "old"})
    monkeypatch.setenv("AWS_ENDPOINT_URL", store.url)
    store.answer(removes_lock, DENIED)
    return "s3://tree/p"


def test_the_command_and_the_server_report_a_lock_file_that_stays(store, denied_releases, tmp_path):
    source = make_tree(tmp_path / "in", {"f": b"new"})
    root, with_lock_files = ["--root", denied_releases], cli(tmp_path, store.url, "p", "filesystem")
    for command in (
        [*root, "write", "--append", "/d/a", "+"],
        [*root, "rm", "/d/b"],
        [*root, "rm", "-f", "/d/missing"],
        [*root, "mv", "/d/c", "/d/moved"],
        [*root, "import", source, "/d"],
        [*with_lock_files, "import", source, "/local/imported"],  # one lock for the tree
        [*with_lock_files, "cp", "-r", "/local/t", "/local/copied"],
    ):
        assert re.search(LACKS_RIGHT, ragfs(*command, code=PERMISSION).stderr), command
    with Server.of(*root) as server:
        status, _, body = server.request("PUT", "/api/v1/files?path=/d/put", b"new")
    reply = json.loads(body)
    assert (status, reply["effect"]) == (403, "complete") and re.search(LACKS_RIGHT, reply["error"])
    stored = {name: text for name, text in objects_below(store.minio, "p/d/").items() if name and "ovlock" not in name}
    assert stored == {"a": "old+", "moved": "old", "f": "new", "put": "new"}


def test_the_mount_reports_a_lock_file_that_stays(store, denied_releases, tmp_path):
    with Mount(denied_releases, tmp_path / "mount") as mount:
        with pytest.raises(PermissionError):
            (mount / "d/new").write_text("new")
        with pytest.raises(PermissionError), open(mount / "d/a", "a") as file:
            file.write("+")
        with pytest.raises(PermissionError):
            (mount / "d/b").unlink()
        with pytest.raises(PermissionError):
            (mount / "d/c").rename(mount / "d/moved")
        shown = {file.name: file.read_text() for file in (mount / "d").iterdir()}
        assert shown == {"a": "old+", "moved": "old", "new": "new"}
        assert re.search(LACKS_RIGHT, mount.log()) and "upload_failed" not in mount.log()
        assert mount.stop() == 0  # no upload is pending
    assert shown.items() <= objects_below(store.minio, "p/d/").items()


def test_the_module_only_warns_of_a_lock_file_that_stays(store):
    with Node(new_s3_tree(store.url)) as node:
        for path in ("/local/t/f", "/local/d/old", "/local/d/gone"):
            node.call("write", path, b"old")
        outer = node.call("pathlock_acquire_tree", {}, "/local/t")
        nested = node.call("pathlock_acquire_exact", {}, "/local/t/f", 0, outer)
        store.answer(removes_lock, DENIED)
        node.call("pathlock_release", {}, nested)  # its DELETE may run in the background
        for call in (
            ("pathlock_release", {}, outer),
            ("write", "/local/d/new", b"new"),
            ("mv", "/local/d/old", "/local/d/moved"),
            ("rm", "/local/d/gone"),
        ):
            logged = len(node.log())
            node.call(*call)
            assert re.search(f"action=lock_release_failed.*{LACKS_RIGHT}", node.log()[logged:]), call
        assert node.names("/local/d") == {"new", "moved"}
        store.answer(removes_lock, error_reply(500, "InternalError"), times=1)
        node.call("write", "/local/other", b"new")  # MinIO ignores the condition, so the DELETE is not repeated
        assert store.answered == 1


def test_no_lock_file_is_created_without_the_right_to_delete_it(minio, tmp_path, monkeypatch):
    files = {"viking/backend_meta.json": "", "viking/default/resources/a.md": "old"}
    put_objects(minio, files)
    use_keys(monkeypatch, session(minio, allow("GetObject PutObject", "tree/*"), allow("ListBucket", "tree")))
    monkeypatch.setenv("AWS_ENDPOINT_URL", minio)
    (tmp_path / "in").mkdir()
    (tmp_path / "in/b.md").write_text("new")
    root, with_lock_files = ["--root", "s3://tree/viking"], cli(tmp_path, minio, "viking", "filesystem")
    for command in (
        [*root, "write", "/default/resources/a.md", "new"],
        [*root, "import", tmp_path / "in", "/default/resources"],
        [*with_lock_files, "write", "/local/default/resources/a.md", "new"],
        [*with_lock_files, "import", tmp_path / "in", "/local/default/resources/new"],
    ):
        assert "allow s3:DeleteObject" in ragfs(*command, code=PERMISSION).stderr
    with Server.of(*root) as server:
        status, _, body = server.request("PUT", "/api/v1/files?path=/default/resources/a.md", b"new")
        assert status == 403 and "s3:DeleteObject" in json.loads(body)["error"]
    stored = objects_below(minio, "")
    assert {key: text for key, text in stored.items() if ".ragfs-s3-" not in key and key[-1] != "/"} == files
    assert try_ragfs("--root", "s3://tree/other", "write", "/a.md", "needs no lock file").returncode == 0
