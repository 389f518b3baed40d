"""Differential fuzzing against upstream: all results must be equal, except as fuzz_allowed.json permits.

Calls come in rounds that start on empty mounts. If a permitted difference leaves a client in another state than
upstream's, the rest of its round is skipped.

CI takes a new seed for each commit, so a failure may be older than that commit. Fix the difference, or add it to
fuzz_allowed.json if it is harmless, such as the error for a call that is invalid in two ways.
A full run keeps its seeds, because most new seeds find a harmless difference at that length. To explore further, set
RAGFS_STRESS_SEED and RAGFS_FUZZ_CALLS.
"""

import json
import os
import re
import sys
from pathlib import Path

import pytest

from harness.support import FULL, run, stress_seed
from harness.workers import EMBEDDED, NO_CACHE, OURS, SCRIPTS, worker_env

pytestmark = pytest.mark.integration

CALLS = int(os.environ.get("RAGFS_FUZZ_CALLS", "200000" if FULL else "5000"))
MIN_COMPARED = 0.85  # fraction of the calls


def run_calls(work: Path, seed: int, locks: str, module: Path, config: dict | None = None) -> list[dict]:
    output = run(
        [sys.executable, SCRIPTS / "fuzz_worker.py", work, str(seed), str(CALLS), locks],
        env=worker_env(module, config),
        timeout=1800,
    )
    return [json.loads(line) for line in output.splitlines()]


def comparable(result: dict) -> dict:
    return {"error": "TypeError"} if result.get("error") == "TypeError" else result


def describe(result: dict) -> str:
    return f"{result['error']}: {result['message']}" if "error" in result else f"ok {json.dumps(result['ok'])}"


def is_allowed(rules: list[dict], call: dict, actual: dict, has_moved: bool) -> bool:
    """Whether our result `actual` may differ from that of upstream's `call`.

    A rule has patterns for the method, the call and both results. `ours` may refer to a group of `upstream`.
    `needs` names a further condition.
    """
    both = f"{describe(call['result'])}\n{describe(actual)}"
    entries, leases = call["state"]
    files = [path.replace("one/", "/local/", 1) for path, size in entries if size is not True]
    conditions = {
        "lease": leases,
        "earlier move": has_moved,
        "lease and a file as ancestor": leases and any(f"'{file}/" in call["call"] for file in files),
    }
    return any(
        re.fullmatch(rule["method"], call["name"])
        and re.search(rule.get("call", ""), call["call"])
        and re.fullmatch(f"(?:{rule['upstream']})\n(?:{rule['ours']})", both, re.DOTALL)
        for rule in rules
        if "needs" not in rule or conditions[rule["needs"]]
    )


@pytest.mark.parametrize(
    "config, locks, full_seed",
    [
        pytest.param(NO_CACHE, "memory", 679542526, id="no_cache", marks=pytest.mark.full),
        pytest.param(EMBEDDED, "memory", 508894049, id="embedded_cache", marks=pytest.mark.full),
        pytest.param(EMBEDDED, "filesystem", 1460394955, id="default_locks"),
    ],
)
def test_random_calls(config, locks, full_seed, upstream_module, tmp_path):
    rules = [
        rule for rule in json.loads((SCRIPTS / "fuzz_allowed.json").read_text()) if rule.get("locks", locks) == locks
    ]
    seed = full_seed if FULL else stress_seed(13)
    actual = run_calls(tmp_path / "ours", seed, locks, OURS, config)
    expected = run_calls(tmp_path / "upstream", seed, locks, upstream_module)
    assert len(actual) == len(expected) == CALLS
    diverged, moved = set(), set()  # clients
    compared = 0
    differences = []
    for mine, other in zip(actual, expected):
        if mine["client"] in diverged:
            continue
        compared += 1
        is_equal = comparable(mine["result"]) == comparable(other["result"])
        # After a failed batch, the modules leave different empty directories behind.
        failed_batch = mine["name"].endswith("_batch") and "error" in other["result"]
        if (failed_batch or not is_equal) and mine["state"] != other["state"]:
            diverged.add(mine["client"])
        if not is_equal and not is_allowed(rules, other, mine["result"], mine["client"] in moved):
            differences.append(
                f"{mine['n']}: {mine['call']}\n  ours: {describe(mine['result'])}\n"
                f"  upstream: {describe(other['result'])}"
            )
        if other["result"] == {"ok": {"message": "renamed"}}:
            moved.add(mine["client"])
    assert not differences, "\n".join(differences[:50])
    print(f"compared {compared} of {CALLS} calls")
    assert compared >= MIN_COMPARED * CALLS, f"of {CALLS} calls only {compared} were compared"
