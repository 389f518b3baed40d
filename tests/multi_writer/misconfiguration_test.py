"""A misconfigured host makes the others slow but not stale. They report the mode and its reason, and recover."""

import contextlib
import functools
import itertools
import json
import re

import pytest

from harness.config import HITS
from harness.hosts import Host
from harness.nodes import Node, concurrently, local_tree, new_s3_tree, wait_for
from harness.redis_server import RedisServer
from harness.s3_proxy import S3Proxy, empty_reply
from harness.s3_servers import KEY, SECRET
from harness.server import Server
from harness.support import FULL

pytestmark = pytest.mark.integration

FILE = "/api/v1/files?path=/tree/file"
TOKEN = "operator-token-0123456789"  # /health shows its reasons only to an operator
VERSIONS = itertools.count()


class Replica:
    """`ragfs serve` on a host of its own, with a prefix of the bucket at /tree. It ends with `stack`."""

    def __init__(self, stack, endpoint: str, prefix: str, redis: RedisServer | None = None, **coordination):
        host = stack.enter_context(Host())
        s3 = {
            "bucket": "tree",
            "endpoint": endpoint,
            "prefix": prefix,
            "access_key_id": KEY,
            "secret_access_key_env": "SECRET",
        }
        if redis:
            coordination["redis"] = {"endpoints": [redis.url]}
        self.server = stack.enter_context(
            host.call(
                Server,
                mounts=[{"path": "/tree", "type": "s3fs", "s3": s3, **HITS}],
                cache={"coordination": coordination} if coordination else {},
                server={"tokens_env": "TOKENS"},
                environment={"SECRET": SECRET, "TOKENS": f"{TOKEN} scopes=read,write,admin,metrics", **host.variables},
            )
        )
        assert self.server.url, self.server.start_error

    def request(self, target: str, data: bytes | None = None) -> bytes:
        status, _, body = self.server.request(
            "GET" if data is None else "PUT", target, data, {"Authorization": f"Bearer {TOKEN}"}
        )
        assert status == 200, body
        return body

    def write(self) -> bytes:
        data = b"%06d" % next(VERSIONS)
        self.request(FILE, data)
        return data

    def check(self, expected: bytes) -> None:
        assert self.request(FILE) == expected, self.server.stderr()

    def stats(self) -> dict:
        return json.loads(self.request("/api/v1/cache/stats"))

    def is_hit(self, expected: bytes) -> bool:
        before = self.stats()
        self.check(expected)
        after = self.stats()
        return after["hits"] > before["hits"]

    def reports(self, mode: str, reason: str = "") -> bool:
        """Whether the statistics, /health, the metric and the log all show `mode`. `reason` is a regular expression."""
        state, health = self.stats()["coordination"]["/tree"], json.loads(self.request("/health"))
        if state["mode"] != mode:
            return False
        metrics = self.request("/metrics").decode()
        gauges = re.findall(r'^ragfs_cache_coordination_mode\{.*mount="/tree".*mode="(\w+)".*\} 1$', metrics, re.M)
        # The first pattern is the warning at startup.
        lines = re.findall(
            r"/tree: every cache hit is revalidated: .*|action=coordination mount=/tree .*", self.server.stderr()
        )
        if gauges != [mode]:
            return False
        if mode != "revalidate":
            return health["status"] == "healthy" and (not lines or f"mode={mode}" in lines[-1])
        if not lines or "revalidate" not in lines[-1]:
            return False
        texts = (state["reason"], " ".join(lines[-2:]), " ".join(health["problems"]))
        return health["status"] == "degraded" and all(re.search(reason, text) for text in texts)

    def wait_for_mode(self, expected: bytes, mode: str, reason: str = "") -> None:
        wait_for(
            lambda: self.is_hit(expected) == (mode != "revalidate") and self.reports(mode, reason),
            lambda: f"{mode}: {self.request('/health')}\n{self.server.stderr()}",
            interval_s=0.5,
        )


def second_host(endpoint: str, has_redis: bool, change: str, reason: str) -> None:
    """A second host joins with one wrong setting, and is then replaced by a correct one."""
    prefix = new_s3_tree(endpoint)[1]["prefix"]
    with contextlib.ExitStack() as stack:
        redis = stack.enter_context(RedisServer()) if has_redis else None
        mode = "redis" if has_redis else "host"
        first = Replica(stack, endpoint, prefix, redis)
        data = first.write()
        first.wait_for_mode(data, mode)
        with contextlib.ExitStack() as inner:
            spelling = endpoint.replace("127.0.0.1", "localhost") if change == "endpoint" else endpoint
            its_redis = inner.enter_context(RedisServer()) if change == "another Redis" else redis
            second = Replica(inner, spelling, prefix, None if change == "no Redis" else its_redis)
            second.wait_for_mode(data, "revalidate", reason)
            for writer, reader in [(second, first), (first, second)] * 3:
                data = writer.write()
                reader.check(data)
                reader.check(data)

            def is_reported() -> bool:  # the first host retries its log after a backoff
                first.check(second.write())
                return first.reports("revalidate", r"\w") and second.reports("revalidate", r"\w")

            wait_for(is_reported, first.server.stderr, interval_s=0.5)
        data = first.write()
        first.wait_for_mode(data, mode)
        if has_redis:
            corrected = Replica(stack, endpoint, prefix, redis)
            data = corrected.write()
            for replica in (first, corrected):
                replica.wait_for_mode(data, "redis")


def unwritable_record(endpoint: str, status: int) -> None:
    """The store rejects the epoch record with `status`, until it is repaired."""
    is_broken = True

    def intercept(request, forward):
        return (
            empty_reply(status)
            if is_broken and request.method == "PUT" and ".ragfs-s3-epoch" in request.path
            else forward(request)
        )

    with S3Proxy(endpoint, intercept) as proxy, contextlib.ExitStack() as stack:
        prefix = new_s3_tree(endpoint)[1]["prefix"]
        first, second = Replica(stack, proxy.url, prefix), Replica(stack, proxy.url, prefix)
        for writer, reader in [(first, second), (second, first)] * 2:
            data = writer.write()
            reader.check(data)
            reader.wait_for_mode(data, "revalidate", r"coordination\.single_host")
        alone = Replica(stack, proxy.url, f"{prefix}-other", single_host=True)
        alone.wait_for_mode(alone.write(), "host")
        if FULL:  # the next attempt comes after a minute
            second.server.stop()
            is_broken = False
            first.wait_for_mode(data, "host")


def container(directory) -> None:
    """A container with its own /dev/shm writes to a local directory, and then exits."""
    tree = local_tree(directory)
    with Host() as host, Node(tree) as outside:
        outside.call("write", "/local/file", b"0")
        outside.wait_for_hit("/local/file", b"0")
        with Node(tree, host) as inside:
            for number, (writer, reader) in enumerate([(inside, outside), (outside, inside)] * 3, 1):
                writer.call("write", "/local/file", b"%d" % number)
                assert [reader.content("/local/file") for _ in range(2)] == [b"%d" % number] * 2
            wait_for(lambda: "mode=revalidate" in outside.log(), outside.log)
            assert outside.coordination()["mode"] == "revalidate" and outside.coordination()["reason"]
        outside.wait_for_hit("/local/file", b"6")
        wait_for(lambda: outside.coordination()["mode"] == "host", outside.coordination)


def test_misconfiguration_is_slow_but_never_stale(minio, tmp_path):
    concurrently(
        {
            "second host without Redis": functools.partial(second_host, minio, True, "no Redis", "(?i)redis"),
            "two hosts without Redis": functools.partial(second_host, minio, False, "no Redis", "(?i)redis"),
            "another Redis": functools.partial(second_host, minio, True, "another Redis", "(?i)redis"),
            "another spelling": functools.partial(second_host, minio, True, "endpoint", "endpoint"),
            "no conditional writes": functools.partial(unwritable_record, minio, 501),
            "no permission": functools.partial(unwritable_record, minio, 403),
            "container": functools.partial(container, tmp_path / "tree"),
        }
    )
