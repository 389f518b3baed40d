"""A Redis primary and its replica, under Sentinel or as a Cluster, with a failover that the old primary misses."""

import contextlib

from harness.nodes import wait_for
from harness.redis_server import RedisServer
from harness.support import reserved_port

FAST_SYNC = ("--repl-diskless-sync-delay", "0")


def expect(server: RedisServer, text: str, *command: str) -> None:
    """Repeats the command until its reply contains `text`."""
    wait_for(lambda: text in server.cli(*command), lambda: f"{command} on {server.port}: {server.cli(*command)}")


def expect_replica(server: RedisServer) -> None:
    expect(server, "master_link_status:up", "INFO", "replication")


class SentinelGroup:
    """`settings` is a `redis` section for the group. `servers` are all its processes, which end with `stack`."""

    def __init__(self, stack: contextlib.ExitStack):
        self.old = stack.enter_context(RedisServer(*FAST_SYNC))
        self.new = stack.enter_context(RedisServer(*FAST_SYNC, "--replicaof", "127.0.0.1", str(self.old.port)))
        expect_replica(self.new)
        self._sentinel = stack.enter_context(
            RedisServer(
                "--sentinel",
                config=(
                    f"sentinel monitor main 127.0.0.1 {self.old.port} 1\n"
                    "sentinel down-after-milliseconds main 600000\n"
                    f"sentinel known-replica main 127.0.0.1 {self.new.port}\n"
                ),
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

    def __init__(self, stack: contextlib.ExitStack):
        self._bus_ports = [str(stack.enter_context(reserved_port())) for _ in range(2)]
        self.old, self.new = self.servers = [
            stack.enter_context(RedisServer(*FAST_SYNC, "--cluster-enabled", "yes", "--cluster-port", port))
            for port in self._bus_ports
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
