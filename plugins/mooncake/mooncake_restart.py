"""Lets a new host take over the disk of a crashed one.

The master keeps one SSD copy of an object. While it lists those of a crashed client, it ignores those that the
successor reports at its start, which would leave the whole disk unused. How long it remembers a client depends on its
version and flags, and a client can query neither. So each host keeps a pinned object in its segment, the sentinel,
which the master drops together with the host's SSD copies. The successor waits until that has happened.

Thread safety: one thread at a time may use a Handover. release() may also run during keep_sentinel().
"""

import contextlib
import fcntl
import itertools
import os
import time
import uuid
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

import mooncake_disk
from mooncake_network import MASTER_FAILED, Unreachable, locate, master_error

NOT_FOUND = -704
POLL_S = 0.2
LOCK_WAIT_S = 30  # a host that has lost its parent normally exits within seconds
EXPIRY_WAIT_S = 60  # by default, the master 0.3.13 remembers a client for 10 s, and later ones for 30 s
SWEEP_S = 1  # the master drops a client's objects one by one, and the sentinel may be the first
REFRESH_S = 1


class Handover:
    """The file MOUNTED exists while the master may list the objects of this disk.

    It contains the key of the sentinel. It is empty during a start, because the client reports its files before it can
    store the sentinel.
    """

    def __init__(self, directory: str):
        self.directory, self.marker = directory, Path(directory, "MOUNTED")
        self.key = f"{mooncake_disk.INTERNAL_PREFIX}sentinel:{uuid.uuid4().hex}"
        self.marker_text = ""  # what this host has written last
        self.own_segment: list[str] | None = None  # its address
        self.lock_fd: int | None = None

    def take_over(self, connect: Callable[[], AbstractContextManager]) -> None:
        """Returns when the master will accept the files. `connect` yields a temporary client. Raises Unreachable."""
        self.lock()
        if self.marker.exists() and any(mooncake_disk.object_files(self.directory)):
            sentinel = self.marker.read_text(errors="replace")
            with connect() as client:
                if not sentinel or not wait_for_expiry(client, sentinel):
                    remove_objects(client, self.directory)

    def lock(self) -> None:
        """RAGFS locks the directory against other nodes. This lock is for a host that has outlived a killed RAGFS."""
        folder = Path(self.directory, mooncake_disk.OBJECT_FOLDER)
        folder.mkdir(exist_ok=True)
        self.lock_fd = os.open(folder, os.O_RDONLY)
        deadline = time.monotonic() + LOCK_WAIT_S
        while time.monotonic() < deadline:
            with contextlib.suppress(BlockingIOError):
                return fcntl.flock(self.lock_fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            time.sleep(POLL_S)
        raise Unreachable(f"the engine host of an earlier process still uses {self.directory}; stop that host")

    def keep_sentinel(self, client, config) -> None:
        """Stores the sentinel, also after the master has restarted. `config` pins it, and prefers our segment."""
        if self.lock_fd is None or client.is_exist(self.key) < 0:
            return
        segment = locate(client, [self.key]).get(self.key)
        if not segment or segment != self.own_segment:  # the master chooses another segment while ours is not mounted
            client.remove(self.key, True)
            if client.put(self.key, b"sentinel", config) != 0:
                return
            # The first put follows the mount of our segment, which is still empty and therefore gets the object.
            self.own_segment = self.own_segment or locate(client, [self.key]).get(self.key)
        is_recorded = self.marker_text == self.key and os.access(self.marker, os.F_OK)  # a cleaning job may delete it
        if not is_recorded and self.lock_fd is not None:
            self.write_marker(self.key)

    def write_marker(self, text: str) -> None:
        with contextlib.suppress(OSError):  # DiskMonitor judges the disk
            self.marker.write_text(text)
            self.marker_text = text

    def remove_marker(self) -> None:
        with contextlib.suppress(OSError):
            self.marker.unlink()

    def release(self) -> None:
        """Leaves the marker, because the disk may hang."""
        descriptor, self.lock_fd = self.lock_fd, None
        if descriptor is not None:
            os.close(descriptor)


def wait_for_expiry(client, sentinel: str) -> bool:
    """Returns False if the master still lists the sentinel after EXPIRY_WAIT_S. Raises Unreachable."""
    deadline = time.monotonic() + EXPIRY_WAIT_S
    # is_exist() would not do: from 0.3.14 on, the master hides a silent client's objects before it drops them.
    while (code := client.get_size(sentinel)) != NOT_FOUND:
        if code in MASTER_FAILED:
            raise master_error(code)
        if time.monotonic() > deadline:
            return False
        time.sleep(POLL_S)
    time.sleep(SWEEP_S)
    return True


def remove_objects(client, directory: str) -> None:
    """Removes the objects of all files from the master, so that it accepts the files again. Raises Unreachable.

    This is the last resort, because it also removes the newer values that other nodes hold under the same keys.
    """
    files = mooncake_disk.object_files(directory)
    deadline = time.monotonic() + EXPIRY_WAIT_S
    while time.monotonic() < deadline and (batch := list(itertools.islice(files, 256))):
        keys = mooncake_disk.entry_keys(batch)
        if keys and (code := min(client.batch_remove(keys, True))) in MASTER_FAILED:
            raise master_error(code)
