"""A file that only looks like one of ours is not left out, lost, or taken for a sign of encryption."""

import pytest

from harness.command import PERMISSION, succeeds, try_ragfs
from harness.deployed import GUARD_FILE, errors, python_calls, read_files, write_files
from harness.s3_deployed import cli, objects_below, put_objects, use_keys

UNSUPPORTED = 9
SEALED = "OVE1\1\1\0\x30\0\x0c\0\x0c" + "x" * 100
FOREIGN = {"ok": "1", ".redirect.json": "2", "a/.sync_log.json/x": "3", "b/.exact.ovlock.d/x": "4"}


@pytest.mark.parametrize(
    "files, mounts, marks",
    [
        ({"a/f": "OVE1"}, True, True),
        ({"a/f": "OVE1 text" * 50}, True, True),
        ({**{f"a/{number}": SEALED for number in range(20)}, "b/f": "text"}, True, False),
        ({"a/f": SEALED}, False, False),
    ],
)
def test_mount_without_a_guard_file(tmp_path, files, mounts, marks):
    write_files(tmp_path, files)
    results, _ = python_calls([["mount", "localfs", "/local", {"local_dir": tmp_path}]])
    assert (not errors(results), (tmp_path / GUARD_FILE).exists()) == (mounts, marks), results


def check_copies(options, out):
    succeeds(*options, "export", "/local/d", out)
    assert read_files(out) == FOREIGN
    for command in (["cp", "-r", "/local/d"], ["import", out]):
        result = try_ragfs(*options, *command, f"/local/{command[0]}")
        assert result.returncode == UNSUPPORTED and result.stderr.count("reserves this name") == 3, result
        assert succeeds(*options, "cat", f"/local/{command[0]}/ok") == "1"


def test_reserved_names_in_a_directory(tmp_path):
    write_files(tmp_path / "tree/local/d", {**FOREIGN, "a/.path.ovlock": "owner:1:E"})
    check_copies(["--root", tmp_path / "tree"], tmp_path / "out")


@pytest.mark.integration
def test_reserved_names_in_a_bucket(minio, tmp_path, monkeypatch):
    use_keys(monkeypatch)
    options = cli(tmp_path, minio, "p")
    put_objects(minio, {f"p/d/{key}": text for key, text in FOREIGN.items()})
    check_copies(options, tmp_path / "out")
    for number, key in enumerate([".ragfs-s3-notes", ".ragfs-s3-move-1", ".ragfs-s3-probe-x", ".ragfs-s3-epoch/x"]):
        put_objects(minio, {f"p/{number}/{key}": "data", f"p/{number}/.ragfs-s3-move-0123456789abcdef": "started\n"})
        path = f"/local/{number}"
        for command in (["export", path, tmp_path / str(number)], ["cp", "-r", path, f"{path}copy"]):
            result = try_ragfs(*options, *command)
            assert result.returncode == PERMISSION and key.split("/")[0] in result.stderr, result
            assert "0123456789abcdef" not in result.stderr
        assert try_ragfs(*options, "rm", path).returncode != 0
        succeeds(*options, "mv", path, f"{path}moved")
        assert objects_below(minio, f"p/{number}moved/") == {key: "data"}
