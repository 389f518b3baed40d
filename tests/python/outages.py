"""Checks that the module logs an outage and its end once, and does not check the health of S3 while it is idle.

Argument: a directory. Prints "done".
"""

import contextlib
import os
import sys
from pathlib import Path

from harness import stand_in
from harness.config import agfs_config
from harness.redis_server import RedisServer
from harness.s3_proxy import S3Proxy
from harness.s3_servers import KEY, SECRET, minio_process
from harness.support import reserved_port, wait_until
from harness.workers import config_file

stand_in.install()
import ragfs_python  # noqa: E402

root = Path(sys.argv[1])
log = root / "log"


def logged(text: str) -> int:
    return log.read_text().count(text)


def write(path: str) -> bool:
    with contextlib.suppress(Exception):
        client.write(path, b"x")
        return True
    return False


def other_requests() -> list:
    """Returns the method and the path of each request, except the reads of the epoch record."""
    return [request[:2] for request in list(proxy.requests) if request[:2] != ("GET", "/tree/.ragfs-s3-epoch")]


def expect_outage(name: str, stop, start, writes_succeed: bool) -> None:
    stop()
    assert wait_until(lambda: write("/s3/file") == writes_succeed and logged(f"{name} state=down")), log.read_text()
    health = client.health()
    assert health["status"] == "degraded" and name in health["problems"], health
    start()
    # The recovery needs no call.
    assert wait_until(lambda: f"{name} state=ok" in log.read_text().partition(f"{name} state=down")[2]), log.read_text()
    assert logged(f"{name} state=down") == 1, log.read_text()
    assert logged(f"{name} state=ok") <= 1 + logged(f"{name} state=degraded"), log.read_text()
    assert wait_until(lambda: write("/s3/file"))


with (
    reserved_port() as port,
    minio_process(root, port) as minio,
    RedisServer() as redis,
    S3Proxy(f"http://127.0.0.1:{port}") as proxy,
):
    cache = {"provider": "redis", "operation_timeout_ms": 5000, "redis": {"endpoints": [redis.url]}}
    os.environ["RAGFS_CONFIG"] = config_file(agfs_config(cache=cache))
    client = ragfs_python.RAGFSBindingClient(
        config={
            "service_name": "t",
            "pathlock": {"provider": "memory"},
            "log": {"level": "WARNING", "output": str(log)},
        }
    )
    client.mount(
        "s3fs",
        "/s3",
        {
            "bucket": "tree",
            "region": "us-east-1",
            "endpoint": proxy.url,
            "access_key_id": KEY,
            "secret_access_key": SECRET,
            "use_path_style": True,
            "stall_timeout_ms": 3000,  # a write waits for three times as long
        },
    )
    requests = len(other_requests())
    # A local directory is polled. Its log line shows that the monitor has run while the client was idle.
    (root / "files").mkdir()
    client.mount("localfs", "/local", {"local_dir": str(root / "files")})
    client.mount("memfs", "/memory")
    for file in (root / "files").iterdir():
        file.unlink()
    (root / "files").rmdir()
    assert wait_until(lambda: logged("name=/local state=down")), log.read_text()
    assert other_requests()[requests:] == []
    client.unmount("/local")
    assert client.health()["status"] == "healthy"
    assert other_requests()[requests:] == [("GET", "/tree/.ragfs-s3-health")]

    expect_outage("/s3", minio.stop, minio.start, writes_succeed=False)
    expect_outage("redis", redis.kill, redis.start, writes_succeed=True)
    client.close()
    assert not logged("turned off"), log.read_text()
print("done")
