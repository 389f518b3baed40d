"""Rules about the text of single files: banned constructs, deferred work, and paths of one machine."""

import re

import source
from banned import BANNED, OWNED_NEW


def check_needed(table: str, entries: dict, needed: set) -> None:
    for name in entries:
        assert name in needed, f"tests/tidy/allowed.py {table}: {name} no longer needs an exception"


def blank(match: re.Match) -> str:
    return source.blank(match.group(0))


def test_banned_words():
    problems = []
    codes = {name: OWNED_NEW.sub(blank, source.code(name)) for name in source.cpp()}
    for keyword, pattern, why, allow, where in BANNED:
        needed = set()
        for name, code in codes.items():
            if not re.search(keyword, code) or not re.fullmatch(where, name):
                continue
            for match in re.finditer(pattern, code):
                needed.add(name)
                if name not in allow:
                    problems.append(f"{name}:{source.line_of(code, match.start())}: {match.group(0)}: {why}")
        if isinstance(allow, dict):
            check_needed(f"({keyword})", allow, needed)
    assert not problems, "\n".join(problems)


def test_no_deferred_work_comments():
    """Unfinished work belongs in the issue tracker."""
    problems = []
    words = re.compile(r"\b(" + "|".join(["TO" + "DO", "FIX" + "ME", "X" + "XX", "HA" + "CK"]) + r")\b")
    for name in source.cpp() + source.scripts() + source.matching(".md", ".cmake", "CMakeLists.txt"):
        for number, line in enumerate(source.lines(name), 1):
            found = words.search(line)
            if found:
                problems.append(f"{name}:{number}: {found.group(0)}: finish the work or remove the comment")
    assert not problems, "\n".join(problems)


def test_no_machine_paths():
    """No file contains the path of a checkout or home directory. Tests may use the fictitious user "me"."""
    problems = []
    places = re.compile(r"(?<![\w.$}~/-])/(?:" + "|".join(["wo" + "rk", "ro" + "ot", "ho" + "me(?!/me\\b)"]) + r")/\w")
    for name in source.text_files():
        for number, line in enumerate(source.lines(name), 1):
            found = places.search(line)
            if found:
                problems.append(f"{name}:{number}: absolute path {line[found.start() : found.start() + 40]!r}")
    assert not problems, "\n".join(problems)
