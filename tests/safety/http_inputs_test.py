"""Every HTTP parameter, field and semantic header is honoured or rejected, and truncated results are marked."""

import concurrent.futures
import json
import os
import re
import threading
from urllib.parse import urlencode

import pytest

from harness.config import local_mount
from harness.server import HOST, Server
from harness.support import rounds_until

MOUNTS = [
    {"path": "/sql", "type": "sqlfs", "sql": {"db_path": "tree.db"}},
    {"path": "/kv", "type": "kvfs"},
    {"path": "/queue", "type": "queuefs", "queue": {"db_path": ":memory:"}},
]
ROOTS = ("/local", "/memfs", "/sql", "/kv")
LARGE = (1 << 20) + 1  # tagged by version, not by content


@pytest.fixture
def server():
    with Server(mounts=MOUNTS) as started:
        assert started.url, started.start_error
        yield started


def files(server, method, path, body=None, query="", **headers):
    """Returns (status, ETag, body). Header names are written with underscores."""
    headers = {name.replace("_", "-"): value for name, value in headers.items()}
    status, fields, content = server.request(method, f"/api/v1/files?path={path}{query}", body, headers)
    return status, fields["ETag"], content


def test_every_read_returns_the_etag_of_the_write(server):
    for root in ROOTS:
        for size in (0, 10, LARGE - 1, LARGE):
            path = f"{root}/f{size}"
            status, etag, _ = files(server, "PUT", path, b"a" * size)
            assert status == 200 and re.fullmatch(r'"\w+"', etag or ""), path
            server.succeed("POST", "/api/v1/cache/invalidate", {"path": path})
            for query in ("", "", "", "&stream=true", "&offset=1&size=2"):
                assert files(server, "GET", path, query=query)[:2] == (200, etag), f"{path}{query}"
            assert files(server, "HEAD", path) == (200, etag, b""), path
            seen = {etag}
            for byte in b"bcdefg" if size else b"":
                seen.add(files(server, "PUT", path, bytes([byte]), "&offset=0")[1])
            assert len(seen) == (7 if size else 1), f"{path}: each change gives a new tag"
    hits = server.metric("ragfs_http_fast_path_total")
    etag = files(server, "PUT", "/local/hot", b"hot")[1]
    for _ in range(10):
        assert files(server, "GET", "/local/hot", If_None_Match=etag) == (304, etag, b"")
    assert server.metric("ragfs_http_fast_path_total") >= hits + 5, "cache hits need no worker"


@pytest.mark.parametrize("size", [10, LARGE])
def test_conditional_requests(server, size):
    path, content = "/local/f", b"a" * size
    etag = files(server, "PUT", path, content)[1]
    for value, status in ((etag, 304), (f"W/{etag}", 304), (f'"x,y", {etag}', 304), ("*", 304), ('"x"', 200)):
        assert files(server, "GET", path, If_None_Match=value)[0] == status, value
    for value, status in ((etag, 200), (f"W/{etag}", 412), (f'"x",{etag}', 200), ("*", 200), ('"x"', 412)):
        assert files(server, "GET", path, If_Match=value)[0] == status, value
    assert files(server, "GET", path, Range="bytes=0-1", If_Range=etag) == (206, etag, b"aa")
    assert files(server, "GET", path, Range="bytes=0-1", If_Range='"old"') == (200, etag, content)
    assert files(server, "GET", path, query="&stream=true", Range="bytes=0-1") == (206, etag, b"aa")
    assert files(server, "GET", path, query="&size=1", Range="bytes=0-1")[0] == 400
    for method, query in (("PUT", ""), ("PUT", "&append=true"), ("PUT", "&offset=1"), ("DELETE", "")):
        body = b"new" if method == "PUT" else None
        for condition in (
            {"If_Match": '"x"'},
            {"If_Match": f"W/{etag}"},
            {"If_None_Match": "*"},
            {"If_None_Match": f"W/{etag}"},
            {"If_Match": etag, "If_None_Match": etag},
        ):
            assert files(server, method, path, body, query, **condition)[0] == 412, f"{method} {query} {condition}"
        for malformed in ("", "x", '"x', '*, "x"', '"x" "y"', "W/"):
            assert files(server, method, path, body, query, If_Match=malformed)[0] == 400, malformed
    assert files(server, "GET", path) == (200, etag, content), "nothing was changed"
    assert files(server, "PUT", "/local/absent", b"x", If_Match="*")[0] == 412
    assert files(server, "GET", "/local/absent", If_Match="*")[0] == 404
    two_lines = b'If-Match: "x"\r\nIf-Match: %s\r\n\r\n' % etag.encode()
    assert server.raw(b"DELETE /api/v1/files?path=/local/f HTTP/1.1\r\n" + HOST + two_lines).startswith(b"HTTP/1.1 200")
    assert not (server.data / "f").exists()


def test_conditions_see_external_changes_and_follow_links(server):
    etag = files(server, "PUT", "/local/f", b"old")[1]
    assert files(server, "GET", "/local/f")[2] == b"old"
    (server.data / "f").write_bytes(b"new")
    assert files(server, "PUT", "/local/f", b"lost", If_Match=etag)[0] == 412
    (server.data / "link").symlink_to("f")
    assert files(server, "DELETE", "/local/link", If_Match=files(server, "GET", "/local/link")[1])[0] == 200
    assert os.listdir(server.data) == ["f"] and (server.data / "f").read_bytes() == b"new"


@pytest.mark.parametrize("root", ROOTS)
def test_exactly_one_concurrent_conditional_write_wins(server, root):
    writers = 8

    def race(path, size, query, **condition):
        barrier = threading.Barrier(writers)

        def write(number):
            body = os.urandom(size)
            barrier.wait()
            return files(server, "PUT", path, body, query, **condition), body

        with concurrent.futures.ThreadPoolExecutor(writers) as pool:
            results = sorted(pool.map(write, range(writers)), key=lambda result: result[0][0])
        assert [response[0] for response, _ in results] == [200] + [412] * (writers - 1), f"{path}{query} {condition}"
        (_, etag, _), body = results[0]
        _, stored_etag, stored = files(server, "GET", path)
        assert stored_etag == etag and stored.endswith(body)
        return etag

    for size in (16, LARGE):
        path = f"{root}/f{size}"
        etag = race(path, size, "", If_None_Match="*")
        for query in ("", "&offset=0", "&append=true"):
            etag = race(path, size, query, If_Match=etag)


def test_conditional_writes_through_two_servers_lose_no_update(tmp_path):
    mounts = [local_mount(tmp_path, "/shared")]
    (tmp_path / "n").write_bytes(b"0")

    def increment(server):
        wins = 0
        for _ in range(40):
            _, etag, value = files(server, "GET", "/shared/n")
            status = files(server, "PUT", "/shared/n", b"%d" % (int(value) + 1), If_Match=etag)[0]
            assert status in (200, 409, 412, 503)
            wins += status == 200
        return wins

    with (
        Server(mounts=mounts, cache={"enabled": False}) as first,
        Server(mounts=mounts, cache={"enabled": False}) as second,
    ):
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            wins = sum(pool.map(increment, [first, second] * 2))
    assert int((tmp_path / "n").read_bytes()) == wins > 0


def test_append_and_offset(server):
    for root in ROOTS:
        path = f"{root}/log"
        assert files(server, "PUT", path, b"x", "&offset=0")[0] == 404
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            assert set(pool.map(lambda _: files(server, "PUT", path, b"ab", "&append=true")[0], range(8))) == {200}
        assert files(server, "PUT", path, b"XY", "&offset=1")[0] == 200
        for query in ("&append=true&offset=1", "&offset=999999999999", "&append=yes", "#&append=true"):
            assert files(server, "PUT", path, b"lost", query)[0] == 400, query
        assert files(server, "GET", path)[2] == b"aXYb" + b"ab" * 6


def test_control_files_are_read_once_or_not_at_all(server):
    server.succeed("POST", "/api/v1/directories?path=/queue/q")
    for job in (b"one", b"two"):
        assert files(server, "PUT", "/queue/q/enqueue", job)[:2] == (200, None)
    files(server, "HEAD", "/queue/q/dequeue")
    assert files(server, "GET", "/queue/q/dequeue", If_None_Match="*")[0] == 400
    assert files(server, "GET", "/queue/q/dequeue", query="&size=1")[0] == 400
    assert files(server, "PUT", "/queue/q/dequeue", b"x", If_Match="*")[0] == 400
    assert files(server, "DELETE", "/queue/q/dequeue", If_Match="*")[0] == 400
    for job, query in (("one", "&stream=true"), ("two", "")):
        assert json.loads(files(server, "GET", "/queue/q/dequeue", query=query)[2])["data"] == job


def test_handle_parameters(server):
    def open_handle(path, query):
        return server.json("POST", f"/api/v1/handles/open?path={path}&{query}")

    for text, mode in (("384", 0o600), ("0600", 0o600), ("600", 0o600), ("420", 0o644), ("400", 0o400)):
        assert open_handle(f"/memfs/m{text}", f"flags=16&mode={text}")[0] == 200
        assert server.json("GET", f"/api/v1/stat?path=/memfs/m{text}")[1]["mode"] == mode, text
    assert open_handle("/local/unwritable", "flags=17&mode=0444")[0] == 400
    assert server.json("POST", "/api/v1/chmod?path=/memfs/m600", {"mode": 644})[0] == 400, "644 is not 0644"
    content = os.urandom(3 << 20)
    assert files(server, "PUT", "/local/f", content)[0] == 200
    for flags in (8, 32, 64):
        assert open_handle("/local/f", f"flags={flags}")[0] == 400, flags
    handle = f"/api/v1/handles/{open_handle('/local/f', 'flags=10')[1]['handle_id']}"
    assert server.request("PUT", f"{handle}/write?offset=0", b"x")[0] == 400, "an appending handle rejects an offset"
    assert server.request("HEAD", f"{handle}/read?size=5")[0] == 200
    assert server.request("GET", f"{handle}/read?size=-1")[2] == content
    assert server.request("GET", f"{handle}/read?size=-1")[2] == b""


def test_truncated_results_are_marked(server):
    for name in "abc":
        abstract = "x" * (70_000 if name == "a" else 9)
        server.succeed("POST", "/api/v1/context", {"path": f"/local/{name}", "abstract": abstract})
    for route in ("tree?node_limit=", "abstracts?node_limit=", "glob?pattern=*&page_size="):
        for limit in (1, 2, 3, 4):
            response = server.json("GET", f"/api/v1/{route}{limit}&path=/local")[1]
            assert (len(response["entries"]), response["truncated"]) == (min(limit, 3), limit < 3), f"{route}{limit}"
    entries = server.json("GET", "/api/v1/abstracts?path=/local")[1]["entries"]
    assert [(len(entry["abstract"]), "abstract_truncated" in entry) for entry in entries] == [
        (65536, True),
        (9, False),
        (9, False),
    ]
    assert files(server, "PUT", "/local/f", b"needle\n" * 3 + b"hay\n" * 200)[0] == 200
    grep = {"path": "/local/f", "pattern": "needle"}
    for limit in (0, 2, 3, 4):
        response = server.json("POST", "/api/v1/grep", {**grep, "limit": limit})[1]
        assert (response["count"], response["truncated"]) == (min(limit, 3), limit < 3)
        lines = server.request("POST", "/api/v1/grep", json.dumps({**grep, "limit": limit, "stream": True}))[2].split()
        assert json.loads(lines[-1]).get("truncated", False) == (limit < 3)
    match = server.json("POST", "/api/v1/grep", {**grep, "after_context": 150})[1]["matches"][0]
    assert len(match["metadata"]["after"]) == 150
    for fields in ({"after_context": 1001}, {"limit": 1, "node_limit": 2}):
        assert server.json("POST", "/api/v1/grep", {**grep, **fields})[0] == 400, fields


SEMANTIC_HEADERS = {
    "If-Match": '"x"',
    "If-None-Match": "*",
    "If-Range": '"x"',
    "Range": "bytes=0-0",
    "Content-Range": "bytes 0-0/1",
    "If-Unmodified-Since": "Thu, 01 Jan 1970 00:00:00 GMT",
    "If-Modified-Since": "Thu, 01 Jan 1970 00:00:00 GMT",
    "Content-MD5": "AAAA",
    "Content-Digest": "sha-256=:AAAA:",
    "X-HTTP-Method-Override": "DELETE",
}
SAMPLES = {"path": "/local/f", "newPath": "/local/g", "paths": ["/local/f"], "fstype": "memfs"}


def sample(name, schema):
    return SAMPLES.get(name, 1 if schema.get("type") == "integer" else "x")


def invalid_requests(document, operation):
    """Yields (description, query, body, headers): requests for `operation` that have one fault each."""
    parameters = [
        document["components"]["parameters"][param["$ref"].split("/")[-1]] if "$ref" in param else param
        for param in operation.get("parameters", [])
    ]
    in_query = [param for param in parameters if param["in"] == "query"]
    query = [(param["name"], sample(param["name"], param["schema"])) for param in in_query if param.get("required")]
    content = operation.get("requestBody", {}).get("content", {})
    schema = content.get("application/json", {}).get("schema")
    fields = {name: sample(name, schema["properties"][name]) for name in schema["required"]} if schema else {}
    body = json.dumps(fields) if content else None
    yield "unknown parameter", [*query, ("unknown", 1)], body, {}
    for param in in_query:
        name, others = param["name"], [pair for pair in query if pair[0] != param["name"]]
        yield f"{name} twice", others + [(name, sample(name, param["schema"]))] * 2, body, {}
        if param["schema"]["type"] != "string" or "pattern" in param["schema"]:
            for value in ("", "x", "1.5", "9" * 20):
                yield f"{name}={value}", [*others, (name, value)], body, {}
    for name in SEMANTIC_HEADERS.keys() - {param["name"] for param in parameters}:
        yield name, query, body, {name: SEMANTIC_HEADERS[name]}
    yield "Content-Encoding", query, body, {"Content-Encoding": "gzip"}
    if not content:
        yield "a body", query, "{}", {}
    if schema:
        yield "unknown field", query, json.dumps({**fields, "unknown": 1}), {}
        for name in schema["properties"]:
            yield f"{name} twice", query, f'{{"{name}": 1, {json.dumps({name: 1, **fields})[1:]}', {}
            yield f"{name} nested deeply", query, f'{{"{name}": {"[" * 5000}{"]" * 5000}}}', {}
            if "501" not in operation["responses"]:
                yield f"{name} of the wrong type", query, json.dumps({**fields, name: 1.5}), {}


def test_every_documented_operation_rejects_what_it_does_not_support(server):
    assert files(server, "PUT", "/local/f", b"untouched")[0] == 200
    handle = server.json("POST", "/api/v1/handles/open?path=/local/f&flags=2")[1]["handle_id"]
    document = server.json("GET", "/openapi.json")[1]
    failures, count = [], 0
    for path, item in document["paths"].items():
        for method, operation in item.items():
            for fault, query, body, headers in invalid_requests(document, operation):
                target = f"{path.replace('{id}', str(handle))}?{urlencode(query)}"
                sent_headers = {"Content-Type": "application/json", **headers}
                status = server.request(method.upper(), target, body, sent_headers)[0]
                count += 1
                if status != (415 if fault == "Content-Encoding" else 400):
                    failures.append(f"{method} {path}: {fault}: {status}")
    assert failures == [] and count > 900
    assert os.listdir(server.data) == ["f"] and (server.data / "f").read_bytes() == b"untouched"


def test_a_condition_in_a_trailer_is_rejected(server):
    head = b"PUT /api/v1/files?path=/local/f HTTP/1.1\r\n" + HOST + b"Transfer-Encoding: chunked\r\n\r\n"
    assert server.raw(head + b"1\r\nx\r\n0\r\nContent-MD5: AAAA\r\n\r\n").startswith(b"HTTP/1.1 400")
    assert not (server.data / "f").exists()


def test_concurrent_writes_to_one_file_wait_for_each_other(server):
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        statuses = pool.map(lambda number: files(server, "PUT", "/local/f", b"%d" % number)[0], range(40))
    assert set(statuses) == {200}


def link_to_directory(server):
    (server.data / "d").mkdir()
    (server.data / "link").symlink_to("d")
    assert files(server, "PUT", "/local/d/f", b"")[0] == 200


def test_a_conditional_write_loses_no_append_through_a_symlink(server):
    link_to_directory(server)
    statuses = []
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        for _ in rounds_until(lambda: {200, 412} <= set(statuses), at_least=3):
            before = (server.data / "d/f").read_bytes().count(b"a")
            appends = pool.submit(
                lambda: [files(server, "PUT", "/local/link/f", b"a", "&append=true")[0] for _ in range(20)]
            )
            while not appends.done():
                _, etag, content = files(server, "GET", "/local/d/f")
                statuses.append(files(server, "PUT", "/local/d/f", content + b"b", If_Match=etag)[0])
            assert appends.result() == [200] * 20
            assert (server.data / "d/f").read_bytes().count(b"a") == before + 20
    assert set(statuses) == {200, 412}


@pytest.mark.parametrize("opened, renamed", [("link", "d"), ("d", "link")])
def test_a_handle_notices_a_rename_through_another_path(server, opened, renamed):
    link_to_directory(server)
    handle = server.json("POST", f"/api/v1/handles/open?path=/local/{opened}/f&flags=2")[1]["handle_id"]
    assert server.json("POST", f"/api/v1/rename?path=/local/{renamed}/f", {"newPath": "/local/g"})[0] == 200
    assert files(server, "PUT", "/local/d/f", b"new")[0] == 200
    assert server.request("PUT", f"/api/v1/handles/{handle}/write?offset=0", b"x")[0] == 410
