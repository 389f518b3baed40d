"""Finds out whether this client and the other nodes of a Mooncake Store can reach each other, and if not, why.

Thread safety: NodeProbe.check() may be called from any thread. captured_errors() changes the whole process.
"""

import contextlib
import ctypes
import os
import re
import socket
import threading
import urllib.parse
from collections.abc import Iterator

PEER_TO_PEER = "P2PHANDSHAKE"  # the metadata_server that needs no server
CONNECT_S = 1
NO_SPACE, NO_TRANSFER = -200, -800
MASTER_FAILED = (-900, -901)


class Unreachable(Exception):
    """The store cannot be reached. A retry may succeed."""


def route_to(role: str, address: str) -> str:
    """Connects to a server, and returns the local address of that connection. Raises Unreachable.

    `address` is HOST:PORT or a URL. An etcd cluster has several members, of which one is enough.
    """
    scheme, _, members = address.rpartition("://")
    default_port = {"http": 80, "https": 443, "redis": 6379}.get(scheme, 2379)
    for member in re.split("[;,]", members):
        url = urllib.parse.urlsplit(f"//{member}")
        try:
            with socket.create_connection((url.hostname, url.port or default_port), CONNECT_S) as connection:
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


class NodeProbe:
    """Tests a transfer from each node, because the master answers normally while nodes cannot reach each other.

    A client cannot list the nodes. So each one with a segment keeps a pinned test object there, under the first free
    one of KEYS, and every client reads all of these. If there is none, as in a pool of mooncake_client, any client
    stores one. A test object contains the name of its writer, and disappears with its segment.
    """

    KEYS = [f"ragfs-probe:{number}" for number in range(64)]
    VALUE_BYTES = 320  # a host name and a port

    def __init__(self, client, config, has_segment: bool):
        """`config` is a new ReplicateConfig. The caller registers `buffers` with the client."""
        self.client, self.config, self.has_segment = client, config, has_segment
        self.name = client.get_hostname().encode()
        config.with_hard_pin = True
        config.preferred_segment = client.get_hostname() if has_segment else ""
        self.buffers = (ctypes.c_char * self.VALUE_BYTES * len(self.KEYS))()
        self.lock = threading.Lock()  # guards `buffers`

    def check(self) -> None:
        """Raises Unreachable."""
        nodes = self.find_nodes()
        if not self.lock.acquire(timeout=CONNECT_S):
            raise Unreachable("a storage node does not respond")
        try:
            writers, failed = self.read(nodes)
            # Our own object may be among those that have failed, and must not be stored again at every check.
            if not failed and (not nodes or (self.has_segment and self.name not in writers)):
                self.store(nodes)
        finally:
            self.lock.release()
        if failed:
            raise Unreachable(f"the storage node at {', '.join(failed)} cannot be read (TRANSFER_FAIL); check that it "
                              "runs, its local_hostname and firewall, and that all nodes have one metadata_server")

    def find_nodes(self) -> dict[str, str]:
        """Returns the address of the segment of each test object. A copy on an SSD may be left from an earlier run."""
        codes = self.client.batch_is_exist(self.KEYS)
        if min(codes) < 0:
            raise Unreachable(f"the master returned error {min(codes)}")
        keys = [key for key, code in zip(self.KEYS, codes) if code > 0]
        replicas = self.client.batch_get_replica_desc(keys) if keys else {}
        return {key: replica.get_memory_descriptor().buffer_descriptor.transport_endpoint
                for key in replicas for replica in replicas[key] if replica.is_memory_replica()}

    def read(self, nodes: dict[str, str]) -> tuple[list[bytes], list[str]]:
        """Returns the contents of the test objects, and the addresses of the nodes that have failed."""
        buffers = self.buffers[:len(nodes)]
        codes = self.client.batch_get_into(list(nodes), [ctypes.addressof(buffer) for buffer in buffers],
                                           [self.VALUE_BYTES] * len(nodes))
        return ([buffer.value for buffer, code in zip(buffers, codes) if code > 0],
                [node for node, code in zip(nodes.values(), codes) if code == NO_TRANSFER])

    def store(self, nodes: dict[str, str]) -> None:
        """If two clients choose the same key, one of them takes another at its next check."""
        key = next((key for key in self.KEYS if key not in nodes), None)
        if key is None:
            return
        self.buffers[0].value = self.name
        self.client.remove(key, True)
        code = self.client.put_from(key, ctypes.addressof(self.buffers[0]), self.VALUE_BYTES, self.config)
        if code == NO_TRANSFER:
            raise Unreachable("a storage node cannot be written (TRANSFER_FAIL); check its address and firewall")
        if code in MASTER_FAILED:
            raise Unreachable(f"the master returned error {code}")
        if code == NO_SPACE and not nodes:
            raise Unreachable("the store has no writable segment; start a storage node, or set global_segment_size")
