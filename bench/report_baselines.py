"""The table of upstream and RAGFS on S3, each with default settings and at its best.

RESULTS.md and both READMEs show it. The figures of one row come from servers that took turns in one run.
"""

import re

from report_speed import SUMMARY_AGENTS
from report_tables import number, table

HEADER = ["on S3", "upstream, default", "RAGFS, default", "upstream at its best", "RAGFS at its best"]
REQUEST_LABELS = {
    "read": "read a file again, ms",
    "ls": "list a directory again, ms",
    "session_add_message": "add a message, ms",
}
AGENTS_LABEL = "16 agents, turns per second"
NOT_MEASURED = ["not measured"] * 4
NOTE = (
    "*Default* means that only the storage is configured. *At its best* means path locks in memory, and 64 executor "
    "threads for the agents.\nRAGFS then has `content_revalidate_ms: 60000`, and for the agents also the production "
    "guide's cache disk and backup. Upstream has its `content_cache`, with and without its Redis cache, and each "
    "row shows the better result.\nThe servers of a row took turns in one run of [openviking](#openviking) or "
    "[agents](#agents)."
)
README_MARKER = "<!-- bench/report.py writes the figures of this table. -->"


def request_cells(entries: dict, name: str) -> list[str]:
    row = entries.get("openviking", {}).get("result", {}).get("rows", {}).get("s3", {}).get(name)
    if not row or "default_vs_redis" not in row["ratios"]:  # only a run with all servers in one group has this ratio
        return NOT_MEASURED
    times = row["median_ms"]
    best = min(times["upstream"], times["redis"])
    return [number(time) for time in (times["upstream_default"], times["ours_checked"], best, times["ours"])]


def agents_cells(entries: dict) -> list[str]:
    result = entries.get("agents", {}).get("result", {})
    if "default_over_upstream" not in result:  # only a run with all servers in one group has this ratio
        return NOT_MEASURED
    rates = {name: row["turns_per_s"] for name, row in result["load"][SUMMARY_AGENTS].items()}
    best = max(rates["s3_upstream"], rates["s3_upstream_redis"])
    return [number(rate) for rate in (rates["s3_upstream_default"], rates["s3_default"], best, rates["s3"])]


def cells(entries: dict) -> dict[str, list[str]]:
    """Maps the label of each row to its four figures."""
    requests = {label: request_cells(entries, name) for name, label in REQUEST_LABELS.items()}
    return requests | {AGENTS_LABEL: agents_cells(entries)}


def baselines(entries: dict) -> list[str]:
    """The table and its explanation."""
    return [table(HEADER, ([label, *row] for label, row in cells(entries).items())), NOTE]


def with_figures(readme: str, entries: dict) -> str:
    """Replaces the figures in the table after README_MARKER. The header and the labels stay, as they are translated."""
    found = re.search(rf"{re.escape(README_MARKER)}\n\n(?:\|.*\n){{2}}((?:\|.*\n)+)", readme)
    labels = [line.split("|")[1].strip() for line in found[1].splitlines()]
    rows = (f"| {label} | {' | '.join(row)} |\n" for label, row in zip(labels, cells(entries).values(), strict=True))
    return readme[: found.start(1)] + "".join(rows) + readme[found.end(1) :]
