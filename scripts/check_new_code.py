#!/usr/bin/env python3
"""Runs clang-tidy on C++ files, and `mypy --strict` on Python files that are not tests.

Without arguments, it checks each file that was added after release 0.7.0. clang-tidy takes the include paths from the
debug build, which must be configured but need not be compiled.
"""

import argparse
import itertools
import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
BUILD = ROOT / os.environ.get("RAGFS_BUILD_DIR", "build/debug")
LAST_UNCHECKED_COMMIT = "ae4f98f4c38bf042b32f67761f91f7a70814d61c"
DISABLED_FOR_TESTS = (
    "clang-analyzer-*",
    "performance-*",
    "bugprone-narrowing-conversions",
    "bugprone-unused-return-value",
    "bugprone-string-constructor",
    "readability-function-size",
)
SLOW_CHECKS = ("clang-analyzer-*", "performance-unnecessary-value-param")  # two thirds of clang-tidy's time
PYTHON_PATH = ("tests", "bench", "scripts", "plugins/mooncake", "python")


def execute(command: list[str], root: Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=root, capture_output=True, text=True, errors="replace", check=False)


def added_files(root: Path, commit: str) -> list[str]:
    """Returns the files that `commit` lacks, including untracked ones. A renamed file does not count as added."""
    changes = execute(["git", "diff", "-z", "--name-only", "--find-renames", "-l0", "--diff-filter=A", commit], root)
    untracked = execute(["git", "ls-files", "-z", "--others", "--exclude-standard"], root)
    if changes.returncode != 0 or untracked.returncode != 0:
        raise SystemExit(
            f"cannot tell which files are new: commit {commit} is not in {root}. "
            "Use a full Git clone; in a shallow clone, run `git fetch --unshallow`."
        )
    return sorted(filter(None, (changes.stdout + untracked.stdout).split("\0")))


def is_test(name: str) -> bool:
    return name.startswith("tests/") or Path(name).stem.endswith("_test")


def is_python(file: Path) -> bool:
    if file.suffix or not file.is_file():
        return file.suffix in (".py", ".pyi")
    return re.match(rb"#!.*\bpython", file.read_bytes()) is not None


def disabled_checks(name: str) -> tuple[str, ...]:
    if is_test(name):
        return DISABLED_FOR_TESTS
    return ("clang-analyzer-*",) if name.startswith("ragfs/server/") else ()  # false positives in Boost.Asio


@cache
def preprocessor_flags() -> list[str]:
    """Returns the include paths and macros of all targets together, so that they suit any file."""
    flags: list[str] = []
    for entry in json.loads((BUILD / "compile_commands.json").read_text()):
        words = shlex.split(entry["command"].replace(" -isystem ", " -isystem"))
        flags += [word for word in words if word.startswith(("-I", "-isystem", "-D"))]
    return list(dict.fromkeys(flags))


def clang_tidy(root: Path, names: list[str], disabled: frozenset[str]) -> str:
    """Returns the findings of all checks but those in `disabled`.

    The files form one translation unit, because the standard headers cost each unit much more time than a file does.
    """
    with tempfile.TemporaryDirectory() as folder:
        # The static analyzer enters included .cc files only if the main file has this name (a convention of WebKit).
        unit = Path(folder, "UnifiedSource.cc")
        unit.write_text("".join(f'#include "{root / name}"  // NOLINT\n' for name in names))
        options = [
            "--quiet",
            f"--config-file={ROOT / '.clang-tidy'}",
            "--header-filter=/(" + "|".join(map(re.escape, names)) + ")$",
            "--checks=" + ",".join(f"-{check}" for check in disabled),
        ]
        done = execute(["clang-tidy-19", *options, str(unit), "--", "-std=c++23", "-w", *preprocessor_flags()], root)
    if "[clang-diagnostic-error]" in done.stdout and len(names) > 1:
        # Files of different libraries may define the same name, so they do not always compile together.
        middle = len(names) // 2
        return clang_tidy(root, names[:middle], disabled) + clang_tidy(root, names[middle:], disabled)
    return "" if done.returncode == 0 else f"{done.stdout}{done.stderr}clang-tidy failed\n"


def mypy(root: Path, names: list[str]) -> str:
    """Returns the findings in the files, but not those in the modules that they import."""
    options = ["--strict", "--follow-imports=silent", f"--cache-dir={BUILD / 'mypy'}"]
    search_path = ":".join(str(ROOT / folder) for folder in PYTHON_PATH)
    command = ["env", f"MYPYPATH={search_path}", str(ROOT / "build/venv/bin/mypy"), *options]
    # Each directory has its own run, because mypy refuses two files with the same module name.
    by_directory = itertools.groupby(sorted(names, key=os.path.split), os.path.dirname)
    runs = [execute([*command, *group], root) for _, group in by_directory]
    return "".join(f"{done.stdout}{done.stderr}mypy failed\n" for done in runs if done.returncode != 0)


def check(root: Path, names: list[str], skipped: tuple[str, ...] = ()) -> str:
    """Returns all findings. `names` are relative to `root`, and files in other languages are ignored."""
    units: dict[frozenset[str], list[str]] = defaultdict(list)
    for name in names:
        if name.endswith((".cc", ".h")):
            units[frozenset((*disabled_checks(name), *skipped))].append(name)
    python = [name for name in names if is_python(root / name) and not is_test(name)]
    with ThreadPoolExecutor(2) as pool:
        largest_first = sorted(units, key=lambda disabled: -len(units[disabled]))
        jobs = [pool.submit(clang_tidy, root, units[disabled], disabled) for disabled in largest_first]
        jobs.append(pool.submit(mypy, root, python))
    return "".join(job.result() for job in jobs)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("files", nargs="*", metavar="FILE", type=Path, help="check only these files")
    files = parser.parse_args().files
    for file in files:
        if not file.is_file() or not file.resolve().is_relative_to(ROOT):
            parser.error(f"{file} is not a file of this project")
    if not (BUILD / "compile_commands.json").exists():
        parser.error(f"{BUILD} is not configured; run `cmake --preset debug`")
    names = [str(file.resolve().relative_to(ROOT)) for file in files] or added_files(ROOT, LAST_UNCHECKED_COMMIT)
    findings = check(ROOT, names)
    print(findings or "No findings.")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main())
