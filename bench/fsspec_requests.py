"""The S3 requests of writes, removals and a few reads through fsspec, for bench_fsspec.py.

Each row has a new file system with default settings, which has already written one file in its root. Requests for the
epoch record count as requests, but not as rounds, because they run in the background.
"""

import gc
import io
import random
import tempfile
import urllib.parse
from collections.abc import Callable
from pathlib import Path
from typing import Any

import fsspec
import numpy
import pandas

from delayed_s3 import BUCKET, into_rounds, tls_proxy
from harness.delaying_proxy import DelayingProxy
from paired import print_table

TARGETS = {
    "pipe_requests": "<= 130",
    "put_requests_over_s3fs": "<= 1.5",
    "rm_requests": "<= 10",
    "write_rounds": "<= 2",
    "parquet_rounds": "<= 7",
    "missing_rounds": "<= 2",
}
LATENCY_MS = 100  # long enough that a busy machine does not split one round into two
BATCH_FILES, TREE_FILES, FILES_PER_DIRECTORY = 100, 274, 10
COLUMNS, ROW_GROUPS, GROUP_ROWS = 20, 10, 10_000
DATA = b"x" * 4096


def make_tree(folder: Path) -> None:
    for number in range(TREE_FILES):
        directory = number // FILES_PER_DIRECTORY
        path = folder / f"part{directory % 4}/chapter{directory}/{number}.md"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(random.Random(number).randbytes(len(DATA)))


def make_table(group_rows: int) -> tuple[pandas.DataFrame, bytes]:
    values = numpy.random.default_rng(0).random((ROW_GROUPS * group_rows, COLUMNS))
    table, file = pandas.DataFrame(values, columns=[f"c{number}" for number in range(COLUMNS)]), io.BytesIO()
    table.to_parquet(file, row_group_size=group_rows)
    return table, file.getvalue()


def count(name: str, proxy: DelayingProxy, direct: Any, tree: Path) -> dict[str, dict[str, int]]:
    """Returns the requests and rounds of each row. `direct` is an s3fs without the proxy."""
    counts: dict[str, dict[str, int]] = {}

    def measure(row: str, files: dict[str, bytes], call: Callable[[Any, str], object], left: int) -> Any:
        """Runs `call` on a prefix that has `files`. Afterwards, its directory d must have `left` files."""
        gc.collect()  # s3fs cannot close an earlier client if the proxy's thread collects it
        prefix = f"{BUCKET}/requests/{name}/{row}"
        direct.pipe({f"{prefix}/{path}": data for path, data in files.items()})
        options = {"root": f"s3://{prefix}"} if name == "ragfs" else {}
        fs = fsspec.filesystem(name, endpoint_url=proxy.endpoint, skip_instance_cache=True, **options)
        top = "" if name == "ragfs" else prefix
        fs.pipe(f"{top}/connect", DATA)
        if row == "write":
            fs.pipe(f"{top}/d/first", DATA)
        start = len(proxy.requests)
        result = call(fs, top)
        sent = proxy.requests[start:]
        counts[row] = {"requests": len(sent), "rounds": len(into_rounds([one for one in sent if one.kind != "epoch"]))}
        if sum(not key.endswith("/") for key in direct.find(f"{prefix}/d")) != left:  # without markers
            raise SystemExit(f"{name} has left the wrong files in the row {row}")
        return result

    batch = {f"d/{number}": DATA for number in range(BATCH_FILES)}
    measure("pipe", {}, lambda fs, top: fs.pipe({f"{top}/{path}": DATA for path in batch}), BATCH_FILES)
    measure("put", {}, lambda fs, top: fs.put(str(tree), f"{top}/d", recursive=True), TREE_FILES)
    measure("rm", batch, lambda fs, top: fs.rm([f"{top}/{path}" for path in batch]), 0)
    measure("write", {}, lambda fs, top: fs.pipe(f"{top}/d/file", DATA), 2)
    measure("first_write", {}, lambda fs, top: fs.pipe(f"{top}/d/file", DATA), 1)
    if measure("missing", {}, lambda fs, top: fs.exists(f"{top}/a/b/c/d/file"), 0):
        raise SystemExit(f"{name} has found a missing file")
    columns = ["c3", "c11"]

    def read_columns(fs: Any, top: str) -> pandas.DataFrame:
        return pandas.read_parquet(f"{top}/d/table", columns=columns, filesystem=fs)

    for row, group_rows in (("parquet", GROUP_ROWS), ("large_parquet", 5 * GROUP_ROWS)):
        table, data = make_table(group_rows)
        if not measure(row, {"d/table": data}, read_columns, 1).equals(table[columns]):
            raise SystemExit(f"{name} has read the wrong columns")
    return counts


def measure_requests(direct_endpoint: str) -> dict[str, Any]:
    """Returns the keys of TARGETS, and all counts of both file systems."""
    port = urllib.parse.urlsplit(direct_endpoint).port or 80
    direct = fsspec.filesystem("s3", endpoint_url=direct_endpoint, use_listings_cache=False)
    with tempfile.TemporaryDirectory() as folder:
        make_tree(Path(folder))
        ours, peer = (count(fs, tls_proxy(port, LATENCY_MS), direct, Path(folder)) for fs in ("ragfs", "s3"))
    rows = {row: ours[row] | {f"s3fs_{unit}": value for unit, value in peer[row].items()} for row in ours}
    print_table("S3 requests and rounds", rows)
    return {
        "requests": rows,
        "put_requests_over_s3fs": round(ours["put"]["requests"] / peer["put"]["requests"], 3),
        **{f"{row}_requests": ours[row]["requests"] for row in ("pipe", "rm")},
        **{f"{row}_rounds": ours[row]["rounds"] for row in ("write", "parquet", "missing")},
    }
