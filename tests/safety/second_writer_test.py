"""A server never serves stale data after a write by another process on the host, however that process is set up."""

import concurrent.futures
import contextlib
import ctypes
import fcntl
import itertools
import json
import os
import platform
import shutil
import struct
import subprocess
from pathlib import Path

import pytest

from harness.command import PROGRAM, changed_environment, try_ragfs
from harness.config import HITS, agfs_config, local_mount, s3_mount, write_config
from harness.s3_servers import KEY, SECRET
from harness.server import Server
from harness.support import wait_until

VALUES = itertools.count(100)  # as long as "old", so that the size does not reveal a change
NO_HOME = {"HOME": None, "XDG_STATE_HOME": None}


def config(file: Path, mount: dict, cache: dict | None = None) -> Path:
    return write_config(file, agfs_config(mounts=[mount], cache=cache or {}))


def local(directory, **settings) -> dict:
    return local_mount(directory, "/", **settings)


class RootServer(Server):
    def call(self, target: str, method: str = "GET", data: bytes | None = None) -> str:
        return self.succeed(method, f"/api/v1/{target}", data).decode()

    def read(self, path: str) -> str:
        return self.call(f"files?path={path}")

    def mode(self) -> str:
        return self.cache_stats()["coordination"]["/"]["mode"]


def serve(file: Path, env: dict | None = None, **options) -> RootServer:
    return RootServer.of("-c", file, environment=env, **options)


@pytest.fixture
def data(tmp_path) -> Path:
    (tmp_path / "data" / "sub").mkdir(parents=True)
    (tmp_path / "data" / "sub" / "f").write_text("old")
    return tmp_path / "data"


def assert_seen(server: RootServer, *selection, path: str = "/sub/f", served: str = "/sub/f", **options) -> None:
    """Writes `path` with a command, while the server has the file cached."""
    assert server.read(served) == server.read(served)
    text = str(next(VALUES))
    result = try_ragfs(*selection, "write", path, text, **options)
    assert result.returncode == 0, result.stderr
    assert server.read(served) == text


def test_writers_share_the_log_whatever_their_settings(tmp_path, data):
    (tmp_path / "link").symlink_to(data)
    with serve(config(tmp_path / "server.yaml", local(data)), NO_HOME) as server:
        for env in (None, NO_HOME, {"XDG_STATE_HOME": "/proc/none"}):
            assert_seen(server, "--root", data, env=env)
        for cache in ({"state_dir": "own"}, {"namespace": "other"}, {"enabled": False}, {"shared": True}):
            assert_seen(server, "-c", config(tmp_path / "writer.yaml", local(data), cache))
        assert_seen(server, "-c", config(tmp_path / "writer.yaml", local(data, cache=False)))
        assert_seen(server, "--root", tmp_path / "link")
        assert server.mode() == "host" and server.cache_stats()["hits"] > 0
        assert "mode=revalidate" not in server.stderr()
        assert sorted(path.name for path in data.rglob("*")) == ["f", "sub"]


def test_writers_of_nested_roots_are_seen(tmp_path, data):
    with serve(config(tmp_path / "server.yaml", local(data))) as server:
        assert_seen(server, "--root", data / "sub", path="/f")
        assert_seen(server, "--root", tmp_path, path="/data/sub/f")


def test_siblings_and_flock_users_are_not_disturbed(tmp_path, data):
    (tmp_path / "sibling").mkdir()
    directories = [os.open(path, os.O_RDONLY) for path in (data, tmp_path)]
    fcntl.flock(directories[0], fcntl.LOCK_EX)
    with serve(config(tmp_path / "server.yaml", local(data))) as server:
        fcntl.flock(directories[1], fcntl.LOCK_EX | fcntl.LOCK_NB)
        assert try_ragfs("--root", tmp_path / "sibling", "write", "/f", "new").returncode == 0
        assert_seen(server, "--root", data)
        assert "mode=revalidate" not in server.stderr()
    for directory in directories:
        os.close(directory)


def test_revalidation_is_reported_everywhere_and_ends_by_itself(tmp_path, data):
    file = config(tmp_path / "server.yaml", local(data))
    with subprocess.Popen(
        [PROGRAM, "--root", data / "sub", "--json", "shell"],
        env=changed_environment(NO_HOME),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        bufsize=1,
    ) as writer:

        def write(text: str) -> None:
            writer.stdin.write(f"write /f {text}\n")
            assert "written" in writer.stdout.readline()

        write("one")
        with serve(file) as server:
            assert server.read("/sub/f") == "one"
            write("two")
            assert server.read("/sub/f") == "two"
            assert "/: every cache hit is revalidated: " in server.stderr()
            health = json.loads(server.call("health"))
            assert (health["status"], health["components"][0]["coordination"]) == ("degraded", "revalidate")
            metrics = server.call("metrics")
            assert 'ragfs_cache_coordination_mode{mount="/",mode="revalidate"} 1' in metrics
            assert 'ragfs_cache_coordination_degraded{mount="/"} 1' in metrics
            for command in (["stats"], ["cache", "stats"]):
                assert "mode        revalidate for /: " in try_ragfs("-c", file, *command).stdout
            doctor = try_ragfs("-c", file, "doctor").stdout
            assert "warning: every cache hit is revalidated: " in doctor and "all checks passed" not in doctor
            writer.stdin.close()
            assert wait_until(lambda: "info action=coordination mount=/ mode=host" in server.stderr())
            assert json.loads(server.call("health"))["status"] == "healthy"


def test_a_second_server_has_hits_loses_no_append_and_takes_the_disk_over(tmp_path, data):
    (tmp_path / "disk").mkdir()
    cache = {"embedded": {"disk": {"directories": ["disk"]}}}

    def disk_state(server: RootServer) -> str:
        return json.loads(server.call("disks"))["disks"][0]["state"]

    with contextlib.ExitStack() as first_only:
        first = first_only.enter_context(serve(config(tmp_path / "first.yaml", local(data), cache)))
        with serve(config(tmp_path / "second.yaml", local(data), cache)) as second:

            def append(number: int) -> None:
                (first, second)[number % 2].call("files?path=/log&append=true", method="PUT", data=b"%d " % number)

            with concurrent.futures.ThreadPoolExecutor(4) as pool:
                list(pool.map(append, range(40)))
            for server in (first, second):
                assert sorted(map(int, server.read("/log").split())) == list(range(40))
                assert wait_until(lambda: server.read("/log") and server.cache_stats()["hits"] > 0)
                assert json.loads(server.call("health"))["status"] == "healthy"
            assert (disk_state(first), disk_state(second)) == ("serving", "absent")
            metrics = second.call("metrics").splitlines()
            absent = [line for line in metrics if line.startswith("ragfs_store_disk_absent")]
            assert [line.split()[-1] for line in absent] == ["0"], absent  # waiting raises no alert
            first_only.close()
            assert wait_until(lambda: disk_state(second) == "serving")


def test_an_edit_by_another_program_needs_no_revalidation_interval(tmp_path, data):
    with serve(config(tmp_path / "server.yaml", local(data, revalidate_ms=86_400_000))) as server:
        assert wait_until(lambda: server.read("/sub/f") and server.cache_stats()["hits"] > 0)
        (data / "sub" / "f").write_text("new")
        assert wait_until(lambda: server.read("/sub/f") == "new")
        assert server.mode() == "host"


def disable_file_locks() -> None:
    """Installs a seccomp filter that fails fcntl(F_OFD_SETLK) with ENOLCK."""
    load, jump_if_equal, result = 0x20, 0x15, 0x06
    number = {"x86_64": 72, "aarch64": 25}[platform.machine()]
    program = [
        (load, 0, 0, 0),
        (jump_if_equal, 0, 3, number),
        (load, 0, 0, 24),
        (jump_if_equal, 0, 1, fcntl.F_OFD_SETLK),
        (result, 0, 0, 0x50000 | 37),
        (result, 0, 0, 0x7FFF0000),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in program))
    libc = ctypes.CDLL(None)
    no_new_privileges, set_seccomp = 38, 22
    assert libc.prctl(no_new_privileges, *map(ctypes.c_ulong, (1, 0, 0, 0))) == 0
    assert libc.prctl(set_seccomp, ctypes.c_ulong(2), struct.pack("HP", len(program), ctypes.addressof(code))) == 0


def test_server_revalidates_if_it_cannot_lock(tmp_path, data):
    with serve(config(tmp_path / "server.yaml", local(data)), preexec_fn=disable_file_locks) as server:
        for text in ("one", "two"):
            server.read("/sub/f")
            assert try_ragfs("--root", data, "write", "/sub/f", text).returncode == 0
            assert server.read("/sub/f") == text
        assert "every cache hit is revalidated" in server.stderr() and server.mode() == "revalidate"


def test_restart_notices_a_writer_with_another_state_directory(tmp_path, data):
    (tmp_path / "disk").mkdir()
    os.utime(data / "sub" / "f", (0, 0))
    file = config(tmp_path / "server.yaml", local(data), {"embedded": {"disk": {"directories": ["disk"]}}})
    assert try_ragfs("-c", file, "cat", "/sub/f").stdout == "old"
    stats = try_ragfs("-c", file, "--json", "shell", stdin="cat /sub/f\ncache stats").stdout.splitlines()[-1]
    assert json.loads(stats)["counters"]["stale_epoch"] == 1, "the file was not found on the disk"
    assert try_ragfs("--root", data, "write", "/sub/f", "new", env=NO_HOME).returncode == 0
    assert try_ragfs("-c", file, "cat", "/sub/f").stdout == "new"


def check_remote_backend(file: Path, env: dict) -> None:
    assert try_ragfs("-c", file, "write", "/f", "old", env=env).returncode == 0
    with serve(file, env) as server:
        assert server.read("/f") == "old"
        assert_seen(server, "-c", file, path="/f", served="/f", env={**env, **NO_HOME})
        assert server.mode() == "host"


def test_sqlite_is_shared_without_a_home(tmp_path):
    check_remote_backend(
        config(tmp_path / "server.yaml", {"path": "/", "type": "sqlfs", "sql": {"db_path": "files.db"}, **HITS}), {}
    )


@pytest.mark.integration
def test_s3_is_shared_without_a_home(tmp_path, minio):
    file = config(tmp_path / "server.yaml", s3_mount(minio, "/") | HITS)
    check_remote_backend(file, {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET})


@pytest.mark.integration
def test_another_user_is_seen_below_an_unreadable_directory(tmp_path, data):
    program = shutil.copy(PROGRAM, tmp_path)
    for path in (tmp_path.parent, tmp_path, data):
        path.chmod(0o711)
    for path in (data / "sub", data / "sub" / "f"):
        path.chmod(0o777)
    with serve(config(tmp_path / "server.yaml", local(data))) as server:
        assert_seen(server, "--root", data / "sub", path="/f", program=program, user=65534)


@pytest.mark.integration
@pytest.mark.parametrize("source, path", [(".", "/sub/f"), ("sub", "/f")], ids=["same", "nested"])
def test_a_writer_is_seen_through_a_bind_mount(tmp_path, data, source, path):
    target = tmp_path / "bind mount"
    target.mkdir()
    bind = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" "$1" && shift && exec "$@"', data / source, target]
    with serve(config(tmp_path / "server.yaml", local(data))) as server:
        assert_seen(server, "--root", target, path=path, env=NO_HOME, prefix=bind)
    with serve(config(tmp_path / "server.yaml", local(target)), prefix=bind) as server:
        assert_seen(server, "--root", data, served=path, env=NO_HOME)
