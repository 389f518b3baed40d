"""A child of fork() keeps working through an inherited client and does not disturb its parent."""

import itertools
import json
from pathlib import Path

import pytest

from harness.config import HITS, agfs_config
from harness.s3_servers import KEY, SECRET
from harness.support import installed_tool, reserved_port, run
from harness.workers import EMBEDDED, NO_CACHE, run_python

HERE = Path(__file__).resolve().parent
SERVERS = [
    pytest.param("postgresql", marks=pytest.mark.integration),
    pytest.param("mariadb", marks=pytest.mark.full),
    pytest.param("s3", marks=pytest.mark.integration),
]
MOUNTS = ["localfs", "sqlite", *SERVERS, "memfs"]
CACHES = pytest.mark.parametrize(
    "cached", [pytest.param(False, marks=pytest.mark.full), True], ids=["uncached", "cached"]
)


def scenario(name: str, *arguments, config: dict | None = None) -> None:
    assert run_python(HERE / "fork_worker.py", name, json.dumps(arguments), config=config) == "done"


@pytest.fixture
def mount(request, tmp_path, monkeypatch):
    """The type and parameters of a mount. SQLite paths are relative, so that a child's chdir() is tested too."""
    monkeypatch.chdir(tmp_path)
    name = getattr(request, "param", "localfs")
    if name in ("postgresql", "mariadb"):
        return ["sqlfs", request.getfixturevalue(name) | HITS]
    if name == "s3":
        return [
            "s3fs",
            {
                "bucket": "tree",
                "region": "us-east-1",
                "endpoint": request.getfixturevalue("minio"),
                "access_key_id": KEY,
                "secret_access_key": SECRET,
                **HITS,
            },
        ]
    (tmp_path / "root").mkdir()
    (tmp_path / "backup").mkdir()
    backup = {"name": "b", "backend": "localfs", "params": {"local_dir": f"{tmp_path}/backup"}}
    return {
        "localfs": ["localfs", {"local_dir": f"{tmp_path}/root"}],
        "backed_up": ["localfs", {"local_dir": f"{tmp_path}/root", "backups": {"items": [backup]}}],
        "memfs": ["memfs", {}],
        "sqlite": ["sqlfs", {"db_path": "tree.db", **HITS}],
        "sqlite_memory": ["sqlfs", {"db_path": ":memory:"}],
        "sqlite_queue": ["queuefs", {"backend": "sqlite", "db_path": "queue.db"}],
        "redis_queue": ["queuefs", {"backend": "cache"}],
    }[name]


def redis_sections(url: str) -> dict:
    return {
        "cache": {
            "runtime_enabled": True,
            "provider": "redis",
            "redis": {"endpoints": [url], "command_timeout_ms": 30_000},
        }
    }


@pytest.fixture
def redis_tls(redis, tmp_path):
    """The configuration of a TLS connection to `redis`."""
    key, certificate = f"{tmp_path}/key.pem", f"{tmp_path}/certificate.pem"
    run(
        [
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:P-256",
            "-nodes",
            "-subj",
            "/CN=test",
            "-addext",
            "subjectAltName=IP:127.0.0.1",
            "-keyout",
            key,
            "-out",
            certificate,
        ]
    )
    with reserved_port() as port:
        assert (
            redis.cli(
                "CONFIG",
                "SET",
                "tls-key-file",
                key,
                "tls-cert-file",
                certificate,
                "tls-auth-clients",
                "no",
                "tls-port",
                str(port),
            )
            == "OK"
        )
        yield {"endpoints": [f"rediss://127.0.0.1:{port}"], "tls_ca_file": certificate}


@pytest.fixture
def engine(tmp_path):
    """A Mooncake configuration, and a file with the PIDs of its hosts. Each host has a private network and master."""
    launcher, pids = tmp_path / "launcher", tmp_path / "pids"
    python = installed_tool("venv/bin/python")
    master = next(python.parents[1].glob("lib/*/site-packages/mooncake/mooncake_master"))
    launcher.write_text(f"""#!/bin/sh
echo $$ >> {pids}
exec unshare -rn sh -c 'ip link set lo up
  setpriv --pdeathsig=KILL {master} --logtostderr 2>/dev/null 3>&- 4>&- &
  until ss -ltn | grep -q :50051; do sleep 0.1; done
  exec {python} "$0"' "$1"
""")
    launcher.chmod(0o755)
    mooncake = {
        "python": str(launcher),
        "metadata_server": "P2PHANDSHAKE",
        "replica_num": 1,
        "global_segment_size": "32MiB",
        "local_buffer_size": "16MiB",
    }
    return {"provider": "mooncake", "operation_timeout_ms": 30_000, "mooncake": mooncake}, str(pids)


def cache_config(cache: dict, **sections) -> dict:
    return agfs_config(cache={"enabled": True, **cache}) | sections


@CACHES
@pytest.mark.parametrize(
    "mount", [*MOUNTS, pytest.param("sqlite_memory", marks=pytest.mark.integration)], indirect=True
)
def test_children_read_their_own_files(mount, cached):
    scenario("own_files", mount, cached, {}, config=EMBEDDED if cached else NO_CACHE)


def test_children_open_their_own_redis_connections(mount, redis_tls):
    cache = {"provider": "redis", "operation_timeout_ms": 30_000, "redis": redis_tls}
    scenario("own_files", mount, True, {}, config=cache_config(cache))


@CACHES
@pytest.mark.parametrize(
    "mount", [*MOUNTS, "backed_up", pytest.param("sqlite_memory", marks=pytest.mark.full)], indirect=True
)
def test_fork_while_threads_are_busy(mount, cached):
    scenario("busy_threads", mount, cached, {}, config=EMBEDDED if cached else NO_CACHE)


@pytest.mark.parametrize(
    "name, mount",
    [
        *itertools.product(["daemon", "parent_unmounts_first", "process_pool"], ["localfs", "sqlite"]),
        pytest.param("daemon", "postgresql", marks=pytest.mark.integration),
        pytest.param("daemon", "mariadb", marks=pytest.mark.full),
        pytest.param("daemon", "s3", marks=pytest.mark.integration),
        *(
            pytest.param(name, server, marks=pytest.mark.full)
            for name in ("parent_unmounts_first", "process_pool")
            for server in ("postgresql", "mariadb", "s3")
        ),
    ],
    indirect=["mount"],
)
def test_writes_of_children_are_kept(mount, name):
    scenario(name, mount)


def test_child_of_a_closed_cache_announces_its_writes(mount):
    scenario("closed_cache", mount, config=EMBEDDED)


def test_children_generate_their_own_encryption_keys(mount):
    scenario("encryption_keys", mount)


def test_child_has_its_own_lock_waiters(mount):
    scenario("async_waiters", mount)


@pytest.mark.parametrize("mount", ["sqlite_queue", "redis_queue"], indirect=True)
def test_children_share_a_queue(mount, redis):
    scenario("queue_consumers", mount, redis_sections(redis.url))


@pytest.mark.parametrize("mount", ["redis_queue"], indirect=True)
def test_child_is_another_redis_consumer(mount, redis):
    scenario("redis_queue_identity", mount, redis_sections(redis.url), redis.port)


@pytest.mark.parametrize("mount", ["sqlite_queue"], indirect=True)
def test_messages_of_a_dead_parent_are_recovered(mount):
    scenario("queue_recovery", mount)


def test_child_keeps_no_cache_directory_or_port(mount, tmp_path):
    disk = tmp_path / "disk"
    disk.mkdir()
    with reserved_port() as port:
        config = cache_config(
            {"provider": "embedded", "embedded": {"disk": {"directories": [str(disk)]}}},
            python={"metrics_listen": f"127.0.0.1:{port}"},
        )
        scenario("cache_resources", mount, str(disk), port, config=config)


@pytest.mark.integration
def test_engine_host_belongs_to_the_parent(mount, engine):
    cache, pids = engine
    scenario("engine_host", mount, pids, config=cache_config(cache))
