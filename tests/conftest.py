"""Fixtures for all Python tests, and the export of test cases to CTest."""

import re
import tempfile
from pathlib import Path

import pytest

from harness.database_servers import mariadb, mariadb_with_tls, postgresql  # noqa: F401 (fixtures)
from harness.redis_server import RedisServer
from harness.s3_servers import minio, minio_for_upstream, minio_of_session, moto, s3_root  # noqa: F401 (fixtures)
from harness.s3_stores import seaweedfs  # noqa: F401 (a fixture)

# A plain ./test does not install these servers, but a developer's machine may have them.
INTEGRATION_FIXTURES = {"mariadb", "mariadb_with_tls", "minio", "moto", "postgresql", "seaweedfs"}


def pytest_addoption(parser):
    parser.addoption("--ctest-file", metavar="FILE", help="write a ragfs_pytest() call for each collected case to FILE")


def pytest_collection_finish(session):
    file = session.config.getoption("--ctest-file")
    if not file or session.testsfailed:
        return
    markers = [line.partition(":")[0] for line in session.config.inicfg["markers"]]  # those of pyproject.toml
    lines = {}
    for item in session.items:
        folder = item.path.parent.name
        case = re.sub(r"[^\w-]+", ".", item.name.removeprefix("test_")).rstrip(".")
        name = f"{folder}.{item.path.stem.removesuffix('_test')}.{case}"
        if name in lines:
            raise pytest.UsageError(f"{item.nodeid}: the CTest name {name} is already in use")
        labels = [folder, *filter(item.get_closest_marker, markers)]
        if INTEGRATION_FIXTURES.intersection(item.fixturenames) and not {"integration", "full"}.intersection(labels):
            raise pytest.UsageError(f"{item.nodeid} uses a server that ./test does not install; mark it as integration")
        lines[name] = f'ragfs_pytest([=[{name}]=] [=[{item.nodeid}]=] "{";".join(labels)}")\n'
    Path(file).write_text("".join(lines.values()))


@pytest.fixture(autouse=True)
def private_environment(monkeypatch):
    """Gives the test its own TMPDIR, XDG_STATE_HOME and XDG_RUNTIME_DIR, and deletes them afterwards."""
    with tempfile.TemporaryDirectory(prefix="ragfs-test-") as folder:
        monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        monkeypatch.setenv("TMPDIR", folder)
        monkeypatch.setenv("XDG_STATE_HOME", f"{folder}/state")
        monkeypatch.setenv("XDG_RUNTIME_DIR", folder)
        for name in ("OPENVIKING_CONFIG_FILE", "RAGFS_CONFIG", "RAGFS_SERVER", "RAGFS_TOKEN"):
            monkeypatch.delenv(name, raising=False)
        monkeypatch.setattr(tempfile, "tempdir", folder)
        yield


@pytest.fixture
def tmp_path(private_environment):
    """Overrides pytest's fixture, which keeps old directories in a folder that concurrent runs share."""
    return Path(tempfile.mkdtemp())


@pytest.fixture
def redis():
    with RedisServer() as server:
        yield server
