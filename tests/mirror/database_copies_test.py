"""A backup also holds OpenViking's SQLite databases, and `backup restore` brings them back."""

import contextlib
import fcntl
import json
import os
import shutil
import sqlite3
import subprocess
import sys
import time
from pathlib import Path

import pytest

from harness.backup_guide import run_block
from harness.command import PERMISSION, USAGE, ragfs
from harness.mirrored import TIMEOUT_S
from harness.module_process import ModuleProcess
from harness.openviking_server import s3_storage
from harness.s3_proxy import S3Proxy
from harness.s3_servers import KEY, SECRET
from harness.sqlite_stores import ACCOUNTS, COMPILE, DATABASES, META_STORE, WATCHES, change, names_in
from harness.support import wait_until

HEADER_BYTES = 102
RESTORE = ("backup", "restore", "/", "--no-trash")
FORCE = ("backup", "verify", "--repair", "--force")


class Machine:
    """A workspace and its ov.conf. All machines of a test share the backup, and by default nothing else."""

    def __init__(self, folder: Path, backups: tuple = ("b",), **sections):
        self.workspace, self.config, self.backup = folder / "workspace", folder / "ov.conf", folder.parent / backups[0]
        self.accounts, self.copy = self.workspace / ACCOUNTS, self.backup / ".ragfs-mirror/databases/accounts.db"
        self.places = {name: folder.parent / name for name in backups}
        for directory in (folder, *self.places.values()):
            directory.mkdir(exist_ok=True)
        items = [{"name": n, "backend": "local", "params": {"workspace": str(p)}} for n, p in self.places.items()]
        storage = {"workspace": str(self.workspace), "meta_store": META_STORE, "agfs": {"backups": {"items": items}}}
        self.settings = {"storage": storage, **sections}
        self.save()

    def save(self) -> None:
        self.config.write_text(json.dumps(self.settings))

    def run(self, *arguments, code: int = 0) -> str:
        done = ragfs("-c", self.config, *arguments, code=code)
        return done.stdout + done.stderr

    def fill(self) -> "Machine":
        (self.workspace / "viking/acme").mkdir(parents=True)
        (self.workspace / "viking/acme/page").write_text("text")
        for database in (*DATABASES, "task_store/tasks.db"):
            change(self.workspace / database, add="old key")
        self.run("backup", "verify", "--repair")
        return self

    def serve(self, backup: dict | None = None) -> ModuleProcess:
        backup = backup or {"backend": "localfs", "params": {"local_dir": str(self.backup)}}
        (self.workspace / "viking").mkdir(parents=True, exist_ok=True)
        backups = {"service_name": "test", "items": [{"name": "b", **backup}]}
        return ModuleProcess(
            "localfs", {"local_dir": str(self.workspace / "viking"), "backups": backups}, ov_conf=self.config
        )

    def names_in_copy(self, copy: Path | None = None) -> set[str]:
        plain = self.config.with_name("copy.db")
        plain.write_bytes((copy or self.copy).read_bytes()[HEADER_BYTES:])
        return names_in(plain)

    def trashed(self) -> list[set[str]]:
        return [self.names_in_copy(copy) for copy in sorted(self.backup.glob(".ragfs-trash/**/accounts.db"))]


@pytest.fixture
def old(tmp_path):
    return Machine(tmp_path / "old").fill()


def wait_for_health(server: ModuleProcess, status: str, text: str = "") -> None:
    def matches() -> bool:
        health = server("health")
        return health["status"] == status and text in json.dumps(health)

    assert wait_until(matches, TIMEOUT_S), server("health")


def metric(server: ModuleProcess, name: str) -> float:
    (value,) = (series["value"] for series in server("metrics") if series["name"] == f"ragfs_multiwrite_{name}")
    return value


def test_workers_copy_each_change(old):
    with old.serve() as first, old.serve() as second:
        for number in range(3):
            change(old.accounts, add=f"key {number}")
            assert wait_until(lambda: old.names_in_copy() == names_in(old.accounts), TIMEOUT_S)
        assert first("health")["status"] == second("health")["status"] == "healthy"
        change(old.accounts, remove="old key")
        first("close")
        assert old.names_in_copy() == {"key 0", "key 1", "key 2"}
        assert b"old key" not in old.copy.read_bytes()
        with pytest.raises(RuntimeError, match="NotFound"):
            second("read", "/local/.ragfs-mirror/databases/accounts.db")
    assert [len(names) for names in old.trashed()] == [1, 2, 3, 4]  # one copy for each change
    assert sorted(os.listdir(old.copy.parent)) == ["accounts.db", "compile.db", "watch.db"]
    assert old.backup.stat().st_mode & 0o077 == 0


def test_the_snapshot_of_a_killed_process_is_removed(old):
    (lock,) = old.accounts.parent.glob("accounts.db.*.lock")
    lock.with_suffix(".snapshot").write_text("half a database")
    old.run("backup", "verify", "--repair")
    assert not list(old.workspace.rglob("*.snapshot*"))


def begin_to_read(_client, file: Path) -> None:
    global reader
    reader = sqlite3.connect(file, isolation_level=None)
    reader.executescript("BEGIN; SELECT * FROM names")


def test_a_copy_keeps_the_locks_of_the_server(old):
    """Closing a descriptor of the file in the server's process would release the lock of the server's connection."""
    probe = "import fcntl, sys; fcntl.lockf(open(sys.argv[1], 'r+'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
    with old.serve() as server:
        server(begin_to_read, old.accounts)
        change(old.accounts, add="new key")
        assert wait_until(lambda: "new key" in old.names_in_copy(), TIMEOUT_S)
        done = subprocess.run([sys.executable, "-c", probe, old.accounts], capture_output=True, text=True, check=False)
        assert "BlockingIOError" in done.stderr


def damage(file: Path) -> None:
    with file.open("r+b") as opened:
        opened.seek(4096)
        opened.write(b"\xff" * 4096)


@pytest.mark.parametrize("case", ["is new", "is older", "is damaged", "is missing", "another workspace"])
def test_a_copy_belongs_to_one_database(old, tmp_path, case):
    dump = old.accounts.read_bytes()
    change(old.accounts, add="new key", remove="old key")
    old.run("backup", "verify", "--repair")
    copy = old.copy.read_bytes()
    if case == "is older":
        old.accounts.write_bytes(dump)
    elif case == "is damaged":
        damage(old.accounts)
    elif case == "another workspace":  # with a backup of the same name, and a higher generation
        (tmp_path / "elsewhere").mkdir()
        other = Machine(tmp_path / "elsewhere/other").fill()
        for name in ("a", "b"):
            change(other.accounts, add=name)
            other.run("backup", "verify", "--repair")
        shutil.copy(other.accounts, old.accounts)
    else:
        old.accounts.unlink()
        if case == "is new":
            change(old.accounts, add="default")

    with old.serve() as server:
        wait_for_health(server, "degraded", case)
        assert metric(server, "failing") == 1
        assert "stop all servers" in old.run(*RESTORE, "--replace-databases", code=1)
        server("close")
    assert case in old.run("backup", "verify", "--repair", code=1)
    assert case in old.run("backup", "take-over", code=1)
    assert old.copy.read_bytes() == copy

    if case != "is missing":
        before = old.accounts.read_bytes()
        assert "--replace-databases" in old.run(*RESTORE, "--overwrite", code=1)
        assert "overwritten" in old.run(*RESTORE, "--replace-databases", "--dry-run")
        assert old.accounts.read_bytes() == before
        (restored,) = json.loads(ragfs("-c", old.config, "--json", *RESTORE, "--replace-databases").stdout)["databases"]
        assert Path(restored["old_file"]).read_bytes() == before and 0 <= restored["age_seconds"] < 3600
    else:
        assert " ago)" in old.run(*RESTORE)
    assert names_in(old.accounts) == {"new key"}
    old.run("backup", "verify")


def test_force_accepts_a_database_and_the_trash_undoes_that(old):
    first = old.accounts.read_bytes()
    old.accounts.unlink()
    change(old.accounts, add="default")
    with old.serve() as server:
        wait_for_health(server, "degraded", "is new")
        old.run(*FORCE)
        wait_for_health(server, "healthy")
    assert (old.names_in_copy(), old.trashed()) == ({"default"}, [{"old key"}])
    second = old.accounts.read_bytes()
    old.accounts.write_bytes(first)
    assert "is new" in old.run("backup", "verify", "--repair", code=1)
    damage(old.accounts)
    assert "is damaged" in old.run(*FORCE, code=1)
    old.accounts.write_bytes(second)

    since = ("backup", "restore", "/", "--trash-since", "2020-01-01")
    old.run(*since, "--overwrite")
    assert names_in(old.accounts) == {"default"}
    assert ".ragfs-trash/" in old.run(*since, "--replace-databases")
    assert names_in(old.accounts) == {"old key"}
    old.accounts.unlink()
    old.run(*FORCE)
    assert not old.copy.exists() and old.trashed() == [{"old key"}, {"default"}]


def test_a_restore_never_revives_a_key_by_default(old):
    change(old.accounts, remove="old key")
    (old.workspace / WATCHES).unlink()
    old.run("backup", "restore", "/local/acme", "--overwrite")
    old.run("backup", "restore", "/local/acme", "--replace-databases", code=USAGE)
    assert not (old.workspace / WATCHES).exists()
    old.run(*RESTORE, "--overwrite")
    assert (names_in(old.accounts), names_in(old.workspace / WATCHES)) == (set(), {"old key"})


def test_the_log_of_a_lost_database_is_not_applied(old):
    with contextlib.closing(sqlite3.connect(old.accounts)) as database:
        database.executescript("DELETE FROM names; INSERT INTO names VALUES ('from the log')")
        log = Path(f"{old.accounts}-wal").read_bytes()
    old.accounts.unlink()
    Path(f"{old.accounts}-wal").write_bytes(log)
    old.run(*RESTORE)
    assert names_in(old.accounts) == {"old key"}
    assert [file.read_bytes() for file in old.accounts.parent.glob("accounts.db.replaced-*")] == [log]


@pytest.mark.parametrize("problem", ["missing", "damaged"])
def test_verify_reports_and_repairs_a_copy(old, tmp_path, problem):
    if problem == "missing":
        old.copy.unlink()
    else:
        old.copy.write_bytes(old.copy.read_bytes().replace(b"old key", b"odd key"))
    report = json.loads(ragfs("-c", old.config, "--json", "backup", "verify", code=1).stdout)
    assert report["differences"] == [{"path": str(old.accounts), "backup": "b", "problem": problem}]
    new = Machine(tmp_path / "new", server={"root_api_key": "root"})
    assert "accounts.db: incomplete" in new.run(*RESTORE, code=1)
    old.run("backup", "verify", "--repair")
    new.run(*RESTORE)
    assert names_in(new.accounts) == {"old key"}


def test_new_machine_with_encryption_and_two_backups(tmp_path):
    key = tmp_path / "key"
    key.touch(0o600)
    key.write_text("11" * 32)
    encryption = {"enabled": True, "local": {"key_file": str(key)}}
    old, new = (Machine(tmp_path / name, ("b", "c"), encryption=encryption) for name in ("old", "new"))
    (old.workspace / "viking").mkdir(parents=True)
    old.run("write", "/local/page", "text")
    for database in DATABASES:
        change(old.workspace / database, add="old key")
    old.run("backup", "verify", "--repair")
    change(old.accounts, add="new key")
    old.run("backup", "verify", "--repair")
    copies = [copy.read_bytes() for copy in tmp_path.glob("[bc]/**/*.db")]
    assert len(copies) == 8 and all(copy.startswith(b"OVE1") and b"old key" not in copy for copy in copies)

    assert "the root key" in new.run(*RESTORE)
    new.run("backup", "take-over")
    assert names_in(new.accounts) == {"old key", "new key"} and new.accounts.stat().st_mode & 0o777 == 0o600
    change(new.workspace / COMPILE, add="later")
    new.run("backup", "verify", "--repair")
    assert "another primary" in old.run("backup", "verify", "--repair", code=1)


def test_a_promoted_backup_gives_back_the_databases(old, tmp_path):
    new = Machine(tmp_path / "new")
    del new.settings["storage"]["agfs"]
    new.save()
    new.workspace.mkdir()
    old.backup.rename(new.workspace / "viking")
    assert "has no backup" in new.run(*RESTORE, code=1)
    assert names_in(new.accounts) == {"old key"}


@pytest.mark.parametrize("provider", ["sqlite", "postgres"])
def test_restore_with_locks_that_only_openviking_can_take(old, tmp_path, provider):
    new = Machine(tmp_path / "new")
    new.settings["storage"]["agfs"]["pathlock"] = {"provider": provider}
    new.save()
    assert "--servers-stopped" in new.run(*RESTORE, code=PERMISSION)
    commands = [(*RESTORE, "--servers-stopped"), ("backup", "take-over", "--servers-stopped")]
    with (new.workspace / ".openviking.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert all("stop all servers" in new.run(*command, code=1) for command in commands)
    for command in commands * 2:
        new.run(*command)
    assert (new.workspace / "viking/acme/page").read_text() == "text"
    with contextlib.closing(sqlite3.connect(new.accounts)) as database:
        database.executescript("PRAGMA journal_mode = WAL; SELECT * FROM names")
        assert "accounts.db; stop all servers" in new.run(*commands[0], code=1)
    new.run("backup", "verify")


def test_commands_name_what_the_backup_lacks(old, tmp_path):
    def doctor(machine: Machine) -> str:
        return ragfs("-c", machine.config, "doctor", code=None, env={"PATH": ""}).stdout

    assert f"{old.accounts} equals its copy" in doctor(old)
    old.accounts.unlink()
    assert f"FAIL  databases in backup b: {old.accounts} is missing" in doctor(old)
    new = Machine(tmp_path / "new")
    new.settings["storage"]["meta_store"] = {**META_STORE, "provider": "postgres"}
    new.save()
    for output in (doctor(new), new.run(*RESTORE)):
        for part in ("accounts and API keys (in postgres)", "vector index", "snapshots", "encryption_key"):
            assert part in output
    assert "copy of accounts.db is not restored" in output and not new.accounts.exists()


def test_the_deprecated_settings_name_databases_too(tmp_path):
    file = tmp_path / "it's 100% elsewhere?.db"
    machine = Machine(tmp_path / "old", server={"account_store": {"provider": "sqlite", "params": {"path": str(file)}}})
    del machine.settings["storage"]["meta_store"]
    machine.save()
    change(file, add="key")
    with machine.serve() as server:
        server("close")
    assert machine.names_in_copy() == {"key"}


def test_a_trial_uses_nothing_of_production(old):
    shared = {"git": {"backend": "s3"}, "expiry": {"sqlite": {"path": "/production"}}}
    old.settings |= shared | {"server": {"observability": {}, "account_store": {"provider": "file"}}}
    old.settings["storage"]["agfs"] |= {"coordination": {"provider": "sqlite"}, "pathlock": {"provider": "sqlite"}}
    in_postgres = {"provider": "postgres", "params": META_STORE["params"] | {"host": "127.0.0.1"}}
    for meta_store, kept in ((META_STORE, META_STORE), (in_postgres, None)):
        old.settings["storage"]["meta_store"] = meta_store
        old.save()
        run_block("Trying a restore", 1, old.config.parent)
        trial = json.loads(old.config.with_name("trial.conf").read_text())
        assert trial.keys() == {"storage", "server"} and trial["server"].keys() == {"host", "port"}
        assert trial["storage"]["agfs"].keys() == {"backups"} and trial["storage"].get("meta_store") == kept
    assert names_in(old.config.with_name("trial") / ACCOUNTS) == {"old key"}
    assert "belongs to this primary" in old.run("backup", "take-over")


def test_erasing_one_account_from_the_trash(old):
    for account in ("acme", "acme2"):
        old.run("mkdir", "-p", f"/local/{account}/d")
        old.run("write", f"/local/{account}/d/secret", f"of {account}")
    change(old.accounts, add="acme")
    old.run("backup", "verify", "--repair")
    assert "still has the account's current files" in old.run("backup", "empty-trash", "--account", "acme")
    old.run("rm", "-r", "--accept-stale-index", "/local/acme", "/local/acme2")
    change(old.accounts, remove="acme")
    old.run("backup", "verify", "--repair")
    assert old.trashed() == [{"old key"}, {"old key", "acme"}]

    for name in ("", "..", "acme/d", ".ragfs-mirror"):
        old.run("backup", "empty-trash", "--account", name, code=USAGE)
    old.run("backup", "empty-trash", "--account", "acme")
    assert old.trashed() == [{"old key"}] and not list(old.backup.rglob("acme"))
    old.run("backup", "restore", "/")
    assert [file.read_text() for file in old.workspace.glob("viking/acme*/d/secret")] == ["of acme2"]


@pytest.mark.integration
def test_an_idle_server_sends_nothing_and_an_outage_loses_nothing(tmp_path, minio):
    requests, is_down = [], False

    def record(request, forward):
        requests.append(request)
        return (503, {}, b"") if is_down else forward(request)

    old, new = Machine(tmp_path / "old"), Machine(tmp_path / "new")
    s3 = s3_storage(minio, KEY, SECRET, prefix="databases")["agfs"]["s3"]
    new.settings["storage"]["agfs"]["backups"]["items"] = [{"name": "b", "backend": "s3", "params": s3}]
    new.save()
    for database in DATABASES:
        change(old.workspace / database, add="old key")
    with S3Proxy(minio, record) as proxy:
        place = {key: s3[key] for key in ("bucket", "region", "prefix")} | {"endpoint": proxy.url}
        keys = {"access_key_id": KEY, "secret_access_key": SECRET, "use_path_style": True}
        with old.serve({"backend": "s3fs", "params": place | keys}) as server:
            server("write", "/local/page", b"text")
            is_down = True
            change(old.accounts, add="new key", remove="old key")
            wait_for_health(server, "degraded")
            is_down = False
            wait_for_health(server, "healthy")
            assert wait_until(lambda: metric(server, "last_comparison_timestamp_seconds") > 0, TIMEOUT_S)
            change(old.accounts, add="last key")
            server("close")
            requests.clear()
            os.utime(old.accounts)  # a snapshot without a change needs no request either
            time.sleep(3)
            server("close")
            assert requests == []
    new.run(*RESTORE)
    assert names_in(new.accounts) == {"new key", "last key"}
