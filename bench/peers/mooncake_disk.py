"""Fills Mooncake Store's disk tier, then reads objects that are only on disk. Run by `bench/run disk_peers`.

Usage: mooncake_disk.py DIR VALUE_BYTES OBJECTS READS. The last line of output is a JSON object. Mooncake's client
listens on all addresses, so the script enters a private network namespace, which needs root.
"""

import ctypes
import json
import os
import random
import signal
import statistics
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

SEGMENT_BYTES = 64 << 20
RPC_PORT, METRICS_PORT = 51051, 59003  # always free in the private namespace
FULL = -200  # the segment is full until an eviction completes
DEADLINE_S = 120
INSIDE = "RAGFS_BENCH_NAMESPACE"


def start_master(package: Path) -> subprocess.Popen:
    master = subprocess.Popen(
        [
            package / "mooncake_master",
            "--rpc_address=127.0.0.1",
            f"--rpc_port={RPC_PORT}",
            "--metrics_host=127.0.0.1",
            f"--metrics_port={METRICS_PORT}",
            "--default_kv_lease_ttl=1s",
            "--enable_offload=true",
            "--offload_on_evict=true",
        ],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    deadline = time.monotonic() + DEADLINE_S
    while time.monotonic() < deadline:
        try:
            urllib.request.urlopen(f"http://127.0.0.1:{METRICS_PORT}/health", timeout=1).close()
            return master
        except OSError:
            time.sleep(0.05)
    raise RuntimeError("the Mooncake master did not start")


def drop_page_cache(directory: Path) -> None:
    for path in directory.rglob("*"):
        if path.is_file():
            with path.open("rb") as file:
                os.fsync(file.fileno())
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def main() -> None:
    if INSIDE not in os.environ:
        os.environ[INSIDE] = "1"
        os.execvp(
            "unshare", ["unshare", "-n", "sh", "-c", 'ip link set lo up && exec "$@"', "sh", sys.executable, *sys.argv]
        )
    directory = Path(sys.argv[1])
    value_bytes, objects, reads = map(int, sys.argv[2:5])
    os.environ |= {
        "MOONCAKE_OFFLOAD_FILE_STORAGE_PATH": str(directory),
        "GLOG_minloglevel": "2",
        "MOONCAKE_OFFLOAD_LOCAL_BUFFER_SIZE_BYTES": str(64 << 20),
        "MOONCAKE_OFFLOAD_HEARTBEAT_INTERVAL_SECONDS": "1",
        "MOONCAKE_OFFLOAD_BUCKET_KEYS_LIMIT": "50",
    }
    import mooncake
    from mooncake.store import MooncakeDistributedStore

    master = start_master(Path(mooncake.__path__[0]))
    try:
        store = MooncakeDistributedStore()
        code = store.setup(
            "127.0.0.1",
            "P2PHANDSHAKE",
            SEGMENT_BYTES,
            16 << 20,
            "tcp",
            "",
            f"127.0.0.1:{RPC_PORT}",
            enable_ssd_offload=True,
            ssd_offload_path=str(directory),
        )
        if code != 0:
            raise RuntimeError(f"setup returned {code}")
        buffer = ctypes.create_string_buffer(b"v" * value_bytes, value_bytes)
        address = ctypes.addressof(buffer)
        store.register_buffer(address, value_bytes)
        keys = [f"{number:057d}" for number in range(objects)]

        fill_start = time.monotonic()
        for key in keys:
            while (code := store.put_from(key, address, value_bytes)) == FULL:
                if time.monotonic() > fill_start + DEADLINE_S:
                    raise RuntimeError("the segment is still full")
                time.sleep(0.02)
            if code != 0:
                raise RuntimeError(f"put returned {code}")
        fill_s = time.monotonic() - fill_start
        time.sleep(3)  # at least two heartbeats, so that queued objects are written
        drop_page_cache(directory)

        # Skip the newest objects, which are still in memory.
        old = keys[: max(len(keys) - 2 * SEGMENT_BYTES // value_bytes, len(keys) // 4)]
        wanted = random.Random(7).sample(old, min(reads, len(old)))
        times = []
        for key in wanted:
            start = time.perf_counter_ns()
            bytes_read = store.get_into(key, address, value_bytes)
            if bytes_read == value_bytes:
                times.append((time.perf_counter_ns() - start) / 1000)
        times.sort()
        print(
            json.dumps(
                {
                    "fill_mib_per_s": round(value_bytes * objects / (1 << 20) / fill_s, 1),
                    "hit_p50_us": round(statistics.median(times), 1) if times else 0,
                    "hit_p99_us": round(times[len(times) * 99 // 100], 1) if times else 0,
                    "found": round(len(times) / len(wanted), 4),
                }
            ),
            flush=True,
        )
    finally:
        master.send_signal(signal.SIGTERM)
        master.wait(20)
    os._exit(0)  # closing the client takes seconds


if __name__ == "__main__":
    main()
