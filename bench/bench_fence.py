#!/usr/bin/env python3
# Request latency of the HTTP server while its cache disk is shut down, frozen or drained. Needs root.
"""Usage: bench/run fence [--quick]. Prints the p99 and the slowest request before and during each event.

Four clients read and overwrite files, most of which are cached on an XFS loop device. The backend is elsewhere.
"""

import json
import os
import random
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

from harness.command import PROGRAM
from harness.loop_disk import LoopDisk
from harness.server import Server
from harness.support import run

CLIENTS = 4
FILES = 2000
DATA = b"x" * 16384  # together four times the memory
WRITE_SHARE = 0.2


def call(connection, method: str, number: int) -> float:
    """Returns the latency in milliseconds."""
    start = time.perf_counter()
    connection.request(method, f"/api/v1/files?path=/local/{number}", DATA if method == "PUT" else None)
    response = connection.getresponse()
    body = response.read()
    assert response.status == 200 and (method == "PUT" or body == DATA), f"{method}: {response.status}"
    return (time.perf_counter() - start) * 1000


def load(server: Server, seconds: float, event=lambda: None) -> dict:
    """Runs the clients, and `event` once they have started."""
    end = time.monotonic() + seconds

    def client(_) -> list[float]:
        connection, latencies = server.connection(), []
        while time.monotonic() < end:
            method = "PUT" if random.random() < WRITE_SHARE else "GET"
            latencies.append(call(connection, method, random.randrange(FILES)))
        connection.close()
        return latencies

    with ThreadPoolExecutor(CLIENTS) as pool:
        results = pool.map(client, range(CLIENTS))
        time.sleep(0.1)
        event()
        latencies = sorted(sum(results, []))
    return {
        "requests": len(latencies),
        "p99_ms": round(latencies[len(latencies) * 99 // 100], 1),
        "slowest_ms": round(latencies[-1], 1),
    }


def measure(name: str, seconds: float) -> dict:
    with LoopDisk("xfs") as disk:
        settings = {"directories": [disk.path], "capacity_bytes": "256MiB", "min_free_bytes": 0}
        cache = {"provider": "embedded", "embedded": {"dram_bytes": "8MiB", "disk": settings}}
        with Server(arguments=["--durability", "none"], cache=cache) as server:
            assert server.url, server.start_error
            events = {
                "shutdown": disk.cut_power,
                "freeze": lambda: run(["fsfreeze", "--freeze", disk.path]),
                "drain": lambda: run([PROGRAM, "--server", server.url, "disk", "drain", disk.path]),
            }
            connection = server.connection()
            for number in range(FILES):
                (server.data / str(number)).write_bytes(DATA)
                call(connection, "GET", number)
            connection.close()
            before = load(server, seconds)
            assert server.metric("ragfs_store_disk_hits_total") > 0, "the disk is in use"
            try:
                return {"before": before, "during": load(server, seconds, events[name])}
            finally:
                subprocess.run(["fsfreeze", "--unfreeze", disk.path], stderr=subprocess.DEVNULL, check=False)


def main() -> None:
    if sys.argv[1:] not in ([], ["--quick"]) or os.geteuid() != 0:
        sys.exit(__doc__ + "It must run as root.")
    seconds = 2 if sys.argv[1:] else 4  # after 5 s, a frozen disk is suspended
    results = {}
    with tempfile.TemporaryDirectory() as state:
        os.environ["XDG_STATE_HOME"] = state
        print(f"{'event':10}{'':8}{'requests':>10}{'p99 ms':>10}{'slowest ms':>12}")
        for name in ("shutdown", "freeze", "drain"):
            results[name] = measure(name, seconds)
            for phase, row in results[name].items():
                print(f"{name:10}{phase:8}{row['requests']:10}{row['p99_ms']:10}{row['slowest_ms']:12}", flush=True)
    print(json.dumps(results))


if __name__ == "__main__":
    main()
