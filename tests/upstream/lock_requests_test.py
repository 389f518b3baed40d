"""With an unchanged ov.conf, the real openviking-server sends few lock requests, and has no false conflicts."""

import contextlib
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.config import agfs_config
from harness.fake_models import FakeModels
from harness.levels import full
from harness.message_requests import MAX_MESSAGE_REQUESTS, MESSAGE_LOCK_REQUESTS, requests_per_message
from harness.openviking_environment import Environment
from harness.openviking_server import Api, Server, s3_storage
from harness.production_guide import S3, WITH_MODULE_FILE, set_up_files
from harness.s3_proxy import S3Proxy
from harness.s3_servers import KEY, SECRET
from harness.support import run

pytestmark = [pytest.mark.integration, pytest.mark.slow]

# Creates OpenViking's client from the server's ov.conf, but does not take the workspace lock.
SCRIPT = """
from openviking.utils.agfs_utils import build_runtime_ragfs_binding_config, create_agfs_client
from openviking_cli.utils.config import get_openviking_config

client = create_agfs_client(build_runtime_ragfs_binding_config(get_openviking_config())[0])
for text in (b"one", b"two", b"three"):
    client.write("/local/default/script", text, ctx={"account_id": "default"})
"""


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


def lock_reads(proxy: S3Proxy) -> list[str]:
    return [request.path for request in proxy.requests if request.method == "GET" and "ovlock" in request.path]


def check_messages(server: Server, proxy: S3Proxy) -> None:
    for session in ("chat", "对话 é"):
        server.call("POST", "sessions", {"session_id": session})
        requests = requests_per_message(server, proxy, urllib.parse.quote(session))
        assert requests.for_locks == MESSAGE_LOCK_REQUESTS, session
        assert requests.total <= MAX_MESSAGE_REQUESTS, session


def check_that_a_script_reads_the_lock_files(server: Server, proxy: S3Proxy) -> None:
    variables = server.environment.variables(server.folder) | {"OPENVIKING_CONFIG_FILE": str(server.folder / "ov.conf")}
    proxy.requests.clear()
    run(["env", "-i", *map("=".join, variables.items()), server.environment.python, "-c", SCRIPT])
    assert lock_reads(proxy).count("/tree/openviking/default/.path.ovlock") == 6  # two searches for each write


def check_concurrent_removals(api: Api) -> None:
    folder, names = "viking://resources/文件", [f"笔记{number}.md" for number in range(30)]
    api.wait_for_task(api.start_import({name: f"Text of {name}" for name in names}, folder))
    api.wait_for_queues()
    uris = [entry["uri"] for entry in api.call("GET", "fs/ls", uri=folder)]
    assert len(uris) == len(names)
    with ThreadPoolExecutor(5) as pool:
        statuses = list(pool.map(lambda uri: api.request("DELETE", "fs", uri=uri, recursive="true")[0], uris))
    assert statuses.count(200) >= len(names) - 1 and set(statuses) <= {200, 409}, statuses


def test_default_settings(start, proxy):
    server = start(on_s3(proxy))
    check_messages(server, proxy)
    check_that_a_script_reads_the_lock_files(server, proxy)


@pytest.mark.parametrize("storage", ["disk", full("s3")])
def test_five_clients_remove_the_files_of_one_directory(start, proxy, storage):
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
