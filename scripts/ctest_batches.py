"""Runs test cases with CTest, several in one process where that is safe, and returns the result of each case.

Starting an interpreter, a sanitizer or a server takes longer than most cases. So the cases of one pytest file form a
batch, and so do those of one GoogleTest suite with the label "batched". Every other case is a batch of its own,
and so is each case with the label "slow" or "full".
"""

import os
import re
import shutil
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

import run_with_stalls
from ctest_progress import Progress

MAX_BATCH_CASES = 40  # they share one timeout
# The slow tests of these groups start OpenViking's server. Five at once make servers miss their timeouts.
CPU_BOUND_GROUPS = {"procedures", "upstream"}
FILTER = "--gtest_filter="
# CTest's lines, such as " 7/90 Test #12: a.B.c .....***Failed    0.25 sec".
RESULT_LINE = re.compile(r" *\d+/\d+ Test +#\d+: (?P<name>\S+) [. *]*(?P<status>\w+).*?(?P<seconds>[\d.]+) sec$")
START_LINE = re.compile(r" *Start +\d+: |Test project ")
SUMMARY_LINE = re.compile(r"\d+% tests passed")


def is_pytest(test: dict) -> bool:
    return test.get("command", [])[1:3] == ["-m", "pytest"]


def selector(test: dict) -> str:
    """The argument that selects the case."""
    return next(word for word in test["command"] if word.startswith(FILTER) or "::" in word)


def outcomes(report: Path) -> dict[str, str]:
    """Maps the name of each case in a JUnit report to "passed", "failed" or "skipped"."""
    found = {}
    for case in ElementTree.parse(report).iter("testcase") if report.exists() else []:
        tags = {child.tag for child in case}
        if tags & {"failure", "error"} or case.get("status") == "notrun":
            outcome = "failed"
        else:
            outcome = "skipped" if "skipped" in tags else "passed"
        found[case.get("name")] = outcome
    return found


@dataclass(frozen=True)
class Stalls:
    """The settings of ./test --stalls."""

    seed: str
    interval_s: float

    def launcher(self, batch: "Batch") -> list[str]:
        """Each batch has its own moments, so they do not depend on the other tests that run, or on their order."""
        if "realtime" in batch.tests[0]["labels"]:
            return []
        return [sys.executable, "-IS", run_with_stalls.__file__, f"{self.seed} {batch.name}", str(self.interval_s)]


@dataclass
class Batch:
    tests: list[dict]
    report: Path

    @property
    def name(self) -> str:
        return self.tests[0]["name"] + (f"+{len(self.tests) - 1}" if self.tests[1:] else "")

    def command(self) -> list[str]:
        first = self.tests[0]
        if len(self.tests) == 1:
            return first.get("command", [f"{self.name}_NOT_BUILT"])
        program = [word for word in first["command"] if word != selector(first)]
        cases = [selector(test).removeprefix(FILTER) for test in self.tests]
        if is_pytest(first):
            return [*program, f"--junitxml={self.report}", *cases]
        return [*program, f"--gtest_output=xml:{self.report}", FILTER + ":".join(cases)]

    def registration(self, launcher: list[str]) -> str:
        """The lines of CTestTestfile.cmake. `launcher` is a command that runs the batch."""
        properties = dict(self.tests[0]["properties"])
        properties.pop("SKIP_REGULAR_EXPRESSION", None)  # CTest does not export the expression
        if len(self.tests) == 1:
            properties["SKIP_REGULAR_EXPRESSION"] = r"\[  SKIPPED \]|" "\n1 skipped"
        # The longest start first, so that none of them runs alone at the end.
        labels = self.tests[0]["labels"]
        properties["COST"] = MAX_BATCH_CASES + 1 if "slow" in labels else len(self.tests)
        if "slow" in labels and CPU_BOUND_GROUPS & labels:
            properties |= {"COST": MAX_BATCH_CASES + 2, "PROCESSORS": 2}
            if "full" not in labels:  # They also wait a lot, so two at once would leave a core idle.
                properties["RESOURCE_LOCK"] = "openviking"

        def quoted(*values) -> str:
            return " ".join(f"[==[{';'.join(value) if isinstance(value, list) else value}]==]" for value in values)

        settings = " ".join(quoted(*setting) for setting in properties.items())
        return (
            f"add_test({quoted(self.name, *launcher, *self.command())})\n"
            f"set_tests_properties({quoted(self.name)} PROPERTIES {settings})\n"
        )

    def results(self, of_process: str) -> dict[str, str]:
        if len(self.tests) == 1:
            return {self.name: of_process}
        by_name = outcomes(self.report)
        results = {
            test["name"]: by_name.get(selector(test).split("::" if is_pytest(test) else ".", 1)[1], "failed")
            for test in self.tests
        }
        # A sanitizer can fail the process after all of its cases have passed.
        is_explained = of_process == "passed" or "failed" in results.values()
        return results if is_explained else dict.fromkeys(results, "failed")


def shared_prefix(test: dict) -> str | None:
    """Returns FOLDER.FILE or PROGRAM.SUITE if the case may share a process with the others of that name."""
    if (is_pytest(test) or "batched" in test["labels"]) and not {"full", "slow"} & test["labels"]:
        return re.match(r"[^.]+[.][^.]+", test["name"])[0]
    return None


def make_batches(tests: list[dict], folder: Path) -> list[Batch]:
    groups = defaultdict(list)
    for test in tests:
        groups[shared_prefix(test) or test["name"], frozenset(test["labels"])].append(test)
    parts = [
        group[start : start + MAX_BATCH_CASES]
        for group in groups.values()
        for start in range(0, len(group), MAX_BATCH_CASES)
    ]
    return [Batch(part, folder / f"{number}.xml") for number, part in enumerate(parts)]


def mount_isolation(tests: list[dict]) -> list[str]:
    """Returns a launcher that hides a test's mounts from other tests, or [] if that is unnecessary or forbidden.

    A simulated host copies all mounts that it sees. They would stay alive after a parallel test has unmounted them.
    """
    launcher = ["unshare", "--mount"]
    if all("quick" in test["labels"] for test in tests):
        return []
    is_permitted = subprocess.run([*launcher, "true"], capture_output=True, check=False).returncode == 0
    return launcher if is_permitted else []


def follow(output: Iterable[str], batches: list[Batch], progress: Progress) -> dict[str, str]:
    """Reads all of CTest's output, and returns the result of each case that has ended. Prints only the failures."""
    pending = {batch.name: batch for batch in batches}
    results = {}
    in_summary = False
    for line in output:
        ended = RESULT_LINE.match(line)
        if ended and ended["name"] in pending:
            of_process = {"Passed": "passed", "Skipped": "skipped"}.get(ended["status"], "failed")
            of_cases = pending.pop(ended["name"]).results(of_process)
            results |= of_cases
            progress.record(of_cases, float(ended["seconds"]))
            if of_process == "failed":
                progress.print(line.strip())  # its output follows
        elif not pending and SUMMARY_LINE.match(line):
            in_summary = True
        elif not in_summary and not START_LINE.match(line):
            progress.print(line.rstrip())
    return results


def run_tests(build: Path, tests: list[dict], stalls: Stalls | None = None) -> dict[str, str]:
    """Maps the name of each test to "passed", "failed" or "skipped". A test without a result has failed."""
    folder = build.resolve() / "batches"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    batches = make_batches(tests, folder)
    launcher = mount_isolation(tests)
    registrations = [batch.registration(launcher + (stalls.launcher(batch) if stalls else [])) for batch in batches]
    (folder / "CTestTestfile.cmake").write_text("".join(registrations))
    # More jobs than cores, because many tests wait for a server.
    jobs = os.environ.get("CTEST_PARALLEL_LEVEL") or str(len(os.sched_getaffinity(0)) + 3)
    with subprocess.Popen(
        ["ctest", "--output-on-failure", "--parallel", jobs, "--output-junit", "junit.xml"],
        cwd=folder,
        env={name: value for name, value in os.environ.items() if name != "CLICOLOR_FORCE"},  # follow() parses text
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        errors="replace",
    ) as ctest:
        results = follow(ctest.stdout, batches, Progress([test["name"] for test in tests]))
    if stalls:
        log = (folder / "Testing/Temporary/LastTest.log").read_text(errors="replace")
        print(f"The tests were paused {log.count(run_with_stalls.REPORT)} times.", flush=True)
    return {test["name"]: results.get(test["name"], "failed") for test in tests}
