"""Runs mooncake_guest.py in a QEMU guest, whose kernel implements RDMA in software (Soft-RoCE). Needs no KVM."""

import shlex
import sys

import pytest

from harness.support import BUILD, ROOT, run

GUEST = ROOT / "build/guest"


def in_guest(command: list) -> list:
    """Returns a command that boots a guest, runs `command` on a read-only view of our files, and prints its status."""
    init = (
        " && ".join(
            [
                "/bin/busybox --install -s /bin",
                "modprobe -a $(cat /modules)",
                "mkdir /host",
                "mount -t 9p -o ro,cache=loose,msize=512000 host /host",
                "mount -t proc proc /host/proc",
                "mount -t sysfs sys /host/sys",
                "mount -t devtmpfs dev /host/dev",
                "mkdir /host/dev/shm",
                "mount -t tmpfs shm /host/dev/shm",
                "ulimit -l unlimited",
                "export PATH=/usr/sbin:/usr/bin:/bin TMPDIR=/dev/shm HOME=/dev/shm",
                shlex.join(
                    map(
                        str,
                        [
                            "chroot",
                            "/host",
                            "/usr/bin/env",
                            f"RAGFS_BUILD_DIR={BUILD}",
                            f"PYTHONPATH={ROOT}/tests",
                            *command,
                        ],
                    )
                ),
            ]
        )
        + "; echo exit status $?; poweroff -f"
    )
    return [
        "qemu-system-x86_64",
        "-accel",
        "tcg",
        "-cpu",
        "max",
        "-m",
        "3G",
        "-nodefaults",
        "-no-reboot",
        # A busy guest's clock advances by 2 ns per instruction, so slow emulation does not cause timeouts.
        "-icount",
        "shift=1",
        "-display",
        "none",
        "-serial",
        "stdio",
        "-virtfs",
        "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap",
        "-kernel",
        GUEST / "vmlinuz",
        "-initrd",
        GUEST / "initramfs",
        "-append",
        f'console=ttyS0 quiet panic=-1 mitigations=off rdinit=/bin/busybox -- sh -c "{init}"',
    ]


@pytest.mark.full
def test_processes_share_fills_and_survive_a_link_failure():
    run([ROOT / "scripts/install_test_tools.sh", "guest"], timeout=None)
    console = run(in_guest([sys.executable, ROOT / "tests/rdma/mooncake_guest.py"]), timeout=1500)
    print(console)
    assert "exit status 0" in console
