"""`ragfs stats`, `cache`, `disk` and `doctor` against running processes, through the control socket and over HTTP."""

import contextlib
import json
import os
import shutil
import signal
import socket
import stat
import subprocess
import sys
from pathlib import Path

import pytest

from harness.command import PROGRAM, ragfs, succeeds, try_ragfs
from harness.config import agfs_config, config_text, local_mount, write_config
from harness.server import Server
from harness.support import overwrite_unnoticed, wait_until
from harness.workers import NO_CACHE, embedded_cache, worker_env

NEGATIVE, PERMISSION, IO, NO_PROCESS, TIMEOUT = 1, 4, 5, 6, 7
# The tests count hits, so no fill may time out, and no late prefetch may restore an entry.
MEMORY = {"operation_timeout_ms": 20_000, "prefetch": {"enabled": False}}
DISK = {"embedded": {"disk": {"directories": ["disk"], "capacity_bytes": "8MiB", "min_free_bytes": 0}}, **MEMORY}
MODULE_CACHE = embedded_cache(operation_timeout_ms=20_000)
EDITED = "THE SECRET OF ACME"
# Evaluates each line of standard input, and prints the result.
MODULE = """
import os, sys, ragfs_python
client = ragfs_python.RAGFSBindingClient()
def in_child(action):
    if (pid := os.fork()) == 0:
        action()
        os._exit(0)
    return os.waitpid(pid, 0)[1]
def idle_child():
    if os.fork() == 0:
        os.read(0, 1)
        os._exit(0)
for line in sys.stdin:
    print(eval(line), flush=True)
"""


def replies(*arguments, code=0, **environment) -> list[dict]:
    """Returns the reply of each process."""
    result = ragfs("--json", *arguments, code=code, env=environment)
    return [json.loads(line) for line in result.stdout.splitlines()]


def reply(*arguments, **options) -> dict:
    [only] = replies(*arguments, **options)
    return only


def registry() -> Path:
    return Path(os.environ["XDG_RUNTIME_DIR"], "ragfs")


def make_tree(home: Path) -> None:
    (home / "disk").mkdir()
    for account in ("acme", "other"):
        (home / "data" / account).mkdir(parents=True)
        (home / "data" / account / "f").write_text(f"the secret of {account}")


def read(server: Server, path: str, headers=None) -> str:
    return server.request("GET", f"/api/v1/files?path={path}", headers=headers)[2].decode()


@contextlib.contextmanager
def python_module(config: dict = MODULE_CACHE):
    """Yields the process, with the function `run`, which evaluates an expression in it."""
    with subprocess.Popen(
        [sys.executable, "-c", MODULE],
        env={**os.environ, **worker_env(config=config)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        bufsize=1,
    ) as process:

        def run(expression: str) -> str:
            process.stdin.write(f"{expression}\n")
            line = process.stdout.readline()
            assert line, f"{expression} failed"
            return line.strip()

        process.run = run
        try:
            yield process
        finally:
            process.kill()


def mount(module, directory: Path, path: str = "/local") -> None:
    module.run(f"client.mount('localfs', '{path}', {{'local_dir': '{directory}'}})")


def test_cache_commands_reach_the_server_of_a_directory(tmp_path):
    with Server(before=make_tree, cache=MEMORY) as server:
        (tmp_path / "link").symlink_to(server.data)
        cache = ("--root", tmp_path / "link", "cache")  # the server has this directory at /local

        def is_hit(account: str) -> bool:
            before = reply(*cache, "stats")["hits"]
            read(server, f"/local/{account}/f")
            return reply(*cache, "stats")["hits"] > before

        assert [is_hit("acme"), is_hit("acme"), is_hit("other")] == [False, True, False]
        text = try_ragfs(*cache, "stats").stdout
        assert f"process {server.process.pid} (ragfs serve)" in text and "% (1 of " in text
        assert [key["path"] for key in reply(*cache, "top", "/acme")["keys"]] == ["/acme/f"]
        assert reply("-c", server.config, "cache", "top", "/local/acme")["keys"][0]["path"] == "/local/acme/f"

        reply(*cache, "invalidate", "/acme")
        assert [is_hit("acme"), is_hit("other")] == [False, True]
        reply(*cache, "off")
        assert not is_hit("other")
        reply(*cache, "on")
        assert is_hit("other")

        overwrite_unnoticed(server.data / "acme/f", EDITED.encode())
        # The directory's listing has the file's old time, if it is cached.
        assert set(reply(*cache, "verify", code=NEGATIVE)["mismatched_paths"]) - {"/acme"} == {"/acme/f"}
        assert read(server, "/local/acme/f") == EDITED
        text = "flushed".ljust(len(EDITED))
        overwrite_unnoticed(server.data / "acme/f", text.encode())
        reply(*cache, "flush")
        assert wait_until(lambda: reply(*cache, "stats")["availability"] == "active")
        assert reply(*cache, "warm")["read"] >= 1
        assert is_hit("acme") and read(server, "/local/acme/f") == text

        elsewhere = try_ragfs("--root", server.home / "disk", "cache", "stats")
        assert elsewhere.returncode == NO_PROCESS and f"(ragfs serve) serves {server.data}" in elsewhere.stderr
        assert server.stop() == 0 and list(registry().iterdir()) == []
        for command in ("cache stats", "cache flush", "cache verify", "disk list", "stats", "stats --watch"):
            result = try_ragfs("--root", server.data, *command.split())
            assert (result.returncode, result.stdout) == (NO_PROCESS, "") and "no running process" in result.stderr
        assert try_ragfs("--root", server.data, "doctor").returncode == 0


def test_purge_and_disk_commands_need_no_downtime():
    with Server(before=make_tree, cache=DISK) as server:

        def is_on_disk(account: str) -> bool:
            with contextlib.suppress(FileNotFoundError):
                return any(
                    f"secret of {account}".encode() in file.read_bytes()
                    for file in (server.home / "disk").rglob("*")
                    if file.is_file()
                )

        tree = ("--root", server.data)
        for account in ("acme", "other"):
            server.succeed("POST", "/api/v1/cache/warm", {"path": f"/local/{account}", "load": "subtree"})
            assert wait_until(lambda account=account: is_on_disk(account))
        assert "not a path" in try_ragfs(*tree, "cache", "purge", "--account", "/acme").stderr
        assert reply(*tree, "cache", "purge", "--account", "acme")["erased"] >= 1
        assert not is_on_disk("acme") and read(server, "/local/acme/f") == "the secret of acme"

        [disk] = reply(*tree, "disk", "list")["disks"]
        assert (disk["directory"], disk["state"]) == (str(server.home / "disk"), "serving")
        assert reply(*tree, "disk", "drain", disk["directory"])["can_unmount"]
        assert [(tier["kind"], tier["state"]) for tier in reply(*tree, "stats")["tiers"]] == [
            ("memory", "serving"),
            ("disk", "drained"),
        ]
        # Only the running process knows that the disk is drained, because --root names no disk.
        assert (
            f"process {server.process.pid}: cache disk {disk['directory']}: warning"
            in try_ragfs(*tree, "doctor").stdout
        )
        assert reply(*tree, "disk", "attach", disk["directory"])["state"] == "serving"
        assert server.home.name not in json.dumps(server.json("GET", "/api/v1/status")[1])


def test_doctor_leaves_the_cache_to_the_server(tmp_path, redis):
    make_tree(tmp_path)
    agfs = {
        "mounts": [local_mount(tmp_path / "data", "/", revalidate_ms=1000)],
        "cache": {
            "provider": "redis",
            "namespace": "n",
            "operation_timeout_ms": 20_000,
            "redis": {"endpoints": [redis.url]},
        },
    }
    config = agfs_config(**agfs)
    write_config(tmp_path / "ragfs.yaml", config)
    tree = ("-c", tmp_path / "ragfs.yaml")
    with Server.of(*tree) as server:
        assert wait_until(lambda: server.fetch("/api/v1/files?path=/acme/f") and redis.cli("keys", "*:file:*"))
        [key] = redis.cli("keys", "*:file:*").split()
        for options in (tree, ("--root", tmp_path / "data", "--cache", redis.url)):
            assert "cache provider redis" in try_ragfs(*options, "doctor").stdout
        assert "the secret of acme" in redis.cli("--no-raw", "get", key)
    # Without a process, a command needs the configuration twice, although a pipe can be read only once.
    for command in (["cache", "flush"], ["doctor"]):
        succeeds("-c", "/dev/stdin", *command, stdin=config_text(config))


def test_watch_shows_each_interval():
    with Server(before=make_tree, cache=MEMORY) as server:
        command = [PROGRAM, "--root", server.data, "stats", "--watch", "--interval", "0.1"]
        with subprocess.Popen([*command, "--json"], stdout=subprocess.PIPE, text=True) as watch:
            rows = (json.loads(line) for line in watch.stdout)
            assert next(rows)["hit_ratio"] is None
            for _ in range(50):
                read(server, "/local/acme/f")
            busy = []
            while sum(row["requests"] for row in busy) < 50:
                busy.append(next(rows))
            assert max(row["hit_ratio"] or 0 for row in busy) > 0
            assert any(row["requests_per_second"] > 0 and row["p50_ns"] for row in busy)
            assert any(row["backend_requests_per_second"] > 0 for row in busy)
            idle = next(row for row in rows if row["p50_ns"] is None)
            assert 0 < idle["tiers"][0]["used_bytes"] < idle["tiers"][0]["capacity_bytes"]
            watch.stdout.close()
            assert watch.wait(60) == 0
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as watch:
            assert watch.stdout.readline().split()[:5] == ["TIME", "PID", "REQ/S", "ERR/S", "HITS"]
            assert watch.stdout.readline().split()[1] == str(server.process.pid)
            assert "hit ratio   9" in try_ragfs("--root", server.data, "stats").stdout
            server.stop()
            assert watch.communicate(timeout=60)[1] and watch.returncode != 0


def test_python_module_is_found_by_its_mounts(tmp_path):
    make_tree(tmp_path)
    tree = ("--root", tmp_path / "data")
    with python_module() as module:
        module.run("'started'")
        assert try_ragfs(*tree, "cache", "stats").returncode == NO_PROCESS
        mount(module, tmp_path / "data")
        module.run("len([client.read('/local/acme/f') for _ in range(2000)])")
        stats = reply(*tree, "stats")
        assert stats["process"] == {"pid": module.pid, "program": "Python module"}
        assert stats["requests"] >= 2000 and stats["hit_ratio"] > 0.99 and stats["p50_ns"] > 0
        overwrite_unnoticed(tmp_path / "data/acme/f", EDITED.encode())
        reply(*tree, "cache", "invalidate", "/acme/f")
        assert module.run("client.read('/local/acme/f')") == repr(EDITED.encode())
        assert f"process {module.pid}: mount /local" in try_ragfs(*tree, "doctor").stdout

        # A child of fork() neither changes nor removes its parent's entry, and does not keep the socket alive.
        assert module.run("in_child(lambda: (client.unmount('/local'), client.close()))") == "0"
        assert reply(*tree, "cache", "stats")["process"]["pid"] == module.pid
        module.run("idle_child()")
        module.kill()
        module.wait()
        assert wait_until(lambda: try_ragfs(*tree, "cache", "stats").returncode == NO_PROCESS)
        assert list(registry().iterdir()) == []


def test_several_processes_are_each_reported(tmp_path):
    make_tree(tmp_path)
    tree = ("--root", tmp_path / "data")
    shared = embedded_cache(operation_timeout_ms=20_000, shared=True)
    with (
        python_module(shared) as first,
        python_module(shared) as second,
        python_module(NO_CACHE) as uncached,
        python_module() as unrelated,
    ):
        for module, path in ((first, "/local"), (second, "/elsewhere"), (uncached, "/local")):
            mount(module, tmp_path / "data", path)
            module.run(f"client.read('{path}/acme/f')")
        mount(unrelated, tmp_path / "disk")
        unrelated.send_signal(signal.SIGSTOP)
        os.waitpid(unrelated.pid, os.WUNTRACED)
        assert {each["process"]["pid"] for each in replies(*tree, "cache", "stats")} == {
            first.pid,
            second.pid,
            uncached.pid,
        }
        purged = try_ragfs(*tree, "cache", "purge", "--account", "acme")
        assert purged.returncode == 0 and purged.stdout.count("1 object of acme erased") == 2, purged.stdout
        assert f"skipped process {uncached.pid}" in purged.stderr

        # The wait for a stopped process ends, and the process does not run the command when it continues.
        stopped = ("--root", tmp_path / "disk")
        for command in (["cache", "off"], ["doctor"]):
            result = try_ragfs(*stopped, "--timeout", "0.2", *command)
            assert result.returncode == TIMEOUT and "does not respond" in result.stdout + result.stderr
        unrelated.send_signal(signal.SIGCONT)
        assert reply(*stopped, "cache", "stats")["on"]
        unrelated.run("client.close()")
        assert try_ragfs(*stopped, "cache", "stats").returncode == NO_PROCESS


def test_server_option_needs_a_token_with_the_scope():
    tokens = {scope: f"{scope}-token-0123456789" for scope in ("read", "metrics", "admin")}
    lines = ";".join(f"{token} scopes={scope}" for scope, token in tokens.items())
    with Server({"tokens_env": "TOKENS"}, before=make_tree, cache=MEMORY, environment={"TOKENS": lines}) as server:

        def remote(scope: str) -> dict:
            return {"RAGFS_SERVER": server.url, "RAGFS_TOKEN": tokens[scope], "XDG_RUNTIME_DIR": ""}

        for _ in range(2):
            read(server, "/local/acme/f", {"Authorization": f"Bearer {tokens['read']}"})
        stats = reply("cache", "stats", **remote("metrics"))
        assert stats["hits"] == 1 and reply("stats", **remote("metrics"))["hit_ratio"] == stats["hit_rate"]
        assert reply("cache", "top", "/local/acme", **remote("admin"))["keys"][0]["path"] == "/local/acme/f"
        assert reply("cache", "verify", **remote("admin"))["objects"] == 1
        assert try_ragfs("cache", "purge", "--account", "acme", env=remote("metrics")).returncode == PERMISSION
        assert reply("cache", "purge", "--account", "acme", **remote("admin")) == {"erased": 1}
        for command in ("off", "on", "flush", "warm", "invalidate /local"):
            reply("cache", *command.split(), **remote("admin"))
        for command in ("stats", "doctor"):
            assert try_ragfs(command, env=remote("read")).returncode == PERMISSION
        assert wait_until(lambda: try_ragfs("doctor", env=remote("metrics")).returncode == 0)
        shutil.rmtree(server.data)
        assert wait_until(lambda: "FAIL  mount /local" in try_ragfs("doctor", env=remote("metrics")).stdout)
        server.stop()
        assert try_ragfs("doctor", env=remote("metrics")).returncode == IO


def test_socket_is_private_and_survives_accidents(tmp_path, monkeypatch):
    runtime = tmp_path / ("longer than sockaddr_un " * 5)
    runtime.mkdir()
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(runtime))
    with Server(prefix=["sh", "-c", 'umask 0; exec "$@"', "sh"]) as server:
        command = ("-c", server.config, "cache", "stats")
        modes = [stat.S_IMODE(path.stat().st_mode) for path in (registry(), *registry().iterdir())]
        assert modes == [0o700, 0o600, 0o600]
        monkeypatch.chdir(registry())
        [name] = [path.name for path in registry().glob("*.sock")]
        with socket.socket(socket.AF_UNIX) as silent, socket.socket(socket.AF_UNIX) as malformed:
            silent.connect(name)
            malformed.connect(name)
            malformed.sendall(b"[1, 2\n")
            assert json.loads(malformed.makefile().readline())["kind"] == "serialization"
            assert reply(*command)["on"]

        # At logout the directory disappears, and the server moves to /tmp, where a command without the variable looks.
        monkeypatch.chdir(tmp_path)
        runtime.rename(tmp_path / "removed")
        assert wait_until(lambda: try_ragfs(*command, env={"XDG_RUNTIME_DIR": ""}).returncode == 0)

    # A directory in which another user could have placed files is used by neither side.
    registry().mkdir(parents=True)
    with Server() as server:
        registry().chmod(0o777)
        assert try_ragfs("-c", server.config, "cache", "stats").returncode == NO_PROCESS
        with Server() as second:
            assert len(list(registry().iterdir())) == 2 and reply("-c", second.config, "cache", "stats")["on"]


@pytest.mark.integration
def test_other_users_and_read_only_file_systems(tmp_path, monkeypatch):
    with Server() as server:
        monkeypatch.chdir(registry())
        [path] = registry().glob("*.sock")
        registry().chmod(0o755)
        path.chmod(0o666)
        client = (
            "import socket, sys; s = socket.socket(socket.AF_UNIX); s.connect(sys.argv[1]); print('connected')\n"
            """s.sendall(b'{"operation": "cache/off", "arguments": {}}\\n'); print(s.recv(999))"""
        )
        result = subprocess.run(
            [sys.executable, "-I", "-c", client, path.name],
            user=65534,
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
        assert "connected" in result.stdout and "result" not in result.stdout, result.stderr
        assert reply("-c", server.config, "cache", "stats")["on"]

    # A server without any writable directory for the socket still runs.
    script = (
        'for d in /tmp /dev/shm /run; do mount --rbind $d $d && mount -o remount,bind,ro $d || exit; done; exec "$@"'
    )
    with Server(prefix=["unshare", "-m", "sh", "-c", script, "sh"], environment={"XDG_RUNTIME_DIR": ""}) as server:
        assert server.request("GET", "/api/v1/status")[0] == 200, server.start_error
        assert "no control socket" in server.stderr() and "set XDG_RUNTIME_DIR" in server.stderr()
