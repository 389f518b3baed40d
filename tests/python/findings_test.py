"""The original's findings by their row, on our module: cache embedded (findings.py), in Redis (findings_redis.py)."""

import re

import pytest

from workers import EMBEDDED, HERE, run_script

# As they are named where they were found; u is a user's file with the name of a lock. Two findings have no letter, and
# tests of their own: encryption with a cache (encryption_test.py), answers that a cache changed (module_test.py).
ROWS = "a1 a2 a3 a4 a5 b1 b2 b3 b4 b5 c d e f1 f2 f3 f4 f5 f7 f8 g h i j l m n s0 s1 s2 s3 s4 u".split()
WITHOUT_CACHE = {"s0"}


def findings(script: str) -> list[str]:
    return re.findall(r"^def ([a-z]\d?_\w+)\(root: Path", (HERE / script).read_text(), re.MULTILINE)


def row(finding: str) -> str:
    return finding.split("_")[0]


@pytest.mark.parametrize("finding", findings("findings.py"))
def test_embedded(finding):
    run_script("findings.py", row(finding), config="" if row(finding) in WITHOUT_CACHE else EMBEDDED)


@pytest.mark.parametrize("finding", findings("findings_redis.py"))
def test_redis(finding):
    run_script("findings_redis.py", row(finding))


def test_every_finding_has_a_test():
    assert sorted(map(row, findings("findings.py") + findings("findings_redis.py"))) == ROWS
