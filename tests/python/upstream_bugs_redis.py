"""Regression tests for bugs that upstream shows with its cache in Redis, run against our module.

Each function covers one bug and starts with the bug's ID. Arguments: a directory, the ID. Prints "done".
"""

import os
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import races
from harness import stand_in
from harness.config import agfs_config, write_config
from harness.redis_server import RedisServer
from harness.support import wait_until

stand_in.install()
import ragfs_python  # noqa: E402

TIMEOUT_S = 60


class Fixture:
    """Two clients with the same service name and directory, whose cache is in `server`."""

    def __init__(self, root: Path, server: RedisServer, timeout_ms: int = 5_000):
        config = root.with_name("findings.yaml")
        cache = {
            "provider": "redis",
            "near_cache_bytes": 0,
            "operation_timeout_ms": timeout_ms,
            "state_dir": root.with_name("state"),
            "redis": {"endpoints": [server.url]},
        }
        write_config(config, agfs_config(cache=cache))
        os.environ["RAGFS_CONFIG"] = str(config)  # read when a client is created
        self.root, self.server = root, server
        self.client, self.second = self.new_client(), self.new_client()

    def new_client(self):
        client = ragfs_python.RAGFSBindingClient(config={"service_name": "findings"})
        client.mount("localfs", "/local", {"local_dir": str(self.root)})
        return client

    def expect_content(self, expected: bytes | None, path: str = "/local/d/f") -> None:
        """Checks that both clients and a new one read `expected`, twice. None means that the file does not exist."""

        def read(client):
            try:
                return client.read(path)
            except stand_in.pyagfs().AGFSNotFoundError:
                return None

        for name, client in (("first", self.client), ("second", self.second), ("new", self.new_client())):
            for _ in range(2):
                assert read(client) == expected, f"the {name} client reads {read(client)!r}, not {expected!r}"

    def wait_until_cached(self, path: str = "/local/d/f", call=None) -> None:
        """Waits until a read of `path`, or `call(path)`, is a cache hit."""
        deadline = time.monotonic() + TIMEOUT_S
        while time.monotonic() < deadline:
            before = self.client.cache_stats()["hits"]
            (call or self.client.read)(path)
            if self.client.cache_stats()["hits"] > before:
                return
            time.sleep(0.02)
        raise AssertionError(f"{path} is not cached again: {self.client.cache_stats()}")

    def rejecting(self, *commands: str):
        return RejectCommands(self.server, commands)


class RejectCommands:
    """Context manager that makes Redis reject the given commands."""

    def __init__(self, server: RedisServer, commands: tuple[str, ...]):
        self.server, self.commands = server, commands

    def __enter__(self):
        self.server.succeed("ACL", "SETUSER", "default", *[f"-{command}" for command in self.commands])

    def __exit__(self, *_error):
        assert wait_until(lambda: "NOPERM" in self.server.cli("INFO", "errorstats")), "no command was rejected"
        self.server.succeed("ACL", "SETUSER", "default", *[f"+{command}" for command in self.commands])


def overwritten_during(root: Path, begin, end) -> None:
    with RedisServer() as server:
        s = Fixture(root, server, timeout_ms=100)
        s.client.write("/local/d/f", b"v1")
        s.expect_content(b"v1")
        s.wait_until_cached()
        begin(server)
        s.client.write("/local/d/f", b"v2")
        s.expect_content(b"v2")
        end(server)
        s.expect_content(b"v2")
        s.wait_until_cached()
        s.expect_content(b"v2")
        # A new process reads the current contents, whatever Redis still holds.
        s.client.close()
        s.second.close()
        result = subprocess.run(
            [sys.executable, "-c", READ_SCRIPT, str(root)], capture_output=True, text=True, check=False
        )
        assert result.stdout.strip() == "b'v2' b'v2'", result.stdout + result.stderr[-2000:]


READ_SCRIPT = """
import sys
from harness import stand_in
stand_in.install()
import ragfs_python
client = ragfs_python.RAGFSBindingClient(config={"service_name": "findings"})
client.mount("localfs", "/local", {"local_dir": sys.argv[1]})
print(client.read("/local/d/f"), client.read("/local/d/f"))
"""


def a1_paused(root: Path) -> None:
    """Redis pauses its clients during an overwrite."""
    overwritten_during(root, lambda server: server.cli("CLIENT", "PAUSE", "500", "ALL"), lambda server: None)


def a2_asleep(root: Path) -> None:
    """Redis is blocked in a command during an overwrite."""
    commands = []

    def wake(_server) -> None:
        with commands[0] as connection:
            assert connection.recv(100) == b"+OK\r\n", "the server did not sleep"

    overwritten_during(root, lambda server: commands.append(server.sleep(0.7)), wake)


def a3_stopped(root: Path) -> None:
    """The Redis process is suspended during an overwrite."""
    overwritten_during(root, RedisServer.suspend, RedisServer.resume)


def a4_restarted_from_a_dump(root: Path) -> None:
    """Redis is killed and restarts from a dump that predates the overwrite."""

    def save_and_kill(server):
        server.succeed("SAVE")
        server.kill()

    overwritten_during(root, save_and_kill, RedisServer.start)


def a5_restarted_empty(root: Path) -> None:
    """Redis is killed and restarts empty."""
    overwritten_during(root, RedisServer.kill, RedisServer.start)


def b1_failed_get(root: Path) -> None:
    """A file is cached again after a failed lookup."""
    with RedisServer() as server:
        s = Fixture(root, server)
        s.client.write("/local/d/f", b"v1")
        s.wait_until_cached()
        with s.rejecting("get", "mget"):
            assert s.client.read("/local/d/f") == b"v1"
        s.wait_until_cached()


def b2_failed_get_of_the_root(root: Path) -> None:
    """After a failed lookup of the root's listing, the listing and the files below it are cached again."""
    with RedisServer() as server:
        s = Fixture(root, server)
        s.client.write("/local/d/f", b"v1")
        with s.rejecting("get", "mget"):
            assert [entry["name"] for entry in s.client.ls("/local") if entry["isDir"]] == ["d"]
        s.wait_until_cached()
        s.wait_until_cached(call=s.client.ls, path="/local")


def b3_restarted(root: Path) -> None:
    """A file that was read while Redis was down is cached again."""
    with RedisServer() as server:
        s = Fixture(root, server)
        s.client.write("/local/d/f", b"v1")
        server.kill()
        assert s.client.read("/local/d/f") == b"v1"
        server.start()
        s.wait_until_cached()


def b4_short_timeout(root: Path) -> None:
    """With 16 threads and a timeout of 20 ms, no path becomes permanently uncacheable."""
    with RedisServer() as server:
        s = Fixture(root, server, timeout_ms=20)
        paths = [f"/local/d/f{number}" for number in range(200)]
        for path in paths:
            s.client.write(path, path.encode())

        def read(_) -> None:
            for path in paths * 5:
                assert s.client.read(path) == path.encode(), path

        with ThreadPoolExecutor(16) as pool:
            list(pool.map(read, range(16)))
        for path in paths:
            s.wait_until_cached(path)


def b5_queries_redis_again(root: Path) -> None:
    """After a failed lookup, every later read of the path queries Redis again."""
    with RedisServer() as server:
        s = Fixture(root, server)
        s.client.write("/local/d/f", b"v1")
        with s.rejecting("get", "mget"):
            assert s.client.read("/local/d/f") == b"v1"
        s.wait_until_cached()
        for _ in range(10):
            before = server.calls("get")
            for _ in range(10):
                assert s.client.read("/local/d/f") == b"v1"
            assert server.calls("get") - before == 10, "not every read queried Redis"
            time.sleep(0.1)


def e_second_client(root: Path) -> None:
    """Each client sees the other's changes."""
    with RedisServer() as server:
        s = Fixture(root, server)
        for version in range(50):
            writer, reader = (s.client, s.second) if version % 2 else (s.second, s.client)
            writer.write("/local/d/f", b"%d" % version)
            assert reader.read("/local/d/f") == b"%d" % version
        s.second.rm("/local/d", True)
        s.expect_content(None)


def changed_during_a_fill(root: Path, change, expected: bytes | None) -> None:
    """Pauses writes in Redis, so that a reader's fill and the mutation's invalidation arrive in any order."""
    with RedisServer() as server:
        s = Fixture(root, server)
        (root / "d").mkdir()
        for _ in range(5):
            (root / "d" / "f").write_bytes(b"old")
            (root / "d" / "source").write_bytes(b"new")
            s.client.cache_invalidate("/local")
            server.succeed("CLIENT", "PAUSE", "100", "WRITE")
            with ThreadPoolExecutor(1) as pool:
                reader = pool.submit(s.client.read, "/local/d/f")
                change(s)
            is_missing = isinstance(reader.exception(), stand_in.pyagfs().AGFSNotFoundError)
            assert (None if is_missing else reader.result()) in (b"old", expected)
            s.expect_content(expected)
            (root / "d").mkdir(exist_ok=True)


def f1_write_by_the_same_client(root: Path) -> None:
    """A write while the file is being filled."""
    changed_during_a_fill(root, lambda s: s.client.write("/local/d/f", b"new"), b"new")


def f2_write_by_another_client(root: Path) -> None:
    """A write by a second client while the file is being filled."""
    changed_during_a_fill(root, lambda s: s.second.write("/local/d/f", b"new"), b"new")


def f3_copy(root: Path) -> None:
    """A copy onto a file that is being filled."""
    changed_during_a_fill(root, lambda s: s.client.copy_within_mount("/local/d/source", "/local/d/f"), b"new")


def f4_removal(root: Path) -> None:
    """A removal of the directory by a second client."""
    changed_during_a_fill(root, lambda s: s.second.rm("/local/d", True), None)


def f5_failed_deletion(root: Path) -> None:
    """Redis rejects deletes and stores while a file is overwritten. The write succeeds and is visible."""
    with RedisServer() as server:
        s = Fixture(root, server)
        s.client.write("/local/d/f", b"v1")
        s.expect_content(b"v1")
        with s.rejecting("del", "set", "unlink"):
            s.client.write("/local/d/f", b"v2")
        s.expect_content(b"v2")


def f7_failed_generation(root: Path) -> None:
    """Redis rejects deletes and stores while a directory is removed. The removal succeeds and is visible."""
    with RedisServer() as server:
        s = Fixture(root, server)
        s.client.write("/local/d/f", b"v1")
        s.expect_content(b"v1")
        with s.rejecting("del", "set", "unlink"):
            s.client.rm("/local/d", True)
        s.expect_content(None)


def f8_concurrent_readers(root: Path) -> None:
    """Twelve concurrent readers of an uncached file send at most one GET each."""
    with RedisServer() as server:
        s = Fixture(root, server)
        (root / "big").write_bytes(b"x" * (2 << 20))
        server.succeed("CLIENT", "PAUSE", "100", "ALL")
        before = server.calls("get")  # waits for the end of the pause
        server.succeed("CLIENT", "PAUSE", "300", "ALL")
        with ThreadPoolExecutor(12) as pool:
            assert set(pool.map(s.client.read, ["/local/big"] * 12)) == {b"x" * (2 << 20)}
        gets = server.calls("get") - before
        assert 0 < gets <= 12, f"{gets} GETs for 12 readers"


def s1_one_client(root: Path) -> None:
    """One client never reads a torn value or one older than a completed write."""
    with RedisServer() as server:
        s = Fixture(root, server)
        races.write_and_read([s.client])


def s2_two_clients(root: Path) -> None:
    """Two clients that write and read concurrently never read a torn or stale value."""
    with RedisServer() as server:
        s = Fixture(root, server)
        races.write_and_read([s.client, s.second])


CASES = {
    name.split("_")[0]: function
    for name, function in list(globals().items())
    if callable(function) and re.match(r"[a-z]\d?_", name)
}

if __name__ == "__main__":
    CASES[sys.argv[2]](Path(sys.argv[1]))
    print("done")
