"""Checks that a cache in a provider library stays coherent when its store hangs or returns to an older state.

Arguments: a directory, the path of libfake_provider.so. Prints "done". RAGFS_CONFIG must turn off the near cache.
"""

import os
import sys

from harness import stand_in
from harness.redis_server import RedisServer
from harness.support import wait_until

stand_in.install()
import ragfs_python  # noqa: E402


def is_hit(path: str) -> bool:
    before = client.cache_stats()["hits"]
    client.read(path)
    return client.cache_stats()["hits"] > before


with RedisServer() as redis:
    library = {"library": sys.argv[2], "redis": redis.url}
    client = ragfs_python.RAGFSBindingClient(
        config={"service_name": "s", "cache": {"enabled": True, "provider": "dynamic", "dynamic": library}}
    )
    client.mount("localfs", "/local", {"local_dir": sys.argv[1]})
    for name in ("changed", "deleted", "kept"):
        client.write(f"/local/{name}", b"old")
        assert wait_until(lambda: is_hit(f"/local/{name}"))

    # The library reconnects by itself and does not report that the old values are back.
    redis.succeed("SAVE")
    client.write("/local/changed", b"new")
    client.rm("/local/deleted")
    redis.kill()
    redis.start()
    assert wait_until(lambda: is_hit("/local/kept"))
    assert client.read("/local/changed") == b"new"
    assert isinstance(client.read_many(["/local/deleted"])[0], Exception)

    child = os.fork()
    if child == 0:
        data = client.read("/local/changed")
        del client
        os._exit(0 if data == b"new" else 1)
    assert os.waitpid(child, 0)[1] == 0

    # The abandoned calls take effect when the server resumes.
    redis.suspend()
    for data in (b"late", b"last"):
        client.write("/local/changed", data)
        assert client.read("/local/changed") == data
    redis.resume()
    assert wait_until(lambda: is_hit("/local/kept"))
    assert client.read("/local/changed") == b"last"
    client.close()
print("done")
