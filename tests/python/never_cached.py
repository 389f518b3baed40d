"""Checks that queues, server information and bypass_prefixes are never cached.

Arguments: a directory, and "bypassed" if the prefixes are configured. Upstream matched prefixes against the
mount-relative path, so it cached the queue and always reported a size of 0.
"""

import sys

from harness import stand_in

stand_in.install()
import ragfs_python  # noqa: E402

bypassed = sys.argv[2] == "bypassed"
client = ragfs_python.RAGFSBindingClient(config={"service_name": "t"})
client.mount("localfs", "/local", {"local_dir": sys.argv[1]})
client.mount("queuefs", "/queue", {"backend": "memory"})
client.mount("serverinfofs", "/serverinfo", {"version": "1.0.0"})
client.mkdir("/queue/jobs")
client.mkdir("/local/tmp")


def objects():
    return client.cache_stats()["provider_metrics"]["dram_objects"]


before = objects()
for _ in range(3):
    assert client.read("/queue/jobs/size") == b"0"
    assert client.read("/queue/jobs/size") == b"0"
    client.write("/queue/jobs/enqueue", b"work")
    assert client.read("/queue/jobs/size") == b"1"
    assert b"work" in client.read("/queue/jobs/dequeue")
    assert client.read("/queue/jobs/size") == b"0"
    assert client.read("/serverinfo/version") == client.read("/serverinfo/version")
    client.read("/serverinfo/uptime")
    client.ls("/serverinfo")
assert objects() == before, "nothing was cached"
assert client.cache_stats()["hits"] == 0

client.write("/local/tmp/size", b"0")
before = objects()
assert client.read("/local/tmp/size") == client.read("/local/tmp/size") == b"0"
client.write("/local/kept", b"kept")
assert client.read("/local/kept") == client.read("/local/kept") == b"kept"
if bypassed:
    assert client.read("/local/tmp/size") == b"0" and client.cache_stats()["hits"] == 2
else:
    assert client.cache_stats()["hits"] >= 2
print("done")
