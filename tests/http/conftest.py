"""Fixtures for the HTTP tests."""

import pytest

from harness.server import Server


@pytest.fixture
def server():
    """A running server with the default configuration."""
    with Server() as started:
        assert started.url, started.start_error
        yield started
