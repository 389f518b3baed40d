"""Cross-compiles the store, cache and coordination tests for ARM64, and runs them under qemu-user.

The emulator keeps the host's page size and memory ordering. large_pages_test.py covers other page sizes.
"""

import os
import re

import pytest

from harness.support import ROOT, run

pytestmark = pytest.mark.full

EXCLUDED = [
    # QEMU 7.2 fails an assertion of its own when the child of a multi-threaded process starts a thread.
    "CoordinatorOnHostTest.AChildOfForkJoinsAsANewNode",
    # These bound the resident memory, which here includes the emulator's. Emulating their puts is also very slow.
    "MemoryTier.MillionsOfPutsOfMixedSizesStayInTheBudget*",
    "MemoryTier.ResidentMemoryStaysInBudgetWithChangingSizesAndPins*",
]


@pytest.fixture(scope="module")
def emulator() -> list:
    """Installs the tools, and returns the command that runs an ARM64 program."""
    if os.environ.get("RAGFS_SKIP_INSTALL") != "1":
        run([ROOT / "scripts/install_packages.sh", "arm64"], timeout=1800)
        run([ROOT / "scripts/install_test_tools.sh", "sysroot"], timeout=1800)
    return ["qemu-aarch64", "-cpu", "neoverse-n1", "-L", ROOT / "build/sysroot"]  # the core of Graviton2


@pytest.mark.serial  # the cases share a build directory
@pytest.mark.parametrize("program", ["cache", "coordination", "store"])
def test_passes_under_emulation(emulator, program, monkeypatch):
    monkeypatch.delenv("RAGFS_TEST_FULL", raising=False)  # emulation is too slow for the full length
    os.chmod(os.environ["TMPDIR"], 0o711)  # some cases switch to another user
    run([ROOT / "scripts/build.sh", "arm64", f"{program}_test"], timeout=3600)
    output = run(
        [*emulator, ROOT / f"build/arm64/tests/{program}_test", "--gtest_filter=-" + ":".join(EXCLUDED)], timeout=1800
    )
    print(output)
    assert re.search(r"\[  PASSED  \] [1-9]", output) and "[  SKIPPED ]" not in output
