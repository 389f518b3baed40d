"""The summary of RESULTS.md: the speed of RAGFS relative to its peers."""

from collections.abc import Callable
from typing import NamedTuple

from report_speed import Speed, agents_speed, verdict
from report_tables import table


class Ratio(NamedTuple):
    benchmark: str
    peer: str
    label: str
    speed: Callable[[dict], Speed]  # gets the benchmark's result, and raises KeyError if that lacks a value


def request(backend: str, name: str, ratio: str = "default", rounds: str = "default_rounds") -> Callable:
    def speed(result: dict) -> Speed:
        row = result["rows"][backend][name]
        return Speed(row["ratios"][ratio], row["spread"][ratio], row["rounds"][rounds])

    return speed


def turn(name: str) -> Callable:
    def speed(result: dict) -> Speed:
        row = result["turns"][name]
        return Speed(row["ratios"]["checked"], row["spread"]["checked"], row["rounds"])

    return speed


def agents(ours: str, *peers: str) -> Callable:
    return lambda result: agents_speed(result, ours, *peers)


def rate(key: str) -> Callable:
    """For a ratio of our rate to the peer's. The results do not record its number of passes, so it counts as one."""
    return lambda result: Speed(result[key], result.get("spread", {}).get(key))


def time(key: str) -> Callable:
    """For a ratio of our time to the peer's."""
    return lambda result: rate(key)(result).inverse()


def degraded(case: str) -> Callable:
    return lambda result: time("mean_over_uncached")(result["cases"][case])


RATIOS = [
    Ratio("openviking", "upstream", "OpenViking on S3: recall", turn("recall")),
    Ratio("openviking", "upstream", "OpenViking on S3: recall after a pause", turn("paused_recall")),
    Ratio("openviking", "upstream", "OpenViking on S3: read", request("s3", "read", "checked")),
    Ratio("openviking", "upstream", "OpenViking on S3: add a message", request("s3", "session_add_message", "checked")),
    Ratio(
        "openviking",
        "upstream with its Redis cache",
        "OpenViking on S3, with locks in memory: glob",
        request("s3", "glob", "vs_redis", "rounds"),
    ),
    Ratio("openviking", "upstream", "OpenViking on a disk: read", request("local", "read")),
    Ratio("openviking", "upstream", "OpenViking on a disk: add a message", request("local", "session_add_message")),
    Ratio("openviking", "upstream", "OpenViking on a disk: import", request("local", "import")),
    Ratio("openviking", "upstream", "OpenViking on a disk: first grep", request("local", "cold_grep")),
    Ratio("agents", "upstream", "16 agents on S3", agents("s3_default", "s3_upstream_default")),
    Ratio("agents", "upstream without a backup", "16 agents on a disk, with a backup", agents("disk", "disk_upstream")),
    Ratio(
        "agents",
        "upstream without a backup",
        "16 agents on S3, with lock files and a backup",
        agents("s3_lock_files", "replica_upstream"),
    ),
    Ratio(
        "agents",
        "upstream at its best, without a backup",
        "16 agents on S3, with lock files and a backup",
        agents("s3_lock_files", "s3_upstream", "s3_upstream_redis"),
    ),
    Ratio("degraded", "no cache", "S3 reads after one of three Redis nodes was killed", degraded("redis_killed")),
    Ratio("degraded", "no cache", "S3 reads with a failing cache; the worst case", time("mean_over_uncached")),
    Ratio("hit", "a lookup in HyperClockCache", "C++ on a disk: repeated read", time("ratio_p50")),
    Ratio("hit", "a lookup in HyperClockCache", "C++ on S3: repeated read", time("ratio_p50_s3")),
    Ratio("disk_peers", "foyer", "cache disk: 4 KiB hit", time("foyer_4k_hit_ratio")),
    Ratio("disk_peers", "foyer", "cache disk: 4 KiB fills", rate("foyer_4k_fill_ratio")),
]


def speed_of(ratio: Ratio, entries: dict) -> Speed | None:
    try:
        return ratio.speed(entries[ratio.benchmark]["result"])
    except KeyError:
        return None


def summary(entries: dict) -> str:
    """Omits the ratios that `entries` lacks."""
    return table(
        ["work", "peer", "our speed / the peer's"],
        (
            [f"[{ratio.label}](#{ratio.benchmark})", ratio.peer, verdict(speed)]
            for ratio in RATIOS
            if (speed := speed_of(ratio, entries))
        ),
    )
