"""Runs volume_cases.py on real network and FUSE file systems."""

import sys
from pathlib import Path

import pytest

from harness import upstream
from harness.openviking_environment import shared_environment
from harness.support import run
from harness.volumes import GUEST_MOUNTS, room_for_large_guest_processes, run_in_guest

SHORT = "programs_have_open or full_disk or at_once or add_messages or life_cycle or (mirror and backup)"


def run_cases(kinds: list[str], selection: str, rounds: int = 30, timeout_s: int = 3600) -> None:
    command = [
        "env",
        f"RAGFS_TEST_VOLUMES={' '.join(kinds)}",
        f"RAGFS_TEST_ROUNDS={rounds}",
        sys.executable,
        "-m",
        "pytest",
        "--verbose",
        Path(__file__).with_name("volume_cases.py"),
        "-k",
        selection,
    ]
    print(run_in_guest(command, timeout_s) if kinds[0] in GUEST_MOUNTS else run(command, timeout=timeout_s))


@pytest.mark.integration
@pytest.mark.slow
def test_nfs_in_short():
    run_cases(["nfs4"], f"{SHORT} or one_winner", rounds=5, timeout_s=450)


@pytest.mark.integration
def test_sshfs_in_short():
    run_cases(["sshfs"], f"{SHORT} or two_servers or explain or mounted_below", rounds=5, timeout_s=450)


@pytest.mark.full
@pytest.mark.parametrize("kind", [*GUEST_MOUNTS, "sshfs", "bindfs", "exfat"])
def test_volume(kind):
    upstream.directory()  # the guest cannot download it
    run_cases([kind], "not test_openviking")


@pytest.mark.full
@pytest.mark.parametrize("kind", ["nfs4", "smb_nobrl"])
def test_openviking(kind):
    shared_environment()
    with room_for_large_guest_processes():
        run_cases([kind], "test_openviking")
