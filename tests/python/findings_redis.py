"""What the original got wrong with its cache in Redis, asked of ours: one function a finding, named by its row.

Arguments: a directory, the row. Prints "done".
"""

import os
import re
import subprocess
import sys
import threading
import time
from pathlib import Path

import oracle
import races
from redis_server import RedisServer

oracle.stand_in_for_openviking()
import ragfs_python  # noqa: E402

PATIENCE_S = 60
CONFIG = """storage: {{agfs: {{cache: {{provider: redis, near_cache_bytes: 0, operation_timeout_ms: {timeout_ms},
  state_dir: {state}, redis: {{endpoints: ["{url}"]}}}}}}}}
"""


class Setting:
    """Clients of one service name over one directory, their cache in a Redis of its own."""

    def __init__(self, root: Path, server: RedisServer, timeout_ms: int = 5_000):
        config = root.with_name("findings.yaml")
        config.write_text(CONFIG.format(url=server.url, timeout_ms=timeout_ms, state=root.with_name("state")))
        os.environ["RAGFS_CONFIG"] = str(config)  # read when a client is made
        self.root, self.server = root, server
        self.client, self.second = self.another(), self.another()

    def another(self):
        client = ragfs_python.RAGFSBindingClient(config={"service_name": "findings"})
        client.mount("localfs", "/local", {"local_dir": str(self.root)})
        return client

    def shown(self, wanted: bytes | None, path: str = "/local/d/f") -> None:
        """What both clients and a new one read, twice, and after them another process; None: there is no file."""
        def read(client):
            try:
                return client.read(path)
            except oracle.pyagfs().AGFSNotFoundError:
                return None
        for name, client in (("first", self.client), ("second", self.second), ("new", self.another())):
            for _ in range(2):
                assert read(client) == wanted, f"the {name} client reads {read(client)!r}, not {wanted!r}"

    def cached(self, path: str = "/local/d/f", call=None) -> None:
        """Waits until reads of `path`, or other calls, are hits."""
        until = time.monotonic() + PATIENCE_S
        while time.monotonic() < until:
            before = self.client.cache_stats()["hits"]
            (call or self.client.read)(path)
            if self.client.cache_stats()["hits"] > before:
                return
            time.sleep(0.02)
        raise AssertionError(f"{path} is not cached again: {self.client.cache_stats()}")

    def refusing(self, *commands: str):
        return Refusing(self.server, commands)


class Refusing:
    """Redis refuses some commands for a while."""

    def __init__(self, server: RedisServer, commands: tuple[str, ...]):
        self.server, self.commands = server, commands

    def __enter__(self):
        self.server.cli("ACL", "SETUSER", "default", *[f"-{command}" for command in self.commands])

    def __exit__(self, *_error):
        self.server.cli("ACL", "SETUSER", "default", *[f"+{command}" for command in self.commands])


def overwritten_during(root: Path, begin, end) -> None:
    with RedisServer() as server:
        s = Setting(root, server, timeout_ms=100)
        s.client.write("/local/d/f", b"v1")
        s.shown(b"v1")
        begin(server)
        s.client.write("/local/d/f", b"v2")
        s.shown(b"v2")
        end(server)
        s.shown(b"v2")
        s.cached()
        s.shown(b"v2")
        # A process of its own finds the files as they are, whatever is left in Redis.
        s.client.close()
        s.second.close()
        done = subprocess.run([sys.executable, "-c", LATER, str(root)], capture_output=True, text=True, check=False)
        assert done.stdout.strip() == "b'v2' b'v2'", done.stdout + done.stderr[-2000:]


LATER = """
import sys, oracle
oracle.stand_in_for_openviking()
import ragfs_python
client = ragfs_python.RAGFSBindingClient(config={"service_name": "findings"})
client.mount("localfs", "/local", {"local_dir": sys.argv[1]})
print(client.read("/local/d/f"), client.read("/local/d/f"))
"""


def a1_paused(root: Path) -> None:
    """Redis holds its clients back."""
    overwritten_during(root, lambda server: server.cli("CLIENT", "PAUSE", "500", "ALL"), lambda server: None)


def a2_asleep(root: Path) -> None:
    """Redis answers nobody for a while."""
    commands = []

    def wake(_server) -> None:
        assert commands[0].communicate()[0].strip() == "OK", "the server did not sleep"
    overwritten_during(root, lambda server: commands.append(server.sleep(0.7)), wake)


def a3_stopped(root: Path) -> None:
    """Redis stands still."""
    overwritten_during(root, RedisServer.suspend, RedisServer.resume)


def a4_restarted_from_a_dump(root: Path) -> None:
    """Redis is killed and comes back with what it had before the file was overwritten."""
    def save_and_kill(server):
        server.cli("SAVE")
        server.kill()
    overwritten_during(root, save_and_kill, RedisServer.start)


def a5_restarted_empty(root: Path) -> None:
    """Redis is killed and comes back with nothing."""
    overwritten_during(root, RedisServer.kill, RedisServer.start)


def b1_failed_get(root: Path) -> None:
    """A file whose look-up failed is cached again."""
    with RedisServer() as server:
        s = Setting(root, server)
        s.client.write("/local/d/f", b"v1")
        s.cached()
        with s.refusing("get", "mget"):
            assert s.client.read("/local/d/f") == b"v1"
        s.cached()


def b2_failed_get_of_the_root(root: Path) -> None:
    """The listing of the root, whose look-up failed, is cached again, and so is all below it."""
    with RedisServer() as server:
        s = Setting(root, server)
        s.client.write("/local/d/f", b"v1")
        with s.refusing("get", "mget"):
            assert [entry["name"] for entry in s.client.ls("/local") if entry["isDir"]] == ["d"]
        s.cached()
        s.cached(call=s.client.ls, path="/local")


def b3_restarted(root: Path) -> None:
    """What was asked for while Redis was away is cached again too."""
    with RedisServer() as server:
        s = Setting(root, server)
        s.client.write("/local/d/f", b"v1")
        server.kill()
        assert s.client.read("/local/d/f") == b"v1"
        server.start()
        s.cached()


def b4_short_timeout(root: Path) -> None:
    """Sixteen threads, a timeout of 20 ms: no path is lost for good."""
    with RedisServer() as server:
        s = Setting(root, server, timeout_ms=20)
        paths = [f"/local/d/f{number}" for number in range(200)]
        for path in paths:
            s.client.write(path, path.encode())
        wrong = []

        def read() -> None:
            for _ in range(5):
                wrong.extend(path for path in paths if s.client.read(path) != path.encode())

        readers = [threading.Thread(target=read) for _ in range(16)]
        for reader in readers:
            reader.start()
        for reader in readers:
            reader.join()
        assert not wrong, wrong[:3]
        for path in paths:
            s.cached(path)


def b5_asks_redis_again(root: Path) -> None:
    """After a failed look-up Redis is asked for that path again, time after time."""
    with RedisServer() as server:
        s = Setting(root, server)
        s.client.write("/local/d/f", b"v1")
        with s.refusing("get", "mget"):
            assert s.client.read("/local/d/f") == b"v1"
        s.cached()
        for _ in range(10):
            before = server.calls("get")
            for _ in range(10):
                assert s.client.read("/local/d/f") == b"v1"
            assert server.calls("get") - before == 10, "it is not asked at every read"
            time.sleep(0.1)


def e_second_client(root: Path) -> None:
    """What one client changes, the other sees."""
    with RedisServer() as server:
        s = Setting(root, server)
        for version in range(50):
            writer, reader = (s.client, s.second) if version % 2 else (s.second, s.client)
            writer.write("/local/d/f", b"%d" % version)
            assert reader.read("/local/d/f") == b"%d" % version
        s.second.rm("/local/d", True)
        s.shown(None)


def changed_during_a_fill(root: Path, change, wanted: bytes | None) -> None:
    """Redis holds writes back, so what a reader fills arrives with what the mutation does, in any order."""
    with RedisServer() as server:
        s = Setting(root, server)
        (root / "d").mkdir()
        for _ in range(5):
            (root / "d" / "f").write_bytes(b"old")
            (root / "d" / "source").write_bytes(b"new")
            s.client.cache_invalidate("/local")
            server.cli("CLIENT", "PAUSE", "100", "WRITE")
            reader = threading.Thread(target=lambda: s.client.read("/local/d/f"))
            reader.start()
            change(s)
            reader.join()
            s.shown(wanted)
            (root / "d").mkdir(exist_ok=True)


def f1_write_by_the_same_client(root: Path) -> None:
    """A write while the file is being filled."""
    changed_during_a_fill(root, lambda s: s.client.write("/local/d/f", b"new"), b"new")


def f2_write_by_another_client(root: Path) -> None:
    """The same by a second client."""
    changed_during_a_fill(root, lambda s: s.second.write("/local/d/f", b"new"), b"new")


def f3_copy(root: Path) -> None:
    """A copy onto a file that is being filled."""
    changed_during_a_fill(root, lambda s: s.client.copy_within_mount("/local/d/source", "/local/d/f"), b"new")


def f4_removal(root: Path) -> None:
    """A removal of the directory by a second client."""
    changed_during_a_fill(root, lambda s: s.second.rm("/local/d", True), None)


def f5_failed_deletion(root: Path) -> None:
    """Redis refuses to delete or to store while a file is overwritten; the write succeeds."""
    with RedisServer() as server:
        s = Setting(root, server)
        s.client.write("/local/d/f", b"v1")
        s.shown(b"v1")
        with s.refusing("del", "set", "unlink"):
            s.client.write("/local/d/f", b"v2")
        s.shown(b"v2")


def f7_failed_generation(root: Path) -> None:
    """The same while its directory is removed."""
    with RedisServer() as server:
        s = Setting(root, server)
        s.client.write("/local/d/f", b"v1")
        s.shown(b"v1")
        with s.refusing("del", "set", "unlink"):
            s.client.rm("/local/d", True)
        s.shown(None)


def f8_readers_at_once(root: Path) -> None:
    """Twelve readers of one uncached file ask Redis together, not one after the other."""
    with RedisServer() as server:
        s = Setting(root, server)
        (root / "big").write_bytes(b"x" * (2 << 20))
        server.cli("CLIENT", "PAUSE", "100", "ALL")
        before = server.calls("get")  # waits for the end of the pause
        server.cli("CLIENT", "PAUSE", "300", "ALL")
        readers = [threading.Thread(target=lambda: s.client.read("/local/big")) for _ in range(12)]
        for reader in readers:
            reader.start()
        for reader in readers:
            reader.join()
        asked = server.calls("get") - before
        assert asked <= 12, f"{asked} GETs for 12 readers"


def s1_one_client(root: Path) -> None:
    """What one client reads beside its own writes is never older than a write that had returned, never torn."""
    with RedisServer() as server:
        s = Setting(root, server)
        races.write_and_read([s.client])


def s2_two_clients(root: Path) -> None:
    """The same of two clients, which write and read beside each other."""
    with RedisServer() as server:
        s = Setting(root, server)
        races.write_and_read([s.client, s.second])


FINDINGS = {name.split("_")[0]: function for name, function in list(globals().items())
            if callable(function) and re.match(r"[a-z]\d?_", name)}

if __name__ == "__main__":
    FINDINGS[sys.argv[2]](Path(sys.argv[1]))
    print("done")
