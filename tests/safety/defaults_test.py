"""Safe defaults: servers without tokens, removal of a root, and host details in responses."""

import json
import shutil

import pytest

from harness.command import try_ragfs
from harness.config import agfs_config, local_mount, write_config
from harness.server import Server
from harness.support import wait_until

QUEUE = [{"path": "/queue", "type": "queuefs", "queue": {"db_path": ":memory:"}}]
TOKENS = "operator-token-0123456789 scopes=read,write,admin\ntenant-token-0123456789 root=/local/acme"
OPERATOR = {"Authorization": "Bearer operator-token-0123456789"}
TENANT = {"Authorization": "Bearer tenant-token-0123456789"}


@pytest.mark.parametrize("settings, arguments", [({"read_only": True}, []), ({}, ["--read-only"])], ids=["key", "flag"])
def test_read_only_server_without_tokens_rejects_writes(settings, arguments):
    with Server(settings, arguments, before=lambda home: (home / "data/a").write_text("a")) as server:
        for method, target, body in (
            ("PUT", "files?path=/local/a", "b"),
            ("DELETE", "files?path=/local/a", None),
            ("POST", "handles/open?path=/local/a&flags=65", None),
            ("POST", "handles/open?path=/local/b&flags=16", None),
            ("POST", "mount", {"fstype": "memfs", "path": "/local/a"}),
            ("POST", "unmount", {"path": "/local"}),
            ("POST", "cache/flush", None),
        ):
            status, reply = server.json(method, f"/api/v1/{target}", body)
            assert status == 403 and "read-only" in reply["error"], target
        assert server.request("GET", "/api/v1/files?path=/local/a")[2] == b"a"
        assert server.request("GET", "/api/v1/cache/stats")[0] == 200
        assert [file.name for file in server.data.iterdir()] == ["a"]


@pytest.mark.parametrize("arguments", [[], ["--address", "0.0.0.0:0", "--insecure"]], ids=["loopback", "insecure"])
def test_cross_origin_requests_are_rejected(arguments):
    with Server(arguments=arguments, mounts=QUEUE) as server:
        server.host = "127.0.0.1"
        own_origin = f"http://127.0.0.1:{server.port}"
        server.succeed("POST", "/api/v1/directories?path=/queue/jobs")
        server.succeed("PUT", "/api/v1/files?path=/queue/jobs/enqueue", b"job")
        origins = (
            "null",
            "",
            "http://127.0.0.1",
            "http://127.0.0.1:1",
            f"{own_origin}0",
            f"{own_origin}.example.com",
            f"https://127.0.0.1:{server.port}",
            f"http://localhost:{server.port}",
            f"http://127.0.0.2:{server.port}",
        )
        for headers in (
            *({"Origin": origin} for origin in origins),
            {"Sec-Fetch-Site": "same-site"},
            {"Sec-Fetch-Site": "cross-site"},
            {"Referer": "http://127.0.0.1:1/page"},
            {"Sec-Fetch-Site": "none", "Sec-Purpose": "prefetch"},
            {"Sec-Purpose": "prefetch;prerender"},
            {"Purpose": "prefetch"},
            {"X-Moz": "prefetch"},
        ):
            assert server.request("POST", "/api/v1/write?path=/local/a", b"x", headers)[0] == 403, headers
            assert server.request("GET", "/api/v1/files?path=/queue/jobs/dequeue", headers=headers)[0] == 403, headers
        assert not (server.data / "a").exists()
        redirected = {"Sec-Fetch-Site": "none"}  # by a foreign server whose URL the user has opened
        assert server.request("GET", "/api/v1/files?path=/queue/jobs/dequeue", headers=redirected)[0] == 403
        assert server.request("GET", "/api/v1/files?path=/queue/jobs/size")[2] == b"1"
        for headers in (
            {"Origin": own_origin, "Sec-Fetch-Site": "same-origin", "Referer": f"{own_origin}/page"},
            {"Sec-Fetch-Site": "none"},
            {"Host": "localhost:9", "Origin": "http://localhost:9"},
        ):
            assert server.request("POST", "/api/v1/write?path=/local/a", b"x", headers)[0] == 200, headers


def test_dns_rebinding_is_rejected():
    with Server() as server:
        for host in ("example.com", "localhost:80.example.com", "example.com://localhost", "0.0.0.0", "[::1]:x"):
            headers = {"Host": host, "Origin": f"http://{host}", "Sec-Fetch-Site": "same-origin"}
            assert server.request("GET", "/api/v1/stat?path=/", headers=headers)[0] == 421, host


def test_rm_of_a_root_needs_force(tmp_path):
    data = tmp_path / "data"
    data.mkdir()
    config = tmp_path / "ragfs.yaml"
    write_config(config, agfs_config(mounts=[local_mount("data", "/a/local")]))

    for tree, roots in (
        (["--root", data], ["/", "//", "/.", ".", "./", ""]),
        (["-c", config], ["/", "/a/local", "a/local/", "/a//local/."]),
    ):
        (data / "file").write_text("kept")
        for root in roots:
            for result in (try_ragfs(*tree, "rm", "-r", root), try_ragfs(*tree, "shell", stdin=f"rm -r '{root}'\n")):
                assert result.returncode == 2 and "--force" in result.stderr, (root, result.stderr)
        assert try_ragfs(*tree, "rm", "-r", "/a", "/file/..").returncode > 0
        assert (data / "file").read_text() == "kept"
        assert try_ragfs(*tree, "rm", "-r", "--force", roots[-1]).returncode == 0
        assert list(data.iterdir()) == []


def test_delete_of_a_root_needs_force():
    with Server({"tokens_env": "TOKENS"}, environment={"TOKENS": TOKENS}) as server:
        for headers, roots in ((TENANT, ["/local/acme", "local/acme/."]), (OPERATOR, ["/", "/local", "//local/"])):
            (server.data / "acme").mkdir()
            (server.data / "acme/file").write_text("kept")
            for target in (
                f"/api/v1/{route}?path={root}&recursive=true" for root in roots for route in ("files", "directories")
            ):
                status, reply = server.json("DELETE", target, headers=headers)
                assert status == 400 and "force=true" in reply["error"], target
            assert (server.data / "acme/file").exists()
            assert server.request("DELETE", f"{target}&force=true", headers=headers)[0] == 200
            assert list(server.data.iterdir()) == []


def replies(server, headers):
    """Provokes errors of the mount at /local, and returns them together with all status pages."""
    file = "/local/acme/missing/file"
    requests = [
        ("GET", target, None)
        for target in (
            "/",
            "/health",
            "/ready",
            "/metrics",
            "/api/v1/version",
            "/api/v1/mounts",
            "/api/v1/plugins",
            "/api/v1/status",
            "/api/v1/cache/stats",
            "/api/v1/disks",
            f"/api/v1/files?path={file}",
            "/api/v1/abstracts?path=/local/acme",
        )
    ]
    requests += [
        ("PUT", f"/api/v1/files?path={file}", "x"),
        ("POST", f"/api/v1/directories?path={file}", None),
        ("POST", f"/api/v1/handles/open?path={file}&flags=17", None),
        ("POST", "/api/v1/rename?path=/local/acme/a", json.dumps({"newPath": file})),
        ("POST", "/api/v1/read_many", json.dumps({"paths": [file]})),
        ("POST", "/api/v1/stat_many", json.dumps({"paths": [file]})),
        ("POST", "/api/v1/context", json.dumps({"path": "/local/acme", "content": "x"})),
        ("POST", "/api/v1/cache/flush", None),
    ]
    return b"".join(server.request(*request, headers)[2] for request in requests).decode()


@pytest.mark.parametrize("tokens", [False, True], ids=["tokenless", "tokens"])
def test_replies_hide_host_paths(tokens):
    def prepare(home):
        (home / "cache").mkdir()
        (home / "data/acme").mkdir()
        (home / "data/acme/a").write_text("a")

    disk = {"directories": ["cache"], "capacity_bytes": "8MiB", "min_free_bytes": 0}
    with Server(
        {"tokens_env": "TOKENS"} if tokens else {},
        environment={"TOKENS": TOKENS},
        before=prepare,
        cache={"provider": "embedded", "embedded": {"disk": disk}},
    ) as server:
        callers = [{}, TENANT] if tokens else [{}]
        assert [server.home.name in replies(server, headers) for headers in callers] == [False] * len(callers)
        shutil.rmtree(server.data)
        assert wait_until(lambda: server.json("GET", "/health")[1]["degraded"])
        assert [server.home.name in replies(server, headers) for headers in callers] == [False] * len(callers)
        assert f"{server.data} was removed" in server.stderr(), "the log has the details"
        if tokens:
            assert server.json("GET", "/health", headers=TENANT)[1]["problems"] == []
            assert f"{server.data} was removed" in replies(server, OPERATOR)
        else:
            assert 'ragfs_store_disk_fenced{dir="0"}' in replies(server, {})


@pytest.mark.parametrize("tokens", [False, True], ids=["tokenless", "tokens"])
def test_replies_hide_server_addresses(tokens, redis):
    cache = {"provider": "redis", "redis": {"endpoints": [redis.url]}}
    address = redis.url.removeprefix("redis://")
    settings = {"request_timeout_ms": 1000}  # a flush retries until the timeout
    settings |= {"tokens_env": "TOKENS"} if tokens else {}
    with Server(settings, environment={"TOKENS": TOKENS}, cache=cache) as server:
        (server.data / "acme").mkdir()
        redis.kill()
        assert wait_until(lambda: server.json("GET", "/health")[1]["degraded"])
        for headers in ({}, TENANT):
            assert address not in replies(server, headers)
