"""Small requests cannot crash the server or make it use much more memory than server.max_buffered_bytes."""

import concurrent.futures
import contextlib

import pytest

from harness.config import local_mount
from harness.server import HOST, Server

MIB = 1 << 20
FILES = "/api/v1/files?path="
ENCRYPTED = {"encryption": {"root_key_env": "KEY"}}


def serve(*mounts: dict, **options) -> Server:
    """The limits are 1/8 of the defaults. malloc returns large blocks at once, as it does for those of 32 MiB."""
    server = Server(
        {"max_buffered_bytes": "32MiB", "max_request_body_bytes": "8MiB", "drain_timeout_ms": 100},
        mounts=mounts,
        environment={"KEY": "a" * 64, "MALLOC_MMAP_THRESHOLD_": str(MIB)},
        **options,
    )
    assert server.url, server.start_error
    return server


@contextlib.contextmanager
def growing_by_less_than(server: Server, mib: int):
    before = server.memory_bytes()
    yield
    assert (server.peak_memory_bytes() - before) // MIB < mib


def in_parallel(call) -> set:
    with concurrent.futures.ThreadPoolExecutor(12) as threads:
        return set(threads.map(call, range(12)))


@pytest.mark.parametrize("kind", ["memfs", "kvfs"])
def test_moves_cannot_build_a_tree_of_any_depth(kind):
    deep = "/d" * 2000
    with serve({"path": "/m", "type": kind}, cache={"enabled": False}) as server:
        for top in "ab":
            assert server.json("POST", "/api/v1/context", {"path": f"/m/{top}{deep}", "content": "x"})[0] == 200
        status, reply = server.json("POST", "/api/v1/rename?path=/m/a", {"newPath": f"/m/b{deep}/a"})
        assert status == 400 and "too long" in reply["error"]
        assert server.json("POST", "/api/v1/rename?path=/m/a", {"newPath": "/m/b/a"})[0] == 200
        assert server.request("DELETE", f"{FILES}/m/b&recursive=true")[0] == 200


@pytest.mark.parametrize(
    "mount, agfs",
    [({"type": "memfs"}, ENCRYPTED), ({"type": "sqlfs", "sql": {"db_path": ":memory:", "max_file_bytes": "1GiB"}}, {})],
    ids=["encrypted", "sqlfs"],
)
def test_partial_writes_cannot_grow_a_file_beyond_the_budget(mount, agfs):
    with serve({"path": "/m", **mount}, agfs=agfs) as server:
        assert server.request("PUT", f"{FILES}/m/f", b"")[0] == 200
        replies = [server.json("PUT", f"{FILES}/m/f&offset={mib * MIB - 1}", b"x") for mib in (8, 16, 24)]
        assert replies[0][0] == 200 and replies[-1][0] != 200
        handle = server.json("POST", "/api/v1/handles/open?path=/m/f&flags=9")[1]["handle_id"]
        for target in (f"{FILES}/m/f&append=true", f"/api/v1/handles/{handle}/write"):
            status, reply = server.json("PUT", target, b"x")
            assert status == 413 and "max_buffered_bytes" in reply["error"]


def test_parallel_requests_for_encrypted_files_share_the_budget(tmp_path):
    with serve(local_mount(tmp_path, "/m", durability="none"), agfs=ENCRYPTED) as server:

        def path(number):
            return f"/m/a/{number}"

        def through_handle(number):
            handle = server.json("POST", f"/api/v1/handles/open?path={path(number)}")[1]["handle_id"]
            return server.request("GET", f"/api/v1/handles/{handle}/read?size=1")

        assert server.request("POST", "/api/v1/directories?path=/m/a")[0] == 201
        for number in range(12):
            assert server.request("PUT", FILES + path(number), bytes(8 * MIB))[0] == 200
        for call in (
            lambda n: server.request("GET", f"{FILES}{path(n)}&size=1"),
            through_handle,
            lambda n: server.json("POST", "/api/v1/digest", {"path": path(n)}),
            lambda n: server.request("PUT", f"{FILES}{path(n)}&offset=1", b"x"),
            lambda n: server.request("POST", f"/api/v1/truncate?path={path(n)}&size={7 * MIB}"),
            lambda n: server.request("PUT", FILES + path(n), b"x", {"If-Match": "*"}),
        ):
            with growing_by_less_than(server, 56):
                assert in_parallel(lambda number: call(number)[0]) == {200}


@pytest.mark.parametrize("agfs", [{}, ENCRYPTED], ids=["memfs", "encrypted"])
def test_stalled_downloads_do_not_keep_a_file_each(agfs):
    with serve(agfs=agfs) as server, contextlib.ExitStack() as sockets, growing_by_less_than(server, 100):
        for _ in range(20):
            assert server.request("POST", "/api/v1/touch?path=/memfs/f")[0] == 200
            for size in (0, 8 * MIB):
                assert server.request("POST", f"/api/v1/truncate?path=/memfs/f&size={size}")[0] == 200
            sock = sockets.enter_context(server.socket())
            sock.sendall(f"GET {FILES}/memfs/f&stream=true HTTP/1.1\r\n".encode() + HOST + b"\r\n")
            assert sock.recv(1)


@pytest.mark.parametrize("store", ["memory", "sqlite", "redis"])
def test_listing_a_queue_is_bounded(request, store):
    queue = {"memory": {"db_path": ":memory:"}, "sqlite": {"db_path": "queue.db"}, "redis": {"in_redis": True}}[store]
    cache = {"redis": {"endpoints": [request.getfixturevalue("redis").url]}} if store == "redis" else {}
    with serve({"path": "/q", "type": "queuefs", "queue": queue}, cache=cache) as server:
        assert server.request("POST", "/api/v1/directories?path=/q/a")[0] == 201
        with growing_by_less_than(server, 48):
            assert server.request("PUT", f"{FILES}/q/a/enqueue", bytes(2 * MIB + 1))[0] == 413
            assert server.request("PUT", f"{FILES}/q/a/enqueue", bytes(2 * MIB))[0] == 200
            status, reply = server.json("GET", f"{FILES}/q/a/messages")
            assert status == 413 and "use status, peek or dequeue" in reply["error"]
            files = server.json("POST", "/api/v1/read_many", {"paths": ["/q/a/size"] + 999 * ["/q/a/messages"]})[1]
            assert [file.get("data") or file["kind"] for file in files["files"]] == ["1"] + 999 * ["too_large"]
