"""The connections to an S3 store with TLS: what they trust, what they share, and what happens when they are closed."""

import contextlib
import ctypes
import json
import os
import re
import shutil
import ssl
import struct
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness.command import ragfs
from harness.module_process import ModuleProcess
from harness.s3_deployed import cli, objects_below, put_objects, use_keys
from harness.s3_proxy import S3Proxy, endpoint
from harness.s3_servers import KEY, SECRET
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import BUILD, run, stress_seed, wait_until
from harness.tls_front import TlsFront, make_certificates

pytestmark = pytest.mark.integration

SYSTEM_BUNDLE = Path("/etc/ssl/certs/ca-certificates.crt")
IN_OPEN, IN_CLOSE_NOWRITE = 0x20, 0x10


@pytest.fixture
def certificates(tmp_path, monkeypatch):
    """The clients trust the file `bundle.pem`, which has the system's certificates and the new CA."""
    made = make_certificates(tmp_path, "private")
    (tmp_path / "bundle.pem").write_bytes(SYSTEM_BUNDLE.read_bytes() + made.ca.read_bytes())
    use_keys(monkeypatch)
    monkeypatch.delenv("SSL_CERT_DIR", raising=False)
    monkeypatch.setenv("AWS_CA_BUNDLE", str(tmp_path / "bundle.pem"))
    return made


def module(front: TlsFront, **sections) -> ModuleProcess:
    return ModuleProcess("s3fs", {"bucket": "tree", "endpoint": front.url, "prefix": "p"}, sections=sections)


@contextlib.contextmanager
def counting_opens(file: Path):
    """Yields a function that returns how often any process has opened the file since the last call."""
    libc = ctypes.CDLL(None)
    with open(libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC), "rb", buffering=0) as events:
        # The events of closing keep the kernel from merging those of opening.
        assert libc.inotify_add_watch(events.fileno(), bytes(file), IN_OPEN | IN_CLOSE_NOWRITE) > 0
        yield lambda: sum(mask == IN_OPEN for _, mask, _, _ in struct.iter_unpack("iIII", events.read(1 << 16) or b""))


def read_at_once(client, paths: list[str]) -> list[bytes]:
    with ThreadPoolExecutor(len(paths)) as pool:
        return list(pool.map(client.read, paths))


def read_in_child(client, path: str) -> int:
    if (child := os.fork()) == 0:
        with contextlib.suppress(Exception):
            os._exit(client.read(path) != b"text")
        os._exit(2)
    return os.waitpid(child, 0)[1]


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=["tls12", "tls13"])
def test_new_connections_load_the_certificates_once_and_resume_sessions(version, minio, certificates, tmp_path):
    put_objects(minio, {"p/f": "text", "other/f": "text"})
    with (
        counting_opens(tmp_path / "bundle.pem") as loads,
        TlsFront(minio, certificates.server, max_version=version) as front,
        TlsFront(minio, certificates.server) as other,
        module(front) as client,
    ):
        client("mount", "s3fs", "/other", {"bucket": "tree", "endpoint": other.url, "prefix": "other"})
        assert client(read_at_once, ["/local/f", "/other/f"]) == [b"text"] * 2
        known = len(front.resumed)
        for _ in range(50):
            front.close_connections()
            assert client("read", "/local/f") == b"text"
        assert client(read_in_child, "/local/f") == 0
        assert len(front.resumed) > known + 50
        assert front.resumed[known:].count(True) >= 50
        assert loads() == 1


def test_the_fetch_of_credentials_shares_the_certificates(minio, certificates, tmp_path, monkeypatch):
    put_objects(minio, {"p/f": "text"})
    keys = json.dumps({"AccessKeyId": KEY, "SecretAccessKey": SECRET}).encode()
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"):
        monkeypatch.delenv(name)
    with (
        counting_opens(tmp_path / "bundle.pem") as loads,
        endpoint(lambda request: (200, {}, keys), certificates.server) as issuer,
        TlsFront(minio, certificates.server) as front,
    ):
        variables = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": issuer}
        assert ragfs(*cli(tmp_path, front.url, "p"), "cat", "/local/f", env=variables).stdout == "text"
        assert loads() == 1


def test_a_changed_file_applies_to_the_next_connection(minio, certificates, tmp_path):
    put_objects(minio, {"p/f": "text"})
    with TlsFront(minio, certificates.server) as front, module(front) as client:
        assert client("read", "/local/f") == b"text"
        for trusted, error in (
            (make_certificates(tmp_path, "another").ca, "unable to get local issuer"),
            (certificates.ca, None),
            (Path(__file__), "bundle.pem holds them in PEM format"),
            (certificates.ca, None),
        ):
            shutil.copyfile(trusted, tmp_path / "bundle.pem")
            front.close_connections()
            with pytest.raises(RuntimeError, match=error) if error else contextlib.nullcontext():
                assert client("read", "/local/f") == b"text"


def change_directory(_client, directory: str) -> None:
    os.chdir(directory)


def test_a_relative_file_is_found_after_a_change_of_directory(minio, certificates, tmp_path, monkeypatch):
    put_objects(minio, {"p/f": "text"})
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("AWS_CA_BUNDLE", "bundle.pem")
    with TlsFront(minio, certificates.server) as front, module(front) as client:
        client(change_directory, "/")
        front.close_connections()
        assert client("read", "/local/f") == b"text"


def test_a_ca_in_the_directory_needs_no_file_and_can_be_removed(minio, certificates, tmp_path, monkeypatch):
    put_objects(minio, {"p/f": "text"})
    (directory := tmp_path / "hashed").mkdir()
    link = directory / f"{run(['openssl', 'x509', '-hash', '-noout', '-in', certificates.ca]).strip()}.0"
    link.symlink_to(certificates.ca)
    shutil.copyfile(SYSTEM_BUNDLE, tmp_path / "bundle.pem")
    monkeypatch.setenv("SSL_CERT_DIR", str(directory))
    with TlsFront(minio, certificates.server) as front:
        missing = ragfs(*cli(tmp_path, front.url, "p", ca_file="/no/such.pem"), "cat", "/local/f", code=None)
        assert missing.returncode != 0 and "/no/such.pem" in missing.stderr
        with counting_opens(tmp_path / "bundle.pem") as loads, module(front) as client:
            assert client("read", "/local/f") == b"text"
            assert loads() == 0
            link.unlink()
            front.close_connections()
            with pytest.raises(RuntimeError, match="unable to get local issuer"):
                client("read", "/local/f")


def test_a_certificate_for_another_host_is_refused(minio, certificates, tmp_path):
    wrong = make_certificates(tmp_path, "wrong", address="127.0.0.2")
    with S3Proxy(minio) as proxy, TlsFront(proxy.url, wrong.server) as front:
        refused = ragfs(*cli(tmp_path, front.url, "p", ca_file=str(wrong.ca)), "ls", "/local", code=None)
        assert refused.returncode != 0 and "certificate subject name" in refused.stderr
        assert not proxy.requests


def test_calls_use_the_connections_that_idle_behind_another(minio, certificates):
    arrived, may_end, together = threading.Event(), threading.Event(), threading.Barrier(8)

    def hold(request, forward):
        if request.method == "PUT" and request.path == "/tree/p/a/b/c/slow":
            arrived.set()
            may_end.wait(60)
        if request.method == "GET" and request.path.endswith("/held.md"):
            together.wait(60)
        return forward(request)

    with S3Proxy(minio, hold) as proxy, TlsFront(proxy.url, certificates.server) as front, module(front) as client:
        put_objects(minio, {f"p/d{number}/held.md": "text" for number in range(8)})
        client("ensure_parent_dirs", "/local/a/b/c/slow")
        client(start_write, "/local/a/b/c/slow")
        assert arrived.wait(60)
        known = len(front.resumed)
        assert known >= 6, "the search for the locks of the ancestors runs in parallel"
        assert client(read_at_once, [f"/local/d{number}/held.md" for number in range(8)]) == [b"text"] * 8
        may_end.set()
        # The eight reads and the write need nine connections. The epoch record and a scan may each take another.
        assert len(front.resumed) <= max(known, 9) + 2


def start_write(client, path: str) -> None:
    threading.Thread(target=client.write, args=(path, b"text"), daemon=True).start()


def test_locks_are_renewed_and_released_while_transfers_occupy_all_calls(minio, certificates):
    waiting, may_end = [], threading.Event()

    def hold(request, forward):
        if request.path.endswith("/held.md"):
            waiting.append(request)
            may_end.wait(120)
        return forward(request)

    with (
        S3Proxy(minio, hold) as proxy,
        TlsFront(proxy.url, certificates.server) as front,
        module(front, pathlock={"lock_expire_secs": 12}) as client,
    ):
        put_objects(minio, {"p/locked": "", **{f"p/d{number}/held.md": "text" for number in range(128)}})
        lease = client("pathlock_acquire_exact", None, "/local/locked")
        client(start_reads, 128)
        assert wait_until(lambda: len(waiting) >= 112, 60), "all calls, or the budget with a limit of 1,024 descriptors"
        proxy.requests.clear()
        assert wait_until(lambda: any(r.method == "PUT" and "ovlock" in r.path for r in proxy.requests), 60)
        client("pathlock_release", None, lease)
        assert wait_until(lambda: not [key for key in objects_below(minio, "p/.") if "ovlock" in key], 15)
        assert len({request.path for request in waiting}) == len(waiting), "no read has timed out and made room"
        may_end.set()


def start_reads(client, count: int) -> None:
    for number in range(count):
        threading.Thread(target=client.read, args=(f"/local/d{number}/held.md",), daemon=True).start()


def test_no_mutation_meets_the_idle_timeout(minio, certificates):
    with (
        TlsFront(minio, certificates.server, idle_timeout_s=5) as front,
        module(front, pathlock={"provider": "memory"}) as client,
    ):
        client("write", "/local/f", b"old")
        time.sleep(5.5)
        client("write", "/local/f", b"new")
        assert not [line for line in front.dropped if not line.startswith((b"GET ", b"HEAD "))]
        assert objects_below(minio, "p/")["f"] == "new"


@pytest.mark.parametrize("reconnect_fails", [False, True])
def test_a_mutation_whose_reply_is_lost_is_applied_once(minio, certificates, reconnect_fails):
    """libcurl connects again to resend the request. If that fails, its error is that of a request that was not sent."""
    applied = Counter()

    def lose_first_reply(request, forward):
        reply = forward(request)
        if request.method in ("GET", "HEAD") or not request.path.endswith(".md"):
            return reply
        applied[request.method, request.path, request.body] += 1
        front.refuses_next = reconnect_fails
        return None

    with (
        S3Proxy(minio, lose_first_reply) as proxy,
        TlsFront(proxy.url, certificates.server, seed=stress_seed(1)) as front,
        module(front) as client,
    ):
        put_objects(minio, {f"p/{name}.md": "old" for name in ("replaced", "removed", "moved")})
        client("write", "/local/new.md", b"new")
        client("write", "/local/replaced.md", b"new")
        client("rm", "/local/removed.md")
        client("mv", "/local/moved.md", "/local/target.md")
    stored = {key: text for key, text in objects_below(minio, "p/").items() if key.endswith(".md")}
    assert stored == {"new.md": "new", "replaced.md": "new", "target.md": "old"}
    assert len(applied) >= 4 and set(applied.values()) == {1}, applied
    assert bool(front.refused) == reconnect_fails


@pytest.mark.slow
def test_backend_contract_while_connections_are_closed(minio, certificates):
    with TlsFront(minio, certificates.server, seed=stress_seed(1)) as front:
        store = {"AWS_ENDPOINT_URL": front.url, "AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}
        output = run(
            [BUILD / "tests/contract_test", "--gtest_filter=*/s3fs_INTEGRATION", "--gtest_brief=1"],
            timeout=1500,
            env={**store, "RAGFS_TEST_S3_BUCKET": "tree", "RAGFS_TEST_FULL": ""},
        )
    assert re.search(r"PASSED +\] [1-9]\d", output), output
    assert len(front.dropped) >= 20 and front.unannounced_closes >= 20
