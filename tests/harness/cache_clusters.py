"""Each shared provider on three nodes, and two hosts that use it. Needs root, and a private network.

A cluster's `caches` are the sections `cache` of two hosts. The second one passes through `links`, if there are any.
`victim` is a node that belongs to neither host. After a fault, it returns in the background.
"""

import contextlib
import functools
import os
import signal
import tempfile
from pathlib import Path

from harness.command import PROGRAM
from harness.demo_engines import (
    MASTER_FLAGS,
    MooncakeMaster,
    Redis,
    Worker,
    installed_package,
    start_coordinator,
    start_etcd,
)
from harness.demo_nodes import Node, Service, Site, wait_for
from harness.hosts import Host, Link
from harness.support import installed_tool, run


@contextlib.contextmanager
def new_site():
    with tempfile.TemporaryDirectory() as home, Site(Path(home), PROGRAM) as site:
        yield site


def redis_cli(server: Service, *command) -> str:
    return run(["redis-cli", "-p", str(server.port), *map(str, command)])


class Cluster:
    victim: Service
    caches: list[dict]

    def __init__(self, site: Site, has_links: bool = False):
        self.site, self._has_links, self.links = site, has_links, []
        self._start()

    def _start(self) -> None:
        raise NotImplementedError

    def _port_for(self, server: Service) -> int:
        if not self._has_links:
            return server.port
        self.links.append(self.site.enter_context(Link(server.port)))
        return self.links[-1].port

    def _victim_pids(self) -> list[int]:
        return [self.victim.process.pid]

    @contextlib.contextmanager
    def failing(self, fault: str):
        """The victim is "killed" or "stopped" during the block, or the links are 200 ms "late"."""
        pids = [] if fault == "late" else self._victim_pids()
        for link in self.links:
            link.reply_delay_s = 0.2
        for pid in pids:
            os.kill(pid, signal.SIGKILL if fault == "killed" else signal.SIGSTOP)
        try:
            yield
        finally:
            for link in self.links:
                link.reply_delay_s = 0
            for pid in pids if fault == "stopped" else []:
                os.kill(pid, signal.SIGCONT)
        if fault == "killed":
            self.victim.process.wait()
            self.victim.launch()

    def hosts(self, has_own_log: bool = True, **settings) -> list[Node]:
        """Starts two `ragfs serve` without prefetching. On S3, each gets a simulated host, and the log is in Redis."""
        settings["prefetch"] = {"enabled": False}
        is_s3 = self.site.mount["type"] == "s3fs"
        if is_s3 and has_own_log:
            settings["coordination"] = {"redis": Redis(self.site).caches[0]["redis"]}
        nodes = []
        for name, cache in zip(("writer", "reader"), self.caches):
            start = functools.partial(Node, self.site, name, cache | settings)
            nodes.append((self.site.enter_context(Host()).call(start) if is_s3 else start()).ready())
        wait_for("healthy hosts", lambda: all(node.get("health")["status"] == "healthy" for node in nodes))
        return nodes


class RedisCluster(Cluster):
    """Three primaries without replicas."""

    def _start(self) -> None:
        buses, self.servers, endpoints = [self.site.port() for _ in range(3)], [], []
        for number, bus in enumerate(buses):
            port = self.site.port()
            server = Service(
                self.site,
                f"redis-{number}",
                port,
                [
                    "redis-server",
                    "--bind",
                    "127.0.0.1",
                    "--port",
                    str(port),
                    "--save",
                    "",
                    "--cluster-enabled",
                    "yes",
                    "--cluster-port",
                    str(bus),
                    "--cluster-require-full-coverage",
                    "no",
                ],
            ).ready()
            self.servers.append(server)
            endpoints.append(f"redis://127.0.0.1:{(announced := self._port_for(server))}")
            redis_cli(server, "CONFIG", "SET", "cluster-announce-port", announced)
            redis_cli(server, "CLUSTER", "ADDSLOTSRANGE", 16384 * number // 3, 16384 * (number + 1) // 3 - 1)
            for other, other_bus in zip(self.servers[:-1], buses):
                redis_cli(server, "CLUSTER", "MEET", "127.0.0.1", other.port, other_bus)
        formed = {"cluster_state:ok", "cluster_slots_ok:16384"}
        wait_for(
            "the cluster",
            lambda: all(formed <= set(redis_cli(server, "CLUSTER", "INFO").split()) for server in self.servers),
        )
        self.victim = self.servers[-1]
        self.caches = [{"provider": "redis", "redis": {"mode": "cluster", "endpoints": endpoints}}] * 2


class MooncakeCluster(Cluster):
    def _start(self) -> None:
        master = MooncakeMaster(self.site)
        # Nodes that start together compete for a test object, without which health checks cannot name the victim.
        self.victim = master.storage_node("victim", "64MiB").healthy()
        others = [master.storage_node(f"storage-{number}", "64MiB") for number in range(2)]
        self.servers = [master, self.victim, *(node.healthy() for node in others)]
        self.caches = [master.cache(), master.cache(master_server_addr=f"127.0.0.1:{self._port_for(master)}")]

    def _victim_pids(self) -> list[int]:
        return [self.victim.process.pid, int(self.victim.get("cache/stats")["provider_metrics"]["host_pid"])]


class YuanrongCluster(Cluster):
    def _start(self) -> None:
        coordinator = start_coordinator(self.site)
        flags = ["--ipc_through_shared_memory=false"] if self._has_links else []  # a Unix socket would avoid the link
        workers = [Worker(self.site, f"worker-{number}", coordinator, *flags) for number in range(3)]
        first, second, self.victim = self.workers = [worker.ready() for worker in workers]
        self.caches = [first.cache, second.cache | {"yuanrong": {"port": self._port_for(second)}}]


class MooncakeWithStandby(Cluster):
    """Two masters and one storage node. The victim is the master that leads at first."""

    def _start(self) -> None:
        etcd = f"127.0.0.1:{start_etcd(self.site).port}"
        self.victim = self._master("leader", etcd).ready()
        self._master("standby", etcd)
        section = {"python": str(installed_tool("venv/bin/python3")), "master_server_addr": f"etcd://{etcd}"}
        Node(
            self.site,
            "storage",
            {"provider": "mooncake", "mooncake": section | {"global_segment_size": "64MiB"}},
            {"path": "/", "type": "memfs"},
        ).healthy()
        self.caches = [{"provider": "mooncake", "mooncake": section}] * 2

    def _master(self, name: str, etcd: str) -> Service:
        port = self.site.port()
        return Service(
            self.site,
            name,
            port,
            [
                installed_package("mooncake/mooncake_master"),
                *MASTER_FLAGS,
                "--enable_ha=true",
                f"--etcd_endpoints={etcd}",
                "--rpc_address=127.0.0.1",
                f"--rpc_port={port}",
                f"--metrics_port={self.site.port()}",
            ],
        )


CLUSTERS = {"redis": RedisCluster, "mooncake": MooncakeCluster, "yuanrong": YuanrongCluster}
