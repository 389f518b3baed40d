"""Background scans of a real S3 store. tests/coherence/scan_test.cc has their schedule and budget."""

import contextlib
import json
import os
import sys
import time
from urllib.parse import quote

import pytest

from harness import engine_servers
from harness.command import ragfs
from harness.config import HITS, agfs_config, write_config
from harness.levels import full
from harness.roots import make_tree
from harness.s3_proxy import S3Proxy
from harness.server import Server
from harness.support import BUILD, run, wait_until

pytestmark = pytest.mark.integration

FILES = {
    f"{top}/d{i}/{name}": os.urandom(4096).hex().encode()
    for i in range(10)
    for top, name in (("a", ".abstract.md"), ("a-b", "0"), ("a@b", "x+y.md"), ("\u4e2d", "\u6587"))
}


@pytest.fixture
def sent(minio, s3_root, tmp_path, monkeypatch):
    with S3Proxy(minio) as proxy:
        monkeypatch.setenv("AWS_ENDPOINT_URL", proxy.url)
        # A scan confirms only escaped keys, which --root does not write.
        ragfs(*configured(tmp_path, {}), "import", make_tree(tmp_path / "source", FILES), "/")
        proxy.requests.clear()
        yield proxy.requests


def configured(tmp_path, cache: dict, **mount) -> list:
    s3 = {"bucket": "tree", "prefix": "some/prefix", "endpoint": os.environ["AWS_ENDPOINT_URL"]}
    agfs = {"mounts": [{"path": "/", "type": "s3fs", "s3": s3, **HITS, **mount}], "cache": cache}
    write_config(tmp_path / "ragfs.yaml", agfs_config(**agfs))
    return ["-c", tmp_path / "ragfs.yaml"]


def read(server, names) -> None:
    for name in names:
        assert server.fetch(f"/api/v1/files?path=/{quote(name)}") == FILES[name].decode()


def is_healthy(server) -> bool:
    return all(component["state"] == "ok" for component in json.loads(server.fetch("/api/v1/health"))["components"])


def file_requests(sent) -> list[str]:
    return [method for method, path, _ in list(sent) if path.endswith((".md", "/0", "\u6587"))]


@pytest.fixture(params=["disk", "redis", "mooncake", full("yuanrong")])
def cache(request, tmp_path):
    if request.param == "disk":
        yield {"embedded": {"disk": {"directories": [str(make_tree(tmp_path / "disk", {}))]}}}
    elif request.param == "redis":
        yield {"provider": "redis", "redis": {"endpoints": [request.getfixturevalue("redis").url]}}
    else:
        with getattr(engine_servers, request.param)(tmp_path) as section:
            section[request.param].pop("ssd_dir", None)  # two servers cannot share it
            yield section


def test_a_new_process_confirms_the_tree_with_one_listing(sent, cache, tmp_path):
    options = configured(tmp_path, {**cache, "operation_timeout_ms": 5000})
    with contextlib.ExitStack() as first:
        earlier = first.enter_context(Server.of(*options))
        assert wait_until(lambda: is_healthy(earlier))
        read(earlier, FILES)
        if "embedded" in cache:  # otherwise it stays, because Mooncake keeps the entries in its clients
            first.close()
        with Server.of(*options) as server:
            assert wait_until(lambda: is_healthy(server))  # until an engine has responded, reads bypass it
            names = iter(FILES)
            sent.clear()
            read(server, [next(names)])
            assert server.cache_stats()["hits"] == 0 and server.cache_stats()["misses"] == 1, "the read waited for S3"
            # Each further read needs a HEAD until the scan is done.
            while server.cache_stats()["counters"]["file_hit"] == 0:
                time.sleep(0.5)
                read(server, [next(names)])
            time.sleep(0.5)
            assert set(file_requests(sent)) == {"HEAD"}
            sent.clear()
            read(server, FILES)
            assert file_requests(sent) == []
            counters = server.cache_stats()["counters"]
            assert counters["scan_requests"] == 1
            assert counters["fill"] == (0 if "embedded" in cache else counters["revalidated"])


@pytest.mark.parametrize("cache", ["disk"], indirect=True)
def test_short_commands_and_a_budget_of_zero_do_not_scan(sent, cache, tmp_path):
    paths = [f"/{name}" for name in FILES]
    ragfs(*configured(tmp_path, cache), "cat", *paths)
    sent.clear()
    ragfs(*configured(tmp_path, cache), "cat", *paths)
    with Server.of(*configured(tmp_path, {**cache, "scan_requests_per_minute": 0})) as server:
        read(server, FILES)
        assert server.cache_stats()["hits"] == 0 and server.cache_stats()["counters"]["scan_requests"] == 0
    assert "GET" not in file_requests(sent) and len(file_requests(sent)) == 2 * len(FILES)


def test_stats_doctor_and_a_metric_show_that_the_tree_exceeds_the_scans(sent, tmp_path):
    options = configured(tmp_path, {"scan_requests_per_minute": 1}, revalidate_ms=200)
    with Server.of(*options) as server:
        assert 'ragfs_cache_scans_behind{mount="/"} 0' in server.fetch("/metrics")
        assert wait_until(
            lambda: read(server, FILES) or 'ragfs_cache_scans_behind{mount="/"} 1' in server.fetch("/metrics")
        )
        for command in ("stats", "doctor"):
            assert wait_until(lambda: "raise cache.scan_requests_per_minute" in ragfs(*options, command).stdout)
        assert wait_until(lambda: "exclusive: true" in ragfs(*options, "doctor").stdout)


MODULE_SCRIPT = """
import json, os, sys, time
import ragfs_python
client = ragfs_python.RAGFSBindingClient()
client.mount("s3fs", "/m", {"bucket": "tree", "prefix": "some/prefix", "endpoint": os.environ["AWS_ENDPOINT_URL"],
                            "access_key_id": os.environ["AWS_ACCESS_KEY_ID"],
                            "secret_access_key": os.environ["AWS_SECRET_ACCESS_KEY"],
                            "content_revalidate_ms": 60000})
def visit(entries):
    for entry in entries:
        (client.stat if entry["info"]["isDir"] else client.read)(entry["path"])
def misses_of_a_walk():
    before = client.cache_stats()["misses"]
    for top in ("a", "a-b", "\u4e2d"):
        visit(client.tree_directory(f"/m/{top}", show_hidden=True))
    # No page can confirm a listing below a name that has two spellings, so only the files there are read.
    for number in range(10):
        client.read(f"/m/a@b/d{number}/x+y.md")
    return client.cache_stats()["misses"] - before
cold = misses_of_a_walk()
time.sleep(9)
paused = misses_of_a_walk()
deadline = time.monotonic() + 60
while client.cache_stats()["counters"]["background_check"] < int(sys.argv[1]) and time.monotonic() < deadline:
    time.sleep(0.1)
print(json.dumps([cold, paused, client.cache_stats()["counters"]["scan_requests"]]))
"""


def test_the_python_module_has_only_hits_after_a_pause(sent, tmp_path):
    write_config(tmp_path / "module.yaml", {"python": {"revalidate_ms": 8000}})
    environment = {**os.environ, "RAGFS_CONFIG": str(tmp_path / "module.yaml"), "PYTHONPATH": str(BUILD / "python")}
    command = [sys.executable, "-c", MODULE_SCRIPT, str(len(FILES))]
    cold, paused, scan_requests = json.loads(run(command, env=environment))
    assert cold >= len(FILES) and paused == 0 and scan_requests > 0
    # mount() reads the first bytes of some files, to detect encryption.
    methods = file_requests(request for request in sent if "range" not in request.headers)
    assert methods[: len(FILES)] == ["GET"] * len(FILES)
    assert methods[len(FILES) :] == ["HEAD"] * len(FILES), "one check of the permission after each read"
