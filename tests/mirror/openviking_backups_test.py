"""Backups with upstream's real module, and with the real openviking-server."""

import json

import pytest

from harness import upstream
from harness.command import ragfs_json
from harness.fake_models import FakeModels
from harness.mirrored import assert_converges
from harness.openviking_environment import Environment
from harness.openviking_guide import GUIDE, PAGES, file_with, files_below
from harness.openviking_server import Server, s3_storage
from harness.s3_servers import KEY, SECRET

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(
    "pair", [pytest.param("local-s3", marks=pytest.mark.full), "encrypted_local-encrypted_local"], indirect=True
)
def test_takeover_from_upstream_and_return(pair, start):
    def wake_upstream():  # its worker can miss the last changes for five minutes
        theirs("store", "/local/acme/resources/kept", b"old")

    primary, _ = pair
    theirs = start(*pair, module=upstream.directory())
    theirs("store", "/local/_system/accounts.json", json.dumps({"accounts": {"acme": {}, "default": {}}}).encode())
    for name in ("changed", "removed", "kept"):
        theirs("store", f"/local/acme/resources/{name}", b"old")
    assert_converges(*pair, meanwhile=wake_upstream)
    theirs.stop()

    def change_without_backups(content: bytes):
        process = start(primary, module=upstream.directory())
        process("store", "/local/acme/resources/changed", content)
        return process

    change_without_backups(b"new")("rm", "/local/acme/resources/removed", False, {"account_id": "acme"})
    ours = start(*pair)
    ours("store", "/local/default/resources/added", b"ours")
    ours.wait_until_copied()
    ours.stop()
    assert_converges(*pair)

    change_without_backups(b"end")  # like a change that our module had not copied yet
    theirs = start(*pair, module=upstream.directory())
    wake_upstream()
    assert_converges(*pair, meanwhile=wake_upstream)


@pytest.mark.full
@pytest.mark.slow
@pytest.mark.wheel
def test_new_server_reads_the_backup_alone(tmp_path, minio):
    in_s3 = s3_storage(minio, KEY, SECRET)
    items = [{"name": "offsite", "backend": "s3", "params": in_s3["agfs"]["s3"]}, {"name": "near", "backend": "local"}]
    environment = Environment(tmp_path / "venv")
    environment.install_wheel()
    with FakeModels() as models:
        settings = {**models.settings(), "storage": {"agfs": {"backups": {"items": items}}}}
        with Server(environment, tmp_path / "first", settings) as server:
            server.start()
            server.wait_for_task(server.start_import(PAGES, GUIDE))
            server.wait_for_queues()
            server.call("DELETE", "fs", uri=file_with(files_below(server, GUIDE), "swift"))
            server.wait_for_queues()
            files, summary = files_below(server, GUIDE), server.call("GET", "content/abstract", uri=GUIDE)
            server.stop()
        verified = ragfs_json("--config", tmp_path / "first/ov.conf", "backup", "verify")
        assert [backup["name"] for backup in verified["backups"]] == ["offsite", "near"]
        with Server(environment, tmp_path / "second", {**models.settings(), "storage": in_s3}) as server:
            server.start()
            assert files_below(server, GUIDE) == files and len(files) == len(PAGES) - 1
            assert server.call("GET", "content/abstract", uri=GUIDE) == summary
