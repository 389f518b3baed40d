"""A lock makes the cache revalidate its paths only while it is held. The scenarios are in lock_marks_worker.py."""

import pytest

from harness import upstream
from harness.levels import full
from harness.shared_minio import minio  # noqa: F401
from harness.workers import run_script

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(
    "provider, borrowed", [("filesystem", ""), ("memory", ""), ("filesystem", "locks"), full("memory", "locks")]
)
def test_a_mark_ends_with_its_lock_and_undoes_nothing(minio, provider, borrowed):
    run_script("lock_marks_worker.py", upstream.package(), minio, provider, RAGFS_TEST_BORROW=borrowed)
