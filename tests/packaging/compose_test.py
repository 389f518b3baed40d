"""Runs the commands, secrets and configuration of the Compose example as local processes, without Docker."""

import contextlib
import json
import re
import shutil
import signal
import socket
import ssl
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from harness.command import PROGRAM
from harness.support import ROOT, ServerProcess, installed_tool, reserved_port, run, wait_until

WEED_PORTS = [f"{service}.port{suffix}" for service in ("master", "volume", "filer", "s3") for suffix in ("", ".grpc")]


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Example:
    """A copy of the example, whose host names and paths are replaced with loopback ports and private directories."""

    def __init__(self, folder: Path, stack: contextlib.ExitStack):
        import yaml  # not installed yet when the build lists the tests

        self.folder, self.stack = folder / "compose", stack
        shutil.copytree(ROOT / "deploy/compose", self.folder, ignore=shutil.ignore_patterns("secrets"))
        run([self.folder / "create_secrets.sh"])
        self.compose = yaml.safe_load((self.folder / "compose.yaml").read_text())
        self.services = self.compose["services"]
        self.ports = {name: stack.enter_context(reserved_port()) for name in [*self.services, *WEED_PORTS]}
        self.token = (self.folder / "secrets/token").read_text().strip()
        self.tls = ssl.create_default_context(cafile=self.folder / "secrets/tls_certificate")

    def localize(self, service: str, text: str) -> str:
        def secret(match: re.Match) -> str:
            assert match[1] in self.services[service]["secrets"], f"{service} does not get the secret {match[1]}"
            return str(self.folder / self.compose["secrets"][match[1]]["file"])

        (self.folder / service).mkdir(exist_ok=True)
        for old, new in {
            "/data": self.folder / service,
            "/var/lib/ragfs": self.folder / service,
            "$$": "$",
            "//s3:8333": f"//127.0.0.1:{self.ports['s3.port']}",
            "//valkey:6379": f"//127.0.0.1:{self.ports['valkey']}",
            "0.0.0.0:8080": f"127.0.0.1:{self.ports[service]}",
            "0.0.0.0": "127.0.0.1",
        }.items():
            text = text.replace(old, str(new))
        return re.sub(r"/run/secrets/(\w+)", secret, text)

    def command(self, service: str, key: str = "command") -> list[str]:
        return [self.localize(service, word) for word in self.services[service][key]]

    def start_storage(self) -> None:
        program, *arguments = self.command("valkey")
        self.stack.enter_context(
            ServerProcess(
                [
                    installed_tool(f"servers/bin/{program}"),
                    *arguments,
                    "--bind",
                    "127.0.0.1",
                    "--dir",
                    self.folder,
                    "--port",
                    str(self.ports["valkey"]),
                ],
                lambda: listens(self.ports["valkey"]),
            )
        )
        for name in WEED_PORTS:  # SeaweedFS ignores TMPDIR for its sockets
            file = Path(f"/tmp/seaweedfs-{name.replace('.port', '').replace('.', '-')}-{self.ports[name]}.sock")
            self.stack.callback(file.unlink, missing_ok=True)
        weed = self.stack.enter_context(
            subprocess.Popen(
                [
                    installed_tool("servers/bin/weed"),
                    *self.command("s3"),
                    *(f"-{name}={self.ports[name]}" for name in WEED_PORTS),
                ],
                env={"HOME": self.folder, **self.services["s3"]["environment"]},
            )
        )
        self.stack.callback(weed.kill)

    def start_server(self, service: str) -> None:
        config = self.folder / f"{service}.yaml"
        config.write_text(self.localize(service, (self.folder / self.compose["configs"]["ragfs"]["file"]).read_text()))
        self.stack.enter_context(
            ServerProcess([PROGRAM, "--config", config, "serve"], lambda: listens(self.ports[service]), signal.SIGTERM)
        )

    def request(self, service: str, route: str, body: bytes | None = None, token: str | None = None) -> bytes:
        request = urllib.request.Request(
            f"https://127.0.0.1:{self.ports[service]}/api/v1/{route}",
            body,
            {"Authorization": f"Bearer {token or self.token}"},
            method="GET" if body is None else "PUT",
        )
        with urllib.request.urlopen(request, context=self.tls, timeout=120) as response:
            return response.read()

    def coordination_mode(self, service: str) -> str:
        self.request(service, "directories?path=/")  # an idle mount does not read the epoch record
        return json.loads(self.request(service, "cache/stats"))["coordination"]["/"]["mode"]


@pytest.mark.integration
def test_two_servers_share_the_bucket_and_require_credentials(tmp_path):
    with contextlib.ExitStack() as stack:
        example = Example(tmp_path, stack)
        run([example.folder / "create_secrets.sh"])  # must keep the token that the example has read
        assert (example.folder / "secrets").stat().st_mode & 0o077 == 0
        example.start_storage()
        for _ in range(2):  # every `docker compose up` runs it
            run(example.command("create-bucket", "entrypoint"))
        for service in ("ragfs-1", "ragfs-2"):
            example.start_server(service)
            # SeaweedFS allocates its volumes at the first write, which is that of the epoch record.
            assert wait_until(lambda: example.coordination_mode(service) == "redis")

        def reads_from_cache(service: str, expected: bytes) -> bool:
            def hits() -> int:
                stats = json.loads(example.request(service, "cache/stats"))
                return stats["hits"]

            before = hits()
            assert example.request(service, "files?path=/note.md") == expected
            return hits() > before

        for writer, reader, text in (
            ("ragfs-1", "ragfs-2", b"one"),
            ("ragfs-1", "ragfs-2", b"two"),
            ("ragfs-2", "ragfs-1", b"three"),
        ):
            example.request(writer, "files?path=/note.md", text)
            assert wait_until(lambda: reads_from_cache(reader, text))
        # The processes run on one host here, but containers share no memory.
        assert example.coordination_mode("ragfs-1") == "redis"

        with pytest.raises(urllib.error.HTTPError, match="401"):
            example.request("ragfs-1", "files?path=/note.md", token="0" * 48)
        with pytest.raises(urllib.error.HTTPError, match="403"):
            urllib.request.urlopen(f"http://127.0.0.1:{example.ports['s3.port']}/context/note.md", timeout=120)
        valkey_cli = [installed_tool("servers/bin/valkey-cli"), "-p", str(example.ports["valkey"])]
        assert "NOAUTH" in run([*valkey_cli, "PING"])
