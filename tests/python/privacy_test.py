"""PrivacyMatcher and PrivacyExtractor give upstream's results on random texts built from the rules' keywords."""

import json
import sys

import pytest

from harness.support import FULL, run, stress_seed
from harness.workers import OURS, SCRIPTS, run_python, worker_env

TEXTS = 400_000 if FULL else 20_000


@pytest.mark.integration
def test_privacy_matches_upstream(upstream_module):
    command = [sys.executable, SCRIPTS / "privacy_worker.py", str(stress_seed(default=7)), str(TEXTS)]
    actual, expected = (
        run(command, env=worker_env(module), timeout=1800).splitlines() for module in (OURS, upstream_module)
    )
    assert len(actual) == len(expected) == TEXTS
    different = [
        f"{a[0]!r}: ours {a[1]}, upstream {b[1]}"
        for mine, other in zip(actual, expected)
        if mine != other
        for a, b in zip(json.loads(mine), json.loads(other), strict=True)
        if a != b
    ]
    assert not different, "\n".join(sorted(different, key=len)[:20])


CALLS = r"""
from harness import stand_in
stand_in.install()
import ragfs_python
extract = ragfs_python.PrivacyExtractor().extract
matcher = ragfs_python.PrivacyMatcher({"alice": ["{{ov_privacy:alice:name}}"]})
once = matcher.sanitize("alice and alice")[0]
assert matcher.sanitize(once) == (once, [], [])
# OpenViking also restores the second form, which upstream's extractor takes for a secret.
for reference in ("{{ov_privacy:alice:key}}", "{{ ov_privacy:alice:key }}"):
    assert extract(reference, "password") == extract(f'token="{reference}"') == extract(f"--token {reference}") == []
assert extract("```\n`\n```\nuse `token=abc`") == [(21, 24, "token")]
# Texts that invite quadratic time.
for part in ("-u.", "**a ", "token=[", "{{ov_privacy:", "`` ` ", "token=${", "```\n~~~\n", 'Authorization:"Basic '):
    extract(part * 50_000)
print("done")
"""


def test_references_and_delimiters_are_not_secrets():
    assert run_python("-c", CALLS) == "done"


NESTED_QUOTING = r"""
import ragfs_python
def secrets(text):
    return [text[begin:end] for begin, end, _ in ragfs_python.PrivacyExtractor().extract(text)]
assert secrets("Authorization: 'Basic first token=second'") == ["first", "second"]
assert secrets(r'{"command": "login --token \"one\\\" two\" --verbose"}') == [r'one\\\" two']
assert secrets(r'{"command": "login --token \"one\"\\ two"}') == [r'\"one\"\\ two']
assert secrets(r'{"command": "login --token \"one\\\\\" --password \"two three\""}') == [r"one\\\\", "two three"]
print("done")
"""


def test_secrets_in_nested_quotes_are_found_whole():
    assert run_python("-c", NESTED_QUOTING) == "done"


COMMON_PREFIXES = r"""
import ragfs_python
for secrets in (["\u5bc6\u78011", "\u5bc6\u78012"], ["\u4e2d", "\u4e01"], ["cl\u00e9", "cl\u00e9s"], ["\0a", "\0b"]):
    matcher = ragfs_python.PrivacyMatcher({secret: [f"R{number}"] for number, secret in enumerate(secrets)})
    assert matcher.sanitize(" ".join(secrets))[0] == "R0 R1", ascii(secrets)
print("done")
"""


def test_secrets_with_a_common_non_ascii_prefix_are_replaced():
    assert run_python("-c", COMMON_PREFIXES) == "done"


ANY_LENGTH = r"""
import random, re, sys
import ragfs_python
rng = random.Random(int(sys.argv[1]))
for _ in range(600):
    letters, shortest = rng.choice(["ab", "abcdefgh", "a\0\u00e9\u4e2d\U0001f600"]), rng.randint(1, rng.choice([5, 45]))
    def word(least, most):
        return "".join(rng.choices(letters, k=rng.randint(least, most)))
    secrets = [word(shortest, shortest + 9) for _ in range(rng.choice([1, 2, 5, 20, 40]))]
    secrets += [rng.choice(secrets) + word(1, 3) for _ in range(rng.randint(0, 3))]
    parts = [*secrets, *(secret[:-1] for secret in secrets), word(0, 5), word(0, 200), " " * rng.randint(0, 300)]
    text = "".join(rng.choices(parts, k=rng.randint(0, 12)))
    references = {secret: [f"R{number}"] for number, secret in enumerate(secrets)}
    pattern = re.compile("|".join(map(re.escape, sorted(references, key=len, reverse=True))))
    hits = [(*match.span(), references[match[0]][0]) for match in pattern.finditer(text)]
    expected = (pattern.sub(lambda match: references[match[0]][0], text), hits, [])
    assert ragfs_python.PrivacyMatcher(references).sanitize(text) == expected, ascii((secrets, text))
print("done")
"""


@pytest.mark.seeded
def test_secrets_of_any_length_are_found_at_any_offset():
    assert run_python("-c", ANY_LENGTH, str(stress_seed(default=7))) == "done"
