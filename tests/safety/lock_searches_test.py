"""The invalidation log answers the searches for lock files only where OpenViking's own module cannot be writing.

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
from harness.config import agfs_config, s3_mount, write_config
from harness.hosts import Host
from harness.module_process import ModuleProcess
from harness.nodes import new_s3_tree
from harness.openviking_server import s3_storage
from harness.s3_deployed import put_objects, use_keys
from harness.s3_proxy import S3Proxy
from harness.s3_servers import KEY, SECRET
from harness.server import Server
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import wait_until
from harness.upgrade_clock import complete_period

pytestmark = pytest.mark.integration

D = "/local/a/d"
F = f"{D}/f"
# The requests for lock files of one write to F. ARCHITECTURE.md lists them.
WITH_LOG = {"PUT": 1, "DELETE": 1}
WITHOUT_LOG = {"GET": 15, "PUT": 1, "DELETE": 1}
EXCLUSIVE = {"python": {"exclusive": True}}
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

    def server(self, config: dict | None = None) -> ModuleProcess:
        """Stands in for an OpenViking server. The child inherits the open file of the workspace lock."""
        with (self.folder / ".openviking.lock").open("w"):
            return self.client(config, self.ov_conf())

    def lock_requests(self, write) -> Counter:
        """Counts the requests for lock files in a call of `write`, after another call has shown which are absent."""
        write()
        self.proxy.requests.clear()
        write()
        return Counter(request.method for request in self.proxy.requests if "ovlock" in request.path)

    def wait_until_the_log_answers(self, write) -> None:
        """On a busy machine, a lease can lapse, and the next search then reads the store."""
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


def status(client) -> dict:
    return client.cache_stats()["coordination"]["/local"]


def put(server: Server) -> int:
    return server.request("PUT", f"/api/v1/files?path={F}", b"%d" % time.time_ns())[0]


def serve(bucket: Bucket, **settings) -> Server:
    mount = s3_mount(bucket.proxy, "/local", prefix="p") | settings
    server = Server(mounts=[mount], default_mounts=False, agfs={"pathlock": {"provider": "filesystem"}})
    return bucket.stack.enter_context(server)


def test_a_server_reads_no_lock_file(bucket):
    server = bucket.server()
    bucket.wait_until_the_log_answers(lambda: server(write))


@pytest.mark.parametrize("setting", [{"config": EXCLUSIVE}, {"exclusive": True}], ids=["file", "mount"])
def test_a_client_reads_no_lock_file_with_the_explicit_setting(bucket, setting):
    client = bucket.client(**setting)
    bucket.wait_until_the_log_answers(lambda: client(write))


def test_a_replica_reads_no_lock_file_with_the_explicit_setting(bucket, redis):
    in_redis = agfs_config(cache={"coordination": {"redis": {"endpoints": [redis.url]}}})
    process = bucket.client(EXCLUSIVE | in_redis, bucket.ov_conf(**REPLICA))
    bucket.wait_until_the_log_answers(lambda: process(write))
    assert process(status)["mode"] == "redis"


def test_ragfs_serve_reads_no_lock_file_with_the_explicit_setting(bucket):
    server = serve(bucket, exclusive=True)
    bucket.wait_until_the_log_answers(lambda: put(server))


def test_a_child_of_fork_sees_a_lock_that_its_parent_knew_to_be_absent(bucket):
    parent, holder = bucket.client(EXCLUSIVE), bucket.client()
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
    process = bucket.client(ov_conf=bucket.ov_conf(**REPLICA))
    assert process(status)["exclusive"] == is_period_over
    return process


def suspended_server(bucket: Bucket) -> ModuleProcess:
    process = bucket.server()
    bucket.wait_until_the_log_answers(lambda: process(write))

    def is_suspended_by_a_change() -> bool:
        process("read", F)
        put_objects(bucket.minio, {"p/a/d/f": str(time.time_ns())})
        process("stat", F, {"bypass_cache": "true"})
        return not process(status)["exclusive"]

    assert wait_until(is_suspended_by_a_change)
    return process


def host_without_a_common_log(bucket: Bucket) -> ModuleProcess:
    process = bucket.client(EXCLUSIVE)
    bucket.wait_until_the_log_answers(lambda: process(write))
    other = bucket.stack.enter_context(Host()).call(bucket.client, EXCLUSIVE, endpoint=bucket.minio)
    other("write", "/local/other", b"")
    other.start(keep_writing)  # otherwise the first host would soon have its own log again
    return process


OTHER_PROCESSES = {
    "plain_client": Bucket.client,
    "script_with_ov_conf": lambda bucket: bucket.client(ov_conf=bucket.ov_conf()),
    "replica_in_upgrade_period": lambda bucket: replica(bucket, is_period_over=False),
    "replica_after_upgrade_period": lambda bucket: replica(bucket, is_period_over=True),
    "shared_server": lambda bucket: bucket.server(SHARED),
    "shared_although_exclusive": lambda bucket: bucket.client(SHARED | EXCLUSIVE, bucket.ov_conf(**REPLICA)),
    "server_that_is_not_exclusive": lambda bucket: bucket.server({"python": {"exclusive": False}}),
    "suspended_server": suspended_server,
    "host_without_a_common_log": host_without_a_common_log,
}


@pytest.mark.parametrize("kind", OTHER_PROCESSES)
def test_other_processes_read_the_lock_files_and_exclude_upstream(bucket, kind):
    process = OTHER_PROCESSES[kind](bucket)
    assert bucket.lock_requests(lambda: process(write)) == WITHOUT_LOG
    with bucket.locked_by_upstream(), pytest.raises(RuntimeError, match="^LockAcquisitionError"):
        process(write)
    process("pathlock_acquire_exact", {}, F)
    with pytest.raises(RuntimeError, match="^LockAcquisitionError"):
        bucket.upstream("pathlock_acquire_tree", {}, D)


def test_ragfs_with_ov_conf_reads_the_lock_files_and_excludes_upstream(bucket):
    agfs = s3_storage(bucket.proxy.url, KEY, SECRET, "p")["agfs"] | {"pathlock": {"lock_timeout_secs": 0}}
    options = ("--config", bucket.ov_conf(workspace=str(bucket.folder), agfs=agfs))
    with Server.of(*options) as server:
        assert bucket.lock_requests(lambda: put(server)) == WITHOUT_LOG
        with bucket.locked_by_upstream():
            assert put(server) == 409
            assert "lock" in try_ragfs(*options, "write", F, "new").stderr
    assert bucket.lock_requests(lambda: try_ragfs(*options, "write", F, "new")) == WITHOUT_LOG
