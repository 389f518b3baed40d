"""Every process finds the locks of OpenViking's own module, whether or not the log saves some of its requests.

tests/upstream/lock_requests_test.py has the real server, and tests/multi_writer/lock_turns_test.py has the races.
"""

import contextlib
import json
import os
import time
from collections import Counter

import pytest

from harness import upstream
from harness.command import try_ragfs
from harness.config import agfs_config, write_config
from harness.hosts import Host
from harness.module_process import ModuleProcess
from harness.nodes import new_s3_tree
from harness.openviking_server import s3_storage
from harness.s3_deployed import use_keys
from harness.s3_proxy import S3Proxy
from harness.s3_servers import KEY, SECRET
from harness.server import Server
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import wait_until
from harness.upgrade_clock import complete_period

pytestmark = pytest.mark.integration

D = "/local/a/d"
F = f"{D}/f"
# The requests for lock files of one write to F. docs/internals/locks.md lists them.
WITH_LOG = {"GET": 7, "PUT": 1, "DELETE": 1}
WITHOUT_LOG = {"GET": 15, "PUT": 1, "DELETE": 1}
SHARED = agfs_config(cache={"shared": True})
REPLICA = {"vectordb": {"backend": "http"}}
FROM_OPENVIKING = {"cache": {"enabled": False, "runtime_enabled": False}}


class Bucket:
    """A tree with the file F. Our processes reach it through a proxy, and upstream's module reaches it directly."""

    def __init__(self, stack: contextlib.ExitStack, minio: str, folder):
        self.stack, self.minio, self.folder = stack, minio, folder
        self.proxy = stack.enter_context(S3Proxy(minio))
        self._parameters = {**new_s3_tree(minio)[1], "prefix": "p"}
        # Upstream's listing cache would hide lock files from it.
        parameters = {**self._parameters, "cache_enabled": False}
        self.upstream = stack.enter_context(ModuleProcess("s3fs", parameters, upstream.directory()))
        self.upstream("ensure_parent_dirs", F)
        self.upstream("write", F, b"old")

    def ov_conf(self, **storage):
        file = self.folder / "ov.conf"
        file.write_text(json.dumps({"storage": s3_storage(self.proxy.url, KEY, SECRET, "p") | storage}))
        return file

    def client(self, config: dict | None = None, ov_conf=None, **parameters) -> ModuleProcess:
        """With `ov_conf`, the client is created as OpenViking creates it."""
        with pytest.MonkeyPatch.context() as patch:
            if config:
                patch.setenv("RAGFS_CONFIG", str(write_config(self.folder / "ragfs.yaml", config)))
            parameters = {**self._parameters, "endpoint": self.proxy.url, **parameters}
            process = ModuleProcess("s3fs", parameters, ov_conf=ov_conf, sections=ov_conf and FROM_OPENVIKING)
        return self.stack.enter_context(process)

    def lock_requests(self, write) -> Counter:
        """Counts the requests for lock files in a call of `write`, after another call has shown which are absent."""
        write()
        self.proxy.requests.clear()
        write()
        return Counter(request.method for request in self.proxy.requests if "ovlock" in request.path)

    def wait_until_the_log_answers(self, write) -> None:
        """On a busy machine, a lease can lapse, and the first search then reads the store."""
        assert wait_until(lambda: self.lock_requests(write) == WITH_LOG), self.lock_requests(write)

    @contextlib.contextmanager
    def locked_by_upstream(self):
        lease = self.upstream("pathlock_acquire_tree", {}, D)
        yield
        self.upstream("pathlock_release", {}, lease)


@pytest.fixture
def bucket(minio, tmp_path, monkeypatch):
    use_keys(monkeypatch)
    with contextlib.ExitStack() as stack:
        yield Bucket(stack, minio, tmp_path)


def write(client) -> None:
    client.write(F, b"%d" % time.time_ns())


def keep_writing(client) -> None:
    while True:
        client.write("/local/other", b"")
        time.sleep(0.1)


def write_in_child(client) -> None:
    if (child := os.fork()) == 0:
        try:
            write(client)
            os._exit(0)
        finally:
            os._exit(1)
    assert os.waitpid(child, 0)[1] == 0


def put(server: Server) -> int:
    return server.request("PUT", f"/api/v1/files?path={F}", b"%d" % time.time_ns())[0]


def test_a_child_of_fork_sees_a_lock_that_its_parent_knew_to_be_absent(bucket):
    parent, holder = bucket.client(), bucket.client()
    parent(write)
    lease = holder("pathlock_acquire_tree", {}, D)
    with pytest.raises(RuntimeError, match="AssertionError"):
        parent(write_in_child)
    holder("pathlock_release", {}, lease)
    parent(write_in_child)
    bucket.wait_until_the_log_answers(lambda: parent(write))


def replica(bucket: Bucket, is_period_over: bool) -> ModuleProcess:
    if is_period_over:
        complete_period(bucket.minio, "p")
    return bucket.client(ov_conf=bucket.ov_conf(**REPLICA))


def host_without_a_common_log(bucket: Bucket) -> ModuleProcess:
    process = bucket.client()
    bucket.wait_until_the_log_answers(lambda: process(write))
    other = bucket.stack.enter_context(Host()).call(bucket.client, endpoint=bucket.minio)
    other("write", "/local/other", b"")
    other.start(keep_writing)  # otherwise the first host would soon have its own log again
    return process


def client_inside_another_tree(bucket: Bucket) -> ModuleProcess:
    """The outer tree's writes never reach the log of this client, which warns of `unannounced_writes`."""
    bucket.client(prefix="")("write", "/local/outer", b"")
    return bucket.client()


# The processes, and their requests for lock files.
PROCESSES = {
    "plain_client": (Bucket.client, WITH_LOG),
    "exclusive_client": (lambda bucket: bucket.client(exclusive=True), WITH_LOG),
    "server": (lambda bucket: bucket.client(ov_conf=bucket.ov_conf()), WITH_LOG),
    "replica_after_upgrade_period": (lambda bucket: replica(bucket, is_period_over=True), WITH_LOG),
    "replica_in_upgrade_period": (lambda bucket: replica(bucket, is_period_over=False), WITHOUT_LOG),
    "shared_server": (lambda bucket: bucket.client(SHARED, bucket.ov_conf()), WITHOUT_LOG),
    "host_without_a_common_log": (host_without_a_common_log, WITHOUT_LOG),
    "client_inside_another_tree": (client_inside_another_tree, WITHOUT_LOG),
}


@pytest.mark.parametrize("kind", PROCESSES)
def test_every_process_excludes_upstream(bucket, kind):
    start, expected = PROCESSES[kind]
    process = start(bucket)
    if expected == WITH_LOG:
        bucket.wait_until_the_log_answers(lambda: process(write))
    else:
        assert bucket.lock_requests(lambda: process(write)) == WITHOUT_LOG
    with bucket.locked_by_upstream(), pytest.raises(RuntimeError, match="^LockAcquisitionError"):
        process(write)
    process("pathlock_acquire_exact", {}, F)
    with pytest.raises(RuntimeError, match="^LockAcquisitionError"):
        bucket.upstream("pathlock_acquire_tree", {}, D)


def test_a_tree_lock_excludes_upstream_from_a_directory_that_is_cached_as_a_file(bucket):
    process = bucket.client()
    bucket.wait_until_the_log_answers(lambda: process(write))
    process("read", F)
    bucket.upstream("rm", F)
    bucket.upstream("write", f"{F}/child", b"old")
    assert process("pathlock_acquire_tree", {}, F)["lock_paths"] == [f"{F}/.path.ovlock"]
    with pytest.raises(RuntimeError, match="^LockAcquisitionError"):
        bucket.upstream("pathlock_acquire_exact", {}, f"{F}/child")


def test_a_removal_excludes_upstream_from_a_directory_that_is_cached_as_missing(bucket):
    process = bucket.client()
    bucket.wait_until_the_log_answers(lambda: process(write))
    process("ls", D)
    bucket.upstream("write", f"{D}/new/child", b"old")
    bucket.proxy.requests.clear()
    process("rm", f"{D}/new", True)
    created = [request.path for request in bucket.proxy.requests if request.method == "PUT"]
    assert any(path.endswith("/new/.path.ovlock") for path in created), created


def test_ragfs_with_ov_conf_excludes_upstream(bucket):
    agfs = s3_storage(bucket.proxy.url, KEY, SECRET, "p")["agfs"] | {"pathlock": {"lock_timeout_secs": 0}}
    options = ("--config", bucket.ov_conf(workspace=str(bucket.folder), agfs=agfs))
    with Server.of(*options) as server:
        bucket.wait_until_the_log_answers(lambda: put(server))
        with bucket.locked_by_upstream():
            assert put(server) == 409
            assert "lock" in try_ragfs(*options, "write", F, "new").stderr
