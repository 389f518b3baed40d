"""Python exits cleanly while daemon threads are inside the module, with or without OpenViking."""

import pytest

from harness.workers import run_python

pytestmark = pytest.mark.integration

PROGRAM = """
import sys, threading, time, types
import ragfs_python

entered = threading.Event()

def run_until_exit(*_):
    entered.set()
    while True:
        time.sleep(0.001)

class SlowExit:  # gives the thread time to request the GIL during finalization
    def __del__(self, sleep=time.sleep):
        sleep(0.1)

client = ragfs_python.RAGFSBindingClient()
client.mount("memfs", "/m", {})
sys.modules["slow_exit"] = SlowExit()
if sys.argv[1] == "import":
    sys.meta_path.insert(0, types.SimpleNamespace(find_spec=run_until_exit))
else:
    package = sys.modules["openviking"] = sys.modules["openviking.pyagfs"] = types.ModuleType("openviking")
    package.AGFSNotFoundError = type("AGFSNotFoundError", (Exception,), {"__init__": run_until_exit})
threading.Thread(target=getattr(client, sys.argv[2]), args=("/m/missing",), daemon=True).start()
assert entered.wait(60)
"""


@pytest.mark.parametrize("method", ["read", pytest.param("stat", marks=pytest.mark.full)])
@pytest.mark.parametrize("step", ["import", "constructor"])
def test_exit_while_a_thread_raises_an_error(step, method):
    run_python("-c", PROGRAM, step, method)
