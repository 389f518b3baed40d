"""Scopes and roots: a token does only what it was granted, and only within its root."""

import concurrent.futures
import json
import os
import threading

import pytest

from harness.config import local_mount
from harness.server import Server
from harness.support import rounds_until

# name: (attributes, the scopes that they grant)
TOKENS = {
    "bare": ("", {"read"}),
    "reader": ("read-only", {"read"}),
    "writer": ("scopes=write", {"write"}),
    "admin": ("scopes=admin", {"admin"}),
    "monitor": ("scopes=metrics", {"metrics"}),
    "operator": ("scopes=read,write,admin,metrics", {"read", "write", "admin", "metrics"}),
    "tenant": ("account=acme root=/local/acme", {"read", "write"}),
    "tenant-reader": ("account=acme root=/local/acme read-only", {"read"}),
    "linked-root": ("root=/local/acme/moved", {"read", "write"}),
    "above-mount": ("root=/deep", {"read", "write"}),
}

# Every route and the scope that it needs. test_the_table_lists_every_route fails when a route is added to the server.
ROUTES = {
    "nothing": "GET / | GET /console/{name} | GET /api/v1 | GET /health | GET /ready | GET ~/health | GET ~/ready",
    "a token": "GET /openapi.json | GET ~/openapi.json | GET ~/version | GET ~/capabilities | GET ~/whoami",
    "read": """GET ~/files | GET ~/directories | GET ~/list | GET ~/stat | GET ~/readlink | POST ~/read_many
        | POST ~/stat_many | GET ~/abstracts | POST ~/grep | POST ~/digest | GET ~/glob | GET ~/tree | GET ~/handles
        | POST ~/handles/open | GET ~/handles/{id} | DELETE ~/handles/{id} | GET ~/handles/{id}/read
        | POST ~/handles/{id}/seek | POST ~/handles/{id}/sync | GET ~/handles/{id}/stat | GET ~/handles/{id}/stream
        | POST ~/handles/{id}/renew""",
    "write": """PUT ~/files | POST ~/files | DELETE ~/files | POST ~/directories | DELETE ~/directories | POST ~/rename
        | POST ~/chmod | POST ~/truncate | POST ~/touch | POST ~/symlink | POST ~/mkdir | POST ~/write | POST ~/context
        | PUT ~/handles/{id}/write | POST ~/handles/{id}/truncate""",
    "admin": """GET ~/mounts | POST ~/mount | POST ~/unmount | GET ~/plugins | POST ~/plugins/load
        | POST ~/plugins/unload | GET ~/cache/top | POST ~/cache/invalidate | POST ~/cache/warm
        | GET ~/disks | POST ~/disks/drain | POST ~/disks/attach
        | POST ~/cache/on | POST ~/cache/off | POST ~/cache/flush | POST ~/cache/verify | POST ~/cache/purge""",
    "metrics": "GET /metrics | GET ~/metrics | GET ~/cache/stats | GET ~/status",
}
REQUIRED_SCOPE = {
    tuple(route.replace("~", "/api/v1").split()): scope
    for scope, routes in ROUTES.items()
    for route in routes.split("|")
}
SECRET = b"classified"


def bearer(name):
    return {"Authorization": f"Bearer {name}-token-0123456789"} if name else {}


def make_tree(home):
    (home / "tokens").write_text("".join(f"{name}-token-0123456789 {rest}\n" for name, (rest, _) in TOKENS.items()))
    data = home / "data"
    for directory in ("acme/repo", "acme/a/b", "acme/other", "other/sub"):
        (data / directory).mkdir(parents=True)
    for file in ("other/f", "other/.abstract.md", "other/sub/.abstract.md", "other/classified-name"):
        (data / file).write_bytes(SECRET)
    for file in ("acme/f", "acme/other/f"):
        (data / file).write_bytes(b"mine")
    (data / "acme/repo/inner").symlink_to("../other")
    (data / "acme/repo/file").symlink_to("../other/f")
    (data / "acme/a/b/link").symlink_to("../../other")
    (data / "acme/absolute").symlink_to(data / "other")
    (home / "deep").mkdir()
    (home / "deep/f").write_bytes(b"deep")
    (home / "deep/link").symlink_to("f")


def start(cache=None, **settings):
    mounts = [
        {"path": "/queue", "type": "queuefs", "queue": {"db_path": ":memory:"}},
        local_mount("deep", "/deep/mount"),
    ]
    return Server({"tokens_file": "tokens", **settings}, before=make_tree, mounts=mounts, cache=cache)


@pytest.fixture
def server():
    with start() as started:
        assert started.url, started.start_error
        yield started


def operations(server):
    """Maps (method, route) to its OpenAPI operation. openapi_test.cc checks that the document has every route."""
    document = server.json("GET", "/openapi.json", headers=bearer("operator"))[1]
    found = {}
    for route, item in document["paths"].items():
        for method, operation in item.items():
            parameters = [
                document["components"]["parameters"][param["$ref"].rsplit("/", 1)[1]] if "$ref" in param else param
                for param in operation.get("parameters", [])
            ]
            found[method.upper(), route] = {**operation, "parameters": parameters}
    return found


def request_for(route, operation, path, handle=999):
    """Returns the target and body of a well-formed request for `path`. A new required argument raises KeyError."""
    values = {
        "path": path,
        "paths": [path],
        "newPath": path + "2",
        "pattern": "class.*" if "grep" in route else "**",
        "size": 0,
        "mode": 0o600,
        "data": "changed",
        "content": "changed",
        "recursive": True,
        "fstype": "memfs",
        "library_path": "x",
        "directory": "x",
        "account": "x",
    }
    query = "&".join(
        f"{param['name']}={str(values[param['name']]).replace('True', 'true')}"
        for param in operation["parameters"]
        if param["in"] == "query" and (param.get("required") or param["name"] == "recursive")
    )
    schema = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema")
    body = "changed" if "requestBody" in operation else None
    if schema:
        names = [*schema["required"], *({"content", "recursive"} & set(schema["properties"]))]
        body = json.dumps({name: values[name] for name in names})
    return route.replace("{id}", str(handle)) + (f"?{query}" if query else ""), body


def snapshot(directory):
    return {
        path: (path.stat().st_mode, path.stat().st_mtime_ns, path.is_file() and path.read_bytes())
        for path in [directory, *directory.rglob("*")]
    }


def rename(server, source, target, token="tenant"):
    return server.json("POST", f"/api/v1/rename?path={source}", {"newPath": target}, bearer(token))[0]


def read(server, path, token="tenant"):
    status, _, body = server.request("GET", f"/api/v1/files?path={path}", headers=bearer(token))
    return body if status == 200 else status


def test_the_table_lists_every_route(server):
    assert sorted(operations(server)) == sorted(REQUIRED_SCOPE)


@pytest.mark.parametrize("read_only", [False, True], ids=["writable", "read_only"])
def test_every_route_enforces_its_scope(read_only):
    with start(read_only=read_only) as server:
        for (method, route), operation in operations(server).items():
            needed = REQUIRED_SCOPE[method, route]
            target, body = request_for(route, operation, "/local/acme/missing/file")
            if "mount" in route or "context" in route:  # these would succeed and affect later requests
                body = body and "{}"
            for name in ("", "unknown", *TOKENS.keys() - {"linked-root", "above-mount"}):
                if needed == "nothing":
                    expected = None
                elif name not in TOKENS:
                    expected = 401
                elif read_only and (needed == "write" or (needed == "admin" and method != "GET")):
                    expected = 403
                else:
                    expected = None if needed in {"a token", *TOKENS[name][1]} else 403
                for verb in ("GET", "HEAD") if method == "GET" else (method,):
                    status = server.request(verb, target, body, bearer(name))[0]
                    assert (status if status in (401, 403) else None) == expected, f"{name}: {verb} {route}: {status}"


@pytest.mark.parametrize(
    "cache", [{}, {"prefetch": {"enabled": True}}, {"enabled": False}], ids=["cached", "prefetch", "uncached"]
)
def test_no_route_leaves_the_root(cache):
    with start(cache=cache) as server:
        for path in ("repo/inner/f", "repo/file", "a/b/link/f"):
            assert read(server, f"/local/acme/{path}") == b"mine", "links within the root work"
        for source, target in (("repo/inner", "moved"), ("repo/file", "moved-file"), ("a/b", "b")):
            assert rename(server, f"/local/acme/{source}", f"/local/acme/{target}") == 200
        before = snapshot(server.data / "other")
        directories = ["/local/other", "/local/acme/moved", "/local/acme/b/link", "/local/acme/absolute"]
        paths = [f"{directory}{rest}" for directory in directories for rest in ("/f", "/sub", "/new", "/new/new")]
        routes = {
            key: operation for key, operation in operations(server).items() if REQUIRED_SCOPE[key] in ("read", "write")
        }
        for path in (*paths, *directories, "/local/acme/moved-file", "/local", "/"):
            is_link_path = path.startswith("/local/acme") and path not in paths
            for (method, route), operation in routes.items():
                target, body = request_for(route, operation, path)
                if path not in f"{target} {body}" or "{id}" in route or route.endswith(("link", "/handles")):
                    continue
                if is_link_path and (method == "DELETE" or route.endswith("/rename")):
                    continue  # these act on the link itself, which belongs to the tenant
                if REQUIRED_SCOPE[method, route] == "read":  # fill the cache with everything that an operator may see
                    for _ in range(2):
                        server.request(method, target, body, bearer("operator"))
                status, _, reply = server.request(method, target, body, bearer("tenant"))
                context = f"{method} {target} {body}: {status} {reply}"
                assert SECRET not in reply and str(server.home).encode() not in reply, context
                # The response is the same for existing and missing files, so that names cannot be probed.
                assert b"permission_denied" in reply or (is_link_path and status == 409), context
            if path in paths:
                assert rename(server, "/local/acme/f", path) == 403, path
        for key in (
            ("POST", "/api/v1/grep"),
            ("GET", "/api/v1/tree"),
            ("GET", "/api/v1/glob"),
            ("GET", "/api/v1/abstracts"),
        ):
            target, body = request_for(key[1], routes[key], "/local/acme")
            status, _, reply = server.request(key[0], target, body, bearer("tenant"))
            assert status == 200 and SECRET not in reply, key
        assert read(server, "/local/acme/moved/f", "linked-root") == 403, "a root that is itself a link"
        assert read(server, "/local/acme/moved/f", "operator") == SECRET
        assert read(server, "/deep/mount/link", "above-mount") == b"deep"
        removal = "/api/v1/directories?path=/local/acme&recursive=true&force=true"
        assert server.request("DELETE", removal, headers=bearer("tenant"))[0] == 200
        assert snapshot(server.data / "other") == before


def test_handles_do_not_follow_a_link_that_appears_later(server):
    routes = {key: operation for key, operation in operations(server).items() if "{id}" in key[1]}
    assert routes
    opened = server.json("POST", "/api/v1/handles/open?path=/local/acme/other/f&flags=2", headers=bearer("tenant"))
    (server.data / "acme/other").rename(server.data / "acme/gone")
    (server.data / "acme/other").symlink_to("../other")
    before = snapshot(server.data / "other")
    for (method, route), operation in sorted(routes.items(), reverse=True):  # DELETE comes last
        target, body = request_for(route, operation, "", opened[1]["handle_id"])
        assert server.request(method, target, body, bearer("operator"))[0] == 404, "a handle belongs to one token"
        reply = server.raw(
            f"{method} {target} HTTP/1.0\r\nAuthorization: {bearer('tenant')['Authorization']}\r\n"
            f"Content-Length: {len(body or '')}\r\n\r\n{body or ''}".encode()
        )
        assert reply.startswith(b"HTTP/1.1 ") and SECRET not in reply, route
    assert snapshot(server.data / "other") == before


def test_swapping_a_link_during_requests_does_not_escape_the_root(server):
    acme, stop, statuses = server.data / "acme", threading.Event(), set()
    (acme / "link").symlink_to("../other")

    def swap():
        while not stop.is_set():
            for name in ("other", "link"):
                os.rename(acme / name, acme / "racing")
                os.rename(acme / "racing", acme / name)

    before = snapshot(server.data / "other")
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        swapping = pool.submit(swap)
        try:
            for _ in rounds_until(lambda: {200, 403} <= statuses, at_least=150):
                assert read(server, "/local/acme/racing/classified-name") in (403, 404)
                reply = server.request("PUT", "/api/v1/files?path=/local/acme/racing/f", b"changed", bearer("tenant"))
                statuses.add(reply[0])
        finally:
            stop.set()
        swapping.result()
    assert snapshot(server.data / "other") == before


@pytest.mark.parametrize("read_only", [False, True], ids=["scope", "server"])
def test_dequeuing_needs_the_write_scope(read_only, tmp_path):
    mounts = [{"path": "/queue", "type": "queuefs", "queue": {"db_path": f"{tmp_path}/queue.db"}}]
    dequeue, operator = "/queue/jobs/dequeue", bearer("operator")
    with Server({"tokens_file": "tokens"}, before=make_tree, mounts=mounts) as server:
        assert server.request("POST", "/api/v1/directories?path=/queue/jobs", headers=operator)[0] == 201
        for job in (b"first", b"second"):
            assert server.request("PUT", "/api/v1/files?path=/queue/jobs/enqueue", job, operator)[0] == 200
        # These requests would discard the message, so no token may dequeue with them.
        server.request("HEAD", f"/api/v1/files?path={dequeue}", headers=operator)
        server.json("POST", "/api/v1/digest", {"path": dequeue}, operator)
        assert server.json("GET", f"/api/v1/files?path={dequeue}&stream=true", headers=operator)[1]["data"] == "first"
        assert json.loads(read(server, dequeue, "operator"))["data"] == "second"
        assert server.request("PUT", "/api/v1/files?path=/queue/jobs/clear", b"", operator)[0] == 200
        assert server.request("PUT", "/api/v1/files?path=/queue/jobs/enqueue", b"job", operator)[0] == 200
    name = "operator" if read_only else "reader"
    with Server({"tokens_file": "tokens"}, ["--read-only"] * read_only, before=make_tree, mounts=mounts) as server:
        handle = server.json("POST", f"/api/v1/handles/open?path={dequeue}", headers=bearer(name))[1]["handle_id"]
        for (method, route), operation in sorted(operations(server).items(), reverse=True):
            for path in (dequeue, "/queue/jobs", "/") if REQUIRED_SCOPE[method, route] == "read" else ():
                target, body = request_for(route, operation, path, handle)
                server.raw(
                    f"{method} {target} HTTP/1.0\r\nAuthorization: {bearer(name)['Authorization']}\r\n"
                    f"Content-Length: {len(body or '')}\r\n\r\n{body or ''}".encode()
                )
                assert read(server, "/queue/jobs/size", name) == b"1", f"{method} {target}"
        assert read(server, dequeue, name) == 403
        assert json.loads(read(server, "/queue/jobs/peek", name))["data"] == "job"


def test_a_token_cannot_take_the_handles_of_others():
    with start(max_handles=3 * len(TOKENS)) as server:

        def open_handle(name, flags=0):
            return server.json("POST", f"/api/v1/handles/open?path=/local/acme/f&flags={flags}", headers=bearer(name))

        assert [open_handle("reader")[0] for _ in range(40)] == [200] * 3 + [507] * 37
        handles = [open_handle("tenant") for _ in range(3)]
        assert [status for status, _ in handles] == [200] * 3
        assert open_handle("tenant", flags=65)[0] == 507
        assert (server.data / "acme/f").read_bytes() == b"mine", "a rejected open does not truncate"
        server.succeed("DELETE", f"/api/v1/handles/{handles[0][1]['handle_id']}", headers=bearer("tenant"))
        assert open_handle("tenant")[0] == 200


def test_a_write_only_token_learns_no_etag(server):
    target = "/api/v1/files?path=/local/other/f&append=true"
    etag = server.request("PUT", target, b"", bearer("operator"))[1]["ETag"]
    status, headers, _ = server.request("PUT", target, b"", bearer("writer"))
    assert etag and (status, headers["ETag"]) == (200, None)
    for guess in (etag, '"wrong"'):
        assert server.request("PUT", target, b"", {**bearer("writer"), "If-Match": guess})[0] == 403
