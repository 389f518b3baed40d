"""Rules about the text of single files: length limits, banned constructs, and assertions in tests."""

import ast
import re

import allowed
import source

MAX_COLUMNS = 120
MAX_FUNCTION_LINES = 70
MAX_FILE_LINES = 600


def test_line_length():
    problems = []
    for name in source.cpp() + source.scripts() + source.matching(".cmake", "CMakeLists.txt", ".yaml", ".yml"):
        for number, line in enumerate(source.lines(name), 1):
            if len(line) > MAX_COLUMNS:
                problems.append(f"{name}:{number}: {len(line)} columns, at most {MAX_COLUMNS}")
    assert not problems, "\n".join(problems)


def test_file_length():
    problems = []
    needed = set()
    for name in source.cpp() + source.scripts():
        count = len(source.lines(name)) - 1
        if count > MAX_FILE_LINES:
            needed.add(name)
            if name not in allowed.LONG_FILES:
                problems.append(f"{name}: {count} lines, at most {MAX_FILE_LINES}: split it by responsibility")
    check_needed("LONG_FILES", allowed.LONG_FILES, needed)
    assert not problems, "\n".join(problems)


def check_needed(table: str, entries: dict, needed: set) -> None:
    for name in entries:
        assert name in needed, f"tests/tidy/allowed.py {table}: {name} no longer needs an exception"


def blank(match: re.Match) -> str:
    return source.blank(match.group(0))


def functions(name: str):
    """Yields (name, first line, number of lines) for each function body.

    This is a heuristic. A block is a function body if its head (the text since the last ';', '{' or '}') contains
    parentheses and is not a namespace, type, initializer or statement. Lambdas count as part of their function.
    """
    code = re.sub(r"^\s*#.*?(?<!\\)$", blank, source.code(name), flags=re.M | re.S)
    stack, head_start = [], 0
    for match in re.finditer(r"[;{}]", code):
        at = match.start()
        if match.group(0) == "{":
            stack.append((at, " ".join(code[head_start:at].split())))
        elif match.group(0) == "}" and stack:
            start, head = stack.pop()
            outer = [text for _, text in stack]
            if is_function(head) and not any(is_function(text) for text in outer):
                first, last = source.line_of(code, start), source.line_of(code, at)
                yield re.split(r"\(", head)[0].split()[-1], first, last - first + 1
        head_start = at + 1


def is_function(head: str) -> bool:
    if re.match(r"(\w+: )?(namespace|extern|enum|union|if|for|while|switch|do|else|try|catch|return)\b", head):
        return False
    if re.search(r"\b(class|struct)\s+[\w:<>]*\s*(final)?\s*(:[^(]*)?$", head) or re.search(r"=\s*$", head):
        return False
    return bool(re.search(r"[\w>~]\s*\(|operator", head))


def test_function_length():
    problems = []
    needed = set()
    found = [(name, *function) for name in source.cpp() for function in functions(name)]
    for name in source.matching(".py"):
        for node in ast.walk(ast.parse(source.text(name))):
            if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
                found.append((name, node.name, node.lineno, node.end_lineno - node.lineno + 1))
    for name, function, line, count in found:
        if count > MAX_FUNCTION_LINES:
            needed.add(f"{name}:{function}")
            if f"{name}:{function}" not in allowed.LONG_FUNCTIONS:
                problems.append(f"{name}:{line}: {function} has {count} lines, at most {MAX_FUNCTION_LINES}")
    check_needed("LONG_FUNCTIONS", allowed.LONG_FUNCTIONS, needed)
    assert len(found) > 50, f"the detector found only {len(found)} functions"
    assert not problems, "\n".join(problems)


EVERY = r".*"
# unique_ptr<T>(new T(...)) is needed to call a private constructor.
OWNED_NEW = re.compile(r"(?:unique_ptr<[^;()]*>|Ref(?<!\wRef))\s*\w*\(new\b")
# (keyword, pattern, advice, exempt files, pattern of the files to check). The slow pattern runs only on files that
# contain the keyword. Plugins and examples cannot use ragfs/base.
BANNED = [
    ("std::(?:[a-z_]*(?:mutex|lock)|condition)",
     r"\bstd::(mutex|recursive_mutex|shared_mutex|timed_mutex|lock_guard|unique_lock|scoped_lock|shared_lock"
     r"|condition_variable)\b", "use ragfs/base/sync.h, which has thread-safety annotations",
     {"ragfs/base/sync.h", "ragfs/base/sync.cc"}, r"(?!examples/|plugins/(?!host/)).*"),
    ("new", r"\bnew\s+[\w:(<]", "use make_unique, a container or Bytes", allowed.RAW_NEW,
     r"(ragfs|tools|tests|bench)/.*"),
    ("throw", r"\bthrow\b", "return Result<T> instead", allowed.THROWS, r"(ragfs|tools|tests)/.*"),
    ("printf", r"\b(f|s|sn|v|vf|vs|vsn)?printf\s*\(", "use fmt", set(), EVERY),
    ("std::c[oel]", r"\bstd::(cout|cerr|clog)\b", "only the CLI may write to the console", allowed.CONSOLE,
     r"(?!ragfs/cli/|examples/).*"),
    ("using", r"\busing\s+namespace\s+(?!std::(\w+::)?\w*literals)", "qualify the names instead", set(), EVERY),
    ("sleep", r"\b(sleep_for|sleep_until|usleep|nanosleep)\b|(?<![\w.:>])sleep\s*\(",
     "use a deadline, or in tests a pause point (ragfs/base/pause_point.h)", allowed.SLEEPS, EVERY),
    ("DISABLED_", r"\bDISABLED_", "fix or delete the test", set(), EVERY),
    ("GTEST_SKIP", r"\bGTEST_SKIP\s*\(\s*\)\s*;", "give a reason: GTEST_SKIP() << reason", set(), EVERY),
]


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
                problems.append(f"{name}:{number}: absolute path {line[found.start():found.start() + 40]!r}")
    assert not problems, "\n".join(problems)


ASSERTION = r"\b(EXPECT|ASSERT)_\w+|\bADD_FAILURE|\bFAIL\(|\bRC_ASSERT"


def test_every_test_asserts():
    """Every test contains an assertion, directly or in a helper function."""
    problems = []
    tests = [name for name in source.cpp() if name.endswith("_test.cc") or name.startswith("tests/")]
    helpers = set()
    for _ in range(4):  # helpers of helpers
        pattern = re.compile(ASSERTION + "".join(f"|\\b{re.escape(name)}\\b" for name in sorted(helpers)))
        helpers |= {function for name in tests + source.headers() for function, body in bodies(name)
                    if pattern.search(body) and not re.fullmatch(r"TEST\w*|TYPED_TEST\w*", function)}
    pattern = re.compile(ASSERTION + "".join(f"|\\b{re.escape(name)}\\b" for name in sorted(helpers)))
    count = 0
    for name in tests:
        code = source.code(name)
        for match in re.finditer(r"\b(?:TYPED_)?TEST(?:_F|_P)?\(\s*(\w+)\s*,\s*(\w+)\s*\)\s*\{", code):
            count += 1
            if not pattern.search(block(code, match.end() - 1)):
                problems.append(
                    f"{name}:{source.line_of(code, match.start())}: {match.group(1)}.{match.group(2)} asserts nothing"
                )
    assert count > 0, "the detector found no tests"
    assert not problems, "\n".join(problems)


def block(code: str, start: int) -> str:
    """Returns the text from the brace at `start` to its closing brace."""
    depth = 0
    for match in re.finditer(r"[{}]", code[start:]):
        depth += 1 if match.group(0) == "{" else -1
        if depth == 0:
            return code[start : start + match.end()]
    return code[start:]


def bodies(name: str):
    """Yields (name, text) for each function and function-like macro of a file."""
    text = source.lines(name)
    for function, first, count in functions(name):
        yield re.sub(r".*::", "", function), "\n".join(text[first - 1 : first + count])
    for macro in re.finditer(r"#define (\w+)\([^)]*\)((?:.*\\\n)*.*)", source.text(name)):
        yield macro.group(1), macro.group(2)
