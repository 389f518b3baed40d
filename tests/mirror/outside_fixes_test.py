"""Invalidating a path that another program has changed also updates the backup."""

import contextlib

import pytest

from harness.command import ragfs, ragfs_json
from harness.config import agfs_config, local_mount, write_config
from harness.mirrored import TIMEOUT_S, command
from harness.roots import make_tree, read_tree
from harness.server import Server
from harness.support import wait_until


def check_restore(config, tmp_path):
    assert wait_until(lambda: (tmp_path / "copy/d/f").read_bytes() == b"fixed!", TIMEOUT_S)
    assert b"broken" in read_tree(tmp_path / "copy/.ragfs-trash").values()
    ragfs(*config, "rm", "/m/d/f")
    assert ragfs_json(*config, "backup", "restore", "/m/d/f")["restored"] == 1
    assert (tmp_path / "data/d/f").read_bytes() == b"fixed!"


@pytest.mark.parametrize("path", ["/m/d/f", "/m/d", "/"], ids=["file", "directory", "root"])
@pytest.mark.parametrize("way", ["no_process", "no_cache", "shell", "control_socket", "http"])
def test_a_restore_returns_the_fixed_file(way, path, tmp_path):
    make_tree(tmp_path, {"data/d/f": b"broken", "copy": None})
    mount = local_mount("data", "/m", backups=[{"name": "b", "type": "localfs", "local_dir": "copy"}])
    settings = agfs_config(mounts=[mount], cache={"enabled": way != "no_cache"})
    config = ("-c", write_config(tmp_path / "ragfs.yaml", settings))
    ragfs(*config, "backup", "verify", "--repair")
    with contextlib.ExitStack() as stack:
        if way in ("control_socket", "http"):
            server = stack.enter_context(Server.of(*config))
            assert wait_until(lambda: "action=backup_compared" in server.stderr())  # the comparison at its start
        (tmp_path / "data/d/f").write_bytes(b"fixed!")
        if way == "shell":
            ragfs(*config, "shell", stdin=f"cache invalidate {path}")
        elif way == "http":
            server.succeed("POST", "/api/v1/cache/invalidate", {"path": path})
        else:
            done = ragfs(*config, "cache", "invalidate", path)
            assert ("updating only the backups" in done.stderr) == (way == "no_process")
        check_restore(config, tmp_path)


@pytest.mark.integration
@pytest.mark.parametrize("pair", ["s3-local", "local-s3"], indirect=True)
def test_the_module_copies_what_it_invalidates(pair, start):
    primary, backup = pair
    process = start(primary, backup)
    process("write", "/local/f", b"broken")
    process.wait_until_copied()
    primary.put("f", b"fixed!")
    process("cache_invalidate", "/local/f")
    process.wait_until_copied()
    assert backup.get("f") == b"fixed!"
    primary.put("f", b"again!")
    command(pair, "cache", "invalidate", "/local")  # through the module's control socket
    process.wait_until_copied()
    assert backup.get("f") == b"again!"
