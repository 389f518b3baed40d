"""Random histories: disasters destroy no copied content, and ordinary faults never need an operator."""

import contextlib
import itertools
import random
import time
from collections import defaultdict

import pytest

from harness.levels import full
from harness.mirrored import TIMEOUT_S, Directory, Prefix, assert_converges, command, files_of
from harness.support import FULL, stress_seed, wait_until

pytestmark = [pytest.mark.integration, pytest.mark.slow]

PERIODIC = {"backup_compare_ms": 300}
UNLOCKED = {"account_id": "acme", "disable_auto_pathlock": "true"}


def contents_of(storage) -> set[bytes]:
    """Includes the trash. It can miss a file that is being moved."""
    return {data for data in storage.stored().values() if data.startswith(b"content")}


class Writer:
    """Random changes through RAGFS, large enough to count as a loss. No two writes have the same contents."""

    def __init__(self, rng: random.Random):
        self.rng, self._numbers = rng, itertools.count()
        self._ever_at = defaultdict(set)
        self.replaced = set()  # by a write through RAGFS

    def new_content(self, name: str) -> bytes:
        data = b"content %d" % next(self._numbers)
        self._ever_at[name].add(data)
        return data

    def write(self, process, folder: str, count: int) -> None:
        for number in self.rng.sample(range(30), count):
            name = f"acme/{folder}/{number}"
            self.replaced |= self._ever_at[name]
            process("store", f"/local/{name}", self.new_content(name))

    def rename_in_a_chain(self, process, folder: str, context: dict | None) -> None:
        """The names are long, and recur, so that the records of the renames form circles."""
        base, spare = (f"/local/acme/chain{next(self._numbers)}" for _ in range(2))
        inner = "n" * self.rng.choice([33, 60, 130])
        process("mv", f"/local/acme/{folder}", base, context)
        depth = 0
        for step in ["wrap", *self.rng.choices(["wrap", "unwrap", "return", "replace"], k=self.rng.randint(0, 2))]:
            if step == "unwrap" and depth > 0:
                process("mv", f"{base}/{inner}", spare, context)
                process("rm", base, True, context)
                process("mv", spare, base, context)
                depth -= 1
                continue
            process("mv", base, spare, context)
            if step != "return":
                process("mkdir", base)
            if step == "replace":
                process("rm", base, True, context)
            process("mv", spare, f"{base}/{inner}" if step == "wrap" else base, context)
            depth += step == "wrap"

    def change(self, process, primary) -> None:
        folder = self.rng.choice("abc")
        self.write(process, folder, self.rng.choice([2, 12]))
        names = [name for name in files_of(primary) if name.startswith(f"acme/{folder}/")]
        action = self.rng.choice(["keep", "remove", "remove_each", "move", "move_each", "chain"])
        target = f"/local/acme/moved{next(self._numbers)}"
        move_context = None if primary.plugin == "s3fs" else UNLOCKED  # on MinIO, several hosts need a lock to rename
        if action == "remove":
            process("rm", f"/local/acme/{folder}", True, UNLOCKED)
        elif action == "move":
            process("mv", f"/local/acme/{folder}", target, move_context)
        elif action == "chain":
            self.rename_in_a_chain(process, folder, move_context)
        for number, name in enumerate(names):
            if action == "remove_each":
                process("rm", f"/local/{name}", False, UNLOCKED)
            elif action == "move_each":
                process("mv", f"/local/{name}", f"{target}-{number}", move_context)


class Disasters:
    """A mirrored tree. Each name in STEPS is a method."""

    STEPS = (
        "change",
        "kill",
        "outage",
        "small_loss",
        "large_loss",
        "damage",
        "roll_back",
        "promote",
        "restore",
        "force",
    )

    def __init__(self, pair, start, new_storage):
        self.rng = random.Random(stress_seed(1))
        self.writer, self.start, self.new_storage = Writer(self.rng), start, new_storage
        self.primary, self.backup = pair
        self.backups, self.copied = [self.backup], set()
        self.process = start(*pair, **PERIODIC)

    @contextlib.contextmanager
    def killed(self):
        self.process.kill()
        yield
        self.process = self.start(self.primary, self.backup, **PERIODIC)

    def settle(self) -> None:
        """Waits until the mirror has finished a comparison or given up, and checks the invariant."""
        errors, now = self.process.metric("errors_total"), int(time.time())
        assert wait_until(
            lambda: (
                self.process.metric("errors_total") > errors
                or self.process.metric("last_comparison_timestamp_seconds") >= now
            ),
            TIMEOUT_S,
        )

        def destroyed() -> set[bytes]:
            return self.copied.difference(self.writer.replaced, *map(contents_of, self.backups))

        assert wait_until(lambda: not destroyed(), 10), f"unrecoverable: {destroyed()}"
        self.copied |= contents_of(self.backup)

    def change(self) -> None:
        self.writer.change(self.process, self.primary)

    def kill(self) -> None:
        self.change()
        with self.killed():
            pass

    def outage(self) -> None:
        with contextlib.ExitStack() as faults:
            with self.process.paused():
                faults.enter_context(self.backup.outage())
            self.change()

    def _some_files(self, count: int) -> list[str]:
        names = sorted(files_of(self.primary))
        return self.rng.sample(names, min(count, len(names)))

    def small_loss(self, count: int = 3) -> None:
        for name in self._some_files(count):
            self.primary.delete(name)

    def large_loss(self) -> None:
        self.small_loss(20)

    def damage(self) -> None:
        for name in self._some_files(3):
            self.primary.put(name, self.writer.new_content(name))

    def roll_back(self) -> None:
        with self.killed():
            snapshot = {name: data for name, data in self.primary.stored().items() if ".ragfs-s3" not in name}
        self.writer.write(self.process, "a", 3)
        self.process("close")
        self.copied |= contents_of(self.backup)
        with self.killed():
            self.primary.clear()
            for name, data in snapshot.items():
                self.primary.put(name, data)

    def promote(self) -> None:
        old, old_pair = self.process, (self.primary, self.backup)
        self.change()  # the old mirror is busy
        self.primary, self.backup = self.backup, self.new_storage()
        self.backups.append(self.backup)
        self.process = self.start(self.primary)
        self.writer.write(self.process, "a", 3)
        expected = files_of(self.primary)
        self.writer.change(old, old_pair[0])
        old.stop()
        command(old_pair, "backup", "verify", "--repair", "--force", code=None)
        assert files_of(self.primary) == expected, "the old mirror has changed the promoted backup"
        with self.killed():
            pass
        self.process.wait_until_copied()

    def restore(self) -> None:
        names = files_of(self.backup).keys()
        command((self.primary, self.backup), "backup", "restore", "/", code=None)  # 1 if it keeps a damaged file
        assert names <= files_of(self.primary).keys()
        command((self.primary, self.backup), "backup", "take-over", code=None)

    def force(self) -> None:
        command((self.primary, self.backup), "backup", "verify", "--repair", "--force", code=None)


@pytest.mark.full
@pytest.mark.parametrize("pair", ["local-s3", "local-local"], indirect=True)
def test_no_copied_content_becomes_unrecoverable(pair, start, minio, link):
    # The sides alternate, because an outage cuts the link to all prefixes.
    uses_s3 = pair[1].plugin == "s3fs"
    kinds = itertools.cycle([Directory, lambda: Prefix(minio, link) if uses_s3 else Directory()])
    tree = Disasters(pair, start, lambda: next(kinds)())
    tree.writer.write(tree.process, "first", 25)
    tree.process.wait_until_copied()
    tree.settle()
    steps = Disasters.STEPS * (6 if FULL else 1)
    for step in tree.rng.sample(steps, len(steps)):
        print(step)
        getattr(tree, step)()
        tree.settle()
    tree.force()
    tree.process.wait_until_healthy()
    tree.writer.write(tree.process, "last", 1)
    assert_converges(tree.primary, tree.backup)
    tree.settle()
    assert len(tree.copied - tree.writer.replaced) >= 25


@pytest.mark.parametrize("pair", ["s3-local", pytest.param("local-s3", marks=pytest.mark.full)], indirect=True)
@pytest.mark.parametrize("history", [0, 1, *map(full, range(2, 40 if FULL else 4))])
def test_chains_of_renames_converge_and_hide_no_loss(pair, start, link, history):
    """In every other history, another program deletes the account at a random moment of the mirror's round."""
    primary, backup = pair
    rng = random.Random(f"{stress_seed(1)} {history}")
    writer, process = Writer(rng), start(*pair)
    writer.write(process, "a", 12)
    process.wait_until_copied()
    contents = set(files_of(primary).values())
    with contextlib.ExitStack() as outage:  # puts all renames into one round
        with process.paused():
            outage.enter_context(backup.outage())
        writer.rename_in_a_chain(process, "a", None)
        loss_at = link.requests.total() + rng.randrange(150)
    if history % 2 == 0:
        process.wait_until_healthy()
        assert files_of(backup) == files_of(primary)
        return
    assert wait_until(lambda: link.requests.total() >= loss_at or not process.metric("pending_events"), TIMEOUT_S)
    with process.paused():
        primary.delete_tree("acme")
    process.wait_until_copied()
    assert set(files_of(backup).values()) == contents, "a restore without the trash would lack files"


@pytest.mark.full
@pytest.mark.parametrize("pair", ["local-s3", "s3-local"], indirect=True)
def test_changes_through_ragfs_raise_no_alarm(pair, start, new_host):
    primary, backup = pair
    rng = random.Random(stress_seed(1))
    writer = Writer(rng)
    first, second, third = new_host(), new_host(), new_host()
    hosts = {host: start(*pair, host=host, **PERIODIC) for host in (first, second, third)}
    faults = list(itertools.product([False, True], repeat=2)) * 10 if FULL else [(False, True), (True, True)]
    for has_outage, is_killed in rng.sample(faults, len(faults)):
        for folder, process in zip("abc", hosts.values(), strict=True):
            writer.write(process, folder, 12)
        for process in hosts.values():
            process.wait_until_healthy()
        with contextlib.ExitStack() as outage:
            with hosts[first].paused(), hosts[second].paused(), hosts[third].paused():
                outage.enter_context(backup.outage() if has_outage else contextlib.nullcontext())
            for host in rng.sample(list(hosts), 2):
                writer.change(hosts[host], primary)
                if is_killed:
                    hosts[host].kill()
                    hosts[host] = start(*pair, host=host, **PERIODIC)
        assert_converges(*pair)
    for process in hosts.values():
        process.wait_until_healthy()
