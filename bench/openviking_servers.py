"""The configurations of openviking-server that `bench/run openviking` compares."""

import contextlib
import ctypes
import json
import shutil
import signal
import time
from dataclasses import dataclass
from pathlib import Path

from agent_turn import API_KEYS
from delayed_s3 import KEY, SECRET, DelayedBucket
from harness.config import HITS
from harness.fake_models import FakeModels
from harness.openviking_environment import RELEASE, Environment, cache_section
from harness.openviking_server import Server, poll, s3_storage
from harness.redis_server import RedisServer
from openviking_rows import write_tree
from paired import in_parallel
from store_tls import trust_variables

RESOURCES_PATH = "default/resources"  # of viking://resources, relative to the mount
LOCAL_RESOURCES = f"workspace/viking/{RESOURCES_PATH}"  # relative to a server's folder
NO_SYNC = {"durability": "none"}
# These are storage.agfs.cachefs of ov.conf, and the further keys of storage.agfs with which upstream is fastest.
UPSTREAM_CACHEFS = {"backend": "cache"} | ({"traversal_mode": "cached_traversal"} if RELEASE < (0, 5, 4) else {})
UPSTREAM_TUNING = {"content_cache": {"enabled": True}} if RELEASE >= (0, 6, 0) else {}


@dataclass(frozen=True)
class Variant:
    description: str
    ours: bool = False
    defaults: bool = False  # otherwise path locks are in memory, and writes are not synced
    backends: tuple[str, ...] = ("local", "s3")
    unsynced: bool = False  # an exception to `defaults`
    checks_content: bool = False  # otherwise our module has `content_revalidate_ms: 60000`, also with `defaults`


VARIANTS = {
    "upstream": Variant("upstream's module"),
    "control": Variant("the same again"),
    "ours": Variant("our module", ours=True),
    "redis": Variant("upstream's module with its Redis cache", backends=("s3",)),
    "floor": Variant("our module on memfs", ours=True),
    "upstream_default": Variant("upstream's module with default settings", defaults=True),
    "ours_default": Variant("our module with only `content_revalidate_ms: 60000`", ours=True, defaults=True),
    "ours_checked": Variant(
        "our module with default settings, so `content_revalidate_ms` is 0",
        ours=True,
        defaults=True,
        backends=("s3",),
        checks_content=True,
    ),
    "ours_unsynced": Variant(
        "ours_default with `durability: none`", ours=True, defaults=True, backends=("local",), unsynced=True
    ),
}


def redis_section(redis: RedisServer) -> dict:
    """The section `cache` of ov.conf.

    The default timeout of 20 ms is too short for a busy host. After one timeout, upstream no longer caches the path.
    """
    parameters = {"endpoints": [redis.url], "password": redis.password, "command_timeout_ms": 1000}
    return cache_section("redis", parameters)


class BenchServer(Server):
    """A server under openviking_launcher.py. `requests` is the log of its S3 requests."""

    def __init__(self, *arguments, **variables):
        super().__init__(*arguments, **trust_variables(), **variables)
        self.requests, self.proxy = [], None
        self.launcher = [Path(__file__).with_name("openviking_launcher.py")]

    def command(self, *words: str) -> None:
        file = self.folder / "command"
        file.write_text(json.dumps(words))
        self.process.send_signal(signal.SIGUSR1)
        poll(lambda: self._is_ready() and not file.exists(), f"the command {words[0]}")

    @contextlib.contextmanager
    def without_delay(self):
        """S3 answers at once during the block, so that preparations take little time."""
        if self.proxy:
            self.proxy.is_delaying = lambda: False
        yield
        if self.proxy:
            self.proxy.is_delaying = lambda: True

    def pid(self) -> int:
        return self.process.pid

    def connections(self) -> int:
        """The number of connections that the server has opened to S3."""
        return self.proxy.connections if self.proxy else 0

    def cpu_s(self) -> float:
        """The CPU time of all of the server's threads so far. /proc/PID/stat is too coarse for an idle server."""
        clock = ctypes.c_int()
        assert ctypes.CDLL(None).clock_getcpuclockid(self.process.pid, ctypes.byref(clock)) == 0
        return time.clock_gettime(clock.value)

    def load_page_cache(self, tree: str) -> None:
        """Reads a local tree from outside the server. Upstream reads every file when it mounts, and we do not."""
        for file in (self.folder / LOCAL_RESOURCES / tree).rglob("*.md"):
            file.read_bytes()


class Servers:
    """One server for each of `names`, on one backend. They run during a `with` block.

    Each starts with a copy of the resource under each name in `trees`. `work` is an empty directory.
    """

    def __init__(self, work: Path, backend: str, names: list[str], trees: list[str], has_api_keys: bool = False):
        self._work, self._backend, self._names, self._trees = work, backend, names, trees
        self._template, self._has_api_keys = work / "template", has_api_keys
        self.by_name: dict[str, BenchServer] = {}

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            write_tree(self._template)
            self._models = stack.enter_context(FakeModels())
            self._environments = {ours: Environment(self._work / f"venv{ours:d}") for ours in (False, True)}
            self._environments[True].install()
            if self._backend == "s3":
                self._bucket = stack.enter_context(DelayedBucket(self._work / "minio"))
                self._bucket.upload(self._template, "template")
                self._redis = stack.enter_context(RedisServer())
            for name in self._names:
                self.by_name[name] = stack.enter_context(self._create(name))
            in_parallel(self._start, self.by_name.values())
            if floor := self.by_name.get("floor"):
                for tree in self._trees:
                    shutil.copytree(self._template, floor.folder / "resources" / tree)
                floor.command("load", str(floor.folder / "resources"), f"/local/{RESOURCES_PATH}")
            self._resources = stack.pop_all()
        return self

    def __exit__(self, *error):
        self._resources.__exit__(*error)

    @staticmethod
    def _start(server: BenchServer) -> None:
        with server.without_delay():
            server.start()

    def _create(self, name: str) -> BenchServer:
        variant, settings, proxy = VARIANTS[name], self._models.settings(), None
        agfs = {} if variant.defaults else {"pathlock": {"provider": "memory"}}
        if not variant.ours and not variant.defaults:
            agfs |= UPSTREAM_TUNING
        if name == "floor":
            agfs["backend"] = "memory"
        elif self._backend == "s3":
            proxy = self._bucket.proxy()
            agfs |= s3_storage(proxy.endpoint, KEY, SECRET, prefix=name)["agfs"]
        if self._has_api_keys:
            settings["server"] = API_KEYS
        if name == "redis":
            settings["cache"], agfs["cachefs"] = redis_section(self._redis), UPSTREAM_CACHEFS
        python = (NO_SYNC if variant.unsynced or not variant.defaults else {}) | (
            {} if variant.checks_content else HITS
        )
        server = BenchServer(
            self._environments[variant.ours],
            self._work / name,
            {**settings, "storage": {"agfs": agfs}},
            {"python": python} if variant.ours and python else None,
        )
        if proxy:
            server.requests, server.proxy = proxy.requests, proxy
            for tree in self._trees:
                self._bucket.clone("template", f"{name}/{RESOURCES_PATH}/{tree}")
        elif name != "floor":
            for tree in self._trees:
                shutil.copytree(self._template, server.folder / LOCAL_RESOURCES / tree)
        return server
