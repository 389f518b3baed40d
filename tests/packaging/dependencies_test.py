"""CMake and ./run list all missing dependencies in one error."""

import os
import shutil
import subprocess

import pytest
from support import ROOT


def test_cmake_lists_every_missing_library(tmp_path):
    env = {**os.environ, "PKG_CONFIG_LIBDIR": str(tmp_path), "PKG_CONFIG_PATH": ""}
    result = subprocess.run(["cmake", "-G", "Ninja", "-S", ROOT, "-B", tmp_path], env=env, capture_output=True,
                            text=True, check=False)
    assert result.returncode != 0
    assert "libcli11-dev" in result.stderr and "zlib1g-dev" in result.stderr


def test_run_without_apt_lists_every_missing_program(tmp_path):
    for program in ("bash", "dirname"):
        (tmp_path / program).symlink_to(shutil.which(program))
    result = subprocess.run([ROOT / "run", "--exit"], env={"PATH": str(tmp_path)}, capture_output=True, text=True,
                            check=False)
    assert result.returncode == 1
    assert "c++ cmake ninja pkg-config" in result.stderr


@pytest.mark.parametrize(("option", "exit_code", "message"),
                         [("--help", 0, "usage"), ("--typo", 2, "usage"), ("--list", 1, "python3 is missing")],
                         ids=["help", "typo", "list"])
def test_test_explains_itself_without_python(tmp_path, option, exit_code, message):
    for program in ("bash", "dirname"):
        (tmp_path / program).symlink_to(shutil.which(program))
    done = subprocess.run([ROOT / "test", option], env={"PATH": str(tmp_path)}, capture_output=True, text=True,
                          check=False)
    assert done.returncode == exit_code
    assert message in done.stdout + done.stderr
