#!/usr/bin/env python3
"""The engine host for Mooncake. It replaces ragfs-engine-host and serves the store of mooncake_adapter.py.

RAGFS starts it with a socket as descriptor 3 and the shared memory for values (the arena) as descriptor 4. The protocol
is in docs/internals/formats.md, "Engine frames".
One thread at a time reads all queued frames and combines their gets into one
call. If that thread stays in the store's client for long, another thread takes over reading.

mooncake_adapter.py defines Mooncake's terms, such as master and segment.
Exit status: 0 after a clean shutdown, 1 if the store could not be opened, 2 if the first frame is not a valid hello,
3 if a call into the store's client did not return in time at shutdown.
"""

import contextlib
import ctypes
import functools
import itertools
import mmap
import os
import signal
import socket
import struct
import sys
import threading
import time
import zlib
from collections.abc import Callable

sys.dont_write_bytecode = True  # the installation directory must not change
sys.path.insert(0, os.path.dirname(__file__))  # PYTHONSAFEPATH omits it
from mooncake_adapter import (  # noqa: E402
    INTERNAL,
    INVALID,
    MAX_KEYS,
    NOT_SUPPORTED,
    OK,
    RESULT_FIELDS,
    UNAVAILABLE,
    FilesRemain,
    InvalidOptions,
    Items,
    Store,
    Unreachable,
)
from mooncake_versions import client_version  # noqa: E402

WIRE_VERSION = 1
MAGIC = 0x31454752
# Indexes: 0 magic, 1 version, 2 op, 3 id, 4 reserved, 5 timeout_ms, 6 count, 7 body_size, 8 status, 9 checksum.
HEADER = struct.Struct("<IHHQQqIIiI")
ITEM, ITEM_FIELDS, ITEM_BYTES = "QIIqII", 6, 32  # offset, size, capacity, ttl_ms, flags, key_size
ONE_ITEM = struct.Struct("<" + ITEM)
RESULT = "iIiI"  # status, size, Mooncake's error code, reserved
CHECKSUM = struct.Struct("<I")  # the header's last field; zero while the checksum is computed
HELLO_REPLY = struct.Struct("<6IQ")  # the fields of HelloReply in plugins/host/wire.h
REPLY_BIT = 0x8000
HELLO, PING, HEALTH, GET, PUT, ERASE, PUT_TX, WARNINGS, UNMOUNT_DISK, PROBE_SPACE, ERASE_PREFIX = range(1, 12)
MAX_PACKET = HEADER.size + (96 << 10)

WORKERS = 48  # as in plugins/host/host_server.h
MAX_FRAMES = 64  # per call of receive_frames()
HANDOVER_S = 0.01  # after a call has run this long, another thread takes over reading
CLOSE_S = 8.0  # a call to a dead master takes four seconds to fail; the parent enforces its own deadline
EXIT_S = 0.5  # without a segment, nothing needs closing; a handshake with a node that hangs would take a minute


@functools.cache
def array_struct(fields: str, count: int) -> struct.Struct:
    """A struct for `count` consecutive records. One unpack call is ten times faster than one call per record."""
    return struct.Struct("<" + fields * count)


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
        threads.append(threading.Thread(target=self.hand_over, daemon=True))
        threads += [threading.Thread(target=self.repeat, args=one, daemon=True) for one in self.store.periodic_tasks()]
        for thread in threads:
            thread.start()
        self.ended.wait()
        self.store.cancel_tasks()
        deadline = time.monotonic() + (CLOSE_S if self.store.has_segment else EXIT_S)
        self.busy.set()
        with contextlib.suppress(OSError):
            self.connection.shutdown(socket.SHUT_RDWR)
        for thread in threads:
            thread.join(max(0.0, deadline - time.monotonic()))
        return not any(thread.is_alive() for thread in threads)

    def repeat(self, interval_s: float, task: Callable[[], None]) -> None:
        while not self.ended.wait(interval_s):
            task()

    def hand_over(self) -> None:
        """Releases reader_lock for a reader whose call is slow, so that an idle worker becomes the reader.

        This thread and the reader both try to pop the reader's entry from call_starts. The pop is atomic, and the
        thread that gets the entry owns the lock.
        """
        while not self.ended.is_set():
            self.busy.wait()
            time.sleep(HANDOVER_S)
            for thread, since in list(self.call_starts.items()):
                if time.monotonic() - since > HANDOVER_S and self.call_starts.pop(thread, None) is not None:
                    self.reader_lock.release()
            if not self.call_starts:
                self.busy.clear()
                if self.call_starts:  # a call began just before clear() and saw `busy` still set
                    self.busy.set()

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
            elif header[2] == ERASE_PREFIX:
                self.call_and_reply([frame], self.store.erase_prefixes, items, deadline)
            elif header[2] == HEALTH:
                self.reply(header, [], *self.store.health())
            elif header[2] == UNMOUNT_DISK:
                self.reply(header, [], *self.store.unmount_disk())
            elif header[2] == PROBE_SPACE:
                self.reply(header, [], *self.store.probe_space())
            elif header[2] == WARNINGS:
                self.reply(header, [], OK, "\n".join(self.store.warnings() + self.store.nodes.warnings()))
            elif header[2] != GET:
                self.reply(header, [NOT_SUPPORTED, 0, 0, 0] * header[6], OK if header[2] == PING else NOT_SUPPORTED)

    def call_and_reply(self, frames: list[tuple], call: Callable[..., list[int]], *arguments) -> None:
        message = ""
        try:
            results = call(*arguments)
        except (FilesRemain, Unreachable) as error:
            results = [UNAVAILABLE, 0, 0, 0] * sum(header[6] for header, _ in frames)
            message = str(error)
        except Exception as error:  # a failed call must not stop the host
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
        frame = make_frame(header[2], header[3], count, status, body)
        try:
            self.connection.send(frame)
        except OSError:
            self.ended.set()


def make_frame(op: int, number: int, count: int, status: int, body: bytes) -> bytearray:
    fields = (MAGIC, WIRE_VERSION, op | REPLY_BIT, number, 0, 0, count, len(body), status, 0)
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
    body = packet[HEADER.size :]
    checked = zlib.crc32(body, zlib.crc32(packet[: HEADER.size - CHECKSUM.size] + bytes(CHECKSUM.size)))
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
        offset + max(size, capacity) > arena_bytes for offset, size, capacity in zip(offsets, sizes, capacities)
    ):
        raise ValueError("item outside the arena")
    if min(key_sizes) < 1 or max(key_sizes) > 255:
        raise ValueError("invalid key length")
    text = body[count * ITEM_BYTES :].decode("ascii")
    keys = [text[end - size : end] for end, size in zip(itertools.accumulate(key_sizes), key_sizes)]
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
        with contextlib.suppress(BrokenPipeError):  # the parent has exited; an open store must still be closed
            connection.send(make_frame(HELLO, hello[0][3], 0, status, body))

    try:
        store = Store(options, arena, len(memory))
    except (InvalidOptions, ValueError) as error:
        send_hello_reply(INVALID, (0,) * 7, f"engine mooncake: {error}")
        return 1
    except Exception as error:  # Unreachable, an error of the disk, or any exception of the client
        send_hello_reply(UNAVAILABLE, (0,) * 7, f"engine mooncake: {error}")
        return 1
    # wire_version, native_ttl, atomic_put, whole_values, outlives_process, max_batch_keys, max_value_bytes.
    # See ragfs_engine_v1_abilities in include/ragfs/ragfs_engine_v1.h.
    send_hello_reply(OK, (WIRE_VERSION, 0, 0, 0, 1, 256, 64 << 20), f"mooncake\nMooncake client {client_version()}")
    server = Server(connection, arena, len(memory), store)
    signal.signal(signal.SIGTERM, lambda *_: server.ended.set())
    is_idle = server.run()
    if not store.has_segment:
        return 0  # this process contributes no memory to the store, so the master has no segment to unregister
    if not is_idle:
        return 3
    # Close the client, or the master lists the segment until its heartbeat times out.
    end = threading.Thread(target=store.close, daemon=True)
    end.start()
    end.join(CLOSE_S)
    return 3 if end.is_alive() else 0


if __name__ == "__main__":
    EXIT_STATUS = main()
    sys.stdout.flush()
    os._exit(EXIT_STATUS)  # do not wait for threads that hang in the store's client
