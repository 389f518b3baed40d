"""The fuzzer's rules must not hide a defect. Each test has a permitted result, and made-up wrong ones next to it."""

import json

from fuzz_calls import Call
from fuzz_rules import DATA_MOUNTS, DIRECTORY, Lock, State, describe, has_expected_effect, is_allowed

TREE = dict.fromkeys([*DATA_MOUNTS, "/local/empty", "/local/full", "/mem/empty", "/mem/full"], DIRECTORY)
TREE |= dict.fromkeys(["/local/a", "/local/b", "/local/full/a", "/mem/a", "/mem/b", "/mem/full/a"], 1)
TIMED_OUT = "LockAcquisitionError: lock acquire timed out after Nms"
NOT_FOUND = "AGFSNotFoundError: not found: /x"
NOT_EMPTY = "AGFSDirectoryNotEmptyError: directory not empty"
DELETED, RENAMED, WRITTEN = 'ok {"message": "deleted"}', 'ok {"message": "renamed"}', 'ok "Written 1 bytes"'


def allows(call: Call, upstream: str, ours: str, locked: str | None = None, tree: dict = TREE) -> bool:
    return is_allowed(call, upstream, ours, State(tree, [Lock(locked, False)] if locked else [], "filesystem"))


def pages(first: str, later: str = "", token: str | None = None) -> str:
    """The result of a glob. Each character is the name of a file."""
    entries = lambda names: [{"is_dir": False, "rel_path": name} for name in names]
    return "ok " + json.dumps({"entries": entries(first), "later_entries": entries(later), "next_token": token})


def test_only_an_empty_directory_may_be_removed_or_replaced():
    for name, is_empty in (("empty", True), ("full", False)):
        assert allows(Call("rm", [f"/mem/{name}"]), "AGFSIsADirectoryError: is a directory: /x", DELETED) == is_empty
        assert allows(Call("rm", [f"/local/{name}"]), NOT_EMPTY, DELETED) == is_empty
    assert allows(Call("mv", ["/local/full", "/local/empty"]), NOT_EMPTY, RENAMED)
    assert not allows(Call("mv", ["/local/empty", "/local/full"]), NOT_EMPTY, RENAMED)


def test_our_tree_is_checked_if_only_one_module_fails():
    before, move = {"/local/d": DIRECTORY, "/local/d/a": 1, "/local/b": 2}, Call("mv", ["/local/d", "/local/e"])
    assert has_expected_effect(move, False, before, {"/local/e": DIRECTORY, "/local/e/a": 1, "/local/b": 2})
    assert not has_expected_effect(move, False, before, {"/local/e": DIRECTORY, "/local/b": 2})
    assert not has_expected_effect(move, False, before, {"/local/e": DIRECTORY, "/local/e/a": 1})
    assert has_expected_effect(move, True, before, before)
    assert not has_expected_effect(move, True, before, {"/local/b": 2})
    for call in (move, Call("rm", ["/local/b"]), Call("write", ["/local/new", b"x"])):
        assert not has_expected_effect(call, False, before, before)


def test_a_lock_outside_the_mounts_does_not_excuse_the_rest_of_its_batch():
    call = Call("pathlock_acquire_exact_batch", [{}, ["/nomount/x", "/local/a"]])
    upstream, granted = "AGFSInternalError: lock I/O error: no mount", 'ok {"lease_ref": "UUID"}'
    assert allows(call, upstream, granted)
    assert not allows(call, upstream, granted, locked="/local/a")


def test_a_directory_that_is_moved_into_itself_is_not_missing():
    call = Call("mv", ["/mem/full", "/mem/full/x"])
    assert allows(call, RENAMED, "AGFSInvalidOperationError: invalid operation: /full cannot be moved into itself")
    assert not allows(call, RENAMED, NOT_FOUND)


def test_a_path_with_spaces_obeys_locks():
    call = Call("write", [" /local/a ", b"x"])
    upstream = "AGFSInternalError: lock I/O error: failed to create lock token at  /local/a /.path.ovlock"
    assert allows(call, upstream, WRITTEN)
    assert not allows(call, upstream, WRITTEN, tree=TREE | {"/local/a": DIRECTORY})
    assert not allows(call, upstream, TIMED_OUT)
    assert not allows(call, upstream, NOT_FOUND)
    assert allows(call, upstream, TIMED_OUT, locked="/local/a")
    assert not allows(call, upstream, WRITTEN, locked="/local/a")
    assert not allows(call, upstream, NOT_FOUND, locked="/local/a")


def test_a_glob_may_not_end_early():
    call = Call("glob_directory", ["/local", "*"], {"page_size": 1})
    assert allows(call, pages("a", token="theirs"), pages("a"))
    assert allows(call, pages("a", "b", "theirs"), pages("a", "b", "ours"))
    assert not allows(call, pages("a", "b", "theirs"), pages("a"))
    assert not allows(call, pages("a", "b", "theirs"), pages("a", token="ours"))


def test_a_lock_file_only_shortens_upstreams_page():
    call, upstream = (
        Call("glob_directory", ["/local", "*"], {"show_hidden": True, "page_size": 1}),
        pages("", "ab", "1"),
    )
    assert allows(call, upstream, pages("a", "b", "ours"), locked="/local/c")
    assert not allows(call, upstream, pages("a", "b", "ours"))
    assert not allows(call, upstream, pages("a"), locked="/local/c")
    assert not allows(call, upstream, pages("ab"), locked="/local/c")


def test_a_question_mark_only_adds_an_existing_non_ascii_name():
    call, tree = Call("glob_directory", ["/local", "?"]), TREE | {"/local/É": 1}
    assert allows(call, pages("ab"), pages("abÉ"), tree=tree)
    assert not allows(call, pages("ab"), pages("abÉ"))
    for wrong in (pages("aÉ"), pages("abÉÉ"), pages("abcÉ"), pages("a", token="ours")):
        assert not allows(call, pages("ab"), wrong, tree=tree)


def test_two_defects_do_not_explain_a_lock_timeout():
    call = Call("mv", ["/local/x", "/mem/x"])
    assert allows(call, "AGFSInvalidOperationError: cannot move across different mount points", NOT_FOUND)
    assert allows(call, TIMED_OUT, NOT_FOUND, locked="/local/x")
    assert not allows(call, TIMED_OUT, NOT_FOUND)


def test_a_file_may_replace_a_file_except_on_memfs():
    exists = "AGFSAlreadyExistsError: already exists: /b"
    assert allows(Call("mv", ["/mem/a", "/mem/b"]), TIMED_OUT, exists, locked="/mem/b")
    assert not allows(Call("mv", ["/local/a", "/local/b"]), TIMED_OUT, exists, locked="/local/b")


def test_contents_are_compared_exactly():
    call = Call("read", ["/local/a"])
    upstream, ours = (describe(call, b"z" * 5000 + end, "/work") for end in (b"a", b"b"))
    assert upstream != ours and not allows(call, upstream, ours)


def test_a_locked_path_is_never_unlocked():
    # The rules see no earlier calls, so a move elsewhere cannot excuse this.
    call, moved = Call("pathlock_is_locked", [{}, "/local/a"]), TREE | {"/local/moved": DIRECTORY}
    assert not allows(call, "ok true", "ok false", locked="/local/a", tree=moved)
    assert not allows(call, "ok true", "ok false", tree=moved)


def test_a_lock_timeout_of_upstream_excuses_nothing():
    for locked in (None, "/local/a", "/local/b"):
        for ours in (WRITTEN, NOT_FOUND):
            assert not allows(Call("write", ["/local/a", b"x"]), TIMED_OUT, ours, locked)
