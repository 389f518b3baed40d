"""Renames, removals and losses that fall into one round of the mirror, with default settings."""

import re
import threading

import pytest

from harness.mirrored import TIMEOUT_S, Directory, Prefix, command, files_of
from harness.s3_proxy import S3Proxy, empty_reply
from harness.support import FULL, wait_until

pytestmark = pytest.mark.integration

IN_FLIGHT = 56  # the copies that one round sends to S3 at once
LONG_NAME = "a-name-of-more-than-thirty-two-bytes"


def numbered(folder: str, count: int, text: str = "old") -> dict[str, bytes]:
    return {f"acme/{folder}/{number}": f"{text} {number}".encode() for number in range(count)}


def filled(start, primary, backup, files: dict[str, bytes]):
    for name, data in files.items():
        primary.put(name, data)
    process = start(primary, backup)
    process.wait_until_copied()
    return process


def removal_records(primary) -> dict[str, bytes]:
    return primary.stored(lambda name: "/removals-" in name)


class Gate:
    """A handler for S3Proxy that holds the requests of one method for the files below a folder."""

    def __init__(self):
        self._waiting, self._method, self._files, self._opened = set(), None, "", threading.Event()

    def __call__(self, request, forward):
        if request.method == self._method and re.search(self._files, request.path):
            self._waiting.add(request.path)
            self._opened.wait(TIMEOUT_S)
        return forward(request)

    def close(self, method: str, storage, folder: str) -> None:
        self._files, self._method = rf"{storage.name}/acme/{folder}/\d+$", method

    def wait_until_full(self) -> None:
        assert wait_until(lambda: len(self._waiting) >= IN_FLIGHT, TIMEOUT_S), self._waiting

    def open(self) -> None:
        self._opened.set()


@pytest.fixture
def gate():
    return Gate()


@pytest.fixture
def gated(minio, gate):
    """A prefix that RAGFS reaches through `gate`."""
    with S3Proxy(minio, gate) as proxy:
        yield Prefix(minio, proxy)
        gate.open()


@pytest.mark.full
def test_loss_while_a_moved_directory_is_copied(gated, gate, start):
    primary, backup = gated, Directory()
    files = numbered("docs", 600 if FULL else 70)
    process = filled(start, primary, backup, files)
    with backup.outage():
        process("mv", "/local/acme/docs", "/local/acme/moved")
        gate.close("HEAD", primary, "moved")  # the lookup that follows each copy
    gate.wait_until_full()
    primary.delete_tree("acme")
    gate.open()
    process.wait_for_problem("has lost")
    process.stop()

    new_machine = Directory()
    command((new_machine, backup), "backup", "restore", "/", "--no-trash", "--overwrite")
    assert files.items() <= files_of(new_machine).items()


def test_loss_after_a_move_by_copying_and_removing(start):
    """This is how OpenViking moves. The primary loses the new files before the mirror has seen them."""
    primary, backup = Directory(), Directory()
    kept, files = numbered("kept", 20), numbered("docs", 20)
    process = filled(start, primary, backup, kept | files)
    with backup.outage():
        for name, data in numbered("moved", 20).items():
            process("store", f"/local/{name}", data)
        process("rm", "/local/acme/docs", True)
        primary.delete_tree("acme")
    process.wait_for_problem("has lost")
    process.stop()

    storages = (Directory(), backup)
    printed = command(storages, "backup", "restore", "/", "--no-trash", "--overwrite")
    [advice] = re.findall(r"also run `ragfs (.*)`", printed)
    command(storages, *advice.split())
    command(storages, "backup", "take-over")
    assert files_of(storages[0]) == kept | files


@pytest.mark.parametrize(
    "has_earlier_copies, cause",
    [
        (False, "removal"),
        pytest.param(True, "removal", marks=pytest.mark.full),
        (True, "loss"),
        pytest.param(False, "loss", marks=pytest.mark.full),
    ],
)
def test_files_vanish_while_their_copies_are_in_flight(gated, gate, start, has_earlier_copies, cause):
    primary, backup = Directory(), gated
    kept, earlier = numbered("kept", 1), numbered("docs", IN_FLIGHT if has_earlier_copies else 0)
    process = filled(start, primary, backup, kept | earlier)
    files = numbered("docs", IN_FLIGHT, "new")
    with backup.link.failing("deny"):  # puts all writes into one round
        for name, data in files.items():
            process("store", f"/local/{name}", data)
        errors = process.metric("errors_total")
        assert wait_until(lambda: process.metric("errors_total") > errors, TIMEOUT_S)
        gate.close("PUT", backup, "docs")
    gate.wait_until_full()
    if cause == "removal":
        command((primary, backup), "rm", "-r", "/local/acme/docs")
        assert files_of(backup) == kept and not removal_records(primary)
    else:
        primary.delete_tree("acme/docs")
    gate.open()
    process.wait_until_copied()
    is_held = cause == "loss" and has_earlier_copies
    assert process.metric("held_files") == (IN_FLIGHT if is_held else 0)
    assert files_of(backup) == (kept | files if is_held else kept)


def wrap(process) -> None:
    process("mv", "/local/acme/docs", "/local/acme/tmp")
    process("mkdir", "/local/acme/docs")
    process("mv", "/local/acme/tmp", f"/local/acme/docs/{LONG_NAME}")


@pytest.mark.parametrize("pair", ["s3-local"], indirect=True)
def test_directory_is_moved_below_its_own_name(pair, start):
    primary, backup = pair
    process = filled(start, *pair, numbered("docs", 12))
    with backup.outage():
        wrap(process)
    process("store", "/local/acme/docs/new", b"new")
    process.wait_until_healthy()
    assert files_of(backup) == files_of(primary)
    assert not removal_records(primary)


@pytest.mark.parametrize("pair", ["s3-local"], indirect=True)
@pytest.mark.parametrize("remedy", ["repair", "server"])
def test_backup_recovers_from_the_records_that_0_6_could_not_apply(pair, start, remedy):
    primary, backup = pair
    process = filled(start, *pair, numbered("docs", 12))
    with backup.outage():
        wrap(process)
        process.kill()
    for number, (name, data) in enumerate(removal_records(primary).items()):
        primary.delete(name)
        primary.put(f"{name[:-16]}{number:016x}", data)  # 0.6 gives each record its own random number
    backup.put(".ragfs-mirror/incomplete", b"")
    primary.put("acme/docs/new", b"new")
    if remedy == "repair":
        command(pair, "backup", "verify", "--repair")
    else:
        start(*pair).wait_until_healthy()
    assert files_of(backup) == files_of(primary)
    assert ".ragfs-mirror/incomplete" not in backup.names()


@pytest.mark.parametrize("pair", ["s3-local"], indirect=True)
def test_name_that_a_file_never_had_may_be_too_long_for_the_primary(pair, start):
    """Both renames cover the old name, but only the first one has moved the file."""
    primary, backup = pair
    deep = "/".join(["x" * 200] * 3)
    process = filled(start, *pair, numbered(f"docs/{deep}", 1) | numbered(f"archive/{deep}", 1))
    with backup.outage():
        process("mv", "/local/acme/docs", "/local/acme/first")
        process("store", "/local/acme/docs/short", b"new")
        process("mv", "/local/acme/docs", f"/local/acme/archive/{deep}/second")
    process.wait_until_healthy()
    assert files_of(backup) == files_of(primary)


def test_copy_that_the_store_cannot_serve_does_not_end_a_comparison(minio, start):
    is_broken = threading.Event()

    def respond(request, forward):
        return empty_reply(500) if is_broken.is_set() and request.path.endswith("/broken") else forward(request)

    with S3Proxy(minio, respond) as proxy:
        primary, backup = Directory(), Prefix(minio, proxy)
        filled(start, primary, backup, {"acme/broken": b"1"}).stop()
        backup.delete(".ragfs-mirror.digests")
        is_broken.set()
        for name in ("acme/a", "acme/z"):
            primary.put(name, b"new")
        start(primary, backup).wait_for_problem("500")
        assert files_of(backup) == files_of(primary)
