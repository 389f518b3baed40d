"""Fixtures for the tests of backups."""

import contextlib

import pytest

from harness.hosts import Host, Link
from harness.mirrored import Directory, Prefix, Process, make_public
from harness.s3_servers import running_minio
from harness.workers import OURS


@pytest.fixture(scope="module")
def minio():
    """The tests can share a server, because each has its own link and prefixes."""
    with running_minio() as endpoint:
        make_public(endpoint)
        yield endpoint


@pytest.fixture
def link(minio):
    with Link(int(minio.rpartition(":")[2])) as opened:
        yield opened


@pytest.fixture
def pair(request, minio, link):
    """A primary and a backup. The parameter is a text such as "encrypted_local-s3"."""
    return [
        Prefix(minio, link, "encrypted" in side) if side.endswith("s3") else Directory("encrypted" in side)
        for side in request.param.split("-")
    ]


@pytest.fixture
def new_host():
    """A function that creates a Host for `start`."""
    with contextlib.ExitStack() as hosts:
        yield lambda: hosts.enter_context(Host())


@pytest.fixture
def start(new_host):
    """A function that starts a Process and mounts a primary with its backups.

    It depends on `new_host` so that the processes stop before their hosts' directories are deleted.
    """
    with contextlib.ExitStack() as processes:

        def start_process(primary, *backups, module=OURS, host=None, **parameters) -> Process:
            process = processes.enter_context(Process(primary.encrypted, module, host))
            process.mount(primary, *backups, **parameters)
            return process

        yield start_process
