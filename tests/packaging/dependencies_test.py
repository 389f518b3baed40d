"""A machine that lacks dependencies gets a list of them."""

import os
import shutil
import subprocess

from support import ROOT


def test_cmake_lists_every_missing_library(tmp_path):
    env = {**os.environ, "PKG_CONFIG_LIBDIR": str(tmp_path), "PKG_CONFIG_PATH": ""}
    done = subprocess.run(["cmake", "-G", "Ninja", "-S", ROOT, "-B", tmp_path], env=env, capture_output=True,
                          text=True, check=False)
    assert done.returncode != 0
    assert "libcli11-dev" in done.stderr and "zlib1g-dev" in done.stderr


def test_run_without_apt_lists_every_missing_program(tmp_path):
    for program in ("bash", "dirname"):
        (tmp_path / program).symlink_to(shutil.which(program))
    done = subprocess.run([ROOT / "run", "--exit"], env={"PATH": str(tmp_path)}, capture_output=True, text=True,
                          check=False)
    assert done.returncode == 1
    assert "c++ cmake ninja pkg-config" in done.stderr
