"""grep has the syntax and the Unicode rules of Rust's `regex`: fixed cases, and generated ones against its users."""

import json
import random
import subprocess

import pytest

from harness.command import try_ragfs
from harness.server import Server
from harness.support import FULL, stress_seed
from harness.workers import OURS, run_python

# Prints the numbers of the matching lines for each pattern, or the error.
SEARCH = """
import json, sys
from harness import stand_in
stand_in.install()
import ragfs_python
client = ragfs_python.RAGFSBindingClient()
client.mount("memfs", "/m", {})
lines, patterns = json.load(sys.stdin)
client.write("/m/f", "".join(line + "\\n" for line in lines).encode())
def search(pattern):
    try:
        return [match["line"] for match in client.grep("/m/f", pattern)["matches"]]
    except stand_in.pyagfs().AGFSInvalidOperationError as error:
        return str(error)
print(json.dumps([search(pattern) for pattern in patterns]))
"""

# A pattern, a line that it matches, and one that it does not.
CASES = [
    (r"\w+算法", "排序算法", "，算法"),
    (r"\bмир\b", "и мир тут", "мирный"),
    (r"[\u4e00-\u9fa5]", "缓存", "cache"),
    (r"\p{Script=Han}", "缓存", "。"),
    (r"\p{scx=Han}", "。", "."),
    (r"[a-z&&[^c]]", "b", "c"),
    (r"\d", "٣", "三"),
    (r"a\sb", "a\u3000b", "a\u200bb"),
    (r"^\w+$", "हिन्दी", "½"),
    (r"\bAPI\b", "用 API。", "用API调"),
    (r"\B", "中文", "中"),
    (r"\<é", "un été", "café"),
    (r"é\>", "café", "cafés"),
    (r"(?i)ΟΔΟΣ", "οδος", "odos"),
    (r"(?i)[^k]", "x", "\u212a"),
    (r"(?-u:\b)API", "用API", "xAPI"),
    (r"[[:alpha:]]", "e", "é"),
    (r"\p{Emoji}", "😀", "x"),
    (r"^(a|[Aa])$", "A", "b"),
    (r"[\w--\d]", "字", "３"),
    (r"(?x) a \  b # c", "a b", "ab"),
    (r"^.{1200,}$", "字" * 1200, "字" * 1199),
    (r"^(x{40}){30,31}$", "x" * 1240, "x" * 1280),
    (r"\p{Age=V6_0}", "₹", "₿"),
    (r"a++a", "aa", "a"),
    (r"^\w$", "\U0002ebf0", "\U0002ee5e"),
    (r"a\b", "a\U0001fae9", "a\u1c89"),
    (r"^\d$", "\U00010d40", "\U00010d4a"),
    (r"^\p{Han}$", "\U0002ee5d", "\U0002ee5e"),
]
INVALID = [
    "(",
    ")",
    "[a",
    "a{",
    "{a}",
    "a{,2}",
    "*",
    r"(a)\1",
    "(?=a)",
    "(?<!a)",
    r"\Qa\E",
    r"\p{Nope}",
    r"\ud800",
    "[z-a]",
    r"[\w-a]",
    r"(?-u:\xff)",
    r"\b(?-u:\b)",
    "(?mR)^",
    "(" * 9999,
    "[" * 9999,
    "a" + "+" * 9999,
    "((a{999}){999}){999}",
    "a{99999999999}",
    r"\p{Age=x}",
    "\\",
]

ALPHABET = "aabbAkKsS_-1 \t.é\u0301ÉßẞſıİσςΣ\u212aмМ中文算。，\u3000\u00a0٣３½Ⅳⓐのカ한कि\u200d😀𠀀"
CLASSES = r"""\w \W \d \D \s \S \pL \PL \p{Lu} \P{Ll} \p{Han} \p{Greek} \p{sc=Cyrl} \p{scx:Hira} \pN \pP \p{Alphabetic}
              \p{Emoji} \p{is_lower} \x41 \u4e2d \U0001F600 \x{e9}""".split()
RANGES = ["a-z", "A-Z", "а-я", r"\u4e00-\u9fa5", "[:alpha:]", "[:^upper:]", "[:punct:]", "[:word:]"]
ASSERTIONS = ["^", "$", r"\b", r"\b", r"\B"]
NEWER_ASSERTIONS = [r"\<", r"\>", r"\b{start-half}", r"\b{end-half}", r"\A", r"\z"]  # not in ripgrep 13


def search(lines, patterns, module=OURS):
    return json.loads(run_python("-c", SEARCH, module=module, stdin=json.dumps([lines, patterns])))


def grep(root, *arguments):
    return try_ragfs("--root", root, "grep", *arguments)


class Generator(random.Random):
    def lines(self):
        return ["".join(self.choices(ALPHABET, k=self.randrange(1, 7))) for _ in range(150)] + list(ALPHABET)

    def literal(self):
        return self.choice(ALPHABET).replace("-", r"\-").replace(".", r"\.")

    def bracket(self, depth=1):
        def union():
            items = [self.literal(), self.choice(CLASSES), self.choice(RANGES), self.bracket(0) if depth else "a"]
            return "".join(self.sample(items, self.randint(1, 2)))

        operation = self.choice(["&&", "--", "~~"]) + union() if self.random() < 0.3 else ""
        return f"[{self.choice(['', '', '^'])}{union()}{operation}]"

    def pattern(self, assertions, depth=2):
        def item():
            kind = self.randrange(9 if depth else 7)
            if kind == 0:
                return self.choice(assertions)
            if kind < 7:
                atom = self.choice([self.literal()] * 3 + [self.choice(CLASSES), self.bracket(), "."])
            else:
                atom = f"({self.choice(['', '?:', '?i:', '?-i:'])}{self.pattern(assertions, depth - 1)})"
            return atom + self.choice([""] * 8 + ["*", "+", "?", "+?", "{2}", "{1,2}", "{2,}"])

        branches = ("".join(item() for _ in range(self.randint(1, 3))) for _ in range(self.choice([1, 1, 2, 3])))
        return self.choice(["", "", "(?i)"]) + "|".join(branches)


def assert_same(lines, patterns, expected):
    """Compares the patterns that the reference accepts."""
    selective = 0
    for pattern, ours, theirs in zip(patterns, search(lines, patterns), expected):
        if isinstance(theirs, list):
            assert isinstance(ours, list), (pattern, ours)
            assert ours == theirs, (pattern, [(lines[n - 1], n in ours) for n in set(ours) ^ set(theirs)][:5])
            selective += 0 < len(theirs) < len(lines)
    assert selective > len(patterns) / 10


def test_every_interface_follows_unicode():
    lines = [line for _, *pair in CASES for line in pair]
    with Server() as server:
        (server.data / "f").write_text("\n".join(lines))
        for index, ((pattern, *_), found) in enumerate(zip(CASES, search(lines, [case[0] for case in CASES]))):
            assert 2 * index + 1 in found and 2 * index + 2 not in found, pattern
            over_http = server.json("POST", "/api/v1/grep", {"path": "/local/f", "pattern": pattern})[1]
            assert [match["line"] for match in over_http["matches"]] == found, pattern
            assert grep(server.data, pattern, "/f").stdout.count("\n") == len(found), pattern


def test_invalid_and_unsupported_patterns_are_errors():
    for pattern, result in zip(INVALID, search(["a"], INVALID)):
        assert "Invalid regex pattern: " in result, pattern[:40]


def test_windows_of_a_long_line_lose_and_invent_no_match():
    wide = "|q{2000}"  # makes a window about 10,000 bytes
    for filler, first in (("x ", 4940), ("字 ", 1950)):
        lines = [filler * count + "начало" + "ы" * 20 + "конец " + filler * 3000 for count in range(first, first + 60)]
        lines.append("x " * 9000 + "начало" + "ы" * 30_000 + "конец")
        found = search(lines, [pattern + wide for pattern in (r"\bначалоы+конец\b", r"\<н.*ц\>", r"ы\b|\bы|^ы|ы$")])
        assert found == [list(range(1, 62))] * 2 + [[]]


def test_limits_never_change_the_result(tmp_path):
    (tmp_path / "f").write_text("needle\n" + "hay\n" * 1500)
    assert grep(tmp_path, "-A", "99999", "needle").stdout.count("hay") == 1500
    (tmp_path / ".ignore").write_text("#" * (2 << 20) + "\nf\n")
    assert grep(tmp_path, "needle").returncode == 1
    (tmp_path / ".ignore").write_text("other\n" * 10_001 + "f\n")
    assert "too large" in grep(tmp_path, "needle").stderr
    (tmp_path / "f").write_text("x" * (65 << 20) + "needle")
    assert "longer than 64 MiB" in grep(tmp_path, "needle", "/f").stderr


def test_ignore_rules_match_characters(tmp_path):
    for name in ("甲.md", "甲乙.md", "б.txt", "b.txt"):
        (tmp_path / name).write_text("needle")
    (tmp_path / ".ignore").write_text("?.md\n[а-я].txt\n")
    assert [line.split(":")[0] for line in grep(tmp_path, "needle").stdout.split()] == ["/b.txt", "/甲乙.md"]


def test_braces_in_ignore_rules_list_alternatives(tmp_path):
    for name in ("a.md", "b.txt", "c.log", "{a}.md"):
        (tmp_path / name).write_text("needle")
    (tmp_path / ".ignore").write_text("*\n!*.{md,txt}\n\\{a\\}.md\n")
    assert [line.split(":")[0] for line in grep(tmp_path, "needle").stdout.split()] == ["/a.md", "/b.txt"]


SEARCHED_FILES = """
import json, sys
from harness import stand_in
stand_in.install()
import ragfs_python
client = ragfs_python.RAGFSBindingClient()
client.mount("localfs", "/m", {"local_dir": sys.argv[1]})
print(json.dumps(sorted(match["file"] for match in client.grep("/m", "needle", recursive=True)["matches"])))
"""


CHANGED_GLOBAL_RULES = (
    SEARCHED_FILES
    + """
import os, pathlib
pathlib.Path("~/excludes").expanduser().write_text("/anchored\\nr/space\\n/a.gl\\n**/r/other\\n")
for directory, ignored in ((".", {"anchored"}), ("..", {"space", "other"}), ("d", {"d/a.gl", "other"})):
    os.chdir(f"{sys.argv[1]}/{directory}")
    found = {match["file"] for match in client.grep("/m", "needle", recursive=True)["matches"]}
    assert {"anchored", "space", "d/a.gl", "other"} - found == ignored, (directory, found)
"""
)


def check_ignore_files(home, module):
    kept = ["anchored", "keep.ex", "keep.gl", "space", "sub.ex2", "甲.md"]
    ignored = ["a.ex", "a.md", "d/a.ex2", "d/linked", "space ", "tab", "wide", "乙.txt"]
    files = {
        **{"r/" + name: "needle" for name in [*kept, *ignored, "d/a.gl", "other"]},
        "r/.gitignore": "tab\t\nwide\u3000\nspace\\ \n?.md\n???.txt\n!keep.ex\n",
        "r/rules": "linked",
        "r/.git/info/exclude": "*.ex\n!keep.gl\n",
        "r/d/.git/info/exclude": "*.ex2\n",
        "r/e/.git": "gitdir: x",
        ".config/git/ignore": "*.gl\n/anchored\n",
        "excludes": "other\n",
    }
    for name, text in files.items():
        (home / name).parent.mkdir(parents=True, exist_ok=True)
        (home / name).write_text(text)
    (home / "r/d/.ignore").symlink_to("../rules")
    if module == OURS:  # upstream cannot mount a tree with a symlink loop
        (home / "r/e/.ignore").symlink_to(".ignore")
    for config, extra in (("", "other"), ('[core]\n\texcludesFile = "~/excludes"\n', "d/a.gl")):
        (home / ".gitconfig").write_text(config)
        found = run_python("-c", SEARCHED_FILES, home / "r", module=module, HOME=str(home), XDG_CONFIG_HOME="")
        assert json.loads(found) == sorted([*kept, extra])
    run_python("-c", CHANGED_GLOBAL_RULES, home / "r", module=module, HOME=str(home), XDG_CONFIG_HOME="")


def test_module_applies_the_ignore_files_of_git(tmp_path):
    check_ignore_files(tmp_path, OURS)


@pytest.mark.integration
def test_upstream_applies_the_same_ignore_files(tmp_path, upstream_module):
    check_ignore_files(tmp_path, upstream_module)


@pytest.mark.integration
def test_upstream_knows_no_more_characters(upstream_module):
    lines = [chr(code) for code in (*range(0x80, 0xD800), *range(0xE000, 0x20000), *range(0x2B700, 0x32400))]
    patterns = [r"\w", r"\d", r"\s", r"\p{Han}"]
    for pattern, ours, theirs in zip(patterns, search(lines, patterns), search(lines, patterns, upstream_module)):
        assert isinstance(theirs, list) and theirs and not set(theirs) - set(ours), pattern


@pytest.mark.integration
def test_generated_patterns_agree_with_upstream(upstream_module):
    generator = Generator(stress_seed(1))
    lines = generator.lines() + ["", *"[]{}&~^:#"]
    count = 10_000 if FULL else 500
    patterns = [generator.pattern(ASSERTIONS + generator.choice([[], NEWER_ASSERTIONS])) for _ in range(count)]
    tokens = [*"[[[]]]()^$-&~|*+?{},1ab\\ #:", "--", "&&", "(?x)", "(?i)", r"\d", r"\b", "{1}", "[:alpha:]"]
    patterns += ["".join(generator.choices(tokens, k=generator.randint(1, 8))) for _ in range(2 * count)]
    assert_same(lines, patterns, search(lines, patterns, upstream_module))


@pytest.mark.integration
def test_generated_patterns_agree_with_ripgrep():
    generator = Generator(stress_seed(2))
    lines = generator.lines()

    def ripgrep(pattern):
        # The lazy DFA of ripgrep 13 can miss a match of \b^ that its other engines find.
        result = subprocess.run(
            ["rg", "--no-config", "--dfa-size-limit=0", "-ne", pattern],
            input="\n".join(lines) + "\n",
            text=True,
            capture_output=True,
            check=False,
        )
        return result.stderr or [int(line.split(":")[0]) for line in result.stdout.splitlines()]

    patterns = [generator.pattern(ASSERTIONS, 1) for _ in range(300)]
    assert_same(lines, patterns, map(ripgrep, patterns))
