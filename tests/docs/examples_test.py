"""The examples of the README and of the getting-started pages run, and print what the pages show."""

import os
from pathlib import Path

import pytest

from harness.command import PROGRAM
from harness.openviking_environment import Environment
from harness.support import BUILD, ROOT, installed_tool
from pages import SETUP, follow

GETTING_STARTED = ROOT / "docs" / "getting-started"
# tests/packaging and tests/containers run the section of install.md on packages.
SECTIONS = {
    "README": (ROOT / "README.md", ""),
    "first-steps": (GETTING_STARTED / "first-steps.md", ""),
    "install": (GETTING_STARTED / "install.md", "From source"),
    "building": (GETTING_STARTED / "install.md", "Build options"),
}


def follow_after_setup(page: Path, heading: str, home: Path, programs: Path, **variables: str) -> None:
    """Provides the results of the SETUP commands from the existing build, and runs all other commands."""
    (home / "build").mkdir()
    (home / "build" / "release").symlink_to(BUILD)
    (programs / "ragfs").symlink_to(PROGRAM)
    follow(
        page,
        home,
        SETUP.match,
        {
            **variables,
            "HOME": str(home),
            "PATH": f"{programs}:{os.defpath}",
            "TMPDIR": os.environ["TMPDIR"],
            "XDG_RUNTIME_DIR": os.environ["XDG_RUNTIME_DIR"],
        },
        heading,
    )


@pytest.mark.integration  # for the environment that has fsspec
@pytest.mark.parametrize(("page", "heading"), SECTIONS.values(), ids=SECTIONS)
def test_page(page, heading, tmp_path):
    programs = tmp_path / "bin"
    programs.mkdir()
    (programs / "python3").write_text(f'#!/bin/sh\nexec {installed_tool("fsspec/bin/python3")} "$@"\n')
    (programs / "python3").chmod(0o755)
    follow_after_setup(page, heading, tmp_path, programs, PYTHONPATH=str(BUILD / "python"))


@pytest.mark.full
@pytest.mark.slow
def test_openviking_page(tmp_path):
    environment = Environment(tmp_path / "venv")
    environment.install()
    server = environment.python.parent / "openviking-server"  # as if OpenViking had been installed here
    server.write_text(f"#!{environment.python}\n{environment.server_program.read_text()}")
    server.chmod(0o755)
    page = ROOT / "docs/guides/openviking.md"
    follow_after_setup(page, "A first run", tmp_path, server.parent, **environment.variables(tmp_path))


def test_wrong_examples_are_detected(tmp_path):
    for text in (
        "```sh\nfalse\ntrue\n```",
        "```sh\nfalse && true\n```",
        "```python\nraise ValueError\n```",
        "```sh\necho hits: 10\n```\n\n```text\nhits: 1\n```",
    ):
        (tmp_path / "page.md").write_text(text)
        with pytest.raises(AssertionError, match="exited with 1|did not print"):
            follow(tmp_path / "page.md", tmp_path, SETUP.match, {"PATH": os.defpath})
