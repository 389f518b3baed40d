"""Scenarios of snapshot_guards_test.py. Arguments: the name of a function, a directory, and its arguments as JSON."""

import contextlib
import errno
import fcntl
import itertools
import json
import os
import shutil
import signal
import sys
import threading
import time
import zlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.git_client import AUTHOR, MAIN, RAGFSBindingClient, failure, open_client, put
from harness.support import wait_until
from ragfs_python import _lender, _snapshot_copy, _snapshot_repository, _snapshot_restore, _snapshots  # isort: skip
from ragfs_python._snapshot_restore import blob_id

WORK = Path(sys.argv[2])
ROOT, REPOSITORY = WORK / "root", WORK / "store/acme"
GIT = {"enabled": True, "local": {"base_dir": str(REPOSITORY.parent)}, "snapshot": {"log": {"provider": "none"}}}
OLD_TEMP, LOCK = ".ragfs-tmp-0123abcd-00000001-0123456789abcdef", ".ragfs-tmp-00000000-00000000-0000000000000000"
ACME = {"account_id": "acme"}
ROOT.mkdir(exist_ok=True)
if os.environ.get("NEXT_LENDER"):
    import next_lender

    next_lender.install()


def local_client(**sections):
    return open_client(GIT, str(ROOT), **sections)


def mounted(plugin: str, parameters: dict):
    client = RAGFSBindingClient(config={"service_name": "s", "git": GIT})
    client.mount(plugin, "/local", parameters)
    return client


def upstreams_client():
    client = _lender.LenderClient({"service_name": "s", "git": GIT})
    client.call("mount", "localfs", "/local", {"local_dir": str(ROOT)})
    return client


def snapshot(client, files: dict | None = None, **options) -> str:
    for path, data in (files or {}).items():
        put(client, path, data)
    return client.git_commit(**{**AUTHOR, "message": "m", **options})["commit_oid"]


def stored(client, commit: str = "main") -> dict:
    """The files of a commit in the directory d."""
    paths = [path for path, _ in client.git_diff_paths(account="acme", head=commit, paths=["d"])]
    return {path: client.git_show(account="acme", target_ref=commit, path=path)["bytes"] for path in paths}


def read(client, path: str) -> bytes:
    return client.read(f"/local/acme/{path}", ctx=ACME)


def check_round_trip(client, data: bytes) -> None:
    first = snapshot(client, {"d/f": data})
    assert stored(client)["d/f"] == data
    snapshot(client, {"d/f": b"later", "d/new": b"later"})
    assert client.git_restore(**AUTHOR, source_commit=first)["deleted_paths"] == ["d/new"]
    assert read(client, "d/f") == data
    assert not list(REPOSITORY.glob("ragfs-staging-*"))


def files_change_during_commits():
    client, stop = local_client(), threading.Event()
    versions = [bytes([letter]) * 20_000 for letter in b"abc"]
    put(client, "d/kept", versions[0])

    def change(name: str):
        for data in itertools.takewhile(lambda _: not stop.is_set(), itertools.cycle(versions)):
            put(client, "d/kept" if name == "kept" else f"d/{name}/f", data)
            if name != "kept":
                client.rm(f"/local/acme/d/{name}", True)

    with ThreadPoolExecutor() as pool:
        writers = [pool.submit(change, name) for name in ("kept", "gone")]
        try:
            commits = {snapshot(client) for _ in range(60)}
        finally:
            stop.set()
    assert [writer.result() for writer in writers] and len(commits) > 1
    for commit in commits:
        files = stored(client, commit)
        assert files.keys() - {"d/gone/f"} == {"d/kept"} and all(data in versions for data in files.values()), [*files]


def own_files_are_neither_stored_nor_restored():
    client = local_client()
    first = snapshot(client, {"d/f": b"1"})
    own = [ROOT / "acme/d" / name for name in (OLD_TEMP, LOCK)]
    for file in own:
        file.write_bytes(b"in use")
    snapshot(client, {"d/f": b"22"})
    assert stored(client) == {"d/f": b"22"}

    polluted = upstreams_client().call("git_commit", **AUTHOR, message="by upstream's module")["commit_oid"]
    assert len(stored(client)) == 3
    assert client.git_restore(**AUTHOR, source_commit=first, dry_run=True)["diff"]["to_delete"] == []
    assert client.git_restore(**AUTHOR, source_commit=first)["deleted_paths"] == []
    for file in own:
        file.unlink()
    assert client.git_restore(**AUTHOR, source_commit=polluted)["written_paths"] == ["d/f"]
    assert os.listdir(ROOT / "acme/d") == ["f"]


def links_do_not_lead_out_of_the_mount():
    client = local_client()
    first = snapshot(client, {"d/f": b"inside"})
    (WORK / "outside").mkdir()
    (WORK / "outside/secret").write_bytes(b"outside")
    link = ROOT / "acme/d/link"
    for target, named in (("outside/secret", "d/link"), ("outside", "d/link/secret")):
        link.symlink_to(WORK / target)
        for paths in (None, ["d"], [named]):
            assert "d/link" in str(failure(client.git_commit, **AUTHOR, message="m", paths=paths))
        link.unlink()
    assert client.git_log(**MAIN)[0]["oid"] == first

    # An excluded link or FIFO stops no commit, and a copy enters no link to a directory.
    link.symlink_to(WORK / "outside/secret")
    os.mkfifo(ROOT / "acme/d/fifo")
    (ROOT / "acme/d/loop").symlink_to(".")
    (ROOT / "acme/d/alias").symlink_to("f")
    put(client, ".ovgitignore", b"link\nfifo\n")
    result = client.git_commit(**AUTHOR, message="m")
    assert stored(client) == {"d/alias": b"inside", "d/f": b"inside"} and result["ignored"] == 2
    assert not list(REPOSITORY.glob(f"objects/*/{blob_id(b'outside')[2:]}"))


def only_a_link_that_the_lender_misreads_needs_a_copy():
    client, copies = local_client(), []
    commit_copy = _snapshots.commit_copy
    _snapshots.commit_copy = lambda *arguments: copies.append(1) or commit_copy(*arguments)
    put(client, "d/f", b"1")
    put(client, "e/g", b"22")
    for name, target in {"sibling": "f", "absolute": ROOT / "acme/e/g", "broken": "missing"}.items():
        (ROOT / "acme/d" / name).symlink_to(target)
    expected = {"d/f": b"1", "d/sibling": b"1", "d/absolute": b"22"}
    snapshot(client)
    assert stored(client) == expected and not copies
    (ROOT / "acme/d/directory").symlink_to("../e")
    for data in (b"22", b"33"):  # The second has the size and the time of the first.
        (ROOT / "acme/e/g").write_bytes(data)
        os.utime(ROOT / "acme/e/g", (1, 1))
        snapshot(client)
        upstream = upstreams_client()
        upstream.call("git_commit", **{**AUTHOR, "branch": f"b{data.decode()}"}, message="m")
        upstream.close()
        assert stored(client) == stored(client, f"b{data.decode()}") and not copies
        assert stored(client).get("d/directory/g", data) == data
    (ROOT / "acme/e/back").symlink_to("../d")
    snapshot(client)
    assert stored(client) == expected | {"d/absolute": b"33"} and copies


def a_restore_changes_no_file_through_a_link():
    client, account = local_client(), ROOT / "acme"

    def link(name: str, target: str) -> None:
        (account / name).unlink(missing_ok=True)
        (account / name).symlink_to(target)

    def restore(first: str, *changed: str, **options) -> dict:
        """Only later lenders enter a link to a directory by themselves, so the paths below it are named."""
        snapshot(client)
        snapshot(client, paths=changed)
        assert client.git_restore(**AUTHOR, source_commit=first, **options)["result"] == "applied"
        paths = [path for path in account.rglob("*") if path.is_symlink() or not path.is_dir()]
        tree = {str(at.relative_to(account)): os.readlink(at) if at.is_symlink() else at.read_bytes() for at in paths}
        client.rm("/local/acme", True)
        return tree

    # A new link to a directory goes, whether its target is restored or not.
    for options, others in (({}, {}), ({"project_dir": "d"}, {"e/new": b"n"})):
        first = snapshot(client, {"e/kept": b"k", "d/f": b"f"})
        link("d/link", "../e")
        put(client, "e/new", b"n")
        assert restore(first, "d/link/kept", "d/link/new", **options) == {"e/kept": b"k", "d/f": b"f", **others}

    # A directory was renamed, and has left a link.
    for data in (b"a", b"edited"):
        first = snapshot(client, {"old/a": b"a", "old/same": b"s"})
        client.mv("/local/acme/old", "/local/acme/new")
        link("old", "new")
        put(client, "new/a", data)
        assert restore(first, "old/a", "old/same") == {"old/a": b"a", "old/same": b"s"}

    # The same for a file, whose link is broken after the removal of the new name.
    first = snapshot(client, {"old": b"a"})
    client.mv("/local/acme/old", "/local/acme/new")
    link("old", "new")
    assert restore(first, "old") == {"old": b"a"}

    # One link has another target. The other one still shows the right bytes, and so stays.
    for path in ("v1", "v2"):
        put(client, path, path.encode())
    link("current", "v1")
    link("first", "v1")
    first = snapshot(client)
    link("current", "v2")
    put(client, "v1", b"edited")
    assert restore(first, "current") == {"current": b"v1", "first": "v1", "v1": b"v1", "v2": b"v2"}

    # A file has become a link that leaves the restored directory.
    first = snapshot(client, {"d/f": b"f", "e/other": b"other"})
    link("d/f", "../e/other")
    assert restore(first, "d/f", project_dir="d") == {"d/f": b"f", "e/other": b"other"}


def the_paths_of_a_commit_are_trimmed():
    client = local_client()
    for data, path in ((b"1", "d "), (b"22", "d/f ")):
        snapshot(client, {"d/f": data}, paths=[path])
        assert stored(client) == {"d/f": data}


def edit_keeping_size_and_time(file: Path, data: bytes) -> None:
    before = file.stat()
    assert before.st_size == len(data)
    file.write_bytes(data)
    os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))


def a_change_that_keeps_size_and_time_is_committed():
    client, account = local_client(), ROOT / "acme"
    for path in ("d/f", "d/sub/f", "other/f", "target"):
        put(client, path, b"0" if path != "other/f" else b"x")
        os.utime(account / path, (1e9, 1e9))
    (account / "d/link").symlink_to("../target")
    snapshot(client)

    def check(path: str, data: bytes, **options):
        snapshot(client, **options)
        assert stored(client, options.get("branch", "main"))[path] == data, (path, data)

    edit_keeping_size_and_time(account / "d/f", b"1")
    check("d/f", b"1")
    edit_keeping_size_and_time(account / "target", b"2")
    check("d/link", b"2", paths=["d"])
    # The rename of a directory keeps even the ctime of its files.
    (account / "d/sub").rename(account / "old")
    (account / "other").rename(account / "d/sub")
    check("d/sub/f", b"x")

    # Neither a commit of other paths nor one to another branch may hide the change.
    edit_keeping_size_and_time(account / "d/f", b"3")
    snapshot(client, paths=["old"])
    check("d/f", b"3")
    edit_keeping_size_and_time(account / "d/f", b"4")
    check("d/f", b"4", branch="side/one")
    check("d/f", b"4")

    # Upstream's module has indexed a time that we have never seen.
    os.utime(account / "d/f", (2e8, 2e8))
    upstreams_client().call("git_commit", **AUTHOR, message="m")
    edit_keeping_size_and_time(account / "d/f", b"5")
    check("d/f", b"5")
    for number, record in enumerate((None, b"{trunc")):
        edit_keeping_size_and_time(account / "d/f", b"%d" % number)
        file = REPOSITORY / "index/.ragfs-stamps"
        file.write_bytes(record) if record else file.unlink()
        check("d/f", b"%d" % number)

    # The index has a time that was in the future when it was saved. The lender trusts it after the next save.
    soon_ns = time.time_ns() + 500_000_000
    os.utime(account / "d/f", ns=(soon_ns, soon_ns))
    snapshot(client)
    assert wait_until(lambda: time.time_ns() > soon_ns)
    edit_keeping_size_and_time(account / "d/f", b"6")
    check("d/f", b"6", branch="side/one")
    snapshot(client, {"old/f": b"new"}, paths=["old"])
    check("d/f", b"6")


def an_encrypted_file_without_bytes_is_stored_as_empty():
    client = local_client(encryption={"root_key": bytes(range(32)), "provider_type": 1})
    snapshot(client, {"d/f": b"classified"})
    os.truncate(ROOT / "acme/d/f", 0)
    assert failure(client.read, path="/local/acme/d/f", ctx={**ACME, "bypass_cache": "true"})
    snapshot(client)
    assert stored(client) == {"d/f": b""}


def an_existing_repository_is_closed_to_other_users():
    client = local_client()
    put(client, "d/f")
    upstreams_client().call("git_commit", **AUTHOR, message="m")
    REPOSITORY.chmod(0o755)
    snapshot(client)
    assert REPOSITORY.stat().st_mode & 0o777 == 0o700


def an_unknown_format_is_not_repaired():
    client = local_client()
    first, second = (snapshot(client, {"d/f": data}) for data in (b"1", b"22"))
    head, ref = REPOSITORY / "objects" / second[:2] / second[2:], REPOSITORY / "refs/heads/main"

    def files() -> dict:
        return {file: file.read_bytes() for file in [*REPOSITORY.glob("objects/*/*"), ref]}

    def check_untouched():
        (REPOSITORY / "ragfs-synced").unlink()  # All objects are then checked.
        (REPOSITORY / "ragfs-pending").write_text(json.dumps({"refs/heads/main": first}))
        before = files()
        with contextlib.suppress(Exception):  # Only a later lender could read it.
            client.git_log(**MAIN)
        assert files() == before and not (REPOSITORY / "ragfs-pending").exists()

    original = head.read_bytes()
    for later in (b"\x28\xb5\x2f\xfd" + original, b"\0\0\0\2" + original, zlib.compress(b"v2 commit")):
        head.write_bytes(later)
        check_untouched()
    head.write_bytes(original)
    ref.write_text("ab" * 32 + "\n")
    check_untouched()
    ref.write_text(second + "\n")
    (REPOSITORY / "objects/v2").mkdir()
    head.rename(REPOSITORY / "objects/v2" / second)
    check_untouched()


def a_restore_asks_the_lender_for_an_object_of_an_unknown_format():
    _snapshot_repository.LocalRepository.read_object = lambda *_: None
    check_round_trip(local_client(), b"through git_show")


def a_restore_writes_no_damaged_object():
    client = local_client()
    first = snapshot(client, {"d/f": b"1", "d/g": b"sound"})
    snapshot(client, {"d/f": b"22", "d/g": b"22"})
    (REPOSITORY / "objects" / blob_id(b"1")[:2] / blob_id(b"1")[2:]).write_bytes(zlib.compress(b"blob 1\0X"))
    report = vars(failure(client.git_restore, **AUTHOR, source_commit=first))
    assert [path for path, _ in report["failed_writes"]] == ["d/f"] and report["written_paths"] == ["d/g"], report
    assert (read(client, "d/f"), read(client, "d/g")) == (b"22", b"sound")


def a_restore_goes_on_after_an_error_that_follows_the_move_of_its_branch():
    def fail(_):
        raise OSError(errno.ENOSPC, "No space left on device")

    client = local_client()
    first, _ = (snapshot(client, {"d/f": data}) for data in (b"1", b"22"))
    _snapshot_repository.LocalRepository._finish = fail
    assert client.git_restore(**AUTHOR, source_commit=first)["written_paths"] == ["d/f"] and read(client, "d/f") == b"1"


def a_restore_of_many_files_reports_only_the_one_that_fails():
    client, files = local_client(), {f"d/{number // 50}/{number:03}": b"%d" % number for number in range(140)}
    for path, data in files.items():
        (ROOT / "acme" / path).parent.mkdir(parents=True, exist_ok=True)
        (ROOT / "acme" / path).write_bytes(data)
    first = snapshot(client)
    client.rm("/local/acme/d", True)
    snapshot(client)
    put(client, "d/1/070/obstacle")
    lease = client.pathlock_acquire_tree(ACME, "/local/acme")
    ctx = {**ACME, "lease_ref": lease["lease_ref"]}
    report = vars(failure(client.git_restore, **AUTHOR, source_commit=first, ctx=ctx))
    del files["d/1/070"]
    assert [path for path, _ in report["failed_writes"]] == ["d/1/070"] and report["written_paths"] == [*files]
    assert all(read(client, path) == data for path, data in files.items())


def a_lease_for_other_paths_does_not_move_the_branch():
    client = local_client()
    first, _ = (snapshot(client, {"d/f": data, "e/f": data}) for data in (b"1", b"22"))
    ctx = {**ACME, "lease_ref": client.pathlock_acquire_tree(ACME, "/local/acme/e")["lease_ref"]}
    assert "does not cover" in str(failure(client.git_restore, **AUTHOR, source_commit=first, ctx=ctx))
    assert stored(client) == {"d/f": b"22"} and read(client, "e/f") == b"22"
    result = client.git_restore(**AUTHOR, source_commit=first, project_dir="e", ctx=ctx)
    assert result["written_paths"] == ["e/f"] and read(client, "e/f") == b"1"


def a_copy_refuses_only_the_names_that_the_lender_trims():
    client = mounted("memfs", {})
    first, _ = (snapshot(client, {"d/f\x1f": data}) for data in (b"1", b"22"))
    client.git_restore(**AUTHOR, source_commit=first)
    assert read(client, "d/f\x1f") == b"1"
    put(client, "d/g\u3000/")
    assert "'/local/acme/d/g\\u3000' in a snapshot" in str(failure(snapshot, client=client))


def a_restore_takes_borrowed_locks():
    client, batches = local_client(), []
    first, _ = (snapshot(client, {"d/f": data, "d/g": data}) for data in (b"1", b"22"))
    lender = client._routes.locks.client
    call = lender.call

    def record(name, *arguments, **keywords):
        if name == "pathlock_acquire_batch":
            batches.append([request["path"] for request in arguments[1]])
        return call(name, *arguments, **keywords)

    lender.call = record
    client.git_restore(**AUTHOR, source_commit=first)
    assert read(client, "d/f") == b"1" and batches == [["/local/acme/d/f", "/local/acme/d/g"]], batches


def a_restore_keeps_its_emptied_project_dir():
    client = local_client()
    first = snapshot(client, {"d/project/unchanged": b"1"})
    snapshot(client, {"d/project/sub/f": b"1"})
    client.rm("/local/acme/d/project/unchanged")
    result = client.git_restore(**AUTHOR, source_commit=first, project_dir="d/project")
    assert result["deleted_paths"] == ["d/project/sub/f"] and os.listdir(ROOT / "acme/d/project") == []


def a_restore_needs_space_only_for_its_files():
    client, files = local_client(), {f"d/{number}": os.urandom(200_000) for number in range(60)}
    first = snapshot(client, files)
    client.rm("/local/acme/d", True)
    snapshot(client)
    (WORK / "filler").write_bytes(bytes(shutil.disk_usage(WORK).free - 16_000_000))
    assert client.git_restore(**AUTHOR, source_commit=first)["written"] == len(files)
    assert all((ROOT / "acme" / path).read_bytes() == data for path, data in files.items())


def a_thread_restores_after_the_main_thread_has_returned():
    client, files = local_client(), {f"d/{number}": b"old" for number in range(9)}
    first = snapshot(client, files)
    snapshot(client, dict.fromkeys(files, b"newer"))

    def restore():
        threading.main_thread().join()
        client.git_restore(**AUTHOR, source_commit=first)

    threading.Thread(target=restore).start()


def a_request_without_an_answer_stops_no_other_thread(s3: dict):
    """The test's proxy creates the file `held` when it holds a request, and answers when `served` exists."""
    client = open_client({"backend": "s3", "s3": s3}, str(ROOT))
    (WORK / "started").touch()
    first = snapshot(client, {"d/f": b"1"})
    (ROOT / "acme/d/loop").symlink_to(".")  # The next commit needs a copy.
    snapshot(client, {"d/f": b"22"})
    (WORK / "restoring").touch()
    with ThreadPoolExecutor() as pool:
        restore = pool.submit(client.git_restore, **AUTHOR, source_commit=first)
        assert wait_until((WORK / "held").exists) and read(client, "d/f") == b"22" and not restore.done()
        (WORK / "served").touch()
    assert restore.result()["written_paths"] == ["d/f"] and read(client, "d/f") == b"1"


def only_the_start_connects_to_the_database_of_the_history():
    providers = []
    construct = _lender.LenderClient.__init__

    def without_server(self, config, *rest):
        log = config["git"]["snapshot"]["log"]
        providers.append(log["provider"])
        log["provider"] = "none"
        construct(self, config, *rest)

    _lender.LenderClient.__init__ = without_server
    client = open_client({**GIT, "snapshot": {"log": {"provider": "postgres"}}}, str(ROOT))
    assert providers == ["postgres"] * 2
    check_round_trip(client, b"read by the lender")
    assert len(providers) == 2
    (ROOT / "acme/d/loop").symlink_to(".")
    check_round_trip(client, b"copied")
    assert set(providers[2:]) == {"none"}


def mounts_that_the_lender_cannot_read():
    check_round_trip(mounted("memfs", {}), b"in memory")
    check_round_trip(mounted("sqlfs", {"db_path": str(WORK / "files.db")}), bytes(range(256)) * 16_000)


def keys_that_only_ragfs_knows():
    old, new = bytes(range(32)), bytes(range(1, 33))
    (WORK / "keys").write_text(old.hex())
    check_round_trip(local_client(), b"under the old key")
    (WORK / "keys").write_text(f"{new.hex()}\n{old.hex()}\n")
    client = local_client()
    snapshot(client, {"d/g": b"under the new key"})
    assert stored(client) == {"d/f": b"under the old key", "d/g": b"under the new key"}
    assert (ROOT / "acme/d/f").read_bytes().startswith(b"OVE1")


def each_commit_has_the_latest_bytes(mount: dict):
    client = open_client(GIT, mount)
    for number in range(3):
        snapshot(client, {"d/f": b"%d" % number})
        assert stored(client) == {"d/f": b"%d" % number}
    check_round_trip(client, b"restored")


def commit(message: str):
    snapshot(
        local_client(), {f"d/{number}": message.encode() * 5000 + bytes(number) for number in range(9)}, message=message
    )


def commit_without_syncs(message: str):
    """Dies at the worst moment: the new ref has reached the disk, but the objects have not."""

    def die(_):
        os.fsync(os.open(REPOSITORY / "refs/heads/main", os.O_RDONLY))
        print("done", flush=True)
        os._exit(0)

    _snapshot_repository.LocalRepository._sync = die
    commit(message)


def has_history(messages: list):
    client = local_client()
    history = client.git_log(**MAIN)
    assert [entry["message"] for entry in history] == messages, history
    for entry in history:
        expected = {f"d/{number}": entry["message"].encode() * 5000 + bytes(number) for number in range(9)}
        assert stored(client, entry["oid"]) == expected


def a_commit_replaces_a_truncated_object():
    client = local_client()
    damages = {
        b"in the first commit": lambda stored: stored[:-5],
        b"empty": lambda stored: b"",
        b"one byte": lambda stored: stored[:1],
        b"only zeros": lambda stored: bytes(len(stored)),
        os.urandom(9000): lambda stored: stored[:4096].ljust(len(stored), b"\0"),
    }
    for data, damage in damages.items():
        file = REPOSITORY / "objects" / blob_id(data)[:2] / blob_id(data)[2:]
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(damage(zlib.compress(b"blob %d\0%b" % (len(data), data))))
        snapshot(client, {"d/f": data})
        assert stored(client) == {"d/f": data}


def a_failed_sync_does_not_move_the_branch():
    def fail(_):
        raise OSError(errno.EIO, "Input/output error")

    client = local_client()
    first, second = (snapshot(client, {"d/f": data}) for data in (b"1", b"22"))
    put(client, "d/f", b"333")
    repository = _snapshot_repository.LocalRepository
    for method, arguments in ((client.git_commit, {"message": "m"}), (client.git_restore, {"source_commit": first})):
        sync, repository._sync = repository._sync, fail
        assert "cannot sync" in str(failure(method, **AUTHOR, **arguments))
        repository._sync = sync
        assert client.git_log(**MAIN)[0]["oid"] == second and read(client, "d/f") == b"333"
    snapshot(client)
    assert stored(client) == {"d/f": b"333"} and len(client.git_log(**MAIN)) == 3


def a_commit_waits_for_the_lock_of_the_repository():
    """Release 0.8 takes the same lock."""
    client = local_client()
    first = snapshot(client, {"d/f": b"1"})
    fcntl.flock(os.open(REPOSITORY, os.O_RDONLY), fcntl.LOCK_EX)  # Any reader can do this, so it must block nothing.
    lock = os.open(REPOSITORY / LOCK, os.O_WRONLY | os.O_CREAT)
    fcntl.flock(lock, fcntl.LOCK_EX)

    def is_waiting() -> bool:
        files = []
        for fd in Path("/proc/self/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):  # The other thread closes files meanwhile.
                files.append(fd.readlink())
        return files.count(REPOSITORY / LOCK) > 1

    with ThreadPoolExecutor() as pool:
        second = pool.submit(snapshot, client, {"d/f": b"22"})
        has_waited, head = wait_until(is_waiting), client.git_log(**MAIN)[0]["oid"]
        os.close(lock)
    assert has_waited and head == first and client.git_log(**MAIN)[0]["oid"] == second.result()


def a_restore_reaches_the_cache_and_the_backup():
    backup = {"name": "b", "backend": "localfs", "params": {"local_dir": str(WORK / "backup")}}
    (WORK / "backup").mkdir()
    client = mounted("localfs", {"local_dir": str(ROOT), "backups": {"items": [backup]}})
    first = snapshot(client, {"d/f": b"old"})
    snapshot(client, {"d/f": b"new", "d/e/added": b"new"})
    assert wait_until((WORK / "backup/acme/d/e/added").exists) and read(client, "d/f") == b"new"
    lease = client.pathlock_acquire_tree(ACME, "/local/acme/d")
    assert "is locked" in str(failure(client.git_restore, **AUTHOR, source_commit=first))
    client.git_restore(**AUTHOR, source_commit=first, project_dir="d", ctx={**ACME, "lease_ref": lease["lease_ref"]})
    client.pathlock_release(ACME, lease)
    assert read(client, "d/f") == b"old" and [entry["name"] for entry in client.ls("/local/acme/d")] == ["f"]
    copy = WORK / "backup/acme/d"
    assert wait_until(lambda: not (copy / "e").exists() and (copy / "f").read_bytes() == b"old")


def a_restore_exchanges_files_and_directories():
    client = local_client()
    as_file = snapshot(client, {"d/notes": b"a file"})
    client.rm("/local/acme/d/notes")
    as_directory = snapshot(client, {"d/notes/a.md": b"in a directory"})
    assert client.git_restore(**AUTHOR, source_commit=as_file)["written_paths"] == ["d/notes"]
    assert read(client, "d/notes") == b"a file"
    client.git_restore(**AUTHOR, source_commit=as_directory)
    assert read(client, "d/notes/a.md") == b"in a directory"
    client.rm("/local/acme/d/notes", True)
    client.git_restore(**AUTHOR, source_commit=as_file)
    assert read(client, "d/notes") == b"a file"


def an_interrupted_restore_tries_every_file():
    client = local_client()
    first = snapshot(client, {"d/a": b"1", "d/b": b"1"})
    snapshot(client, {"d/a": b"22", "d/b": b"22"})
    client.rm("/local/acme/d/a")
    put(client, "d/a/obstacle")
    content, wait = _snapshot_restore.Restore._content, _snapshot_restore.wait
    interrupted, waits = threading.Event(), []

    def interrupt(*_):
        if not interrupted.is_set():
            interrupted.set()
            raise KeyboardInterrupt

    def read_after_ctrl_c(*arguments):
        wait_until(lambda: waits)  # On a busy machine, the main thread may still be starting the restore's thread.
        wait_until(lambda: signal.pthread_kill(threading.main_thread().ident, signal.SIGINT) or interrupted.is_set())
        return content(*arguments)

    signal.signal(signal.SIGINT, interrupt)
    _snapshot_restore.Restore._content = read_after_ctrl_c
    _snapshot_restore.wait = lambda futures: waits.append(futures) or wait(futures)
    try:
        report = client.git_restore(**AUTHOR, source_commit=first)
    except KeyboardInterrupt as error:
        report = vars(error.__cause__)
    assert [path for path, _ in report["failed_writes"]] == ["d/a"] and report["written_paths"] == ["d/b"], report
    assert read(client, "d/b") == b"1"


def a_killed_restore_can_be_finished():
    client = local_client()
    first, _ = (snapshot(client, {"d/f": data}) for data in (b"1", b"22"))
    if (child := os.fork()) == 0:
        _snapshot_restore.Restore._content = lambda *_: os.kill(os.getpid(), signal.SIGKILL)
        client.git_restore(**AUTHOR, source_commit=first)
    assert os.waitpid(child, 0)[1] == signal.SIGKILL
    # These are the steps of the manual for an incomplete restore.
    snapshot(client)
    client.git_restore(**AUTHOR, source_commit=first)
    assert read(client, "d/f") == b"1"


def a_killed_commit_leaves_no_plaintext():
    client = local_client(encryption={"root_key": bytes(range(32)), "provider_type": 1})
    put(client, "d/f", b"classified")
    (ROOT / "acme/d/loop").symlink_to(".")  # The commit needs a copy.
    if (child := os.fork()) == 0:
        each = _snapshot_copy.AccountFiles.each
        _snapshot_copy.AccountFiles.each = lambda *arguments: each(*arguments) or os.kill(os.getpid(), signal.SIGKILL)
        snapshot(client)
    assert os.waitpid(child, 0)[1] == signal.SIGKILL
    assert list(REPOSITORY.glob("ragfs-staging-*/copy/acme/d/f"))
    assert not any(b"classified" in file.read_bytes() for file in REPOSITORY.rglob("*") if file.is_file())
    snapshot(client)
    assert stored(client) == {"d/f": b"classified"} and not list(REPOSITORY.glob("ragfs-staging-*"))


def a_child_of_fork_takes_snapshots():
    log = {"log": {"provider": "sqlite", "sqlite": {"path": str(WORK / "log.db")}}}
    client = open_client({**GIT, "snapshot": log}, str(ROOT))
    check_round_trip(client, b"in the parent")
    if (child := os.fork()) == 0:
        signal.alarm(120)
        check_round_trip(client, b"in the child")
        assert "memfd:ragfs-lender" in Path("/proc/self/maps").read_text()  # the parent's library crashes at times
        client.close()
        sys.exit(0)
    assert (status := os.waitpid(child, 0)[1]) == 0, status
    assert len(client.git_log(**MAIN, paths=["d/f"])) == 6
    check_round_trip(client, b"in the parent again")


def later_methods_reach_the_lender():
    """A method that the installed version lacks is missing from our client too."""
    client = local_client()
    first, second = (snapshot(client, {"d/f": data}) for data in (b"1", b"22"))
    if not hasattr(_lender.load().RAGFSBindingClient, "git_delete"):
        assert isinstance(failure(lambda: client.git_delete(account="acme", commit_ids=[first])), AttributeError)
        return
    assert client.git_path_is_file(account="acme", commit_oid=first, path="d/f")
    assert client.git_delete(account="acme", commit_ids=[first])["deleted"] == [first]
    assert [entry["oid"] for entry in client.git_log(**MAIN)] == [second]
    assert client.git_gc(account="acme")["scanned"] > 0 and stored(client) == {"d/f": b"22"}
    client.git_remove_account(account="acme")
    assert not REPOSITORY.exists()
    with contextlib.suppress(Exception):
        client.git_delete(account="acme", commit_ids=[second])
    assert not REPOSITORY.exists()


def a_restore_runs_no_write_hook():
    """Upstream checks only the calls of write(), so a snapshot may hold a file that a hook would reject."""
    client, checked = local_client(), []
    assert failure(lambda: client.git_restore(**AUTHOR, source_commit="main")) and not REPOSITORY.exists()
    first = snapshot(client, {"d/f": b"1"})
    client._routes.services.run_hooks = lambda _name, path, _data: checked.append(path)
    snapshot(client, {"d/f": b"22"})
    client.git_restore(**AUTHOR, source_commit=first)
    assert read(client, "d/f") == b"1" and checked == ["/local/acme/d/f"]


globals()[sys.argv[1]](*json.loads(sys.argv[3]))
print("done")
