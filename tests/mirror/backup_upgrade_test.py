"""Upgrades the Python module of the previous release with its backup, and returns, as in docs/operations/upgrade.md."""

import shutil

import pytest

from harness.mirrored import Directory, assert_converges, command, files_of
from harness.previous_release import build_previous_release

pytestmark = pytest.mark.full

CONTEXT = {"account_id": "default"}


def delete_mirror_state(primary) -> None:
    if isinstance(primary, Directory):
        shutil.rmtree(primary.path / ".ragfs-mirror")
        return
    for name in primary.names():
        if name.startswith(".ragfs-mirror/"):
            primary.delete(name)


@pytest.mark.parametrize("pair", ["local-s3", "s3-local", "encrypted_local-encrypted_local"], indirect=True)
def test_module_takes_over_the_files_and_the_backup(pair, start):
    old_module = build_previous_release().parent
    old = start(*pair, module=old_module)
    for name in ("kept", "changed", "removed"):
        old("store", f"/local/default/{name}", name.encode())
    assert_converges(*pair)
    old.stop()

    new = start(*pair)
    assert new("read", "/local/default/kept", 0, -1, False, CONTEXT) == b"kept"
    new("store", "/local/default/changed", b"CHANGED")
    new("rm", "/local/default/removed")
    assert_converges(*pair)
    new.wait_until_healthy()
    new.stop()
    command(pair, "backup", "verify")
    command(pair, "backup", "restore", "/local/default/removed")  # from the trash
    assert files_of(pair[0])["default/removed"] == b"removed"

    delete_mirror_state(pair[0])
    pair[1] = Directory(pair[1].encrypted)
    old = start(*pair, module=old_module)
    assert old("read", "/local/default/changed", 0, -1, False, CONTEXT) == b"CHANGED"
    old("store", "/local/default/changed", b"again")
    assert_converges(*pair)
    old.stop()
