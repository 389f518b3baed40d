"""Fixtures for the tests of the Python module."""

import pytest

from harness import upstream


@pytest.fixture
def upstream_module():
    """The directory of upstream's module. Downloads OpenViking's wheel, so only integration tests may use it."""
    return upstream.directory()
