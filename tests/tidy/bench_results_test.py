"""bench/RESULTS.md is generated from bench/results.json."""

import json
import sys

from support import ROOT

sys.path.append(str(ROOT / "bench"))
import report
from paired import MIN_PLOTTED_ROUNDS
from report_tables import verdict


def test_page_is_generated():
    assert report.PAGE.read_text() == report.page(json.loads(report.RESULTS.read_text())), "run bench/report.py"


def test_each_value_of_the_chart_has_enough_samples():
    backends = json.loads(report.RESULTS.read_text())["benchmarks"]["openviking"]["result"]["rows"]
    samples = {
        (backend, name): row["rounds"]["default_rounds"]
        for backend, rows in backends.items()
        for name, row in rows.items()
    }
    assert min(samples.values()) >= MIN_PLOTTED_ROUNDS, samples


def test_target_is_judged_by_the_median():
    assert verdict(1.4, [1.3, 1.45], "<= 1.5") == "<= 1.5: met"
    assert verdict(0.79, [0.7, 0.9], ">= 0.8") == ">= 0.8: **missed**, uncertain"
