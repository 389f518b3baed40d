"""The constructs that C++ files must not contain."""

import re

import allowed

EVERY = r".*"
# unique_ptr<T>(new T(...)) is needed to call a private constructor.
OWNED_NEW = re.compile(r"(?:unique_ptr<[^;()]*>|Ref(?<!\wRef))\s*\w*\(new\b")
# A wait that only its timeout can end.
DISGUISED_SLEEP = "|".join(
    [
        r"\b(?:OneShotEvent|CondVar)(?:\(\)|\{\})\s*\.",  # on a temporary
        r"\b(?:OneShotEvent|CondVar) never",
        # On a local variable whose later uses in the file are all waits.
        r"\b(?:OneShotEvent|CondVar) (?P<name>\w*[^\W_])(?:\{\})?;"
        r"(?=[\s\S]*[\s(!)](?P=name)\b)(?![\s\S]*(?<!wait_interruptibly\()(?<!::)\b(?P=name)\b(?!\.wait))",
        r"\bp?poll\(\s*(?:nullptr|NULL|0)\s*,|(?<![\w.>])p?select\(\s*0\s*,",  # on no descriptor
    ]
)
# (keyword, pattern, advice, exempt files, pattern of the files to check). The slow pattern runs only on files that
# contain the keyword. Plugins and examples cannot use ragfs/base.
BANNED = [
    (
        "std::(?:[a-z_]*(?:mutex|lock)|condition)",
        r"\bstd::(mutex|recursive_mutex|shared_mutex|timed_mutex|lock_guard|unique_lock|scoped_lock|shared_lock"
        r"|condition_variable)\b",
        "use ragfs/base/sync.h, which has thread-safety annotations",
        {"ragfs/base/sync.h", "ragfs/base/sync.cc"},
        r"(?!examples/|plugins/(?!host/)).*",
    ),
    (
        "new",
        r"\bnew\s+[\w:(<]",
        "use make_unique, a container or Bytes",
        allowed.RAW_NEW,
        r"(ragfs|tools|tests|bench)/.*",
    ),
    ("throw", r"\bthrow\b", "return Result<T> instead", allowed.THROWS, r"(ragfs|tools|tests)/.*"),
    ("printf", r"\b(f|s|sn|v|vf|vs|vsn)?printf\s*\(", "use fmt", set(), EVERY),
    (
        "std::c[oel]",
        r"\bstd::(cout|cerr|clog)\b",
        "only the CLI may write to the console",
        allowed.CONSOLE,
        r"(?!ragfs/cli/|examples/).*",
    ),
    ("using", r"\busing\s+namespace\s+(?!std::(\w+::)?\w*literals)", "qualify the names instead", set(), EVERY),
    (
        "sleep",
        r"\b(sleep_for|sleep_until|sleep_interruptibly|clock_nanosleep|usleep|nanosleep)\b|(?<![\w.:>])sleep\s*\(",
        "use a deadline, or in tests a pause point (tests/support/hooks/pause_points.h)",
        allowed.SLEEPS,
        EVERY,
    ),
    (
        "OneShotEvent|CondVar|poll|select",
        DISGUISED_SLEEP,
        "this wait is a sleep; use ragfs/base/sleep.h",
        {"ragfs/base/sleep.h", "tests/support/hooks/deterministic_scheduler_test.cc"},
        EVERY,
    ),
    ("assert", r"\bassert\s*\(", "use RAGFS_DCHECK", set(), EVERY),
    (
        "message|reason|detail",
        r"\b(message|reason|detail)\.(contains|find|starts_with)\(|\bmessage [=!]= ",
        "decide by a code or a state, not by the text of a message",
        allowed.MESSAGE_TEXT,
        r"(ragfs|openviking|python)/(?!.*_test\.cc).*",
    ),
    ("DISABLED_", r"\bDISABLED_", "fix or delete the test", set(), EVERY),
    ("GTEST_SKIP", r"\bGTEST_SKIP\s*\(\s*\)\s*;", "give a reason: GTEST_SKIP() << reason", set(), EVERY),
]
