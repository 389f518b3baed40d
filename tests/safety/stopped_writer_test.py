"""A client that stops inside a transaction does not block the others, and health reports failing writes."""

import contextlib
import signal
import sqlite3
import subprocess
import time

import pytest

from harness.command import try_ragfs
from harness.database_servers import pgbouncer, psql_command
from harness.levels import full
from harness.server import Server
from harness.stalling_proxy import StallingProxy
from harness.support import wait_until

FILES = "/api/v1/files?path=/s"
LARGE = b"x" * (1 << 20) + b"MIDDLE" * 9 + b"x" * (3 << 20)


def serve(sql: dict, **changes) -> Server:
    sql = {**sql, **changes, **({"tls": "off"} if "port" in sql else {})}
    server = Server(mounts=[{"path": "/s", "type": "sqlfs", "durability": "none", "sql": sql}])
    assert server.url, server.start_error
    return server


def problems(server: Server) -> str:
    return " ".join(server.json("GET", "/health")[1]["problems"])


def doctor(*arguments) -> subprocess.CompletedProcess:
    return try_ragfs("doctor", *arguments)


@pytest.fixture(params=["postgresql", "pgbouncer", full("mariadb")])
def database(request, tmp_path):
    if request.param != "pgbouncer":
        yield request.getfixturevalue(request.param)
        return
    with pgbouncer(tmp_path, request.getfixturevalue("postgresql"), "pool_mode = transaction") as pooled:
        yield pooled


@pytest.mark.integration
@pytest.mark.parametrize(
    "database, step",
    [
        full("postgresql", "rename"),
        full("postgresql", "sending"),
        ("postgresql", "receiving"),
        ("pgbouncer", "rename"),
        full("pgbouncer", "sending"),
        full("pgbouncer", "receiving"),
        full("mariadb", "rename"),
        full("mariadb", "sending"),
        full("mariadb", "receiving"),
    ],
    indirect=["database"],
)
def test_writes_resume_after_a_client_stops(database, step):
    proxy = StallingProxy(database["port"])
    middle = b"MIDDLE".hex().encode() if database["backend"] == "mariadb" else b"MIDDLE"
    trigger, *request = {
        "rename": (b"UPDATE files SET path", "POST", "/api/v1/rename?path=/s/f", '{"newPath": "/s/lost"}'),
        "sending": (middle, "PUT", f"{FILES}/f", LARGE),
        "receiving": (b"length(data)", "PUT", f"{FILES}/f&append=true", b"lost"),
    }[step]
    with serve(database, busy_timeout_ms=60_000) as other, serve(database, port=proxy.port) as stopped:
        content = bytes((5 << 20) - 10)
        assert other.request("PUT", f"{FILES}/f", content)[0] == 200
        assert stopped.request("PUT", f"{FILES}/first", b"")[0] == 200  # the first write also reads a file
        proxy.stall_at(trigger)
        with contextlib.closing(stopped.connection()) as connection:
            connection.request(*request)
            assert proxy.stalled.wait(60)
            stopped.process.send_signal(signal.SIGSTOP)
            if step == "receiving":
                proxy.release()
            start = time.monotonic()
            status, reply = other.json("POST", "/api/v1/rename?path=/s/f", {"newPath": "/s/g"})
            seconds = time.monotonic() - start
            stopped.stop(signal.SIGKILL)
        print(f"blocked for {seconds:.1f} s")
        assert status == 200 and 1 < seconds < 15, reply
        assert other.request("GET", f"{FILES}/g")[2] == content


@pytest.mark.integration
def test_a_commit_without_a_reply_has_an_unknown_outcome(database):
    proxy = StallingProxy(database["port"])
    with serve(database, port=proxy.port) as server:
        assert server.request("PUT", f"{FILES}/f", b"a")[0] == 200
        proxy.cut_reply_to = b"UPDATE files SET size"
        assert server.request("PUT", f"{FILES}/f&append=true", b"b")[0] == 200, "the transaction is repeated"
        assert proxy.cut_reply_to is None
        proxy.cut_reply_to = b"\3COMMIT" if database["backend"] == "mariadb" else b"COMMIT\0"
        status, reply = server.json("PUT", f"{FILES}/f&append=true", b"c")
        assert status == 504 and "unknown" in reply["error"], reply
        assert server.request("GET", f"{FILES}/f")[2] == b"abc"


def assert_reports_failing_writes(server: Server) -> None:
    assert wait_until(lambda: "writes are failing" in problems(server))
    assert server.request("GET", "/ready")[0] == 200
    result = doctor("--server", server.url)
    assert result.returncode != 0 and "writes are failing" in result.stdout, result


@pytest.mark.integration
def test_health_shows_a_lock_of_another_program(postgresql):
    with (
        serve(postgresql) as server,
        subprocess.Popen(
            psql_command(postgresql), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1
        ) as holder,
    ):
        holder.stdin.write("SELECT 1 FROM pg_advisory_lock(7261676673);\n")  # the tree lock
        assert holder.stdout.readline() == "1\n"
        assert_reports_failing_writes(server)
        server.stop()
        result = doctor("-c", server.config)
        assert result.returncode != 0 and "writes are failing" in result.stdout, result


@pytest.mark.integration
def test_health_shows_a_locked_sqlite_file(tmp_path):
    with serve({"db_path": f"{tmp_path}/db"}) as server:
        with contextlib.closing(sqlite3.connect(tmp_path / "db")) as holder:
            holder.execute("BEGIN IMMEDIATE")
            assert_reports_failing_writes(server)
        assert wait_until(lambda: not problems(server))


def test_health_shows_storage_that_rejects_writes(redis):
    mounts = [{"path": "/s", "type": "queuefs", "queue": {"in_redis": True}}]
    with Server(mounts=mounts, cache={"redis": {"endpoints": [redis.url]}}) as server:
        assert server.request("POST", "/api/v1/directories?path=/s/q")[0] == 201
        redis.succeed("CONFIG", "SET", "maxmemory", "1")
        for _ in range(3):
            assert server.request("PUT", "/api/v1/files?path=/local/missing/f", b"x")[0] == 404
            assert server.request("PUT", f"{FILES}/q/enqueue", b"x")[0] >= 500
        assert_reports_failing_writes(server)
        assert "/local" not in problems(server), "the mistakes of a client do not count"
        redis.succeed("CONFIG", "SET", "maxmemory", "0")
        assert server.request("PUT", f"{FILES}/q/enqueue", b"x")[0] == 200
        assert wait_until(lambda: not problems(server), 20)
