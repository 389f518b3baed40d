"""Exercises OpenViking's own package (VikingFS, locks, queues, metrics) on the given module and cache.

Arguments: an empty directory, and the fields of CacheConfig and AGFSConfig as JSON: {"cache": {"provider": ...,
"params": {...}}, "agfs": {...}}. Prints one line per check, then "done" or "failed".
"""

import asyncio
import json
import os
import sys
import time
import traceback
from pathlib import Path

from harness import upstream

WORK, SETTINGS = Path(sys.argv[1]), json.loads(sys.argv[2])
os.environ.update(HOME=str(WORK), OPENVIKING_CONFIG_FILE=str(WORK / "ov.conf"))
(WORK / "ov.conf").write_text(json.dumps({"storage": {"workspace": str(WORK)}}))
upstream.stub_missing_imports()

from openviking.metrics.datasources.ragfs import RagfsMetricDataSource  # noqa: E402
from openviking.storage.errors import LockAcquisitionError  # noqa: E402
from openviking.storage.queuefs.named_queue import NamedQueue  # noqa: E402
from openviking.storage.viking_fs import init_viking_fs  # noqa: E402
from openviking.utils.agfs_utils import RagfsBindingConfig, create_agfs_client  # noqa: E402
from openviking_cli.utils.config.agfs_config import AGFSConfig  # noqa: E402
from openviking_cli.utils.config.cache_config import CacheConfig  # noqa: E402
from openviking_cli.utils.config.git_config import GitConfig  # noqa: E402

BASE = "viking://resources/checked"
LOCKED = "/local/default/resources/locked"


def expect_eq(actual, expected) -> None:
    assert actual == expected, f"got {actual!r}, expected {expected!r}"


async def expect_error(kind, call):
    try:
        value = await call
    except kind as error:
        return error
    raise AssertionError(f"expected {kind.__name__}, got {value!r}")


class Checks:
    """Each method is one check. The checks run in order and depend on earlier ones."""

    def __init__(self, client):
        self.client, self.fs = client, init_viking_fs(agfs=client)
        self.raw = self.fs._async_agfs

    async def _names(self, uri: str, **options) -> list[str]:
        return [entry["name"] for entry in await self.fs.ls(uri, **options)]

    async def directories(self):
        await self.fs.mkdir(BASE)
        await self.fs.mkdir(BASE, exist_ok=True)
        await self.fs.mkdir(f"{BASE}/a/b/c")
        found = await self.fs.stat(BASE)
        expect_eq((found["name"], found["isDir"]), ("checked", True))
        await expect_error(Exception, self.fs.mkdir(BASE))

    async def contents(self):
        expect_eq(await self.fs.write(f"{BASE}/f.md", "wörd\nneedle one\n"), "Written 17 bytes")
        expect_eq(await self.fs.read(f"{BASE}/f.md"), "wörd\nneedle one\n".encode())
        expect_eq(await self.fs.read(f"{BASE}/f.md", 6, 6), b"needle")
        for data in (b"needle two\n", b"", os.urandom(2 << 20), b"needle two\n"):
            await self.fs.write(f"{BASE}/f.md", data)
            expect_eq(await self.fs.read(f"{BASE}/f.md") == data, True)
            expect_eq(await self.fs.read(f"{BASE}/f.md") == data, True)

    async def texts(self):
        await self.fs.write_file(f"{BASE}/new/deep/t.md", "1\n")
        await self.fs.append_file(f"{BASE}/new/deep/t.md", "2\n")
        expect_eq(await self.fs.read_file(f"{BASE}/new/deep/t.md"), "1\n2\n")
        expect_eq([await self.fs.exists(f"{BASE}/{name}") for name in ("new/deep/t.md", "none")], [True, False])
        await self.fs.write_file_bytes(f"{BASE}/new/b.bin", b"\0\1")
        expect_eq(await self.fs.read_file_bytes(f"{BASE}/new/b.bin"), b"\0\1")

    async def listings(self):
        expect_eq(sorted(await self._names(BASE)), ["a", "f.md", "new"])
        expect_eq(len(await self._names(BASE, offset=1, node_limit=1)), 1)
        expect_eq((await self._names(BASE, sort_by="name", sort_order="desc"))[-1], "f.md")
        await self.fs.write(f"{BASE}/.abstract.md", "hidden")
        expect_eq(".abstract.md" in await self._names(BASE), False)
        expect_eq(".abstract.md" in await self._names(BASE, show_all_hidden=True), True)

    async def trees(self):
        found = await self.fs.tree(BASE, node_limit=None, level_limit=None)
        expect_eq({"a/b/c", "new/deep/t.md", "f.md"} <= {entry["rel_path"] for entry in found}, True)
        found = await self.fs.tree(BASE, directories_only=True, level_limit=None)
        expect_eq({entry["rel_path"] for entry in found}, {"a", "a/b", "a/b/c", "new", "new/deep"})
        expect_eq(len(await self.fs.tree(BASE, node_limit=2)), 2)

    async def searches(self):
        await self.fs.write(f"{BASE}/a/b/g.md", "one\nNeedle\nthree\n")
        expect_eq([match["line"] for match in (await self.fs.grep(BASE, "needle"))["matches"]], [1])
        expect_eq(len((await self.fs.grep(BASE, "needle", case_insensitive=True))["matches"]), 2)
        match = (await self.fs.grep(BASE, "Needle", before_context=1, after_context=1))["matches"][0]
        around = match["before_context"] + match["after_context"]
        expect_eq([line["content"] for line in around], ["one", "three"])
        found = await self.fs.grep(BASE, "needle", case_insensitive=True, exclude_uri=f"{BASE}/a")
        expect_eq(len(found["matches"]), 1)

    async def patterns(self):
        found = (await self.fs.glob("**/*.md", BASE))["matches"]
        expect_eq(sorted(uri[len(BASE) + 1 :] for uri in found), ["a/b/g.md", "f.md", "new/deep/t.md"])
        expect_eq(len((await self.fs.glob("**/*.md", BASE, node_limit=1))["matches"]), 1)

    async def copies(self):
        await self.fs.cp(f"{BASE}/a", "viking://resources/copied", recursive=True)
        expect_eq(await self.fs.read("viking://resources/copied/b/g.md"), b"one\nNeedle\nthree\n")

    async def moves(self):
        await self.fs.mv("viking://resources/copied", "viking://resources/moved")
        expect_eq(await self.fs.exists("viking://resources/copied/b/g.md"), False)
        await self.fs.write("viking://resources/moved/b/g.md", "again")
        expect_eq(await self.fs.read("viking://resources/moved/b/g.md"), b"again")
        await self.fs.move_file(f"{BASE}/f.md", f"{BASE}/a/f2.md")
        expect_eq(await self.fs.read(f"{BASE}/a/f2.md"), b"needle two\n")

    async def removals(self):
        for _ in range(2):
            await self.fs.rm(f"{BASE}/a/f2.md")
        await self.fs.rm("viking://resources/moved", recursive=True)
        expect_eq(await self.fs.exists("viking://resources/moved"), False)
        await expect_error(Exception, self.fs.read("viking://resources/moved/b/g.md"))

    async def no_lock_file_is_left(self):
        expect_eq([path.name for path in (WORK / "data").rglob("*ovlock*")], [])

    async def temporary_trees(self):
        uri = self.fs.create_temp_uri()
        await self.fs.mkdir(uri)
        await self.fs.write_file(f"{uri}/s/y.md", "kept")
        await self.fs.persist_temp_tree(uri, "viking://resources/persisted")
        expect_eq(await self.fs.read("viking://resources/persisted/s/y.md"), b"kept")
        await self.fs.delete_temp(uri)

    async def locks(self):
        await self.fs.mkdir("viking://resources/locked")
        lease = await self.raw.pathlock_acquire_exact(f"{LOCKED}/f")
        expect_eq(await self.raw.pathlock_is_locked(f"{LOCKED}/f"), True)
        await expect_error(LockAcquisitionError, self.raw.pathlock_acquire_tree(LOCKED))
        start_time = time.monotonic()
        await expect_error(LockAcquisitionError, self.raw.pathlock_acquire_exact(f"{LOCKED}/f", 0.3))
        expect_eq(0.25 < time.monotonic() - start_time < 5, True)
        await expect_error(LockAcquisitionError, self.raw.write(f"{LOCKED}/f", b"x"))
        lease_ctx = {"account_id": "default", "lease_ref": lease["lease_ref"]}
        await self.raw.write(f"{LOCKED}/f", b"x", fs_ctx=lease_ctx)
        expect_eq(await self.raw.pathlock_refresh(lease), "refreshed")
        borrowed = await self.raw.pathlock_as_borrowed(lease)
        await expect_error(ValueError, self.raw.pathlock_release(borrowed))
        waiter = asyncio.create_task(self.raw.pathlock_acquire_exact(f"{LOCKED}/f", 10.0))
        await asyncio.sleep(0)
        await self.raw.pathlock_release(lease)
        await self.raw.pathlock_release(await waiter)
        expect_eq(await self.raw.pathlock_is_locked(f"{LOCKED}/f"), False)

    async def handoffs(self):
        lease = await self.raw.pathlock_acquire_tree(LOCKED)
        handoff = await self.raw.pathlock_to_handoff(lease)
        await self.raw.pathlock_handoff(lease)
        adopted = await self.raw.pathlock_adopt(handoff)
        await expect_error(LockAcquisitionError, self.raw.pathlock_adopt(handoff))
        await expect_error(ValueError, self.raw.pathlock_refresh(lease))
        await self.raw.pathlock_release(adopted)
        lease = await self.raw.pathlock_acquire_exact_tree_batch([f"{LOCKED}/q"], [f"{LOCKED}/d"])
        await self.raw.pathlock_release_selected(lease, lease["lock_paths"][:1])
        await self.raw.pathlock_release(lease)
        expect_eq((await self.raw.pathlock_observe())["active_locks"], 0)

    async def cancelled_waiters(self):
        lease = await self.raw.pathlock_acquire_exact(f"{LOCKED}/c")
        waiter = asyncio.create_task(self.raw.pathlock_acquire_exact(f"{LOCKED}/c", 1.0))
        await asyncio.sleep(0.05)
        waiter.cancel()
        await asyncio.gather(waiter, return_exceptions=True)
        await self.raw.pathlock_release(lease)
        await self.raw.pathlock_release(await self.raw.pathlock_acquire_exact(f"{LOCKED}/c", 10.0))

    async def concurrent_calls(self):
        async def write_and_read(number: int) -> None:
            await self.fs.write(f"{BASE}/c{number}.md", str(number))
            expect_eq(await self.fs.read(f"{BASE}/c{number}.md"), str(number).encode())

        await asyncio.gather(*[write_and_read(number) for number in range(50)])
        expect_eq(set(await asyncio.gather(*[self.fs.read(f"{BASE}/c7.md") for _ in range(200)])), {b"7"})

    async def queues(self):
        queue = NamedQueue(self.client, "/queue", "checked")
        for number in (1, 2):
            await queue.enqueue({"number": number})
        expect_eq(await queue.size(), 2)
        expect_eq(bool(await queue.peek()), True)
        message = await queue.dequeue_raw()
        await queue.ack(message["id"])
        expect_eq(len(await queue.snapshot()), 1)
        expect_eq(await queue._read_backend_status() is not None, True)
        await queue.clear()
        expect_eq(await queue.size(), 0)

    async def metrics(self):
        expect_eq(self.client.health()["status"], "healthy")
        expect_eq(self.client.get_stats("/local")["stats"]["operations"]["read"]["count"] > 0, True)
        service = type("Service", (), {"_agfs_client": self.client})
        metrics = RagfsMetricDataSource(service=service).read_metrics()
        expect_eq((metrics.ok, len(metrics.value) > 20), (True, True))

    async def snapshots(self):
        first = await self.fs.commit(message="one", paths=[BASE])
        expect_eq(first["result"], "created")
        await self.fs.write(f"{BASE}/c1.md", "changed")
        expect_eq((await self.fs.commit(message="two", paths=[BASE]))["result"], "created")
        expect_eq(len(await self.fs.log()), 2)
        expect_eq((await self.fs.show(first["commit_oid"]))["message"], "one")

    async def closing(self):
        self.client.close()


async def main() -> bool:
    cache_options = {"cachefs": {"backend": "cache"}} if "cache" in SETTINGS else {}
    agfs = AGFSConfig(path=str(WORK / "data"), backend="local", **cache_options, **SETTINGS.get("agfs", {}))
    cache = CacheConfig(**SETTINGS["cache"]) if "cache" in SETTINGS else None
    config = RagfsBindingConfig(agfs=agfs, cache=cache, service_name="checked")
    checks = Checks(create_agfs_client(config, git_config=GitConfig(enabled=True)))
    all_passed = True
    for name in [name for name in vars(Checks) if not name.startswith("_")]:
        try:
            await getattr(checks, name)()
            print("ok", name, flush=True)
        except BaseException:
            all_passed = False
            print("FAILED", name, traceback.format_exc()[-1500:], flush=True)
    return all_passed


passed = asyncio.run(main())
print("module", sys.modules["ragfs_python"].__file__)
print("done" if passed else "failed", flush=True)
os._exit(0)  # the package has threads of its own
