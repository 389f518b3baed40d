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
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import pytest

import source
from check_new_code import DISABLED_FOR_TESTS
from harness.support import BUILD, CLANG_BUILD, JOBS, build_with_clang, installed_tool, run

CACHE = Path(
    os.environ.get("RAGFS_TIDY_CACHE")
    or Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "ragfs-tidy"
)


@dataclass(frozen=True)
class Unit:
    """A translation unit. `flags` has no input or output file."""

    name: str
    sources: tuple[str, ...]
    flags: tuple[str, ...]


@cache
def version(tool: str) -> str:
    return subprocess.run([tool, "--version"], capture_output=True, text=True, check=False).stdout


@cache
def units() -> list[Unit]:
    """Builds the clang preset, for its precompiled headers, and returns its units."""
    build_with_clang("all")
    return configured_units()


def unified_source(unit: Unit) -> Path:
    # The static analyzer enters included .cc files only if the main file has this name (a convention of WebKit).
    file = CLANG_BUILD / "tidy" / f"UnifiedSource_{unit.name}.cc"
    file.parent.mkdir(exist_ok=True)
    file.write_text("".join(f'#include "{source.ROOT / name}"  // NOLINT\n' for name in unit.sources))
    return file


def configured_units() -> list[Unit]:
    """Returns the units of the clang preset, each source file in only one."""
    found, unseen = [], set(source.cpp())
    for entry in json.loads((CLANG_BUILD / "compile_commands.json").read_text()):
        words = shlex.split(entry["command"])
        output = words[words.index("-o") + 1]
        flags = tuple(word for word in words[1:] if word not in ("-o", output, "-c", entry["file"]))
        sources = tuple(name for name in source.compiled_by(entry) if name in unseen)
        if sources and "mutant" not in output:
            found.append(Unit(output.replace("/", "."), sources, flags))
            unseen -= set(sources)
    return found


def run_cached(kind: str, checked: list[Unit], command, *also: str) -> None:
    """Runs command(unit), JOBS at a time, for each unit that has no cached clean result."""

    def check(unit: Unit) -> list[str]:
        words = command(unit)
        digest = hashlib.sha256("\0".join([version(words[0]), *words, *also]).replace(str(source.ROOT), "").encode())
        for part in sorted(set().union(*map(source.closure, unit.sources))):
            digest.update(part.encode() + b"\0" + source.text(part).encode(errors="replace") + b"\0")
        marker = CACHE / f"{kind}-{digest.hexdigest()}"
        if marker.exists():
            return []
        done = subprocess.run(
            words,
            cwd=source.ROOT,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            check=False,
        )
        if done.returncode != 0:
            lines = (done.stdout + done.stderr).splitlines()
            problems = [line for line in lines if re.search(r"(error|warning):", line)] or [unit.name, *lines[-8:]]
            print(*problems, sep="\n", flush=True)
            return problems
        CACHE.mkdir(parents=True, exist_ok=True)
        marker.touch()
        return []

    with ThreadPoolExecutor(JOBS) as pool:
        problems = {problem for found in pool.map(check, checked) for problem in found}
    assert not problems, f"{len(problems)} problems; see the output"


@pytest.mark.full
def test_files_compile_separately():
    """A unity build hides missing includes. A header that has a source file is that file's first include."""
    flags = {name: unit.flags for unit in units() for name in unit.sources}
    flags_by_folder = {Path(name).parent: its_flags for name, its_flags in flags.items()}
    for name in source.headers():
        if name.startswith("include/"):
            flags[name] = ("-std=c++23", "-Wall", "-Wextra", "-Werror", "-Iinclude")
        elif name.removesuffix(".h") + ".cc" not in flags and Path(name).parent in flags_by_folder:
            flags[name] = flags_by_folder[Path(name).parent]

    def command(unit: Unit) -> list[str]:
        # #pragma once is an error in a main file.
        file = ["-include", unit.name, "-xc++", "/dev/null"] if unit.name.endswith(".h") else [unit.name]
        return ["clang++-19", *unit.flags, "-fsyntax-only", *file]

    run_cached("separate", [Unit(name, (name,), its_flags) for name, its_flags in flags.items()], command)


@pytest.mark.integration
def test_clang_format():
    run(["clang-format-19", "--dry-run", "-Werror", "--ferror-limit=1", *source.cpp()], cwd=source.ROOT)


@pytest.mark.full
def test_clang_build():
    build_with_clang("all")


@pytest.mark.full
def test_clang_tidy():
    """Checks whole unity units, because most of the time goes to the standard headers. Tests skip pedantic checks."""

    def command(unit: Unit) -> list[str]:
        file = unified_source(unit)
        disabled = []
        if any(name.endswith("_test.cc") or name.startswith("tests/") for name in unit.sources):
            disabled = DISABLED_FOR_TESTS
        elif unit.sources[0].startswith("ragfs/server/"):
            disabled = ["clang-analyzer-*"]  # false positives in Boost.Asio
        return [
            "clang-tidy-19",
            "--quiet",
            "--config-file=.clang-tidy",
            f"--header-filter=^{source.ROOT}/",
            "--checks=" + ",".join(f"-{check}" for check in disabled),
            str(file),
            "--",
            *unit.flags,
        ]

    run_cached("clang-tidy", units(), command, source.text(".clang-tidy"))


@pytest.mark.full
def test_thread_safety_analysis():
    """Only parses the product, which takes a fraction of the time of test_clang_build()."""
    build_with_clang(*(f"ragfs_profile_{name}" for name in ("hot", "warm", "cold")))
    product = [
        unit
        for unit in configured_units()
        if not unit.name.startswith("tests.") and unit.sources[0].startswith(("ragfs/", "openviking/", "python/"))
    ]
    assert sum(len(unit.sources) for unit in product) > 300
    run_cached(
        "thread-safety", product, lambda unit: ["clang++-19", *unit.flags, "-fsyntax-only", str(unified_source(unit))]
    )


@pytest.mark.integration
def test_ruff():
    ruff, files = installed_tool("venv/bin/ruff"), source.matching(".py", ".pyi")
    run([ruff, "check", "--no-cache", *files], cwd=source.ROOT)
    run([ruff, "format", "--no-cache", "--check", *files], cwd=source.ROOT)


@pytest.mark.integration
def test_shellcheck():
    scripts = [name for name in source.scripts() if re.fullmatch(r"#!.*\b(ba)?sh", source.lines(name)[0])]
    run(["shellcheck", *scripts], cwd=source.ROOT)


@pytest.mark.integration
def test_actionlint():
    workflows = [name for name in source.files() if name.startswith(".github/workflows/")]
    run([installed_tool("servers/bin/actionlint"), *workflows], cwd=source.ROOT)


@pytest.mark.integration
def test_stubs_match_the_module(tmp_path):
    (tmp_path / "ragfs_python").mkdir()
    (tmp_path / "ragfs_python/__init__.pyi").touch()
    (tmp_path / "ragfs_python/_native.pyi").write_text(source.text("python/ragfs_python/_native.pyi"))
    # The stubs are in a directory of their own, so that mypy does not read the rest of the package.
    run(
        [installed_tool("venv/bin/python3"), "-P", "-m", "mypy.stubtest", "--concise", "ragfs_python._native"],
        cwd=tmp_path,
        env={"PYTHONPATH": BUILD / "python"},
    )


def test_scripts_are_executable():
    for name in source.scripts():
        assert not source.text(name).startswith("#!") or os.access(source.ROOT / name, os.X_OK), name
