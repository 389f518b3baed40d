"""What an operator uses: `ragfs backup verify`, /health, and the procedures of docs/operations/backup.md."""

import contextlib
import os
import shutil
import sqlite3
import subprocess

import pytest

from harness.command import PROGRAM, ragfs, ragfs_json
from harness.config import agfs_config, local_mount, write_config
from harness.roots import make_tree
from harness.server import Server
from harness.support import run, wait_until


def configure(folder, mount: dict, **agfs) -> tuple:
    write_config(folder / "ragfs.yaml", agfs_config(mounts=[mount], **agfs))
    return "--config", folder / "ragfs.yaml"


@pytest.fixture
def config(tmp_path):
    make_tree(tmp_path, {"data/d/a": b"a", "data/d/b": b"b", "data/d/c": b"c", "copy/photos/cat": b"cat"})
    return configure(
        tmp_path,
        local_mount("data", "/m", backups=[{"name": "b", "type": "localfs", "local_dir": "copy"}]),
    )


@pytest.fixture
def s3(tmp_path, link, s3_root):
    return {
        "bucket": "tree",
        "prefix": tmp_path.name,
        "region": "us-east-1",
        "endpoint": f"http://127.0.0.1:{link.port}",
    }


def test_verify_reports_and_repairs(tmp_path, config):
    verify, copy = (*config, "backup", "verify"), tmp_path / "copy"
    assert not ragfs_json(*verify, code=1)["equal"] and os.listdir(copy) == ["photos"]
    assert ragfs(*verify, "--repair").stdout == "backup /m:b: compared 3 files (3 B), 0 differences\n"
    before = (copy / "d/a").stat()
    make_tree(copy, {"d/a": b"x", "d/surplus": b""})
    os.utime(copy / "d/a", ns=(before.st_atime_ns, before.st_mtime_ns))
    (copy / "d/b").unlink()
    found = {each["path"]: each["problem"] for each in ragfs_json(*verify, "b", code=1)["differences"]}
    assert found == {"/m/d/a": "different", "/m/d/b": "missing", "/m/d/surplus": "surplus"}
    assert "different  /m/d/a\n" in ragfs(*verify, code=1).stdout
    assert ragfs_json(*verify, "--repair")["equal"]
    assert (copy / "d/a").read_bytes() == b"a" and (copy / "photos/cat").exists()
    assert 'no backup named "other"' in ragfs(*verify, "other", code=3).stderr


@pytest.mark.parametrize("command", ["backup verify --repair", "export /m copy"], ids=["mirror", "export"])
def test_copy_of_an_exclusive_mount_has_an_outside_change_at_once(tmp_path, command):
    make_tree(tmp_path, {"copy": None})
    mount = {"path": "/m", "type": "sqlfs", "sql": {"db_path": "tree.db"}, "exclusive": True}
    ragfs(*configure(tmp_path, mount), "write", "/m/f", "old\n")
    if command.startswith("backup"):
        mount["backups"] = [{"name": "b", "type": "localfs", "local_dir": "copy"}]
    with subprocess.Popen(
        [PROGRAM, *configure(tmp_path, mount), "shell"],
        cwd=tmp_path,
        text=True,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    ) as shell:
        print(command, "ls /m", "cat /m/f", sep="\n", file=shell.stdin, flush=True)
        assert "old\n" in shell.stdout  # reads up to that line
        assert (tmp_path / "copy/f").read_text() == "old\n"
        with contextlib.closing(sqlite3.connect(tmp_path / "tree.db")) as database, database:
            database.execute("UPDATE files SET data = ?, size = 6 WHERE size = 4", (b"newer\n",))
        output, _ = shell.communicate(f"cat /m/f\n{command}\n", timeout=60)
    assert output.startswith("old\n"), "the cache must still have the old content"
    assert shell.returncode == 0 and (tmp_path / "copy/f").read_text() == "newer\n"


@pytest.mark.integration
def test_mirroring_resumes_after_a_restore(tmp_path, config):
    ragfs(*config, "backup", "verify", "--repair")
    shutil.rmtree(tmp_path / "data")
    (tmp_path / "data").mkdir()
    assert ragfs(*config, "backup", "verify", "--repair", code=None).returncode != 0
    run(["cp", "-a", "copy/.", "data/"], cwd=tmp_path)
    ragfs(*config, "backup", "take-over")
    ragfs(*config, "rm", "/m/d/a")
    assert ragfs_json(*config, "backup", "verify")["backups"][0]["files"] == 3
    ragfs(*config, "export", "/m", tmp_path / "exported")
    assert not list((tmp_path / "exported").glob("*ragfs-mirror*"))

    shutil.rmtree(tmp_path / "data")
    make_tree(tmp_path / "data", {"d/b": b"older"})
    ragfs(*config, "backup", "verify", "--repair", "--force")
    assert os.listdir(tmp_path / "copy/d") == ["b"]


@pytest.mark.integration
def test_overlap_through_another_endpoint_is_refused(tmp_path, minio, s3):
    for primary, backup, overlaps in (("a", "a", True), ("b", "b/in", True), ("c/in", "c", True), ("d", "dd", False)):
        alias = {**s3, "endpoint": minio, "prefix": s3["prefix"] + backup}
        config = configure(
            tmp_path,
            {
                "path": "/m",
                "type": "s3fs",
                "s3": {**s3, "prefix": s3["prefix"] + primary},
                "backups": [{"name": "b", "type": "s3fs", "s3": alias}],
            },
        )
        done = ragfs(*config, "backup", "verify", "--repair", code=None)
        assert (done.returncode != 0) == ("overlaps its primary" in done.stderr) == overlaps, done.stderr


@pytest.mark.integration
def test_health_shows_lag_and_errors(link, s3):
    mount = {"path": "/m", "type": "memfs", "backups": [{"name": "b", "type": "s3fs", "s3": s3}]}
    link.cut()
    with Server(mounts=[mount]) as server:

        def backup() -> dict:
            return next(each for each in server.json("GET", "/health")[1]["components"] if each["name"] == "/m:b")

        assert not server.start_error and server.request("PUT", "/api/v1/files?path=/m/f", b"x")[0] == 200
        assert wait_until(lambda: backup()["state"] == "down")
        assert all(backup()[key] > 0 for key in ("pending", "lag_seconds", "errors"))
        assert server.json("GET", "/health")[1]["status"] == "degraded" and server.request("GET", "/ready")[0] == 200
        assert b'ragfs_multiwrite_failing{mount="/m",backend="b"} 1' in server.request("GET", "/metrics")[2]
        link.heal()
        assert wait_until(lambda: (backup()["state"], backup()["pending"]) == ("ok", 0))


@pytest.mark.parametrize(
    "encrypted", [pytest.param(False, marks=pytest.mark.full), pytest.param(True, marks=pytest.mark.integration)]
)
def test_repeated_import_and_export_download_nothing(tmp_path, link, s3, monkeypatch, encrypted):
    monkeypatch.setenv("ROOT_KEY", "ab" * 32)
    config = configure(
        tmp_path,
        {"path": "/m", "type": "s3fs", "s3": s3},
        **({"encryption": {"root_key_env": "ROOT_KEY"}} if encrypted else {}),
    )
    files = 30
    source = make_tree(tmp_path / "source", {str(number): b"old" for number in range(files)})
    commands = (("import", source, "/m"), ("export", "/m", tmp_path / "target"))
    for command in commands:
        monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / command[0]))
        assert ragfs_json(*config, *command)["files"] == files
        if not encrypted:
            monkeypatch.setenv("XDG_STATE_HOME", "/dev/null")  # the ETags are enough
        link.requests.clear()
        assert ragfs_json(*config, *command)["skipped"] == files and link.requests["GET"] < files / 2, link.requests
    (source / "1").write_bytes(b"new")
    assert [ragfs_json(*config, *command)["files"] for command in commands] == [1, 1]
