"""Fixtures for the tests with several writers."""

import contextlib

import pytest

from harness.database_servers import serve_mariadb


@pytest.fixture
def mariadb(tmp_path):
    """Has its own directory, so that it can run beside the other servers."""
    (tmp_path / "mariadb").mkdir()
    yield from serve_mariadb(tmp_path / "mariadb")


@pytest.fixture
def stack():
    with contextlib.ExitStack() as resources:
        yield resources
