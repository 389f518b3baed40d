"""Fixtures that start PostgreSQL and MariaDB. Each yields the parameters of an sqlfs mount."""

import contextlib
import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from harness.support import ServerProcess, reserved_port, run


class Database(dict):
    """The parameters of an sqlfs mount. `process` is the ServerProcess of the database."""

    def __reduce__(self):
        """Sends only the parameters to another process."""
        return dict, (dict(self),)


@contextlib.contextmanager
def database_server(command: list, ready_check: list, stop_signal: int, **parameters):
    database = Database(parameters)
    with ServerProcess(
        command, lambda: subprocess.run(ready_check, capture_output=True, check=False).returncode == 0, stop_signal
    ) as database.process:
        yield database


@pytest.fixture
def postgresql(tmp_path):
    yield from serve_postgresql(tmp_path)


def serve_postgresql(tmp_path):
    programs = max(Path("/usr/lib/postgresql").glob("*/bin"))
    user = []
    if os.geteuid() == 0:  # PostgreSQL refuses to run as root
        user = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"]
        tmp_path.parent.chmod(tmp_path.parent.stat().st_mode | 0o011)  # a benchmark's folder is directly in /tmp
        shutil.chown(tmp_path, "postgres")
    run(
        [*user, programs / "initdb", "-D", tmp_path / "data", "-A", "trust", "-U", "ragfs", "--wal-segsize=1", "-N"],
        cwd=tmp_path,
    )
    with reserved_port() as port:
        command = [
            *user,
            programs / "postgres",
            "-D",
            tmp_path / "data",
            f"--port={port}",
            "--fsync=off",
            "--unix_socket_directories=",
            "--listen_addresses=127.0.0.1",
        ]
        with database_server(
            command,
            [programs / "pg_isready", "-h", "127.0.0.1", "-p", str(port)],
            signal.SIGQUIT,
            backend="postgresql",
            port=port,
            user="ragfs",
            database="postgres",
        ) as database:
            yield database


def psql_command(database: dict) -> list:
    return ["psql", "-XqAt", "-h", "127.0.0.1", "-p", str(database["port"]), "-U", database["user"], "postgres"]


def psql(database: dict, statements: str) -> str:
    return run([*psql_command(database), "-c", statements]).strip()


@contextlib.contextmanager
def pgbouncer(folder, database: dict, *settings: str):
    """Yields the parameters of a mount through PgBouncer. All settings that are not given have their defaults."""
    with reserved_port() as port:
        (folder / "users").write_text('"ragfs" ""\n')
        (folder / "pgbouncer.ini").write_text(
            "\n".join(
                [
                    "[databases]",
                    f"postgres = host=127.0.0.1 port={database['port']}",
                    "[pgbouncer]",
                    "listen_addr = 127.0.0.1",
                    f"listen_port = {port}",
                    "unix_socket_dir =",
                    "auth_type = trust",
                    f"auth_file = {folder}/users",
                    *settings,
                    "",
                ]
            )
        )
        user = ["--user=postgres"] if os.geteuid() == 0 else []
        pooled = {**database, "port": port}
        with database_server(
            ["/usr/sbin/pgbouncer", "--quiet", *user, folder / "pgbouncer.ini"],
            [*psql_command(pooled), "-c", "SELECT 1"],
            signal.SIGKILL,
        ):
            yield pooled


def serve_mariadb(tmp_path, *more_options: str):
    options = [
        "--no-defaults",
        f"--datadir={tmp_path}",
        "--innodb-log-file-size=16M",
        "--innodb-use-native-aio=0",
        "--debug-no-sync",
        *(["--user=root"] if os.geteuid() == 0 else []),
    ]
    (tmp_path / "tree").mkdir()  # an empty database
    with reserved_port() as port:
        command = [
            "/usr/sbin/mariadbd",
            *options,
            "--skip-grant-tables",
            f"--port={port}",
            "--bind-address=127.0.0.1",
            f"--socket={tmp_path}/socket",
            *more_options,
        ]
        with database_server(
            command,
            ["test", "-S", tmp_path / "socket"],
            signal.SIGKILL,
            backend="mariadb",
            port=port,
            user="ragfs",
            database="tree",
        ) as database:
            yield database


@pytest.fixture
def mariadb(tmp_path):
    yield from serve_mariadb(tmp_path)


@pytest.fixture
def mariadb_with_tls(tmp_path):
    """Rejects connections without TLS. The certificate is self-signed."""
    key, certificate = tmp_path / "key.pem", tmp_path / "certificate.pem"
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
            key,
            "-out",
            certificate,
        ]
    )
    yield from serve_mariadb(tmp_path, f"--ssl-cert={certificate}", f"--ssl-key={key}", "--require-secure-transport")
