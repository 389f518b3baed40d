"""The Chinese README has the commands and links of the English one, and both quote the stored benchmark results."""

import json
import re
from pathlib import Path

import pytest

from harness.support import ROOT
from pages import blocks

ENGLISH, CHINESE = ROOT / "README.md", ROOT / "README_CN.md"


def examples(page: Path) -> list[tuple[str, str]]:
    """The code blocks, without the parts that are translated: comments and diagrams."""
    return [
        (block.language, re.sub(r" +# .*", "", block.text)) for block in blocks(page) if block.language != "mermaid"
    ]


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
    rows = json.loads((ROOT / "bench/results.json").read_text())["benchmarks"]["openviking"]["result"]["rows"]["s3"]
    read_ms, message_ms = rows["read"]["median_ms"], rows["session_add_message"]["median_ms"]
    figures = [
        f"{read_ms['ours_default']:.1f} ms",
        f"{read_ms['upstream_default']:.0f} ms",
        f"{message_ms['ours_default'] / 1000:.1f} s",
        f"{message_ms['upstream_default'] / 1000:.1f} s",
    ]
    assert [figure for figure in figures if f" {figure}" not in prose(page)] == []
