"""A write to a local directory stays cheap. `bench/run calls` compares the same counts with upstream's."""

import pytest

from harness import write_syscalls
from harness.workers import OURS

pytestmark = pytest.mark.integration

REPETITIONS = 30
BATCH_S = 0.03  # of DirectoryWatcher


def test_writes_sync_with_few_system_calls_and_wake_ups():
    new_file, overwrite, message, spaced = write_syscalls.measure(OURS, REPETITIONS).values()
    assert (new_file.syncs, overwrite.syncs, message.syncs) == (2, 2, 4)
    # About eight of these handle the inotify events of the write, so that the next read need not wait for the watcher.
    assert new_file.calling_thread <= 86 and overwrite.calling_thread <= 102 and message.calling_thread <= 300
    # One round for the first event, one for the others, and one that finds none. A slow write needs more.
    assert spaced.polls <= 3 + (spaced.seconds - write_syscalls.PAUSE_S) / BATCH_S * 2
    for cost in (new_file, overwrite):
        # At worst, each interval is started by one event, and ends without another.
        assert 0 < cost.polls <= 2 * (cost.seconds / BATCH_S + 2 / REPETITIONS)
