"""The errors that `ragfs mount` reports before it mounts. These tests need no /dev/fuse."""

import pytest

from harness.command import try_ragfs

NOT_FOUND, USAGE, CONFIG, CONFLICT = 1, 2, 3, 8  # exit codes
CASES = {
    "missing": ("--root tree mount absent", NOT_FOUND, "mkdir"),
    "file": ("--root tree mount used/file", CONFLICT, "used/file"),
    "not_empty": ("--root tree mount --background used", CONFLICT, "empty directory"),
    "inside_storage": ("--root tree mount tree/inner", USAGE, "inside the storage"),
    "link_into_storage": ("--root tree mount link", USAGE, "inside the storage"),
    "database_inside": ("--root sqlite:empty/tree.db mount empty", USAGE, "inside the mount point"),
    "staging_inside": ("--root tree mount --staging-dir empty/staging empty", USAGE, "inside the mount point"),
    "cache_inside": ("--root tree --cache-dir empty/cache mount empty", USAGE, "inside the mount point"),
    "both_modes": ("--root tree mount -o noexec,ro empty --read-write", USAGE, "not both"),
    "suid": ("--root tree mount -o suid empty", USAGE, "suid"),
    "mode": ("--root tree mount --file-mode 648 empty", USAGE, "octal"),
    "fstab_owner": ("sqlite:tree.db empty -o rw,uid=-1", USAGE, "expected a number"),
    "timeout": ("--root tree --timeout 1 mount empty", USAGE, "no effect"),
    "fstab_typo": ("sqlite:tree.db empty -o rw,alow_other,dev,suid", USAGE, "allow-other"),
    "fstab_value": ("sqlite:tree.db empty -o rw,staging_dir=empty/a_b", USAGE, "empty/a_b, which is inside"),
    "fstab_config": ("/absent.yaml empty -o rw", CONFIG, "/absent.yaml"),
}


@pytest.mark.parametrize(("arguments", "code", "message"), CASES.values(), ids=CASES)
def test_error_names_the_cause(tmp_path, arguments, code, message):
    for name in ("tree/inner", "empty", "used"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "used/file").touch()
    (tmp_path / "link").symlink_to("tree/inner")
    result = try_ragfs(*arguments.split(), cwd=tmp_path)
    assert result.returncode == code and message in result.stderr, result
    assert not list((tmp_path / "empty").iterdir())
