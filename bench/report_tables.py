"""Formats benchmark results as Markdown tables."""

from collections.abc import Iterable
from typing import NamedTuple


class Row(NamedTuple):
    """`key`, `ours` and `peer` are keys of a benchmark's JSON."""

    label: str
    key: str
    ours: str = ""
    peer: str = ""


def number(value: float | None) -> str:
    """Rounds to three significant digits, but keeps all digits before the point."""
    if value is None:
        return ""
    if isinstance(value, int) or abs(value) >= 99.95 or value == 0:
        return f"{value:,.0f}"
    return f"{value:#.3g}"


def with_spread(value: float | None, spread: list[float] | None) -> str:
    if not spread or spread[0] == spread[1]:  # a single pass has no spread
        return number(value)
    return f"{number(value)} ({number(spread[0])} to {number(spread[1])})"


def cell(result: dict, key: str) -> str:
    return with_spread(result.get(key), result.get("spread", {}).get(key))


def table(header: list[str], rows: Iterable[list]) -> str:
    """Formats numbers, and omits empty columns. Returns "" if no row has a value."""
    rows = [[value if isinstance(value, str) else number(value) for value in row] for row in rows]
    rows = [row for row in rows if any(row[1:])]
    used = [column for column in range(len(header)) if any(row[column] for row in rows)]
    lines = ["| " + " | ".join(row[column] for column in used) + " |" for row in [header, *rows]]
    return "\n".join([lines[0], "|---" * len(used) + "|", *lines[1:]]) if rows else ""


def comparison(result: dict, rows: Iterable[Row], peer: str = "", column: str = "RAGFS / peer") -> str:
    """A table of RAGFS, its peer and their ratio. A key that the result lacks is shown as not measured."""

    def cells(row: Row) -> list:
        if result.get(row.key) is None:
            return [row.label, "", "", "not measured"]
        return [row.label, result.get(row.ours), result.get(row.peer), cell(result, row.key)]

    return table(["measurement", "RAGFS", peer, column.replace("peer", peer)], map(cells, rows))


def figures(result: dict, *rows: Row) -> str:
    """A table of values that have no peer."""
    return comparison(result, rows, column="value")
