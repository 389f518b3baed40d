"""sqlfs behind PgBouncer and a MariaDB proxy, with few privileges, with a low max_allowed_packet, and with TLS."""

import concurrent.futures
import contextlib
import os
import signal
import subprocess

import pytest

from harness.command import PERMISSION, succeeds, try_ragfs
from harness.database_servers import database_server, pgbouncer, psql, psql_command
from harness.deployed import config_file, errors, python_calls, server
from harness.support import reserved_port, run
from mariadb_proxy import ResettingProxy

pytestmark = pytest.mark.integration


def sqlfs(folder, sql: dict):
    return config_file(folder, mounts=[{"path": "/", "type": "sqlfs", "durability": "none", "sql": sql}])


def exercise_concurrently(sql: dict, top: str) -> None:
    mount = [{"path": "/s", "type": "sqlfs", "durability": "none", "sql": sql}]
    with server(mounts=mount) as http, concurrent.futures.ThreadPoolExecutor(6) as threads:

        def work(number):
            path = f"/s/{top}{number}"
            assert http.request("POST", f"/api/v1/directories?path={path}")[0] == 201
            for i in range(3):
                assert http.request("PUT", f"/api/v1/files?path={path}/{i}", b"needle")[0] == 200
            assert http.json("POST", f"/api/v1/rename?path={path}", {"newPath": f"{path}m"})[0] == 200
            search = {"path": f"{path}m", "pattern": "needle", "recursive": True}
            assert http.json("POST", "/api/v1/grep", search)[1]["count"] == 3
            assert http.request("DELETE", f"/api/v1/files?path={path}m&recursive=true")[0] == 200

        list(threads.map(work, range(12)))


def test_every_pool_mode_of_pgbouncer_works(tmp_path, postgresql):
    # The last mode wipes the session after every transaction.
    modes = [[], ["pool_mode = transaction"], ["pool_mode = transaction", "server_reset_query_always = 1"]]
    for number, settings in enumerate(modes):
        with pgbouncer(tmp_path, postgresql, *settings) as pooled:
            exercise_concurrently(pooled, f"d{number}-")
            results, _ = python_calls(
                [["mount", "sqlfs", "/s", pooled], ["write", "/s/é", str(number)], ["read", "/s/é"]]
            )
            assert results[-1] == str(number), results
            assert "no such database" in try_ragfs("-c", sqlfs(tmp_path, {**pooled, "database": "x"}), "ls").stderr


def test_settings_apply_to_each_transaction_and_do_not_leak(tmp_path, postgresql):
    psql(postgresql, "ALTER ROLE ragfs SET default_transaction_isolation = 'serializable'")
    with pgbouncer(tmp_path, postgresql, "pool_mode = transaction", "default_pool_size = 1") as pooled:
        config = sqlfs(tmp_path, {**pooled, "busy_timeout_ms": 200})
        succeeds("-c", config, "write", "/f", "one")
        assert psql(pooled, "SHOW lock_timeout; SELECT count(*) FROM pg_prepared_statements") == "0\n0"
        with subprocess.Popen(
            psql_command(postgresql), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1
        ) as holder:
            holder.stdin.write("SELECT 1 FROM pg_advisory_lock(7261676673);\n")  # the tree lock
            assert holder.stdout.readline() == "1\n"
            assert "lock timeout" in try_ragfs("-c", config, "write", "/f", "two").stderr
            assert succeeds("-c", config, "cat", "/f") == "one"


def check_privileges(folder, writer: dict, reader: dict) -> None:
    script = "mkdir /d\nwrite /d/g two\nmv /d /e\ncat /e/g\nrm -r /e\n"
    assert succeeds("-c", sqlfs(folder, writer), "shell", stdin=script) == "two"
    config = sqlfs(folder, reader)
    assert succeeds("-c", config, "shell", stdin="cat /f\ngrep one\n") == "one/f:1:one\n"
    assert try_ragfs("-c", config, "write", "/f", "two").returncode == PERMISSION
    results, _ = python_calls([["mount", "sqlfs", "/s", reader], ["read", "/s/f"], ["write", "/s/f", "two"]])
    assert results[1] == "one" and errors(results) == [results[2]], results


def test_postgresql_users_need_no_ddl_rights(tmp_path, postgresql):
    succeeds("-c", sqlfs(tmp_path, postgresql), "write", "/f", "one")
    psql(
        postgresql,
        "CREATE USER writer; CREATE USER reader; CREATE USER stranger;"
        "GRANT SELECT, INSERT, UPDATE, DELETE ON files, file_parts, file_tree TO writer;"
        "GRANT SELECT ON files, file_parts, file_tree TO reader",
    )
    check_privileges(tmp_path, {**postgresql, "user": "writer"}, {**postgresql, "user": "reader"})
    psql(postgresql, "ALTER USER writer SET default_transaction_read_only = on")  # as on a standby
    assert succeeds("-c", sqlfs(tmp_path, {**postgresql, "user": "writer"}), "cat", "/f") == "one"
    message = try_ragfs("-c", sqlfs(tmp_path, {**postgresql, "user": "stranger"}), "ls").stderr
    assert "permission denied" in message and "not created by sqlfs" not in message


class Mariadb:
    """A server that checks privileges. `sql` has the parameters of a mount as its administrator."""

    def __init__(self, folder, port: int):
        self.client = ["mariadb", "--no-defaults", "-N", "-u", "root", "-S", folder / "socket"]
        self.sql = {"backend": "mariadb", "port": port, "user": "root", "database": "tree"}

    def run(self, statements: str) -> str:
        return run([*self.client, "-e", statements]).strip()


@contextlib.contextmanager
def mariadb_server(folder, *settings: str, with_users: bool = False):
    options = [
        "--no-defaults",
        f"--datadir={folder}/data",
        "--innodb-log-file-size=16M",
        "--innodb-use-native-aio=0",
        "--debug-no-sync",
        *(["--user=root"] if os.geteuid() == 0 else []),
    ]
    if with_users:
        run(["mariadb-install-db", *options, "--auth-root-authentication-method=normal", "--skip-test-db"])
    (folder / "data/tree").mkdir(parents=True)
    with reserved_port() as port:
        command = [
            "/usr/sbin/mariadbd",
            *options,
            *([] if with_users else ["--skip-grant-tables"]),
            f"--port={port}",
            "--bind-address=127.0.0.1",
            f"--socket={folder}/socket",
            "--skip-name-resolve",
            *settings,
        ]
        with database_server(command, ["test", "-S", folder / "socket"], signal.SIGKILL):
            yield Mariadb(folder, port)


def test_mariadb_users_need_no_ddl_rights(tmp_path):
    with mariadb_server(tmp_path, with_users=True) as mariadb:
        succeeds("-c", sqlfs(tmp_path, mariadb.sql), "write", "/f", "one")
        mariadb.run(
            "CREATE USER writer, reader; GRANT SELECT, INSERT, UPDATE, DELETE ON tree.* TO writer;"
            "GRANT SELECT ON tree.* TO reader"
        )
        check_privileges(tmp_path, {**mariadb.sql, "user": "writer"}, {**mariadb.sql, "user": "reader"})


def test_mariadb_needs_no_session_state(tmp_path):
    defaults = [
        "--autocommit=0",
        "--transaction-isolation=READ-UNCOMMITTED",
        "--character-set-server=gbk",
        "--sql-mode=NO_BACKSLASH_ESCAPES,ANSI_QUOTES",
    ]
    with mariadb_server(tmp_path, *defaults) as mariadb, ResettingProxy(mariadb.sql["port"]) as proxy:
        pooled = {**mariadb.sql, "port": proxy.port, "tls": "off", "busy_timeout_ms": 3_000}
        exercise_concurrently(pooled, "d")
        assert proxy.resets > 100
        config, awkward = sqlfs(tmp_path, pooled), "'\\\"?é€\\'; --"
        succeeds("-c", config, "write", f"/{awkward}", awkward)
        assert succeeds("-c", config, "cat", f"/{awkward}") == awkward

        mariadb.run(
            "USE tree; CREATE TABLE seen (secs INT); CREATE TRIGGER see AFTER INSERT ON files FOR EACH ROW "
            "INSERT INTO seen VALUES (@@innodb_lock_wait_timeout)"
        )
        succeeds("-c", config, "write", "/f", "committed")
        assert mariadb.run("SELECT secs FROM tree.seen") == "3"

        with subprocess.Popen(
            [*mariadb.client, "--unbuffered", "tree"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            bufsize=1,
        ) as other:
            other.stdin.write(
                "UPDATE files SET data = 'never committed' WHERE path = '/f'; INSERT INTO files (path, "
                "is_dir, mode, size, mod_time) VALUES ('/ghost', 1, 493, 0, 0); SELECT 1;\n"
            )
            assert other.stdout.readline() == "1\n"
            assert succeeds("-c", config, "cat", "/f") == "committed"
            assert "not found" in try_ragfs("-c", config, "mkdir", "/ghost/d").stderr, "nor does a transaction see it"


def test_max_allowed_packet_affects_only_the_large_file(tmp_path):
    with mariadb_server(tmp_path, "--max-allowed-packet=1M") as mariadb:
        results, _ = python_calls(
            [
                ["mount", "sqlfs", "/s", mariadb.sql],
                ["write", "/s/f", "old"],
                ["write", "/s/f", 2 << 20],
                ["write", "/s/fits", (1 << 19) - 4096],
                ["write_context", "/s/d", None, "x" * (2 << 20), "small"],
                ["read", "/s/d/.overview.md"],
                ["read", "/s/f"],
            ]
        )
        assert errors(results) == [results[2]] and "max_allowed_packet of 1048576" in results[2]["message"]
        assert results[-2:] == ["small", "old"], "the other files of a batch are written"
        mount = [{"path": "/s", "type": "sqlfs", "durability": "none", "sql": mariadb.sql}]
        with server(mounts=mount) as http:
            status, reply = http.json("PUT", "/api/v1/files?path=/s/f", b"x" * (2 << 20))
            assert status == 413 and "max_allowed_packet" in reply["error"]


def test_mariadb_uses_tls_as_configured(tmp_path):
    certificate, key = tmp_path / "cert.pem", tmp_path / "key.pem"
    run(
        [
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:P-256",
            "-nodes",
            "-subj",
            "/CN=localhost",
            "-addext",
            "subjectAltName=IP:127.0.0.1",
            "-keyout",
            key,
            "-out",
            certificate,
        ]
    )
    with mariadb_server(tmp_path, f"--ssl-cert={certificate}", f"--ssl-key={key}") as mariadb:

        def handshakes() -> int:
            return int(mariadb.run("SHOW GLOBAL STATUS LIKE 'Ssl_finished_accepts'").split()[1])

        first = handshakes()
        own = handshakes() - first  # the client program may use TLS too
        for sql, encrypted in (
            ({}, True),
            ({"tls": "require"}, True),
            ({"tls": "off"}, False),
            ({"tls": "verify", "ca_file": certificate}, True),
        ):
            before = handshakes()
            succeeds("-c", sqlfs(tmp_path, {**mariadb.sql, **sql}), "write", "/f", "x" * 100_000)
            assert (handshakes() - before > own) == encrypted, sql
        assert "TLS" in try_ragfs("-c", sqlfs(tmp_path, {**mariadb.sql, "tls": "verify"}), "ls").stderr


def test_mariadb_without_tls_is_rejected_if_tls_is_required(tmp_path):
    with mariadb_server(tmp_path, "--skip-ssl") as mariadb:
        succeeds("-c", sqlfs(tmp_path, mariadb.sql), "ls")
        for mode in ("require", "verify"):
            result = try_ragfs("-c", sqlfs(tmp_path, {**mariadb.sql, "tls": mode}), "ls")
            assert result.returncode != 0 and "does not support" in result.stderr, mode
