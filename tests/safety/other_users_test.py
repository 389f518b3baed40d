"""A server without tokens answers only its own user and root. Acting as other users needs root."""

import contextlib
import http.client
import os
import signal
import socket

import pytest

from harness import sandbox
from harness.deployed import give_to_nobody
from harness.server import HOST, Server, read_all
from harness.support import wait_until

pytestmark = pytest.mark.integration

STRANGER = 4242
FILE = "/api/v1/files?path=/local/secret"
TOKEN = "operator-token-0123456789"


def add_secret(home) -> None:
    (home / "data/secret").write_text("text")
    (home / "data/secret").chmod(0o600)


def connect_as(user: int, server: Server) -> socket.socket:
    os.seteuid(user)  # a socket belongs to the user who has created it
    try:
        client = socket.socket(socket.AF_INET6 if server.host.startswith("[") else socket.AF_INET)
    finally:
        os.seteuid(0)
    client.settimeout(server.timeout_s)
    client.connect((server.host.strip("[]"), server.port))
    return client


def request_as(user: int, server: Server, method: str, target: str, headers=None) -> tuple[int, bytes]:
    with contextlib.closing(http.client.HTTPConnection("localhost")) as connection:
        connection.sock = connect_as(user, server)
        connection.request(method, target, headers=headers or {})
        response = connection.getresponse()
        return response.status, response.read()


def test_other_user_gets_only_the_open_routes():
    with Server(before=add_secret) as server:
        assert request_as(0, server, "GET", FILE) == (200, b"text")  # the next read would be a hit
        for method, target in (
            ("GET", FILE),
            ("PUT", FILE),
            ("DELETE", FILE),
            ("GET", "/api/v1/directories?path=/local"),
            ("GET", "/metrics"),
            ("POST", "/api/v1/cache/flush"),
            ("GET", "/no/such/route"),
        ):
            status, body = request_as(STRANGER, server, method, target)
            assert status == 403 and b"server.tokens_file" in body, (method, target)
        assert (server.data / "secret").read_text() == "text"
        assert request_as(STRANGER, server, "GET", "/ready")[0] == 200
        status, body = request_as(STRANGER, server, "GET", "/health")
        assert status == 200 and b"/local" not in body and b"/local" in request_as(0, server, "GET", "/health")[1]


def test_unprivileged_server_answers_its_user_and_root():
    def before(home):
        add_secret(home)
        give_to_nobody(home)

    with Server(before=before, prefix=sandbox.prefix("nobody")) as server:
        statuses = [request_as(user, server, "GET", FILE)[0] for user in (sandbox.NOBODY, 0, STRANGER)]
        assert statuses == [200, 200, 403]


@pytest.mark.parametrize("mapping", [[], ["--map-user=65534"]], ids=["unmapped", "mapped"])
def test_the_overflow_user_of_a_namespace_needs_tokens(mapping):
    """In the namespace, the kernel reports every other user as 65534 too."""
    prefix = ["unshare", "--user", *mapping]
    with Server(prefix=prefix) as server:
        assert not server.url and "user namespace" in server.start_error and "tokens" in server.start_error
    with Server({"tokens_env": "TOKENS"}, [], {"TOKENS": TOKEN}, prefix=prefix, before=add_secret) as server:
        assert request_as(STRANGER, server, "GET", FILE)[0] == 401
        assert request_as(STRANGER, server, "GET", FILE, {"Authorization": f"Bearer {TOKEN}"}) == (200, b"text")


def test_the_user_who_called_sudo_is_admitted():
    with Server(environment={"SUDO_UID": str(STRANGER)}, before=add_secret) as server:
        assert [request_as(user, server, "GET", FILE)[0] for user in (STRANGER, 0, STRANGER + 1)] == [200, 200, 403]
    prefix = ["unshare", "--map-root-user"]
    with Server(environment={"SUDO_UID": str(sandbox.NOBODY)}, prefix=prefix, before=add_secret) as server:
        assert [request_as(user, server, "GET", FILE)[0] for user in (0, STRANGER)] == [200, 403]


def test_closed_socket_does_not_count_as_root():
    with Server(before=add_secret) as server:
        server.process.send_signal(signal.SIGSTOP)  # so that it sees each socket only in its final state
        try:
            with connect_as(STRANGER, server) as closed:
                closed.sendall(b"DELETE " + FILE.encode() + b" HTTP/1.1\r\n" + HOST + b"\r\n")
            half_closed = connect_as(0, server)
            half_closed.sendall(b"GET " + FILE.encode() + b" HTTP/1.1\r\n" + HOST + b"\r\n")
            half_closed.shutdown(socket.SHUT_WR)
        finally:
            server.process.send_signal(signal.SIGCONT)
        with half_closed:
            assert read_all(half_closed).endswith(b"\r\n\r\ntext")
        assert wait_until(lambda: server.metric("ragfs_http_forbidden_total") == 1)
        assert (server.data / "secret").exists()


@pytest.mark.parametrize(
    "settings, arguments",
    [({"insecure": True}, []), ({}, ["--insecure"]), ({"tokens_env": "TOKENS"}, [])],
    ids=["key", "flag", "token"],
)
def test_other_user_can_be_admitted(settings, arguments):
    with Server(settings, arguments, {"TOKENS": TOKEN}, before=add_secret) as server:
        assert request_as(STRANGER, server, "GET", FILE, {"Authorization": f"Bearer {TOKEN}"}) == (200, b"text")
