"""Follows docs/operations/upgrade.md with the real openviking-server, while a client writes."""

import contextlib
import itertools
import json
import re
import subprocess
import time

import pytest

from harness.fake_models import FakeModels
from harness.hosts import Host
from harness.openviking_environment import Environment, cache_section
from harness.openviking_server import Server, poll, s3_storage
from harness.replica_traffic import ROOT_KEY, Ledger, Traffic
from harness.s3_servers import KEY, SECRET, responds
from harness.support import BUILD, ROOT, reserved_port, run
from harness.upgrade_clock import complete_period

GUIDE = ROOT / "docs/operations/upgrade.md"
IN_PERIOD = "action=upgrade_period mount=/local remaining_s="


def guide_block(heading: str, number: int) -> str:
    section = GUIDE.read_text().split(f"# {heading}\n")[1].split("\n##")[0]
    return re.findall(r"```sh\n(.*?)```", section, re.S)[number]


class Deployment:
    """Servers with one ov.conf. `kind` is "local", "s3", or one of them with "_redis" for upstream's cache."""

    def __init__(self, stack: contextlib.ExitStack, folder, minio: str, redis, kind: str):
        self._stack, self._folder, self._hosts = stack, folder, {}
        self.upstream, self.ours = Environment(folder / "upstream"), Environment(folder / "ours")
        self.ours.install()
        self.is_on_s3 = kind.startswith("s3")
        # With a shared queue, a request with `wait` never returns if another replica processes its task.
        local = {"workspace": str(folder / "work"), "agfs": {"queuefs": {"backend": "memory"}}}
        storage = s3_storage(minio, KEY, SECRET) if self.is_on_s3 else local
        self._settings = {
            **stack.enter_context(FakeModels()).settings(),
            "storage": storage,
            "server": {"root_api_key": ROOT_KEY},
        }
        # Only then can our replicas cache fully on separate hosts.
        self._has_several_hosts = kind == "s3_redis"
        if kind.endswith("_redis"):
            storage["agfs"]["cachefs"] = {"backend": "cache"}
            # On a busy machine, upstream's default of 20 ms makes it lose its own invalidations.
            self._settings["cache"] = cache_section("redis", {"endpoints": [redis.url], "command_timeout_ms": 5000})

    def use_remote_vectors(self) -> None:
        port = self._stack.enter_context(reserved_port())
        command = [
            self.upstream.python,
            "-m",
            "uvicorn",
            "--port",
            str(port),
            "--log-level",
            "warning",
            "--app-dir",
            ROOT / "deploy/openviking",
            "vector_server:app",
        ]
        process = subprocess.Popen(command, env=self.upstream.variables(self._folder), cwd=self._folder)
        self._stack.callback(self._stack.enter_context(process).kill)
        poll(lambda: responds(f"http://127.0.0.1:{port}/health"), "the vector database")
        self._settings["storage"]["vectordb"] = {"backend": "http", "url": f"http://127.0.0.1:{port}"}

    def machine(self, environment: Environment) -> Server:
        """A server that has never run."""
        is_new_host = self._has_several_hosts or not self._hosts
        host = self._stack.enter_context(Host()) if is_new_host else next(iter(self._hosts.values()))
        server = Server(environment, self._folder / f"server{len(self._hosts)}", self._settings)
        (server.folder / "ov.conf").write_text(json.dumps(server.settings))
        self._hosts[self._stack.enter_context(server)] = host
        return server

    def start(self, environment: Environment) -> Server:
        server = self.machine(environment)
        self._hosts[server].call(server.start)
        return server

    def shell(self, server: Server, script: str) -> str:
        variables = server.environment.variables(server.folder)
        if server.environment is self.ours:
            variables["PATH"] += f":{BUILD}"
        command = ["env", "-i", *map("=".join, variables.items()), "bash", "-ec", script]
        return self._hosts[server].call(run, command, cwd=server.folder)

    def follow(self, server: Server, heading: str, block: int = 0, **variables: str) -> None:
        """Runs a block of the guide for a stopped server. pip would compile, so it selects a prepared environment."""
        *lines, start = guide_block(heading, block).splitlines()
        environments = {"pip install ~/ragfs": self.ours, "pip uninstall --yes ragfs-python": self.upstream}
        for environment, commands in itertools.groupby(lines, environments.get):
            if environment:
                server.environment = environment
            else:
                self.shell(server, "\n".join(commands))
        assignments, arguments = start.removeprefix("exec ").split("openviking-server --config ov.conf")
        variables |= dict(word.split("=") for word in assignments.split())
        self._hosts[server].call(server.start, *arguments.split(), **variables)

    def restart(self, traffic: Traffic, server: Server, heading: str, block: int = 0, **variables: str) -> None:
        traffic.remove(server)
        server.stop()
        self.follow(server, heading, block, **variables)
        traffic.add(server)

    def roll_back(self, traffic: Traffic, server: Server) -> None:
        if server.process:
            traffic.remove(server)
            server.stop()
        if "cache" in self._settings:
            self.shell(server, guide_block("A rollback", 0))
        self.follow(server, "A rollback", 2)
        traffic.add(server)

    def caches_fully(self, server: Server) -> bool:
        reports = map(json.loads, self.shell(server, "ragfs --config ov.conf --json cache stats").splitlines())
        (report,) = (report for report in reports if report["process"]["pid"] == server.process.pid)
        return report["coordination"]["/local"]["mode"] != "revalidate" and report["hits"] > 0


@pytest.fixture
def deployment(tmp_path, minio, redis, kind):
    with contextlib.ExitStack() as stack:
        yield Deployment(stack, tmp_path, minio, redis, kind)


@pytest.fixture
def replicas(deployment):
    deployment.use_remote_vectors()
    return deployment


@pytest.mark.full
@pytest.mark.parametrize("kind", ["s3_redis"])
def test_rolling_upgrade_and_rollback(replicas, minio):
    """Each successor starts beside the replica that it replaces. This takes the fewest starts."""
    old, new, last = replicas.start(replicas.upstream), *map(replicas.machine, (replicas.upstream, replicas.ours))
    with Traffic(old) as traffic:
        replicas.follow(new, "A rolling upgrade")
        traffic.add(new)
        traffic.write_in_turn()
        traffic.remove(old)
        old.stop()
        assert IN_PERIOD in new.log()
        complete_period(minio, "openviking")
        replicas.restart(traffic, new, "An accidental fallback")

        replicas.restart(traffic, new, "A long mixed period")
        replicas.roll_back(traffic, last)
        traffic.remove(new)  # so that upstream comes first, and makes the last removal
        traffic.add(new)
        traffic.write_in_turn()
    new.kill()
    traffic.ledger.check(last)


@pytest.mark.full
@pytest.mark.parametrize("kind", ["s3", "local_redis"])
def test_two_replicas_are_upgraded_and_rolled_back_in_place(replicas, minio):
    first, second = replicas.start(replicas.upstream), replicas.machine(replicas.upstream)
    with Traffic(first) as traffic:
        replicas.follow(second, "A rolling upgrade")
        traffic.add(second)
        traffic.write_in_turn()
        replicas.restart(traffic, first, "A rolling upgrade")
        traffic.write_in_turn()
        assert (IN_PERIOD in first.log()) == (IN_PERIOD in second.log()) == replicas.is_on_s3
        if replicas.is_on_s3:
            complete_period(minio, "openviking")
            for server in (first, second):
                replicas.restart(traffic, server, "An accidental fallback")
            traffic.write_in_turn()

        replicas.restart(traffic, second, "A long mixed period")
        replicas.roll_back(traffic, first)
        traffic.write_in_turn()
        replicas.roll_back(traffic, second)


@pytest.mark.full
@pytest.mark.parametrize("kind", ["s3_redis"])
def test_crash_and_new_machine_during_the_upgrade(replicas):
    old, new = replicas.start(replicas.upstream), replicas.start(replicas.ours)
    with Traffic(old) as traffic:
        new.kill()
        for server in (new, replicas.machine(replicas.upstream)):
            replicas.follow(server, "A rolling upgrade")
            traffic.add(server)
            traffic.write_in_turn()
            assert IN_PERIOD in server.log()


@pytest.mark.full
@pytest.mark.parametrize("kind", ["local", "s3_redis"])
def test_single_server(deployment):
    server = deployment.start(deployment.upstream)
    with Traffic(server) as traffic:
        traffic.write_in_turn()
        deployment.restart(traffic, server, "A single server")
        traffic.write_in_turn()
        poll(lambda: deployment.caches_fully(server), "hits")
        assert IN_PERIOD not in server.log()
        deployment.roll_back(traffic, server)
        traffic.write_in_turn()


@pytest.mark.full
@pytest.mark.parametrize("kind", ["s3_redis"])
def test_long_mixed_period(replicas, minio):
    old = replicas.start(replicas.upstream)
    with Traffic(old) as traffic:
        canary = replicas.start(replicas.ours)
        traffic.add(canary)
        complete_period(minio, "openviking")
        for server in (canary, old):
            replicas.restart(traffic, server, "A long mixed period")
            traffic.write_in_turn()
        for server in (canary, old):
            replicas.restart(traffic, server, "A long mixed period", 1)
        traffic.write_in_turn()
        poll(lambda: replicas.caches_fully(canary) and replicas.caches_fully(old), "hits")


@pytest.mark.full
@pytest.mark.parametrize("kind", ["s3_redis"])
def test_accidental_fallback(replicas):
    ours, broken = replicas.machine(replicas.ours), replicas.machine(replicas.upstream)
    replicas.follow(ours, "An accidental fallback")
    with Traffic(ours) as traffic:
        with pytest.raises(AssertionError, match="No module named 'ragfs_python'"):
            replicas.follow(broken, "An accidental fallback")

        unguarded = replicas.start(replicas.upstream)
        with traffic.paused() as ledger:  # the guide makes no promise for the other replicas' writes meanwhile
            ledger.create_file(ours)
            ledger.check(ours)
            assert replicas.caches_fully(ours) and "module=ragfs-python" not in unguarded.log()
            for write in (ledger.add_message, ledger.edit, ledger.remove_file, ledger.create_file, ledger.revoke_key):
                write(unguarded)
            unguarded.stop()
            replicas.shell(ours, guide_block("An accidental fallback", 1))
            ledger.check(ours)
            ledger.edit(ours)
        replicas.follow(unguarded, "An accidental fallback", 2)
        traffic.add(unguarded)
        traffic.write_in_turn()


@pytest.mark.full
@pytest.mark.parametrize("kind", ["s3_redis"])
def test_messages_through_both_modules_in_turn(replicas):
    old = replicas.start(replicas.upstream)
    ledger, new = Ledger(old), replicas.start(replicas.ours)
    for server in [old, new] * 5:
        ledger.add_message(server)
    ledger.check(old)
    ledger.check(new)


@pytest.mark.full
@pytest.mark.parametrize("kind", ["s3_redis"])
def test_rollback_without_a_flush_keeps_messages_and_revocations(replicas):
    old = replicas.start(replicas.upstream)
    ledger = Ledger(old)
    user, new = ledger.add_user(old), replicas.start(replicas.ours)
    ledger.check(old)
    old.stop()
    for _ in range(10):
        ledger.add_message(new)
    ledger.revoke_key(new, user)
    new.kill()
    old = replicas.start(replicas.upstream)
    ledger.add_message(old)
    ledger.check(old)


@pytest.mark.full
@pytest.mark.parametrize("kind", ["s3"])
def test_last_writes_of_the_old_replica_are_kept(replicas):
    old = replicas.start(replicas.upstream)
    ledger, new = Ledger(old), replicas.start(replicas.ours)
    ledger.check(new)
    ledger.edit(old)
    ledger.create_file(old)
    old.stop()
    time.sleep(75)  # past revalidate_ms
    ledger.edit(new)
    ledger.remove_file(new)
    new.stop()
    ledger.check(replicas.start(replicas.upstream))
