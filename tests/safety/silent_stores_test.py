"""Invariant: in `ragfs serve` and the FUSE mount, a silent store delays cached reads, and delays nothing else.

tests/python/stalls_test.py checks the same for the Python module.
"""

import contextlib
import json
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.command import PROGRAM, try_ragfs
from harness.fuse_mount import Mount
from harness.levels import full
from harness.nodes import concurrently, port_of, wait_for
from harness.s3_servers import KEY, SECRET
from harness.server import Server
from harness.stalling_proxy import StallingProxy
from harness.support import FULL

pytestmark = pytest.mark.integration

LEASE_S = 2.1
SILENCE_S = 8  # after the lease; less than the stall timeouts
CLIENTS = 24  # more than the server has workers
VARIABLES = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}


@pytest.fixture(params=["minio", full("postgresql"), full("mariadb")])
def store(request):
    """A proxy, and a mount at /t that uses it."""
    started = request.getfixturevalue(request.param)
    if request.param == "minio":
        proxy = StallingProxy(port_of(started))
        s3 = {"bucket": "tree", "endpoint": f"http://127.0.0.1:{proxy.port}", "prefix": "silent"}
        return proxy, {"path": "/t", "type": "s3fs", "s3": s3}
    proxy = StallingProxy(started["port"])
    return proxy, {"path": "/t", "type": "sqlfs", "sql": started | {"port": proxy.port}}


@contextlib.contextmanager
def silent_after_caching(store, folder, **server_settings):
    """Yields a server and a FUSE mount. They have cached /t/d/f and /local/f, and the hits of /t have ended."""
    proxy, settings = store
    with Server(server_settings, mounts=[settings], environment=VARIABLES, timeout_s=120) as server:
        assert server.url, server.start_error
        paths = ("/t/d/f", "/local/f")
        assert server.request("POST", "/api/v1/directories?path=/t/d")[0] in (200, 201)
        for path in paths:
            server.succeed("PUT", f"/api/v1/files?path={path}", b"text")
        with Mount(["-c", server.config], folder / "mount", env=VARIABLES) as mount:
            for path in paths:
                assert server.request("GET", f"/api/v1/files?path={path}")[2] == b"text"
                assert (mount / path[1:]).read_text() == "text"
            proxy.stall()
            try:
                time.sleep(LEASE_S)
                yield server, mount
            finally:
                proxy.resume()


def cat(path) -> subprocess.CompletedProcess:
    return subprocess.run(["cat", path], capture_output=True, text=True, check=False)


def test_cached_reads_wait_and_nothing_else_does(store, tmp_path):
    targets = ["files?path=/t/d/f", "stat?path=/t/d/f", "directories?path=/t/d"] * (CLIENTS // 3)
    with ThreadPoolExecutor(CLIENTS + 1) as pool, silent_after_caching(store, tmp_path) as (server, mount):
        end = time.monotonic() + SILENCE_S
        requests = [pool.submit(server.request, "GET", f"/api/v1/{target}") for target in targets]
        mounted_read = pool.submit(cat, mount / "t/d/f")

        def other_mounts_have_hits():
            time.sleep(1)  # the workers are occupied
            assert server.request("GET", "/api/v1/files?path=/local/f")[2] == b"text"
            assert (mount / "local/f").read_text() == "text"

        def health_is_reported():
            wait_for(lambda: json.loads(server.request("GET", "/health")[2])["mounts"]["failed"], server.stderr, 20)

        def doctor_ends():
            assert try_ragfs("-c", server.config, "doctor", env=VARIABLES).returncode != 0

        def ctrl_c_ends_the_wait(*command):
            with subprocess.Popen(["env", "--default-signal=INT", *command]) as reader:
                time.sleep(1)
                reader.send_signal(signal.SIGINT)
                assert reader.wait() != 0

        checks = [other_mounts_have_hits, health_is_reported, *([doctor_ends] if FULL else [])]  # doctor takes 16 s
        variables = [f"{name}={value}" for name, value in VARIABLES.items()]
        concurrently(
            {check.__name__: check for check in checks}
            | {"Ctrl-C in the mount": lambda: ctrl_c_ends_the_wait("cat", mount / "t/d/f")}
            | {"Ctrl-C": lambda: ctrl_c_ends_the_wait(*variables, PROGRAM, "-c", server.config, "cat", "/t/d/f")}
        )
        time.sleep(max(0, end - time.monotonic()))
        assert not any(read.done() for read in [*requests, mounted_read])
        store[0].resume()
        assert {request.result()[0] for request in requests} == {200}
        assert mounted_read.result().stdout == "text"


@pytest.mark.full
def test_a_deadline_ends_the_wait(store, tmp_path):
    with silent_after_caching(store, tmp_path, request_timeout_ms=3_000) as (server, _):
        started = time.monotonic()
        assert server.request("GET", "/api/v1/files?path=/t/d/f")[0] == 504
        assert time.monotonic() - started < 18, "one stalled attempt takes 20 s"


@pytest.mark.full
def test_the_wait_is_bounded(store, tmp_path):
    with silent_after_caching(store, tmp_path) as (server, mount):
        started = time.monotonic()
        results = concurrently(
            {
                "server": lambda: server.request("GET", "/api/v1/files?path=/t/d/f")[0],
                "mount": lambda: cat(mount / "t/d/f").returncode,
            }
        )
        print(f"failed after {time.monotonic() - started:.1f} s")
        assert results == {"server": 504, "mount": 1} and time.monotonic() - started < 70
