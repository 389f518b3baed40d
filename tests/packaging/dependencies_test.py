"""CMake and ./run list all missing dependencies in one error."""

import os
import shutil
import subprocess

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
