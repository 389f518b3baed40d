"""Finds out whether this client and the other nodes of a Mooncake Store can reach each other, and if not, why.

Thread safety: NodeProbe may be used from any thread. captured_errors() changes the whole process.
"""

import contextlib
import ctypes
import os
import re
import socket
import threading
import time
import urllib.parse
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from mooncake_disk import INTERNAL_PREFIX
from mooncake_versions import RPC_FAILED, RPC_INCOMPATIBLE, client_version, working_pairs

PEER_TO_PEER = "P2PHANDSHAKE"  # the metadata_server that needs no server
CONNECT_S = 1
OUTAGE_S = 10  # a failed node is avoided for this long, unless another check has ended by then
NO_SPACE, LEASE_EXPIRED, NO_TRANSFER = -200, -707, -800
RPC_TIMEOUT = -901
MASTER_FAILED = (RPC_FAILED, RPC_TIMEOUT, RPC_INCOMPATIBLE)
ABSENT = (-702, -703, -704, -710, -712)  # the object has just been removed, or is being written


class Unreachable(Exception):
    """The store cannot be reached. A retry may succeed."""


def metadata_problem(server: str, client: str) -> str:
    """Returns why the client library cannot use `server`, or "". The client itself would exit without a message."""
    if not server.startswith("redis://") or b"RedisStoragePlugin" in Path(client).read_bytes():
        return ""
    return f"metadata_server {server}: this client is built without redis; use P2PHANDSHAKE, http://... or etcd://..."


def device_problem(protocol: str, device: str, classes: str = "/sys/class") -> str:
    """Returns why this machine cannot use `protocol`, or "" if no problem is found. There is no fallback to tcp."""
    kind = {"rdma": "infiniband", "ub": "ubcore"}.get(protocol)  # ub is UnifiedBus; ubshmem needs no device
    if kind is None:
        return ""
    folder = f"{classes}/{kind}"
    for name in device.split(","):
        if not Path(folder, name).exists():
            return f"protocol {protocol}: there is no device {name} in {folder}"
    if protocol != "ub":
        return ""
    try:
        library = ctypes.CDLL("liburma.so.0")
    except OSError as error:
        return f"protocol ub: {error}"
    # Builds for machines without the hardware ship a mock library that reports no devices.
    count = ctypes.c_int(0)
    try:
        library.urma_get_device_list.restype = ctypes.c_void_p
        found = library.urma_get_device_list(ctypes.byref(count))
    except AttributeError as error:
        return f"protocol ub: liburma is not complete: {error}"
    return "" if found and count.value > 0 else "protocol ub: liburma finds no device; it may be a mock"


def master_error(code: int) -> Unreachable:
    """A master of an unsupported version accepts the client, and then fails its calls just as a dead master does."""
    advice = f"; if it is running, its version may be the cause: this client is {client_version()}; {working_pairs()}"
    return Unreachable(f"the master returned error {code}{'' if code == RPC_TIMEOUT else advice}")


def route_to(role: str, address: str) -> str:
    """Connects to a server, and returns the local address of that connection. Raises Unreachable.

    `address` is HOST:PORT or a URL. An etcd cluster has several members, of which one is enough.
    """
    scheme, _, members = address.rpartition("://")
    default_port = {"http": 80, "https": 443, "redis": 6379}.get(scheme, 2379)
    for member in re.split("[;,]", members):
        url = urllib.parse.urlsplit(f"//{member}")
        try:
            found = socket.getaddrinfo(url.hostname, url.port or default_port, type=socket.SOCK_STREAM)
            # Mooncake's clients listen on IPv4 by default.
            targets = [target for family, *_, target in found if family == socket.AF_INET] or [found[0][-1][:2]]
        except OSError as error:
            targets, reason = [], error.strerror
        for target in targets:
            try:
                with socket.create_connection(target, CONNECT_S) as connection:
                    return connection.getsockname()[0]
            except OSError as error:
                reason = error.strerror or error
    raise Unreachable(f"the {role} at {address} cannot be reached: {reason}")


def check_servers(master: str, metadata_server: str) -> str:
    """Returns this machine's address on the route to the master. Raises Unreachable."""
    address = route_to("master", master)
    if metadata_server != PEER_TO_PEER:
        route_to("metadata server", metadata_server)
    return address


@contextlib.contextmanager
def captured_errors() -> Iterator[list[str]]:
    """Yields a list that afterwards holds the errors which the client has logged. Most of them have the code -1."""
    errors = []
    with open(os.memfd_create("log"), "w+b") as log, open(os.dup(2), "wb") as original:
        os.dup2(log.fileno(), 2)
        try:
            yield errors
        finally:
            os.dup2(original.fileno(), 2)
            log.seek(0)
            text = log.read(1 << 20)
            original.write(text)
            lines = re.findall(r"^E\d+ .*?\] (.*)", text.decode(errors="replace"), re.MULTILINE)
            errors += [line for line in lines if line != "Local segment descriptor not found"]  # logged at every start


def locate(client, keys: list[str]) -> dict[str, list[str]]:
    """Returns the addresses of the segments that hold each key. Omits the keys that are in none."""
    found = {}
    for key, replicas in (client.batch_get_replica_desc(keys) if keys else {}).items():
        for replica in filter(lambda one: one.is_memory_replica(), replicas):
            found.setdefault(key, []).append(replica.get_memory_descriptor().buffer_descriptor.transport_endpoint)
    return found


class Writer(NamedTuple):
    """The content of a test object."""

    name: str
    storage: str  # what that client contributes: "nothing", "memory", or also a "disk"


class Outage(NamedTuple):
    """The result of a check that some nodes have failed."""

    failed: frozenset[str]  # their addresses
    working: list[str]  # the segment names of the others
    until: float  # of time.monotonic()


class NodeProbe:
    """Tests a transfer from each node, because the master answers normally while nodes cannot reach each other.

    A client cannot list the nodes. So each one with a segment keeps a pinned test object there, under the first free
    one of KEYS, and every client reads all of these. If there is none, as in a pool of mooncake_client, any client
    stores one. A test object describes its writer, and disappears with its segment.
    """

    KEYS = [f"{INTERNAL_PREFIX}{number}" for number in range(64)]
    VALUE_BYTES = 320  # for a Writer

    def __init__(self, client, config, storage: str):
        """`config` is a new ReplicateConfig. The caller registers `buffers` with the client."""
        self.client, self.config, self.has_segment = client, config, storage != "nothing"
        self.writer = Writer(client.get_hostname(), storage)
        self.has_free_key = True
        self.last_outage: Outage | None = None
        config.with_hard_pin = True
        config.preferred_segment = client.get_hostname() if self.has_segment else ""
        self.buffers = (ctypes.c_char * self.VALUE_BYTES * len(self.KEYS))()
        self.lock = threading.Lock()  # guards `buffers`

    @contextlib.contextmanager
    def locked(self) -> Iterator[None]:
        if not self.lock.acquire(timeout=CONNECT_S):
            raise Unreachable("a storage node does not respond")
        try:
            yield
        finally:
            self.lock.release()

    def check(self) -> None:
        """Raises Unreachable."""
        with self.locked():
            nodes = self.find_nodes()
            self.has_free_key = len(nodes) < len(self.KEYS)
            writers, failed = self.read(nodes)
            working = [writer.name for writer in writers.values() if writer.storage != "nothing"]
            self.last_outage = Outage(frozenset(failed), working, time.monotonic() + OUTAGE_S) if failed else None
            # Our own object may be among those that have failed, and must not be stored again at every check.
            if not failed and (key := self.key_to_store(nodes, writers)):
                self.store(key, nodes)
        if not failed:
            return
        advice = "check that it runs, its local_hostname and firewall, and that all nodes have one metadata_server"
        if any(node.startswith("127.") for node in failed):
            advice += "; a node announces a loopback address if its master_server_addr is one"
        raise Unreachable(
            f"the storage node at {', '.join(failed)} cannot be read (error {min(failed.values())}); " + advice
        )

    def outage(self) -> Outage | None:
        outage = self.last_outage
        return outage if outage and time.monotonic() < outage.until else None

    def lost_keys(self, keys: list[str], outage: Outage) -> set[str]:
        """Returns the keys whose copies in memory are all on failed nodes."""
        located = locate(self.client, list(set(keys)))
        return {key for key, addresses in located.items() if outage.failed.issuperset(addresses)}

    def key_to_store(self, nodes: dict[str, str], writers: dict[str, Writer]) -> str:
        """Returns "" if this client need not store a test object, or if no key is free."""
        if nodes and not self.has_segment:
            return ""
        own = next((key for key in writers if writers[key] == self.writer), "")
        if not own:
            return next((key for key in self.KEYS if key not in nodes), "")
        # The master chooses another node while ours is full, or is not yet mounted again after the master's restart.
        neighbors = {writer for key, writer in writers.items() if nodes[key] == nodes[own]} - {self.writer}
        return own if any(writer.storage != "nothing" for writer in neighbors) else ""

    def other_disks(self) -> tuple[list[str], list[str]]:
        """Returns the other nodes that have a disk, and the nodes that cannot be read. Raises Unreachable."""
        with self.locked():
            writers, failed = self.read(self.find_nodes())
        return [one.name for one in set(writers.values()) - {self.writer} if one.storage == "disk"], list(failed)

    def warnings(self) -> list[str]:
        return [] if self.has_free_key else [f"health checks and purges know only {len(self.KEYS)} storage nodes"]

    def find_nodes(self) -> dict[str, str]:
        """Returns the address of the segment of each test object. A copy on an SSD may be left from an earlier run."""
        codes = self.client.batch_is_exist(self.KEYS)
        if min(codes) < 0:
            raise master_error(min(codes))
        keys = [key for key, code in zip(self.KEYS, codes) if code > 0]
        return {key: addresses[-1] for key, addresses in locate(self.client, keys).items()}

    def read(self, nodes: dict[str, str]) -> tuple[dict[str, Writer], dict[str, int]]:
        """Returns the writer of each key, and the error code for the address of each node that has failed."""
        buffers = self.buffers[: len(nodes)]
        codes = self.client.batch_get_into(
            list(nodes), [ctypes.addressof(buffer) for buffer in buffers], [self.VALUE_BYTES] * len(nodes)
        )
        writers, failed = {}, {}
        for key, buffer, code in zip(nodes, buffers, codes):
            if code == LEASE_EXPIRED:  # while the batch was waiting for another node
                code = self.client.get_into(key, ctypes.addressof(buffer), self.VALUE_BYTES)
            if code > 0:
                name, _, storage = buffer.value.decode(errors="replace").partition(" ")
                writers[key] = Writer(name, storage)
            elif code not in ABSENT:
                failed[nodes[key]] = code
        return writers, failed

    def store(self, key: str, nodes: dict[str, str]) -> None:
        """If two clients choose the same key, one of them takes another at its next check."""
        self.buffers[0].value = " ".join(self.writer).encode()
        self.client.remove(key, True)
        code = self.client.put_from(key, ctypes.addressof(self.buffers[0]), self.VALUE_BYTES, self.config)
        if code == NO_TRANSFER:
            raise Unreachable("a storage node cannot be written (TRANSFER_FAIL); check its address and firewall")
        if code in MASTER_FAILED:
            raise master_error(code)
        if code == NO_SPACE and not nodes:
            raise Unreachable("the store has no writable segment; start a storage node, or set global_segment_size")
