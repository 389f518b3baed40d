"""MinIO behind nginx with proxy_cache. Everything works while nginx stores nothing; otherwise changes are refused."""

import contextlib
import dataclasses
import random

import pytest

from harness.command import PERMISSION, ragfs
from harness.deployed import errors
from harness.nginx import running_nginx
from harness.s3_deployed import module_calls, objects_below, use_keys
from harness.s3_proxy import S3Proxy
from harness.s3_stores import Store, running_store
from harness.s3_workloads import check_locks, check_random_operations, command, exported, new_prefix, serve
from harness.support import stress_seed

pytestmark = pytest.mark.integration

CACHE = "proxy_cache replies;"  # removes Range and If-* from reads, and passes a HEAD on as a GET
KEEPS_HEAD = f"{CACHE} proxy_cache_convert_head off;"
HARMLESS = {"converts_head": CACHE, "keeps_head": KEEPS_HEAD}
STORING = {
    "converts_head": f"{CACHE} proxy_cache_valid 10m;",
    "keeps_head": f"{KEEPS_HEAD} proxy_cache_key $request_method$request_uri; proxy_cache_valid any 10m;",
    "only_404": f"{CACHE} proxy_cache_valid 404 10m;",
    "second_use": f"{CACHE} proxy_cache_valid 10m; proxy_cache_min_uses 2;",
    "unnamed": f"{CACHE} proxy_cache_valid 10m; proxy_pass_header Server;",
}
ADVICE = "proxy_cache off"


@pytest.fixture(scope="module")
def store():
    with running_store("minio") as running:
        yield running


@contextlib.contextmanager
def behind_nginx(store: Store, directives: str):
    with running_nginx(store.endpoint, directives) as url:
        yield dataclasses.replace(store, endpoint=url)


def run(store: Store, prefix: str, *arguments, code: int):
    return ragfs("--root", f"s3://tree/{prefix}", *arguments, env=store.variables(), code=code)


@pytest.mark.parametrize("name", HARMLESS)
def test_operations_locks_and_doctor_work(store, name):
    with behind_nginx(store, HARMLESS[name]) as proxy:
        check_random_operations(proxy, stress_seed(1), rounds=1)
        check_locks(proxy, rounds=2)
        assert "enforced: If-None-Match on PUT, If-Match on PUT" in command(proxy, new_prefix(), "doctor")


def test_seaweedfs_has_directories_although_heads_become_gets(seaweedfs):
    with behind_nginx(Store(seaweedfs), CACHE) as proxy:
        check_random_operations(proxy, stress_seed(1), rounds=1, with_large_file=False)


@pytest.mark.full
def test_the_storage_trials_pass(store):
    with behind_nginx(store, CACHE) as proxy:
        command(proxy, new_prefix(), "doctor", "--test-storage")


# With proxy_cache, nginx itself evaluates the headers that it has removed. The last proxy does not.
@pytest.mark.parametrize(
    "directives",
    [*HARMLESS.values(), "proxy_set_header Range ''; proxy_set_header If-Match '';proxy_set_header If-None-Match '';"],
    ids=[*HARMLESS, "only_removes"],
)
def test_reads_return_the_range_and_the_version_that_they_asked_for(store, directives):
    prefix = new_prefix()
    with behind_nginx(store, directives) as proxy, serve(proxy, prefix) as served:
        for seed in range(2):  # the second pass finds the first one's blocks in the cache
            large, small = random.Random(seed).randbytes(9 << 20), b"small %d" % seed
            store.put({f"{prefix}/large": large, f"{prefix}/small": small, f"{prefix}/empty": b""})
            for offset, size in ((5 << 20, 100), (0, 1), (len(large) - 3, 10), (len(large), 10)):
                part = served.succeed("GET", f"/api/v1/files?path=/s3/large&offset={offset}&size={size}")
                assert part == large[offset : offset + size], (seed, offset)
            for name, content in (("large", large), ("small", small), ("small", small), ("empty", b"")):
                is_equal = served.succeed("GET", f"/api/v1/files?path=/s3/{name}") == content
                assert is_equal, (seed, name)


@pytest.mark.parametrize("name", STORING)
def test_stored_replies_refuse_changes_and_fail_the_doctor(store, name, monkeypatch):
    prefix, files = new_prefix(), {"d/a": "old", "d/b": "old"}
    store.put({f"{prefix}/{key}": text.encode() for key, text in files.items()})
    changes = ["write /d/a new", "write --append /d/a +"]
    if name != "unnamed":  # without a sign of a proxy, these send no probe
        changes += ["rm /d/a", "rm -r /d", "mv /d/a /d/c", "cp /d/a /d/c", "mkdir /e"]
    with behind_nginx(store, STORING[name]) as proxy:
        for change in changes:
            assert ADVICE in run(proxy, prefix, *change.split(), code=PERMISSION).stderr, change
        assert ADVICE in run(proxy, prefix, "doctor", code=3).stdout
        assert "FAIL" in run(proxy, prefix, "doctor", "--test-storage", code=None).stdout
        use_keys(monkeypatch)
        results, log = module_calls(proxy.endpoint, prefix, [["write", "/local/d/a", "new"], ["rm", "/local/d/b"]])
        assert ADVICE in log and [ADVICE in str(error) for error in errors(results)] == [True, True], results
    assert exported(store, prefix) == files
    assert not [key for key in objects_below(store.endpoint, f"{prefix}/") if "probe" in key]


@pytest.mark.parametrize("directives, reads", [("proxy_pass_header Server;", 2), (KEEPS_HEAD, 3)])
def test_a_start_needs_no_separate_test_of_the_proxy(store, directives, reads):
    """The condition probe has one read of its own."""
    with S3Proxy(store.endpoint) as counter, behind_nginx(Store(counter.url), directives) as proxy:
        command(proxy, new_prefix(), "write", "/a", "new")
    probes = [request for request in counter.requests if "probe" in request.path and request.method == "GET"]
    assert len(probes) == reads and len({request.path for request in probes}) == 1
