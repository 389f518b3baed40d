"""`doctor` and the health report a cache disk whose file system is too small for `min_free_bytes`."""

import os
import re

import pytest

from harness.command import ragfs, try_ragfs
from harness.server import Server
from harness.support import run, wait_until

CACHE_FAILURE = 6  # an exit code
NO_ROOM = r"the disk has no room.* (199|200)\.?\d* MiB free, but min_free_bytes is 256\.?0* MiB"


@pytest.fixture
def volume(tmp_path):
    (volume := tmp_path / "volume").mkdir()
    run(["mount", "-t", "tmpfs", "-o", "size=200m,mode=700", "none", volume])
    yield volume
    run(["umount", "--lazy", volume])


@pytest.mark.integration
@pytest.mark.skipif(os.geteuid() != 0, reason="mounting a file system requires root")
def test_a_small_volume_is_reported_until_it_has_room(volume, tmp_path):
    (tmp_path / "data").mkdir()
    tree = ("--root", tmp_path / "data", "--cache-dir", volume)
    doctor = ragfs(*tree, "doctor", code=CACHE_FAILURE).stdout
    assert re.search(f"FAIL  cache disk {volume}: {NO_ROOM}.*\n.*lower min_free_bytes", doctor), doctor
    with Server.of(*tree) as server:

        def problems() -> list[str]:
            return server.json("GET", "/health")[1]["problems"]

        assert wait_until(lambda: any(re.search(NO_ROOM, problem) for problem in problems())), problems()
        assert re.search(NO_ROOM, ragfs(*tree, "doctor", code=CACHE_FAILURE).stdout)
        run(["mount", "-o", "remount,size=400m", volume])
        assert wait_until(lambda: try_ragfs(*tree, "doctor").returncode == 0 and not problems()), problems()
