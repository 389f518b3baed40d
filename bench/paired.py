"""Times the same work on several servers in shuffled rounds, and compares the times of each round.

A row is one kind of request, such as `ls`. In each round, every server runs that request once: this is its turn. Two
servers are compared by the median of their ratios within a round, so a change of the machine's speed affects both.
The control is the ratio of two identical servers. Its distance from 1 is the error of the measurement.
"""

import math
import random
import statistics
import sys
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

PRECISION = 0.015  # a row ends early at this standard error of its control; the goal is an error below 5 % in all rows
MIN_PLOTTED_ROUNDS = 5  # of each value in the README's chart
PRECISE_ROUNDS = 12  # fewer rounds cannot show the standard error


@dataclass
class Samples:
    """The results of one row on one server."""

    rounds_s: list[float] = field(default_factory=list)  # the latency in each round
    requests: list[Counter] = field(default_factory=list)  # S3 requests by kind, for each call

    def median_ms(self) -> float:
        return statistics.median(self.rounds_s) * 1000

    def speedup_over(self, other: "Samples") -> float:
        return self.speedup_quartiles(other)[1]

    def speedup_quartiles(self, other: "Samples") -> list[float]:
        """The first quartile, median and third quartile of the ratios of each round."""
        ratios = [theirs / ours for theirs, ours in zip(other.rounds_s, self.rounds_s, strict=True)]
        return statistics.quantiles(ratios, method="inclusive") if len(ratios) > 1 else ratios * 3

    def requests_per_call(self, warm: bool) -> dict[str, float]:
        """The mean number of S3 requests per call: for "data", the "epoch" record, "lock" files and "expiry".

        A request that renews an expired cache entry looks like any other, but an immediate repetition does not need it.
        In a warm row, "data" is therefore the count of the cheapest call, and "expiry" is the mean excess over that.
        """
        mean = {kind: statistics.fmean(call[kind] for call in self.requests) for kind in ("data", "epoch", "lock")}
        data = min(call["data"] for call in self.requests) if warm else mean["data"]
        return {kind: round(count, 2) for kind, count in {**mean, "data": data, "expiry": mean["data"] - data}.items()}


def in_parallel(work: Callable, items: Collection) -> list:
    """Like map(), with one thread for each item. After an interrupt, it does not wait for them."""
    pool = ThreadPoolExecutor(len(items))
    try:
        return list(pool.map(work, items))
    finally:
        pool.shutdown(wait=False)


def ticks(interval_s: float, seconds: float) -> Iterator[float]:
    """Yields the scheduled time since the start, at each interval."""
    start_s = time.monotonic()
    for number in range(round(seconds / interval_s)):
        time.sleep(max(0, start_s + number * interval_s - time.monotonic()))
        yield number * interval_s


def standard_error(first_quartile: float, third_quartile: float, count: int) -> float:
    """Estimates the standard error of a median of `count` values from their quartiles, which ignore outliers."""
    # For a normal distribution, the median's standard error is 1.25 sigma / sqrt(n), and sigma is the range / 1.35.
    return 0.93 * (third_quartile - first_quartile) / math.sqrt(count)


def is_precise(first: Samples, second: Samples) -> bool:
    """Whether the median ratio of the two servers has a standard error of at most PRECISION."""
    logs = [math.log(a / b) for a, b in zip(first.rounds_s, second.rounds_s, strict=True)]
    if len(logs) < PRECISE_ROUNDS:
        return False
    low, _, high = statistics.quantiles(logs)
    return standard_error(low, high, len(logs)) <= PRECISION


def take_turn(call: Callable[[], object], requests: list, samples: Samples, warm: bool) -> None:
    def timed() -> float:
        first, start = len(requests), time.perf_counter()
        call()
        elapsed_s = time.perf_counter() - start
        samples.requests.append(Counter(request.kind for request in requests[first:]))
        return elapsed_s

    if warm:
        timed()  # renews the entries that have expired during the turns of the other servers
    samples.rounds_s.append(timed())


def measure(
    call: Callable[[str, int], object],
    requests: dict[str, list],
    *,
    warm: bool,
    rounds: range,
    seconds: float,
    control: tuple[str, str],
) -> dict[str, Samples]:
    """Runs `call(server, round)` for each server. `requests` has the growing log of each server's S3 requests.

    Makes at least rounds.start and at most rounds.stop rounds. In between, it ends after `seconds`, or when the ratio
    of the two servers in `control` is known precisely. The value of that ratio does not affect the end.
    """
    samples = {name: Samples() for name in requests}
    deadline = time.monotonic() + seconds
    for number in range(rounds.stop):
        precise = set(control) <= set(samples) and is_precise(*(samples[name] for name in control))
        if number >= rounds.start and (precise or time.monotonic() > deadline):
            break
        for name in random.sample(list(samples), len(samples)):
            take_turn(lambda: call(name, number), requests[name], samples[name], warm)
    return samples


def progress(text: str) -> None:
    print(f"{time.strftime('%T')} {text}", file=sys.stderr, flush=True)


def print_targets(values: dict, targets: dict[str, str]) -> None:
    print()
    for key, target in targets.items():
        print(f"{key:34}{'not run' if values.get(key) is None else values[key]:>9}  {target}".rstrip())


def print_table(title: str, rows: dict[str, dict]) -> None:
    widths = {
        column: max(len(column), *(len(str(cells.get(column, ""))) for cells in rows.values())) + 2
        for column in dict.fromkeys(column for cells in rows.values() for column in cells)
    }
    print(f"\n{title}\n{'':22}" + "".join(column.rjust(width) for column, width in widths.items()))
    for name, cells in rows.items():
        line = "".join(str(cells.get(column, "")).rjust(width) for column, width in widths.items())
        print(f"{name:22}{line}", flush=True)
