"""Simulates the clock of the upgrade period on MinIO, which lets a writer choose an object's modification time."""

import time

from harness.s3_deployed import send
from harness.s3_proxy import Request

PERIOD_S = 900


def takeover_path(prefix: str) -> str:
    return f"/tree/{prefix}/.ragfs-s3-takeover"


def set_takeover_age(minio: str, prefix: str, age_s: int) -> None:
    """Records a period that began `age_s` ago and is not complete. Applies to the processes that start afterwards."""
    path = takeover_path(prefix)
    assert send(minio, Request("GET", path, {}, {}))[0] == 200
    modified = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() - age_s))
    assert send(minio, Request("PUT", path, {}, {"x-minio-source-mtime": modified}, b"started"))[0] == 200


def complete_period(minio: str, prefix: str) -> None:
    """Does what a replica does at the end of the period. Applies to the processes that start afterwards."""
    assert send(minio, Request("PUT", takeover_path(prefix), {}, {}, b""))[0] == 200


def is_period_complete(minio: str, prefix: str) -> bool:
    status, _, content = send(minio, Request("GET", takeover_path(prefix), {}, {}))
    return (status, content) == (200, b"")
