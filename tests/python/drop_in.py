"""OpenViking's package in a virtual environment, to which a test can add our module."""

import json
import os
import shutil
import subprocess
import venv
from pathlib import Path

from harness import upstream
from harness.command import PROGRAM
from harness.support import TESTS, installed_tool, run
from harness.workers import OURS

CONFIG = 3  # an exit code
# Opens the storage as openviking-server does, prints a file and replaces it with the argument.
SERVER = f"""
import json, logging, os, sys
sys.path.append({str(TESTS)!r})
from harness import upstream
upstream.stub_missing_imports()
from openviking.utils.agfs_utils import build_runtime_ragfs_binding_config, create_agfs_client
from openviking_cli.utils.config import get_openviking_config
client = create_agfs_client(build_runtime_ragfs_binding_config(get_openviking_config())[0])
print("found", client.read("/local/a/f").decode())
client.write("/local/a/f", sys.argv[1].encode())
assert client.read("/local/a/f") == sys.argv[1].encode()
exec(sys.argv[2] if sys.argv[2:] else "")
client.close()
"""


class Installation:
    """A virtual environment with OpenViking's package, an ov.conf, and a workspace that does not exist yet."""

    def __init__(self, folder: Path, package: Path | None = None):
        self.folder, self.bin, self.conf = folder, folder / "my venv" / "bin", folder / "ov.conf"
        venv.create(self.bin.parent, symlinks=True)
        (self.packages,) = self.bin.parent.glob("lib/python3*/site-packages")
        (dependencies,) = installed_tool("venv").glob("lib/python3*/site-packages")
        (self.packages / "openviking.pth").write_text(f"{package or upstream.package()}\n{dependencies}\n")
        server = self.bin / "openviking-server"
        server.write_text(f"#!/bin/sh\n'''exec' \"{self.bin}/python3\" \"$0\" \"$@\"\n' '''{SERVER}")  # as pip does
        server.chmod(0o755)
        shutil.copy(PROGRAM, self.bin)
        self.configure()

    def configure(self, agfs: dict | None = None, **sections) -> None:
        storage = {"workspace": str(self.folder / "data"), "agfs": agfs or {}}
        self.conf.write_text(json.dumps({"storage": storage, **sections}))

    def install(self) -> Path:
        """Returns the directory of the package ragfs_python."""
        for name in ("ragfs_asyncio", "ragfs_python"):
            shutil.copytree(OURS / name, self.packages / name, dirs_exist_ok=True)
        return self.packages / "ragfs_python"

    def serve(self, new_content: str) -> str:
        return run(
            [self.bin / "openviking-server", new_content],
            cwd=self.folder,
            env={"OPENVIKING_CONFIG_FILE": str(self.conf), "HOME": str(self.folder)},
        )

    def doctor(self, code: int = 0, program: Path | None = None, **env: str) -> str:
        result = subprocess.run(
            [program or self.bin / "ragfs", "doctor", "--config", self.conf],
            capture_output=True,
            text=True,
            env={**os.environ, "HOME": str(self.folder), **env},
            check=False,
        )
        assert result.returncode == code, result.stdout + result.stderr
        return result.stdout
