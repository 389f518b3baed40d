"""A new connection to Redis or MariaDB does not parse the system's CA bundle again, and still verifies the server."""

import contextlib
import ctypes
import os
import select
import shutil

import pytest

from harness.command import try_ragfs
from harness.config import agfs_config
from harness.database_servers import serve_mariadb
from harness.deployed import config_file
from harness.reloading import make_certificate, python_module
from harness.support import reserved_port, run, wait_until

pytestmark = pytest.mark.integration

IN_OPEN = 0x20


@contextlib.contextmanager
def watching(file):
    """Yields a function that tells whether any process has opened `file` since its previous call."""
    libc = ctypes.CDLL(None)
    with open(libc.inotify_init1(os.O_CLOEXEC), "rb", buffering=0) as events:
        assert libc.inotify_add_watch(events.fileno(), bytes(file), IN_OPEN) >= 0
        yield lambda: bool(select.select([events], [], [], 0)[0] and events.read(4096))


def system_cas(folder, in_bundle, in_directory) -> dict:
    """The variables that give OpenSSL a bundle and a directory with one CA each."""
    (folder / "certs").mkdir(parents=True)
    shutil.copy(in_bundle, folder / "bundle.pem")
    shutil.copy(in_directory, folder / "certs")
    run(["openssl", "rehash", folder / "certs"])
    return {"SSL_CERT_FILE": f"{folder}/bundle.pem", "SSL_CERT_DIR": f"{folder}/certs"}


@pytest.mark.parametrize("verifies", [True, False])
def test_redis_reads_the_bundle_only_at_the_start(redis, tmp_path, verifies):
    certificate, key = make_certificate(tmp_path / "server")
    variables = system_cas(tmp_path, certificate, make_certificate(tmp_path / "other")[0])
    (tmp_path / "data").mkdir()
    with reserved_port() as port, watching(tmp_path / "bundle.pem") as was_opened:
        files = ["tls-cert-file", str(certificate), "tls-key-file", str(key)]
        redis.succeed("CONFIG", "SET", *files, "tls-auth-clients", "no", "tls-port", str(port))
        settings = {"endpoints": [f"rediss://127.0.0.1:{port}"], "tls_insecure_skip_verify": not verifies}
        config = agfs_config(cache={"enabled": True, "provider": "redis", "redis": settings})
        with python_module(config, XDG_STATE_HOME=f"{tmp_path}/state", **variables) as module:

            def stores_a_file() -> bool:
                assert module.write("/local/f", "text") and module.read("/local/f") == "text"
                return redis.cli("DBSIZE") != "0"

            module.mount("localfs", "/local", {"local_dir": f"{tmp_path}/data"})
            assert wait_until(stores_a_file)
            assert was_opened() == verifies
            for _ in range(3):
                redis.cli("CLIENT", "KILL", "TYPE", "normal")
                redis.succeed("FLUSHALL")
                assert wait_until(stores_a_file)
            assert not was_opened()


def test_mariadb_reads_the_bundle_only_for_a_ca_that_the_directory_lacks(tmp_path):
    certificate, key = make_certificate(tmp_path / "server")
    other, _ = make_certificate(tmp_path / "other")
    (tmp_path / "data").mkdir()
    options = [f"--ssl-cert={certificate}", f"--ssl-key={key}", "--bind-address=127.0.0.1,127.0.0.2"]
    with contextlib.contextmanager(serve_mariadb)(tmp_path / "data", *options) as mariadb:

        def connect(name: str, in_bundle, in_directory, **sql) -> tuple[str, bool]:
            """Returns the error, and whether the bundle was read."""
            variables = system_cas(tmp_path / name, in_bundle, in_directory)
            mount = {"path": "/", "type": "sqlfs", "durability": "none", "sql": {**mariadb, "tls": "verify", **sql}}
            with watching(tmp_path / name / "bundle.pem") as was_opened:
                result = try_ragfs("-c", config_file(tmp_path, mounts=[mount]), "ls", env=variables)
                return result.stderr if result.returncode else "", was_opened()

        assert connect("both", certificate, certificate) == ("", False)
        assert connect("bundle", certificate, other) == ("", True)
        assert "TLS" in connect("neither", other, other)[0]
        assert "TLS" in connect("other_host", certificate, certificate, host="127.0.0.2")[0]
        assert "TLS" in connect("other_ca_file", certificate, certificate, ca_file=str(other))[0]
