"""The table of upstream and RAGFS on S3, each with default settings and at its best.

RESULTS.md and both READMEs show it. The figures of one row come from servers that took turns in one run.
"""

import re

from report_speed import SUMMARY_AGENTS
from report_tables import number, table

HEADER = ["on S3", "upstream, default", "RAGFS, default", "upstream at its best", "RAGFS at its best"]
TURN_LABELS = {"recall": "a recall, ms", "paused_recall": "a recall after a pause, ms", "batch": "the messages, ms"}
LISTING_LABEL = "a listing, ms"
AGENTS_LABEL = "16 agents, turns per second"
OLD_AGENTS_SUFFIX = " (0.9: other requests, plain HTTP)"
NOT_MEASURED = ["not measured"] * 4
NOTE = (
    "An [agent's turn](README.md#an-agents-turn) is a *recall*, and then *the messages* in one batch. The pause lasts "
    "30 s, and the listing is a repeated `ls`.\n"
    "*Default* means that only the storage is configured. *At its best* means path locks in memory, and 64 executor "
    "threads for the agents.\nRAGFS then has `content_revalidate_ms: 60000`, and for the agents also the production "
    "guide's cache disk and backup. Upstream has its `content_cache`, with and without its Redis cache, and each "
    "row shows the better result.\nThe servers of a row took turns in one run of [openviking](#openviking) or "
    "[agents](#agents)."
)
README_MARKER = "<!-- bench/report.py writes the figures of this table. -->"


def request_cells(row: dict | None, ratio: str) -> list[str]:
    """`row` has `ratio` only if all the compared servers ran in one group."""
    if not row or not {"checked", ratio} <= row["ratios"].keys():
        return NOT_MEASURED
    times = row["median_ms"]
    best = min(times["upstream"], times["redis"])
    return [number(time) for time in (times["upstream_default"], times["ours_checked"], best, times["ours"])]


def agents_cells(result: dict) -> list[str]:
    if "default_over_upstream" not in result:  # only a run with all servers in one group has this ratio
        return NOT_MEASURED
    rates = {name: row["turns_per_s"] for name, row in result["load"][SUMMARY_AGENTS].items()}
    best = max(rates["s3_upstream"], rates["s3_upstream_redis"])
    return [number(rate) for rate in (rates["s3_upstream_default"], rates["s3_default"], best, rates["s3"])]


def cells(entries: dict) -> dict[str, list[str]]:
    """Maps the label of each row to its four figures."""
    requests, agents = (entries.get(name, {}).get("result", {}) for name in ("openviking", "agents"))
    turns = requests.get("turns", {})
    return {
        **{label: request_cells(turns.get(name), "vs_redis") for name, label in TURN_LABELS.items()},
        LISTING_LABEL: request_cells(requests.get("rows", {}).get("s3", {}).get("ls"), "default_vs_redis"),
        AGENTS_LABEL + (OLD_AGENTS_SUFFIX if agents and "s3_tls" not in agents else ""): agents_cells(agents),
    }


def baselines(entries: dict) -> list[str]:
    """The table and its explanation."""
    return [table(HEADER, ([label, *row] for label, row in cells(entries).items())), NOTE]


def with_figures(readme: str, entries: dict) -> str:
    """Replaces the figures in the table after README_MARKER. The header and the labels stay, as they are translated."""
    found = re.search(rf"{re.escape(README_MARKER)}\n\n(?:\|.*\n){{2}}((?:\|.*\n)+)", readme)
    labels = [line.split("|")[1].strip() for line in found[1].splitlines()]
    rows = (f"| {label} | {' | '.join(row)} |\n" for label, row in zip(labels, cells(entries).values(), strict=True))
    return readme[: found.start(1)] + "".join(rows) + readme[found.end(1) :]
