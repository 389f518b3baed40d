"""bench/RESULTS.md is generated from bench/results.json."""

import json
import time
from types import SimpleNamespace

import pytest

import bench_openviking
import openviking_turns
import report
import report_baselines
import report_sections
from agents_servers import VARIANTS
from delayed_s3 import CONNECTIONS
from paired import MIN_PLOTTED_ROUNDS
from report_speed import Speed, agents_speed, verdict
from report_summary import RATIOS, speed_of


def test_the_page_is_generated():
    run = json.loads(report.RESULTS.read_text())
    assert report.PAGE.read_text() == report.page(run), "run bench/report.py"


def test_the_page_claims_tls_only_for_results_that_had_it():
    entries = {"calls": {"result": {}}, "mount": {"error": "exit status 1"}}
    assert report.connections_note(entries) == ""
    note = report.connections_note(entries | {"agents": {"result": CONNECTIONS}})
    assert "In [agents](#agents), it has [TLS" in note and "Elsewhere, it has plain HTTP" in note


def test_every_stored_result_has_a_benchmark():
    assert set(json.loads(report.RESULTS.read_text())["benchmarks"]) <= set(report.BENCHMARKS)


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


def test_the_summary_omits_no_row():
    entries = json.loads(report.RESULTS.read_text())["benchmarks"]
    assert [(ratio.label, ratio.peer) for ratio in RATIOS if not speed_of(ratio, entries)] == []


@pytest.mark.parametrize(
    ("speed", "text"),
    [
        (Speed(0.998), "same"),
        (Speed(1.004), "same"),
        (Speed(0.99), "0.990×, **slower**"),
        (Speed(1.01), "1.01×"),
        # With these quartiles, two standard errors are 3.8 % in 25 rounds, and 1.9 % in 100 rounds.
        (Speed(0.97, [0.92, 1.02], 25), "same"),
        (Speed(0.97, [0.92, 1.02], 25).inverse(), "same"),
        (Speed(0.96, [0.92, 1.02], 25), "0.960×, **slower**"),
        (Speed(0.97, [0.92, 1.02], 100), "0.970×, **slower**"),
        (Speed(0.97, [0.92, 1.02], 100).inverse(), "1.03×"),
    ],
)
def test_only_a_difference_within_the_error_is_called_same(speed, text):
    assert verdict(speed) == text


def test_agents_are_compared_with_the_fastest_peer_round_by_round():
    rounds = {"ours": [10, 20, 90], "slow": [1, 1, 1], "fast": [20, 10, 30]}
    rows = {name: {"turns_per_s": sorted(rates)[1], "rounds": rates} for name, rates in rounds.items()}
    assert agents_speed({"load": {"16": rows}}, "ours", "slow", "fast") == Speed(2, [1.25, 2.5], 3)


@pytest.fixture
def turns(monkeypatch) -> dict:
    """The table "turns" of `bench/run openviking`, made by its own code. Only the servers and the clock are fakes."""
    clock = SimpleNamespace(now_s=0)
    monkeypatch.setattr(time, "perf_counter", lambda: clock.now_s)
    monkeypatch.setattr(openviking_turns, "BACKGROUND_S", 0)
    server = SimpleNamespace(requests=[], cpu_s=time.perf_counter, connections=lambda: 0)
    times_s = {"upstream_default": 8, "ours_checked": 2, "upstream": 4, "redis": 3, "ours": 1}
    rows = {}
    for factor, row in enumerate(report_sections.TURN_REQUESTS, 1):
        measurement = openviking_turns.Measurement()
        for name in openviking_turns.TURN_SERVERS * 2:
            measurement.add(name, server, lambda: setattr(clock, "now_s", clock.now_s + factor * times_s[name]))
        rows[row] = measurement.result()
    return json.loads(json.dumps(rows))


def test_the_page_shows_the_turns_and_the_syncs_of_a_message(turns):
    result = json.loads(report.RESULTS.read_text())["benchmarks"]["openviking"]["result"]
    result["rows"]["local"]["session_add_message"]["syncs"] = 5
    result |= {"turns": turns} | openviking_turns.headline(turns) | bench_openviking.summarize(result["rows"], {})
    page = "\n".join(report_sections.openviking(result))
    assert "| recall after a 30 s pause | 16,000 | 4,000 | 4.00 | 0.250 | 4.00 | 3.00 |" in page
    assert "| speed-up of a batch after the pause; target ≥ 10 | 4.00 |" in page
    assert "| defaults: syncs of a message on a disk; target ≤ 4 | 5 |" in page


def test_the_table_of_baselines_shows_the_best_upstream_of_each_row(turns):
    times = {"upstream_default": 90, "upstream": 20, "redis": 30, "ours_checked": 40, "ours": 3}
    listing = {"median_ms": times, "ratios": {"checked": 2.25, "default_vs_redis": 10}}
    rates = {"s3_upstream_default": 2, "s3_upstream": 10, "s3_upstream_redis": 4, "s3_default": 5, "s3": 25}
    load = {"16": {name: {"turns_per_s": rate} for name, rate in rates.items()}}
    entries = {
        "openviking": {"result": {"rows": {"s3": {"ls": listing}}, "turns": turns}},
        "agents": {"result": {"load": load, "default_over_upstream": 2.5, **CONNECTIONS}},
    }
    assert report_baselines.cells(entries) == {
        "a recall, ms": ["8,000", "2,000", "3,000", "1,000"],
        "a recall after a pause, ms": ["16,000", "4,000", "6,000", "2,000"],
        "the messages, ms": ["24,000", "6,000", "9,000", "3,000"],
        "a listing, ms": ["90", "40", "20", "3"],
        "16 agents, turns per second": ["2", "5", "10", "25"],
    }
    del listing["ratios"]["default_vs_redis"]  # as if its servers had run in separate groups
    assert report_baselines.cells(entries)["a listing, ms"] == report_baselines.NOT_MEASURED
    del entries["agents"]["result"]["s3_tls"]
    assert "plain HTTP" in list(report_baselines.cells(entries))[-1]
