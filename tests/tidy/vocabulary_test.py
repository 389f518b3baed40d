"""Rejects non-standard terms in file names, identifiers, comments and documentation."""

import re

import source

# Regular expression -> the standard term. Each is matched against whole words, after identifiers have been split into
# lower-case words. Words that also have an ordinary meaning, such as "life" or "turn", are left to review.
TERMS = {
    r"settlers?": "invalidation worker",
    r"keepers?": "owner",
    r"lanes?": "executor, session or shard",
    r"deaths": "pending tombstones",
    r"lock ?book": "lease manager",
    r"k most": "kMax",
    r"(owe|owes|owed)": "pending",
    r"glance": "peek",
    r"mended": "fixed",
    r"plug-ins?": "plugin",
    r"the original(?='s|[.,;:)]| (is|was|has|had|does|did|would|can|cannot|and|in|with)\b)": "upstream RAGFS",
}
ANY_TERM = re.compile(r"\b(?:" + "|".join(TERMS) + r")\b")
# Only the identifier is rejected: "at once" is ordinary English in a sentence.
AT_ONCE = re.compile(r"_at_once(?![a-z])")
EXEMPT = ("CHANGELOG.md", "LICENSE", "tests/tidy/vocabulary_test.py")


def find_terms(text: str) -> list[tuple[int, str]]:
    """Returns (line number, advice) for each non-standard term in `text`."""
    found = [(source.line_of(text, match.start()), "_at_once: use try_ or nonblocking")
             for match in AT_ONCE.finditer(text)]
    words = re.sub(r"([A-Z])(?<=[a-z0-9][A-Z])", r" \1", text).replace("_", " ").lower()
    for match in ANY_TERM.finditer(words):
        term = next(term for pattern, term in TERMS.items() if re.compile(pattern).match(words, match.start()))
        found.append((source.line_of(words, match.start()), f"{match.group(0)}: use {term}"))
    return found


def test_standard_terms():
    problems = []
    for name in source.text_files():
        if name not in EXEMPT:
            problems += [f"{name}: in the file name: {advice}" for _, advice in find_terms(name)]
            problems += [f"{name}:{line}: {advice}" for line, advice in find_terms(source.text(name))]
    assert not problems, "\n".join(problems)


def test_detector():
    for text in ("ReadLane lane;", "kMostKeys", "read_at_once()", "LockBook", "// as the original does", "deaths_",
                 "the Settler", "the original's"):
        assert find_terms(text), text
    for text in ("a plane", "at most two at once", "kMaxKeys", "the original file", "the lowest", "recommended"):
        assert not find_terms(text), text
