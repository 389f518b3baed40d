"""The scenarios of borrowing_test.py. Arguments: an empty directory, the scenario, OpenViking's package, MinIO."""

import asyncio
import gc
import json
import logging
import os
import stat
import subprocess
import sys
import threading
import time
import weakref
from pathlib import Path

from harness import stand_in
from harness.s3_deployed import send
from harness.s3_proxy import DENIED, Request, S3Proxy
from harness.s3_servers import KEY, SECRET

ROOT, SCENARIO, PACKAGE = Path(sys.argv[1]), sys.argv[2], sys.argv[3]
stand_in.install(PACKAGE)
import ragfs_python  # noqa: E402
from ragfs_python import _comparison  # noqa: E402


def new_client(provider="filesystem", **lock_settings):
    pathlock = {"provider": provider, **lock_settings}
    return ragfs_python.RAGFSBindingClient(config={"service_name": "s", "pathlock": pathlock})


def on_disk(**settings):
    client = new_client(**settings)
    (ROOT / "tree").mkdir(exist_ok=True)
    client.mount("localfs", "/local", {"local_dir": str(ROOT / "tree")})
    return client


def with_queue(client):
    client.mount("queuefs", "/queue", {"backend": "sqlite", "db_path": str(ROOT / "queue.db")})
    client.mkdir("/queue/q")
    return client


def on_s3(endpoint, **settings):
    return mount_s3(new_client(**settings), endpoint)


def mount_s3(client, endpoint):
    keys = {"access_key_id": KEY, "secret_access_key": SECRET}
    client.mount("s3fs", "/local", {"bucket": "tree", "region": "us-east-1", "endpoint": endpoint, **keys})
    return client


def error_of(call, *arguments, **keywords) -> str:
    try:
        result = call(*arguments, **keywords)
    except Exception as error:
        return f"{type(error).__name__}: {error}"
    raise AssertionError(f"{call.__name__}{arguments} returned {result!r}")


def under(lease):
    return {"lease_ref": lease["lease_ref"]}


def routing():
    client = with_queue(on_disk())
    assert stat.S_IMODE((ROOT / "queue.db").stat().st_mode) == 0o600
    client.write("/queue/q/enqueue", b"job")
    client.write("/local/queue/q/enqueue", b"file")
    assert client.read("/queue/q/size") == b"1" and client.read("/local/queue/q/enqueue") == b"file"
    assert [entry["name"] for entry in client.ls("/queue", sort_by="name", limit=5)] == ["q"]
    assert [entry["rel_path"] for entry in client.tree_directory("/queue", directories_only=True)] == ["q"]
    assert sorted(mount["path"] for mount in client.mounts()) == ["/local", "/queue"]
    assert sorted(mount["plugin"] for mount in client.get_stats()["mounts"]) == ["localfs", "queuefs"]
    assert client.get_stats("/queue")["stats"]["operations"]["write"]["count"] == 1
    assert [mount["path"] for mount in client._native.mounts()] == ["/local"], "the lender must serve the queue"
    series = [(metric["name"], *sorted(metric["labels"].items())) for metric in client.metrics()]
    assert len(series) == len(set(series)) and ("lock_active",) in series
    assert any(("plugin", "queuefs") in labels for labels in series)
    assert error_of(client.mount, "memfs", "/queue/", {}).startswith("AGFSMountPointExistsError")
    assert error_of(client.write, "/elsewhere/f", b"x").startswith("AGFSMountPointNotFoundError")
    assert error_of(client.write, "/local/../f", b"x").startswith("AGFSInvalidPathError")
    assert error_of(client.write, 1, b"x").startswith("TypeError")
    client.rm("/queue/q", True)
    client.unmount("/queue")
    assert error_of(client.ls, "/queue").startswith("AGFSMountPointNotFoundError")
    client.close()


def messages():
    client = with_queue(new_client())
    for _ in range(50):
        client.write("/queue/q/enqueue", b"message")
        client.write("/queue/q/ack", json.loads(client.read("/queue/q/dequeue"))["id"].encode())


def lock_sets():
    client, other = on_disk(), on_disk()
    client.write("/local/d/f", b"old")
    client.write("/local/e/f", b"other")
    lease = client.pathlock_acquire_tree(None, "/local/d")
    assert client._native.pathlock_observe()["active_locks"] == 0, "the lender must hold the lock"
    for writer in (client, other):
        for name, *arguments in (
            ("write", "/local/d/f", b"new"),
            ("write", "/local/d//f", b"new"),
            ("append", "/local/d/f", b"new"),
            ("create", "/local/d/g"),
            ("touch", "/local/d/g"),
            ("rm", "/local/d/f"),
            ("rm", "/local/d", True),
            ("mv", "/local/d", "/local/moved"),
            ("mv", "/local/e/f", "/local/d/g"),
            ("copy_within_mount", "/local/e/f", "/local/d/f"),
            ("write_context", "/local/d", None, "abstract"),
        ):
            assert error_of(getattr(writer, name), *arguments).startswith("LockAcquisitionError"), name
    assert [entry["name"] for entry in other.ls("/local/d")] == ["f"] and other.read("/local/d/f") == b"old"

    client.write("/local/d/f", b"new", ctx=under(lease))
    assert "does not cover" in error_of(client.write, "/local/dd", b"x", ctx=under(lease))
    assert "does not cover" in error_of(client.mv, "/local/d/f", "/local/e/g", ctx=under(lease))
    handoff = client.pathlock_to_handoff(None, lease)
    client.pathlock_handoff(None, lease)
    adopted = client.pathlock_adopt(None, handoff)
    client.write("/local/d/f", b"adopted", ctx=under(adopted))
    client.pathlock_release(None, adopted)
    assert "unknown pathlock lease" in error_of(client.write, "/local/d/f", b"x", ctx=under(adopted))
    assert other.read("/local/d/f") == b"adopted"
    for name, *arguments in (
        ("rm", "/local/missing/f"),
        ("rm", "/local/missing", True),
        ("append", "/local/missing/f", b"x"),
        ("mv", "/local/missing/f", "/local/missing/g"),
        ("copy_within_mount", "/local/absent", "/local/missing/g"),
    ):
        assert error_of(getattr(client, name), *arguments).startswith("AGFSNotFoundError"), name
        assert not (ROOT / "tree/missing").exists(), name
    other.rm("/local/d", True)


def dropped_client():
    """A client that outlives the interpreter can crash the process, because its threads run during exit()."""
    client = on_disk()
    client.write("/local/f", b"starts the thread that renews leases")
    native = weakref.ref(client._native)
    del client
    gc.collect()
    assert native() is None


def second_writer():
    if os.environ.get("IS_SECOND"):
        client = on_disk(provider="memory")
        print(error_of(client.write, "/local/f", b"second"))
        print(error_of(client.pathlock_acquire_exact, None, "/local/f"))
        assert client.pathlock_observe()["active_locks"] == 0
        return
    client = on_disk(provider="memory")
    client.write("/local/f", b"first")
    output = subprocess.check_output([sys.executable, *sys.argv], env={**os.environ, "IS_SECOND": "1"}, text=True)
    assert output.count("LockAcquisitionError") == 2 and client.read("/local/f") == b"first", output


def fork():
    client = with_queue(on_disk())
    client.write("/local/f", b"parent")
    if (child := os.fork()) == 0:
        assert "after fork()" in error_of(client.read, "/queue/q/size")
        assert client.read("/local/f") == b"parent" and client.metrics()
        if hasattr(ragfs_python._lender.load().RAGFSBindingClient, "write"):
            client.write("/local/f", b"child")
        else:
            assert "after fork()" in error_of(client.write, "/local/f", b"child")
            assert "after fork()" in error_of(on_disk().write, "/local/f", b"child")
        client.close()
        del client
        sys.exit(0)  # not os._exit(), because the destructors must not hang either
    assert os.waitpid(child, 0)[1] == 0
    client.write("/queue/q/enqueue", b"job")
    assert client.read("/queue/q/size") == b"1"


async def use_asynchronous_methods(client):
    await client.mkdir_async("/local/d")
    await client.ensure_parent_dirs_async("/local/d/e/f")
    assert await client.write_async("/local/d/f", memoryview(b"one\n"), 3, ctx={}) == "Written 4 bytes"
    assert await client.append_async("/local/d/f", b"two\n") == "Appended 4 bytes"
    assert await client.copy_within_mount_async("/local/d/f", "/local/d/g") == {"performed": True}
    await client.mv_async("/local/d/g", "/local/d/h")
    assert await client.cat_async("/local/d/h", offset=4) == b"two\n"
    assert (await client.stat_async("/local/d/h"))["size"] == 8
    assert [entry["name"] for entry in await client.ls_async("/local/d", sort_by="name")] == ["e", "f", "h"]
    assert len(await client.tree_directory_async("/local/d")) == 3
    assert len((await client.glob_directory_async("/local/d", "[fh]"))["entries"]) == 2
    assert (await client.grep_async(path="/local/d", pattern="two", recursive=True))["count"] == 2
    assert (await client.grep_files_async(paths=["/local/d/h"], pattern="two"))["count"] == 1
    await client.rm_async("/local/d/h", recursive=False, force=True, ctx={})
    await client.write_async("/queue/q/enqueue", b"job")
    assert await client.read_async("/queue/q/size") == b"1"
    lease = await client.pathlock_acquire_batch_async(None, [{"path": "/local/d/f", "kind": "exact"}])
    await client.write_async("/local/d/f", b"locked", ctx=under(lease))
    waiting = client.pathlock_acquire_batch_async(None, [{"path": "/local/d/f", "kind": "exact"}], 60.0)
    asyncio.ensure_future(waiting).cancel()
    await client.pathlock_release_async(None, lease)
    while (state := client.pathlock_observe())["active_locks"] or state["waiting_locks"]:  # a late grant is released
        await asyncio.sleep(0.01)
    lease = await client.pathlock_acquire_batch_async(None, [{"path": "/local/d/f", "kind": "exact"}], 60.0)
    await client.pathlock_release_async(None, lease)

    # A coroutine that needs no thread ends at its first step.
    for _ in range(1000):
        assert await client.read_async("/local/d/f") == b"locked"
        try:
            pending = asyncio.Task(client.read_async("/local/d/f"))
            await asyncio.sleep(0)
            if pending.done():
                break
        finally:
            await pending
    else:
        raise AssertionError("no hit was answered inline")

    # A cancelled write that has started raises only after it has ended.
    started, may_end, write = threading.Event(), threading.Event(), client._calls.write
    client._calls.write = lambda *arguments: (started.set(), may_end.wait(), write(*arguments))
    task = asyncio.ensure_future(client.write_async("/local/d/f", b"last"))
    await asyncio.to_thread(started.wait)
    task.cancel()
    assert (await asyncio.wait([task], timeout=0.1))[1] == {task}
    may_end.set()
    await asyncio.wait([task])
    assert task.cancelled() and client.read("/local/d/f") == b"last"


def asynchronous_methods():
    asyncio.run(use_asynchronous_methods(with_queue(on_disk())))


def result_keys():
    """The comparison's table holds exactly the keys of our results, and the installed lender has no others."""
    client = ragfs_python._native.Client(config={"service_name": "s"}, openviking_release=(0, 6, 0))
    client.mount("localfs", "/local", {"local_dir": str(ROOT)})

    def call(name, *arguments, **keywords):
        return getattr(client, name)(*arguments, **keywords)

    results = dict([*_comparison.file_calls(call, lambda _: True), *_comparison.lock_calls(call)])
    assert {name: _comparison.keys_of(result) for name, result in results.items()} == _comparison.RESULT_KEYS
    found = _comparison.compare(ragfs_python.RAGFSBindingClient, ragfs_python._lender.load().RAGFSBindingClient)
    assert found.locks == found.reads == found.storage == found.lock_gaps == found.read_gaps == [], found


def grant():
    endpoint = sys.argv[4]
    client = on_s3(endpoint)
    client.write("/local/d/f", b"old")
    assert client.stat("/local/d/f")["size"] == 3 and [entry["name"] for entry in client.ls("/local/d")] == ["f"]
    assert send(endpoint, Request("PUT", "/tree/d/f", {}, {}, b"outside"))[0] == 200
    lease = client.pathlock_acquire_exact(None, "/local/d/f")
    assert client.stat("/local/d/f")["size"] == 7 and client.read("/local/d/f") == b"outside"
    client.pathlock_release(None, lease)

    assert [entry["name"] for entry in client.ls("/local/d")] == ["f"]
    lease = client.pathlock_acquire_exact(None, "/local/d/new/deep/f")
    assert sorted(entry["name"] for entry in client.ls("/local/d")) == ["f", "new"]
    assert client.stat("/local/d/new/deep")["isDir"]
    client.pathlock_release(None, lease)


def expiry():
    expire_s, denies_renewal, may_answer = 5, threading.Event(), threading.Event()

    def delay(request, forward):
        if request.method == "PUT" and request.path.endswith("/slow"):
            may_answer.wait(expire_s)
        elif request.method == "PUT" and request.path.endswith("/stuck"):
            denies_renewal.set()
            may_answer.wait()
            return None
        elif denies_renewal.is_set() and "ovlock" in request.path:
            return 403, {}, b""
        status, headers, body = forward(request)
        return status, {**headers, "connection": "close"}, body

    with S3Proxy(sys.argv[4], delay) as proxy:
        client = on_s3(proxy.url, lock_expire_secs=expire_s)
        client.write("/local/d/slow", b"renewed while it waited")
        assert client.read("/local/d/slow") == b"renewed while it waited"
        lease = client.pathlock_acquire_tree(None, "/local/d")
        error = error_of(client.write, "/local/d/stuck", b"x", ctx=under(lease))
        assert "path lock" in error, error
        time.sleep(expire_s * 0.2)
        assert "lock" in error_of(client.write, "/local/d/late", b"x", ctx=under(lease))
        assert not any(path.endswith("/late") for method, path, _ in proxy.requests if method == "PUT")
        may_answer.set()


def failed_releases():
    """The last argument says how the store fails the DELETE of a lock file. The caller checks the warnings."""
    is_failing, has_failed, ended = threading.Event(), threading.Event(), threading.Event()

    def fail(request, forward):
        if not (is_failing.is_set() and request.method == "DELETE" and "ovlock" in request.path):
            status, headers, body = forward(request)
            return status, {**headers, "connection": "close"}, body
        has_failed.set()
        if sys.argv[5] == "silence":
            ended.wait()
        return DENIED

    def succeeds_despite_the_store(call, *arguments):
        has_failed.clear()
        is_failing.set()
        call(*arguments)
        is_failing.clear()
        assert has_failed.is_set(), call
        print("released", flush=True)

    os.dup2(sys.stdout.fileno(), sys.stderr.fileno())
    logging.basicConfig()
    with S3Proxy(sys.argv[4], fail) as proxy:
        client = on_s3(proxy.url)
        client.write("/local/releases/first", b"")
        lease = client.pathlock_acquire_tree(None, "/local/releases/tree")
        succeeds_despite_the_store(client.pathlock_release, None, lease)
        if sys.argv[5] == "silence":
            return ended.set()
        lease = client.pathlock_acquire_exact(None, "/local/releases/async")
        succeeds_despite_the_store(asyncio.run, client.pathlock_release_async(None, lease))
        if not client._routes.locks or client._routes.locks.client.has("pathlock_release_selected"):  # until 0.6.0
            lease = client.pathlock_acquire_exact(None, "/local/releases/selected")
            succeeds_despite_the_store(client.pathlock_release_selected, None, lease, lease["lock_paths"])
        succeeds_despite_the_store(client.write, "/local/releases/automatic", b"stored")
        assert client.read("/local/releases/automatic") == b"stored"
        assert "ValueError" in error_of(client.pathlock_release, None, {**lease, "lease_ref": "unknown"})

        if not os.environ["RAGFS_TEST_BORROW"]:  # only these rules know abandon
            client = ragfs_python._native.Client(config={"service_name": "s"}, openviking_release=(0, 6, 0))
            mount_s3(client, proxy.url)
        lease = client.pathlock_acquire_batch(None, [{"path": "/local/releases/parked", "kind": "tree"}])
        if "holder_id" in (handoff := client.pathlock_to_handoff(None, lease)):
            client.pathlock_handoff(None, lease)
            succeeds_despite_the_store(client.pathlock_abandon, None, handoff)


globals()[SCENARIO]()
print("done")
