"""CMake and ./run list all missing dependencies in one error."""

import os
import shutil
import subprocess

import pytest

from harness.support import ROOT


def test_cmake_lists_every_missing_library(tmp_path):
    env = {**os.environ, "PKG_CONFIG_LIBDIR": str(tmp_path), "PKG_CONFIG_PATH": ""}
    result = subprocess.run(
        ["cmake", "-G", "Ninja", "-S", ROOT, "-B", tmp_path], env=env, capture_output=True, text=True, check=False
    )
    assert result.returncode != 0
    assert "libcli11-dev" in result.stderr and "zlib1g-dev" in result.stderr


def test_run_without_apt_lists_every_missing_program(tmp_path):
    for program in ("bash", "dirname"):
        (tmp_path / program).symlink_to(shutil.which(program))
    result = subprocess.run(
        [ROOT / "run", "--exit"], env={"PATH": str(tmp_path)}, capture_output=True, text=True, check=False
    )
    assert result.returncode == 1
    assert "c++ cmake ninja pkg-config" in result.stderr


@pytest.mark.parametrize(
    ("program", "output", "reason"),
    [
        ("c++", "#define __GNUC__ 11", "GCC has version 11"),
        ("c++", "#define __clang_major__ 14", "clang has version 14"),
        ("getconf", "glibc 2.35", "older than GCC 12"),
        ("cmake", "cmake version 3.9.1", "CMake has version 3.9.1"),
        ("apt-cache", "  Candidate: 3.22.1-1ubuntu1", "CMake has version 3.22.1"),
    ],
    ids=["gcc", "clang", "no_compiler", "cmake", "no_cmake"],
)
def test_run_refuses_an_old_system_before_it_installs(tmp_path, program, output, reason):
    for name in ("bash", "dirname", "sed", "sort"):
        (tmp_path / name).symlink_to(shutil.which(name))
    installer = f": > {tmp_path}/installing"
    for name, script in ((program, f"echo '{output}'"), ("apt-get", installer), ("dpkg-query", installer)):
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    for arguments in ([], ["--demo", "redis"]):
        done = subprocess.run(
            [ROOT / "run", *arguments], env={"PATH": str(tmp_path)}, capture_output=True, text=True, check=False
        )
        assert done.returncode == 1 and reason in done.stderr and not (tmp_path / "installing").exists()
        command = done.stderr.splitlines()[-1].strip()
        assert command.startswith("docker ") and command in (ROOT / "README.md").read_text()


@pytest.mark.parametrize(
    ("option", "exit_code", "message"),
    [("--help", 0, "usage"), ("--typo", 2, "usage"), ("--list", 1, "python3 is missing")],
    ids=["help", "typo", "list"],
)
def test_test_explains_itself_without_python(tmp_path, option, exit_code, message):
    for program in ("bash", "dirname"):
        (tmp_path / program).symlink_to(shutil.which(program))
    done = subprocess.run(
        [ROOT / "test", option], env={"PATH": str(tmp_path)}, capture_output=True, text=True, check=False
    )
    assert done.returncode == exit_code
    assert message in done.stdout + done.stderr
