"""Starts each shared provider as its guide does. Only addresses and sizes differ.

`caches` holds the section `cache` for each of two nodes. `server` is the process whose failure the demo shows.
"""

import shutil
from pathlib import Path

from harness.demo_nodes import Failure, Node, Service, Site
from harness.support import ROOT, installed_tool

MASTER_FLAGS = ["--enable_offload=true", "--default_kv_lease_ttl=2s"]
WORKER_FLAGS = [
    "--rocksdb_write_mode=none",
    "--oc_thread_num=64",
    "--rpc_thread_num=4",
    "--sc_regular_socket_num=0",
    "--sc_stream_socket_num=0",
]


def installed_package(name: str) -> Path:
    for packages in [*ROOT.glob("build/venv/lib/python3*/site-packages"), ROOT / "build/yuanrong"]:
        if (packages / name).exists():
            return packages / name
    raise Failure(f"{name} is missing; run scripts/install_test_tools.sh")


def start_etcd(site: Site) -> Service:
    port, program = site.port(), shutil.which("etcd") or installed_tool("etcd/usr/bin/etcd")
    url = f"http://127.0.0.1:{port}"
    return Service(
        site,
        "etcd",
        port,
        [
            program,
            "--data-dir=data",
            f"--listen-client-urls={url}",
            f"--advertise-client-urls={url}",
            f"--listen-peer-urls=http://127.0.0.1:{site.port()}",
        ],
    ).ready()


class Redis:
    description = "a Redis server"

    def __init__(self, site: Site):
        port = site.port()
        self.server = Service(
            site,
            "redis-server",
            port,
            [
                "redis-server",
                "--bind",
                "127.0.0.1",
                "--port",
                str(port),
                "--save",
                "",
                "--maxmemory",
                "256mb",
                "--maxmemory-policy",
                "allkeys-lfu",
            ],
        ).ready()
        self.caches = [{"provider": "redis", "redis": {"endpoints": [f"redis://127.0.0.1:{port}"]}}] * 2


class MooncakeMaster(Service):
    def __init__(self, site: Site, flags: list[str] = MASTER_FLAGS):
        port = site.port()
        super().__init__(
            site,
            "mooncake_master",
            port,
            [
                installed_package("mooncake/mooncake_master"),
                *flags,
                f"--rpc_port={port}",
                f"--metrics_port={site.port()}",
            ],
        )
        self.ready()

    def cache(self, host: str = "127.0.0.1", **settings) -> dict:
        return {
            "provider": "mooncake",
            "mooncake": {
                "python": str(installed_tool("venv/bin/python3")),
                "master_server_addr": f"{host}:{self.port}",
                **settings,
            },
        }

    def storage_node(self, name: str = "storage", global_segment_size: str = "256MiB", **settings) -> Node:
        """Its disk is the directory NAME-ssd of the site."""
        ssd = self.site.home / f"{name}-ssd"
        ssd.mkdir()
        cache = self.cache(global_segment_size=global_segment_size, ssd_dir=str(ssd), **settings)
        return Node(self.site, name, cache, {"path": "/", "type": "memfs"})


class Mooncake:
    description = "a Mooncake master, and a storage node with memory and a disk"

    def __init__(self, site: Site):
        self.server = MooncakeMaster(site)
        self.server.storage_node().healthy()
        self.caches = [self.server.cache()] * 2


class Worker(Service):
    """An openYuanrong worker. `dscli start` runs the same program as a daemon."""

    def __init__(self, site: Site, name: str, *flags: str):
        port, package = site.port(), installed_package("yr/datasystem")
        self.cache = {"provider": "yuanrong", "yuanrong": {"port": port}}
        super().__init__(
            site,
            name,
            port,
            [
                "env",
                f"LD_LIBRARY_PATH={package}/lib",
                f"HOME={site.home / name}",
                package / "datasystem_worker",
                f"--worker_address=127.0.0.1:{port}",
                "--shared_memory_size_mb=256",
                *WORKER_FLAGS,
                *flags,
                f"--ready_check_path={site.home / name}/ready",
                f"--unix_domain_socket_dir={site.home / name}",
            ],
        )

    def launch(self) -> None:
        (self.folder / "ready").unlink(missing_ok=True)  # a killed worker leaves it behind
        super().launch()

    def is_ready(self) -> bool:
        return (self.folder / "ready").exists()


class Yuanrong:
    description = "etcd, and an openYuanrong worker for each node"

    def __init__(self, site: Site):
        etcd = f"--etcd_address=127.0.0.1:{start_etcd(site).port}"
        workers = [Worker(site, f"worker-{name}", etcd) for name in "AB"]
        self.server = workers[0]
        self.caches = [worker.ready().cache for worker in workers]


ENGINES = {"redis": Redis, "mooncake": Mooncake, "yuanrong": Yuanrong}
