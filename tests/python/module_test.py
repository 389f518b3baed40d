"""Compares ragfs_python, with and without a cache, with results recorded from upstream (oracle.py).

Results may differ only as listed in upstream_bugs.json (upstream is wrong) and allowed.json (deliberate differences).
Each row there gives our exact result and the reason.
"""

import json
from pathlib import Path

import oracle
import pytest

from harness.config import agfs_config
from harness.support import BUILD, reserved_port
from harness.workers import EMBEDDED, SCRIPTS, embedded_cache, run_python, run_script

MAX_ALLOWED = 60


def rows_of(name: str) -> list[dict]:
    return json.loads((SCRIPTS / name).read_text())


def redis_config(redis, **settings) -> dict:
    cache = {"enabled": True, "provider": "redis", "operation_timeout_ms": 5000, "redis": {"endpoints": [redis.url]}}
    return agfs_config(cache=cache | settings)


def compare(work: Path, config: dict | None = None) -> None:
    switch = "on" if config else "off"
    actual = json.loads(run_python(SCRIPTS / "oracle.py", work / "w", config=config, RAGFS_CACHE=switch))
    expected = rows_of("oracle_calls.json")
    assert len(actual) == len(expected)
    allowed = rows_of("upstream_bugs.json") + rows_of("allowed.json")
    if config:
        allowed += rows_of("allowed_with_cache.json")
    differences = oracle.differences(actual, expected, allowed)
    assert not differences, "\n".join(differences)


def test_outside_changes_of_a_local_directory_are_seen_by_the_next_call():
    run_script("local_changes.py", config=EMBEDDED)


def test_grep_does_not_evict_the_files_in_use():
    run_script("grep_fill.py", config=embedded_cache(embedded={"dram_bytes": "8MiB"}))


def test_errors_of_file_methods_are_ordinary_exceptions():
    run_script("raised_errors.py", config=EMBEDDED)


def test_oracle_without_cache(tmp_path):
    compare(tmp_path)


def test_oracle_with_embedded_cache(tmp_path):
    compare(tmp_path, EMBEDDED)


def test_oracle_with_redis_cache(redis, tmp_path):
    compare(tmp_path, redis_config(redis, near_cache_bytes=0))  # every hit must come from Redis
    assert redis.calls("get") > 50, "the cache was not in Redis"


def test_allowed_differences_are_few_and_explained():
    rows = rows_of("allowed.json") + rows_of("allowed_with_cache.json") + rows_of("fuzz_allowed.json")
    assert len(rows) <= MAX_ALLOWED, f"{len(rows)} differences are allowed; the limit is {MAX_ALLOWED}"
    for row in rows:
        assert row["why"] and row["ours"], f"{row}: needs a reason and a result"


def test_hits_are_counted_once_and_never_stale():
    run_script("hits.py", config=EMBEDDED)


def test_case_a01_queue_and_server_info_are_never_cached():
    for prefixes in ({}, {"bypass_prefixes": ["/queue", "/local/tmp"]}):
        run_script("never_cached.py", "bypassed" if prefixes else "", config=embedded_cache(**prefixes))


def test_first_client_configures_the_log_and_rotation_works():
    run_script("module_log.py", config={"log": {"slow_operation_ms": 1}})


def test_cache_configured_in_ov_conf(redis):
    run_script("ov_conf.py", redis.url)
    assert redis.calls("get") + redis.calls("mget") > 0, "the cache was not in Redis"


def test_batch_methods():
    run_script("batches.py", config=EMBEDDED)


# Ignoring the provider would silently run without the cache that other processes share.
UNUSABLE_LIBRARIES = """
import sys
from harness import stand_in
stand_in.install()
import ragfs_python

def expect_error(text, dynamic, enabled=True, **sections):
    cache = {"enabled": enabled, "runtime_enabled": True, "provider": "dynamic", "dynamic": dynamic}
    try:
        client = ragfs_python.RAGFSBindingClient(config={"service_name": "s", "cache": cache, **sections})
        client.mount("queuefs", "/queue", {"backend": "cache"})
    except Exception as error:
        assert text in str(error), error
    else:
        sys.exit(f"{dynamic} was accepted")

expect_error("failed to load dynamic provider /x.so", {"library": "/x.so"})
expect_error("library: must be an absolute path", {"library": "libm.so.6"})
expect_error("does not export openviking_cache_provider_v1", {"library": ragfs_python._native.__file__})
expect_error("colour: unknown key", {"library": sys.argv[1], "colour": 1})
expect_error("cannot run Lua scripts", {"library": sys.argv[1]}, enabled=False)
expect_error("requires cache.provider=redis", {"library": sys.argv[1]}, pathlock={"provider": "cache"})
print("done")
"""


UNUSUAL_CONTAINERS = """
import ragfs_python

class Paths:
    def __len__(self):
        return 2
    def __getitem__(self, index):
        return "/m/" + "ab"[index] * 20  # a new object that only the caller references

client = ragfs_python.RAGFSBindingClient()
client.mount("memfs", "/m", {})
for path in Paths():
    client.write(path, path.encode())
assert client.read_many(Paths()) == client.read_many(list(Paths()))
cycle = {}
cycle["cache"] = cycle
try:
    ragfs_python.RAGFSBindingClient(config=cycle)
except RecursionError:
    print("done")
"""


def test_lazy_sequences_and_cyclic_configurations_are_safe():
    assert run_python("-c", UNUSUAL_CONTAINERS, PYTHONMALLOC="debug") == "done"


def test_rejects_unusable_provider_libraries():
    assert run_python("-c", UNUSABLE_LIBRARIES, BUILD / "libfake_provider.so") == "done"


@pytest.mark.no_slack  # the cache must abandon its calls to the hanging store
def test_provider_library_is_coherent_after_a_rollback_or_hang():
    run_script(
        "provider_library.py",
        BUILD / "libfake_provider.so",
        config=agfs_config(cache={"near_cache_bytes": 0, "operation_timeout_ms": 200}),
    )


# Prints the hits of four files, then the provider.
MERGED_SETTINGS = """
import sys
from harness import stand_in
stand_in.install()
import ragfs_python
redis = {"endpoints": [sys.argv[1]], "password": sys.argv[2], "db": 3, "command_timeout_ms": 5000}
client = ragfs_python.RAGFSBindingClient(config={"service_name": "s", "cache": {
    "enabled": True, "provider": "redis", "redis": redis, "max_file_size_bytes": 10, "bypass_prefixes": ["/a"]}})
client.mount("memfs", "/local")
for name, size in (("a/f", 1), ("b/f", 1), ("c/f", 1), ("c/large", 11)):
    client.write(f"/local/{name}", b"x" * size)
    before = client.cache_stats()["hits"]
    client.read(f"/local/{name}")
    print(client.cache_stats()["hits"] - before)
print(client.cache_stats()["provider"])
"""


def test_ragfs_config_is_merged_key_by_key(redis):
    redis.require_password("secret")
    for cache, password, expected in (
        ({"bypass_prefixes": ["/local/b"]}, "secret", "0 0 1 0 redis"),
        ({"max_file_size_bytes": 11, "redis": {"db": 4, "default_ttl_seconds": 500}}, "secret", "0 1 1 1 redis"),
        ({"redis": {"password_env": "PASSWORD"}}, "wrong", "0 1 1 0 redis"),
        ({"provider": "embedded"}, "secret", "0 1 1 0 embedded"),
    ):
        output = run_python(
            "-c",
            MERGED_SETTINGS,
            redis.url,
            password,
            PASSWORD="secret",
            config=agfs_config(cache=cache),
        )
        assert " ".join(output.split()) == expected, cache
    key = redis.cli("-n", "4", "KEYS", "*:file:*").split()[0]
    assert 0 < int(redis.cli("-n", "4", "TTL", key)) <= 500
    assert redis.cli("-n", "3", "KEYS", "*:file:*") and not redis.cli("KEYS", "*")


IPV6_METRICS = """
import socket, sys
from harness import stand_in
stand_in.install()
import ragfs_python
try:
    client = ragfs_python.RAGFSBindingClient()
    socket.create_connection(("::1", int(sys.argv[1]))).close()
except RuntimeError as error:
    assert "built without IPv6; use an IPv4 address" in str(error), error
print("done")
"""


def test_ipv6_metrics_address_works_or_is_rejected():
    for host in ("::1", "::"):
        with reserved_port() as port:
            config = {"python": {"metrics_listen": f"[{host}]:{port}"}}
            assert run_python("-c", IPV6_METRICS, str(port), config=config) == "done"


# With an empty path, each SQLite connection has a separate database, so the threads must share one connection.
TEMPORARY_DATABASE = """
import threading
from concurrent.futures import ThreadPoolExecutor
from harness import stand_in
stand_in.install()
import ragfs_python
THREADS, FILES = 4, 20
client = ragfs_python.RAGFSBindingClient()
client.mount("sqlfs", "/sql", {"db_path": ""})
paths = [[f"/sql/{thread}-{file}" for file in range(FILES)] for thread in range(THREADS)]
barrier = threading.Barrier(THREADS, timeout=60)

def write(own):
    barrier.wait()
    for path in own:
        client.write(path, path.encode())

def read_all(_):
    barrier.wait()
    for path in sum(paths, []):
        assert client.read(path) == path.encode(), path

with ThreadPoolExecutor(THREADS) as pool:
    list(pool.map(write, paths))
    list(pool.map(read_all, paths))
print("done")
"""


def test_threads_share_sqlfs_with_empty_db_path():
    assert run_python("-c", TEMPORARY_DATABASE) == "done"


def test_processes_share_a_tree_without_configuration():
    run_script("several_processes.py", "host")


def test_processes_share_a_tree_with_a_redis_cache(redis):
    run_script("several_processes.py", "host", config=redis_config(redis))
    assert redis.calls("set") > 0, "the cache was not in Redis"


def test_shared_caches_see_each_others_writes():
    run_script("several_processes.py", "revalidate", config=embedded_cache(shared=True))


# Prints the provider of each client, or "none".
DEFAULT_CACHE = """
from harness import stand_in
stand_in.install()
import ragfs_python
OPENVIKING_DEFAULT = {"enabled": False, "runtime_enabled": False, "provider": "redis"}
for sections in ({}, {"cache": OPENVIKING_DEFAULT}, {"cache": {"enabled": False}}):
    try:
        client = ragfs_python.RAGFSBindingClient(config={"service_name": "s", **sections})
    except RuntimeError as error:
        raise SystemExit(print(error))
    client.mount("memfs", "/m")
    print(client.cache_stats()["provider"] or "none")
"""


def test_the_cache_is_on_unless_it_is_turned_off():
    assert run_python("-c", DEFAULT_CACHE).split() == ["embedded", "embedded", "none"]
    assert run_python("-c", DEFAULT_CACHE, RAGFS_CACHE="off", config=EMBEDDED).split() == ["none"] * 3
    assert run_python("-c", DEFAULT_CACHE, config=agfs_config(cache={"enabled": False})).split() == ["none"] * 3
    assert "on or off is expected" in run_python("-c", DEFAULT_CACHE, RAGFS_CACHE="redis")
