"""The disasters that a backup is for, with default settings and the procedures of docs/operations/backup.md."""

import contextlib
import functools
import itertools
import os
import sqlite3
import subprocess
import threading
import time
from types import SimpleNamespace

import pytest

from harness.mirrored import TIMEOUT_S, Directory, Prefix, command, files_of
from harness.nodes import concurrently, port_of
from harness.s3_proxy import S3Proxy, empty_reply
from harness.support import FULL, run, wait_until

pytestmark = pytest.mark.integration

VERIFY = ("backup", "verify")
REPAIR = (*VERIFY, "--repair")
FORCE = (*REPAIR, "--force")
RESTORE = ("backup", "restore")


def on_pairs(*names: str, full: tuple = ()):
    longer = [pytest.param(name, marks=pytest.mark.full) for name in full]
    return pytest.mark.parametrize("pair", [*names, *longer], indirect=True)


def numbered(folder: str, count: int) -> dict[str, bytes]:
    return {f"acme/{folder}/{number}": f"{folder} {number}".encode() for number in range(count)}


def store(process, files: dict[str, bytes]):
    for name, data in files.items():
        process("store", f"/local/{name}", data)
    return process


def copied(process, files: dict[str, bytes]):
    store(process, files).wait_until_copied()
    return process


def trash_of(backup) -> list[bytes]:
    return [data for name, data in backup.stored().items() if name.startswith(".ragfs-trash/")]


@contextlib.contextmanager
def disk_at(path, *source):
    run(["mount", *source, path])
    try:
        yield
    finally:
        run(["umount", "--lazy", path])


@on_pairs("local-s3", full=("local-local", "s3-s3"))
def test_old_host_cannot_change_a_promoted_backup(pair, start):
    live = pair[1]
    running = copied(start(*pair), {"acme/d/first": b"1", "acme/removed": b"secret"})
    running("rm", "/local/acme/removed")
    running.wait_until_copied()
    for look in (("cat", "/local/acme/d/first"), ("tree", "/local"), ("doctor",)):
        command([live], *look)
    command(pair, *VERIFY)

    new = Directory()
    promoted = copied(start(live, new), numbered("d", 20))
    expected = files_of(live)
    store(running, {"acme/d/first": b"late"}).wait_for_problem("was promoted")
    start(*pair).wait_for_problem("was promoted")
    assert "was promoted" in command(pair, *FORCE, code=1)
    assert "was promoted" in command(pair, "backup", "empty-trash", "--force", code=None)
    assert len(expected) == 21 and files_of(live) == files_of(new) == expected

    kept = "/local/" + next(name for name, data in live.stored().items() if data == b"secret")
    for call in (
        ("read", kept),
        ("stat", kept),
        ("ls", "/local/.ragfs-trash"),
        ("rm", "/local/.ragfs-trash", True),
        ("rm", "/local/.ragfs-mirror.owned"),
        ("rm", "/local/ragfs-mirror.id", True),
        ("mv", kept, "/local/acme/x"),
        ("copy_within_mount", kept, "/local/acme/x"),
    ):
        with pytest.raises(RuntimeError, match="AGFS"):
            promoted(*call)
    assert "removed" not in str(promoted("tree_directory", "/local", True))
    assert "removed" not in str(promoted("glob_directory", "/local", ".ragfs-trash/**", True))
    command([live], *RESTORE, "/local/acme/removed")
    assert promoted("read", "/local/acme/removed") == b"secret"


def test_a_promotion_during_an_outage_of_the_primary(minio, start):
    """The mirror waits for its primary while it renews its lease. Each scenario interrupts another renewal."""

    def scenario(renewal: int) -> bool:
        is_armed, is_down, has_returned = (threading.Event() for _ in range(3))
        renewals = itertools.count()

        def respond(request, forward):
            if is_armed.is_set() and not has_returned.is_set() and request.path.endswith("/pairings"):
                if is_down.is_set() or next(renewals) == renewal:
                    is_down.set()
                    return empty_reply(502)
            if is_armed.is_set() and request.path.endswith("/acme/f"):
                time.sleep(1.1)  # the lease ends
            return forward(request)

        with S3Proxy(minio, respond) as proxy:
            live = Directory()
            old = copied(start(Prefix(minio, SimpleNamespace(port=port_of(proxy.url))), live), {"acme/f": b"old"})
            is_armed.set()
            old("rm", "/local/acme/f")
            if not wait_until(lambda: is_down.is_set() or not files_of(live), TIMEOUT_S) or not is_down.is_set():
                return False
            store(start(live), {"acme/f": b"new"})
            has_returned.set()
            old.wait_for_problem("was promoted")
            assert files_of(live) == {"acme/f": b"new"}
            return True

    was_interrupted = concurrently({f"renewal {n}": functools.partial(scenario, n) for n in range(4)})
    assert sum(was_interrupted.values()) >= 2


@pytest.mark.parametrize(
    "lost, survivors, remedy, pair",
    [
        (100, 0, "restore", "local-local"),
        pytest.param(100, 0, "restore", "local-s3", marks=pytest.mark.full),
        pytest.param(100, 0, "restore", "s3-s3", marks=pytest.mark.full),
        pytest.param(200, 1, "force", "local-local", marks=pytest.mark.full),
        (200, 1, "force", "local-s3"),
        pytest.param(200, 1, "force", "s3-s3", marks=pytest.mark.full),
    ],
    indirect=["pair"],
)
def test_large_loss_waits_for_an_operator(pair, start, lost, survivors, remedy):
    primary, backup = pair
    if backup.plugin == "s3fs" and not FULL:
        lost //= 5
    lost, kept, new = numbered("d", lost), numbered("kept", survivors), numbered("d/new", 10)
    for name, data in (lost | kept).items():
        primary.put(name, data)
    copied(start(*pair), {}).stop()
    for name in lost:
        primary.delete(name)
    for _ in range(2):
        process = start(*pair)
        process.wait_for_problem(f"has lost {len(lost)} of its files")
        copied(process, new)
    assert "has lost" in command(pair, *REPAIR, code=1) and "has lost" in command(pair, "doctor", code=None)
    assert "has lost" in command(pair, "backup", "empty-trash", code=None)
    assert files_of(backup) == lost | kept | new

    if remedy == "force":
        command(pair, *FORCE)
        assert files_of(backup) == kept | new and set(lost.values()) <= set(trash_of(backup))
    else:
        assert f"dry run: {len(lost)} files restored" in command(pair, *RESTORE, "/", "--dry-run")
        assert f"has lost {len(lost) - 1} of" in command(pair, *RESTORE, "/local/acme/d/0")
        assert f"{len(lost) - 1} files restored" in command(pair, *RESTORE, "/")
        assert files_of(primary) == lost | new
    process.wait_until_healthy()


@on_pairs("local-local", full=("local-s3",))
def test_unmounted_disk_inside_the_primary(pair, start):
    primary, backup = pair
    primary.put("acme/kept", b"1")
    inner, disk = primary.path / "acme/d", ("--bind", Directory().path)
    inner.mkdir()
    with disk_at(inner, *disk):
        copied(start(*pair), numbered("d", 20)).stop()
    start(*pair).wait_for_problem("has lost 20")
    assert len(files_of(backup)) == 21
    with disk_at(inner, *disk):
        command(pair, *REPAIR)


@on_pairs("local-local", full=("local-s3",))
def test_older_dump_is_refused(pair, start, tmp_path):
    settings = {"backend": "sqlite", "db_path": str(tmp_path / "tree.db")}
    pair[0] = SimpleNamespace(plugin="sqlfs", encrypted=False, parameters=settings, settings={"sql": settings})
    process = copied(start(*pair), {"acme/f": b"old"})
    with contextlib.closing(sqlite3.connect(tmp_path / "tree.db")) as database:
        database.execute(f"VACUUM INTO '{tmp_path}/dump'")
    newer = numbered("d", 50) | {"acme/f": b"new"}
    copied(process, newer).kill()
    for file in tmp_path.glob("tree.db*"):
        file.unlink()
    (tmp_path / "dump").rename(tmp_path / "tree.db")

    process = store(start(*pair), numbered("later", 60))
    process.wait_for_problem("older than the backup")
    assert "older than the backup" in command(pair, *REPAIR, code=1)
    assert "50 files restored, 0 overwritten, 1 kept" in command(pair, *RESTORE, "/", "--no-trash", code=1)
    assert files_of(pair[1]) == newer
    assert "Complete the restore" in command(pair, "backup", "take-over", code=1)
    assert '"mirroring":false' in command(pair, "--json", *RESTORE, "/", "--overwrite")
    command(pair, "backup", "take-over")
    process.wait_until_healthy()
    assert files_of(pair[1]) == newer | numbered("later", 60)


@on_pairs("encrypted_local-encrypted_s3", "encrypted_s3-local")
def test_damaged_ciphertext_replaces_no_copy(pair, start):
    primary, backup = pair
    damages = [
        lambda data: b"",
        lambda data: bytes([data[0] ^ 1]) + data[1:],
        lambda data: data[:3],
        lambda data: data[20:],
        lambda data: bytes(len(data)),
        lambda data: data[:-1],
        lambda data: b"text",
    ]
    files = numbered("d", len(damages))
    copied(start(*pair), files).stop()
    stored = primary.stored()
    for name, damage in zip(files, damages, strict=True):
        primary.put(name, damage(stored[name]))
    primary.put("acme/legacy", b"plain")
    process = start(*pair)
    process.wait_for_problem("lost its encryption header")
    with pytest.raises(RuntimeError, match="corrupt"):
        process("read", "/local/acme/d/1")
    assert process("read", "/local/acme/legacy") == b"plain"
    process.stop()
    primary.put("acme/legacy", b"edited")
    assert "lost its encryption header" in command(pair, *FORCE, code=None)
    assert files_of(backup) == files | {"acme/legacy": b"edited"}

    assert f"{len(files)} overwritten" in command(pair, *RESTORE, "/local/acme/d", "--overwrite")
    command(pair, *VERIFY)
    for number, remains, problem in ((1, b"text", "under the old name"), (2, b"", "emptied or zeroed")):
        primary.put(f"acme/d/{number}", remains)
        assert problem in command(pair, "mv", f"/local/acme/d/{number}", f"/local/acme/moved{number}")
        assert files_of(backup)[f"acme/d/{number}"] == f"d {number}".encode()
    command(pair, "rm", "/local/acme/d/0")
    assert {data.startswith(b"OVE1") for data in trash_of(backup)} == {backup.encrypted}
    command(pair, *RESTORE, "/local/acme/d/0")
    assert command(pair, "cat", "/local/acme/d/0") == "d 0"


@pytest.mark.parametrize(
    ("pair", "refused"),
    [("local-local", None), ("local-s3", rb"PUT "), ("local-s3", rb"PUT \S*/acme/(second|third)/\d")],
    indirect=["pair"],
    ids=["disk", "s3", "s3_with_room_for_records"],
)
def test_rename_while_the_backup_is_full(pair, start, refused):
    primary, backup = pair
    files = {name: data * 2000 for name, data in numbered("first", 30).items()}
    disk = ("-t", "tmpfs", "-o", "size=600k,mode=755", "tmpfs")
    with contextlib.nullcontext() if refused else disk_at(backup.path, *disk):
        process = copied(start(*pair), files)
        if refused:
            backup.link.no_space_for = refused
        process("mv", "/local/acme/first", "/local/acme/second")
        process("mv", "/local/acme/second", "/local/acme/third")
        process.wait_for_problem("empty-trash")
        process.kill()
        assert "empty-trash" in command(pair, *REPAIR, code=None)
        assert set(files_of(backup).values()) == set(files.values())
        command(pair, "backup", "empty-trash")
        assert not trash_of(backup)
        if refused:
            backup.link.no_space_for = None
        else:
            run(["mount", "-o", "remount,size=10m", backup.path])
        command(pair, *REPAIR)
        assert files_of(backup) == files_of(primary)


@on_pairs("local-local")
def test_bare_mount_point_is_not_filled(pair, start):
    backup, disk = pair[1], ("--bind", Directory().path)
    with disk_at(backup.path, *disk):
        copied(start(*pair), {"acme/f": b"1"}).stop()
    process = store(start(*pair), {"acme/g": b"2"})
    process.wait_for_problem("unmounted")
    assert "unmounted" in command(pair, *REPAIR, code=1) and not os.listdir(backup.path)
    with disk_at(backup.path, *disk):
        process.wait_until_healthy()
        assert files_of(backup) == {"acme/f": b"1", "acme/g": b"2"}


@on_pairs("local-local", full=("local-s3",))
def test_growing_file_is_copied(pair, start):
    primary, backup = pair
    primary.put("acme/log", os.urandom(9 << 20))
    with (primary.path / "acme/log").open("ab") as log:
        appender = subprocess.Popen(["sh", "-c", "while :; do printf x; done"], stdout=log)
    with appender, contextlib.ExitStack() as cleanup:
        cleanup.callback(appender.kill)
        process = start(*pair)
        assert wait_until(lambda: process.metric("copied_files_total") > 0, TIMEOUT_S)
    process.wait_until_healthy()
    assert files_of(backup) == files_of(primary) and not trash_of(backup)


@on_pairs("local-local", full=("local-s3",))
def test_verify_passes_only_if_a_restore_gives_the_tree_back(pair):
    primary, _ = pair
    modes = {
        "acme/private/key": 0o600,
        "acme/fixed/run": 0o555,
        "acme/private": 0o700,
        "acme/fixed": 0o555,
        "acme/empty": 0o750,
    }
    for name in ("acme/private/key", "acme/fixed/run", "acme/temp/t"):
        primary.put(name, b"good")
    (primary.path / "acme/empty").mkdir()
    (primary.path / "acme/link").symlink_to("private")
    report = command(pair, *REPAIR)
    assert all(text in report for text in ("skipped    /local/acme/temp", "skipped    /local/acme/link", "2 skipped"))
    for name, mode in modes.items():
        (primary.path / name).chmod(mode)
    assert command(pair, *VERIFY, code=1).count("mode  ") == len(modes)
    command(pair, *REPAIR)

    for lose in (primary.clear, lambda: command(pair, "rm", "-r", "/local/acme")):  # the second uses the trash
        lose()
        command(pair, *RESTORE, "/local")
        command(pair, "backup", "take-over")
        assert {name: (primary.path / name).stat().st_mode & 0o777 for name in modes} == modes
        command(pair, *VERIFY)

    for selection in (["/local/acme/private/key"], ["/local", "--trash-since", "2000-01-01"]):
        primary.put("acme/private/key", b"bad")
        command(pair, *REPAIR)
        assert "0 overwritten" in command(pair, *RESTORE, *selection, code=1 if "--trash-since" in selection else 0)
        assert "1 overwritten" in command(pair, *RESTORE, *selection, "--overwrite")
        assert "0 overwritten" in command(pair, *RESTORE, *selection, "--overwrite")
        assert files_of(primary)["acme/private/key"] == b"good"
    assert "has a copy" in command(pair, *RESTORE, "/local/acme/never", code=None)
    assert "--trash-since needs" in command(pair, *RESTORE, "/", "--trash-since", "2026-13-01", code=None)


@on_pairs("local-local")
def test_restore_reports_the_data_that_the_mirror_did_not_write(pair):
    primary, backup = pair
    backup.put("acme/f", b"by upstream")
    command(pair, *REPAIR)
    assert "unrelated    /local/acme" in command(pair, *RESTORE, "/", code=1) and not files_of(primary)
    command(pair, *RESTORE, "/local/acme")
    assert files_of(primary) == {"acme/f": b"by upstream"}


@on_pairs("local-s3")
def test_longest_key_fits_into_the_trash(pair, start):
    name = "/".join(["acme", *["x" * 240] * 4, "f"])
    process = copied(start(*pair), {name: b"1"})
    process("rm", "/local/acme", True)
    process.wait_until_copied()
    assert not files_of(pair[1]) and trash_of(pair[1]) == [b"1"]
