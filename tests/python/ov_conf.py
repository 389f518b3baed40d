"""Checks that the module reads its cache settings from ov.conf.

Arguments: a directory, the URL of a Redis server. Prints "done".
"""

import json
import sys
from pathlib import Path

from harness import stand_in

stand_in.install()
import ragfs_python  # noqa: E402

root, conf = Path(sys.argv[1]), Path(sys.argv[1], "ov.conf")
(root / "files").mkdir()


def client_of(service: str, provider, cachefs, **sections):
    conf.write_text(json.dumps({"cache": provider, "storage": {"agfs": {"cachefs": cachefs}}}))
    client = ragfs_python.RAGFSBindingClient(str(conf), {"service_name": service, **sections})
    client.mount("localfs", "/local", {"local_dir": str(root / "files")})
    return client


def hits(client, path: str, size: int) -> int:
    client.write(path, b"x" * size)
    before = client.cache_stats()["hits"]
    for _ in range(4):
        assert client.read(path) == b"x" * size
    return client.cache_stats()["hits"] - before


redis = {"provider": "redis", "params": {"endpoints": [sys.argv[2]], "command_timeout_ms": 5000}}
cachefs = {"backend": "cache", "max_file_size_bytes": 1000, "bypass_prefixes": ["/local/tmp"]}
assert client_of("default", redis, {"backend": "local"}).cache_stats()["provider"] == "embedded"
assert not client_of("given", redis, cachefs, cache={"enabled": False}).cache_stats()["configured"]

client = client_of("t", redis, cachefs)
assert client.cache_stats()["provider"] == "redis", client.cache_stats()
assert hits(client, "/local/small", 1000) >= 3
assert hits(client, "/local/large", 1001) == 0
assert hits(client, "/local/tmp/small", 10) == 0

for provider, section in ((5, cachefs), (redis, 5)):
    try:
        client_of("wrong", provider, section)
        sys.exit("accepted")
    except RuntimeError as error:
        assert str(error) == "Invalid cache config: cache and cachefs must be objects", error
print("done")
