"""Measures what commits and restores cost with either module, for `bench/run snapshots` and git_costs_test.py.

The calls are those of OpenViking, with default settings. `module` is the directory of a ragfs_python.
"""

import contextlib
import os
import re
import shutil
import statistics
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from harness.module_process import ModuleProcess
from harness.s3_proxy import Recorded, S3Proxy
from harness.s3_servers import KEY, SECRET

ACME = {"account_id": "acme"}
REQUEST = {"account": "acme", "branch": "main", "author_name": "N", "author_email": "n@e"}
FILES_PER_DIRECTORY = 25
CHUNK_BYTES = 1 << 20


def _counter(file: str, name: str) -> int:
    (value,) = re.findall(rf"^{name}:\s*(\d+)", Path("/proc/self", file).read_text(), re.MULTILINE)
    return int(value)


def _commit(client: Any) -> Any:
    return client.git_commit(**REQUEST, message="m")


@contextlib.contextmanager
def _account_lock(client: Any) -> Iterator[dict[str, str]]:
    """Yields the context of calls under the lock of the whole account."""
    lease = client.pathlock_acquire_tree(ACME, "/local/acme")
    yield {**ACME, "lease_ref": lease["lease_ref"]}
    client.pathlock_release(ACME, lease)


def _restore(client: Any, commit: str) -> Any:
    with _account_lock(client) as ctx:
        return client.git_restore(**REQUEST, source_commit=commit, ctx=ctx)


def _measured(client: Any, call: Any, *arguments: str) -> dict[str, Any]:
    """The result of the call, with its costs in all threads of the process."""
    cpu_s, read_bytes = time.process_time(), _counter("io", "rchar")
    result = call(client, *arguments)
    costs = {"cpu_s": time.process_time() - cpu_s, "read_bytes": _counter("io", "rchar") - read_bytes}
    return {**result, **costs, "peak_kib": _counter("status", "VmHWM")}


def _git_section(work: str, **storage: Any) -> dict[str, Any]:
    log = {"provider": "sqlite", "sqlite": {"path": f"{work}/log.db"}}
    return {"git": {"enabled": True, "snapshot": {"log": log}, **storage}}


def _name(number: int) -> str:
    return f"acme/resources/{number // FILES_PER_DIRECTORY}/{number}.md"


def _write_random(file: Path, size: int) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    with file.open("wb") as stream:
        for start in range(0, size, CHUNK_BYTES):
            stream.write(os.urandom(min(CHUNK_BYTES, size - start)))


def on_a_disk(
    module: Path, files: int, file_bytes: int, changes: int, has_symlink: bool = False, restores: bool = True
) -> dict[str, float]:
    """Commits all files, then `changes` times one changed file, and restores all files after their removal."""
    with tempfile.TemporaryDirectory() as work:
        root = Path(work, "root")
        for number in range(files):
            _write_random(root / _name(number), file_bytes)
            # After OpenViking 0.6.0, the index does not trust a file that was written in the second before a commit.
            os.utime(root / _name(number), (time.time() - 60,) * 2)
        if has_symlink:
            (root / _name(0)).with_name("link").symlink_to("0.md")
        sections = _git_section(work, local={"base_dir": f"{work}/store"})
        with ModuleProcess("localfs", {"local_dir": str(root)}, module, sections=sections) as process:
            process(_load_lender)
            last = first = process(_measured, _commit)
            later = []
            for number in range(changes):
                _write_random(root / _name(files - 1 - number), file_bytes)
                later.append(last := process(_measured, _commit))
                assert last["changed"] == 1, last
            costs = {"first_commit_cpu_s": first["cpu_s"]}
            for key in ("cpu_s", "read_bytes") if later else ():
                costs[f"commit_{key}"] = statistics.median(commit[key] for commit in later)
            if restores:
                shutil.rmtree(root / "acme/resources")
                process(_commit)
                last = process(_measured, _restore, first["commit_oid"])
                assert last["written"] == first["changed"], last["written"]
                costs["restore_cpu_s"] = last["cpu_s"]
            return {**costs, "peak_kib": last["peak_kib"]}


def _load_lender(client: Any) -> None:
    """Our module loads the bundled one at the first call, which is not a cost of a commit."""
    client.git_diff_text(before="", after="", fromfile="", tofile="")


def _write_and_commit(client: Any, files: int, data: bytes) -> Any:
    with _account_lock(client) as ctx:
        for number in range(files):
            if number % FILES_PER_DIRECTORY == 0:
                client.ensure_parent_dirs(f"/local/{_name(number)}", ctx=ctx)
            client.write(f"/local/{_name(number)}", data + b"%d" % number, ctx=ctx)
    return _commit(client)["commit_oid"]


def restore_requests(module: Path, store: str, prefix: str, files: int) -> list[Recorded]:
    """The S3 requests that restore changed files. The files and the repository are below `prefix` in the store."""

    def close_connection(request: Any, forward: Any) -> Any:
        """Upstream fails when MinIO resets a connection after a rejected PUT."""
        status, headers, body = forward(request)
        return status, {**headers, "connection": "close"}, body

    with tempfile.TemporaryDirectory() as work, S3Proxy(store, close_connection) as proxy:
        bucket = {"bucket": "tree", "region": "us-east-1", "endpoint": proxy.url}
        mount = {**bucket, "prefix": f"{prefix}/files", "access_key_id": KEY, "secret_access_key": SECRET}
        s3 = {**bucket, "prefix": f"{prefix}/git", "access_key": KEY, "secret_key": SECRET}
        with ModuleProcess("s3fs", mount, module, sections=_git_section(work, backend="s3", s3=s3)) as process:
            first = process(_write_and_commit, files, b"old")
            process(_write_and_commit, files, b"newer")
            proxy.requests.clear()
            assert process(_restore, first)["written"] == files
            # The polls of the epoch record depend on the time, and not on the restore.
            return [request for request in proxy.requests if not request.path.endswith(".ragfs-s3-epoch")]
