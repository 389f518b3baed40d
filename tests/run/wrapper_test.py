"""Checks with a small CTest project that ./test selects and counts tests correctly."""

import os
import re
import shlex
import sys
from unittest import mock

import pytest

import run_ctest
from harness.support import BUILD, run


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
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests" / "groups.txt").write_text("a;b")
    return tmp_path


@pytest.fixture
def run_wrapper(build, monkeypatch, capfd):
    """A function that runs ./test on `build` without compiling, and returns the exit code and the lines of output."""
    (build / "build").mkdir()
    for preset in ("debug", "asan", "tsan"):
        (build / "build" / preset).symlink_to(build)
    monkeypatch.chdir(build)
    monkeypatch.setattr(run_ctest, "run_script", lambda *_: None)

    def run_with(*argv, **variables):
        monkeypatch.setattr(sys, "argv", ["test", *argv])
        with mock.patch.dict(os.environ, {"PATH": os.environ["PATH"], **variables}, clear=True):
            return run_ctest.main(), capfd.readouterr().out.splitlines()

    return run_with


def select(build, *argv):
    options = run_ctest.parse_arguments(list(argv))
    return run_ctest.select_tests(build, options.stages[0].labels, options.patterns)


@pytest.mark.parametrize(
    "argv, names",
    [
        ([], ["a.Passes", "a.Fails", "a.Crashes", "a.IsNotBuilt"]),
        (["--integration"], ["b.Skips"]),
        (["passes|^disk$"], ["a.Passes", "b.Skips"]),
        (["b."], ["b.Skips"]),
        (["a.(fail|built)"], ["a.Fails", "a.IsNotBuilt"]),
        (["a.fails|skips"], ["a.Fails", "b.Skips"]),
    ],
    ids=["default", "integration", "name_or_label", "group", "within_group", "beyond_group"],
)
def test_selection(build, argv, names):
    assert [test["name"] for test in select(build, *argv)] == names


@pytest.mark.parametrize(
    "pattern, ci, line, code",
    [
        (".", "", "1 passed, 3 failed, 1 skipped", 1),
        ("passes|skips", "", "1 passed, 0 failed, 1 skipped", 0),
        ("passes|skips", "true", "1 passed, 1 failed", 1),
        ("nothing", "", "0 passed, 1 failed", 1),
    ],
    ids=["failures", "skip", "skip_in_ci", "no_match"],
)
def test_closing_line(run_wrapper, pattern, ci, line, code):
    actual_code, lines = run_wrapper(pattern, CI=ci)
    assert (actual_code, lines[-1]) == (code, line)


def test_core_runs_first_and_only_failures_are_shown(build, run_wrapper):
    (build / "CTestTestfile.cmake").write_text("""
        add_test(a.Passes echo noise)
        add_test(a.Fails sh -c "seq 1000; false")
        add_test(b.PassesOnce mkdir ran)
        set_tests_properties(a.Passes a.Fails PROPERTIES LABELS quick)
        set_tests_properties(b.PassesOnce PROPERTIES LABELS "quick;core")
    """)
    _, lines = run_wrapper()
    text = "\n".join(lines)
    assert re.findall(r"^  (\w) +[\d.]+ s +(.*)", text, re.MULTILINE) == [
        ("b", "1 passed, 0 failed"),
        ("a", "1 passed, 1 failed"),
    ]
    assert "\n".join(map(str, range(1, 1001))) in text
    assert not re.search("noise|Passes|\033", text)
    assert lines[-1] == "2 passed, 1 failed"


def test_stalls_pause_the_quick_tests_except_those_of_real_time(build, run_wrapper):
    (build / "CTestTestfile.cmake").write_text("""
        add_test(a.IsPaused sh -c [[trap 'kill $!; exit 1' CONT; sleep 60 & wait]])
        add_test(a.IsExempt sh -c [[! grep -q run_with_stalls /proc/$PPID/cmdline]])
        add_test(a.IsNotQuick false)
        set_tests_properties(a.IsPaused PROPERTIES LABELS quick)
        set_tests_properties(a.IsExempt PROPERTIES LABELS "quick;realtime")
        set_tests_properties(a.IsNotQuick PROPERTIES LABELS integration)
    """)
    _, lines = run_wrapper("--stalls", "a.is", RAGFS_STALL_SEED="7", RAGFS_STALL_INTERVAL="0.5")
    assert lines[0] == "The pauses use RAGFS_STALL_SEED=7"
    assert lines[-2:] == [
        "  RAGFS_STALL_SEED=7 RAGFS_STALL_INTERVAL=0.5 ./test --stalls 'a.IsPaused$'",
        "1 passed, 1 failed",
    ]
    with pytest.raises(SystemExit):
        run_wrapper("--stalls", RAGFS_STALL_INTERVAL="0")


def test_dev_selects_its_preset(build, run_wrapper):
    (build / "dev").mkdir()
    (build / "build" / "dev").symlink_to(build / "dev")
    (build / "dev" / "tests").symlink_to(build / "tests")
    (build / "dev" / "CTestTestfile.cmake").write_text("""
        add_test(a.OnlyInDev false)
        set_tests_properties(a.OnlyInDev PROPERTIES LABELS quick)
    """)
    for argv in (["dev"], ["dev", "a.only"]):
        assert run_wrapper(*argv)[1][-2:] == ["  ./test dev 'a.OnlyInDev$'", "0 passed, 1 failed"]
    with pytest.raises(SystemExit):
        run_wrapper("dev", "tsan")


def test_only_the_selected_groups_are_built(build):
    def targets(*patterns):
        return run_ctest.needed_targets(build, run_ctest.ALL_LEVELS[0], patterns)

    assert targets("b.", "a.(x|y)") == ["a_tests", "b_tests"]
    for ungrouped in ("a", "a.*x", "a.x|y", "c.x"):
        assert targets("b.", ungrouped) == ["all"]


def test_integration_seed_follows_the_commit_and_can_be_repeated(build, run_wrapper):
    (build / "CTestTestfile.cmake").write_text("""
        add_test(a.Random sh -c [[echo "seed $RAGFS_STRESS_SEED"; false]])
        set_tests_properties(a.Random PROPERTIES LABELS "quick;seeded")
    """)

    def seed_of(*argv, **variables) -> str:
        [line] = [line for line in run_wrapper(*argv, **variables)[1] if line.startswith("seed")]
        return line.removeprefix("seed").strip()

    def commit() -> None:
        run(
            ["git", "-c", "user.name=Test", "-c", "user.email=test@example.org", "commit", "--allow-empty", "-mtest"],
            env={"GIT_CONFIG_GLOBAL": "/dev/null"},
        )

    run(["git", "init"])
    commit()
    first = seed_of("--integration")
    assert seed_of("--integration") == first
    assignment, program, *arguments = shlex.split(run_wrapper("--integration")[1][-2])
    assert (assignment, program) == (f"RAGFS_STRESS_SEED={first}", "./test")
    commit()
    assert seed_of("--integration") != first
    assert seed_of(*arguments, RAGFS_STRESS_SEED=first) == first
    assert seed_of() == ""


@pytest.mark.parametrize(
    "second, expected",
    [
        ("assert False", ["passed", "failed"]),
        ("pytest.skip('why')", ["passed", "skipped"]),
        ("os._exit(0)", ["failed", "failed"]),
        ("atexit.register(os._exit, 1)", ["failed", "failed"]),
    ],
    ids=["failure", "skip", "no_report", "failure_at_exit"],
)
def test_each_case_of_a_file_has_its_own_result(tmp_path, second, expected):
    (tmp_path / "x_test.py").write_text(f"import atexit, os, pytest\ndef test_a(): pass\ndef test_b(): {second}\n")
    (tmp_path / "CTestTestfile.cmake").write_text(
        "".join(
            f"""
        add_test(f.x.{case} {sys.executable} -m pytest x_test.py::test_{case})
        set_tests_properties(f.x.{case} PROPERTIES LABELS quick)"""
            for case in "ab"
        )
    )
    assert list(run_ctest.run_tests(tmp_path, select(tmp_path)).values()) == expected


def test_case_that_a_batch_did_not_run_has_failed(tmp_path):
    real = next(test for test in select(BUILD, "^batched$") if "quick" in test["labels"])
    missing = {
        **real,
        "name": real["name"] + "Not",
        "command": [word + "Not" * word.startswith("--gtest_filter") for word in real["command"]],
    }
    assert list(run_ctest.run_tests(tmp_path, [real, missing]).values()) == ["passed", "failed"]
