"""Work on a whole tree keeps many requests in flight. Invariant: faults and kills in those phases lose no file."""

import contextlib
import os
import re
import subprocess
import threading
import time
from types import SimpleNamespace

import pytest

from harness.command import PROGRAM
from harness.config import agfs_config, write_config
from harness.mirrored import TIMEOUT_S, Directory, Prefix, assert_converges, command, files_of
from harness.roots import make_tree
from harness.s3_faults import RandomFaults
from harness.s3_proxy import S3Proxy
from harness.s3_servers import KEY, SECRET
from harness.support import FULL, stress_seed, wait_until

pytestmark = pytest.mark.integration

FILES = {f"acme/r/s{n % 3}/d{n // 9}/f{n}.md": b"text %d" % n for n in range(2500 if FULL else 90)}
LOCK_FILES = {"pathlock": {"provider": "filesystem"}}
IO_ERROR = 5  # the exit code


class Store(contextlib.ExitStack):
    """A proxy for new prefixes. It calls `before(request)` first, and `faults` may then fail the request."""

    def __init__(self, minio: str):
        super().__init__()
        self._minio, self.before, self.faults = minio, lambda _request: None, RandomFaults(stress_seed(1))
        self.proxy = self.enter_context(S3Proxy(minio, self._respond))

    def _respond(self, request, forward):
        self.before(request)
        return self.faults(request, forward)

    def prefix(self, files: dict | None = None) -> Prefix:
        prefix = Prefix(self._minio, SimpleNamespace(port=self.proxy.port))
        for name, data in (files or {}).items():
            prefix.put(name, data)
        return prefix

    def uploads(self, prefix: Prefix) -> int:
        start = f"/tree/{prefix.name}/acme/"
        return sum(
            r.method == "PUT" and r.path.startswith(start) and r.path.endswith(".md") for r in self.proxy.requests
        )

    @contextlib.contextmanager
    def holding(self, applies, after: int = 0):
        """Holds back the requests that `applies` accepts, except for the first ones. Yields the list of the held."""
        seen, held, released = [], [], threading.Event()

        def before(request) -> None:
            if applies(request):
                seen.append(request)
                if len(seen) > after:
                    held.append(request)
                    released.wait()

        self.before = before
        try:
            yield held
        finally:
            self.before = lambda _request: None
            released.set()


@pytest.fixture
def store(minio):
    with Store(minio) as opened:
        yield opened


def is_upload_to(prefix: Prefix):
    return lambda request: request.method == "PUT" and re.search(rf"{prefix.name}/acme/.*/f\d+.md$", request.path)


def backed_up(store: Store) -> Prefix:
    backup = store.prefix()
    command([store.prefix(FILES), backup], "backup", "verify", "--repair")
    return backup


@contextlib.contextmanager
def running(tmp_path, primary, backup, *arguments, **options):
    """A command with lock files."""
    backups = [{"name": backup.name, "type": backup.plugin, **backup.settings}]
    mount = {"path": "/local", "type": primary.plugin, **primary.settings, "backups": backups}
    write_config(config := tmp_path / "ragfs.yaml", agfs_config(mounts=[mount], **LOCK_FILES))
    env = os.environ | {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "TERM": "xterm"}
    with subprocess.Popen([PROGRAM, "-c", config, *arguments], env=env, **options) as process:
        try:
            yield process
        finally:
            process.kill()


def test_a_killed_fill_continues(store, start):
    primary, backup = store.prefix(FILES), store.prefix()
    with store.holding(is_upload_to(backup), after=len(FILES) // 2) as held:
        process = start(primary, backup)
        assert wait_until(lambda: len(held) > 16, TIMEOUT_S)
        process.kill()
    assert len(held) <= 64
    start(primary, backup).wait_until_copied()
    assert files_of(backup) == FILES and store.uploads(backup) <= len(FILES) + len(held)


def test_a_fill_keeps_a_copy_that_arrives_after_its_listing(store, start):
    primary, backup = store.prefix({"acme/d/f1.md": b"damaged"}), store.prefix()
    start(primary).stop()  # the first mount reads the file itself
    with store.holding(lambda request: request.path.endswith(f"{primary.name}/acme/d/f1.md")) as held:
        process = start(primary, backup)
        assert wait_until(lambda: held, TIMEOUT_S)
        backup.put("acme/d/f1.md", b"good")
    process.wait_until_copied()
    assert sorted(backup.stored(lambda name: name.endswith("f1.md")).values()) == [b"damaged", b"good"]


@pytest.mark.full
def test_faults_in_the_parallel_phases_lose_nothing(store, start):
    primary, backup, new = store.prefix(FILES), store.prefix(), store.prefix()
    process = start(primary, backup)
    moved = {name.replace("/r/", "/moved/"): data for name, data in FILES.items()}
    kept = {name: data for name, data in moved.items() if "/s0/" not in name}
    for call, expected in (
        [(), FILES],
        [("mv", "/local/acme/r", "/local/acme/moved"), moved],
        [("rm", "/local/acme/moved/s0", True), kept],
    ):
        if call:
            process("with_context", *call)
        store.faults.ratio = 0.03
        process.wait_until_copied()
        store.faults.ratio = 0
        assert files_of(backup) == expected
    assert store.faults.fired > 10
    process.stop()
    command([new, backup], "backup", "restore", "/")
    assert files_of(new) == FILES | moved


def test_a_restore_locks_only_new_directories_and_replaces_nothing(store, tmp_path):
    backup, primary = backed_up(store), store.prefix({"acme/mine": b"mine"})
    taken = max(FILES)
    with contextlib.ExitStack() as stack:
        with store.holding(is_upload_to(primary)) as held:
            restore = stack.enter_context(running(tmp_path, primary, backup, "backup", "restore", "/"))
            assert wait_until(lambda: len(held) > 16, TIMEOUT_S)
            assert [name for name in primary.names() if "ovlock" in name] == ["acme/r/.path.ovlock"]
            primary.put(taken, b"by another program")
        assert restore.wait(TIMEOUT_S) == 1
    assert files_of(primary) == FILES | {"acme/mine": b"mine", taken: b"by another program"}
    assert not [name for name in primary.names() if "ovlock" in name]


@pytest.mark.parametrize("how", ["cp", "import"])
def test_a_copy_locks_only_a_new_directory_as_a_whole(store, tmp_path, how):
    files = {f"d{n % 3}/f{n}.md": b"text %d" % n for n in range(9)}
    primary, backup = store.prefix({f"acme/old/{name}": data for name, data in files.items()}), Directory()
    source = ["cp", "-r", "-T", "/local/acme/old"] if how == "cp" else ["import", make_tree(tmp_path / "old", files)]
    for expected in ({".path"}, {".exact"}):  # the directory exists the second time
        first = len(store.proxy.requests)
        with running(tmp_path, primary, backup, *source, "/local/acme/new") as copy:
            assert copy.wait(TIMEOUT_S) == 0
        stored = (request.path for request in store.proxy.requests[first:] if request.method == "PUT")
        assert {found[1] for path in stored if (found := re.search(r"/(\.\w+)\.ovlock", path))} == expected
        assert {name: data for name, data in files_of(primary).items() if "/new/" in name} == {
            f"acme/new/{name}": data for name, data in files.items()
        }
        assert not [name for name in primary.names() if "ovlock" in name]
        primary.put("acme/new/d0/f0.md", b"other")


@pytest.mark.full  # waits for the expiry of the lock
def test_a_killed_restore_continues(store, tmp_path):
    backup, primary = backed_up(store), store.prefix()
    with store.holding(is_upload_to(primary), after=len(FILES) // 2) as held:
        with running(tmp_path, primary, backup, "backup", "restore", "/", stdout=subprocess.DEVNULL):
            assert wait_until(lambda: len(held) > 16, TIMEOUT_S)
    with running(tmp_path, primary, backup, "backup", "restore", "/", stdout=subprocess.DEVNULL) as restore:
        assert restore.wait(600) == 0
    assert files_of(primary) == FILES and store.uploads(primary) <= len(FILES) + len(held)


@pytest.mark.full  # waits for the expiry of the lock
@pytest.mark.parametrize("how", ["cp", "import"])
def test_a_killed_copy_continues(store, tmp_path, how):
    files = {name.removeprefix("acme/r/"): data for name, data in FILES.items()}
    old = {f"old/{name}": data for name, data in files.items()}
    primary, backup = store.prefix(old), Directory()
    source = ["cp", "-r", "-T", "/local/old"] if how == "cp" else ["import", make_tree(tmp_path / "old", files)]
    with store.holding(is_upload_to(primary), after=len(FILES) // 2) as held:
        with running(tmp_path, primary, backup, *source, "/local/acme/r"):
            assert wait_until(lambda: held, TIMEOUT_S)
    with running(tmp_path, primary, backup, *source, "/local/acme/r") as copy:
        assert copy.wait(600) == 0
    assert files_of(primary) == FILES | old and files_of(backup) == FILES


@pytest.mark.parametrize("target", ["", "/acme"])
def test_a_resumed_import_completes_the_backup(store, tmp_path, target):
    primary, backup = store.prefix({"acme/d/first": b"of the interrupted run"}), Directory()
    files = {"acme/d/first": b"of the interrupted run", "acme/second": b"new"}
    source = f"{make_tree(tmp_path / 'source', files)}{target}"
    with running(tmp_path, primary, backup, "import", source, f"/local{target}") as resumed:
        assert resumed.wait(TIMEOUT_S) == 0
    assert files_of(backup) == files


@pytest.mark.full
def test_a_large_removal_does_not_hold_up_other_changes(store, start):
    primary, backup = store.prefix(FILES | {"acme/old": b"old"}), store.prefix()
    process = start(primary, backup)
    process.wait_until_copied()
    with store.holding(lambda request: "/acme/r/" in request.headers.get("x-amz-copy-source", "")) as held:
        process("with_context", "rm", "/local/acme/r", True)
        assert wait_until(lambda: held, TIMEOUT_S)
        process("store", "/local/acme/r/again", b"related")
        process("store", "/local/acme/new", b"new")
        process("with_context", "rm", "/local/acme/old")
        assert wait_until(lambda: {"acme/new", "acme/old"} & {*backup.names()} == {"acme/new"}, 15)  # before a stall
    process.wait_until_copied()
    assert files_of(backup) == {"acme/new": b"new", "acme/r/again": b"related"}
    assert process.metric("held_files") == 0 and not [name for name in primary.names() if "/removals-" in name]


@pytest.mark.parametrize("kind", ["local", pytest.param("s3", marks=pytest.mark.full)])
def test_a_file_that_hides_a_directory_leaves_its_copies(store, start, kind):
    hidden = {f"acme/x/d/f{number}": b"hidden" for number in range(12)} | {"acme/x/top": b"hidden"}
    primary, backup = (
        store.prefix(hidden | {"acme/other": b"other"}),
        Directory() if kind == "local" else store.prefix(),
    )
    process = start(primary, backup)
    process.wait_until_copied()
    primary.put("acme/x", b"file")
    process("with_context", "write", "/local/acme/x", b"file")
    process.wait_for_problem("the backup has a directory there")
    process.stop()
    command([primary, backup], "backup", "verify", "--repair", code=None)
    assert files_of(backup).items() >= hidden.items()
    primary.delete("acme/x")
    command([primary, backup], "backup", "verify", "--repair")
    assert_converges(primary, backup)


@pytest.mark.full
def test_long_commands_show_their_rate_and_total(store, tmp_path):
    backup, primary = backed_up(store), store.prefix()
    total = rf"of {len(FILES):,} \(\d+%\).* [\d,]+/s"
    store.before = lambda _request: time.sleep(0.1)
    for arguments, pattern in (
        ("backup restore /", f"restoring .* {total}"),
        ("backup take-over", f"comparing .* {total}"),
        ("backup verify", f"verifying .* {total}"),
        ("cache verify /", r"verifying [\d,]+, [\d,]+/s"),
        ("rm -r /local/acme/r", r"updating the backup: [\d,]+, [\d,]+/s"),
    )[: None if FULL else 1]:
        controller, terminal = os.openpty()
        with (
            open(controller, "rb", 0) as screen,
            running(
                tmp_path, primary, backup, *arguments.split(), stdout=subprocess.DEVNULL, stderr=terminal
            ) as process,
        ):
            os.close(terminal)
            shown = b""
            with contextlib.suppress(OSError):  # EIO at its exit
                while data := screen.read(4096):
                    shown += data
            assert process.wait() == 0 and re.search(pattern, shown.decode()), shown


@pytest.mark.full
def test_a_command_waits_for_its_backup_while_that_makes_progress(store, tmp_path):
    source, primary, backup = Directory(), Directory(), store.prefix()
    for number in range(40):
        source.put(f"f{number}.md", b"text")
    one_at_a_time, is_slow = threading.Lock(), is_upload_to(backup)

    def delay(request) -> None:
        if is_slow(request):
            with one_at_a_time:
                time.sleep(2)

    store.before = delay
    backup.settings["s3"]["max_calls"] = 4
    with running(tmp_path, primary, backup, "import", source.path, "/local/acme/d", stderr=subprocess.PIPE) as process:
        assert b"backup_incomplete" not in process.communicate(timeout=600)[1] and process.returncode == 0
    assert len(files_of(backup)) == 40


def test_a_restore_names_the_backup_that_it_has_read():
    primary, first, second, new = (Directory() for _ in range(4))
    primary.put("acme/f", b"text")
    command([primary, first, second], "backup", "verify", "--repair")
    shown = command([new, first, second], "backup", "restore", "/")
    assert f"only the backup {first.name} was read" in shown and f"--dry-run --from {second.name}" in shown
    assert "still belongs to another primary" in shown and "is empty" not in shown


def test_an_archived_copy_fails_the_restore(store):
    backup, new, name = backed_up(store), store.prefix(), next(iter(FILES))

    def archived(request, forward):
        source = request.path if request.method == "GET" else request.headers.get("x-amz-copy-source", "")
        if source.endswith(f"{backup.name}/{name}"):
            return 403, {}, b"<Error><Code>InvalidObjectState</Code></Error>"
        return forward(request)

    store.faults = archived
    output = command([new, backup], "backup", "restore", "/", "--no-trash", code=IO_ERROR)
    assert name in output and "InvalidObjectState" in output
    store.faults = RandomFaults(0)
    command([new, backup], "backup", "restore", "/", "--no-trash")
    assert files_of(new) == FILES
