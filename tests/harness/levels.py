"""Gives single parameters of a test another level; see "Test levels" in CONTRIBUTING.md."""

import pytest


def integration(*values):
    return pytest.param(*values, marks=pytest.mark.integration)


def full(*values):
    return pytest.param(*values, marks=pytest.mark.full)
