"""A server never serves stale data because a second writer on the host missed its single-writer lock."""

import contextlib
import ctypes
import fcntl
import json
import os
import platform
import shutil
import struct
import subprocess
import urllib.request
from pathlib import Path

import pytest

from s3_test import KEY, SECRET, minio  # noqa: F401 (a fixture)
from support import BUILD

READ_ONLY = 4  # exit code
NO_HOME = {"HOME": None, "XDG_STATE_HOME": None}


def environment(changes: dict | None) -> dict:
    return {name: value for name, value in {**os.environ, **(changes or {})}.items() if value is not None}


def config(file: Path, mount: str, cache: str = "{}") -> Path:
    file.write_text(f"storage: {{agfs: {{mounts: [{{path: /, {mount}}}], cache: {cache}}}}}\n")
    return file


def local(directory) -> str:
    return f"type: localfs, local_dir: '{directory}'"


def ragfs(*arguments, env=None, prefix=(), program=BUILD / "ragfs", **options) -> subprocess.CompletedProcess:
    return subprocess.run([*prefix, program, *arguments], env=environment(env), capture_output=True, text=True,
                          timeout=120, check=False, **options)


class Server:
    def __init__(self, process: subprocess.Popen, log: Path):
        self.pid = process.pid
        self.log = log
        line = process.stdout.readline()
        assert line, log.read_text()
        self.url = json.loads(line)["url"]

    def read(self, path: str) -> str:
        with urllib.request.urlopen(f"{self.url}/api/v1/files?path={path}", timeout=60) as reply:
            return reply.read().decode()


@contextlib.contextmanager
def serve(file: Path, env=None, prefix=(), **options):
    log = file.with_suffix(".log")
    command = [*prefix, BUILD / "ragfs", "-c", file, "--json", "serve", "--address", "127.0.0.1:0"]
    with log.open("w") as errors, subprocess.Popen(command, env=environment(env), stdout=subprocess.PIPE,
                                                   stderr=errors, **options) as process:
        try:
            yield Server(process, log)
        finally:
            process.terminate()


@pytest.fixture
def data(tmp_path) -> Path:
    (tmp_path / "data" / "sub").mkdir(parents=True)
    (tmp_path / "data" / "sub" / "f").write_text("old")
    return tmp_path / "data"


def assert_rejected(server: Server, result: subprocess.CompletedProcess) -> None:
    assert result.returncode == READ_ONLY, result.stderr
    assert f"pid {server.pid} " in result.stderr


@pytest.mark.parametrize("server_env", [None, NO_HOME], ids=["home", "no_home"])
def test_lock_does_not_depend_on_the_state_directory(tmp_path, data, server_env):
    (tmp_path / "link").symlink_to(data)
    write = ("write", "/sub/f", "new")
    with serve(config(tmp_path / "server.yaml", local(data)), server_env) as server:
        assert server.read("/sub/f") == "old"
        assert [line for line in server.log.read_text().splitlines() if " info " not in line] == []
        shutil.rmtree(os.environ["XDG_STATE_HOME"], ignore_errors=True)
        for env in (None, NO_HOME, {"XDG_STATE_HOME": str(tmp_path / "other")}, {"XDG_STATE_HOME": "/proc/none"}):
            assert_rejected(server, ragfs("--root", data, *write, env=env))
        for cache in ("{state_dir: own}", "{namespace: other}", "{enabled: false, state_dir: own}", "{shared: true}"):
            assert_rejected(server, ragfs("-c", config(tmp_path / "writer.yaml", local(data), cache), *write))
        for root, path in ((tmp_path / "link", "/sub/f"), (data / "sub", "/f"), (tmp_path, "/data/sub/f")):
            assert_rejected(server, ragfs("--root", root, "write", path, "new", env=NO_HOME))
        assert (data / "sub" / "f").read_text() == "old"
        assert sorted(path.name for path in data.rglob("*")) == ["f", "sub"]
    assert ragfs("--root", data, *write).returncode == 0


def test_siblings_and_flock_users_are_not_disturbed(tmp_path, data):
    (tmp_path / "sibling").mkdir()
    directories = [os.open(path, os.O_RDONLY) for path in (data, tmp_path)]
    fcntl.flock(directories[0], fcntl.LOCK_EX)
    with serve(config(tmp_path / "server.yaml", local(data))) as server:
        fcntl.flock(directories[1], fcntl.LOCK_EX | fcntl.LOCK_NB)
        assert ragfs("--root", tmp_path / "sibling", "write", "/f", "new").returncode == 0
        assert_rejected(server, ragfs("--root", data, "write", "/sub/f", "new"))
    for directory in directories:
        os.close(directory)


def test_server_revalidates_if_a_writer_is_already_running(tmp_path, data):
    with subprocess.Popen([BUILD / "ragfs", "--root", data / "sub", "--json", "shell"], env=environment(NO_HOME),
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as writer:
        def write(text: str) -> None:
            writer.stdin.write(f"write /f {text}\n")
            assert "written" in writer.stdout.readline()

        write("one")
        with serve(config(tmp_path / "server.yaml", local(data))) as server:
            assert server.read("/sub/f") == "one"
            write("two")
            assert server.read("/sub/f") == "two"
            assert "other processes write it too" in server.log.read_text()


def disable_file_locks() -> None:
    """Installs a seccomp filter that fails fcntl(F_OFD_SETLK) with ENOLCK."""
    load, jump_if_equal, result = 0x20, 0x15, 0x06
    number = {"x86_64": 72, "aarch64": 25}[platform.machine()]
    program = [(load, 0, 0, 0), (jump_if_equal, 0, 3, number), (load, 0, 0, 24),
               (jump_if_equal, 0, 1, fcntl.F_OFD_SETLK), (result, 0, 0, 0x50000 | 37), (result, 0, 0, 0x7FFF0000)]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in program))
    libc = ctypes.CDLL(None)
    no_new_privileges, set_seccomp = 38, 22
    assert libc.prctl(no_new_privileges, *map(ctypes.c_ulong, (1, 0, 0, 0))) == 0
    assert libc.prctl(set_seccomp, ctypes.c_ulong(2), struct.pack("HP", len(program), ctypes.addressof(code))) == 0


def test_server_revalidates_if_it_cannot_lock(tmp_path, data):
    with serve(config(tmp_path / "server.yaml", local(data)), preexec_fn=disable_file_locks) as server:
        for text in ("one", "two"):
            server.read("/sub/f")
            assert ragfs("--root", data, "write", "/sub/f", text).returncode == 0
            assert server.read("/sub/f") == text
        assert "No locks available; every cache hit is revalidated" in server.log.read_text()


def test_warm_restart_notices_a_writer_with_another_state_directory(tmp_path, data):
    (tmp_path / "disk").mkdir()
    os.utime(data / "sub" / "f", (0, 0))
    file = config(tmp_path / "server.yaml", local(data), "{embedded: {disk: {directories: [disk]}}}")
    assert ragfs("-c", file, "cat", "/sub/f").stdout == "old"
    assert json.loads(ragfs("-c", file, "--json", "shell", input="cache stats").stdout)["warm"]
    assert ragfs("--root", data, "write", "/sub/f", "new", env=NO_HOME).returncode == 0
    assert ragfs("-c", file, "cat", "/sub/f").stdout == "new"


def check_remote_backend(file: Path, env: dict) -> None:
    assert ragfs("-c", file, "write", "/f", "old", env=env).returncode == 0
    with serve(file, env) as server:
        assert server.read("/f") == "old"
        assert_rejected(server, ragfs("-c", file, "write", "/f", "new", env={**env, **NO_HOME}))


def test_sqlite_is_locked_without_a_home(tmp_path):
    check_remote_backend(config(tmp_path / "server.yaml", "type: sqlfs, sql: {db_path: files.db}"), {})


@pytest.mark.integration
def test_s3_is_locked_without_a_home(tmp_path, minio):  # noqa: F811
    file = config(tmp_path / "server.yaml", f"type: s3fs, s3: {{bucket: tree, endpoint: '{minio}'}}")
    check_remote_backend(file, {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET})


@pytest.mark.integration
def test_another_user_sees_the_lock_below_an_unreadable_directory(tmp_path, data):
    program = shutil.copy(BUILD / "ragfs", tmp_path)
    for path in (tmp_path.parent, tmp_path, data):
        path.chmod(0o711)
    for path in (data / "sub", data / "sub" / "f"):
        path.chmod(0o777)
    write = ("--root", data / "sub", "write", "/f", "new")
    with serve(config(tmp_path / "server.yaml", local(data))) as server:
        assert_rejected(server, ragfs(*write, program=program, user=65534))
    assert ragfs(*write, program=program, user=65534).returncode == 0


@pytest.mark.integration
@pytest.mark.serial  # its mount namespace would keep the loop devices of other tests mounted
@pytest.mark.parametrize("source, path", [(".", "/sub/f"), ("sub", "/f")], ids=["same", "nested"])
def test_lock_is_seen_through_a_bind_mount(tmp_path, data, source, path):
    target = tmp_path / "bind mount"
    target.mkdir()
    bind = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" "$1" && shift && exec "$@"', data / source, target]
    with serve(config(tmp_path / "server.yaml", local(data))) as server:
        assert_rejected(server, ragfs("--root", target, "write", path, "new", env=NO_HOME, prefix=bind))
    with serve(config(tmp_path / "server.yaml", local(target)), prefix=bind) as server:
        assert_rejected(server, ragfs("--root", data, "write", "/sub/f", "new", env=NO_HOME))
