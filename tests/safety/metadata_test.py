"""An overwrite preserves the same metadata as an in-place write, and modes are either applied or rejected."""

import fcntl
import os
import shutil
import stat
import struct
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness.command import PROGRAM, succeeds
from harness.config import agfs_config, local_mount, write_config
from harness.server import Server
from harness.support import run

ACCESS_ACL, DEFAULT_ACL = "system.posix_acl_access", "system.posix_acl_default"
FS_IOC_GETFLAGS, FS_IOC_SETFLAGS, FS_NODUMP_FL = 0x80086601, 0x40086602, 0x40
NOBODY = 65534
OVERWRITES = {"write": ["write", "/f", "new"], "copy": ["cp", "/source", "/f"]}


def acl(permissions):
    """Returns an ACL, in the kernel's format, that gives user 4242 `permissions` and lets all others read."""
    entries = ((0x01, 6, -1), (0x02, permissions, 4242), (0x04, 4, -1), (0x10, 6, -1), (0x20, 4, -1))
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)


def metadata(path):
    status = path.stat()
    xattrs = {name: os.getxattr(path, name) for name in os.listxattr(path)}
    return status.st_mode, status.st_uid, status.st_gid, status.st_nlink, xattrs


def mode(path):
    return stat.S_IMODE(path.stat().st_mode)


@pytest.fixture
def root():
    # /var/tmp is on a disk. The tmpfs of older kernels has no user attributes.
    with tempfile.TemporaryDirectory(dir="/var/tmp", prefix="ragfs-test-") as folder:
        os.chmod(folder, 0o755)
        tree = Path(folder, "tree")
        tree.mkdir()
        (tree / "f").write_text("the old contents")
        (tree / "source").write_text("new")
        yield tree


@pytest.fixture(params=OVERWRITES)
def overwrite(request, root):
    """Returns a function that overwrites /f, checks its metadata, and returns whether the inode was replaced."""

    def check(user=None):
        before, inode = metadata(root / "f"), (root / "f").stat().st_ino
        program = PROGRAM if user is None else shutil.copy(PROGRAM, root.parent)
        subprocess.run(
            [program, "--root", root, *OVERWRITES[request.param]],
            user=user,
            group=user,
            check=True,
            extra_groups=None if user is None else [4343],
        )
        assert (root / "f").read_text() == "new"
        assert metadata(root / "f") == before
        assert not list(root.glob("*.ragfs-tmp-*"))
        return (root / "f").stat().st_ino != inode

    return check


def test_acl_and_xattrs_are_preserved(root, overwrite):
    os.setxattr(root / "f", ACCESS_ACL, acl(0))
    os.setxattr(root / "f", "user.empty", b"")
    os.setxattr(root / "f", "user.long", b"\0x" * 500)
    assert overwrite()


def test_a_default_acl_is_not_inherited(root, overwrite):
    (root / "f").chmod(0o640)
    os.setxattr(root, DEFAULT_ACL, acl(6))
    assert overwrite()


def test_hard_links_are_preserved(root, overwrite):
    os.link(root / "f", root / "link")
    assert not overwrite()
    assert (root / "link").read_text() == "new"


def test_inode_flags_are_preserved(root, overwrite):
    def flags(add=0):
        with open(root / "f", "rb") as file:
            value = struct.unpack("I", fcntl.ioctl(file, FS_IOC_GETFLAGS, bytes(4)))[0]
            fcntl.ioctl(file, FS_IOC_SETFLAGS, struct.pack("I", value | add))
            return value

    flags(add=FS_NODUMP_FL)
    overwrite()
    assert flags() & FS_NODUMP_FL


@pytest.mark.integration
@pytest.mark.parametrize(
    "user, owner, group, file_mode, directory_mode, replaced",
    [
        (None, 4242, 4343, 0o640, 0o755, True),
        (NOBODY, NOBODY, 4343, 0o640, 0o777, True),
        (NOBODY, NOBODY, 4444, 0o640, 0o777, False),
        (NOBODY, 4242, 4343, 0o660, 0o1777, False),
        (NOBODY, NOBODY, NOBODY, 0o644, 0o755, False),
        (NOBODY, NOBODY, NOBODY, 0o200, 0o777, False),
    ],
    ids=["root", "own_group", "foreign_group", "foreign_owner", "unwritable_directory", "write_only"],
)
def test_ownership_is_preserved(root, overwrite, user, owner, group, file_mode, directory_mode, replaced):
    os.chown(root / "f", owner, group)
    (root / "f").chmod(file_mode)
    root.chmod(directory_mode)
    assert overwrite(user) == replaced


@pytest.mark.integration
def test_a_read_only_file_is_not_replaced(root, overwrite):
    os.chown(root / "f", NOBODY, NOBODY)
    (root / "f").chmod(0o444)
    root.chmod(0o777)
    with pytest.raises(subprocess.CalledProcessError):
        overwrite(NOBODY)
    assert (root / "f").read_text() == "the old contents"


@pytest.mark.integration
def test_a_bind_mounted_file_is_written(root, overwrite):
    outside = root.parent / "outside"
    outside.write_text("the old contents")
    run(["mount", "--bind", outside, root / "f"])
    try:
        overwrite()
    finally:
        run(["umount", root / "f"])
    assert outside.read_text() == "new"


@pytest.mark.parametrize("linked", [False, True])
def test_writes_clear_set_id_bits(root, linked):
    if linked:
        os.link(root / "f", root / "link")
    for command in (*OVERWRITES.values(), ["write", "--append", "/f", "x"], ["write", "--offset", "1", "/f", "x"]):
        (root / "f").chmod(0o6755)
        succeeds("--root", root, *command)
        assert mode(root / "f") == 0o755, command


def test_an_encrypted_rewrite_preserves_metadata(root):
    (root / "sealed").mkdir()
    config = root / "ragfs.yaml"
    write_config(config, agfs_config(mounts=[local_mount("sealed", "/")], encryption={"root_key_env": "KEY"}))
    command, env = [PROGRAM, "-c", config], {"KEY": "ab" * 32}
    run([*command, "write", "/f", "one"], env=env)
    os.setxattr(root / "sealed/f", ACCESS_ACL, acl(0))
    os.link(root / "sealed/f", root / "sealed/link")
    before = metadata(root / "sealed/f")
    run([*command, "write", "--append", "/f", " two"], env=env)
    assert metadata(root / "sealed/f") == before
    assert run([*command, "cat", "/link"], env=env) == "one two"


def test_readers_never_see_a_partial_rewrite():
    versions = (b"a" * 200_000, b"b" * 50_000, b"c" * 200_000)
    with Server(arguments=["--durability", "none"]) as server, ThreadPoolExecutor(2) as pool:
        server.succeed("PUT", "/api/v1/files?path=/local/f", b"cached before it is linked")
        server.succeed("GET", "/api/v1/files?path=/local/f")
        for name in ("one", "two"):
            os.link(server.data / "f", server.data / name)

        def write(name, count):
            target = f"/api/v1/files?path=/local/{name}"
            return {server.request("PUT", target, versions[n % 3])[0] for n in range(count)}

        assert write("one", 1) == {200}
        writers = [pool.submit(write, name, 100) for name in ("one", "two")]
        while True:
            status, _, body = server.request("GET", "/api/v1/files?path=/local/f")
            assert (status, body in versions) == (200, True)
            if all(writer.done() for writer in writers):
                break
        assert [writer.result() for writer in writers] == [{200}] * 2


def test_modes_are_applied_or_rejected():
    with Server(
        mounts=[
            {"path": "/kv", "type": "kvfs"},
            {"path": "/queue", "type": "queuefs", "queue": {"db_path": ":memory:"}},
        ]
    ) as server:

        def chmod(path, bits):
            return server.json("POST", f"/api/v1/chmod?path={path}", {"mode": bits})[0]

        def reported_mode(path):
            return server.json("GET", f"/api/v1/stat?path={path}")[1]["mode"]

        server.succeed("PUT", "/api/v1/files?path=/local/f", b"x")
        for bits in (0o600, 0, 0o777):
            assert (chmod("/local/f", bits), mode(server.data / "f"), reported_mode("/local/f")) == (200, bits, bits)
        assert [chmod("/local/f", bits) for bits in (0o4755, 0o2755)] == [403, 403]
        assert mode(server.data / "f") == 0o777
        for bits in (0o700, 0o777, 0o2770):
            assert server.request("POST", f"/api/v1/directories?path=/local/{bits}&mode={bits:o}")[0] == 201
            assert (mode(server.data / str(bits)), reported_mode(f"/local/{bits}")) == (bits, bits)
        (server.data / "escape").symlink_to(server.config)
        assert chmod("/local/escape", 0o777) == 403
        server.succeed("PUT", "/api/v1/files?path=/kv/f", b"x")
        assert chmod("/kv/f", 0o600) == 501
        for mount in ("kv", "queue"):
            assert server.request("POST", f"/api/v1/directories?path=/{mount}/d&mode=700")[0] == 501
