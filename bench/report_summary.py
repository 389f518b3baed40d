"""The first table of each page of results: the speed of RAGFS relative to its peers."""

from typing import NamedTuple

from report_sections import AGENT_SET_UPS
from report_tables import number, table


class Ratio(NamedTuple):
    benchmark: str
    peer: str
    label: str
    key: str  # a path into the result, with slashes
    is_time: bool = False  # the value is our time over the peer's, and must be inverted
    divisor_key: str = ""  # set if the result has two values instead of their ratio


RATIOS = [
    Ratio("openviking", "upstream", "OpenViking on S3: read", "rows/s3/read/ratios/default"),
    Ratio("openviking", "upstream", "OpenViking on S3: add a message", "rows/s3/session_add_message/ratios/default"),
    Ratio("openviking", "upstream", "OpenViking on S3: list sessions", "rows/s3/session_list/ratios/default"),
    Ratio("openviking", "upstream", "OpenViking on a disk: read", "rows/local/read/ratios/default"),
    Ratio(
        "openviking", "upstream", "OpenViking on a disk: add a message", "rows/local/session_add_message/ratios/default"
    ),
    Ratio("openviking", "upstream", "OpenViking on a disk: import", "rows/local/import/ratios/default"),
    Ratio("openviking", "upstream", "OpenViking on a disk: first grep", "rows/local/cold_grep/ratios/default"),
    *(
        Ratio(
            "agents",
            "upstream without a backup",
            f"16 agents, {label}, with a backup",
            f"load/16/{name}/turns_per_s",
            divisor_key=f"load/16/{upstream}/turns_per_s",
        )
        for label, name, upstream in AGENT_SET_UPS
    ),
    Ratio("python", "upstream", "Python on a disk: repeated read", "read_speedup"),
    Ratio("python", "upstream", "Python on a disk: first read", "first_read_speedup"),
    Ratio("python", "upstream", "Python on a disk: new file", "write_new_speedup"),
    Ratio("volumes", "upstream", "Python on NFS 4: repeated read", "results/nfs4.read/over_upstream", is_time=True),
    Ratio("volumes", "upstream", "Python on SMB: repeated read", "results/smb.read/over_upstream", is_time=True),
    Ratio("volumes", "upstream", "Python on SMB: stat", "results/smb.stat/over_upstream", is_time=True),
    Ratio("degraded", "no cache", "S3 reads with a failing cache; the worst case", "mean_over_uncached", is_time=True),
    Ratio("pace", "rclone", "S3 reads at a user's pace", "steady_speedup"),
    Ratio("pace", "rclone", "the same, after a restart", "restart_speedup"),
    Ratio("rclone", "rclone", "large S3 files, cached; the worst case", "large_warm_speedup"),
    Ratio("rclone", "rclone", "large S3 files, first read; the worse case", "large_cold_speedup"),
    Ratio("mount", "rclone", "mount: cached small files", "warm_read_speedup"),
    Ratio("mount", "rclone", "mount: first `rg`", "cold_rg_speedup"),
    Ratio("mount", "a local disk", "mount: cached large file", "large_warm_over_local", is_time=True),
    Ratio("mount", "rclone, which uploads later", "mount: `tar -x`", "ms/untar/rclone", divisor_key="ms/untar/ragfs"),
    Ratio("grep", "ripgrep", "search of local files", "cli_over_ripgrep", is_time=True),
    Ratio("grep", "ripgrep on a local copy", "search of a cached S3 tree", "cached_over_ripgrep", is_time=True),
    Ratio("http", "nginx", "HTTP reads", "ratio_nginx"),
    Ratio("hit", "a lookup in HyperClockCache", "C++ on a disk: repeated read", "ratio_p50", is_time=True),
    Ratio("hit", "a lookup in HyperClockCache", "C++ on S3: repeated read", "ratio_p50_s3", is_time=True),
    Ratio("disk_peers", "foyer", "cache disk: 4 KiB hit", "foyer_4k_hit_ratio", is_time=True),
    Ratio("disk_peers", "foyer", "cache disk: 4 KiB fills", "foyer_4k_fill_ratio"),
]


def look_up(entries: dict, benchmark: str, key: str) -> float | None:
    value = entries
    for name in (benchmark, "result", *key.split("/")):
        value = value.get(name) or {}
    return value or None


def summary(entries: dict) -> str:
    """Omits the ratios that `entries` lacks."""
    rows = []
    for ratio in RATIOS:
        value = look_up(entries, ratio.benchmark, ratio.key)
        divisor = look_up(entries, ratio.benchmark, ratio.divisor_key) if ratio.divisor_key else 1
        if value and divisor:
            speed = divisor / value if ratio.is_time else value / divisor
            rows.append(
                [
                    f"[{ratio.label}](#{ratio.benchmark})",
                    ratio.peer,
                    f"{number(speed)}×{', **slower**' if speed < 1 else ''}",
                ]
            )
    return table(["work", "peer", "our speed / the peer's"], rows)
