"""/metrics of the server and of the Python module, with every provider: its format, HELP texts and documentation."""

import json
import os
import re
import resource
import time

import pytest

from harness import engine_servers
from harness.config import agfs_config
from harness.prometheus_server import prometheus_tool
from harness.s3_servers import KEY, SECRET
from harness.server import Server
from harness.support import BUILD, ROOT, reserved_port, run, wait_until
from harness.workers import run_python

# Prints the module's page. argv[1] is the port, and argv[2] a series that must have the value 1 first.
MODULE = """
import sys, urllib.request, ragfs_python
from harness.support import wait_until
def page():
    return urllib.request.urlopen(f"http://127.0.0.1:{sys.argv[1]}/metrics", timeout=60).read().decode()
client = ragfs_python.RAGFSBindingClient(config={"service_name": "n"})
client.mount("memfs", "/m", {})
assert wait_until(lambda: f"\\n{sys.argv[2]} 1\\n" in page()), page()
client.write("/m/f", b"x")
client.read("/m/f")
print(page())
"""

# These exist only after a failure.
FAILURE_SERIES = {"ragfs_store_disk_fence_info", "ragfs_cache_provider_errors_total"}
MOONCAKE_DISK_SERIES = {"ragfs_store_disk_unmount_pending", "ragfs_store_disk_unmount_failures_total"}
IN_PROCESS_SERIES = {f"ragfs_cache_provider_{name}" for name in ("open_failures_total", "active_calls")}
# Headings of docs/reference/metrics.md.
COMMON_SECTIONS = {"Process", "File system calls", "HTTP server"}
CACHE_SECTIONS = {"Cache metrics defined by the RFC", "Prefetching", "Other cache metrics"}
ENGINE_SECTIONS = {*CACHE_SECTIONS, "Near cache", "Mooncake and openYuanrong"}


def documented() -> dict[str, tuple[str, set[str], str]]:
    """Returns the section, the labels and the text of each series in docs/reference/metrics.md."""
    found = {}
    for section in (ROOT / "docs/reference/metrics.md").read_text().split("\n## "):
        for name, labels, text in re.findall(r"^\| `(\w+)(?:{(.*?)})?` \| (.*?) \|", section, re.MULTILINE):
            assert name not in found, f"{name} has two rows"
            found[name] = (section.partition("\n")[0], set(re.findall(r"\w+", labels)), text.replace("`", ""))
    return found


def explains(name: str, text: str) -> bool:
    """Whether `text` is a sentence with at least three words that are not in the name."""
    new_words = set(re.findall(r"[a-z]{2,}", text.lower())) - set(name.split("_")) - {"the", "of", "an", "total"}
    return len(new_words) >= 3 and text.endswith(".") and "](" not in text and "\\" not in text


def check_page(page: str) -> set[str]:
    """Compares the page with the documentation, and returns the names of its families."""
    rows = documented()
    helps = dict(re.findall(r"^# HELP (\w+) (.*)$", page, re.MULTILINE))
    names = {name for name in re.findall(r"^# TYPE (\w+)", page, re.MULTILINE) if not name.startswith("exposer_")}
    assert sorted(names - rows.keys()) == [], "docs/reference/metrics.md has no row for these series"
    assert {name: helps.get(name) for name in names} == {name: rows[name][2] for name in names}
    series = re.findall(r"^(?!exposer_)(\w+)({.*})? \S+$", page, re.MULTILINE)
    assert len(series) == len(set(series)), "a series is repeated"
    for name, labels in series:
        family = name if name in names else name.rpartition("_")[0]
        assert set(re.findall(r'(\w+)="', labels)) - {"provider", "le"} == rows[family][1], name + labels
    return names


def check_provider(cache: dict, sections: set[str], absent=frozenset(), **server_options) -> None:
    """Lints both pages. Together they must have every series of `sections`, except those in `absent`."""
    ready = "ragfs_mounts" if cache["provider"] == "disabled" else "ragfs_cache_active"
    if cache["provider"] != "disabled":
        cache = {"enabled": True, "namespace": "n", "operation_timeout_ms": 20_000, **cache}
    with Server(cache=cache, **server_options) as server:
        assert server.url, server.start_error
        assert wait_until(lambda: server.metric(ready))
        assert server.request("PUT", "/api/v1/files?path=/local/f", b"x")[0] == 200
        assert [server.request("GET", f"/api/v1/files?path=/local/{name}")[0] for name in "fg"] == [200, 404]
        pages = [server.request("GET", "/metrics")[2].decode()]
    with reserved_port() as port:
        config = agfs_config(cache=cache) | {"python": {"metrics_listen": f"127.0.0.1:{port}"}}
        pages.append(run_python("-c", MODULE, str(port), ready, config=config) + "\n")
    exported = set()
    for page in pages:
        run([prometheus_tool("promtool"), "check", "metrics"], stdin=page)
        names = check_page(page)
        assert {"ragfs_mount_up", "ragfs_build_info", "process_cpu_seconds_total"} <= names
        exported |= names
    expected = {name for name, row in documented().items() if row[0] in sections | COMMON_SECTIONS}
    assert sorted(expected - exported - absent - FAILURE_SERIES) == [], "documented, but not exported"


def test_every_help_text_explains_its_series():
    assert not explains("ragfs_cache_file_hit_total", "Cache: file_hit.")
    assert not explains("ragfs_cache_provider_dram_bytes", "The total of the cache provider's dram bytes.")
    rows = documented()
    assert len(rows) > 200
    assert [name for name, (_, _, text) in rows.items() if not explains(name, text)] == []
    assert len({text for _, _, text in rows.values()}) == len(rows), "two series have the same text"


def test_default_server_reports_its_process():
    before_s = time.time()
    with Server() as server:
        check_page(server.request("GET", "/metrics")[2].decode())
        pid = server.process.pid
        # The kernel gives the boot time in whole seconds.
        assert before_s - 2 <= server.metric("process_start_time_seconds") <= time.time() + 2
        assert server.metric("process_max_fds") == resource.prlimit(pid, resource.RLIMIT_NOFILE)[0]
        assert 0 < server.metric("process_cpu_seconds_total") < 600
        assert wait_until(lambda: server.metric("process_threads") == len(os.listdir(f"/proc/{pid}/task")))
        assert wait_until(lambda: 0.9 < server.metric("process_resident_memory_bytes") / server.memory_bytes() < 1.1)
        with server.socket(), server.socket():
            assert wait_until(lambda: abs(server.metric("process_open_fds") - server.open_files()) <= 1)


@pytest.mark.integration
def test_disabled():
    check_provider({"provider": "disabled"}, set())


@pytest.mark.integration
def test_embedded_with_s3(minio):
    s3 = {
        "bucket": "tree",
        "region": "us-east-1",
        "endpoint": minio,
        "access_key_id": KEY,
        "secret_access_key_env": "SECRET",
    }
    check_provider(
        {"provider": "embedded"},
        {*CACHE_SECTIONS, "Memory tier", "Files in S3"},
        mounts=[{"path": "/s3", "type": "s3fs", "s3": s3}],
        environment={"SECRET": SECRET},
    )


@pytest.mark.integration
def test_embedded_with_disks(tmp_path):
    (tmp_path / "disk").mkdir()
    disk = {"directories": [f"{tmp_path}/disk", "/proc/missing"], "min_free_bytes": 0}
    check_provider(
        {"provider": "embedded", "embedded": {"disk": disk}}, {"Health", "Cache disks"}, MOONCAKE_DISK_SERIES
    )


@pytest.mark.integration
def test_redis(redis):
    check_provider({"provider": "redis", "redis": {"endpoints": [redis.url]}}, {*CACHE_SECTIONS, "Near cache", "Redis"})


def test_series_of_the_rfc_count_their_events(redis):
    # These need concurrent misses, or a failure at one particular moment.
    rare = ("inflight_", "subtree_generation_")
    series = {name for name, row in documented().items() if row[0] == "Cache metrics defined by the RFC"}
    expected = {name for name in series if not name.removeprefix("ragfs_cache_").startswith(rare)}
    expected.add("ragfs_cache_inflight_leader_total")
    failures = {name for name in expected if re.search("failed|error", name)}
    cache = {"provider": "redis", "near_cache_bytes": 0, "redis": {"endpoints": [redis.url]}}
    with Server(cache={**cache, "failure_mode": "strict", "operation_timeout_ms": 20_000}) as server:

        def above_zero() -> set[str]:
            samples = re.findall(r"^(\w+?)(?:_count)?(?:{.*})? (\S+)$", server.fetch("/metrics"), re.MULTILINE)
            return {name for name, value in samples if float(value) > 0}

        def use_the_cache() -> set[str]:
            server.request("POST", "/api/v1/directories?path=/memfs/d")
            for name in ("f", "a.lock"):
                server.request("PUT", f"/api/v1/files?path=/memfs/d/{name}", b"x")
                server.request("GET", f"/api/v1/files?path=/memfs/d/{name}")
            for old, new in (("d", "e"), ("e", "d")):  # invalidates the entry of /memfs/d/f
                server.request("POST", f"/api/v1/rename?path=/memfs/{old}", json.dumps({"newPath": f"/memfs/{new}"}))
            for target in ["files?path=/memfs/d/f", "directories?path=/memfs/d"] * 2:
                server.succeed("GET", f"/api/v1/{target}")
            return above_zero()

        assert above_zero() & (expected - failures) == set()
        # On a busy machine, the cache may abandon a lookup, so a single round does not always have a hit.
        assert wait_until(lambda: use_the_cache() >= expected - failures), expected - failures - above_zero()
        redis.succeed("ACL", "SETUSER", "default", "-set", "-del")
        assert wait_until(lambda: use_the_cache() >= failures), failures - above_zero()


@pytest.mark.integration
def test_dynamic(tmp_path, redis):
    (tmp_path / "params.json").write_text(json.dumps({"redis": redis.url}))
    dynamic = {"library": f"{BUILD}/libfake_provider.so", "params_file": f"{tmp_path}/params.json"}
    check_provider({"provider": "dynamic", "default_ttl_seconds": 600, "dynamic": dynamic}, CACHE_SECTIONS)


@pytest.mark.integration
def test_mooncake(tmp_path):
    with engine_servers.mooncake(tmp_path) as cache:
        check_provider(cache, ENGINE_SECTIONS, IN_PROCESS_SERIES)


@pytest.mark.integration
def test_yuanrong(tmp_path):
    with engine_servers.yuanrong(tmp_path) as cache:
        check_provider(cache, ENGINE_SECTIONS, IN_PROCESS_SERIES)


@pytest.mark.integration
def test_unusual_mount_paths_keep_the_page_valid():
    # The surrogates become single bytes that are not UTF-8.
    paths = ("/\udcff", "/\udcfe", '/"\\é')
    with Server(mounts=[{"path": path, "type": "memfs"} for path in paths]) as server:
        assert server.url, server.start_error
        page = server.request("GET", "/metrics")[2].decode()
    run([prometheus_tool("promtool"), "check", "metrics"], stdin=page)
    assert set(re.findall(r'^ragfs_mount_up{mount="(.*)"}', page, re.MULTILINE)) >= {"/%FF", "/%FE", r"/\"\\é"}
