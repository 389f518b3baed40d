"""Compares ragfs_python, with and without a cache, with results recorded from upstream (oracle.py).

Results may differ only as listed in upstream_bugs.json (upstream is wrong) and allowed.json (deliberate differences).
Each row there gives our exact result and the reason.
"""

import ast
import json
from pathlib import Path


import oracle
from support import ROOT
from workers import EMBEDDED, HERE, config_file, run_python, run_script

MAX_ALLOWED = 60


def rows_of(name: str) -> list[dict]:
    return json.loads((HERE / name).read_text())


def redis_config(redis) -> str:
    return EMBEDDED.replace("embedded", "redis") + f"""\
      operation_timeout_ms: 5000
      redis: {{endpoints: ["{redis.url}"]}}
"""


def compare(work: Path, config: str = "") -> None:
    actual = json.loads(run_python(HERE / "oracle.py", work / "w", config=config))
    expected = rows_of("oracle_calls.json")
    assert len(actual) == len(expected)
    allowed = rows_of("upstream_bugs.json") + rows_of("allowed.json")
    if config:
        allowed += rows_of("allowed_with_cache.json")
    differences = oracle.differences(actual, expected, allowed)
    assert not differences, "\n".join(differences)


def test_oracle_without_cache(tmp_path):
    compare(tmp_path)


def test_oracle_with_embedded_cache(tmp_path):
    compare(tmp_path, EMBEDDED)


def test_oracle_with_redis_cache(redis, tmp_path):
    compare(tmp_path, redis_config(redis) + "      near_cache_bytes: 0\n")  # every hit must come from Redis
    assert redis.calls("get") > 50, "the cache was not in Redis"


def test_allowed_differences_are_few_and_explained():
    rows = rows_of("allowed.json") + rows_of("allowed_with_cache.json") + rows_of("fuzz_allowed.json")
    assert len(rows) <= MAX_ALLOWED, f"{len(rows)} differences are allowed; the limit is {MAX_ALLOWED}"
    for row in rows:
        assert row["why"] and row["ours"], f"{row}: needs a reason and a result"


NAMES = """
import json, oracle
oracle.stand_in_for_openviking()
import ragfs_python
print(json.dumps([x for x in dir(ragfs_python.RAGFSBindingClient) if not x.startswith("_")]))
"""


def test_stubs_name_every_method():
    tree = ast.parse((ROOT / "python/stubs/ragfs_python-stubs/__init__.pyi").read_text())
    client = next(node for node in tree.body if isinstance(node, ast.ClassDef) and node.name == "RAGFSBindingClient")
    typed = {node.name for node in client.body if isinstance(node, ast.FunctionDef)} - {"__init__"}
    assert sorted(typed) == sorted(json.loads(run_python("-c", NAMES))), "methods in the stubs"


def test_hits_are_counted_once_and_never_stale():
    run_script("hits.py", config=EMBEDDED)


def test_case_a01_queue_and_server_info_are_never_cached():
    for prefixes in ("", "      bypass_prefixes: [/queue, /local/tmp]\n"):
        run_script("never_cached.py", "bypassed" if prefixes else "", config=EMBEDDED + prefixes)


def test_first_client_configures_the_log_and_rotation_works():
    run_script("module_log.py", config="log:\n  slow_operation_ms: 1\n")


def test_cache_configured_in_ov_conf(redis):
    run_script("ov_conf.py", redis.url)
    assert redis.calls("get") + redis.calls("mget") > 0, "the cache was not in Redis"


def test_batch_methods():
    run_script("batches.py", config=EMBEDDED)


# Ignoring the provider would silently run without the cache that other processes share.
DYNAMIC_PROVIDER = """
import sys
import oracle
oracle.stand_in_for_openviking()
import ragfs_python
cache = {"enabled": True, "provider": "dynamic", "dynamic": {"library": "/x.so"}}
try:
    ragfs_python.RAGFSBindingClient(config={"service_name": "s", "cache": cache})
except Exception as error:
    assert "provider libraries are not loaded" in str(error), error
else:
    sys.exit("the dynamic provider was accepted")
print("done")
"""


def test_rejects_dynamic_provider():
    assert run_python("-c", DYNAMIC_PROVIDER) == "done"


# With an empty path, each SQLite connection has a separate database, so the threads must share one connection.
TEMPORARY_DATABASE = """
import threading
from concurrent.futures import ThreadPoolExecutor
import oracle
oracle.stand_in_for_openviking()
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


def test_rejects_writes_while_another_process_caches():
    run_script("without_cache.py", WITH_CACHE=config_file(EMBEDDED))


def test_second_process_does_not_take_over_redis_cache(redis):
    run_script("without_cache.py", WITH_CACHE=config_file(redis_config(redis)), REDIS_PORT=str(redis.port))
    assert redis.cli("EXISTS", "ragfs-cache:epoch:t") == "1", "the cache was not in Redis"


def test_shared_caches_see_each_others_writes():
    run_script("shared_caches.py", config=EMBEDDED + "      shared: true\n")
