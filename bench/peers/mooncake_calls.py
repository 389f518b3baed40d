#!/usr/bin/env python3
"""Measures Mooncake's native client for bench_engines. Arguments: the master's address and the segment size in bytes.

Reads lines "OP SIZE THREADS MS", where OP is get, miss, put, erase or get_many. For each line, prints the median
latency in microseconds and the calls per second.
"""

import ctypes
import sys
import threading
import time

import mooncake.store

KEYS = 64


class NativeClient:
    def __init__(self, master: str, segment_bytes: int):
        self.store = mooncake.store.MooncakeDistributedStore()
        if self.store.setup("127.0.0.1", "P2PHANDSHAKE", segment_bytes, 0, "tcp", "", master) != 0:
            sys.exit("the Mooncake master cannot be reached")
        self.memory = ctypes.create_string_buffer(b"v" * (KEYS << 20), KEYS << 20)
        self.base_address = ctypes.addressof(self.memory)
        self.store.register_buffer(self.base_address, KEYS << 20)

    def fill(self, size: int) -> None:
        for i in range(KEYS):
            self.store.upsert_from(f"k{size}:{i}", self.base_address, size)

    def call(self, op: str, size: int, i: int) -> None:
        address = self.base_address + (i % KEYS << 20)
        if op == "get":
            assert self.store.get_into(f"k{size}:{i % KEYS}", address, size) == size
            ctypes.string_at(address, size)  # copy the value out, as the provider does
        elif op == "miss":
            self.store.get_into(f"none:{i % KEYS}", address, size)
        elif op == "put":
            assert self.store.upsert_from(f"k{size}:{i % KEYS}", address, size) == 0
        elif op == "erase":
            self.store.remove(f"none:{i % KEYS}", True)
        else:
            keys = [f"k{size}:{k}" for k in range(KEYS)]
            sizes = self.store.batch_get_into(keys, [self.base_address + (k << 20) for k in range(KEYS)], [size] * KEYS)
            assert min(sizes) == size
            [ctypes.string_at(self.base_address + (k << 20), size) for k in range(KEYS)]

    def measure(self, op: str, size: int, threads: int, ms: int) -> str:
        latencies: list[float] = []

        def work(first: int) -> None:
            samples, i, deadline = [], first, time.perf_counter() + ms / 1000
            while time.perf_counter() < deadline:
                start = time.perf_counter()
                self.call(op, size, i)
                samples.append(time.perf_counter() - start)
                i += 1
            latencies.extend(samples)

        all_threads = [threading.Thread(target=work, args=(t * 7,)) for t in range(threads)]
        for thread in all_threads:
            thread.start()
        for thread in all_threads:
            thread.join()
        latencies.sort()
        return f"{latencies[len(latencies) // 2] * 1e6:.1f} {len(latencies) * 1000 / ms:.0f}"


def main() -> int:
    client = NativeClient(sys.argv[1], int(sys.argv[2]))
    print("ready", flush=True)
    for line in sys.stdin:
        op, size, threads, ms = line.split()
        if op in ("get", "get_many"):
            client.fill(int(size))
        print(client.measure(op, int(size), int(threads), int(ms)), flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
