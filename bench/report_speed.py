"""The speed of RAGFS relative to a peer, and whether the difference exceeds the error of its measurement."""

import math
import statistics
from typing import NamedTuple

from paired import standard_error
from report_tables import number

STANDARD_ERRORS = 2  # a smaller difference counts as no difference
SUMMARY_AGENTS = "16"  # a key of the table "load" of `bench/run agents`


class Speed(NamedTuple):
    """Our speed divided by the peer's."""

    median: float
    spread: list[float] | None = None  # the first and third quartile of the rounds; a single pass has none
    rounds: int = 1

    def inverse(self) -> "Speed":
        return Speed(1 / self.median, self.spread and [1 / self.spread[1], 1 / self.spread[0]], self.rounds)


def verdict(speed: Speed) -> str:
    """Returns "same" if the speed is within two standard errors of 1, or if it would be printed as 1.00."""
    error = standard_error(*map(math.log, speed.spread), speed.rounds) if speed.spread else 0
    if abs(math.log(speed.median)) <= STANDARD_ERRORS * error or round(speed.median, 2) == 1:
        return "same"
    return f"{number(speed.median)}×{', **slower**' if speed.median < 1 else ''}"


def agents_speed(result: dict, ours: str, *peers: str) -> Speed:
    """Compares the turns of 16 agents on the server `ours` with those on the fastest of `peers`, round by round."""
    rows = result["load"][SUMMARY_AGENTS]
    peer = max((rows[name] for name in peers), key=lambda row: row["turns_per_s"])
    ratios = [our / their for our, their in zip(rows[ours]["rounds"], peer["rounds"], strict=True)]
    if len(ratios) == 1:
        return Speed(ratios[0])
    low, median, high = statistics.quantiles(ratios, method="inclusive")
    return Speed(median, [low, high], len(ratios))
