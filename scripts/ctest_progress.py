"""Shows how far ./test has come, and prints one line for each group of tests when it has ended."""

import sys
import time
from collections import Counter, defaultdict

LOG_INTERVAL_S = 60  # between the progress lines in a file or pipe
CLEAR_LINE = "\r\033[K"


def describe_counts(counts: Counter) -> str:
    skipped = f", {counts['skipped']} skipped" if counts["skipped"] else ""
    return f"{counts['passed']} passed, {counts['failed']} failed{skipped}"


def group_of(name: str) -> str:
    return name.partition(".")[0]


class Progress:
    """Counts the results of the tests `names`. On a terminal, the last line shows the progress and is overwritten."""

    def __init__(self, names: list[str]):
        self._sizes = Counter(map(group_of, names))
        self._counts = defaultdict(Counter)
        self._seconds = Counter()
        self._started = self._logged = time.monotonic()
        self._on_terminal = sys.stdout.isatty()
        self.print(f"Running {len(names)} tests. The time of a group is the sum over its parallel processes.")

    def print(self, line: str) -> None:
        print(CLEAR_LINE + line if self._on_terminal else line, flush=True)

    def record(self, results: dict[str, str], seconds: float) -> None:
        """Adds the results, by name, of one process. Its tests belong to one group."""
        [group] = set(map(group_of, results))
        counts = self._counts[group]
        counts.update(results.values())
        self._seconds[group] += seconds
        if counts.total() == self._sizes[group]:
            self.print(f"  {group:<16}{self._seconds[group]:7.1f} s   {describe_counts(counts)}")
        self._show_progress()

    def _show_progress(self) -> None:
        now = time.monotonic()
        ended = sum(counts.total() for counts in self._counts.values())
        line = f"[{ended}/{self._sizes.total()}] after {now - self._started:.0f} s"
        if ended == self._sizes.total():
            self.print(line)
        elif self._on_terminal:
            print(CLEAR_LINE + line, end="", flush=True)
        elif now - self._logged >= LOG_INTERVAL_S:
            self._logged = now
            self.print(line)
