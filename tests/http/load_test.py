"""Load tests: malformed requests, many connections, slow readers, memory bounds, and SIGTERM under load."""

import concurrent.futures
import errno
import hashlib
import itertools
import json
import os
import random
import resource
import select
import signal
import socket
import threading
import time

import pytest

from harness.server import HOST, Server, read_all, slow_search
from harness.support import FULL, rounds_until, stress_seed, wait_until

SEEDS = [
    b"GET /api/v1/files?path=/local/a HTTP/1.1\r\n" + HOST + b"\r\n",
    b"PUT /api/v1/files?path=/memfs/f HTTP/1.1\r\n" + HOST + b"Content-Length: 5\r\n\r\nhello",
    b"PUT /api/v1/files?path=/memfs/g HTTP/1.1\r\n" + HOST + b"Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n",
    b"POST /api/v1/grep HTTP/1.1\r\n"
    + HOST
    + b'Content-Length: 50\r\n\r\n{"path":"/memfs","pattern":"a.*b","recursive":true}',
    b"POST /api/v1/handles/open?path=/memfs/f&flags=2 HTTP/1.1\r\n" + HOST + b"\r\n",
    b"GET /api/v1/handles/1/read?size=-1 HTTP/1.1\r\n" + HOST + b"\r\n",
    b"DELETE /api/v1/files?path=/memfs/f&recursive=true HTTP/1.1\r\n" + HOST + b"\r\n",
    b"GET /api/v1/tree?path=/ HTTP/1.1\r\n" + HOST + b"Range: bytes=0-1\r\nExpect: 100-continue\r\n\r\n",
    b"POST /api/v1/mount HTTP/1.1\r\n"
    + HOST
    + b'Content-Length: 63\r\n\r\n{"fstype":"memfs","path":"/m","config":{"capacity_bytes":65536}}',
]
TOKENS = [
    b"\r\n",
    b"\n",
    b"\0",
    b" ",
    b":",
    b"%",
    b"%zz",
    b"%00",
    b"../",
    b"HTTP/1.1",
    b"HTTP/9.9",
    b"Content-Length: 99\r\n",
    b"Transfer-Encoding: chunked\r\n",
    b"\xff\xfe",
    b"{",
    b"[" * 500,
    b"A" * 20000,
    b"&path=/x",
    b"ffffffff\r\n",
]


def mutated(random_source):
    data = bytearray(random_source.choice(SEEDS))
    for _ in range(random_source.randrange(1, 6)):
        at = random_source.randrange(len(data) + 1)
        kind = random_source.randrange(5)
        if kind == 0:
            data[at : at + random_source.randrange(1, 9)] = b""
        elif kind == 1:
            data[at:at] = random_source.choice(TOKENS)
        elif kind == 2 and at < len(data):
            data[at] = random_source.randrange(256)
        elif kind == 3:
            data[at:at] = random_source.randbytes(random_source.randrange(1, 40))
        else:
            other = random_source.choice(SEEDS)
            data[at:] = other[random_source.randrange(len(other)) :]
    return bytes(data)


@pytest.mark.smoke
@pytest.mark.seeded
def test_malformed_requests():
    """Each request gets a response or a closed connection. The server neither crashes nor leaks."""
    count = 10_000 if FULL else 4_000
    with Server() as server:
        seed, answers = stress_seed(20260101), []

        def send_batch(batch):
            source, bad = random.Random(seed + batch), []
            for _ in range(count // 20):
                data = mutated(source)
                with server.socket() as sock:
                    try:
                        sock.sendall(data)
                        sock.shutdown(socket.SHUT_WR)
                    except OSError:
                        pass
                    response = read_all(sock)
                answers.append(response[: len(b"HTTP/1.1 2")])
                if response and not response.startswith(b"HTTP/1.1 "):
                    bad.append((data, response[:80]))
                if response.startswith(b"HTTP/1.1 500"):
                    bad.append((data, response[-300:]))
            return bad

        def has_enough_of_each_answer() -> bool:
            return min(answers.count(b"HTTP/1.1 2"), answers.count(b"HTTP/1.1 4")) > count / 200

        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            send_batch(99)  # warm-up, to exclude one-time allocations
            before, files = server.memory_bytes(), server.open_files()
            for bad in pool.map(send_batch, range(20)):
                assert bad == []
        for batch in rounds_until(has_enough_of_each_answer):  # few requests stay valid, and the seed decides how many
            assert send_batch(100 + batch) == []
        assert server.alive(), f"the server crashed: {server.stderr()[-2000:]}"
        for kind in ("2xx", "4xx"):
            assert server.metric(f'ragfs_http_responses_total{{class="{kind}"}}') > count / 200, kind
        assert wait_until(lambda: server.metric("ragfs_http_connections") == 1), "no connection is left"
        assert server.metric("ragfs_http_buffered_bytes") == 0, "no body is left"
        grown = server.memory_bytes() - before
        print(f"memory grew by {grown >> 10} KiB over {count} requests")
        if "RAGFS_TEST_SANITIZER" not in os.environ:  # ASan keeps freed memory, and reports leaks at the exit
            assert grown < count * 1600, f"memory grew by {grown >> 20} MiB"
        # The connection that fetched the metrics may not be closed yet.
        assert wait_until(lambda: server.open_files() <= files), (
            f"{server.open_files()} descriptors are open, {files} were before"
        )


def percentile(values, share):
    return sorted(values)[int(len(values) * share)]


def latencies(server, seconds):
    """Returns the request latencies, in seconds, of one client on a keep-alive connection."""
    samples, connection, end = [], server.connection(), time.monotonic() + seconds
    while time.monotonic() < end or len(samples) < 100:
        start = time.perf_counter()
        connection.request("GET", "/api/v1/files?path=/local/small")
        body = connection.getresponse().read()
        samples.append(time.perf_counter() - start)
        assert body == b"x" * 4096
    connection.close()
    return samples


@pytest.fixture
def many_descriptors():
    """Raises the soft limit on open files, usually 1,024, for the test and its server."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(4096, hard)), hard))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def p99_alone_and_under_load(seconds):
    """Returns the p99 latency of one client alone, and together with 1,000 idle connections and 50 slow readers."""
    with Server({"max_connections": 2000, "worker_threads": 8}) as server:
        server.succeed("PUT", "/api/v1/files?path=/local/small", b"x" * 4096)
        server.succeed("PUT", "/api/v1/files?path=/local/large", b"y" * (48 << 20))
        latencies(server, 1)
        before = latencies(server, seconds)
        memory = server.memory_bytes()
        idle = [server.socket() for _ in range(1000)]
        slow = [server.socket() for _ in range(50)]
        for sock in slow:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            sock.sendall(b"GET /api/v1/files?path=/local/large&stream=true HTTP/1.1\r\n" + HOST + b"\r\n")
        assert {sock.recv(12) for sock in slow} == {b"HTTP/1.1 200"}
        stop = threading.Event()

        def read_slowly():
            while not stop.wait(0.5):  # infrequent, because this process also measures latency
                for sock in slow:
                    sock.recv(256)

        slow_reader = threading.Thread(target=read_slowly, daemon=True)
        slow_reader.start()
        latencies(server, 1)  # wait until the slow readers' socket buffers are full
        after = latencies(server, seconds)
        grown = server.memory_bytes() - memory
        stop.set()
        slow_reader.join()
        for sock in idle + slow:
            sock.close()
        p99 = percentile(before, 0.99), percentile(after, 0.99)
        print(f"p99 {p99[0] * 1e6:.0f} us alone, {p99[1] * 1e6:.0f} us under load; memory grew {grown >> 20} MiB")
        assert grown < 128 << 20, f"1,050 connections took {grown >> 20} MiB"
        assert wait_until(lambda: server.metric("ragfs_http_connections") == 1), "all connections are closed"
    return p99


def test_idle_and_slow_clients_take_bounded_memory(many_descriptors):
    p99_alone_and_under_load(1)


@pytest.mark.full
@pytest.mark.serial
def test_idle_and_slow_clients_do_not_double_latency(many_descriptors):
    alone, loaded = p99_alone_and_under_load(20)
    assert loaded < max(2 * alone, 0.00025)  # scheduling noise dominates below 250 microseconds


def test_streams_take_bounded_memory():
    # With this stall timeout, the first upload below never counts as slow, so it keeps its memory.
    limits = {"max_buffered_bytes": "64MiB", "max_request_body_bytes": "64MiB", "stall_timeout_ms": 3_600_000}
    with Server(limits, cache={"enabled": False}) as server:
        size = 60 << 20
        piece = os.urandom(1 << 20)
        assert server.request("PUT", "/api/v1/files?path=/local/big", iter([piece] * 60))[0] == 200
        memory = server.memory_bytes()
        digest = hashlib.md5(piece * 60).hexdigest()
        connection = server.connection()
        connection.request("GET", "/api/v1/files?path=/local/big")
        response, received, peak = connection.getresponse(), hashlib.md5(), 0
        while part := response.read(1 << 20):
            received.update(part)
            peak = max(peak, server.memory_bytes() - memory)
        assert received.hexdigest() == digest
        assert peak < 16 << 20, f"sending {size >> 20} MiB took {peak >> 20} MiB"

        def unfinished_upload(name):
            head = b"PUT /api/v1/files?path=/local/%s HTTP/1.1\r\n%sTransfer-Encoding: chunked\r\n\r\n" % (name, HOST)
            return head + b"%x\r\n%s\r\n" % (len(piece), piece) * 40

        with server.socket() as first:
            first.sendall(unfinished_upload(b"first"))
            assert wait_until(lambda: server.metric("ragfs_http_buffered_bytes") == 40 << 20)
            response = server.raw(unfinished_upload(b"second") + b"0\r\n\r\n")
            assert response.startswith(b"HTTP/1.1 503"), "two bodies of 40 MiB exceed the limit"
            assert wait_until(lambda: server.metric("ragfs_http_buffered_bytes") == 40 << 20), "the second is released"
            first.sendall(b"0\r\n\r\n")
            assert first.recv(100).startswith(b"HTTP/1.1 200")
        assert (server.data / "first").stat().st_size == 40 << 20
        assert not (server.data / "second").exists()


@pytest.mark.smoke
def test_download_is_truncated_if_the_file_changes(server):
    server.succeed("PUT", "/api/v1/files?path=/local/big", b"a" * (40 << 20))
    with server.socket() as sock:
        sock.sendall(b"GET /api/v1/files?path=/local/big HTTP/1.1\r\n" + HOST + b"\r\n")
        assert sock.recv(1000).startswith(b"HTTP/1.1 200")
        server.succeed("PUT", "/api/v1/files?path=/local/big", b"b" * (40 << 20))
        rest = read_all(sock)
    assert b"b" not in rest and len(rest) < 40 << 20, f"{len(rest)} bytes; versions must not be mixed"


def write_until_refused(server, worker, accepted, rejected):
    """Writes new files until the port is closed. Adds the name and the body of each to `accepted` or `rejected`."""
    grace_s = 0.5  # a draining server closes a connection that has been idle for this long
    connection, previous_start = server.connection(), None
    for number in itertools.count():
        name, start = f"w{worker}-{number}", time.monotonic()
        body = f"{name} ".encode() * random.Random(number).randrange(1, 3000)
        is_new = connection.sock is None
        if is_new:
            try:
                connection.connect()
            except ConnectionRefusedError:
                return
        sent = None
        try:
            connection.request("PUT", f"/api/v1/files?path=/local/{name}", body=body)
            sent = time.monotonic()
            response = connection.getresponse()
            response.read()
            assert response.status in (200, 503)
            (accepted if response.status == 200 else rejected)[name] = body
        except ConnectionError as error:
            # Only a client that was itself delayed for the whole grace period may find its connection closed.
            delay_s = (sent or time.monotonic()) - (start if is_new else previous_start)
            assert delay_s >= grace_s, f"{name} got no reply on a {'new' if is_new else 'used'} connection: {error!r}"
            rejected[name] = body
            connection.close()
        previous_start = start


def test_sigterm_under_load():
    """Each request gets a reply or a refused connection. Accepted writes are on disk, and rejected writes are not."""
    for _ in range(5 if FULL else 2):
        with concurrent.futures.ThreadPoolExecutor(16) as pool, Server() as server:
            accepted, rejected = {}, {}
            writers = [pool.submit(write_until_refused, server, number, accepted, rejected) for number in range(16)]
            assert wait_until(lambda: len(accepted) > 500 or any(writer.done() for writer in writers), 120)
            assert server.stop(signal.SIGTERM) == 0, f"unclean exit: {server.stderr()}"
            for writer in writers:
                writer.result()
            assert len(accepted) > 500
            for name, body in accepted.items():
                file = server.data / name
                assert file.exists() and file.read_bytes() == body, f"{name} was accepted"
            for name in rejected:
                assert not (server.data / name).exists(), f"{name} was rejected but exists"


@pytest.mark.realtime  # the kernel repeats the packet after 1 s and 3 s, and the server waits for 4 s
def test_sigterm_answers_a_client_that_is_still_connecting(server):
    """The client loses the server's first SYN-ACK, so its handshake ends only after new connections are refused."""
    ip_minttl = 21  # this socket option drops the packets with a lower TTL

    def refuses_connections():
        try:
            server.socket().close()
        except ConnectionRefusedError:
            return True
        return False

    with socket.socket() as sock:
        sock.setsockopt(socket.IPPROTO_IP, ip_minttl, 255)
        sock.setblocking(False)
        assert sock.connect_ex((server.host, server.port)) == errno.EINPROGRESS
        server.succeed("GET", "/ready")  # the kernel has received the earlier SYN too
        server.process.send_signal(signal.SIGTERM)
        assert wait_until(refuses_connections)
        assert select.select([], [sock], [], 0)[1] == [], "the handshake is still incomplete"
        sock.setsockopt(socket.IPPROTO_IP, ip_minttl, 0)
        sock.settimeout(server.timeout_s)
        sock.sendall(b"PUT /api/v1/files?path=/local/f HTTP/1.1\r\n" + HOST + b"Content-Length: 1\r\n\r\nx")
        assert read_all(sock).startswith(b"HTTP/1.1 503")
    assert server.process.wait(server.timeout_s) == 0


@pytest.mark.smoke
def test_sigterm_cancels_a_search_without_matches():
    with Server({"drain_timeout_ms": 100}) as server, slow_search(server) as search, server.socket() as sock:
        body = json.dumps({**search, "stream": True}).encode()
        sock.sendall(b"POST /api/v1/grep HTTP/1.1\r\n" + HOST + b"Content-Length: %d\r\n\r\n" % len(body) + body)
        assert sock.recv(100).startswith(b"HTTP/1.1 200"), "the search has started"
        assert server.stop(signal.SIGTERM) == 0, "the server must not wait for the search"


@pytest.mark.integration  # waits for up to 10 seconds
def test_memory_between_live_blocks_is_returned(server):
    before = server.memory_bytes()
    paths = [f"/api/v1/files?path=/memfs/{number}" for number in range(512)]
    for path in paths:
        assert server.request("PUT", path, bytes(256 << 10))[0] == 200
    assert server.memory_bytes() > before + (100 << 20)
    for path in set(paths) - set(paths[7::8]):
        assert server.request("DELETE", path)[0] == 200
    assert wait_until(lambda: server.memory_bytes() < before + (64 << 20))
