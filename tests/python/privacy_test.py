"""Compares PrivacyMatcher and PrivacyExtractor with upstream's on random texts built from the rules' keywords.

The extractor may differ on one text in 2,000, because upstream treats misplaced Markdown delimiters differently. The
two agreed on all of 14,000 real files.
"""

import json
import sys

import pytest

from support import FULL, run, stress_seed
from workers import HERE, OURS, worker_env

pytestmark = pytest.mark.integration

TEXTS = 400_000 if FULL else 40_000
MAX_DIFFERENT = TEXTS // 2000


def test_privacy_matches_upstream(upstream_module):
    command = [sys.executable, HERE / "privacy_worker.py", str(stress_seed(default=7)), str(TEXTS)]
    actual, expected = (run(command, env=worker_env(module), timeout=1800).splitlines()
                        for module in (OURS, upstream_module))
    assert len(actual) == len(expected) == TEXTS
    different = []
    for mine, other in zip(actual, expected):
        if mine == other:
            continue
        pairs = list(zip(json.loads(mine), json.loads(other), strict=True))
        different += [f"{a[0]!r}: ours {a[1]}, upstream {b[1]}" for a, b in pairs[:1] if a != b]
        for a, b in pairs[1:]:
            assert a == b
    assert len(different) <= MAX_DIFFERENT, "\n".join(sorted(different, key=len)[:20])
