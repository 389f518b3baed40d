"""The settings and the files of Mooncake's SSD tier. docs/internals/cache.md compares its storage backends.

Thread safety: configure() and prepare_files() must run before the client starts. The other functions may be called
from any thread. One thread at a time may use a SpaceReclaimer.
"""

import contextlib
import ctypes
import glob
import itertools
import math
import os
import shutil
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

OBJECT_FOLDER = "file_per_key_dir"  # also in disk_monitor.cc
TENANT = "default"
INTERNAL_PREFIX = "ragfs-probe:"  # of the keys that are not cache entries; also in disk_monitor.cc
MAX_KEY_BYTES = 4096
READ_LIMIT_S = 240  # the files are read twice, and the host has 600 s to start (engine_configs.cc)
QUOTA_SHARE = 0.9  # Mooncake's quota is always this share of the file system


def configure(directory: str, capacity_bytes: int, buffer_bytes: int) -> None:
    """Raises ValueError if the environment contradicts a setting that RAGFS depends on."""
    # This backend has no limit in bytes, but it evicts between two shares of its quota.
    high = min(0.9, capacity_bytes / (QUOTA_SHARE * shutil.disk_usage(directory).total))
    required = {
        "FILE_STORAGE_PATH": directory,
        # The default backend drops the objects of every incomplete bucket, and never stores a key a second time.
        "STORAGE_BACKEND_DESCRIPTOR": "file_per_key_storage_backend",
        "FSDIR": OBJECT_FOLDER,
        "DISK_EVICTION_HIGH_WATERMARK_RATIO": f"{high:.15f}",
        "DISK_EVICTION_LOW_WATERMARK_RATIO": f"{high * 0.9:.15f}",
    }
    defaults = {
        "LOCAL_BUFFER_SIZE_BYTES": buffer_bytes,  # instead of 1.25 GiB
        "HEARTBEAT_INTERVAL_SECONDS": 1,  # an object cannot be evicted from memory while it waits for a heartbeat
        # Reaching one of these two limits would end offloading for good.
        "TOTAL_KEYS_LIMIT": 1 << 60,
        "TOTAL_SIZE_LIMIT_BYTES": 1 << 55,
    }
    for name, value in (required | defaults).items():
        variable = f"MOONCAKE_OFFLOAD_{name}"
        if os.environ.setdefault(variable, str(value)) != str(value) and name in required:
            raise ValueError(f"{variable} conflicts with ssd_dir and ssd_capacity_bytes; unset that variable")


class SpaceReclaimer:
    """Deletes the oldest files before the file system runs out of space or inodes.

    Mooncake evicts only by the sizes of its files. Without an inode, or with less than 256 MiB free, it drops each
    offload, and the master then cannot evict that object from memory. If no file is left, DiskMonitor fences the disk.
    """

    INTERVAL_S = 0.1
    FIRST_SHARE = 0.1  # of the files; doubles while the shortage lasts
    SAMPLE_FILES = 1000

    def __init__(self, directory: str, remove: Callable[[list[str]], object]):
        """`remove` removes objects from the master."""
        self.directory, self.remove = directory, remove
        self.share = self.FIRST_SHARE
        self.stopped = threading.Event()

    def is_short(self) -> bool:
        """disk_monitor.cc has the same reserves. They include room for the offloads between two checks."""
        space = os.statvfs(self.directory)
        reserve_bytes = (256 << 20) + min(256 << 20, space.f_blocks * space.f_frsize // 50)
        return space.f_bavail * space.f_frsize < reserve_bytes or space.f_favail < min(10_000, space.f_files // 10)

    def reclaim(self) -> None:
        if self.stopped.is_set():
            return
        with contextlib.suppress(OSError):  # DiskMonitor judges the disk
            if self.is_short():
                self.delete_oldest()
                self.share = min(1, 2 * self.share)
            else:
                self.share = self.FIRST_SHARE

    def delete_oldest(self) -> None:
        # A hash selects the folder of a file, so the first files are a random sample.
        sample = sorted(written for _, written in itertools.islice(self.write_times(), self.SAMPLE_FILES))
        if not sample:
            return
        cutoff = sample[int(self.share * (len(sample) - 1))]
        oldest = (file for file, written in self.write_times() if written <= cutoff)
        while batch := list(itertools.islice(oldest, 256)):
            self.remove(entry_keys(batch))
            for file in batch:
                file.unlink(missing_ok=True)

    def write_times(self) -> Iterator[tuple[Path, float]]:
        for file in object_files(self.directory):
            if self.stopped.is_set():
                return
            with contextlib.suppress(FileNotFoundError):
                yield file, file.stat().st_mtime


class AbortGuard:
    """Keeps the memory segment alive when the disk fails.

    On an I/O error, Mooncake's offload thread throws an exception that nothing catches, which would abort the process.
    This handler of std::terminate() blocks that thread instead. RAGFS then fences and unmounts the disk, after which
    the thread has no more work. If no unmount follows, or if it was long ago, the error had another cause, and the
    process aborts after all.
    """

    FENCE_WAIT_S = 30
    LATE_ERROR_S = 5  # an offload may still be running at the unmount

    def __init__(self):
        self.unmounted = threading.Event()
        self.guards_until = math.inf
        self.has_blocked_thread = False
        self.handler = ctypes.CFUNCTYPE(None)(self.on_terminate)
        ctypes.CDLL("libstdc++.so.6")._ZSt13set_terminatePFvvE(self.handler)  # std::set_terminate()

    def on_unmount(self) -> None:
        self.guards_until = time.monotonic() + self.LATE_ERROR_S
        self.unmounted.set()

    def on_terminate(self) -> None:
        if time.monotonic() > self.guards_until:
            os.abort()
        if self.has_blocked_thread:  # there is only one offload thread
            os.abort()
        self.has_blocked_thread = True
        if not self.unmounted.wait(self.FENCE_WAIT_S):
            os.abort()
        threading.Event().wait()


def open_files() -> dict[int, str]:
    """Returns the path of each descriptor of this process."""
    paths = {}
    for descriptor in os.listdir("/proc/self/fd"):
        with contextlib.suppress(OSError):
            paths[int(descriptor)] = os.readlink(f"/proc/self/fd/{descriptor}")
    return paths


class ClientDescriptors:
    """The client 0.3.15 keeps the directory and the lock of a journal open, even after the unmount.

    They would prevent a umount of the file system, and closing the client would end its memory segment too.
    """

    def __init__(self, directory: str):
        """Call it right after the client's setup(), because the directory may be renamed later. It is a real path."""
        kept = (directory, f"{directory}/cold_write_journal/.lock")
        self.descriptors = [descriptor for descriptor, path in open_files().items() if path in kept]

    def release(self) -> None:
        """Redirects them to /dev/null, so that the client cannot close another file that has got their number."""
        with open(os.devnull, "rb") as null:
            while self.descriptors:
                os.dup2(null.fileno(), self.descriptors.pop(), inheritable=False)


def object_files(directory: str) -> Iterator[Path]:
    return Path(directory, OBJECT_FOLDER).glob("*/*/*")


def read_field_size(file, tag: bytes) -> int:
    """Reads the tag and the length of a Protocol Buffers field. Raises ValueError."""
    if file.read(1) != tag:
        raise ValueError("wrong tag")
    size = 0
    for shift in range(0, 35, 7):
        [byte] = file.read(1)
        size |= (byte & 0x7F) << shift
        if byte < 0x80:
            return size
    raise ValueError("wrong length")


def key_of(path: Path) -> bytes:
    """Returns the tenant and the key of a file, which has the fields key and value. Returns b"" if it is damaged."""
    with contextlib.suppress(OSError, ValueError), path.open("rb") as file:
        key = file.read(min(read_field_size(file, b"\x0a"), MAX_KEY_BYTES))
        if read_field_size(file, b"\x12") + file.tell() == path.stat().st_size:
            return key
    return b""


def entry_keys(files: list[Path]) -> list[str]:
    """Returns the keys of the files that are intact and hold cache entries."""
    keys = [key_of(file).partition(b"\0")[2].decode(errors="replace") for file in files]
    return [key for key in keys if key and not key.startswith(INTERNAL_PREFIX)]


def is_intact_entry(file: Path) -> bool:
    """Reads the whole file, which takes as long as it will take Mooncake."""
    with contextlib.suppress(OSError):
        return bool(entry_keys([file]) and file.read_bytes())
    return False


def prepare_files(directory: str, limit_s: float = READ_LIMIT_S) -> None:
    """Deletes the files that would prevent the start, at which Mooncake reads all of them.

    These are the damaged ones, since Mooncake does not sync its files, and those that cannot be read within `limit_s`.
    Also deletes the internal objects of earlier hosts, which would otherwise accumulate.
    """
    deadline = time.monotonic() + limit_s
    for file in object_files(directory):
        if time.monotonic() >= deadline or not is_intact_entry(file):
            file.unlink(missing_ok=True)


def files_named(directory: str, prefix: str) -> Iterator[Path]:
    """Includes the files of all keys that begin with `prefix`. A name is ambiguous if the key contains "_"."""
    name = glob.escape(prefix.replace(":", "_").replace("/", "_"))  # the prefix may come from another node
    return Path(directory, OBJECT_FOLDER).glob(f"*/*/{TENANT}_{name}*")


def has_only_other_namespaces(directory: str, prefixes: list[str]) -> bool:
    """`prefixes` have the form KIND:NAMESPACE:ACCOUNT: (docs/internals/formats.md, "Keys")."""

    def has_files(fields: int) -> bool:
        return any(any(files_named(directory, ":".join(prefix.split(":")[:fields]) + ":")) for prefix in prefixes)

    return has_files(fields=1) and not has_files(fields=2)


def erase_files(directory: str, prefix: str) -> None:
    """Deletes the files of the keys that begin with `prefix`. Mooncake leaves the file when it removes an object."""
    for file in files_named(directory, prefix):
        key = key_of(file)
        if not key or key.startswith(f"{TENANT}\0{prefix}".encode()):  # a damaged file still holds data
            file.unlink(missing_ok=True)
