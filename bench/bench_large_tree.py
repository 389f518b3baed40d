#!/usr/bin/env python3
# Peak memory of the HTTP server for listings and searches of 10^6 files, and for a 1 GiB file.
"""Usage: bench/run large_tree [--quick]. Prints the server's resident memory after each step, and its peak so far.

It needs 7 GiB and 10^6 inodes in $TMPDIR (default: /var/tmp). Without --quick, four clients run each walk at once.
"""

import json
import os
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.server import Server

MIB = 1 << 20
CACHE_MIB = 16  # small, so that unused capacity cannot hide other memory
FILES_PER_DIRECTORY = 1000
WIDE_FILES = 50_000
LISTINGS = 18
ALL = 1 << 40  # a limit that is never reached


def make_files(directory: Path, count: int) -> None:
    directory.mkdir(parents=True)
    directory_fd = os.open(directory, os.O_RDONLY)
    for number in range(count):
        fd = os.open(f"document-number-{number:06}.md", os.O_WRONLY | os.O_CREAT, 0o644, dir_fd=directory_fd)
        os.write(fd, b"some hay\na needle\n")
        os.close(fd)
    os.close(directory_fd)


def expect(server: Server, count: int, marker: bytes, method: str, target: str, body=None, headers=None) -> None:
    """Checks that the response contains `marker` `count` times, without keeping the response."""
    connection = server.connection()
    connection.timeout = 3600
    connection.request(method, f"/api/v1/{target}", body, headers or {})
    response = connection.getresponse()
    assert response.status == 200, f"{target}: {response.status} {response.read(1000)}"
    found, tail = 0, b""
    while part := response.read(MIB):
        text = tail + part
        found += text.count(marker)
        tail = text[len(text) - len(marker) + 1 :]
    connection.close()
    assert found == count, f"{target}: {found} times {marker} instead of {count}"


def measure(files: int, upload_mib: int, clients: int) -> dict:
    cache = {"provider": "embedded", "embedded": {"dram_bytes": f"{CACHE_MIB}MiB"}}
    with Server({"request_timeout_ms": 3_600_000}, cache=cache) as server:
        assert server.url, server.start_error
        print(f"creating {files:,} files in {server.data}", file=sys.stderr, flush=True)
        make_files(server.data / "tree/wide", WIDE_FILES)
        for number in range((files - WIDE_FILES) // FILES_PER_DIRECTORY):
            make_files(server.data / f"tree/{number // 32}/{number}", FILES_PER_DIRECTORY)
        grep = json.dumps({"path": "/local/tree", "pattern": "needle", "recursive": True, "stream": True})
        block = b"." * (MIB - 1) + b"\n"
        steps = {  # name: (requests, at once, arguments of expect())
            "list": (LISTINGS, clients, (WIDE_FILES, b'.md"', "GET", "directories?path=/local/tree/wide")),
            "tree": (clients, clients, (files, b'"isDir":false', "GET", f"tree?path=/local/tree&node_limit={ALL}")),
            "glob": (
                clients,
                clients,
                (files, b'"is_dir":false', "GET", f"glob?path=/local/tree&pattern=**/*.md&page_size={ALL}"),
            ),
            "grep": (clients, clients, (files, b"a needle", "POST", "grep", grep)),
            "upload": (
                1,
                1,
                (
                    1,
                    b"Written %d bytes" % (upload_mib * MIB),
                    "PUT",
                    "files?path=/local/large",
                    [block] * upload_mib,
                    {"Content-Length": upload_mib * MIB},
                ),
            ),
            "chunked_upload": (
                1,
                1,
                (1, b"Written %d bytes" % (upload_mib * MIB), "PUT", "files?path=/local/large", [block] * upload_mib),
            ),
            "download": (1, 1, (upload_mib, b"\n", "GET", "files?path=/local/large")),
        }
        results = {}
        print(f"{'step':16}{'seconds':>9}{'RSS MiB':>9}{'peak MiB':>10}")
        for name, (requests, at_once, arguments) in steps.items():
            start = time.monotonic()
            with ThreadPoolExecutor(at_once) as pool:
                list(pool.map(lambda _, arguments=arguments: expect(server, *arguments), range(requests)))
            row = results[name] = {
                "seconds": round(time.monotonic() - start, 1),
                "rss_mib": round(server.memory_bytes() / MIB),
                "peak_mib": round(server.peak_memory_bytes() / MIB),
            }
            print(f"{name:16}{row['seconds']:9}{row['rss_mib']:9}{row['peak_mib']:10}", flush=True)
        peak_mib = max(row["peak_mib"] for row in results.values())
    return {
        "peak_rss_over_cache_mib": peak_mib - CACHE_MIB,
        "cache_mib": CACHE_MIB,
        "files": files,
        "upload_mib": upload_mib,
        "clients": clients,
        "steps": results,
    }


def main() -> None:
    if sys.argv[1:] not in ([], ["--quick"]):
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory(dir=os.environ.get("TMPDIR") or "/var/tmp") as folder:
        tempfile.tempdir = os.environ["XDG_STATE_HOME"] = folder
        results = measure(files=1_000_000, upload_mib=1024, clients=1 if sys.argv[1:] else 4)
    print(json.dumps(results))


if __name__ == "__main__":
    main()
