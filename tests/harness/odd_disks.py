"""FUSE file systems with the name rules or defects of storage that the tests cannot run. Needs root."""

import contextlib
import errno
import os
import sys
import tempfile
import unicodedata
from pathlib import Path


class Passthrough:
    """Shows the directory `root`. fusepy calls the object with the name of each operation."""

    use_ns = True
    chmod, mkdir, rmdir, unlink = map(staticmethod, (os.chmod, os.mkdir, os.rmdir, os.unlink))

    def __init__(self, root: str):
        self.root = root

    def __call__(self, operation: str, path: str | None, *arguments):
        return getattr(self, operation)(path and self.locate(path), *arguments)

    def locate(self, path: str) -> str:
        return self.root + path

    def getattr(self, path, fd=None):
        status = os.fstat(fd) if fd else os.lstat(path)
        return {
            "st_mode": status.st_mode,
            "st_size": status.st_size,
            "st_nlink": status.st_nlink,
            "st_mtime": status.st_mtime_ns,
            "st_ctime": status.st_ctime_ns,
        }

    def readdir(self, path, _fd):
        return os.listdir(path)

    def rename(self, path, target):
        os.rename(path, self.locate(target))

    def create(self, path, mode):
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL, mode)

    def open(self, path, _flags):
        return os.open(path, os.O_RDWR)

    def release(self, _path, fd):
        os.close(fd)

    def read(self, _path, size, offset, fd):
        return os.pread(fd, size, offset)

    def write(self, _path, data, offset, fd):
        return os.pwrite(fd, data, offset)

    def truncate(self, path, size, fd=None):
        os.truncate(fd or path, size)


class LooseNames(Passthrough):
    """Ignores Unicode normalization like APFS, drops trailing dots like Windows, and refuses modes like vfat."""

    def locate(self, path):
        found = self.root
        for name in filter(None, path.split("/")):
            name = name.rstrip(".")
            stored = {unicodedata.normalize("NFC", entry): entry for entry in os.listdir(found)}
            found += "/" + stored.get(unicodedata.normalize("NFC", name), name)
        return found

    def chmod(self, _path, _mode):
        raise OSError(errno.EPERM, "no modes")


class LosesOverwrites(Passthrough):
    """Acknowledges a rename to an existing file, but keeps that file unless it is empty."""

    def rename(self, path, target):
        if os.path.isfile(self.locate(target)) and os.path.getsize(self.locate(target)) > 0:
            return os.unlink(path)
        return super().rename(path, target)


@contextlib.contextmanager
def odd_disk(kind: type[Passthrough]):
    """Yields the mount point of a new, empty file system."""
    from harness.support import ServerProcess, run  # the file system's own process cannot import the harness

    with tempfile.TemporaryDirectory() as root, tempfile.TemporaryDirectory() as mount_point:
        command = [sys.executable, __file__, kind.__name__, root, mount_point]
        with ServerProcess(command, lambda: os.path.ismount(mount_point)):
            try:
                yield Path(mount_point)
            finally:
                run(["umount", "--lazy", mount_point])


if __name__ == "__main__":
    import fusepy

    fusepy.FUSE(globals()[sys.argv[1]](sys.argv[2]), sys.argv[3], foreground=True, nothreads=True, hard_remove=True)
