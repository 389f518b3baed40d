"""Rules for the Python code of tests, benchmarks and demos: what they share is in the package tests/harness."""

import re
from pathlib import Path

import pytest

import allowed
import source

HARNESS_MODULES = "|".join(Path(name).stem for name in source.matching(".py") if name.startswith("tests/harness/"))
# Rule: the pattern, a line that breaks the rule, the advice, and the exempt files. The patterns also find the code in
# strings, which child processes run.
RULES = {
    "test_file_import": (
        r"^ *(from|import) \w+_test\b",
        "from api_test import call",
        "move the shared code to tests/harness, or to a module of this folder",
        {},
    ),
    "harness_import": (
        rf"^ *(from ({HARNESS_MODULES}) import |import ({HARNESS_MODULES})$)",
        "from support import run",
        "import this module from the package harness",
        {},
    ),
    "search_path": (
        r"\bsys\.path\b",
        "sys.path.append(folder)",
        "import from the package harness",
        allowed.SEARCH_PATH,
    ),
    "own_server": (
        r'"--json",\s*"serve"',
        '[program, "--json", "serve"]',
        "use Server of harness.server",
        {"tests/harness/server.py": "is that server"},
    ),
    "own_command": (
        r"^def ragfs\(",
        "def ragfs(*arguments):",
        "use harness.command",
        {"tests/harness/command.py": "is that command"},
    ),
    "program_path": (
        r'\bBUILD( / "|\}/)ragfs[" ]',
        '[BUILD / "ragfs", "ls"]',
        "use ragfs() or PROGRAM of harness.command",
        {"tests/harness/command.py": "defines that constant"},
    ),
    "own_proxy": (
        r"\bdo_(PUT|DELETE)\b",
        "do_GET = do_PUT = forward",
        "use S3Proxy or endpoint() of harness.s3_proxy",
        {"tests/harness/s3_proxy.py": "is that proxy"},
    ),
    "pasted_yaml": (
        r"""["'](storage|python|log):( ?["'{]|\\n| *$)|- \{\{?path: """,
        'mounts="      - {path: /m, type: memfs}"',
        "pass the configuration as data; see harness.config",
        allowed.YAML_TEXT,
    ),
}


@pytest.mark.parametrize("rule", RULES)
def test_rule(rule):
    text, example, advice, exempt = RULES[rule]
    pattern = re.compile(text, re.MULTILINE)
    assert pattern.search(example)
    found = {
        name: match
        for name in source.matching(".py")
        if name.startswith(("tests/", "bench/", "tools/")) and name != "tests/tidy/harness_test.py"
        if (match := pattern.search(source.text(name)))
    }
    problems = [
        f"{name}:{source.line_of(match.string, match.start())}: {advice}"
        for name, match in found.items()
        if name not in exempt
    ]
    problems += [f"{name} no longer needs an exception" for name in exempt if name not in found]
    assert not problems, "\n".join(problems)
