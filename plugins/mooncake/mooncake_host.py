#!/usr/bin/env python3
"""The engine host for Mooncake. It replaces ragfs-engine-host and uses the client from Mooncake's Python wheel.

RAGFS starts it with a socket as descriptor 3 and the shared memory for values (the arena) as descriptor 4. The protocol
is in docs/formats.md, "Engine frames". One thread at a time reads all queued frames and combines their gets into one
call. If that thread stays in the store's client for long, another thread takes over reading.
In Mooncake, the master is the server that indexes the objects, and a segment is memory that one client contributes.
"""

import contextlib
import ctypes
import functools
import heapq
import importlib.metadata
import itertools
import mmap
import os
import signal
import socket
import struct
import sys
import threading
import time
import uuid
import zlib
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

WIRE_VERSION = 1
MAGIC = 0x31454752
# Indexes: 0 magic, 1 version, 2 op, 3 id, 4 incarnation, 5 timeout_ms, 6 count, 7 body_size, 8 status, 9 checksum.
HEADER = struct.Struct("<IHHQQqIIiI")
ITEM, ITEM_FIELDS, ITEM_BYTES = "QIIqII", 6, 32  # offset, size, capacity, ttl_ms, flags, key_size
ONE_ITEM = struct.Struct("<" + ITEM)
RESULT, RESULT_FIELDS = "iIiI", 4
CHECKSUM = struct.Struct("<I")  # the header's last field; zero while the checksum is computed
HELLO_REPLY = struct.Struct("<8IQ")  # the fields of HelloReply in plugins/host/wire.h
REPLY_BIT = 0x8000
HELLO, PING, HEALTH, GET, PUT, ERASE, PUT_TX, WARNINGS = range(1, 9)
MAX_PACKET = HEADER.size + (96 << 10)

OK, MISS, TOO_SMALL, UNAVAILABLE, TIMEOUT, INVALID, INVALID_DATA, TOO_LARGE, FULL, NOT_SUPPORTED, EXISTS, INTERNAL = \
    range(12)
GOOD = {OK, MISS, TOO_SMALL}
PREFERRED = 1

PINNED_VERSION = "0.3.13"
WORKERS = 8
MAX_FRAMES = 64
MAX_KEYS = 256  # per call, so that a batch finishes before its read leases expire
HANDOVER_S = 0.01  # after a call has run this long, another thread takes over reading
RETRY_S = 0.02  # time for the store to evict
BUSY_S = 0.005
INCARNATION_RETRY_S = 1.0  # between attempts to read the incarnation from an unreachable store
CLOSE_S = 8.0  # a call to a dead master takes four seconds to fail; the parent enforces its own deadline
MAX_EXPIRING = 100_000

# Mooncake's error codes; status.h gives their names. Codes that are missing from STATUS map to INTERNAL.
NOT_FOUND, NO_SPACE, NO_TRANSFER, BAD_PARAMETERS = -704, -200, -800, -600
BUSY = {-703, -706, -708, -714}  # transient: the object is being copied, is leased, or is incomplete
STATUS = {
    **dict.fromkeys([NOT_FOUND, -703, -707, -710, -712, -702], MISS),
    **dict.fromkeys([-1101, -1102], MISS),  # the object is listed, but its SSD copy is unreadable
    **dict.fromkeys([NO_SPACE, -10, -1203, -1700], FULL),
    **dict.fromkeys([BAD_PARAMETERS, -400], INVALID),
    **dict.fromkeys([-901, -1600], TIMEOUT),
    **dict.fromkeys([-706, -708, -714, -900, -800, -101, -103, -1601, *range(-1011, -999)], UNAVAILABLE),
    -705: EXISTS,
    -801: INVALID_DATA,
    -1012: NOT_SUPPORTED,
}
LEASE_EXPIRED = -707
DISCONNECTED = {-900, -901}  # after these errors, the master may have restarted and lost all objects


@functools.cache
def array_struct(fields: str, count: int) -> struct.Struct:
    """A struct for `count` consecutive records. One unpack call is ten times faster than one call per record."""
    return struct.Struct("<" + fields * count)


class Items(NamedTuple):
    """The items of a request, as parallel sequences."""

    keys: list[str]
    addresses: Sequence[int]  # of the values or buffers in this process
    sizes: Sequence[int]
    capacities: Sequence[int]
    ttls_ms: Sequence[int]
    flags: Sequence[int]


Result = tuple[int, int, int, int]  # status, size, the store's code, 0


def flatten(results: Iterable[Result]) -> list[int]:
    """Concatenates the fields of all results, in the layout of a reply."""
    return list(itertools.chain.from_iterable(results))


class InvalidOptions(Exception):
    """A permanent configuration error."""


class Unreachable(Exception):
    """The store cannot be reached. A retry may succeed."""


def metadata_problem(server: str, client: str) -> str:
    """Returns why the client library cannot use `server`, or "". The client itself would exit without a message."""
    if not server.startswith("redis://") or b"RedisStoragePlugin" in Path(client).read_bytes():
        return ""
    return f"metadata_server {server}: this client is built without redis; use P2PHANDSHAKE, http://... or etcd://..."


def device_problem(protocol: str, device: str, classes: str = "/sys/class") -> str:
    """Returns why this machine cannot use `protocol`, or "" if no problem is found. There is no fallback to tcp."""
    kind = {"rdma": "infiniband", "ub": "ubcore"}.get(protocol)  # ubshmem is shared memory and needs no UB device
    if kind is None:
        return ""
    folder = f"{classes}/{kind}"
    for name in device.split(","):
        if not Path(folder, name).exists():
            return f"protocol {protocol}: there is no device {name} in {folder}"
    if protocol != "ub":
        return ""
    try:
        library = ctypes.CDLL("liburma.so.0")
    except OSError as error:
        return f"protocol ub: {error}"
    # Builds for machines without the hardware ship a mock library that reports no devices.
    count = ctypes.c_int(0)
    try:
        library.urma_get_device_list.restype = ctypes.c_void_p
        found = library.urma_get_device_list(ctypes.byref(count))
    except AttributeError as error:
        return f"protocol ub: liburma is not complete: {error}"
    return "" if found and count.value > 0 else "protocol ub: liburma finds no device; it may be a mock"


class Store:
    """Adapts Mooncake's client to the engine interface: put overwrites, and every key gets its own status."""

    INCARNATION_KEY = "ragfs:life"

    def __init__(self, options: dict[str, str], arena: int, arena_bytes: int):
        take = options.pop
        protocol, device = take("protocol", "tcp"), take("device", "")
        self.pin = take("pin", "soft")
        self.ssd_dir = take("ssd_dir", "")
        self.may_resurrect = take("may_resurrect", "0") == "1" or self.ssd_dir != ""
        master = take("master", "127.0.0.1:50051")
        segment_bytes, buffer_bytes = int(take("segment_bytes", "0")), int(take("buffer_bytes", "0"))
        replicas, preferred_segment = int(take("replicas", "1")), take("preferred_segment", "")
        host, metadata = take("local_hostname", "127.0.0.1"), take("metadata_server", "P2PHANDSHAKE")
        if options:
            raise InvalidOptions(f"option {next(iter(options))}: unknown option")
        if problem := device_problem(protocol, device):
            raise InvalidOptions(problem)
        if self.ssd_dir:
            if not Path(self.ssd_dir).is_dir():
                raise InvalidOptions(f"ssd_dir: {self.ssd_dir} is not a directory")
            os.environ.setdefault("MOONCAKE_OFFLOAD_FILE_STORAGE_PATH", self.ssd_dir)
        self.store_module = self.load()
        if problem := metadata_problem(metadata, self.store_module.__file__):
            raise InvalidOptions(problem)
        self.client = self.store_module.MooncakeDistributedStore()
        setup = {"enable_ssd_offload": True, "ssd_offload_path": self.ssd_dir} if self.ssd_dir else {}
        try:
            code = self.client.setup(host, metadata, segment_bytes, buffer_bytes, protocol, device, master, **setup)
        except ValueError as error:
            raise InvalidOptions(f"the store's client rejected its configuration: {error}") from error
        if code != 0:
            raise Unreachable(f"the master at {master} cannot be reached (setup: {code})")
        self.has_segment = segment_bytes > 0
        self.client.register_buffer(arena, arena_bytes)  # required for RDMA; saves a copy otherwise
        self.arena = arena
        if segment_bytes > 0 and not preferred_segment:
            preferred_segment = self.client.get_hostname()  # prefer the local segment
        self.default_config = self.config(replicas, preferred_segment, False)
        self.preferred_config = self.config(replicas, preferred_segment, True)
        self.scratch = ctypes.create_string_buffer(64)
        self.lock = threading.Lock()
        self.incarnation_stale = True
        self.incarnation_hash = 0
        self.next_refresh = 0.0
        self.expiring: list[tuple[float, str]] = []  # heap of (expiry time, key); may hold outdated times
        self.expires: dict[str, float] = {}  # the current expiry time of each key

    @staticmethod
    def load():
        # The client's default timeouts are too long for a cache.
        for name, value in {"MC_RPC_TIMEOUT_MS": "500", "MC_RPC_CONNECT_TIMEOUT_MS": "500",
                            "MC_STORE_CLIENT_SETUP_RETRIES": "1", "MC_TCP_PROGRESS_TIMEOUT_SEC": "1",
                            "MC_TCP_STATUS_TIMEOUT_SEC": "1"}.items():
            os.environ.setdefault(name, value)
        if "MC_LOG_LEVEL" not in os.environ:
            os.dup2(os.open(os.devnull, os.O_WRONLY), 2)  # it logs errors that callers receive anyway
        try:
            import mooncake.store as module  # noqa: PLC0415: the import reads the environment
        except ImportError as error:
            raise InvalidOptions(f"{sys.executable} has no Mooncake client ({error}); pip install "
                                 f"mooncake-transfer-engine-non-cuda==0.3.13.post1, and set that interpreter in "
                                 f"mooncake.python or MOONCAKE_PYTHON") from error
        return module

    @staticmethod
    def version() -> str:
        for name in ("mooncake-transfer-engine-non-cuda", "mooncake-transfer-engine"):
            try:
                return importlib.metadata.version(name)
            except importlib.metadata.PackageNotFoundError:
                pass
        return "unknown"

    def config(self, replicas: int, segment: str, preferred: bool):
        config = self.store_module.ReplicateConfig()
        config.replica_num = replicas
        config.preferred_segment = segment
        if preferred and self.pin == "soft":
            config.soft_pin_action = self.store_module.SoftPinAction.ENABLE
        config.with_hard_pin = preferred and self.pin == "hard"
        return config

    def check_connection(self, codes: list[int]) -> list[int]:
        if not DISCONNECTED.isdisjoint(codes):
            self.incarnation_stale = True
        return codes

    def incarnation(self) -> int:
        """Hashes an ID that is kept in the store and is therefore lost with its objects. Returns 0 if unknown."""
        if not self.incarnation_stale:
            return self.incarnation_hash
        if time.monotonic() < self.next_refresh or not self.lock.acquire(blocking=False):
            return 0
        try:
            at, size = ctypes.addressof(self.scratch), len(self.scratch)
            got = self.client.get_into(self.INCARNATION_KEY, at, size)
            if got == NOT_FOUND:
                text = uuid.uuid4().hex.encode()
                ctypes.memmove(at, text, len(text))
                pinned = self.store_module.ReplicateConfig()
                pinned.with_hard_pin = True
                # A put does not overwrite, so read the key again in case another client stored an ID first.
                self.client.put_from(self.INCARNATION_KEY, at, len(text), pinned)
                got = self.client.get_into(self.INCARNATION_KEY, at, size)
            if got <= 0:
                self.next_refresh = time.monotonic() + INCARNATION_RETRY_S
                return 0
            text = self.scratch.raw[:got]
            self.incarnation_hash = zlib.crc32(text) << 32 | zlib.adler32(text) | 1  # never 0
            self.incarnation_stale = False
            return self.incarnation_hash
        finally:
            self.lock.release()

    def get(self, items: Items) -> list[int]:
        codes = self.get_codes(items.keys, items.addresses, items.capacities)
        if min(codes) > 0:
            results = [OK] * (RESULT_FIELDS * len(codes))
            results[1::RESULT_FIELDS] = codes  # a positive code is the size of the value
            return results
        self.check_connection(codes)
        return flatten((OK, code, 0, 0) if code > 0 else self.handle_failed_get(code, *one)
                       for code, *one in zip(codes, items.keys, items.addresses, items.capacities))

    def handle_failed_get(self, code: int, key: str, address: int, capacity: int) -> Result:
        if code == LEASE_EXPIRED:
            code = self.client.get_into(key, address, capacity)
        if code == BAD_PARAMETERS:  # usually means that the buffer is too small
            size = self.client.get_size(key)
            if size > capacity:
                return TOO_SMALL, size, code, 0
            code = size if size < 0 else self.client.get_into(key, address, capacity)
        return (OK, code, 0, 0) if code > 0 else (STATUS.get(code, INTERNAL), 0, code, 0)

    def get_codes(self, keys: list[str], addresses: Sequence[int], capacities: Sequence[int]) -> list[int]:
        if len(keys) == 1:
            return [self.client.get_into(keys[0], addresses[0], capacities[0])]
        last = dict(zip(keys, range(len(keys))))
        if len(last) < len(keys):
            return self.get_repeated(keys, addresses, capacities, last)
        codes = []
        for at in range(0, len(keys), MAX_KEYS):
            part = slice(at, at + MAX_KEYS)
            codes += self.client.batch_get_into(keys[part], addresses[part], capacities[part])
        return codes

    def get_repeated(self, keys: list[str], addresses: Sequence[int], capacities: Sequence[int],
                     last: dict[str, int]) -> list[int]:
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
        codes = [0] * len(items.keys)
        for preferred in (False, True):
            pending = [i for i, flags in enumerate(items.flags) if bool(flags & PREFERRED) == preferred]
            for attempt in range(1, 4):
                if not pending:
                    break
                keys = [items.keys[i] for i in pending]
                done = self.check_connection(self.client.batch_upsert_from(
                    keys, [items.addresses[i] for i in pending], [items.sizes[i] for i in pending],
                    self.preferred_config if preferred else self.default_config))
                for i, code in zip(pending, done):
                    codes[i] = code
                # These codes mean that nothing was stored, so a retry cannot apply the put twice.
                pending = [i for i in pending if codes[i] in (NO_SPACE, NO_TRANSFER) or codes[i] in BUSY]
                if time.monotonic() + RETRY_S > deadline:
                    break
                if pending:
                    time.sleep(RETRY_S)
                if pending and attempt == 2:  # an object that exists only on an SSD cannot always be replaced
                    self.client.batch_remove([items.keys[i] for i in pending], True)
        for key, ttl_ms, code in zip(items.keys, items.ttls_ms, codes):
            self.track_expiry(key, ttl_ms if code == 0 else 0)
        return flatten((OK if code == 0 else self.put_status(code), 0, code, 0) for code in codes)

    @staticmethod
    def put_status(code: int) -> int:
        status = STATUS.get(code, INTERNAL)
        return UNAVAILABLE if status == MISS else status

    def erase(self, items: Items, deadline: float) -> list[int]:
        codes = dict.fromkeys(items.keys, 0)
        pending = items.keys
        while pending:
            codes.update(zip(pending, self.check_connection(self.client.batch_remove(pending, True))))
            pending = [key for key in pending if codes[key] in BUSY]
            if time.monotonic() + BUSY_S > deadline:
                break
            if pending:
                time.sleep(BUSY_S)
        return flatten((OK, 0, 0, 0) if codes[key] in (0, NOT_FOUND)
                       else (self.put_status(codes[key]), 0, codes[key], 0) for key in items.keys)

    def track_expiry(self, key: str, ttl_ms: int) -> None:
        """Mooncake has no TTL, so erase_expired() removes expired keys. Keys beyond MAX_EXPIRING await eviction."""
        if ttl_ms <= 0 and not self.expires:
            return
        with self.lock:
            self.expires.pop(key, None)
            if ttl_ms > 0 and len(self.expiring) < MAX_EXPIRING:
                self.expires[key] = time.monotonic() + ttl_ms / 1000
                heapq.heappush(self.expiring, (self.expires[key], key))

    def erase_expired(self, ended: threading.Event) -> None:
        while not ended.wait(1):
            expired = []
            with self.lock:
                while self.expiring and self.expiring[0][0] <= time.monotonic() and len(expired) < 512:
                    when, key = heapq.heappop(self.expiring)
                    if self.expires.get(key) == when:
                        del self.expires[key]
                        expired.append(key)
            if expired:
                self.check_connection(self.client.batch_remove(expired, True))

    def health(self) -> tuple[int, str]:
        """Healthy means reachable and writable. After a master restart, segments take time to register again."""
        code = self.check_connection([self.client.is_exist(self.INCARNATION_KEY)])[0]
        if code < 0:
            return self.put_status(code), f"the master returned error {code}"
        if code == 0:
            self.incarnation_stale, self.next_refresh = True, 0.0
        return (OK, "") if self.incarnation() != 0 else (UNAVAILABLE, "the store has no writable segment")

    def warnings(self) -> list[str]:
        out = []
        if not self.version().startswith(PINNED_VERSION):
            out.append(f"Mooncake's client is {self.version()}; only {PINNED_VERSION} has been tested")
        if self.may_resurrect:
            out.append("SSD offloading can restore erased objects, so RAGFS keeps each invalidation record until "
                       "the erased object has expired")
        return out


class Server:
    """The host's side of the protocol (see HostChannel). The reader is the worker that receives frames."""

    def __init__(self, connection: socket.socket, arena: int, arena_bytes: int, store: Store):
        self.connection = connection
        self.arena = arena
        self.arena_bytes = arena_bytes
        self.store = store
        self.packet = memoryview(bytearray(MAX_PACKET))  # owned by the reader; allocating one per frame costs 20 us
        self.reader_lock = threading.Lock()  # held by the reader; hand_over() releases it if a call is slow
        self.call_starts: dict[int, float] = {}  # when the reader entered the store's client, by thread ID
        self.busy = threading.Event()  # wakes hand_over() while a call is running
        self.ended = threading.Event()

    def run(self) -> bool:
        """Serves until the parent disconnects or SIGTERM arrives. Returns False if a call is still running."""
        threads = [threading.Thread(target=self.work, daemon=True) for _ in range(WORKERS)]
        threads += [threading.Thread(target=self.hand_over, daemon=True),
                    threading.Thread(target=self.store.erase_expired, args=(self.ended,), daemon=True)]
        for thread in threads:
            thread.start()
        self.ended.wait()
        deadline = time.monotonic() + CLOSE_S
        self.busy.set()
        with contextlib.suppress(OSError):
            self.connection.shutdown(socket.SHUT_RDWR)
        for thread in threads:
            thread.join(max(0.0, deadline - time.monotonic()))
        return not any(thread.is_alive() for thread in threads)

    def hand_over(self) -> None:
        while not self.ended.is_set():
            self.busy.wait()
            time.sleep(HANDOVER_S)
            for thread, since in list(self.call_starts.items()):
                if time.monotonic() - since > HANDOVER_S and self.call_starts.pop(thread, None) is not None:
                    self.reader_lock.release()
            if not self.call_starts:
                self.busy.clear()

    def work(self) -> None:
        me = threading.get_ident()
        while True:
            self.reader_lock.acquire()
            is_reader = True
            while is_reader:
                frames = [] if self.ended.is_set() else self.receive_frames()
                if not frames:
                    self.ended.set()
                    self.reader_lock.release()  # lets the next worker exit too
                    return
                self.call_starts[me] = time.monotonic()
                if not self.busy.is_set():
                    self.busy.set()
                self.handle(frames)
                is_reader = self.call_starts.pop(me, None) is not None  # False if hand_over() released our lock

    def receive_frames(self) -> list[tuple[tuple, Items]]:
        """Waits for a frame and returns (header, items) of all queued frames. Returns [] after a disconnect."""
        frames, keys = [], 0
        try:
            while len(frames) < MAX_FRAMES and keys < MAX_KEYS:
                size = self.connection.recv_into(self.packet, 0, socket.MSG_DONTWAIT if frames else 0)
                frame = read_frame(self.packet[:size].tobytes()) if size else None
                if frame is None:
                    return []
                frames.append((frame[0], read_items(frame, self.arena, self.arena_bytes)))
                keys += frame[0][6]
        except BlockingIOError:
            pass
        except (OSError, ValueError):
            return []
        return frames

    def handle(self, frames: list[tuple]) -> None:
        gets = [frame for frame in frames if frame[0][2] == GET]
        if len(gets) == 1:
            self.call_and_reply(gets, self.store.get, gets[0][1])
        elif gets:
            columns = zip(*[items for _, items in gets])
            self.call_and_reply(gets, self.store.get, Items(*[list(itertools.chain(*one)) for one in columns]))
        if len(gets) == len(frames):
            return
        for frame in frames:
            header, items = frame
            deadline = time.monotonic() + header[5] / 1000 * 0.8  # leave time to send the reply
            if header[2] == PUT:
                self.call_and_reply([frame], self.store.put, items, deadline)
            elif header[2] == ERASE:
                self.call_and_reply([frame], self.store.erase, items, deadline)
            elif header[2] == HEALTH:
                self.reply(header, [], *self.store.health())
            elif header[2] == WARNINGS:
                self.reply(header, [], OK, "\n".join(self.store.warnings()))
            elif header[2] != GET:
                self.reply(header, [NOT_SUPPORTED, 0, 0, 0] * header[6], OK if header[2] == PING else NOT_SUPPORTED)

    def call_and_reply(self, frames: list[tuple], call: Callable[..., list[int]], *arguments) -> None:
        message = ""
        try:
            results = call(*arguments)
        except Exception as error:  # noqa: BLE001: a failed call must not stop the host
            results = [INTERNAL, 0, 0, 0] * sum(header[6] for header, _ in frames)
            message = f"{type(error).__name__}: {error}"
        at = 0
        for header, _ in frames:
            end = at + RESULT_FIELDS * header[6]
            self.reply(header, results[at:end], OK, message)
            at = end

    def reply(self, header: tuple, results: list[int], status: int = OK, message: str = "") -> None:
        count = len(results) // RESULT_FIELDS
        body = array_struct(RESULT, count).pack(*results) + message.encode()[:4096]
        good = status == OK and GOOD.issuperset(results[::RESULT_FIELDS])
        incarnation = self.store.incarnation() if good else 0  # querying a failing store would block
        frame = make_frame(header[2], header[3], incarnation, count, status, body)
        try:
            self.connection.send(frame)
        except OSError:
            self.ended.set()


def make_frame(op: int, number: int, incarnation: int, count: int, status: int, body: bytes) -> bytearray:
    fields = (MAGIC, WIRE_VERSION, op | REPLY_BIT, number, incarnation, 0, count, len(body), status, 0)
    frame = bytearray(HEADER.pack(*fields))
    frame += body
    CHECKSUM.pack_into(frame, HEADER.size - CHECKSUM.size, zlib.crc32(frame))
    return frame


def read_frame(packet: bytes) -> tuple | None:
    """Returns (header, body), or None if the packet is not a valid frame of this version."""
    if len(packet) < HEADER.size:
        return None
    header = HEADER.unpack_from(packet)
    if header[0] != MAGIC or header[1] != WIRE_VERSION or header[7] != len(packet) - HEADER.size:
        return None
    body = packet[HEADER.size:]
    checked = zlib.crc32(body, zlib.crc32(packet[:HEADER.size - CHECKSUM.size] + bytes(CHECKSUM.size)))
    return (header, body) if checked == header[9] else None


def read_items(frame: tuple, arena: int, arena_bytes: int) -> Items:
    (_, _, _, _, _, _, count, *_), body = frame
    if count == 0:
        return Items([], [], [], [], [], [])
    if count == 1:  # fast path for the common case
        offset, size, capacity, ttl_ms, flags, key_size = ONE_ITEM.unpack_from(body)
        key = body[ITEM_BYTES:].decode("ascii")
        if offset + max(size, capacity) > arena_bytes or not 1 <= key_size <= 255 or len(key) != key_size:
            raise ValueError("item outside the arena, or invalid key length")
        return Items([key], [arena + offset], [size], [capacity], [ttl_ms], [flags])
    numbers = array_struct(ITEM, count).unpack_from(body)
    offsets, sizes, capacities = numbers[::ITEM_FIELDS], numbers[1::ITEM_FIELDS], numbers[2::ITEM_FIELDS]
    key_sizes = numbers[5::ITEM_FIELDS]
    # The cheap bound is nearly always enough; check each item only if it fails.
    if max(offsets) + max(*sizes, *capacities) > arena_bytes and any(
            offset + max(size, capacity) > arena_bytes for offset, size, capacity in zip(offsets, sizes, capacities)):
        raise ValueError("item outside the arena")
    if min(key_sizes) < 1 or max(key_sizes) > 255:
        raise ValueError("invalid key length")
    text = body[count * ITEM_BYTES:].decode("ascii")
    keys = [text[end - size:end] for end, size in zip(itertools.accumulate(key_sizes), key_sizes)]
    addresses = [arena + offset for offset in offsets]
    return Items(keys, addresses, sizes, capacities, numbers[3::ITEM_FIELDS], numbers[4::ITEM_FIELDS])


def main() -> int:
    connection = socket.socket(fileno=3)
    memory = mmap.mmap(4, 0)
    arena = ctypes.addressof(ctypes.c_char.from_buffer(memory))
    hello = read_frame(connection.recv(MAX_PACKET))
    if hello is None or hello[0][2] != HELLO:
        return 2
    options = dict(text.split("=", 1) for text in hello[1].decode().split("\0") if text)

    def send_hello_reply(status: int, abilities: tuple, text: str) -> None:
        body = HELLO_REPLY.pack(*abilities) + text.encode()
        connection.send(make_frame(HELLO, hello[0][3], 0, 0, status, body))

    try:
        store = Store(options, arena, len(memory))
    except (InvalidOptions, ValueError) as error:
        send_hello_reply(INVALID, (0,) * 9, f"engine mooncake: {error}")
        return 1
    except Unreachable as error:
        send_hello_reply(UNAVAILABLE, (0,) * 9, f"engine mooncake: {error}")
        return 1
    send_hello_reply(OK, (WIRE_VERSION, 0, 0, 0, int(store.may_resurrect), 1, 256, 0, 64 << 20),
                     f"mooncake\nMooncake client {store.version()}")
    server = Server(connection, arena, len(memory), store)
    signal.signal(signal.SIGTERM, lambda *_: server.ended.set())
    if not server.run():
        return 3
    if not store.has_segment:
        return 0  # no segment to unregister
    # Close the client, or the master lists the segment until its heartbeat times out.
    end = threading.Thread(target=store.client.close, daemon=True)
    end.start()
    end.join(CLOSE_S)
    return 3 if end.is_alive() else 0


if __name__ == "__main__":
    EXIT_STATUS = main()
    sys.stdout.flush()
    os._exit(EXIT_STATUS)  # do not wait for threads that hang in the store's client
