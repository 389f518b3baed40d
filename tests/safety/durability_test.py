"""Tests durability with simulated power cuts on XFS and ext4, and the rejection of unsupported settings."""

import json
import os
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.command import succeeds, try_ragfs
from harness.config import agfs_config, local_mount, write_config
from harness.loop_disk import LoopDisk
from harness.server import Server
from harness.workers import run_python

OLD, NEW = b"old contents\n" * 40, b"NEW\n" * 50
CLIENT = """
import os, sys
from harness import stand_in
stand_in.install()
import ragfs_python
client = ragfs_python.RAGFSBindingClient()
"""


@pytest.fixture(params=[pytest.param("xfs", marks=pytest.mark.full), "ext4"])
def disk(request):
    with LoopDisk(request.param) as loop_disk:
        yield loop_disk


def fresh_tree(disk, files=("a/f", "a/g", "b/h", "t/sub/x", "a/linked")):
    root = disk.path / "tree"
    shutil.rmtree(root, ignore_errors=True)
    for name in files:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(OLD)
    if "a/linked" in files:
        os.link(root / "a/linked", root / "b/link")
    disk.sync()
    return root


def snapshot(root):
    return {
        path: (path.stat().st_mode, path.is_file() and (path.stat().st_mtime_ns, path.read_bytes()))
        for path in root.rglob("*")
    }


def serve(mount, *arguments, encrypted=False):
    keys = {"encryption": {"root_key_env": "ROOT_KEY"}} if encrypted else {}
    server = Server(mounts=[mount], agfs=keys, arguments=arguments, environment={"ROOT_KEY": "ab" * 32})
    assert server.url, server.start_error
    return server


def call(server, method, target, body=None):
    payload = json.dumps(body) if isinstance(body, dict) else body
    status, _, response = server.request(method, "/api/v1" + target, payload)
    assert status in (200, 201), (method, target, response)
    return response


def open_handle(server, path, flags):
    return f"/handles/{json.loads(call(server, 'POST', f'/handles/open?path={path}&flags={flags}'))['handle_id']}"


def crash(disk, server=None):
    disk.cut_power()
    if server is not None:
        server.stop(signal.SIGKILL)
    disk.restart()


HTTP_MUTATIONS = {
    "overwrite": lambda s: call(s, "PUT", "/files?path=/d/a/f", NEW),
    "write a new file": lambda s: call(s, "PUT", "/files?path=/d/a/new", NEW),
    "create": lambda s: call(s, "POST", "/files?path=/d/a/new"),
    "mkdir": lambda s: call(s, "POST", "/directories?path=/d/a/new&mode=777"),
    "append": lambda s: call(s, "PUT", open_handle(s, "/d/a/f", 1 | 8) + "/write", NEW),
    "offset write": lambda s: call(s, "PUT", open_handle(s, "/d/a/f", 1) + "/write?offset=3", b"xyz"),
    "truncate": lambda s: call(s, "POST", open_handle(s, "/d/a/f", 1) + "/truncate?size=3"),
    "touch": lambda s: call(s, "POST", "/touch?path=/d/a/f"),
    "chmod": lambda s: call(s, "POST", "/chmod?path=/d/a/f", {"mode": 0o600}),
    "remove": lambda s: call(s, "DELETE", "/files?path=/d/a/f"),
    "remove_all": lambda s: call(s, "DELETE", "/files?path=/d/a&recursive=true"),
    "rename": lambda s: call(s, "POST", "/rename?path=/d/a/f", {"newPath": "/d/moved"}),
    "write_many": lambda s: call(s, "POST", "/context", {"path": "/d/x/y", "abstract": "a", "overview": "o"}),
}
CLI_MUTATIONS = [
    ["mkdir", "-p", "/x/y/z"],
    ["write", "/a/linked", "in place"],
    ["cp", "/a/f", "/b/h"],
    ["mv", "/a/f", "/b/h"],
    ["mv", "/a/linked", "/b/link"],
    ["cp", "-r", "/t", "/b/copy"],
]


def lost_mutations(disk, *arguments):
    """Cuts the power after each mutation, because a later sync would commit the earlier ones too."""
    lost = []
    for name, mutate in HTTP_MUTATIONS.items():
        root = fresh_tree(disk)
        with serve(local_mount(root, "/d"), *arguments) as server:
            mutate(server)
            acknowledged = snapshot(root)
            crash(disk, server)
        lost += [name] * (snapshot(root) != acknowledged)
    for command in CLI_MUTATIONS:
        root = fresh_tree(disk)
        succeeds("--root", root, *arguments, *command)
        acknowledged = snapshot(root)
        crash(disk)
        lost += [" ".join(command)] * (snapshot(root) != acknowledged)
    return lost


@pytest.mark.integration
@pytest.mark.parametrize("disk", ["xfs", "ext4"], indirect=True)  # both in CI
def test_every_acknowledged_mutation_survives_by_default(disk):
    assert lost_mutations(disk) == []


@pytest.mark.integration
def test_none_loses_mutations(disk):
    assert len(lost_mutations(disk, "--durability", "none")) > len(HTTP_MUTATIONS) / 2


@pytest.mark.integration
def test_encrypted_mutations_survive(disk):
    for name in ("overwrite", "create", "append", "truncate"):
        root = disk.path / name
        root.mkdir()
        with serve(local_mount(root, "/d"), encrypted=True) as server:
            call(server, "POST", "/directories?path=/d/a")
            call(server, "PUT", "/files?path=/d/a/f", OLD)
            HTTP_MUTATIONS[name](server)
            acknowledged = snapshot(root)
            crash(disk, server)
        assert snapshot(root) == acknowledged, name


@pytest.mark.integration
def test_concurrent_writes_survive(disk):
    root = fresh_tree(disk)
    with serve(local_mount(root, "/d")) as server, ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda n: call(server, "PUT", f"/files?path=/d/a/{n}", NEW), range(64)))
        crash(disk, server)
    assert [(root / f"a/{n}").read_bytes() for n in range(64)] == [NEW] * 64


@pytest.mark.integration
def test_a_recursive_copy_shares_syncs_and_survives(disk):
    root = fresh_tree(disk, [f"from/{n // 3}/{n}" for n in range(300)])
    flushes = disk.flushes()
    succeeds("--root", root, "cp", "-r", "/from", "/to")
    assert 0 < disk.flushes() - flushes < 100
    acknowledged = snapshot(root)
    crash(disk)
    assert snapshot(root) == acknowledged


def contents_after_overwriting(disk, options):
    root = fresh_tree(disk, [f"f{n}" for n in range(200)])
    run_python(
        "-c",
        CLIENT
        + f"""
client.mount("localfs", "/local", {{"local_dir": "{root}", **{options}}})
for n in range(200):
    client.write(f"/local/f{{n}}", {NEW})
""",
    )
    with open(disk.path / "unrelated", "wb") as unrelated:
        os.fsync(unrelated.fileno())  # commits the renames to the journal
    crash(disk)
    return {(root / f"f{n}").read_bytes() for n in range(200)}


@pytest.mark.integration
def test_atomic_leaves_old_or_new_contents(disk):
    assert contents_after_overwriting(disk, {"durability": "atomic"}) <= {OLD, NEW}
    if disk.file_system == "xfs":
        assert not contents_after_overwriting(disk, {"durability": "none"}) <= {OLD, NEW}


@pytest.mark.integration
def test_atomic_covers_a_rename_over_a_file(disk):
    root = fresh_tree(disk)
    (root / "staged").write_bytes(NEW)
    succeeds("--root", root, "--durability", "atomic", "mv", "/staged", "/a/f")
    with open(disk.path / "unrelated", "wb") as unrelated:
        os.fsync(unrelated.fileno())
    crash(disk)
    assert (root / "a/f").read_bytes() in (OLD, NEW)


PYTHON_MUTATIONS = [
    f"write('/local/a/f', {NEW})",
    f"write('/local/x/y/f', {NEW})",
    "mkdir('/local/a/new')",
    "rm('/local/a/f')",
    "rm('/local/t', True)",
    "mv('/local/a/f', '/local/b/moved')",
    "copy_within_mount('/local/a/f', '/local/b/h')",
]


@pytest.mark.integration
def test_python_mutations_survive_by_default(disk):
    def contents(root):  # The removal of a lock file is not synced.
        return {path: state for path, state in snapshot(root).items() if ".ovlock" not in path.name}

    for mutation in PYTHON_MUTATIONS:
        root = fresh_tree(disk)
        (root / "backend_meta.json").touch()  # or the mount would be a change of its own
        disk.sync()
        before = contents(root)
        run_python("-c", CLIENT + f"client.mount('localfs', '/local', {{'local_dir': '{root}'}})\nclient.{mutation}")
        acknowledged = contents(root)
        crash(disk)
        assert contents(root) == acknowledged != before, mutation


@pytest.mark.integration
def test_python_queues_survive_by_default(disk):
    mount = CLIENT + f"client.mount('queuefs', '/queue', {{'backend': 'sqlite', 'db_path': '{disk.path}/db'}})\n"
    # Closing the database would sync it in every mode.
    run_python("-c", mount + "client.mkdir('/queue/q')\nclient.write('/queue/q/enqueue', b'job')\nos._exit(0)")
    crash(disk)
    assert '"job"' in run_python("-c", mount + "print(client.read('/queue/q/peek').decode())")


@pytest.mark.integration
@pytest.mark.parametrize("backend", ["localfs", "sqlite"])
def test_a_handle_is_synced_in_every_mode(disk, backend):
    for durability in ("atomic", "none"):
        root = fresh_tree(disk)
        sqlite = {"path": "/d", "type": "sqlfs", "sql": {"db_path": f"{root}/db"}}
        mount_config = sqlite if backend == "sqlite" else local_mount(root, "/d")
        with serve(mount_config, "--durability", durability) as server:
            call(server, "POST", "/directories?path=/d/new")
            handle = open_handle(server, "/d/new/f", 1 | 16)
            call(server, "PUT", handle + "/write", NEW)
            call(server, "POST", handle + "/sync")
            crash(disk, server)
        with serve(mount_config) as server:
            assert call(server, "GET", "/files?path=/d/new/f") == NEW


@pytest.mark.integration
@pytest.mark.parametrize(
    "kind, section, written, read",
    [("sqlfs", "sql", "f", "f"), ("queuefs", "queue", "enqueue", "peek")],
    ids=["sqlfs", "queuefs"],
)
def test_sqlite_follows_the_setting(disk, kind, section, written, read):
    for arguments, survives in (((), True), (("--durability", "none"), False)):
        mount_config = {"path": "/d", "type": kind, section: {"db_path": f"{fresh_tree(disk)}/db"}}
        with serve(mount_config, *arguments) as server:
            call(server, "POST", "/directories?path=/d/q")
            disk.sync()
            call(server, "PUT", f"/files?path=/d/q/{written}", b"acknowledged")
            crash(disk, server)
        with serve(mount_config) as server:
            assert (b"acknowledged" in server.request("GET", f"/api/v1/files?path=/d/q/{read}")[2]) == survives


def test_memory_mounts_reject_a_guarantee(tmp_path):
    config = tmp_path / "ragfs.yaml"
    for mount, flag in (
        ({"type": "memfs", "durability": "sync"}, []),
        ({"type": "sqlfs", "durability": "atomic", "sql": {"db_path": ":memory:"}}, []),
        ({"type": "queuefs", "durability": "sync", "queue": {"db_path": ":memory:"}}, []),
        ({"type": "kvfs"}, ["--durability", "sync"]),
    ):
        write_config(config, agfs_config(mounts=[{"path": "/", **mount}]))
        result = try_ragfs("-c", config, *flag, "ls")
        assert result.returncode != 0 and "in memory" in result.stderr, result
    with Server() as server:
        for durability, accepted in (("sync", False), ("fast", False), ("none", True)):
            body = {"fstype": "memfs", "path": "/m", "config": {"durability": durability}}
            assert (server.json("POST", "/api/v1/mount", body)[0] == 200) == accepted
        status, response = server.json("POST", "/api/v1" + open_handle(server, "/memfs/f", 1 | 16) + "/sync")
        assert (status, response["kind"]) == (501, "not_supported")


def test_python_rejects_unsupported_durability(tmp_path):
    output = run_python(
        "-c",
        CLIENT
        + f"""
for kind, durability in (("memfs", "sync"), ("sqlfs", "atomic"), ("localfs", "fast"), ("localfs", True)):
    try:
        directory = {{"local_dir": "{tmp_path}"}} if kind == "localfs" else {{}}
        client.mount(kind, "/m", {{"durability": durability, **directory}})
    except Exception as error:
        print(type(error).__name__, "durability" in str(error))
""",
    )
    assert output.splitlines() == ["AGFSConfigError True"] * 4
