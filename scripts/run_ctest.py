"""Implements ./test: selects builds and tests, runs CTest on each build, and sums the results."""

import argparse
import json
import os
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from ctest_batches import run_tests

HELP = """\
levels:
  ./test                 unit, contract, model and stress tests; CLI, HTTP, Python; a real Redis
  ./test --integration   other servers, failovers and failing disks; linters; cache and store under ASan and TSan
  ./test --full          everything, at full length

parts of --full:
  long                   the first two levels
  asan, tsan             the C++ tests of all levels under a sanitizer
  extra                  tests labelled "full": clang, clang-tidy, fuzzers, the wheel, OpenViking, long searches

examples:
  ./test pathlock        tests of any level with "pathlock" in their name or in a label
  ./test '^store$'       tests with the label "store"
  ./test upstream        OpenViking's own tests on both modules, and its real server on ours
  ./test fuse            `ragfs mount` under git, fsx, pjdfstest and others; needs root, /dev/fuse and cargo
  ./test arm64           the store, cache and coordination tests, cross-compiled and run under qemu-user
  ./test --full asan     one part
  ./test tsan flights    matching tests of one part, at normal length
  ./test --list redis    names only

environment:
  CI=true                a skipped test counts as failed
  CTEST_PARALLEL_LEVEL   number of parallel tests
  RAGFS_BUILD_JOBS       number of parallel compilers
  RAGFS_SKIP_INSTALL=1   install nothing
"""


@dataclass(frozen=True)
class Stage:
    """The tests of one CMake preset that have any of `labels`. `target` builds them."""

    preset: str
    labels: tuple[str, ...]
    target: str = "all"


QUICK = [Stage("debug", ("quick",))]
INTEGRATION = [Stage("debug", ("integration",)), Stage("asan", ("core",), "core_tests"),
               Stage("tsan", ("core",), "core_tests")]
ALL_LEVELS = [Stage("debug", ("quick", "integration", "full"))]
PARTS = {
    "long": Stage("debug", ("quick", "integration")),
    "asan": Stage("asan", ("quick", "integration", "full")),
    "tsan": Stage("tsan", ("quick", "integration", "full")),
    "extra": Stage("debug", ("full",)),
}


def parse_arguments(argv: list[str]) -> argparse.Namespace:
    """Returns the options, with `stages` to run and the compiled `pattern`."""
    parser = argparse.ArgumentParser(prog="./test", description="Builds and runs the tests of RAGFS.", epilog=HELP,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("words", nargs="*", metavar="PART|PATTERN",
                        help="a part, or a case-insensitive regular expression for test names and labels")
    level = parser.add_mutually_exclusive_group()
    level.add_argument("--integration", action="store_true", help="run the second level")
    level.add_argument("--full", action="store_true", help="run everything at full length")
    parser.add_argument("--list", action="store_true", help="print the names of the selected tests")
    options = parser.parse_intermixed_args(argv)
    try:
        options.pattern = re.compile("|".join(word for word in options.words if word not in PARTS), re.IGNORECASE)
    except re.error as error:
        parser.error(f"PATTERN is not a regular expression: {error}")
    parts = [PARTS[word] for word in options.words if word in PARTS]
    if options.integration:
        if parts:
            parser.error("--integration has no parts")
        options.stages = INTEGRATION
    elif options.full:
        options.stages = parts or list(PARTS.values())
    else:
        options.stages = parts or (ALL_LEVELS if options.words else QUICK)
    return options


def select_tests(build: Path, labels: tuple[str, ...], pattern: re.Pattern) -> list[dict]:
    """Returns the name, labels, command and CTest properties of each matching test."""
    listing = json.loads(subprocess.check_output(["ctest", "--show-only=json-v1"], cwd=build))
    selected = []
    for test in listing["tests"]:
        properties = {entry["name"]: entry["value"] for entry in test.get("properties", [])}
        own_labels = set(properties.get("LABELS", []))
        if own_labels.intersection(labels) and any(map(pattern.search, [test["name"], *own_labels])):
            selected.append({**test, "labels": own_labels, "properties": properties})
    return selected


def run_script(name: str, *arguments: str) -> None:
    subprocess.run([f"scripts/{name}.sh", *arguments], check=True, stdout=sys.stderr)


def prepare(stage: Stage, options: argparse.Namespace) -> list[dict]:
    """Builds the stage, installs what its selected tests need, and returns those tests."""
    build = Path("build", stage.preset)
    run_script("build", stage.preset, stage.target)
    tests = select_tests(build, stage.labels, options.pattern)
    levels = {"integration", "full"} & {label for test in tests for label in test["labels"]}
    if options.list or not levels or os.environ.get("RAGFS_SKIP_INSTALL") == "1":
        return tests
    try:
        run_script("install_packages", "integration", *levels)
        run_script("install_test_tools")
        if any("cargo" in test["labels"] for test in tests):
            run_script("install_test_tools", "cargo")
    except subprocess.CalledProcessError:
        if not options.pattern.pattern:
            raise
        print("Continuing; the selected tests that need these tools will fail.", file=sys.stderr)
    run_script("build", stage.preset, stage.target)  # the tools include the SDK of a plugin
    return select_tests(build, stage.labels, options.pattern)


def summarize(results: dict[str, str], allow_skips: bool) -> int:
    """Prints the tests that did not pass and the summary line. Returns the exit code."""
    counts = {"passed": 0, "failed": 0, "skipped": 0}
    for name, result in results.items():
        if result != "passed":
            print(f"{result}: {name}")
        counts["failed" if result == "skipped" and not allow_skips else result] += 1
    print(", ".join(f"{count} {result}" for result, count in counts.items() if count or result != "skipped"))
    return 1 if counts["failed"] else 0


def main() -> int:
    options = parse_arguments(sys.argv[1:])
    if options.full:
        os.environ["RAGFS_TEST_FULL"] = "1"
    results = {}
    try:
        run_script("install_packages", "build", "python", "test")
        for stage in options.stages:
            tests = prepare(stage, options)
            prefix = "" if stage.preset == "debug" else f"{stage.preset} "
            if options.list:
                results |= {prefix + test["name"]: "listed" for test in tests}
            elif tests:
                stage_results = run_tests(Path("build", stage.preset), tests)
                results |= {prefix + name: result for name, result in stage_results.items()}
    except subprocess.CalledProcessError as error:
        results[" ".join(error.cmd)] = "failed"
    if not results:
        results[f"no test name or label matches '{options.pattern.pattern}'; see ./test --list ."] = "failed"
    if options.list:
        for name, result in results.items():
            if result == "listed":
                print(name)
            else:
                print(f"failed: {name}", file=sys.stderr)
        return 1 if "failed" in results.values() else 0
    return summarize(results, allow_skips=os.environ.get("CI", "").lower() not in ("1", "true"))


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
