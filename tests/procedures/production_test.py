"""Runs the set-ups of docs/guides/production.md with the guide's own files and commands."""

import base64
import contextlib
import itertools
import json
import os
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
from harness.command import ragfs, ragfs_json, try_ragfs
from harness.database_servers import psql, serve_postgresql
from harness.fake_models import FakeModels
from harness.lender_calls import LenderCalls
from harness.levels import full
from harness.openviking_environment import EXISTING, RELEASE, Environment
from harness.openviking_server import Api, Server, poll
from harness.production_guide import (
    DISK,
    REPLICAS,
    S3,
    VARIABLES,
    WITH_MODULE_FILE,
    block,
    headers_of,
    remove_database,
    set_up_files,
)
from harness.redis_server import RedisServer
from harness.s3_deployed import objects_below
from harness.s3_outages import Outage
from harness.s3_proxy import S3Proxy, endpoint
from harness.s3_servers import minio_process, responds
from harness.support import FULL, ROOT, ServerProcess, reserved_port, run, server_directory, wait_until

pytestmark = [pytest.mark.integration, pytest.mark.slow]

BACKUP_PAGE, UPGRADE_PAGE = ROOT / "docs/operations/backup.md", ROOT / "docs/operations/upgrade.md"
NOTE = "viking://resources/hello.md"
LOCK_EXPIRY_S = 30
COMPOSE = "the files in deploy/openviking"  # a further set-up, besides the headings of the guide
# With an older OpenViking, the replicas run without PostgreSQL, as the guide says for 0.5.2.
HAS_DATABASE = RELEASE >= (0, 6, 0)
MASTER_KEY, META_STORE_KEY, DATABASE_PASSWORD = bytes(32).hex(), base64.b64encode(bytes(32)).decode(), "secret"


class Site:
    """The services of the guide on this machine. With `has_proxy`, the servers reach S3 through `outage`."""

    def __init__(self, stack: contextlib.ExitStack, folder: Path, has_proxy: bool):
        self._stack, self._folder, self._numbers = stack, folder, itertools.count()
        port = stack.enter_context(reserved_port())
        self.minio = stack.enter_context(minio_process(Path(stack.enter_context(server_directory())), port))
        self.store, self.outage = f"http://127.0.0.1:{port}", Outage()
        self._endpoint = stack.enter_context(S3Proxy(self.store, self.outage)).url if has_proxy else self.store
        self.redis = stack.enter_context(RedisServer())
        self.redis.require_password(VARIABLES["REDIS_PASSWORD"])
        self.models = stack.enter_context(FakeModels())
        self._environment = Environment(folder / "environment")
        self._environment.install()
        self.variables, self.database = WITH_MODULE_FILE, None

    def borrow(self, *parts: str) -> LenderCalls:
        """Applies to the servers that are created afterwards."""
        lender = LenderCalls(self._environment, *parts)
        self.variables = WITH_MODULE_FILE | lender.variables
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

    def start_database(self) -> None:
        """Follows "The database" if HAS_DATABASE. The replicas that are created afterwards use that database."""
        if not HAS_DATABASE:
            return
        self._folder.parent.chmod(0o711)  # for the user of PostgreSQL
        (folder := self._folder / "postgresql").mkdir()
        self.database = self._stack.enter_context(contextlib.contextmanager(serve_postgresql)(folder))
        rules = folder / "data/pg_hba.conf"
        rules.write_text(f"host all openviking 127.0.0.1/32 scram-sha-256\n{rules.read_text()}")
        psql(self.database, f"SELECT pg_reload_conf(); CREATE ROLE openviking LOGIN PASSWORD '{DATABASE_PASSWORD}'")
        psql(self.database, "CREATE DATABASE openviking OWNER openviking")
        preparation = block(REPLICAS, "sh", 1).replace("db.internal", "127.0.0.1").replace("YOUR_KEY", META_STORE_KEY)
        exported = self.shell(preparation.replace("YOUR_PASSWORD", DATABASE_PASSWORD) + "env")
        self.variables = self.variables | dict(re.findall(r"^(PG\w+|QUEUE_DSN|META_STORE_KEY)=(.*)", exported, re.M))
        self.variables["PGPORT"] = str(self.database["port"])
        self.variables["QUEUE_DSN"] += f" port={self.database['port']}"
        self.shell(re.sub(r"git clone .*", "", block(REPLICAS, "sh", 2)))

    def shell(self, commands: str, server: Server | None = None) -> str:
        """Runs a block in OpenViking's environment, and as the user of `server` if it is given. Returns the output."""
        for old, new in (("pip ", "python -m pip "), ("~/OpenViking", EXISTING / "source"), ("~/ragfs", ROOT)):
            commands = commands.replace(old, str(new))
        variables = self.variables | {"PATH": f"{self._environment.python.parent}:{os.environ['PATH']}"}
        if server:
            variables |= self._environment.variables(home=server.folder)
        return run(["sh", "-ec", commands], env=variables, cwd=server.folder if server else self._folder)

    def _compose_files(self, home: Path) -> tuple[dict, str]:
        """Like set_up_files(). Also adds the variables of compose.yaml and its file .env."""
        self.redis.require_password("")
        ov_conf, ragfs_yaml, compose = (
            (ROOT / "deploy/openviking" / name).read_text().replace("redis://redis:6379", self.redis.url)
            for name in ("ov.conf", "ragfs.yaml", "compose.yaml")
        )
        settings = json.loads(ov_conf.replace("/app/.openviking", str(home)))
        self.variables = self.variables | {"S3_ENDPOINT": self._endpoint, "S3_REGION": "us-east-1", "S3_BUCKET": "tree"}
        if not self.database:
            remove_database(settings)
            del settings["encryption"]
            return settings, ragfs_yaml
        dsn = re.search(r"QUEUE_DSN: (.*)", compose)[1].replace("${DATABASE_PASSWORD:?}", DATABASE_PASSWORD)
        self.variables["QUEUE_DSN"] = dsn.replace("host=database", f"host=127.0.0.1 port={self.database['port']}")
        self.variables |= {"DATABASE_PASSWORD": DATABASE_PASSWORD, "MASTER_KEY": MASTER_KEY}
        return settings, ragfs_yaml

    def server(self, heading: str, has_memory_locks: bool = False, vectors: dict | None = None) -> Server:
        """A stopped server with the guide's two files, in which this machine's addresses replace the examples."""
        home = self._folder / f"host{next(self._numbers)}"
        if heading == COMPOSE:
            settings, ragfs_yaml = self._compose_files(home)
        else:
            settings, ragfs_yaml = set_up_files(
                heading, home, self._endpoint, self.redis.url, has_memory_locks, has_database=bool(self.database)
            )
        if meta_store := settings["storage"].get("meta_store"):
            meta_store["params"] |= {"host": "127.0.0.1", "port": self.database["port"]}
        if vectors:
            settings["storage"]["vectordb"] = vectors
        settings |= self.models.settings()
        settings["vlm"]["max_concurrent"] = 4  # an import then reads most files while earlier ones are summarized
        server = Server(self._environment, home / "server", settings, **self.variables)
        if meta_store and heading == REPLICAS:
            (server.folder / ".openviking").mkdir()
            (server.folder / ".openviking/master.key").write_text(f"{MASTER_KEY}\n")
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


def run_commands(server: Server, commands: str, variables: dict = WITH_MODULE_FILE) -> str:
    """Runs a block of `ragfs` commands. Returns their standard error."""
    lines = commands.splitlines()
    return "".join(ragfs(*shlex.split(line)[1:], cwd=server.folder, env=variables).stderr for line in lines)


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


@pytest.mark.full
@pytest.mark.parametrize("heading", [DISK, S3, REPLICAS], ids=["disk", "s3", "replicas"])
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
    [full(DISK, ()), (DISK, ("queues", "hooks", "locks")), full(S3, ()), full(REPLICAS, ())],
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


@contextlib.contextmanager
def fake_connector():
    """Yields the section of ov.conf for a service that accepts every import. OpenViking cannot watch a local URL."""
    reply = json.dumps({"task_key": "key", "Status": "succeeded"}).encode()
    with endpoint(lambda _request: (200, {"content-type": "application/json"}, reply)) as url:
        yield {"connector": {"enable": True, "connector": url, "tracker": url, "poll_interval_ms": 200}}


def add_watch(api: Api, name: str) -> str:
    """Returns the ID of the task of the first import."""
    request = {"path": f"tos://bucket/{name}", "to": f"viking://resources/{name}", "watch_interval": 600}
    return api.call("POST", "resources", request)["task_id"]


def watches(api: Api) -> list[str]:
    return sorted(watch["to_uri"].rpartition("/")[2] for watch in api.call("GET", "watches")["tasks"])


def root_of(server: Server) -> Api:
    return Api(server.port, {"X-API-Key": VARIABLES["ROOT_API_KEY"]})


def accounts(server: Server) -> list[str]:
    return sorted(account["account_id"] for account in root_of(server).call("GET", "admin/accounts"))


def create_account(server: Server) -> dict:
    return root_of(server).call("POST", "admin/accounts", {"account_id": "acme", "admin_user_id": "alice"})


def member_of(server: Server, user: str) -> Api:
    """A user of the account "acme", who has the role that the server has stored."""
    return Api(server.port, headers_of(server.settings) | {"X-OpenViking-Account": "acme", "X-OpenViking-User": user})


def write_note(api: Api, uri: str) -> None:
    api.call("POST", "content/write", {"uri": uri, "content": "Text", "mode": "create", "wait": True})


def check_doctor(site: Site, server: Server) -> None:
    """Also checks that the defaults of OpenViking's Redis instance do not replace those of our cache."""
    (server.folder / "ov.conf").write_text(json.dumps(server.settings))
    options = {"cwd": server.folder, "env": site.variables | {"PATH": "/nonexistent"}}  # skips the slow module probe
    findings = ragfs_json("--config", "ov.conf", "doctor", **options)["findings"]
    warned = {finding["subject"] for finding in findings if finding["detail"].startswith("warning")}
    assert warned == ({"module"} if HAS_DATABASE else {"module", "replicas"}), findings
    shown = ragfs("--config", "ov.conf", "config", "show", **options).stdout
    assert not re.search(r"default_ttl_seconds: 300|operation_timeout_ms: 5000", shown), shown


def check_that_tasks_are_shared(one: Api, other: Api) -> None:
    upload = one.upload({"page.md": "Text."})
    task = other.call("POST", "resources", {"temp_file_id": upload, "to": "viking://resources/book"})["task_id"]
    for api in (one, other):
        api.wait_for_task(task)
    notes = [f"viking://resources/note{number}.md" for number in range(4)]
    for api, uri in zip(itertools.cycle([one, other]), notes):  # either replica may run the job that a write waits for
        write_note(api, uri)
    assert not unindexed(other, [*notes, "viking://resources/book/page/page.md"])


def check_that_watches_and_accounts_are_shared(one: Server, other: Server) -> None:
    tasks = [add_watch(api_of(one), "first"), add_watch(api_of(other), "second")]
    create_account(one)
    for server in (one, other):
        for task in tasks:
            api_of(server).wait_for_task(task)
        assert watches(api_of(server)) == ["first", "second"] and "acme" in accounts(server)


def check_that_a_job_survives_its_replica(site: Site, one: Server, other: Server) -> None:
    """Only `one` runs at first, so that it takes the job."""
    with site.models.stalled() as is_summarizing:
        task = api_of(one).start_import({"page.md": "Text."}, "viking://resources/orphan")
        assert is_summarizing.wait(300)
        one.kill()
    other.start()
    api_of(other).wait_for_task(task)
    assert not unindexed(api_of(other), ["viking://resources/orphan/page/page.md"])


def check_the_loss_of_redis(site: Site, one: Api, other: Api) -> None:
    def summaries_are_refreshed(api: Api, uri: str) -> bool:
        """Writes the file and removes it. Each of these requests must succeed."""
        write_note(api, uri)
        assert other.call("GET", "content/read", uri=uri) == "Text" and not unindexed(other, [uri])
        return (api.call("DELETE", "fs", uri=uri) or {}).get("semantic_status") != "failed"

    site.redis.kill()
    one.call("POST", "sessions/outage/messages", {"role": "user", "content": "Hello"})
    assert len(other.call("GET", "sessions/outage/context")["messages"]) == 1
    assert summaries_are_refreshed(one, "viking://resources/outage.md") != HAS_DATABASE

    site.redis.password = ""
    site.redis.start()
    site.redis.require_password(VARIABLES["REDIS_PASSWORD"])
    uris = (f"viking://resources/after{number}.md" for number in itertools.count())
    poll(lambda: summaries_are_refreshed(one, next(uris)), "the first replica to use the new Redis")
    poll(lambda: summaries_are_refreshed(other, next(uris)), "the second replica to use the new Redis")


def check_the_dump(site: Site, one: Server, other: Server) -> None:
    site.shell(block(REPLICAS, "sh", 3))
    for server in (one, other):
        server.stop()
    psql(site.database, "DROP DATABASE openviking")
    psql(site.database, "CREATE DATABASE openviking OWNER openviking")
    site.shell(block(REPLICAS, "sh", 4))
    other.start()
    assert watches(api_of(other)) == ["first", "second"] and "acme" in accounts(other)
    write_note(api_of(other), NOTE)
    assert not unindexed(api_of(other), [NOTE])


@pytest.mark.full
@pytest.mark.parametrize("set_up", [REPLICAS, COMPOSE], ids=["guide", "compose"])
def test_two_replicas_share_their_state(set_up, tmp_path):
    with fake_connector() as connector, running_site(tmp_path) as site:
        for setting in re.findall(r"^(maxmemory\S*) (.+)", block(REPLICAS, "text"), re.M):
            site.redis.succeed("CONFIG", "SET", *setting)
        site.start_database()
        vectors = site.start_vector_server()
        one, other = (site.server(set_up, vectors=vectors) for _ in range(2))
        for server in (one, other):
            server.settings |= connector
        check_doctor(site, one)
        one.start()
        if HAS_DATABASE and set_up == REPLICAS:
            check_that_a_job_survives_its_replica(site, one, other)
            one.start()
        else:
            other.start()
        check_that_tasks_are_shared(api_of(one), api_of(other))
        if HAS_DATABASE:
            check_that_watches_and_accounts_are_shared(one, other)
        stats = ragfs("--json", "--config", "ov.conf", "cache", "stats", cwd=one.folder, env=site.variables).stdout
        assert {json.loads(line)["coordination"]["/local"]["mode"] for line in stats.splitlines()} == {"redis"}
        if set_up == REPLICAS:
            check_the_loss_of_redis(site, api_of(one), api_of(other))
        if HAS_DATABASE and set_up == REPLICAS:
            check_the_dump(site, one, other)


def check_the_move_to_sqlite(site: Site, server: Server, admin: Api) -> None:
    """The server is running with its metadata in files. `admin` has a user's own key."""
    admin.wait_for_task(add_watch(admin, "news"))
    admin.call("POST", "system/wait", {})
    server.stop()
    server.settings["storage"] |= json.loads(block("Changing `meta_store`", "json"))
    (server.folder / "ov.conf").write_text(json.dumps(server.settings))
    site.shell(block("Changing `meta_store`", "sh"), server)
    server.start()
    assert watches(admin) == ["news"] and "acme" in accounts(server)


def check_what_must_be_created_again(replica: Server, secret: str) -> None:
    admin, bob = member_of(replica, "alice"), member_of(replica, "bob")
    assert "acme" not in accounts(replica)
    assert admin.request("GET", "content/read", uri=secret)[0] == 403, "the ACL must remain, but not the role"
    create_account(replica)
    assert watches(admin) == []
    root_of(replica).call("POST", "admin/accounts/acme/users", {"user_id": "bob"})
    admin.wait_for_task(add_watch(admin, "news"))
    assert watches(admin) == ["news"] and bob.request("GET", "content/read", uri=secret)[0] == 403


@pytest.mark.full
def test_a_move_to_replicas_keeps_search_and_access_rules(tmp_path):
    secret = "viking://resources/pay.md"

    with fake_connector() as connector, running_site(tmp_path) as site:
        site.start_database()
        old, replica = site.server(DISK), site.server(REPLICAS)
        old.settings["server"]["root_api_key"] = replica.settings["server"]["root_api_key"]
        for server in (old, replica) if HAS_DATABASE else ():
            server.settings |= connector
        old.start()
        admin = Api(old.port, {"X-API-Key": create_account(old)["user_key"]})
        root_of(old).call("PATCH", "admin/accounts/acme/settings", {"acl": {"enabled": True}})
        for uri in (NOTE, secret):
            admin.call("POST", "content/write", {"uri": uri, "content": "Hello", "mode": "create", "wait": True})
        admin.call("PUT", "acl", {"uri": secret, "acl_mode": "restricted", "entries": []})
        if HAS_DATABASE:
            check_the_move_to_sqlite(site, old, admin)
        admin.call("POST", "system/wait", {})
        old.stop()

        shutil.copytree(Path(old.settings["storage"]["workspace"]) / "vectordb", tmp_path / "vectors/default")
        replica.settings["storage"]["vectordb"] = site.start_vector_server()
        shutil.copy(old.folder / "ov.conf", replica.folder / "old.conf")
        (replica.folder / "ov.conf").write_text(json.dumps(replica.settings))
        commands = block("Move to replicas", "sh").replace("import copy", "import copy --accept-lost-acls")
        run_commands(replica, commands, site.variables)
        replica.start()
        if HAS_DATABASE:
            check_what_must_be_created_again(replica, secret)
        bob, admin = member_of(replica, "bob"), member_of(replica, "alice")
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


@pytest.mark.full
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
