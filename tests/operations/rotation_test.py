"""Secrets that come from files can be replaced while the server and the Python module run."""

import contextlib
import re
import subprocess
from pathlib import Path

import pytest

from harness.command import try_ragfs
from harness.config import agfs_config
from harness.reloading import ReloadableServer, make_certificate, python_module, replace_file, text_of
from harness.s3_servers import serving
from harness.support import installed_tool, reserved_port, run, wait_until

FIND_VALUE = """for _, key in ipairs(redis.call('KEYS', ARGV[1])) do
  if string.find(redis.call('GET', key), ARGV[2], 1, true) then return 1 end
end"""


def test_redis_password_and_certificates(redis, tmp_path):
    password = tmp_path / "password"

    def rotate(name: str) -> None:
        """Replaces the password and both certificates, so that Redis and its clients reject all old ones."""
        server_certificate, server_key = make_certificate(tmp_path / "redis")
        client_certificate, _ = make_certificate(tmp_path / "client")
        replace_file(password, name + "\n")
        redis.require_password(name)
        assert (
            redis.cli(
                "CONFIG",
                "SET",
                "tls-cert-file",
                str(server_certificate),
                "tls-key-file",
                str(server_key),
                "tls-ca-cert-file",
                str(client_certificate),
                "tls-port",
                str(port),
            )
            == "OK"
        )
        redis.cli("CLIENT", "KILL", "TYPE", "normal")

    def cache(namespace: str) -> dict:
        return {
            "enabled": True,
            "provider": "redis",
            "operation_timeout_ms": 10000,
            "redis": {
                "endpoints": [f"rediss://127.0.0.1:{port}"],
                "key_prefix": namespace,
                "connect_timeout_ms": 10000,
                "password_file": str(password),
                "tls_ca_file": f"{tmp_path}/redis.crt",
                "tls_cert_file": f"{tmp_path}/client.crt",
                "tls_key_file": f"{tmp_path}/client.key",
            },
        }

    def stores_in_redis(client, namespace: str, name: str) -> bool:
        assert client.write(f"/local/{name}", name) and client.read(f"/local/{name}") == name
        return redis.cli("EVAL", FIND_VALUE, "0", f"{namespace}:*", name) == "1"

    with contextlib.ExitStack() as stack:
        port = stack.enter_context(reserved_port())
        rotate("first")
        server = stack.enter_context(ReloadableServer(cache=cache("server")))
        module = stack.enter_context(
            python_module(agfs_config(cache=cache("module")), XDG_STATE_HOME=f"{tmp_path}/state")
        )
        (tmp_path / "data").mkdir()
        module.mount("localfs", "/local", {"local_dir": f"{tmp_path}/data"})

        def expect_caching(name: str) -> None:
            assert wait_until(lambda: stores_in_redis(server, "server", name)), server.stderr()
            assert wait_until(lambda: stores_in_redis(module, "module", name))

        expect_caching("before_rotation")
        rotate("second")
        expect_caching("after_rotation")
        assert "action=reloaded" in server.reload()

        (tmp_path / "client.key").write_text("damaged")
        assert re.search("action=reload_failed.*tls_key_file", server.reload())
        password.write_text("")
        assert re.search("action=reload_failed.*redis.password_file.* is empty", server.reload())
        assert int(redis.cli("CLIENT", "KILL", "TYPE", "normal")) > 0
        expect_caching("with_damaged_files")


@pytest.mark.integration
def test_postgresql_password(postgresql, tmp_path):
    def execute(*statements: str) -> None:
        run(
            [
                max(Path("/usr/lib/postgresql").glob("*/bin")) / "psql",
                "-h",
                "127.0.0.1",
                "-p",
                str(postgresql["port"]),
                "-U",
                "ragfs",
                "postgres",
                *(f"--command={statement}" for statement in statements),
            ]
        )

    (tmp_path / "data/pg_hba.conf").write_text("host all ragfs all trust\nhost all app all scram-sha-256\n")
    execute("CREATE ROLE app LOGIN SUPERUSER PASSWORD 'first'", "SELECT pg_reload_conf()")
    password = tmp_path / "password"
    password.write_text("first")
    sql = {**postgresql, "user": "app", "password_file": str(password)}
    with ReloadableServer(mounts=[{"path": "/db", "type": "sqlfs", "sql": sql}]) as server:
        assert server.write("/db/f", "one")
        execute(
            "ALTER ROLE app PASSWORD 'second'",
            "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'app'",
        )
        assert wait_until(lambda: not server.write("/db/f", "two") and "authentication failed" in server.stderr())
        replace_file(password, "second")
        assert wait_until(lambda: server.write("/db/f", "three")), server.stderr()


@pytest.mark.integration
def test_s3_secret_key_and_credentials_file(tmp_path):
    (tmp_path / "data/tree").mkdir(parents=True)

    def store_with(secret: str):
        replace_file(tmp_path / "secret", secret)
        replace_file(tmp_path / "credentials", f"[default]\naws_access_key_id=user\naws_secret_access_key={secret}\n")
        return serving(
            [
                "env",
                "-i",
                f"HOME={tmp_path}",
                "MINIO_ROOT_USER=user",
                f"MINIO_ROOT_PASSWORD={secret}",
                "MINIO_BROWSER=off",
                "MINIO_UPDATE=off",
                "MINIO_CI_CD=on",
                installed_tool("servers/bin/minio"),
                "server",
                f"--address=127.0.0.1:{port}",
                tmp_path / "data",
            ],
            port,
            "/minio/health/cluster",
        )

    with contextlib.ExitStack() as stack:
        port = stack.enter_context(reserved_port())
        bucket = {"bucket": "tree", "endpoint": f"http://127.0.0.1:{port}"}
        with store_with("first-secret"):
            s3 = {**bucket, "prefix": "a", "access_key_id": "user", "secret_access_key_file": f"{tmp_path}/secret"}
            server = stack.enter_context(ReloadableServer(mounts=[{"path": "/s3", "type": "s3fs", "s3": s3}]))
            module = stack.enter_context(python_module(AWS_SHARED_CREDENTIALS_FILE=f"{tmp_path}/credentials"))
            module.mount("s3fs", "/s3", {**bucket, "prefix": "b"})
            assert server.write("/s3/f", "one") and module.write("/s3/f", "one")
        with store_with("second-secret"):
            assert module.read("/s3/f") == "one" and module.write("/s3/g", "two")
            assert server.write("/s3/g", "two"), server.stderr()


def test_root_keys_can_be_added_but_never_removed(tmp_path):
    first, second, third = (digit * 64 + "\n" for digit in "123")
    keys, log = tmp_path / "keys", tmp_path / "log"
    keys.write_text(first)
    encryption = {"encryption": {"root_key_file": keys}}

    def cat(key_text: str, path: str) -> subprocess.CompletedProcess:
        """Reads a file in a new process, which has only the given keys."""
        (tmp_path / "other-keys").write_text(key_text)
        (tmp_path / "other.yaml").write_text(server.config.read_text().replace(str(keys), "other-keys"))
        return try_ragfs("-c", tmp_path / "other.yaml", "cat", path)

    with (
        ReloadableServer(cache={"enabled": False}, agfs=encryption) as server,
        python_module(agfs_config(**encryption) | {"log": {"file": log}}) as module,
    ):
        module.mount("localfs", "/local", {"local_dir": str(server.data)})
        assert server.write("/local/one", "1")

        replace_file(keys, second)
        assert re.search("action=reload_failed.*a key was removed", server.reload())
        assert wait_until(lambda: module.write("/local/still_one", "1") and "a key was removed" in text_of(log))
        assert server.write("/local/one", "1")
        assert [cat(first, path).stdout for path in ("/local/one", "/local/still_one")] == ["1", "1"]

        replace_file(keys, second + first)
        assert "action=root_keys_changed" in server.reload() + server.stderr()
        assert server.write("/local/two", "2")
        assert [module.read("/local/two"), module.read("/local/one")] == ["2", "1"]

        replace_file(keys, third + second + first)
        assert wait_until(lambda: module.write("/local/three", "3") and "keys=3" in text_of(log))
        assert [server.read(f"/local/{name}") for name in ("one", "two", "three")] == ["1", "2", "3"]

        assert cat(first + second + third, "/local/three").stdout == "3"
        for incomplete in (first + second, first + third, third + second):
            refused = cat(incomplete, "/local/one")
            assert refused.returncode == 3 and "another root key" in refused.stderr, refused
