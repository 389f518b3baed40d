"""With an unchanged ov.conf, the real openviking-server sends few lock requests, and finds upstream's locks."""

import contextlib
import threading
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import upstream
from harness.config import agfs_config
from harness.fake_models import FakeModels
from harness.lock_peer import TIMEOUT_S, lease_ctx
from harness.message_requests import MAX_MESSAGE_REQUESTS, MESSAGE_LOCK_REQUESTS, requests_per_message
from harness.module_process import ModuleProcess
from harness.nodes import new_s3_tree
from harness.openviking_environment import Environment
from harness.openviking_server import Api, Server, s3_storage
from harness.production_guide import S3, WITH_MODULE_FILE, set_up_files
from harness.s3_deployed import send
from harness.s3_proxy import S3Proxy, endpoint
from harness.s3_servers import KEY, SECRET

pytestmark = [pytest.mark.integration, pytest.mark.slow]


@pytest.fixture
def proxy(minio):
    with S3Proxy(minio) as started:
        yield started


@pytest.fixture
def start(tmp_path, proxy):
    environment = Environment(tmp_path / "venv")
    environment.install()
    with contextlib.ExitStack() as stack:
        models = stack.enter_context(FakeModels())

        def start_server(settings: dict, ragfs_config: dict | None = None, **variables: str) -> Server:
            server = Server(environment, tmp_path / "server", settings | models.settings(), ragfs_config, **variables)
            stack.enter_context(server).start()
            return server

        yield start_server


def on_s3(proxy: S3Proxy) -> dict:
    return {"storage": s3_storage(proxy.url, KEY, SECRET)}


def check_messages(server: Server, proxy: S3Proxy) -> None:
    for session in ("chat", "对话 é"):
        server.call("POST", "sessions", {"session_id": session})
        requests = requests_per_message(server, proxy, urllib.parse.quote(session))
        assert requests.for_locks == MESSAGE_LOCK_REQUESTS, session
        assert requests.total <= MAX_MESSAGE_REQUESTS, session


def check_a_write_during_a_move_by_upstream(server: Server, minio: str) -> None:
    """Upstream's module moves a directory as OpenViking does: it locks and copies it, and then removes it."""
    uri, source, target = (
        "viking://resources/from/note.md",
        "/local/default/resources/from",
        "/local/default/resources/to",
    )
    server.call("POST", "content/write", {"uri": uri, "content": "first", "mode": "create", "wait": True})
    server.call("POST", "content/write", {"uri": uri, "content": "old", "wait": True})  # its lock files are now known
    server.wait_for_queues()
    is_removing, may_remove = threading.Event(), threading.Event()

    def hold_removal(request):
        if request.method == "DELETE" or "delete" in request.query:
            is_removing.set()
            may_remove.wait(TIMEOUT_S)
        return send(minio, request)

    with endpoint(hold_removal) as url:
        parameters = new_s3_tree(minio)[1] | {"endpoint": url, "prefix": "openviking", "cache_enabled": False}
        with ModuleProcess("s3fs", parameters, upstream.directory()) as mover:
            ctx = lease_ctx(mover("pathlock_acquire_tree_batch", {}, [source, target]))
            mover("write", f"{target}/note.md", mover("read", f"{source}/note.md"), 3, ctx)
            removal = mover.start("rm", source, True, ctx)
            assert is_removing.wait(TIMEOUT_S)
            status = server.request("POST", "content/write", {"uri": uri, "content": "new"})[0]
            may_remove.set()
            removal.result(TIMEOUT_S)
    assert status == 409


def check_concurrent_removals(api: Api) -> None:
    folder, names = "viking://resources/文件", [f"笔记{number}.md" for number in range(30)]
    api.wait_for_task(api.start_import({name: f"Text of {name}" for name in names}, folder))
    api.wait_for_queues()
    uris = [entry["uri"] for entry in api.call("GET", "fs/ls", uri=folder)]
    assert len(uris) == len(names)
    with ThreadPoolExecutor(5) as pool:
        statuses = list(pool.map(lambda uri: api.request("DELETE", "fs", uri=uri, recursive="true")[0], uris))
    assert statuses.count(200) >= len(names) - 1 and set(statuses) <= {200, 409}, statuses


def test_default_settings(start, proxy, minio):
    server = start(on_s3(proxy))
    check_messages(server, proxy)
    check_a_write_during_a_move_by_upstream(server, minio)


@pytest.mark.full
@pytest.mark.serial
@pytest.mark.parametrize("storage", ["disk", "s3"])
def test_five_clients_remove_the_files_of_one_directory(start, proxy, storage):
    """A removal waits 1 s for the lock of the summaries. On a busy machine, OpenViking holds that lock for longer."""
    check_concurrent_removals(start(on_s3(proxy) if storage == "s3" else {}))


@pytest.mark.full
def test_after_a_restart(start, proxy):
    server = start(on_s3(proxy))
    check_messages(server, proxy)
    for end in (server.stop, server.kill):
        end()
        server.start()
        assert requests_per_message(server, proxy, "chat").total <= MAX_MESSAGE_REQUESTS


@pytest.mark.full
def test_with_the_log_in_redis(start, proxy, redis):
    server = start(on_s3(proxy), agfs_config(cache={"coordination": {"redis": {"endpoints": [redis.url]}}}))
    check_messages(server, proxy)
    assert "consistency=redis" in server.log()


@pytest.mark.full
def test_with_encryption(start, proxy, tmp_path):
    encryption = {"enabled": True, "provider": "local", "local": {"key_file": str(tmp_path / "key")}}
    check_messages(start(on_s3(proxy) | {"encryption": encryption}), proxy)


@pytest.mark.full
def test_with_the_backup_of_the_production_guide(start, proxy, tmp_path):
    settings, ragfs_yaml = set_up_files(S3, tmp_path / "host", proxy.url, "", has_memory_locks=False)
    (tmp_path / "ragfs.yaml").write_text(ragfs_yaml)
    server = start(settings, **WITH_MODULE_FILE | {"RAGFS_CONFIG": str(tmp_path / "ragfs.yaml")})
    # The backup reads the changed files in the background, which the proxy cannot tell from a message's own reads.
    assert requests_per_message(server, proxy, "chat").for_locks == MESSAGE_LOCK_REQUESTS
