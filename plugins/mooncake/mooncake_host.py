#!/usr/bin/env python3
"""The engine host for Mooncake on the client of its Python wheel: what ragfs-engine-host is for plug-ins.

Started by ragfs with a socket as descriptor 3 and the memory that values lie in as descriptor 4; frames are as
docs/formats.md, "Engine frames", has them. One thread at a time reads from the socket, all frames that have come, and
makes one call of the gets among them; while it is inside the store for long, another one goes on.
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
HEADER = struct.Struct("<IHHQQqIIiI")
ITEM, ITEM_FIELDS, ITEM_BYTES = "QIIqII", 6, 32
ONE_ITEM = struct.Struct("<" + ITEM)
RESULT, RESULT_FIELDS = "iIiI", 4
CHECKSUM = struct.Struct("<I")  # the header's last field; it counts as 0 in its own sum
HELLO_ANSWER = struct.Struct("<8IQ")
ANSWER_BIT = 0x8000
HELLO, PING, HEALTH, GET, PUT, ERASE, PUT_TX, WARNINGS = range(1, 9)
MAX_PACKET = HEADER.size + (96 << 10)

OK, MISS, TOO_SMALL, UNAVAILABLE, TIMEOUT, INVALID, INVALID_DATA, TOO_LARGE, FULL, NOT_SUPPORTED, EXISTS, INTERNAL = \
    range(12)
GOOD = {OK, MISS, TOO_SMALL}
PREFERRED = 1

PINNED_VERSION = "0.3.13"
WORKERS = 8
MOST_FRAMES = 64
MOST_KEYS = 256  # of one call: the store leases what it reads, and a lease is short
HANDS_OVER_S = 0.01  # a call that takes longer no longer keeps the others from the socket
RETRY_S = 0.02  # what the store needs to evict something
BUSY_S = 0.005
LIFE_S = 1.0  # between two looks for the store's life while it does not answer
CLOSE_S = 8.0  # a call on a lost master takes four seconds to fail; who closes has a deadline of his own
MOST_EXPIRING = 100_000

# The store's codes. What is not here is INTERNAL.
NOT_FOUND, NO_SPACE, NO_TRANSFER, BAD_PARAMETERS = -704, -200, -800, -600
BUSY = {-703, -706, -708, -714}  # copied, leased or not yet complete: moments
STATUS = {
    **dict.fromkeys([NOT_FOUND, -703, -707, -710, -712, -702], MISS),
    **dict.fromkeys([-1101, -1102], MISS),  # on an SSD that cannot be read: announced, and not there
    **dict.fromkeys([NO_SPACE, -10, -1203, -1700], FULL),
    **dict.fromkeys([BAD_PARAMETERS, -400], INVALID),
    **dict.fromkeys([-901, -1600], TIMEOUT),
    **dict.fromkeys([-706, -708, -714, -900, -800, -101, -103, -1601, *range(-1011, -999)], UNAVAILABLE),
    -705: EXISTS,
    -801: INVALID_DATA,
    -1012: NOT_SUPPORTED,
}
LEASE_EXPIRED = -707
LOST = {-900, -901}  # after these the master may be another one, which has forgotten everything


@functools.cache
def many(fields: str, count: int) -> struct.Struct:
    """`count` structures of `fields` in a row: taken apart by one call, which is a tenth of the work of one each."""
    return struct.Struct("<" + fields * count)


class Items(NamedTuple):
    """The keys of a request and what it says of each, in their order."""

    keys: list[str]
    places: Sequence[int]  # in this process's memory
    sizes: Sequence[int]
    capacities: Sequence[int]
    ttls_ms: Sequence[int]
    flags: Sequence[int]


Result = tuple[int, int, int, int]  # status, size, the store's code, 0


def flat(results: Iterable[Result]) -> list[int]:
    """As answers have them: the fields of all, one after the other."""
    return list(itertools.chain.from_iterable(results))


class Refused(Exception):
    """Options that cannot work, however often they are tried."""


class Unreachable(Exception):
    """The store does not answer."""


def metadata_problem(server: str, client: str) -> str:
    """Why a client of this build cannot use `server`; it would end the process without a word."""
    if not server.startswith("redis://") or b"RedisStoragePlugin" in Path(client).read_bytes():
        return ""
    return f"metadata_server {server}: this client is built without redis; take P2PHANDSHAKE, http://... or etcd://..."


def device_problem(protocol: str, device: str, classes: str = "/sys/class") -> str:
    """Why this machine cannot speak `protocol`; "" = nothing is known against it. tcp is never used in its place."""
    kind = {"rdma": "infiniband", "ub": "ubcore"}.get(protocol)  # ubshmem is shared memory, whatever its name says
    if kind is None:
        return ""
    folder = f"{classes}/{kind}"
    for one in device.split(","):
        if not Path(folder, one).exists():
            return f"protocol {protocol}: there is no device {one} in {folder}"
    if protocol != "ub":
        return ""
    try:
        library = ctypes.CDLL("liburma.so.0")
    except OSError as error:
        return f"protocol ub: {error}"
    # Builds for machines without the hardware bring a library that has the names and no devices behind them.
    count = ctypes.c_int(0)
    try:
        library.urma_get_device_list.restype = ctypes.c_void_p
        found = library.urma_get_device_list(ctypes.byref(count))
    except AttributeError as error:
        return f"protocol ub: liburma is not complete: {error}"
    return "" if found and count.value > 0 else "protocol ub: liburma finds no device; it may be a mock"


class Store:
    """The store as a cache needs it: put overwrites, erase erases, each key has a status."""

    LIFE_KEY = "ragfs:life"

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
            raise Refused(f"option {next(iter(options))}: is not known")
        if problem := device_problem(protocol, device):
            raise Refused(problem)
        if self.ssd_dir:
            if not Path(self.ssd_dir).is_dir():
                raise Refused(f"ssd_dir: {self.ssd_dir} is not a directory")
            os.environ.setdefault("MOONCAKE_OFFLOAD_FILE_STORAGE_PATH", self.ssd_dir)
        self.store_module = self.load()
        if problem := metadata_problem(metadata, self.store_module.__file__):
            raise Refused(problem)
        self.client = self.store_module.MooncakeDistributedStore()
        setup = {"enable_ssd_offload": True, "ssd_offload_path": self.ssd_dir} if self.ssd_dir else {}
        try:
            code = self.client.setup(host, metadata, segment_bytes, buffer_bytes, protocol, device, master, **setup)
        except ValueError as error:
            raise Refused(f"the store's client refuses its configuration: {error}") from error
        if code != 0:
            raise Unreachable(f"the master at {master} cannot be reached (setup: {code})")
        self.has_segment = segment_bytes > 0
        self.client.register_buffer(arena, arena_bytes)  # RDMA needs it; without it values are copied once more
        self.arena = arena
        if segment_bytes > 0 and not preferred_segment:
            preferred_segment = self.client.get_hostname()  # what this process has is nearest to it
        self.plain = self.config(replicas, preferred_segment, False)
        self.kept = self.config(replicas, preferred_segment, True)
        self.scratch = ctypes.create_string_buffer(64)
        self.lock = threading.Lock()
        self.lost = True
        self.life = 0
        self.look_again = 0.0
        self.expiring: list[tuple[float, str]] = []
        self.expires: dict[str, float] = {}

    @staticmethod
    def load():
        # The client's own waits are far longer than a cache may take.
        for name, value in {"MC_RPC_TIMEOUT_MS": "500", "MC_RPC_CONNECT_TIMEOUT_MS": "500",
                            "MC_STORE_CLIENT_SETUP_RETRIES": "1", "MC_TCP_PROGRESS_TIMEOUT_SEC": "1",
                            "MC_TCP_STATUS_TIMEOUT_SEC": "1"}.items():
            os.environ.setdefault(name, value)
        if "MC_LOG_LEVEL" not in os.environ:
            os.dup2(os.open(os.devnull, os.O_WRONLY), 2)  # it writes lines for what callers are told anyway
        try:
            import mooncake.store as module  # noqa: PLC0415: once the environment is set
        except ImportError as error:
            raise Refused(f"{sys.executable} has no Mooncake client ({error}); pip install "
                          f"mooncake-transfer-engine-non-cuda==0.3.13.post1, and name its Python in mooncake.python or "
                          f"MOONCAKE_PYTHON") from error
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
        made = self.store_module.ReplicateConfig()
        made.replica_num = replicas
        made.preferred_segment = segment
        if preferred and self.pin == "soft":
            made.soft_pin_action = self.store_module.SoftPinAction.ENABLE
        made.with_hard_pin = preferred and self.pin == "hard"
        return made

    def noted(self, codes: list[int]) -> list[int]:
        if not LOST.isdisjoint(codes):
            self.lost = True
        return codes

    def incarnation(self) -> int:
        """Of the store's present life: a text in the store itself, which goes when its objects do. 0 = not known."""
        if not self.lost:
            return self.life
        if time.monotonic() < self.look_again or not self.lock.acquire(blocking=False):
            return 0
        try:
            at, size = ctypes.addressof(self.scratch), len(self.scratch)
            got = self.client.get_into(self.LIFE_KEY, at, size)
            if got == NOT_FOUND:
                text = uuid.uuid4().hex.encode()
                ctypes.memmove(at, text, len(text))
                pinned = self.store_module.ReplicateConfig()
                pinned.with_hard_pin = True
                # A put keeps what another client has put there meanwhile, which is read then.
                self.client.put_from(self.LIFE_KEY, at, len(text), pinned)
                got = self.client.get_into(self.LIFE_KEY, at, size)
            if got <= 0:
                self.look_again = time.monotonic() + LIFE_S
                return 0
            text = self.scratch.raw[:got]
            self.life = zlib.crc32(text) << 32 | zlib.adler32(text) | 1
            self.lost = False
            return self.life
        finally:
            self.lock.release()

    def get(self, items: Items) -> list[int]:
        codes = self.get_codes(items.keys, items.places, items.capacities)
        if min(codes) > 0:
            results = [OK] * (RESULT_FIELDS * len(codes))
            results[1::RESULT_FIELDS] = codes
            return results
        self.noted(codes)
        return flat((OK, code, 0, 0) if code > 0 else self.not_got(code, *one)
                    for code, *one in zip(codes, items.keys, items.places, items.capacities))

    def not_got(self, code: int, key: str, place: int, capacity: int) -> Result:
        if code == LEASE_EXPIRED:
            code = self.client.get_into(key, place, capacity)
        if code == BAD_PARAMETERS:  # too little room, mostly
            size = self.client.get_size(key)
            if size > capacity:
                return TOO_SMALL, size, code, 0
            code = size if size < 0 else self.client.get_into(key, place, capacity)
        return (OK, code, 0, 0) if code > 0 else (STATUS.get(code, INTERNAL), 0, code, 0)

    def get_codes(self, keys: list[str], places: Sequence[int], capacities: Sequence[int]) -> list[int]:
        if len(keys) == 1:
            return [self.client.get_into(keys[0], places[0], capacities[0])]
        last = dict(zip(keys, range(len(keys))))
        if len(last) < len(keys):
            return self.get_repeated(keys, places, capacities, last)
        codes = []
        for at in range(0, len(keys), MOST_KEYS):
            part = slice(at, at + MOST_KEYS)
            codes += self.client.batch_get_into(keys[part], places[part], capacities[part])
        return codes

    def get_repeated(self, keys: list[str], places: Sequence[int], capacities: Sequence[int],
                     last: dict[str, int]) -> list[int]:
        """The store says that it filled all places of a key that is named twice, and fills the last one alone."""
        asked = list(last.values())
        codes = dict(zip(last, self.get_codes(list(last), [places[i] for i in asked], [capacities[i] for i in asked])))
        out = []
        for i, key in enumerate(keys):
            code = codes[key]
            if code > capacities[i]:
                code = BAD_PARAMETERS
            elif code > 0 and i != last[key]:
                ctypes.memmove(places[i], places[last[key]], code)
            out.append(code)
        return out

    def put(self, items: Items, until: float) -> list[int]:
        codes = [0] * len(items.keys)
        for preferred in (False, True):
            wanted = [i for i, flags in enumerate(items.flags) if bool(flags & PREFERRED) == preferred]
            for attempt in range(1, 4):
                if not wanted:
                    break
                keys = [items.keys[i] for i in wanted]
                done = self.noted(self.client.batch_upsert_from(
                    keys, [items.places[i] for i in wanted], [items.sizes[i] for i in wanted],
                    self.kept if preferred else self.plain))
                for i, code in zip(wanted, done):
                    codes[i] = code
                # Refused, so that nothing was stored and once more is no second put.
                wanted = [i for i in wanted if codes[i] in (NO_SPACE, NO_TRANSFER) or codes[i] in BUSY]
                if time.monotonic() + RETRY_S > until:
                    break
                if wanted:
                    time.sleep(RETRY_S)
                if wanted and attempt == 2:  # what lives on an SSD alone cannot always be replaced in place
                    self.client.batch_remove([items.keys[i] for i in wanted], True)
        for key, ttl_ms, code in zip(items.keys, items.ttls_ms, codes):
            self.remember(key, ttl_ms if code == 0 else 0)
        return flat((OK if code == 0 else self.put_status(code), 0, code, 0) for code in codes)

    @staticmethod
    def put_status(code: int) -> int:
        status = STATUS.get(code, INTERNAL)
        return UNAVAILABLE if status == MISS else status

    def erase(self, items: Items, until: float) -> list[int]:
        codes = dict.fromkeys(items.keys, 0)
        wanted = items.keys
        while wanted:
            codes.update(zip(wanted, self.noted(self.client.batch_remove(wanted, True))))
            wanted = [key for key in wanted if codes[key] in BUSY]
            if time.monotonic() + BUSY_S > until:
                break
            if wanted:
                time.sleep(BUSY_S)
        return flat((OK, 0, 0, 0) if codes[key] in (0, NOT_FOUND) else (self.put_status(codes[key]), 0, codes[key], 0)
                    for key in items.keys)

    def remember(self, key: str, ttl_ms: int) -> None:
        """The store knows no time: what has expired is erased in the background, beyond a bound left to eviction."""
        if ttl_ms <= 0 and not self.expires:
            return
        with self.lock:
            self.expires.pop(key, None)
            if ttl_ms > 0 and len(self.expiring) < MOST_EXPIRING:
                self.expires[key] = time.monotonic() + ttl_ms / 1000
                heapq.heappush(self.expiring, (self.expires[key], key))

    def erase_expired(self, ended: threading.Event) -> None:
        while not ended.wait(1):
            gone = []
            with self.lock:
                while self.expiring and self.expiring[0][0] <= time.monotonic() and len(gone) < 512:
                    when, key = heapq.heappop(self.expiring)
                    if self.expires.get(key) == when:
                        del self.expires[key]
                        gone.append(key)
            if gone:
                self.noted(self.client.batch_remove(gone, True))

    def health(self) -> tuple[int, str]:
        """Well when the master answers and something can be stored: after its start the segments come back in time."""
        code = self.noted([self.client.is_exist(self.LIFE_KEY)])[0]
        if code < 0:
            return self.put_status(code), f"the master answers {code}"
        if code == 0:
            self.lost, self.look_again = True, 0.0
        return (OK, "") if self.incarnation() != 0 else (UNAVAILABLE, "the store has no segment that takes a value")

    def warnings(self) -> list[str]:
        out = []
        if not self.version().startswith(PINNED_VERSION):
            out.append(f"Mooncake's client is {self.version()}; {PINNED_VERSION} is what was tested")
        if self.may_resurrect:
            out.append("an SSD behind the store can bring erased objects back: every erase is remembered until what it "
                       "erased has expired")
        return out


class Server:
    """The other side of ragfs's channel to its engine host."""

    def __init__(self, connection: socket.socket, arena: int, arena_bytes: int, store: Store):
        self.connection = connection
        self.arena = arena
        self.arena_bytes = arena_bytes
        self.store = store
        self.packet = memoryview(bytearray(MAX_PACKET))  # of who has the turn; a fresh one each time costs 20 us
        self.turn = threading.Lock()  # whose it is reads from the socket, until he is in the store for long
        self.inside: dict[int, float] = {}  # threads that have the turn while they are in the store, since when
        self.busy = threading.Event()
        self.ended = threading.Event()

    def run(self) -> bool:
        """Until the other side has gone, or SIGTERM. False when a call is still inside the store's client then."""
        threads = [threading.Thread(target=self.work, daemon=True) for _ in range(WORKERS)]
        threads += [threading.Thread(target=self.hand_over, daemon=True),
                    threading.Thread(target=self.store.erase_expired, args=(self.ended,), daemon=True)]
        for thread in threads:
            thread.start()
        self.ended.wait()
        until = time.monotonic() + CLOSE_S
        self.busy.set()
        with contextlib.suppress(OSError):
            self.connection.shutdown(socket.SHUT_RDWR)
        for thread in threads:
            thread.join(max(0.0, until - time.monotonic()))
        return not any(thread.is_alive() for thread in threads)

    def hand_over(self) -> None:
        while not self.ended.is_set():
            self.busy.wait()
            time.sleep(HANDS_OVER_S)
            for thread, since in list(self.inside.items()):
                if time.monotonic() - since > HANDS_OVER_S and self.inside.pop(thread, None) is not None:
                    self.turn.release()
            if not self.inside:
                self.busy.clear()

    def work(self) -> None:
        me = threading.get_ident()
        while True:
            self.turn.acquire()
            mine = True
            while mine:
                frames = [] if self.ended.is_set() else self.take()
                if not frames:
                    self.ended.set()
                    self.turn.release()  # to the next, who ends too
                    return
                self.inside[me] = time.monotonic()
                if not self.busy.is_set():
                    self.busy.set()
                self.handle(frames)
                mine = self.inside.pop(me, None) is not None

    def take(self) -> list[tuple[tuple, Items]]:
        """(header, items) of all frames that have come, at least one; none when the other side has gone."""
        frames, keys = [], 0
        try:
            while len(frames) < MOST_FRAMES and keys < MOST_KEYS:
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
            self.guarded(gets, self.store.get, gets[0][1])
        elif gets:
            columns = zip(*[items for _, items in gets])
            self.guarded(gets, self.store.get, Items(*[list(itertools.chain(*one)) for one in columns]))
        if len(gets) == len(frames):
            return
        for frame in frames:
            header, items = frame
            until = time.monotonic() + header[5] / 1000 * 0.8  # the answer is to come in time too
            if header[2] == PUT:
                self.guarded([frame], self.store.put, items, until)
            elif header[2] == ERASE:
                self.guarded([frame], self.store.erase, items, until)
            elif header[2] == HEALTH:
                self.answer(header, [], *self.store.health())
            elif header[2] == WARNINGS:
                self.answer(header, [], OK, "\n".join(self.store.warnings()))
            elif header[2] != GET:
                self.answer(header, [NOT_SUPPORTED, 0, 0, 0] * header[6], OK if header[2] == PING else NOT_SUPPORTED)

    def guarded(self, frames: list[tuple], call: Callable[..., list[int]], *arguments) -> None:
        message = ""
        try:
            results = call(*arguments)
        except Exception as error:  # noqa: BLE001: one call's failure is no end of the host
            results = [INTERNAL, 0, 0, 0] * sum(header[6] for header, _ in frames)
            message = f"{type(error).__name__}: {error}"
        at = 0
        for header, _ in frames:
            end = at + RESULT_FIELDS * header[6]
            self.answer(header, results[at:end], OK, message)
            at = end

    def answer(self, header: tuple, results: list[int], status: int = OK, message: str = "") -> None:
        count = len(results) // RESULT_FIELDS
        body = many(RESULT, count).pack(*results) + message.encode()[:4096]
        good = status == OK and GOOD.issuperset(results[::RESULT_FIELDS])
        incarnation = self.store.incarnation() if good else 0  # a store that fails is not asked for more
        frame = make_frame(header[2], header[3], incarnation, count, status, body)
        try:
            self.connection.send(frame)
        except OSError:
            self.ended.set()


def make_frame(op: int, number: int, incarnation: int, count: int, status: int, body: bytes) -> bytearray:
    fields = (MAGIC, WIRE_VERSION, op | ANSWER_BIT, number, incarnation, 0, count, len(body), status, 0)
    frame = bytearray(HEADER.pack(*fields))
    frame += body
    CHECKSUM.pack_into(frame, HEADER.size - CHECKSUM.size, zlib.crc32(frame))
    return frame


def read_frame(packet: bytes) -> tuple | None:
    """(header, body); None for what is no frame of this version."""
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
    if count == 1:  # most requests: a third of the time
        offset, size, capacity, ttl_ms, flags, key_size = ONE_ITEM.unpack_from(body)
        key = body[ITEM_BYTES:].decode("ascii")
        if offset + max(size, capacity) > arena_bytes or not 1 <= key_size <= 255 or len(key) != key_size:
            raise ValueError("memory outside the arena, or a key of a wrong length")
        return Items([key], [arena + offset], [size], [capacity], [ttl_ms], [flags])
    numbers = many(ITEM, count).unpack_from(body)
    offsets, sizes, capacities = numbers[::ITEM_FIELDS], numbers[1::ITEM_FIELDS], numbers[2::ITEM_FIELDS]
    key_sizes = numbers[5::ITEM_FIELDS]
    # The first look is the cheap one, and nearly always enough.
    if max(offsets) + max(*sizes, *capacities) > arena_bytes and any(
            offset + max(size, capacity) > arena_bytes for offset, size, capacity in zip(offsets, sizes, capacities)):
        raise ValueError("memory outside the arena")
    if min(key_sizes) < 1 or max(key_sizes) > 255:
        raise ValueError("a key of a wrong length")
    text = body[count * ITEM_BYTES:].decode("ascii")
    keys = [text[end - size:end] for end, size in zip(itertools.accumulate(key_sizes), key_sizes)]
    places = [arena + offset for offset in offsets]
    return Items(keys, places, sizes, capacities, numbers[3::ITEM_FIELDS], numbers[4::ITEM_FIELDS])


def main() -> int:
    connection = socket.socket(fileno=3)
    memory = mmap.mmap(4, 0)
    arena = ctypes.addressof(ctypes.c_char.from_buffer(memory))
    hello = read_frame(connection.recv(MAX_PACKET))
    if hello is None or hello[0][2] != HELLO:
        return 2
    options = dict(text.split("=", 1) for text in hello[1].decode().split("\0") if text)

    def greet(status: int, abilities: tuple, text: str) -> None:
        body = HELLO_ANSWER.pack(*abilities) + text.encode()
        connection.send(make_frame(HELLO, hello[0][3], 0, 0, status, body))

    try:
        store = Store(options, arena, len(memory))
    except (Refused, ValueError) as error:
        greet(INVALID, (0,) * 9, f"engine mooncake: {error}")
        return 1
    except Unreachable as error:
        greet(UNAVAILABLE, (0,) * 9, f"engine mooncake: {error}")
        return 1
    greet(OK, (WIRE_VERSION, 0, 0, 0, int(store.may_resurrect), 1, 256, 0, 64 << 20),
          f"mooncake\nMooncake client {store.version()}")
    server = Server(connection, arena, len(memory), store)
    signal.signal(signal.SIGTERM, lambda *_: server.ended.set())
    if not server.run():
        return 3
    if not store.has_segment:
        return 0  # what the client has left then goes with the process
    # Without its end the segment stays announced until the master misses it.
    end = threading.Thread(target=store.client.close, daemon=True)
    end.start()
    end.join(CLOSE_S)
    return 3 if end.is_alive() else 0


if __name__ == "__main__":
    STATUS_OF_END = main()
    sys.stdout.flush()
    os._exit(STATUS_OF_END)  # threads that hang in the store's client would keep the process
