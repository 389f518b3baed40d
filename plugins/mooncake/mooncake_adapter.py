"""Adapts the client from Mooncake's Python wheel to the engine interface, for mooncake_host.py.

The engine interface is defined in include/ragfs/ragfs_engine_v1.h. Mooncake's terms:
- The master is the server that indexes the objects. A segment is memory that one client contributes to the store.
- A get takes a short lease on the object, which protects it from eviction and normal removal during the transfer.
- Offloading copies objects from a segment to the disk of its client (`ssd_dir`). The master queues the objects for it.
- Unmounting removes a segment or a disk from the store; it does not unmount a file system. RAGFS unmounts the disk
  when it fails or is drained (ragfs/providers/plugin/offload_disk.h).

Thread safety: all methods may be called from any thread.
"""

import collections
import contextlib
import ctypes
import heapq
import itertools
import os
import random
import re
import sys
import threading
import time
import uuid
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import mooncake_disk
import mooncake_purge
import mooncake_restart
import mooncake_versions
from mooncake_network import (
    LEASE_EXPIRED,
    NO_SPACE,
    NO_TRANSFER,
    PEER_TO_PEER,
    NodeProbe,
    Unreachable,
    captured_errors,
    check_servers,
    device_problem,
    master_error,
    metadata_problem,
)
from mooncake_versions import RPC_FAILED, RPC_INCOMPATIBLE

# The values of ragfs_engine_v1_status.
OK, MISS, TOO_SMALL, UNAVAILABLE, TIMEOUT, INVALID, INVALID_DATA, TOO_LARGE, FULL, NOT_SUPPORTED, EXISTS, INTERNAL = (
    range(12)
)
PREFERRED = 1  # RAGFS_ENGINE_PREFERRED, a bit in Items.flags: evict this value last
RESULT_FIELDS = 4  # the length of a Result

MAX_KEYS = 256  # per call, so that a batch finishes before its read leases expire
RETRY_S = 0.02  # time for the store to evict
BUSY_S = 0.005  # between attempts to erase an object that is BUSY
ANNOUNCE_S = 3
MAX_EXPIRING = 100_000  # expiry times that Expiry tracks
SPACE_PROBE_VALUES = 256
SPACE_PROBE_VALUE_BYTES = 4 << 10

# Mooncake's error codes. plugins/mooncake/status.h has the same table with the name of each code, and
# tests/engine_host/mooncake_mapping_test.cc compares the two. Codes missing from STATUS map to INTERNAL.
NOT_FOUND, BAD_PARAMETERS, NO_OFFLOAD = -704, -600, -1300
HAS_TASK = -708  # the object is being copied, or is queued for offloading
READ_FAILED = -1102
SSD_UNREADABLE = {-1101, READ_FAILED}  # the object is listed, but its SSD copy cannot be read
BUSY = {-703, -706, HAS_TASK, -714}  # transient: the object is being copied, is leased, or is incomplete
STATUS = {
    **dict.fromkeys([NOT_FOUND, -703, -707, -710, -712, -702], MISS),
    **dict.fromkeys(SSD_UNREADABLE, MISS),
    **dict.fromkeys([NO_SPACE, -10, -1203, -1204, -1700], FULL),
    **dict.fromkeys([BAD_PARAMETERS, -400], INVALID),
    **dict.fromkeys([-901, -1600], TIMEOUT),
    **dict.fromkeys([-706, -708, -714, -900, -903, -800, -101, -103, -1601, *range(-1011, -999)], UNAVAILABLE),
    -705: EXISTS,
    -801: INVALID_DATA,
    **dict.fromkeys([-902, -1012], NOT_SUPPORTED),
}


class Items(NamedTuple):
    """The items of a request, as parallel sequences."""

    keys: list[str]
    addresses: Sequence[int]  # of the values or buffers in this process
    sizes: Sequence[int]
    capacities: Sequence[int]
    ttls_ms: Sequence[int]
    flags: Sequence[int]


Result = tuple[int, int, int, int]  # WireResult in plugins/host/wire.h: status, size, Mooncake's code, reserved (0)


def flatten(results: Iterable[Result]) -> list[int]:
    """Concatenates the fields of all results, in the layout of a reply."""
    return list(itertools.chain.from_iterable(results))


class InvalidOptions(Exception):
    """A permanent configuration error."""


class FilesRemain(Exception):
    """A purge could not delete the files of the objects that it has removed."""


class Expiry:
    """Erases the expired objects of this process, because Mooncake has no TTL.

    While the heap holds MAX_EXPIRING times, new objects are not tracked. They stay in the store until it evicts them.
    """

    def __init__(self, remove: Callable[[list[str]], object]):
        self.remove = remove
        self.changed = threading.Condition()
        self.heap: list[tuple[float, str]] = []  # (expiry time, key); may hold outdated times
        self.expires: dict[str, float] = {}  # the current expiry time of each key
        self.erasing: set[str] = set()

    def cancel(self, keys: list[str], deadline: float) -> None:
        """Called before a put. Waits for a running erase of the keys, which would otherwise remove the new values."""
        with self.changed:
            for key in keys:
                self.expires.pop(key, None)
            self.changed.wait_for(lambda: self.erasing.isdisjoint(keys), deadline - time.monotonic())

    def track(self, key: str, ttl_ms: int) -> None:
        with self.changed:
            if len(self.heap) < MAX_EXPIRING:
                self.expires[key] = time.monotonic() + ttl_ms / 1000
                heapq.heappush(self.heap, (self.expires[key], key))

    def erase_expired(self) -> None:
        """Erases one bounded batch, because puts of its keys wait in cancel(). Only one thread may call this."""
        with self.changed:
            while self.heap and self.heap[0][0] <= time.monotonic() and len(self.erasing) < 512:
                when, key = heapq.heappop(self.heap)
                if self.expires.get(key) == when:
                    del self.expires[key]
                    self.erasing.add(key)
        if self.erasing:
            self.remove(list(self.erasing))
        with self.changed:
            self.erasing.clear()
            self.changed.notify_all()


class OffloadCandidates:
    """The latest objects that this process has put, which the master may have queued for offloading.

    After the disk is unmounted, the master cannot evict a queued object for ten to twenty minutes, and does not tell
    which ones these are. They can fill the whole segment. So this class records puts until the unmount. Afterwards,
    each put that brings the segment above MAX_FILL removes recorded objects, oldest first.
    """

    MAX_COUNT = 50_000  # the length of the master's queue
    MAX_FILL = 0.7  # of the segment; the master starts to evict at 0.9, and its allocator rounds sizes up

    def __init__(self, segment_bytes: int):
        self.segment_bytes = segment_bytes
        self.lock = threading.Lock()
        self.sizes: collections.OrderedDict[str, int] = collections.OrderedDict()  # oldest first
        self.bytes = 0  # the sum of `sizes`, plus the bytes that were put since the unmount
        self.unmounted = False

    def record_put(self, keys: list[str], sizes: Sequence[int]) -> list[str]:
        """Called before a put. Returns the keys to remove first. Later puts continue if the batch limit is reached."""
        with self.lock:
            for key, size in zip(keys, sizes):
                self.bytes += size - self.sizes.pop(key, 0)
                if not self.unmounted:
                    self.sizes[key] = size
            if not self.unmounted:
                while self.bytes > self.segment_bytes or len(self.sizes) > self.MAX_COUNT:
                    self.pop_oldest()
                return []
            evicted = []
            while self.sizes and self.bytes > self.segment_bytes * self.MAX_FILL and len(evicted) < 4 * MAX_KEYS:
                evicted.append(self.pop_oldest())
            return evicted

    def pop_oldest(self) -> str:
        key, size = self.sizes.popitem(last=False)
        self.bytes -= size
        return key


class Store:
    """Adapts Mooncake's client to the engine interface: put overwrites, and every key gets its own status."""

    def __init__(self, options: dict[str, str], arena: int, arena_bytes: int):
        """Connects to the store. Raises InvalidOptions or Unreachable.

        `options` come from the configuration section `mooncake` (see mooncake_engine() in engine_configs.cc).
        `arena` is the address of the memory that is shared with RAGFS. All values and buffers of requests are in it.
        """
        take = options.pop
        protocol, device = take("protocol", "tcp"), take("device", "")
        self.pin = take("pin", "soft")  # for PREFERRED values: none, soft (evicted last) or hard (never evicted)
        self.ssd_dir, ssd_bytes = take("ssd_dir", ""), int(take("ssd_bytes", "0"))
        self.master = take("master", "127.0.0.1:50051")
        segment_bytes, buffer_bytes = int(take("segment_bytes", "0")), int(take("buffer_bytes", "0"))
        replicas, preferred_segment = int(take("replicas", "1")), take("preferred_segment", "")
        host, self.metadata = take("local_hostname", ""), take("metadata_server", PEER_TO_PEER)
        if options:
            raise InvalidOptions(f"option {next(iter(options))}: unknown option")
        if problem := device_problem(protocol, device):
            raise InvalidOptions(problem)
        if self.ssd_dir:
            if not Path(self.ssd_dir).is_dir():
                raise InvalidOptions(f"ssd_dir: {self.ssd_dir} is not a directory")
            self.real_ssd_dir = os.path.realpath(self.ssd_dir)  # resolved now, because a failed disk may hang
            mooncake_disk.configure(self.ssd_dir, ssd_bytes, buffer_bytes)
            self.handover = mooncake_restart.Handover(self.ssd_dir)
            self.reclaimer = mooncake_disk.SpaceReclaimer(self.ssd_dir, self.force_remove)
        try:
            self.store_module = mooncake_versions.load_client()
        except ImportError as error:
            raise InvalidOptions(str(error)) from error
        extension = sys.modules[self.store_module.MooncakeDistributedStore.__module__]
        if problem := metadata_problem(self.metadata, extension.__file__):
            raise InvalidOptions(problem)
        self.candidates = OffloadCandidates(segment_bytes) if self.ssd_dir else None
        self.abort_guard = mooncake_disk.AbortGuard() if self.ssd_dir else None
        self.client = self.store_module.MooncakeDistributedStore()
        # With offloading, close() does not unmount the segment of setup(), so the segment is mounted separately.
        setup_bytes = 0 if self.ssd_dir else segment_bytes
        self.connect(host, setup_bytes, buffer_bytes, protocol, device)
        self.segment_ids = self.mount_segment(segment_bytes, protocol) if segment_bytes > setup_bytes else []
        self.has_segment = segment_bytes > 0
        if self.ssd_dir:
            self.client_descriptors = mooncake_disk.ClientDescriptors(self.real_ssd_dir)
            self.keep_sentinel()
        self.scratch = ctypes.create_string_buffer(64)  # for announce_segment()
        storage = "disk" if self.ssd_dir else "memory"
        self.nodes = NodeProbe(
            self.client, self.store_module.ReplicateConfig(), storage if self.has_segment else "nothing"
        )
        self.was_healthy = True
        probe_memory = ctypes.addressof(self.nodes.buffers), ctypes.sizeof(self.nodes.buffers)
        # RDMA transfers only registered memory. With TCP, registering saves a copy.
        for address, size in ((arena, arena_bytes), probe_memory):
            if self.client.register_buffer(address, size) != 0 and protocol == "rdma":
                self.close()
                raise Unreachable(f"{size} bytes cannot be registered with {device}; check `ulimit -l`")
        self.arena = arena
        if segment_bytes > 0 and not preferred_segment:
            preferred_segment = self.client.get_hostname()  # prefer the local segment
        self.default_config = self.config(replicas, preferred_segment, False)
        self.preferred_config = self.config(replicas, preferred_segment, True)
        self.expiry = Expiry(self.force_remove)

    def connect(self, host: str, segment_bytes: int, buffer_bytes: int, protocol: str, device: str) -> None:
        routed = check_servers(self.master, self.metadata)
        if self.ssd_dir:
            self.handover.take_over(lambda: self.temporary_client(routed))
            mooncake_disk.prepare_files(self.ssd_dir)
            self.handover.write_marker("")
        disk = {"enable_ssd_offload": True, "ssd_offload_path": self.ssd_dir} if self.ssd_dir else {}
        self.set_up(self.client, host or routed, self.metadata, segment_bytes, buffer_bytes, protocol, device, **disk)

    def set_up(self, client, *arguments, **disk) -> None:
        """`arguments` are those of the client's setup() that precede the master's address."""
        try:
            with captured_errors() as errors:
                code = client.setup(*arguments, self.master, **disk)
        except ValueError as error:
            raise InvalidOptions(f"the store's client rejected its configuration: {[*errors, error][0]}") from error
        if code == NO_OFFLOAD:
            self.handover.remove_marker()
            raise Unreachable(f"ssd_dir needs offloading; start the master at {self.master} with --enable_offload=true")
        if code in (RPC_FAILED, RPC_INCOMPATIBLE) and disk:
            with self.temporary_client(arguments[0]):  # it can join a master of another version, and so reports that
                pass
        if code != 0:
            raise Unreachable(f"cannot join the store at {self.master} (error {code}): {'; '.join(errors[:2])}")
        if mismatch := mooncake_versions.version_mismatch(client, self.master):
            client.close()  # otherwise the master would offer our segment to the other clients
            raise Unreachable(mismatch)

    @contextlib.contextmanager
    def temporary_client(self, host: str) -> Iterator:
        """Yields a client that only talks to the master."""
        client = self.store_module.MooncakeDistributedStore()
        self.set_up(client, host, PEER_TO_PEER, 0, 0, "tcp", "")
        yield client
        client.close()  # after an error, the host exits

    def keep_sentinel(self) -> None:
        config = self.config(1, self.client.get_hostname(), False)
        config.with_hard_pin = True
        self.handover.keep_sentinel(self.client, config)

    def announce_segment(self) -> None:
        """Restores the segment's address in a metadata server that has lost its data, for clients that start later.

        The client sends that record only when its registered memory changes. Only one thread may call this.
        """
        if self.has_segment and self.metadata != PEER_TO_PEER:
            self.client.register_buffer(ctypes.addressof(self.scratch), len(self.scratch))
            self.client.unregister_buffer(ctypes.addressof(self.scratch))

    def mount_segment(self, size: int, protocol: str) -> list[str]:
        mounted = self.client.allocate_and_mount_segment(size, protocol)
        if mounted["ret"] != 0:
            raise Unreachable(f"a segment of {size} bytes cannot be allocated or mounted (error {mounted['ret']})")
        return mounted["segment_ids"]

    def close(self) -> None:
        """No other call may be running."""
        # The master keeps one SSD copy of an object. While it lists ours, it ignores those that our successor reports.
        has_disk = self.candidates and not self.candidates.unmounted
        is_master_up = not has_disk or self.client.unmount_local_disk_segment(0) == 0
        if self.segment_ids and is_master_up:
            self.client.unmount_and_free_segment(self.segment_ids)
        # Remove the marker last. If the host ends earlier, its successor must wait for the master to forget it.
        if has_disk and is_master_up:
            self.handover.remove_marker()
        if not (self.abort_guard and self.abort_guard.has_blocked_thread):  # close() would wait for that thread
            self.client.close()

    def config(self, replicas: int, segment: str, preferred: bool):
        config = self.store_module.ReplicateConfig()
        config.replica_num = replicas
        config.preferred_segment = segment
        if preferred and self.pin == "soft":
            config.soft_pin_action = self.store_module.SoftPinAction.ENABLE
        config.with_hard_pin = preferred and self.pin == "hard"
        return config

    def force_remove(self, keys: list[str]) -> list[int]:
        """Removes objects even if they are leased or queued for offloading."""
        return self.client.batch_remove(keys, True) if keys else []

    def get(self, items: Items) -> list[int]:
        if outage := self.nodes.outage():
            codes = self.get_codes_except(items, self.nodes.lost_keys(items.keys, outage))
        else:
            codes = self.get_codes(items.keys, items.addresses, items.capacities)
        if min(codes) > 0:  # fast path: all keys hit. OK is 0, so it also serves as the last two fields of a Result.
            results = [OK] * (RESULT_FIELDS * len(codes))
            results[1::RESULT_FIELDS] = codes  # a positive code is the size of the value
            return results
        if RPC_FAILED in codes and self.master_responds(items.keys[0]):
            # The only other RPC of a get reads a node's SSD. An I/O error or a damaged file makes that RPC fail.
            codes = [READ_FAILED if code == RPC_FAILED else code for code in codes]
        return flatten(
            (OK, code, 0, 0) if code > 0 else self.handle_failed_get(code, *one)
            for code, *one in zip(codes, items.keys, items.addresses, items.capacities)
        )

    def get_codes_except(self, items: Items, lost: set[str]) -> list[int]:
        """The `lost` keys fail at once. A transfer from their node would delay the whole batch for a second."""
        others = [one for one in zip(items.keys, items.addresses, items.capacities) if one[0] not in lost]
        codes = iter(self.get_codes(*map(list, zip(*others))) if others else [])
        return [NO_TRANSFER if key in lost else next(codes) for key in items.keys]

    def master_responds(self, key: str) -> bool:
        try:
            check_servers(self.master, PEER_TO_PEER)  # the client would take seconds to fail
        except Unreachable:
            return False
        return self.client.is_exist(key) >= 0

    def handle_failed_get(self, code: int, key: str, address: int, capacity: int) -> Result:
        if code == LEASE_EXPIRED:
            code = self.get_code(key, address, capacity)
        if code == BAD_PARAMETERS:  # usually means that the buffer is too small
            size = self.client.get_size(key)
            if size > capacity:
                return TOO_SMALL, size, code, 0
            code = size if size < 0 else self.get_code(key, address, capacity)
        return (OK, code, 0, 0) if code > 0 else (STATUS.get(code, INTERNAL), 0, code, 0)

    def get_code(self, key: str, address: int, capacity: int) -> int:
        try:
            return self.client.get_into(key, address, capacity)
        except RuntimeError:
            # The client 0.3.15 reads its own disk without an RPC, and then passes on the exception of an I/O error.
            if not self.ssd_dir:
                raise
            return READ_FAILED

    def get_codes(self, keys: list[str], addresses: Sequence[int], capacities: Sequence[int]) -> list[int]:
        if len(keys) == 1:
            return [self.get_code(keys[0], addresses[0], capacities[0])]
        last = dict(zip(keys, range(len(keys))))
        if len(last) < len(keys):
            return self.get_repeated(keys, addresses, capacities, last)
        codes = []
        for at in range(0, len(keys), MAX_KEYS):
            part = slice(at, at + MAX_KEYS)
            try:
                codes += self.client.batch_get_into(keys[part], addresses[part], capacities[part])
            except RuntimeError:  # one unreadable file must not fail the other keys
                codes += map(self.get_code, keys[part], addresses[part], capacities[part])
        return codes

    def get_repeated(
        self, keys: list[str], addresses: Sequence[int], capacities: Sequence[int], last: dict[str, int]
    ) -> list[int]:
        """Works around duplicate keys: the store fills only the last buffer but reports success for all."""
        indexes = list(last.values())
        distinct = self.get_codes(list(last), [addresses[i] for i in indexes], [capacities[i] for i in indexes])
        codes = dict(zip(last, distinct))
        out = []
        for i, key in enumerate(keys):
            code = codes[key]
            if code > capacities[i]:
                code = BAD_PARAMETERS
            elif code > 0 and i != last[key]:
                ctypes.memmove(addresses[i], addresses[last[key]], code)
            out.append(code)
        return out

    def put(self, items: Items, deadline: float) -> list[int]:
        """Stores the items in two batches, because pinning is a setting of the whole batch.

        Items that fail with a transient error get up to three attempts. `deadline` is a time.monotonic() value.
        """
        self.expiry.cancel(items.keys, deadline)
        if self.candidates:
            self.force_remove(self.candidates.record_put(items.keys, items.sizes))
        codes = [0] * len(items.keys)
        for preferred in (False, True):
            pending = [i for i, flags in enumerate(items.flags) if bool(flags & PREFERRED) == preferred]
            config = self.preferred_config if preferred else self.default_config
            if (outage := self.nodes.outage()) and outage.working and config.preferred_segment not in outage.working:
                config = self.config(config.replica_num, random.choice(outage.working), preferred)
            for _ in range(3):
                self.replace(items, pending, config, codes)
                # These codes mean that nothing was stored, so a retry cannot apply the put twice. NOT_FOUND: a
                # concurrent put or erase of the key has discarded the unfinished object.
                pending = [i for i in pending if codes[i] in (NO_SPACE, NO_TRANSFER, NOT_FOUND) or codes[i] in BUSY]
                if not pending or time.monotonic() + RETRY_S > deadline:
                    break
                time.sleep(RETRY_S)
        for key, ttl_ms, code in zip(items.keys, items.ttls_ms, codes):
            if code == 0 and ttl_ms > 0:
                self.expiry.track(key, ttl_ms)
        return flatten((OK if code == 0 else self.put_status(code), 0, code, 0) for code in codes)

    def replace(self, items: Items, indexes: list[int], config, codes: list[int]) -> None:
        """Stores the items at `indexes`, and sets their entries of `codes`."""
        if not indexes:
            return
        # An upsert alone is refused while the old value is queued for offloading. If that value is on an SSD, the new
        # one never gets there. A plain put would report success, but keep a value that a concurrent put has stored.
        self.force_remove([items.keys[i] for i in indexes])
        done = self.client.batch_upsert_from(
            [items.keys[i] for i in indexes],
            [items.addresses[i] for i in indexes],
            [items.sizes[i] for i in indexes],
            config,
        )
        for i, code in zip(indexes, done):
            codes[i] = code

    @staticmethod
    def put_status(code: int) -> int:
        """Maps the error of any call other than a get. The engine interface allows MISS only for a get."""
        status = STATUS.get(code, INTERNAL)
        return UNAVAILABLE if status == MISS else status

    def erase(self, items: Items, deadline: float) -> list[int]:
        codes = dict.fromkeys(items.keys, 0)
        pending = items.keys
        while pending:
            codes.update(zip(pending, self.force_remove(pending)))
            pending = [key for key in pending if codes[key] in BUSY]
            if time.monotonic() + BUSY_S > deadline:
                break
            if pending:
                time.sleep(BUSY_S)
        return flatten(
            (OK, 0, 0, 0) if codes[key] in (0, NOT_FOUND) else (self.put_status(codes[key]), 0, codes[key], 0)
            for key in items.keys
        )

    def erase_prefixes(self, items: Items, deadline: float) -> list[int]:
        """The size in each result counts the removed objects. Raises FilesRemain or Unreachable."""
        deadline = min(deadline, time.monotonic() + mooncake_purge.MAX_WAIT_S)
        counts = [self.client.remove_by_regex(f"^{re.escape(prefix)}", True) for prefix in items.keys]
        if min(counts) < 0:
            raise master_error(min(counts))
        if self.candidates and not self.candidates.unmounted:  # EngineProvider reports a disk that is out of service
            if not any(counts) and mooncake_disk.has_only_other_namespaces(self.ssd_dir, items.keys):
                raise FilesRemain(
                    f"all files in {self.ssd_dir} belong to other namespaces; give this node the "
                    "`namespace` of the applications"
                )
            self.erase_files(items.keys)
        others, unreadable = self.nodes.other_disks()
        problems = mooncake_purge.ask(self.client, others, items.keys, deadline)
        problems |= dict.fromkeys(unreadable, "it cannot be reached")
        if problems:
            nodes = ", ".join(f"{node} ({problem})" for node, problem in sorted(problems.items()))
            raise FilesRemain(
                f"{sum(counts)} objects were removed, but files may remain on the storage node at "
                f"{nodes}; check that node, and repeat the purge"
            )
        return flatten((OK, count, 0, 0) for count in counts)

    def erase_files(self, prefixes: list[str]) -> None:
        """Raises OSError."""
        if self.candidates.unmounted:
            raise OSError("its disk is out of service; `ragfs disk attach` deletes all files")
        for prefix in prefixes:
            mooncake_disk.erase_files(self.ssd_dir, prefix)

    def periodic_tasks(self) -> list[tuple[float, Callable[[], None]]]:
        """Returns the interval in seconds and the function of each task. A task may block, so each needs a thread."""
        tasks = [(1, self.expiry.erase_expired), (ANNOUNCE_S, self.announce_segment)]
        if self.ssd_dir:
            tasks += [
                (self.reclaimer.INTERVAL_S, self.reclaimer.reclaim),
                (mooncake_restart.REFRESH_S, self.keep_sentinel),
                (mooncake_purge.POLL_S, lambda: mooncake_purge.answer(self.client, self.erase_files)),
            ]
        return tasks

    def cancel_tasks(self) -> None:
        """Ends a long walk of the disk early."""
        if self.ssd_dir:
            self.reclaimer.stopped.set()

    def unmount_disk(self) -> tuple[int, str]:
        """Returns OK once the master has confirmed the unmount and no file on the disk is open."""
        if not self.candidates:
            return OK, ""
        # After a failed call, the client may mount the disk again. After a successful one, it never does.
        # The argument is a grace period in seconds, for which the call would wait so that running reads can finish.
        if not self.candidates.unmounted and self.client.unmount_local_disk_segment(0) != 0:
            return UNAVAILABLE, "the master did not confirm the unmount"
        self.candidates.unmounted = True
        self.abort_guard.on_unmount()
        self.reclaimer.stopped.set()
        self.handover.release()
        self.client_descriptors.release()
        for path in mooncake_disk.open_files().values():
            if path.startswith(self.real_ssd_dir + "/"):
                return UNAVAILABLE, f"{path} is still open"
        return OK, ""

    def probe_space(self) -> tuple[int, str]:
        """Returns FULL if the store has no room for 1 MiB of test values. Other errors say nothing about its space.

        The values are small, because eviction leaves only small gaps in a store of small files.
        """
        value = ctypes.create_string_buffer(SPACE_PROBE_VALUE_BYTES)
        keys = [f"ragfs:space:{uuid.uuid4().hex}" for _ in range(SPACE_PROBE_VALUES)]

        def has_room() -> bool:
            codes = self.client.batch_put_from(
                keys, [ctypes.addressof(value)] * len(keys), [len(value)] * len(keys), self.default_config
            )
            self.force_remove(keys)
            return NO_SPACE not in codes

        self.client.register_buffer(ctypes.addressof(value), len(value))
        is_full = not has_room()
        if is_full:  # the failure starts an eviction
            time.sleep(5 * RETRY_S)
            is_full = not has_room()
        self.client.unregister_buffer(ctypes.addressof(value))
        return (FULL, "the store is full") if is_full else (OK, "")

    def health(self) -> tuple[int, str]:
        """Healthy means that the master and all nodes respond. After a master restart, segments take time to return."""
        try:
            if not self.was_healthy:  # the client takes seconds to fail, and does not say which server is down
                check_servers(self.master, self.metadata)
                if mismatch := mooncake_versions.version_mismatch(self.client, self.master):  # after its upgrade
                    raise Unreachable(mismatch)
            self.was_healthy = False
            self.nodes.check()
        except Unreachable as error:
            return UNAVAILABLE, str(error)
        self.was_healthy = True
        return OK, ""

    def warnings(self) -> list[str]:
        return mooncake_versions.version_warnings(mooncake_versions.client_version())
