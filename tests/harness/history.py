"""The oracle: finds stale reads in the histories that the nodes record. It knows nothing about the cache.

Each file is a register, and each write has a unique value. A read is stale if the write that it returned had been
replaced before the read started: another write started after that write was acknowledged, and was acknowledged too.
A write without an acknowledgement may take effect at any later time. All nodes share CLOCK_MONOTONIC.
"""

import bisect
import itertools
import math
from array import array
from collections import defaultdict
from pathlib import Path
from typing import NamedTuple

BEGIN, ACKNOWLEDGED, READ, STAT, LIST = range(5)
KIND_NAMES = ("begin", "acknowledged", "read", "stat", "list")
ABSENT = 0
PRESENT = -1  # `stat` and listings do not show which write created the file


class Event(NamedTuple):
    """A history file is an array of these, as 64-bit integers."""

    kind: int
    file: int
    value: int
    start_ns: int
    end_ns: int


def load(path: Path):
    """Yields the events of a history file, as plain tuples."""
    data, words = path.read_bytes(), array("q")
    width = len(Event._fields)
    words.frombytes(
        data[: len(data) - len(data) % (width * words.itemsize)]
    )  # a killed node may leave part of an event
    return zip(*[iter(words)] * width)


def _valid_periods(writes: dict) -> dict:
    """Takes {(start, value): end} of one file, and returns {value: (starts, limits)}.

    `starts` are the sorted start times of the writes that explain the value. A read that ends after starts[i] may
    return the value if it starts no later than limits[i].
    """
    ordered = sorted(writes)
    starts = [start for start, _ in ordered]
    first_end_from = [*itertools.accumulate((writes[key] for key in reversed(ordered)), min, initial=math.inf)][::-1]
    periods = defaultdict(lambda: ([], []))
    for start, value in ordered:
        replaced = first_end_from[bisect.bisect_right(starts, writes[start, value])]
        for seen in [ABSENT] if value == ABSENT else [value, PRESENT]:
            own_starts, limits = periods[seen]
            own_starts.append(start)
            limits.append(max(replaced, limits[-1]) if limits else replaced)
    return periods


def stale_reads(histories: list) -> list[tuple[int, Event, float]]:
    """Returns (index of the history, event, nanoseconds since its value was replaced) for each stale read.

    Each history is a function that yields its events. A value that was never written counts as infinitely old.
    """
    writes = defaultdict(lambda: {(0, ABSENT): 0})
    for events in histories:
        for kind, file, value, start_ns, end_ns in events():
            if kind <= ACKNOWLEDGED:
                writes[file][start_ns, value] = end_ns if kind == ACKNOWLEDGED else math.inf
    periods, stale = {}, []
    for index, events in enumerate(histories):
        for kind, file, value, start_ns, end_ns in events():
            if kind <= ACKNOWLEDGED:
                continue
            if file not in periods:
                periods[file] = _valid_periods(writes[file])
            starts, limits = periods[file][value]
            count = bisect.bisect_right(starts, end_ns)
            limit = limits[count - 1] if count else -math.inf
            if start_ns > limit:
                stale.append((index, Event(kind, file, value, start_ns, end_ns), start_ns - limit))
    return stale
