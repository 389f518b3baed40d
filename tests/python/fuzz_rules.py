"""Decides whether a difference between our module and upstream's is permitted. Used by fuzz_worker.py."""

import json
import re
from pathlib import Path
from typing import NamedTuple

import oracle
from fuzz_calls import Call

RULES = json.loads(Path(__file__).with_name("fuzz_allowed.json").read_text())
DATA_MOUNTS, CONTROL_MOUNTS = ("/local", "/local2", "/mem"), ("/queue", "/serverinfo")
DIRECTORY = "directory"  # in a tree, in place of a file's size

# The ways in which a call can be invalid, and the errors with which our module may report each.
DEFECTS = {
    "invalid argument": r"(Type|Value|UnicodeEncode)Error|AGFSInvalidOperationError: .*(token|pattern|page_size)",
    "malformed path": r"AGFSInvalidPathError",
    "invalid name": r"AGFSNotFoundError|AGFSPluginError: .*(File name too long|NUL byte)",
    "outside the mounts": r"AGFSMountPointNotFoundError",
    "control path": r"AGFS(InvalidOperation|NotFound|NotADirectory|Plugin|NotSupported)Error",
    "below a file": r"AGFSNot(Found|ADirectory)Error|AGFSPluginError: .*Not a directory|AGFSInternalError: .*lock dir",
    "missing": r"AGFSNotFoundError",
    "wrong kind": r"AGFS((Is|Not)ADirectory|DirectoryNotEmpty|AlreadyExists)Error|AGFSPluginError: .* a directory",
    "two mounts": r"AGFSInvalidOperationError: .*across different mount points",
    "into itself": r"AGFSInvalidOperationError: .*into itself|AGFSPluginError: .*Invalid argument",
    "locked": r"LockAcquisitionError",
    "unknown lock set": r"AGFSInternalError: internal error: lock lease error",
}


class Lock(NamedTuple):
    path: str
    is_tree: bool

    def conflicts_with(self, other: "Lock") -> bool:
        return (
            self.path == other.path
            or (self.is_tree and is_below(other.path, self.path))
            or (other.is_tree and is_below(self.path, other.path))
        )


class State(NamedTuple):
    """The state of both clients before a call."""

    tree: dict
    held: list[Lock]
    lock_provider: str


def is_below(path: str, ancestor: str) -> bool:
    return path.startswith(ancestor.rstrip("/") + "/")


def is_empty_directory(path: str, tree: dict) -> bool:
    return tree.get(path) == DIRECTORY and not any(is_below(other, path) for other in tree)


def mount_of(path: str) -> str:
    return "/" + path.split("/")[1]


def path_arguments(call: Call) -> list:
    if call.method == "pathlock_acquire_batch":
        return [request["path"] for request in call.args[1]]
    if call.method == "pathlock_acquire_exact_batch":
        return call.args[1]
    if call.method.startswith("pathlock"):
        return call.args[1:2]
    return call.args[: 2 if call.method in ("mv", "copy_within_mount") else 1]


def normalized(path: object) -> str:
    return "/" + path.strip().strip("/") if isinstance(path, str) else "/"


def paths_of(call: Call) -> list[str]:
    return [normalized(path) for path in path_arguments(call)]


def locks_of(call: Call, tree: dict) -> list[Lock]:
    """The path locks that the call requests or examines."""
    paths = paths_of(call)
    if call.method.startswith("pathlock"):
        kind = call.args[1][0]["kind"] if call.method == "pathlock_acquire_batch" else call.method
        return [Lock(path, kind.endswith("tree")) for path in paths]
    if call.keywords.get("ctx") == {"disable_auto_pathlock": "true"}:
        return []
    if call.method == "mv":
        return [Lock(paths[0], tree.get(paths[0]) == DIRECTORY), Lock(paths[1], False)]
    if call.method in ("write", "create", "touch", "copy_within_mount", "rm"):
        return [Lock(paths[-1], call.keywords.get("recursive") is True)]
    return []


def can_replace(source: str, target: str, tree: dict) -> bool:
    """Whether `mv` may replace the existing target. memfs replaces nothing."""
    if source == target or mount_of(target) == "/mem":
        return source == target
    return is_empty_directory(target, tree) if tree.get(source) == DIRECTORY else tree[target] != DIRECTORY


def path_defect(call: Call, index: int, tree: dict) -> str | None:
    """The defect of the call's path argument number `index`, if it has one."""
    text = path_arguments(call)[index]
    path, is_lock_call = normalized(text), call.method.startswith("pathlock")
    if not isinstance(text, str) or "\ud800" in text or (is_lock_call and not text.strip().startswith("/")):
        return "invalid argument"
    if ".." in path or "//" in path:
        return "malformed path"
    if "\0" in path or len(path) > 255:
        return "invalid name"
    if mount_of(path) in CONTROL_MOUNTS:
        return "control path"
    if mount_of(path) not in DATA_MOUNTS:
        return "outside the mounts"
    if any(size != DIRECTORY and is_below(path, file) for file, size in tree.items()):
        return "below a file"
    if is_lock_call:
        return None
    is_target = index == 1 or call.method in ("write", "create", "touch", "mkdir", "ensure_parent_dirs")
    if path not in tree:
        return None if is_target and (locks_of(call, tree) or path.rpartition("/")[0] in tree) else "missing"
    if call.method == "mv":
        return "wrong kind" if is_target and not can_replace(*paths_of(call), tree) else None
    if call.method in ("ls", "tree_directory", "glob_directory"):
        return None if tree[path] == DIRECTORY else "wrong kind"
    needs_file = call.method in ("read", "cat", "write", "create", "touch", "copy_within_mount", "rm")
    return "wrong kind" if needs_file and tree[path] == DIRECTORY and not call.keywords.get("recursive") else None


def argument_defects(call: Call) -> list[str]:
    """The defects of the arguments other than paths."""
    invalid = [
        call.keywords.get("ctx") in (5, {"k": 1}),
        call.keywords.get("continuation_token") is not None,
        call.keywords.get("page_size") == 0,
        call.method == "grep" and call.args[1] in ("(", "[", None),
        call.method == "glob_directory" and call.args[1] in ("[", ""),
    ]
    return ["invalid argument"] * sum(invalid)


def defects_of(call: Call, tree: dict, held: list[Lock]) -> list[str]:
    """The keys of DEFECTS that apply to the call. `tree` and `held` are the state before it."""
    paths, locks = paths_of(call), locks_of(call, tree)
    found = [path_defect(call, index, tree) for index in range(len(paths))] + argument_defects(call)
    if locks and call.keywords.get("ctx") == {"lease_ref": "none"}:
        found.append("unknown lock set")
    if any(lock.conflicts_with(other) for lock in locks for other in held):
        found.append("locked")
    if call.method == "mv" and mount_of(paths[0]) != mount_of(paths[1]):
        found.append("two mounts")
    if call.method in ("mv", "copy_within_mount") and is_below(paths[1], paths[0]):
        found.append("into itself")
    return [defect for defect in found if defect]


def errors_for(defects: list[str]) -> str:
    return f"(?:{'|'.join(DEFECTS[name] for name in defects)}).*"


def describe(call: Call, result: object, root: str) -> str:
    """Returns "ok VALUE" or "CLASS: MESSAGE", without the times, UUIDs and directories that always differ."""
    if isinstance(result, TypeError):
        return "TypeError"  # the message comes from the binding library
    if isinstance(result, Exception):
        return f"{type(result).__name__}: {oracle.normalised_text(str(result), root)}"
    if isinstance(result, bytes) and mount_of(paths_of(call)[0]) not in CONTROL_MOUNTS:
        return f"ok {result!r}"  # the oracle would show only the length of a large file
    return f"ok {json.dumps(oracle.normalised(result, root), default=str)}"


def finds_same_entries(call: Call, upstream: str, ours: str, only_ours: set) -> bool:
    """Whether our glob has a full first page, and all its pages have upstream's entries.

    `only_ours` has the relative path and `is_dir` of each further entry that ours must find.
    """
    theirs, mine = (json.loads(result.removeprefix("ok ")) for result in (upstream, ours))
    found = mine["entries"] + mine["later_entries"]
    common = [entry for entry in found if (entry["rel_path"], entry["is_dir"]) not in only_ours]
    return (
        mine["entries"] == found[: call.keywords.get("page_size")]
        and common == theirs["entries"] + theirs["later_entries"]
        and len(found) == len(common) + len(only_ours)
    )


def meets(condition: str | None, call: Call, upstream: str, ours: str, state: State) -> bool:
    """Checks the `if` of a rule, which says what no pattern can."""
    paths = paths_of(call)
    match condition:
        case None:
            return True
        case "empty directory":
            return is_empty_directory(paths[-1], state.tree)
        case "same entries, and a lock below":
            is_lock_below = any(is_below(f"{lock.path}/", paths[0]) for lock in state.held)
            return is_lock_below and finds_same_entries(call, upstream, ours, set())
        case "same entries, and a non-ASCII character":
            below = {path.removeprefix(f"{paths[0]}/"): size for path, size in state.tree.items()}
            names = {(name, size == DIRECTORY) for name, size in below.items() if len(name) == 1 and not name.isascii()}
            return bool(names) and finds_same_entries(call, upstream, ours, names)
    raise ValueError(f"unknown condition: {condition}")


def is_allowed(call: Call, upstream: str, ours: str, state: State) -> bool:
    """Whether the results, as describe() returns them, may differ.

    A call that is invalid in two ways must fail in both modules, but ours may report either defect. Any other
    difference needs a rule of fuzz_allowed.json, which has patterns for the method, the call and both results.
    `locks` restricts a rule to a lock provider. Each pattern of `defects` must match a defect of the call, and the
    pattern `without` must match none. `if` names a condition of meets().
    `ours` may refer to a group of `upstream`, and "{defect}" stands for the errors that report the matched defects.
    """
    defects = defects_of(call, state.tree, state.held)
    is_wrongly_locked = upstream.startswith("LockAcquisitionError") and "locked" not in defects
    if len(defects) >= 2 and not upstream.startswith("ok ") and not is_wrongly_locked:
        if re.fullmatch(errors_for(defects), ours, re.DOTALL):
            return True
    for rule in RULES:
        if not re.fullmatch(rule["method"], call.method) or not re.search(rule.get("call", ""), str(call)):
            continue
        if rule.get("locks", state.lock_provider) != state.lock_provider:
            continue
        if any(re.fullmatch(rule.get("without", ""), name) for name in defects):
            continue
        matched = [[name for name in defects if re.fullmatch(pattern, name)] for pattern in rule.get("defects", [])]
        own = rule["ours"].replace("{defect}", errors_for(sum(matched, [])))
        if all(matched) and re.fullmatch(f"(?:{rule['upstream']})\n(?:{own})", f"{upstream}\n{ours}", re.DOTALL):
            if meets(rule.get("if"), call, upstream, ours, state):
                return True
    return False


def has_expected_effect(call: Call, has_failed: bool, before: dict, after: dict) -> bool:
    """Checks our tree without upstream's, for a call that has failed in only one module."""
    paths, expected = paths_of(call), dict(before)
    if not has_failed and call.method in ("rm", "mv"):
        removed = {path: expected.pop(path) for path in before if is_below(f"{path}/", paths[0])}
        if call.method == "mv":
            expected |= {paths[1] + path.removeprefix(paths[0]): size for path, size in removed.items()}
    elif not has_failed and (paths[-1] in after or call.method in ("write", "create", "touch", "mkdir")):
        expected[paths[-1]] = after.get(paths[-1])
    # A lock creates the directory of its lock file, which stays even if the call fails.
    locked = [f"{path}/" if has_failed else path for path in paths]
    created = {path: DIRECTORY for path in after if any(is_below(other, path) for other in locked)}
    return after == created | expected
