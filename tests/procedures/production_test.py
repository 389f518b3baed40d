"""Runs the set-ups of docs/guides/production.md with the guide's own files and commands."""

import contextlib
import itertools
import json
import re
import shlex
import shutil
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness.backup_guide import run_block
from harness.command import ragfs, try_ragfs
from harness.fake_models import FakeModels
from harness.lender_calls import LenderCalls
from harness.levels import full
from harness.openviking_environment import Environment
from harness.openviking_server import Api, Server, poll
from harness.production_guide import (
    DISK,
    REPLICAS,
    S3,
    VARIABLES,
    WITH_MODULE_FILE,
    block,
    headers_of,
    set_up_files,
)
from harness.redis_server import RedisServer
from harness.s3_deployed import objects_below
from harness.s3_outages import Outage
from harness.s3_proxy import S3Proxy
from harness.s3_servers import minio_process, responds
from harness.support import FULL, ROOT, ServerProcess, reserved_port, server_directory, wait_until

pytestmark = [pytest.mark.integration, pytest.mark.slow]

BACKUP_PAGE, UPGRADE_PAGE = ROOT / "docs/operations/backup.md", ROOT / "docs/operations/upgrade.md"
NOTE = "viking://resources/hello.md"
LOCK_EXPIRY_S = 30


class Site:
    """The services of the guide on this machine. With `has_proxy`, the servers reach S3 through `outage`."""

    def __init__(self, stack: contextlib.ExitStack, folder: Path, has_proxy: bool):
        self._stack, self._folder, self._numbers = stack, folder, itertools.count()
        port = stack.enter_context(reserved_port())
        self.minio = stack.enter_context(minio_process(Path(stack.enter_context(server_directory())), port))
        self.store, self.outage = f"http://127.0.0.1:{port}", Outage()
        self._endpoint = stack.enter_context(S3Proxy(self.store, self.outage)).url if has_proxy else self.store
        self._redis = stack.enter_context(RedisServer())
        self._redis.require_password(VARIABLES["REDIS_PASSWORD"])
        self.models = stack.enter_context(FakeModels())
        self._environment = Environment(folder / "environment")
        self._environment.install()
        self._variables = WITH_MODULE_FILE

    def borrow(self, *parts: str) -> LenderCalls:
        """Applies to the servers that are created afterwards."""
        lender = LenderCalls(self._environment, *parts)
        self._variables = WITH_MODULE_FILE | lender.variables
        return lender

    def start_vector_server(self) -> dict:
        """Returns the section `vectordb` of ov.conf."""
        port = self._stack.enter_context(reserved_port())
        variables = self._environment.variables(self._folder) | {"VIKINGDB_PERSIST_PATH": self._folder / "vectors"}
        command = ["env", "-i", "-C", self._folder, *(f"{name}={value}" for name, value in variables.items())]
        command += [self._environment.python, "-m", "uvicorn", "--port", str(port), "--log-level", "warning"]
        command += ["--app-dir", ROOT / "deploy/openviking", "vector_server:app"]
        self._stack.enter_context(ServerProcess(command, lambda: responds(f"http://127.0.0.1:{port}/health")))
        return {"backend": "http", "url": f"http://127.0.0.1:{port}"}

    def server(self, heading: str, has_memory_locks: bool = False, vectors: dict | None = None) -> Server:
        """A stopped server with the guide's two files, in which this machine's addresses replace the examples."""
        home = self._folder / f"host{next(self._numbers)}"
        settings, ragfs_yaml = set_up_files(heading, home, self._endpoint, self._redis.url, has_memory_locks)
        if vectors:
            settings["storage"]["vectordb"] = vectors
        settings |= self.models.settings()
        settings["vlm"]["max_concurrent"] = 4  # an import then reads most files while earlier ones are summarized
        server = Server(self._environment, home / "server", settings, **self._variables)
        (server.folder / "ragfs.yaml").write_text(ragfs_yaml)
        return self._stack.enter_context(server)

    def fail_store(self, kind: str, seconds: float) -> None:
        """`kind` is "restart", or one of s3_outages.py."""
        if kind != "restart":
            return self.outage.last(kind, seconds)
        self.minio.stop()
        time.sleep(seconds)
        self.minio.start()


@contextlib.contextmanager
def running_site(folder: Path, has_proxy: bool = False):
    with contextlib.ExitStack() as stack:
        yield Site(stack, folder, has_proxy)


def api_of(server: Server) -> Api:
    return Api(server.port, headers_of(server.settings))


def run_commands(server: Server, commands: str) -> str:
    """Runs a block of `ragfs` commands. Returns their standard error."""
    lines = commands.splitlines()
    return "".join(ragfs(*shlex.split(line)[1:], cwd=server.folder, env=WITH_MODULE_FILE).stderr for line in lines)


def run_curl(server: Server, commands: str) -> str:
    """Runs a shell block, which must print no error. Returns its output."""
    options = shlex.join(
        ["--no-progress-meter", *(f"-H{name}: {value}" for name, value in headers_of(server.settings).items())]
    )
    script = commands.replace(":1933", f":{server.port}").replace("curl ", f"curl {options} ")
    done = subprocess.run(["sh", "-ec", script], capture_output=True, text=True, timeout=600, check=False)
    assert (done.returncode, done.stderr) == (0, ""), done.stdout
    return done.stdout


def is_found(api: Api) -> bool:
    found = api.call("POST", "search/find", {"query": "Hello", "limit": 20})["resources"]
    return NOTE in [resource["uri"] for resource in found]


def unindexed(api: Api, uris: list[str]) -> list[str]:
    """Returns the files that search does not find."""
    found = api.call("POST", "search/find", {"query": "Text", "limit": 1000})["resources"]
    return sorted({*uris} - {resource["uri"] for resource in found})


def try_restore(server: Server) -> None:
    run_block("Trying a restore", 1, server.folder, **WITH_MODULE_FILE)
    assert (server.folder / "trial/viking/default/resources/hello.md").read_text() == "Hello"


@pytest.mark.parametrize("heading", [full(DISK), full(S3), REPLICAS], ids=["disk", "s3", "replicas"])
def test_restore_and_go_back(heading, tmp_path):
    with running_site(tmp_path) as site:
        server = site.server(heading)
        api = api_of(server)
        server.start()
        api.call("POST", "content/write", {"uri": NOTE, "content": "Hello", "mode": "create", "wait": True})
        assert re.fullmatch(r"[0-9.]+ s\n", run_curl(server, block("Confirm the gain", "sh", 1)))
        verify = ("--config", "ov.conf", "backup", "verify")
        poll(lambda: try_ragfs(*verify, cwd=server.folder, env=WITH_MODULE_FILE).returncode == 0, "the backup")
        api.call("DELETE", "fs", uri=NOTE)
        assert api.request("GET", "content/read", uri=NOTE)[0] == 404
        api.wait_for_queues()  # A job rewrites the summaries, and a restore reports those that differ from the backup.
        poll(lambda: try_ragfs(*verify, cwd=server.folder, env=WITH_MODULE_FILE).returncode == 0, "the trash")
        [warning] = run_commands(server, block("Restore a file", "sh", 0, BACKUP_PAGE)).splitlines()
        assert "content/reindex" in warning and "action=coordination" not in server.log()
        assert not is_found(api)
        run_curl(server, block("Restore a file", "sh", 1, BACKUP_PAGE))
        assert is_found(api)
        server.stop()

        run_commands(server, block("A rollback", "sh", 1, UPGRADE_PAGE))
        try_restore(server)
        server.environment.uninstall()
        with_backups = server.settings["storage"]["agfs"]
        without_backups = {key: value for key, value in with_backups.items() if key != "backups"}
        variants = [without_backups, with_backups] if FULL else [with_backups]  # an operator may forget to remove them
        for agfs in variants:
            server.settings["storage"]["agfs"] = agfs
            server.start()
            assert api.call("GET", "content/read", uri=NOTE) == "Hello"
            server.stop()


@pytest.mark.full
def test_move_from_a_disk_to_replicas(tmp_path):
    with running_site(tmp_path) as site:
        single = site.server(DISK)
        single.start()
        api_of(single).call("POST", "content/write", {"uri": NOTE, "content": "Hello", "mode": "create", "wait": True})
        single.stop()

        replica = site.server(REPLICAS, vectors=site.start_vector_server())
        (replica.folder / "old.conf").write_text(json.dumps(single.settings))
        (replica.folder / "ov.conf").write_text(json.dumps(replica.settings))
        run_commands(replica, block("Move to replicas", "sh"))
        run_block("Rebuilding the index", 0, replica.folder)
        replica.start("--config", "reindex.conf")
        run_block("Rebuilding the index", 1, replica.folder, URL=f"http://127.0.0.1:{replica.port}")
        replica.stop()

        replica.start()
        assert api_of(replica).call("GET", "content/read", uri=NOTE) == "Hello"
        assert is_found(api_of(replica))


def check_that_an_import_holds_its_lock(site: Site, api: Api) -> None:
    """The request passes its lock to a job, which releases it at its end."""
    uri = "viking://resources/book"
    with site.models.stalled() as is_summarizing:
        task = api.start_import({"page.md": "Text."}, uri)
        assert is_summarizing.wait(300)
        assert api.request("DELETE", "fs", uri=uri, recursive="true")[0] == 409
    api.wait_for_task(task)
    api.wait_for_queues()
    assert api.call("GET", "content/read", uri=f"{uri}/page/page.md").strip() == "Text."
    api.call("DELETE", "fs", uri=uri, recursive="true")
    assert api.request("GET", "content/read", uri=f"{uri}/page/page.md")[0] == 404


@pytest.mark.parametrize(
    ("heading", "borrowed"),
    [full(DISK, ()), (DISK, ("queues", "hooks", "locks")), (S3, ()), full(REPLICAS, ())],
    ids=["disk", "disk_with_borrowed_locks", "s3", "replicas"],
)
def test_openvikings_own_collectors_and_stats(heading, borrowed, tmp_path):
    with running_site(tmp_path) as site:
        lender = site.borrow(*borrowed)
        server = site.server(heading)
        server.settings["server"]["observability"] = {"metrics": {"enabled": True}}
        api = api_of(server)
        server.start()
        api.call("POST", "content/write", {"uri": NOTE, "content": "Hello", "mode": "create", "wait": True})
        for _ in range(5):
            api.call("GET", "content/read", uri=NOTE)
            api.call("GET", "fs/tree", uri="viking://resources")
        for _ in range(20):
            assert api.request("GET", "content/read", uri="viking://resources/missing.md")[0] == 404

        names = ("ragfs_operation_results_total", "ragfs_cache_requests_total", "ragfs_multiwrite_lag_seconds")

        def has_our_series() -> bool:  # a collector that is too slow for one scrape is left out of it
            page = api.request("GET", "/metrics")[1].decode()
            return all(f"\nopenviking_{name}" in page for name in (*names, "lock_active"))

        assert wait_until(has_our_series, 60), api.request("GET", "/metrics")[1]
        table = api.call("GET", "observer/filesystem")["status"]
        rows = re.findall(r"\| +\w+ +\| +\d+ +\| +[\d.]+ +\| +([\d.]+) +\| +([\d.]+) +\|", table)
        assert len(rows) > 3 and all(float(minimum) <= float(maximum) for minimum, maximum in rows), table
        assert api.call("GET", "observer/lock")["is_healthy"]

        command = ("--config", "ov.conf", "stats")
        assert "\nsaved  " in ragfs(*command, cwd=server.folder, env=WITH_MODULE_FILE).stdout
        stats = json.loads(ragfs("--json", *command, cwd=server.folder, env=WITH_MODULE_FILE).stdout)
        assert stats["saved"]["reads"] > 0 and stats["saved"]["bytes"] > 0 and len(stats["backups"]) == 1
        assert list(stats["s3"]) == ([] if heading == DISK else ["/local"])
        assert stats["errors"] < 20, "the lookups of the missing file were counted"

        if "locks" in borrowed:
            check_that_an_import_holds_its_lock(site, api)
        lender.check()


def test_a_move_to_replicas_keeps_search_and_access_rules(tmp_path):
    secret = "viking://resources/pay.md"

    def api_as(server: Server, user: str, role: str) -> Api:
        identity = {"X-OpenViking-Account": "acme", "X-OpenViking-User": user, "X-OpenViking-Role": role}
        return Api(server.port, headers_of(server.settings) | identity)

    with running_site(tmp_path) as site:
        old, replica = site.server(DISK), site.server(REPLICAS)
        old.settings["server"] |= {key: replica.settings["server"][key] for key in ("auth_mode", "root_api_key")}
        old.start()
        root, admin = Api(old.port, {"X-API-Key": VARIABLES["ROOT_API_KEY"]}), api_as(old, "alice", "admin")
        root.call("POST", "admin/accounts", {"account_id": "acme", "admin_user_id": "alice"})
        root.call("PATCH", "admin/accounts/acme/settings", {"acl": {"enabled": True}})
        for uri in (NOTE, secret):
            admin.call("POST", "content/write", {"uri": uri, "content": "Hello", "mode": "create", "wait": True})
        admin.call("PUT", "acl", {"uri": secret, "acl_mode": "restricted", "entries": []})
        admin.call("POST", "system/wait", {})
        old.stop()

        shutil.copytree(Path(old.settings["storage"]["workspace"]) / "vectordb", tmp_path / "vectors/default")
        replica.settings["storage"]["vectordb"] = site.start_vector_server()
        shutil.copy(old.folder / "ov.conf", replica.folder / "old.conf")
        (replica.folder / "ov.conf").write_text(json.dumps(replica.settings))
        run_commands(replica, block("Move to replicas", "sh").replace("import copy", "import copy --accept-lost-acls"))
        replica.start()
        bob, admin = api_as(replica, "bob", "user"), api_as(replica, "alice", "admin")
        assert is_found(bob) and bob.call("GET", "content/read", uri=NOTE) == "Hello"
        assert bob.request("GET", "content/read", uri=secret)[0] == 403 and unindexed(bob, [secret])
        assert admin.call("GET", "content/read", uri=secret) == "Hello" and not unindexed(admin, [secret])
        later = "viking://resources/later.md"
        admin.call("POST", "content/write", {"uri": later, "content": "Text", "mode": "create", "wait": True})
        assert not unindexed(bob, [later])


def check_outage(site: Site, apis: list[Api], kind: str, seconds: float, jobs: int, has_memory_locks: bool) -> None:
    """The store fails while `jobs` imports and as many writes start, and while each server gets messages."""
    name, has_ended = f"{kind}-{seconds}", threading.Event()

    def chat(number: int) -> None:
        api, session, sent = apis[number], f"sessions/{name}-{number}", []
        for text in map(str, itertools.count()):
            status, reply = api.request("POST", f"{session}/messages", {"role": "user", "content": text})
            assert status == 200 or not has_memory_locks, reply
            sent += [text] if status == 200 else []
            if has_ended.wait(0.2):
                break
        messages = api.call("GET", f"{session}/context")["messages"]
        assert [message["parts"][0]["text"] for message in messages] == sent

    def submit(number: int) -> list[tuple[Api, str]]:
        api, uri = apis[number % len(apis)], f"viking://resources/{name}-{number}"
        written = api.call("POST", "content/write", {"uri": f"{uri}-note/a.md", "content": uri, "mode": "create"})
        imported = api.start_import({"a.md": uri, "b/c.md": "Text."}, uri)
        return [(api, task) for task in (written.get("task_id"), imported) if task]

    with ThreadPoolExecutor(jobs + len(apis)) as pool:
        try:
            chats = [pool.submit(chat, number) for number in range(len(apis))]
            tasks = list(itertools.chain(*pool.map(submit, range(jobs))))
            site.fail_store(kind, seconds)
        finally:
            has_ended.set()
    for ended in chats:
        ended.result()
    records = [api.finished_task(task) for api, task in tasks]
    failed = [record for record in records if record["status"] != "completed"]
    print(f"{kind} for {seconds} s: {len(failed)} of {len(records)} jobs failed")
    assert not (failed and has_memory_locks), failed
    for api in apis:
        queues = api.call("POST", "system/wait", {})
        assert not (has_memory_locks and any(queue["error_count"] for queue in queues.values())), queues
    if has_memory_locks or kind == "silence":
        files = ("-note/a.md", "/a/a.md", "/b/c/c.md")
        assert not unindexed(apis[0], [f"viking://resources/{name}-{n}{file}" for n in range(jobs) for file in files])

    def is_unlocked() -> bool:
        return apis[0].request("DELETE", "fs", uri=uri, recursive="true")[0] in (200, 404)

    deadline = time.monotonic() + 2 * LOCK_EXPIRY_S
    for uri in [f"viking://resources/{name}-{number}{suffix}" for number in range(jobs) for suffix in ("", "-note")]:
        assert wait_until(is_unlocked, deadline - time.monotonic()), objects_below(site.store, "prod/default/resources")


def check_import_in_silence(site: Site, server: Server) -> None:
    """The store is silent for 18 s while the pages of an import are summarized, which reads them from the cache."""
    api, uri = api_of(server), "viking://resources/book"
    pages = {f"page{number}": f"Text {number}." for number in range(16)}
    with contextlib.ExitStack() as stack:
        with site.models.stalled() as is_summarizing:
            task = api.start_import({f"{page}.md": text for page, text in pages.items()}, uri)
            assert is_summarizing.wait(300)
            stack.enter_context(site.outage.ongoing("silence"))
            time.sleep(2.5)  # the epoch lease ends
        time.sleep(15.5)
    api.wait_for_task(task)
    api.wait_for_queues()
    assert not unindexed(api, [f"{uri}/{page}/{page}.md" for page in pages])


def check_that_other_writers_are_refused(site: Site, server: Server) -> None:
    second = site.server(S3, has_memory_locks=True)
    with pytest.raises(AssertionError, match="the server exited"):
        second.start()
    assert re.search(r"openviking\.ragfs_python.*allows only one", second.log())
    command = ("--config", "ov.conf", "write", "/local/default/resources/f.md", "text")
    assert "allows only one" in ragfs(*command, cwd=server.folder, env=WITH_MODULE_FILE, code=7).stderr


def test_a_server_with_locks_in_memory(tmp_path):
    with running_site(tmp_path, has_proxy=True) as site:
        server = site.server(S3, has_memory_locks=True)
        server.start()
        check_that_other_writers_are_refused(site, server)
        check_outage(site, [server], "502", 5, jobs=6, has_memory_locks=True)
        check_import_in_silence(site, server)


@pytest.mark.full
def test_a_second_worker_is_refused(tmp_path):
    with running_site(tmp_path) as site:
        server = site.server(S3, has_memory_locks=True, vectors=site.start_vector_server())
        with contextlib.suppress(AssertionError):  # the first worker may be ready before the second one fails
            server.start("--workers", "2")
        server.process.wait(300)
        assert "allows only one" in server.log()
        server.start()
        server.kill()
        server.start()


@pytest.mark.full
@pytest.mark.parametrize("kinds", [("502", "503", "reset"), ("restart",)], ids=["errors", "restart"])
@pytest.mark.parametrize("set_up", ["lock_files", "memory_locks", "replicas"])
def test_an_outage_strands_no_job(set_up, kinds, tmp_path):
    has_memory_locks = set_up == "memory_locks"
    with running_site(tmp_path, has_proxy="restart" not in kinds) as site:
        if set_up == "replicas":
            vectors = site.start_vector_server()
            servers = [site.server(REPLICAS, vectors=vectors) for _ in range(2)]
        else:
            servers = [site.server(S3, has_memory_locks)]
        for server in servers:
            server.start()
        for kind, seconds in itertools.product(kinds, (5, 10)):
            check_outage(site, list(map(api_of, servers)), kind, seconds, 6, has_memory_locks)


@pytest.mark.full
@pytest.mark.parametrize("has_memory_locks", [False, True], ids=["lock_files", "memory_locks"])
def test_silence_is_only_a_delay(has_memory_locks, tmp_path):
    with running_site(tmp_path, has_proxy=True) as site:
        server = site.server(S3, has_memory_locks)
        server.start()
        check_import_in_silence(site, server)
        check_outage(site, [server], "silence", 20, 9, has_memory_locks)


@pytest.mark.full
@pytest.mark.parametrize(("kind", "seconds"), [("502", 90), ("ExpiredToken", 20)])
def test_the_advice_after_a_long_outage(kind, seconds, tmp_path):
    with running_site(tmp_path, has_proxy=True) as site:
        server = site.server(S3)
        server.start()
        uris = [f"viking://resources/note{number}/a.md" for number in range(6)]
        with ThreadPoolExecutor(len(uris)) as pool:
            writes = [{"uri": uri, "content": f"Text of {uri}", "mode": "create"} for uri in uris]
            list(pool.map(lambda write: server.call("POST", "content/write", write), writes))
        site.fail_store(kind, seconds)
        poll(lambda: "the storage was down and has recovered" in server.log(), "the advice")
        server.stop()
        server.start()
        server.call("POST", "system/wait", {})
        print(f"not found after the restart: {unindexed(server, uris)}")
        reply = json.loads(run_curl(server, block("When the store fails", "sh")))
        print(reply)
        assert reply["result"]["failed_records"] == 0 and not unindexed(server, uris)


@pytest.mark.full
def test_searches_continue_while_only_writes_fail(tmp_path):
    with running_site(tmp_path, has_proxy=True) as site, ThreadPoolExecutor(8) as pool:
        server = site.server(S3)
        server.start()
        server.call("POST", "content/write", {"uri": NOTE, "content": "Hello", "mode": "create", "wait": True})
        message = {"role": "user", "content": "Text."}
        for number in range(8):
            server.call("POST", f"sessions/agent{number}/messages", message)
        with site.outage.ongoing("writes"):
            writes = [pool.submit(server.request, "POST", f"sessions/agent{n}/messages", message) for n in range(8)]
            assert wait_until(lambda: site.outage.failed > 40)
            assert is_found(server)
            assert server.call("POST", "search/grep", {"uri": "viking://resources", "pattern": "Hello"})["matches"]
            assert not any(write.done() for write in writes)
