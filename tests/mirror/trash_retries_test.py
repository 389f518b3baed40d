"""A step that a backup refuses leaves at most one copy in the trash, however many processes retry it."""

import contextlib

import pytest

from harness.mirrored import command, files_of
from harness.s3_deployed import objects_below, session
from harness.support import run

pytestmark = pytest.mark.integration


@contextlib.contextmanager
def protected(backup, minio: str, monkeypatch):
    """Nothing in the backup's directory `dir` can be changed. In S3, the credentials may delete nothing at all."""
    if backup.plugin == "localfs":
        run(["chattr", "-R", "+i", backup.path / "dir"])
        try:
            yield
        finally:
            run(["chattr", "-R", "-i", backup.path / "dir"])
        return
    keys = session(
        minio,
        {"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::*"},
        {"Effect": "Deny", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::*"},
        {"Effect": "Deny", "Action": "s3:PutObject", "Resource": f"arn:aws:s3:::tree/{backup.name}/dir/*"},
    )
    with monkeypatch.context() as patch:
        patch.setenv("LIMITED_SECRET", keys["SecretAccessKey"])
        patch.setenv("LIMITED_TOKEN", keys["SessionToken"])
        patch.setitem(
            backup.settings,
            "s3",
            {
                **backup.settings["s3"],
                "access_key_id": keys["AccessKeyId"],
                "secret_access_key_env": "LIMITED_SECRET",
                "session_token_env": "LIMITED_TOKEN",
            },
        )
        yield


def trash_entries(backup, minio: str) -> list[str]:
    """Includes the directories."""
    if backup.plugin == "localfs":
        return sorted(map(str, (backup.path / ".ragfs-trash").rglob("*")))
    return sorted(objects_below(minio, f"{backup.name}/.ragfs-trash/"))


def trash_contents(backup) -> list[bytes]:
    return sorted(backup.stored(lambda name: name.startswith(".ragfs-trash/")).values())


@pytest.mark.parametrize("pair", ["local-s3", "local-local"], indirect=True)
def test_retries_add_nothing(pair, minio, monkeypatch):
    primary, backup = pair
    for name in ("removed", "changed"):
        primary.put(f"dir/{name}", name.encode())
    (primary.path / "dir/empty").mkdir()
    command(pair, "backup", "verify", "--repair")
    with protected(backup, minio, monkeypatch):
        assert "backup_failed" in command(pair, "rm", "-r", "/local/dir/removed", "/local/dir/empty")
        primary.put("dir/changed", b"by another program")
        states = []
        for _ in range(3):
            assert "denied" in command(pair, "backup", "verify", "--repair", code=None)
            states.append(trash_entries(backup, minio))
        assert states[0] == states[1] == states[2]
    command(pair, "backup", "verify", "--repair")
    assert files_of(backup) == files_of(primary)
    assert trash_contents(backup) == [b"changed", b"removed"]
    copies = [name for name in trash_entries(backup, minio) if name.endswith(("changed", "removed"))]
    assert min(copies) > max(states[0]), "the retention starts with the successful attempt"


@pytest.mark.parametrize("pair", ["local-s3"], indirect=True)
def test_retry_keeps_a_copy_that_has_changed_meanwhile(pair, minio, monkeypatch):
    primary, backup = pair
    primary.put("dir/file", b"one")
    primary.put("other", b"text")
    command(pair, "backup", "verify", "--repair")
    with protected(backup, minio, monkeypatch):
        assert "backup_failed" in command(pair, "rm", "/local/dir/file")
    command(pair, "write", "/local/dir/file", "two")
    with protected(backup, minio, monkeypatch):
        assert "backup_failed" in command(pair, "rm", "/local/dir/file")
    backup.put("dir/file", b"new")
    command(pair, "backup", "verify", "--repair")
    assert trash_contents(backup) == [b"new", b"one", b"two"]
