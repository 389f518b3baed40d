"""Other programs, administrators and proxies also act on a bucket. None of them makes s3fs lose or leak data."""

import random
import re
import subprocess

import pytest

from harness.command import PROGRAM
from harness.deployed import server
from harness.nodes import Node, new_s3_tree
from harness.s3_deployed import MEMORY_LOCKS, cli, objects_below, put_objects, send, use_keys
from harness.s3_proxy import DENIED, Request, S3Proxy, endpoint
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import wait_until

pytestmark = pytest.mark.integration
MIB = 1 << 20


@pytest.fixture(autouse=True)
def keys(monkeypatch):
    use_keys(monkeypatch)


def serve(store: str, settings: dict | None = None, **mount):
    s3 = {"bucket": "tree", "endpoint": store, "prefix": "p", "part_bytes": "5MiB"}
    return server(
        mounts=[{"path": "/s3", "type": "s3fs", "s3": s3, **mount}],
        cache=settings or {},
    )


def file(name: str) -> str:
    return f"/api/v1/files?path=/s3/{name}"


def test_a_change_keeps_the_metadata_and_tags_of_an_object(minio):
    metadata = {
        "content-type": "text/x-note; charset=utf-8",
        "x-amz-meta-author": "Ada L",
        "content-language": "en",
        "cache-control": "max-age=5",
        "content-disposition": "inline",
        "content-encoding": "br",
        "expires": "Wed, 01 Jan 2098 00:00:00 GMT",
        "x-amz-meta-spaces": "a  b",
    }
    objects = {
        "small": (b"old", metadata),
        "multipart": (bytes(5 * MIB + 1), metadata),
        "full": (b"old", {"x-amz-meta-long": "x" * 2020}),
    }  # leaves no room for a write ID
    for name, (data, headers) in objects.items():
        tagged = {**headers, "x-amz-tagging": "team=a%20b"}
        assert send(minio, Request("PUT", f"/tree/p/{name}", {}, tagged, data))[0] == 200

    def check(name: str, headers: dict):
        stored = send(minio, Request("HEAD", f"/tree/p/{name}", {}, {}))[1]
        assert {key: stored.get(key) for key in headers} == headers
        assert b"<Value>a b<" in send(minio, Request("GET", f"/tree/p/{name}", {"tagging": ""}, {}))[2]

    with serve(minio) as served:
        for name, (_, headers) in objects.items():
            for change in (
                ("POST", f"/api/v1/touch?path=/s3/{name}"),
                ("PUT", file(name) + "&append=true", "+"),
                ("PUT", file(name) + "&offset=1", "x"),
            ):
                served.succeed(*change)
                check(name, headers)
            served.succeed("PUT", file(name), "new", {"If-Match": "*"})
            kept = {**headers, "content-encoding": None}
            check(name, kept)
            served.succeed("POST", f"/api/v1/rename?path=/s3/{name}", {"newPath": f"/s3/{name}.moved"})
            check(f"{name}.moved", {key: kept[key] for key in kept.keys() - {"expires"}})  # MinIO's copy drops it


@pytest.mark.parametrize("was_file", [False, True])
def test_a_file_does_not_hide_the_new_directory_of_another_program(minio, was_file):
    with serve(minio) as served:
        for name, query, headers in (("d", "", {}), ("e", "&append=true", {}), ("f", "", {"If-None-Match": "*"})):
            served.succeed("PUT", file(f"a/{name}" if was_file else "a/sibling"), "x")
            served.succeed("GET", "/api/v1/directories?path=/s3/a")
            send(minio, Request("DELETE", f"/tree/p/a/{name}", {}, {}))
            put_objects(minio, {f"p/a/{name}/theirs": "kept"})
            assert served.request("PUT", file(f"a/{name}") + query, "ours", headers)[0] in (400, 409, 412)
            assert objects_below(minio, f"p/a/{name}") == {"/theirs": "kept"}


def test_an_upload_just_after_the_first_mount_is_found(minio):
    tree = new_s3_tree(minio)
    with Node(tree, options={"cache": {"enabled": False, "runtime_enabled": False}}) as node:  # as OpenViking passes it
        put_objects(minio, {f"{tree[1]['prefix']}/{name}": "theirs" for name in ("f", "d/f")})
        assert node.content("/local/d/f") == node.content("/local/f") == b"theirs"


@pytest.mark.parametrize("change", ["write", "write between pages", "rm"])
def test_the_transient_directory_of_a_changing_file_is_never_listed(minio, change):
    """MinIO shows it only by chance, so the proxy adds it to a listing that overlaps the change."""
    changes = []

    def list_as_directory(request, forward):
        if not changes or not request.query.get("prefix", "").endswith("/d/"):
            return forward(request)
        changes.pop()()
        status, headers, body = forward(request)
        if change != "write between pages":
            body = re.sub(rb"<Contents><Key>[^<]*/d/f</Key>.*?</Contents>", b"", body)
        prefix = f"<CommonPrefixes><Prefix>{request.query['prefix']}f/</Prefix></CommonPrefixes></ListBucketResult>"
        return status, headers, body.replace(b"</ListBucketResult>", prefix.encode())

    with S3Proxy(minio, list_as_directory) as proxy:
        tree = new_s3_tree(proxy.url)
        with Node(tree, options=MEMORY_LOCKS) as writer, Node(tree) as reader:
            for name in "fg":
                writer.call("write", f"/local/d/{name}", b"old")
            reader.wait_for_hit("/local/d/g", b"old")
            writer.call("write", "/local/d/g", b"new")  # so that no listing is cached
            call = ("rm", "/local/d/f") if change == "rm" else ("write", "/local/d/f", b"longer")
            changes.append(lambda: writer.call(*call))
            listed = {entry["name"]: (entry["isDir"], entry["size"]) for entry in reader.call("ls", "/local/d")}
            assert not changes and listed == {"g": (False, 3)} | ({} if change == "rm" else {"f": (False, 6)})


@pytest.mark.parametrize(
    "revoked, scans",
    [
        ("/tree/p/d/7", 6000),
        pytest.param("/tree/p/", 6000, marks=pytest.mark.full),
        pytest.param("/tree/p/d/", 0, marks=pytest.mark.full),
    ],
)
def test_hits_end_when_only_listing_is_still_allowed(minio, revoked, scans):
    names, denied = [f"d/{number}" for number in range(12)], []
    put_objects(minio, {f"p/{name}": "text" for name in names})

    def store(request):
        is_denied = request.method in ("GET", "HEAD") and request.path.startswith(tuple(denied))
        return DENIED if is_denied else send(minio, request)

    def statuses() -> list[int]:
        served.succeed("GET", "/api/v1/directories?path=/s3/d")
        return [served.request("GET", file(name))[0] for name in names]

    with endpoint(store) as url, serve(url, {"scan_requests_per_minute": scans}, revalidate_ms=500) as served:
        assert statuses() == statuses() == [200] * len(names)
        denied.append(revoked)
        expected = [403 if f"/tree/p/{name}".startswith(revoked) else 200 for name in names]
        assert wait_until(lambda: statuses() == expected, 30)
        denied.clear()
        assert statuses() == [200] * len(names)


def test_a_store_that_ignores_ranges_sends_a_file_once(minio, tmp_path):
    downloads = []

    def store(request):
        request.headers.pop("range", None)
        if request.method == "GET" and request.path.endswith("/large"):
            downloads.append(request)
        return send(minio, request)

    def replace_file() -> bytes:
        data = random.randbytes(18 * MIB)
        assert send(minio, Request("PUT", "/tree/p/large", {}, {}, data))[0] == 200
        downloads.clear()
        return data

    with endpoint(store) as url:
        with serve(url) as cached, serve(url, cache=False) as uncached:
            for served in (cached, uncached, uncached):
                content = replace_file()
                part = served.request("GET", file("large"), None, {"Range": f"bytes={9 * MIB}-{9 * MIB + 9}"})[2]
                assert part == content[9 * MIB :][:10]
                assert (served.request("GET", file("large"))[2] == content, len(downloads)) == (True, 1)
        printed = subprocess.check_output([PROGRAM, *cli(tmp_path, url, "p"), "cat", "/local/large"])
        assert (printed == content, len(downloads)) == (True, 2)


def test_a_reply_with_other_bytes_is_neither_served_nor_cached(minio):
    content = random.randbytes(3 * MIB)
    # The status, the bytes that are sent for a request, the range that the reply names, and whether that is usable.
    faults = {
        "later": (206, lambda first, last: (first + 1, last + 1), "sent", False),
        "earlier": (206, lambda first, last: (0, last - first), "sent", False),
        "short": (206, lambda first, last: (first, last - 1), "sent", False),
        "truncated": (206, lambda first, last: (first + 1, last), "requested", False),
        "mislabelled": (206, lambda first, last: (0, len(content) - 1), "requested", False),
        "wider": (206, lambda first, last: (first - 5, last + 5), "sent", True),
        "unnamed": (200, lambda first, last: (first, last), None, True),
        "whole": (206, lambda first, last: (0, len(content) - 1), None, True),
    }
    active = {}

    def store(request):
        status, headers, body = send(minio, request)
        fault = active.get(request.path.removeprefix("/tree/p/"))
        if request.method != "GET" or not fault:
            return status, headers, body
        status, choose, label, _ = fault
        requested = [int(number) for number in re.findall(r"\d+", headers.pop("content-range", "0-99"))[:2]]
        first, last = choose(*requested)
        if label:
            named = (first, last) if label == "sent" else requested
            headers["content-range"] = f"bytes {named[0]}-{named[1]}/{len(content)}"
        return status, headers, content[first : last + 1]

    for name in faults:
        assert send(minio, Request("PUT", f"/tree/p/{name}", {}, {}, content))[0] == 200
    with endpoint(store) as url, serve(url) as served:
        for name, fault in faults.items():
            active[name] = fault
            status, _, body = served.request("GET", file(name), None, {"Range": f"bytes={2 * MIB}-{2 * MIB + 9}"})
            assert (body == content[2 * MIB :][:10]) if fault[-1] else (status >= 500), (name, status)
            if name == "short":  # an append reads the whole object, and would store the part
                assert served.request("PUT", file(name) + "&append=true", "+")[0] >= 500
            active.clear()
            is_intact = served.request("GET", file(name))[2] == content
            assert is_intact, name
