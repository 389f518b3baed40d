"""bench/RESULTS.md and bench/MICROBENCHMARKS.md are generated from bench/results.json."""

import json

import report
import report_sections
from agents_servers import VARIANTS
from paired import MIN_PLOTTED_ROUNDS


def test_pages_are_generated():
    run = json.loads(report.RESULTS.read_text())
    assert {report.page_of(name) for name in report.BENCHMARKS} == set(report.INTRODUCTIONS)
    for file in report.INTRODUCTIONS:
        assert file.read_text() == report.page(run, file), "run bench/report.py"


def test_the_page_can_show_every_server_of_agents():
    assert set(report_sections.AGENT_SERVERS) == set(VARIANTS)


def test_each_value_of_the_chart_has_enough_samples():
    backends = json.loads(report.RESULTS.read_text())["benchmarks"]["openviking"]["result"]["rows"]
    samples = {
        (backend, name): row["rounds"]["default_rounds"]
        for backend, rows in backends.items()
        for name, row in rows.items()
    }
    assert min(samples.values()) >= MIN_PLOTTED_ROUNDS, samples
