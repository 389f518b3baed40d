"""Differential fuzzing against upstream: all results and files must be equal, except as fuzz_rules.py permits.

CI takes a new seed for each commit, so a failure may be older than that commit. Fix the difference. If it is a defect
of upstream, add a rule to fuzz_allowed.json, and restrict it to the affected calls and paths.

RAGFS_FUZZ_CALLS sets the length of a run. To repeat only the batch of call 123456, set it to 1000, and
RAGFS_FUZZ_FIRST_CALL to 123000.
"""

import os
import sys

import pytest

from harness.support import FULL, run, stress_seed
from harness.workers import EMBEDDED, NO_CACHE, SCRIPTS, worker_env

pytestmark = pytest.mark.integration

CALLS = int(os.environ.get("RAGFS_FUZZ_CALLS", "200000" if FULL else "5000"))
FIRST_CALL = int(os.environ.get("RAGFS_FUZZ_FIRST_CALL", "0"))
MIN_COMPARED = 0.9  # fraction of the calls; a permitted difference in the files ends a client's round


@pytest.mark.parametrize(
    "config, locks",
    [
        pytest.param(NO_CACHE, "memory", id="no_cache", marks=pytest.mark.full),
        pytest.param(EMBEDDED, "memory", id="embedded_cache", marks=pytest.mark.full),
        pytest.param(EMBEDDED, "filesystem", id="default_locks"),
    ],
)
def test_random_calls(config, locks, upstream_module, tmp_path):
    arguments = [tmp_path / "work", upstream_module, locks, *map(str, (stress_seed(13), FIRST_CALL, CALLS))]
    output = run([sys.executable, SCRIPTS / "fuzz_worker.py", *arguments], env=worker_env(config=config), timeout=3600)
    *differences, compared = output.splitlines()
    assert not differences, "\n".join(differences[:200])
    print(f"compared {compared} of {CALLS} calls")
    assert int(compared) >= MIN_COMPARED * CALLS
