"""`grep -l`, `grep -F` and `ls -lh` work as in the system's tools."""

import subprocess

import pytest

from harness.command import ragfs, ragfs_json, succeeds, try_ragfs
from harness.roots import make_tree

PUNCTUATION = "".join(chr(code) for code in range(33, 127) if not chr(code).isalnum())
FILES = {
    "a.md": b"a.c\nabc\na.c again\n",
    "d/b.md": f"abc\n{PUNCTUATION}\n".encode(),
    "d/c.md": "price (€) [x]*\nA.C\n".encode(),
    **{f"many/{number}.md": b"abc\n" * 50 for number in range(40)},
}


@pytest.mark.parametrize("flags", ["-l", "-F", "-lF", "-Fi"])
def test_grep_agrees_with_the_systems_grep(tmp_path, flags):
    tree = make_tree(tmp_path / "tree", FILES)
    literals = [PUNCTUATION, "(€) [x]*", "again\n[x]", "\\d", "(?i)ABC"] if "F" in flags else []
    for pattern in ["a.c", "absent", *literals]:
        theirs = subprocess.run(["grep", "-rn", flags, pattern, "."], cwd=tree, capture_output=True, text=True)
        ours = try_ragfs("--root", tree, "grep", flags, pattern)
        assert ours.returncode == theirs.returncode, (pattern, ours.stderr)
        assert sorted(ours.stdout.splitlines()) == sorted(line[1:] for line in theirs.stdout.splitlines()), pattern


def test_the_limit_of_grep_l_counts_files(tmp_path):
    root = ("--root", make_tree(tmp_path / "tree", FILES))
    found = ragfs_json(*root, "grep", "-l", "abc", "/many", "--limit", "3")
    assert len({file["path"] for file in found["files"]}) == found["count"] == 3 and found["more"]
    assert succeeds(*root, "grep", "-l", "abc", "/a.md") == "/a.md\n"


def test_ls_lh_prints_sizes_with_units(tmp_path):
    root = ("--root", make_tree(tmp_path / "tree", {"big": bytes(1536)}))
    assert " 1.5 KiB " in succeeds(*root, "ls", "-lh") and " 1536 " in succeeds(*root, "ls", "-l")
    assert "--human" in ragfs("ls", "--help").stdout
