"""A MariaDB proxy that resets the server's session before every command outside a transaction.

A client of a multiplexing proxy may get such a fresh session at any of these points. TLS is not supported.
"""

import contextlib
import select
import socket
import socketserver
import sys
import threading

COM_PING, COM_RESET_CONNECTION = b"\x0e", b"\x1f"
IN_TRANSACTION = 1  # a status flag


def read_packet(peer: socket.socket) -> bytes:
    """Returns a packet with its header: three bytes of length, and a sequence number that is 0 for a new command."""
    header = peer.recv(4, socket.MSG_WAITALL)
    if len(header) < 4:
        raise ConnectionResetError
    return header + peer.recv(int.from_bytes(header[:3], "little"), socket.MSG_WAITALL)


def status_after(server: socket.socket, command: bytes) -> int:
    server.sendall(b"\1\0\0\0" + command)
    response = read_packet(server)
    assert response[4:7] == b"\0\0\0", response  # OK, no affected rows, no insert ID
    return response[7]


class Relay(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        client = self.request
        with socket.create_connection(("127.0.0.1", self.server.mariadb_port)) as server, contextlib.suppress(OSError):
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                if server in select.select([client, server], [], [])[0]:
                    client.sendall(read_packet(server))
                    continue
                packet = read_packet(client)
                if packet[3] == 0 and not status_after(server, COM_PING) & IN_TRANSACTION:
                    status_after(server, COM_RESET_CONNECTION)
                    self.server.resets += 1
                server.sendall(packet)


class ResettingProxy(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 64

    def __init__(self, mariadb_port: int, port: int = 0):
        super().__init__(("127.0.0.1", port), Relay)
        self.mariadb_port = mariadb_port
        self.port = self.server_address[1]
        self.resets = 0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_close(self) -> None:
        self.shutdown()
        super().server_close()


if __name__ == "__main__":  # MARIADB_PORT PORT
    with ResettingProxy(int(sys.argv[1]), int(sys.argv[2])):
        threading.Event().wait()
