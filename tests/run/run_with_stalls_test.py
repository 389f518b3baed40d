"""The pauses of ./test --stalls are real, reach exactly the descendants, and always end."""

import itertools
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

import run_ctest
import run_with_stalls
from harness.support import BUILD, wait_until

MAX_REALTIME_TESTS = 30
# Starts a child, a detached orphan and a child that it stops itself, and reports each long gap in its own time.
FAMILY = """
import os, signal, subprocess, time
child, held = (subprocess.Popen(["sleep", "600"]) for _ in range(2))
held.send_signal(signal.SIGSTOP)
orphan = subprocess.check_output("sleep 600 > /dev/null & echo $!", shell=True, start_new_session=True)
print(os.getpid(), child.pid, int(orphan), held.pid, flush=True)
last = time.monotonic()
while True:
    time.sleep(0.01)
    before, last = last, time.monotonic()
    if last - before > 1:
        print(last - before, flush=True)
"""


def is_stopped(pid: int) -> bool:
    return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] == "T"


@pytest.fixture
def family():
    """Yields the launcher during a pause, the IDs of the processes that it has paused, and that of the held child."""
    command = ["env", "--default-signal", sys.executable, run_with_stalls.__file__, "seed", "0.5"]
    with subprocess.Popen(
        [*command, sys.executable, "-c", FAMILY], stdout=subprocess.PIPE, text=True, start_new_session=True
    ) as launcher:
        *paused, held = map(int, launcher.stdout.readline().split())
        descriptors = [os.pidfd_open(pid) for pid in (*paused, held)]
        try:
            assert wait_until(lambda: all(map(is_stopped, paused)))
            yield launcher, paused, held
        finally:
            for descriptor in descriptors:
                run_with_stalls.send(descriptor, signal.SIGKILL)
                os.close(descriptor)


def test_a_pause_is_visible_to_the_clock_and_spares_other_processes(family):
    launcher, paused, held = family
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as stranger:
        for _ in range(2):  # the end of one pause, and the start of the next
            was_paused = is_stopped(paused[-1])
            assert wait_until(lambda: all(is_stopped(pid) != was_paused for pid in paused))
            assert is_stopped(held) and not is_stopped(stranger.pid)
    assert any(float(gap_s) > 2 for gap_s in itertools.islice(launcher.stdout, 5))


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM], ids=["ctrl_c", "terminated"])
def test_a_signal_during_a_pause_continues_the_processes(family, number):
    launcher, (_, *survivors), _ = family
    launcher.send_signal(number)
    assert launcher.wait(60) == 128 + number
    assert not any(map(is_stopped, survivors))


def test_the_seed_decides_the_moments():
    def times(seed: str) -> list[float]:
        return list(itertools.islice(run_with_stalls.running_times(seed, 10), 1000))

    assert times("1") == times("1") != times("2")
    assert 9.5 < sum(times("1")) / 1000 < 10.5


def test_few_quick_tests_are_exempt():
    exempt = [test for test in run_ctest.select_tests(BUILD, ("quick",), []) if "realtime" in test["labels"]]
    assert len(exempt) <= MAX_REALTIME_TESTS, [test["name"] for test in exempt]
    assert all(test["properties"].get("RUN_SERIAL") for test in exempt)
