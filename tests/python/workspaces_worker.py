"""Mount parameters and old workspaces, for either module. Arguments: a directory, a scenario, its JSON arguments."""

import contextlib
import json
import os
import sqlite3
import sys
import time
from pathlib import Path

from harness import stand_in
from harness.config import write_config
from harness.s3_proxy import S3Proxy

stand_in.install()
import ragfs_python  # noqa: E402

ROOT, CTX = Path(sys.argv[1]), {"account_id": "a"}
OURS = hasattr(ragfs_python, "__ragfs_version__")


def mount(kind="localfs", key=None, **parameters):
    encryption = {"encryption": {"root_key": key * 32, "provider_type": 1}} if key else {}
    client = ragfs_python.RAGFSBindingClient(config={"service_name": "t", **encryption})
    client.mount(kind, "/local", parameters or {"local_dir": str(ROOT)})
    return client


def assert_refused(reason, *arguments, **parameters):
    try:
        mount(*arguments, **parameters)
    except stand_in.pyagfs().AGFSConfigError as error:
        assert reason in str(error), error
    else:
        raise AssertionError("mounted")


def encrypted_without_guard():
    (ROOT / "a").mkdir()
    mount(key=b"k").write("/local/a/f", b"text", ctx=CTX)
    (ROOT / "backend_meta.json").unlink()
    for tasks in ("_system/tasks/user", "a/_system/tasks/user"):
        (ROOT / tasks).mkdir(parents=True)
        (ROOT / tasks / "1.json").write_text("{}")
    assert_refused("shape mismatch")
    if OURS:
        assert_refused("does not decrypt", key=b"x")
    client = mount(key=b"k")
    assert client.read("/local/a/f", ctx=CTX) == b"text"
    assert client.read("/local/a/_system/tasks/user/1.json", ctx=CTX) == b"{}"


def encrypted_lock_file():
    (ROOT / "a").mkdir()
    (ROOT / "a/.path.ovlock").write_bytes(b"OVE1" + bytes(range(128, 228)))
    client = mount(key=b"k")
    client.pathlock_release(CTX, client.pathlock_acquire_tree(CTX, "/local/a"))


def old_queue():
    times = [
        {"timestamp": "2026-01-01T08:00:00.5+08:00"},
        {"timestamp": "2025-12-31T20:30:00-03:30"},
        {"timestamp": 1767225600},
        {},
    ]
    with contextlib.closing(sqlite3.connect(ROOT / "q.db")) as database, database:
        database.execute(
            "CREATE TABLE queue_messages (id INTEGER PRIMARY KEY AUTOINCREMENT, queue_name TEXT, "
            "message_id TEXT, data TEXT, timestamp INTEGER)"
        )
        for number, fields in enumerate(times):
            database.execute(
                "INSERT INTO queue_messages VALUES (NULL, 'q', ?, ?, 1)",
                (str(number), json.dumps({"id": str(number), "data": "text", **fields})),
            )
    client = mount("queuefs", backend="sqlite", db_path=str(ROOT / "q.db"))
    found = [json.loads(client.read("/local/q/dequeue")).get("timestamp") for _ in times]
    assert found == [1767225600.5, 1767225600, 1767225600, None], found


def cache_parameters():
    for name, parameters in (("off", {"cache_enabled": False}), ("short", {"cache_ttl_seconds": 1})):
        client = mount("sqlfs", db_path=str(ROOT / name), **parameters)
        client.write("/local/f", b"text")

        def is_listed():
            return any(entry["name"] == "f" for entry in client.ls("/local"))

        assert is_listed() and is_listed()
        with contextlib.closing(sqlite3.connect(ROOT / name)) as database, database:
            database.execute("DELETE FROM files WHERE path = '/f'")
        time.sleep(1.1 * parameters.get("cache_ttl_seconds", 0))
        assert not is_listed(), name


def long_listing_ttl():
    write_config(ROOT / "ragfs.yaml", {"python": {"revalidate_ms": 200}})
    os.environ["RAGFS_CONFIG"] = str(ROOT / "ragfs.yaml")
    client = mount("sqlfs", db_path=str(ROOT / "db"), cache_ttl_seconds=3600)
    client.write("/local/f", b"old")
    assert client.read("/local/f") == b"old"
    with contextlib.closing(sqlite3.connect(ROOT / "db")) as database, database:
        database.execute("UPDATE files SET data = ?, size = 5 WHERE path = '/f'", (b"newer",))
    time.sleep(0.3)
    assert client.read("/local/f") == b"newer"


def s3_parameters(s3):
    with S3Proxy(s3.pop("endpoint")) as proxy:
        client = mount(
            "s3fs",
            **s3,
            endpoint=f"127.0.0.1:{proxy.port}",
            use_ssl=False,
            disable_ssl=False,
            auto_detect_content_type=True,
            normalize_encoding_chars="#!/é",
        )
        names = {"A.PDF": "application/pdf", "b.htm": "text/html", "c.doc": "application/msword", "é#!.css": "text/css"}
        for name in names:
            client.write(f"/local/d/{name}", b"x")
        sent = {path: headers.get("content-type") for method, path, headers in proxy.requests if method == "PUT"}
        for name, kind in names.items():
            assert sent[f"/tree/d/{name.replace('#!', '!23!21')}"] == kind, name
        assert {entry["name"] for entry in client.ls("/local/d")} == set(names)
        an_hour_ago = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() - 3600))
        assert all(entry["modTime"] > an_hour_ago for entry in [client.stat("/local/d"), *client.ls("/local")])
        client.close()


def leading_slash(s3, step):
    """Upstream runs the steps 0 and 2."""
    old = mount("s3fs", **s3, prefix="/old")
    if step == 0:
        old.write("/local/d/f", b"theirs", ctx=CTX)
    elif step == 1:
        old.mv("/local/d", "/local/e", ctx=CTX)
        assert [entry["name"] for entry in old.ls("/local/e")] == ["f"]
        mount("s3fs", **s3, prefix="/new").write("/local/f", b"ours", ctx=CTX)
        mount("s3fs", **s3, prefix="trimmed").write("/local/f", b"no slash", ctx=CTX)
        assert mount("s3fs", **s3, prefix="/trimmed").read("/local/f") == b"no slash"
    else:
        assert old.read("/local/e/f") == b"theirs"
        assert mount("s3fs", **s3, prefix="/new").read("/local/f") == b"ours"


globals()[sys.argv[2]](*map(json.loads, sys.argv[3:]))
print("done")
