"""Real engines and `ragfs serve`, set up as in the guides and with default timeouts."""

import contextlib
import json
import os
import re
import shutil
import signal
import tempfile
import venv
from pathlib import Path

import pytest

from harness.command import PROGRAM
from harness.config import agfs_config, write_config
from harness.demo_engines import (
    MASTER_FLAGS,
    WORKER_FLAGS,
    MooncakeMaster,
    Worker,
    installed_package,
    old_worker,
    start_etcd,
)
from harness.demo_nodes import Failure, Node, Site, wait_for
from harness.engine_servers import private_network, yuanrong
from harness.loop_disk import LoopDisk
from harness.openviking_environment import site_packages
from harness.support import BUILD, ROOT, build_lock, run

pytestmark = pytest.mark.integration
FILE_BYTES = 64 << 10


@pytest.fixture
def site():
    with private_network(), tempfile.TemporaryDirectory() as home, Site(Path(home), PROGRAM) as started:
        run(
            ["ip", "-batch", "-"],
            stdin="link add v0 type veth peer name v1\naddress add 10.0.0.1/24 dev v0\n"
            "link set v0 up\nlink set v1 up\n",
        )
        yield started


def disk_of(node: Node) -> dict:
    return json.loads(node.ragfs("disk", "list", "--json"))["disks"][0]


def stored_files(site: Site) -> list[Path]:
    return list(site.home.glob("*-ssd/*/*/*/default_file_*"))


def assert_engine_has(node: Node, files: dict) -> None:
    """A file may come from the backend only because a call has timed out, as happens on a busy machine."""
    before = node.healthy().get("cache/stats")["counters"]
    for path, content in files.items():
        node.healthy().check(path, content)
    added = {name: count - before[name] for name, count in node.get("cache/stats")["counters"].items()}
    print({name: count for name, count in added.items() if count})
    fetched = added["bytes_from_backend"] / len(content)
    assert fetched < len(files) and fetched <= added["error"] + added["provider_bypassed"]


def fill(node: Node, files: dict) -> None:
    """Writes the files until the SSD has their contents. A put is dropped while the segment is full or slow."""

    def is_stored() -> bool:
        for file in stored_files(node.site):
            with contextlib.suppress(FileNotFoundError):
                missing.pop(file.read_bytes()[-32:], None)
        return not missing

    missing = {content[-32:]: path for path, content in files.items()}
    for _ in range(10):
        for path in missing.values():
            node.write(path, files[path])
        with contextlib.suppress(Failure):
            return wait_for("the offload", is_stored, seconds=3)
    pytest.fail(f"{len(missing)} of {len(files)} files have not reached the SSD")


def host_pid(node: Node) -> int:
    return int(node.get("cache/stats")["provider_metrics"]["host_pid"])


def node_on_tmpfs(master: MooncakeMaster, options: str) -> tuple[Node, Path]:
    (ssd := master.site.home / "small-ssd").mkdir()
    run(["mount", "-t", "tmpfs", "-o", options, "tmpfs", ssd])
    master.site.callback(run, ["umount", "--lazy", ssd])
    cache = master.cache(global_segment_size="64MiB", ssd_dir=str(ssd))
    return Node(master.site, "small", cache, {"path": "/", "type": "memfs"}).healthy(), ssd


def test_guide_has_the_flags_of_the_tests():
    text = (ROOT / "docs/guides/engines.md").read_text().replace("=", " ")
    assert [flag for flag in (*MASTER_FLAGS, *WORKER_FLAGS) if flag.replace("=", " ") not in text] == []


def test_ssd_keeps_rewritten_files_across_restarts_until_a_purge(site):
    master = MooncakeMaster(site)
    storage = master.storage_node(ssd_capacity_bytes="16MiB").healthy()
    application = Node(site, "application", master.cache()).healthy()
    files, others = site.add_files(30, FILE_BYTES), site.add_files(3)
    fill(application, files | others)
    files = {path: content[::-1] for path, content in files.items()}
    fill(application, files)
    wait_for("the count", lambda: disk_of(storage)["objects"] >= 33)
    disk = disk_of(storage)
    assert disk["capacity_bytes"] == 16 << 20 and 30 * FILE_BYTES < disk["used_bytes"] < 40 * FILE_BYTES

    whole = stored_files(site)[0]
    for number, damaged in enumerate([b"", bytes(4096), b"\x0a" + b"\xff" * 64, whole.read_bytes()[:-1]]):
        whole.with_name(f"default_torn_{number}").write_bytes(damaged)  # as after a power cut
    storage.restart()  # only the SSD keeps its objects
    storage.healthy()
    application.restart()
    assert_engine_has(application, files)
    assert re.search(r"^provider +mooncake: [1-9]\d* hits?, \d+ miss", application.ragfs("stats"), re.MULTILINE)

    assert json.loads(storage.ragfs("cache", "purge", "--account", "files0", "--json"))["erased"] >= 25
    assert sum("_files1_" in file.name for file in stored_files(site)) == len(others)
    assert sum("_files0_" in file.name for file in stored_files(site)) <= 5, "only a late offload may remain"

    for _ in range(3):
        fill(application, site.add_files(32, 256 << 10))  # 8 MiB
    wait_for("the eviction", lambda: 48 <= len(stored_files(site)) <= 64)


@pytest.mark.full
@pytest.mark.parametrize(
    ("client_ttl_s", "victims"),
    [
        (20, "node and host"),
        (20, "host"),
        (20, "node"),
        (3600, "node and host"),
    ],
)
def test_ssd_is_served_after_a_crash_and_an_immediate_restart(site, client_ttl_s, victims):
    # The master hides the objects of a silent client during the second part of that time, and then drops them.
    flags = [f"--client_active_ttl_sec={client_ttl_s - 10}", "--client_suspicion_ttl_sec=10"]
    master = MooncakeMaster(site, [*MASTER_FLAGS, *flags])
    storage = master.storage_node().healthy()
    first, second = (Node(site, name, master.cache()) for name in ("first", "second"))
    fill(first.healthy(), files := site.add_files(30))
    (marker := site.home / "storage-ssd/MOUNTED").unlink()  # as a cleaning job would
    fill(first, site.add_files(1))  # the master has been told of the earlier offload
    wait_for("the marker", lambda: marker.exists() and marker.read_text())
    crashed = host_pid(storage)
    if "host" in victims:
        os.kill(crashed, signal.SIGKILL)
    if "node" in victims:
        storage.process.kill()
        storage.restart()
    if victims == "node and host":  # a host that outlives its node stops in order, so its successor need not wait
        wait_for("the reason for the wait", lambda: "forget the old process" in json.dumps(storage.get("health")))
    wait_for("a new host", lambda: storage.get("cache/stats")["provider_metrics"].get("host_pid", crashed) != crashed)
    if client_ttl_s < 3600:  # otherwise the health check keeps reporting the segment of the crashed host
        storage.healthy()
        assert_engine_has(second, files)
    else:
        assert second.read(files) < 0.5
    storage.kill()
    assert not marker.exists(), "after an orderly stop, the next start need not ask the master"


@pytest.mark.full
def test_crash_after_a_restart_of_the_master_costs_no_objects_of_other_nodes(site):
    master = MooncakeMaster(site)
    storage = master.storage_node().healthy()
    application = Node(site, "application", master.cache()).healthy()
    fill(application, files := site.add_files(30))
    master.restart()
    other = master.storage_node("other").healthy()
    storage.healthy()
    files = {path: content[::-1] for path, content in files.items()}  # `storage` keeps the old files of some
    fill(application.healthy(), files)
    fill(application, site.add_files(1))
    os.kill(host_pid(storage), signal.SIGKILL)
    storage.process.kill()
    storage.restart()
    storage.healthy(), other.healthy()
    assert_engine_has(Node(site, "reader", master.cache()), files)


def test_second_node_leaves_an_ssd_that_is_in_use(site):
    master = MooncakeMaster(site)
    first, ssd = master.storage_node().healthy(), site.home / "storage-ssd"
    cache = master.cache(global_segment_size="16MiB", ssd_dir=str(ssd))
    fill(Node(site, "application", master.cache()).healthy(), site.add_files(5))
    files = set(stored_files(site))
    second = Node(site, "second", cache, {"path": "/", "type": "memfs"})
    assert f"another process uses {ssd}" in site.ragfs("-c", first.config, "doctor")

    disk = disk_of(second.healthy())
    assert disk["state"] == "absent" and "another process uses" in disk["reason"]
    assert second.get("health")["status"] == "degraded"
    with pytest.raises(Failure, match="another process uses"):
        second.ragfs("disk", "attach", ssd)
    drained = second.ragfs("disk", "drain", ssd)
    assert "another process uses" in drained and "can be unmounted" not in drained
    assert set(stored_files(site)) >= files and not (ssd / "DRAIN").exists()
    assert disk_of(first.healthy())["state"] == "serving"

    second.ragfs("cache", "purge", "--account", "files0")  # the first node deletes the files
    assert not stored_files(site)
    first.ragfs("disk", "drain", ssd)
    second.ragfs("disk", "attach", ssd)
    assert disk_of(second)["state"] == "serving"


def test_one_purge_deletes_the_files_of_all_nodes_or_names_the_rest(site):
    master = MooncakeMaster(site)
    first, second = (master.storage_node(name).healthy() for name in ("first", "second"))
    application = Node(site, "application", master.cache()).healthy()
    fill(application, site.add_files(30) | site.add_files(30))
    fill(application, site.add_files(30))  # no earlier offload is pending afterwards

    def disks_with(account: str) -> set[str]:
        return {file.parents[3].name for file in stored_files(site) if f"_{account}_" in file.name}

    for node, account in ((first, "files0"), (application, "files1")):
        assert len(disks_with(account)) == 2
        node.ragfs("cache", "purge", "--account", account)
        assert not disks_with(account)
    second.ragfs("disk", "drain", "0")
    with pytest.raises(Failure, match=r"files may remain .* 127.0.0.1:\d+ \(its disk is out of service"):
        application.ragfs("cache", "purge", "--account", "files2")
    assert disks_with("files2") == {"second-ssd"}


@pytest.mark.full
@pytest.mark.parametrize(
    ("options", "too_small", "reason"),
    [
        ("size=268m", "size=200m", "less than 260 MiB free"),
        ("size=1g,nr_inodes=600", "", "fewer than 60 free inodes"),
    ],
    ids=["bytes", "inodes"],
)
def test_full_file_system_evicts_old_files_or_is_reported(site, options, too_small, reason):
    master = MooncakeMaster(site)
    storage, ssd = node_on_tmpfs(master, options)
    application = Node(site, "application", master.cache()).healthy()
    for _ in range(8):  # more than fits
        fill(application, site.add_files(55, 32 << 10))
    assert not any("_files0_" in file.name for file in stored_files(site))
    assert storage.get("health")["status"] == "healthy"
    assert disk_of(storage)["capacity_bytes"] < 1 << 30

    (other := ssd / "other").mkdir()

    def is_fenced() -> bool:
        with contextlib.suppress(OSError):  # another program takes what the node frees
            while not too_small:
                os.close(tempfile.mkstemp(dir=other)[0])
        return disk_of(storage)["state"] == "fenced"

    run(["mount", "-o", f"remount,{too_small or options}", ssd])
    wait_for("the fence", is_fenced)
    health = storage.get("health")
    assert health["status"] == "degraded" and reason in str(health["components"])
    storage.ragfs("disk", "drain", ssd)
    with pytest.raises(Failure, match=reason):
        storage.ragfs("disk", "attach", ssd)
    shutil.rmtree(other)
    run(["mount", "-o", f"remount,{options}", ssd])
    storage.ragfs("disk", "attach", ssd)
    fill(application.healthy(), site.add_files(3))


def test_memory_survives_an_offload_to_a_disk_that_is_not_fenced_yet(site):
    disk, master = site.enter_context(LoopDisk("xfs")), MooncakeMaster(site)
    cache = master.cache(global_segment_size="64MiB", ssd_dir=str(disk.path))
    storage = Node(site, "storage", cache, {"path": "/", "type": "memfs"}).healthy()
    application = Node(site, "application", master.cache()).healthy()
    files = site.add_files(30)
    storage.process.send_signal(signal.SIGSTOP)  # delays the fence; its engine host keeps running
    disk.cut_power()
    application.read(files, pause_s=0.1)  # lasts for three offloads
    storage.process.send_signal(signal.SIGCONT)
    storage.ragfs("disk", "drain", disk.path)
    with pytest.raises(Failure, match="its files cannot be purged"):
        storage.ragfs("cache", "purge", "--account", "files0")
    disk.restart()
    assert storage.healthy().get("cache/stats")["provider_metrics"]["host_starts_total"] == 1


def test_blocks_of_another_node_take_one_request_for_several(site):
    master = MooncakeMaster(site)
    master.storage_node().healthy()
    first, second = (Node(site, name, master.cache()) for name in ("first", "second"))

    def gets() -> int:
        return second.get("cache/stats")["latencies"]["get"]["samples"]

    def is_shared() -> bool:
        files, before = site.add_files(1, 4 << 20), gets()
        first.healthy().read(files)
        return second.healthy().read(files) == 0 and gets() - before <= 12  # 16 blocks, the entry and its listing

    second.healthy()
    wait_for("a read without a timeout", is_shared)
    assert second.get("cache/stats")["provider_metrics"]["buffer_retries_total"] == 0


def test_nodes_on_two_machines_share_or_say_why_not(site):
    master = MooncakeMaster(site)
    master.storage_node(host="10.0.0.1").healthy()
    first = Node(site, "first", master.cache("10.0.0.1")).healthy()
    fill(first, files := site.add_files(30))
    first_machine = ["nsenter", "-n", "-t", str(master.process.pid)]
    with private_network():
        second = Node(site, "second", master.cache("10.0.0.1")).ready()
        wait_for("the reason", lambda: re.search("the master at .* Network is unreachable", second.provider_problem()))
        run([*first_machine, "ip", "link", "set", "v1", "netns", str(second.process.pid)])
        run(["ip", "-batch", "-"], stdin="address add 10.0.0.2/24 dev v1\nlink set v1 up\n")
        assert_engine_has(second, files)
        hidden = master.storage_node("hidden", host="10.0.0.1", local_hostname="127.0.0.1").healthy()
    wait_for("the reason", lambda: "the storage node at 127.0.0.1:" in first.provider_problem())
    hidden.kill()
    first.healthy()


@pytest.mark.full
def test_sharing_recovers_after_etcd_has_lost_its_data(site):
    master, etcd = MooncakeMaster(site), start_etcd(site)
    settings = {"host": "10.0.0.1", "metadata_server": f"etcd://127.0.0.1:{etcd.port}"}
    master.storage_node(**settings).healthy()
    application = Node(site, "application", master.cache(**settings)).healthy()
    fill(application, files := site.add_files(40))
    etcd.kill()
    shutil.rmtree(etcd.folder / "data")
    application.restart()
    wait_for("the reason", lambda: re.search("the metadata server at .* refused", application.provider_problem()))
    etcd.restart()
    assert_engine_has(application, files)


def test_failed_start_gives_its_reason(site):
    master = MooncakeMaster(site, flags=[])
    application = Node(site, "application", master.cache()).ready()
    no_metadata = master.cache("10.0.0.1", metadata_server=f"http://127.0.0.1:{application.port}/metadata")
    for node, reason in [
        (application, "start a storage node"),
        (master.storage_node(), "--enable_offload=true"),
        (Node(site, "other", no_metadata), f"PUT http://127.0.0.1:{application.port}/metadata"),
    ]:
        node.ready()
        wait_for(reason, lambda: reason in node.provider_problem())


@pytest.mark.full
@pytest.mark.serial
def test_workers_that_have_lost_their_metadata_are_reported(site):
    """Only 0.8 has a metadata service inside a worker."""
    port = site.port()
    metastore = f"--metastore_address=127.0.0.1:{port}"
    first = Worker(site, "first", metastore, "--start_metastore_service=true", environment="old-engines")
    wait_for("the metadata service", lambda: f":{port} " in run(["ss", "-ltn"]))
    # A worker that joins later owns no keys at first.
    second = Worker(site, "second", metastore, environment="old-engines")
    nodes = [Node(site, f"node-{worker.name}", worker.ready().cache).healthy() for worker in (first, second)]
    first.kill()
    first.restart()
    wait_for("the reason", lambda: all("part of each other's keys" in node.provider_problem() for node in nodes))


@pytest.mark.full
def test_files_of_the_wheel_find_both_engines(site, tmp_path):
    """The environment is not activated. tests/python/wheel_test.py installs the real wheel."""
    venv.create(environment := tmp_path / "venv", symlinks=True)
    packages = site_packages(environment)
    with build_lock("openviking-install"):
        run(["cmake", "--install", BUILD, "--component", "python", "--prefix", packages])
    site.program = shutil.copy(PROGRAM, environment / "bin")

    def check(cache: dict) -> None:
        assert "stored and read back" in site.ragfs("-c", site.config("program", site.mount, cache), "doctor")
        config = tmp_path / "module.yaml"
        write_config(config, agfs_config(cache=cache | {"failure_mode": "strict"}))
        code = (
            "import ragfs_python; client = ragfs_python.RAGFSBindingClient(); client.mount('memfs', '/m', {});"
            "print(client.cache_stats()['provider'], end='')"
        )
        assert run([environment / "bin/python3", "-I", "-c", code], env={"RAGFS_CONFIG": config}) == cache["provider"]

    with yuanrong(site.home) as cache:
        with pytest.raises(Failure, match="pip install openyuanrong-datasystem"):
            check(cache)
        check(
            cache
            | {
                "yuanrong": cache["yuanrong"]
                | {"sdk_dir": str(ROOT / "build/venv"), "environment": ["LD_LIBRARY_PATH=/opt/other"]}
            }
        )
        (packages / "yr").symlink_to(installed_package("yr"))
        check(cache)

    # The same installation serves the SDK and the workers of 0.8, and rejects an SDK for which it has no plugin.
    (packages / "yr").unlink()
    (packages / "yr").symlink_to(installed_package("yr", "old-engines"))
    check({"provider": "yuanrong", "yuanrong": {"port": old_worker(site).port}})
    (unknown := tmp_path / "sdk/lib").mkdir(parents=True)
    (unknown / "libdatasystem.so").touch()
    (unknown.parent / "VERSION").write_text("0.11.0\n")
    with pytest.raises(Failure, match=r'version "0\.11\.0", but RAGFS was built for \[0\.10\.1, 0\.8\.1\]'):
        check({"provider": "yuanrong", "yuanrong": {"sdk_dir": str(unknown.parent)}})

    master = MooncakeMaster(site)
    master.storage_node().healthy()
    (packages / "engines.pth").write_text(str(installed_package("mooncake").parent))
    check({"provider": "mooncake", "mooncake": {"master_server_addr": f"127.0.0.1:{master.port}"}})
