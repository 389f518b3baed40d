"""An idle server with one mount keeps few threads, and each of its threads has a name."""

import concurrent.futures
import contextlib
import os
import time
from pathlib import Path

import pytest

from harness.config import local_mount, s3_mount
from harness.s3_deployed import put_objects, send, use_keys
from harness.s3_proxy import endpoint
from harness.server import Server
from harness.support import wait_until

# 12 on two cores. The server has an event loop for each core, up to 8.
MAX_IDLE_THREADS = 10 + min(os.cpu_count(), 8)
FILES = {f"{number}.md": "text" for number in range(100)}


def thread_names(server: Server) -> list[str]:
    names = []
    for task in Path(f"/proc/{server.process.pid}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            names.append((task / "comm").read_text().strip())
    return sorted(names)


def grep(server: Server) -> None:
    status, reply = server.json("POST", "/api/v1/grep", {"path": "/local", "pattern": "text", "recursive": True})
    assert (status, len(reply["matches"])) == (200, len(FILES))


def assert_becomes_idle(server: Server) -> None:
    def pools_have_shrunk() -> bool:
        names = thread_names(server)
        return names.count("ragfs-worker") == 1 and not {"ragfs-read", "ragfs-prefetch"} & set(names)

    busy = thread_names(server)
    assert wait_until(pools_have_shrunk), thread_names(server)
    idle = thread_names(server)
    print(f"{len(busy)} threads after the requests, then {len(idle)}: {idle}")
    assert len(idle) <= MAX_IDLE_THREADS, idle
    for names in (busy, idle):
        assert [name for name in names if not name.startswith("ragfs-")] == ["ragfs"], "only the main thread"


def test_local_directory(tmp_path):
    with Server(mounts=[local_mount(tmp_path, "/local")], default_mounts=False) as server:

        def put(name: str) -> int:
            return server.request("PUT", f"/api/v1/files?path=/local/{name}", FILES[name])[0]

        with concurrent.futures.ThreadPoolExecutor(16) as clients:
            assert set(clients.map(put, FILES)) == {200}
        grep(server)
        assert_becomes_idle(server)


@pytest.mark.integration
def test_s3_after_a_grep(minio, monkeypatch):
    def distant_store(request):
        time.sleep(0.02)  # the number of concurrent reads grows with the latency
        return send(minio, request)

    use_keys(monkeypatch)
    put_objects(minio, {f"p/{name}": text for name, text in FILES.items()})
    with endpoint(distant_store) as url:
        mount = [s3_mount(url, "/local", prefix="p")]
        with Server(mounts=mount, default_mounts=False) as server:
            grep(server)
            assert_becomes_idle(server)
