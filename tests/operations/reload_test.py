"""SIGHUP reloads the tokens, the certificate and the reloadable settings of a running server, or nothing at all."""

import contextlib
import json
import os
import signal
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.command import succeeds
from harness.reloading import ReloadableServer, make_certificate, replace_file, text_of
from harness.server import HOST, read_all
from harness.support import wait_until

ALICE, BOB, CAROL = (f"{name}-token-0123456789" for name in ("alice", "bob", "carol"))
STAT = "/api/v1/stat?path=/local"


def bearer(token: str) -> dict:
    return {"Authorization": f"Bearer {token}"}


def tokens_text(*tokens: str) -> str:
    return "".join(f"{token} scopes=read,write,metrics\n" for token in tokens)


def call(connection, token: str, target: str = STAT, method: str = "GET") -> tuple[int, bytes]:
    connection.request(method, target, headers=bearer(token))
    response = connection.getresponse()
    return response.status, response.read()


def begin_upload(server, token: str, path: str):
    """Returns a socket whose request has been authorized, and lacks its body of one byte."""
    sock = server.socket()
    sock.sendall(
        f"PUT /api/v1/files?path={path} HTTP/1.1\r\nAuthorization: Bearer {token}\r\n".encode()
        + HOST
        + b"Content-Length: 1\r\nExpect: 100-continue\r\nConnection: close\r\n\r\n"
    )
    assert sock.recv(100).startswith(b"HTTP/1.1 100")
    return sock


def test_a_revoked_token_loses_its_connections_and_handles(tmp_path):
    tokens = tmp_path / "tokens"
    tokens.write_text(tokens_text(ALICE, BOB))
    with ReloadableServer({"tokens_file": tokens, "stall_timeout_ms": 600_000}) as server:
        (server.data / "f").write_text("contents")
        connection = server.connection()
        opened = {
            token: call(connection, token, "/api/v1/handles/open?path=/local/f&lease=3000", "POST")[1]
            for token in (ALICE, BOB)
        }
        handle = {token: f"/api/v1/handles/{json.loads(body)['handle_id']}" for token, body in opened.items()}
        upload = {token: begin_upload(server, token, f"/local/{token[:3]}") for token in (ALICE, BOB)}

        tokens.write_text(tokens_text(CAROL, BOB))  # Carol takes Alice's line
        assert "info action=reloaded changed=none" in server.reload()
        assert [call(connection, token)[0] for token in (ALICE, BOB, CAROL)] == [401, 200, 200]
        assert [call(connection, token, handle[ALICE])[0] for token in (ALICE, BOB, CAROL)] == [401, 404, 404]
        assert b"\nragfs_http_handles 1\n" in call(connection, BOB, "/metrics")[1]
        with contextlib.suppress(ConnectionResetError):
            assert upload[ALICE].recv(1) == b""
        upload[BOB].sendall(b"x")
        assert read_all(upload[BOB]).startswith(b"HTTP/1.1 200")

        tokens.write_text(tokens_text(BOB, ALICE))  # Bob moves to another line, and Alice returns
        server.reload()
        assert call(connection, BOB, handle[BOB] + "/read") == (200, b"contents")
        assert [call(connection, ALICE, target)[0] for target in (STAT, *handle.values())] == [200, 404, 404]

        tokens.write_text(f"{BOB} root=/local/sub\n")
        server.reload()
        assert call(connection, BOB, handle[BOB] + "/read")[0] == 404, "the handle is outside the new root"


def test_no_request_fails_while_certificates_and_tokens_change(tmp_path):
    certificate, key = make_certificate(tmp_path / "server")
    tokens = tmp_path / "tokens"
    tokens.write_text(tokens_text(ALICE))
    settings = {
        "tokens_file": tokens,
        "tls_certificate_file": certificate,
        "tls_key_file": key,
        "access_log": f"{tmp_path}/access",
    }
    done = threading.Event()
    statuses = []

    def send_requests(keep_alive: bool) -> None:
        connection = server.connection()
        while not done.is_set():
            statuses.append(call(connection, ALICE)[0])
            if not keep_alive:
                connection.close()

    with ReloadableServer(settings) as server, ThreadPoolExecutor() as pool:
        clients = [pool.submit(send_requests, keep_alive) for keep_alive in (True, False)]
        try:
            for number in range(6):
                make_certificate(tmp_path / "server")
                replace_file(tokens, tokens_text(*[BOB] * (number % 2), ALICE))
                assert "action=reloaded" in server.reload()
                verified = server.connection(ssl.create_default_context(cafile=certificate))
                statuses.append(call(verified, ALICE)[0])
                assert wait_until(lambda: text_of(tmp_path / "access")), "the file was reopened"
                goal = len(statuses) + 2
                assert wait_until(lambda: len(statuses) >= goal), "the clients are running"
                (tmp_path / "access").rename(tmp_path / f"access.{number}")
        finally:
            done.set()
        for client in clients:
            client.result()
        assert set(statuses) == {200} and len(statuses) > 6
        assert server.stop() == 0
    logged = [text_of(tmp_path / f"access.{number}").count("status=200") for number in range(6)]
    assert sum(logged) == len(statuses), "no line was lost"


def test_an_invalid_file_keeps_all_old_settings(tmp_path):
    certificate, key = make_certificate(tmp_path / "server")
    other_key = make_certificate(tmp_path / "other")[1]
    tokens = tmp_path / "tokens"
    tokens.write_text(tokens_text(ALICE))
    log = tmp_path / "log"
    settings = {"tokens_file": tokens, "tls_certificate_file": certificate, "tls_key_file": key, "read_only": False}
    with ReloadableServer(settings) as server:
        server.settings["log"] = {"file": log}
        server.save()
        assert "changed=log.file" in server.reload(log)
        server.settings["server"]["read_only"] = True
        server.settings["log"]["format"] = "json"
        server.save()
        tokens.write_text(tokens_text(BOB))
        config = server.config.read_text()
        for file, text, reason in (
            (server.config, config + "servre: {}\n", "servre"),
            (server.config, "", "empty"),
            (server.config, config.replace("server: {", "server: {access_log: none/x, "), "server.access_log"),
            (server.config, config.replace(str(log), f"{tmp_path}/none/x"), "log.file"),
            (tokens, tokens_text(BOB, "short"), "line 2"),
            (tokens, "", "contains no token"),
            (certificate, "", "server.tls_certificate_file"),
            (key, other_key.read_text(), "server.tls_key_file"),
        ):
            valid = file.read_text()
            file.write_text(text)
            log.unlink()  # the log is reopened in any case
            lines = server.reload(log)
            assert "Z error action=reload_failed" in lines and reason in lines and BOB not in lines, lines
            file.write_text(valid)
            connection = server.connection(ssl.create_default_context(cafile=certificate))
            assert [call(connection, token, "/api/v1/files?path=/local/f", "PUT")[0] for token in (ALICE, BOB)] == [
                200,
                401,
            ]
        assert '"message":"action=reloaded changed=log.format,server.read_only"}' in server.reload(log)
        assert [call(connection, token, "/api/v1/files?path=/local/f", "PUT")[0] for token in (ALICE, BOB)] == [
            401,
            403,
        ]


def test_each_changed_setting_is_applied_or_named(tmp_path):
    tokens = tmp_path / "tokens"
    tokens.write_text(f"{ALICE} scopes=read,write,admin\n")
    (tmp_path / "more").mkdir()
    mount = {"fstype": "localfs", "path": "/more", "config": {"local_dir": str(tmp_path / "more")}}
    with ReloadableServer({"tokens_file": tokens}) as server:
        assert server.json("POST", "/api/v1/mount", mount, bearer(ALICE))[0] == 403
        settings, agfs = server.settings["server"], server.settings["storage"]["agfs"]
        del settings["tokens_file"]
        settings.update(worker_threads=3, allow_local_mounts=True)
        agfs["cache"] = {"max_file_size_bytes": 1000}
        agfs["mounts"][1]["cache"] = False
        server.save()
        for changed in ("server.allow_local_mounts", "none"):
            lines = server.reload()
            assert f"action=reloaded changed={changed}\n" in lines
            assert (
                "warn action=restart_needed keys=storage.agfs.mounts[1].cache,storage.agfs.cache."
                "max_file_size_bytes,server.tokens_file,server.worker_threads "
            ) in lines
        assert server.request("GET", STAT)[0] == 401, "a reload never turns authentication off"
        assert server.json("POST", "/api/v1/mount", mount, bearer(ALICE))[0] == 200

        agfs["mounts"].append({"path": "/new", "type": "memfs"})
        del settings["worker_threads"]
        settings["idle_timeout_ms"] = 10
        server.save()
        assert "keys=storage.agfs.mounts," in server.reload()
        with server.socket() as idle:
            assert idle.recv(1) == b""
    reference = succeeds("config", "keys").splitlines()
    for key, how in (("idle_timeout_ms", "SIGHUP"), ("worker_threads", "restart")):
        assert any(line.startswith(f"| `{key}` ") and f"| {how} |" in line for line in reference)


def test_sighup_during_the_start_and_the_shutdown(tmp_path):
    os.mkfifo(tmp_path / "tokens")

    def interrupt_the_start() -> None:
        with open(tmp_path / "tokens", "w") as pipe:  # returns when the server reads its tokens
            os.kill(int((tmp_path / "pid").read_text()), signal.SIGHUP)
            pipe.write(tokens_text(ALICE))

    threading.Thread(target=interrupt_the_start, daemon=True).start()
    settings = {"tokens_file": f"{tmp_path}/tokens", "drain_timeout_ms": 600_000, "stall_timeout_ms": 600_000}
    with ReloadableServer(settings, prefix=["sh", "-c", f'echo $$ > {tmp_path}/pid; exec "$@"', "sh"]) as server:
        assert wait_until(lambda: "action=reloaded" in server.stderr()), "a pipe is not read again"
        with contextlib.closing(begin_upload(server, ALICE, "/local/f")) as upload:
            server.process.send_signal(signal.SIGTERM)
            assert wait_until(lambda: "action=server_stopping" in server.stderr())
            server.process.send_signal(signal.SIGHUP)
            upload.sendall(b"x")
            assert read_all(upload).startswith(b"HTTP/1.1 200")
        assert server.process.wait() == 0


@pytest.mark.integration
@pytest.mark.parametrize(
    "target, body",
    [
        ("PUT /api/v1/files?path=/local/f", b"new"),
        ("PUT /api/v1/files?path=/local/f", bytes(2 << 20)),
        ("POST /api/v1/rename?path=/local/f", b'{"newPath": "/local/g"}'),
        ("POST /api/v1/unmount", b'{"path": "/local"}'),
    ],
    ids=["write", "spooled", "rename", "unmount"],
)
def test_read_only_applies_to_a_request_whose_body_is_arriving(target, body):
    with (
        ReloadableServer({"read_only": False, "max_request_body_bytes": 1_048_576}) as server,
        server.socket() as client,
    ):
        assert server.write("/local/f", "old")
        client.sendall(
            f"{target} HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\n"
            f"Content-Length: {len(body)}\r\n\r\n".encode()
        )
        assert client.recv(1000).startswith(b"HTTP/1.1 100")
        server.settings["server"]["read_only"] = True
        server.save()
        server.reload()
        client.sendall(body)
        assert client.recv(1000).startswith(b"HTTP/1.1 403") and server.read("/local/f") == "old"
