"""With --root or a YAML file, every interface respects OpenViking's locks, wherever its root is."""

import json
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.levels import full
from harness.command import ragfs, ragfs_json, try_ragfs
from harness.config import agfs_config, local_mount, s3_mount, write_config
from harness.fuse_mount import Mount
from harness.roots import make_tree
from harness.s3_deployed import use_keys
from harness.server import Server
from harness.support import wait_until
from lock_stores import store as store

pytestmark = pytest.mark.integration
on_both = pytest.mark.parametrize("store", ["localfs", "s3"], indirect=True)
on_disk_in_ci = pytest.mark.parametrize("store", ["localfs", full("s3")], indirect=True)
on_s3_in_ci = pytest.mark.parametrize("store", [full("localfs"), "s3"], indirect=True)

LOCK_CONFLICT = 7


@pytest.fixture
def outer(store, monkeypatch) -> str:
    """Puts the store's files into the directory "viking", and returns the value of --root for its parent."""
    plugin, parameters = store.mount
    if plugin == "localfs":
        parameters["local_dir"] = str(make_tree(store.root / "viking", {}))
        return str(store.root)
    parameters["prefix"] = "viking"
    use_keys(monkeypatch)
    monkeypatch.setenv("AWS_ENDPOINT_URL", parameters["endpoint"])
    return "s3://tree"


@pytest.fixture
def deep_peer(store, outer):
    """OpenViking, with its storage in /srv/apps/viking below `outer`."""
    plugin, parameters = store.mount
    if plugin == "localfs":
        parameters["local_dir"] = str(make_tree(store.root, {"srv/apps/viking": None}) / "srv/apps/viking")
    else:
        parameters["prefix"] = "srv/apps/viking"
    peer = store.start()
    peer.write("/local/a/d/f", b"old")
    return peer


@on_s3_in_ci
def test_a_deep_storage_is_locked(deep_peer, store, outer, tmp_path):
    ragfs("--root", outer, "write", "-p", "/srv/other/f", "text")
    lease = deep_peer.acquire("/local/a/d/f", "exact")
    file = "/srv/apps/viking/a/d/f"
    commands = [
        ("write", file, "new"),
        ("rm", "-r", "/srv/apps/viking"),
        ("mv", "/srv/apps/viking", "/moved"),
        ("cp", "/srv/other/f", file),
        ("cp", "-r", "-T", "/srv/other", "/srv/apps/viking/a/d"),
    ]
    with Server.of("--root", outer) as server, ThreadPoolExecutor(len(commands) + 1) as pool:
        removal = pool.submit(server.request, "DELETE", "/api/v1/files?path=/srv/apps/viking&recursive=true")
        results = list(pool.map(lambda command: try_ragfs("--root", outer, *command), commands))
        assert [result.returncode for result in results] == [LOCK_CONFLICT] * len(commands), results
        assert all(file in copy.stderr and "/srv/other" not in copy.stderr.split("\n")[0] for copy in results[-2:])
        assert removal.result()[0] == 409
        assert deep_peer.read("/local/a/d/f") == b"old"
        ragfs("--root", outer, "rm", "-r", "/srv/other")

        deep_peer.release(lease)
        deep_peer.exit()
    assert "revalidate" not in ragfs("--root", outer, "mv", "/srv", "/moved").stderr
    assert ragfs("--root", outer, "cat", "/moved/apps/viking/a/d/f").stdout == "old"
    assert not store.lock_files()
    ragfs("--root", outer, "rm", "-r", "/moved")
    assert ragfs("--root", outer, "ls").stdout.split() in ([], ["viking/"])  # the latter is from the fixture


@on_disk_in_ci
def test_nested_storages_and_links_do_not_hide_a_lock(deep_peer, store, outer, tmp_path):
    """Each storage has its own name for the lock file of a path, and any of them may be OpenViking's."""
    plugin, parameters = store.mount
    outer_parameters = {"local_dir": str(store.root / "srv")} if plugin == "localfs" else {"prefix": "srv"}
    outer_peer = store.start(mounts={"/local": (plugin, parameters | outer_parameters)})
    deep_peer.write("/local/a/d/g", b"old")
    leases = {
        deep_peer: deep_peer.acquire("/local/a/d/f", "exact"),
        outer_peer: outer_peer.acquire("/local/apps/viking/a/d/g", "exact"),
    }
    targets = [
        (f"{outer}/srv/apps/viking", "/a/d/f"),
        (outer, "/srv/apps/viking/a/d/f"),
        (outer, "/srv/apps/viking/a/d/g"),
    ]
    if plugin == "localfs":
        (store.root / "link").symlink_to("srv/apps/viking/a")
        targets.append((outer, "/link/d/f"))

    def write(target, code=0):
        ragfs("--root", target[0], "--timeout", "60" if code == 0 else "3", "write", target[1], "new", code=code)

    with ThreadPoolExecutor(2) as pool:
        list(pool.map(lambda target: write(target, LOCK_CONFLICT), targets))
    assert [deep_peer.read(f"/local/a/d/{name}") for name in "fg"] == [b"old"] * 2
    for peer, lease in leases.items():
        peer.release(lease)
    for target in targets:
        write(target)
    ragfs("--root", outer, "mv", "/srv/apps/viking/a/d", "/srv/apps/viking/a/e")
    assert ragfs("--root", outer, "cat", "/srv/apps/viking/a/e/g").stdout == "new"
    ragfs("--root", outer, "rm", "-r", "/srv/apps/viking/a/e")
    assert not store.lock_files()


@on_disk_in_ci
def test_an_encrypted_storage_is_not_written_from_above_or_below(store, outer, tmp_path):
    store.sections["encryption"] = {"root_key": bytes(range(32)), "provider_type": 1}
    peer, file = store.start(), "a/resources/f"
    peer.write(f"/local/{file}", b"secret")
    ragfs("--root", outer, "write", "/plain", "text")
    for command in [
        (outer, "write", "--append", f"/viking/{file}", "more"),
        (outer, "cp", "/plain", f"/viking/{file}"),
        (outer, "mv", "/plain", "/viking/a/resources/moved"),
        (f"{outer}/viking/a", "write", "/resources/new", "text"),
        (f"{outer}/viking/a/resources", "import", make_tree(tmp_path / "source", {"new": b"text"})),
    ]:
        refused = try_ragfs("--root", *command)
        assert refused.returncode != 0 and "encrypted storage" in refused.stderr, refused
    assert peer.read(f"/local/{file}") == b"secret"
    assert ragfs("--root", outer, "ls", "/viking/a/resources").stdout.split() == ["f"]
    ragfs("--root", outer, "rm", f"/viking/{file}")
    peer.exit()
    ragfs("--root", outer, "mv", "/viking", "/moved")


@on_s3_in_ci
def test_every_interface_waits_for_a_lock(store, outer, tmp_path):
    peer, root = store.start(), f"{outer}/viking"
    for path in ("d/sub/f", "file", "free"):
        peer.write(f"/local/a/{path}", b"old")
    # The name of a file's lock depends on OpenViking's path of that file.
    leases = [peer.acquire("/local/a/d", "tree"), peer.acquire("/local/a/file", "exact")]
    commands = [
        (root, "write", "/a/d/sub/f", "new"),
        (root, "write", "/a/file", "new"),
        (root, "cp", "/a/free", "/a/d/sub/copy"),
        (root, "import", make_tree(tmp_path / "source", {"f": b"new"}), "/a/d/sub"),
        (root, "mv", "/a/d/sub", "/moved"),
        (root, "rm", "-r", "/a/d/sub"),
        (f"{root}/a/d/sub", "write", "/f", "new"),
        (f"{root}/a", "rm", "/file"),
        (outer, "write", "/viking/a/file", "new"),
        (outer, "mv", "/viking/a/d/sub", "/outside"),
    ]
    with (
        Server.of("--root", root) as server,
        Mount(root, tmp_path / "mount") as mount,
        ThreadPoolExecutor(len(commands) + 3) as pool,  # each call waits 10 s for its lock
    ):
        put = pool.submit(server.request, "PUT", "/api/v1/files?path=/a/d/sub/f", b"new")
        unlink = pool.submit(os.unlink, mount / "a/file")
        patient = pool.submit(ragfs, "--root", root, "--timeout", "120", "write", "/a/d/late", "new")
        hasty = ragfs("--root", root, "--timeout", "3", "write", "/a/file", "new", code=LOCK_CONFLICT)
        assert "after 3000ms" in hasty.stderr
        results = list(pool.map(lambda command: try_ragfs("--root", *command), commands))
        assert [result.returncode for result in results] == [LOCK_CONFLICT] * len(commands), results
        assert put.result()[0] == 409
        assert not unlink.done()  # the mount keeps trying for a minute
        assert not patient.done()
        assert [peer.read(path) for path in ("/local/a/d/sub/f", "/local/a/file")] == [b"old"] * 2
        ragfs("--root", root, "write", "/a/free", "new")

        for lease in leases:
            peer.release(lease)
        unlink.result()
        patient.result()
        server.succeed("PUT", "/api/v1/files?path=/a/d/sub/f", b"served")
        (mount / "a/file").write_bytes(b"mounted")
    assert wait_until(
        lambda: [peer.read(f"/local/a/{path}") for path in ("d/sub/f", "file")] == [b"served", b"mounted"]
    )


@on_disk_in_ci
def test_a_yaml_mount_waits_for_a_lock(store, outer, tmp_path):
    peer = store.start()
    for path in ("d/f", "d/sub/f", "file"):
        peer.write(f"/local/a/{path}", b"old")
    plugin, parameters = store.mount
    if plugin == "localfs":
        storage = local_mount(parameters["local_dir"], "/data/ov")
    else:
        storage = s3_mount(parameters["endpoint"], "/data/ov", prefix="viking")
    mounts = [storage, {"path": "/data", "type": "memfs"}]
    config = write_config(tmp_path / "ragfs.yaml", agfs_config(mounts=mounts))
    leases = [peer.acquire("/local/a/d", "tree"), peer.acquire("/local/a/file", "exact")]
    for path in ("d/f", "file"):
        ragfs("-c", config, "--timeout", "3", "write", f"/data/ov/a/{path}", "new", code=LOCK_CONFLICT)
        assert peer.read(f"/local/a/{path}") == b"old"
    ragfs("-c", config, "write", "/data/file", "new")
    listed = {lock["path"]: lock["kind"] for lock in ragfs_json("-c", config, "locks")["locks"]}
    assert listed == {"/data/ov/a/d": "tree", "/data/ov/a/file": "exact"}
    assert [lock["path"] for lock in ragfs_json("--root", f"{outer}/viking/a/d/sub", "locks")["locks"]] == ["/"]
    # The output of `config show` names the provider `memory`.
    (tmp_path / "shown.yaml").write_text(ragfs("-c", config, "config", "show").stdout)
    with Server.of("-c", tmp_path / "shown.yaml") as server:
        assert server.request("PUT", "/api/v1/files?path=/data/ov/a/d/f", b"new")[0] == 409
        waits = json.loads(server.succeed("GET", "/api/v1/status"))["locks"]
        assert waits["refused"] >= 1 and waits["wait_ns"] > 5 * 10**9
    for lease in leases:
        peer.release(lease)
    ragfs("-c", config, "write", "/data/ov/a/file", "new")
    ragfs("-c", config, "rm", "-r", "/data/ov/a/d")
    assert wait_until(lambda: peer.read("/local/a/file") == b"new")
    assert [entry["name"] for entry in peer.ls("/local/a")] == ["file"]


@on_both
def test_an_encrypted_mount_is_openvikings_only_with_an_account(store, outer, tmp_path, monkeypatch):
    plugin, parameters = store.mount
    if plugin == "localfs":
        mount = local_mount(parameters["local_dir"], "/m")
    else:
        mount = s3_mount(parameters["endpoint"], "/m", prefix="viking")
    monkeypatch.setenv("ROOT_KEY", "ab" * 32)
    config = write_config(tmp_path / "ragfs.yaml", agfs_config(mounts=[mount], encryption={"root_key_env": "ROOT_KEY"}))
    ragfs("-c", config, "write", "/m/file", "text")
    assert ragfs_json("-c", config, "locks")["provider"] == "memory"
    for path in ("default/file", "acme/resources/file"):
        ragfs("-c", config, "write", "-p", f"/m/{path}", "text")
    assert ragfs_json("-c", config, "locks")["provider"] == "memory"
    for sign in ("acme/resources/.abstract.md", "_system/accounts.json"):
        ragfs("-c", config, "write", "-p", f"/m/{sign}", "text")
        assert ragfs_json("-c", config, "locks")["provider"] == "filesystem"
        ragfs("-c", config, "rm", "--accept-stale-index", f"/m/{sign}")
        assert ragfs_json("-c", config, "locks")["provider"] == "memory"


@on_disk_in_ci
def test_an_import_inside_resources_with_access_rules_needs_the_confirmation(store, outer, tmp_path):
    peer, source = store.start(), make_tree(tmp_path / "source", {"new.md": b"restricted"})
    for account, enabled in (("open", "false"), ("guarded", "true")):
        peer.write(f"/local/{account}/_system/setting.json", b'{"acl": {"enabled": %s}}' % enabled.encode())
        peer.write(f"/local/{account}/resources/r/old.md", b"")
    ragfs("--root", f"{outer}/viking/open/resources/r", "import", source)
    load = ["--root", f"{outer}/viking/guarded/resources/r", "import", source]
    assert "accounts: guarded." in ragfs(*load, code=1).stderr
    assert [entry["name"] for entry in peer.ls("/local/guarded/resources/r")] == ["old.md"]
    ragfs(*load, "--accept-lost-acls")
    assert wait_until(lambda: len(peer.ls("/local/guarded/resources/r")) == 2)


@on_both
def test_moves_and_removals_leave_no_lock_file(store, outer, tmp_path):
    peer, root = store.start(), f"{outer}/viking"
    for name in "defg":
        peer.write(f"/local/a/{name}/f", b"text")
    ragfs("--root", f"{root}/a", "mv", "/d", "/moved")
    ragfs("--root", outer, "mv", "/viking/a/e", "/outside")
    ragfs("--root", root, "rm", "-r", "/a/f")
    ragfs("--root", root, "cp", "-r", "/a/g", "/a/copy")
    peer.release(peer.acquire("/local/a", "tree"))
    assert [entry["name"] for entry in peer.ls("/local/a")] == ["copy", "g", "moved"]
    assert "lock" not in ragfs("--root", outer, "export", "/", tmp_path / "out").stderr
    assert not store.lock_files()
    peer.exit()
    ragfs("--root", outer, "rm", "-r", "/viking")
    assert ragfs("--root", outer, "ls").stdout.split() == ["outside/"]
