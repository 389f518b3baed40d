"""Tests how the Mooncake host treats the files of its disk, and fatal errors. Needs no store."""

import runpy
import signal
import subprocess
import sys
import types
from pathlib import Path

import mooncake_network
import mooncake_restart
import pytest

from harness.support import ROOT

SOURCE = ROOT / "plugins/mooncake/mooncake_disk.py"
disk = types.SimpleNamespace(**runpy.run_path(SOURCE))


def store(directory: Path, key: str, value: bytes = b"whole") -> Path:
    """A shorter value makes a torn file."""
    file = directory / disk.OBJECT_FOLDER / "a/b" / f"default_{key.replace(':', '_')}"
    file.parent.mkdir(parents=True, exist_ok=True)
    name = f"default\0{key}".encode()
    file.write_bytes(bytes([0x0A, len(name), *name, 0x12, len(b"whole"), *value]))
    return file


def test_purge_deletes_torn_files_and_notices_a_wrong_namespace(tmp_path):
    assert not disk.has_only_other_namespaces(tmp_path, ["file:n:a:"])
    files = [store(tmp_path, "file:n:a:1"), store(tmp_path, "file:n:a:2", b"torn"), store(tmp_path, "file:n:a_b:3")]
    disk.erase_files(tmp_path, "file:n:a:")
    assert [file.exists() for file in files] == [False, False, True]
    assert not disk.has_only_other_namespaces(tmp_path, ["file:n:a:", "dir:n:a:"])
    assert disk.has_only_other_namespaces(tmp_path, ["file:m:a:", "dir:m:a:"])


def test_start_deletes_files_that_it_cannot_read_in_time(tmp_path):
    file = store(tmp_path, "file:n:a:1")
    disk.prepare_files(tmp_path)
    assert file.exists()
    disk.prepare_files(tmp_path, limit_s=0)
    assert not file.exists()


def test_start_deletes_the_internal_objects_of_earlier_hosts(tmp_path):
    file = store(tmp_path, f"{disk.INTERNAL_PREFIX}sentinel:1")
    disk.prepare_files(tmp_path)
    assert not file.exists()


def test_new_host_leaves_the_disk_to_one_that_is_still_running(tmp_path, monkeypatch):
    monkeypatch.setattr(mooncake_restart, "LOCK_WAIT_S", 0.5)
    store(tmp_path, "file:n:a:1")
    earlier, later = (mooncake_restart.Handover(tmp_path) for _ in range(2))
    earlier.take_over(connect=None)  # without a crash, the master is not asked
    with pytest.raises(mooncake_network.Unreachable, match="an earlier process still uses"):
        later.take_over(connect=None)
    later.release()
    earlier.release()
    later.take_over(connect=None)
    later.release()


def test_failed_calls_name_the_version_of_the_master():
    """The client is a stand-in with the replies that it gets from the master 0.3.12."""
    client = types.SimpleNamespace(get_hostname=str, batch_is_exist=lambda keys: [-900] * len(keys))
    with pytest.raises(
        mooncake_network.Unreachable, match=r"its version may be the cause.* the master 0\.3\.13 or 0\.3\.14"
    ):
        mooncake_network.NodeProbe(client, types.SimpleNamespace(), "nothing").check()


def test_purge_request_cannot_name_other_files(tmp_path):
    torn = store(tmp_path, "file:n:a:1", b"torn")
    disk.erase_files(tmp_path, "?")
    assert torn.exists()


def test_fatal_error_long_after_an_unmount_ends_the_host(tmp_path):
    code = (
        f"import ctypes, runpy; guard = runpy.run_path('{SOURCE}')['AbortGuard'](); guard.LATE_ERROR_S = 0;"
        "guard.on_unmount(); ctypes.CDLL('libstdc++.so.6')._ZSt9terminatev()"
    )
    done = subprocess.run([sys.executable, "-c", code], cwd=tmp_path, timeout=20, check=False)
    assert done.returncode == -signal.SIGABRT
