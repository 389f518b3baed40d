"""Checks two servers on one Mooncake store, over TCP as a control and then over RDMA. See soft_roce_test.py."""

import contextlib
import json
import os
import re
import socket
import tempfile
import time
from pathlib import Path

from harness.config import local_mount
from harness.engine_servers import engine_package, running
from harness.server import Server
from harness.support import installed_tool, run, wait_until

ADDRESS = "192.0.2.1"
MASTER_PORT = 50051
FILES = 4
FILE_BYTES = 64 << 10
PACKET_BYTES = 1024  # RoCE's payload with an Ethernet MTU of 1500
RECOVERY_DELAY_S = 30  # Mooncake waits this long before it uses a port that has come back


def create_device() -> None:
    for command in (
        "ip link set lo up",
        "ip link add roce0 type dummy",
        f"ip address add {ADDRESS}/24 dev roce0",
        "ip link set roce0 up",
        "rdma link add rxe0 type rxe netdev roce0",
    ):
        run(command.split())


def sent_packets() -> int:
    [counters] = json.loads(run(["rdma", "--json", "statistic", "show", "link", "rxe0/1"]))
    return counters["sent_pkts"]


def metric(server: Server, name: str) -> float:
    """Returns the sum of the series `ragfs_cache_NAME` over all labels."""
    page = server.request("GET", "/metrics")[2].decode()
    values = re.findall(rf"\nragfs_cache_{name}\b.* (\S+)", page)
    assert values, f"there is no series {name}"
    return sum(map(float, values))


def eventually(condition, seconds: float = 30) -> bool:
    """Like wait_until(), but polls rarely, because the guest has one slow core."""
    return wait_until(lambda: condition() or time.sleep(1), seconds)


def master_listens(_pid: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", MASTER_PORT)) == 0


@contextlib.contextmanager
def connected_server(protocol: str, data: Path, segment_bytes: int):
    # Without the near cache, every hit comes from Mooncake.
    cache = {
        "provider": "mooncake",
        "near_cache_bytes": 0,
        "prefetch": {"enabled": False},
        "operation_timeout_ms": 2000,
        "mooncake": {
            "python": str(installed_tool("venv/bin/python3")),
            "master_server_addr": f"127.0.0.1:{MASTER_PORT}",
            "metadata_server": "P2PHANDSHAKE",
            "local_hostname": ADDRESS,
            "protocol": protocol,
            "global_segment_size": segment_bytes,
            "local_buffer_size": "2MiB",
            "replica_num": 1,
            "environment": ["MC_LOG_LEVEL=WARNING"],
            **({"device_name": "rxe0"} if protocol == "rdma" else {}),
        },
    }
    mounts = [local_mount(data, "/")]
    with Server(cache=cache, mounts=mounts, default_mounts=False) as server:
        try:
            assert server.url and eventually(lambda: is_connected(server))
            print(f"{protocol}: connected with a segment of {segment_bytes} bytes")
            yield server
        except Exception:
            print(server.stderr()[-5000:])
            raise


def is_connected(server: Server) -> bool:
    return all(metric(server, name) for name in ("provider_host_up", "provider_up"))


def check_reads(server: Server, files: list[Path]) -> float:
    """Compares the server's answers with the files, and returns the number of hits."""
    hits = metric(server, "file_hit_total")
    for file in files:
        status, _, body = server.request("GET", f"/api/v1/files?path=/{file.name}")
        assert (status, body) == (200, file.read_bytes()), (file, status, body[:200])
    return metric(server, "file_hit_total") - hits


def fill(server: Server, files: list[Path]) -> None:
    fills = metric(server, "fill_total")
    assert check_reads(server, files) == 0
    assert eventually(lambda: metric(server, "fill_total") >= fills + len(files), 10)


@contextlib.contextmanager
def transfers_files(protocol: str, step: str):
    """Checks that the RDMA device carries FILES files during the block, or nothing with TCP."""
    before = sent_packets()
    yield
    packets = sent_packets() - before
    print(f"{protocol}: {step}: {packets} RDMA packets")
    assert packets >= FILES * FILE_BYTES / PACKET_BYTES if protocol == "rdma" else packets == 0


def check_link_failure(owner: Server, remote: Server, files: list[Path]) -> None:
    run(["ip", "link", "set", "roce0", "down"])
    assert eventually(lambda: check_reads(remote, files) == 0, 10), "the link still carries data"
    for writer, file in zip((owner, remote), files):
        content = os.urandom(FILE_BYTES)
        assert writer.request("PUT", f"/api/v1/files?path=/{file.name}", content)[0] == 200
        assert file.read_bytes() == content
    check_reads(remote, files)
    check_reads(owner, files)
    print("rdma: reads and writes are correct while the link is down")

    run(["ip", "link", "set", "roce0", "up"])
    time.sleep(RECOVERY_DELAY_S)
    assert eventually(lambda: check_reads(remote, files) == len(files)), "hits do not resume"
    with transfers_files("rdma", "hits after the link is up again"):
        assert check_reads(remote, files) == len(files)
    check_reads(owner, files)


def check_protocol(protocol: str) -> None:
    home, data = Path(tempfile.mkdtemp()), Path(tempfile.mkdtemp())
    first, second = ([data / f"{name}{number}" for number in range(FILES)] for name in ("first", "second"))
    for file in first + second:
        file.write_bytes(os.urandom(FILE_BYTES))
    master = [engine_package("mooncake/mooncake_master"), f"--rpc_port={MASTER_PORT}", "--logtostderr"]
    # Only `owner` has a segment, so all hits and fills of `remote` need a transfer.
    with (
        running(master, home, master_listens),
        connected_server(protocol, data, 16 << 20) as owner,
        connected_server(protocol, data, 0) as remote,
    ):
        fill(owner, first)
        with transfers_files(protocol, "hits on the other process's fills"):
            assert check_reads(remote, first) == FILES
        with transfers_files(protocol, "fills into the other process's segment"):
            fill(remote, second)
        assert check_reads(owner, second) == FILES
        if protocol == "rdma":
            check_link_failure(owner, remote, first)


if __name__ == "__main__":
    create_device()
    check_protocol("tcp")
    check_protocol("rdma")
