"""Prints the exception that the module in PYTHONPATH raises for each failure of the storage, as JSON.

Arguments: a directory, and the parameters of a working s3fs mount as JSON. OpenViking's own exception classes are used.
"""

import contextlib
import json
import os
import resource
import sys
from pathlib import Path

from harness import upstream
from harness.redis_server import RedisServer
from harness.support import wait_for_file_events

sys.path.append(str(upstream.package()))
upstream.stub_missing_imports()
import ragfs_python  # noqa: E402

ROOT, S3 = Path(sys.argv[1]), json.loads(sys.argv[2])
NOBODY = 65534
results = {}


def record(name: str, call, *arguments, **keywords) -> None:
    try:
        call(*arguments, **keywords)
        results[name] = "no exception"
    except Exception as error:  # the exception is the result
        results[name] = {
            "classes": [f"{kind.__module__}.{kind.__name__}" for kind in type(error).__mro__],
            "attributes": sorted(vars(error).keys() - {"conflicting_owner"}),  # OpenViking 0.5.2 lacks that one
            "arguments": [type(item).__name__ for item in error.args],
        }


def new_client(**config):
    return ragfs_python.RAGFSBindingClient(
        config={
            "service_name": "s",
            "log": {"level": "ERROR", "output": "stderr"},
            "pathlock": {"provider": "memory"},
            **config,
        }
    )


def local_failures() -> None:
    client = new_client()
    for folder in ("local/read-only", "local/private"):
        (ROOT / folder).mkdir(parents=True)
    client.mount("localfs", "/m", {"local_dir": str(ROOT / "local")})
    for path in ("/m/read-only/f", "/m/secret"):
        client.write(path, b"x")
    for name, mode in (("read-only/f", 0o444), ("read-only", 0o555), ("secret", 0), ("private", 0)):
        (ROOT / "local" / name).chmod(mode)
    wait_for_file_events()
    user = os.geteuid()
    os.seteuid(user or NOBODY)
    for method, *arguments in (
        ("read", "/m/secret"),
        ("ls", "/m/private"),
        ("write", "/m/read-only/f", b""),
        ("create", "/m/read-only/new"),
        ("mkdir", "/m/read-only/new"),
        ("rm", "/m/read-only/f"),
        ("mv", "/m/read-only/f", "/m/read-only/g"),
    ):
        record(f"localfs denies {method}", getattr(client, method), *arguments)
    os.seteuid(user)
    for name in ("read-only", "private"):
        (ROOT / "local" / name).chmod(0o755)
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (1000, limits[1]))
    record("localfs is full", client.write, "/m/large", b"x" * 5000)
    resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    client.pathlock_acquire_exact({}, "/m/locked")
    record("path is locked", client.write, "/m/locked", b"x")


def encryption_failures() -> None:
    folder, ctx = ROOT / "encrypted", {"account_id": "a"}
    folder.mkdir()
    client = new_client(encryption={"root_key": b"k" * 32, "provider_type": 1})
    client.mount("localfs", "/m", {"local_dir": str(folder)})
    client.write("/m/d/f", b"x", ctx=ctx)
    record("encrypted write to a directory", client.write, "/m/d", b"x", ctx=ctx)
    (folder / "d/f").write_bytes((folder / "d/f").read_bytes() + b"x")
    wait_for_file_events()
    record("damaged ciphertext", client.read, "/m/d/f", ctx=ctx)
    record("no root key", new_client().mount, "localfs", "/m", {"local_dir": str(folder)})


def database_failures() -> None:
    (ROOT / "junk").write_bytes(b"junk" * 1000)
    for kind in ("sqlfs", "queuefs"):
        for name in ("junk", "missing/db", "local"):
            record(
                f"{kind} in {name}", new_client().mount, kind, "/m", {"backend": "sqlite", "db_path": str(ROOT / name)}
            )
    client = new_client()
    client.mount("sqlfs", "/m", {})
    record("sqlfs file is too large", client.write, "/m/f", b"x" * (6 << 20))


def s3_failures() -> None:
    for key, value in (("bucket", "missing"), ("secret_access_key", "wrong"), ("endpoint", "http://127.0.0.1:1")):
        record(f"s3fs with a wrong {key}", new_client().mount, "s3fs", "/m", {**S3, key: value})


def redis_failures() -> None:
    with RedisServer() as redis:
        cache = {
            "runtime_enabled": True,
            "provider": "redis",
            "redis": {"endpoints": [redis.url], "command_timeout_ms": 1000},
        }
        client, adopter = (new_client(cache=cache, pathlock={"provider": "cache"}) for _ in range(2))
        client.mount("queuefs", "/queue", {"backend": "cache", "service_name": "s"})
        client.mkdir("/queue/q")
        record("queue exists", client.mkdir, "/queue/q")
        lease = client.pathlock_acquire_exact({}, "/local/a/f")
        handoff = client.pathlock_to_handoff({}, lease)
        client.pathlock_handoff({}, lease)
        record(
            "handoff claims too much",
            adopter.pathlock_adopt,
            {},
            {**handoff, "covered_paths": [{"path": "/local/a", "kind": "tree"}]},
        )
        redis.kill()
        # Upstream's class for the first failure depends on whether it has noticed the closed connection yet.
        with contextlib.suppress(Exception):
            client.read("/queue/q/dequeue")
        record("dequeue without Redis", client.read, "/queue/q/dequeue")
        record("lock without Redis", client.pathlock_acquire_exact, {}, "/local/a/g")
        record("is_locked without Redis", client.pathlock_is_locked, {}, "/local/a/g")


for failures in (local_failures, encryption_failures, database_failures, s3_failures, redis_failures):
    failures()
print(json.dumps(results))
