"""The rows `turn` and `paused_turn` of `bench/run openviking`: an agent's recall and batch, on S3."""

import random
import time
from collections import defaultdict
from collections.abc import Callable
from typing import Any

from agent_turn import PAUSE_S, Conversation, create_account, prepare_user
from openviking_servers import BenchServer
from paired import Samples, in_parallel, print_table, progress, take_turn

TURN_ROWS = ("turn", "paused_turn")
TURN_SERVERS = ("upstream_default", "ours_checked", "upstream", "redis", "ours")
# Each ratio is the time of the first server divided by the time of the second in the same round.
RATIOS = {
    "checked": ("upstream_default", "ours_checked"),
    "speedup": ("upstream", "ours"),
    "vs_redis": ("redis", "ours"),
}
TARGETS = {"paused_recall_cpu_over_upstream": "<= 1", "paused_recall_speedup": ">= 4", "paused_batch_speedup": ">= 10"}
REQUESTS = ("recall", "batch")  # methods of Conversation
BACKGROUND_S = 0.2  # the work that a request leaves to other threads counts for its CPU time


class Measurement:
    """The samples of one request on all servers."""

    def __init__(self) -> None:
        self._times: dict[str, Samples] = defaultdict(Samples)
        self._cpu: dict[str, Samples] = defaultdict(Samples)
        self._connections: dict[str, list[int]] = defaultdict(list)

    def add(self, name: str, server: BenchServer, request: Callable[[], None]) -> None:
        cpu_s, connections = server.cpu_s(), server.connections()
        take_turn(request, server.requests, self._times[name], warm=False)
        time.sleep(BACKGROUND_S)
        self._cpu[name].rounds_s.append(server.cpu_s() - cpu_s)
        self._connections[name].append(server.connections() - connections)

    def result(self) -> dict[str, Any]:
        quartiles = {
            ratio: self._times[second].speedup_quartiles(self._times[first])
            for ratio, (first, second) in RATIOS.items()
            if first in self._times and second in self._times
        }
        if "checked" in quartiles:
            upstream, ours = (self._cpu[name] for name in RATIOS["checked"])
            quartiles["cpu_over_upstream"] = upstream.speedup_quartiles(ours)
        names = sorted(self._times, key=TURN_SERVERS.index)
        return {
            "rounds": len(self._times[names[0]].rounds_s),
            "median_ms": {name: round(self._times[name].median_ms(), 1) for name in names},
            "cpu_ms": {name: round(self._cpu[name].median_ms(), 1) for name in names},
            "connects": {name: round(sum(self._connections[name]) / len(self._connections[name]), 1) for name in names},
            "requests": {name: self._times[name].requests_per_call(warm=False) for name in names},
            "ratios": {ratio: round(median, 3) for ratio, (_, median, _) in quartiles.items()},
            "spread": {ratio: [round(low, 3), round(high, 3)] for ratio, (low, _, high) in quartiles.items()},
        }


def prepare(server: BenchServer) -> Conversation:
    with server.without_delay():
        return prepare_user(server, create_account(server))


def measure_warm(servers: dict[str, BenchServer], users: dict[str, Conversation], rounds: int) -> dict[str, Any]:
    """An untimed turn precedes each timed one, because a server's connections close during the turns of the others."""
    measured = {request: Measurement() for request in REQUESTS}
    for _ in range(rounds):
        for name in random.sample(list(servers), len(servers)):
            with servers[name].without_delay():
                users[name].turn()
            for request, measurement in measured.items():
                measurement.add(name, servers[name], getattr(users[name], request))
    return {request: measurement.result() for request, measurement in measured.items()}


def measure_paused(servers: dict[str, BenchServer], users: dict[str, Conversation], rounds: int) -> dict[str, Any]:
    """All servers pause together, before the recall and again before the batch."""
    measured = {request: Measurement() for request in REQUESTS}
    for number in range(rounds):
        for request, measurement in measured.items():
            progress(f"s3: pausing for {PAUSE_S} s before {request} {number + 1} of {rounds}")
            time.sleep(PAUSE_S)
            for name in random.sample(list(servers), len(servers)):
                measurement.add(name, servers[name], getattr(users[name], request))
    return {f"paused_{request}": measurement.result() for request, measurement in measured.items()}


def measure_turns(servers: dict[str, BenchServer], rows: list[str], rounds: int) -> dict[str, Any]:
    """Measures those of TURN_ROWS that are in `rows`. The servers must have API keys."""
    progress("s3: preparing the user")
    users = dict(zip(servers, in_parallel(prepare, servers.values()), strict=True))
    results: dict[str, Any] = {}
    for row, measure in zip(TURN_ROWS, (measure_warm, measure_paused), strict=True):
        if row in rows:
            progress(f"s3: {row}")
            results |= measure(servers, users, rounds)
    return results


def headline(turns: dict[str, Any]) -> dict[str, float | None]:
    """The ratios of the two servers with default settings. A value is None if it was not measured."""
    return {
        f"{prefix}{request}_{key}": turns.get(prefix + request, {}).get("ratios", {}).get(ratio)
        for prefix in ("", "paused_")
        for request in REQUESTS
        for key, ratio in (("speedup", "checked"), ("cpu_over_upstream", "cpu_over_upstream"))
    }


def print_turns(turns: dict[str, Any]) -> None:
    for key, title in {
        "median_ms": "median milliseconds",
        "cpu_ms": "median milliseconds of CPU time",
        "connects": "new connections",
        "ratios": "median ratios",
    }.items():
        print_table(f"s3, an agent's turn: {title}", {name: row[key] for name, row in turns.items()})
