"""fsx mixes reads, writes, truncations and mappings of one file, and compares each result with a copy in memory."""

import pytest

from harness.support import FULL, installed_tool, run, stress_seed

pytestmark = [pytest.mark.full, pytest.mark.cargo]

WEIGHTS = {
    "read": 10,
    "write": 10,
    "mapread": 10,
    "mapwrite": 3,
    "truncate": 3,
    "close_open": 3,
    "invalidate": 1,
    "fsync": 1,
    "fdatasync": 1,
    "sendfile": 1,
    "posix_fadvise": 2,
    "copy_file_range": 1,
}


@pytest.mark.parametrize(("size_bytes", "operations"), [(256 << 10, 1000), (6 << 20, 150)], ids=["small", "large"])
def test_fsx(root, mount, tmp_path, size_bytes, operations):
    config = tmp_path / "fsx.toml"
    config.write_text(f"flen = {size_bytes}\n[weights]\n" + "".join(f"{name} = {n}\n" for name, n in WEIGHTS.items()))
    command = [
        installed_tool("cargo/bin/fsx"),
        "-f",
        config,
        "-P",
        tmp_path,
        f"-S{stress_seed(1)}",
        f"-N{operations * (30 if FULL else 1)}",
    ]
    run([*command, mount(root) / "file"], timeout=3600)
    run([*command, tmp_path / "expected"], timeout=3600)
    run(["cmp", tmp_path / "expected", mount(root) / "file"])
