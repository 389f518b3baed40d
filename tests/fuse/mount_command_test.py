"""Starting, reaching and stopping `ragfs mount`."""

import contextlib
import errno
import json
import os
import select
import shutil
import signal
import stat
import subprocess
from pathlib import Path

import pytest

from harness.command import PROGRAM
from harness.config import agfs_config, write_config
from harness.fuse_mount import TIMEOUT_S, Mount, detach, mounts_at
from harness.hosts import Host
from harness.support import run, wait_until

pytestmark = pytest.mark.integration

NOBODY = 65534
AS_NOBODY = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--clear-groups"]


def error_of(command: list, **variables) -> str:
    result = subprocess.run(
        command, env={**os.environ, **variables}, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
    )
    assert result.returncode > 0, result
    return result.stderr


@contextlib.contextmanager
def ending(pid: int):
    """Waits after the block until the process has exited."""
    with open(os.pidfd_open(pid)) as process:
        yield
        assert select.select([process], [], [], TIMEOUT_S)[0], f"process {pid} is still running"


@pytest.fixture
def directory(tmp_path):
    path = tmp_path / "mount point"
    path.mkdir()
    yield path
    detach(path)


@pytest.fixture
def host(tmp_path):
    """A Host with its own /dev/fuse (tmp_path/dev/fuse), an empty fuse.conf, and ragfs in /usr/local/bin."""
    tmp_path.parent.chmod(0o755)
    os.chown(tmp_path, NOBODY, NOBODY)
    (tmp_path / "dev").mkdir()

    def prepare():
        for path in (tmp_path / "dev", "/usr/local/bin"):
            run(["mount", "-t", "tmpfs", "tmpfs", path])
        shutil.copy(PROGRAM, "/usr/local/bin")
        os.mknod(tmp_path / "dev/fuse", stat.S_IFCHR, os.stat("/dev/fuse").st_rdev)
        os.chmod(tmp_path / "dev/fuse", 0o666)
        run(["mount", "--bind", tmp_path / "dev/fuse", "/dev/fuse"])
        run(["mount", "--bind", "/dev/null", "/etc/fuse.conf"])

    with Host() as simulated:
        simulated.call(prepare)
        yield simulated


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT], ids=["TERM", "INT"])
def test_signal_stores_open_files_and_unmounts(sqlite_root, mount, number):
    mounted = mount(sqlite_root)
    descriptor = os.open(mounted / "open.md", os.O_WRONLY | os.O_CREAT)
    os.write(descriptor, b"not closed")
    mounted.process.send_signal(number)
    code = mounted.stop(number)
    with contextlib.suppress(OSError):
        os.close(descriptor)
    assert code == 0 and not mounts_at(mounted.path)
    assert mounted.ragfs("cat", "/open.md") == "not closed"


def test_umount_ends_the_process(sqlite_root, mount):
    mounted = mount(sqlite_root)
    run(["umount", mounted.path])
    assert mounted.process.wait(TIMEOUT_S) == 0


def test_lazily_unmounted_process_leaves_its_successor(sqlite_root, directory):
    with Mount(sqlite_root, directory) as first, os.scandir(directory):
        run(["umount", "--lazy", directory])
        with Mount(sqlite_root, directory):
            assert first.stop() == 0 and len(mounts_at(directory)) == 1 and os.listdir(directory) == []


def test_owner_and_modes(tmp_path, root, directory):
    for path in (tmp_path, tmp_path.parent):
        path.chmod(0o755)
    options = f"rw,allow_other,uid={NOBODY},gid=7,file_mode=0750,dir_mode=710"
    run([PROGRAM, root, directory, "-o", options])  # as from fstab
    with ending(json.loads(run([PROGRAM, "--json", "--root", root, "stats"]))["process"]["pid"]):
        script = "umask 22; mkdir d; echo 'echo ran' > f; chmod 700 f; ./f; stat -c %u:%g:%a d f"
        modes = ["710", "750"] if root.startswith("s3:") else ["755", "700"]
        output = run([*AS_NOBODY, "sh", "-ec", script], cwd=directory)
        assert output.split() == ["ran", *(f"{NOBODY}:7:{mode}" for mode in modes)]
        run(["umount", directory])


def test_only_a_dead_mount_is_replaced(sqlite_root, directory):
    with Mount(sqlite_root, directory) as mounted:
        (mounted / "a.md").write_text("kept")
        assert "already mounted" in error_of([*mounted.program, "mount", directory])
        with os.scandir(directory):  # keeps the dead mount busy
            mounted.stop(signal.SIGKILL)
            mounted.start()
        assert len(mounts_at(directory)) == 1 and (mounted / "a.md").read_text() == "kept"


def test_background_returns_when_ready_and_logs_to_a_file(tmp_path, directory):
    command = [PROGRAM, "--json", "--root", "sqlite:a,b.db", "mount", "--background", f"{directory.name}/"]
    started = json.loads(run(command, cwd=tmp_path))
    assert started["directory"] == str(directory) and mounts_at(directory)[0][:3:2] == ["sqlite:a,b.db", "fuse.ragfs"]
    log = Path(started["log_file"])
    log.unlink()
    os.kill(started["pid"], signal.SIGHUP)
    assert wait_until(log.exists)
    (directory / "a.md").write_text("text")
    with ending(started["pid"]):
        run(["umount", directory])
    assert "action=fuse_unmounted" in log.read_text()
    assert run([PROGRAM, "--root", f"sqlite:{tmp_path}/a,b.db", "cat", "/a.md"]) == "text"


def test_background_reports_unusable_storage(s3_root, directory):
    options = ["mount", "--background", directory]
    assert "bucket" in error_of([PROGRAM, "--root", "s3://absent", *options]).lower()
    assert "Signature" in error_of([PROGRAM, "--root", s3_root, *options], AWS_SECRET_ACCESS_KEY="wrong")
    assert not mounts_at(directory)


def test_stats_shows_the_s3_requests_of_the_mount(s3_root, mount):
    mounted = mount(s3_root)
    (mounted / "a.md").write_text("text")
    assert not (mounted / "missing").exists()
    stats = mounted.json("stats")
    assert stats["s3"]["/"]["kinds"]["put"]["mean_ns"] > 0 and stats["errors"] == 0 and stats["locks"]["waits"] == 0
    assert f"version     {stats['version']}\n" in mounted.ragfs("stats")


def test_operator_commands_reach_the_mount(sqlite_root, mount):
    mounted = mount(sqlite_root)
    (mounted / "a.md").write_text("text")
    stats = mounted.json("stats")
    assert stats["process"] == {"pid": mounted.process.pid, "program": "ragfs mount"} and any(stats["fuse"].values())
    assert "ragfs_fuse_" in mounted.ragfs("stats")
    assert f"{mounted.path}: works" in mounted.ragfs("doctor")
    for command in ("flush", "off", "on", "verify"):
        mounted.ragfs("cache", command)
        assert (mounted / "a.md").read_text() == "text"


def test_ov_conf_is_read_only_by_default(tmp_path, mount):
    (tmp_path / "workspace/viking").mkdir(parents=True)
    (tmp_path / "ov.conf").write_text(json.dumps({"storage": {"workspace": str(tmp_path / "workspace")}}))
    reader, writer = (mount(["-c", tmp_path / "ov.conf"], *options) for options in ([], ["--read-write"]))
    with pytest.raises(OSError) as error:
        (reader / "local/a.md").write_text("text")
    assert error.value.errno == errno.EROFS
    (writer / "local/a.md").write_text("text")
    assert (reader / "local/a.md").read_text() == "text" and "does not index" in writer.log()


def test_other_users_need_allow_other(tmp_path, sqlite_root, mount):
    for path in (tmp_path, tmp_path.parent):
        path.chmod(0o755)
    private, shared = mount(sqlite_root), mount(sqlite_root, "--allow-other")
    (private / "a.md").write_text("text")
    assert "Permission denied" in error_of([*AS_NOBODY, "cat", private / "a.md"])
    assert run([*AS_NOBODY, "cat", shared / "a.md"]) == "text"
    assert "Permission denied" in error_of([*AS_NOBODY, "rm", "-f", shared / "a.md"])
    (private / "a.md").chmod(0o600)
    assert "Permission denied" in error_of([*AS_NOBODY, "cat", shared / "a.md"])


def test_normal_user_mounts_and_replaces_a_dead_mount(tmp_path, sqlite_root, directory, host):
    def as_user(*command) -> str:
        return host.call(
            run,
            [
                *AS_NOBODY,
                "env",
                "-i",
                f"HOME={tmp_path}",
                f"XDG_RUNTIME_DIR={tmp_path}",
                "PATH=/usr/local/bin:/usr/bin",
                *command,
            ],
        )

    os.chown(directory, NOBODY, NOBODY)
    ragfs = ["ragfs", "--json", "--root", sqlite_root]
    for stop in ("kill -KILL $0", "kill -TERM $0", 'umount "$1"'):
        pid = json.loads(as_user(*ragfs, "mount", "--background", directory))["pid"]
        with ending(pid):
            as_user("sh", "-c", f'echo line >> "$1/log"; {stop}', str(pid), directory)
        assert len(host.call(mounts_at, directory)) == ("KILL" in stop)
    assert as_user("ragfs", "--root", sqlite_root, "cat", "/log") == "line\n" * 3


def test_missing_prerequisites_are_explained(sqlite_root, directory, host):
    command = [*AS_NOBODY, "/usr/local/bin/ragfs", "--root", sqlite_root, "mount", directory]
    assert "directory of your own" in host.call(error_of, command)
    os.chown(directory, NOBODY, NOBODY)
    assert "user_allow_other" in host.call(error_of, [*command, "--allow-other"])
    for damage, advice in (
        (["mount", "--bind", "/dev/null", "/bin/fusermount3"], "install the package fuse3"),
        (["mount", "-t", "tmpfs", "tmpfs", "/dev"], "modprobe fuse"),
        (["mkfifo", "-m", "600", "/dev/fuse"], "chmod 666 /dev/fuse"),
    ):
        host.call(run, damage)
        assert advice in host.call(error_of, command)


@pytest.mark.parametrize("is_config", [False, True], ids=["url", "config"])
def test_fstab(tmp_path, sqlite_root, directory, host, is_config):
    run([PROGRAM, "--root", sqlite_root, "write", "/a.md", "text"])
    config, fstab = tmp_path / "ragfs.yaml", tmp_path / "fstab"
    write_config(config, agfs_config(mounts=[{"path": "/", "type": "sqlfs", "sql": {"db_path": "tree.db"}}]))
    target = str(directory).replace(" ", r"\040")
    fstab.write_text(
        f"{config if is_config else sqlite_root} {target} fuse.ragfs "
        "defaults,ro,noexec,noatime,allow_other,nofail,x-systemd.mount-timeout=60,durability=none 0 0\n"
    )
    try:
        for _ in range(2):  # the second call must recognize the mount
            host.call(run, ["mount", "--no-mtab", "--all", "--fstab", fstab])
        [fields] = host.call(mounts_at, directory)
        assert {"ro", "noexec", "noatime", "allow_other", "nosuid", "nodev"} <= set(fields[3].split(","))
        assert host.call((directory / "a.md").read_text) == "text"
        with ending(json.loads(run([PROGRAM, "--json", "-c", config, "stats"]))["process"]["pid"]):
            host.call(run, ["umount", directory])
    finally:
        host.call(detach, directory)
