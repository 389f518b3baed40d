"""Input beyond the limits of docs/limits.md is refused at once, and input below them is handled.

The bounds are on processor time, address space and bytes read, so they also hold on a busy machine.
"""

import json
import os
import re
import subprocess
from pathlib import Path

import pytest

from harness.command import PROGRAM, ragfs, succeeds, try_ragfs
from harness.config import agfs_config, local_mount, write_config
from harness.roots import make_tree
from harness.server import Server

INVALID_CONFIG, FAILED = 3, 5  # exit codes
MIB, GIB = 1 << 20, 1 << 30
LITTLE_MEMORY = ["prlimit", f"--as={GIB}"]
LITTLE_TIME = ["prlimit", "--cpu=20"]  # The cases below took minutes while they were quadratic.


def mounts_file(folder: Path, mounts: list[dict], **agfs) -> Path:
    return write_config(folder / "ragfs.yaml", agfs_config(mounts=mounts, **agfs))


def local_mounts(folder: Path, count: int) -> list[dict]:
    return [local_mount(make_tree(folder / f"d{number}", {}), f"/{number}") for number in range(count)]


def sparse_file(path: Path, size: int) -> Path:
    with path.open("wb") as file:
        file.truncate(size)
    return path


@pytest.mark.parametrize("command", ["ls", "shell"])
def test_more_mounts_than_fit_in_the_address_space_are_refused(tmp_path, command):
    result = try_ragfs("-c", mounts_file(tmp_path, local_mounts(tmp_path, 150)), command, prefix=LITTLE_MEMORY)
    assert result.returncode in (INVALID_CONFIG, FAILED), result
    assert "ulimit -v" in result.stderr and "is full" not in result.stderr, result.stderr


def test_a_server_that_cannot_start_its_threads_names_the_limits(tmp_path):
    stacks_never_fit = ["prlimit", f"--as={2 * GIB}", f"--stack={4 * GIB}"]
    result = try_ragfs("--root", tmp_path, "serve", "--address", "127.0.0.1:0", prefix=stacks_never_fit, timeout_s=60)
    assert result.returncode > 0 and "cannot start the thread" in result.stderr and "ulimit -u" in result.stderr, result


def test_a_command_works_without_the_cache_disk_if_no_thread_starts(tmp_path):
    tree, disk = make_tree(tmp_path / "tree", {"f": b"text"}), make_tree(tmp_path / "disk", {})
    stacks_never_fit = ["prlimit", f"--as={2 * GIB}", f"--stack={4 * GIB}"]
    result = ragfs("--root", tree, "--cache-dir", disk, "cat", "/f", prefix=stacks_never_fit)
    assert result.stdout == "text" and "cannot start the thread" in result.stderr, result


def test_too_many_mounts_are_refused(tmp_path):
    config = mounts_file(tmp_path, [{"path": f"/{number}", "type": "memfs"} for number in range(4097)])
    errors = ragfs("config", "check", config, code=INVALID_CONFIG, prefix=LITTLE_TIME).stderr
    assert "storage.agfs.mounts: has 4097 entries; the limit is 4096" in errors


@pytest.mark.integration
def test_one_overlap_is_found_among_thousands_of_mounts_and_backups(tmp_path):
    def mount(number: int, backup_dir: str) -> dict:
        return local_mount(
            f"/srv/{number}", f"/{number}", backups=[{"name": "b", "type": "localfs", "local_dir": backup_dir}]
        )

    mounts = [mount(number, f"/copies/{number}") for number in range(2000)]
    assert succeeds("-c", mounts_file(tmp_path, mounts), "config", "show", prefix=LITTLE_TIME).count("/copies/") == 2000
    for last, problem in [
        (mount(2000, "/copies/7/inner"), "overlaps another backup of the mount /7;"),
        (mount(2000, "/srv/7"), "overlaps the storage of the mount /7;"),
        (local_mount("/srv/7/inner", "/inner"), "the storage of /inner overlaps that of /7;"),
    ]:
        config = mounts_file(tmp_path, [*mounts, last])
        assert problem in ragfs("config", "check", config, code=INVALID_CONFIG, prefix=LITTLE_TIME).stderr


LARGE_FILES = {
    "keys": (lambda: "".join(f"key{number}: 1\n" for number in range(70_000)), "unknown key"),
    "aliases": (lambda: f"a: &a {'x' * 400_000}\nb: [{'*a, ' * 90_000}]\n", "the aliases expand to more than"),
    "objects": (lambda: '{"storage": {"agfs": {"backend": 1}}, "other": [' + "{}," * 300_000 + "{}]}", "backend"),
}


@pytest.mark.integration
@pytest.mark.parametrize("kind", LARGE_FILES)
def test_a_large_configuration_gets_its_error(tmp_path, kind):
    text, problem = LARGE_FILES[kind]
    (tmp_path / "config").write_text(text())
    result = ragfs("config", "check", tmp_path / "config", code=INVALID_CONFIG, prefix=LITTLE_TIME + LITTLE_MEMORY)
    assert problem in result.stderr


@pytest.mark.parametrize("option", ["--append", "--offset=1"])
def test_a_file_that_is_too_large_to_write_is_not_read(tmp_path, option):
    tree, large = make_tree(tmp_path / "tree", {"f": b"old"}), sparse_file(tmp_path / "large", 3 * GIB)
    command = ["--root", tree, "write", "/f", option]
    named = ragfs(*command, "--from", large, code=FAILED, prefix=LITTLE_MEMORY)
    assert "larger than 2.0 GiB" in named.stderr and "is full" not in named.stderr, named.stderr
    with large.open("rb") as file:
        assert "larger than 2.0 GiB" in ragfs(*command, stdin=file, code=FAILED).stderr
        assert os.lseek(file.fileno(), 0, os.SEEK_CUR) == 0
    assert (tree / "f").read_bytes() == b"old"


def test_input_that_does_not_fit_in_memory_blames_no_mount(tmp_path):
    tree, large = make_tree(tmp_path / "tree", {}), sparse_file(tmp_path / "large", 2 * GIB)
    result = ragfs("--root", tree, "write", "/f", "--append", "--from", large, code=FAILED, prefix=LITTLE_MEMORY)
    assert "not enough memory" in result.stderr and "is full" not in result.stderr, result.stderr


def test_no_command_reads_a_file_that_the_database_would_refuse(tmp_path):
    tree = make_tree(tmp_path / "tree", {})
    large = sparse_file(tree / "large", 2 * GIB - 1)
    database = {"path": "/sql", "type": "sqlfs", "sql": {"db_path": "files.db"}}
    config = mounts_file(tmp_path, [local_mount(tree, "/local"), database])
    for command, problem in [
        (["write", "/sql/f", "--from", large], "larger than 5.0 MiB"),
        (["write", "/sql/f", "--from", "/dev/zero"], "larger than 5.0 MiB"),
        (["cp", "/local/large", "/sql/f"], "limit of 5MB"),
        (["import", tree, "/sql"], "limit of 5MB"),
    ]:
        result = try_ragfs("-c", config, *command, prefix=LITTLE_MEMORY)
        assert result.returncode > 0 and problem in result.stderr, result
    assert succeeds("-c", config, "ls", "/sql") == ""


def test_an_endless_input_is_refused_if_its_path_cannot_be_written(tmp_path):
    config = mounts_file(tmp_path, [local_mount(make_tree(tmp_path / "tree", {"d/f": b"old"}), "/local")])
    small_spool = ["prlimit", f"--fsize={100 * MIB}", *LITTLE_MEMORY]
    for arguments, problem in [
        (["/local/d"], "is a directory"),
        (["/local/d/f", "--create-new"], "already exists"),
        (["/other/f"], "mount"),
    ]:
        result = try_ragfs("-c", config, "write", *arguments, "--from", "/dev/zero", prefix=small_spool)
        assert result.returncode > 0 and problem in result.stderr and "GiB" not in result.stderr, result


def test_the_shell_refuses_an_endless_line(tmp_path):
    with open("/dev/zero", "rb") as zeros:
        result = ragfs("--root", tmp_path, "shell", stdin=zeros, code=FAILED, prefix=LITTLE_MEMORY)
    assert "longer than 16 MiB" in result.stderr
    assert succeeds("--root", tmp_path, "shell", stdin="\nwrite /f text\ncat /f") == "text"


HOSTILE = "a\x1b]0;b\x07\u009b31m\u202ec"
CONTROL = re.compile("[\x1b\x07\u009b\u202e]")


def escaped_config(folder: Path, settings: dict) -> Path:
    """Unlike write_config(), writes only ASCII, because YAML does not allow raw control characters."""
    (folder / "ragfs.yaml").write_text("---\n" + json.dumps(settings))
    return folder / "ragfs.yaml"


def on_terminal(*arguments, term: str = "xterm") -> str:
    """Returns both outputs of a command that prints no colors."""
    controller, terminal = os.openpty()
    command = [PROGRAM, "--no-color", *arguments]
    environment = {**os.environ, "TERM": term}
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=terminal, stderr=terminal, env=environment):
        os.close(terminal)
        output = b""
        try:
            while piece := os.read(controller, 65536):
                output += piece
        except OSError:  # The program has closed the terminal.
            pass
    os.close(controller)
    return output.decode()


def test_no_command_sends_the_control_characters_of_a_name_to_a_terminal(tmp_path):
    folder = make_tree(tmp_path / HOSTILE, {f"{HOSTILE}/{HOSTILE}": HOSTILE.encode()})
    config = escaped_config(tmp_path, agfs_config(mounts=[local_mount(folder, f"/{HOSTILE}")]))
    commands = [["doctor"], ["config", "show"], ["tree"], ["ls", "-l"], ["grep", "b", "/"], ["cat", f"/{HOSTILE}/no"]]
    for command in commands:
        for options, term in [([], "xterm"), ([], "dumb"), (["--json"], "xterm")]:
            output = on_terminal("-c", config, *options, *command, term=term)
            assert "31m" in output and not CONTROL.search(output), (command, options, term, output)
    assert not CONTROL.search(succeeds("-c", config, "doctor"))
    assert json.loads(on_terminal("-c", config, "--json", "ls"))["entries"][0]["name"] == HOSTILE
    shown = tmp_path / "shown.yaml"
    shown.write_text(succeeds("-c", config, "config", "show"))
    assert succeeds("-c", shown, "ls") == succeeds("-c", config, "ls")


@pytest.mark.parametrize("log_format", ["text", "json"])
def test_the_logs_escape_the_control_characters_of_a_name(tmp_path, log_format):
    logs = [tmp_path / "log", tmp_path / "access"]
    settings = agfs_config(mounts=[local_mount(make_tree(tmp_path / HOSTILE, {}), f"/{HOSTILE}")])
    settings |= {"log": {"file": str(logs[0]), "format": log_format}, "server": {"access_log": str(logs[1])}}
    with Server.of("-c", escaped_config(tmp_path, settings)) as server:
        assert server.request("GET", "/api/v1/files?path=/%C2%9B31m%E2%80%AE%1B")[0] == 404
        assert server.stop() == 0
    for log in logs:
        text = log.read_text()
        assert "31m" in text and not CONTROL.search(text), text
