"""Hostile clients and inputs: a valid client is still served, deadlines hold, and SIGTERM ends the server."""

import contextlib
import json
import os
import random
import resource
import select

import pytest

from harness.command import try_ragfs
from harness.server import HOST, Server, read_all, slow_search
from harness.support import wait_until
from harness.workers import run_python

ALICE, MALLORY = "alice-token-0123456789", "mallory-token-01234567"
HOSTILE_PATTERN = "a" + "[ab]{1000}" * 8 + "[cd]"
MIB = 1 << 20
NO_TIMEOUTS = {f"{name}_timeout_ms": 3_600_000 for name in ("idle", "stall", "request")}


def start(tokens, **settings):
    settings["drain_timeout_ms"] = 100
    if not tokens:
        return Server(settings)
    tokens = f"{ALICE} scopes=read,write,metrics\n{MALLORY} scopes=read,write"
    return Server({"tokens_env": "TOKENS", **settings}, environment={"TOKENS": tokens})


def request_head(method, target, length=0, token=MALLORY):
    return (
        f"{method} {target} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n"
        f"Content-Length: {length}\r\n\r\n"
    ).encode()


def grep_request(fields):
    body = json.dumps(fields).encode()
    return request_head("POST", "/api/v1/grep", len(body)) + body


def as_alice(server, method, target, body=None):
    return server.request(method, target, body, {"Authorization": f"Bearer {ALICE}"})


def metric(server, name):
    """Reads a metric of a server without tokens."""
    return server.metric(f"ragfs_http_{name}")


def assert_served(server, size=100):
    content = os.urandom(size)
    assert as_alice(server, "PUT", "/api/v1/files?path=/memfs/valid", content)[0] == 200
    assert as_alice(server, "GET", "/api/v1/files?path=/memfs/valid")[2] == content


def assert_room_was_made_by_eviction(server):
    """The fixed header timeout would also let a client in, but only after 10 s."""
    assert b"\nragfs_http_header_timeouts_total 0\n" in as_alice(server, "GET", "/metrics")[2]


@pytest.fixture
def connect():
    """Opens a socket to a server, sends bytes, and keeps the socket open until the test ends."""
    with contextlib.ExitStack() as sockets:

        def open_and_send(server, data=b""):
            sock = sockets.enter_context(server.socket())
            with contextlib.suppress(ConnectionError):
                sock.sendall(data)
            return sock

        yield open_and_send


def random_line(size):
    return bytes(random.Random(1).choices(b"ab", k=size)) + b"\n"


def test_requests_are_rejected_before_their_body_arrives(connect):
    with Server({"tokens_env": "TOKENS"}, environment={"TOKENS": f"{MALLORY} root=/local/mallory"}) as server:
        for request, status in (
            (request_head("GET", "/health", 64 * MIB, "none"), 400),
            (request_head("PUT", "/api/v1/files?path=/local/mallory/f", 64 * MIB, "none"), 401),
            (request_head("PUT", "/api/v1/files?path=/local/other", 64 * MIB), 403),
            (request_head("PUT", "/api/v1/nothing", 64 * MIB), 404),
            (request_head("POST", "/api/v1/grep", 64 * MIB), 413),
        ):
            assert connect(server, request).recv(100).startswith(b"HTTP/1.1 %d" % status), request
        chunked = b"GET /health HTTP/1.1\r\n" + HOST + b"Transfer-Encoding: chunked\r\n\r\n"
        assert connect(server, chunked + b"1\r\nx\r\n").recv(100).startswith(b"HTTP/1.1 400")
        assert connect(server, chunked + b"1;" + b"x" * 100_000).recv(100).startswith(b"HTTP/1.1 431")


@pytest.mark.parametrize("tokens", [False, True])
@pytest.mark.parametrize("uploads, size", [(4, 2 * MIB), (64, MIB // 8)])
def test_unfinished_uploads_do_not_block_writes(connect, tokens, uploads, size):
    with start(tokens, max_request_body_bytes="2MiB", max_buffered_bytes="8MiB") as server:
        for _ in range(uploads):
            connect(server, request_head("PUT", "/api/v1/files?path=/local/f", size) + b"x" * (size - 1))
        assert tokens or wait_until(lambda: metric(server, "buffered_bytes") == uploads * (size - 1))
        assert_served(server, 50_000)
        # Without tokens, an upload of the same size takes precedence once the others have become slow.
        put = "/api/v1/files?path=/local/large"
        assert wait_until(lambda: as_alice(server, "PUT", put, b"x" * 2 * MIB)[0] == 200, 20)


def test_a_trickled_body_is_dropped(connect):
    with Server({"stall_timeout_ms": 1000}) as server:
        sock = connect(server, request_head("PUT", "/api/v1/files?path=/local/f", MIB))
        for _ in range(200):
            if select.select([sock], [], [], 0.1)[0]:
                break
            with contextlib.suppress(ConnectionError):
                sock.send(b"x")
        else:
            pytest.fail("the connection is still open after 20 s")
        assert metric(server, "stalled_total") == 1


def test_unread_responses_take_bounded_memory(connect):
    with start(False, max_request_body_bytes="16MiB", max_buffered_bytes="32MiB") as server:
        (server.data / "f").write_bytes((b"x" * MIB + b"\n") * 10)
        for _ in range(6):
            assert connect(server, grep_request({"path": "/local/f", "pattern": "x"})).recv(1) == b"H"
        assert wait_until(lambda: 10 * MIB < metric(server, "buffered_bytes") <= 32 * MIB, 20)
        assert_served(server, 3 * MIB)


ATTACKS = {
    "silent": b"",
    "partial header": b"GET /health HTTP/1.1\r\n",
    "idle after a request": request_head("GET", "/api/v1/version"),
    "partial body": request_head("PUT", "/api/v1/files?path=/local/f", 100) + b"x",
    "unread response": request_head("GET", "/api/v1/files?path=/local/large"),
}


@pytest.mark.parametrize("tokens", [False, True])
@pytest.mark.parametrize("attack", ATTACKS)
def test_waiting_connections_do_not_lock_out_a_client(connect, tokens, attack):
    with start(tokens, max_connections=16, **NO_TIMEOUTS) as server:
        with open(server.data / "large", "wb") as large:
            large.truncate(256 * MIB)
        for _ in range(40):
            sock = connect(server, ATTACKS[attack])
            if attack in ("idle after a request", "unread response"):
                with contextlib.suppress(ConnectionError):
                    sock.recv(1)
        assert wait_until(lambda: server.request("GET", "/ready")[0] == 200)
        assert_served(server)
        assert_room_was_made_by_eviction(server)
        assert server.stop() == 0


def test_anonymous_connections_do_not_displace_an_authenticated_one(connect):
    with start(True, max_connections=16, **NO_TIMEOUTS) as server:
        request = request_head("GET", "/api/v1/version", token=ALICE)
        alice = connect(server, request)
        assert alice.recv(1000).startswith(b"HTTP/1.1 200")
        flood = [connect(server) for _ in range(100)]
        assert read_all(flood[50]) == b""
        alice.sendall(request)
        assert alice.recv(1000).startswith(b"HTTP/1.1 200")


def test_idle_connections_do_not_use_up_file_descriptors(connect):
    limit = lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (256, 256))
    with Server(NO_TIMEOUTS, preexec_fn=limit) as server:
        for _ in range(300):
            connect(server)
        assert server.request("PUT", "/api/v1/files?path=/local/f", b"x")[0] == 200
        assert_room_was_made_by_eviction(server)


@pytest.mark.parametrize("tokens", [False, True])
@pytest.mark.parametrize("stream", [False, True])
def test_searches_leave_workers_for_others_and_end_on_sigterm(connect, tokens, stream):
    with start(tokens, worker_threads=4, queue_limit=16) as server:
        with slow_search(server) as search:
            searches = [connect(server, grep_request({**search, "stream": stream})) for _ in range(30)]
            assert select.select(searches, [], [], 20)[0], "the server has started to serve or reject them"
            assert_served(server)
            if tokens:
                own_search = json.dumps({"path": "/memfs/valid", "pattern": "x", "stream": stream})
                assert as_alice(server, "POST", "/api/v1/grep", own_search)[0] == 200
            assert server.stop() == 0


def test_a_search_ends_when_its_client_disconnects():
    with Server() as server, slow_search(server) as search:
        with server.socket() as sock:
            sock.sendall(grep_request(search))
            assert wait_until(lambda: metric(server, "workers_busy") >= 1 and metric(server, "connections") == 2)
        assert wait_until(lambda: metric(server, "connections") == 1, 20)


def test_scans_obey_the_deadline():
    with Server({"request_timeout_ms": 300}) as server, slow_search(server) as search:
        with open(server.data / "sparse", "wb") as sparse:
            sparse.truncate(1 << 40)
        assert server.json("POST", "/api/v1/digest", {"path": "/local/sparse"})[0] == 504
        assert server.json("POST", "/api/v1/grep", search)[0] == 504
        with server.socket() as sock:
            sock.sendall(grep_request({**search, "stream": True}))
            assert b"summary" not in read_all(sock)


def test_sigterm_ends_a_server_whose_worker_is_blocked(tmp_path):
    os.mkfifo(tmp_path / "log")
    with (
        open(os.open(tmp_path / "log", os.O_RDONLY | os.O_NONBLOCK)),
        Server({"access_log": f"{tmp_path}/log", "drain_timeout_ms": 100}) as server,
    ):
        for _ in range(100):
            server.request("GET", "/api/v1/stat?path=/memfs" + "/name" * 600)
        assert wait_until(lambda: metric(server, "workers_busy") >= 2), "writes to the full pipe block"
        assert server.stop() == 0


def cli(root, *arguments):
    """Runs the program with a limit of 10 CPU seconds, which does not depend on the load of the machine."""
    return try_ragfs("--root", root, *arguments, preexec_fn=lambda: resource.setrlimit(resource.RLIMIT_CPU, (10, 10)))


@pytest.mark.parametrize(
    "pattern, line_bytes, lines",
    [
        (HOSTILE_PATTERN, 1_000_000, 1),
        (HOSTILE_PATTERN, 2_400, 800),
        (f"^[ab]*{HOSTILE_PATTERN}+", 1_000_000, 1),
        ("^" + "a{0,1000}" * 45 + "$", 10, 1),
        ("(?i)" + r"\pL" * 20_000, 10, 1),
    ],
    ids=["long line", "many lines", "anchored", "optional items", "unicode classes"],
)
def test_expensive_patterns_are_rejected(tmp_path, pattern, line_bytes, lines):
    text = random_line(line_bytes * lines)
    (tmp_path / "f").write_bytes(b"\n".join(text[i : i + line_bytes] for i in range(0, len(text), line_bytes)))
    result = cli(tmp_path, "grep", pattern, "/f")
    assert result.returncode > 1 and ("too expensive" in result.stderr or "too large" in result.stderr), result.stderr


def test_expensive_pattern_is_rejected_over_http():
    with Server() as server:
        (server.data / "f").write_bytes(random_line(100_000))
        status, response = server.json("POST", "/api/v1/grep", {"path": "/local/f", "pattern": HOSTILE_PATTERN})
        assert status == 400 and "too expensive" in response["error"]


def test_ordinary_patterns_work_on_a_huge_line(tmp_path):
    generator = random.Random(1)
    words = ["".join(generator.choices("abcdefghijklm", k=8)) for _ in range(500)]
    (tmp_path / "f").write_text("Some ordinary text, 中文 too. " * 300_000 + f"{words[-1]} me@example.com 2026-01-31\n")
    for pattern in (
        r"\w+@\w+\.com",
        r"(?i)EXAMPLE",
        r"\pL+@\pL+",
        r"\d{4}-\d{2}-\d{2}$",
        ".{0,100}example.{0,100}",
        "ordinary.*example",
        "|".join(words),
    ):
        result = cli(tmp_path, "grep", pattern, "/f")
        assert result.returncode == 0, f"{pattern[:40]}: {result.stderr}"


def test_expensive_globs_and_ignore_files_are_bounded(tmp_path):
    folder = tmp_path.joinpath(*["a" * 250] * 12)
    folder.mkdir(parents=True)
    for number in range(2000):
        (folder / str(number)).touch()
    assert "timed out" in cli(tmp_path, "--timeout", "1", "glob", "**/" * 20 + "{**/*,a}" * 500 + "b").stderr
    (tmp_path / ".gitignore").write_text(("*a" * 120 + "b\n") * 4000)
    assert ".gitignore" in cli(tmp_path, "grep", "x").stderr


PYTHON_GREP = """
import resource, sys
from harness import stand_in
stand_in.install()
import ragfs_python
resource.setrlimit(resource.RLIMIT_CPU, (20, 20))
resource.setrlimit(resource.RLIMIT_DATA, (8 << 30, 8 << 30))
client = ragfs_python.RAGFSBindingClient()
client.mount("localfs", "/local", {"local_dir": sys.argv[1]})
for path, pattern, options in (("/local/line", sys.argv[2], {}), ("/local/lines", "", {"after_context": 1000})):
    try:
        client.grep(path, pattern, **options)
    except Exception as error:
        print(error)
"""


def test_python_grep_is_bounded(tmp_path):
    (tmp_path / "line").write_bytes(random_line(1_000_000))
    (tmp_path / "lines").write_bytes(b"\n" * 1_000_000)
    first, second = run_python("-c", PYTHON_GREP, tmp_path, HOSTILE_PATTERN).splitlines()
    assert "too expensive" in first and "node_limit" in second
