"""Starts each shared provider as its guide does. Only addresses, sizes and COORDINATOR_FLAGS differ.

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
    "--sc_regular_socket_num=0",
    "--sc_stream_socket_num=0",
]
# A new coordinator waits for the workers of its predecessor. These timeouts shorten that from 10 s to 4 s.
COORDINATOR_FLAGS = ["--node_timeout_s=3", "--node_dead_timeout_s=4"]


def installed_package(name: str, environment: str = "venv") -> Path:
    """`environment` is a folder of build/. `old-engines` has the oldest supported releases."""
    only_sdk = [ROOT / "build/yuanrong"] if environment == "venv" else []
    for packages in [*ROOT.glob(f"build/{environment}/lib/python3*/site-packages"), *only_sdk]:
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
    def __init__(self, site: Site, flags: list[str] = MASTER_FLAGS, environment: str = "venv"):
        port, self.environment = site.port(), environment
        super().__init__(
            site,
            "mooncake_master",
            port,
            [
                installed_package("mooncake/mooncake_master", environment),
                f"--rpc_port={port}",
                f"--metrics_port={site.port()}",
                *flags,
            ],
        )
        self.ready()

    def cache(self, host: str = "127.0.0.1", **settings) -> dict:
        return {
            "provider": "mooncake",
            "mooncake": {
                "python": str(installed_tool(f"{self.environment}/bin/python3")),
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


def yuanrong_program(name: str, environment: str = "venv") -> list:
    """The program rejects a long HOME, so it gets a short one that it cannot write, and uses its working directory."""
    package = installed_package("yr/datasystem", environment)
    flags = ["--log_dir=./logs", *(["--rocksdb_store_dir=./rocks"] if name == "worker" else [])]
    return ["env", f"LD_LIBRARY_PATH={package}/lib", "HOME=/proc", package / f"datasystem_{name}", *flags]


def start_coordinator(site: Site) -> str:
    """Returns the flag with which a worker joins it."""
    flag = f"--coordinator_address=127.0.0.1:{(port := site.port())}"
    program = yuanrong_program("coordinator")
    Service(site, "coordinator", port, [*program, flag, *COORDINATOR_FLAGS]).ready()
    return flag


class Worker(Service):
    """An openYuanrong worker. `dscli start` runs the same program as a daemon."""

    def __init__(self, site: Site, name: str, *flags: str, environment: str = "venv"):
        port, is_old = site.port(), environment != "venv"
        sdk = {"sdk_dir": str(ROOT / "build" / environment)} if is_old else {}
        self.cache = {"provider": "yuanrong", "yuanrong": {"port": port, **sdk}}
        super().__init__(
            site,
            name,
            port,
            [
                *yuanrong_program("worker", environment),
                f"--worker_address=127.0.0.1:{port}",
                "--shared_memory_size_mb=256",
                *WORKER_FLAGS,
                *flags,
                f"--{'ready' if is_old else 'health'}_check_path={site.home / name}/ready",
                f"--unix_domain_socket_dir={site.home / name}",
            ],
        )

    def launch(self) -> None:
        (self.folder / "ready").unlink(missing_ok=True)  # a killed worker leaves it behind
        super().launch()

    def is_ready(self) -> bool:
        return (self.folder / "ready").exists()


def old_worker(site: Site) -> Worker:
    """A worker of 0.8, which needs no other server."""
    flags = [f"--metastore_address=127.0.0.1:{site.port()}", "--start_metastore_service=true", "--rpc_thread_num=4"]
    return Worker(site, "old-worker", *flags, environment="old-engines").ready()


class Yuanrong:
    description = "a coordinator, and an openYuanrong worker for each node"

    def __init__(self, site: Site):
        coordinator = start_coordinator(site)
        workers = [Worker(site, f"worker-{name}", coordinator) for name in "AB"]
        self.server = workers[0]
        self.caches = [worker.ready().cache for worker in workers]


ENGINES = {"redis": Redis, "mooncake": Mooncake, "yuanrong": Yuanrong}
