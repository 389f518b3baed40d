"""The fsspec file system. The cases need the environment build/fsspec, so each test runs a file of them in a child."""

import re
import sys
from pathlib import Path

import pytest

from harness.levels import full
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import ROOT, build_package, installed_tool, run
from harness.workers import worker_env

pytestmark = pytest.mark.integration
# pandas and zarr need a later fsspec. The other cases are slow, and do not depend on its version.
CASES_FOR_OLDEST = "not (pandas or zarr or large or cycle or program or process or fork)"
DUCKDB_VERSION = "import duckdb; print(duckdb.__version__)"


def run_cases(files: str, folder: Path, root: str = "", oldest: bool = False, packages: str = "") -> None:
    """`root` is the URL below which each case gets its tree. By default, the trees are directories.

    `packages` is a folder of build/ whose packages precede those of the environment.
    """
    options = ["-q", "-c", "/dev/null", "--noconftest", "-p", "no:cacheprovider", "--tb=short", "-W", "error"]
    env = worker_env() | {"RAGFS_TEST_ROOT": root}
    python = installed_tool("fsspec/bin/python3")
    if packages:
        env["PYTHONPATH"] += f":{installed_tool(packages)}"
    if oldest:
        env["PYTHONPATH"] += f":{installed_tool('fsspec/oldest')}"
        version = run([python, "-c", "import fsspec; print(fsspec.__version__)"], env=env).strip()
        assert f'"fsspec>={version}"' in (ROOT / "pyproject.toml").read_text()
        options += ["-k", CASES_FOR_OLDEST]
    output = run(
        [python, "-m", "pytest", *options, f"--basetemp={folder / 'cases'}", *files.split()],
        cwd=Path(__file__).parent,
        env=env,
        timeout=900,
    )
    assert re.search(r"^\d+ passed(, \d+ deselected)? in ", output, re.MULTILINE), output  # none was skipped


@pytest.mark.parametrize("file", [full("abstract_cases.py"), "file_cases.py", "comparison_cases.py"])
def test_on_a_disk(tmp_path, file):
    run_cases(file, tmp_path)


@pytest.mark.parametrize("file", ["abstract_cases.py", full("file_cases.py"), full("comparison_cases.py")])
def test_on_s3(tmp_path, s3_root, file):
    run_cases(file, tmp_path, s3_root)


def test_options_processes_and_libraries(tmp_path):
    run_cases("program_cases.py", tmp_path)


def test_data_tools_and_local_copies(tmp_path):
    run_cases("library_cases.py local_cases.py reader_cases.py duckdb_cases.py", tmp_path)


@pytest.mark.full
def test_with_an_old_duckdb(tmp_path):
    version = run([installed_tool("fsspec/bin/python3"), "-c", DUCKDB_VERSION], cwd=installed_tool("fsspec/old-duckdb"))
    assert version.startswith("1.")
    run_cases("duckdb_cases.py", tmp_path, packages="fsspec/old-duckdb")


@pytest.mark.full
def test_with_the_oldest_fsspec(tmp_path):
    run_cases("abstract_cases.py file_cases.py library_cases.py local_cases.py", tmp_path, oldest=True)


def test_options_of_s3fs(tmp_path, minio, s3_root):
    run_cases("access_cases.py", tmp_path, s3_root)


def test_requests_and_failures_of_s3(tmp_path, minio, s3_root):
    run_cases("request_cases.py", tmp_path, s3_root)


def test_batches_in_s3(tmp_path, minio, s3_root):
    run_cases("batch_cases.py", tmp_path, s3_root)


FIND_PROTOCOL = """
import fsspec, sys, upath
fsspec.filesystem("ragfs", root=sys.argv[1]).pipe("/a", b"text")
path = upath.UPath("ragfs:///a", root=sys.argv[1])
print(type(path).__name__, path.read_text())
"""


@pytest.mark.slow
@pytest.mark.wheel
def test_wheel_registers_the_protocol(tmp_path):
    programs = tmp_path / "venv/bin"
    run([sys.executable, "-I", "-m", "venv", programs.parent])
    run([programs / "pip", "install", "--disable-pip-version-check", "--no-index", build_package("wheel", tmp_path)])
    run([programs / "python3", "-I", "-c", "import ragfs_python"])  # fsspec is optional
    [site] = programs.parent.glob("lib/python3*/site-packages")
    assert (site / "ragfs_fsspec/py.typed").exists()
    python = installed_tool("fsspec/bin/python3")
    assert run([python, "-W", "error", "-c", FIND_PROTOCOL, tmp_path], env={"PYTHONPATH": site}) == "RagfsPath text\n"
