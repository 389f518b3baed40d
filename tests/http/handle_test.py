"""A handle either refers to the file that it was opened on or reports that it is stale. Unused handles expire."""

import concurrent.futures
import threading

import pytest

from harness.server import Server
from harness.support import rounds_until, wait_until

pytestmark = pytest.mark.smoke

# Every call on a handle except close, as (method, URL after the handle ID, body).
CALLS = (
    ("GET", "", None),
    ("GET", "/read", None),
    ("PUT", "/write", b"x"),
    ("POST", "/seek?offset=0", None),
    ("POST", "/sync", None),
    ("GET", "/stat", None),
    ("GET", "/stream", None),
    ("POST", "/truncate?size=1", None),
    ("POST", "/renew?lease=60", None),
)


def put(server, path, data=b"old"):
    server.succeed("PUT", f"/api/v1/files?path={path}", data)


def open_handle(server, path, query="&flags=2"):
    """Returns the handle ID, or (status, response) on failure."""
    status, response = server.json("POST", f"/api/v1/handles/open?path={path}{query}")
    return response["handle_id"] if status == 200 else (status, response)


def list_handles(server):
    return [handle["handle_id"] for handle in server.json("GET", "/api/v1/handles")[1]["handles"]]


def expect_stale(server, handle, scenario):
    for method, rest, body in CALLS:
        status, response = server.json(method, f"/api/v1/handles/{handle}{rest}", body)
        assert (status, response.get("kind")) == (410, "stale_handle"), f"{scenario}: {method} {rest}"
        assert "renamed, removed or unmounted" in response["error"], f"{scenario}: wrong message: {response}"
    assert handle not in list_handles(server), f"{scenario}: it is not listed"
    assert server.request("DELETE", f"/api/v1/handles/{handle}")[0] == 200, f"{scenario}: it can be closed"
    assert server.request("GET", f"/api/v1/handles/{handle}")[0] == 404, f"{scenario}: it is unknown after closing"


def expect_content(server, handle, data, scenario):
    status, _, body = server.request("GET", f"/api/v1/handles/{handle}/read?offset=0&size=-1")
    assert (status, body) == (200, data), scenario


def rename(server, old, new):
    return server.json("POST", f"/api/v1/rename?path={old}", {"newPath": new})[0]


def remove(server, path, recursive=False, route="files"):
    return server.request("DELETE", f"/api/v1/{route}?path={path}" + ("&recursive=true" if recursive else ""))[0]


# Mutations that make a handle on ROOT/d/e/f stale. Each takes the server and ROOT.
MUTATIONS = {
    "renamed": lambda s, r: rename(s, f"{r}/d/e/f", f"{r}/d/e/g"),
    "its directory renamed": lambda s, r: rename(s, f"{r}/d/e", f"{r}/d/x"),
    "an ancestor renamed": lambda s, r: rename(s, f"{r}/d", f"{r}/x"),
    "another file renamed over it": lambda s, r: rename(s, f"{r}/other", f"{r}/d/e/f"),
    "removed": lambda s, r: remove(s, f"{r}/d/e/f"),
    "removed recursively": lambda s, r: remove(s, f"{r}/d/e/f", True),
    "its directory removed": lambda s, r: remove(s, f"{r}/d/e", True),
    "an ancestor removed by the other route": lambda s, r: remove(s, f"{r}/d", True, "directories"),
}


def test_case_a28_stale_after_rename_and_removal(server):
    for root in ("/memfs", "/local"):
        for index, (scenario, mutate) in enumerate(MUTATIONS.items()):
            base = f"{root}/{index}"
            for folder in (base, f"{base}/d", f"{base}/d/e"):
                server.succeed("POST", f"/api/v1/directories?path={folder}")
            put(server, f"{base}/d/e/f")
            put(server, f"{base}/other")
            put(server, f"{base}/d2")
            handle, unrelated = open_handle(server, f"{base}/d/e/f"), open_handle(server, f"{base}/d2")
            assert mutate(server, base) == 200, scenario
            # A new file at the same path must not revive the handle.
            for folder in (f"{base}/d", f"{base}/d/e"):
                server.request("POST", f"/api/v1/directories?path={folder}")
            put(server, f"{base}/d/e/f", b"new")
            expect_stale(server, handle, f"{root}: {scenario}")
            assert server.request("GET", f"/api/v1/files?path={base}/d/e/f")[2] == b"new", f"{scenario}: unchanged"
            expect_content(server, unrelated, b"old", f"{scenario}: a sibling with the same prefix is unaffected")
    assert server.metric("ragfs_http_handles_stale_total") >= 2 * len(MUTATIONS) * len(CALLS)


def test_case_a28_stale_after_unmount_and_mount(server):
    mount = {"fstype": "memfs", "path": "/m"}
    assert server.json("POST", "/api/v1/mount", mount)[0] == 200
    put(server, "/m/f")
    put(server, "/memfs/f")
    handle, unrelated = open_handle(server, "/m/f"), open_handle(server, "/memfs/f")
    assert server.json("POST", "/api/v1/unmount", {"path": "/m"})[0] == 200
    assert server.json("POST", "/api/v1/mount", mount)[0] == 200
    put(server, "/m/f", b"new")
    expect_stale(server, handle, "unmounted, and mounted again")
    expect_content(server, unrelated, b"old", "other mounts are unaffected")
    server.succeed("POST", "/api/v1/directories?path=/memfs/d")
    put(server, "/memfs/d/f")
    covered = open_handle(server, "/memfs/d/f")
    assert server.json("POST", "/api/v1/mount", {"fstype": "memfs", "path": "/memfs/d"})[0] == 200
    put(server, "/memfs/d/f", b"new")
    expect_stale(server, covered, "covered by a mount")


def test_failed_mutations_leave_handles_valid(server):
    server.succeed("POST", "/api/v1/directories?path=/memfs/d")
    put(server, "/memfs/d/f")
    put(server, "/memfs/g")
    handle = open_handle(server, "/memfs/d/f")
    assert rename(server, "/memfs/d/f", "/memfs/no/such") == 404
    assert rename(server, "/memfs/d", "/memfs/g") == 400, "a directory over a file"
    assert rename(server, "/memfs/d/f", "/memfs/d/f") == 200, "a rename onto itself does nothing"
    assert remove(server, "/memfs/d") == 409, "not empty"
    assert server.json("POST", "/api/v1/unmount", {"path": "/memfs/d"})[0] == 404
    expect_content(server, handle, b"old", "still the same file")
    put(server, "/memfs/d/f", b"newer")
    expect_content(server, handle, b"newer", "a write by path keeps the handle valid")


def test_write_never_reaches_a_swapped_file():
    """Writes through handles race with renames that swap two files. No write may reach the other file."""
    with Server() as server:
        put(server, "/memfs/mine", b"m")
        put(server, "/memfs/other", b"o")
        stop, statuses = threading.Event(), []

        def write():
            while not stop.is_set():
                handle = open_handle(server, "/memfs/mine")
                if isinstance(handle, tuple):
                    continue  # the file has just been renamed
                # Skip handles that refer to the other file or are already stale.
                mine = server.request("GET", f"/api/v1/handles/{handle}/read?offset=0")[2] == b"m"
                for _ in range(5 if mine else 0):
                    statuses.append(server.request("PUT", f"/api/v1/handles/{handle}/write?offset=0", b"m")[0])
                server.request("DELETE", f"/api/v1/handles/{handle}")

        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            writers = [pool.submit(write) for _ in range(2)]
            try:
                for _ in rounds_until(lambda: {200, 410} <= set(statuses), at_least=60):
                    # Between the second and the third step the other file is at the handles' path.
                    for old, new in (("mine", "away"), ("other", "mine"), ("mine", "other"), ("away", "mine")):
                        assert rename(server, f"/memfs/{old}", f"/memfs/{new}") == 200
                    # Without this pause, a rename nearly always comes between the opening and the first write.
                    attempts = len(statuses)
                    assert wait_until(lambda: len(statuses) > attempts)
            finally:
                stop.set()
        for writer in writers:
            writer.result()
        assert set(statuses) == {200, 410}, "every write succeeds or reports a stale handle"
        assert server.request("GET", "/api/v1/files?path=/memfs/other")[2] == b"o"
        assert server.request("GET", "/api/v1/files?path=/memfs/mine")[2] == b"m"


def test_leases_expire():
    with Server({"max_handles": 3}) as server:
        put(server, "/memfs/f")
        kept, short = open_handle(server, "/memfs/f", "&lease=4"), open_handle(server, "/memfs/f", "&lease=4")
        long = open_handle(server, "/memfs/f", "&lease=600")
        assert server.json("POST", "/api/v1/handles/open?path=/memfs/f")[0] == 507, "max_handles is reached"
        renewed = server.json("POST", f"/api/v1/handles/{long}/renew?lease=700")[1]
        assert renewed["lease"] == 700

        def short_has_expired():
            expect_content(server, kept, b"old", "a call renews the older handle")
            return short not in list_handles(server)

        assert wait_until(short_has_expired, 30)  # less than the default lease
        status, response = server.json("GET", f"/api/v1/handles/{short}/read")
        assert status == 404, "the unused handle has expired"
        assert "lease has expired" in response["error"], response
        assert list_handles(server) == [kept, long]
        assert isinstance(open_handle(server, "/memfs/f"), int), "its slot is free"
        assert server.metric("ragfs_http_handles_expired_total") >= 1
        for lease in ("0", "-1", "86401", "x"):
            assert server.request("POST", f"/api/v1/handles/{long}/renew?lease={lease}")[0] == 400, lease
            assert server.request("POST", f"/api/v1/handles/open?path=/memfs/f&lease={lease}")[0] == 400, lease
