"""The module in a long-lived process (long_lived.py) with the embedded cache, and its metrics endpoint."""

import pytest

from harness.s3_proxy import DENIED, NO_SUCH_KEY, empty_reply, endpoint
from harness.support import reserved_port
from harness.workers import EMBEDDED, run_python, run_script


@pytest.mark.parametrize(
    "name",
    [
        "exit_in_flight",
        "fork_in_flight",
        pytest.param("flat_memory", marks=pytest.mark.full),
        "releases_gil",
        "collected_client",
        "bounded_lock_waiters",
    ],
)
def test_process(name):
    run_script("long_lived.py", name, config=EMBEDDED)


DROP_AT_EXIT = r"""
import atexit, threading
exiting = threading.Event()
def drop():
    exiting.wait()
    while clients:
        clients.pop()
thread = threading.Thread(target=drop, daemon=True)
thread.start()
atexit.register(lambda: (thread.join(), print("done")))  # runs after the module's handler

import asyncio
from harness import stand_in
stand_in.install()
import ragfs_python
clients = [ragfs_python.RAGFSBindingClient(config={"service_name": "s", "pathlock": {"provider": "memory"}})
           for _ in range(20)]
async def start_waiting():
    for number, client in enumerate(clients):
        client.mount("memfs", "/m", {})
        client.pathlock_acquire_exact({}, f"/m/{number}")
        client.pathlock_acquire_batch_async({}, [{"path": f"/m/{number}", "kind": "exact"}], 600.0)
asyncio.run(start_waiting())
atexit.register(exiting.set)  # runs before it
"""


def test_clients_are_dropped_while_the_interpreter_exits():
    assert run_python("-c", DROP_AT_EXIT) == "done"


CALL_AT_EXIT = r"""
import ctypes, os, sys, threading, time
libc = ctypes.CDLL(None)
libc["__cxa_atexit"](libc.sleep, ctypes.c_void_p(2), None)  # runs after the exit handler of OpenSSL

from harness import stand_in
stand_in.install()
import ragfs_python
client = ragfs_python.RAGFSBindingClient(config={"service_name": "s", "pathlock": {"provider": "memory"}})
keys = {"access_key_id": "key", "secret_access_key": "secret"}
client.mount("s3fs", "/s3", {"bucket": "tree", "region": "us-east-1", "endpoint": sys.argv[1], **keys})
threading.Thread(target=client.read, args=["/s3/file"], daemon=True).start()
while not os.path.exists(sys.argv[2]):
    time.sleep(0.01)
print("done")
"""


def test_a_daemon_thread_that_repeats_an_s3_request_does_not_crash_the_exit(tmp_path):
    def respond(request):
        if request.path.endswith("/file"):
            (tmp_path / "asked").touch()
            return empty_reply(503)
        if "list-type" in request.query:
            return 200, {}, b"<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>"
        return NO_SUCH_KEY if request.method == "GET" else DENIED

    with endpoint(respond) as url:
        assert run_python("-c", CALL_AT_EXIT, url, tmp_path / "asked") == "done"


def test_writes_after_close_are_visible():
    run_script("after_close.py")


def test_serves_prometheus_metrics():
    with reserved_port() as port:
        run_script("scrape.py", str(port), config=EMBEDDED | {"python": {"metrics_listen": f"127.0.0.1:{port}"}})
