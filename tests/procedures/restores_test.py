"""Restores only read the backup, a wrong clock erases no trash, and no copy is less private than its original."""

import contextlib
import datetime
import json
import os
import shutil
import sqlite3
import subprocess
import tempfile
from pathlib import Path

import pytest

from harness.backup_guide import run_block
from harness.command import ragfs
from harness.config import agfs_config, write_config
from harness.database_servers import psql
from harness.hosts import Link
from harness.mirrored import Directory, Prefix, Process, command, files_of, make_public
from harness.s3_servers import running_minio
from harness.support import run

pytestmark = pytest.mark.integration

VERIFY = ("backup", "verify")
REPAIR = (*VERIFY, "--repair")
RESTORE = ("backup", "restore", "/local")
TAKE_OVER = ("backup", "take-over")
READING = [VERIFY, ("doctor",), ("shell",), ("stats",), (*RESTORE, "--dry-run")]
STRANGER = 54321  # a user and a group
UNPRIVILEGED = ("setpriv", "--bounding-set=-all")


class Sqlite(Directory):
    plugin = "sqlfs"

    def __init__(self, parent: Path):
        super().__init__(parent=parent)
        self.path.chmod(0o755)
        self.path /= "tree.db"
        self.parameters = {"backend": "sqlite", "db_path": str(self.path)}
        self.settings = {"sql": self.parameters}

    def stored(self):
        if not self.path.exists():
            return {}
        with contextlib.closing(sqlite3.connect(self.path)) as database:
            return dict(database.execute("SELECT substr(path, 2), data FROM files"))


class Postgres:
    plugin, name, encrypted = "sqlfs", "database", False

    def __init__(self, database: dict):
        self.parameters = dict(database)
        self.settings = {"sql": self.parameters}

    def stored(self):
        return psql(self.parameters, "SELECT * FROM files ORDER BY path")


@pytest.fixture(scope="module")
def bucket():
    with running_minio() as endpoint, Link(int(endpoint.rpartition(":")[2])) as link:
        make_public(endpoint)
        yield endpoint, link


@pytest.fixture
def new(request):
    """Creates empty storage of a kind, in a directory that every user can enter."""

    def create(kind: str = "local", mode: int = 0o755):
        if kind == "s3":
            return Prefix(*request.getfixturevalue("bucket"))
        if kind == "postgresql":
            return Postgres(request.getfixturevalue("postgresql"))
        if kind == "sqlite":
            return Sqlite(Path(folder))
        directory = Directory(parent=Path(folder))
        directory.path.chmod(mode)
        return directory

    umask = os.umask(0o022)
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        os.chmod(folder, 0o755)
        yield create
    os.umask(umask)


def filled(*pair) -> tuple:
    """One file is in the backup, and one in its trash."""
    for name in ("kept", "removed"):
        command(pair, "write", f"/local/{name}", f"secret {name}")
    command(pair, "rm", "/local/removed")
    command(pair, *REPAIR)
    return pair


# --- Reading commands ---


@pytest.mark.parametrize("kind", ["local", "s3", pytest.param("sqlite", marks=pytest.mark.full)])
def test_reading_commands_claim_no_new_backup(new, kind):
    primary, backup = pair = new(), new(kind)
    primary.put("file", b"text")
    for arguments in (*READING, RESTORE):
        command(pair, *arguments, code=None)
        assert not backup.stored() and primary.names() == ["file"], arguments


@pytest.mark.parametrize("kind", ["local", "s3", pytest.param("sqlite", marks=pytest.mark.full)])
def test_only_take_over_gives_the_backup_to_a_restored_tree(new, kind):
    _, backup = production = filled(new(), new(kind))
    trial, before = (new(), backup), backup.stored()
    trial[0].path.rmdir()
    assert "2 files restored" in command(trial, *RESTORE, "--dry-run") and not trial[0].path.exists()
    assert "take-over" in command(trial, *RESTORE, "--no-trash")
    assert files_of(trial[0]) == {"kept": b"secret kept"}
    for arguments in (*READING, REPAIR, ("backup", "empty-trash")):
        command(trial, *arguments, code=None)
    with Process() as server:
        server.mount(*trial)
        server.wait_for_problem("take-over")
    command(trial, "write", "/local/kept", "test")
    assert "Complete the restore" in command(trial, *TAKE_OVER, code=1)
    assert "1 kept" in command(trial, *RESTORE, "--no-trash", code=1)
    command(trial, *RESTORE, "--no-trash", "--overwrite")
    command(production, *VERIFY)
    assert backup.stored() == before

    assert json.loads(command(trial, "--json", *TAKE_OVER).splitlines()[-1])["taken_over"][0]["name"] == backup.name
    command(production, *REPAIR, code=1)
    command(trial, "write", "/local/kept", "new")
    assert backup.stored()["kept"] == b"new"


def test_trial_of_the_guide_leaves_a_backup_without_a_record(new, tmp_path):
    primary, backup = trial = new(), new()
    backup.put("acme/file", b"by upstream")
    mount = {
        "path": "/local",
        "type": "localfs",
        **primary.settings,
        "backups": [{"name": backup.name, "type": "localfs", **backup.settings}],
    }
    write_config(tmp_path / "trial.yaml", agfs_config(mounts=[mount]))
    assert "1 file (11 B), 0 differences" in run_block("Trying a restore", 0, tmp_path)
    command(trial, "write", "/local/acme/new", "test")
    assert backup.stored() == {"acme/file": b"by upstream"}
    command(trial, *TAKE_OVER)
    assert files_of(backup) == files_of(primary)


@pytest.mark.parametrize("kind", ["local", "s3", "sqlite", pytest.param("postgresql", marks=pytest.mark.full)])
def test_read_access_is_enough(new, kind, request):
    _, backup = production = filled(new(), new(kind))
    if kind == "s3":
        backup.link.requests.clear()
    elif kind == "postgresql":
        psql(backup.parameters, "CREATE USER reader; GRANT SELECT ON ALL TABLES IN SCHEMA public TO reader")
        backup.parameters["user"] = "reader"
    elif kind == "sqlite":
        backup.path.chmod(0o400)
    else:
        run(["mount", "--bind", "--read-only", backup.path, backup.path])
        request.addfinalizer(lambda: run(["umount", backup.path]))
    command(production, *VERIFY, launcher=UNPRIVILEGED)
    assert "accepts this primary" in command(production, "doctor", code=None, launcher=UNPRIVILEGED)
    assert "2 files restored" in command((new(), backup), *RESTORE, launcher=UNPRIVILEGED)
    assert kind != "s3" or set(backup.link.requests) <= {"GET", "HEAD"}


@pytest.mark.parametrize("unreadable", ["dir", "dir/file"])
def test_unreadable_copy_fails_the_restore(new, unreadable):
    primary = new()
    primary.put("dir/file", b"text")
    _, backup = filled(primary, new())
    (backup.path / unreadable).chmod(0)
    command((new(), backup), *RESTORE, code=4, launcher=UNPRIVILEGED)


def test_take_over_of_a_backup_without_a_record_needs_every_file(new):
    _, backup = pair = new(), new()
    for name in ("acme/file", "other/file"):
        backup.put(name, b"by upstream")
    before = backup.stored()
    for account in ("acme", "other"):
        command(pair, *TAKE_OVER, code=1)
        assert backup.stored() == before
        command(pair, "backup", "restore", f"/local/{account}")
    command(pair, *TAKE_OVER)


# --- Incomplete restores ---


@pytest.mark.parametrize("encrypted", [False, True])
@pytest.mark.parametrize("kind", ["local", "s3", "sqlite", pytest.param("postgresql", marks=pytest.mark.full)])
def test_restore_fails_until_the_backup_is_filled(new, kind, encrypted):
    primary, restored, backup = new(), new(), new(kind)
    primary.encrypted = restored.encrypted = backup.encrypted = encrypted
    command([primary], "mkdir", "/local/acme")
    command([primary], "write", "/local/acme/old", "text")
    command((primary, backup), "write", "/local/acme/new", "text")
    for options in (["--dry-run"], []):
        output = command((restored, backup), *RESTORE, *options, code=1)
        assert "not received all files" in output and "1 file restored" in output
    command((restored, backup), "backup", "restore", "/local/acme/new")
    command((primary, backup), *REPAIR)
    assert "1 file restored" in command((restored, backup), *RESTORE)


@pytest.mark.parametrize("kind", ["local", "s3", pytest.param("sqlite", marks=pytest.mark.full)])
def test_backup_that_began_with_its_primary_is_complete(new, kind):
    _, backup = pair = new(), new(kind)
    for name in ("first", "second"):
        command(pair, "write", f"/local/{name}", "text")
    assert "2 files restored" in command((new(), backup), *RESTORE)


def test_file_that_could_not_be_copied_fails_the_restore(new):
    primary, backup = pair = filled(new(), new())
    primary.put("unreadable", b"text")
    (primary.path / "unreadable").chmod(0)
    command(pair, *REPAIR, code=4, launcher=UNPRIVILEGED)
    assert "not received all files" in command((new(), backup), *RESTORE, code=1)


@pytest.mark.parametrize("plugin, path, code", [("localfs", "/", 1), ("localfs", "/local", 0), ("memfs", "/", 0)])
def test_persistent_mount_without_a_backup_fails_the_restore(new, tmp_path, plugin, path, code):
    restored, (_, backup) = new(), filled(new(), new())
    mounts = [
        {"path": "/bare", "type": plugin, **(new().settings if plugin == "localfs" else {})},
        {
            "path": "/local",
            "type": "localfs",
            **restored.settings,
            "backups": [{"name": backup.name, "type": "localfs", **backup.settings}],
        },
    ]
    config = tmp_path / "ragfs.yaml"
    write_config(config, agfs_config(mounts=mounts))
    ragfs("-c", config, "backup", "restore", path, code=code)
    assert restored.get("kept") == b"secret kept"


def test_restore_as_another_user_warns(new):
    primary, _ = pair = filled(new("local"), new("local"))
    assert "belongs to user" not in command(pair, *RESTORE)
    os.chown(primary.path, STRANGER, STRANGER)
    for options in (["--dry-run"], []):
        assert f"belongs to user {STRANGER}" in command(pair, *RESTORE, *options)


# --- Clocks ---


def on_day(number: int) -> tuple:
    """A launcher with a clock at noon of a fixed day, so that midnight never passes."""
    noon = datetime.datetime(2020, 6, 1, 12) + datetime.timedelta(number)
    return shifted(f"@{noon}")


def shifted(clock: str) -> tuple:
    return "env", "TZ=UTC", "NO_FAKE_STAT=1", "faketime", "-m", "--exclude-monotonic", "-f", clock


@pytest.mark.parametrize("clock", ["+30d", "-30d"])
@pytest.mark.parametrize("kind", ["local", "s3", "sqlite", pytest.param("postgresql", marks=pytest.mark.full)])
def test_wrong_clock_erases_no_trash(new, kind, clock):
    pair = filled(new(), new(kind))
    command(pair, "rm", "/local/kept", launcher=shifted(clock))
    command(pair, *REPAIR, launcher=shifted(clock), code=None if kind == "s3" else 0)  # S3 refuses the signature
    command(pair, *REPAIR)
    assert "2 files restored" in command(pair, *RESTORE)


@pytest.mark.parametrize("kind", ["local", "sqlite"])
def test_trash_of_any_date_stays_for_a_week(new, kind):
    _, backup = pair = new(), new(kind)
    removals = {b"right": (0, 0), b"ahead": (0, 3000), b"behind": (0, -30), b"into_an_old_day": (7, -30)}
    last_seen = {}
    for day in range(17):
        for content, (true_day, clock_day) in removals.items():
            if true_day == day:
                command(pair, "write", "/local/file", content)
                command(pair, "rm", "/local/file", launcher=on_day(clock_day))
        command(pair, *REPAIR, launcher=on_day(day))
        last_seen |= dict.fromkeys(removals.keys() & backup.stored().values(), day)
    assert last_seen == {b"right": 7, b"ahead": 7, b"behind": 14, b"into_an_old_day": 14}


@pytest.mark.parametrize(
    "days, is_kept",
    [((0, 7, 14, 21), False), ((0, 30, 60, 90), False), ((0, -30, 30, 1), True), ((0, 30, 31, 32, 3000, 1), True)],
)
def test_rare_runs_erase_the_trash_but_clock_jumps_do_not(new, days, is_kept):
    _, backup = pair = new(), new()
    command(pair, "write", "/local/file", "text")
    command(pair, "rm", "/local/file", launcher=on_day(0))
    for day in days:
        command(pair, *REPAIR, launcher=on_day(day))
    assert (b"text" in backup.stored().values()) == is_kept


def test_hold_by_a_slow_clock_protects_the_lost_files(new):
    primary, backup = pair = filled(new(), new())
    primary.delete("kept")
    assert "has lost 1" in command(pair, *REPAIR, launcher=shifted("-30d"), code=1)
    command(pair, "write", "/local/kept", "created anew")
    assert b"secret kept" in backup.stored().values()


# --- Privacy ---


def readable(storage, group: int = STRANGER) -> list[str]:
    """What another user can open, even by guessing its name."""
    paths = [*storage.path.parent.glob(f"{storage.path.name}*"), *storage.path.rglob("*")]
    return subprocess.run(
        ["sh", "-c", 'for path; do test -r "$path" && echo "$path"; done', "sh", *paths],
        text=True,
        user=STRANGER,
        group=group,
        extra_groups=[],
        capture_output=True,
        check=False,
    ).stdout.split()


@pytest.mark.parametrize(
    "primary_kind, kind",
    [("local", "local"), ("local", "sqlite"), ("sqlite", "local"), ("s3", "local"), ("below_private", "local")],
)
def test_backup_and_restored_tree_are_private(new, primary_kind, kind):
    primary = new(primary_kind, 0o700)
    if primary_kind == "sqlite":
        primary.path.touch(0o600)
    if primary_kind == "below_private":
        primary = Directory(parent=primary.path)
        primary.path.chmod(0o755)
    _, backup = pair = filled(primary, new(kind))
    assert not readable(backup) and not readable(backup, os.getgid())

    backup.path.chmod(0o755)
    assert "admits users" in command(pair, *VERIFY, code=1) and "admits users" in command(pair, "doctor", code=None)
    restored = new(kind)
    command((restored, backup), *RESTORE)
    assert readable(backup) and not readable(restored)
    with Process() as server:
        server.mount(*pair)
        server.wait_until_copied()
        assert not readable(backup)


@pytest.mark.parametrize("mode", [0o700, 0o755], ids=oct)
@pytest.mark.parametrize("kind", ["local", "s3"])
def test_restored_tree_is_public_only_if_the_primary_was(new, kind, mode):
    primary, backup = filled(new(mode=mode), new(kind))
    shutil.rmtree(primary.path)
    command((primary, backup), *RESTORE)
    assert bool(readable(primary)) == (mode == 0o755)


def test_restore_from_an_empty_backup_leaves_the_primary_open(new):
    primary = new()
    command((primary, new()), *RESTORE, code=1)
    assert readable(primary)


def test_private_file_in_a_public_tree_is_never_readable(new):
    primary = new()
    primary.put("key", b"secret")
    (primary.path / "key").chmod(0o640)
    pair = filled(primary, new())
    primary.delete("key")
    command(
        pair,
        "backup",
        "restore",
        "/local/key",
        code=5,
        launcher=("strace", "-fo", "/dev/null", "--inject=/chmod:error=EIO"),
    )
    assert primary.get("key") == b"secret"
    assert {Path(path).name for path in readable(primary)} & {"key", "kept"} == {"kept"}


@pytest.mark.parametrize("group_of_primary", [STRANGER, 0])
def test_group_reads_the_backup_only_if_it_reads_the_primary(new, group_of_primary):
    primary, backup = new(mode=0o750), new(mode=0o750)
    os.chown(primary.path, 0, group_of_primary)
    os.chown(backup.path, 0, STRANGER)
    filled(primary, backup)
    assert bool(readable(backup)) == bool(readable(primary)) == (group_of_primary == STRANGER)


def test_backup_that_cannot_be_closed_is_filled_and_reported(new):
    _, backup = pair = new(mode=0o700), new(mode=0o777)
    os.chown(backup.path, STRANGER, STRANGER)
    assert "backup_exposed" in command(pair, "write", "/local/file", "text", launcher=UNPRIVILEGED)
    assert "admits users" in command(pair, *REPAIR, code=1, launcher=UNPRIVILEGED)
    assert files_of(backup) == {"file": b"text"}
