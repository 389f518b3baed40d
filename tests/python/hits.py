"""Checks that cache hits are counted once and never stale, also after close() and fork(). Argument: a directory."""

import os
import sys

from harness import stand_in

stand_in.install()
import ragfs_python  # noqa: E402

root = sys.argv[1]
client = ragfs_python.RAGFSBindingClient(config={"service_name": "t"})
client.mount("localfs", "/local", {"local_dir": root})
client.write("/local/f", b"one")
assert client.read("/local/f") == b"one"
before = client.cache_stats()["hits"]
for _ in range(100):
    assert client.read("/local/f") == b"one"
assert client.cache_stats()["hits"] - before == 100, client.cache_stats()
assert client.get_stats("/local")["stats"]["operations"]["read"]["count"] == 101, client.get_stats("/local")

client.write("/local/f", b"two")
assert client.read("/local/f") == b"two"
with open(f"{root}/f", "wb") as file:
    file.write(b"external")
assert client.read("/local/f", ctx={"bypass_cache": "true"}) == b"external"
client.cache_invalidate("/local")
assert client.read("/local/f") == b"external"
assert [type(item) for item in client.read_many(["/local/f", "/local/none"])][0] is bytes

# A forked child has a cache of its own, and its parent sees its writes.
child = os.fork()
if child == 0:
    ok = client.read("/local/f") == b"external"
    client.write("/local/f", b"child")
    sys.exit(0 if ok else 1)
assert os.waitpid(child, 0)[1] == 0
assert client.read("/local/f") == b"child"

client.close()
client.write("/local/f", b"three")
assert client.read("/local/f") == b"three"
print("done")
