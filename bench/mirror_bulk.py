"""The parts of `bench/run mirror` that work on whole trees, in the two set-ups on S3 of docs/guides/production.md.

`single` is its server with locks in memory and a backup on a disk. `replicas` has lock files, Redis and a backup in S3.
Their tree has 2,000 files in 667 directories. A round is a request that follows the reply to an earlier one, so one run
gives nearly the same count as the next. `lag` has 20,000 files, `large` 100,000, and `compare` a generated million.
"""

import contextlib
import ctypes
import functools
import json
import random
import re
import struct
import subprocess
import time
from pathlib import Path

from delayed_s3 import BUCKET, CREDENTIALS, LATENCY_MS, DelayedBucket, clean_environment, into_rounds, tls_proxy
from fleet_storage import PREFIX, dollars_per_month, key_at
from harness.command import PROGRAM, ragfs
from harness.config import agfs_config, write_config
from harness.fake_models import FakeModels
from harness.nodes import Node
from harness.openviking_environment import Environment
from harness.openviking_server import Server, s3_storage
from harness.redis_server import RedisServer
from harness.s3_deployed import put_objects
from harness.s3_servers import KEY, SECRET
from harness.support import installed_tool, run, wait_until
from harness.synthetic_s3 import GENERATED, SyntheticS3
from openviking_rows import add_message, create_session
from paired import in_parallel, progress
from store_tls import trust_variables

ROUND_LATENCY_MS = 80  # long enough that the CPUs keep up with all requests in flight
FILES, SNAPSHOT_FILES, TRASH_FOLDERS, FILES_PER_DIRECTORY = 2_000, 889, 1_000, 3
LAG_FILES, LARGE_FILES, COMPARED_FILES = 20_000, 100_000, 1_000_000
COMPARE_PAUSE_PER_PATH_S = 0.01  # of backup_compare_ms: 0
TREE = "default/resources/tree"
SET_UPS = ("single", "replicas")
TIMEOUT_S = 3 * 3600


def s3_parameters(endpoint: str, prefix: str) -> dict:
    return {
        "bucket": BUCKET,
        "prefix": prefix,
        "region": "us-east-1",
        "endpoint": endpoint,
        "access_key_id": KEY,
        "secret_access_key": SECRET,
        "use_path_style": True,
        "directory_marker_mode": "empty",
    }


def write_tree(top: Path, files: int) -> Path:
    for number in range(files):
        directory = number // FILES_PER_DIRECTORY
        file = top / f"s{directory // 40:04}/d{directory % 40:02}/p{number % FILES_PER_DIRECTORY}.md"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(random.randbytes(1000).hex())
    return top


def metric(node: Node, name: str) -> float:
    return max(series["value"] for series in node.call("metrics") if series["name"] == f"ragfs_multiwrite_{name}")


def wait_until_copied(node: Node) -> None:
    def is_copied() -> bool:
        assert metric(node, "failing") == 0, node.log()
        return metric(node, "last_comparison_timestamp_seconds") > 0 and metric(node, "pending_events") == 0

    assert wait_until(is_copied, TIMEOUT_S)


class Meter:
    """A proxy that delays requests only while it measures. The keys of `figures` start with `label`."""

    def __init__(self, bucket: DelayedBucket, label: str):
        self.proxy, self.figures, self._label = bucket.proxy(latency_ms=0), {}, label

    @contextlib.contextmanager
    def recording(self, latency_ms: int):
        """Yields a list that gets the requests of the block, except those for the epoch record."""
        requests, first = [], len(self.proxy.requests)
        self.proxy.latency_ms = latency_ms
        yield requests
        self.proxy.latency_ms = 0
        requests += [request for request in self.proxy.requests[first:] if request.kind != "epoch"]

    @contextlib.contextmanager
    def rounds(self, name: str):
        with self.recording(ROUND_LATENCY_MS) as requests:
            yield
        self.add(f"{name}_rounds", len(into_rounds(requests)))
        self.add(f"{name}_requests", len(requests))

    @contextlib.contextmanager
    def seconds(self, name: str):
        start_s = time.monotonic()
        with self.recording(LATENCY_MS):
            yield
        self.add(f"{name}_s", round(time.monotonic() - start_s, 1))

    def add(self, key: str, value: float) -> None:
        self.figures[f"{self._label}_{key}"] = value
        progress(f"{self._label}: {key} = {value}")


class SetUp(contextlib.ExitStack):
    def __init__(self, name: str, bucket: DelayedBucket, work: Path):
        super().__init__()
        self.name, self.bucket, self.work, self.meter = name, bucket, work / name, Meter(bucket, name)
        self.endpoint, self.cache, self.locks = self.meter.proxy.endpoint, {}, {}
        (self.work / "backup").mkdir(0o700, parents=True)
        if name == "single":
            self.locks = {"pathlock": {"provider": "memory"}}
            self.backup = {"name": "b", "backend": "local", "params": {"workspace": str(self.work / "backup")}}
            self._mounted = {"name": "b", "backend": "localfs", "params": {"local_dir": str(self.work / "backup")}}
        else:
            self.cache = {"provider": "redis", "redis": {"endpoints": [self.enter_context(RedisServer()).url]}}
            parameters = s3_storage(self.endpoint, KEY, SECRET, "backup")["agfs"]["s3"]
            self.backup = {"name": "b", "backend": "s3", "params": parameters | {"directory_marker_mode": "empty"}}
            self._mounted = {"name": "b", "backend": "s3fs", "params": s3_parameters(self.endpoint, "backup")}
        write_config(self.work / "ragfs.yaml", agfs_config(cache=self.cache))

    def storage(self, prefix: str, has_backup: bool = True) -> dict:
        """That section of ov.conf."""
        agfs = s3_storage(self.endpoint, KEY, SECRET, prefix)["agfs"] | self.locks
        return {"agfs": agfs | ({"backups": {"items": [self.backup]}} if has_backup else {})}

    def command(self, prefix: str, has_backup: bool = True) -> list:
        config = self.work / "ov.conf"
        config.write_text(json.dumps({"storage": self.storage(prefix, has_backup) | {"workspace": str(self.work)}}))
        return ["env", f"RAGFS_CONFIG={self.work / 'ragfs.yaml'}", PROGRAM, "--config", config]

    def run(self, prefix: str, *arguments: str, has_backup: bool = True) -> str:
        return run([*self.command(prefix, has_backup), *arguments], timeout=TIMEOUT_S)

    def module(self, prefix: str, has_backup: bool = True, **options) -> Node:
        backups = {"backups": {"items": [self._mounted]}} if has_backup else {}
        tree = ("s3fs", s3_parameters(self.endpoint, prefix) | backups)
        return Node(tree, cache=self.cache, options=self.locks | options)


def measure_backup(site: SetUp) -> None:
    meter, path = site.meter, f"/local/{TREE}"
    with contextlib.ExitStack() as stack, meter.rounds("fill"):
        wait_until_copied(node := stack.enter_context(site.module("lost")))
        node.call("close")
    with meter.rounds("verify"):
        site.run("lost", "backup", "verify")
    with meter.rounds("restore"):
        assert f"{FILES:,} files restored" in site.run("new", "backup", "restore", "/", "--no-trash")
    meter.add("restore_requests_per_file", round(meter.figures[f"{site.name}_restore_requests"] / FILES, 2))
    with meter.rounds("take_over"):
        site.run("new", "backup", "take-over")
    with site.module("new") as node:
        wait_until_copied(node)
        for name, call in ("move", ("mv", path, f"{path}2")), ("removal", ("rm", f"{path}2", True)):
            node.call(*call)
            with meter.rounds(name):
                wait_until_copied(node)
        node.call("close")
    site.run("new", "backup", "verify")


def measure_commands(site: SetUp) -> None:
    with site.meter.rounds("copy"):
        site.run("lost", "cp", "-r", f"/local/{TREE}", f"/local/{TREE}2", has_backup=False)
    options = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen([*site.command("lost", has_backup=False), "shell"], **options) as shell:

        def cache(command: str) -> str:
            print(f"cache {command} /local/{TREE}", file=shell.stdin, flush=True)
            return shell.stdout.readline()

        cache("warm")
        with site.meter.rounds("cache_verify"):
            reply = cache("verify")
        assert int(re.match(r"[\d,]+", reply)[0].replace(",", "")) >= FILES, reply


def measure_snapshot(site: SetUp) -> None:
    site.bucket.upload(write_tree(site.work / "snapshot", SNAPSHOT_FILES), f"snapshots/{TREE}")
    git = {"enabled": True, "backend": "s3", "s3": s3_storage(site.endpoint, KEY, SECRET, "git")["agfs"]["s3"]}
    del git["s3"]["use_ssl"]
    commit = {"account": "default", "branch": "main", "message": "m", "author_name": "a", "author_email": "a@b"}
    with site.module("snapshots", has_backup=False, git=git) as node:
        node.call("write", "/local/default/kept.md", b"so that the account outlasts the removal")
        first = node.call("with_keywords", "git_commit", commit)["commit_oid"]
        node.call("rm", f"/local/{TREE}", True)
        node.call("with_keywords", "git_commit", commit)
        with site.meter.rounds("snapshot_restore"):  # under a lock, as OpenViking calls it
            lease = node.call("pathlock_acquire_tree", {}, "/local/default")
            ctx = {"account_id": "default", "lease_ref": lease["lease_ref"]}
            restored = node.call("with_keywords", "git_restore", commit | {"source_commit": first, "ctx": ctx})
            node.call("pathlock_release", {}, lease)
        assert restored["written"] == SNAPSHOT_FILES, restored


def measure_trash(site: SetUp) -> None:
    site.run("new", "backup", "empty-trash")
    names = (f"backup/.ragfs-trash/2020-01-01/000000.{n:09}/{TREE}/f{n}.md" for n in range(TRASH_FOLDERS))
    put_objects(site.bucket.endpoint, dict.fromkeys(names, "text"))
    with site.meter.rounds("trash"):
        assert f"{TRASH_FOLDERS:,} files restored" in site.run("new", "backup", "restore", "/", "--dry-run")


def measure_set_up(name: str, bucket: DelayedBucket, work: Path) -> dict:
    bucket.upload(write_tree(work / "tree", FILES), f"lost/{TREE}")
    with SetUp(name, bucket, work) as site:
        measure_backup(site)
        measure_commands(site)
        measure_snapshot(site)
        if name == "replicas":
            measure_trash(site)
    return site.meter.figures


def measure_rclone(bucket: DelayedBucket, work: Path) -> dict:
    bucket.upload(write_tree(work / "tree", FILES), "lost")
    meter, remote = Meter(bucket, "rclone"), f":s3:{BUCKET}"
    command = [*clean_environment(work), installed_tool("rclone/bin/rclone"), "--transfers=32", "--checkers=32"]
    command += ["--fast-list", "--use-server-modtime", "--checksum", "--s3-provider=Minio", "--s3-env-auth"]
    command += [f"--s3-endpoint={meter.proxy.endpoint}"]
    (work / "empty").mkdir()
    # Between two buckets, it cannot copy on the server either.
    for name, arguments in {
        "fill": ["copy", "--disable=copy", f"{remote}/lost", f"{remote}/backup"],
        "verify": ["check", "--download", f"{remote}/lost", f"{remote}/backup"],
        "restore": ["copy", "--disable=copy", f"{remote}/backup", f"{remote}/new"],
        "copy": ["copy", f"{remote}/lost", f"{remote}/copy"],
        "removal": ["sync", work / "empty", f"{remote}/backup", f"--backup-dir={remote}/trash"],
    }.items():
        with meter.rounds(name):
            run([*command, *arguments], timeout=TIMEOUT_S)
    return meter.figures


def measure_message(bucket: DelayedBucket, work: Path) -> dict:
    """The requests include those of the copy, and the rounds only those that the caller waits for."""
    environment = Environment(work / "environment")
    environment.install()
    with SetUp("single", bucket, work) as site, FakeModels() as models:
        settings = models.settings() | {"storage": site.storage("chat")}
        with Server(environment, work / "server", settings, **trust_variables()) as server:
            server.start()
            server.wait_for_queues()
            create_session(server, "chat")
            samples = []
            for _ in range(8):
                with site.meter.recording(ROUND_LATENCY_MS) as requests:
                    add_message(server, "chat")
                    end_s = time.monotonic()
                    time.sleep(3)  # several times the lag of the copy
                awaited = [request for request in requests if request.reply_s <= end_s]
                samples.append((len(into_rounds(awaited)), len(requests)))
    rounds, requests = (sorted(values) for values in zip(*samples[1:], strict=True))
    return {"message_rounds": rounds[3], "message_requests": requests[3], "message_request_range": requests[::6]}


def upload_many(bucket: DelayedBucket, work: Path, files: int, prefix: str) -> Path:
    """Uploads a tenth, and links the rest."""
    bucket.upload(write_tree(work / "part", files // 10), "part")
    for number in range(10):
        bucket.clone("part", f"{prefix}/{TREE}/{number}")
    return work / "part"


def measure_lag(bucket: DelayedBucket, work: Path) -> dict:
    """The longest time until a new file has its copy, while the mirror applies a large removal."""
    upload_many(bucket, work, LAG_FILES, "lost")
    with SetUp("replicas", bucket, work) as site, site.module("lost") as node:
        wait_until_copied(node)
        node.call("rm", f"/local/{TREE}", True)
        requests, lags_s = site.meter.proxy.requests, []
        with site.meter.recording(LATENCY_MS):
            while metric(node, "pending_events") > 0:
                name, first = f"default/user/{len(lags_s)}.md", len(requests)
                node.call("write", f"/local/{name}", b"new")
                start_s, text = time.monotonic(), f"PUT backup/{name}"
                assert wait_until(lambda: any(request.text == text for request in requests[first:]), TIMEOUT_S)
                lags_s.append(time.monotonic() - start_s)
                time.sleep(2)
    return {"lag_behind_removal_s": round(max(lags_s), 2), "lag_behind_removal_samples": len(lags_s)}


def measure_large(bucket: DelayedBucket, work: Path) -> dict:
    part = upload_many(bucket, work, LARGE_FILES, "lost")
    with SetUp("replicas", bucket, work) as site:
        with contextlib.ExitStack() as stack, site.meter.seconds("large_fill"):
            wait_until_copied(node := stack.enter_context(site.module("lost")))
            node.call("close")
        with site.meter.seconds("large_verify"):
            site.run("lost", "backup", "verify")
        with site.meter.seconds("large_restore"):
            site.run("new", "backup", "restore", "/", "--no-trash")
    ragfs(
        "--root",
        f"s3://{BUCKET}/new",
        "export",
        f"/{TREE}",
        work / "restored",
        timeout_s=TIMEOUT_S,
        env=CREDENTIALS | {"AWS_ENDPOINT_URL": bucket.endpoint},
    )
    in_parallel(lambda number: run(["diff", "-r", part, work / f"restored/{number}"]), range(10))
    return site.meter.figures


def generated_digests() -> bytes:
    """The file that a first comparison would store, after two million reads (docs/internals/formats.md)."""
    function = ctypes.CDLL("libxxhash.so.0").XXH3_64bits_withSeed
    function.argtypes, function.restype = [ctypes.c_char_p, ctypes.c_size_t, ctypes.c_uint64], ctypes.c_uint64

    def hash64(data: bytes, seed: int = 0) -> int:
        return function(data, len(data), seed)

    version = hash64(f"{GENERATED.etag}-{len(GENERATED.data)}-{GENERATED.time_s}".encode())
    state, seeds = struct.pack("<QQ", version, hash64(GENERATED.data)), (hash64(b"primary"), hash64(b"backup"))
    paths = (key_at(number).removeprefix(PREFIX).encode() for number in range(COMPARED_FILES))
    body = b"".join(struct.pack("<Q", hash64(path, seed)) + state for path in paths for seed in seeds)
    return b"RGFDIG01" + struct.pack("<Q", hash64(body)) + body


def measure_comparison(_bucket: DelayedBucket, _work: Path) -> dict:
    with SyntheticS3(COMPARED_FILES, key_at) as primary, SyntheticS3(COMPARED_FILES, key_at) as backup:
        backup.store(f"{PREFIX}/.ragfs-mirror.digests", generated_digests())
        source, target = (s3_parameters(tls_proxy(store.port, 0).endpoint, PREFIX) for store in (primary, backup))
        tree = ("s3fs", source | {"backups": {"items": [{"name": "b", "backend": "s3fs", "params": target}]}})
        for _ in range(2):  # the first process claims the backup
            primary.requests.clear()
            backup.requests.clear()
            with Node(tree) as node:
                wait_until_copied(node)
                assert metric(node, "copied_files_total") == 0
                peak_kib = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{node.pid}/status").read_text())[1])
                node.call("close")
        requests = [request for request in primary.requests + backup.requests if not request.is_epoch]
    return {
        "compare_requests": len(requests),
        "compare_mib": round(peak_kib / 1024),
        "compare_dollars_month": dollars_per_month(requests, COMPARED_FILES * COMPARE_PAUSE_PER_PATH_S),
    }


PARTS = {
    **{name: functools.partial(measure_set_up, name) for name in SET_UPS},
    "rclone": measure_rclone,
    "message": measure_message,
    "lag": measure_lag,
    "compare": measure_comparison,
    "large": measure_large,
}


def with_worst(result: dict) -> dict:
    """Adds each figure of the set-ups without its prefix, for the worse of the two."""
    worst = {}
    for key, value in result.items():
        set_up, _, name = key.partition("_")
        if set_up in SET_UPS:
            worst[name] = max(value, worst.get(name, 0))
    return result | worst
