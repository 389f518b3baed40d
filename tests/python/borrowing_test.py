"""Borrowed queues and locks keep the guarantees of our own. The scenarios are in borrowing_worker.py.

RAGFS_TEST_BORROW makes the module borrow them from any version. With RAGFS_TEST_OPENVIKING, that version lends.
"""

import sys

import pytest

from harness import upstream
from harness.levels import full
from harness.shared_minio import minio  # noqa: F401
from harness.support import run
from harness.workers import SCRIPTS, run_python, run_script, worker_env

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(
    "scenario, borrowed",
    [
        ("routing", "queues,locks,hooks"),
        ("lock_sets", "locks"),
        ("dropped_client", "locks"),
        ("second_writer", "locks"),
        ("fork", "queues,hooks"),
        ("asynchronous_methods", ""),
        ("asynchronous_methods", "queues,locks,hooks"),
        ("result_keys", ""),
    ],
)
def test_scenario(scenario, borrowed):
    run_script("borrowing_worker.py", scenario, upstream.package(), RAGFS_TEST_BORROW=borrowed)


def test_grant_shows_the_present_files_and_directories(minio):
    run_script("borrowing_worker.py", "grant", upstream.package(), minio, RAGFS_TEST_BORROW="locks")


def test_mutation_stops_before_its_borrowed_lock_expires(minio):
    run_script("borrowing_worker.py", "expiry", upstream.package(), minio, RAGFS_TEST_BORROW="locks")


@pytest.mark.parametrize("borrowed, fault", [("", "denial"), ("locks", "denial"), full("", "silence")])
def test_a_release_that_the_store_fails_only_warns(minio, tmp_path, borrowed, fault):
    worker = [sys.executable, SCRIPTS / "borrowing_worker.py", tmp_path, "failed_releases", upstream.package()]
    log = run([*worker, minio, fault], env={**worker_env(), "RAGFS_TEST_BORROW": borrowed})
    *releases, _ = log.split("released\n")
    assert releases and all("action=lock_release_failed" in release for release in releases), log


def test_borrowed_queue_follows_the_durability_setting(tmp_path):
    def log_syncs(name: str, config: dict | None = None) -> int:
        (tmp_path / name).mkdir()
        trace = tmp_path / f"{name}.trace"
        strace = ["strace", "-fy", "--seccomp-bpf", "-e", "trace=fsync,fdatasync", "-o", trace]
        worker = [sys.executable, SCRIPTS / "borrowing_worker.py", tmp_path / name, "messages", upstream.package()]
        run([*strace, *worker], env={**worker_env(config=config), "RAGFS_TEST_BORROW": "queues"})
        return trace.read_text().count("queue.db-wal>")

    atomic = log_syncs("atomic", {"python": {"durability": "atomic"}})
    assert atomic < 20 and log_syncs("default") >= 2 * 50 + atomic  # each enqueue and each ack


WITHOUT_OPENVIKING = """
import ragfs_python
client = ragfs_python.RAGFSBindingClient()
client.mount("queuefs", "/queue", {"backend": "memory"})
client.mkdir("/queue/q")
client.write("/queue/q/enqueue", b"m")
assert client.read("/queue/q/size") == b"1"
assert not hasattr(client, "leader_release_async") and not hasattr(ragfs_python, "GrepPattern")
try:
    from ragfs_python import PrivacyMatcher
except ImportError as error:
    print(error)
"""


def test_program_without_openviking_keeps_its_queues_and_learns_what_to_install():
    assert run_python("-c", WITHOUT_OPENVIKING).startswith("Install OpenViking")
