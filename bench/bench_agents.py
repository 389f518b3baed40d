#!/usr/bin/env python3
# Many agents at once on openviking-server, in the set-ups of the production guide, beside upstream's module.
"""Measures openviking-server under 1, 16 and 64 agents; see bench/README.md."""

import argparse
import contextlib
import json
import os
import random
import signal
import statistics
import tempfile
import time
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from pathlib import Path

import openviking_rows
from agent_turn import PAUSE_S
from agents_load import Agents
from agents_servers import VARIANTS, Deployment
from delayed_s3 import CONNECTIONS, LATENCY_MS
from harness.engine_servers import private_network
from harness.openviking_environment import Environment
from harness.support import ROOT, run
from paired import in_parallel, print_table, print_targets, progress

PARTS = ("load", "paused", "slow_store", "removals", "inline", "local_pass")
TARGET_AGENTS, MANY_AGENTS, SLOW_LATENCY_MS = 16, 64, 250
SLOW_STORE_SERVERS = ("s3_lock_files", "s3")
REMOVAL_SERVERS = ("disk", "disk_default", "disk_upstream", "s3_lock_files", "replica")
QUICK_PASSES, FULL_PASSES = 3, 7
QUICK_PASS_S, FULL_PASS_S = {1: 3, TARGET_AGENTS: 8}, 15  # other numbers of agents always get the full length
# Each ratio is the rate of the first server divided by the rate of the second in the same round.
RATIOS = {
    "default_over_upstream": ("s3_default", "s3_upstream_default"),
    "lock_files_over_memory": ("s3_lock_files", "s3"),
    "lock_files_over_upstream": ("s3_lock_files", "replica_upstream"),
    "lock_files_over_redis": ("s3_lock_files", "s3_upstream_redis"),
    "lock_files_over_tuned": ("s3_lock_files", "s3_upstream"),
    "replica_over_single": ("replica", "s3_lock_files"),
    "s3_over_tuned": ("s3", "s3_upstream"),
    "s3_over_redis": ("s3", "s3_upstream_redis"),
    "s3_over_memfs": ("s3", "memfs"),
    "disk_over_upstream": ("disk_default", "disk_upstream"),
}
TARGETS = {
    "connects_per_turn": "<= 1",
    "turns_64_over_16": ">= 0.95",
    "wasted_checks": "<= 0.2",
    "lock_files_over_memory": ">= 0.5",
    "replica_over_single": ">= 0.8",
    "removal_conflicts": "<= 1",
    "inline_beside_writer": ">= 0.95",
    "bystander_over_idle": "<= 2",
    "s3_over_memfs": ">= 0.7",
    "disk_over_upstream": ">= 1",
    "failed_requests": "0",
    "local_pass_mib": "<= 100",
}
PASS_FILES, PASS_FILE_BYTES = 10_000, 30_000
PASS_SCRIPT = """
import pathlib, re, sys, ragfs_python
client = ragfs_python.RAGFSBindingClient()
client.mount("localfs", "/local", {"local_dir": sys.argv[1]})
for file in pathlib.Path(sys.argv[1]).glob("*/*"):
    assert client.read(f"/local/{file.parent.name}/{file.name}", ctx={"account_id": "default"}) == file.read_bytes()
print(int(re.search(r"VmRSS:\\s*(\\d+)", pathlib.Path("/proc/self/status").read_text())[1]) // 1024)
"""

Group = dict[Deployment, Agents]


def quartiles(values: list[float]) -> list[float]:
    found = statistics.quantiles(values, method="inclusive") if len(values) > 1 else values * 3
    return [round(value, 3) for value in found]


def shuffled(group: Group) -> list[tuple[Deployment, Agents]]:
    return random.sample(list(group.items()), len(group))


def check_upstream_cache(site: Deployment, agents: Agents) -> None:
    """Upstream reads from S3 without an error if its cache does not work, which would make it look too slow."""
    earlier_requests = site.warm_tree_requests()
    agents.read_all()
    assert site.warm_tree_requests() == earlier_requests, f"{site.name}: the Redis cache does not answer repeated reads"


@dataclass
class Passes:
    """The passes of one server with one number of agents. The costs include the background jobs that they cause."""

    rates: list[float] = field(default_factory=list)
    times_ms: dict[str, list[float]] = field(default_factory=lambda: defaultdict(list))
    costs: Counter = field(default_factory=Counter)

    def add(self, site: Deployment, agents: Agents, count: int, seconds: float) -> None:
        with site.delayed():
            # Each agent first takes an untimed turn, because the store has closed the connections since the last pass.
            agents.run(count, lambda: True)
            agents.tally.times_ms.clear()
            self.costs.subtract(site.early_checks())
            self.costs.subtract(site.s3_counts(), cpu_s=site.cpu_s())
            end_s = time.monotonic() + seconds
            self.rates.append(round(agents.run(count, lambda: time.monotonic() > end_s), 3))
        self.costs.update(site.s3_counts(), cpu_s=site.cpu_s())
        self.costs.update(site.early_checks())
        self.costs["rss_mib"] = site.resident_mib()
        for request, times_ms in agents.tally.times_ms.items():
            self.times_ms[request] += times_ms

    def row(self) -> dict:
        recalls_ms, batches_ms = self.times_ms["search"], self.times_ms["batch"]
        low, median, high = quartiles(self.rates)
        sent, used = self.costs["early_check"], self.costs["early_check_used"]
        return {
            "turns_per_s": median,
            "spread": [low, high],
            "recall_ms": round(statistics.median(recalls_ms), 1),
            "batch_ms": round(statistics.median(batches_ms), 1),
            "p99_ms": round(statistics.quantiles(recalls_ms + batches_ms, n=100, method="inclusive")[98]),
            "cpu_ms_per_turn": round(1000 * self.costs["cpu_s"] / len(batches_ms), 1),
            "s3_per_turn": round(self.costs["requests"] / len(batches_ms), 1),
            "connects_per_turn": round(self.costs["connects"] / len(batches_ms), 2),
            "early_checks_per_turn": round(sent / len(batches_ms), 1),
            "wasted_checks": round((sent - used) / max(sent, 1), 3),
            "rss_mib": self.costs["rss_mib"],
            "rounds": self.rates,
        }


def measure_load(group: Group, options) -> dict[int, dict]:
    """The numbers of agents alternate too, so that a change of the machine's speed affects all of them."""
    passes = {count: {site: Passes() for site in group} for count in options.agents}
    for number in range(options.passes):
        for count in options.agents:
            progress(f"{count} agents, pass {number + 1} of {options.passes}")
            seconds = QUICK_PASS_S.get(count, FULL_PASS_S) if options.quick else FULL_PASS_S
            for site, agents in shuffled(group):
                passes[count][site].add(site, agents, count, seconds)
    return {count: {site.name: one.row() for site, one in by_site.items()} for count, by_site in passes.items()}


def measure_paused(group: Group, passes: int) -> dict:
    """The servers pause together, before the recall of one agent and again before its batch."""
    times_ms = {site.name: {"recall": [], "batch": []} for site in group}
    for request in ("recall", "batch") * passes:
        progress(f"pausing for {PAUSE_S} s before a {request}")
        time.sleep(PAUSE_S)
        for site, agents in shuffled(group):
            with site.delayed():
                times_ms[site.name][request].append(agents.time_ms(request))
    return {
        name: {f"{request}_ms": round(statistics.median(values), 1) for request, values in row.items()}
        for name, row in times_ms.items()
    }


def measure_slow_store(site: Deployment, agents: Agents) -> dict:
    with site.delayed(SLOW_LATENCY_MS):
        idle_ms = agents.median_read_ms(5)
        turns_per_s, busy_ms = agents.beside(TARGET_AGENTS, lambda: agents.median_read_ms(15))
    return {"turns_per_s": round(turns_per_s, 2), "idle_ms": round(idle_ms, 1), "busy_ms": round(busy_ms, 1)}


def measure_removals(group: Group, quick: bool) -> dict:
    conflicts = {site.name: [] for site in group}
    for number in range(3 if quick else 7):
        for site, agents in shuffled(group):
            uris = agents.write_files(f"removed{number}")
            with site.delayed():
                conflicts[site.name].append(agents.remove_files(uris))
    return {name: {"conflicts": statistics.median(values), "rounds": values} for name, values in conflicts.items()}


def measure_inline(site: Deployment, agents: Agents) -> dict:
    """The share of the module's reading calls in the warm tree that need no thread. The server stays traced."""

    def read_all(rounds: int = 25) -> None:
        for _ in range(rounds):
            for request in (openviking_rows.read, openviking_rows.abstract, openviking_rows.ls, openviking_rows.walk):
                request(site.api, openviking_rows.WARM_TREE)
                time.sleep(0.02)

    read_all(2)
    site.server.command("trace", "calls")
    with site.delayed():
        agents.beside(1, read_all)
    calls = [json.loads(line)[2] for line in (site.server.folder / "calls").read_text().split("\n")[:-1]]
    attempts = [call for call in calls if call.startswith("_try") and f"/{openviking_rows.WARM_TREE}" in call]
    shares = {
        method: statistics.fmean(not call.endswith("-> miss") for call in attempts if call.startswith(f"{method} "))
        for method in {call.split()[0] for call in attempts}
    }
    share = statistics.fmean(not call.endswith("-> miss") for call in attempts)
    return {"share": round(share, 3), "worst_method": round(min(shares.values()), 3), "calls": len(attempts)}


def measure_local_pass(work: Path) -> dict:
    for number in range(PASS_FILES):
        file = work / f"pass/d{number // 100}/f{number}.md"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(os.urandom(PASS_FILE_BYTES))
    ours, upstream = Environment(work / "ours"), Environment(work / "upstream")
    ours.install()
    upstream.expose_bundled_module()
    return {
        name: {"rss_mib": int(run([environment.python, "-I", "-c", PASS_SCRIPT, work / "pass"], timeout=600))}
        for name, environment in (("ours", ours), ("upstream", upstream))
    }


def measure_group(names: list[str], work: Path, options, result: dict) -> None:
    """Adds the rows of these servers to the tables in `result`."""
    progress(f"starting {', '.join(names)}")
    with contextlib.ExitStack() as stack:
        sites = [stack.enter_context(Deployment(name, work, work / "resources")) for name in names]
        in_parallel(Deployment.start, sites)
        count = max(*options.agents, TARGET_AGENTS if "slow_store" in options.parts else 1)
        progress(f"preparing the user and {count} sessions")
        prepared = in_parallel(lambda site: Agents(site.name, site.api, site.prepare_sessions(count)), sites)
        group = dict(zip(sites, prepared, strict=True))
        threads = {site.executor_threads for site in sites if not VARIANTS[site.name].has_default_threads}
        assert len(threads) <= 1, "the compared servers need equal executor_threads"
        for site, agents in group.items():
            site.api.wait_for_queues()
            result["executor_threads"][site.name] = site.executor_threads
            if VARIANTS[site.name].has_upstream_cache:
                check_upstream_cache(site, agents)
        if "load" in options.parts:  # first, so that all servers have sessions of the same length
            for count, rows in measure_load(group, options).items():
                result["load"].setdefault(str(count), {}).update(rows)
        if "paused" in options.parts:
            result["paused"] |= measure_paused(group, options.passes)
        for site, agents in group.items():
            if "slow_store" in options.parts and site.name in SLOW_STORE_SERVERS:
                result["slow_store"][site.name] = measure_slow_store(site, agents)
        if "removals" in options.parts:
            progress("removals")
            removing = {site: agents for site, agents in group.items() if site.name in REMOVAL_SERVERS}
            result["removals"] |= measure_removals(removing, options.quick)
        for site, agents in group.items():
            if "inline" in options.parts and VARIANTS[site.name].is_ours and not VARIANTS[site.name].is_plain:
                result["inline"][site.name] = measure_inline(site, agents)
            result["requests"][site.name] = {key: agents.tally.outcomes[key] for key in ("ok", "conflicts", "failed")}
            result["requests"][site.name]["failed_jobs"] = site.failed_jobs


def summarize(result: dict) -> dict:
    """The keys of TARGETS that were measured, and the spread of the ratios."""
    ours = [row for name, row in result["requests"].items() if VARIANTS[name].is_ours]
    summary, spread = {"failed_requests": sum(row["failed"] for row in ours)}, {}
    if conflicts := [row["conflicts"] for name, row in result["removals"].items() if VARIANTS[name].is_ours]:
        summary["removal_conflicts"] = max(conflicts)
    if result["inline"]:
        summary["inline_beside_writer"] = min(row["share"] for row in result["inline"].values())
    if row := result["slow_store"].get("s3"):
        summary["bystander_over_idle"] = round(row["busy_ms"] / row["idle_ms"], 2)
    if result["local_pass"]:
        summary["local_pass_mib"] = result["local_pass"]["ours"]["rss_mib"]
    checking = [row for rows in result["load"].values() for row in rows.values() if row["early_checks_per_turn"]]
    if checking:
        summary["wasted_checks"] = max(row["wasted_checks"] for row in checking)
    rows = result["load"].get(str(TARGET_AGENTS), {})
    for key, pair in RATIOS.items():
        if set(pair) <= set(rows):
            low, summary[key], high = quartiles([a / b for a, b in zip(*(rows[name]["rounds"] for name in pair))])
            spread[key] = [low, high]
    if many := result["load"].get(str(MANY_AGENTS), {}).get("s3_default"):
        summary["connects_per_turn"] = many["connects_per_turn"]
        if few := rows.get("s3_default"):
            ratios = [a / b for a, b in zip(many["rounds"], few["rounds"], strict=True)]
            low, summary["turns_64_over_16"], high = quartiles(ratios)
            spread["turns_64_over_16"] = [low, high]
    return summary | {"spread": spread}


def print_result(result: dict, summary: dict) -> None:
    tables = {f"Agents: {count}": rows for count, rows in result["load"].items()} | {
        f"One agent after {PAUSE_S} s": result["paused"],
        f"A cached read without and with {TARGET_AGENTS} agents, at {SLOW_LATENCY_MS} ms": result["slow_store"],
        "Conflicts when five clients remove 30 files of one directory": result["removals"],
        "Cached reads that need no thread, beside one agent": result["inline"],
        "After reading 300 MB of local files once": result["local_pass"],
        "All requests": result["requests"],
    }
    for title, rows in tables.items():
        if rows:
            print_table(title, {name: {k: v for k, v in row.items() if k != "rounds"} for name, row in rows.items()})
    print_targets(summary, TARGETS | {key: "" for key in RATIOS if key not in TARGETS})


def parse_options():
    parser = argparse.ArgumentParser(
        prog="bench/run agents",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="servers:\n" + "\n".join(f"  {name:18}{variant.description}" for name, variant in VARIANTS.items()),
    )
    parser.add_argument("--quick", action="store_true", help="shorter passes, and no engines")
    parser.add_argument("--servers", nargs="*", choices=VARIANTS, metavar="NAME", help="only these; engines need root")
    parser.add_argument("--agents", nargs="+", type=int, default=[1, TARGET_AGENTS, MANY_AGENTS], metavar="COUNT")
    parser.add_argument("--passes", type=int, help=f"instead of {FULL_PASSES}, or {QUICK_PASSES} with --quick")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS)
    options = parser.parse_args()
    options.passes = options.passes or (QUICK_PASSES if options.quick else FULL_PASSES)
    if options.servers is None:
        options.servers = [name for name, variant in VARIANTS.items() if not (variant.engine and options.quick)]
    return options


def main() -> None:
    options = parse_options()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # stops the servers too
    result, groups = {name: {} for name in (*PARTS, "requests", "executor_threads")}, {}
    for name in options.servers:
        groups.setdefault(VARIANTS[name].group, []).append(name)
    with tempfile.TemporaryDirectory(dir=ROOT / "build") as folder, contextlib.ExitStack() as stack:
        work = Path(folder)
        os.environ["XDG_STATE_HOME"] = folder
        openviking_rows.write_tree(work / "resources" / openviking_rows.WARM_TREE)
        if "engines" in groups:
            stack.enter_context(private_network())
        for names in groups.values():
            measure_group(names, work, options, result)
        if "local_pass" in options.parts:
            result["local_pass"] = measure_local_pass(work)
    summary = summarize(result)
    print_result(result, summary)
    print(json.dumps({"bench": "agents", **summary, "s3_latency_ms": LATENCY_MS, **CONNECTIONS, **result}))


if __name__ == "__main__":
    main()
