"""git_diff_text returns upstream's output, and keeps its limits on time and size."""

import json
import random
import re
from pathlib import Path

import pytest

from harness.support import stress_seed
from harness.workers import OURS, run_python

WORKER = """
import json, sys, time
from harness.git_client import RAGFSBindingClient
client = RAGFSBindingClient()
def diff(before, after, options={}):
    start = time.process_time()
    try:
        text = client.git_diff_text(before=before, after=after, **{"fromfile": "A", "tofile": "B", **options})
    except Exception as error:
        text = f"{type(error).__name__}: {error}"
    return text, time.process_time() - start
diff("a", "b")
print(json.dumps([diff(*case) for case in json.load(sys.stdin)]))
"""
LINE = re.compile(r"[^\r\n]*(?:\r\n|\r|\n)|[^\r\n]+")
NO_TIMEOUT = {"timeout_ms": 2**64 - 1}


def timed_diffs(cases: list, module: Path = OURS) -> list:
    return json.loads(run_python("-c", WORKER, stdin=json.dumps(cases), module=module))


def diffs(cases: list, module: Path = OURS) -> list[str]:
    return [text for text, _ in timed_diffs(cases, module)]


def patched(before: str, diff: str) -> str:
    """Applies `diff`, checking its line numbers and its context."""
    old, new, used = LINE.findall(before), [], 0
    for line in LINE.findall(diff)[2:]:
        if header := re.fullmatch(r"@@ -(\d+)(,\d+)? \+(\d+)(,\d+)? @@\n", line):
            start = int(header[1]) - (header[2] != ",0")
            new += old[used:start]
            used = start
            assert len(new) == int(header[3]) - (header[4] != ",0")
            continue
        if line[0] in " -":
            assert line[1:] in (old[used], old[used] + "\n")
            used += 1
        if line[0] in " +":
            new.append(line[1:])
        if line[0] != "\\":
            sign = line[0]
        elif sign != "-":
            new[-1] = new[-1].removesuffix("\n")
    return "".join(new + old[used:])


def changed_lines(diff: str) -> int:
    return sum(line[0] in "+-" for line in LINE.findall(diff)[2:])


def edited_texts(rng: random.Random, lines: int, edits: int, repeated_share: float) -> tuple:
    def line() -> str:
        if rng.random() < repeated_share:
            return rng.choice(["\n", "\n", "---\n"])
        ending = rng.choice(["\n", "\n", "\r\n", "\r"])
        return str(rng.random()) + rng.choice(["", "\0", "\u4e2d\u2028", "\f "]) + ending

    before = [line() for _ in range(lines)]
    after = before.copy()
    for _ in range(edits):
        at = rng.randint(0, len(after))
        after[at : at + rng.randrange(4)] = [line() for _ in range(rng.randrange(4))]
    return "".join(before) + rng.choice(["", "end"]), "".join(after) + rng.choice(["", "end", "other"]), NO_TIMEOUT


def generated_cases(repeated_share: float) -> list:
    rng = random.Random(stress_seed(1))
    return [edited_texts(rng, rng.randrange(50), rng.randrange(5), repeated_share) for _ in range(300)] + [
        edited_texts(rng, 6000, edits, repeated_share) for edits in (1, 200)
    ]


def test_missing_final_newline_and_output_limit():
    missing = "\n\\ No newline at end of file\n"
    text = f"--- A\n+++ B\n@@ -1 +1 @@\n-old{missing}+new{missing}"
    assert diffs([("old", "new", {"max_output_bytes": len(text) - less}) for less in (0, 1)]) == [
        text,
        f"AGFSResourceExhaustedError: snapshot diff output size limit exceeded ({len(text) - 1} bytes)",
    ]


@pytest.mark.seeded
def test_large_texts_are_compared_in_parts():
    lines = [f"line {i}\n" for i in range(20_000)]
    moved = [lines[9000], *lines[:9000], *(f"new {i}\n" for i in range(5000)), *lines[9001:-1]]
    cases = [("".join(lines), "".join(moved), NO_TIMEOUT), edited_texts(random.Random(stress_seed(2)), 6000, 20, 1.0)]
    results = diffs(cases)
    assert [patched(before, diff) for (before, *_), diff in zip(cases, results)] == [case[1] for case in cases]
    assert changed_lines(results[0]) == 5003


@pytest.mark.seeded
def test_timeout_gives_a_longer_but_correct_diff():
    rng = random.Random(stress_seed(3))
    before, after = ("".join(f"{rng.randrange(400)}\n" for _ in range(50_000)) for _ in range(2))
    (full, full_seconds), (cut, cut_seconds) = timed_diffs(
        [(before, after, NO_TIMEOUT), (before, after, {"timeout_ms": 20})]
    )
    assert patched(before, full) == patched(before, cut) == after
    assert changed_lines(cut) > changed_lines(full) and cut_seconds < full_seconds / 2


@pytest.mark.integration
def test_output_equals_upstreams(upstream_module):
    cases = generated_cases(repeated_share=0)
    cases += [(before, after) for before in ("", "a", "a\n", "a\r") for after in ("", "a", "\n", "b\r\n")]
    cases += [
        ("a\n", "b\n", {name: value})
        for name in ("timeout_ms", "max_output_bytes", "fromfile")
        for value in (0, 29, 30, -1, None, True, 2**64, 1.0, "", "\udc80")
    ]
    assert diffs(cases) == diffs(cases, upstream_module)


@pytest.mark.integration
def test_repeated_lines_give_a_diff_as_short_as_upstreams(upstream_module):
    """Several shortest diffs exist then, and the modules may choose different ones."""
    cases = generated_cases(repeated_share=0.4)
    for (before, after, _), ours, upstreams in zip(cases, diffs(cases), diffs(cases, upstream_module), strict=True):
        assert patched(before, ours) == after
        assert changed_lines(ours) <= changed_lines(upstreams)
