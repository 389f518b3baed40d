"""A real file system on a loop device, with simulated power cuts. Needs root. Uses only the standard library."""

import fcntl
import os
import struct
import subprocess
import tempfile
from pathlib import Path

FS_IOC_SHUTDOWN = 0x8004587D  # the same request on XFS and ext4
NO_LOG_FLUSH = 2


def _run(*command) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


class LoopDisk:
    """A context manager. `path` is the mount point of a new "xfs" or "ext4" file system."""

    def __init__(self, file_system: str):
        self.file_system = file_system
        self.folder = tempfile.TemporaryDirectory(prefix="ragfs-disk-")
        self.path = Path(self.folder.name, "mount")
        self.device = ""

    def __enter__(self):
        image = Path(self.folder.name, "image")
        image.touch()
        os.truncate(image, 400 << 20)
        self.path.mkdir()
        try:
            self.device = _run("losetup", "--find", "--show", "--direct-io=on", image)
            _run(f"mkfs.{self.file_system}", "-q", *(["-b", "4096"] if self.file_system == "ext4" else []), self.device)
            _run("mount", self.device, self.path)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        if os.path.ismount(self.path) or str(self.path) in Path("/proc/self/mounts").read_text():
            _run("umount", "--lazy", self.path)
        if self.device:
            _run("losetup", "--detach", self.device)
        self.folder.cleanup()

    def sync(self) -> None:
        _run("sync", "--file-system", self.path)

    def cut_power(self) -> None:
        """Discards everything that has not reached the device. All I/O fails until restart()."""
        fd = os.open(self.path, os.O_RDONLY)
        try:
            fcntl.ioctl(fd, FS_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
        finally:
            os.close(fd)

    def restart(self) -> None:
        """Mounts the file system again, which replays its journal. No process may be using it."""
        _run("umount", self.path)
        _run("mount", self.device, self.path)

    def flushes(self) -> int:
        """Returns the number of cache flushes that the device has completed."""
        return int(Path("/sys/block", Path(self.device).name, "stat").read_text().split()[15])
