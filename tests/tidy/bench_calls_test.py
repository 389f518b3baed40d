"""`bench/run calls` times every method that the Python module owns, and its result can be shown."""

import ast
import re

import bench_calls
import calls_scenarios
import report_sections
import source
from paired import Samples


def test_every_method_is_timed_or_has_a_reason_not_to_be():
    stubs = ast.parse(source.text("python/ragfs_python/_native.pyi"))
    classes = [node for node in stubs.body if isinstance(node, ast.ClassDef) and node.name == "Client"]
    members = [member for node in classes for member in node.body]
    methods = {node.name for node in members if isinstance(node, ast.FunctionDef) and not node.name.startswith("_")}
    exempt = set(" ".join(calls_scenarios.NOT_TIMED.values()).split())
    used = set(re.findall(r'(?:client\.|")(\w+)', source.text("bench/calls_scenarios.py")))
    assert len(methods) > 40 and exempt <= methods
    assert methods - exempt - used == set()


def test_each_key_belongs_to_a_scenario():
    names = [f"disk.{scenario.name}" for scenario in calls_scenarios.on_a_disk(bench_calls.LARGE_TREE)]
    assert len(names) == len(set(names))
    for pattern, _ in bench_calls.KEYS.values():
        assert any(pattern.startswith(name) for name in names), pattern


def test_a_write_is_compared_without_syncs_and_shown_with_them():
    times = {"upstream": [2e-6, 4e-6, 6e-6], "unsynced": [4e-6, 8e-6, 12e-6], "default": [1e-3] * 3}
    slow = bench_calls.summarize({name: Samples(rounds) for name, rounds in times.items()})
    assert slow == {"ratio": 0.5, "spread": [0.5, 0.5], "us": 8, "upstream_us": 4, "synced_us": 1000}
    rows = {"disk.rm.1KB": slow, "s3.async.ls": slow | {"ratio": 3, "rounds": 1}}
    keys = bench_calls.headline(rows)
    assert (keys["rm"], keys["append"], keys["rows_behind"]) == (0.5, None, 1)
    rows["disk.rm.10MB"] = slow | {"ratio": 2.5}
    page = "\n".join(report_sections.calls(keys | {"rows": rows, "s3_latency_ms": 15}))
    assert "faster in 1 of 3 rows" in page and "| `disk.rm.1KB` | 0.500 | 8.00 | 4.00 | 1,000 | 2.50 |" in page
