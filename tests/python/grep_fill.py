"""Searches a tree that is larger than the cache, and expects the files in use to stay cached."""

import sys
from pathlib import Path

from harness import stand_in

stand_in.install()
import ragfs_python  # noqa: E402

USED, SEARCHED, CONTENT = 200, 6000, b"hay\n" * 1000

root = Path(sys.argv[1])
for directory, count in (("used", USED), ("searched", SEARCHED)):
    (root / directory).mkdir()
    for number in range(count):
        (root / directory / f"{number}.md").write_bytes(CONTENT)
client = ragfs_python.RAGFSBindingClient()
client.mount("localfs", "/local", {"local_dir": str(root)})


def hits_of_used_files() -> int:
    before = client.cache_stats()["hits"]
    assert all(client.read(f"/local/used/{number}.md") == CONTENT for number in range(USED))
    return client.cache_stats()["hits"] - before


assert hits_of_used_files() == 0
assert hits_of_used_files() == USED
for _ in range(3):
    assert client.grep("/local/searched", "needle", True)["matches"] == []
cached = sum(client._try_read(f"/local/searched/{number}.md") is not None for number in range(SEARCHED))
assert 0 < cached < SEARCHED, cached
# On a busy machine, evicted entries are freed late, and the cache then has to evict a few of the others too.
assert hits_of_used_files() >= 0.9 * USED
print("done")
