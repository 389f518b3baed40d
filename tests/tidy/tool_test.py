"""Rules that a compiler, formatter or static analyzer checks.

Clean results are cached in $RAGFS_TIDY_CACHE (default: $XDG_CACHE_HOME/ragfs-tidy), as empty files named by the hash of
their inputs. The cache can be deleted at any time.
"""

import hashlib
import json
import os
import re
import shlex
import subprocess
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path

import pytest

import source
from support import CLANG_BUILD, JOBS, build_with_clang, run

CACHE = Path(os.environ.get("RAGFS_TIDY_CACHE")
             or Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "ragfs-tidy")
DISABLED_FOR_TESTS = ("--checks=-clang-analyzer-*,-performance-*,-bugprone-narrowing-conversions,"
                   "-bugprone-unused-return-value,-bugprone-string-constructor")
DEFAULT_FLAGS = ["-std=c++23", "-Wall", "-Wextra", "-Werror", "-DRAGFS_TEST_HOOKS"]


@cache
def version(tool: str) -> str:
    return subprocess.run([tool, "--version"], capture_output=True, text=True, check=False).stdout


@cache
def commands() -> dict[str, list[str]]:
    """Maps each file to its compiler flags in the clang preset, without output files and absolute paths."""
    database = CLANG_BUILD / "compile_commands.json"
    found = {}
    for entry in json.loads(database.read_text()):
        name = os.path.relpath(entry["file"], source.ROOT)
        words = shlex.split(entry["command"])
        flags = [word for index, word in enumerate(words) if index > 0 and word not in ("-o", "-c", entry["file"])
                 and words[index - 1] != "-o"]
        found[name] = [flag.replace(str(source.ROOT), ".") for flag in flags]
    return found


def flags_for(name: str) -> list[str]:
    """Returns the flags of the file, else those of another source in its folder, else the defaults."""
    folder = str(Path(name).parent)
    beside = [file for file in commands() if str(Path(file).parent) == folder]
    return commands().get(name) or (commands()[beside[0]] if beside else ["-I.", "-Iinclude", *DEFAULT_FLAGS])


def key(kind: str, name: str, *also: str) -> Path:
    digest = hashlib.sha256("\0".join([kind, *also, *flags_for(name)]).encode())
    for part in sorted(source.closure(name)):
        digest.update(part.encode() + b"\0" + source.text(part).encode(errors="replace") + b"\0")
    return CACHE / f"{kind}-{digest.hexdigest()}"


def run_cached(kind: str, names: list[str], command, *also: str) -> None:
    """Runs command(name), JOBS at a time, for each file that has no cached clean result."""
    problems = []

    def one(name: str):
        marker = key(kind, name, *command(name), *also)
        if marker.exists():
            return name, None
        done = subprocess.run(command(name), cwd=source.ROOT, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              errors="replace", check=False)
        if done.returncode == 0:
            CACHE.mkdir(parents=True, exist_ok=True)
            marker.touch()
            return name, None
        return name, done.stdout + done.stderr

    with ThreadPoolExecutor(JOBS) as pool:
        for name, output in pool.map(one, names):
            if output is not None:
                errors = [line for line in output.splitlines() if re.search(r"(error|warning):", line)]
                problems += [f"{name}:", *(errors[:8] or output.splitlines()[-8:])]
    assert not problems, "\n".join(problems)


@pytest.mark.full
def test_headers_self_contained():
    """Each header compiles on its own."""
    build_with_clang()
    names = [name for name in source.headers() if name.startswith(("include/", "ragfs/", "tools/", "tests/"))]
    # Use -include, because #pragma once is an error in a main file.
    run_cached(
        "self-contained",
        names,
        lambda name: ["clang++-19", *flags_for(name), "-I.", "-fsyntax-only", "-include", name, "-xc++", "/dev/null"],
        version("clang++-19"),
    )


@pytest.mark.integration
def test_clang_format():
    run(["clang-format-19", "--dry-run", "-Werror", "--ferror-limit=1", *source.cpp()], cwd=source.ROOT)


@pytest.mark.full
def test_clang_build():
    """Compiles each source file separately, with clang's thread-safety analysis."""
    build_with_clang("all")


@pytest.mark.full
def test_clang_tidy():
    """Checks all sources of the clang preset and their headers. Tests skip slow and pedantic checks."""
    build_with_clang()

    def command(name: str) -> list[str]:
        disabled = [DISABLED_FOR_TESTS] if name.endswith("_test.cc") else []
        if name.startswith("ragfs/server/"):
            disabled = ["--checks=-clang-analyzer-*"]  # false positives in Boost.Asio
        return ["clang-tidy-19", "-p", "build/clang", "--quiet", *disabled,
                "--extra-arg=-Wno-unknown-warning-option", name]

    names = [name for name in source.cpp() if name.endswith(".cc") and name in commands()]
    # Start the largest files first, to shorten the total time.
    names.sort(key=lambda name: -len(source.text(name)))
    run_cached("clang-tidy", names, command, version("clang-tidy-19"), source.text(".clang-tidy"))


def test_scripts_parse():
    problems = []
    for name in source.scripts():
        first = source.lines(name)[0]
        if name.endswith(".py") or "python" in first:
            try:
                compile(source.text(name), name, "exec")
            except SyntaxError as error:
                problems.append(f"{name}:{error.lineno}: {error}")
        elif "bash" in first:
            done = subprocess.run(["bash", "-n", name], cwd=source.ROOT, capture_output=True, text=True, check=False)
            assert done.returncode == 0, f"{name}: {done.stderr}"
        if first.startswith("#!"):
            assert os.access(source.ROOT / name, os.X_OK), f"{name} has a #! line and is not executable"
    assert not problems, "\n".join(problems)
