"""For 15 minutes after the first replica has taken over a bucket, our module sees each of upstream's writes at once."""

import contextlib
import json
import os
import re
import subprocess
import time
import urllib.request

import pytest

from harness import upstream
from harness.command import PROGRAM
from harness.config import HITS, agfs_config, write_config
from harness.file_changes import CHANGES, TOP, observe, s3_mount
from harness.hosts import Host
from harness.module_process import ModuleProcess
from harness.openviking_server import s3_storage
from harness.s3_deployed import send
from harness.s3_proxy import endpoint
from harness.s3_servers import KEY, SECRET
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import run, wait_until
from harness.upgrade_clock import PERIOD_S, complete_period, is_period_complete, set_takeover_age

pytestmark = pytest.mark.integration

REPLICA = {"vectordb": {"backend": "http"}}
FROM_OPENVIKING = {"cache": {"enabled": False, "runtime_enabled": False}}


@pytest.fixture
def old(minio):
    # Upstream cannot lock a directory after it has moved that directory with lock files.
    with ModuleProcess(
        "s3fs",
        {**s3_mount(minio), "cache_enabled": False},
        upstream.directory(),
        sections={"pathlock": {"provider": "memory"}},
    ) as module:
        module("mkdir", TOP)
        module("write", f"{TOP}/a", b"old")
        yield module


@pytest.fixture
def start(minio, tmp_path):
    def start_module(storage=REPLICA, sections=FROM_OPENVIKING, **parameters) -> ModuleProcess:
        conf = tmp_path / "ov.conf"
        conf.write_text(json.dumps({"storage": {**s3_storage(minio, KEY, SECRET, "p"), **storage}}))
        return ModuleProcess("s3fs", {**s3_mount(minio), **HITS, **parameters}, ov_conf=conf, sections=sections)

    return start_module


def status(client) -> dict:
    return client.cache_stats()["coordination"]["/local"]


def is_in_period(client) -> bool:
    with contextlib.suppress(Exception):
        client.read("/local/missing")
    return "upgrade period" in status(client)["reason"]


def is_child_in_period(client) -> bool:
    if (child := os.fork()) == 0:
        os._exit(7 if is_in_period(client) else 0)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7


def logged_remaining_s(capfd) -> int:
    return int(re.findall(r"upgrade_period .* remaining_s=(\d+)", capfd.readouterr().err)[-1])


def search(client) -> tuple:
    return (sorted(entry["path"] for entry in client.tree_directory(TOP, True)), client.grep(TOP, "two", True)["count"])


@pytest.mark.parametrize("read", [observe, search])
def test_each_change_is_seen_at_once(old, start, read):
    with start() as new:
        new("write", f"{TOP}/a", b"new")
        for change in CHANGES:
            new(read)
            old(*change)
            assert new(read) == old(read), change
        assert new(status)["mode"] == "revalidate" and new(is_child_in_period)


def test_mutations_do_not_rely_on_cached_entries(old, start):
    directory, file = f"{TOP}/d", f"{TOP}/b"
    with start({"skip_process_lock": True}) as new:
        new("mkdir", directory)
        for change, reversal in (
            (("rm", directory, True), ("mkdir", directory)),
            (("create", file), ("rm", file)),
            (("mv", f"{TOP}/a", file), ("mv", file, f"{TOP}/a")),
            (("write", f"{TOP}/a", b"two"), ("write", f"{TOP}/a", b"old")),
        ):
            before = new(observe)
            old(*change)
            new(*reversal)
            assert old(observe) == before, reversal


def test_restart_and_new_machine_continue_the_period(old, start, minio, capfd):
    with start():
        set_takeover_age(minio, "p", 300)
    with Host() as host:
        for launch in (start, lambda: host.call(start)):
            capfd.readouterr()
            with launch() as new:
                assert new(is_in_period)
            assert 300 < logged_remaining_s(capfd) <= 601
    complete_period(minio, "p")
    with start() as new:
        assert not new(is_in_period)


def test_abandoned_attempt_does_not_use_up_the_period(old, start, minio, capfd):
    with start() as new:
        new("write", f"{TOP}/a", b"new")
    set_takeover_age(minio, "p", 86_400)
    with start() as new:
        assert logged_remaining_s(capfd) == PERIOD_S
        new(observe)
        old("write", f"{TOP}/a", b"edited")
        assert new(observe) == old(observe) and not is_period_complete(minio, "p")


def test_no_stale_entry_outlives_the_period(old, start, minio, capfd):
    with start() as new:
        new("write", f"{TOP}/a", b"new")
    for remaining_s in (3, 15, 75):  # until the machine is fast enough to make the changes within the period
        set_takeover_age(minio, "p", PERIOD_S - remaining_s)
        with start() as new:
            new(observe)
            old("write", f"{TOP}/a", b"%d" % remaining_s)
            old("write", f"{TOP}/b", b"%d" % remaining_s)
            if logged_remaining_s(capfd) == PERIOD_S or not new(is_in_period):
                continue
            time.sleep(remaining_s + 1)
            assert wait_until(lambda: is_period_complete(minio, "p"))  # although the replica is idle
            assert new(observe) == old(observe)
            assert wait_until(lambda: new(observe) and new(status)["mode"] == "host")
            return
    pytest.fail("no process started within the period")


def test_others_neither_have_nor_start_the_period(old, start, tmp_path, monkeypatch):
    for settings in ({"storage": {}}, {"sections": {}}, {"exclusive": True}):
        with start(**settings) as other:
            assert not other(is_in_period), settings
    run([PROGRAM, "--config", tmp_path / "ov.conf", "touch", f"{TOP}/b"])
    write_config(tmp_path / "ragfs.yaml", {"python": {"exclusive": True}})
    monkeypatch.setenv("RAGFS_CONFIG", str(tmp_path / "ragfs.yaml"))
    with start() as other:
        assert not other(is_in_period)
    assert "takeover" not in str(old("ls", "/local"))
    with start(exclusive=False) as new:
        assert new(is_in_period) and "takeover" not in str(new("ls", "/local"))
    assert "takeover" in str(old("ls", "/local"))


def test_ragfs_serve_takes_shared_from_the_modules_file(old, start, tmp_path, monkeypatch):
    write_config(tmp_path / "ragfs.yaml", agfs_config(cache={"shared": True}))
    monkeypatch.setenv("RAGFS_CONFIG", str(tmp_path / "ragfs.yaml"))
    command = [PROGRAM, "--config", tmp_path / "ov.conf", "serve", "--address", "127.0.0.1:0"]
    with start(), subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        try:
            url = f"{server.stdout.readline().split()[-1]}/api/v1/files?path={TOP}/a"
            urllib.request.urlopen(urllib.request.Request(url, b"served", method="PUT"))
            for data in (b"one", b"two", b"three"):
                old("write", f"{TOP}/a", data)
                assert urllib.request.urlopen(url).read() == data
        finally:
            server.terminate()


def test_new_tree_has_no_period(start):
    for _ in range(2):
        with start() as new:
            new("write", "/local/a", b"new")
            assert not new(is_in_period)


def test_unreadable_record_gives_a_whole_period(old, start, minio, capfd):
    def deny_record(request):
        is_denied = request.path.endswith("takeover")
        return (403, {}, b"<Error><Code>AccessDenied</Code></Error>") if is_denied else send(minio, request)

    with endpoint(deny_record) as url, start(endpoint=url) as new:
        assert new(is_in_period) and "cannot read or record the start" in capfd.readouterr().err
