"""Fixtures for the HTTP tests."""

import pytest

from served import Server


@pytest.fixture
def server():
    """A running server with the default configuration."""
    with Server() as started:
        assert started.url, started.refusal
        yield started
