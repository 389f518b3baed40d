"""Files that were added after release 0.7.0 pass clang-tidy or `mypy --strict`."""

import pytest

from check_new_code import LAST_UNCHECKED_COMMIT, SLOW_CHECKS, added_files, check
from harness.levels import full
from harness.support import ROOT, run

pytestmark = pytest.mark.integration

BAD_CPP = "int* nothing() { return 0; }\n"
BAD_PYTHON = "def untyped(value):\n    return value\n"


def write(root, files: dict) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


@pytest.mark.slow
@pytest.mark.parametrize("skipped", [SLOW_CHECKS, full(())], ids=["fast_checks", "all_checks"])
def test_new_files_have_no_findings(skipped):
    findings = check(ROOT, added_files(ROOT, LAST_UNCHECKED_COMMIT), skipped)
    assert not findings, findings


def test_only_new_files_are_reported(tmp_path):
    def git(*arguments):
        return run(["git", "-c", "user.name=me", "-c", "user.email=me@example.org", *arguments], cwd=tmp_path)

    old_header = "#pragma once\ninline int* old() { return 0; }\n"
    write(tmp_path, {"ragfs/old.h": old_header, "ragfs/moved.cc": f"// Moves.\n{BAD_CPP}" * 9, "old.py": BAD_PYTHON})
    git("init")
    git("add", ".")
    git("commit", "-m", "release")
    release = git("rev-parse", "HEAD").strip()
    git("mv", "ragfs/moved.cc", "ragfs/renamed.cc")
    reported = {
        "ragfs/new.cc": f'#include "old.h"\n{BAD_CPP}',
        "ragfs/same_name.cc": BAD_CPP,
        "ragfs/new.h": f"#pragma once\ninline {BAD_CPP.replace('nothing', 'none')}",
        "ragfs/analyzed.cc": "int divide(int number) {\n  int zero = 0;\n  return number / zero;\n}\n",
        "ragfs/new_test.cc": BAD_CPP,
        "new.py": f"import old\n{BAD_PYTHON}",
    }
    write(tmp_path, {**reported, "tests/helper.py": BAD_PYTHON, "ragfs/clean.cc": "int one() { return 1; }\n"})
    git("add", ".")
    git("commit", "-m", "later")
    write(tmp_path, {"untracked": f"#!/usr/bin/env python3\n{BAD_PYTHON}"})

    findings = check(tmp_path, added_files(tmp_path, release))
    files = {line.partition(":")[0].removeprefix(f"{tmp_path}/") for line in findings.split("\n") if " error: " in line}
    assert files == {*reported, "untracked"}, findings
    assert "clang-diagnostic-error" not in findings


def test_a_tree_without_the_history_is_refused(tmp_path):
    run(["git", "init"], cwd=tmp_path)
    with pytest.raises(SystemExit, match="git fetch --unshallow"):
        added_files(tmp_path, LAST_UNCHECKED_COMMIT)
