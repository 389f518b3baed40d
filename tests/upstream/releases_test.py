"""The real server runs on our module in each usual set-up. RAGFS_TEST_OPENVIKING selects its version."""

import contextlib
import json
import re
import shutil

import pytest

from harness.command import ragfs_json
from harness.fake_models import FakeModels
from harness.openviking_deployment import Deployment
from harness.openviking_environment import (
    RELEASE,
    VERSION,
    Environment,
    cache_section,
    pinned_environment,
    site_packages,
)
from harness.openviking_guide import GUIDE, PAGES, file_with, files_below
from harness.openviking_server import TIMEOUT_S, Server, s3_storage
from harness.previous_release import build_release
from harness.s3_servers import KEY, SECRET

pytestmark = [pytest.mark.full, pytest.mark.slow]

IN_REDIS = {"backend": "cache"}
LATE = "viking://resources/late"


def add_message(server: Server, text: str) -> None:
    server.call("POST", "sessions/chat/messages", {"role": "user", "content": text})


def texts(server: Server, path: str) -> list[str]:
    return [message["parts"][0]["text"] for message in server.call("GET", path)["messages"]]


def import_guide(server: Server) -> dict[str, str]:
    server.wait_for_task(server.start_import(PAGES, GUIDE))
    server.wait_for_queues()
    files = files_below(server, GUIDE)
    assert sorted(map(str.strip, files.values())) == sorted(map(str.strip, PAGES.values()))
    return files


def check_search(server: Server, files: dict[str, str]) -> None:
    uri = file_with(files, "heron")
    sentence = files[uri].strip().splitlines()[-1]
    matches = server.call("POST", "search/grep", {"uri": GUIDE, "pattern": sentence})["matches"]
    assert [match["uri"] for match in matches] == [uri]
    found = server.call("POST", "search/find", {"target_uri": GUIDE, "query": sentence, "limit": 20})["resources"]
    assert uri in [result["uri"] for result in found]


def write_conditionally(one: Server, other: Server, uri: str) -> None:
    """The second write is based on the same version as the first. OpenViking has had such writes since 0.5.9."""
    request = {"uri": uri, "content": "The heron has left.", "wait": True}
    if RELEASE >= (0, 5, 9):
        read = json.loads(one.request("GET", "content/read", uri=uri, with_meta="true")[1])
        request["expected_timestamp_version"] = read["meta"]["timestamp_version"]
    one.call("POST", "content/write", request)
    if RELEASE >= (0, 5, 9):
        status, body = other.request("POST", "content/write", {**request, "content": "A lost update."})
        assert status == 409, body
    assert other.call("GET", "content/read", uri=uri) == "The heron has left."


def restore(server: Server, commit: str) -> None:
    server.wait_for_queues()  # a write leaves a job that locks the summaries above it, and would refuse the restore
    result = server.call("POST", "snapshot/restore", {"project_dir": GUIDE, "source_commit": commit})
    server.wait_for_task(result["task_id"])
    server.wait_for_queues()


def stop(server: Server, borrowed: str = "") -> None:
    server.stop()
    log = server.log()
    assert re.findall(r".*\bERROR\b.*", log) == []
    assert re.findall(r".*warn ragfs_python:.*", log) == []
    assert log.count("module=ragfs-python/") == 1 and "remedy=" not in log
    (line,) = re.findall(rf"openviking={re.escape(VERSION)} borrowed=(\S+)", log)
    print(f"OpenViking {VERSION} borrows {line}")
    assert line == "services,snapshots" + (f",queues{borrowed}" if RELEASE > (0, 5, 2) else "")
    assert ("inline_hits=on" in log) == (RELEASE <= (0, 6, 0))


def live(one: Server, other: Server, borrowed: str = "") -> None:
    """`one` and `other` are two replicas, or the same server."""
    servers = list(dict.fromkeys([one, other]))
    for server in servers:
        server.start()
    files = import_guide(one)
    assert files_below(other, GUIDE) == files
    check_search(other, files)

    one.call("POST", "sessions", {"session_id": "chat"})
    add_message(one, "one")
    add_message(other, "two")
    one.wait_for_task(one.call("POST", "sessions/chat/commit", {})["task_id"])
    add_message(other, "three")

    commit = one.call("POST", "snapshot/commit", {"message": "imported"})["commit_oid"]
    write_conditionally(one, other, file_with(files, "heron"))
    other.call("POST", "snapshot/commit", {"message": "edited"})
    other.wait_for_queues()
    restore(one, commit)
    assert files_below(other, GUIDE) == files

    for server in servers:
        stop(server, borrowed)
    one.start()
    assert files_below(one, GUIDE) == files
    check_search(one, files)
    assert texts(one, "sessions/chat/archives/archive_001") == ["one", "two"]
    assert texts(one, "sessions/chat/context") == ["three"]
    assert [entry["oid"] for entry in one.call("GET", "snapshot/log")][2:] == [commit]
    one.call("DELETE", "fs", uri=GUIDE, recursive="true")  # fails if a job has left its lock
    one.wait_for_queues()
    stop(one, borrowed)


def with_backup(tmp_path) -> dict:
    item = {"name": "near", "backend": "local", "params": {"workspace": str(tmp_path / "backup")}}
    return {"agfs": {"backups": {"items": [item]}}}


def redis_section(redis) -> dict:
    return {"cache": cache_section("redis", {"endpoints": [redis.url], "command_timeout_ms": 20000})}


def assert_backup_is_complete(server: Server) -> None:
    (backup,) = ragfs_json("--config", server.folder / "ov.conf", "backup", "verify")["backups"]
    assert backup["name"] == "near"


@pytest.mark.parametrize("setup", ["disk", "minio", "encrypted_with_backup", "host_locks", "redis_queues"])
def test_single_server(setup, tmp_path, request):
    settings, borrowed = {}, ""
    if setup == "minio":
        settings["storage"] = s3_storage(request.getfixturevalue("minio"), KEY, SECRET)
    elif setup == "encrypted_with_backup":
        key = {"provider": "local", "local": {"key_file": str(tmp_path / "master.key")}}
        settings = {"storage": with_backup(tmp_path), "encryption": {"enabled": True, **key}}
    elif setup == "host_locks":
        provider, borrowed = ("sqlite", ",locks") if RELEASE > (0, 5, 2) else ("memory", "")
        settings["storage"] = {"agfs": {"pathlock": {"provider": provider}}}
    elif setup == "redis_queues":
        settings = redis_section(request.getfixturevalue("redis")) | {"storage": {"agfs": {"queuefs": IN_REDIS}}}
    environment = Environment(tmp_path / "venv")
    environment.install()
    with FakeModels() as models, Server(environment, tmp_path / "server", models.settings() | settings) as server:
        live(server, server, borrowed)
    if setup == "encrypted_with_backup":
        assert_backup_is_complete(server)
        stored = [file.read_bytes() for file in (tmp_path / "backup").rglob("messages.jsonl")]
        assert stored and all(content.startswith(b"OVE1") for content in stored)


def test_two_replicas_with_redis(minio, redis, tmp_path):
    """Each replica has its own queues, because it also has its own record of tasks."""
    storage = s3_storage(minio, KEY, SECRET)
    storage["agfs"] |= {"pathlock": {"provider": "cache"}, "cachefs": IN_REDIS}
    if RELEASE >= (0, 5, 6):
        storage["agfs"] |= {"coordination": {"provider": "cache"}}
    with contextlib.ExitStack() as stack:
        deployment = Deployment(stack, tmp_path)
        one, other = (deployment.server(storage, sections=redis_section(redis)) for _ in range(2))
        live(one, other, ",locks")
        assert "provider=redis" in one.log()


def test_upgrade_of_ragfs_and_then_of_openviking(tmp_path):
    """Each server is killed during an import, which the next one must finish."""
    old, upgraded = (Environment(tmp_path / name, pinned_environment()) for name in ("old", "upgraded"))
    (module,) = build_release("0.8.0", "d87f3004").parent.glob("ragfs_python*.so")
    old.module = site_packages(old.folder) / module.name
    shutil.copy(module, old.module)
    newest = Environment(tmp_path / "newest")
    for environment in (upgraded, newest):
        environment.install()
    with (
        FakeModels() as models,
        Server(old, tmp_path / "server", {**models.settings(), "storage": with_backup(tmp_path)}) as server,
    ):
        server.start()
        files = import_guide(server)
        commit = server.call("POST", "snapshot/commit", {"message": "imported"})["commit_oid"]
        for number, environment in enumerate((upgraded, newest)):
            uri = file_with(files, "heron")
            server.call("POST", "content/write", {"uri": uri, "content": f"Edit {number}.", "wait": True})
            server.call("POST", "snapshot/commit", {"message": f"edit {number}"})
            server.wait_for_queues()
            with models.stalled() as waiting:
                server.start_import({"otter.md": f"# Otter\n\nThe otter cracks {number} shells.\n"}, f"{LATE}{number}")
                assert waiting.wait(TIMEOUT_S)
                server.kill()
            server.use(environment)
            server.start()
            server.wait_for_queues()
            assert "generated summary" in server.call("GET", "content/abstract", uri=f"{LATE}{number}")
            found = server.call("POST", "search/find", {"target_uri": f"{LATE}{number}", "query": "otter"})
            assert [result for result in found["resources"] if result["level"] == 2]
            assert server.call("GET", "content/read", uri=uri) == f"Edit {number}."
            restore(server, commit)
            assert files_below(server, GUIDE) == files
        assert len(server.call("GET", "snapshot/log")) == 5
        server.stop()
    assert_backup_is_complete(server)
