"""s3fs of our module and of upstream on one bucket: each reads the files that the other wrote."""

import json
from pathlib import Path

import pytest

import s3_expected
from harness.s3_servers import KEY, SECRET, put
from harness.workers import EMBEDDED, OURS, SCRIPTS, run_python

pytestmark = pytest.mark.integration


def call(verb: str, parameters: dict, module: Path) -> dict:
    return json.loads(run_python(SCRIPTS / "s3_store.py", verb, json.dumps(parameters), module=module))


def test_s3fs_is_compatible_with_upstream(upstream_module, minio):
    for prefix, writer, reader in (("upstream", upstream_module, OURS), ("ours", OURS, upstream_module)):
        parameters = {
            "bucket": "tree",
            "region": "us-east-1",
            "endpoint": minio,
            "prefix": prefix,
            "access_key_id": KEY,
            "secret_access_key": SECRET,
            "use_path_style": True,
        }
        assert call("write", parameters, writer) == s3_expected.tree(), f"{prefix}, by the writer"
        found = call("read", parameters, reader)
        if reader == upstream_module:
            del found["/local/.ragfs-s3-epoch"]  # upstream does not hide the epoch record
        assert found == s3_expected.tree(), f"{prefix}, by the other"


@pytest.mark.parametrize("locks", ["filesystem", "memory"])
def test_directories_outlast_their_files_as_in_upstream(upstream_module, minio, locks):
    def directories(prefix: str, **options) -> list[str]:
        parameters = {
            "bucket": "tree",
            "region": "us-east-1",
            "endpoint": minio,
            "prefix": prefix,
            "access_key_id": KEY,
            "secret_access_key": SECRET,
            "use_path_style": True,
        }
        return json.loads(run_python(SCRIPTS / "s3_directories.py", json.dumps(parameters), locks, **options))

    expected = directories("upstream", module=upstream_module)
    assert "write/a" in expected and "unlocked_write" not in expected
    assert directories("uncached") == expected
    assert directories("cached", config=EMBEDDED) == expected


def test_locks_and_directory_checks_send_few_requests_after_a_write(minio):
    def requests(prefix: str, locks: str, **settings) -> dict:
        parameters = {
            "bucket": "tree",
            "region": "us-east-1",
            "endpoint": minio,
            "prefix": prefix,
            "access_key_id": KEY,
            "secret_access_key": SECRET,
            "use_path_style": True,
            **settings,
        }
        return json.loads(run_python(SCRIPTS / "s3_write_requests.py", json.dumps(parameters), locks, config=EMBEDDED))

    sent = {step: methods for step, methods in requests("memory", "memory").items() if methods}
    assert sent == {"write": ["PUT", "HEAD"], "lock session": ["HEAD", "HEAD"], "mkdir creates": True}
    assert requests("unmarked", "memory", directory_marker_mode="none")["mkdir creates"] == "AGFSNotFoundError"
    # The GETs search for other locks, and check the token before its removal.
    assert [method for method in requests("files", "filesystem")["write"] if method != "GET"] == [
        "PUT",
        "PUT",
        "HEAD",
        "DELETE",
    ]


def test_markers_with_bytes_and_files_beside_directories(moto):
    """Covers key layouts that are possible only on servers that do not store objects as files."""
    for key, data in (
        ("both", b"bytes"),
        ("both/below.md", b"below"),
        ("marked", b""),
        ("marked/below.md", b"x"),
        ("made/", b"a marker with bytes"),
    ):
        put(f"{moto}/tree/p/{key}", data)
    parameters = {
        "bucket": "tree",
        "endpoint": moto,
        "prefix": "p",
        "access_key_id": KEY,
        "secret_access_key": SECRET,
        "directory_marker_mode": "nonempty",
    }
    assert run_python(SCRIPTS / "s3_markers.py", json.dumps(parameters)) == "done"
