"""The servers that `bench/run agents` compares. Those of one group run together, and take turns."""

import contextlib
import json
import os
import re
import shutil
import tempfile
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from agent_turn import ACCOUNT, API_KEYS, FIRST_SESSION, USER, create_account, prepare_user
from delayed_s3 import LATENCY_MS, DelayedBucket
from harness.cache_clusters import new_site
from harness.config import HITS, agfs_config, write_config
from harness.demo_engines import ENGINES, installed_package
from harness.fake_models import FakeModels
from harness.openviking_environment import Environment, site_packages
from harness.openviking_server import Api
from harness.production_guide import DISK, REPLICAS, S3, VARIABLES, WITH_MODULE_FILE, headers_of, set_up_files
from harness.redis_server import RedisServer
from openviking_rows import WARM_TREE
from openviking_servers import UPSTREAM_CACHEFS, UPSTREAM_TUNING, BenchServer, redis_section


@dataclass(frozen=True)
class Variant:
    description: str
    group: str
    heading: str  # of the guide's section with its files
    is_ours: bool = True
    is_plain: bool = False  # without the guide's backup and ragfs.yaml
    has_lock_files: bool = False  # the single server on S3 otherwise takes the guide's optional step
    has_upstream_cache: bool = False
    has_default_threads: bool = False  # otherwise it has the guide's `executor_threads`
    engine: str = ""  # holds the cache instead of Redis, which keeps the log


UPSTREAM = {"is_ours": False, "is_plain": True}
ONLY_STORAGE = {"is_plain": True, "has_lock_files": True, "has_default_threads": True}
VARIANTS = {
    "disk": Variant("the guide's server on a disk", "disk", DISK),
    "disk_default": Variant("default settings, no backup", "disk", DISK, is_plain=True),
    "disk_upstream": Variant("upstream on a disk", "disk", DISK, **UPSTREAM),
    "s3_default": Variant("only the storage is configured", "s3", S3, **ONLY_STORAGE),
    "s3_upstream_default": Variant("the same with upstream", "s3", S3, is_ours=False, **ONLY_STORAGE),
    "s3_lock_files": Variant("the guide's server on S3", "s3", S3, has_lock_files=True),
    "s3": Variant("the same with locks in memory", "s3", S3),
    "replica": Variant("one of the guide's replicas", "s3", REPLICAS),
    "replica_upstream": Variant("upstream on S3, with lock files", "s3", REPLICAS, **UPSTREAM),
    "s3_upstream": Variant("upstream on S3, with locks in memory and its content_cache", "s3", S3, **UPSTREAM),
    "s3_upstream_redis": Variant("the same with its Redis cache", "s3", S3, has_upstream_cache=True, **UPSTREAM),
    "memfs": Variant("no storage: the limit", "s3", S3, is_plain=True),
    "mooncake": Variant("a replica with Mooncake", "engines", REPLICAS, engine="mooncake"),
    "yuanrong": Variant("a replica with openYuanrong", "engines", REPLICAS, engine="yuanrong"),
}


class Deployment(contextlib.ExitStack):
    """One server with services of its own. It starts with the directories of `resources`, and runs until it is closed.

    S3 has no delay outside delayed(), so that preparations take little time.
    """

    def __init__(self, name: str, work: Path, resources: Path):
        super().__init__()
        self.name, self._variant, self._home, self._resources = name, VARIANTS[name], work / name, resources
        self._proxy, self.failed_jobs = None, 0
        self._has_gateway = self._variant.heading == REPLICAS  # which has the root key, and names the user in headers
        self._account, self._user = ("default", "default") if self._has_gateway else (ACCOUNT, USER)

    def start(self) -> None:
        variant, redis = self._variant, self.enter_context(RedisServer())
        redis.require_password(VARIABLES["REDIS_PASSWORD"])
        if variant.heading != DISK and self.name != "memfs":
            self._start_store()
        endpoint = self._proxy.endpoint if self._proxy else ""
        has_memory_locks = variant.heading == S3 and not variant.has_lock_files
        settings, ragfs_yaml = set_up_files(variant.heading, self._home, endpoint, redis.url, has_memory_locks)
        if variant.has_default_threads:
            del settings["server"]["executor_threads"]
        self.executor_threads = settings["server"].get("executor_threads")  # None selects OpenViking's default
        settings |= self.enter_context(FakeModels()).settings()
        if not self._has_gateway:
            settings["server"] |= API_KEYS
        storage = settings["storage"]
        if variant.is_plain:
            del storage["agfs"]["backups"]
        if has_memory_locks and not variant.is_ours:
            storage["agfs"] |= UPSTREAM_TUNING
        if variant.has_upstream_cache:
            settings["cache"], storage["agfs"]["cachefs"] = redis_section(redis), UPSTREAM_CACHEFS
        if variant.heading == REPLICAS:
            storage["skip_process_lock"] = True  # as a real replica's remote vector store does
        if variant.heading == DISK:
            shutil.copytree(self._resources, Path(storage["workspace"], "viking", self._account, "resources"))
        if self.name == "memfs":
            storage["agfs"] = {"backend": "memory", "pathlock": storage["agfs"]["pathlock"]}
        variables = VARIABLES if variant.is_plain else WITH_MODULE_FILE
        self.server = self.enter_context(BenchServer(self._environment(), self._home / "server", settings, **variables))
        (self.server.folder / "ragfs.yaml").write_text(ragfs_yaml)
        if variant.engine:
            cache = ENGINES[variant.engine](self.enter_context(new_site())).caches[0]
            log = {"redis": {"endpoints": [redis.url], "password_env": "REDIS_PASSWORD"}}
            write_config(
                self.server.folder / "ragfs.yaml", agfs_config(cache=cache | {"coordination": log}) | {"python": HITS}
            )
        self.server.start()
        self.api = Api(self.server.port, headers_of(settings)) if self._has_gateway else create_account(self.server)
        if self.name == "memfs":
            self.server.command("load", str(self._resources), f"/local/{self._account}/resources")

    def prepare_sessions(self, count: int) -> list[str]:
        """Returns the sessions' names. They are copies, because their commits would take minutes."""
        prepare_user(self.server, self.api)
        names = [f"agent{number}" for number in range(count)]
        self.server.command("copy_session", f"/local/{self._account}/user/{self._user}/sessions", FIRST_SESSION, *names)
        return names

    @contextlib.contextmanager
    def delayed(self, latency_ms: int = LATENCY_MS):
        """Delays S3 during the block. Then waits for the background jobs, which would slow the next server."""
        if self._proxy:
            self._proxy.latency_ms = latency_ms
        yield
        if self._proxy:
            self._proxy.latency_ms = 0
        self.failed_jobs = sum(queue["error_count"] for queue in self.api.call("POST", "system/wait", {}).values())

    def warm_tree_requests(self) -> int:
        """The number of S3 requests so far for the files that the agents read."""
        return sum(f"/{WARM_TREE}/" in request.text for request in self._proxy.requests) if self._proxy else 0

    def s3_counts(self) -> Counter:
        """The S3 requests and the new connections so far."""
        return (
            Counter(requests=len(self._proxy.requests), connects=self._proxy.connections) if self._proxy else Counter()
        )

    def early_checks(self) -> Counter:
        """The checks so far that our module has sent before a request asked for their files, and the used ones."""
        if not self._variant.is_ours:
            return Counter()
        self.server.command("save_counters", "counters")
        counters = json.loads((self.server.folder / "counters").read_text())
        return Counter({name: counters[name] for name in ("early_check", "early_check_used")})

    def cpu_s(self) -> float:
        """The user and system time of the server's process."""
        fields = Path(f"/proc/{self.server.process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def resident_mib(self) -> int:
        return int(re.search(r"VmRSS:\s*(\d+)", Path(f"/proc/{self.server.process.pid}/status").read_text())[1]) // 1024

    def _start_store(self) -> None:
        home = self.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm"))  # a real store has disks of its own
        bucket = self.enter_context(DelayedBucket(Path(home)))
        bucket.upload(self._resources, "template")
        bucket.clone("template", f"prod/{self._account}/resources")
        if self._variant.heading == REPLICAS:
            bucket.set_object("prod/.ragfs-s3-takeover", b"")  # the upgrade period has ended
        self._proxy = bucket.proxy(latency_ms=0)

    def _environment(self) -> Environment:
        environment = Environment(self._home / "venv")
        if self._variant.is_ours:
            environment.install()
        if self._variant.engine == "yuanrong":  # as `pip install ragfs-python[yuanrong]` does
            (site_packages(environment.folder) / "yr").symlink_to(installed_package("yr"))
        return environment
