"""A command that leaves something out says so in its exit code or its reply."""

import json

from harness.command import succeeds, try_ragfs
from harness.config import local_mount
from harness.deployed import config_file, read_files, write_files

UNSUPPORTED = 9


def test_import_and_export_fail_if_they_leave_out_a_symlink(tmp_path):
    write_files(tmp_path / "source", {"f": "x"})
    (tmp_path / "source/link").symlink_to("f")
    (tmp_path / "tree").mkdir()
    assert try_ragfs("--root", tmp_path / "tree", "import", tmp_path / "source").returncode == UNSUPPORTED
    assert try_ragfs("--root", tmp_path / "source", "export", "/", tmp_path / "out").returncode == UNSUPPORTED
    assert read_files(tmp_path / "tree") == read_files(tmp_path / "out") == {"f": "x"}


def test_walks_report_paths_that_are_too_long(tmp_path):
    half = "/".join(["n" * 200] * 12)
    write_files(tmp_path / "tree", {f"d/{half}/upper": "text", f"e/{half}/lower": "text"})
    (tmp_path / "tree/e").rename(tmp_path / f"tree/d/{half}/e")
    for mount in ("/m", "/" + "m" * 255):
        mounts = [local_mount(tmp_path / "tree", mount)]
        options = ["-c", config_file(tmp_path, mounts=mounts)]
        for command in (["tree"], ["tree", "--agent"], ["glob", "**/*er"], ["grep", "text"]):
            result = try_ragfs(*options, *command, f"{mount}/d")
            assert result.returncode > 1 and "upper" in result.stdout, command
        assert try_ragfs(*options, "cp", "-r", "-T", f"{mount}/d", f"{mount}/c").returncode > 1


def test_grep_says_that_it_stopped_at_its_limit(tmp_path):
    write_files(tmp_path, {"f": "x\nx\n"})
    for limit, more in (("1", True), ("3", False)):
        assert json.loads(succeeds("--root", tmp_path, "--json", "grep", "--limit", limit, "x"))["more"] is more
