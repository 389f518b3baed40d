"""The scenarios of `bench/run calls`. Each function runs once in a round, and each step that it times is a row."""

import asyncio
import json
import os
import threading
import time
from collections.abc import Callable, Iterator
from functools import cache, partial
from pathlib import Path
from typing import Any, NamedTuple

import agent_turn
from calls_sites import ACCOUNT, BASE, CTX, Site
from harness.openviking_environment import RELEASE

SIZES = {"1KB": 1000, "100KB": 100_000, "10MB": 10_000_000}
DIRECTORY_FILES = 100
WAITING_MESSAGES = 2000
PAUSE_S = 1.1  # longer than the cache trusts a local file without a check for new hard links
RARE = "rare words"  # one line of each directory and of each large file has them
NOT_TIMED = {
    "only at OpenViking's start or stop": "mount unmount close",
    "upstream only raises an error": "load_plugin unload_plugin digest",
    "upstream lacks it": "read_many stat_many list_with_abstracts write_context cache_stats cache_invalidate",
    "OpenViking 0.5.2 lacks it": "grep_files pathlock_abandon pathlock_handle_mode pathlock_reacquire_batch_async",
}


class Scenario(NamedTuple):
    name: str
    play: Callable[..., None]
    arguments: tuple[Any, ...] = ()
    writes: bool = False  # the ratio is that of `durability: none`
    cold: bool = False  # each round has a new process
    files: int = 0  # in the tree that it reads
    pause_s: float = 0  # all sites wait for this long before each round, and play once before the first pause


@cache
def text(size: int, words: str = "some words of a page about agents and their memory") -> bytes:
    """Lines that differ from each other. The size is exact unless that would split a character."""
    lines = "".join(f"{number} {words}\n" for number in range(size // len(words) + 1))
    return lines.encode()[:size].decode(errors="ignore").encode()


def write_directory(folder: Path) -> None:
    """Writes one directory of a tree: files of 100 bytes to 2 KB."""
    folder.mkdir(parents=True)
    for number in range(DIRECTORY_FILES):
        ending = f"\n{RARE}\n".encode() if number == DIRECTORY_FILES // 2 else b""
        (folder / f"f{number}.md").write_bytes(text(100 + 19 * number) + ending)


def write_sized_files(folder: Path) -> None:
    for name, size in SIZES.items():
        (folder / name).mkdir(parents=True)
        (folder / name / "file.md").write_bytes(text(size - len(RARE) - 2) + f"\n{RARE}\n".encode())


def repeats_of(site: Site, size: str) -> range:
    return range(max(1, site.repeats // 15) if size == "10MB" else site.repeats)


def read(site: Site, size: str) -> None:
    path = f"{BASE}/sized/{size}/file.md"
    assert len(site.time_again("", site.client.read, path, ctx=CTX)) == SIZES[size]
    site.time_again("cat", site.client.cat, path, ctx=CTX)
    site.time_again("range", site.client.read, path, SIZES[size] // 2, 400, ctx=CTX)
    site.time_again("stat", site.client.stat, path, ctx=CTX)


def cold_read(site: Site, size: str) -> None:
    site.client.stat(BASE, ctx=CTX)  # OpenViking has made other calls at its start
    assert len(site.time("", site.client.read, f"{BASE}/sized/{size}/file.md", ctx=CTX)) == SIZES[size]


def cold_calls(site: Site, method: str) -> None:
    """One call for each file of a directory."""
    call, paths = getattr(site.client, method), [f"{BASE}/tree100/d0/f{n}.md" for n in range(DIRECTORY_FILES)]
    site.client.stat(BASE, ctx=CTX)
    site.time("", lambda: [call(path, ctx=CTX) for path in paths])


def read_in_threads(site: Site) -> None:
    def work() -> None:
        for _ in range(20 * site.repeats):
            site.client.read(f"{BASE}/sized/1KB/file.md", ctx=CTX)

    def run() -> None:
        threads = [threading.Thread(target=work) for _ in range(2)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    site.time("", run)


def missing(site: Site) -> None:
    def attempt(call: Callable[..., Any]) -> None:
        try:
            call(f"{BASE}/sized/missing.md", ctx=CTX)
        except Exception as error:  # OpenViking defines the class
            assert "NotFound" in type(error).__name__, error
        else:
            raise AssertionError("a missing file was found")

    site.time_again("read", attempt, site.client.read)
    site.time_again("stat", attempt, site.client.stat)


def grep_file(site: Site, size: str) -> None:
    for step, pattern, ignore_case in (("", RARE, False), ("any_case", RARE, True), ("regex", r"ra\w+ w.rds$", False)):
        found = site.time_again(step, site.client.grep, f"{BASE}/sized/{size}", pattern, True, ignore_case, ctx=CTX)
        assert found["count"] == 1, found


def traverse(site: Site, kind: str, files: int) -> None:
    """Makes one call on a whole tree, and checks its result."""
    client, top = site.client, f"{BASE}/tree{files}"
    if kind == "ls":
        assert len(client.ls(f"{top}/d0", ctx=CTX)) == DIRECTORY_FILES
    elif kind == "tree":
        assert len(client.tree_directory(top, ctx=CTX)) >= files
    elif kind == "glob":
        assert len(client.glob_directory(top, "**/f7.md", ctx=CTX)["entries"]) == files // DIRECTORY_FILES
    elif kind == "glob_all":
        assert len(client.glob_directory(top, "**/*.md", ctx=CTX)["entries"]) >= files
    elif kind == "glob_page":
        assert len(client.glob_directory(top, "**/*.md", page_size=50, ctx=CTX)["entries"]) == 50
    else:
        assert client.grep(top, RARE, True, ctx=CTX)["count"] == files // DIRECTORY_FILES


def traverse_cold(site: Site, kind: str, files: int) -> None:
    site.client.stat(BASE, ctx=CTX)
    site.time("", traverse, site, kind, files)


def traverse_again(site: Site, kind: str, files: int) -> None:
    site.time_again("", traverse, site, kind, files)


def traverse_after_write(site: Site, kind: str, files: int) -> None:
    traverse(site, kind, files)
    for _ in range(site.repeats if files == DIRECTORY_FILES else 1):
        site.client.write(f"{BASE}/tree{files}/d0/f0.md", text(100), ctx=CTX)
        site.time("", traverse, site, kind, files)


def traverse_after_pause(site: Site, kind: str, files: int) -> None:
    traverse(site, kind, files)
    time.sleep(PAUSE_S)
    site.time("", traverse, site, kind, files)


def write_new(site: Site, size: str) -> None:
    directory, data = site.new_directory(), text(SIZES[size])
    for number in repeats_of(site, size):
        site.time("", site.client.write, f"{directory}/f{number}.md", data, ctx=CTX)
    site.client.rm(directory, True, ctx=CTX)


def rewrite(site: Site, size: str, timed: str) -> None:
    """Times the work on an existing file that is named `timed`."""
    client, directory, data = site.client, site.new_directory(), text(SIZES[size])
    path = f"{directory}/file.md"
    client.write(path, data, ctx=CTX)

    def append() -> None:
        lease = client.pathlock_acquire_exact(CTX, path)
        client.write(path, client.read(path, ctx=CTX) + b"a line\n", ctx=CTX | {"lease_ref": lease["lease_ref"]})
        client.pathlock_release(CTX, lease)

    for _ in repeats_of(site, size):
        if timed == "overwrite":
            site.time("", client.write, path, data, ctx=CTX)
        elif timed == "append":
            site.time("", append)
        elif timed == "write_in_lease":
            lease = client.pathlock_acquire_exact(CTX, path)
            site.time("", client.write, path, data, ctx=CTX | {"lease_ref": lease["lease_ref"]})
            client.pathlock_release(CTX, lease)
        else:
            client.write(path, data, ctx=CTX)
            site.time("", getattr(client, timed.removesuffix("_after_write")), path, ctx=CTX)
    client.rm(directory, True, ctx=CTX)


def write_after_pause(site: Site) -> None:
    """Overwrites a file of a session. The write takes its own path lock."""
    path = f"/local/{ACCOUNT}/user/default/sessions/paused/file.md"
    if site.plays == 0:
        site.client.ensure_parent_dirs(path, ctx=CTX)
    site.time_cpu("", site.client.write, path, text(SIZES["1KB"]), ctx=CTX)


def remove(site: Site, size: str) -> None:
    directory = site.new_directory()
    paths = [f"{directory}/f{number}.md" for number in repeats_of(site, size)]
    for path in paths:
        site.client.write(path, text(SIZES[size]), ctx=CTX)
    for path in paths:
        site.time("", site.client.rm, path, ctx=CTX)


def copy_and_move(site: Site, size: str) -> None:
    client, directory = site.client, site.new_directory()
    client.write(f"{directory}/source", text(SIZES[size]), ctx=CTX)
    for number in repeats_of(site, size):
        site.time("copy", client.copy_within_mount, f"{directory}/source", f"{directory}/copy{number}", ctx=CTX)
        site.time("mv", client.mv, f"{directory}/copy{number}", f"{directory}/moved{number}", ctx=CTX)
    client.rm(directory, True, ctx=CTX)


def entries(site: Site) -> None:
    client, directory = site.client, site.new_directory()
    for number in range(site.repeats):
        site.time("mkdir", client.mkdir, f"{directory}/d{number}", ctx=CTX)
        site.time("new_parents", client.ensure_parent_dirs, f"{directory}/d{number}/a/b/file", ctx=CTX)
        site.time("existing_parents", client.ensure_parent_dirs, f"{directory}/d{number}/a/b/file", ctx=CTX)
        site.time("create", client.create, f"{directory}/f{number}", ctx=CTX)
        site.time("touch", client.touch, f"{directory}/t{number}", ctx=CTX)
        site.time("chmod", client.chmod, f"{directory}/f{number}", 0o644, ctx=CTX)


def whole_directory(site: Site) -> None:
    client, directory = site.client, site.new_directory()
    for name in ("moved", "removed"):
        client.mkdir(f"{directory}/{name}", ctx=CTX)
        for number in range(min(DIRECTORY_FILES, 4 * site.repeats)):
            client.write(f"{directory}/{name}/f{number}.md", text(1000), ctx=CTX)
    site.time("mv", client.mv, f"{directory}/moved", f"{directory}/new", ctx=CTX)
    site.time("rm", client.rm, f"{directory}/removed", True, ctx=CTX)


def acquire(site: Site) -> None:
    client, directory = site.client, site.new_directory()
    files, trees = [f"{directory}/f{n}" for n in range(2)], [site.new_directory(), site.new_directory()]
    requests = [{"path": files[0], "kind": "exact"}, {"path": trees[0], "kind": "tree"}]
    loop = asyncio.new_event_loop()

    async def in_event_loop() -> Any:
        return await client.pathlock_acquire_batch_async(CTX, requests)

    acquisitions = {
        "exact": lambda: client.pathlock_acquire_exact(CTX, files[0]),
        "exact_batch": lambda: client.pathlock_acquire_exact_batch(CTX, files),
        "tree": lambda: client.pathlock_acquire_tree(CTX, trees[0]),
        "tree_batch": lambda: client.pathlock_acquire_tree_batch(CTX, trees),
        "exact_tree_batch": lambda: client.pathlock_acquire_exact_tree_batch(CTX, files, trees),
        "batch": lambda: client.pathlock_acquire_batch(CTX, requests),
        "batch_async": lambda: loop.run_until_complete(in_event_loop()),
    }
    for step, call in acquisitions.items():
        for _ in range(site.repeats):
            site.time(f"{step}.release", client.pathlock_release, CTX, site.time(step, call))
    loop.close()


def lease(site: Site) -> None:
    client, directory = site.client, site.new_directory()
    for _ in range(site.repeats):
        held = client.pathlock_acquire_exact_batch(CTX, [f"{directory}/a", f"{directory}/b"])
        assert site.time("is_locked", client.pathlock_is_locked, CTX, f"{directory}/a")
        site.time("observe", client.pathlock_observe, CTX)
        site.time("as_borrowed", client.pathlock_as_borrowed, CTX, held)
        site.time("refresh", client.pathlock_refresh, CTX, held)
        offer = site.time("to_handoff", client.pathlock_to_handoff, CTX, held)
        site.time("handoff", client.pathlock_handoff, CTX, held)
        held = site.time("adopt", client.pathlock_adopt, CTX, offer)
        site.time("release_selected", client.pathlock_release_selected, CTX, held, held["lock_paths"][:1])
        client.pathlock_release(CTX, held)
        assert not site.time("is_free", client.pathlock_is_locked, CTX, f"{directory}/a")


def queue(site: Site) -> None:
    client, name, message = site.client, f"/queue/q{os.getpid()}", json.dumps({"uri": "x" * 500}).encode()
    if name.rpartition("/")[2] not in {entry["name"] for entry in client.ls("/queue")}:
        client.mkdir(name)
        client.mkdir(f"{name}-empty")
        for _ in range(WAITING_MESSAGES):
            client.write(f"{name}/enqueue", message)
    for _ in range(site.repeats):
        site.time("enqueue", client.write, f"{name}/enqueue", message)
        site.time("peek", client.read, f"{name}/peek")
        taken = json.loads(site.time("dequeue", client.read, f"{name}/dequeue"))
        site.time("ack", client.write, f"{name}/ack", taken["id"].encode())
        assert int(site.time("size", client.read, f"{name}/size")) == WAITING_MESSAGES
        site.time("status", client.read, f"{name}/status")
        site.time("empty_dequeue", client.read, f"{name}-empty/dequeue")
    site.time("messages", client.read, f"{name}/messages")


def awaited(site: Site) -> None:
    """Calls from a coroutine. For a module without `*_async` methods, OpenViking sends the plain one to a thread."""
    path, directory = f"{BASE}/sized/1KB/file.md", site.new_directory()
    calls = {
        "read": (path,),
        "stat": (path,),
        "ls": (f"{BASE}/sized/1KB",),
        "write": (f"{directory}/file.md", text(1000)),
    }

    async def play() -> None:
        for method, arguments in calls.items():
            in_thread = partial(asyncio.to_thread, getattr(site.client, method))
            call: Callable[..., Any] = getattr(site.client, f"{method}_async", in_thread)
            await call(*arguments, ctx=CTX)
            for _ in range(site.repeats):
                with site.timed(method):
                    await call(*arguments, ctx=CTX)

    asyncio.run(play())


def status(site: Site) -> None:
    for method in "health", "mounts", "get_capabilities", "list_plugins", "get_plugins_info", "get_stats", "metrics":
        site.time_again(method, getattr(site.client, method))


def on_any_storage(large_tree: int) -> Iterator[Scenario]:
    for size in SIZES:
        yield Scenario(f"cold_read.{size}", cold_read, (size,), cold=True)
    yield Scenario("cold_reads", cold_calls, ("read",), cold=True, files=DIRECTORY_FILES)
    yield Scenario("cold_stats", cold_calls, ("stat",), cold=True, files=DIRECTORY_FILES)
    traversals = [("ls", DIRECTORY_FILES), ("glob_all", large_tree), ("glob_page", large_tree)]
    traversals += [(kind, files) for kind in ("tree", "glob", "grep") for files in (DIRECTORY_FILES, large_tree)]
    for kind, files in traversals:
        yield Scenario(f"cold_{kind}.{files}", traverse_cold, (kind, files), cold=True, files=files)
    for kind, files in traversals:
        yield Scenario(f"{kind}_again.{files}", traverse_again, (kind, files), files=files)
        yield Scenario(f"{kind}_after_write.{files}", traverse_after_write, (kind, files), files=files)
    for size in SIZES:
        yield Scenario(f"read.{size}", read, (size,))
        yield Scenario(f"grep_file.{size}", grep_file, (size,))
        yield Scenario(f"write_new.{size}", write_new, (size,), writes=True)
        for timed in ("overwrite", "append", "write_in_lease", "read_after_write"):
            yield Scenario(f"{timed}.{size}", rewrite, (size, timed), writes=True)
        yield Scenario(f"rm.{size}", remove, (size,), writes=True)
        yield Scenario(f"file.{size}", copy_and_move, (size,), writes=True)
    yield Scenario("stat_after_write", rewrite, ("1KB", "stat_after_write"), writes=True)
    yield Scenario("missing", missing)
    yield Scenario("entry", entries, writes=True)
    yield Scenario("directory", whole_directory, writes=True)
    yield Scenario("acquire", acquire, writes=True)
    yield Scenario("lease", lease, writes=True)
    yield Scenario("async", awaited, writes=True)


def on_s3_with_defaults() -> Iterator[Scenario]:
    yield Scenario("paused_write", write_after_pause, pause_s=agent_turn.PAUSE_S)


def on_a_disk(large_tree: int) -> Iterator[Scenario]:
    """Includes the calls that do not depend on the storage."""
    yield from on_any_storage(large_tree)
    for kind in ("tree", "glob", "grep"):
        yield Scenario(f"{kind}_after_pause.{large_tree}", traverse_after_pause, (kind, large_tree), files=large_tree)
    yield Scenario("read_in_threads", read_in_threads)
    if RELEASE <= (0, 5, 2):  # With later releases, both sides would run upstream's queues.
        yield Scenario("queue", queue, writes=True)
    yield Scenario("status", status)
