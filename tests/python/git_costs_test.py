"""Commits and restores need about as many bytes and requests as with upstream's module."""

import pytest

from harness import git_costs
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.workers import OURS

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("has_symlink", [False, True])
def test_a_local_commit_reads_only_the_changed_file(has_symlink):
    file_bytes = 200_000
    costs = git_costs.on_a_disk(OURS, 30, file_bytes, changes=3, has_symlink=has_symlink, restores=False)
    # It may also check the objects that the previous commit has stored in its last milliseconds.
    assert file_bytes <= costs["commit_read_bytes"] < 4 * file_bytes


def test_a_restore_in_s3_needs_about_upstreams_requests(upstream_module, minio):
    ours = git_costs.restore_requests(OURS, minio, "ours", 50)
    assert ours <= 1.3 * git_costs.restore_requests(upstream_module, minio, "upstream", 50)
