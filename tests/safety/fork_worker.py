"""Scenarios that fork a process with a ragfs_python client. Arguments: the scenario's name and its JSON arguments."""

import asyncio
import contextlib
import gc
import json
import multiprocessing
import os
import signal
import socket
import sys
import tempfile
import threading
import traceback
from pathlib import Path

from harness import stand_in
from harness.support import wait_until

stand_in.install()
import ragfs_python  # noqa: E402

TIMEOUT_S = 60
FILES = {f"/local/d/f{number}": str(number).encode() * (1000 + number) for number in range(4)}


def open_client(mount: list, **sections):
    client = ragfs_python.RAGFSBindingClient(config={"service_name": "s", **sections})
    client.mount(mount[0], "/local", mount[1])
    return client


def filled_client(mount: list, **sections):
    client = open_client(mount, **sections)
    for path, data in FILES.items():
        client.write(path, data)
    return client


def fork(work, *arguments, finalize: bool = False) -> int:
    """Runs `work` in a child, which SIGALRM ends if it hangs. With `finalize`, the interpreter exits normally."""
    if pid := os.fork():
        return pid
    signal.alarm(TIMEOUT_S)
    try:
        work(*arguments)
    except BaseException:
        traceback.print_exc()
        os._exit(1)
    if finalize:
        sys.exit(0)
    os._exit(0)


def join(*pids: int) -> None:
    codes = [os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) for pid in pids]
    assert not any(codes), f"exit codes of the children: {codes}"


def sockets() -> set:
    """Returns the TCP sockets of this process."""
    found = set()
    for fd in os.listdir("/proc/self/fd"):
        with contextlib.suppress(FileNotFoundError):
            found.add(os.readlink(f"/proc/self/fd/{fd}"))
    return found & {f"socket:[{line.split()[9]}]" for line in Path("/proc/net/tcp").read_text().splitlines()}


def check_write(client, path: str, cached: bool) -> None:
    client.write(path, path.encode())

    def is_hit() -> bool:
        before = client.cache_stats()["hits"]
        assert client.read(path) == path.encode()
        return client.cache_stats()["hits"] > before

    assert wait_until(is_hit, TIMEOUT_S / 2) if cached else not is_hit()


def after_parent(setup, work) -> None:
    """Calls `setup` in a new process, which forks and is killed. Its child then calls `work` with the result."""
    done = Path(tempfile.mkdtemp(), "done")

    def orphan(state, parent: int) -> None:
        assert wait_until(lambda: not os.path.exists(f"/proc/{parent}"))
        work(state)
        done.touch()

    def parent() -> None:
        state = setup()
        fork(orphan, state, os.getpid())
        os.kill(os.getpid(), signal.SIGKILL)

    reader, writer = os.pipe()
    pid = fork(parent)
    os.close(writer)
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == -signal.SIGKILL
    os.read(reader, 1)  # end of file once the orphan has exited
    assert done.exists(), "the orphan failed"


def own_files(mount: list, cached: bool, sections: dict) -> None:
    """Children read their own files while the parent reads. Each child shuts its client down in a different way."""
    clients = [filled_client(mount, **sections)]
    inherited = sockets()

    def read(path: str) -> None:
        for _ in range(50):
            assert clients[0].read(path) == FILES[path]

    def child(path: str, end) -> None:
        assert not sockets() & inherited
        read(path)
        join(fork(check_write, clients[0], f"{path}.grandchild", cached))
        check_write(clients[0], f"{path}.child", cached)
        join(fork(read, path))
        end()

    ends = [
        lambda: clients[0].close(),
        lambda: clients[0].unmount("/local"),
        lambda: (clients.clear(), gc.collect()),
        lambda: None,
    ]
    children = [fork(child, path, end, finalize=True) for path, end in zip(FILES, ends)]
    for path in FILES:
        clients[0].cache_invalidate(path)
        read(path)
    join(*children)
    join(*[fork(end, finalize=True) for end in ends])  # these children make no other call first
    for path in FILES:
        read(path)
        check_write(clients[0], f"{path}.parent", cached)
    assert inherited <= sockets(), "the parent lost a connection"
    if mount[0] not in ("memfs", "kvfs") and mount[1].get("db_path") != ":memory:":
        for path in FILES:
            join(fork(clients[0].write, path, b"by a child"))
            assert clients[0].read(path) == b"by a child"
            assert clients[0].read(f"{path}.grandchild") == f"{path}.grandchild".encode()


def busy_threads(mount: list, cached: bool, sections: dict) -> None:
    """fork() happens while other threads hold mutexes, connections and transactions."""
    client = filled_client(mount, **sections)
    stop, errors, working = threading.Event(), [], set()

    def use(name: str) -> None:
        assert client.read_many(list(FILES)) == list(FILES.values())
        assert len(client.ls("/local/d")) == len(client.tree_directory("/local/d")) == len(FILES)
        client.mount("memfs", f"/{name}")
        client.cache_stats()
        client.metrics()
        client.unmount(f"/{name}")

    def loop(name: str) -> None:
        try:
            while not stop.is_set():
                client.write(f"/local/{name}", name.encode() * 100_000)
                use(name)
                working.add(name)
        except Exception as error:
            errors.append(error)

    def child(name: str) -> None:
        use(name)
        check_write(client, f"/local/{name}", cached)
        client.unmount("/local")
        client.close()

    def succeed_threads(turn) -> None:
        """Needs the locks that the threads held at the time of fork()."""
        turn.wait()
        for name in working:
            check_write(client, f"/local/{name}", cached)

    threads = [threading.Thread(target=loop, args=(f"t{number}",), daemon=True) for number in range(3)]
    for thread in threads:
        thread.start()
    assert wait_until(lambda: len(working) == len(threads)), errors
    for number in range(20):
        join(fork(child, f"c{number}"))
    turns = [multiprocessing.Event() for _ in range(5)]
    successors = [fork(succeed_threads, turn) for turn in turns]
    stop.set()
    for thread in threads:
        thread.join()
    assert not errors, errors
    for turn, pid in zip(turns, successors):
        turn.set()
        join(pid)


def daemon(mount: list) -> None:
    """A child changes its directory and keeps working after its parent was killed."""

    def work(client) -> None:
        os.chdir("/")
        assert client.read_many(list(FILES)) == list(FILES.values())
        client.write("/local/orphan", b"kept")

    after_parent(lambda: filled_client(mount), work)
    assert open_client(mount).read("/local/orphan") == b"kept"


def parent_unmounts_first(mount: list) -> None:
    """SQLite deletes its write-ahead log when the last process closes the database, so a child needs its own locks."""
    client = filled_client(mount)
    parent_end, child_end = multiprocessing.Pipe()

    def child() -> None:
        client.write("/local/first", b"1")
        child_end.send(None)
        child_end.recv()
        client.write("/local/second", b"2")

    pid = fork(child)
    child_end.close()
    parent_end.recv()
    client.unmount("/local")
    parent_end.send(None)
    join(pid)
    assert open_client(mount).read_many(["/local/first", "/local/second"]) == [b"1", b"2"]


def write_and_read(path: str) -> bytes:
    shared_client.write(f"{path}.copy", shared_client.read(path))
    return shared_client.read(f"{path}.copy")


def process_pool(mount: list) -> None:
    global shared_client
    shared_client = filled_client(mount)
    with multiprocessing.get_context("fork").Pool(4) as pool:
        assert pool.map_async(write_and_read, FILES, 1).get(TIMEOUT_S) == list(FILES.values())


def closed_cache(mount: list) -> None:
    """After close(), neither a client nor its children cache, but other clients still see their writes."""
    client = filled_client(mount)
    client.close()
    reader = open_client(mount)
    for path in FILES:
        assert reader.read(path) == FILES[path]
        join(fork(check_write, client, path, False))
        assert reader.read(path) == path.encode()
        client.write(path, b"parent")
        assert reader.read(path) == b"parent"


def encryption_keys(mount: list) -> None:
    client = filled_client(mount, encryption={"root_key": b"k" * 32, "provider_type": 1})
    join(*[fork(client.write, f"/local/a/{number}", b"same") for number in range(3)])
    client.write("/local/a/parent", b"same")
    assert len({file.read_bytes() for file in Path(mount[1]["local_dir"], "a").iterdir()}) == 4


def dequeue(client) -> dict:
    return json.loads(client.read("/local/q/dequeue"))


def filled_queue(mount: list, messages: list, **sections):
    client = open_client(mount, **sections)
    client.mkdir("/local/q")
    for message in messages:
        client.write("/local/q/enqueue", message.encode())
    return client


def queue_consumers(mount: list, sections: dict) -> None:
    """Parent and children share a queue, and every message is delivered once."""
    messages = [f"message {number}" for number in range(60)]
    client = filled_queue(mount, messages, **sections)
    held = dequeue(client)
    received = Path(tempfile.mkdtemp())

    def consume() -> None:
        while message := dequeue(client):
            (received / message["data"]).touch(exist_ok=False)
            client.write("/local/q/ack", message["id"].encode())

    def consume_and_unmount() -> None:
        consume()
        client.unmount("/local")

    children = [fork(consume_and_unmount, finalize=True) for _ in range(3)]
    assert wait_until(lambda: os.listdir(received)), "no child received a message"
    consume()
    join(*children)
    client.unmount("/local")  # only now, because the children would recover the message that it holds
    assert sorted([held["data"], *os.listdir(received)]) == sorted(messages)


def redis_queue_identity(mount: list, sections: dict, port: int) -> None:
    """A child has its own heartbeat key and does not remove its parent's."""

    def heartbeats() -> set:
        return set(os.popen(f"redis-cli -p {port} KEYS '*:alive'").read().split())

    client = filled_queue(mount, ["a", "b"], **sections)
    dequeue(client)
    parent_heartbeats = heartbeats()

    def child() -> None:
        assert dequeue(client)["data"] == "b"
        assert heartbeats() > parent_heartbeats
        client.unmount("/local")

    join(fork(child), fork(client.unmount, "/local"))
    assert heartbeats() == parent_heartbeats and len(parent_heartbeats) == 1


def queue_recovery(mount: list) -> None:
    """An idle child does not prevent the redelivery of its dead parent's message. A consuming child keeps its own."""

    def setup():
        client = filled_queue(mount, ["a"])
        dequeue(client)
        return client

    def work(inherited) -> None:
        assert open_client(mount).read("/local/q/size") == b"1"
        assert dequeue(inherited)["data"] == "a"
        assert open_client(mount).read("/local/q/size") == b"0"

    after_parent(setup, work)


def cache_resources(mount: list, directory: str, port: int) -> None:
    """A child keeps neither the cache directory nor the metrics port of its dead parent."""

    def locked() -> bool:
        locks = Path("/proc/locks").read_text()
        return any(f":{os.stat(path).st_ino} " in locks for path in (directory, f"{directory}/LOCK"))

    def listening() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    def setup():
        client = filled_client(mount)
        assert wait_until(lambda: os.path.exists(f"{directory}/OWNER")) and locked() and listening()
        return client

    def work(client) -> None:
        assert not locked() and not listening()
        assert client.read_many(list(FILES)) == list(FILES.values())

    after_parent(setup, work)


def engine_host(mount: list, pid_file: str) -> None:
    """The engine host survives the exit of a child, and exits with its parent although a child remains."""

    def running() -> bool:
        with contextlib.suppress(OSError):
            return Path(f"/proc/{hosts()[0]}/stat").read_text().rpartition(") ")[2][0] != "Z"
        return False

    def hosts() -> list:
        return Path(pid_file).read_text().split()

    def setup():
        client = filled_client(mount)
        assert wait_until(lambda: client.read("/local/d/f0") and client.cache_stats()["hits"])
        join(fork(client.close), fork(client.unmount, "/local"))
        assert running() and len(hosts()) == 1
        return client

    def work(client) -> None:
        assert wait_until(lambda: not running(), TIMEOUT_S / 2)
        assert client.read("/local/d/f0") == FILES["/local/d/f0"]

    after_parent(setup, work)


def async_waiters(mount: list) -> None:
    """A child runs its own waiters and none of its parent's."""
    client = filled_client(mount, pathlock={"provider": "memory"})

    async def wait_for(path: str):
        lease = client.pathlock_acquire_exact({}, path)
        return lease, client.pathlock_acquire_batch_async({}, [{"path": path, "kind": "exact"}], TIMEOUT_S)

    async def finish(lease, waiter) -> None:
        client.pathlock_release({}, lease)
        client.pathlock_release({}, await waiter)

    async def child() -> None:
        await finish(*await wait_for("/local/child"))

    loop = asyncio.new_event_loop()
    waiting = loop.run_until_complete(wait_for("/local/parent"))
    join(fork(lambda: asyncio.run(child()), finalize=True))
    loop.run_until_complete(finish(*waiting))


globals()[sys.argv[1]](*json.loads(sys.argv[2]))
print("done")
