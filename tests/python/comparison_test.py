"""What the module decides for each kind of change in an untested OpenViking. versions_test.py starts whole servers."""

import pytest

from harness import upstream
from harness.workers import run_script

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(
    "scenario", ["formats", "missing_members", "all_calls_are_compared", "main_branch", "settings", "metrics"]
)
def test_scenario(scenario):
    run_script("comparison_worker.py", scenario, upstream.package())
