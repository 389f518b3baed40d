"""Runs each `./run --demo` with the existing build and the installed engines. A demo checks its own results."""

import contextlib
import os
import re
import subprocess
import tempfile
from pathlib import Path

import pytest

from harness.command import PROGRAM
from harness.support import ROOT, run, wait_until

pytestmark = pytest.mark.integration


@pytest.fixture
def variables():
    """Afterwards, no file, process or loop device of the demo may be left."""
    with tempfile.TemporaryDirectory() as folder:
        yield {"RAGFS_SKIP_INSTALL": "1", "RAGFS_PROGRAM": str(PROGRAM), "TMPDIR": folder}

        def is_of_demo(process: Path) -> bool:
            with contextlib.suppress(OSError):
                return os.readlink(process / "cwd").startswith(folder)
            return False

        assert wait_until(lambda: not any(map(is_of_demo, Path("/proc").glob("[0-9]*"))))
        assert wait_until(lambda: folder not in run(["losetup", "--list"]))
        assert os.listdir(folder) == []


@pytest.mark.parametrize(
    "name",
    [
        pytest.param("openviking", marks=pytest.mark.serial),  # on a busy machine, it exceeds the demos' time limit
        "redis",
        "mooncake",
        pytest.param("yuanrong", marks=pytest.mark.serial),
        "fence",
    ],
)
def test_demo(name, variables):
    output = run([ROOT / "run", "--demo", name], env=variables)
    print(output)
    assert "its own network namespace" in output and "All results were correct" in output
    pages = re.findall(r"docs/\S+\.md", output)
    assert pages and [page for page in pages if not (ROOT / page).exists()] == []
    if name == "openviking":
        counts = re.findall(r"(\d+) S3 requests .* (\d+) S3 requests", output)
        assert len(counts) == 4 and all(int(ours) < int(upstream) / 2 for upstream, ours in counts)


def test_wrong_result_fails_the_demo(variables, tmp_path):
    program = tmp_path / "ragfs"
    program.write_text(f'#!/bin/sh\n[ "$3" = import ] && echo wrong > "$4/7.md"\nexec "{PROGRAM}" "$@"\n')
    program.chmod(0o755)
    done = subprocess.run(
        [ROOT / "run", "--demo", "redis"],
        env={**os.environ, **variables, "RAGFS_PROGRAM": program},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 1 and "returned wrong content for /files0/7.md" in done.stderr


@pytest.mark.full
def test_different_answers_fail_the_openviking_demo(variables):
    """One word differs, which the benchmark's own checks of each answer do not notice."""
    script = """
import demo, openviking_demo
def put(moto, key, data, real_put=openviking_demo.put):
    real_put(moto, key, data.replace(b"marsh", b"swamp") if key.startswith("/ours/") else data)
openviking_demo.put = put
demo.main()
"""
    modules = os.pathsep.join(str(ROOT / folder) for folder in ("tests", "bench", "tools/demo"))
    done = subprocess.run(
        ["/usr/bin/python3", "-B", "-c", script, PROGRAM, "openviking"],
        env={**os.environ, **variables, "PYTHONPATH": modules},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 1 and "the answers to 'search for text' differ" in done.stderr, done.stderr
