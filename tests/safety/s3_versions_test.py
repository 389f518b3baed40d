"""A change that needs a condition fails if the store gave no ETag. The other changes work without one."""

import dataclasses
import itertools
import re

import pytest

from harness.command import try_ragfs
from harness.fuse_mount import Mount
from harness.s3_deviations import OBJECTS, both, deviating, edits_header, enforces_delete_condition
from harness.s3_proxy import DENIED, Request, S3Proxy
from harness.s3_stores import running_store
from harness.s3_workloads import command, exported, new_prefix, serve
from harness.support import wait_until

pytestmark = pytest.mark.integration

NO_ETAGS = edits_header("etag", lambda _: None, ["GET", "HEAD"])
FILES = {"d/a": "old", "d/b": "old"}


def no_etags_of_files(request, forward):
    """Spares the probes, so that the store seems to have every condition."""
    return forward(request) if ".ragfs-s3-" in request.path else NO_ETAGS(request, forward)


@pytest.fixture(scope="module")
def store():
    with running_store("minio") as running:
        yield running


@pytest.fixture
def prefix(store) -> str:
    prefix = new_prefix()
    store.put({f"{prefix}/{name}": text.encode() for name, text in FILES.items()})
    return prefix


def mounted(store, prefix: str, folder):
    return Mount(f"s3://tree/{prefix}", folder / "mount", ["--staging-dir", folder / "staging"], env=store.variables())


def test_conditional_requests_fail(store, prefix):
    target = "/api/v1/files?path=/s3/d/a"
    with deviating(store, no_etags_of_files) as proxy, serve(proxy, prefix) as served:
        condition = {"If-Match": served.request("GET", target)[1]["ETag"]}
        for method, body in (("PUT", b"new"), ("PUT", b"x" * (9 << 20)), ("DELETE", None)):
            assert served.request(method, target, body, condition)[0] >= 500, method
        assert served.request("PUT", target, b"new", {"If-None-Match": "*"})[0] == 412
    assert exported(store, prefix) == FILES


def record_without_a_log(store, prefix: str):
    """Returns the reply with the epoch record of two hosts without Redis. Two endpoints have no common log either."""

    def write_on_both():
        first.succeed("PUT", "/api/v1/files?path=/s3/d/a", b"old")
        command(dataclasses.replace(store, endpoint=second.url), prefix, "write", "/d/b", "old")
        replies.append(store.send(Request("GET", f"/tree/{prefix}/.ragfs-s3-epoch", {}, {})))
        return re.search(rb" active \w+ none ", replies[-1][2])

    replies = []
    with serve(store, prefix) as first, S3Proxy(store.endpoint) as second:
        assert wait_until(write_on_both)
    return replies[-1]


def test_a_move_without_etags_needs_a_common_lock(store, prefix):
    record = record_without_a_log(store, prefix)

    def keeps_the_record(request, forward):
        if "epoch" not in request.path:
            return enforces_delete_condition(request, forward)
        return record if request.method == "GET" else DENIED

    no_etags = both(no_etags_of_files, OBJECTS["etags_missing_in_listings"])
    with deviating(store, both(keeps_the_record, no_etags)) as proxy:
        for source in ("/d/a", "/d"):
            result = try_ragfs("--root", f"s3://tree/{prefix}", "mv", source, "/moved", env=proxy.variables())
            assert result.returncode != 0 and "no ETag" in result.stderr, result.stderr
    assert exported(store, prefix) == FILES


@pytest.mark.parametrize("source", ["/d/a", "/d"])
def test_a_move_without_etags_keeps_the_write_of_another_program(store, prefix, source):
    def writes_after_the_copy(request, forward):
        reply = forward(request)
        is_copy = request.headers.get("x-amz-copy-source", "").endswith(source)
        if is_copy or request.body == b"copied\n":  # the marker of a directory whose copies have been verified
            store.put({f"{prefix}/d/a": b"written meanwhile"})
        return reply

    with deviating(store, both(both(NO_ETAGS, OBJECTS["etags_missing_in_listings"]), writes_after_the_copy)) as proxy:
        result = try_ragfs("--root", f"s3://tree/{prefix}", "mv", source, "/moved", env=proxy.variables())
    assert "modified concurrently" in result.stderr, result
    assert exported(store, prefix)["d/a"] == "written meanwhile"


def test_a_store_without_etags_keeps_whole_files_and_locks(store, prefix):
    store.put({f"{prefix}/backend_meta.json": b""})  # as in OpenViking's storage, where each change takes a lock file
    with deviating(store, NO_ETAGS) as proxy:
        for change in ("write /d/a new", "write --create-new /d/c new", "mv /d/c /d/e", "rm /d/b", "mv /d /f"):
            command(proxy, prefix, *change.split())
    assert {name: text for name, text in exported(store, prefix).items() if text} == {"f/a": "new", "f/e": "new"}


def test_the_mount_stores_whole_files_without_etags(store, prefix, tmp_path):
    with deviating(store, NO_ETAGS) as proxy, mounted(proxy, prefix, tmp_path) as mount:
        (mount / "d/b").write_text("replaced")
        with open(mount / "d/c", "x") as file:
            file.write("created")
    assert exported(store, prefix) == {"d/a": "old", "d/b": "replaced", "d/c": "created"}


def test_an_edit_in_the_mount_never_overwrites_without_a_condition(store, prefix, tmp_path):
    """The mount retries the upload. Once the ETags are back, it sees the other program's write."""
    raced, is_editing, requests = [], False, itertools.count()

    def races_the_upload(request, forward):
        if raced or not request.path.endswith("/d/a"):
            return forward(request)
        if request.method == "PUT" or (is_editing and next(requests) == 8):
            raced.append(store.put({f"{prefix}/d/a": b"written meanwhile"}))
        return NO_ETAGS(request, forward)

    with deviating(store, races_the_upload) as proxy, mounted(proxy, prefix, tmp_path) as mount:
        with pytest.raises(OSError), open(mount / "d/a", "r+") as file:
            file.write("n")
            is_editing = True
    assert exported(store, prefix)["d/a"] == "written meanwhile"
