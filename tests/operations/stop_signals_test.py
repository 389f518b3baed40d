"""After Ctrl-C or SIGTERM, a command cleans up and dies by the signal."""

import os
import re
import signal
import subprocess
import threading

import pytest

from harness.command import PROGRAM, USAGE, ragfs, ragfs_json
from harness.roots import make_tree
from harness.server import Server
from harness.support import NEW_PID_NAMESPACE, only_child, wait_until

CACHE = 6  # an exit code


def stop(arguments: list, is_busy, number: int) -> str:
    """Sends the signal once `is_busy()` is true. Returns standard error."""
    command = ["env", "--default-signal", PROGRAM, *arguments]  # a background job ignores SIGINT
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert wait_until(lambda: is_busy() or process.poll() is not None, 120)
            process.send_signal(number)
            errors = process.communicate(timeout=120)[1]
        finally:
            process.kill()
    # On a busy machine, the log reports the cancelled call as slow, with the result "timeout".
    messages = re.sub(r".* action=slow_operation .*", "", errors)
    assert process.returncode == -number and "timeout" not in messages, (arguments, process.returncode, errors)
    return errors


def test_no_temporary_file_stays(tmp_path):
    source, target = make_tree(tmp_path / "source", {"big": b""}), make_tree(tmp_path / "target", {"big": b"old"})
    os.truncate(source / "big", 16 << 30)  # sparse; only its beginning is ever copied
    can_clone = subprocess.run(["cp", "--reflink=always", source / "big", tmp_path], check=False).returncode == 0

    def temporary_files():
        return [name for name in os.listdir(target) if ".ragfs-tmp-" in name]

    for arguments, number in (
        (["--root", target, "write", "/big", "--from", source / "big"], signal.SIGINT),
        (["--root", tmp_path, "cp", "/source/big", "/target/big"], signal.SIGTERM),
        (["--root", target, "import", source], signal.SIGHUP),
        (["--root", source, "export", "/", target], signal.SIGINT),
    ):
        if can_clone and arguments[2] == "cp":
            continue  # it would finish at once
        errors = stop(arguments, temporary_files, number)
        assert not temporary_files() and (target / "big").read_bytes() == b"old", arguments
        assert ("repeat the command" in errors) == (arguments[2] in ("import", "export"))


@pytest.mark.integration
@pytest.mark.skipif(os.getuid() != 0, reason="requires root")
def test_first_process_of_a_container_reports_the_signal(tmp_path):
    source, target = make_tree(tmp_path / "source", {"big": b""}), make_tree(tmp_path / "target", {})
    os.truncate(source / "big", 16 << 30)
    with subprocess.Popen([*NEW_PID_NAMESPACE, PROGRAM, "--root", target, "import", source]) as namespace:
        try:
            assert wait_until(lambda: any(target.glob("*.ragfs-tmp-*")))
            os.kill(only_child(namespace.pid), signal.SIGTERM)
            assert namespace.wait(120) == 128 + signal.SIGTERM
        finally:
            namespace.kill()
    assert not any(target.glob("*.ragfs-tmp-*"))


@pytest.mark.integration
def test_a_stalled_multipart_upload_is_aborted(s3_root, sent, tmp_path):
    source = make_tree(tmp_path / "source", {"big": bytes(17 << 20)})
    released = threading.Event()
    sent.hold = lambda method, path: method == "PUT" and path.endswith("/big") and released.wait(120)
    try:
        for arguments in (["write", "/big", "--from", source / "big"], ["import", source]):
            sent.clear()
            stop(["--root", s3_root, *arguments], lambda: sent.of("PUT", "/big"), signal.SIGTERM)
            assert wait_until(lambda: sent.of("DELETE", "/big"), 60), arguments
    finally:
        released.set()
    ragfs("--root", s3_root, "stat", "/big", code=1)


@pytest.mark.integration
def test_warm_keeps_its_progress(s3_root, sent, tmp_path):
    batch_size = 256  # a later request shows that a whole batch has been cached
    source = make_tree(tmp_path / "source", {f"{i}.md": b"x" for i in range(batch_size + 1)})
    ragfs("--root", s3_root, "import", source)
    warm = ["--root", s3_root, "--cache-dir", tmp_path / "cache", "cache", "warm", "/"]
    released = threading.Event()

    def is_last_read():
        return len(sent.of("GET", ".md")) > batch_size

    sent.hold = lambda _method, path: path.endswith(".md") and is_last_read() and released.wait(120)
    try:
        stop(warm, is_last_read, signal.SIGINT)
    finally:
        released.set()
    assert ragfs_json(*warm)["cached"] > 0


def test_warm_refuses_to_do_nothing(tmp_path):
    cache = ["--root", make_tree(tmp_path / "tree", {"f": b"x"}), "cache"]
    with Server.of(*cache[:2]):
        for command in ("warm", "verify", "top", "invalidate"):
            assert "must not be empty" in ragfs(*cache, command, "", code=USAGE).stderr
        ragfs(*cache, "off")
        for path in ([], ["/"]):
            assert "ragfs cache on" in ragfs(*cache, "warm", *path, code=CACHE).stderr
        ragfs(*cache, "on")
        assert ragfs_json(*cache, "warm", "/")["keys"] == 1
