"""Builds the `ragfs` program and the Python module of a release from the Git history."""

import shutil
import subprocess
from pathlib import Path

from harness.support import JOBS, ROOT, build_lock, run

VERSION = "0.9.0"
COMMIT = "99692907d716cdf6f18f0ffe1a8a5fc95951d221"


def build_previous_release() -> Path:
    return build_release(VERSION, COMMIT)


def build_release(version: str, commit: str) -> Path:
    """Returns the program; the module is in the same folder. The first call compiles both for several minutes."""
    folder = ROOT / "build" / f"ragfs-{version}"
    program, source = folder / "ragfs", folder / "source"
    with build_lock(folder.name):
        if program.exists():
            return program
        if subprocess.run(["git", "cat-file", "-e", commit], cwd=ROOT, check=False).returncode != 0:
            raise RuntimeError(
                f"cannot build RAGFS {version}: commit {commit} is not in {ROOT}. "
                "Use a full Git clone; in a shallow clone, run `git fetch --unshallow`."
            )
        source.mkdir(parents=True, exist_ok=True)
        run(["git", "archive", "--output", source / "source.tar", commit], cwd=ROOT)
        run(["tar", "-xf", "source.tar"], cwd=source)
        run(
            [
                "cmake",
                "-B",
                "build",
                "-G",
                "Ninja",
                "-DCMAKE_BUILD_TYPE=None",
                "-DCMAKE_CXX_FLAGS=-O0 -DNDEBUG -w",
                "-DCMAKE_UNITY_BUILD_BATCH_SIZE=0",
                "-DCMAKE_INTERPROCEDURAL_OPTIMIZATION=OFF",
                "-DRAGFS_WITH_CONSOLE=OFF",
            ],
            cwd=source,
        )
        run(
            ["cmake", "--build", "build", "--parallel", str(JOBS), "--target", "ragfs", "ragfs_python"],
            cwd=source,
            timeout=None,
        )
        if (package := source / "build/python/ragfs_python").is_dir():
            shutil.copytree(package, folder / package.name, dirs_exist_ok=True)
        else:  # before 0.9.0, the module was a single file
            shutil.copy(next(source.glob("build/python/ragfs_python*.so")), folder)
        (source / "build/ragfs").rename(program)
        shutil.rmtree(source)
    return program
