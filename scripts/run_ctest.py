"""Implements ./test: selects builds and tests, runs CTest on each build, and sums the results."""

import argparse
import contextlib
import json
import os
import random
import re
import shlex
import subprocess
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path

from ctest_batches import Stalls, run_tests, shared_prefix
from ctest_progress import describe_counts

HELP = """\
levels:
  ./test                 unit, contract, model and stress tests; CLI, HTTP, Python; a real Redis
  ./test --integration   other servers and engines, mounts, backups, failing disks, the wheel under OpenViking;
                         linters; randomized tests with a seed derived from the commit
  ./test --full          everything, at full length
  ./test --stalls        the first level; pauses the processes of each test for 2.5 s, about every ten seconds

parts of --full:
  long                   the first two levels
  asan, tsan             the C++ tests of all levels under a sanitizer; asan also runs the smoke tests
  release                the smoke tests (FUSE and HTTP) on the release program
  extra                  tests labelled "full": clang, clang-tidy, fuzzers, packages, further combinations

examples:
  ./test pathlock        tests of any level with "pathlock" in their name or in a label
  ./test store.          one group (a test program or a folder of tests/); builds only what that group needs
  ./test store.reclaim   the tests of that group with "reclaim" in their name
  ./test dev store.      the same in the preset dev, which recompiles only the files that an edit affects
  ./test upstream        OpenViking's own tests on both modules, and its real server on ours
  ./test fuse            `ragfs mount` under git, fsx, pjdfstest and others; needs root, /dev/fuse and cargo
  ./test containers      the Dockerfiles and Compose files under Podman; needs root, and compiles RAGFS again
  ./test arm64           the store, cache and coordination tests, cross-compiled and run under qemu-user
  ./test --full asan     one part
  ./test tsan flights    matching tests of one part, at normal length
  ./test --list redis    names only

environment:
  CI=true                a skipped test counts as failed, and a compiler warning is an error
  CTEST_PARALLEL_LEVEL   number of parallel tests
  RAGFS_BUILD_JOBS       number of parallel compilers
  RAGFS_SKIP_INSTALL=1   install nothing
  RAGFS_STALL_INTERVAL   the average seconds between two pauses of --stalls
  RAGFS_STALL_SEED       the seed of their moments; random by default
  RAGFS_STRESS_SEED      the seed of randomized tests
"""
MAX_SEED = 2**31 - 1
STALL_INTERVAL_S = 10


@dataclass(frozen=True)
class Stage:
    """The tests of one CMake preset that have any of `labels`, and all of `required`. `targets` build them."""

    preset: str
    labels: tuple[str, ...]
    targets: tuple[str, ...] = ("all",)
    required: frozenset[str] = frozenset()


QUICK = [
    Stage("debug", ("quick",), ("core_tests",), required=frozenset({"core"})),  # first, because it compiles sooner
    Stage("debug", ("quick",), ("quick_tests",)),
]
INTEGRATION = [Stage("debug", ("integration", "release", "seeded"))]
ALL_LEVELS = [Stage("debug", ("quick", "integration", "full"))]
PARTS = {
    "long": Stage("debug", ("quick", "integration")),
    "asan": Stage("asan", ("quick", "integration", "full")),
    "tsan": Stage("tsan", ("quick", "integration", "full")),
    "release": Stage("debug", ("release",)),
    "extra": Stage("debug", ("full",)),
}
DEV = "dev"  # This word is no part of --full, because it only selects another build of the same tests.


def stalls_of_environment(parser: argparse.ArgumentParser) -> Stalls:
    interval = os.environ.get("RAGFS_STALL_INTERVAL") or str(STALL_INTERVAL_S)
    if not re.fullmatch(r"\d+([.]\d+)?", interval) or float(interval) == 0:
        parser.error(f"RAGFS_STALL_INTERVAL must be a positive number of seconds, not '{interval}'")
    return Stalls(os.environ.get("RAGFS_STALL_SEED") or str(random.randint(1, MAX_SEED)), float(interval))


def parse_arguments(argv: list[str]) -> argparse.Namespace:
    """Returns the options, with `stages` to run and the `patterns` that select tests."""
    parser = argparse.ArgumentParser(
        prog="./test",
        description="Builds and runs the tests of RAGFS.",
        epilog=HELP,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "words",
        nargs="*",
        metavar="PART|PATTERN",
        help="a part, the word dev, or a case-insensitive regular expression for test names and labels",
    )
    level = parser.add_mutually_exclusive_group()
    level.add_argument("--integration", action="store_true", help="run the second level")
    level.add_argument("--full", action="store_true", help="run everything at full length")
    level.add_argument(
        "--stalls", action="store_const", const=True, help="find quick tests that depend on the machine's speed"
    )
    parser.add_argument("--list", action="store_true", help="print the names of the selected tests")
    options = parser.parse_intermixed_args(argv)
    options.patterns = [word for word in options.words if word not in (*PARTS, DEV)]
    try:
        for pattern in options.patterns:
            re.compile(pattern)
    except re.error as error:
        parser.error(f"PATTERN is not a regular expression: {error}")
    parts = [PARTS[word] for word in options.words if word in PARTS]
    if options.integration:
        if parts:
            parser.error("--integration has no parts")
        options.stages = INTEGRATION
    elif options.full:
        options.stages = parts or list(PARTS.values())
    elif options.stalls:
        if parts:
            parser.error("--stalls has no parts")
        options.stages = QUICK[-1:] if options.patterns else QUICK
        options.stalls = stalls_of_environment(parser)
    else:
        options.stages = parts or (ALL_LEVELS if options.patterns else QUICK)
    if DEV in options.words:
        if any(stage.preset != "debug" for stage in options.stages):
            parser.error("dev has no sanitizer, and so cannot run all of this; use ./test dev PATTERN")
        options.stages = [replace(stage, preset=DEV) for stage in options.stages]
    return options


def split_group(build: Path, pattern: str) -> tuple[str | None, str]:
    """Splits "GROUP.REST". The group of any other pattern is None, as for "redis.*tls" and "redis.tls|valkey"."""
    group, dot, rest = pattern.partition(".")
    is_group = dot and group in (build / "tests" / "groups.txt").read_text().split(";")
    has_alternative = "|" in re.sub(r"\([^()]*\)", "", rest)
    if not is_group or has_alternative or rest.startswith(("*", "+", "?", "{")):
        return None, pattern
    return group, rest


def needed_targets(build: Path, stage: Stage, patterns: list[str]) -> list[str]:
    """Only a built program can list its cases, so a pattern without a group needs the whole stage."""
    groups = {split_group(build, pattern)[0] for pattern in patterns}
    if not groups or None in groups:
        return list(stage.targets)
    return sorted(f"{group}_tests" for group in groups)


def select_tests(build: Path, labels: tuple[str, ...], patterns: list[str]) -> list[dict]:
    """Returns the name, labels, command and CTest properties of each matching test."""
    parts = [split_group(build, pattern) for pattern in patterns]
    pattern = re.compile("|".join(f"^{group}[.].*{rest}" if group else rest for group, rest in parts), re.IGNORECASE)
    listing = json.loads(subprocess.check_output(["ctest", "--show-only=json-v1"], cwd=build))
    selected = []
    for test in listing["tests"]:
        properties = {entry["name"]: entry["value"] for entry in test.get("properties", [])}
        own_labels = set(properties.get("LABELS", []))
        if own_labels.intersection(labels) and any(map(pattern.search, [test["name"], *own_labels])):
            selected.append({**test, "labels": own_labels, "properties": properties})
    return selected


def run_script(name: str, *arguments: str, **variables: str) -> None:
    subprocess.run([f"scripts/{name}.sh", *arguments], check=True, stdout=sys.stderr, env=os.environ | variables)


def labels_of(tests: list[dict]) -> set[str]:
    return {label for test in tests for label in test["labels"]}


def install_tools(labels: set[str]) -> None:
    run_script("install_packages", "integration", *labels & {"full"})
    run_script("install_test_tools")
    if "cargo" in labels:
        run_script("install_test_tools", "cargo")


def early_installation(options: argparse.Namespace) -> contextlib.AbstractContextManager[object]:
    """Downloads the tools that CMake does not look for while the compilers run. install_tools() reports any failure."""
    if not options.integration or options.patterns or options.list or os.environ.get("RAGFS_SKIP_INSTALL") == "1":
        return contextlib.nullcontext()
    script = "scripts/install_packages.sh integration && scripts/install_test_tools.sh servers fsspec prometheus etcd"
    return subprocess.Popen(["sh", "-c", script], stdout=sys.stderr)


@contextlib.contextmanager
def building_wheel(tests: list[dict]) -> Iterator[None]:
    """Builds the wheel and installs OpenViking in the background. Each takes longer than a test may."""
    wheel_test = next((test for test in tests if "wheel" in test["labels"]), None)
    if not wheel_test or "RAGFS_TEST_WHEEL_IS_BUILT" in os.environ:
        yield
        return
    python = wheel_test["command"][0]
    # If the installation fails, the first test repeats it and reports why.
    installation = [python, "tests/harness/openviking_environment.py"]
    with (
        subprocess.Popen(installation, stdout=sys.stderr, env=os.environ | {"PYTHONPATH": "tests"}),
        ThreadPoolExecutor(1) as pool,
    ):
        build = pool.submit(run_script, "build_packages", "wheel", PYTHON=python)
        yield
        build.result()
    os.environ["RAGFS_TEST_WHEEL_IS_BUILT"] = "1"


def prepare(stage: Stage, options: argparse.Namespace) -> list[dict]:
    """Builds and installs what the selected tests of the stage need, and returns those tests."""
    build = Path("build", stage.preset)
    if options.patterns:
        run_script("build", stage.preset, "build.ninja")  # only configures, which lists the groups
    targets = needed_targets(build, stage, options.patterns)
    with early_installation(options):
        run_script("build", stage.preset, *targets)
    tests = select_tests(build, stage.labels, options.patterns)
    if options.list:
        return tests
    if labels_of(tests) & {"integration", "release", "full"} and os.environ.get("RAGFS_SKIP_INSTALL") != "1":
        try:
            install_tools(labels_of(tests))
        except subprocess.CalledProcessError:
            if not options.patterns:
                raise
            print("Continuing; the selected tests that need these tools will fail.", file=sys.stderr)
        run_script("build", stage.preset, *targets)  # the tools include the SDK of a plugin
        tests = select_tests(build, stage.labels, options.patterns)
    if "release" in labels_of(tests):
        run_script("build", "release", "ragfs_programs")
    return tests


def seed_of_commit() -> int:
    """Returns a seed from 1 to MAX_SEED, which is random outside a Git repository."""
    commit = subprocess.run(["git", "rev-parse", "HEAD"], capture_output=True, text=True, check=False)
    if commit.returncode != 0:
        return random.randint(1, MAX_SEED)
    return int(commit.stdout, 16) % MAX_SEED + 1


def repeat_command(stage: Stage, test: dict, stalls: Stalls | None) -> str:
    """Returns the shell command that runs one test again with the same build, length and seed."""
    variables = [f"{key}={os.environ[key]}" for key in ("RAGFS_TEST_FULL", "RAGFS_STRESS_SEED") if key in os.environ]
    part = [] if stage.preset == "debug" else [stage.preset]
    if "release" in test["labels"]:
        part.append("release")
    pattern = test["name"] + "$"
    if stalls:
        variables += [f"RAGFS_STALL_SEED={stalls.seed}", f"RAGFS_STALL_INTERVAL={stalls.interval_s:g}"]
        part.append("--stalls")
        pattern = shared_prefix(test) or pattern  # The moments count from the start of the case's batch.
    return shlex.join([*variables, "./test", *part, pattern])


def run_stage(stage: Stage, options: argparse.Namespace, done: set[str]) -> tuple[dict[str, str], list[str]]:
    """Runs the tests that are not `done`. Returns the results by name, and the commands that repeat the failures."""
    tests = [test for test in prepare(stage, options) if stage.required <= test["labels"] and test["name"] not in done]
    if options.list:
        return {test["name"]: "listed" for test in tests}, []

    def run(some: list[dict]) -> dict[str, str]:
        return run_tests(Path("build", stage.preset), some, options.stalls) if some else {}

    # The wheel compiles on one core, so the linters use the other.
    with building_wheel(tests):
        results = run([test for test in tests if {"tidy", "integration"} <= test["labels"]])
    results |= run([test for test in tests if test["name"] not in results])
    if options.integration and not options.patterns:
        results |= {f"no test has the label {label}": "failed" for label in set(stage.labels) - labels_of(tests)}
    return results, [repeat_command(stage, test, options.stalls) for test in tests if results[test["name"]] == "failed"]


def summarize(results: dict[str, str], repeat_commands: list[str], allow_skips: bool) -> int:
    """Prints the tests that did not pass and the summary line. Returns the exit code."""
    counts = Counter()
    for name, result in results.items():
        if result != "passed":
            print(f"{result}: {name}")
        counts["failed" if result == "skipped" and not allow_skips else result] += 1
    if repeat_commands:
        print("To repeat a failure:", *dict.fromkeys(repeat_commands), sep="\n  ")
    print(describe_counts(counts))
    return 1 if counts["failed"] else 0


def main() -> int:
    options = parse_arguments(sys.argv[1:])
    if options.full:
        os.environ["RAGFS_TEST_FULL"] = "1"
    started = time.monotonic()
    results, repeat_commands, done_by_preset = {}, [], defaultdict(set)
    try:
        run_script("install_packages", "build", "python", "test")
        if options.integration or options.full:
            seed = seed_of_commit() if options.integration else random.randint(1, MAX_SEED)
            os.environ["RAGFS_STRESS_SEED"] = os.environ.get("RAGFS_STRESS_SEED") or str(seed)
            print(f"Randomized tests use RAGFS_STRESS_SEED={os.environ['RAGFS_STRESS_SEED']}", file=sys.stderr)
        if options.stalls:
            print(f"The pauses use RAGFS_STALL_SEED={options.stalls.seed}", flush=True)
        for stage in options.stages:
            stage_results, commands = run_stage(stage, options, done_by_preset[stage.preset])
            done_by_preset[stage.preset].update(stage_results)
            prefix = "" if stage.preset == "debug" else f"{stage.preset} "
            results |= {prefix + name: result for name, result in stage_results.items()}
            repeat_commands += commands
    except subprocess.CalledProcessError as error:
        results[" ".join(error.cmd)] = "failed"
    if not results:
        results[f"no test name or label matches '{' '.join(options.patterns)}'; see ./test --list ."] = "failed"
    if options.list:
        for name, result in results.items():
            if result == "listed":
                print(name)
            else:
                print(f"failed: {name}", file=sys.stderr)
        return 1 if "failed" in results.values() else 0
    print(f"Building and testing took {time.monotonic() - started:.0f} s.")
    return summarize(results, repeat_commands, allow_skips=os.environ.get("CI", "").lower() not in ("1", "true"))


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
