"""With default settings, the real OpenViking keeps what it has acknowledged, and does not misread our errors."""

import dataclasses
import threading

import pytest

from harness.fake_models import FakeModels
from harness.loop_disk import LoopDisk
from harness.openviking_environment import Environment
from harness.openviking_server import Server, s3_storage
from harness.replica_traffic import ROOT_KEY, USERS, with_key
from harness.s3_deployed import put_objects
from harness.s3_proxy import S3Proxy
from harness.s3_servers import KEY, SECRET
from harness.support import TESTS, run

pytestmark = [pytest.mark.integration, pytest.mark.slow]


@pytest.fixture
def environment(tmp_path):
    environment = Environment(tmp_path / "venv")
    environment.install()
    return environment


def test_no_file_name_changes_the_classification_of_an_error(environment, tmp_path):
    (tmp_path / "root").mkdir()
    command = [environment.python, TESTS / "upstream/error_texts_worker.py", tmp_path / "root"]
    assert run(command, env=environment.variables(home=tmp_path)).endswith("done\n")


def test_a_revoked_access_key_is_not_a_missing_file(environment, minio, tmp_path):
    is_revoked, replies = threading.Event(), []

    def with_revoked_key(request, forward):
        """Lets MinIO itself answer for a key that it does not know."""
        if is_revoked.is_set():
            unknown = request.headers["authorization"].replace(f"={KEY}/", "=revoked/")
            request = dataclasses.replace(request, headers={**request.headers, "authorization": unknown})
        replies.append(reply := forward(request))
        return reply

    with FakeModels() as models, S3Proxy(minio, with_revoked_key) as proxy:
        settings = {**models.settings(), "storage": s3_storage(proxy.url, KEY, SECRET, prefix="p")}
        with Server(environment, tmp_path / "server", settings) as server:
            put_objects(minio, {"p/default/resources/notes/stored.md": "stored"})
            server.start()
            assert server.request("GET", "content/read", uri="viking://resources/notes/missing.md")[0] == 404
            is_revoked.set()
            status, text = server.request("GET", "content/read", uri="viking://resources/notes/stored.md")
            assert status == 500 and b"check the access key ID" in text, text
            assert any(b"does not exist" in body for _, _, body in replies)
            is_revoked.clear()
            assert server.call("GET", "content/read", uri="viking://resources/notes/stored.md") == "stored"


@pytest.mark.full
def test_a_revoked_api_key_stays_revoked_after_a_power_cut(environment, tmp_path):
    with FakeModels() as models, LoopDisk("ext4") as disk:
        settings = {**models.settings(), "server": {"root_api_key": ROOT_KEY}}
        with Server(environment, tmp_path / "server", settings) as server:
            # Only our files are on the disk that loses its power. OpenViking's vector store has its own rules.
            (server.folder / "workspace").mkdir()
            (disk.path / "viking").mkdir()
            (server.folder / "workspace/viking").symlink_to(disk.path / "viking")
            server.start()
            root = with_key(server, ROOT_KEY)
            old_key = root.call("POST", "admin/accounts", {"account_id": "acme", "admin_user_id": "alice"})["user_key"]
            disk.sync()
            new_key = root.call("POST", f"{USERS}/alice/key", {})["user_key"]
            disk.cut_power()
            server.kill()
            disk.restart()
            server.start()
            statuses = [with_key(server, key).request("GET", "fs/ls", uri="viking://")[0] for key in (old_key, new_key)]
            assert statuses == [401, 200]
