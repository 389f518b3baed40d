#!/usr/bin/env python3
# Two hosts with openviking-server on each shared provider, and the SSD tier of Mooncake. Needs root.
"""Measures which share of the file contents a shared cache still reads from S3.

Each provider is set up as in its guide. Two simulated hosts run openviking-server with default timeouts. The first
reads 200 files from S3, and then the second reads them. Both restart, and read them again. A file came from the backend
if the host's proxy saw a GET for it, also one of prefetching.

For the SSD tier, `ragfs serve` reads 600 files of 64 KiB, five a second, through a storage node with 16 MiB of memory.
It then restarts, and reads them again.
"""

import argparse
import json
import signal
import statistics
import tempfile
import time
from pathlib import Path

from delayed_s3 import BUCKET, CONNECTIONS, CREDENTIALS, KEY, LATENCY_MS, SECRET, DelayedBucket
from harness.cache_clusters import new_site
from harness.config import HITS, agfs_config
from harness.demo_engines import ENGINES, MooncakeMaster, Redis, installed_package
from harness.demo_nodes import Node, Site
from harness.engine_servers import private_network
from harness.fake_models import FakeModels
from harness.hosts import Host
from harness.openviking_environment import Environment
from harness.openviking_server import Server, s3_storage
from openviking_rows import RESOURCES, page
from paired import in_parallel, print_table, progress
from store_tls import trust_variables

PAGES = {f"d{directory:02}/p{number}.md": page(directory, number) for directory in range(20) for number in range(10)}
SSD_FILES, SSD_FILE_BYTES, SSD_READ_INTERVAL_S = 600, 64 << 10, 0.2
TARGETS = {"second_host_from_backend": 0.02, "after_deploy_from_backend": 0.02, "mooncake_ssd_from_backend": 0.05}


def share_fetched(requests: list, prefix: str, paths) -> float:
    fetched = {request.text for request in requests}
    return round(statistics.fmean(f"GET {prefix}{path}" in fetched for path in paths), 4)


class Application:
    """openviking-server on its own simulated host."""

    def __init__(self, site: Site, bucket: DelayedBucket, environment: Environment, prefix: str, cache: dict):
        self._host, self._proxy, self._prefix = site.enter_context(Host()), bucket.proxy(), prefix
        settings = site.enter_context(FakeModels()).settings()
        settings["storage"] = s3_storage(bucket.endpoint.replace("http:", "https:"), KEY, SECRET, prefix)
        # All hosts must name the same endpoint, so each reaches it through its own forward proxy.
        self.server = site.enter_context(
            Server(
                environment,
                Path(tempfile.mkdtemp(dir=site.home), "server"),
                settings,
                agfs_config(cache=cache) | {"python": HITS},
                https_proxy=self._proxy.tunnel(),
                **trust_variables(),
                **self._host.variables,
            )
        )

    def start(self) -> None:
        self._proxy.requests.clear()
        self._host.call(self.server.start)

    def read_all(self) -> tuple[float, float]:
        """Returns the share of the files that this process has fetched since its start, and the median milliseconds."""
        times_ms = []
        for path, text in PAGES.items():
            start_s = time.perf_counter()
            assert self.server.call("GET", "content/read", uri=f"{RESOURCES}/tree/{path}") == text, path
            times_ms.append((time.perf_counter() - start_s) * 1000)
        share = share_fetched(self._proxy.requests, f"{self._prefix}/default/resources/tree/", PAGES)
        return share, round(statistics.median(times_ms), 2)


def measure_provider(name: str, bucket: DelayedBucket, environment: Environment) -> dict:
    progress(f"two hosts on {name}")
    bucket.clone("template", f"{name}/default/resources/tree")
    with new_site() as site:
        log = {} if name == "redis" else {"coordination": {"redis": Redis(site).caches[0]["redis"]}}
        hosts = [Application(site, bucket, environment, name, cache | log) for cache in ENGINES[name](site).caches]
        for host in hosts:  # the first one creates OpenViking's directories
            host.start()
        first_share, s3_ms = hosts[0].read_all()
        assert first_share == 1, "the proxy has not seen all reads of the first host"
        second_share, second_ms = hosts[1].read_all()
        in_parallel(lambda host: host.server.stop(), hosts)
        in_parallel(Application.start, hosts)
        deployed_share, deployed_ms = max(host.read_all() for host in hosts)
    return {
        "s3_ms": s3_ms,
        "second_host_ms": second_ms,
        "second_host_from_backend": second_share,
        "after_deploy_ms": deployed_ms,
        "after_deploy_from_backend": deployed_share,
    }


def measure_ssd(bucket: DelayedBucket) -> float:
    progress(f"reading {SSD_FILES} files through a Mooncake segment of 16 MiB, at five a second")
    with new_site() as site:
        proxy = bucket.proxy()
        site.variables |= CREDENTIALS | trust_variables()
        site.mount = {
            "path": "/",
            "type": "s3fs",
            "s3": {"bucket": BUCKET, "prefix": "ssd", "endpoint": proxy.endpoint},
        }
        files = site.add_files(SSD_FILES, SSD_FILE_BYTES)
        master = MooncakeMaster(site)
        master.storage_node(global_segment_size="16MiB").healthy()
        node = Node(site, "application", master.cache()).healthy()
        node.read(files, SSD_READ_INTERVAL_S)
        assert share_fetched(proxy.requests, "ssd", files) == 1, "the proxy has not seen all reads of the first pass"
        proxy.requests.clear()
        node.restart()  # the near cache would serve the second pass
        node.healthy().read(files)
        return share_fetched(proxy.requests, "ssd", files)


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="bench/run shared_cache", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--quick", action="store_true", help="the same: the benchmark always makes one run")
    parser.add_argument("--providers", nargs="+", choices=ENGINES, default=list(ENGINES))
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stops the servers too
    with tempfile.TemporaryDirectory() as work:
        environment = Environment(Path(work, "venv"))
        environment.install()
        sdk = next(environment.folder.glob("lib/*/site-packages")) / "yr"
        sdk.symlink_to(installed_package("yr"))  # as `pip install ragfs-python[yuanrong]` does
        for path, text in PAGES.items():
            file = Path(work, "template", path)
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)
        with private_network(), DelayedBucket(Path(work, "minio")) as bucket:
            bucket.upload(Path(work, "template"), "template")
            rows = {name: measure_provider(name, bucket, environment) for name in options.providers}
            print_table(f"Median read of {len(PAGES)} files; S3 adds {LATENCY_MS} ms per request", rows)
            result = {key: max(row[key] for row in rows.values()) for key in TARGETS if not key.startswith("mooncake")}
            if "mooncake" in rows:
                result["mooncake_ssd_from_backend"] = measure_ssd(bucket)
    for key, value in result.items():
        print(f"{key:28}{value:>8}  target <= {TARGETS[key]}")
    print(json.dumps({"bench": "shared_cache", **result, **CONNECTIONS, "providers": rows}))


if __name__ == "__main__":
    main()
