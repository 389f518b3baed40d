"""Fixtures for the files *_cases.py, which fsspec_test.py runs."""

import os
import sys
import uuid

import fsspec
import pytest

from harness.support import run


@pytest.fixture
def root(tmp_path) -> str:
    """An empty tree."""
    if url := os.environ["RAGFS_TEST_ROOT"]:
        return f"{url}/{uuid.uuid4().hex}"
    (tmp_path / "tree").mkdir()
    return str(tmp_path / "tree")


@pytest.fixture
def fs(root):
    file_system = fsspec.filesystem("ragfs", root=root)
    yield file_system
    file_system.clear_instance_cache()


def in_process(root: str, code: str) -> str:
    """Runs `code` in another interpreter, in which `fs` is the same tree."""
    return run([sys.executable, "-c", f"import fsspec\nfs = fsspec.filesystem('ragfs', root={root!r})\n{code}"])
