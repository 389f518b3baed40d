"""Upgrades the Python module of the previous release with its backup, and returns, as in docs/operations/upgrade.md."""

import pytest

from harness.mirrored import assert_converges, command, files_of
from harness.previous_release import build_previous_release

pytestmark = pytest.mark.full

CONTEXT = {"account_id": "default"}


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

    old = start(*pair, module=old_module)
    assert old("read", "/local/default/changed", 0, -1, False, CONTEXT) == b"CHANGED"
    old("store", "/local/default/changed", b"again")
    old("rm", "/local/default/kept")
    assert_converges(*pair)
    old.wait_until_healthy()
    old.stop()

    command(pair, "backup", "restore", "/local/default/kept")  # from the trash of the old version
    assert files_of(pair[0])["default/kept"] == b"kept"
    command(pair, "backup", "verify")


@pytest.mark.parametrize("pair", ["local-s3", "s3-local"], indirect=True)
def test_both_versions_copy_to_one_backup(pair, start):
    old = start(*pair, module=build_previous_release().parent)
    old("store", "/local/default/0", b"first")
    old.wait_until_copied()
    new = start(*pair)
    for number, process in enumerate([new, old] * 3):
        process("mv", f"/local/default/{number}", f"/local/default/{number + 1}")
        process("store", "/local/default/shared", bytes([number]))
        assert_converges(*pair)
    for process in (old, new):
        process.wait_until_healthy()
        process.stop()
    command(pair, "backup", "verify")
