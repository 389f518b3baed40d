"""Runs the memory tier's tests with 64 KiB pages, which some ARM64 systems use. large_pages.cc simulates them."""

import pytest

from harness.support import BUILD, run


@pytest.mark.integration
def test_memory_tier_works_with_64_kib_pages():
    output = run(
        [BUILD / "tests/store_test", "--gtest_filter=MemoryTier.*:CaseE10.Unusual*-*Millions*:*Resident*"],
        env={"LD_PRELOAD": BUILD / "tests/liblarge_pages.so"},
        timeout=500,
    )
    assert "OK ] MemoryTier.ConcurrentUseKeepsValuesIntact" in output and "cannot be preloaded" not in output
