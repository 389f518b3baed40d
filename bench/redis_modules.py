#!/usr/bin/env python3
"""Compares the read latency of our Python module and upstream's for 4 KiB files that are cached in Redis.

Usage: redis_modules.py PORT ROUNDS. Called by `bench/run redis`. Prints one line "NAME MICROSECONDS" per median:
original_module_hit_us (upstream), module_hit_us (no near cache) and module_near_hit_us. Failures go to stderr.
"""

import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from harness import stand_in, upstream
from harness.call_context import ctx_of
from harness.config import agfs_config, write_config
from harness.support import ROOT, TESTS

PYTHON = "/usr/bin/python3"
FILES = 500
VALUE_BYTES = 4096
NS_PER_US = 1000


def measure(port: str, root: str) -> float:
    """Runs in a child process that loads one module. Returns the median latency of a cache hit in microseconds."""
    stand_in.install()
    import ragfs_python

    redis = {"endpoints": [f"redis://127.0.0.1:{port}"]}
    cache = {"enabled": True, "runtime_enabled": True, "provider": "redis", "redis": redis}
    client = ragfs_python.RAGFSBindingClient(config={"service_name": "bench", "cache": cache})
    client.mount("localfs", "/local", {"local_dir": root})
    for number in range(FILES):
        Path(root, f"f{number}.md").write_bytes(b"x" * VALUE_BYTES)
    files = [f"/local/f{number}.md" for number in range(FILES)]
    for path in files * 2:
        client.read(path, ctx=ctx_of(path))
    times = []
    for path in files * 4:
        ctx = ctx_of(path)
        start = time.perf_counter_ns()
        client.read(path, ctx=ctx)
        times.append(time.perf_counter_ns() - start)
    return statistics.median(times) / NS_PER_US


def run(module: Path, port: str, near_bytes: int | None) -> float:
    """Measures one module in a child process. `near_bytes` sets the size of our near cache; None keeps the default."""
    env = {**os.environ, "PYTHONPATH": f"{module}:{TESTS}"}
    env.pop("RAGFS_CONFIG", None)
    with tempfile.TemporaryDirectory() as work:
        root = Path(work, "root")
        root.mkdir()
        if near_bytes is not None:
            config_file = Path(work, "ragfs.yaml")
            write_config(
                config_file,
                agfs_config(
                    cache={
                        "enabled": True,
                        "provider": "redis",
                        "near_cache_bytes": near_bytes,
                        "redis": {"endpoints": [f"redis://127.0.0.1:{port}"]},
                    }
                ),
            )
            env["RAGFS_CONFIG"] = str(config_file)
        result = subprocess.run(
            [PYTHON, __file__, "--measure", port, str(root)],
            env=env,
            capture_output=True,
            text=True,
            check=False,
            timeout=120,
        )
    if result.returncode != 0:
        raise RuntimeError(result.stderr[-500:])
    return float(result.stdout)


def main(port: str, rounds: int) -> None:
    ours = ROOT / "build" / "release" / "python"
    variants = {}
    if any(ours.glob("ragfs_python/_native*.so")):
        variants["module_hit_us"] = (ours, 0)
        variants["module_near_hit_us"] = (ours, None)
    try:
        variants["original_module_hit_us"] = (upstream.directory(), None)
    except RuntimeError as error:
        print(error, file=sys.stderr)
    results = {name: [] for name in variants}
    for _ in range(rounds):
        for name, (module, near_bytes) in variants.items():
            try:
                results[name].append(run(module, port, near_bytes))
            except (RuntimeError, subprocess.TimeoutExpired) as error:
                print(f"{name}: {error}", file=sys.stderr)
    for name, measured in results.items():
        if measured:
            print(name, round(statistics.median(measured), 2))


if __name__ == "__main__":
    if sys.argv[1] == "--measure":
        print(measure(*sys.argv[2:4]))
    else:
        main(sys.argv[1], int(sys.argv[2]))
