"""The requests that S3 mounts omit because their answers are known, and the outside changes that they still notice."""

import contextlib
import threading

import pytest

from harness.command import ragfs, try_ragfs
from harness.lock_peer import TIMEOUT_S, lease_ctx
from harness.module_process import ModuleProcess
from harness.nodes import new_s3_tree
from harness.s3_deployed import use_keys
from harness.s3_proxy import S3Proxy
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import wait_until

pytestmark = pytest.mark.integration

D = "/local/a/d"
WITHOUT_LOCK = {"account_id": "a", "disable_auto_pathlock": "true"}


class Tree:
    """`ours` reaches the bucket through `proxy`, which passes each request to `on_request` first."""

    def __init__(self, stack: contextlib.ExitStack, endpoint: str):
        def handle(request, forward):
            self.on_request(request)
            return forward(request)

        self.on_request = lambda request: None
        self.proxy = stack.enter_context(S3Proxy(endpoint, handle))
        parameters = new_s3_tree(endpoint)[1]
        self.root = f"s3://tree/{parameters['prefix']}"
        self.ours = stack.enter_context(ModuleProcess("s3fs", parameters | {"endpoint": self.proxy.url}))
        self.other = stack.enter_context(ModuleProcess("s3fs", parameters | {"endpoint": self.proxy.url}))
        for directory in ("/local/a", D):
            self.ours("mkdir", directory)

    def requests_of(self, work) -> list:
        """Omits the requests for the epoch record, which depend on the time."""
        self.proxy.requests.clear()
        work()
        return [request for request in self.proxy.requests if ".ragfs-s3" not in request.path]


@pytest.fixture
def tree(minio, monkeypatch):
    use_keys(monkeypatch)
    with contextlib.ExitStack() as stack:
        yield Tree(stack, minio)


def names(entries: list[dict]) -> list[str]:
    return [entry["name"] for entry in entries]


def test_a_write_under_a_renewed_lock_reads_no_lock_file_but_notices_a_removal(tree):
    lease = tree.ours("pathlock_acquire_tree", {}, D)

    def write():
        tree.ours("write", f"{D}/f", b"text", 3, lease_ctx(lease))

    def reads_no_lock_file() -> bool:
        assert tree.ours("pathlock_refresh", {}, lease) == "refreshed"
        return not any("ovlock" in request.path for request in tree.requests_of(write))

    assert wait_until(reads_no_lock_file)  # on a busy machine, a lease of the log can lapse
    tree.other("rm", "/local/a", True, WITHOUT_LOCK)
    with pytest.raises(RuntimeError, match="was lost"):
        write()


def test_a_nested_release_returns_before_its_delete_and_the_outer_release_waits_for_it(tree):
    is_deleting_outer = threading.Event()

    def hold_nested_delete(request):
        if request.method == "DELETE" and request.path.endswith("/.path.ovlock"):
            is_deleting_outer.set()
        elif request.method == "DELETE" and ".exact.ovlock" in request.path:
            assert is_deleting_outer.wait(TIMEOUT_S)

    outer = tree.ours("pathlock_acquire_exact", {}, D)
    tree.on_request = hold_nested_delete
    tree.ours("write", f"{D}/f", b"text")
    assert tree.other("pathlock_is_locked", {}, f"{D}/f")
    tree.ours("pathlock_release", {}, outer)
    tree.on_request = lambda request: None
    tree.other("pathlock_release", {}, tree.other("pathlock_acquire_tree", {}, D))


def test_lock_files_do_not_make_a_new_directory_unknown(tree):
    def lists_nothing() -> bool:
        directory = f"{D}/{next(numbers)}"
        tree.ours("ls", D)
        tree.ours("mkdir", directory)
        tree.ours("pathlock_release", {}, tree.ours("pathlock_acquire_exact", {}, f"{directory}/f"))
        return tree.requests_of(lambda: tree.ours("stat", directory)) == []

    numbers = iter(range(10_000))
    assert wait_until(lists_nothing)


def test_a_directory_without_a_marker_disappears_with_its_last_lock_file(tree):
    tree.ours("write", f"{D}/implicit/f", b"text", 3, WITHOUT_LOCK)
    assert names(tree.ours("ls", D)) == ["implicit"]
    lease = tree.ours("pathlock_acquire_exact", {}, f"{D}/implicit/f")
    tree.ours("rm", f"{D}/implicit/f", False, lease_ctx(lease))
    assert tree.ours("ls", f"{D}/implicit") == []
    assert names(tree.ours("ls", D)) == ["implicit"]
    tree.ours("pathlock_release", {}, lease)
    assert tree.ours("ls", D) == []


def test_a_known_marker_ends_with_a_removal_by_another_process(tree):
    tree.ours("write", f"{D}/f", b"text")
    assert names(tree.ours("ls", "/local/a")) == ["d"]
    tree.other("rm", f"{D}/f")
    assert names(tree.ours("ls", "/local/a")) == ["d"]
    tree.other("rm", D)
    assert tree.ours("ls", "/local/a") == []


def test_stat_of_the_command_sends_its_first_two_requests_together(tree):
    tree.ours("write", f"{D}/f", b"text")
    has_guard_request = threading.Event()

    def hold_epoch_record(request):
        if request.path.endswith("/backend_meta.json"):
            has_guard_request.set()
        elif request.path.endswith("/.ragfs-s3-epoch"):
            overlaps.append(has_guard_request.wait(TIMEOUT_S))

    overlaps = []
    with S3Proxy(tree.proxy.url, lambda request, forward: hold_epoch_record(request) or forward(request)) as proxy:
        assert "size   4" in ragfs("--root", tree.root, "stat", "/a/d/f", env=proxy.env).stdout
    assert overlaps[0]
    assert len([request for request in proxy.requests if ".ragfs-s3" not in request.path]) == 2


def test_a_plain_bucket_is_searched_for_openviking_in_one_round_and_only_once(minio, monkeypatch):
    use_keys(monkeypatch)
    prefix = new_s3_tree(minio)[1]["prefix"]
    below = {f"/tree/{prefix}/{directory}/backend_meta.json" for directory in ("a", "a/b", "a/b/c")}
    together = threading.Barrier(len(below))

    def hold_guards(request, forward):
        if request.path in below:
            together.wait(TIMEOUT_S)
        return forward(request)

    with S3Proxy(minio, hold_guards) as proxy:
        writes = "write /a/b/c/f text\nwrite /a/b/c/g text\nwrite /a/b/f text\n"
        ragfs("--root", f"s3://tree/{prefix}", "shell", stdin=writes, env=proxy.env)
    assert sorted(request.path for request in proxy.requests if request.path in below) == sorted(below)


def test_stat_of_the_root_notices_a_missing_bucket(tree):
    assert "directory" in ragfs("--root", tree.root, "stat", "/", env=tree.proxy.env).stdout
    missing = try_ragfs("--root", "s3://mistyped", "stat", "/", env=tree.proxy.env)
    assert missing.returncode != 0 and "bucket mistyped does not exist" in missing.stderr, missing
