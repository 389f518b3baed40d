"""Runs every benchmark once, stores the results in bench/results.json, and generates the page and the charts."""

import argparse
import datetime
import json
import os
import platform
import re
import subprocess
import sys
import time
from pathlib import Path

import report
from declarations import BENCHMARKS
from harness import openviking_environment


def git(*arguments: str) -> str:
    return subprocess.run(
        ["git", *arguments], cwd=report.ROOT, capture_output=True, text=True, check=False
    ).stdout.strip()


def commit() -> str:
    """The measured commit, with "-modified" if a tracked file other than the generated results has changed."""
    generated = (report.RESULTS, report.CHART, report.AGENTS_CHART, report.PAGE, *report.READMES)
    outputs = [f":!{path.relative_to(report.ROOT)}" for path in generated]
    is_modified = git("status", "--porcelain", "--untracked-files=no", "--", ".", *outputs)
    return (git("rev-parse", "--short=8", "HEAD") or "unknown") + ("-modified" if is_modified else "")


def machine() -> dict:
    processors = Path("/proc/cpuinfo").read_text()
    model = re.search(r"^model name\s*: (.*)", processors, re.MULTILINE)
    return {
        "cpu": model[1] if model else platform.machine(),
        "cpus": len(os.sched_getaffinity(0)),
        "virtual": " hypervisor" in processors,
        "memory_gib": round(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30),
        "system": platform.freedesktop_os_release()["PRETTY_NAME"],
        "kernel": platform.release().partition("-")[0],
    }


def measure(name: str, mode: str) -> dict:
    """Runs one benchmark and returns its entry of results.json: its last line of output as "result", or an "error"."""
    entry = {"mode": mode, "commit": commit(), "date": datetime.date.today().isoformat(), "machine": machine()}
    if openviking_environment.EXISTING:
        entry["openviking"] = openviking_environment.VERSION
    command = [report.ROOT / "bench/run", name, *(["--quick"] if mode == "quick" else [])]
    last_line = ""
    with subprocess.Popen(
        command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True, errors="replace"
    ) as process:
        for last_line in process.stdout:
            print(last_line, end="", flush=True)
    if process.returncode != 0:
        return {**entry, "error": f"exit status {process.returncode}"}
    try:
        return {**entry, "result": json.loads(last_line)}
    except json.JSONDecodeError:
        return {**entry, "error": "its last line was not JSON"}


def parse_options():
    parser = argparse.ArgumentParser(
        prog="bench/run all", description=__doc__, epilog=f"Order: {', '.join(BENCHMARKS)}."
    )
    names = {"nargs": "+", "choices": list(BENCHMARKS), "default": [], "metavar": "NAME"}
    parser.add_argument("--quick", action="store_true", help="run the short form of each benchmark")
    parser.add_argument("--full", **names, help="with --quick: run these benchmarks at full length")
    parser.add_argument("--skip", **names, help="do not run these benchmarks")
    parser.add_argument("--only", **names, help="run only these benchmarks, and keep the other stored results")
    parser.add_argument(
        "--resume",
        action="store_true",
        help="keep the stored results, and run only the benchmarks that are missing or have failed",
    )
    return parser.parse_args()


def main() -> int:
    options = parse_options()
    if subprocess.run(
        [report.ROOT / "scripts/install_packages.sh", "charts"], stdout=sys.stderr, check=False
    ).returncode:
        return 1  # the script has printed the reason
    # A run may be interrupted before its first result.
    resumes = (options.resume or options.only) and report.RESULTS.exists()
    run = json.loads(report.RESULTS.read_text()) if resumes else {"benchmarks": {}}
    entries = run["benchmarks"]
    missing = [name for name in BENCHMARKS if name not in options.skip and "result" not in entries.get(name, {})]
    pending = options.only or missing
    for number, name in enumerate(pending, start=1):
        mode = "quick" if options.quick and name not in options.full else "full"
        print(f"{time.strftime('%T')} benchmark {number} of {len(pending)}: {name}, {mode}", file=sys.stderr)
        entries[name] = measure(name, mode)
        staged = report.RESULTS.with_suffix(".tmp")
        staged.write_text(json.dumps(run, indent=1) + "\n")
        staged.replace(report.RESULTS)
    report.write(run)
    failed = [name for name, entry in entries.items() if "error" in entry]
    if failed:
        print(f"bench/run all: failed: {', '.join(failed)}. Repeat them with --resume.", file=sys.stderr)
    return 1 if failed else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        print("bench/run all: interrupted. Continue with --resume.", file=sys.stderr)
        sys.exit(130)
