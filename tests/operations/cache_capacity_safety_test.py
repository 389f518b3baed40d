"""The cache holds what it reports, also with little disk space or address space."""

import contextlib
import json
import os
import random

import pytest

from harness.command import ragfs, ragfs_json
from harness.config import agfs_config, local_mount, write_config
from harness.roots import make_tree
from harness.server import Server
from harness.support import wait_until

CACHE = 6  # an exit code
FILES = 120  # more than the memory and the disk's queue hold together


def configure(tmp_path, disk_bytes: str = "") -> list:
    content = random.randbytes(900_000)
    make_tree(tmp_path / "tree", {f"{number}.md": content for number in range(FILES)})
    for file in (tmp_path / "tree").iterdir():
        os.utime(file, (1e9, 1e9))  # the version of a file that has just changed proves nothing to the next process
    embedded = {"dram_bytes": "16MiB"}
    if disk_bytes:
        embedded["disk"] = {"directories": [str(make_tree(tmp_path / "disk", {}))], "capacity_bytes": disk_bytes}
    agfs = {"mounts": [local_mount("tree", "/")], "cache": {"embedded": embedded}}
    write_config(tmp_path / "ragfs.yaml", agfs_config(**agfs))
    return ["-c", tmp_path / "ragfs.yaml"]


def test_warm_stores_every_file_on_the_disk(tmp_path):
    options = configure(tmp_path, "1GiB")
    first, second = (ragfs_json(*options, "cache", "warm", "/") for _ in range(2))
    assert (first["read"], first["missing"]) == (FILES, 0)
    assert (second["cached"], second["read"]) == (FILES, 0)


def test_warm_reports_files_that_do_not_fit_into_memory(tmp_path):
    options = configure(tmp_path)
    with Server.of(*options):
        assert FILES - 19 <= ragfs_json(*options, "cache", "warm", "/", code=CACHE)["missing"] < FILES
        assert "did not stay in the cache" in ragfs(*options, "cache", "warm", "/", code=CACHE).stderr


def test_warm_does_not_count_the_memory_of_its_own_process(tmp_path):
    configure(tmp_path)
    options = ["--root", tmp_path / "tree", "--cache-dir", tmp_path / "disk", "--cache-size", "64MiB"]
    assert FILES - 75 <= ragfs_json(*options, "cache", "warm", "/", code=CACHE)["missing"] < FILES


def test_default_cache_works_in_little_address_space(tmp_path):
    sizes = [round(1.3**exponent) for exponent in range(53)]  # up to 0.8 MiB
    tree = make_tree(tmp_path / "tree", {f"{size}.md": bytes(size) for size in sizes})
    output = ragfs(
        "--json", "--root", tree, "shell", stdin="cache warm /\ncache warm /\n", prefix=["prlimit", f"--as={4 << 30}"]
    ).stdout
    assert json.loads(output.splitlines()[-1])["cached"] == len(set(sizes))


@pytest.mark.integration
def test_an_idle_disk_shrinks_to_a_lower_capacity(tmp_path):
    def used_bytes() -> int:
        total = 0
        for file in (tmp_path / "disk").iterdir():
            with contextlib.suppress(FileNotFoundError):
                total += file.stat().st_size
        return total

    configure(tmp_path)
    options = ["--root", tmp_path / "tree", "--cache-dir", tmp_path / "disk", "--cache-size"]
    ragfs(*options, "256MiB", "cache", "warm", "/")
    assert used_bytes() > 100 << 20
    with Server.of(*options, "64MiB"):
        assert wait_until(lambda: used_bytes() <= 64 << 20, 30)
    assert used_bytes() > 1 << 20
