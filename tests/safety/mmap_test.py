"""A write through mmap that keeps the file's times is visible once the file is closed, or after revalidate_ms."""

import mmap
import os
import time

import pytest

from harness.config import agfs_config, local_mount, write_config
from harness.fuse_mount import Mount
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


def test_an_open_mapping_is_seen_within_revalidate_ms(tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "data/f").write_bytes(b"000")
    mounts = [local_mount(tmp_path / "data", "/local", revalidate_ms=500)]
    tree = ["-c", write_config(tmp_path / "ragfs.yaml", agfs_config(mounts=mounts))]
    with Server.of(*tree) as server, Mount(tree, tmp_path / "mount") as mount:

        def read():
            return {server.request("GET", FILE)[2], (mount / "local/f").read_bytes()}

        with open(tmp_path / "data/f", "r+b") as file, mmap.mmap(file.fileno(), 0) as mapping:
            mapping[:] = b"111"
            os.utime(tmp_path / "data/f", (1e9, 1e9))  # the cache trusts the version of an old file
            assert read() == {b"111"}
            for content in (b"222", b"333"):
                mapping[:] = content
                end_s = time.monotonic() + 0.7
                while time.monotonic() < end_s:
                    read()  # a reader must not prolong the entry's life
                    time.sleep(0.05)
                read()  # after a pause of a busy machine, the FUSE mount may just have renewed its pages
                time.sleep(0.06)
                assert read() == {content}


@pytest.mark.parametrize("size", [3, 3 << 20])
def test_a_reader_of_the_fuse_mount_does_not_hide_a_mapped_write_from_new_opens(tmp_path, size):
    (tmp_path / "data").mkdir()
    (tmp_path / "data/f").write_bytes(bytes(size))
    mounts = [local_mount(tmp_path / "data", "/local", revalidate_ms=500)]
    tree = ["-c", write_config(tmp_path / "ragfs.yaml", agfs_config(mounts=mounts))]
    with open(tmp_path / "data/f", "r+b") as file, mmap.mmap(file.fileno(), 0) as mapping:
        mapping[:3] = b"111"
        os.utime(tmp_path / "data/f", (1e9, 1e9))  # the cache trusts the version of an old file
        with Mount(tree, tmp_path / "mount") as mount, open(mount / "local/f", "rb") as kept_open:
            assert kept_open.read()[:3] == b"111"
            mapping[:3] = b"222"
            time.sleep(0.7)
            assert (mount / "local/f").read_bytes()[:3] == b"222"
