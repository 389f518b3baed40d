"""Starts the engines of build/venv for a test. Each context manager yields the `cache` section that selects it."""

import contextlib
import ctypes
import os
import subprocess
import sys
from pathlib import Path

import pytest

from harness.demo_engines import COORDINATOR_FLAGS, yuanrong_program
from harness.support import BUILD, installed_tool, reserved_port, run, wait_until

CLONE_NEWNET = 0x40000000


def engine_package(name: str) -> Path:
    venv = installed_tool("venv/requirements.sha256").parent
    return next(venv.glob("lib/python3*/site-packages")) / name


@contextlib.contextmanager
def private_network():
    """Moves this thread, and the threads and processes that it starts, into a new network namespace. Needs root."""
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net", "rb") as original:
        assert libc.unshare(CLONE_NEWNET) == 0, "a network namespace needs root"
        try:
            run(["ip", "link", "set", "lo", "up"])
            yield
        finally:
            libc.setns(original.fileno(), CLONE_NEWNET)


@contextlib.contextmanager
def running(command: list, home: Path, is_ready):
    """Yields the process once `is_ready(pid)` holds, and kills it afterwards."""
    with open(home / "output", "wb") as output:
        process = subprocess.Popen(command, cwd=home, stdout=output, stderr=output)
    try:
        wait_until(lambda: process.poll() is not None or is_ready(process.pid))
        assert process.poll() is None and is_ready(process.pid), (home / "output").read_text(errors="replace")
        yield process
    finally:
        process.kill()
        process.wait()


@contextlib.contextmanager
def mooncake(home: Path):
    """Mooncake's client listens on all addresses, so the master and the client share a private network namespace."""
    is_root = os.geteuid() == 0
    command = [
        "unshare",
        "-n" if is_root else "-rn",
        "sh",
        "-c",
        'ip link set lo up && exec "$@"',
        "sh",
        engine_package("mooncake/mooncake_master"),
        "--rpc_address=127.0.0.1",
        "--rpc_port=50051",
        "--enable_offload=true",
        "--logtostderr",
    ]

    def is_ready(pid):
        in_namespace = os.readlink(f"/proc/{pid}/ns/net") != os.readlink("/proc/self/ns/net")
        return in_namespace and ":C383 00000000:0000 0A" in Path(f"/proc/{pid}/net/tcp").read_text()  # 50051, LISTEN

    with running(command, home, is_ready) as master:
        python = home / "python"
        python.write_text(
            f"#!/bin/sh\nexec nsenter -t {master.pid} -n {'' if is_root else '-U --preserve-credentials'}"
            f" '{installed_tool('venv/bin/python3')}' \"$@\"\n"
        )
        python.chmod(0o700)
        (home / "ssd").mkdir()
        yield {
            "provider": "mooncake",
            "default_ttl_seconds": 600,
            "mooncake": {
                "python": str(python),
                "master_server_addr": "127.0.0.1:50051",
                "global_segment_size": "16MiB",
                "ssd_dir": f"{home}/ssd",
            },
        }


@contextlib.contextmanager
def yuanrong(home: Path, memory_mib: int = 64):
    if not (BUILD / "libragfs_engine_yuanrong.so").exists():
        pytest.skip(f"the plugin was not built; openYuanrong may have no wheel for Python {sys.version.split()[0]}")
    (coordinator_home := home / "coordinator").mkdir()
    with reserved_port() as port, reserved_port() as coordinator_port:
        address = f"--coordinator_address=127.0.0.1:{coordinator_port}"
        coordinator = [*yuanrong_program("coordinator"), address, *COORDINATOR_FLAGS]
        command = [
            *yuanrong_program("worker"),
            f"--worker_address=127.0.0.1:{port}",
            address,
            f"--shared_memory_size_mb={memory_mib}",
            f"--unix_domain_socket_dir={home}/s",
            f"--health_check_path={home}/ready",
            f"--monitor_config_file={home}/ds.config",
            "--rocksdb_write_mode=none",
            "--log_monitor=false",
            "--oc_thread_num=4",
            "--brpc_server_num_threads=8",
            "--sc_regular_socket_num=0",
            "--sc_stream_socket_num=0",
        ]
        with (
            running(coordinator, coordinator_home, lambda _: True),  # the worker waits for it
            running(command, home, lambda _: (home / "ready").exists()),
        ):
            yield {"provider": "yuanrong", "yuanrong": {"port": port}}


@contextlib.contextmanager
def shared(name: str, home: Path, memory_mib: int = 64):
    """An engine for several processes, in the new directory `home`. With Mooncake, each adds `memory_mib`."""
    home.mkdir()
    with mooncake(home) if name == "mooncake" else yuanrong(home, memory_mib) as cache:
        if name == "mooncake":
            connection = {key: cache[name][key] for key in ("python", "master_server_addr")}
            cache = {"provider": name, name: {**connection, "global_segment_size": memory_mib << 20}}
        yield cache
