"""Random restores beside a mirror. Invariant: exit code 0 means that each selected file of the start is restored."""

import contextlib
import itertools
import random
import signal
import time
from collections import defaultdict
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from harness.levels import full
from harness.mirrored import TIMEOUT_S, Directory, Prefix, command, files_of
from harness.restoring import running_restore
from harness.support import FULL, stress_seed

pytestmark = pytest.mark.integration

UNLOCKED = {"account_id": "acme", "disable_auto_pathlock": "true"}
NOT_FOUND = 1  # the exit code
GATHER_S = 0.2  # the mirror's delay before a pass


class History:
    """Changes a mirrored tree, and knows which contents a restore may give each name."""

    def __init__(self, process, rng: random.Random):
        self.process, self.rng, self._numbers = process, rng, itertools.count()
        self.files = {}  # of the primary
        self.current = set()  # the names that had a current copy at the last call of settle()
        self.copied = set()  # and at any call
        self.touched = set()  # since the last call
        self.contents = defaultdict(set)  # those of a name's last certain copy, and all later ones

    def settle(self) -> None:
        for folder in "abc":
            if not self._names_in(folder):
                self._fill(folder)
        self.process.wait_until_copied()
        self.current, self.touched = set(self.files), set()
        self.copied |= self.current
        self.contents.update({name: {data} for name, data in self.files.items()})

    def change(self) -> None:
        for folder in self.rng.sample("abc", 2):
            self.rng.choice([self._remove, self._remove_some, self._rename, self._recreate])(folder)

    def _names_in(self, folder: str) -> list[str]:
        return [name for name in self.files if name.startswith(f"acme/{folder}/")]

    def _set(self, name: str, data: bytes) -> None:
        self.files[name] = data
        self.contents[name].add(data)
        self.touched.add(name)

    def _pop(self, name: str) -> bytes:
        self.touched.add(name)
        return self.files.pop(name)

    def _fill(self, folder: str) -> None:
        for number in self.rng.sample(range(24), 16):
            name = f"acme/{folder}/d{number % 3}/{number}"
            self._set(name, b"content %d" % next(self._numbers))
            self.process("store", f"/local/{name}", self.files[name])

    def _remove(self, folder: str) -> None:
        self.process("rm", f"/local/acme/{folder}", True, UNLOCKED)
        for name in self._names_in(folder):
            self._pop(name)

    def _remove_some(self, folder: str) -> None:
        for name in self._names_in(folder)[::2]:
            self.process("rm", f"/local/{name}", False, UNLOCKED)
            self._pop(name)

    def _rename(self, folder: str) -> None:
        target = f"{self.rng.choice('0z')}{next(self._numbers)}"  # a walk reaches it before or after the old name
        self.process("mv", f"/local/acme/{folder}", f"/local/acme/{target}", UNLOCKED)
        for name in self._names_in(folder):
            self._set(name.replace(f"/{folder}/", f"/{target}/", 1), self._pop(name))

    def _recreate(self, folder: str) -> None:
        self._remove(folder)
        time.sleep(self.rng.choice([0, GATHER_S]))
        self._fill(folder)


def new_backup(kind: str, minio, link, tmp_path):
    if kind == "sqlite":
        settings = {"backend": "sqlite", "db_path": str(tmp_path / "backup.db")}
        return SimpleNamespace(
            name="sql", plugin="sqlfs", encrypted=False, parameters=settings, settings={"sql": settings}
        )
    return Prefix(minio, link, "encrypted" in kind) if kind.endswith("s3") else Directory("encrypted" in kind)


def wait_for_first_write(restore, target: Directory, limit_s: float) -> float:
    """Returns the time that has passed. The first write follows the listing of the first copies."""
    start_s = time.monotonic()
    while restore.poll() is None and not (target.path / "acme").exists() and time.monotonic() - start_s < limit_s:
        time.sleep(0.0005)
    return time.monotonic() - start_s


@contextlib.contextmanager
def stopped(process):
    process.send_signal(signal.SIGSTOP)
    yield
    process.send_signal(signal.SIGCONT)


def check(history: History, option: str, code: int, restored: dict[str, bytes]) -> None:
    assert code == 0 or (code == NOT_FOUND and option == "--no-trash")
    selected = {"": history.copied, "--trash-since": history.current, "--no-trash": history.current - history.touched}
    assert not selected[option] - restored.keys()
    assert not {name: data for name, data in restored.items() if data not in history.contents[name]}
    if option:
        assert not restored.keys() - history.current - history.touched, "these come from older trash"


@pytest.mark.parametrize("kind", [full("local"), "s3", full("sqlite"), full("encrypted_local"), full("encrypted_s3")])
def test_a_restore_beside_the_mirror_is_complete(kind, start, minio, link, tmp_path):
    rng = random.Random(stress_seed(1))
    primary, backup = Directory("encrypted" in kind), new_backup(kind, minio, link, tmp_path)
    history = History(start(primary, backup, durability="none"), rng)
    first_write_s = None
    for option in ["", "--trash-since", "--no-trash", ""] * (10 if FULL else 1):
        history.settle()
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%f")
        options = {"": [], "--trash-since": [option, now], "--no-trash": [option]}[option]
        arguments = [rng.choice(["/", "/local/acme"]), *options]
        target = Directory(primary.encrypted)
        target.settings["durability"] = "none"
        with running_restore(target, backup, *arguments) as restore:
            # The restore stands still at a random point, until the mirror is somewhere in its pass or has ended it.
            limit_s = first_write_s * rng.uniform(0.5, 1.5) if first_write_s else TIMEOUT_S
            waited_s = wait_for_first_write(restore, target, limit_s)
            first_write_s = first_write_s or waited_s
            with stopped(restore):
                history.change()
                time.sleep(GATHER_S * rng.uniform(0.9, 2))
            print(arguments, restore.communicate(timeout=TIMEOUT_S)[0])
        check(history, option, restore.returncode, files_of(target))


@pytest.mark.full
@pytest.mark.parametrize("kind", ["local", "sqlite", "s3"])
def test_a_removed_tree_of_several_batches_returns_to_the_running_primary(kind, start, minio, link, tmp_path):
    primary, backup = Directory(), new_backup(kind, minio, link, tmp_path)
    primary.settings["durability"] = "none"
    files = {f"acme/docs/d{n % 40}/{n}": b"content %d" % n for n in range(1500)} | {"acme/other": b"other"}
    for name, data in files.items():
        primary.put(name, data)
    process = start(primary, backup)
    for delay_s in (GATHER_S, 2 * GATHER_S):
        process.wait_until_copied()
        process("rm", "/local/acme/docs", True, UNLOCKED)
        time.sleep(delay_s)
        command([primary, backup], "backup", "restore", "/local/acme")
        assert files_of(primary) == files
    process.wait_until_copied()
    command([primary, backup], "backup", "verify")
