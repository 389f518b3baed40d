"""Random calls on our module and on the original: every answer is equal, but for the rules of fuzz_allowed.json.

RAGFS_STRESS_SEED repeats a run. Of each hundred calls, which begin on empty mounts, the first difference alone counts.
"""

import json
import os
import re
import sys
from pathlib import Path

import pytest

from fuzz_worker import LENGTH
from support import FULL, run, stress_seed
from workers import EMBEDDED, HERE, OURS, worker_env

pytestmark = pytest.mark.integration

CALLS = int(os.environ.get("RAGFS_FUZZ_CALLS", "200000" if FULL else "5000"))
LEAST_COMPARED = 0.6  # of the calls; the others come after a difference


def answers(work: Path, seed: int, module: Path, config: str = "") -> list[dict]:
    output = run(
        [sys.executable, HERE / "fuzz_worker.py", work, str(seed), str(CALLS)],
        env=worker_env(module, config),
        timeout=1800,
    )
    return [json.loads(line) for line in output.splitlines()]


def comparable(answer: dict) -> dict:
    return {"error": "TypeError"} if answer.get("error") == "TypeError" else answer


def shown(answer: dict) -> str:
    return f"{answer['error']}: {answer['message']}" if "error" in answer else f"ok {json.dumps(answer['ok'])}"


def is_allowed(rules: list[dict], call: dict, theirs: dict, ours: dict) -> bool:
    """A rule is the method, a pattern of the call, and patterns of both whole answers; `ours` may refer to a group."""
    return any(re.fullmatch(rule["method"], call["name"]) and re.search(rule.get("call", ""), call["call"]) and
               re.fullmatch(f"(?:{rule['theirs']})\n(?:{rule['ours']})", f"{shown(theirs)}\n{shown(ours)}", re.DOTALL)
               for rule in rules)


@pytest.mark.parametrize("config", ["", EMBEDDED], ids=["no_cache", "embedded_cache"])
def test_random_calls(config, theirs, tmp_path):
    seed = stress_seed(default=13)
    rules = json.loads((HERE / "fuzz_allowed.json").read_text())
    actual, expected = answers(tmp_path / "ours", seed, OURS, config), answers(tmp_path / "theirs", seed, theirs)
    assert len(actual) == len(expected) == CALLS
    differs = -1  # the hundred that has differed
    compared = 0
    for mine, other in zip(actual, expected):
        if mine["n"] // LENGTH == differs:
            continue
        compared += 1
        if comparable(mine["answer"]) == comparable(other["answer"]):
            continue
        differs = mine["n"] // LENGTH
        assert is_allowed(rules, mine, other["answer"], mine["answer"]), f"ours: {mine}\ntheirs: {other}"
    print(f"compared {compared} of {CALLS} calls")
    assert compared >= LEAST_COMPARED * CALLS, f"of {CALLS} calls only {compared} were compared"
