"""Random calls of the Python module, valid and invalid, for fuzz_worker.py."""

import random
from typing import NamedTuple

NAMES = ["a", "b", "c.md", "x y", "中文", ".hid", "d", "É", "e.txt", "a.md"]
BAD_PATHS = [
    "",
    "/",
    "//",
    ".",
    "/nomount/x",
    "/local/../x",
    "/local2/../b",
    "/local//a",
    " /local/a ",
    "local/a",
    "/local/a/",
    "/local/" + "n" * 256,
    "/local/\0",
    "/\ud800",
    None,
    5,
    b"/local/a",
    "/mem",
    "/local",
    "/queue",
    "/serverinfo/nope",
]
DATA = [
    b"",
    b"x",
    b"one needle\ntwo\n",
    b"needle\r\nNeedle",
    b"\0bin needle",
    b"z" * 5000,
    bytearray(b"ba"),
    memoryview(b"mv"),
    [1, 2, 3],
    "text",
    None,
    [256],
    [-1],
    5,
    "中文 needle\n".encode(),
    b"\xff\xfe needle",
]
PATTERNS = ["needle", "^one", "NEEDLE", ".", "", "(", "n.*e", "[", "中", "\\bneedle\\b", None]
GLOBS = ["*", "**", "*.md", "**/*.md", "a/*", "?", "[ab]", "[", "", "**/a", "{a,b}", "/a", "a**"]
CONTROL_FILES = ["enqueue", "dequeue", "peek", "size", "messages", "clear", "ack", "status"]
CONTEXTS = [
    None,
    {},
    {"disable_auto_pathlock": "true"},
    {"account_id": "x"},
    {"bypass_cache": "true"},
    {"lease_ref": "none"},
    {"k": 1},
    5,
]
# The candidate values of optional arguments.
READ = {"offset": [0, 1, 5, -1, 10**6, 2**63, "x"], "size": [-1, 0, 1, 3, 10**6]}
LS = {
    "offset": [0, 1, 50, -1],
    "limit": [1, 2, 0, -1, None],
    "sort_by": ["name", "size"],
    "sort_order": ["asc", "desc", "up"],
}
TREE = {
    "show_hidden": [True, False],
    "node_limit": [0, 1, 3, None, -1],
    "level_limit": [0, 1, 2, None],
    "offset": [0, 2],
    "sort_by": ["name"],
    "sort_order": ["desc", "asc"],
    "directories_only": [True],
}
GLOB = {
    "show_hidden": [True],
    "page_size": [1, 2, 0, -1, None],
    "level_limit": [0, 1, 2],
    "continuation_token": ["", "1", "x", None],
}
GREP = {
    "recursive": [True, True, False],
    "case_insensitive": [True],
    "level_limit": [0, 1, 2],
    "before_context": [0, 1, -1],
    "after_context": [1, 2],
    "exclude_path": ["/local/a", "/mem/a", "zz"],
}
RELEASE = "release the oldest lock set"  # in place of a method's name


class Call(NamedTuple):
    method: str
    args: list
    keywords: dict = {}

    def __str__(self) -> str:
        words = [*map(repr, self.args), *(f"{key}={value!r}" for key, value in self.keywords.items())]
        return f"{self.method}({', '.join(word[:300] for word in words)})"


class CallGenerator:
    """The calls depend only on the seed, never on a result."""

    def __init__(self, seed: int):
        self.rng = random.Random(seed)
        self.file_calls = self._file_calls()

    def next(self) -> Call:
        draw = self.rng.random()
        if draw < 0.08:
            return self._queue_call()
        if draw < 0.16:
            return self._lock_call()
        return self.rng.choice(self.file_calls)(self._path())

    def _path(self, mounts: tuple = ("/local", "/mem", "/local", "/local2")) -> object:
        if self.rng.random() < 0.08:
            return self.rng.choice(BAD_PATHS)
        depth = self.rng.choice([0, 1, 1, 1, 2, 2, 3])
        return "/".join([self.rng.choice(mounts), *self.rng.choices(NAMES, k=depth)])

    def _ctx(self) -> dict:
        return {"ctx": self.rng.choice(CONTEXTS)} if self.rng.random() < 0.2 else {}

    def _pick(self, candidates: dict) -> dict:
        """Picks a random subset of the keyword arguments, each with one of its candidate values."""
        return {key: self.rng.choice(values) for key, values in candidates.items() if self.rng.random() < 0.3}

    def _mode(self, path: object) -> dict:
        # queuefs has no modes. Upstream ignores one there, and RAGFS rejects it.
        return self._pick(
            {"mode": ["755", "755" if "queue" in str(path) else "700", "9", "", "0755", "x", 5, "40000000000"]}
        )

    def _queue_call(self) -> Call:
        queue = self.rng.choice(["/queue", "/queue/q", "/queue/q", "/queue/q/r", "/queue/none"])
        path = f"{queue}/{self.rng.choice(CONTROL_FILES)}"
        calls = [
            ("write", [path, self.rng.choice([b"m", b"", b"\xff", "é".encode()])]),
            ("read", [path]),
            ("stat", [path]),
            ("ls", [queue]),
            ("mkdir", [queue]),
            ("rm", [queue, True]),
            ("rm", [path]),
            ("create", [path]),
            ("mv", [path, path]),
            ("read", [queue]),
        ]
        return Call(*self.rng.choice(calls))

    def _lock_call(self) -> Call:
        path, seconds = self._path(("/local",)), self.rng.choice([0.0, 0.0, 0.0, -1, "x"])
        kind = self.rng.choice(["exact", "tree", "bogus"])
        calls = [
            ("pathlock_acquire_exact", [{}, path, seconds]),
            ("pathlock_acquire_tree", [{}, path, seconds]),
            ("pathlock_acquire_batch", [{}, [{"path": path, "kind": kind}]]),
            ("pathlock_acquire_exact_batch", [{}, [path, self._path(("/local",))]]),
            ("pathlock_is_locked", [{}, path]),
            *[(RELEASE, [])] * 3,
        ]
        return Call(*self.rng.choice(calls))

    def _file_calls(self) -> list:
        """Functions that return a call for a path."""
        choice, ctx, pick = self.rng.choice, self._ctx, self._pick
        return [
            lambda path: Call("read", [path], pick(READ) | ctx()),
            lambda path: Call("read", [path], ctx()),
            lambda path: Call("cat", [path], ctx()),
            lambda path: Call("write", [path, choice(DATA)], ctx()),
            lambda path: Call("write", [path, choice(DATA[:6])], ctx()),
            lambda path: Call("create", [path], ctx()),
            lambda path: Call("touch", [path], ctx()),
            lambda path: Call("mkdir", [path], self._mode(path) | ctx()),
            lambda path: Call("mkdir", [path], ctx()),
            lambda path: Call("ensure_parent_dirs", [path], ctx()),
            lambda path: Call("rm", [path], pick({"recursive": [True, False, 1]}) | ctx()),
            lambda path: Call("stat", [path], ctx()),
            lambda path: Call("stat", [path]),
            lambda path: Call("mv", [path, self._path()], ctx()),
            lambda path: Call("copy_within_mount", [path, self._path()], ctx()),
            lambda path: Call("chmod", [path, choice([0o755, 0o700, -1, 2**40, "x"])], ctx()),
            lambda path: Call("ls", [path], pick(LS) | ctx()),
            lambda path: Call("ls", [path], ctx()),
            lambda path: Call("tree_directory", [path], pick(TREE) | ctx()),
            lambda path: Call("glob_directory", [path, choice(GLOBS)], pick(GLOB)),
            lambda path: Call("grep", [path, choice(PATTERNS)], pick(GREP)),
            lambda path: Call("get_capabilities", []),
            lambda path: Call("mounts", []),
            lambda path: Call("digest", [path]),
            lambda path: Call("list_plugins", []),
            lambda path: Call("read", ["/serverinfo/version" if self.rng.random() < 0.1 else "/serverinfo"]),
            lambda path: Call("bogus", [path]),
            lambda path: Call("read", []),
            lambda path: Call("stat", [path, None, 1]),
        ]
