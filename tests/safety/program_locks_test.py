"""The command line and the HTTP server share path locks with the Python module in another process."""

import contextlib
import json
import sqlite3
import subprocess
from pathlib import Path

import pytest

from harness.command import PROGRAM
from harness.config import agfs_config, write_config
from harness.lock_peer import TIMEOUT_S, Peer, PeerError
from harness.server import Server
from harness.support import wait_until

D = "/local/a/d"
PROVIDERS = pytest.mark.parametrize("provider", ["filesystem", "cache"])


class Setup:
    """Configures the same lock provider for the Python module and for the ragfs program."""

    def __init__(self, provider: str, request):
        self.sections = {"pathlock": {"provider": provider}}
        self.cache, self.pathlock = {"enabled": False}, {"provider": provider, "lock_timeout_secs": 0}
        if provider == "cache":
            redis = {"endpoints": [request.getfixturevalue("redis").url]}
            self.sections["cache"] = {
                "runtime_enabled": True,
                "provider": "redis",
                "redis": {**redis, "command_timeout_ms": 5000},
            }
            self.cache["redis"] = redis
            self.pathlock["service_name"] = "t"  # must match Peer

    @contextlib.contextmanager
    def peer(self, plugin: str, **parameters):
        peer = Peer({"/local": (plugin, parameters)}, self.sections)
        try:
            yield peer
        finally:
            peer.exit()
            peer.process.stdout.close()

    def program(self, folder: Path, **mount) -> list:
        """Writes a configuration file and returns the command prefix that uses it."""
        agfs = {"mounts": [{"path": "/local", **mount}], "cache": self.cache, "pathlock": self.pathlock}
        write_config(folder / "ragfs.yaml", agfs_config(**agfs))
        return [PROGRAM, "-c", folder / "ragfs.yaml"]


def run(*arguments) -> subprocess.CompletedProcess:
    return subprocess.run(arguments, input="new", capture_output=True, text=True, timeout=TIMEOUT_S, check=False)


@PROVIDERS
def test_command_line_respects_a_lease(tmp_path, provider, request):
    setup, root = Setup(provider, request), tmp_path / "root"
    root.mkdir()
    program = setup.program(tmp_path, type="localfs", local_dir=str(root))
    commands = [("write", f"{D}/f"), ("cp", "/local/a/free", f"{D}/g"), ("rm", f"{D}/f"), ("mv", D, "/local/a/e")]
    with setup.peer("localfs", local_dir=str(root)) as peer:
        for path in (f"{D}/f", "/local/a/free"):
            peer.write(path, b"old")
        lease = peer.acquire(D, "tree")
        for command in [*commands, ("rm", "-r", D)]:
            result = run(*program, *command)
            assert result.returncode != 0 and "lock acquire timed out" in result.stderr, (command, result.stderr)
        assert peer.read(f"{D}/f") == b"old"
        assert run(*program, "write", "/local/a/free").returncode == 0
        peer.release(lease)
        for command in commands:
            result = run(*program, *command)
            assert result.returncode == 0, (command, result.stderr)
        assert peer.read("/local/a/e/g") == b"new"
        assert not peer.is_locked("/local/a/e/g"), "no lock file moved with the directory"
        assert run(*program, "rm", "-r", "/local/a/e").returncode == 0
        assert not list(root.rglob("*ovlock*"))


@PROVIDERS
def test_server_respects_a_lease(provider, request):
    setup = Setup(provider, request)
    locks = {"pathlock": setup.pathlock}
    with Server(cache=setup.cache, agfs=locks) as server:
        assert not server.start_error
        with setup.peer("localfs", local_dir=str(server.data)) as peer:
            peer.write(f"{D}/f", b"old")
            lease = peer.acquire(f"{D}/f", "exact")
            assert server.request("PUT", f"/api/v1/files?path={D}/f", b"new")[0] == 409
            assert server.request("DELETE", f"/api/v1/files?path={D}&recursive=true")[0] == 409
            assert peer.read(f"{D}/f") == b"old"
            peer.release(lease)
            assert server.request("PUT", f"/api/v1/files?path={D}/f", b"new")[0] == 200
            assert peer.read(f"{D}/f") == b"new"
            peer.release(peer.acquire(D, "tree"))


@pytest.mark.parametrize("files", [1, 12])
def test_requests_that_wait_for_a_lock_leave_the_workers_to_others(request, files):
    locks = {"pathlock": {"provider": "filesystem", "lock_timeout_secs": 300}}
    with Server({"worker_threads": 2}, agfs=locks) as server, contextlib.ExitStack() as stack:
        assert not server.start_error
        peer = stack.enter_context(Setup("filesystem", request).peer("localfs", local_dir=str(server.data)))
        lease = peer.acquire(D, "tree")
        waiters = [stack.enter_context(contextlib.closing(server.connection())) for _ in range(12)]
        for number, waiter in enumerate(waiters):
            waiter.request("PUT", f"/api/v1/files?path={D}/{number % files}", body=b"new")
            assert server.request("PUT", "/api/v1/files?path=/local/a/free", b"new")[0] == 200
        assert peer.ls(D) == []
        peer.release(lease)
        assert [waiter.getresponse().status for waiter in waiters] == [200] * len(waiters)


def test_lease_respects_a_write_in_progress(tmp_path, request):
    """The write acquires its lock in Redis and then blocks on a database that the test has locked."""
    setup, database = Setup("cache", request), tmp_path / "tree.db"
    mount = {"path": "/sql", "type": "sqlfs", "sql": {"db_path": database, "busy_timeout_ms": 60000}}
    with Server(cache=setup.cache, mounts=[mount], agfs={"pathlock": setup.pathlock}) as server:
        assert not server.start_error
        with (
            setup.peer("memfs") as peer,
            contextlib.closing(sqlite3.connect(database)) as blocker,
            contextlib.closing(server.connection()) as connection,
        ):
            blocker.execute("BEGIN IMMEDIATE")
            connection.request("PUT", "/api/v1/files?path=/sql/f", body=b"new")
            assert wait_until(lambda: peer.is_locked("/sql/f"))
            with pytest.raises(PeerError, match="^LockAcquisitionError"):
                peer.acquire("/sql/f", "exact")
            blocker.rollback()
            assert connection.getresponse().status == 200
            peer.release(peer.acquire("/sql/f", "exact"))


def test_lease_respects_the_lock_file_of_a_rename(tmp_path, request):
    """The rename creates the lock file of its source. That of its target is in a database that the test has locked."""
    setup, database = Setup("filesystem", request), tmp_path / "tree.db"
    mount = {"path": "/sql", "type": "sqlfs", "sql": {"db_path": database, "busy_timeout_ms": 60000}}
    with Server(cache=setup.cache, mounts=[mount], agfs={"pathlock": setup.pathlock}) as server:
        assert not server.start_error
        with (
            setup.peer("localfs", local_dir=str(server.data)) as peer,
            contextlib.closing(sqlite3.connect(database)) as blocker,
            contextlib.closing(server.connection()) as connection,
        ):
            peer.write(f"{D}/f", b"old")
            blocker.execute("BEGIN IMMEDIATE")
            connection.request("POST", f"/api/v1/rename?path={D}", body=json.dumps({"newPath": "/sql/d"}))
            assert wait_until(lambda: peer.is_locked(f"{D}/f"))
            with pytest.raises(PeerError, match="^LockAcquisitionError"):
                peer.acquire(f"{D}/f", "exact")
            blocker.rollback()
            assert b"across different mount points" in connection.getresponse().read()
            peer.release(peer.acquire(f"{D}/f", "exact"))


def test_command_line_uses_the_default_locks_of_openviking(tmp_path, request):
    (tmp_path / "viking").mkdir()
    conf = tmp_path / "ov.conf"
    storage = {"workspace": str(tmp_path), "agfs": {"pathlock": {"lock_timeout_secs": 0}}}
    conf.write_text(json.dumps({"storage": storage}))
    write = [PROGRAM, "-c", conf, "write", f"{D}/f"]
    with Setup("filesystem", request).peer("localfs", local_dir=str(tmp_path / "viking")) as peer:
        peer.write(f"{D}/f", b"old")
        lease = peer.acquire(D, "tree")
        assert "lock acquire timed out" in run(*write).stderr
        assert peer.read(f"{D}/f") == b"old"
        peer.release(lease)
        assert run(*write).returncode == 0
