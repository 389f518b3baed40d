"""Tests with hostile clients: path traversal, smuggling, oversized requests, ranges, token guessing and origins."""

import json
import random
import subprocess
import time

import pytest

from harness.server import HOST, Server, read_all
from harness.support import wait_until

pytestmark = pytest.mark.smoke

TOKENS = """# test tokens
admin-token-0123456789 scopes=read,write,admin,metrics
writer-token-012345678 account=acme root=/local/acme
reader-token-012345678 read-only
"""


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


def status_of(response):
    return int(response.split(b" ", 2)[1]) if response.startswith(b"HTTP/1.1 ") else 0


def statuses(response):
    """Returns the status codes of consecutive raw responses."""
    return [int(part[:3]) for part in response.split(b"HTTP/1.1 ")[1:]]


def test_paths_do_not_leave_the_tree(server):
    (server.home / "secret").write_text("secret")
    (server.data / "link").symlink_to(server.home / "secret")
    for path in (
        "/local/../secret",
        "/../../etc/passwd",
        "/local/%2e%2e/secret",
        "/local/..%2fsecret",
        "%2e%2e/%2e%2e/etc/passwd",
        "/local/a%00b",
        "/local/link",
        "/local//..//secret",
    ):
        for target in (f"/api/v1/{route}?path={path}" for route in ("files", "stat", "directories")):
            status, _, body = server.request("GET", target)
            allowed = path == "/local/link" and "stat" in target  # the link itself may be shown
            assert status in (400, 403, 404) or allowed, f"{target}: {status} {body!r}"
            assert b"secret" not in body or b"error" in body or allowed, f"{target} gave {body!r}"
    status, _ = server.json("POST", "/api/v1/rename?path=/local/link", {"newPath": "/local/../../x"})
    assert status == 400, "rename out of the tree"
    assert server.request("GET", "/api/v1/../../etc/passwd")[0] == 404


SMUGGLED = b"GET /api/v1/stat?path=/local HTTP/1.1\r\nHost: localhost\r\n\r\n"


def test_smuggling_is_rejected(server):
    put = b"PUT /api/v1/files?path=/local/x HTTP/1.1\r\n" + HOST
    bad = {
        "both lengths": put + b"Content-Length: 4\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        "both lengths, reversed": put + b"Transfer-Encoding: chunked\r\nContent-Length: 4\r\n\r\n0\r\n\r\n",
        "two lengths": put + b"Content-Length: 0\r\nContent-Length: 5\r\n\r\n",
        "a list of lengths": put + b"Content-Length: 0, 5\r\n\r\n",
        "a negative length": put + b"Content-Length: -1\r\n\r\n",
        "a length with a sign": put + b"Content-Length: +4\r\n\r\nabcd",
        "another coding": put + b"Transfer-Encoding: xchunked\r\n\r\n0\r\n\r\n",
        "two codings": put + b"Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n",
        "coding twice": put + b"Transfer-Encoding: chunked\r\nTransfer-Encoding: identity\r\n\r\n0\r\n\r\n",
        "a space before the colon": put + b"Transfer-Encoding : chunked\r\n\r\n0\r\n\r\n",
        "no host": b"PUT /api/v1/files?path=/local/x HTTP/1.1\r\nContent-Length: 0\r\n\r\n",
        "two hosts": put + HOST + b"Content-Length: 0\r\n\r\n",
        "a bad chunk size": put + b"Transfer-Encoding: chunked\r\n\r\nzz\r\nabc\r\n0\r\n\r\n",
        "a huge chunk size": put + b"Transfer-Encoding: chunked\r\n\r\nfffffffffffffffff\r\nabc\r\n0\r\n\r\n",
        "a control byte": put + b"X: a\x01b\r\nContent-Length: 0\r\n\r\n",
        "another version": b"GET /api/v1/files HTTP/3.7\r\n" + HOST + b"\r\n",
        "chunks in 1.0": b"PUT /api/v1/files?path=/local/x HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        "a bare line feed": b"PUT /api/v1/files?path=/local/x HTTP/1.1\nHost: localhost\n\n",
    }
    for name, head in bad.items():
        responses = statuses(server.raw(head + SMUGGLED))
        assert responses in ([], [400], [413], [501]), f"{name}: expected at most one error response, got {responses}"
        assert not (server.data / "x").exists(), f"{name}: nothing was written"
    assert statuses(server.raw(SMUGGLED + SMUGGLED)) == [200, 200], "valid pipelining works"


def test_large_requests_are_rejected():
    with Server({"max_request_body_bytes": "64KiB", "max_buffered_bytes": "1MiB"}) as server:
        get = b"GET /api/v1/stat?path=/local HTTP/1.1\r\n" + HOST
        assert status_of(server.raw(get + b"X: " + b"a" * 40000 + b"\r\n\r\n")) == 431, "one huge line"
        assert status_of(server.raw(get + b"A: b\r\n" * 150 + b"\r\n")) == 431, "many lines"
        huge = b"GET /" + b"a" * 40000 + b" HTTP/1.1\r\n" + HOST + b"\r\n"
        assert status_of(server.raw(huge)) == 431, "a huge target"
        put = b"PUT /api/v1/files?path=/local/x&append=true HTTP/1.1\r\n" + HOST
        assert status_of(server.raw(put + b"Content-Length: 65537\r\n\r\n" + b"a" * 1000)) == 413, "declared size"
        chunk = b"1000\r\n" + b"a" * 4096 + b"\r\n"
        assert status_of(server.raw(put + b"Transfer-Encoding: chunked\r\n\r\n" + chunk * 20)) == 413, "chunked body"
        assert server.request("PUT", "/api/v1/files?path=/local/y", b"a" * 65536)[0] == 200, "exactly the limit"
        assert not (server.data / "x").exists(), "nothing was written"


def test_ranges(server):
    server.succeed("PUT", "/api/v1/files?path=/local/r", b"0123456789")
    get = lambda text: server.request("GET", "/api/v1/files?path=/local/r", headers={"Range": text})
    for text, status, body in (
        ("bytes=2-4", 206, b"234"),
        ("bytes=7-", 206, b"789"),
        ("bytes=-2", 206, b"89"),
        ("bytes=0-999", 206, b"0123456789"),
    ):
        result = get(text)
        assert (result[0], result[2]) == (status, body), text
    for text in (
        "bytes=10-",
        "bytes=5-2",
        "bytes=-0",
        "bytes=a-b",
        "lines=1-2",
        "bytes=" + "0-," * 1000 + "0-",
        "bytes=0-1,2-3",
        "bytes=99999999999999999999-",
        "bytes=-",
    ):
        assert get(text)[0] == 416, text[:40]
    for query in ("offset=-1", "size=-2", "offset=99999999999999999999", "offset=x", "size=1&size=2", "stream=maybe"):
        assert server.request("GET", f"/api/v1/files?path=/local/r&{query}")[0] == 400, query
    assert server.request("GET", "/api/v1/files?path=/local/r&offset=9223372036854775807")[2] == b"", "past the end"


def test_tokens(tmp_path):
    settings = {"tokens_env": "RAGFS_TOKENS", "access_log": f"{tmp_path}/log"}
    with Server(settings, ["--log-format", "json"], environment={"RAGFS_TOKENS": TOKENS}) as server:
        (server.data / "acme").mkdir()

        def put(path, token):
            return server.request("PUT", f"/api/v1/files?path={path}", b"x", bearer(token))[0]

        assert server.request("GET", "/health")[0] == 200, "/health needs no token"
        status, headers, _ = server.request("GET", "/api/v1/stat?path=/")
        assert (status, headers["WWW-Authenticate"]) == (401, 'Bearer realm="ragfs"')
        for wrong in (
            "",
            "admin",
            "admin-token-012345678",
            "admin-token-0123456789x",
            "Admin-token-0123456789",
            "\xff",
        ):
            assert server.request("GET", "/api/v1/stat?path=/", headers=bearer(wrong))[0] == 401, f"token {wrong!r}"
        assert server.request("GET", "/api/v1/nope")[0] == 401, "unknown routes need a token too"
        assert put("/local/a", "admin-token-0123456789") == 200
        assert put("/local/acme/a", "writer-token-012345678") == 200
        assert put("/local/a", "writer-token-012345678") == 403, "outside its root"
        assert put("/local/acmex", "writer-token-012345678") == 403, "a sibling with the same prefix"
        assert put("/local/a", "reader-token-012345678") == 403, "read-only"
        reader, writer = bearer("reader-token-012345678"), bearer("writer-token-012345678")
        assert server.request("GET", "/api/v1/files?path=/local/a", headers=reader)[0] == 200
        assert server.request("POST", "/api/v1/handles/open?path=/local/a&flags=2", headers=reader)[0] == 403
        assert server.request("POST", "/api/v1/handles/open?path=/local/b&flags=16", headers=reader)[0] == 403
        _, handle = server.json("POST", "/api/v1/handles/open?path=/local/a", headers=reader)
        number = handle["handle_id"]
        assert server.request("GET", f"/api/v1/handles/{number}/read", headers=reader)[2] == b"x"
        assert server.request("GET", f"/api/v1/handles/{number}/read", headers=writer)[0] == 404, "not the owner"
        grep = json.dumps({"path": "/local", "pattern": "x", "recursive": True})
        assert server.request("POST", "/api/v1/grep", grep, writer)[0] == 403, "a search above its root"
        rename = json.dumps({"newPath": "/local/b"})
        assert server.request("POST", "/api/v1/rename?path=/local/acme/a", rename, writer)[0] == 403, "leaves its root"
        for target in ("/metrics", "/api/v1/mounts", "/api/v1/cache/stats"):
            assert server.request("GET", target, headers=writer)[0] == 403, f"{target} is not for tenants"
        assert server.request("POST", "/api/v1/cache/invalidate", '{"path": "/"}', reader)[0] == 403
        server.stop()
        log = (tmp_path / "log").read_text()
        lines = [json.loads(line) for line in log.splitlines()]
        assert all(word not in log for word in ("-token-", "Bearer", "uthorization")), "no secret in the access log"
        assert any(
            line.get("account") == "acme" and line["path"] == "/local/acme/a" and line["status"] == 200
            for line in lines
        ), "the log has the account, path and status"


def test_token_check_time_is_independent_of_the_guess():
    """Catches a comparison that exits early or takes a different path. It does not prove constant time."""
    with Server(environment={"RAGFS_TOKENS": TOKENS}, server={"tokens_env": "RAGFS_TOKENS"}) as server:
        guesses = {"near": "admin-token-012345678X", "far": "Xdmin-token-0123456789"}
        samples = {name: [] for name in guesses}
        connection = server.connection()
        for _ in range(400):
            for name, guess in guesses.items():
                start = time.perf_counter_ns()
                connection.request("GET", "/api/v1/capabilities", headers=bearer(guess))
                response = connection.getresponse()
                response.read()
                samples[name].append(time.perf_counter_ns() - start)
                assert response.status == 401
        near, far = (sorted(values)[len(values) // 2] for values in samples.values())
        assert 0.5 < near / far < 2, f"medians {near} ns and {far} ns"


def test_other_origins(server):
    assert server.request("GET", "/api/v1/stat?path=/", headers={"Host": "evil.example"})[0] == 421, "DNS rebinding"
    assert server.request("GET", "/api/v1/stat?path=/", headers={"Host": "localhost.evil.example"})[0] == 421
    assert server.request("GET", "/api/v1/stat?path=/", headers={"Host": "[::1]:80"})[0] == 200
    status, _, _ = server.request("PUT", "/api/v1/files?path=/local/x", b"1", {"Origin": "https://evil.example"})
    assert status == 403, "a page of another origin"
    assert not (server.data / "x").exists(), "nothing was written"


def test_addresses_and_tls():
    with Server(arguments=["--address", "0.0.0.0:0"]) as server:
        assert "--insecure" in server.start_error, server.start_error
    with Server(
        arguments=["--address", "0.0.0.0:0"], environment={"TOKENS": TOKENS}, server={"tokens_env": "TOKENS"}
    ) as s:
        assert "certificate" in s.start_error, "tokens alone are not enough: they would be sent in the clear"
    with Server(arguments=["--address", "0.0.0.0:0", "--insecure"]) as server:
        assert server.start_error == "", "--insecure allows it"
    with Server(server={"tokens_env": "ABSENT_VARIABLE"}) as server:
        assert "ABSENT_VARIABLE is not set" in server.start_error, "missing tokens must prevent the start"
    with Server(environment={"TOKENS": "short"}, server={"tokens_env": "TOKENS"}) as server:
        assert "shorter" in server.start_error and '"short"' not in server.start_error, "the token is not quoted"
    with Server() as keys:
        done = subprocess.run(
            [
                "openssl",
                "req",
                "-x509",
                "-newkey",
                "ec",
                "-pkeyopt",
                "ec_paramgen_curve:P-256",
                "-nodes",
                "-keyout",
                keys.home / "key.pem",
                "-out",
                keys.home / "cert.pem",
                "-days",
                "2",
                "-subj",
                "/CN=localhost",
            ],
            capture_output=True,
            check=False,
        )
        assert done.returncode == 0, done.stderr
        tls = {
            "tokens_env": "TOKENS",
            "tls_certificate_file": f"{keys.home}/cert.pem",
            "tls_key_file": f"{keys.home}/key.pem",
        }
        with Server(tls, ["--address", "0.0.0.0:0"], {"TOKENS": TOKENS}) as server:
            assert server.url.startswith("https://"), f"{server.url} {server.start_error}"
            server.host = "127.0.0.1"
            admin = bearer("admin-token-0123456789")
            body = random.Random(1).randbytes(3 << 20)
            assert server.request("PUT", "/api/v1/files?path=/local/t", body, admin)[0] == 200, "3 MiB over TLS"
            assert server.request("GET", "/api/v1/files?path=/local/t", headers=admin)[2] == body, "download over TLS"
            assert server.raw(SMUGGLED)[:9] == b"", "plain HTTP gets no response"
            with server.socket() as silent:  # never starts the handshake
                assert server.request("GET", "/health")[0] == 200, "a stalled handshake blocks no other client"
                silent.close()


def test_slow_and_silent_clients():
    """Only the timeout under test can close the connection, because the other one is an hour."""
    sent = {
        "idle_timeout_ms": b"",
        "stall_timeout_ms": b"PUT /api/v1/files?path=/local/x HTTP/1.1\r\n" + HOST + b"Content-Length: 2\r\n\r\na",
    }
    for short, data in sent.items():
        limits = {name: 300 if name == short else 3_600_000 for name in sent}
        with Server(limits) as server, server.socket() as sock:
            sock.settimeout(9)  # below the shortest default, which would hide an ignored setting
            sock.sendall(data)
            assert read_all(sock) == b"", f"{short}: closed without a response"
            assert not (server.data / "x").exists(), "half a body is not written"


@pytest.mark.integration
def test_unfinished_header():
    """Only the fixed limit of 10 s can close the connection, because the other timeouts are an hour."""
    with Server({"idle_timeout_ms": 3_600_000, "stall_timeout_ms": 3_600_000}) as server, server.socket() as sock:
        sock.settimeout(60)
        sock.sendall(b"GET /api/v1/stat?pa")
        assert read_all(sock) == b"", "closed without a response"
        assert server.metric("ragfs_http_header_timeouts_total") == 1


def test_connection_limit():
    with Server({"max_connections": 20}) as server:
        many = [server.socket() for _ in range(20)]
        assert status_of(server.raw(SMUGGLED)) == 200, "one more connection replaces an idle one"
        assert server.metric("ragfs_http_connections_evicted_total") >= 1
        assert wait_until(lambda: server.metric("ragfs_http_connections") <= 20)
        for sock in many:
            sock.close()
        assert wait_until(lambda: status_of(server.raw(SMUGGLED)) == 200), "the server recovers"
