"""Locks that OpenViking's bundled module manages appear in health(), doctor, stats, locks and the metrics.

OpenViking 0.5.2 has no locks in databases, so changed_module.py then imitates them. RAGFS_TEST_OPENVIKING selects a
release that has the real ones.
"""

import asyncio
import contextlib
import json
import os
import re
import sys
import threading
import urllib.request

import pytest

from harness import stand_in
from harness.command import ragfs_json, succeeds
from harness.levels import full
from harness.module_process import ModuleProcess
from harness.openviking_environment import RELEASE, cache_section
from harness.support import reserved_port, wait_until
from harness.workers import SCRIPTS, config_file

pytestmark = pytest.mark.integration

BOOK = "/local/default/resources/book"
PASSWORD = "secret-of-the-locks"


class Site(contextlib.ExitStack):
    """An ov.conf, and a process with the module, which serves its metrics."""

    def __init__(self, provider: str, request):
        super().__init__()
        folder, monkeypatch = request.getfixturevalue("tmp_path"), request.getfixturevalue("monkeypatch")
        (folder / "viking/default/resources/book").mkdir(parents=True)
        sections = {"pathlock": {"provider": provider}, "git": {}}
        conf = {
            "service_name": "test",
            "storage": {"workspace": str(folder), "agfs": {"pathlock": sections["pathlock"]}},
        }
        if provider == "cache":
            self.server = request.getfixturevalue("redis")
            self.name, self.stop = f"Redis at 127.0.0.1:{self.server.port}", self.server.kill
            conf["cache"] = cache_section("redis", {"endpoints": [self.server.url], "command_timeout_ms": 5000})
        elif provider == "postgres":
            database = request.getfixturevalue("postgresql")
            self.server, address = database.process, f"127.0.0.1:{database['port']}"
            self.name, self.stop = f"PostgreSQL at {address} ($LOCKS_DSN)", self.server.stop
            monkeypatch.setenv("LOCKS_DSN", f"postgresql://ragfs:{PASSWORD}@{address}/postgres?sslmode=disable")
            sections["pathlock"]["postgres_dsn_env"] = "LOCKS_DSN"
        elif provider == "sqlite":
            sections["pathlock"]["sqlite_path"] = str(folder / "locks.db")
            self.name = f"the SQLite file {folder}/locks.db"
        if provider in ("sqlite", "postgres") and RELEASE < (0, 5, 5):
            monkeypatch.setenv("CHANGE", "database_locks")
            lend = stand_in.lend

            def lend_imitation():
                lend()
                sys.modules["openviking.pyagfs"]._find_ragfs_so = lambda: SCRIPTS / "changed_module.py"

            monkeypatch.setattr(stand_in, "lend", lend_imitation)
        (folder / "ov.conf").write_text(json.dumps(conf))
        self.config, self.port = ("-c", folder / "ov.conf"), self.enter_context(reserved_port())
        monkeypatch.setenv("RAGFS_TEST_BORROW", "locks")
        monkeypatch.setenv("RAGFS_CONFIG", config_file({"python": {"metrics_listen": f"127.0.0.1:{self.port}"}}))
        mount = {"local_dir": str(folder / "viking")}
        self.module = self.enter_context(ModuleProcess("localfs", mount, ov_conf=folder / "ov.conf", sections=sections))

    def metric(self, series: str) -> float:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.port}/metrics", timeout=60) as response:
            return float(re.search(rf"^{re.escape(series)} (\S+)$", response.read().decode(), re.M)[1])

    def findings_of_process(self) -> list[str]:
        findings = ragfs_json(*self.config, "doctor", code=None)["findings"]
        return [f["detail"] for f in findings if re.fullmatch(r"process \d+: cache provider pathlock", f["subject"])]


@pytest.mark.parametrize("provider", ["cache", "postgres"])
def test_an_outage_names_the_server_of_the_locks(provider, request):
    up = 'ragfs_cache_provider_up{provider="pathlock"}'  # alerts_test.yml shows that the value 0 fires the alert
    with Site(provider, request) as site:
        site.module("write", f"{BOOK}/page.md", b"text")
        assert site.module("health")["status"] == "healthy" and site.metric(up) == 1

        site.stop()
        assert wait_until(lambda: site.metric(up) == 0), "an idle process must notice the outage by itself"
        health, stats = site.module("health"), succeeds(*site.config, "stats")
        assert health["status"] == "degraded"
        (finding,) = site.findings_of_process()
        for text in (health["problems"], stats, finding):
            assert "the server of the path locks is failing" in text and site.name in text and PASSWORD not in text

        site.server.start()
        assert wait_until(lambda: site.module("health")["status"] == "healthy")
        assert site.metric(up) == 1 and site.findings_of_process() == ["works"]
        site.module("write", f"{BOOK}/page.md", b"again")


def start_waiter(client) -> None:
    def wait_and_release():
        client.pathlock_release(None, client.pathlock_acquire_exact(None, f"{BOOK}/page.md", 600.0))

    threading.Thread(target=wait_and_release, daemon=True).start()


async def acquire_asynchronously(client):
    await client.pathlock_acquire_batch_async(None, [{"path": BOOK, "kind": "tree"}])


def run_asynchronous_request(client) -> None:
    asyncio.run(acquire_asynchronously(client))


@pytest.mark.parametrize(
    "provider, holders",
    [
        ("sqlite", "the table pathlock_tokens"),
        ("cache", "the hashes {test}:ov:pathlock:*:tokens"),
        full("postgres", "the table public.ov_pathlock_tokens"),
        ("memory", "does not report their holders"),
        ("filesystem", ""),
    ],
)
def test_refusals_and_waits_are_counted(provider, holders, request):
    with Site(provider, request) as site:
        lease = site.module("pathlock_acquire_tree", None, BOOK)
        for call in [("write", f"{BOOK}/f", b""), ("pathlock_acquire_exact", None, f"{BOOK}/f")] * 4:
            with pytest.raises(RuntimeError, match="LockAcquisitionError"):
                site.module(*call)
        for _ in range(2):
            with pytest.raises(RuntimeError, match="LockAcquisitionError"):
                site.module(run_asynchronous_request)
        (counted,) = (metric["value"] for metric in site.module("metrics") if metric["name"] == "lock_conflicts_total")
        assert counted == site.metric("ragfs_lock_conflicts_total") == 10 and site.metric("ragfs_lock_active") == 1
        assert "lock waits  0; 0 waiting now, 10 refused" in succeeds(*site.config, "stats")

        listing = succeeds(*site.config, "locks")
        assert "1 held, 0 waiting now, 10 refused" in listing and holders in listing and "found no" not in listing
        assert re.search(rf"\d+ past conflicts with the tree lock of {lease['owner_id']} on .*book", listing), listing
        result = ragfs_json(*site.config, "locks")
        (report,) = result["borrowed"]
        assert len(report["conflicts"]) == 10 and report.get("server") == getattr(site, "name", None)
        if provider in ("cache", "filesystem"):
            assert [lock["owner"] for lock in result["locks"]] == [lease["owner_id"]]
        else:
            assert result["locks"] is None

        site.module(start_waiter)
        assert wait_until(lambda: "1 waiting now, 10 refused" in succeeds(*site.config, "stats"))
        site.module("pathlock_release", None, lease)
        assert wait_until(lambda: site.metric("ragfs_lock_wait_seconds_total") >= 0.05)
        assert re.search(r"lock waits  1 \(.* in total\); 0 waiting now, 10 refused", succeeds(*site.config, "stats"))


def reporting_threads(_client=None) -> int:
    return sum(thread.name.startswith("ragfs-lock-") for thread in threading.enumerate())


def fork_and_report(client) -> int:
    if (child := os.fork()) == 0:
        status = client.health()["status"]
        client.close()
        os._exit(status != "healthy")
    return os.waitpid(child, 0)[1]


def test_the_reports_survive_a_fork_and_end_with_the_client(request):
    with Site("sqlite", request) as site:
        assert site.module(fork_and_report) == 0 and site.module("health")["status"] == "healthy"
        assert site.module(reporting_threads) == 2
        site.module("close")
        assert wait_until(lambda: site.module(reporting_threads) == 0)
