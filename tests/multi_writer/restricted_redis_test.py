"""Two replicas with one ov.conf use a Redis on which scripts cannot call INFO. Both documented remedies work."""

import contextlib
import functools
import json
from pathlib import Path

import pytest

from harness.command import ragfs
from harness.config import agfs_config
from harness.hosts import Host, Link
from harness.levels import full
from harness.nodes import Node, concurrently, new_s3_tree, wait_for
from harness.openviking_server import s3_storage
from harness.redis_server import RedisServer
from harness.s3_proxy import S3Proxy
from harness.s3_servers import KEY, SECRET
from harness.server import Server
from harness.workers import config_file

pytestmark = pytest.mark.integration

FILE = "/local/default/file"
TOKEN = "operator-token-0123456789"  # /health shows its reasons only to an operator
CACHE_FAILED = 6  # an exit code
DIAGNOSIS = (
    "the invalidation log needs INFO in scripts",
    "allow the command (ACL: +info +role)",
    "set cache.coordination.redis to a small ordinary one",
)


def with_acl(stack: contextlib.ExitStack, is_valkey: bool) -> tuple[RedisServer, dict]:
    """Each of these functions returns a server, and the `cache.params` of ov.conf."""
    redis = stack.enter_context(RedisServer("--maxmemory", "256mb", is_valkey=is_valkey))
    redis.succeed("ACL", "SETUSER", "app", "on", ">pw", "~*", "+@all", "-@dangerous")
    return redis, {"endpoints": [redis.url], "username": "app", "password": "pw"}


def without_info(stack: contextlib.ExitStack) -> tuple[RedisServer, dict]:
    redis = stack.enter_context(RedisServer(config='rename-command INFO ""'))
    return redis, {"endpoints": [redis.url]}


def like_redis_cloud(stack: contextlib.ExitStack) -> tuple[RedisServer, dict]:
    """Clients can call INFO, because the link translates its name. Scripts cannot."""
    config = 'rename-command INFO OFNI\nrename-command ROLE ""\nrename-command CONFIG ""'
    redis = stack.enter_context(RedisServer(config=config))
    link = stack.enter_context(Link(redis.port))
    link.replacement = (b"$4\r\nINFO\r\n", b"$4\r\nOFNI\r\n")
    return redis, {"endpoints": [f"redis://127.0.0.1:{link.port}"]}


SERVERS = {
    "Redis with an ACL": functools.partial(with_acl, is_valkey=False),
    "Valkey with an ACL": functools.partial(with_acl, is_valkey=True),
    "Redis without INFO": without_info,
    "like Redis Cloud": like_redis_cloud,
}


def is_diagnosed(text: str) -> bool:
    return all(phrase in text for phrase in DIAGNOSIS)


class Site:
    """Two hosts. Their ov.conf puts the queues, and by default the cache and the locks, into the restricted server."""

    def __init__(
        self, stack: contextlib.ExitStack, folder: Path, minio: str, kind: str, cachefs="cache", pathlock="cache"
    ):
        self.stack, self._variables = stack, {}
        self.redis, parameters = SERVERS[kind](stack)
        self._proxy = stack.enter_context(S3Proxy(minio))
        self._tree = new_s3_tree(self._proxy.url)
        self._hosts = [stack.enter_context(Host()) for _ in range(2)]
        storage = s3_storage(self._proxy.url, KEY, SECRET, self._tree[1]["prefix"]) | {"workspace": str(folder)}
        storage["agfs"] |= {"cachefs": {"backend": cachefs}, "queuefs": {"backend": "cache"}}
        storage["agfs"] |= {"pathlock": {"provider": pathlock}}
        cache = {"provider": "redis", "params": parameters | {"command_timeout_ms": 10_000}}
        folder.mkdir()
        self.ov_conf = folder / "ov.conf"
        self.ov_conf.write_text(json.dumps({"service_name": "openviking", "storage": storage, "cache": cache}))

    def use_module_file(self, **cache) -> None:
        self._variables = {"RAGFS_CONFIG": config_file(agfs_config(cache=cache))}

    def replica(self, number: int) -> Node:
        node = Node(self._tree, self._hosts[number], options={"ov_conf": str(self.ov_conf)}, **self._variables)
        return self.stack.enter_context(node)

    def command(self, *arguments: str, code: int = 0) -> str:
        host = self._hosts[0]
        return host.call(ragfs, "-c", self.ov_conf, *arguments, code=code, env=host.variables | self._variables).stdout

    def server(self, *arguments) -> Server:
        host = self._hosts[0]
        return host.call(
            Server.of, "-c", self.ov_conf, arguments=arguments, environment=host.variables | self._variables
        )

    def requests_of_reads(self, nodes: list[Node], expected: bytes) -> list:
        """Returns the S3 requests of 20 reads by each node, without the periodic reads of the epoch record."""
        start = len(self._proxy.requests)
        assert {node.content(FILE) for node in nodes for _ in range(20)} == {expected}
        return [request for request in self._proxy.requests[start:] if not request.path.endswith(".ragfs-s3-epoch")]


def start_slow_replicas(site: Site) -> list[Node]:
    nodes = writer, _ = [site.replica(0), site.replica(1)]
    writer.call("write", FILE, b"slow")
    assert len(site.requests_of_reads(nodes, b"slow")) >= 40
    for node in nodes:
        wait_for(lambda: node.content(FILE) and is_diagnosed(node.log()), node.log)
    report = site.command("doctor", code=CACHE_FAILED)
    [failure] = [line for line in report.splitlines() if line.startswith("FAIL")]
    assert "coordination Redis" in failure and is_diagnosed(failure) and "password" not in report, report
    return nodes


def check_full_speed(site: Site, nodes: list[Node]) -> None:
    for node in nodes:
        wait_for(lambda: node.content(FILE) and node.coordination()["mode"] == "redis", node.log)
    for number, writer in enumerate(nodes):
        content = b"fast %d" % number
        writer.call("write", FILE, content)
        assert [node.content(FILE) for node in nodes] == [content] * 2
        wait_for(lambda: not site.requests_of_reads(nodes, content), lambda: site.requests_of_reads(nodes, content))


def allow_the_command(folder: Path, minio: str, kind: str) -> None:
    with contextlib.ExitStack() as stack:
        site = Site(stack, folder, minio, kind)
        nodes = start_slow_replicas(site)
        (folder / "tokens").write_text(f"{TOKEN} scopes=metrics\n")
        with site.server("--tokens-file", folder / "tokens") as server:
            headers = {"Authorization": f"Bearer {TOKEN}"}
            problems = lambda: " ".join(server.json("GET", "/health", None, headers)[1]["problems"])
            wait_for(lambda: is_diagnosed(problems()), problems)
        site.redis.succeed("ACL", "SETUSER", "app", "+info", "+role")
        check_full_speed(site, nodes)
        assert "redis 127.0.0.1" not in site.command("doctor")


def check_queue(producer: Node, consumer: Node) -> None:
    for node in (producer, consumer):
        node.call("mount", "queuefs", "/queue", {"backend": "cache", "service_name": "openviking"})
    producer.call("mkdir", "/queue/jobs")
    producer.call("write", "/queue/jobs/enqueue", b"job")
    assert json.loads(consumer.call("read", "/queue/jobs/dequeue"))["data"] == "job"


def check_locks(holder: Node, other: Node) -> None:
    holder.call("pathlock_acquire_exact", None, FILE)
    with pytest.raises(RuntimeError, match="LockAcquisitionError"):
        other.call("pathlock_acquire_exact", None, FILE)


def check_server(site: Site, reader: Node) -> None:
    """A server stores a batch of files in the restricted Redis, and stays healthy."""
    with site.server() as server:
        batch = {"path": "/local/default/batch", "content": "content", "abstract": "abstract"}
        assert server.json("POST", "/api/v1/context", batch)[0] == 200
        counters = server.json("GET", "/api/v1/cache/stats")[1]["counters"]
        assert counters["set"] >= 2 and counters["set_failed"] == 0, counters
        assert reader.content("/local/default/batch/.abstract.md") == b"abstract"
        assert server.json("GET", "/health")[1]["status"] == "healthy"


def move_the_log(folder: Path, minio: str, kind: str, cachefs: str = "cache") -> None:
    with contextlib.ExitStack() as stack:
        site = Site(stack, folder, minio, kind, cachefs)
        nodes = start_slow_replicas(site)
        log = stack.enter_context(RedisServer())
        site.use_module_file(coordination={"redis": {"endpoints": [log.url]}})
        for number in range(2):  # a rolling restart
            nodes[number].exit()
            nodes[number] = site.replica(number)
        check_full_speed(site, nodes)
        assert log.cli("KEYS", "*:log:*") and not log.cli("KEYS", "*:file:*")
        assert bool(site.redis.cli("KEYS", "ragfs-cache:file:*")) == (cachefs == "cache")

        report = site.command("doctor")
        assert "coordination Redis: works" in report and "revalidate" not in report, report
        if cachefs == "cache":
            check_server(site, nodes[1])
        check_queue(*nodes)
        check_locks(*nodes)
        for node in nodes:
            counters = node.call("cache_stats")["counters"]
            assert counters["set_failed"] == counters["delete_failed"] == counters["breaker_opened"] == 0, counters


SHORT = [
    (allow_the_command, "Redis with an ACL"),
    (move_the_log, "like Redis Cloud"),
    (move_the_log, "Valkey with an ACL", "local"),
]
OTHERS = [
    (allow_the_command, "Valkey with an ACL"),
    (move_the_log, "Redis with an ACL"),
    (move_the_log, "Valkey with an ACL"),
    (move_the_log, "Redis without INFO"),
]


@pytest.mark.parametrize("cases", [SHORT, full(OTHERS)], ids=["short", "others"])
def test_the_cause_is_named_and_each_remedy_gives_hits_without_requests(minio, tmp_path, cases):
    concurrently(
        {
            f"{remedy.__name__}, {arguments}": functools.partial(remedy, tmp_path / str(number), minio, *arguments)
            for number, (remedy, *arguments) in enumerate(cases)
        }
    )


def test_doctor_checks_the_log_on_a_server_that_ov_conf_names_only_for_queues(minio, tmp_path, stack):
    site = Site(stack, tmp_path / "site", minio, "Redis without INFO", cachefs="local", pathlock="filesystem")
    site.use_module_file(embedded={"dram_bytes": "16MiB"})
    assert is_diagnosed(site.command("doctor", code=CACHE_FAILED))
