"""A redis-server of a test's own, on a free loopback port; it ends with the `with` block."""

import contextlib
import os
import re
import signal
import subprocess
import tempfile
import time

from support import reserved_port, wait_until


class RedisServer:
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
        """With what SAVE has written, if anything."""
        self.process = subprocess.Popen(["redis-server", "--port", str(self.port), "--bind", "127.0.0.1", "--save", "",
                                         "--dir", self.dir, "--enable-debug-command", "local"],
                                        stdout=subprocess.DEVNULL)
        if not wait_until(lambda: self.cli("PING") == "PONG"):
            self.kill()
            raise RuntimeError("redis-server does not answer")

    def want_password(self, password: str) -> None:
        self.cli("CONFIG", "SET", "requirepass", password)
        self.password = password

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def stop(self) -> None:
        self.process.send_signal(signal.SIGSTOP)

    def go_on(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def sleep(self, seconds: float) -> subprocess.Popen:
        """Busy with nothing for so long; the command that it answers then."""
        sleeps = subprocess.Popen(["redis-cli", "-p", str(self.port), "DEBUG", "SLEEP", str(seconds)],
                                  stdout=subprocess.PIPE, text=True)
        time.sleep(0.1)
        return sleeps

    def cli(self, *words: str) -> str:
        """What redis-cli prints for a command, without its last line end."""
        done = subprocess.run(["redis-cli", "-p", str(self.port), *words], capture_output=True, text=True, check=False,
                              env={**os.environ, "REDISCLI_AUTH": self.password} if self.password else None)
        return done.stdout.strip()

    def calls(self, command: str) -> int:
        """How often the server was given a command."""
        found = re.search(rf"cmdstat_{command}:calls=(\d+)", self.cli("INFO", "commandstats"))
        return int(found.group(1)) if found else 0
