"""Commits and restores read no unchanged file, and need few requests. `bench/run snapshots` compares upstream's."""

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


def test_a_restore_in_s3_needs_three_requests_for_each_file(minio):
    """The lender reads each blob when it moves the branch. Our client reads it again, and writes the file."""
    files = 25
    requests = git_costs.restore_requests(OURS, minio, "p", files)
    # A slow machine needs more renewals of the lock, and more HEADs, which follow a write that spans two seconds.
    counted = [request[:2] for request in requests if request.method != "HEAD" and ".ovlock" not in request.path]
    assert len(counted) <= 3 * files + 35, counted
    assert [method for method, path in counted if path.endswith(".md")] == ["PUT"] * files
