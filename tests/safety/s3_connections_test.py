"""A healthy store loses no request on a connection that it has closed."""

import pytest

from harness.config import agfs_config, s3_mount, write_config
from harness.nodes import new_s3_tree
from harness.s3_deployed import use_keys
from harness.server import Server
from harness.shared_minio import minio  # noqa: F401 (a fixture)

pytestmark = pytest.mark.integration


def test_no_request_follows_a_refused_write_on_its_connection(minio, tmp_path, monkeypatch):
    """MinIO closes the connection after a 412, which each new process provokes when it tests the store's conditions."""
    new_s3_tree(minio)
    use_keys(monkeypatch)
    config = write_config(tmp_path / "ragfs.yaml", agfs_config(mounts=[s3_mount(minio, "/s3")]))
    for _ in range(8):
        with Server.of("-c", config) as server:
            for content in (b"first", b"second", b"third"):
                server.succeed("PUT", "/api/v1/files?path=/s3/file", content)
            lines = server.succeed("GET", "/metrics").decode().splitlines()
            lost = [line for line in lines if line.startswith("ragfs_s3_errors_total") and '"lost"' in line]
            assert [line.split()[-1] for line in lost] == ["0"]
