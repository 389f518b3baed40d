"""The settings and the files of Mooncake's SSD tier. docs/internals/design.md compares its storage backends.

Thread safety: configure() and delete_damaged_files() must run before the client starts. erase_files() may be called
from any thread.
"""

import contextlib
import ctypes
import os
import shutil
import threading
from pathlib import Path

OBJECT_FOLDER = "file_per_key_dir"  # also in disk_monitor.cc
TENANT = "default"
MAX_KEY_BYTES = 4096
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


class AbortGuard:
    """Keeps the memory segment alive when the disk fails.

    On an I/O error, Mooncake's offload thread throws an exception that nothing catches, which would abort the process.
    This handler of std::terminate() blocks that thread instead. RAGFS then fences and unmounts the disk, after which
    the thread has no more work. If no unmount follows, the error had another cause, and the process aborts after all.
    """

    FENCE_WAIT_S = 30

    def __init__(self):
        self.unmounted = threading.Event()
        self.has_blocked_thread = False
        self.handler = ctypes.CFUNCTYPE(None)(self.on_terminate)
        ctypes.CDLL("libstdc++.so.6")._ZSt13set_terminatePFvvE(self.handler)  # std::set_terminate()

    def on_terminate(self) -> None:
        if self.has_blocked_thread:  # there is only one offload thread
            os.abort()
        self.has_blocked_thread = True
        if not self.unmounted.wait(self.FENCE_WAIT_S):
            os.abort()
        threading.Event().wait()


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


def delete_damaged_files(directory: str) -> None:
    """Mooncake does not sync its files, and does not start if a crash has left one that it cannot parse."""
    for file in Path(directory, OBJECT_FOLDER).glob("*/*/*"):
        if not key_of(file):
            file.unlink(missing_ok=True)


def erase_files(directory: str, prefix: str) -> None:
    """Deletes the files of the keys that begin with `prefix`. Mooncake leaves the file when it removes an object."""
    for file in Path(directory, OBJECT_FOLDER).glob(f"*/*/{TENANT}_{prefix.replace(':', '_')}*"):
        if key_of(file).startswith(f"{TENANT}\0{prefix}".encode()):  # the name is ambiguous if the key contains "_"
            file.unlink(missing_ok=True)
