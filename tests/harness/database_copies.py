"""Copies and restores the servers of database_servers.py with their own tools."""

import contextlib
import shutil
import signal
import subprocess
from pathlib import Path

from harness.database_servers import Database, database_server, psql, psql_command
from harness.support import reserved_port, run, wait_until


class Postgresql:
    def __init__(self, database: Database):
        self.database, self.command = database, database.process.command
        at = self.command.index("-D")
        *self.as_owner, postgres = self.command[:at]
        self.programs, self.data = postgres.parent, self.command[at + 1]
        self.address = ["-h", "127.0.0.1", "-p", str(database["port"]), "-U", database["user"]]

    def back_up(self) -> Path:
        """Returns a copy of the data directory. It starts as a standby that receives nothing."""
        copy = self.data.with_name("copy")
        run(
            [*self.as_owner, self.programs / "pg_basebackup", *self.address, "-D", copy, "-c", "fast", "--no-sync"],
            cwd="/",
        )
        (copy / "standby.signal").touch()
        return copy

    @contextlib.contextmanager
    def serve(self, data: Path, port: int):
        parameters = {**self.database, "port": port}
        with database_server(
            [*self.command, "-D", data, f"--port={port}"],
            [*psql_command(parameters), "-c", "SELECT 1"],
            signal.SIGQUIT,
            **parameters,
        ) as started:
            assert psql(started, "SELECT pg_promote()") == "t"
            yield started

    def dump(self) -> bytes:
        return subprocess.check_output([self.programs / "pg_dump", *self.address, "--clean", "--if-exists", "postgres"])

    def load(self, statements: bytes, name: str = "postgres") -> None:
        subprocess.check_output(
            [self.programs / "psql", "-Xq", "-vON_ERROR_STOP=1", *self.address, name], input=statements
        )


class Mariadb:
    def __init__(self, database: Database):
        self.database, self.command = database, database.process.command
        self.data = Path(next(word for word in self.command if word.startswith("--datadir=")).partition("=")[2])
        self.address = self.address_of(database["port"])
        # A killed server leaves its socket behind, which therefore does not show that the next one is ready.
        database.process.is_ready = lambda: (
            subprocess.run(["mariadb", *self.address, "-e", "DO 1"], check=False, capture_output=True).returncode == 0
        )
        # A new data directory cannot be recovered before its first orderly shutdown.
        self.restart()

    def restart(self) -> None:
        """Shuts the server down in order, and starts `command` again."""
        server = self.database.process
        assert wait_until(server.is_ready)  # SIGTERM can deadlock a server that is still starting
        server.process.terminate()
        server.process.wait(timeout=120)
        server.start()

    @staticmethod
    def address_of(port: int) -> list[str]:
        return ["--no-defaults", "-h", "127.0.0.1", "-P", str(port)]

    def back_up(self) -> Path:
        """Returns a copy of the data directory, like a snapshot of its volume."""
        self.database.process.process.send_signal(signal.SIGSTOP)
        copy = shutil.copytree(self.data, self.data.with_name("copy"), ignore=shutil.ignore_patterns("socket"))
        self.database.process.process.send_signal(signal.SIGCONT)
        return copy

    def serve(self, data: Path, port: int):
        return database_server(
            [*self.command, f"--datadir={data}", f"--socket={data}/socket", f"--port={port}"],
            ["mariadb", *self.address_of(port), "-e", "DO 1"],
            signal.SIGKILL,
            **{**self.database, "port": port},
        )

    def dump(self) -> bytes:
        return subprocess.check_output(["mariadb-dump", *self.address, "--skip-triggers", "tree"])

    def load(self, statements: bytes, name: str = "tree") -> None:
        subprocess.check_output(["mariadb", *self.address, name], input=statements)


@contextlib.contextmanager
def running_copy(server: Postgresql | Mariadb):
    """Yields the parameters of a mount of a second server that has the present data of `server`."""
    with reserved_port() as port, server.serve(server.back_up(), port) as copy:
        yield copy
