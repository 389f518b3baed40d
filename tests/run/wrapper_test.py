"""Checks with a small CTest project that ./test selects and counts tests correctly."""

import sys

import pytest

from support import ROOT

sys.path.append(str(ROOT / "scripts"))
import run_ctest  # noqa: E402


@pytest.fixture
def build(tmp_path):
    (tmp_path / "CTestTestfile.cmake").write_text("""
        add_test(a.Passes true)
        add_test(a.Fails false)
        add_test(a.Crashes sh -c "kill -SEGV $$")
        add_test(a.IsNotBuilt /nonexistent)
        add_test(b.Skips echo SKIPPED)
        set_tests_properties(a.Passes a.Fails a.Crashes a.IsNotBuilt PROPERTIES LABELS quick)
        set_tests_properties(b.Skips PROPERTIES LABELS "integration;disk" SKIP_REGULAR_EXPRESSION SKIPPED)
    """)
    return tmp_path


def select(build, *argv):
    options = run_ctest.parse_arguments(list(argv))
    return run_ctest.select_tests(build, options.stages[0].labels, options.pattern)


@pytest.mark.parametrize("argv, names", [
    ([], ["a.Passes", "a.Fails", "a.Crashes", "a.IsNotBuilt"]),
    (["--integration"], ["b.Skips"]),
    (["passes|^disk$"], ["a.Passes", "b.Skips"]),
], ids=["default", "integration", "name_or_label"])
def test_selection(build, argv, names):
    assert [test["name"] for test in select(build, *argv)] == names


@pytest.mark.parametrize("pattern, ci, line, code", [
    (".", "", "1 passed, 3 failed, 1 skipped", 1),
    ("passes|skips", "", "1 passed, 0 failed, 1 skipped", 0),
    ("passes|skips", "true", "1 passed, 1 failed", 1),
    ("nothing", "", "0 passed, 1 failed", 1),
], ids=["failures", "skip", "skip_in_ci", "no_match"])
def test_closing_line(build, monkeypatch, capfd, pattern, ci, line, code):
    (build / "build").mkdir()
    (build / "build" / "debug").symlink_to(build)
    monkeypatch.chdir(build)
    monkeypatch.setenv("CI", ci)
    monkeypatch.setattr(sys, "argv", ["test", pattern])
    monkeypatch.setattr(run_ctest, "run_script", lambda *_: None)
    assert run_ctest.main() == code
    assert capfd.readouterr().out.splitlines()[-1] == line
