"""One MinIO for all tests of a process. A test file that imports the fixture `minio` from here uses it.

This suits only tests that stop all of their clients, and leave no request in transit and no multipart upload.
"""

import pytest

from harness.s3_deployed import send
from harness.s3_proxy import Request


@pytest.fixture
def minio(minio_of_session):
    """The endpoint of a server whose bucket "tree" is new."""
    for method, headers, expected in (("DELETE", {"x-minio-force-delete": "true"}, 204), ("PUT", {}, 200)):
        status, _, body = send(minio_of_session, Request(method, "/tree", {}, headers))
        assert status == expected, body
    return minio_of_session
