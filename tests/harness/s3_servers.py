"""Fixtures that start S3 servers. Most tests get their own, as the endpoint selects the host's invalidation log."""

import contextlib
import os
import urllib.request
from pathlib import Path

import pytest

from harness.s3_proxy import S3Proxy
from harness.support import FULL, ServerProcess, installed_tool, reserved_port, server_directory

KEY, SECRET = "testaccesskey", "testsecretkey"
KMS_KEY = "test-key"


def responds(url: str) -> bool:
    with contextlib.suppress(OSError), urllib.request.urlopen(url, timeout=30):
        return True
    return False


@contextlib.contextmanager
def serving(command: list, port: int, health_path: str = "/"):
    endpoint = f"http://127.0.0.1:{port}"
    with ServerProcess(command, lambda: responds(endpoint + health_path)):
        yield endpoint


def minio_process(home: Path, port: int) -> ServerProcess:
    """An S3 server that verifies signatures and has the bucket "tree"."""
    (home / "data" / "tree").mkdir(parents=True)
    command = [
        "env",
        "-i",
        f"HOME={home}",
        "GOGC=400",  # saves a quarter of the CPU time of a start
        # One thread saves a tenth of a typical test's CPU time. Benchmarks keep all of them.
        *(["GOMAXPROCS=1"] if "PYTEST_CURRENT_TEST" in os.environ and not FULL else []),
        f"MINIO_ROOT_USER={KEY}",
        f"MINIO_ROOT_PASSWORD={SECRET}",
        "MINIO_BROWSER=off",
        "MINIO_UPDATE=off",
        "MINIO_CI_CD=on",
        "MINIO_DOMAIN=localhost",
        f"MINIO_KMS_SECRET_KEY={KMS_KEY}:{'A' * 43}=",
        installed_tool("servers/bin/minio"),
        "server",
        f"--address=127.0.0.1:{port}",
        home / "data",
    ]
    return ServerProcess(command, lambda: responds(f"http://127.0.0.1:{port}/minio/health/cluster"))


@contextlib.contextmanager
def running_minio():
    """Yields the endpoint of a minio_process()."""
    with server_directory() as home, reserved_port() as port, minio_process(Path(home), port):
        yield f"http://127.0.0.1:{port}"


@pytest.fixture
def minio():
    with running_minio() as endpoint:
        yield endpoint


@pytest.fixture(scope="session")
def minio_of_session():
    """See shared_minio.py."""
    with running_minio() as endpoint:
        yield endpoint


@pytest.fixture
def moto():
    """The endpoint of an S3 server that accepts any object key and has the bucket "tree"."""
    program = installed_tool("venv/bin/moto_server")
    with reserved_port() as port, serving([program, "-H", "127.0.0.1", "-p", str(port)], port) as endpoint:
        put(f"{endpoint}/tree", b"")
        yield endpoint


def put(url: str, data: bytes) -> None:
    """Writes an object directly, as another program would. This server does not check signatures."""
    headers = {"Content-Type": "application/octet-stream"}
    urllib.request.urlopen(urllib.request.Request(url, data, headers, method="PUT"), timeout=30).close()


@pytest.fixture
def minio_for_upstream(minio):
    """Gives each request its own connection, because upstream fails when MinIO resets one after a rejected PUT."""

    def close_connection(request, forward):
        status, headers, body = forward(request)
        return status, {**headers, "connection": "close"}, body

    with S3Proxy(minio, close_connection) as proxy:
        yield proxy.url


@pytest.fixture
def s3_root(minio, monkeypatch):
    """A value of --root. The environment gets the endpoint and the keys."""
    for name in [name for name in os.environ if name.startswith("AWS_") and name != "AWS_EC2_METADATA_DISABLED"]:
        monkeypatch.delenv(name)
    for name, value in (("ENDPOINT_URL", minio), ("ACCESS_KEY_ID", KEY), ("SECRET_ACCESS_KEY", SECRET)):
        monkeypatch.setenv(f"AWS_{name}", value)
    return "s3://tree/some/prefix"
