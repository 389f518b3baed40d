"""The module ragfs_python against answers that were recorded of the original (oracle.py), cache off and on.

Where the answers may differ: original_wrong.json (the original is wrong) and allowed.json (choices of this project),
each row with our exact answer and its reason. Anything else fails.
"""

import ast
import json
from pathlib import Path

import pytest

import oracle
from support import ROOT
from workers import EMBEDDED, HERE, config_file, run_python, run_script

MOST_ALLOWED = 60


def rows_of(name: str) -> list[dict]:
    return json.loads((HERE / name).read_text())


def redis_config(redis) -> str:
    return EMBEDDED.replace("embedded", "redis") + f"""\
      operation_timeout_ms: 5000
      redis: {{endpoints: ["{redis.url}"]}}
"""


def compare(work: Path, config: str = "") -> None:
    got, wanted = json.loads(run_python(HERE / "oracle.py", work / "w", config=config)), rows_of("oracle_calls.json")
    assert len(got) == len(wanted)
    allowed = rows_of("original_wrong.json") + rows_of("allowed.json")
    if config:
        allowed += rows_of("allowed_with_cache.json")
    differences = oracle.differences(got, wanted, allowed)
    assert not differences, "\n".join(differences)


def test_oracle_without_cache(tmp_path):
    compare(tmp_path)


def test_oracle_with_embedded_cache(tmp_path):
    compare(tmp_path, EMBEDDED)


def test_oracle_with_redis_cache(redis, tmp_path):
    compare(tmp_path, redis_config(redis) + "      near_cache_bytes: 0\n")  # every hit must come from Redis
    assert redis.calls("get") > 50, "the cache was not in Redis"


def test_allowed_is_short_and_says_why():
    rows = rows_of("allowed.json") + rows_of("allowed_with_cache.json") + rows_of("fuzz_allowed.json")
    assert len(rows) <= MOST_ALLOWED, f"{len(rows)} differences are allowed; {MOST_ALLOWED} are the most"
    for row in rows:
        assert row["why"] and row["ours"], f"{row}: says neither why nor what"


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


def test_log_goes_where_the_first_client_says_and_follows_a_rotation():
    run_script("module_log.py", config="log:\n  slow_operation_ms: 1\n")


def test_cache_of_an_ov_conf(redis):
    run_script("ov_conf.py", redis.url)
    assert redis.calls("get") + redis.calls("mget") > 0, "the cache was not in Redis"


def test_many_paths_in_one_call():
    run_script("batches.py", config=EMBEDDED)


# What is given here must not be left out: locks that nobody else sees would be taken.
REFUSED = """
import sys
import oracle
oracle.stand_in_for_openviking()
import ragfs_python
sections = {
    "provider libraries": {"cache": {"enabled": True, "provider": "dynamic", "dynamic": {"library": "/x.so"}}},
}
def refused(call, what):
    try:
        call()
    except Exception as error:
        assert what in str(error) and ("not supported" in str(error) or "not loaded" in str(error)), error
        return
    sys.exit(f"{what}: accepted")
for what, section in sections.items():
    refused(lambda: ragfs_python.RAGFSBindingClient(config={"service_name": "s", **section}), what)
print("done")
"""


def test_settings_that_protect_data_are_refused_rather_than_left_out():
    assert run_python("-c", REFUSED) == "done"


def test_beside_a_process_with_the_cache_nobody_writes():
    run_script("without_cache.py", WITH_CACHE=config_file(EMBEDDED))


def test_a_process_that_comes_second_does_not_take_the_cache_in_redis_over(redis):
    run_script("without_cache.py", WITH_CACHE=config_file(redis_config(redis)), REDIS_PORT=str(redis.port))
    assert redis.cli("EXISTS", "ragfs-cache:epoch:t") == "1", "the cache was not in Redis"


def test_processes_that_share_their_files_read_what_the_other_wrote():
    run_script("shared_caches.py", config=EMBEDDED + "      shared: true\n")
