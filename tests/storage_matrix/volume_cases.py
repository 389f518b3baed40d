"""The cases that volumes_test.py runs on each file system of RAGFS_TEST_VOLUMES, if necessary in a guest.

Invariants: a read is as fresh as open() and read(); an overwrite leaves the old or the new file; a lock has one holder.
"""

import collections
import contextlib
import itertools
import os
import random
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness import mirrored, upstream
from harness.command import PROGRAM, succeeds
from harness.config import local_mount
from harness.module_process import TIMEOUT_S, ModuleProcess
from harness.openviking_scenario import use_and_restart
from harness.server import Server
from harness.support import BUILD, ROOT, run, stress_seed
from harness.volumes import mounted_volume

ROUNDS = int(os.environ.get("RAGFS_TEST_ROUNDS", "30"))
UNLOCKED = {"disable_auto_pathlock": "true"}
CONTENTS = [bytes([65 + number]) * size for number, size in enumerate([10, 3000, 3000, 70_000, 500])]
# Leaves time between the check of a condition and the change. On one CPU, another client rarely runs there.
SLOW_NAME_CHANGES = [
    "strace",
    "--daemonize",
    "--follow-forks",
    "--output=/dev/null",
    "--trace=unlinkat,/^rename",
    "--inject=unlinkat,/^rename:delay_enter=100ms",
]

# The cases of the contract that a file system itself rules out.
NOT_SUPPORTED = {
    "NamesAreBytes": ("exfat", "smb"),  # they ignore case, and forbid some characters
    "ModesAreAppliedOrRejected": ("exfat", "smb"),  # the mount options decide the modes
    "StatReportsNameSizeKindAndTime": ("exfat", "smb"),  # likewise
    "RemoveAllToleratesConcurrentWrites": ("smb",),  # stalls in Linux 6.1; see docs/limits.md
    "RejectsTooLongNamesAndPaths": ("bindfs", "sshfs", "smb"),  # the server's own path would exceed 4,095 bytes
}


@pytest.fixture(scope="module", params=os.environ["RAGFS_TEST_VOLUMES"].split())
def whole_volume(request):
    with mounted_volume(request.param) as mounted:
        yield mounted


@pytest.fixture
def volume(whole_volume):
    return whole_volume.new_directory()


def client_of(directory: Path, **options) -> ModuleProcess:
    return ModuleProcess("localfs", {"local_dir": str(directory)}, **options)


@pytest.fixture
def clients(volume):
    """One process on each client of the volume."""
    with client_of(volume.first) as first, client_of(volume.second) as second:
        yield first, second


def next_server_tick() -> None:
    """An NFS 3 client notices a change of a directory by its time, which the server's clock rounds to 10 ms."""
    time.sleep(0.02)


def test_commands_overwrite_a_file_that_programs_have_open(volume, tmp_path):
    file = volume.server / "note"
    succeeds("--root", volume.first, "write", "/note", "the first text")
    succeeds("--root", volume.first, "write", "/note", "second")
    assert file.read_text() == "second"
    for number, holder in enumerate([volume.first, volume.second]):
        (volume.first / "source").write_text(f"copied {number}")
        (volume.first / "moved").write_text(f"moved {number}")
        (tmp_path / "note").write_text(f"exported {number}")
        for root, *command, text in [
            (volume.first, "write", "/note", "written", "written"),
            (volume.first, "cp", "/source", "/note", "copied"),
            (volume.first, "mv", "/moved", "/note", "moved"),
            (tmp_path, "export", "/", volume.first, "exported"),
        ]:
            with (holder / "note").open():
                succeeds("--root", root, *command)
            assert file.read_text().startswith(text)


def test_overwrite_on_a_full_disk_leaves_the_old_content(volume, clients):
    first, second = clients
    first("write", "/local/note", b"old" * 2000)
    with volume.nearly_full(), pytest.raises(RuntimeError):
        first("write", "/local/note", b"n" * (8 << 20))
    assert (volume.server / "note").read_bytes() == second("read", "/local/note") == b"old" * 2000
    assert first("read", "/local/note") == b"old" * 2000


def overwrite_forever(client) -> None:
    for content in itertools.cycle(CONTENTS):
        client.write("/local/note", content, ctx=UNLOCKED)


def test_killed_writer_leaves_a_usable_file(volume, clients):
    rng = random.Random(stress_seed(80))
    for _ in range(ROUNDS // 3):
        clients[1]("write", "/local/note", CONTENTS[0])
        with client_of(volume.first) as writer:
            writer.start(overwrite_forever)
            time.sleep(rng.uniform(0.05, 0.3))
        is_whole = clients[1]("read", "/local/note") in CONTENTS
        assert is_whole or volume.kind.startswith("smb"), "only SMB needs a rewrite in place"


def test_reads_see_another_client_at_once(volume, clients):
    first, second = clients
    for number in range(ROUNDS):
        text = str(number % 10).encode() * (1 + number // 2 % 5)  # every second one keeps the size
        next_server_tick()
        if number % 4 < 2:
            first("write", "/local/note", text)
        else:
            (volume.first / "note").write_bytes(text)
        if number % 3 == 0:
            assert second("stat", "/local/note")["size"] == len(text)
        assert [second("read", "/local/note") for _ in range(3)] == [text] * 3


def read_or_none(client, path: str) -> bytes | None:
    try:
        return client.read(path)
    except Exception as error:
        if type(error).__name__ != "AGFSNotFoundError":
            raise
        return None


def test_random_changes_by_clients_in_turn(clients):
    rng = random.Random(stress_seed(80))
    model = dict.fromkeys(f"/local/{folder}{name}" for folder in ("", "d/", "d/e/") for name in "ab")
    for _ in range(2 * ROUNDS):
        writer, (path, other) = rng.choice(clients), rng.sample(sorted(model), 2)
        action = "write" if model[path] is None else rng.choice(["write", "rm", "mv", "copy_within_mount"])
        print(clients.index(writer), action, path, other)
        next_server_tick()
        if action == "write":
            model[path] = rng.randbytes(rng.choice([0, 16, 16, 5000]))
            writer("ensure_parent_dirs", path)
            writer("write", path, model[path])
        elif action == "rm":
            writer("rm", path)
        else:
            writer("ensure_parent_dirs", other)
            writer(action, path, other)
            model[other] = model[path]
        if action in ("rm", "mv"):
            model[path] = None
        for read in rng.sample(sorted(model), 3):
            assert rng.choice(clients)(read_or_none, read) == model[read], read


def read_until(client, stop: Path) -> collections.Counter:
    found = collections.Counter()
    while not stop.exists():
        data = read_or_none(client, "/local/note")
        found[CONTENTS.index(data) if data in CONTENTS else repr(data and collections.Counter(data))] += 1
    return found


def overwrite(client) -> None:
    for number in range(5 * ROUNDS):
        client.write("/local/note", CONTENTS[number % len(CONTENTS)], ctx=UNLOCKED)
        time.sleep(0.002)


def test_concurrent_readers_find_the_old_or_the_new_file(volume, clients, tmp_path):
    # SMB cannot replace an open file, so only a lock can hide a rewrite from another host.
    readers = clients[:1] if volume.kind == "smb_nobrl" else clients
    with client_of(volume.first) as writer:
        writer("write", "/local/note", CONTENTS[0])
        next_server_tick()
        reads = [reader.start(read_until, tmp_path / "stop") for reader in readers]
        writer(overwrite)
    (tmp_path / "stop").touch()
    for found in (read.result(TIMEOUT_S) for read in reads):
        assert len(found) > 1 and set(found) <= set(range(len(CONTENTS))), found


def add_messages(client, *messages: str) -> None:
    """Appends as OpenViking does: by a read and a write under the session's lock."""
    for message in messages:
        lease = client.pathlock_acquire_tree(None, "/local/session", 60)
        client.write(
            "/local/session/messages", client.read("/local/session/messages") + f"{message}\n".encode(), ctx=UNLOCKED
        )
        client.pathlock_release(None, lease)


def test_two_clients_add_messages_under_locks(volume, clients):
    clients[0]("mkdir", "/local/session")
    clients[0]("write", "/local/session/messages", b"")
    messages = [str(number) for number in range(3 * ROUNDS)]
    for number in range(ROUNDS):
        clients[number % 2](add_messages, messages[number])
    for added in [client.start(add_messages, *messages[ROUNDS + i :: 2]) for i, client in enumerate(clients)]:
        added.result(TIMEOUT_S)
    assert sorted((volume.server / "session/messages").read_text().split(), key=int) == messages


@contextlib.contextmanager
def two_servers(volume, locks: str, prefix=()):
    """Yields a server on each client. With "memory" locks, only the backend orders their writes."""
    with contextlib.ExitStack() as stack:
        # The file locks of the other kinds stay on one client.
        second = volume.second if locks == "default" or volume.kind in ("nfs3", "nfs4", "smb") else volume.first
        pathlock = {} if locks == "default" else {"pathlock": {"provider": locks}}
        yield [
            stack.enter_context(
                Server(
                    mounts=[local_mount(folder, "/")],
                    agfs=pathlock,
                    default_mounts=False,
                    prefix=prefix,
                )
            )
            for folder in (volume.first, second)
        ]


@pytest.mark.parametrize("locks", ["default", "memory"])
def test_two_servers_lose_no_conditional_write_or_append(volume, locks):
    (volume.first / "counter").touch()
    counter, log = "/api/v1/files?path=/counter", "/api/v1/files?path=/log&append=true"
    with (
        two_servers(volume, locks, SLOW_NAME_CHANGES if locks == "memory" else ()) as servers,
        ThreadPoolExecutor(2) as threads,
    ):
        for number in range(1, ROUNDS + 1):
            conditions = [{"If-Match": server.request("GET", counter)[1]["ETag"]} for server in servers]
            replies = [
                threads.submit(server.request, "PUT", counter, b"+" * number, condition)
                for server, condition in zip(servers, conditions)
            ]
            assert sorted(reply.result()[0] for reply in replies) == [200, 412]
            list(threads.map(lambda server: server.succeed("PUT", log, b"+"), servers))
    assert (volume.server / "log").read_bytes() == b"+" * 2 * ROUNDS


def test_conditional_write_and_removal_have_one_winner(volume):
    note = "/api/v1/files?path=/note"
    with two_servers(volume, "memory", SLOW_NAME_CHANGES) as (first, second), ThreadPoolExecutor(1) as threads:
        for number in range(ROUNDS // 3):
            first.succeed("PUT", note, b"+" * number)
            next_server_tick()
            conditions = [{"If-Match": server.request("GET", note)[1]["ETag"]} for server in (first, second)]
            removal = threads.submit(first.request, "DELETE", note, None, conditions[0])
            is_written = second.request("PUT", note, b"a new and longer text", conditions[1])[0] == 200
            assert removal.result()[0] == (412 if is_written else 200)
            assert (volume.server / "note").exists() == is_written


def test_removal_without_lock_files_frees_a_full_volume(volume):
    (volume.first / "note").write_text("text")
    with two_servers(volume, "memory") as (server, _), volume.completely_full():
        server.succeed("DELETE", "/api/v1/files?path=/note")
    assert not (volume.server / "note").exists()


def test_messages_in_turn_with_upstreams_module(volume):
    with client_of(volume.first) as ours, client_of(volume.second, module=upstream.directory()) as theirs:
        ours("mkdir", "/local/session")
        ours("write", "/local/session/messages", b"")
        for number in range(10):
            if number % 2 == 1 and not volume.kind.startswith("nfs"):
                time.sleep(1.1)  # upstream reads with the size that the kernel has cached for a second
            next_server_tick()
            (ours, theirs)[number % 2](add_messages, str(number))
    assert (volume.server / "session/messages").read_text().split() == [str(number) for number in range(10)]


def test_life_cycle_of_a_lock(volume, clients):
    first, second = clients
    first("mkdir", "/local/tree")
    second("write", "/local/tree/note", b"the kernel now remembers that the tree has no lock file")
    next_server_tick()
    lease = first("pathlock_acquire_tree", None, "/local/tree")
    with pytest.raises(RuntimeError, match="LockAcquisitionError"):
        second("write", "/local/tree/note", b"refused")
    assert first("pathlock_refresh", None, lease) == "refreshed"
    handoff = first("pathlock_to_handoff", None, lease)
    first("pathlock_handoff", None, lease)
    adopted = second("pathlock_adopt", None, handoff)
    assert second("pathlock_refresh", None, adopted) == "refreshed"
    with client_of(volume.first) as third:
        with pytest.raises(RuntimeError, match="LockAcquisitionError"):
            third("write", "/local/tree/note", b"refused")
        second("pathlock_release", None, adopted)
        third("write", "/local/tree/note", b"accepted")
        third("mv", "/local/tree", "/local/moved")
        third("rm", "/local/moved", True)
    assert not [entry for entry in volume.server.iterdir() if entry.is_dir()]


def test_removed_file_that_is_still_open_is_not_listed(volume, clients):
    first = clients[0]
    first("mkdir", "/local/d")
    first("write", "/local/d/note", b"text")
    with (volume.first / "d/note").open():
        first("rm", "/local/d/note")
        assert first("ls", "/local/d") == []
    first("rm", "/local/d", True)
    assert not (volume.server / "d").exists()


def test_large_directory(volume, clients):
    names = {f"{number:04}-{'n' * 100}.md" for number in range(24 * ROUNDS)}
    (volume.server / "d").mkdir()
    for name in names:
        (volume.server / "d" / name).touch()
    assert sorted(entry["name"] for entry in clients[0]("ls", "/local/d")) == sorted(names)
    clients[1]("rm", "/local/d", True)
    assert not (volume.server / "d").exists()


@pytest.mark.parametrize("role", ["primary", "backup"])
def test_mirror(volume, role):
    on_volume, on_disk = mirrored.Directory(parent=volume.first), mirrored.Directory()
    primary, backup = (on_volume, on_disk) if role == "primary" else (on_disk, on_volume)
    seed = stress_seed(80)
    for start in range(2):
        with mirrored.Process() as process:
            process.mount(primary, backup)
            # As in OpenViking, an account has more than temporary data. Otherwise only a comparison would copy its
            # empty directory.
            for account in ("default", "acme"):
                process("store", f"/local/{account}/profile.md", b"text")
            process("mutate", seed + start, ROUNDS)
            process.wait_until_healthy()
            process.stop()
        mirrored.assert_converges(primary, backup)
    mirrored.command([primary, backup], "backup", "verify")


def test_doctor_and_run_explain_the_missing_cache(volume):
    (volume.first / "note").write_text("text")
    assert "a cache would gain nothing" in succeeds("--root", volume.first, "doctor")
    output = run([ROOT / "run", "--exit", volume.first], env={"RAGFS_PROGRAM": str(PROGRAM)})
    assert "a cache would gain nothing" in output


def test_volume_that_is_mounted_below_a_cached_directory(volume, tmp_path):
    (tmp_path / "nested").mkdir()
    with client_of(tmp_path) as client, contextlib.ExitStack() as cleanup:
        run(["mount", "--bind", volume.second, tmp_path / "nested"])
        cleanup.callback(run, ["umount", "--internal-only", "--lazy", tmp_path / "nested"])
        for text in (b"1", b"2", b"three", b"4"):
            (volume.first / "note").write_bytes(text)
            assert [client("read", "/local/nested/note") for _ in range(3)] == [text] * 3
        client("write", "/local/nested/note", b"ours")
    assert (volume.server / "note").read_bytes() == b"ours"


def test_storage_test_passes_and_cleans_up(volume):
    succeeds("--root", volume.first, "doctor", "--test-storage")
    assert list(volume.server.iterdir()) == []


def test_contract(volume):
    excluded = ":".join(f"*.{case}/*" for case, kinds in NOT_SUPPORTED.items() if volume.kind.startswith(kinds))
    output = run(
        [BUILD / "tests/contract_test", "--gtest_brief=1", f"--gtest_filter=*/localfs-{excluded}"],
        env={"RAGFS_TEST_LOCAL_DIR": str(volume.first), "RAGFS_TEST_VOLUME": volume.kind},
        timeout=None,
    )
    assert "[  PASSED  ] 0 tests" not in output


def test_openviking(volume, tmp_path):
    use_and_restart(tmp_path, {"workspace": str(volume.first)})
