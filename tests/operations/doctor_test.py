"""`ragfs doctor` fails for everything that stops `serve`, and for a cache that would harm the machine or the files."""

import json
import os
import shutil
import socket
import subprocess
import sys

import pytest

from harness import roots
from harness.command import PROGRAM, ragfs, try_ragfs
from harness.config import agfs_config, config_text, local_mount, write_config
from harness.server import Server
from harness.support import run, wait_until
from harness.workers import worker_env


@pytest.fixture
def configured(tmp_path):
    """Runs a command with a configuration that serves tmp_path/tree."""
    (tmp_path / "tree").mkdir()

    def run_command(command, cache=None, prefix=(), agfs=None, **sections):
        agfs = {"mounts": [local_mount("tree", "/")], "cache": cache or {}, **(agfs or {})}
        config = write_config(tmp_path / "ragfs.yaml", agfs_config(**agfs) | sections)
        return try_ragfs("-c", config, *command.split(), prefix=prefix)

    return run_command


def test_fails_whenever_serve_does_not_start(configured, tmp_path):
    for name in ("a", "b"):
        run(
            [
                "openssl",
                "req",
                "-x509",
                "-newkey",
                "ec",
                "-pkeyopt",
                "ec_paramgen_curve:prime256v1",
                "-nodes",
                "-subj",
                "/CN=localhost",
                "-keyout",
                tmp_path / f"{name}.key",
                "-out",
                tmp_path / f"{name}.pem",
            ]
        )
    (tmp_path / "tokens").write_text("operator-token-0123456789\n")
    (tmp_path / "short").write_text("short\n")
    (tmp_path / "tree/tokens").symlink_to("../tokens")
    (tmp_path / "tree/key").write_text((tmp_path / "a.key").read_text())
    (tmp_path / "served.key").symlink_to("tree/key")
    valid = {
        "address": "127.0.0.1:0",
        "tokens_file": "tokens",
        "tls_certificate_file": "a.pem",
        "tls_key_file": "a.key",
    }
    assert configured("doctor", server=valid).returncode == 0
    with socket.create_server(("127.0.0.1", 0)) as other:
        for key, sections in (
            ("tokens_file", {"server": {**valid, "tokens_file": "missing"}}),
            ("tokens", {"server": {**valid, "tokens_file": "short"}}),
            ("tokens is inside the served", {"server": {**valid, "tokens_file": "tree/tokens"}}),
            ("key is inside the served", {"server": {**valid, "tls_key_file": "served.key"}}),
            ("tokens_env", {"server": {"tokens_env": "NOT_SET"}}),
            ("tls_certificate_file", {"server": {**valid, "tls_certificate_file": "missing"}}),
            ("tls_key_file", {"server": {**valid, "tls_key_file": "b.key"}}),
            ("access_log", {"server": {**valid, "access_log": "missing/log"}}),
            ("reachable from other machines", {"server": {"address": "0.0.0.0:0"}}),
            ("already in use", {"server": {"address": f"127.0.0.1:{other.getsockname()[1]}"}}),
            ("log.file", {"log": {"file": "missing/log"}}),
            ("root_key_file", {"agfs": {"encryption": {"root_key_file": "missing"}}}),
        ):
            serve, doctor = configured("serve", **sections), configured("doctor", **sections)
            assert serve.returncode != 0 and key in serve.stderr, serve
            assert doctor.returncode == serve.returncode and key in doctor.stdout.partition("FAIL")[2], doctor
            assert "remove the existing path" not in serve.stderr

    # `systemctl reload` relies on `config check`. That must also work on a machine without the secrets.
    for key, file, code in (
        ("tokens_file", "short", 3),
        ("tls_key_file", "b.key", 3),
        ("tokens_file", "missing", 0),
        ("tokens_file", "tree/tokens", 3),
        ("tls_certificate_file", "missing", 0),
    ):
        check = configured("config check", server={**valid, key: file})
        assert check.returncode == code and key in check.stderr, check
    check = configured("config check", server=valid)
    assert (check.returncode, check.stderr) == (0, "")


def test_a_configuration_may_come_from_a_slow_pipe(tmp_path):
    config = config_text(agfs_config(mounts=[{"path": "/", "type": "memfs"}]))
    run(["sh", "-c", '(sleep 1; echo "$1") | "$0" -c /dev/stdin doctor', PROGRAM, config], cwd=tmp_path)


def test_a_cache_directory_in_the_tree_is_rejected(configured, tmp_path):
    (tmp_path / "tree/cache").mkdir()
    (tmp_path / "link").symlink_to("tree/cache")
    for command in ("doctor", "serve", "ls"):
        result = configured(
            command, {"embedded": {"disk": {"directories": ["link"]}}}, server={"address": "127.0.0.1:0"}
        )
        assert result.returncode == 3 and "is inside the served directory" in result.stdout + result.stderr, result
    cache = {"embedded": {"disk": {"directories": [f"{tmp_path}/link"]}}}
    module = subprocess.run(
        [
            sys.executable,
            "-c",
            "import ragfs_python as r; r.RAGFSBindingClient().mount('localfs', '/l', "
            f"{{'local_dir': '{tmp_path}/tree'}})",
        ],
        env={**os.environ, **worker_env(config=agfs_config(cache=cache))},
        capture_output=True,
        text=True,
        check=False,
    )
    assert "is inside the served directory" in module.stderr, module
    assert list((tmp_path / "tree/cache").iterdir()) == []


def test_fails_for_a_removed_cache_directory(tmp_path):
    tree = ("--root", roots.make_tree(tmp_path / "tree", {str(i): bytes(20_000) for i in range(100)}))
    with Server.of(*tree, "--cache-dir", tmp_path / "cache", "--cache-size", "1MiB") as server:
        shutil.rmtree(tmp_path / "cache")

        def is_noticed():
            for i in range(200):  # an object is written to the disk if it is read twice and then evicted
                server.fetch(f"/api/v1/files?path=/{i // 2}")
            return json.loads(server.fetch("/health"))["status"] == "degraded"

        assert wait_until(is_noticed)
        assert "directory removed" in ragfs(*tree, "doctor", code=6).stdout
        (tmp_path / "cache").mkdir()
        ragfs(*tree, "disk", "attach", tmp_path / "cache")
        ragfs(*tree, "doctor")


def test_leaves_the_cache_of_a_server_alone(tmp_path, redis):
    options = ("--root", roots.make_tree(tmp_path / "tree", {"f": b"content"}), "--cache", redis.url)
    with Server.of(*options) as server:
        assert wait_until(lambda: server.fetch("/api/v1/files?path=/f") and redis.cli("keys", "*:file:*"))
        [key] = redis.cli("keys", "*:file:*").split()
        assert "stored and read back" in ragfs(*options, "doctor").stdout
        assert "content" in redis.cli("--no-raw", "get", key)


def test_fails_for_a_cache_larger_than_memory(configured, redis):
    size = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") + (1 << 30)
    for key, cache in (
        ("dram_bytes", {"embedded": {"dram_bytes": size}}),
        ("near_cache_bytes", {"provider": "redis", "redis": {"endpoints": [redis.url]}, "near_cache_bytes": size}),
    ):
        doctor = configured("doctor", cache)
        assert doctor.returncode == 3 and "FAIL  cache memory" in doctor.stdout and key in doctor.stdout, doctor


@pytest.mark.integration
@pytest.mark.skipif(os.geteuid() != 0, reason="a mount namespace requires root")
def test_fails_for_a_cache_larger_than_the_cgroup(configured):
    """The limit files are on a private tmpfs, because a container may not create cgroups."""
    script = (
        "mount -t tmpfs none /sys/fs/cgroup && cd /sys/fs/cgroup && mkdir memory && "
        'echo 134217728 | tee memory.max > memory/memory.limit_in_bytes && exec "$@"'
    )
    limited = ["unshare", "--mount", "sh", "-c", script, "sh"]
    doctor = configured("doctor", {"embedded": {"dram_bytes": "256MiB"}}, limited)
    assert doctor.returncode == 3 and "allows only 128" in doctor.stdout, doctor
    assert configured("doctor", {}, limited).returncode == 0, "the default size fits the limit"
