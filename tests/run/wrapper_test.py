"""Checks with a small CTest project that ./test selects and counts tests correctly."""

import sys

import pytest

from support import BUILD, ROOT

sys.path.append(str(ROOT / "scripts"))
import run_ctest


@pytest.fixture
def build(tmp_path):
    (tmp_path / "CTestTestfile.cmake").write_text("""
        add_test(a.Passes true)
        add_test(a.Fails false)
        add_test(a.Crashes sh -c "kill -SEGV $$")
        add_test(a.IsNotBuilt /nonexistent)
        add_test(b.Skips echo "[  SKIPPED ]")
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


@pytest.mark.parametrize("second, expected", [
    ("assert False", ["passed", "failed"]),
    ("pytest.skip('why')", ["passed", "skipped"]),
    ("os._exit(0)", ["failed", "failed"]),
    ("atexit.register(os._exit, 1)", ["failed", "failed"]),
], ids=["failure", "skip", "no_report", "failure_at_exit"])
def test_each_case_of_a_file_has_its_own_result(tmp_path, second, expected):
    (tmp_path / "x_test.py").write_text(f"import atexit, os, pytest\ndef test_a(): pass\ndef test_b(): {second}\n")
    (tmp_path / "CTestTestfile.cmake").write_text("".join(f"""
        add_test(f.x.{case} {sys.executable} -m pytest x_test.py::test_{case})
        set_tests_properties(f.x.{case} PROPERTIES LABELS quick)""" for case in "ab"))
    assert list(run_ctest.run_tests(tmp_path, select(tmp_path)).values()) == expected


def test_case_that_a_batch_did_not_run_has_failed(tmp_path):
    real = next(test for test in select(BUILD, "^batched$") if "quick" in test["labels"])
    missing = {**real, "name": real["name"] + "Not",
               "command": [word + "Not" * word.startswith("--gtest_filter") for word in real["command"]]}
    assert list(run_ctest.run_tests(tmp_path, [real, missing]).values()) == ["passed", "failed"]
