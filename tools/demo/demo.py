"""Usage: demo.py PROGRAM NAME. `./run --demo NAME` installs what it needs, and starts it."""

import contextlib
import os
import random
import signal
import subprocess
import sys
import tempfile
import textwrap
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.demo_engines import ENGINES
from harness.demo_nodes import Failure, Files, Node, Site, wait_for
from harness.loop_disk import LoopDisk
from openviking_demo import show_openviking

LIMIT_S = 165  # leaves time to clean up within three minutes
GUIDES = {
    "fence": "docs/guides/disk-cache.md",
    "mooncake": "docs/guides/engines.md",
    "openviking": "docs/guides/production.md",
    "redis": "docs/guides/redis.md",
    "yuanrong": "docs/guides/engines.md",
}
FILES = 50
MASTER_CLIENT_TTL_S = 10  # the default of mooncake_master
MAX_FROM_BACKEND = 0.1  # on a busy machine, a few reads do not wait for the provider


def show_reads(node: Node, files: Files, uncached: Node) -> tuple[int, int]:
    """Returns how many files came from the backend, and the number of backend requests."""
    before = uncached.backend_requests()
    for path, content in files.items():
        uncached.check(path, content)
    without_cache = uncached.backend_requests() - before

    errors_before, before = node.get("cache/stats")["counters"]["error"], node.backend_requests()
    misses = round(node.read(files) * len(files))
    requests = node.backend_requests() - before
    errors = node.get("cache/stats")["counters"]["error"] - errors_before
    print(
        f"   {node.name} reads {len(files)} files correctly, {misses} of them from the backend. "
        f"Backend requests: {requests}; without a cache: {without_cache}"
        + (f". Failed or slow provider calls: {errors}" if errors else "")
    )
    return misses, requests


def show_sharing(a: Node, b: Node, uncached: Node, attempts: int) -> Files:
    """Prints every attempt, each with new files. Returns the files that B got from A."""
    for _ in range(attempts):
        files = a.site.add_files(FILES)
        show_reads(a.healthy(), files, uncached)
        misses, requests = show_reads(b.healthy(), files, uncached)
        if misses <= MAX_FROM_BACKEND * FILES and requests <= misses:
            return files
        if misses == 0:
            raise Failure(f"B needed {requests} backend requests for files that A had cached")
    raise Failure("B is not served from the fills of A")


def show_lost_storage_node(a: Node, b: Node, uncached: Node, storage: Node) -> None:
    files = a.site.add_files(FILES)
    show_reads(a, files, uncached)
    os.killpg(storage.process.pid, signal.SIGKILL)
    storage.process.wait()
    print(f"   {storage.name} is killed. The master removes it after {MASTER_CLIENT_TTL_S} s.")
    time.sleep(MASTER_CLIENT_TTL_S + 2)
    misses, _ = show_reads(b.healthy(), files, uncached)
    if not 0 < misses < FILES:
        raise Failure("B should miss the files of the killed storage node, and only those")


def show_write(a: Node, b: Node, path: str, text: str) -> None:
    a.write(path, text.encode())
    b.check(path, text.encode())
    print(f'   A overwrites {path}, and the next read of B returns "{text}"')


def show_provider(site: Site, name: str) -> None:
    print(f"Starting {ENGINES[name].description}.")
    engine = ENGINES[name](site)
    print("Starting the nodes A and B: two `ragfs serve`, whose backend is one SQLite database.")
    a, b = (Node(site, node, cache).ready() for node, cache in zip("AB", engine.caches))
    print("They have content_revalidate_ms: 60000. With the default, 0, each read would also ask the database.")
    print("For comparison, a third node reads the same files without a cache.")
    uncached = Node(site, "uncached", {"enabled": False}).ready()

    print("\n1. B is served from the fills of A.")
    path = next(iter(show_sharing(a, b, uncached, attempts=3)))  # the first calls open connections
    print("\n2. A write is seen at once, although B has cached the file.")
    show_write(a, b, path, "second version")

    print(f"\n3. {engine.server.name} is killed. Reads stay correct.")
    files = site.add_files(10)  # each read may wait for a timeout
    engine.server.kill()
    for node in (a, b):
        show_reads(node, files, uncached)
    show_write(a, b, path, "third version")
    wait_for("A to report the failure", a.provider_problem)
    print(f"   The health check of A says: {textwrap.shorten(a.provider_problem(), 160)}")

    print(f"\n4. {engine.server.name} starts again. The nodes recover by themselves.")
    engine.server.restart()
    show_sharing(a, b, uncached, attempts=10)  # the engine's nodes find each other one by one
    b.check(path, b"third version")

    if name == "mooncake":
        print("\n5. A second storage node joins, and is lost. The first one keeps serving its share of the files.")
        show_lost_storage_node(a, b, uncached, engine.server.storage_node("storage-2").healthy())


@contextlib.contextmanager
def load(node: Node, files: Files):
    """Reads and overwrites random files during the `with` block. Yields a function that reports on the next reads."""
    stop, reads = threading.Event(), 0

    def run() -> None:
        nonlocal reads
        while not stop.is_set():
            path = random.choice(list(files))
            if reads % 20 == 0:
                files[path] = random.randbytes(len(files[path]))
                node.write(path, files[path])
            node.check(path, files[path])
            reads += 1

    def disk_hits() -> int:
        return int(node.get("cache/stats")["provider_metrics"]["disk_hits_total"])

    def report() -> None:
        first, hits, requests = reads, disk_hits(), node.backend_requests()
        wait_for("reads", lambda: client.done() or reads >= first + len(files))
        # The disks are filled in the background, so their first hit can come later on a busy machine.
        wait_for("a hit on the cache disks", lambda: client.done() or disk_hits() > hits)
        if client.done():
            client.result()
        print(
            f"   {reads - first} correct reads, with {disk_hits() - hits} hits on the cache disks and "
            f"{node.backend_requests() - requests} backend requests; without a cache, each read needs one"
        )

    with ThreadPoolExecutor(1) as pool:
        client = pool.submit(run)
        try:
            yield report
        finally:
            stop.set()
        client.result()


def show_command(node: Node, *arguments) -> None:
    print("   $ ragfs", *arguments)
    print(textwrap.indent(node.ragfs(*arguments), "   "), end="")


def show_fence(site: Site) -> None:
    print("Starting `ragfs serve` with 4 MiB of memory and two cache disks, which are XFS on loop devices.")
    print("It has content_revalidate_ms: 60000. With the default, 0, each read would also ask the database.")
    broken, other = (site.enter_context(LoopDisk("xfs")) for _ in range(2))
    files = site.add_files(300, 64 << 10)
    disks = {"directories": [str(broken.path), str(other.path)], "capacity_bytes": "64MiB", "min_free_bytes": 0}
    node = Node(site, "node", {"embedded": {"dram_bytes": "4MiB", "disk": disks}}).ready()
    node.read(files)

    def states() -> list[str]:
        return [disk["state"] for disk in node.get("disks")["disks"]]

    with load(node, files) as report:
        print("\n1. A client reads and overwrites 19 MiB of files from now on, and checks every read.")
        wait_for("objects on both disks", lambda: all(disk["objects"] for disk in node.get("disks")["disks"]))
        report()
        show_command(node, "disk", "list")

        print("\n2. The first disk fails. RAGFS fences it, and the other one keeps serving.")
        broken.cut_power()
        wait_for("the fence", lambda: states() == ["fenced", "serving"])
        report()
        show_command(node, "disk", "list")

        print("\n3. The disk is replaced, without a restart.")
        show_command(node, "disk", "drain", broken.path)
        for command in (
            ["umount", broken.path],
            ["mkfs.xfs", "-qf", broken.device],
            ["mount", broken.device, broken.path],
        ):
            print("   $", *command)
            subprocess.run(command, check=True)
        show_command(node, "disk", "attach", broken.path)
        wait_for("objects on the new disk", lambda: node.get("disks")["disks"][0]["objects"] > 0)
        report()
        show_command(node, "disk", "list")


def end(number: int, _frame) -> None:
    sys.exit(f"demo: not finished after {LIMIT_S} s" if number == signal.SIGALRM else 128 + number)


def main() -> None:
    program, name = sys.argv[1:]
    for number in (signal.SIGALRM, signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        signal.signal(number, end)
    signal.alarm(LIMIT_S)
    start_s = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="ragfs-") as home, Site(Path(home), Path(program).absolute()) as site:
        try:
            if name == "openviking":
                show_openviking(site)
            elif name == "fence":
                show_fence(site)
            else:
                show_provider(site, name)
        except Failure as failure:
            sys.exit(f"demo: {failure}")
        finally:
            signal.alarm(0)
    print(f"\nAll results were correct ({time.monotonic() - start_s:.0f} s). To set this up: {GUIDES[name]}")


if __name__ == "__main__":
    main()
