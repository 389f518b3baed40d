"""A writer warns if other hosts cannot learn of its writes."""

import pytest

from harness.s3_proxy import S3Proxy, empty_reply
from harness.served_prefix import RECORD, command, prefix_mount, serve

pytestmark = pytest.mark.integration


def test_credentials_that_cannot_read_the_epoch_record(minio, tmp_path):
    def deny_record(request, forward):
        return empty_reply(403) if RECORD in request.target else forward(request)

    with S3Proxy(minio, deny_record) as proxy:
        for arguments in (["write", "/t/f"], ["mkdir", "/t/d"], ["rm", "/t/f"]):
            errors = command(tmp_path, prefix_mount(proxy.url), *arguments, data="x")
            assert errors.count("action=unannounced_writes") == 1 and "cannot be read" in errors
        assert command(tmp_path, prefix_mount(proxy.url), "ls", "/t") == ""


def test_a_prefix_inside_another_tree(minio, tmp_path):
    for prefix in ("team", "team", "teammate/notes"):
        assert command(tmp_path, prefix_mount(minio, prefix), "write", "/t/f", data="x") == ""
    nested = prefix_mount(minio, "team/a/notes")
    for _ in range(2):  # without and with a record of its own
        assert "inside the tree s3://tree/team/" in command(tmp_path, nested, "write", "/t/f", data="x")
    with serve(nested) as server:
        assert "inside the tree s3://tree/team/" in server.stderr()
