"""Several processes of the real openviking-server share one tree: workers, replicas, and a rolling restart."""

import contextlib
import json
import re

import pytest

from harness.chat import Chat
from harness.command import PROGRAM
from harness.config import HITS, agfs_config
from harness.hosts import Host
from harness.openviking_deployment import Deployment
from harness.openviking_environment import site_packages
from harness.openviking_server import Server, poll, s3_storage
from harness.s3_servers import KEY, SECRET
from harness.support import run

pytestmark = [pytest.mark.integration, pytest.mark.slow]

# uvicorn kills a worker that misses a ping for 5 s, which happens on a busy machine.
NO_PINGS = "import uvicorn.supervisors.multiprocess as m; m.Process.is_alive = lambda p, **_: p.process.is_alive()\n"


@pytest.fixture
def deployment(tmp_path):
    with contextlib.ExitStack() as stack:
        yield Deployment(stack, tmp_path, {"python": HITS})


def caching_processes(server: Server, mode: str) -> set[int]:
    """The processes on the server's tree that are in `mode`, and have had hits without a version check."""
    output = run([PROGRAM, "--config", server.folder / "ov.conf", "--json", "cache", "stats"])
    return {
        stats["process"]["pid"]
        for stats in map(json.loads, output.splitlines())
        if stats["coordination"]["/local"]["mode"] == mode and stats["hits"] >= 10
    }


def stop(server: Server) -> None:
    server.stop()
    assert re.findall(r".*\bERROR\b.*", server.log()) == []


@pytest.mark.full
def test_four_workers(deployment):
    (site_packages(deployment.environment.folder) / "without_pings.pth").write_text(NO_PINGS)
    server = deployment.server({})
    server.start()  # OpenViking's workers would race to create the vector collection
    stop(server)
    server.start("--workers", "4")
    poll(lambda: server.log().count("session manager") >= 4, "all workers")
    with Chat([server]) as chat:
        chat.advance(40, until=lambda: len(caching_processes(server, "host")) == 4)
    stop(server)
    assert server.log().count("module=ragfs-python") == 4, "a worker was restarted"


def restart_one_by_one(chat: Chat, mode: str, start_successors: list) -> None:
    """Each successor starts beside the server that it replaces, and has hits before that server stops."""

    def all_have_hits() -> bool:
        return all(server.process.pid in caching_processes(server, mode) for server in chat.servers)

    chat.advance(10, until=all_have_hits)
    for old, start in zip(list(chat.servers), start_successors):
        chat.replace(old, start())
        chat.advance(5, until=all_have_hits)
        stop(old)
        chat.advance(5, until=all_have_hits)


def test_rolling_restart_on_a_local_directory(deployment):
    def start() -> Server:
        server = deployment.server({"workspace": str(deployment.folder / "workspace")})
        server.start()
        return server

    with Chat([start()]) as chat:
        restart_one_by_one(chat, "host", [start])
    stop(chat.servers[0])


@pytest.mark.full
@pytest.mark.serial
def test_two_hosts_on_one_bucket_and_their_rolling_restart(minio, redis, deployment):
    config = agfs_config(cache={"coordination": {"redis": {"endpoints": [redis.url]}}})

    def start_on(host: Host) -> Server:
        server = deployment.server(s3_storage(minio, KEY, SECRET), config)
        host.call(server.start)
        return server

    with Host() as one, Host() as other:
        with Chat([start_on(one), start_on(other)]) as chat:
            restart_one_by_one(chat, "redis", [lambda: start_on(one), lambda: start_on(other)])
        for server in chat.servers:
            stop(server)
