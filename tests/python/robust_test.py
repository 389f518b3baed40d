"""The module in a long-lived process (robust.py), with the embedded cache, and its metrics endpoint."""

import pytest

from support import reserved_port
from workers import EMBEDDED, run_script


@pytest.mark.parametrize(
    "name", ["exit_in_flight", "fork_in_flight", "flat_memory", "free_interpreter", "collected_client"])
def test_process(name):
    run_script("robust.py", name, config=EMBEDDED)


def test_what_is_changed_after_close_is_never_read_old():
    run_script("after_close.py")


def test_metrics_are_answered_to_prometheus():
    with reserved_port() as port:
        run_script("scrape.py", str(port), config=f"{EMBEDDED}python:\n  metrics_listen: 127.0.0.1:{port}\n")
