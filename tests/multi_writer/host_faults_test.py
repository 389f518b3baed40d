"""Three hosts read and write one bucket while processes, Redis or Valkey, and the network fail.

An oracle checks every read.
Each fault has its own tree, because repeated failures of one tree lengthen its backoff to minutes.
"""

import contextlib
import functools
import itertools
import time
from collections import Counter

import pytest

from failover_groups import ClusterGroup, SentinelGroup, ShardedCluster, expect
from harness import engine_servers, history
from harness.hosts import Host
from harness.nodes import UNLOCKED, Node, Run, concurrently, new_s3_tree, port_of, summary
from harness.redis_server import RedisServer
from harness.support import FULL, stress_seed

pytestmark = [pytest.mark.full, pytest.mark.serial]

OPERATIONS = 1_000_000 if FULL else 30_000
PAST_LEASES_S = 2.5
PAST_INTENTS_S = 32 if FULL else PAST_LEASES_S


class Standalone:
    def __init__(self, stack: contextlib.ExitStack, is_valkey: bool):
        self.server = stack.enter_context(RedisServer(is_valkey=is_valkey))
        self.servers, self.settings = [self.server], {"endpoints": [self.server.url]}


def s3_link(node: Node):
    return node.host.links[port_of(node.tree[1]["endpoint"])]


def kill_and_stop(run: Run, _redis: Standalone) -> None:
    """kill -9 and SIGSTOP during a write, which reaches the bucket afterwards."""
    first, second, third = run.nodes
    s3_link(first).hold("requests", b"PUT ")
    run.kill(first)
    run.advance([second, third])
    s3_link(first).heal()
    run.advance([second, third])
    run.restart(first)
    run.advance()

    s3_link(second).hold("requests", b"PUT ")
    with second.stopped():
        s3_link(second).heal()
        run.advance([first, third], seconds=PAST_INTENTS_S)


def restart(run: Run, redis: Standalone) -> None:
    """Redis returns with an old copy of the log and of the cache."""
    assert redis.server.cli("SAVE") == "OK"
    run.advance()
    redis.server.kill()
    redis.server.start()


def flush(_run: Run, redis: Standalone) -> None:
    assert redis.server.cli("FLUSHALL") == "OK"


def failover(run: Run, redis: SentinelGroup | ClusterGroup) -> None:
    """One host reaches only the old primary, which keeps answering. The others reach only the new one."""
    stranded, *others = run.nodes
    stranded.call("workload.set_writing", False)
    for server in redis.servers:
        if server is not redis.old:
            stranded.host.links[server.port].cut()
    redis.split()
    for node in others:
        node.host.links[redis.old.port].cut()
    run.advance(others, run.nodes, PAST_LEASES_S)
    stranded.call("workload.set_writing", True)
    run.advance()
    assert [server.cli("ROLE").split()[0] for server in (redis.old, redis.new)] == ["master", "master"]
    redis.demote_old_primary()
    for node in run.nodes:
        for link in node.host.links.values():
            link.heal()


def shard_failover(run: Run, redis: ShardedCluster) -> None:
    """The primary of the log's shard hangs, and the others elect its replica. It then resumes with an old log."""
    old, log_key = redis.find_log()
    redis.add_replica(old)
    run.advance()
    assert redis.spare.cli("KEYS", log_key) == log_key
    old.suspend()
    expect(redis.spare, "role:master", "INFO", "replication")
    run.advance()
    old.resume()
    expect(old, "role:slave", "INFO", "replication")


def slot_migration(run: Run, redis: ShardedCluster) -> None:
    """The slots of the log and of some entries move to another shard. For a while, each node has one key of the log."""
    source, log_key = redis.find_log()
    target = next(server for server in redis.primaries if server is not source)
    keys = [log_key, *source.cli("KEYS", "*:file:*").split()[:4]]
    slots = {source.cli("CLUSTER", "KEYSLOT", key) for key in keys}
    for slot in slots:
        redis.begin_migration(slot, source, target)
    run.advance()
    redis.move_keys([log_key], source, target)
    run.advance()
    for slot in slots:
        redis.finish_migration(slot, source, target)
    assert redis.find_log() == (target, log_key)


def partitions(run: Run, redis: Standalone) -> None:
    """One host at a time loses one direction of one link. The held data arrives late."""
    first, second, third = run.nodes
    first.call("workload.set_writing", False)
    first.host.links[redis.server.port].hold("replies")
    run.advance([second, third], run.nodes, PAST_LEASES_S)
    first.host.links[redis.server.port].heal()
    first.call("workload.set_writing", True)

    s3_link(second).hold("replies")
    run.advance([first, third], seconds=PAST_LEASES_S)
    s3_link(second).heal()

    third.host.links[redis.server.port].hold("requests")
    run.advance()
    third.host.links[redis.server.port].heal()


# The slowest come first. The last column says whether the fault must end the epoch.
FAULTS = {
    "failover of a shard": (ShardedCluster, shard_failover, True),
    "slot migration": (ShardedCluster, slot_migration, True),
    "Sentinel failover": (SentinelGroup, failover, True),
    "Cluster failover": (ClusterGroup, failover, True),
    "partitions": (Standalone, partitions, True),
    "restart": (Standalone, restart, True),
    "kill and stop": (Standalone, kill_and_stop, False),
    "FLUSHALL": (Standalone, flush, True),
}
# A case is a fault, a cache provider, and the kind of server.
ALL_CASES = list(itertools.product(FAULTS, ("embedded", "redis"), ("Redis", "Valkey")))
SHORT_CASES = [
    ("failover of a shard", "redis", "Redis"),
    ("slot migration", "redis", "Redis"),
    ("Sentinel failover", "embedded", "Redis"),
    ("partitions", "embedded", "Redis"),
    ("kill and stop", "embedded", "Redis"),
    ("restart", "redis", "Valkey"),
    ("FLUSHALL", "redis", "Redis"),
]


def run_fault(
    name: str,
    provider: str,
    endpoint: str,
    seed: int,
    operations: int,
    engine: dict | None = None,
    is_valkey: bool = False,
) -> Counter:
    group, inject, ends_epoch = FAULTS[name]
    started = time.monotonic()
    with contextlib.ExitStack() as stack:
        redis, tree = group(stack, is_valkey), new_s3_tree(endpoint)
        cache = (
            {"provider": "redis", "redis": redis.settings}
            if provider == "redis"
            else {**(engine or {}), "coordination": {"redis": redis.settings}}
        )
        ports = [port_of(endpoint), *(server.port for server in redis.servers)]
        ports += [cache["yuanrong"]["port"]] if provider == "yuanrong" else []
        nodes = [stack.enter_context(Node(tree, stack.enter_context(Host(ports)), cache, UNLOCKED)) for _ in range(3)]
        run = Run(nodes, seed)
        run.wait_until_cached("redis")
        epoch_changes = nodes[-1].coordination()["epoch_changes"]
        inject(run, redis)
        run.advance()
        run.wait_until_cached("redis")
        assert not ends_epoch or nodes[-1].coordination()["epoch_changes"] > epoch_changes, "the fault had no effect"
        return run.finish(operations) + Counter(seconds=round(time.monotonic() - started))


def test_no_stale_read_and_no_lost_write(minio):
    seed = stress_seed(1)
    cases = ALL_CASES if FULL else SHORT_CASES
    results = concurrently(
        {
            f"{server}, {name}, {provider} cache": functools.partial(
                run_fault, name, provider, minio, seed, OPERATIONS // len(cases) + 1, is_valkey=server == "Valkey"
            )
            for name, provider, server in cases
        },
        jobs=3,
    )
    results["total"] = total = sum(results.values(), Counter())
    for name, totals in results.items():
        print(f"{summary(name, totals)}; {totals['seconds']} s")
    assert total["reads"] + total["writes"] >= OPERATIONS
    assert total["hits"] / total["reads"] >= (0.6 if FULL else 0.45)


@pytest.mark.parametrize("provider", ["mooncake", "yuanrong"])
def test_hosts_that_share_an_engine(minio, tmp_path, provider):
    seed, names = stress_seed(1), list(FAULTS) if FULL else ["kill and stop"]
    for number, name in enumerate(names):
        with engine_servers.shared(provider, tmp_path / f"engine{number}") as engine:
            print(summary(name, run_fault(name, provider, minio, seed, OPERATIONS // 20, engine)))


def test_oracle_detects_hosts_that_miss_each_others_writes(minio):
    """Hosts with nested prefixes have separate logs, so each sees the other's writes as outside changes."""
    plugin, outer = new_s3_tree(minio)
    inner = {**outer, "prefix": f"{outer['prefix']}/inner"}
    with (
        Host() as one,
        Host() as other,
        Node((plugin, outer), one, options=UNLOCKED) as first,
        Node((plugin, inner), other, options=UNLOCKED) as second,
    ):
        run = Run([first, second], 1, roots=["/local/inner", "/local"])
        run.wait_until_cached("host")
        for _ in range(3):
            run.advance()
        assert history.READ in {event.kind for _, event, _ in run.stop()}
