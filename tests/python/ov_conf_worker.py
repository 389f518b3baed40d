"""Starts a client from an ov.conf with OpenViking's own code, on whichever module is first in the search path.

Reads one call per line, as a JSON list of a function's name and its arguments. Answers with a JSON object that has
"value" or "error". Anything else that OpenViking or a module prints goes to the standard error.
"""

import json
import os
import sys
from pathlib import Path

from harness import upstream

REPLIES = os.fdopen(os.dup(1), "w", buffering=1)
os.dup2(2, 1)
upstream.stub_missing_imports()

from openviking.utils import agfs_utils  # noqa: E402
from openviking_cli.utils.config.config_loader import load_json_config  # noqa: E402
from openviking_cli.utils.config.open_viking_config import OpenVikingConfig  # noqa: E402

CTX = {"account_id": "a"}


class Calls:
    def __init__(self) -> None:
        self._client = None

    def start(self, file: str) -> dict:
        """Returns the settings that OpenViking has passed to the module."""
        os.chdir(Path(file).parent)
        os.environ["OPENVIKING_CONFIG_FILE"] = file
        config = OpenVikingConfig.from_dict(load_json_config(Path(file)))
        binding, _ = agfs_utils.build_runtime_ragfs_binding_config(config)
        self._client = agfs_utils.create_agfs_client(binding, git_config=config.git)
        plugins = agfs_utils._generate_plugin_config(binding.agfs, Path(binding.agfs.path))
        mount = next(plugin["config"] for plugin in plugins.values() if plugin["path"] == "/local")
        is_ours = hasattr(self._client, "cache_stats")
        return binding.to_binding_dict() | {"encryption": binding.encryption_enabled(), "mount": mount, "ours": is_ours}

    def write(self, path: str, text: str) -> None:
        self._client.ensure_parent_dirs(path, ctx=CTX)
        self._client.write(path, text.encode(), ctx=CTX)

    def read(self, path: str) -> str:
        return self._client.read(path, ctx=CTX).decode()

    def lock(self, path: str) -> dict:
        return self._client.pathlock_acquire_tree(CTX, path, 0.0)

    def unlock(self, lease: dict) -> None:
        self._client.pathlock_release(CTX, lease)

    def snapshots(self) -> list:
        return self._client.git_commit(account="a", branch="main", message="m", author_name="N", author_email="n@e")

    def stop(self) -> None:
        client, self._client = self._client, None
        if client is not None:
            for mount in client.mounts():
                client.unmount(mount["path"])
            client.close()


calls = Calls()
for line in sys.stdin:
    name, *arguments = json.loads(line)
    try:
        reply = {"value": getattr(calls, name)(*arguments)}
    except Exception as error:
        reply = {"error": f"{type(error).__name__}: {error}"}
    print(json.dumps(reply), file=REPLIES)
