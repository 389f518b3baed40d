"""The SQLite queue syncs as often as the setting `durability` requires; with `atomic`, no more often than upstream."""

import sys
import tempfile
from pathlib import Path

import pytest

from harness.support import run
from harness.workers import OURS, worker_env

pytestmark = pytest.mark.integration

MESSAGES = 300
WORKLOAD = f"""
import json, sys
from harness import stand_in
stand_in.install()
import ragfs_python
client = ragfs_python.RAGFSBindingClient(config={{"service_name": "s", "pathlock": {{"provider": "memory"}}}})
client.mount("queuefs", "/queue", {{"backend": "sqlite", "db_path": sys.argv[1]}})
client.mkdir("/queue/q")
for _ in range({MESSAGES}):
    client.write("/queue/q/enqueue", b"message")
    client.write("/queue/q/ack", json.loads(client.read("/queue/q/dequeue"))["id"].encode())
"""


def count_syncs(module: Path, config: dict | None = None) -> int:
    folder = Path(tempfile.mkdtemp())
    run(
        [
            "strace",
            "-f",
            "--seccomp-bpf",
            "-e",
            "trace=fsync,fdatasync",
            "-o",
            folder / "trace",
            sys.executable,
            "-c",
            WORKLOAD,
            folder / "queue.db",
        ],
        env=worker_env(module, config),
    )
    return (folder / "trace").read_text().count("sync(")


def test_queue_follows_the_durability_setting(upstream_module):
    atomic, in_upstream = count_syncs(OURS, {"python": {"durability": "atomic"}}), count_syncs(upstream_module)
    print(f"syncs for {MESSAGES} messages: {atomic}; upstream: {in_upstream}")
    assert 0 < atomic <= in_upstream + 5
    # An enqueue and an ack are synced. A dequeue is not, because a restart delivers its message again anyway.
    assert 2 * MESSAGES <= count_syncs(OURS) <= 2 * MESSAGES + atomic + 20
