"""The Chinese README has the commands and links of the English one, and both quote the stored benchmark results."""

import json
import re
from pathlib import Path

import pytest

from harness.support import ROOT
from pages import blocks
from report_baselines import NOT_MEASURED, baselines, cells, with_figures

ENGLISH, CHINESE = ROOT / "README.md", ROOT / "README_CN.md"


def examples(page: Path) -> list[tuple[str, str]]:
    """The code blocks, without the parts that are translated: comments and diagrams."""
    return [
        (block.language, re.sub(r" +# .*", "", block.text)) for block in blocks(page) if block.language != "mermaid"
    ]


def results() -> dict:
    return json.loads((ROOT / "bench/results.json").read_text())["benchmarks"]


def prose(page: Path) -> str:
    return re.sub(r"^```.*?^```", "", page.read_text(), flags=re.M | re.S)


def test_examples_are_equal():
    assert examples(ENGLISH) and examples(CHINESE) == examples(ENGLISH)


@pytest.mark.parametrize("pattern", [r"`([^`]+)`", r"\]\((?!#|README)([^)]+)\)"], ids=["commands", "links"])
def test_sentences_have_the_same(pattern):
    english, chinese = (sorted(re.findall(pattern, prose(page))) for page in (ENGLISH, CHINESE))
    assert english and chinese == english


@pytest.mark.parametrize("page", [ENGLISH, CHINESE], ids=["english", "chinese"])
def test_figures_are_the_measured_ones(page):
    result = results()["openviking"]["result"]
    read_ms, recall_ms = result["rows"]["s3"]["read"]["median_ms"], result["turns"]["recall"]["median_ms"]
    figures = {
        "our recall": f"{recall_ms['ours_checked'] / 1000:.1f} s",
        "upstream's recall": f"{recall_ms['upstream_default'] / 1000:.1f} s",
        "our read": f"{read_ms['ours_checked']:.0f} ms",
        "upstream's read": f"{read_ms['upstream_default']:.0f} ms",
        "our read with content_revalidate_ms": f"{read_ms['ours_default']:.0f} ms",
    }
    assert {name: figure for name, figure in figures.items() if f" {figure}" not in prose(page)} == {}


def test_tables_have_the_stored_figures():
    assert baselines(results())[0] in ENGLISH.read_text(), "run bench/report.py"
    assert CHINESE.read_text() == with_figures(CHINESE.read_text(), results()), "run bench/report.py"


def test_each_row_of_the_table_was_measured_in_one_run():
    missing = [label for label, row in cells(results()).items() if row == NOT_MEASURED]
    assert missing == [], "run bench/run all --quick --only openviking agents"


def test_the_requests_of_the_table_went_over_https():
    assert results()["openviking"]["result"].get("s3_tls"), "run bench/run all --quick --only openviking"


def test_the_readme_is_short():
    assert len(ENGLISH.read_text().split()) < 1000


def test_only_the_cache_of_upstream_was_stale_with_several_writers():
    result = results()["multi_writer"]["result"]
    assert result["stale_reads"] == result["upstream_stale_file_contents"] == 0 < result["upstream_stale_reads"]
