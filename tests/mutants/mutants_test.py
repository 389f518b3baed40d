"""Runs the tests of the rules that only a patch can disable (see README.md)."""

import re

import pytest

import apply
from harness.support import BUILD, JOBS, ROOT, run


def test_patches_apply():
    assert apply.check() == [patch.name for patch in apply.PATCHES]


@pytest.mark.full
def test_every_mutant_is_detected():
    run(["cmake", "--build", BUILD, "--parallel", str(JOBS), "--target", "mutants"], timeout=None)
    rules = {patch.stem for patch in apply.PATCHES}
    selection = "--gtest_filter=" + ":".join(f"*/{rule}" for rule in rules)
    tested = set()
    for program in (BUILD / "tests").glob("*_mutants"):
        output = run([program, selection], env={"RAGFS_TEST_MUTANTS": "1"}, cwd=ROOT, timeout=None)
        tested.update(re.findall(r"\[ +OK \] \S+/(\w+)", output))
    assert tested == rules
