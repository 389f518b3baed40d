"""Runs the regression tests for upstream's bugs, with the embedded cache and with Redis."""

import re

import pytest

from harness.workers import EMBEDDED, NO_CACHE, SCRIPTS, run_script

# The IDs of the bugs. Two more bugs have no ID and are tested elsewhere: encryption with a cache (encryption_test.py),
# and results that differ when the cache is on (module_test.py).
BUG_IDS = "a1 a2 a3 a4 a5 b1 b2 b3 b4 b5 c d e f1 f2 f3 f4 f5 f7 f8 g h i j l m n s0 s1 s2 s3 s4 u".split()
WITHOUT_CACHE = {"s0"}
LEVEL_FULL = {"s0", "s1", "s3"}  # s2 and s4 are the same stress test with two clients


def cases_in(script: str) -> list[str]:
    return re.findall(r"^def ([a-z]\d?_\w+)\(root: Path", (SCRIPTS / script).read_text(), re.MULTILINE)


def bug_id(case: str) -> str:
    return case.split("_")[0]


def with_level(case: str):
    return pytest.param(case, marks=pytest.mark.full if bug_id(case) in LEVEL_FULL else ())


@pytest.mark.parametrize("case", [with_level(case) for case in cases_in("upstream_bugs.py")])
def test_embedded(case):
    run_script("upstream_bugs.py", bug_id(case), config=NO_CACHE if bug_id(case) in WITHOUT_CACHE else EMBEDDED)


@pytest.mark.parametrize("case", [with_level(case) for case in cases_in("upstream_bugs_redis.py")])
def test_redis(case):
    run_script("upstream_bugs_redis.py", bug_id(case))


def test_every_bug_has_a_test():
    assert sorted(map(bug_id, cases_in("upstream_bugs.py") + cases_in("upstream_bugs_redis.py"))) == BUG_IDS
