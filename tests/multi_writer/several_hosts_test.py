"""Several hosts on PostgreSQL and MariaDB, and on a provider that they share."""

import contextlib
import functools

import pytest

from harness import engine_servers
from harness.hosts import Host
from harness.nodes import UNLOCKED, Node, Run, concurrently, new_s3_tree, port_of, summary, wait_for
from harness.support import FULL, stress_seed

pytestmark = pytest.mark.integration


def use_database(parameters: dict, redis_url: str, seed: int):
    cache = {"coordination": {"redis": {"endpoints": [redis_url]}}}
    with contextlib.ExitStack() as stack:
        run = Run(
            [
                stack.enter_context(Node(("sqlfs", dict(parameters)), stack.enter_context(Host()), cache, UNLOCKED))
                for _ in range(3)
            ],
            seed,
        )
        run.wait_until_cached("redis")
        run.kill(run.nodes[0])
        run.restart(run.nodes[0])
        run.wait_until_cached("redis")
        return run.finish(50_000 if FULL else 5_000)


@pytest.mark.serial  # the share of hits falls on a busy machine
def test_databases(postgresql, mariadb, redis):
    seed = stress_seed(1)
    results = concurrently(
        {
            database["backend"]: functools.partial(use_database, database, redis.url, seed)
            for database in (postgresql, mariadb)
        }
    )
    for name, totals in results.items():
        print(summary(name, totals))


@pytest.mark.parametrize("provider", ["redis", "mooncake", pytest.param("yuanrong", marks=pytest.mark.serial)])
def test_fill_of_one_host_is_a_hit_of_another(minio, redis, stack, tmp_path, provider):
    """With Redis, the only setting is the provider, which then also holds the log."""
    tree, ports = new_s3_tree(minio), [port_of(minio), redis.port]
    cache = {"provider": "redis", "redis": {"endpoints": [redis.url], "command_timeout_ms": 10_000}}
    if provider != "redis":
        engine = stack.enter_context(engine_servers.shared(provider, tmp_path / "engine"))
        cache = {**engine, "coordination": {"redis": {"endpoints": [redis.url]}}}
        ports += [engine[provider]["port"]] if provider == "yuanrong" else []
    with (
        Host(ports) as one,
        Host(ports) as other,
        Node(tree, one, cache) as first,
        Node(tree, other, cache) as second,
        Node(tree, other, {"enabled": False, "coordination": {"redis": {"endpoints": [redis.url]}}}) as uncached,
    ):
        for node in (first, second):
            node.call("write", "/local/warm", b"warm")
            node.wait_for_hit("/local/warm", b"warm")
            assert node.coordination()["mode"] == "redis"
        requests = other.links[port_of(minio)].requests

        def needs_no_request(path: str, expected: bytes) -> bool:
            before = requests["GET"] + requests["HEAD"]
            return second.is_hit(path, expected) and requests["GET"] + requests["HEAD"] == before

        # A lease may lapse on a busy machine, which costs one version check. Each attempt therefore has new content.
        def is_shared(writer: Node, contents=iter(range(10**6))) -> bool:
            content = b"%06d" % next(contents)
            writer.call("write", "/local/file", content)
            assert first.content("/local/file") == content
            return needs_no_request("/local/file", content)

        for writer in (uncached, first):  # a fill, and a value stored by its writer
            wait_for(lambda: is_shared(writer), lambda: second.call("cache_stats"))
