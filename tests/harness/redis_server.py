"""A private Redis or Valkey server on a free loopback port. It is killed at the end of the `with` block."""

import contextlib
import os
import re
import signal
import socket
import subprocess
import tempfile
from pathlib import Path

from harness.support import installed_tool, reserved_port, wait_until


class RedisServer:
    def __init__(self, *arguments: str, config: str = "", is_valkey: bool = False):
        """`arguments` are further options of the server. `config` is the text of its configuration file."""
        self._program = installed_tool("servers/bin/valkey-server") if is_valkey else "redis-server"
        self._arguments, self._config = arguments, config

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            self.port = stack.enter_context(reserved_port())
            self.dir = stack.enter_context(tempfile.TemporaryDirectory())
            self.url, self.password = f"redis://127.0.0.1:{self.port}", ""
            self.start()
            self.resources = stack.pop_all()
        return self

    def __exit__(self, *_error):
        self.kill()
        self.resources.close()

    def start(self) -> None:
        """Starts the server. It loads the last snapshot that SAVE wrote, if there is one."""
        config = Path(self.dir, "redis.conf")
        config.write_text(self._config)
        self.process = subprocess.Popen(
            [
                self._program,
                config,
                "--port",
                str(self.port),
                "--bind",
                "127.0.0.1",
                "--save",
                "",
                "--dir",
                self.dir,
                "--enable-debug-command",
                "local",
                *self._arguments,
            ],
            stdout=subprocess.DEVNULL,
        )
        if not wait_until(lambda: self.cli("PING") == "PONG"):
            self.kill()
            raise RuntimeError(f"{self._program} did not respond to PING")

    def require_password(self, password: str) -> None:
        self.succeed("CONFIG", "SET", "requirepass", password)
        self.password = password

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def suspend(self) -> None:
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def sleep(self, seconds: float) -> socket.socket:
        """Blocks the server for `seconds`, ahead of later commands. Returns the connection that gets the reply."""
        connection = socket.create_connection(("127.0.0.1", self.port))
        connection.sendall(b"PING\r\n")
        assert connection.recv(100) == b"+PONG\r\n"  # the server has accepted the connection
        connection.sendall(f"DEBUG SLEEP {seconds}\r\n".encode())
        return connection

    def cli(self, *arguments: str) -> str:
        """Runs a command with redis-cli and returns its stripped output."""
        result = subprocess.run(
            ["redis-cli", "-p", str(self.port), *arguments],
            capture_output=True,
            text=True,
            check=False,
            env={**os.environ, "REDISCLI_AUTH": self.password} if self.password else None,
        )
        return result.stdout.strip()

    def succeed(self, *arguments: str) -> None:
        """Runs a command whose reply must be OK."""
        reply = self.cli(*arguments)
        assert reply == "OK", f"{arguments}: {reply}"

    def calls(self, command: str) -> int:
        """Returns how many times the server has executed `command`."""
        found = re.search(rf"cmdstat_{command}:calls=(\d+)", self.cli("INFO", "commandstats"))
        return int(found.group(1)) if found else 0
