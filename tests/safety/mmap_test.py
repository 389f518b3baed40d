"""A write through mmap is visible once the file is closed, even if it has not changed the file's times."""

import mmap
import os

import pytest

from harness.redis_server import RedisServer
from harness.server import Server

pytestmark = pytest.mark.integration
FILE = "/api/v1/files?path=/local/f"


def check_write_that_keeps_the_version(server):
    with open(server.data / "f", "r+b") as file, mmap.mmap(file.fileno(), 0) as mapping:
        mapping[:] = b"222"
        os.utime(server.data / "f", (1e9, 1e9))  # the cache trusts the version of an old file
        assert server.request("GET", FILE)[2] == b"222"
        mapping[:] = b"333"  # the page is dirty already, so the version stays the same
    assert server.request("GET", FILE)[2] == b"333"


@pytest.mark.parametrize("author", ["ragfs", "other"])
def test_a_closed_mapping_is_not_stale(author):
    with Server() as server:
        if author == "ragfs":
            server.succeed("PUT", FILE, "000")
        else:
            (server.data / "f").write_text("000")
        assert server.request("GET", FILE)[2] == b"000"
        assert server.json("GET", "/api/v1/cache/stats")[1]["counters"]["file_hit"] == (author == "ragfs")

        with open(server.data / "f", "r+b") as file, mmap.mmap(file.fileno(), 0) as mapping:
            mapping[:] = b"111"
        assert server.request("GET", FILE)[2] == b"111"
        check_write_that_keeps_the_version(server)


def test_a_closed_mapping_is_not_stale_if_its_entry_cannot_be_deleted():
    with RedisServer() as redis:
        cache = {"provider": "redis", "operation_timeout_ms": 5000, "redis": {"endpoints": [redis.url]}}
        with Server(cache=cache) as server:
            server.succeed("PUT", FILE, "000")
            redis.succeed("ACL", "SETUSER", "default", "-del", "-unlink")
            check_write_that_keeps_the_version(server)
