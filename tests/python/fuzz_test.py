"""Differential fuzzing against upstream: all results must be equal, except as fuzz_allowed.json permits.

Calls come in rounds that start on empty mounts. The rest of a round is skipped after its first difference.

The seed is fixed, also in a full run; RAGFS_STRESS_SEED sets another. A new seed usually finds a few calls that are
invalid in two ways, for which the modules report different errors. Review those, and add them to fuzz_allowed.json.
"""

import json
import os
import re
import sys
from pathlib import Path

import pytest

from fuzz_worker import ROUND_LENGTH
from support import FULL, run
from workers import EMBEDDED, HERE, NO_CACHE, OURS, worker_env

pytestmark = pytest.mark.integration

CALLS = int(os.environ.get("RAGFS_FUZZ_CALLS", "200000" if FULL else "5000"))
SEED = int(os.environ.get("RAGFS_STRESS_SEED", "0")) or 13
MIN_COMPARED = 0.55 if FULL else 0.6  # fraction of the calls; the rest follow a difference in their round


def run_calls(work: Path, seed: int, module: Path, config: str = "") -> list[dict]:
    output = run(
        [sys.executable, HERE / "fuzz_worker.py", work, str(seed), str(CALLS)],
        env=worker_env(module, config),
        timeout=1800,
    )
    return [json.loads(line) for line in output.splitlines()]


def comparable(result: dict) -> dict:
    return {"error": "TypeError"} if result.get("error") == "TypeError" else result


def describe(result: dict) -> str:
    return f"{result['error']}: {result['message']}" if "error" in result else f"ok {json.dumps(result['ok'])}"


def is_allowed(rules: list[dict], call: dict, expected: dict, actual: dict) -> bool:
    """A rule has patterns for the method, the call and both results. `ours` may refer to a group of `upstream`."""
    both = f"{describe(expected)}\n{describe(actual)}"
    return any(re.fullmatch(rule["method"], call["name"]) and re.search(rule.get("call", ""), call["call"]) and
               re.fullmatch(f"(?:{rule['upstream']})\n(?:{rule['ours']})", both, re.DOTALL)
               for rule in rules)


@pytest.mark.parametrize("config", [NO_CACHE, EMBEDDED], ids=["no_cache", "embedded_cache"])
def test_random_calls(config, upstream_module, tmp_path):
    rules = json.loads((HERE / "fuzz_allowed.json").read_text())
    actual = run_calls(tmp_path / "ours", SEED, OURS, config)
    expected = run_calls(tmp_path / "upstream", SEED, upstream_module)
    assert len(actual) == len(expected) == CALLS
    diverged_round = -1  # the last round that had a difference
    compared = 0
    differences = []
    for mine, other in zip(actual, expected):
        if mine["n"] // ROUND_LENGTH == diverged_round:
            continue
        compared += 1
        if mine["name"].endswith("_batch") and "failed to create lock dir" in describe(other["result"]):
            diverged_round = mine["n"] // ROUND_LENGTH  # the modules leave different empty directories behind
        if comparable(mine["result"]) == comparable(other["result"]):
            continue
        diverged_round = mine["n"] // ROUND_LENGTH
        if not is_allowed(rules, mine, other["result"], mine["result"]):
            differences.append(f"ours: {mine}\nupstream: {other}")
    assert not differences, "\n".join([f"RAGFS_STRESS_SEED={SEED}", *differences[:50]])
    print(f"compared {compared} of {CALLS} calls")
    assert compared >= MIN_COMPARED * CALLS, f"of {CALLS} calls only {compared} were compared"
