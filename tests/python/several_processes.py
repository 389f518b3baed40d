"""Processes on one tree read each other's writes at once, whatever their cache settings, and keep their hits.

Arguments: a directory and the expected coordination mode. A child has "other" instead, and for each line of its input
prints the file's content and then writes the line.
"""

import os
import subprocess
import sys

from harness import stand_in
from harness.support import wait_until

stand_in.install()
import ragfs_python  # noqa: E402

root, mode = sys.argv[1:3]
client = ragfs_python.RAGFSBindingClient(config={"service_name": f"service-{os.getpid()}"})
client.mount("localfs", "/local", {"local_dir": root})
if mode == "other":
    assert client.cache_stats()["configured"] == (os.environ["RAGFS_CACHE"] == "on")
    for line in sys.stdin:
        found = client.read("/local/f").decode()
        client.write("/local/f", line.strip().encode())
        print(found, flush=True)
    sys.exit(0)


def is_hit() -> bool:
    before = client.cache_stats()["counters"]
    client.read("/local/f")
    after = client.cache_stats()["counters"]
    return after["file_hit"] > before["file_hit"] and after["stale_epoch"] == before["stale_epoch"]


for switch in ("on", "off"):
    with subprocess.Popen(
        [sys.executable, __file__, root, "other"],
        text=True,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        env={**os.environ, "RAGFS_CACHE": switch},
    ) as other:
        for text in ("one", "two", "six"):  # equal lengths, so the size does not reveal the change
            client.write("/local/f", b"own")
            assert client.read("/local/f") == b"own"
            other.stdin.write(text + "\n")
            other.stdin.flush()
            assert other.stdout.readline() == "own\n"
            assert client.read("/local/f") == text.encode()
        assert client.cache_stats()["coordination"]["/local"]["mode"] == mode
        assert mode == "revalidate" or wait_until(is_hit)
        other.stdin.close()
        assert other.wait() == 0
assert client.health()["status"] == "healthy"
print("done")
