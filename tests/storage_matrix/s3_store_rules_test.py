"""The documented rules of Ceph, TOS, OSS and COS, imitated in front of MinIO, and common mistakes in S3 settings."""

import contextlib
import dataclasses
import re
import socketserver
import threading

import pytest

from harness.command import try_ragfs
from harness.config import agfs_config, config_text
from harness.nodes import Node, wait_for
from harness.s3_deployed import objects_below, session, unsigned_headers
from harness.s3_deviations import (
    OSS,
    LateListings,
    answers,
    both,
    deviating,
    refuses_path_style,
    throttles_once,
    upper_case_etags,
)
from harness.s3_proxy import DENIED, Request, S3Proxy
from harness.s3_stores import Store, running_store
from harness.s3_workloads import check_locks, check_random_operations, command, new_prefix, serve
from harness.support import stress_seed

pytestmark = pytest.mark.integration

TREE = {"d/": "", "d/a": "1", "d/b": "22", "d/sub/c": "333"}
MOVED = {name.replace("d/", "e/", 1): text for name, text in TREE.items()}


@pytest.fixture(scope="module")
def store():
    with running_store("minio") as running:
        yield running


@pytest.fixture
def filled(store) -> str:
    """A prefix with the objects of TREE."""
    prefix = new_prefix()
    store.put({f"{prefix}/{name}": text.encode() for name, text in TREE.items()})
    return prefix


def stored(store: Store, prefix: str) -> dict[str, str]:
    return objects_below(store.endpoint, f"{prefix}/")


def at(store: Store, url: str) -> Store:
    return dataclasses.replace(store, endpoint=url)


def by_name(store: Store) -> Store:
    """libcurl itself resolves each name below localhost to the loopback address."""
    return at(store, store.endpoint.replace("127.0.0.1", "localhost"))


def configured(store: Store, prefix: str, *arguments, cache: dict | None = None, env: dict | None = None, **s3):
    mount = {"path": "/", "type": "s3fs", "s3": {"bucket": "tree", "prefix": prefix, **s3}}
    config = config_text(agfs_config(mounts=[mount], **({"cache": cache} if cache else {})))
    return try_ragfs("-c", "/dev/stdin", *arguments, stdin=config, env=store.variables() | (env or {}))


def output_of_failure(result) -> str:
    assert result.returncode != 0, result
    return result.stdout + result.stderr


def test_every_header_that_ceph_checks_is_signed(store):
    kinds = set()

    def check_signature(request, forward):
        kinds.update({*request.query, *request.headers})
        return DENIED if unsigned_headers(request) else forward(request)

    with S3Proxy(store.endpoint, check_signature) as proxy:  # it keeps the client's signature
        check_random_operations(at(store, proxy.url), stress_seed(1), rounds=1)
        assert "conditions on multipart uploads;" in command(at(store, proxy.url), new_prefix(), "doctor")
    assert kinds >= {"x-amz-copy-source", "delete", "partNumber", "uploadId"}
    assert not any(unsigned_headers(request) for request in proxy.requests)


def test_the_proxy_does_not_sign_an_unsigned_content_type(store):
    headers = {"authorization": "AWS4-HMAC-SHA256 SignedHeaders=host, Signature=0", "content-type": "text/plain"}
    assert store.send(Request("PUT", f"/tree/{new_prefix()}", {}, headers, b"x"))[0] == 403


@pytest.mark.parametrize("code", ["InvalidPathAccess", "SecondLevelDomainForbidden", "PathStyleDomainForbidden"])
def test_a_store_that_refuses_the_path_style(store, filled, code, tmp_path):
    with deviating(store, refuses_path_style(code)) as proxy:
        named, root = by_name(proxy), ("--root", f"s3://tree/{filled}")
        for arguments in (["doctor"], ["stat", "/d/a"], ["write", "/d/a", "x"]):
            output = output_of_failure(try_ragfs(*root, *arguments, env=named.variables()))
            assert "set use_path_style: false" in output and "credentials" not in output, output
        assert "IP address" in output_of_failure(configured(proxy, filled, "ls", use_path_style=False))

        assert configured(named, filled, "cat", "/d/a", use_path_style=False).stdout == "1"
        (tmp_path / "config").write_text("[default]\ns3 =\n  addressing_style = virtual\n")
        variables = named.variables() | {"AWS_CONFIG_FILE": str(tmp_path / "config")}
        for arguments in (["doctor"], ["mv", "/d", "/e"]):
            result = try_ragfs(*root, *arguments, env=variables)
            assert result.returncode == 0, result
    assert stored(store, filled) == MOVED


def test_an_ip_address_gets_the_path_style(store, filled):
    assert configured(store, filled, "cat", "/d/a", use_path_style=False).stdout == "1"
    assert configured(store, filled, "ls", "/d/sub", use_path_style=False).stdout.split() == ["c"]


@pytest.mark.parametrize("code", ["TotalQpsLimitExceeded", "UploadTrafficRateLimitExceeded"])
def test_a_throttled_write_is_repeated_without_a_wait_for_late_requests(store, filled, code):
    throttles = throttles_once(code, lambda request: request.method == "PUT" and request.path.endswith("/d/a"))
    with deviating(store, both(throttles, OSS)) as proxy:
        with Node(("s3fs", proxy.parameters(filled)), cache={"coordination": {"single_host": True}}) as node:
            node.call("write", "/local/d/a", b"new")
            # If the first attempt could still arrive, the write would wait, and its file be uncached for 2 minutes.
            wait_for(lambda: node.is_hit("/local/d/a", b"new"), node.log, timeout_s=60)


def test_an_upper_case_etag_confirms_a_new_file(store):
    prefix, downloads = new_prefix(), []

    def count_downloads(request, forward):
        if request.method == "GET" and request.path.endswith("/new"):
            downloads.append(request)
        return forward(request)

    with deviating(store, both(count_downloads, upper_case_etags)) as proxy:
        with Node(("s3fs", proxy.parameters(prefix)), cache={"shared": True}) as node:
            node.call("write", "/local/new", b"text")
            assert [node.content("/local/new") for _ in range(3)] == [b"text"] * 3
            assert node.call("cache_stats")["counters"]["revalidated"] == 3
    assert not downloads


def test_a_store_without_conditional_puts(store, filled):
    with deviating(store, OSS) as proxy:
        assert "cache.coordination.single_host" in command(proxy, filled, "doctor")
        check_random_operations(proxy, stress_seed(1), rounds=1, allows_server_errors=True)
        check_locks(proxy, rounds=2)
        with Node(("s3fs", proxy.parameters(filled))) as node:
            node.call("write", "/local/d/a", b"new")
            assert not any(node.is_hit("/local/d/a", b"new") for _ in range(3))
        with Node(("s3fs", proxy.parameters(filled)), cache={"coordination": {"single_host": True}}) as node:
            node.wait_for_hit("/local/d/a", b"new")


def test_a_directory_is_moved_although_listings_are_late(store, filled):
    with deviating(store, LateListings(1.5)) as proxy, serve(proxy, filled) as served:
        served.succeed("PUT", "/api/v1/files?path=/s3/d/recent", b"4")
        served.succeed("POST", "/api/v1/rename?path=/s3/d", b'{"newPath": "/s3/e"}')
        listing = served.request("GET", "/api/v1/directories?path=/s3/e")[2]
        assert all(b'"%s"' % name in listing for name in (b"a", b"b", b"sub", b"recent"))
    assert stored(store, filled) == MOVED | {"e/recent": "4"}


def test_a_move_is_undone_if_its_copies_are_never_listed(store, filled):
    with deviating(store, LateListings(3600)) as proxy:
        output = output_of_failure(configured(proxy, filled, "mv", "/d", "/e", stall_timeout_ms=3000))
    assert "the store's listings do not show it" in output
    assert stored(store, filled) == TREE


def test_an_interrupted_move_is_finished_although_its_markers_are_not_listed(store, filled):
    is_broken = True

    def hides_move_markers(request, forward):
        status, headers, body = forward(request)
        return status, headers, re.sub(rb"<Contents><Key>[^<]*ragfs-s3-move-.*?</Contents>", b"", body)

    fails = answers(DENIED, lambda request: is_broken and "delete" in request.query)
    with deviating(store, both(fails, hides_move_markers)) as proxy:
        assert "was not fully deleted" in output_of_failure(configured(proxy, filled, "mv", "/d", "/e"))
        is_broken = False
        result = configured(proxy, filled, "mv", "/d", "/e")
        assert result.returncode == 0, result
    assert stored(store, filled) == MOVED


@pytest.mark.parametrize("line_break", ["\n", "\r\n"], ids=["lf", "crlf"])
def test_a_line_break_after_a_setting_is_named(store, filled, line_break):
    for name, value in (store.variables() | {"AWS_REGION": "us-east-1"}).items():
        output = output_of_failure(configured(store, filled, "ls", env={name: value + line_break}))
        assert name in output and "ends with a line break" in output and store.secret not in output, output

    own_key = {"access_key_id": store.key, "secret_access_key_env": "MY_SECRET"}
    result = configured(store, filled, "ls", env={"MY_SECRET": store.secret + line_break}, **own_key)
    assert "MY_SECRET ends with a line break" in output_of_failure(result)
    # The environment's keys do not matter to a mount that has its own.
    unused = {"MY_SECRET": store.secret, "AWS_ACCESS_KEY_ID": store.key + line_break}
    assert configured(store, filled, "cat", "/d/a", env=unused, **own_key).stdout == "1"
    with pytest.raises(RuntimeError, match="access_key_id ends with a line break"):
        Node(("s3fs", store.parameters(filled) | {"access_key_id": store.key + line_break}))

    keys = session(store.endpoint)
    temporary = {"AWS_ACCESS_KEY_ID": keys["AccessKeyId"], "AWS_SECRET_ACCESS_KEY": keys["SecretAccessKey"]}
    temporary["AWS_SESSION_TOKEN"] = keys["SessionToken"] + line_break
    assert configured(store, filled, "cat", "/d/a", env=temporary).stdout == "1"


@pytest.mark.parametrize(
    "mistake, advice",
    [
        (lambda url: url.removeprefix("http://"), "start the endpoint with http://"),
        (lambda url: url.replace("http://", "https://"), "start the endpoint with http://"),
        (lambda url: url.replace("http://", "s3://"), "start the endpoint with http:// or https://"),
        (lambda url: f"{url}/tree/", "remove the bucket's name, tree, from the endpoint"),
        (lambda url: url.replace("127.0.0.1", "tree.localhost"), "remove the bucket's name, tree, from the endpoint"),
    ],
    ids=["no_scheme", "https", "other_scheme", "bucket_in_path", "bucket_in_host"],
)
def test_a_mistake_in_the_endpoint_is_named(store, filled, mistake, advice):
    for arguments in (["doctor"], ["ls"], ["cat", "/d/a"], ["stat", "/d/a"], ["write", "/new", "x"]):
        output = output_of_failure(configured(at(store, mistake(store.endpoint)), filled, *arguments, attempts=1))
        assert advice in output, (arguments, output)
    assert f"{filled}/new" not in objects_below(store.endpoint, "tree/")


@contextlib.contextmanager
def answering_plain_requests(reply: bytes):
    """Yields the http:// URL of a port that expects TLS. It sends `reply` to each plain request, and hangs up."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            self.request.recv(65536)
            self.request.sendall(reply)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()


@pytest.mark.parametrize(
    "reply",
    [
        b"HTTP/1.0 400 Bad Request\r\n\r\nThis is an HTTPS port.\n",
        b"HTTP/1.1 308 Permanent Redirect\r\nLocation: https://127.0.0.1/\r\nContent-Length: 0\r\n\r\n",
        b"",
    ],
    ids=["page", "redirect", "no_reply"],
)
def test_plain_http_to_a_store_with_tls_is_named(reply):
    with answering_plain_requests(reply) as url:
        for arguments in (["ls"], ["stat", "/a"]):
            output = output_of_failure(configured(Store(url), "p", *arguments, attempts=1))
            assert "start the endpoint with https://" in output, output
