"""Checks that each storage setting of OpenViking takes effect when OpenViking's own code passes it to the module.

Arguments: an empty directory, and the addresses of the test servers as JSON (ov_settings_test.py). Prints one line per
check, then the module and "done" or "failed". Running them on upstream's module verifies their expectations.
"""

import contextlib
import json
import os
import socket
import subprocess
import sys
import tempfile
import time
import traceback
import typing
from pathlib import Path

from harness import upstream
from harness.s3_proxy import S3Proxy
from harness.support import wait_for_file_events

WORK, SERVERS = Path(sys.argv[1]), json.loads(sys.argv[2])
CONF = WORK / "ov.conf"
os.environ.update(HOME=str(WORK), OPENVIKING_CONFIG_FILE=str(CONF), DATA_PASSWORD="data", SENTINEL_PASSWORD="watch")
CONF.write_text(json.dumps({"storage": {"workspace": str(WORK)}}))
upstream.stub_missing_imports()

from openviking.pyagfs import get_binding_client  # noqa: E402
from openviking.utils import agfs_utils  # noqa: E402
from openviking_cli.utils.config import agfs_config  # noqa: E402
from openviking_cli.utils.config.cache_config import CacheConfig  # noqa: E402
from openviking_cli.utils.config.storage_config import StorageConfig  # noqa: E402

OURS = hasattr(get_binding_client()[0], "cache_stats")
CTX = {"account_id": "a"}
CACHED = {"backend": "cache"}
# Settings that never reach a module, because OpenViking ignores them or applies them itself.
NOT_FOR_THE_MODULE = """agfs.name agfs.path agfs.port agfs.log_level agfs.url agfs.mode agfs.impl agfs.timeout
    agfs.retry_times agfs.use_ssl agfs.lib_path agfs.redirects agfs.pathlock.lock_timeout_secs""".split()
CHECKS = []


def checks(settings: str, ours_only: bool = False):
    """Adds the function to the table, as the check of these space-separated settings."""
    return lambda function: CHECKS.append((settings.split(), ours_only, function))


@contextlib.contextmanager
def started(folder: Path, cache: dict | None = None, sections: dict | None = None, key: dict | None = None, **agfs):
    """Writes ov.conf and yields the client that OpenViking creates for it. `key` has what it fetches beforehand."""
    storage = {"workspace": str(folder), "agfs": agfs}
    CONF.write_text(json.dumps({"storage": storage, **({"cache": cache} if cache else {}), **(sections or {})}))
    client = agfs_utils.create_agfs_client(
        agfs_utils.RagfsBindingConfig(
            agfs=StorageConfig(**storage).agfs,
            cache=cache and CacheConfig(**cache),
            service_name=folder.name,
            **(key or {}),
        )
    )
    try:
        yield client
    finally:
        client.close()
        for mount in client.mounts():
            client.unmount(mount["path"])


def redis(**params) -> dict:
    return {"provider": "redis", "params": {"endpoints": [SERVERS["redis"]], "command_timeout_ms": 20000, **params}}


def library() -> dict:
    return {"provider": "dynamic", "params": {"library": SERVERS["library"], "redis": SERVERS["redis"]}}


def redis_cli(*arguments: str) -> str:
    return subprocess.check_output(["redis-cli", "-u", SERVERS["redis"], *arguments], text=True).strip()


def hits(client) -> int:
    labels = {"kind": "file", "result": "hit"}
    return sum(metric["value"] for metric in client.metrics() if metric["labels"] == labels)


def is_cached(client, path: str = "/local/a/f", size: int = 5) -> bool:
    """Overwrites the file twice, and checks that reads follow. Hits of our default cache do not count."""
    before = hits(client)
    for data in (b"1" * size, b"2" * size):
        client.write(path, data)
        assert client.read(path) == client.read(path) == data
    return hits(client) > before and not (OURS and client.cache_stats()["provider"] == "embedded")


def leave_message_unacknowledged(client, queue: str = "/queue/jobs") -> None:
    client.mkdir(queue)
    client.write(f"{queue}/enqueue", b"work")
    assert client.read(f"{queue}/size") == b"1"
    assert json.loads(client.read(f"{queue}/dequeue"))["data"] == "work"


def error_of(call, *arguments, **named) -> str:
    try:
        call(*arguments, **named)
    except Exception as error:
        return f"{type(error).__name__}: {error}"
    raise AssertionError("the call succeeded")


@checks("agfs.backend")
def local_and_memory_backends(folder):
    for backend in ("memory", "local"):
        with started(folder, backend=backend) as client:
            client.write("/local/a/f", b"x")
            assert (folder / "viking/a/f").exists() == (backend == "local")


@checks("agfs.backups", ours_only=True)
def backups_receive_the_files(folder):
    backups = {"items": [{"name": "copy", "backend": "local"}]}
    with started(folder, backups=backups) as client:
        client.ensure_parent_dirs("/local/a/f", ctx=CTX)
        client.write("/local/a/f", b"x", ctx=CTX)
        deadline = time.monotonic() + 60
        while not (folder / "_backups/copy/a/f").exists():
            assert time.monotonic() < deadline
            time.sleep(0.02)


@checks("agfs.queuefs.backend agfs.queuefs.db_path agfs.queue_db_path")
def queue_files(folder):
    for agfs, file in (
        ({"queuefs": {"backend": "memory"}}, None),
        ({}, "_system/queue/queue.db"),
        ({"queuefs": {"backend": "sqlite3", "db_path": f"{folder}/new.db"}}, "new.db"),
        ({"queue_db_path": f"{folder}/old.db"}, "old.db"),
    ):
        before = set(folder.rglob("*.db"))
        with started(folder, **agfs) as client:
            leave_message_unacknowledged(client)
        assert set(folder.rglob("*.db")) - before == ({folder / file} if file else set())


@checks("agfs.queuefs.mode agfs.queuefs.recover_stale_sec")
def queue_recovery_of_a_worker(folder):
    storage = StorageConfig(workspace=str(folder), agfs={"queuefs": {"mode": "worker"}})
    queue = agfs_utils.resolve_queuefs_mount_point(storage) + "/jobs"
    with started(folder, queuefs={"mode": "worker"}) as client:
        leave_message_unacknowledged(client, queue)
    for seconds, size in ((3600, b"0"), (0, b"1")):
        with started(folder, queuefs={"mode": "worker", "recover_stale_sec": seconds}) as client:
            assert client.read(f"{queue}/size") == size


@checks("agfs.queuefs.busy_timeout_ms")
def queue_busy_timeout(folder):
    with started(folder, queuefs={"busy_timeout_ms": 300}) as client:
        client.mkdir("/queue/jobs")
        hold = "import sqlite3, sys; d = sqlite3.connect(sys.argv[1]); d.execute('BEGIN IMMEDIATE'); input('locked\\n')"
        with subprocess.Popen(
            [sys.executable, "-c", hold, folder / "_system/queue/queue.db"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        ) as holder:
            holder.stdout.readline()
            start = time.monotonic()
            error_of(client.write, "/queue/jobs/enqueue", b"work")
            assert 0.25 < time.monotonic() - start < 4.9  # the default is 5 s
            holder.communicate(b"\n")


@checks("agfs.queuefs.backend cache.provider cache.params")
def queues_in_the_cache_provider(folder):
    # Upstream's queue needs functions for sets and lists, which the fake library does not have.
    for number, cache in enumerate([redis(), library()] if OURS else [redis()]):
        with started(folder, cache, queuefs=CACHED) as client:
            queue = f"/queue/q{number}"
            leave_message_unacknowledged(client, queue)
            client.write(f"{queue}/enqueue", b"more")
            assert redis_cli("LLEN", f"{{{folder.name}}}:ov:queue:q{number}:pending") == "1"
            messages = json.loads(client.read(f"{queue}/messages"))
            assert sorted(message["data"] for message in messages) == ["more", "work"]
            client.write(f"{queue}/ack", json.loads(client.read(f"{queue}/dequeue"))["id"].encode())
            assert json.loads(client.read(f"{queue}/status")) == {"pending": 0, "processing": 1}
            assert f"q{number}" in [entry["name"] for entry in client.ls("/queue")]
            assert "NotFound" in error_of(client.write, "/queue/none/enqueue", b"x")
            assert not is_cached(client)


@checks("agfs.pathlock.provider agfs.pathlock.lock_expire_secs")
def lock_providers(folder):
    for provider in ("filesystem", "memory", "cache"):
        with started(folder, redis(), pathlock={"provider": provider, "lock_expire_secs": 500.0}) as client:
            client.mkdir(f"/local/{provider}")
            lease = client.pathlock_acquire_tree({}, f"/local/{provider}", 0.0)
            assert "LockAcquisitionError" in error_of(client.write, f"/local/{provider}/f", b"x")
            assert any(folder.rglob(".path.ovlock")) == (provider == "filesystem")
            tokens = redis_cli("KEYS", f"*{folder.name}*pathlock*")
            assert bool(tokens) == (provider == "cache") and (not tokens or int(redis_cli("TTL", tokens)) > 500)
            client.pathlock_release({}, lease)


@checks("agfs.cachefs.backend cache.provider cache.params")
def cache_providers(folder):
    for cache in (redis(), library()):
        for backend in ("local", "cache"):
            with started(folder, cache, cachefs={"backend": backend}) as client:
                assert is_cached(client) == (backend == "cache")


@checks("agfs.cachefs.max_file_size_bytes agfs.cachefs.bypass_prefixes")
def cache_policy(folder):
    cachefs = {**CACHED, "max_file_size_bytes": 10, "bypass_prefixes": ["/tmp", "a/private/", "/a/../b"]}
    with started(folder, redis(), cachefs=cachefs) as client:
        assert is_cached(client, size=10) and not is_cached(client, size=11)
        for name, cached in {"tmp": False, "a/private": False, "tmp2": True, "a/tmp": True, "b": True}.items():
            assert is_cached(client, f"/local/{name}/f") == cached, name
    with started(folder, redis(), cachefs={**CACHED, "max_file_size_bytes": 1 << 40}) as client:
        assert is_cached(client)


@checks("agfs.cachefs.traversal_mode")
def cached_traversal(folder):
    for mode in ("backend", "cached_traversal"):
        with started(folder, redis(), cachefs={**CACHED, "traversal_mode": mode}) as client:
            (folder / "viking" / mode).mkdir()
            (folder / "viking" / mode / "f").write_text("needle\n")
            wait_for_file_events()
            for _ in range(2):
                assert client.grep(f"/local/{mode}", "needle", recursive=True)["count"] == 1
            assert (hits(client) > 0) == (mode == "cached_traversal")


@checks("redis.db redis.default_ttl_seconds redis.command_timeout_ms redis.pool_size")
def redis_limits(folder):
    with started(folder, redis(db=5, default_ttl_seconds=700, pool_size=5000), cachefs=CACHED) as client:
        assert redis_cli("CLIENT", "PAUSE", "200", "WRITE") == "OK"  # ten times the default timeout
        client.write("/local/f", b"x")
        assert client.read("/local/f") == b"x" and hits(client) == 1
        assert 600 < int(redis_cli("-n", "5", "TTL", redis_cli("-n", "5", "KEYS", "*:file:*").split()[0])) <= 700


@checks("redis.connect_timeout_ms", ours_only=True)
def redis_connect_timeout(folder):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        cache = redis(endpoints=[f"rediss://127.0.0.1:{silent.getsockname()[1]}"], connect_timeout_ms=1500)
        start = time.monotonic()
        with started(folder, cache, queuefs=CACHED), silent.accept()[0] as connection:
            while connection.recv(4096):  # until the client abandons the TLS handshake
                pass
            assert time.monotonic() - start > 1.4  # the default is 1 s


@checks("""redis.mode redis.endpoints redis.username redis.password redis.password_env redis.master_name
    redis.sentinel_username redis.sentinel_password redis.sentinel_password_env redis.tls_insecure_skip_verify""")
def redis_deployments(folder):
    sentinel = {
        "mode": "sentinel",
        "endpoints": [SERVERS["sentinel"]],
        "master_name": "main",
        "sentinel_username": "watcher",
    }
    for params in (
        {"username": "app", "password": "data"},
        {"username": "app", "password_env": "DATA_PASSWORD"},
        {**sentinel, "sentinel_password": "watch"},
        {**sentinel, "sentinel_password_env": "SENTINEL_PASSWORD"},
        {"endpoints": [SERVERS["tls"]], "tls_insecure_skip_verify": True},
        {"mode": "cluster", "endpoints": [SERVERS["cluster"]]},
    ):
        with started(folder, redis(**params), cachefs=CACHED, queuefs=CACHED, pathlock={"provider": "cache"}) as client:
            assert is_cached(client, "/local/f"), params
            leave_message_unacknowledged(client)
            client.rm("/queue/jobs", recursive=True)
            assert ("user=app" in redis_cli("CLIENT", "LIST")) or "username" not in params


@checks(
    "agfs.backend "
    + " ".join(
        f"agfs.s3.{name}"
        for name in """bucket region access_key secret_key endpoint prefix
    use_ssl directory_marker_mode disable_batch_delete normalize_encoding_chars auto_detect_content_type""".split()
    )
)
def s3_requests(folder):
    changed = {
        "directory_marker_mode": "nonempty",
        "disable_batch_delete": True,
        "normalize_encoding_chars": "x",
        "auto_detect_content_type": True,
    }
    for prefix, options in (("one", {}), ("two", changed), ("three", {"directory_marker_mode": "none"})):
        with S3Proxy(SERVERS["s3"]) as proxy:
            s3 = {**SERVERS["bucket"], "endpoint": f"127.0.0.1:{proxy.port}", "use_ssl": False, "prefix": prefix}
            with started(folder, backend="s3", s3={**s3, **options}, pathlock={"provider": "memory"}) as client:
                client.mkdir("/local/d")
                for name in ("x@.json", "other"):
                    client.write(f"/local/d/{name}", b"{}")
                client.rm("/local/d", recursive=True)
            puts = {path: headers for method, path, headers in proxy.requests if method == "PUT"}
            file = puts[f"/tree/{prefix}/d/" + ("!78@.json" if options is changed else "x!40.json")]
            assert "/eu-west-1/s3/" in file["authorization"]
            assert (file.get("content-type") == "application/json") == (options is changed)
            marker = puts.get(f"/tree/{prefix}/d/")
            assert (marker and marker["content-length"] != "0") == {"one": False, "two": True, "three": None}[prefix]
            assert any(method == "POST" for method, _, _ in proxy.requests) == (options is not changed)


@checks("agfs.s3.use_path_style", ours_only=True)  # upstream's module cannot resolve tree.localhost
def s3_virtual_hosts(folder):
    with S3Proxy(SERVERS["s3"]) as proxy:
        s3 = {**SERVERS["bucket"], "endpoint": f"http://localhost:{proxy.port}", "use_path_style": False}
        with started(folder, backend="s3", s3=s3) as client:
            client.write("/local/f", b"x")
            assert client.read("/local/f") == b"x"
        assert {headers["host"] for _, _, headers in proxy.requests} == {f"tree.localhost:{proxy.port}"}


@checks("encryption.provider")
def key_providers(folder):
    for number, provider in enumerate(("local", "vault", "volcengine_kms"), 1):
        sections = {"encryption": {"enabled": True, "provider": provider}}
        with started(folder / provider, None, sections, {"root_key": bytes(32), "provider_type": number}) as client:
            client.write("/local/a/f", b"plaintext", ctx=CTX)
            assert client.read("/local/a/f", ctx=CTX) == b"plaintext"
        stored = (folder / provider / "viking/a/f").read_bytes()
        assert stored[:4] == b"OVE1" and stored[5] == number and b"plaintext" not in stored


def settings_of(model, prefix: str) -> set[str]:
    names = set()
    for name, field in model.model_fields.items():
        is_section = typing.get_origin(field.annotation) is None and hasattr(field.annotation, "model_fields")
        names |= settings_of(field.annotation, f"{prefix}{name}.") if is_section else {prefix + name}
    return names


@checks("")
def table_is_complete(_folder):
    known = (
        settings_of(agfs_config.AGFSConfig, "agfs.")
        | settings_of(agfs_config.RedisCacheConfig, "redis.")
        | settings_of(CacheConfig, "cache.")
        | {"encryption.provider"}
    )
    covered = {setting for settings, _, _ in CHECKS for setting in settings}.union(NOT_FOR_THE_MODULE)
    assert covered == known, covered ^ known


all_passed = True
for _, only_ours, check in CHECKS:
    try:
        if OURS or not only_ours:
            check(Path(tempfile.mkdtemp(dir=WORK)))
            print("ok", check.__name__, flush=True)
    except Exception:
        all_passed = False
        print("FAILED", check.__name__, traceback.format_exc()[-1500:], flush=True)
print("ours" if OURS else "upstream", "done" if all_passed else "failed", flush=True)
os._exit(0)  # the package has threads of its own
