"""The workload and the oracle of tests/multi_writer, through two mounts of one tree."""

import contextlib
import errno
import functools
import itertools
import os
import random
import shutil
import stat
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness import history
from harness.config import HITS, agfs_config, write_config
from harness.fuse_mount import TIMEOUT_S, Mount
from harness.hosts import Host
from harness.levels import full
from harness.nodes import wait_for
from harness.support import FULL, rounds_until, stress_seed
from harness.workload import FILES, Workload

pytestmark = pytest.mark.integration

MUTATIONS = 2000 if FULL else 80  # of each mount


class PosixClient:
    """The methods of the Python module that a Workload calls."""

    stat, mv = staticmethod(os.stat), staticmethod(os.rename)

    def read(self, path: str) -> bytes:
        # As on a local disk, a file is empty between a writer's open() and its write().
        deadline = time.monotonic() + TIMEOUT_S
        while not (data := Path(path).read_bytes()):
            assert time.monotonic() < deadline, f"{path} stays empty"
        return data

    def ls(self, path: str) -> list[dict]:
        return [{"name": name} for name in os.listdir(path)]

    def write(self, path: str, data: bytes) -> None:
        if not Path(path).parent.exists():
            Path(path).parent.mkdir(parents=True, exist_ok=True)
        Path(path).write_bytes(data)

    def rm(self, path: str, recursive: bool) -> None:
        (shutil.rmtree if recursive else os.unlink)(path)


def s3_config(folder: Path, redis_url: str) -> Path:
    """Each host caches in its own memory. The environment has the endpoint and the credentials."""
    agfs = {
        "mounts": [{"path": "/", "type": "s3fs", "s3": {"bucket": "tree", "prefix": "prefix"}, **HITS}],
        "cache": {"provider": "embedded", "coordination": {"redis": {"endpoints": [redis_url]}}},
    }
    write_config(folder / "ragfs.yaml", agfs_config(**agfs))
    return folder / "ragfs.yaml"


@pytest.mark.serial  # the share of hits falls on a busy machine
@pytest.mark.parametrize("root", ["s3", full("sqlite")], indirect=True)
def test_no_stale_read_and_no_lost_write(root, redis, tmp_path):
    """S3 is mounted on two hosts, which share a Redis. SQLite can be shared only within one host."""
    is_s3, seed = root.startswith("s3:"), stress_seed(1)
    tree = ["-c", s3_config(tmp_path, redis.url)] if is_s3 else root
    histories = [tmp_path / f"history{slot}" for slot in range(3)]
    with contextlib.ExitStack() as stack:

        def start(slot: int, host: Host) -> tuple[Mount, Workload]:
            mount = host.call(Mount(tree, tmp_path / f"mount{slot}", env=host.variables).__enter__)
            stack.callback(host.call, mount.__exit__)
            workload = Workload(PosixClient(), str(mount.path), slot, histories[slot], seed * 100 + slot)
            workload.values = itertools.count((slot + 1) << 32)
            return mount, workload

        first = stack.enter_context(Host())
        hosts = [first, stack.enter_context(Host()) if is_s3 else first]
        mounts, workloads = zip(*itertools.starmap(start, enumerate(hosts)))
        first.call(workloads[0].populate)
        for host, workload in zip(hosts, workloads):
            workload.set_hurried(True)
            host.call(workload.start)  # its threads inherit the host's mounts
            stack.callback(workload.stop)
        wait_for(
            lambda: all(workload.writes >= MUTATIONS or workload.errors for workload in workloads),
            lambda: [workload.progress() for workload in workloads],
            timeout_s=3 * MUTATIONS,
        )
        for workload in workloads:
            workload.stop()
        for host, workload in zip(hosts, workloads):
            assert not workload.errors
            host.call(workload.read_all)
        assert mounts[0].stop() == 0
        hit_ratio = hosts[1].call(mounts[1].json, "stats")["hit_ratio"]
        uncached, checker = start(2, first)
        first.call(uncached.ragfs, "cache", "off")
        first.call(checker.read_all)
    stale = history.stale_reads([functools.partial(history.load, file) for file in histories])
    print([workload.progress() for workload in workloads], f"hit ratio {hit_ratio:.3f}")
    assert not [(index, history.KIND_NAMES[event.kind], FILES[event.file], age_ns) for index, event, age_ns in stale]
    assert hit_ratio > 0.5


@pytest.mark.parametrize(
    ("root", "uses_redis"),
    [full("s3", True), full("s3", False), full("sqlite", False), ("local", False)],
    indirect=["root"],
)
def test_calls_that_race_with_removals_succeed_or_find_nothing(root, uses_redis, redis, mount, tmp_path):
    """`d` is only ever a directory, and `f` a file. A local disk would give no other error than ENOENT."""
    tree = ["-c", s3_config(tmp_path, redis.url)] if uses_redis else root
    a, b = mount(tree), mount(tree)

    def create_and_remove() -> None:
        for _ in range(2 * MUTATIONS):
            (b / "d").mkdir()
            (b / "f").write_text("text")
            (b / "d").rmdir()
            (b / "f").unlink()

    def stat_file() -> None:
        assert stat.S_ISREG((a / "f").stat().st_mode)

    calls = [
        lambda: os.listdir(a / "d"),
        lambda: os.stat(a / "d"),
        lambda: os.stat(a / "d/absent"),
        lambda: os.chmod(a / "d", 0o755),
        lambda: os.utime(a / "d"),
        (a / "f").read_bytes,
        stat_file,
    ]
    rng = random.Random(stress_seed(1))
    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(create_and_remove)
        while not writer.done():
            with contextlib.suppress(FileNotFoundError):
                rng.choice(calls)()
        writer.result()


def test_rename_without_a_common_lock_names_the_remedy(s3_root, tmp_path):
    with contextlib.ExitStack() as stack:
        writers = []
        for name in "ab":
            host = stack.enter_context(Host())
            mount = host.call(Mount(s3_root, tmp_path / name, env=host.variables).__enter__)
            stack.callback(host.call, mount.__exit__)
            writers.append((host, mount))
        with pytest.raises(OSError) as raised:
            for number in rounds_until(lambda: False):  # a host may take the log over while the other is idle
                host, mount = writers[number % 2]
                host.call((mount / "temp").write_text, "new")
                host.call(os.rename, mount / "temp", mount / "f")
        assert raised.value.errno == errno.ENOLCK and host.call((mount / "temp").read_text) == "new"
        report = " ".join(host.call(mount.ragfs, "doctor", code=None).split())
        assert os.strerror(errno.ENOLCK) in report and "cache.coordination.redis" in report
