"""The sections of bench/RESULTS.md. Function NAME turns the JSON of benchmark NAME into paragraphs."""

from report_speed import SUMMARY_AGENTS
from report_tables import Row, cell, comparison, figures, number, table, with_spread

REQUESTS = {
    "read": "read",
    "abstract": "abstract",
    "ls": "ls",
    "tree": "tree",
    "glob": "glob",
    "grep": "grep",
    "cold_ls": "ls, first time",
    "cold_grep": "grep, first time",
    "session_list": "list sessions",
    "session_context": "session context",
    "session_add_message": "add a message",
    "session_create": "create a session",
    "import": "import",
}
# For each backend: our server with default settings, and its speed-up. A disk ignores `content_revalidate_ms`.
DEFAULTS = {"local": ("ours_default", "default"), "s3": ("ours_checked", "checked")}
AGENT_SERVERS = {
    "disk": "disk: the guide's set-up",
    "disk_default": "disk: default settings, no backup",
    "disk_upstream": "disk: upstream",
    "s3_default": "S3: default settings",
    "s3_upstream_default": "S3: upstream with default settings",
    "s3_lock_files": "S3: the guide's set-up",
    "replica": "S3: one of the guide's replicas",
    "mooncake": "S3: a replica with Mooncake",
    "yuanrong": "S3: a replica with openYuanrong",
    "replica_upstream": "S3: upstream with the guide's threads",
    "s3": "S3, locks in memory: the guide's optional step",
    "s3_upstream": "S3, locks in memory: upstream",
    "s3_upstream_redis": "S3, locks in memory: upstream with its Redis cache",
    "memfs": "no storage (the limit)",
}
# For each set-up: its title, our server, and upstream's with the same locks.
AGENT_SET_UPS = [
    ("a server on a disk", "disk", "disk_upstream"),
    ("a server on S3", "s3_lock_files", "replica_upstream"),
    ("S3, locks in memory", "s3", "s3_upstream"),
    ("a replica", "replica", "replica_upstream"),
]
OPENVIKING_ROWS = [
    Row("defaults: local speed-up, geometric mean of the warm rows", "local_default_read_speedup"),
    Row("defaults: syncs of a message on a disk; target ≤ 4", "syncs_per_message"),
    Row("defaults with `durability: none`: local speed-up of a message; target ≥ 1.05", "local_message_unsynced"),
    Row("defaults: CPU time of an idle server / upstream's", "idle_cpu_over_upstream"),
    Row("defaults: price of the S3 requests of an idle server / upstream's", "idle_dollars_over_upstream"),
    Row("with `content_revalidate_ms: 60000`: warm requests that wait for S3", "s3_warm_waits"),
    Row("the same after the pause", "s3_paused_waits"),
    Row("with that setting: time on S3 / time on memfs after the pause, geometric mean", "s3_paused_over_floor"),
    Row("tuned: S3 data requests, sum of the warm rows", "s3_warm_requests"),
    Row("tuned: time on S3 / time on memfs, worst warm row", "s3_warm_over_floor"),
]
TURN_REQUESTS = {
    "recall": "recall",
    "paused_recall": "recall after a 30 s pause",
    "batch": "batch of two messages",
    "paused_batch": "batch after a 30 s pause",
}
TURN_TARGETS = [
    Row("CPU time of a recall after the pause / upstream's; target ≤ 1", "paused_recall_cpu_over_upstream"),
    Row("speed-up of a recall after the pause; target ≥ 4", "paused_recall_speedup"),
    Row("speed-up of a batch after the pause; target ≥ 10", "paused_batch_speedup"),
]
RANGE_NOTE = "In this section, the spread is the whole range of the rounds."


def measured(result: dict, *rows: Row) -> str:
    """Like figures(), but omits the rows that the benchmark did not have when it made `result`."""
    return figures(result, *(row for row in rows if row.key in result))


def turns(result: dict) -> list[str]:
    def cells(row: dict) -> list:
        ours, ratio = DEFAULTS["s3"]
        return [
            *map(row["median_ms"].get, ("upstream_default", ours)),
            *(with_spread(row["ratios"].get(key), row["spread"].get(key)) for key in (ratio, "cpu_over_upstream")),
            *(with_spread(row["ratios"].get(key), row["spread"].get(key)) for key in ("speedup", "vs_redis")),
        ]

    header = ["an agent's turn on S3", "upstream, ms", "RAGFS, ms", "speed-up", "our CPU time / upstream's"]
    header += ["tuned speed-up", "tuned, over upstream with its Redis cache"]
    rows = result.get("turns", {})
    return [
        table(header, ([label, *cells(rows[name])] for name, label in TURN_REQUESTS.items() if name in rows)),
        measured(result, *TURN_TARGETS),
    ]


def openviking(result: dict) -> list[str]:
    columns = {
        "paused_checked": "after a 130 s pause",
        "default": "with `content_revalidate_ms: 60000`",
        "paused": "the same after the pause",
        "speedup": "tuned speed-up",
        "vs_redis": "tuned, over upstream with its Redis cache",
    }

    def requests(backend: str, title: str) -> str:
        ratios = {ratio for row in result["rows"][backend].values() for ratio in row["ratios"]}
        ours, default = DEFAULTS[backend]
        shown = {default: "speed-up"} | {key: label for key, label in columns.items() if key in ratios - {default}}
        return table(
            [title, "upstream, ms", "RAGFS, ms", *shown.values(), "control"],
            (
                [
                    REQUESTS.get(name, name),
                    row["median_ms"]["upstream_default"],
                    row["median_ms"][ours],
                    *(with_spread(row["ratios"].get(ratio), row["spread"].get(ratio)) for ratio in shown),
                    row["ratios"].get("control"),
                ]
                for name, row in result["rows"][backend].items()
            ),
        )

    return [
        "![Speed-up of each request over upstream, on a local disk and on S3](../docs/img/openviking.png)",
        "Both modules have default settings, unless a column says otherwise. In the *tuned* columns, both keep their "
        "path locks in memory and do not sync. Ours then has `content_revalidate_ms: 60000`, and upstream its "
        "`content_cache`.\n"
        "The control compares the tuned upstream with itself, so its distance from 1 shows the error.",
        *turns(result),
        requests("local", "local disk"),
        requests("s3", f"S3, {result['s3_latency_ms']} ms per request"),
        measured(result, *OPENVIKING_ROWS),
    ]


FLEET_ROWS = [
    Row(label, key)
    for label, key in [
        ("share of reads that wait for S3, minutes 2 to 5", "steady_waited"),
        ("the same on PostgreSQL", "postgres_waited"),
        ("requests of one reader on S3, dollars a month", "steady_dollars"),
        ("minutes 2 and 3 after a restart with a cache disk", "restart_waited"),
        ("minutes 2 and 3 on a new host with Redis", "new_host_waited"),
        ("minutes 2 and 3 after an idle weekend", "after_weekend_waited"),
        ("minutes 2 and 3 after one write by another program", "after_outside_write_waited"),
        ("the first minute after an import", "after_import_waited"),
        ("requests of eight readers, dollars a month", "dollars_8_processes"),
        ("growth of memory during a tree scan, MiB", "confirmation_mib"),
        ("requests of a cold tree of 10 nodes", "limited_tree_requests"),
        ("stale reads of the writer's files", "stale_reads"),
        ("`openviking-server`: share of reads and listings that wait", "server_waited"),
        ("`openviking-server`: all requests, dollars a month", "server_dollars"),
        ("without `exclusive`: share of reads that wait for S3, minutes 2 to 5", "default_steady_waited"),
        ("without `exclusive`: requests of that reader, dollars a month", "default_dollars"),
        ("without `exclusive`: share of the requests of users' sessions that wait", "sessions_waited"),
        ("without `exclusive`: requests of those sessions, dollars a month", "sessions_dollars"),
        ("without `exclusive`: share of reads that wait for PostgreSQL", "default_postgres_waited"),
        ("without `exclusive`: share of the reads of eight readers that wait", "default_waited_8_processes"),
        ("without `exclusive`: requests of eight readers, dollars a month", "default_dollars_8_processes"),
        ("without `exclusive`: `openviking-server`, share of calls that wait", "default_server_waited"),
        ("without `exclusive`: `openviking-server`, dollars a month", "default_server_dollars"),
    ]
]


def fleet(result: dict) -> list[str]:
    return [
        f"Objects: {result['keys']:,}, of which {result['files']:,} are read.",
        measured(result, *FLEET_ROWS),
    ]


def agents(result: dict) -> list[str]:
    details = {
        "recall_ms": "recall, ms",
        "batch_ms": "batch, ms",
        "median_ms": "median, ms",
        "p99_ms": "p99, ms",
        "cpu_ms": "CPU per request, ms",
        "cpu_ms_per_turn": "CPU per turn, ms",
        "s3_per_read": "S3 requests per read",
        "s3_per_turn": "S3 requests per turn",
        "connects_per_turn": "new connections per turn",
    }
    # The results of 0.9 have another turn, and no part "paused".
    turn = "a recall and a batch of two messages"
    if "paused" not in result:
        turn = "three reads and two messages; one in ten adds a commit and a new file"

    def load(name: str) -> list:
        rows = {count: servers.get(name, {}) for count, servers in result["load"].items()}
        rates = [with_spread(row.get("turns_per_s"), row.get("spread")) for row in rows.values()]
        return [*rates, *map(rows.get(SUMMARY_AGENTS, {}).get, details)]

    ratios = {  # the summary has the others
        "lock_files_over_memory": "turns on S3, lock files / locks in memory",
        "lock_files_over_redis": "turns on S3, lock files / upstream with its Redis cache",
        "replica_over_single": "turns on S3, a replica / a single server",
        "s3_over_tuned": "turns on S3 with locks in memory, RAGFS / upstream",
        "s3_over_memfs": "turns on S3 with locks in memory / no storage",
        "disk_over_upstream": "turns on a disk, default settings / upstream",
    }
    slow = {"idle_ms": "cached read, idle, ms", "busy_ms": "beside the agents, ms", "turns_per_s": "turns per second"}
    blocks = [
        "![Turns per second with 1, 16 and 64 agents, in the three set-ups](../docs/img/agents.png)",
        f"A turn is {turn}. "
        f"S3 adds {result['s3_latency_ms']} ms per request. The locks are files, unless a row says otherwise. "
        "Upstream has no backup.",
    ]
    if threads := result.get("executor_threads", {}).get("s3"):
        blocks[-1] += f" Except on a disk and with default settings, each server has {threads} executor threads."
    return [
        *blocks,
        f"The first columns have the turns per second. "
        f"The other columns, and the ratios below, are for {SUMMARY_AGENTS} agents.",
        table(
            ["server", *(f"{count} agent{'s' * (count != '1')}" for count in result["load"]), *details.values()],
            ([label, *load(name)] for name, label in AGENT_SERVERS.items()),
        ),
        table(
            ["one agent after a 30 s pause", "recall, ms", "batch, ms"],
            (
                [AGENT_SERVERS[name], row["recall_ms"], row["batch_ms"]]
                for name, row in result.get("paused", {}).items()
            ),
        ),
        measured(
            result,
            Row("S3, default settings: new connections per turn of 64 agents; target ≤ 1", "connects_per_turn"),
            Row("S3, default settings: turns of 64 agents / turns of 16; target ≥ 0.95", "turns_64_over_16"),
            Row("S3: share of the early checks that no read uses; target ≤ 0.2", "wasted_checks"),
        ),
        "With 16 agents, and 250 ms per S3 request (one pass):",
        table(
            ["server", *slow.values()],
            ([label, *map(result["slow_store"].get(name, {}).get, slow)] for name, label in AGENT_SERVERS.items()),
        ),
        "Five clients remove 30 files of one directory. A conflict is a removal that OpenViking refuses with 409:",
        table(
            ["server", "conflicts"],
            ([AGENT_SERVERS[name], row["conflicts"]] for name, row in result["removals"].items()),
        ),
        figures(
            result,
            *(Row(label, key) for key, label in ratios.items() if key in result),
            Row("share of cached reads that need no thread beside a writer, worst set-up", "inline_beside_writer"),
            Row("our failed requests, without those 409s", "failed_requests"),
            Row("memory of the module after reading 300 MB of local files, MiB", "local_pass_mib"),
        ),
    ]


def shared_cache(result: dict) -> list[str]:
    times = {
        "s3_ms": "first host (S3), ms",
        "second_host_ms": "second host, ms",
        "after_deploy_ms": "after both have restarted, ms",
    }
    return [
        table(
            ["median read", *times.values()],
            ([name, *(row[key] for key in times)] for name, row in result["providers"].items()),
        ),
        "The share of the file contents that came from S3:",
        figures(
            result,
            Row("second host, worst provider", "second_host_from_backend"),
            Row("after both have restarted, worst provider", "after_deploy_from_backend"),
            Row("second pass through Mooncake's SSD", "mooncake_ssd_from_backend"),
        ),
    ]


def degraded(result: dict) -> list[str]:
    columns = {
        "mean_ms": "mean read, ms",
        "uncached_ms": "without a cache, ms",
        "from_backend": "share from S3",
        "degraded_s": "reported as degraded, s",
    }
    return [
        table(
            ["case", *columns.values()],
            ([name.replace("_", ", "), *(row[key] for key in columns)] for name, row in result["cases"].items()),
        ),
        figures(result, Row("wrong reads", "wrong_reads")),
    ]


def calls(result: dict) -> list[str]:
    rows, scenarios = result["rows"], {}
    for name in sorted(rows, key=lambda name: rows[name]["ratio"]):
        storage, scenario, *_ = name.split(".")
        scenarios.setdefault((storage, scenario), []).append(name)

    def cells(names: list[str]) -> list:
        worst, best = rows[names[0]], rows[names[-1]]
        return [
            f"`{names[0]}`",
            with_spread(worst["ratio"], worst["spread"]),
            *map(worst.get, ("us", "upstream_us", "synced_us")),
            f"{worst['rounds']}/{worst['upstream_rounds']}" if "upstream_rounds" in worst else "",
            best["ratio"] if len(names) > 1 else None,
        ]

    return [
        f"Upstream is faster in {result['rows_behind']} of {len(rows)} rows. A scenario of "
        "[calls_scenarios.py](calls_scenarios.py) has a row for each size and step.\nThe table shows our **worst** row "
        "of each scenario, and the speed-up of our best.\n"
        "Upstream never syncs, so writes on a disk are compared with `durability: none`; *synced* is our default. "
        f"A *cold* call is the first of a new process.\nS3 answers after {result['s3_latency_ms']} ms.",
        table(
            ["worst row", "speed-up", "RAGFS, µs", "upstream, µs", "synced, µs", "rounds, ours/upstream's", "best"],
            map(cells, scenarios.values()),
        ),
        measured(
            result,
            Row(
                "S3, default settings: CPU time of a write after a 30 s pause / upstream's; target ≤ 1.3",
                "paused_write_cpu_over_upstream",
            ),
        ),
        "System calls of all threads, with default settings:",
        table(
            ["work", "RAGFS", "upstream"],
            ([name, row["ours"], row["upstream"]] for name, row in result.get("syscalls", {}).items()),
        ),
    ]


def faults(result: dict) -> list[str]:
    return [
        table(
            ["measurement", "RAGFS", "upstream"],
            ([label, row["ours"], row["upstream"]] for label, row in result["rows"].items()),
        ),
    ]


def hit(result: dict) -> list[str]:
    def rows(suffix: str, load: str) -> list[Row]:
        return [
            Row(f"p50, {load}, ns", f"ratio_p50{suffix}", f"hit_p50_ns{suffix}", f"hyperclock_p50_ns{suffix}"),
            Row(
                f"p50, {load}, the peer's keys hashed in advance, ns",
                f"ratio_p50_prehashed{suffix}",
                f"hit_p50_ns{suffix}",
                f"hyperclock_p50_ns_prehashed{suffix}",
            ),
            Row(
                f"hits per second on 2 threads, {load}",
                f"ratio_per_s_2t{suffix}",
                f"hits_per_s_2t{suffix}",
                f"hyperclock_per_s_2t{suffix}",
            ),
        ]

    def backend(suffix: str) -> str:
        return comparison(result, rows(suffix, "with writes") + rows(f"{suffix}_quiet", "no writes"), "HyperClockCache")

    return [
        "In a local directory, where each hit makes a system call to look for outside changes:",
        backend(""),
        "In S3:",
        backend("_s3"),
    ]


def multi_writer(result: dict) -> list[str]:
    return [
        RANGE_NOTE,
        comparison(
            result,
            [
                Row("hit, one host, p50, µs", "host_hit_ratio_p50", "host_hit_p50_us", "single_hit_p50_us"),
                Row("hit, three hosts, p50, µs", "cluster_hit_ratio_p50", "cluster_hit_p50_us", "single_hit_p50_us"),
                Row(
                    "write, three hosts, p50, ms",
                    "cluster_write_ratio_p50",
                    "cluster_write_p50_ms",
                    "single_write_p50_ms",
                ),
            ],
            "one process",
        ),
        figures(
            result,
            Row("S3 requests per read, three hosts", "backend_requests_per_read"),
            Row(f"stale results in {result['checked_reads']:,} reads, stats and listings", "stale_reads"),
            Row(
                f"the same in {result['upstream_checked_reads']:,} with upstream's module and its Redis cache",
                "upstream_stale_reads",
            ),
            Row("the part of upstream's stale results that were file contents", "upstream_stale_file_contents"),
            Row("time until another program's edit of a local file is visible, p99, ms", "outside_edit_p99_ms"),
            Row("Redis: polls per second of a busy process", "redis_polls_per_second_per_busy_node"),
            Row("Redis: CPU time per poll, µs", "redis_poll_cpu_us"),
            Row("Redis: bytes per poll", "redis_poll_bytes"),
            Row("Redis: CPU time per write, µs", "redis_write_cpu_us"),
            Row("Redis: bytes per write", "redis_write_bytes"),
        ),
    ]


def http(result: dict) -> list[str]:
    return [
        comparison(
            result,
            [Row("requests per second", "ratio_nginx", "requests_per_s", "nginx_requests_per_s")],
            "nginx",
        ),
        table(
            ["latency", "RAGFS", "nginx"],
            ([f"{name}, µs", result[f"{name}_us"], result[f"nginx_{name}_us"]] for name in ("p50", "p99")),
        ),
    ]


def rclone(result: dict) -> list[str]:
    rates = result["warm_reads_per_second"]
    return [
        f"The peer is rclone {result['rclone']}. Each S3 request is delayed by {result['s3_latency_ms']} ms.",
        table(
            ["request", "rclone, ms", "RAGFS, ms", "speed-up", "control: rclone / rclone"],
            (
                [
                    name.replace("_", " ").replace("mib", "MiB"),
                    row["rclone_ms"],
                    row["ragfs_ms"],
                    cell(row, "speedup"),
                    row["control"],
                ]
                for name, row in result["rows"].items()
            ),
        ),
        f"With 16 clients, rclone serves {rates['rclone']:,} warm reads per second, and RAGFS {rates['ragfs']:,}.",
        table(
            ["command", "rclone, ms", "RAGFS, ms", "speed-up", "without syncs", "rclone's rounds", "our rounds"],
            (
                [
                    name.replace("s3_", "S3: ").replace("disk_", "disk: "),
                    row["rclone_ms"],
                    row["ragfs_ms"],
                    cell(row, "speedup"),
                    *(row.get(key, "") for key in ("no_sync_speedup", "rclone_rounds", "ragfs_rounds")),
                ]
                for name, row in result.get("commands", {}).items()
            ),
        ),
    ]


def ragfs_columns(names) -> dict[str, str]:
    """The columns for the two values of `content_revalidate_ms`. Results from before that setting have only one."""
    return {"ragfs": "RAGFS, 60000", **({"checked": "RAGFS, 0"} if "checked" in names else {})}


def mount(result: dict) -> list[str]:
    names = {**ragfs_columns(result["ms"]["warm_read"]), "exclusive": "`--exclusive`"}
    names |= {"rclone": "rclone", "s3fs": "s3fs", "local": "local disk"}
    result = result | {"untar_speedup": result["ms"]["untar"]["rclone"] / result["ms"]["untar"]["ragfs"]}

    def work(row: str, name: str) -> str:
        time, requests = number(result["ms"][row].get(name)), result["requests"][row].get(name)
        return time if requests is None or name == "local" else f"{time} ({number(requests)})"

    return [
        f"The peer is rclone {result['rclone']}, which uploads after `tar` has returned. The tree has "
        f"{result['files']:,} small files. Each S3 request is delayed by {result['s3_latency_ms']} ms.",
        figures(
            result,
            Row("warm reads, speed-up over rclone", "warm_read_speedup"),
            Row("warm `rg`, speed-up over rclone", "warm_rg_speedup"),
            Row("cold `rg`, speed-up over rclone", "cold_rg_speedup"),
            Row("`tar -x`, speed-up over rclone", "untar_speedup"),
            Row(f"reading {result['large_mib']} MiB again / local", "large_warm_over_local"),
            Row("requests per file of `tar -x`", "untar_requests_per_file"),
            Row("the same with `--exclusive`", "exclusive_untar_requests_per_file"),
            Row("stale results with two mounts", "stale_results"),
            Row("lost appends with two mounts", "lost_appends"),
        ),
        table(
            ["milliseconds (S3 requests)", *names.values()],
            ([row.replace("_", " "), *(work(row, name) for name in names)] for row in result["ms"]),
        ),
    ]


def trace(result: dict) -> list[str]:
    policies = {"": "RAGFS", "lru_": "LRU", "lfu_": "LFU", "min_": "offline optimum"}
    prefetch = {
        "hit_ratio_plain": "hit ratio without",
        "hit_ratio_ahead": "hit ratio with",
        "precision": "precision",
        "read_p50_ratio": "read p50, with / without",
        "read_p50_ratio_of_alike": "control",
        "read_p99_ratio": "read p99, with / without",
        "read_p99_ratio_of_alike": "control",
    }
    paces = {"thinking": "pauses between calls", "hurried": "no pauses"}
    return [
        f"Hit ratios for {result['calls']:,.0f} calls on {result['pages']:,.0f} pages. The calls are replayed "
        "once, so there is no spread.",
        table(
            ["cache / working set", *policies.values()],
            ([f"1/{part}", *(result[f"{policy}hit_ratio_1_{part}"] for policy in policies)] for part in (8, 4, 2, 1)),
        ),
        figures(
            result,
            Row("hit ratio of a repeated grep of 1.2 times the cache, worst pass", "loop_hit_ratio"),
        ),
        "With and without prefetching. Precision is the share of prefetched objects that were read later. "
        "The control\ncompares two caches without prefetching.",
        table(
            ["cache / working set", *prefetch.values()],
            (
                [f"1/{part}, {label}", *(result[f"{key}_1_{part}_{pace}"] for key in prefetch)]
                for part in (4, 1)
                for pace, label in paces.items()
            ),
        ),
    ]


def disk_peers(result: dict) -> list[str]:
    metrics = {
        "hit_p50_us": ("hit, p50, µs", "hit_ratio"),
        "hit_p99_us": ("hit, p99, µs", "hit_p99_ratio"),
        "fill_mib_per_s": ("writing, MiB/s", "fill_ratio"),
    }
    return [
        "RAGFS syncs its files, and the peers do not. Mooncake is measured once, through its Python client. "
        "A peer that\ncould not be run has no column.",
        table(
            ["measurement", "RAGFS", "foyer", "Mooncake Store", "RAGFS / foyer"],
            (
                [
                    f"{size} KiB, {label}",
                    *(result.get(f"{name}_{size}k_{key}") for name in ("ours", "foyer", "mooncake")),
                    cell(result, f"foyer_{size}k_{ratio}"),
                ]
                for size in (4, 64)
                for key, (label, ratio) in metrics.items()
            ),
        ),
    ]


def redis(result: dict) -> list[str]:
    return [
        comparison(
            result,
            [
                Row("get over TCP, p50, µs", "ratio_p50", "hit_p50_us", "bare_p50_us"),
                Row("get over a Unix socket, p50, µs", "unix_ratio_p50", "unix_hit_p50_us", "unix_bare_p50_us"),
                *(
                    Row(
                        f"get of {keys:,} keys, µs",
                        f"get_many_{keys}_ratio",
                        f"get_many_{keys}_us",
                        f"bare_mget_{keys}_us",
                    )
                    for keys in (64, 1000)
                ),
            ],
            "hiredis",
        ),
        table(
            ["threads", "RAGFS, gets per second in one pass", "hiredis"],
            ([threads, result[f"hits_per_s_{threads}"], result[f"bare_per_s_{threads}"]] for threads in (1, 2, 16, 64)),
        ),
        figures(
            result,
            Row("hit in the near cache / hit in the embedded provider", "near_ratio"),
            Row("read through our Python module, µs", "module_near_hit_us"),
            Row("the same without the near cache, µs", "module_hit_us"),
            Row("read through upstream's module, µs", "original_module_hit_us"),
        ),
    ]


def engines(result: dict) -> list[str]:
    names = {"mooncake": "Mooncake", "yuanrong": "openYuanrong"}
    sizes = [size for size in (4, 64, 1024) if f"mooncake.get_{size}k_ours_us" in result]
    calls = {
        "miss_4k": "miss",
        **{
            f"{call}_{size}k": f"{label}, {size:,} KiB"
            for size in sizes
            for call, label in (("get", "get"), ("put", "put"), ("get_many64", "get of 64 keys"))
        },
    }

    def rows(engine: str) -> list[Row]:
        return [
            *(
                Row(
                    f"{label}, µs",
                    *(f"{engine}.{call}_{key}" for key in ("ours_ratio", "ours_us", "direct_us")),
                )
                for call, label in calls.items()
            ),
            Row(
                "gets of 4 KiB per second on 16 threads",
                *(f"{engine}.get_4k_{key}" for key in ("ours_ratio_16", "ours_per_s_16", "direct_per_s_16")),
            ),
        ]

    return [
        *(comparison(result, rows(engine), f"{label}'s client") for engine, label in names.items()),
        figures(
            result,
            Row("time added to a get of 4 KiB by Mooncake's host process, µs", "mooncake.get_4k_ours_more_us"),
            Row("the same for a plugin in a host process, µs", "example.get_4k_ours_more_us"),
            Row("the same for a plugin in our process, µs", "example.get_4k_in_process_more_us"),
            *(
                Row(f"{label}: hit in the near cache / hit in the embedded provider", f"{engine}.near_ratio")
                for engine, label in names.items()
            ),
        ),
        "Small files, packed or not. Each value is the p50 of one pass:",
        table(
            ["file size", "64 objects in one call, µs", "64 files in one object, µs", "one file, µs"],
            (
                [
                    f"{label}, {size:,} bytes",
                    *(result.get(f"{engine}.{key}_{size}b_us") for key in ("get_many64", "blob_of_64", "one_of")),
                ]
                for engine, label in names.items()
                for size in (400, 1000, 4096)
            ),
        ),
    ]


TURN_ROUNDS = {
    "recall": "recall after a batch; target ≤ 8",
    "new_recall": "the same in a session without archives",
    "slow_recall": "recall with a model that takes 3 s",
    "paused_recall": "recall after a 30 s pause",
    "sqlite_recall": "recall with the production guide's settings and locks in SQLite; target ≤ 3",
    "batch": "batch of two messages",
    "paused_batch": "batch after a 30 s pause",
    "context": "session context after a batch; target ≤ 2",
    "account": "create an account, with locks in a database",
}


def s3_rounds(result: dict) -> list[str]:
    rows = {
        "message": "add a message",
        "session": "create a session",
        "commit": "commit a session",
        "import": "import four files",
        "read": "read a file again",
        "configured_read": "the same, if the user has a `user_config.json`",
        "move": f"move {result['files']} files",
        "unchanged_snapshot_requests": "requests for a snapshot of as many unchanged files",
        "old_ls": "list 20 directories whose cached abstracts are old, without scans",
        "replica_message": "add a message on a replica",
        "redis_log_message": "add a message, with the log in Redis",
        "redis_log_session": "create a session, with the log in Redis",
        "redis_log_commit": "commit a session, with the log in Redis",
        "redis_log_import": "import four files, with the log in Redis",
        "memory_message": "add a message, with locks in memory",
        "memory_session": "create a session, with locks in memory",
        "memory_import": "import four files, with locks in memory",
        "redis_message": "add a message, with locks in Redis",
        "sqlite_message": "add a message, with locks in SQLite",
        "sqlite_session": "create a session, with locks in SQLite",
        "sqlite_import": "import four files, with locks in SQLite",
    }
    if "recall" in result:  # the results of 0.9 have another row named "context"
        rows = TURN_ROUNDS | rows
    chats = {
        "upstream_chat": "upstream on MinIO",
        "minio_chat": "RAGFS on MinIO",
        "chat": "RAGFS, all conditions enforced",
    }
    counts = {
        "sent": "messages",
        "faults": "failed S3 requests",
        "refused": "refused",
        "lost": "lost",
        "doubled": "doubled",
    }
    return [
        "A *round* is a group of S3 requests that are sent together. "
        f"The floor counts only the requests that store, copy or delete OpenViking's files. {RANGE_NOTE}",
        table(
            ["rounds", "upstream", "RAGFS", "floor", "our requests"],
            (
                [
                    label,
                    result.get(f"upstream_{key}"),
                    cell(result, key),
                    result.get("floor", {}).get(key),
                    result.get(f"{key}_requests"),
                ]
                for key, label in rows.items()
            ),
        ),
        measured(
            result, Row("requests that create an account / upstream's; target ≤ 1", "account_requests_over_upstream")
        ),
        figures(
            result,
            Row("slowest message after one failed request, all conditions enforced, s", "fault_stall_s"),
            Row("the same on MinIO, which ignores the condition of a DELETE, s", "minio_fault_stall_s"),
        ),
        table(
            ["16 sessions, 0.5 % of S3 requests fail", *counts.values()],
            ([label, *map(result.get(key, {}).get, counts)] for key, label in chats.items()),
        ),
    ]


def durability(result: dict) -> list[str]:
    workloads = {"single": "one writer", "concurrent": f"{result['threads']} writers", "batched": "`ragfs cp -r`"}

    def cells(prefix: str) -> list:
        rows = [result["results"][f"{prefix}.{workload}"] for workload in workloads]
        return [
            value
            for row in rows
            for value in (with_spread(row["median_us"], [row["min_us"], row["max_us"]]), f"{row['flushes']:g}")
        ]

    return [
        f"Values are per file. One `fsync` causes two flushes of the loop device. {RANGE_NOTE}",
        table(
            ["durability", *(title for label in workloads.values() for title in (f"{label}, µs", "flushes"))],
            (
                [f"{name}, `{mode}`", *cells(f"{name.lower()}.{mode}")]
                for name in ("XFS", "ext4")
                for mode in ("none", "atomic", "sync")
            ),
        ),
    ]


def snapshots(result: dict) -> list[str]:
    return [
        "A commit follows the change of one file, and a restore writes all files. Only our module syncs them.",
        measured(
            result,
            Row("S3 requests of a restore / upstream's; target ≤ 1.3", "restore_requests"),
            Row("bytes that a commit reads / upstream's; target ≤ 2", "commit_bytes_read"),
            Row("the same with a symlink; target ≤ 2", "symlink_commit_bytes_read"),
            Row("CPU time of a commit / upstream's, worst tree; target ≤ 1.5", "commit_cpu"),
            Row("CPU time of a restore / upstream's, worst tree; target ≤ 1.5", "restore_cpu"),
            Row("peak memory / upstream's, worst tree; target ≤ 1.5", "peak_memory"),
        ),
        table(
            ["tree and cost", "ours", "upstream", "ours / upstream"],
            ([f"`{name}`", row["ours"], row["upstream"], row["ratio"]] for name, row in result["rows"].items()),
        ),
    ]


def volumes(result: dict) -> list[str]:
    return [
        "NFS and SMB run in a User-mode Linux guest, where system calls are slow. Only our module syncs its writes.",
        table(
            ["volume and call", "ours, µs", "upstream, µs", "ours / upstream"],
            (
                [f"`{name}`", row["ours_us"], row["upstream_us"], with_spread(row["over_upstream"], row["spread"])]
                for name, row in result["results"].items()
            ),
        ),
    ]


def mirror(result: dict) -> list[str]:
    work = {
        "fill": "first fill",
        "verify": "`backup verify`",
        "restore": "`backup restore`",
        "take_over": "`backup take-over`",
        "removal": "the backup after `rm -r`",
        "move": "the backup after `mv`",
        "trash": "`restore --dry-run`, 1,000 trash folders",
        "snapshot_restore": "snapshot restore, 889 files",
        "copy": "`cp -r`",
        "cache_verify": "`cache verify`",
    }

    def rounds(key: str) -> str:
        if f"{key}_rounds" not in result:
            return ""
        return f"{result[f'{key}_rounds']:,} ({result[f'{key}_requests']:,})"

    return [
        figures(
            result,
            Row("lag at the 99th percentile, s", "lag_p99_seconds"),
            Row("write time, with / without a backup", "write_ratio_p50"),
            Row("requests to the backup per write", "requests_per_write"),
        ),
        "Work on 2,000 files in 667 directories, in sequential *rounds* of S3 requests (and all requests), from one "
        "run. The single server has locks in memory and a backup on a disk. Replicas have lock files and a backup in "
        "S3. rclone copies between two buckets, with 32 transfers.",
        table(
            ["work", "single server", "replicas", "rclone"],
            (
                [label, *(rounds(f"{set_up}_{name}") for set_up in ("single", "replicas", "rclone"))]
                for name, label in work.items()
            ),
        ),
        figures(
            result,
            Row("a message on the single server: rounds", "message_rounds"),
            Row("the same: requests, with those of its copy", "message_requests"),
            Row("longest lag of a new file while 20,000 are removed, s", "lag_behind_removal_s"),
            Row("one comparison of a million files: requests", "compare_requests"),
            Row("the same: peak memory, MiB", "compare_mib"),
            Row("the same: dollars a month", "compare_dollars_month"),
        ),
    ]


def fence(result: dict) -> list[str]:
    events = {"shutdown": "the file system shuts down", "freeze": "`fsfreeze`", "drain": "`ragfs disk drain`"}
    return [
        table(
            ["event", "p99 before, ms", "p99 during, ms", "slowest before, ms", "slowest during, ms"],
            (
                [
                    label,
                    *(result[event][phase][key] for key in ("p99_ms", "slowest_ms") for phase in ("before", "during")),
                ]
                for event, label in events.items()
            ),
        )
    ]


def grep(result: dict) -> list[str]:
    def rows(name: str, label: str) -> list[Row]:
        keys = {kind: f"{name}_{kind.lower()}" for kind in ("literal", "regex", "Chinese")}
        return [
            Row(f"{label}, {kind} pattern, ms", key, f"{key}_ragfs_ms", f"{key}_ripgrep_ms")
            for kind, key in keys.items()
        ]

    return [
        f"Local files: {result['cli_files']:,}. Files in S3: {result['cached_files']:,}.",
        comparison(result, rows("cli", "`ragfs grep`") + rows("cached", "server"), "ripgrep"),
    ]


def fsspec(result: dict) -> list[str]:
    labels = {
        "cat": "`cat()` of 10 small files, one by one",
        "open": "`open()` and `read()` of 10 small files",
        "info": "`info()` of 10 files",
        "batch": "one `cat()` of 100 small files",
        "ls": "`ls()` of 100 files",
        "glob": "`glob()` of 100 files in 10 directories",
        "large": "all of a file of 8 MiB",
        "part": "64 KiB of a file of 8 MiB",
    }
    names = {**ragfs_columns(result["stale"]), "s3fs": "s3fs", "filecache": "`filecache`"}

    def times(kind: str, title: str, column: str, key: str) -> str:
        rows = [
            [labels[name], *(row[f"{fs}_ms"] for fs in names), with_spread(row["speed"], row["spread"])]
            for name, row in result[kind].items()
        ]
        mean = ["geometric mean", *[""] * len(names), cell(result, key)]
        return table([title, *names.values(), column], [*rows, mean])

    calls = {
        "pipe": "`pipe()` of 100 new files",
        "put": "`put()` of 274 files in 33 directories",
        "rm": "`rm()` of 100 files",
        "write": "one small file",
        "first_write": "the first file of a directory",
        "missing": "`exists()` below four missing directories",
        "parquet": "2 of 20 columns of Parquet, 19 MB",
        "large_parquet": "the same, 97 MB",
    }
    writers = {"stale": "another process of RAGFS", "stale_outside": "a program without RAGFS"}
    return [
        f"Each S3 request takes {result['s3_latency_ms']} ms longer. Rounds: {result['rounds']}.",
        times("cold", "first read, ms", "speed over s3fs", "cold_over_s3fs"),
        times("warm", "repeated read, ms", "speed over the faster peer", "warm_over_best_peer"),
        table(
            [f"stale reads of {result['checked_reads']}, right after a write by", *names.values()],
            ([label, *(result[key][fs] for fs in names)] for key, label in writers.items()),
        ),
        table(
            ["call", "requests", "rounds", "requests of s3fs", "rounds of s3fs"],
            ([calls[name], *row.values()] for name, row in result.get("requests", {}).items()),
        ),
    ]
