"""The declarations in bench/benchmarks.ini are complete and refer to things that exist, and bench/run follows them."""

import json
import re
import shutil
import subprocess

import pytest

import report_sections
import source
from declarations import BENCHMARKS
from harness.support import ROOT

REQUIRED = {"description", "packages", "build", "command"}
OPTIONAL = {"tools", "options", "quick_minutes"}


def builds(fields: dict) -> list[list[str]]:
    return [build.split() for build in fields["build"].split(",")]


def test_every_benchmark_is_declared_completely():
    assert set(BENCHMARKS) == {path.stem.removeprefix("bench_") for path in ROOT.glob("bench/bench_*")}
    for name, fields in BENCHMARKS.items():
        assert REQUIRED <= set(fields) <= REQUIRED | OPTIONAL, name
        assert all("\n" not in fields[key] for key in fields if key != "description"), name
        assert hasattr(report_sections, name), f"{name} needs a function in bench/report_sections.py"


def test_packages_and_tools_exist():
    packages = {path.stem for path in ROOT.glob("packages/*.txt")}
    tools = set(re.findall(r"^install_(\w+)\(\)", source.text("scripts/install_test_tools.sh"), re.MULTILINE))
    for name, fields in BENCHMARKS.items():
        assert set(fields["packages"].split()) <= packages, name
        assert set(fields.get("tools", "").split()) <= tools, name


def test_presets_and_targets_exist():
    presets = {preset["name"] for preset in json.loads(source.text("CMakePresets.json"))["configurePresets"]}
    cmake = "".join(map(source.text, source.matching("CMakeLists.txt", ".cmake")))
    common = set(re.findall(r"add_(?:executable|library|module|custom_target)\(([\w-]+)[\s)]", cmake))
    programs = {path.stem for path in ROOT.glob("bench/bench_*.cc")}
    for name, fields in BENCHMARKS.items():
        for preset, *targets in builds(fields):
            assert preset in presets, name
            assert targets and set(targets) <= (common | programs if preset == "bench" else common), name


def test_commands_run_their_benchmark():
    for name, fields in BENCHMARKS.items():
        words = fields["command"].split()
        assert all((ROOT / word).is_file() for word in words if word.startswith("bench/")), name
        if f"bench/bench_{name}.py" not in words:
            assert f"build/bench/bench/bench_{name}" in words, name
            assert any(f"bench_{name}" in build for build in builds(fields)), name


@pytest.fixture
def run_example(tmp_path):
    """Runs a copy of bench/run with one benchmark. The scripts that install and build only print their arguments."""
    for folder in ("bench", "scripts"):
        (tmp_path / folder).mkdir()
    for name in ("install_packages", "install_test_tools", "build"):
        script = tmp_path / f"scripts/{name}.sh"
        script.write_text(f'#!/bin/sh\necho {name} "$@"\n')
        script.chmod(0o755)
    (tmp_path / "bench/bench_example.py").touch()
    (tmp_path / "bench/benchmarks.ini").write_text(
        "[example]\npackages = a b\ntools = c\nbuild = d e, f g h\ncommand = echo result\noptions = --quick\n"
    )
    runner = shutil.copy(ROOT / "bench/run", tmp_path / "bench")
    return lambda *arguments: subprocess.run([runner, *arguments], capture_output=True, text=True, check=False)


def test_runner_follows_the_declaration(run_example):
    done = run_example("example", "--quick")
    assert done.stderr.splitlines() == ["install_packages a b", "install_test_tools c", "build d e", "build f g h"]
    assert (done.returncode, done.stdout) == (0, "result --quick\n")


@pytest.mark.parametrize("arguments", [["exam"], ["example", "--slow"]], ids=["name", "option"])
def test_unknown_argument_is_rejected_before_installing(run_example, arguments):
    done = run_example(*arguments)
    assert done.returncode == 2
    assert re.match(f"bench/run: unknown (benchmark|option) '{arguments[-1]}'", done.stderr)
    assert "install_packages" not in done.stderr
