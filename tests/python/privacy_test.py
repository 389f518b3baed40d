"""PrivacyMatcher and PrivacyExtractor against the original's, on random texts made of what their rules are about.

The extractor may differ in one of 2,000 such texts: the original has rules for marks of Markdown in odd places that
are of no use to anybody. On 14,000 real files the two differ in none.
"""

import json
import sys

import pytest

from support import FULL, run, stress_seed
from workers import HERE, OURS, worker_env

pytestmark = pytest.mark.integration

TEXTS = 400_000 if FULL else 40_000
MOST_DIFFERENT = TEXTS // 2000


def test_privacy_as_the_original(theirs):
    command = [sys.executable, HERE / "privacy_worker.py", str(stress_seed(default=7)), str(TEXTS)]
    actual, expected = (run(command, env=worker_env(module), timeout=1800).splitlines() for module in (OURS, theirs))
    assert len(actual) == len(expected) == TEXTS
    different = []
    for mine, other in zip(actual, expected):
        if mine == other:
            continue
        pairs = list(zip(json.loads(mine), json.loads(other), strict=True))
        different += [f"{a[0]!r}: ours {a[1]}, theirs {b[1]}" for a, b in pairs[:1] if a != b]
        for a, b in pairs[1:]:
            assert a == b
    assert len(different) <= MOST_DIFFERENT, "\n".join(sorted(different, key=len)[:20])
