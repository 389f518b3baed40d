"""Queues and locks with consumers that end, and with replies from Redis that are lost."""

import json
import signal
import subprocess

import pytest

from harness.command import PROGRAM
from harness.server import Server
from harness.stalling_proxy import StallingProxy
from harness.support import run, wait_until
from harness.workers import run_python


class Consumer(Server):
    """A server with the queue /q/jobs. `store` is an SQLite file or the port of Redis."""

    def __init__(self, store):
        queue, cache = {"db_path": str(store)}, {}
        if isinstance(store, int):
            queue, cache = {"in_redis": True}, {"redis": {"endpoints": [f"redis://127.0.0.1:{store}"]}}
        super().__init__(mounts=[{"path": "/q", "type": "queuefs", "queue": queue}], cache=cache)
        assert self.url, self.start_error
        self.create()

    def create(self) -> int:
        return self.request("POST", "/api/v1/directories?path=/q/jobs")[0]

    def write(self, name: str, data="") -> int:
        return self.request("PUT", f"/api/v1/files?path=/q/jobs/{name}", data)[0]

    def read(self, name: str):
        status, reply = self.json("GET", f"/api/v1/files?path=/q/jobs/{name}")
        assert status == 200, reply
        return reply

    def contents(self) -> list:
        return [message["data"] for message in self.read("messages")]


@pytest.fixture(params=["sqlite", "redis"])
def store(request, tmp_path):
    return request.getfixturevalue("redis").port if request.param == "redis" else tmp_path / "queue.db"


def test_a_second_command_can_acknowledge(store):
    with Consumer(store) as server:
        assert server.write("enqueue", "one") == server.write("enqueue", "two") == 200
        server.stop()
        ragfs = [PROGRAM, "-c", server.config]
        message = json.loads(run([*ragfs, "cat", "/q/jobs/dequeue"]))
        assert wait_until(lambda: run([*ragfs, "cat", "/q/jobs/size"]) == "2"), "its consumer has ended"
        acknowledge = [*ragfs, "write", "/q/jobs/ack", message["id"]]
        run(acknowledge)
        assert json.loads(run([*ragfs, "cat", "/q/jobs/status"])) == {"pending": 1, "processing": 0}
        assert json.loads(run([*ragfs, "cat", "/q/jobs/dequeue"]))["data"] == "two"
        again = subprocess.run(acknowledge, capture_output=True, text=True, check=False)
        assert again.returncode != 0 and "no message with this ID" in again.stderr


@pytest.mark.parametrize("restarts", [True, False])
def test_only_the_messages_of_a_killed_worker_are_delivered_again(tmp_path, restarts):
    with Consumer(tmp_path / "db") as running, Consumer(tmp_path / "db") as killed:
        for worker, data in ((running, "kept"), (killed, "again")):
            assert worker.write("enqueue", data) == 200
            assert worker.read("dequeue")["data"] == data
        killed.stop(signal.SIGKILL)
        if restarts:
            with Consumer(tmp_path / "db") as restarted:
                assert restarted.read("dequeue")["data"] == "again"
                assert restarted.read("dequeue") == {}
        assert wait_until(lambda: running.read("size") == 1)
        assert running.read("dequeue")["data"] == "again"


def test_long_messages_keep_their_characters(store):
    texts = ["x" * (65536 - shift) + '😀"data":[1]\0' for shift in range(5)]
    with Consumer(store) as server:
        for text in texts:
            assert server.write("enqueue", text.encode()) == 200
        assert server.contents() == texts


def test_a_repeated_request_to_redis_is_applied_once(redis):
    proxy = StallingProxy(redis.port)
    with Consumer(redis.port) as other, Consumer(proxy.port) as server:

        def lose_reply(call, meanwhile=lambda: None):
            proxy.cut_reply_to, proxy.before_cut = b":request:", meanwhile
            result = call()
            assert proxy.cut_reply_to is None
            return result

        for name in ("enqueue", "ack", "clear"):  # loads the scripts
            other.write(name)
        assert (
            lose_reply(lambda: server.write("enqueue"), lambda: other.write("ack", other.read("dequeue")["id"])) == 200
        )
        assert other.contents() == []
        assert lose_reply(lambda: server.write("clear"), lambda: other.write("enqueue", "later")) == 200
        assert other.contents() == ["later"]
        assert lose_reply(lambda: server.write("ack", other.read("dequeue")["id"])) == 200
        assert (
            lose_reply(
                lambda: server.request("DELETE", "/api/v1/files?path=/q/jobs&recursive=true")[0],
                lambda: (other.create(), other.write("enqueue", "new")),
            )
            == 200
        )
        assert other.contents() == ["new"]
        status, reply = lose_reply(lambda: server.json("PUT", "/api/v1/files?path=/q/jobs/enqueue", "x"), redis.suspend)
        redis.resume()
        assert status >= 500 and "unknown" in reply["error"], reply


LATE_RELEASE = """
import socket, sys
from ragfs_python import RAGFSBindingClient
from harness.stalling_proxy import StallingProxy

def connect(port):
    cache = {"runtime_enabled": True, "provider": "redis", "redis": {"endpoints": [f"redis://127.0.0.1:{port}"]}}
    return RAGFSBindingClient(None, config={"service_name": "s", "cache": cache, "pathlock": {"provider": "cache"}})

port, path = int(sys.argv[1]), "/local/a/f"
proxy = StallingProxy(port)
client, other = connect(proxy.port), connect(port)
client.pathlock_release({}, client.pathlock_acquire_exact({}, path))  # loads the scripts
owner = client.pathlock_acquire_exact({}, "/local/a/owner")
proxy.cut_reply_to = path.encode()
lease = client.pathlock_acquire_exact({}, path, owner_lease_ref=owner)
assert proxy.cut_reply_to is None and other.pathlock_is_locked({}, path)
proxy.cut_reply_to = path.encode()
client.pathlock_release({}, lease)
assert proxy.cut_reply_to is None and not other.pathlock_is_locked({}, path)
for holder, observer, options in ((other, client, {}), (client, other, {"owner_lease_ref": owner})):
    lease = holder.pathlock_acquire_exact({}, path, **options)
    with socket.create_connection(("127.0.0.1", port)) as late:
        late.sendall(proxy.cut_request)
        assert late.recv(1)
    assert observer.pathlock_is_locked({}, path), options
    holder.pathlock_release({}, lease)
"""


def test_a_delayed_release_keeps_the_next_lock(redis):
    run_python("-c", LATE_RELEASE, str(redis.port))
