"""Groups of Redis or Valkey servers, under Sentinel or as a Cluster, with failovers that the old primary misses."""

import contextlib
import itertools

from harness.nodes import wait_for
from harness.redis_server import RedisServer
from harness.support import reserved_port

FAST_SYNC = ("--repl-diskless-sync-delay", "0")


def expect(server: RedisServer, text: str, *command: str) -> None:
    """Repeats the command until its reply contains `text`."""
    wait_for(lambda: text in server.cli(*command), lambda: f"{command} on {server.port}: {server.cli(*command)}")


def expect_replica(server: RedisServer) -> None:
    expect(server, "master_link_status:up", "INFO", "replication")


def cluster_node(bus_port: str, is_valkey: bool, *arguments: str) -> RedisServer:
    return RedisServer(
        *FAST_SYNC, "--cluster-enabled", "yes", "--cluster-port", bus_port, *arguments, is_valkey=is_valkey
    )


class SentinelGroup:
    """`settings` is a `redis` section for the group. `servers` are all its processes, which end with `stack`."""

    def __init__(self, stack: contextlib.ExitStack, is_valkey: bool):
        self.old = stack.enter_context(RedisServer(*FAST_SYNC, is_valkey=is_valkey))
        self.new = stack.enter_context(
            RedisServer(*FAST_SYNC, "--replicaof", "127.0.0.1", str(self.old.port), is_valkey=is_valkey)
        )
        expect_replica(self.new)
        self._sentinel = stack.enter_context(
            RedisServer(
                "--sentinel",
                config=(
                    f"sentinel monitor main 127.0.0.1 {self.old.port} 1\n"
                    "sentinel down-after-milliseconds main 600000\n"
                    f"sentinel known-replica main 127.0.0.1 {self.new.port}\n"
                ),
                is_valkey=is_valkey,
            )
        )
        self.servers = [self.old, self.new, self._sentinel]
        self.settings = {"mode": "sentinel", "master_name": "main", "endpoints": [self._sentinel.url]}

    def split(self) -> None:
        """Promotes the replica. The old primary rejects the Sentinel's attempts to demote it."""
        expect(self.old, "OK", "ACL", "SETUSER", "default", "-slaveof", "-replicaof")
        expect(self._sentinel, "OK", "SENTINEL", "FAILOVER", "main")
        expect(self._sentinel, str(self.new.port), "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "main")

    def demote_old_primary(self) -> None:
        expect(self.old, "OK", "ACL", "SETUSER", "default", "+@all")
        expect(self.old, "OK", "REPLICAOF", "127.0.0.1", str(self.new.port))


class ClusterGroup:
    """Like SentinelGroup. The primary has all slots."""

    def __init__(self, stack: contextlib.ExitStack, is_valkey: bool):
        self._bus_ports = [str(stack.enter_context(reserved_port())) for _ in range(2)]
        self.old, self.new = self.servers = [
            stack.enter_context(cluster_node(port, is_valkey)) for port in self._bus_ports
        ]
        self.settings = {"mode": "cluster", "endpoints": [server.url for server in self.servers]}
        expect(self.old, "OK", "CLUSTER", "ADDSLOTSRANGE", "0", "16383")
        self._meet()
        expect(self.new, "OK", "CLUSTER", "REPLICATE", self.old.cli("CLUSTER", "MYID"))
        expect_replica(self.new)
        for server in self.servers:
            expect(server, "cluster_state:ok", "CLUSTER", "INFO")

    def split(self) -> None:
        """Promotes the replica. The old primary has forgotten it, and therefore ignores its messages."""
        expect(self.old, "OK", "CLUSTER", "FORGET", self.new.cli("CLUSTER", "MYID"))
        expect(self.new, "OK", "CLUSTER", "FAILOVER", "TAKEOVER")

    def demote_old_primary(self) -> None:
        self._meet()
        expect(self.old, "role:slave", "INFO", "replication")

    def _meet(self) -> None:
        expect(self.old, "OK", "CLUSTER", "MEET", "127.0.0.1", str(self.new.port), self._bus_ports[1])


class ShardedCluster:
    """Three primaries that share the slots, and a spare node. `settings` and `servers` are as in SentinelGroup."""

    SHARDS, SLOTS = 3, 16384
    # The short node timeout makes an election fast. The replica may take over however old its copy is.
    OPTIONS = (
        *("--cluster-require-full-coverage", "no"),
        *("--cluster-node-timeout", "2000"),
        *("--cluster-replica-validity-factor", "0"),
    )

    def __init__(self, stack: contextlib.ExitStack, is_valkey: bool):
        bus_ports = [str(stack.enter_context(reserved_port())) for _ in range(self.SHARDS + 1)]
        self.servers = [stack.enter_context(cluster_node(port, is_valkey, *self.OPTIONS)) for port in bus_ports]
        *self.primaries, self.spare = self.servers
        self.settings = {"mode": "cluster", "endpoints": [server.url for server in self.primaries]}
        self._ids = {server: server.cli("CLUSTER", "MYID") for server in self.servers}
        for number, server in enumerate(self.primaries):
            first, end = (self.SLOTS * shard // self.SHARDS for shard in (number, number + 1))
            server.succeed("CLUSTER", "ADDSLOTSRANGE", str(first), str(end - 1))
        for number, server in enumerate(self.servers):
            server.succeed("CLUSTER", "SET-CONFIG-EPOCH", str(number + 1))
        for (server, _), (other, bus_port) in itertools.combinations(zip(self.servers, bus_ports), 2):
            server.succeed("CLUSTER", "MEET", "127.0.0.1", str(other.port), bus_port)
        for server in self.servers:
            for node_id in self._ids.values():
                expect(server, node_id, "CLUSTER", "NODES")
            expect(server, f"cluster_slots_ok:{self.SLOTS}", "CLUSTER", "INFO")
            expect(server, "cluster_state:ok", "CLUSTER", "INFO")

    def find_log(self) -> tuple[RedisServer, str]:
        """Returns the node that holds the invalidation log, and the key of the log's hash."""
        [found] = [(server, key) for server in self.servers for key in server.cli("KEYS", "*:log:{*}").split()]
        return found

    def begin_migration(self, slot: str, source: RedisServer, target: RedisServer) -> None:
        target.succeed("CLUSTER", "SETSLOT", slot, "IMPORTING", self._ids[source])
        source.succeed("CLUSTER", "SETSLOT", slot, "MIGRATING", self._ids[target])

    def move_keys(self, keys: list[str], source: RedisServer, target: RedisServer) -> None:
        reply = source.cli("MIGRATE", "127.0.0.1", str(target.port), "", "0", "60000", "REPLACE", "KEYS", *keys)
        assert reply in ("OK", "NOKEY"), reply

    def finish_migration(self, slot: str, source: RedisServer, target: RedisServer) -> None:
        while keys := source.cli("CLUSTER", "GETKEYSINSLOT", slot, "100").split():
            self.move_keys(keys, source, target)
        for server in (target, source):  # the other nodes learn the new owner from the target
            server.succeed("CLUSTER", "SETSLOT", slot, "NODE", self._ids[target])

    def add_replica(self, primary: RedisServer) -> None:
        """Makes the spare node a replica. The other primaries vote for it only after they have learned that."""
        self.spare.succeed("CLUSTER", "REPLICATE", self._ids[primary])
        expect_replica(self.spare)
        for server in self.primaries:
            expect(server, self._ids[self.spare], "CLUSTER", "REPLICAS", self._ids[primary])
