"""The guarantee and the table of semantics in docs/guides/mount.md. `a` and `b` are two mounts of one tree."""

import contextlib
import errno
import fcntl
import mmap
import os
import shutil
import sqlite3
import stat
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.config import agfs_config, local_mount, write_config
from harness.hosts import Host
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import rounds_until, run, wait_until

pytestmark = [pytest.mark.integration, pytest.mark.smoke]

LARGE_BYTES = 3 << 20  # not pinned in memory


def on_backends(**marks):
    """Runs a test on each named backend, with the given marks."""
    return pytest.mark.parametrize("root", [pytest.param(name, marks=marks[name]) for name in marks], indirect=True)


all_backends = on_backends(s3=pytest.mark.only_release, sqlite=pytest.mark.only_debug, local=pytest.mark.only_debug)


@pytest.fixture
def a(root, mount):
    return mount(root)


@pytest.fixture
def b(root, mount):
    return mount(root)


@contextlib.contextmanager
def fails_with(number: int):
    with pytest.raises(OSError) as raised:
        yield
    assert raised.value.errno == number


def read_uncached(file) -> bytes:
    """Reads an open file past the kernel's page cache."""
    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    file.seek(0)
    return file.read()


def append(path, data: bytes) -> None:
    with open(path, "ab") as file:
        file.write(data)


def in_parallel(function, arguments) -> list:
    with ThreadPoolExecutor(len(arguments)) as pool:
        return list(pool.map(function, arguments))


@all_backends
def test_open_stat_and_opendir_see_a_closed_write(a, b):
    for size in 10, 10, 10, 5000, 0, LARGE_BYTES, LARGE_BYTES, 7:
        data = os.urandom(size)
        (a / "f").write_bytes(data)
        os.utime(a / "f", (1, 1))  # only the version tells the files apart
        assert os.listdir(b.path) == ["f"]
        assert (b / "f").stat().st_size == size
        assert (b / "f").read_bytes() == data
    (a / "f").unlink()
    assert not (b / "f").exists() and os.listdir(b.path) == []
    run([*a.program, "write", "/f"], stdin="from the command line")
    assert (b / "f").read_text() == "from the command line"


@all_backends
def test_changes_are_published_by_fsync_msync_and_close(a, b):
    with open(a / "f", "w+b", 0) as file:
        file.write(b"one")
        assert os.listdir(a.path) == ["f"] and (a / "f").read_bytes() == b"one"
        assert not (b / "f").exists()
        os.fsync(file)
        file.truncate(5)
        assert (b / "f").read_bytes() == b"one"
        with mmap.mmap(file.fileno(), 0) as mapped:
            mapped[:3] = b"two"
            mapped.flush()
            assert (b / "f").read_bytes() == b"two\0\0"
        file.write(b"!")
    assert (b / "f").read_bytes() == b"two!\0"
    os.truncate(a / "f", 2)
    assert (b / "f").read_bytes() == b"tw"
    for command, expected in ("echo x > f", "x\n"), ("echo y >> f", "x\ny\n"), (": > f", ""):
        run(["sh", "-c", command], cwd=a.path)
        assert (b / "f").read_text() == expected


@all_backends
def test_last_replacement_wins_and_a_conflicting_edit_fails(a, b):
    with open(a / "f", "wb", 0) as file:
        os.close(os.dup(file.fileno()))  # as a shell does
        file.write(b"last")
        (b / "f").write_bytes(b"first")
    assert (b / "f").read_bytes() == b"last"
    with fails_with(errno.ESTALE), open(a / "f", "r+b", 0) as file:
        file.write(b"edit")
        (b / "f").write_bytes(b"replaced")
    assert (a / "f").read_bytes() == b"replaced"
    with fails_with(errno.ESTALE), open(a / "f", "wb", 0) as file:
        file.write(b"log")
        os.fsync(file)
        (b / "f").rename(b / "rotated")
        (b / "f").write_bytes(b"successor")
        file.write(b"more")
    assert (a / "f").read_bytes() == b"successor"


@all_backends
def test_all_appends_are_kept(a, b):
    def append_lines(writer: int) -> list[bytes]:
        lines = [b"%d %d" % (writer, number) for number in range(10)]
        for line in lines:
            append((a, b)[writer % 2] / "log", line + b"\n")
        return lines

    expected = sorted(line for lines in in_parallel(append_lines, range(4)) for line in lines)
    assert sorted((a / "log").read_bytes().splitlines()) == sorted((b / "log").read_bytes().splitlines()) == expected
    (a / "f").write_bytes(b"old")
    with open(a / "f", "ab", 0) as file:
        file.write(b"+")
        assert (a / "f").read_bytes() == b"old+"
        (b / "f").write_bytes(b"new")
    assert (a / "f").read_bytes() == b"new+"


@all_backends
def test_exclusive_create_has_one_winner(a, b):
    def create(path) -> bool:
        with contextlib.suppress(FileExistsError), open(path, "x") as file:
            file.write(str(path))
            return True
        return False

    for name in map(str, range(10)):
        paths = [a / name, b / name]
        won = in_parallel(create, paths)
        assert sum(won) == 1 and paths[0].read_text() == str(paths[won.index(True)])


@on_backends(s3=(), sqlite=pytest.mark.full, local=pytest.mark.full)
def test_mkdir_has_one_winner(a, b):
    def mkdir(path) -> bool:
        with contextlib.suppress(FileExistsError):
            path.mkdir()
            return True
        return False

    assert [sum(in_parallel(mkdir, [a / name, b / name])) for name in map(str, range(24))] == [1] * 24


@on_backends(s3=(), sqlite=pytest.mark.only_debug, local=pytest.mark.full)
def test_locks_and_bind_mounts_survive_changes(a, b):
    changes = [
        os.utime,
        lambda path: os.utime(path, (1, 1)),
        lambda path: path.chmod(0o600),
        lambda path: append(path, b"+"),
        lambda path: os.truncate(path, path.stat().st_size - 1),
        lambda path: path.rename(a / "moved").rename(path),
        lambda path: path.parent.rename(a / "moved").rename(path.parent),
    ]
    (b / "d").mkdir()
    for size in 10, 2 << 20:
        locked, hidden = a / f"d/lock{size}", a / f"d/.env{size}"
        for path in locked, hidden:
            (b / "d" / path.name).write_bytes(b"s" * size)
        with open(locked, "rb") as holder, Host() as sandbox:
            fcntl.flock(holder, fcntl.LOCK_EX)
            sandbox.call(run, ["mount", "--bind", "/dev/null", hidden])
            (b / "d" / hidden.name).chmod(0o640)
            for change in changes:
                change(locked)
                change(hidden)
                assert len(sandbox.call(hidden.read_bytes)) == 0
                with open(locked, "rb") as other, fails_with(errno.EAGAIN):
                    fcntl.flock(other, fcntl.LOCK_EX | fcntl.LOCK_NB)


@on_backends(s3=(), sqlite=pytest.mark.full, local=pytest.mark.full)
def test_write_elsewhere_does_not_pass_for_an_own_rename(a, b):
    (a / "f").write_bytes(b"old")
    assert (a / "f").read_bytes() == b"old"
    (a / "f").rename(a / "g")
    (b / "g").write_bytes(b"new")
    assert (a / "g").read_bytes() == b"new"


@all_backends
def test_readers_get_whole_files_during_renames(a, b):
    def replace(number: int) -> None:
        (a / "temp").write_bytes(bytes([number]) * 100 * number)
        (a / "temp").rename(a / "f")

    def read(reader: int) -> None:
        while not writer.done():
            data = ((a, b, b)[reader] / "f").read_bytes()
            assert data == data[:1] * 100 * data[0]
            versions[reader].add(data[0])

    replace(1)
    versions = [set(), set(), set()]
    rounds = rounds_until(lambda: min(map(len, versions)) >= 3, at_least=28)
    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(lambda: [replace(2 + number % 28) for number in rounds])
        in_parallel(read, range(3))
        writer.result()


@all_backends
def test_open_files_follow_renames_and_survive_removal(a, b):
    for size in 100, LARGE_BYTES:
        data = os.urandom(size)
        (b / "d").mkdir()
        (b / "d/f").write_bytes(data)
        with open(a / "d/f", "r+b", 0) as file:
            (a / "d/f").rename(a / "d/g")
            (a / "d").rename(a / "e")
            os.chmod(file.fileno(), 0o600)
            assert read_uncached(file) == data
            file.write(b"+")
        assert os.listdir(b.path) == ["e"]
        with open(b / "e/g", "r+b", 0) as file:
            shutil.rmtree(b / "e")
            assert read_uncached(file) == data + b"+"
            file.write(b"+")
            os.fsync(file)
            assert read_uncached(file) == data + b"++" and os.fstat(file.fileno()).st_nlink == 0
        assert os.listdir(a.path) == [] and not (a / "e").exists()


@all_backends
def test_readers_of_a_large_file_survive_touches(root, mount):
    def touch_changes(old_ns: int) -> bool:
        return wait_until(lambda: os.utime(m / "f") or (m / "f").stat().st_mtime_ns > old_ns)

    m, data = mount(root), os.urandom(LARGE_BYTES)
    (m / "f").write_bytes(data)
    with open(m / "f", "rb", 0) as first:
        assert touch_changes((m / "f").stat().st_mtime_ns)
        with open(m / "f", "rb", 0) as second:
            for _ in range(2):
                assert touch_changes((m / "f").stat().st_mtime_ns)
            assert read_uncached(first) == read_uncached(second) == data


@all_backends
def test_open_file_never_shows_another_version(a, b):
    (a / "small").write_bytes(b"old")
    (a / "large").write_bytes(b"o" * LARGE_BYTES)
    with open(b / "small", "rb", 0) as small, open(b / "large", "rb", 0) as large:
        (a / "small").write_bytes(b"newer")
        (a / "large").write_bytes(b"n" * LARGE_BYTES)
        assert (b / "small").read_bytes() == b"newer" and read_uncached(small) == b"old"
        try:
            assert read_uncached(large) == b"o" * LARGE_BYTES
        except OSError as error:
            assert error.errno == errno.ESTALE


@all_backends
def test_directory_removed_elsewhere(a, b):
    for name in "stat", "list", "create", "file":
        (a / name).mkdir()
        (b / name).rmdir()
    (b / "file").write_text("text")
    assert not (a / "stat").exists()
    with fails_with(errno.ENOENT):
        os.listdir(a / "list")
    with fails_with(errno.ENOENT):
        (a / "create/f").touch()
    with fails_with(errno.ENOTDIR):
        (a / "file").rmdir()
    assert (a / "file").read_text() == "text"


@all_backends
def test_open_directory_removed_elsewhere(a, b):
    """The kernel does not repeat these calls, or repeats them with the same node. opendir() ends with an fstat()."""
    (a / "d").mkdir()
    with contextlib.ExitStack() as stack:
        fd = os.open(a / "d", os.O_RDONLY)
        stack.callback(os.close, fd)
        (b / "d").rmdir()
        for call in (
            lambda: os.fstat(fd),
            lambda: os.open(".", os.O_RDONLY, dir_fd=fd),
            lambda: os.open("f", os.O_WRONLY | os.O_CREAT, dir_fd=fd),
        ):
            with fails_with(errno.ENOENT):
                call()
        (b / "d").write_text("text")
        assert (a / "d").read_text() == "text"


@all_backends
def test_modes_and_times(root, a, b):
    (a / "d").mkdir(0o700)
    with open(a / "f", "wb", 0) as file:
        file.write(b"data")
        os.utime(file.fileno(), ns=(0, 1_000_000_123))
        os.chmod(file.fileno(), 0o555)
    os.utime(a / "d", ns=(0, 5))
    found = [(b / name).stat() for name in ("f", "d")]
    modes = [stat.S_IMODE(status.st_mode) for status in found]
    if root.startswith("s3:"):
        assert modes == [0o644, 0o755]
    else:
        assert modes == [0o555, 0o700] and [status.st_mtime_ns for status in found] == [1_000_000_123, 5]
    assert wait_until(lambda: os.utime(a / "f") or (b / "f").stat().st_mtime_ns > found[0].st_mtime_ns)
    assert (b / "f").read_bytes() == b"data"


def test_creator_can_write_a_read_only_file(local_root, mount):
    m = mount(local_root, prefix=["setpriv", "--bounding-set=-dac_override,-dac_read_search"])
    for name, flags, mode in ("exclusive", os.O_EXCL, 0o444), ("private", 0, 0o400), ("log", os.O_APPEND, 0o444):
        with open(os.open(m / name, os.O_WRONLY | os.O_CREAT | flags, mode), "wb", 0) as file:
            file.write(b"one")
            os.fsync(file)
            file.write(b"two")
        assert (m / name).read_bytes() == b"onetwo" and stat.S_IMODE(os.stat(f"{local_root}/{name}").st_mode) == mode


def test_inode_numbers(sqlite_root, mount):
    m = mount(sqlite_root)
    (m / "d").mkdir()
    (m / "d/f").touch()
    number = (m / "d/f").stat().st_ino
    (m / "d/f").write_text("changed")
    (m / "d/f").rename(m / "d/g")
    (m / "d/f").touch()
    (m / "d").rename(m / "e")
    run(["mount", "-i", "-o", "remount", m.path])  # the kernel forgets the unused nodes
    assert (m / "e/g").stat().st_ino == number != (m / "e/f").stat().st_ino
    assert [entry.inode() == entry.stat().st_ino for entry in os.scandir(m / "e")] == [True, True]


@on_backends(s3=(), sqlite=pytest.mark.only_debug)
def test_locks_and_sqlite_within_one_mount(a):
    with open(a / "lock", "wb") as holder:
        fcntl.flock(holder, fcntl.LOCK_EX)
        (a / "lock").write_bytes(b"changed")
        append(a / "lock", b"more")
        os.utime(a / "lock")
        with open(a / "lock", "rb") as other, fails_with(errno.EAGAIN):
            fcntl.flock(other, fcntl.LOCK_EX | fcntl.LOCK_NB)
    with contextlib.closing(sqlite3.connect(a / "db")) as database:
        database.executescript("CREATE TABLE t (x); INSERT INTO t VALUES (1); INSERT INTO t VALUES (2)")
    with contextlib.closing(sqlite3.connect(a / "db")) as database:
        assert database.execute("SELECT sum(x) FROM t").fetchall() == [(3,)]


def test_links_are_shown_but_not_created(local_root, mount):
    script = "mkdir d links; echo x > d/f; ln -s ../d nowhere /etc links; ln -s ./links/d chain"
    run(["sh", "-c", script], cwd=local_root)
    m = mount(local_root)
    assert os.readlink(m / "links/d") == "../d" and (m / "links/d/f").read_text() == "x\n"
    for name, text in ("links/nowhere", "nowhere"), ("links/etc", "/etc"), ("chain", "./links/d"):
        assert os.readlink(m / name) == text and (m / name).lstat().st_size == len(text)
    shutil.rmtree(m / "links")
    assert (m / "d/f").exists()
    for create in os.link, os.symlink, lambda _, path: os.mkfifo(path):
        with fails_with(errno.EPERM):
            create(m / "d/f", m / "new")


def test_directory_without_a_marker_outlives_its_last_file(s3_root, mount):
    m = mount(s3_root)
    run([*m.program, "write", "/d/e/f"], stdin="x")
    (m / "d/e/f").unlink()
    assert os.listdir(m / "d/e") == []
    (m / "d/e").rmdir()
    (m / "d").rmdir()
    assert os.listdir(m.path) == []


def test_several_backends_without_their_queues(tmp_path, local_root, mount):
    mounts = [{"path": f"/{name}", "type": f"{name}fs"} for name in ("kv", "mem")]
    mounts.append({"path": "/queue", "type": "queuefs", "queue": {"db_path": ":memory:"}})
    mounts.append(local_mount(local_root, "/sealed"))
    write_config(tmp_path / "ragfs.yaml", agfs_config(mounts=mounts, encryption={"root_key_env": "ROOT_KEY"}))
    m = mount(["-c", tmp_path / "ragfs.yaml"], env={"ROOT_KEY": "ab" * 32})
    assert os.listdir(m.path) == ["kv", "mem", "sealed"] and not (m / "queue").exists()
    for name in os.listdir(m.path):
        (m / name / "d/e").mkdir(parents=True)
        for data in b"small", os.urandom(LARGE_BYTES):
            (m / name / "d/temp").write_bytes(data)
            (m / name / "d/temp").rename(m / name / "d/e/f")
            append(m / name / "d/e/f", b"+")
            with open(m / name / "d/e/f", "rb", 0) as file:
                assert read_uncached(file) == data + b"+"
        with fails_with(errno.EXDEV):
            (m / name / "d").rename(m / ("kv/x" if name == "mem" else "mem/x"))
        shutil.rmtree(m / name / "d")
        assert os.listdir(m / name) == []
