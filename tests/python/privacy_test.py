"""PrivacyMatcher and PrivacyExtractor are those of the installed OpenViking."""

import pytest

from harness.workers import run_python

CALLS = """
from harness import stand_in
stand_in.install()
stand_in.lend()
from ragfs_python import PrivacyExtractor, PrivacyMatcher
assert PrivacyExtractor().extract("use token=abc") == [(10, 13, "token")]
print(PrivacyMatcher({"alice": ["{{ov_privacy:alice:name}}"]}).sanitize("for alice")[0])
"""


@pytest.mark.integration
def test_secrets_are_found_and_replaced():
    assert run_python("-c", CALLS) == "for {{ov_privacy:alice:name}}"
