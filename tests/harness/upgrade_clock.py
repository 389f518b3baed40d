"""Simulates the clock of the upgrade period on MinIO, which lets a writer choose an object's modification time."""

import time

from s3_deployed import Request, send

PERIOD_S = 900


def set_takeover_age(minio: str, prefix: str, age_s: int) -> None:
    """Applies to the processes that start afterwards."""
    path = f"/tree/{prefix}/.ragfs-s3-takeover"
    status, _, content = send(minio, Request("GET", path, {}, {}))
    assert status == 200
    modified = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() - age_s))
    assert send(minio, Request("PUT", path, {}, {"x-minio-source-mtime": modified}, content))[0] == 200
