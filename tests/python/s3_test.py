"""s3fs of our module and of upstream on one bucket: each reads the files that the other wrote."""

import contextlib
import json
import urllib.request
from pathlib import Path

import pytest

import s3_expected
from support import ServerProcess, installed_tool, reserved_port
from workers import EMBEDDED, HERE, OURS, run_python

pytestmark = pytest.mark.integration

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
    command = ["env", "-i", f"HOME={home}", f"MINIO_ROOT_USER={KEY}", f"MINIO_ROOT_PASSWORD={SECRET}",
               "MINIO_BROWSER=off", "MINIO_UPDATE=off", "MINIO_CI_CD=on", "MINIO_DOMAIN=localhost",
               f"MINIO_KMS_SECRET_KEY={KMS_KEY}:{'A' * 43}=",
               installed_tool("servers/bin/minio"), "server", f"--address=127.0.0.1:{port}", home / "data"]
    return ServerProcess(command, lambda: responds(f"http://127.0.0.1:{port}/minio/health/cluster"))


@pytest.fixture
def minio(tmp_path):
    """The endpoint of a minio_process()."""
    with reserved_port() as port, minio_process(tmp_path, port):
        yield f"http://127.0.0.1:{port}"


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


def call(verb: str, parameters: dict, module: Path) -> dict:
    return json.loads(run_python(HERE / "s3_store.py", verb, json.dumps(parameters), module=module))


def test_s3fs_is_compatible_with_upstream(upstream_module, minio):
    for prefix, writer, reader in (("upstream", upstream_module, OURS), ("ours", OURS, upstream_module)):
        parameters = {"bucket": "tree", "region": "us-east-1", "endpoint": minio, "prefix": prefix,
                      "access_key_id": KEY, "secret_access_key": SECRET, "use_path_style": True}
        assert call("write", parameters, writer) == s3_expected.tree(), f"{prefix}, by the writer"
        found = call("read", parameters, reader)
        if reader == upstream_module:
            del found["/local/.ragfs-s3-epoch"]  # upstream does not hide the epoch record
        assert found == s3_expected.tree(), f"{prefix}, by the other"


@pytest.mark.parametrize("locks", ["filesystem", "memory"])
def test_directories_outlast_their_files_as_in_upstream(upstream_module, minio, locks):
    def directories(prefix: str, **options) -> list[str]:
        parameters = {"bucket": "tree", "region": "us-east-1", "endpoint": minio, "prefix": prefix,
                      "access_key_id": KEY, "secret_access_key": SECRET, "use_path_style": True}
        return json.loads(run_python(HERE / "s3_directories.py", json.dumps(parameters), locks, **options))

    expected = directories("upstream", module=upstream_module)
    assert "write/a" in expected and "unlocked_write" not in expected
    assert directories("uncached") == expected
    assert directories("cached", config=EMBEDDED) == expected


def test_locks_and_directory_checks_send_few_requests_after_a_write(minio):
    def requests(prefix: str, locks: str, **settings) -> dict:
        parameters = {"bucket": "tree", "region": "us-east-1", "endpoint": minio, "prefix": prefix,
                      "access_key_id": KEY, "secret_access_key": SECRET, "use_path_style": True, **settings}
        return json.loads(run_python(HERE / "s3_write_requests.py", json.dumps(parameters), locks, config=EMBEDDED))

    sent = {step: methods for step, methods in requests("memory", "memory").items() if methods}
    assert sent == {"write": ["PUT", "HEAD"], "mkdir creates": True}
    assert requests("unmarked", "memory", directory_marker_mode="none")["mkdir creates"] == "AGFSNotFoundError"
    # The GETs search for other locks, and check the token before its removal.
    assert [method for method in requests("files", "filesystem")["write"] if method != "GET"] == [
        "PUT", "PUT", "HEAD", "DELETE"]


def test_markers_with_bytes_and_files_beside_directories(moto):
    """Covers key layouts that are possible only on servers that do not store objects as files."""
    for key, data in (("both", b"bytes"), ("both/below.md", b"below"), ("marked", b""), ("marked/below.md", b"x"),
                      ("made/", b"a marker with bytes")):
        put(f"{moto}/tree/p/{key}", data)
    parameters = {"bucket": "tree", "endpoint": moto, "prefix": "p", "access_key_id": KEY,
                  "secret_access_key": SECRET, "directory_marker_mode": "nonempty"}
    assert run_python(HERE / "s3_markers.py", json.dumps(parameters)) == "done"
