"""Fixtures for the tests of the Python module."""

import pytest

import original


@pytest.fixture
def theirs():
    """The directory of the original module. Downloads OpenViking's wheel, so only integration tests may use it."""
    return original.directory()
