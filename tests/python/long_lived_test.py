"""The module in a long-lived process (long_lived.py) with the embedded cache, and its metrics endpoint."""

import pytest

from support import reserved_port
from workers import EMBEDDED, run_script


@pytest.mark.parametrize(
    "name", ["exit_in_flight", "fork_in_flight", "flat_memory", "releases_gil", "collected_client"])
def test_process(name):
    run_script("long_lived.py", name, config=EMBEDDED)


def test_writes_after_close_are_visible():
    run_script("after_close.py")


def test_serves_prometheus_metrics():
    with reserved_port() as port:
        run_script("scrape.py", str(port), config=f"{EMBEDDED}python:\n  metrics_listen: 127.0.0.1:{port}\n")
