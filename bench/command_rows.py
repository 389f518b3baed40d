"""Times `import`, `export`, `cp -r` and `stat` of the command against rclone, on a disk and on a delayed bucket."""

import random
import statistics
import subprocess
import time
from pathlib import Path

from delayed_s3 import BUCKET, DelayedBucket, clean_environment, into_rounds
from harness.command import PROGRAM
from paired import Samples, progress

COMMAND_ROWS = [f"{storage}_{work}" for storage in ("disk", "s3") for work in ("import", "export", "cp", "stat")]
FILES = {"disk": 2000, "s3": 200}  # of 4 KiB each; the tree also has one large file
FILES_PER_DIRECTORY = 20
LARGE_BYTES = 8 << 20
NO_SYNC = "no_sync"  # RAGFS with `--durability none`, because rclone never syncs a disk


def write_tree(root: Path, files: int) -> None:
    for index in range(files):
        file = root / f"d{index // FILES_PER_DIRECTORY}" / f"f{index % FILES_PER_DIRECTORY}.md"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(random.randbytes(4096))
    (root / "large.bin").write_bytes(random.randbytes(LARGE_BYTES))


def contents(root: Path) -> dict[Path, bytes]:
    return {file.relative_to(root): file.read_bytes() for file in root.rglob("*") if file.is_file()}


class Contender:
    """One program with its own tree, on a disk or in `bucket`. That tree has a copy of `source` in /source."""

    def __init__(self, name: str, home: Path, source: Path, bucket: DelayedBucket | None) -> None:
        self._name, self._home, self._source = name, home, source
        self._proxy = bucket.proxy() if bucket else None
        (home / "tree").mkdir(parents=True)
        endpoint = self._proxy.endpoint if self._proxy else ""
        self._command = clean_environment(home, AWS_ENDPOINT_URL=endpoint)
        if name == "rclone":
            self._root = f":s3:{BUCKET}/commands-{name}" if bucket else str(home / "tree")
            self._command += ["rclone", "--quiet", "--s3-provider=Minio", "--s3-env-auth", f"--s3-endpoint={endpoint}"]
        else:
            self._root = f"s3://{BUCKET}/commands-{name}" if bucket else str(home / "tree")
            self._command += [str(PROGRAM), "--root", self._root, *(["--durability", "none"] * (name == NO_SYNC))]
        self._run(self._arguments("import", "source", "source"))

    def time(self, work: str, number: int) -> tuple[float, int]:
        """Returns the seconds and the rounds of S3 requests of one command."""
        requests = self._proxy.requests if self._proxy else []
        arguments, first = self._arguments(work, "source", f"{work}{number}"), len(requests)
        start_s = time.perf_counter()
        output = self._run(arguments)
        elapsed_s, rounds = time.perf_counter() - start_s, len(into_rounds(requests[first:]))
        if work == "stat":
            assert "4096" in output, output
        elif number == 0:
            if work != "export":
                self._run(self._arguments("export", f"{work}0", f"{work}0"))
            assert contents(self._home / f"{work}0") == contents(self._source), (self._name, work)
        return elapsed_s, rounds

    def _arguments(self, work: str, source: str, target: str) -> list[str]:
        root = self._root if self._name == "rclone" else ""
        ours, theirs, *operands = {
            "import": ("import", "copy", str(self._source), f"{root}/{target}"),
            "export": ("export", "copy", f"{root}/{source}", str(self._home / target)),
            "cp": ("cp -r", "copy", f"{root}/{source}", f"{root}/{target}"),
            "stat": ("stat", "lsjson --stat", f"{root}/{source}/d1/f1.md"),
        }[work]
        return [*(theirs if self._name == "rclone" else ours).split(), *operands]

    def _run(self, arguments: list[str]) -> str:
        return subprocess.run([*self._command, *arguments], check=True, stdout=subprocess.PIPE, text=True).stdout


def measure_row(work: str, contenders: dict[str, Contender], repeats: int) -> dict[str, object]:
    samples = {name: Samples() for name in contenders}
    rounds: dict[str, list[int]] = {name: [] for name in contenders}
    for number in range(repeats):
        for name in random.sample(list(contenders), len(contenders)):
            elapsed_s, count = contenders[name].time(work, number)
            samples[name].rounds_s.append(elapsed_s)
            rounds[name].append(count)
    low, speedup, high = (round(ratio, 2) for ratio in samples["ragfs"].speedup_quartiles(samples["rclone"]))
    row: dict[str, object] = {f"{name}_ms": round(samples[name].median_ms(), 1) for name in ("rclone", "ragfs")}
    row |= {"speedup": speedup, "spread": {"speedup": [low, high]}}
    if NO_SYNC in samples:
        return row | {"no_sync_speedup": round(samples[NO_SYNC].speedup_over(samples["rclone"]), 2)}
    return row | {f"{name}_rounds": statistics.median_high(rounds[name]) for name in ("rclone", "ragfs")}


def measure_commands(rows: list[str], home: Path, bucket: DelayedBucket, repeats: int) -> dict[str, dict[str, object]]:
    """Measures those of COMMAND_ROWS that are in `rows`, with the default settings of both programs."""
    results = {}
    for storage, files in FILES.items():
        selected = [row for row in COMMAND_ROWS if row in rows and row.startswith(storage)]
        if not selected:
            continue
        source, names = home / storage / "source", ["rclone", "ragfs", *([NO_SYNC] * (storage == "disk"))]
        write_tree(source, files)
        contenders = {
            name: Contender(name, home / storage / name, source, bucket if storage == "s3" else None) for name in names
        }
        for row in selected:
            progress(row)
            results[row] = measure_row(row.partition("_")[2], contenders, repeats)
    return results
