"""Builds the `ragfs` program and the Python module of the previous release from the Git history."""

import shutil
import subprocess
from pathlib import Path

from harness.support import JOBS, ROOT, build_lock, run

VERSION = "0.7.0"
COMMIT = "ae4f98f4c38bf042b32f67761f91f7a70814d61c"
UNUSED_FEATURES = ("CONSOLE", "GIT")


def build_previous_release() -> Path:
    """Returns the program; the module is in the same folder. The first call compiles both for several minutes."""
    folder = ROOT / "build" / f"ragfs-{VERSION}"
    program, source = folder / "ragfs", folder / "source"
    with build_lock(folder.name):
        if program.exists():
            return program
        if subprocess.run(["git", "cat-file", "-e", COMMIT], cwd=ROOT, check=False).returncode != 0:
            raise RuntimeError(
                f"cannot build RAGFS {VERSION}: commit {COMMIT} is not in {ROOT}. "
                "Use a full Git clone; in a shallow clone, run `git fetch --unshallow`."
            )
        source.mkdir(parents=True, exist_ok=True)
        run(["git", "archive", "--output", source / "source.tar", COMMIT], cwd=ROOT)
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
                *(f"-DRAGFS_WITH_{name}=OFF" for name in UNUSED_FEATURES),
            ],
            cwd=source,
        )
        run(
            ["cmake", "--build", "build", "--parallel", str(JOBS), "--target", "ragfs", "ragfs_python"],
            cwd=source,
            timeout=None,
        )
        shutil.copy(next(source.glob("build/python/ragfs_python*.so")), folder)
        (source / "build/ragfs").rename(program)
        shutil.rmtree(source)
    return program
