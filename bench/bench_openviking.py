#!/usr/bin/env python3
# Whole requests to openviking-server with our module and with upstream's, on a local disk and on delayed S3.
"""Compares whole requests to openviking-server with our module and with upstream's; see bench/README.md."""

import argparse
import contextlib
import json
import random
import signal
import statistics
import tempfile
import time
from collections import Counter
from pathlib import Path

import openviking_turns
from delayed_s3 import CONNECTIONS, LATENCY_MS
from openviking_idle import IDLE_SERVERS, IdleCost
from openviking_rows import ROWS, WARM_TREE, Row, create_sessions
from openviking_servers import VARIANTS, BenchServer, Servers
from openviking_turns import TURN_ROWS, TURN_SERVERS, measure_turns, print_turns
from openviking_syncs import count_syncs
from paired import MIN_PLOTTED_ROUNDS, Samples, in_parallel, measure, print_table, print_targets, progress, take_turn

# paired.py explains rows, rounds and the control. VARIANTS describes the servers; "floor" has no storage latency.
# Each ratio is the time of the first server divided by the time of the second in the same round.
RATIOS = {
    "control": ("upstream", "control"),
    "speedup": ("upstream", "ours"),
    "vs_redis": ("redis", "ours"),
    "default": ("upstream_default", "ours_default"),
    "checked": ("upstream_default", "ours_checked"),
    "unsynced": ("upstream_default", "ours_unsynced"),
    "default_vs_redis": ("redis", "ours_default"),
    "over_floor": ("ours", "floor"),
}
TARGETS = {
    **openviking_turns.TARGETS,
    "s3_warm_requests": "0",
    "s3_warm_waits": "0",
    "s3_paused_waits": "0",
    "s3_warm_over_floor": "<= 1.2",
    "s3_cold_ls_speedup": ">= 2",
    "s3_import_speedup": ">= 2",
    "s3_paused_over_floor": "<= 1.3",
    "local_default_read_speedup": ">= 1.4",
    "local_import": ">= 1.3",
    "syncs_per_message": "<= 4",
    "local_message_unsynced": ">= 1.05",
    "idle_cpu_over_upstream": "<= 1",
    "idle_dollars_over_upstream": "<= 0.5",
    "worst_speedup": ">= 0.9",
    "worst_control_error": "<= 0.05",
}
# On S3, all servers form one group in these rows, so that upstream with its cache is also paired with our defaults.
COMMON_ROWS = ("read", "ls", "session_add_message")
PAUSE_S = 130  # more than twice revalidate_ms
PAUSED_RATIOS = {
    "paused": ("upstream_default", "ours_default"),
    "paused_checked": ("upstream_default", "ours_checked"),
    "paused_over_floor": ("ours_default", "floor"),
}
PAUSED_TREES = 5  # for each row
HOLD_S = 2  # far longer than a warm request
IDLE_ROW = "idle"  # has no request, so it is reported apart from ROWS
IDLE_ROUND_S = 3


def cold_rounds(backend: str, options) -> int:
    """The maximum number of rounds of a cold row. Each round needs a tree that the servers have not read yet."""
    return (30 if backend == "local" else 7) * (1 if options.quick else 4)


def tree_names(backend: str, rows: list[Row], options) -> list[str]:
    if options.trace:
        return [f"{row.name}0" for row in rows if row.kind != "write"]
    cold = [row.target(number) for row in rows if row.kind == "cold" for number in range(cold_rounds(backend, options))]
    return [WARM_TREE, *cold, *(tree for row in rows if backend == "s3" for tree in paused_trees(row))]


def paused_trees(row: Row) -> list[str]:
    """Each request after a pause has its own tree, so that no earlier request renews its entries."""
    count = 0 if row.kind != "warm" else 1 if row.name.startswith("session") else PAUSED_TREES
    return [f"paused_{row.name}{number}" for number in range(count)]


def count_waits(server: BenchServer, requests: list[tuple[Row, str]]) -> Counter:
    """Counts by row the requests that wait for S3. Scans and checks in the background hide that from a count of S3
    requests, so S3 gets a long delay, and a request has waited if it takes as long."""
    waits = Counter()
    server.proxy.hold_s = HOLD_S
    for row, tree in requests:
        start_s = time.monotonic()
        row.request(server, tree)
        waits[row.name] += time.monotonic() - start_s >= HOLD_S
    server.proxy.hold_s = 0
    return waits


def measure_paused(rows: list[Row], servers: Servers, results: dict, options) -> None:
    """Repeats the warm rows after a pause without any request, and adds the ratios to their `results`."""
    group = {name: server for name, server in servers.by_name.items() if VARIANTS[name].defaults or name == "floor"}
    requests = [(row, tree) for row in rows for tree in paused_trees(row)]
    if "ours_default" not in group or not requests:
        return
    samples = {row.name: {name: Samples() for name in group} for row, _ in requests}
    in_parallel(lambda server: [row.request(server, tree) for row, tree in requests], group.values())
    time.sleep(HOLD_S)  # so that a shorter bound than revalidate_ms would show
    warm_waits = count_waits(group["ours_default"], requests)
    progress(f"s3: pausing for {PAUSE_S} s")
    time.sleep(PAUSE_S)
    paused_waits = count_waits(group["ours_default"], requests)
    for _ in range(1 if options.quick else 3):
        progress(f"s3: pausing for {PAUSE_S} s")
        time.sleep(PAUSE_S)
        for row, tree in random.sample(requests, len(requests)):
            for name, server in random.sample(list(group.items()), len(group)):
                take_turn(lambda: row.request(server, tree), server.requests, samples[row.name][name], warm=False)
    for name, measured in samples.items():
        results[name]["waits"] = {"warm": warm_waits[name], "paused": paused_waits[name]}
        results[name]["paused"] = {
            "rounds": count_rounds(measured),
            **{server: round(times.median_ms(), 2) for server, times in measured.items()},
            "requests": measured["ours_default"].requests_per_call(warm=False)["data"],
        }
        for ratio, (low, median, high) in speedups(measured, PAUSED_RATIOS).items():
            results[name]["ratios"][ratio], results[name]["spread"][ratio] = median, [low, high]


def measure_idle(servers: Servers, options) -> dict:
    """Compares the CPU time of the servers with default settings while they get no request."""
    group = {name: servers.by_name[name] for name in RATIOS["default"] if name in servers.by_name}
    if len(group) < len(RATIOS["default"]):
        return {}
    progress(f"local: {IDLE_ROW}")
    for server in group.values():
        server.wait_for_queues()
    time.sleep(IDLE_ROUND_S)  # for the work that follows the last request
    samples = {name: Samples() for name in group}
    for _ in range(MIN_PLOTTED_ROUNDS * (1 if options.quick else 4)):
        before_s = {name: server.cpu_s() for name, server in group.items()}
        time.sleep(IDLE_ROUND_S)
        for name, server in group.items():
            samples[name].rounds_s.append((server.cpu_s() - before_s[name]) / IDLE_ROUND_S)
    low, median, high = speedups(samples, {IDLE_ROW: RATIOS["default"][::-1]})[IDLE_ROW]
    cpu_ms_per_s = {name: round(times.median_ms(), 2) for name, times in samples.items()}
    return {"cpu_ms_per_s": cpu_ms_per_s, "over_upstream": median, "spread": [low, high]}


def prepare_sessions(server: BenchServer) -> None:
    with server.without_delay():
        create_sessions(server)


def measure_group(row: Row, backend: str, group: dict[str, BenchServer], options) -> dict:
    """Times one row on the servers of `group`. On S3, a group with only default settings gets less time."""
    has_defaults = [VARIANTS[name].defaults for name in group]
    is_brief = backend == "s3" and all(has_defaults)
    in_parallel(row.prepare, group.values())
    if (backend, row.kind) == ("local", "cold"):
        for number in range(cold_rounds(backend, options)):
            for server in group.values():
                server.load_page_cache(row.target(number))
    if is_brief:
        least = MIN_PLOTTED_ROUNDS
    elif options.quick and backend == "s3":
        least = MIN_PLOTTED_ROUNDS if any(has_defaults) else 2
    else:
        least = 7
    seconds = row.weight * (4 if options.quick else 40) / (4 if is_brief else 1)
    pairs = [RATIOS[name] for name in ("control", "default") if RATIOS[name][1] in group]
    control = pairs[0] if pairs else RATIOS["over_floor"]  # the row ends when this ratio is precise
    return measure(
        lambda name, number: row.request(group[name], row.target(number)),
        {name: server.requests for name, server in group.items()},
        warm=row.kind == "warm",
        rounds=range(least, cold_rounds(backend, options) if row.kind == "cold" else 2000),
        seconds=seconds,
        control=control,
    )


def speedups(samples: dict, ratios: dict = RATIOS) -> dict[str, list[float]]:
    return {
        ratio: [round(quartile, 3) for quartile in samples[second].speedup_quartiles(samples[first])]
        for ratio, (first, second) in ratios.items()
        if first in samples and second in samples
    }


def count_rounds(samples: dict) -> int:
    return len(next(iter(samples.values())).rounds_s)


def check_upstream_cache(row: Row, server: BenchServer) -> None:
    """Only the requests for the tree count, because 0.6.0 also asks S3 for the user's settings."""
    earlier = len(server.requests)
    row.request(server, WARM_TREE)
    asked = [request.text for request in server.requests[earlier:] if f"/{WARM_TREE}/" in request.text]
    assert not asked, f"upstream's caches do not answer a repeated read: {asked}"


def measure_row(row: Row, backend: str, servers: Servers, options) -> dict:
    """Returns the row's JSON result. Except in COMMON_ROWS, the servers with default settings form a separate group."""
    is_common = backend == "s3" and row.name in COMMON_ROWS
    groups = {}
    for name, server in servers.by_name.items():
        groups.setdefault(is_common or VARIANTS[name].defaults, {})[name] = server
    # With lock files on S3, a write is very slow but uses little CPU time, so the other group runs meanwhile.
    apply = in_parallel if (backend, row.kind) == ("s3", "write") else map
    samples, quartiles = {}, {}
    for measured in apply(lambda group: measure_group(row, backend, group, options), groups.values()):
        samples |= measured
        quartiles |= speedups(measured)
    rounds = {
        "default_rounds" if VARIANTS[name].defaults else "rounds": len(times.rounds_s)
        for name, times in samples.items()
    }
    if "over_floor" in quartiles:
        rounds["floor_rounds"] = rounds["rounds"]
        if (backend, row.kind) == ("s3", "warm"):
            # Upstream's slow turns leave time for too few rounds to compare two fast servers, so these run again alone.
            pair = measure_group(row, backend, {name: servers.by_name[name] for name in RATIOS["over_floor"]}, options)
            quartiles |= speedups(pair)
            rounds["floor_rounds"] = count_rounds(pair)
    result = {
        "kind": row.kind,
        "rounds": rounds,
        "median_ms": {name: round(times.median_ms(), 2) for name, times in samples.items()},
        "ratios": {ratio: median for ratio, (_, median, _) in quartiles.items()},
        "spread": {ratio: [low, high] for ratio, (low, _, high) in quartiles.items()},
    }
    if backend == "s3":
        result["requests"] = {
            name: times.requests_per_call(row.kind == "warm") for name, times in samples.items() if name != "floor"
        }
        if row.name == "read" and "redis" in samples:
            check_upstream_cache(row, servers.by_name["redis"])
    return result


def print_trace(title: str, server: BenchServer, work) -> None:
    """Prints the module's calls and the S3 requests during work(), in order. Omits the polling of queues."""
    start_s = time.monotonic()
    work()
    end_s = time.monotonic()
    lines = (server.folder / "calls").read_text().split("\n")[:-1]
    calls = [
        (at_s, f"{text} ({took_s * 1000:.1f} ms)")
        for at_s, took_s, text in map(json.loads, lines)
        if start_s <= at_s <= end_s and "/queue/" not in text
    ]
    requests = [
        (request.time_s, f"    S3 {request.kind} {request.text}")
        for request in server.requests
        if start_s <= request.time_s <= end_s
    ]
    print(f"== {title}: {len(calls)} calls, {len(requests)} S3 requests, {(end_s - start_s) * 1000:.0f} ms")
    for at_s, text in sorted(calls + requests):
        print(f"{(at_s - start_s) * 1000:7.1f} {text}")


def trace_row(row: Row, backend: str, servers: Servers) -> None:
    """A warm row is traced twice. Its first request reads a tree that the server has not seen."""
    if row.kind == "write":
        in_parallel(row.prepare, servers.by_name.values())
    for name, server in servers.by_name.items():
        for state in ("first", "repeated") if row.kind == "warm" else ("first",):
            print_trace(f"{backend} {row.name} {name} {state}", server, lambda: row.request(server, f"{row.name}0"))


def run_s3(rows: list[Row], options) -> tuple[dict, dict]:
    """Like run_backend(). IDLE_ROW takes 20 minutes, so its own servers wait while the other rows run."""
    with contextlib.ExitStack() as stack:
        idle = None
        if IDLE_ROW in options.rows and {*IDLE_SERVERS} <= {*options.servers} and not options.trace:
            work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            idle = IdleCost(stack.enter_context(Servers(work, "s3", IDLE_SERVERS, [WARM_TREE])).by_name)
        results = run_backend("s3", rows, options)[0] if rows else {}
        return results, idle.result() if idle else {}


def run_turns(options) -> dict:
    """The turns have servers of their own, because the other rows use no API keys."""
    names = [name for name in TURN_SERVERS if name in options.servers]
    if not names or not {*TURN_ROWS} & {*options.rows} or "s3" not in options.backends or options.trace:
        return {}
    progress(f"s3: starting {', '.join(names)} with API keys")
    rounds = options.turn_rounds or (MIN_PLOTTED_ROUNDS if options.quick else 11)
    with tempfile.TemporaryDirectory() as work, Servers(Path(work), "s3", names, [], has_api_keys=True) as servers:
        return measure_turns(servers.by_name, options.rows, rounds)


def run_backend(backend: str, rows: list[Row], options) -> tuple[dict, dict]:
    """Returns the results of `rows`, and that of IDLE_ROW on the local disk."""
    names = [name for name in options.servers if backend in VARIANTS[name].backends]
    trees = tree_names(backend, rows, options)
    results = {}
    if not rows and IDLE_ROW not in options.rows:
        return results, {}
    progress(f"{backend}: starting {', '.join(names)}")
    with tempfile.TemporaryDirectory() as work, Servers(Path(work), backend, names, trees) as servers:
        if options.trace:
            in_parallel(lambda server: server.command("trace", "calls"), servers.by_name.values())
        if any(row.name.startswith("session") for row in rows):
            in_parallel(prepare_sessions, servers.by_name.values())
        last_warm = next((row for row in reversed(rows) if row.kind == "warm"), None)
        for row in rows:
            progress(f"{backend}: {row.name}")
            if options.trace:
                trace_row(row, backend, servers)
            else:
                results[row.name] = measure_row(row, backend, servers, options)
                if (backend, row.name) == ("local", "session_add_message") and "ours_default" in names:
                    results[row.name]["syncs"] = count_syncs(servers.by_name["ours_default"], row)
                if backend == "s3" and row is last_warm:  # before the rows that add sessions
                    measure_paused(rows, servers, results, options)
        has_idle_row = backend == "local" and IDLE_ROW in options.rows and not options.trace
        return results, measure_idle(servers, options) if has_idle_row else {}


def print_backend(backend: str, results: dict) -> None:
    print_table(f"{backend}: median milliseconds", {name: row["median_ms"] for name, row in results.items()})
    print_table(
        f"{backend}: median ratios of paired times",
        {name: {**row["rounds"], **row["ratios"]} for name, row in results.items()},
    )
    if paused := {name: row["paused"] for name, row in results.items() if "paused" in row}:
        print_table(f"s3: median milliseconds, and our data requests per call, after {PAUSE_S} s", paused)
    if backend == "s3":
        print_table(
            "s3: requests per call (data/expiry/epoch record/lock file)",
            {
                name: {
                    server: "/".join(f"{round(counts[kind], 1):g}" for kind in ("data", "expiry", "epoch", "lock"))
                    for server, counts in row["requests"].items()
                }
                for name, row in results.items()
            },
        )


def summarize(results: dict, idle: dict) -> dict:
    """Reduces the rows to the values of TARGETS and a few others. A value is None if none of its rows was run."""

    def rows(backend: str = "", kind: str = "", name: str = "") -> list[dict]:
        return [
            row
            for its_backend, table in results.items()
            for its_name, row in table.items()
            if backend in ("", its_backend) and kind in ("", row["kind"]) and name in ("", its_name)
        ]

    def ratios(ratio: str, **selection) -> list[float]:
        return [row["ratios"][ratio] for row in rows(**selection) if ratio in row["ratios"]]

    def warm_requests(kind: str) -> list[float]:
        return [row["requests"]["ours"][kind] for row in rows("s3", "warm") if "ours" in row["requests"]]

    summary = {
        "s3_warm_requests": (sum, warm_requests("data")),
        **{f"s3_warm_{kind}_requests": (sum, warm_requests(kind)) for kind in ("expiry", "epoch", "lock")},
        **{
            f"s3_{when}_waits": (sum, [row["waits"][when] for row in rows("s3") if "waits" in row])
            for when in ("warm", "paused")
        },
        "s3_warm_over_floor": (max, ratios("over_floor", backend="s3", kind="warm")),
        "s3_paused_over_floor": (statistics.geometric_mean, ratios("paused_over_floor")),
        "s3_cold_ls_speedup": (min, ratios("speedup", backend="s3", name="cold_ls")),
        "s3_import_speedup": (min, ratios("speedup", backend="s3", name="import")),
        "local_default_read_speedup": (statistics.geometric_mean, ratios("default", backend="local", kind="warm")),
        "local_default_write_speedup": (
            min,
            ratios("default", backend="local", name="session_add_message")
            + ratios("default", backend="local", name="session_create"),
        ),
        "local_import": (min, ratios("default", backend="local", name="import")),
        "local_message": (min, ratios("default", backend="local", name="session_add_message")),
        "syncs_per_message": (max, [row["syncs"] for row in rows("local") if "syncs" in row]),
        "local_message_unsynced": (min, ratios("unsynced", backend="local", name="session_add_message")),
        "idle_cpu_over_upstream": (max, [idle["over_upstream"]] if "over_upstream" in idle else []),
        "idle_dollars_over_upstream": (max, [idle["dollars_over_upstream"]] if "dollars" in idle else []),
        "worst_speedup": (min, ratios("speedup")),
        "worst_default_speedup": (min, ratios("default")),
        "worst_checked_speedup": (min, ratios("checked") + ratios("paused_checked")),
        "worst_control_error": (max, [abs(ratio - 1) for ratio in ratios("control")]),
    }
    return {key: round(combine(values), 3) if values else None for key, (combine, values) in summary.items()}


def parse_options():
    parser = argparse.ArgumentParser(
        prog="bench/run openviking",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="servers:\n" + "\n".join(f"  {name:18}{variant.description}" for name, variant in VARIANTS.items()),
    )
    parser.add_argument(
        "--quick", action="store_true", help="use fewer rounds: about 35 minutes, or 4 with --backends local"
    )
    for option, names in (
        ("backends", ["s3", "local"]),
        ("rows", [*(row.name for row in ROWS), *TURN_ROWS, IDLE_ROW]),
        ("servers", list(VARIANTS)),
    ):
        parser.add_argument(
            f"--{option}",
            nargs="+",
            choices=names,
            default=names,
            metavar="NAME",
            help=f"only these of: {', '.join(names)}",
        )
    parser.add_argument(
        "--turn-rounds",
        type=int,
        metavar="COUNT",
        help=f"of the turns, instead of 11, or {MIN_PLOTTED_ROUNDS} with --quick",
    )
    parser.add_argument(
        "--trace",
        action="store_true",
        help="instead of measuring, print each row's calls of the module and its S3 requests",
    )
    options = parser.parse_args()
    options.backends = [
        backend for backend in options.backends if any(backend in VARIANTS[name].backends for name in options.servers)
    ]
    if not options.backends:
        parser.error("none of these servers runs on these backends")
    return options


def main() -> None:
    options = parse_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stops the servers too
    rows, results, idle = [row for row in ROWS if row.name in options.rows], {}, {}
    for backend in options.backends:
        results[backend], its_idle = run_s3(rows, options) if backend == "s3" else run_backend(backend, rows, options)
        idle |= its_idle
        if results[backend]:
            print_backend(backend, results[backend])
    if options.trace:
        return
    if turns := run_turns(options):
        print_turns(turns)
    if "dollars" in idle:
        print_table("s3: dollars a month", {IDLE_ROW: idle["dollars"]})
    if "cpu_ms_per_s" in idle:
        print_table("local: median milliseconds of CPU time per second", {IDLE_ROW: idle["cpu_ms_per_s"]})
    summary = openviking_turns.headline(turns) | summarize(results, idle)
    print("\n" + "; ".join(f"{ratio} = {' / '.join(pair)}" for ratio, pair in (RATIOS | PAUSED_RATIOS).items()))
    print_targets(summary, {key: TARGETS.get(key, "") for key in summary})
    if (summary["worst_control_error"] or 0) > 0.05:
        print("Identical servers differ by more than 5 % in a row. Repeat it with --rows, idle and without --quick.")
    tables = {"idle": idle, "rows": results, "turns": turns}
    print(json.dumps({"bench": "openviking", **summary, "s3_latency_ms": LATENCY_MS, **CONNECTIONS, **tables}))


if __name__ == "__main__":
    main()
