"""Real network and FUSE file systems on one machine. Needs root. Uses only the standard library.

The clients of NFS and SMB are kernel modules that the host may lack, so they are mounted inside run_in_guest().
"""

import contextlib
import os
import shlex
import tempfile
from dataclasses import dataclass
from pathlib import Path

from harness.support import ROOT, build_lock, installed_tool, run

SMB_OPTIONS = "nosharesock,ip={address},username=guest,password=x,iocharset=utf8"
# The type, source and options of a mount. Each client has its own address, connection and kernel caches.
GUEST_MOUNTS = {
    "nfs3": ("nfs", "{address}:/run/export", "vers=3,nosharecache,proto=tcp,addr={address}"),
    "nfs4": ("nfs", "{address}:/", "vers=4.{client},nosharecache,proto=tcp,addr={address},clientaddr={address}"),
    "smb": ("cifs", "//{address}/share", SMB_OPTIONS),
    # Without closetimeo=0, open() can return a file that the other client has removed.
    "smb_nobrl": ("cifs", "//{address}/share", SMB_OPTIONS + ",nobrl,closetimeo=0"),
}


@dataclass(frozen=True)
class Volume:
    """One directory, as two clients and the server see it. On exFAT, all three are equal."""

    kind: str
    first: Path
    second: Path
    server: Path

    def new_directory(self) -> "Volume":
        name = Path(tempfile.mkdtemp(dir=self.first)).name
        return Volume(self.kind, self.first / name, self.second / name, self.server / name)

    @contextlib.contextmanager
    def nearly_full(self):
        """Leaves about 1 MiB of free space."""
        with tempfile.NamedTemporaryFile(dir=self.server) as filler:
            space = os.statvfs(self.server)
            size_bytes = space.f_bavail * space.f_frsize - (1 << 20)
            if self.kind == "exfat":  # which has neither holes nor fallocate()
                filler.truncate(size_bytes)
            else:
                os.posix_fallocate(filler.fileno(), 0, size_bytes)
            yield

    @contextlib.contextmanager
    def completely_full(self):
        with self.nearly_full(), tempfile.NamedTemporaryFile(dir=self.server, buffering=0) as filler:
            with contextlib.suppress(OSError):
                while filler.write(bytes(4096)):
                    os.fsync(filler.fileno())
            yield


@contextlib.contextmanager
def _mounted(command: list, mount_point: Path):
    mount_point.mkdir()
    run([*command, mount_point])
    try:
        yield mount_point
    finally:
        run(["umount", "--internal-only", "--lazy", mount_point])


def _new_image(file: Path, file_system: str, size_bytes: int) -> Path:
    file.touch()
    os.truncate(file, size_bytes)
    run([f"mkfs.{file_system}", *(["-m0"] if file_system == "ext4" else []), file])
    return file


@contextlib.contextmanager
def exfat(folder: Path):
    """Yields the mount point of a new exFAT file system in `folder`."""
    device = run(["losetup", "--find", "--show", _new_image(folder / "exfat.img", "exfat", 512 << 20)]).strip()
    try:
        with _mounted(["mount.exfat-fuse", device], folder / "exfat") as mount_point:
            yield mount_point
    finally:
        run(["losetup", "--detach", device])


def bindfs(source: Path, mount_point: Path):
    """A context manager that creates `mount_point`, and shows `source` there through FUSE."""
    return _mounted(["bindfs", source], mount_point)


def _client(kind: str, server: Path, folder: Path, client: int):
    mount_point = folder / f"client{client}"
    if kind == "bindfs":
        return bindfs(server, mount_point)
    if kind == "sshfs":
        ssh = folder / f"ssh{client}"
        ssh.write_text("#!/bin/sh\nexec setsid /usr/lib/openssh/sftp-server 2> /dev/null\n")
        ssh.chmod(0o755)
        return _mounted(["sshfs", "-o", f"ssh_command={ssh}", f"localhost:{server}"], mount_point)
    type_, source, options = (text.format(address=f"127.0.0.{client}", client=client) for text in GUEST_MOUNTS[kind])
    return _mounted(["mount", "--internal-only", "-t", type_, "-o", options, source], mount_point)


@contextlib.contextmanager
def mounted_volume(kind: str):
    """Yields a Volume. `kind` is "bindfs", "sshfs", "exfat" or a key of GUEST_MOUNTS."""
    with tempfile.TemporaryDirectory(prefix="ragfs-volume-") as name, contextlib.ExitStack() as mounts:
        folder = Path(name)
        if kind == "exfat":
            server = mounts.enter_context(exfat(folder))
            yield Volume(kind, server, server, server)
            return
        server = Path("/run/export")
        if kind not in GUEST_MOUNTS:
            image = _new_image(folder / "ext4.img", "ext4", 2 << 30)
            server = mounts.enter_context(_mounted(["mount", "-o", "loop", image], folder / "server"))
        first, second = (mounts.enter_context(_client(kind, server, folder, client)) for client in (1, 2))
        yield Volume(kind, first, second, server)


@contextlib.contextmanager
def room_for_large_guest_processes():
    """Raises a limit of the host meanwhile. The guest maps each page separately, and kills a process at that limit."""
    limit = Path("/proc/sys/vm/max_map_count")
    with build_lock(limit.name):
        before = int(limit.read_text())
        limit.write_text(str(max(before, 1 << 20)))
        try:
            yield
        finally:
            limit.write_text(str(before))


def run_in_guest(command: list, timeout_s: float) -> str:
    """Runs `command`, which must succeed, in the source directory of a new guest. Returns its output.

    The guest needs neither KVM nor a network. It has one CPU, and inherits the variables that start with RAGFS_.
    """
    run([ROOT / "scripts/install_test_tools.sh", "volumes"], timeout=None)
    packages = installed_tool("volumes")
    variables = [
        f"{name}={value}"
        for name, value in os.environ.items()
        if name.startswith(("RAGFS_", "PYTEST_DIS", "PYTHONPATH"))
    ]
    command = ["env", "--chdir", ROOT, "TMPDIR=/run/tmp", "HOME=/run/tmp", "LANG=C.UTF-8", *variables, *command]
    with tempfile.TemporaryDirectory(prefix="ragfs-guest-") as name:
        work = Path(name)
        (work / "command").write_text(shlex.join(map(str, ["timeout", "--signal=INT", timeout_s, *command])))
        source, preload = Path(__file__).with_name("guest_xstate.cc"), work / "guest_xstate.so"
        run(["c++", "-O2", "-shared", "-fPIC", "-Wl,-z,now", source, "-o", preload])
        with _mounted(["mount", "-t", "tmpfs", "-o", "size=5G", "none"], work / "memory") as memory:
            console = run(
                [
                    packages / "usr/bin/linux.uml",
                    "mem=3G",
                    "quiet",
                    "con=null",
                    "con0=null,fd:1",
                    f"ubd0={_new_image(memory / 'disk', 'ext4', 2 << 30)}",
                    f"uml_dir={work}",
                    "root=/dev/root",
                    "rootfstype=hostfs",
                    "ro",
                    f"init={Path(__file__).with_name('guest_init.sh')}",
                    f"WORK={work}",
                    f"BUILD={packages.parent}",
                ],
                env={"TMPDIR": str(memory), "LD_PRELOAD": str(preload)},
                timeout=timeout_s + 120,
            )
        assert (work / "status").exists(), f"the guest did not finish its command\n{console}"
        output = (work / "output").read_text(errors="replace")
        assert (work / "status").read_text() == "0\n", output[-30000:]
        return output
