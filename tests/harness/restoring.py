"""Support for the tests of commands that read a backup while it changes or fails."""

import contextlib
import copy
import os
import subprocess
import tempfile
from pathlib import Path

from harness.command import PROGRAM
from harness.config import agfs_config, write_config
from harness.mirrored import ROOT_KEY, Prefix
from harness.s3_proxy import S3Proxy
from harness.s3_servers import KEY, SECRET


@contextlib.contextmanager
def through_proxy(prefix: Prefix, minio: str, handler):
    """Yields the same storage, which RAGFS reaches through an S3Proxy with `handler`."""
    with S3Proxy(minio, handler) as proxy:
        proxied = copy.deepcopy(prefix, {id(prefix.link): prefix.link})
        proxied.parameters["endpoint"] = proxied.settings["s3"]["endpoint"] = proxy.url
        yield proxied


@contextlib.contextmanager
def running_restore(primary, backup, *arguments):
    """Yields the process of `ragfs backup restore`. Its standard output is a pipe that also has its errors."""
    item = {"name": backup.name, "type": backup.plugin, **backup.settings}
    settings = {"mounts": [{"path": "/local", "type": primary.plugin, **primary.settings, "backups": [item]}]}
    if primary.encrypted:
        item["encrypted"] = backup.encrypted
        settings["encryption"] = {"root_key_env": "ROOT_KEY"}
    env = os.environ | {"ROOT_KEY": ROOT_KEY.hex(), "AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as config:
        write_config(Path(config.name), agfs_config(**settings))
        command = [PROGRAM, "-c", config.name, "backup", "restore", *arguments]
        with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
            try:
                yield process
            finally:
                process.kill()
