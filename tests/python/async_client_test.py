"""Tests the package ragfs_asyncio. The scenarios are in async_client_worker.py."""

import json

import pytest

from harness import upstream
from harness.support import installed_tool, run
from harness.workers import EMBEDDED, NO_CACHE, SCRIPTS, run_script, worker_env


@pytest.mark.parametrize("scenario", ["plain", "encrypted", "fairness", "busy_executor", "locks"])
def test_async_client(scenario):
    run_script("async_client_worker.py", scenario, config=EMBEDDED)


@pytest.mark.integration
def test_written_files_are_inline_hits():
    run_script("async_client_worker.py", "writes")


@pytest.mark.integration
def test_event_loop_does_not_wait_for_a_stalled_disk():
    run_script("stalled_loop_worker.py", "disk")


@pytest.mark.integration
@pytest.mark.parametrize("server", ["s3", "redis_log", "redis_cache"])
def test_event_loop_does_not_wait_for_a_stalled_server(server, minio, redis):
    run_script("stalled_loop_worker.py", server, minio.rpartition(":")[2], str(redis.port))


@pytest.mark.integration
@pytest.mark.parametrize("storage", ["s3", "redis_cache"])
def test_hits_stay_inline_beside_a_writer(storage, minio, redis):
    run_script("stalled_loop_worker.py", f"writer_{storage}", minio.rpartition(":")[2], str(redis.port))


ADAPTER = """
import json, logging, sys
from harness import upstream
upstream.stub_missing_imports()
import openviking, ragfs_python
from openviking.pyagfs import AsyncAGFSClient
openviking.__version__, original, messages = sys.argv[1], AsyncAGFSClient.run, []
logging.getLogger("openviking.ragfs_python").addFilter(lambda record: messages.append(record.getMessage()))
logging.basicConfig()
try:
    for _ in range(2):
        exec("Client(config={'service_name': 't'}).close()",
             {"__name__": sys.argv[2], "Client": ragfs_python.RAGFSBindingClient})
except RuntimeError as error:
    messages.append(str(error))
print(json.dumps([AsyncAGFSClient.run is not original, [text for text in messages if "borrowed=" not in text]]))
"""


@pytest.mark.integration
def test_adapter_is_on_for_every_accepted_version():
    def start(
        value: str, version: str = "0.5.2", config: dict | None = None, caller: str = "__main__"
    ) -> tuple[bool, list]:
        env = {**worker_env(config=config), "RAGFS_INLINE_HITS": value}
        env["PYTHONPATH"] += f":{upstream.package(upstream.VERSION)}"
        command = [installed_tool("venv/bin/python3"), "-c", ADAPTER, version, caller]
        return tuple(json.loads(run(command, env=env, cwd=SCRIPTS)))

    server = "openviking.utils"
    assert start("1") == start("", caller=server) == (True, ["inline_hits=on openviking=0.5.2"])
    assert start("") == start("0", caller=server) == (False, [])
    assert start("", version="0.5.2.1", caller=server) == (True, ["inline_hits=on openviking=0.5.2.1"])
    assert start("", config=NO_CACHE, caller=server) == (False, [])
    for (patched, messages), text in [
        (start("1", config=NO_CACHE), "without a cache"),
        (start("yes"), "must be 0 or 1"),
    ]:
        assert not patched and text in messages[0]
