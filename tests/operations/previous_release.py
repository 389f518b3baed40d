"""Builds the `ragfs` program of the previous release from the Git history."""

import shutil
import subprocess
from pathlib import Path

from support import JOBS, ROOT, build_lock, run

VERSION = "0.2.0"
COMMIT = "e9526ffd915d9855de7b0aed4ecfb590fbbc887c"
UNUSED_FEATURES = ("CONSOLE", "GIT", "MARIADB", "POSTGRES")


def build_previous_release() -> Path:
    """Returns the program. The first call builds it without optimization, which takes a few minutes."""
    folder = ROOT / "build" / f"ragfs-{VERSION}"
    program, source = folder / "ragfs", folder / "source"
    with build_lock(folder.name):
        if program.exists():
            return program
        if subprocess.run(["git", "cat-file", "-e", COMMIT], cwd=ROOT, check=False).returncode != 0:
            raise RuntimeError(f"cannot build RAGFS {VERSION}: commit {COMMIT} is not in {ROOT}. "
                               "Use a full Git clone; in a shallow clone, run `git fetch --unshallow`.")
        source.mkdir(parents=True, exist_ok=True)
        run(["git", "archive", "--output", source / "source.tar", COMMIT], cwd=ROOT)
        run(["tar", "-xf", "source.tar"], cwd=source)
        run(["cmake", "-B", "build", "-G", "Ninja", "-DCMAKE_BUILD_TYPE=None", "-DCMAKE_CXX_FLAGS=-O0 -DNDEBUG -w",
             "-DCMAKE_UNITY_BUILD_BATCH_SIZE=0", *(f"-DRAGFS_WITH_{name}=OFF" for name in UNUSED_FEATURES)], cwd=source)
        run(["cmake", "--build", "build", "--parallel", str(JOBS), "--target", "ragfs"], cwd=source, timeout=None)
        (source / "build/ragfs").rename(program)
        shutil.rmtree(source)
    return program
