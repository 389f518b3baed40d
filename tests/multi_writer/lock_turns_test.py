"""Processes that know lock files from the invalidation log exclude each other, and those that read the files.

Two processes of the first kind and one of the second increment a counter in MinIO under conflicting locks.
"""

import contextlib
import functools
import itertools
import tempfile
import time
from pathlib import Path

import pytest

from failover_groups import SentinelGroup
from harness.config import agfs_config
from harness.hosts import Host
from harness.levels import full
from harness.lock_peer import COUNTER, TURNS, Peer, PeerError, Turn, check_turns, lease_ctx, read_turns
from harness.nodes import new_s3_tree, port_of, wait_for
from harness.redis_server import RedisServer
from harness.s3_deployed import objects_below
from harness.s3_deviations import both
from harness.s3_faults import AllConditions, RandomFaults
from harness.s3_proxy import S3Proxy
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import FULL, stress_seed

pytestmark = pytest.mark.integration

D = "/local/a/d"
ROUNDS = 5 if FULL else 1
PAST_LEASES_S = 2.5


class Group:
    """`peers` are the three processes, of which the last one reads the lock files. With `redis`, each has its own host.

    `redis` is that section of the configuration, and `ports` are those of its servers.
    """

    def __init__(self, stack, minio: str, redis: dict | None = None, ports=(), expire_s: float = 600):
        self.minio, self.faults, self.hosts, self.peers = minio, RandomFaults(stress_seed(1)), [], []
        self.handler = self.faults
        self.proxy = stack.enter_context(S3Proxy(minio, lambda *arguments: self.handler(*arguments)))
        self._tree, self._folder = new_s3_tree(self.proxy.url), Path(tempfile.mkdtemp())
        log = {"coordination": {"redis": redis}} if redis else {}
        sections = {"pathlock": {"lock_expire_secs": expire_s}}
        for cache in (log, log, log | {"enabled": False}):
            start = functools.partial(Peer, {"/local": self._tree}, sections, config=agfs_config(cache=cache))
            if redis:
                self.hosts.append(stack.enter_context(Host([port_of(self.proxy.url), *ports])))
            peer = self.hosts[-1].call(start) if redis else start()
            for close in (peer.process.stdout.close, peer.process.stdin.close, peer.kill):
                stack.callback(close)
            self.peers.append(peer)
        self.peers[0].ensure_parent_dirs(COUNTER)
        self.peers[0].write(COUNTER, b"0")

    def wait_until_the_log_answers(self) -> None:
        """Without this check, a test could pass because all processes read the lock files."""

        def searches_once(peer: Peer) -> bool:
            self.proxy.requests.clear()
            peer.release(peer.acquire(COUNTER, "exact"))
            return sum(request.path.endswith("/a/.path.ovlock") for request in self.proxy.requests) == 1

        for peer in self.peers[:2]:
            wait_for(functools.partial(searches_once, peer), peer.cache_stats)

    @contextlib.contextmanager
    def taking_turns(self):
        """At the end, the counter must have every increment, and no two processes may have held a lock at once."""
        self.wait_until_the_log_answers()
        for number, peer in enumerate(self.peers):
            (self._folder / str(number)).touch()
            peer.send("take_turns", self._folder / str(number), self._folder / "stop", 2 * number)
        self.advance(1)
        yield
        self.advance()
        (self._folder / "stop").touch()
        for peer in self.peers:
            peer.receive()
        turns = sorted(turn for number in range(len(self.peers)) for turn in self._turns(number))
        print(f"{len(turns)} turns, of which {sum(turn.left == 0 for turn in turns)} lost their lock after a removal")
        check_turns(turns)
        stored = objects_below(self.minio, f"{self._tree[1]['prefix']}/a/d/")
        assert int(stored.get("counter", 0)) == turns[-1].left

    def advance(self, count: int = ROUNDS * len(TURNS)) -> None:
        """Waits until each process has had `count` more turns."""
        goals = [len(self._turns(number)) + count for number in range(len(self.peers))]

        def is_reached() -> bool:
            for peer in self.peers:
                if peer.has_reply():
                    peer.receive()  # raises the error that has ended its turns
            return all(len(self._turns(number)) >= goal for number, goal in enumerate(goals))

        wait_for(is_reached, lambda: f"the processes have not had {goals} turns", timeout_s=1200)

    def _turns(self, number: int) -> list[Turn]:
        return read_turns(self._folder / str(number))


@pytest.fixture
def start(stack, minio, redis):
    def start_group(log: str, **options) -> Group:
        if log == "ring":
            return Group(stack, minio, **options)
        return Group(stack, minio, {"endpoints": [redis.url]}, [redis.port], **options)

    return start_group


def test_with_a_ring(start):
    with start("ring").taking_turns():
        pass


def flush(_group: Group, redis: RedisServer) -> None:
    assert redis.cli("FLUSHALL") == "OK"


def restart(group: Group, redis: RedisServer) -> None:
    """Redis returns with an old copy of the log."""
    assert redis.cli("SAVE") == "OK"
    group.advance()
    redis.kill()
    redis.start()


def partitions(group: Group, redis: RedisServer) -> None:
    for host, direction in zip(group.hosts, ("replies", "requests", "requests")):
        host.links[redis.port].hold(direction)
        time.sleep(PAST_LEASES_S)
        host.links[redis.port].heal()
        group.advance()


@pytest.mark.full
@pytest.mark.parametrize("fault", [flush, restart, partitions])
def test_while_redis_fails(start, redis, fault):
    group = start("redis")
    with group.taking_turns():
        fault(group, redis)


@pytest.mark.full
def test_while_one_host_misses_a_failover(stack, minio):
    redis = SentinelGroup(stack, is_valkey=False)
    group = Group(stack, minio, redis.settings, [server.port for server in redis.servers])
    stranded, *others = group.hosts
    with group.taking_turns():
        for server in redis.servers[1:]:
            stranded.links[server.port].cut()
        redis.split()
        for host in others:
            host.links[redis.old.port].cut()
        group.advance()


@pytest.mark.full
@pytest.mark.parametrize("log", ["ring", "redis"])
def test_while_processes_are_stopped(start, log):
    group = start(log)
    with group.taking_turns():
        for peer in group.peers:
            peer.suspend()
            time.sleep(PAST_LEASES_S)
            peer.resume()
            group.advance()


@pytest.mark.full
@pytest.mark.parametrize("store", ["minio", "all_conditions"])
@pytest.mark.parametrize("log", ["ring", "redis"])
def test_while_requests_fail(start, minio, log, store):
    group = start(log, expire_s=30)  # on MinIO, a lock file whose DELETE has failed must expire
    if store == "all_conditions":
        group.handler = both(group.faults, AllConditions(minio))
    with group.taking_turns():
        group.faults.ratio = 0.01
        while group.faults.fired < 20 * ROUNDS:
            group.advance(1)
        group.faults.ratio = 0


@pytest.mark.parametrize("log", ["ring", full("redis")])
def test_a_handoff_between_processes(start, log):
    group = start(log)
    group.wait_until_the_log_answers()
    for sender, receiver, third in itertools.permutations(group.peers):
        lease = sender.acquire(D, "tree")
        handoff = sender.to_handoff(lease)
        sender.handoff(lease)
        assert third.try_acquire([COUNTER], "exact") is None
        adopted = receiver.adopt(handoff)
        for other in (sender, third):
            assert other.try_acquire([COUNTER], "exact") is None
        receiver.write(COUNTER, b"1", ctx=lease_ctx(adopted))
        receiver.release(adopted)
        third.release(third.acquire(COUNTER, "exact"))


@pytest.mark.parametrize("log", ["ring", full("redis")])
def test_a_holder_notices_that_its_lock_has_expired(start, log):
    group = start(log, expire_s=3)
    group.wait_until_the_log_answers()
    holder, successor, _ = group.peers
    lease = holder.acquire(COUNTER, "exact")
    holder.suspend()
    taken = successor.acquire(D, "tree", 120)
    holder.resume()
    with pytest.raises(PeerError, match="was lost"):
        holder.write(COUNTER, b"1", ctx=lease_ctx(lease))
    successor.release(taken)
    assert successor.read(COUNTER) == b"0"
