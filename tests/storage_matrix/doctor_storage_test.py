"""`ragfs doctor --test-storage` passes on good storage, fails on unsafe storage, and leaves no trace."""

import contextlib
import json
import signal
import subprocess
from pathlib import Path

import pytest

from harness.command import PROGRAM, USAGE, ragfs, ragfs_json
from harness.deployed import config_file
from harness.odd_disks import LosesOverwrites, odd_disk
from harness.s3_deployed import cli, objects_below, send, session, use_keys
from harness.s3_proxy import DENIED, endpoint
from harness.server import Server
from harness.support import wait_until
from harness.volumes import exfat

TRIALS = [
    "create and remove",
    "overwrite",
    "concurrent read",
    "append",
    "rename",
    "conditions",
    "locks",
    "paged listing",
    "large file",
    "names",
]
AT_RISK = 5  # exit code


def local(path: Path) -> dict:
    path.mkdir(parents=True, exist_ok=True)
    return {"type": "localfs", "local_dir": path}


def verdicts(*options, code: int = 0) -> dict[str, str]:
    """Returns "ok", "warn" or "FAIL" for each subject."""
    report = ragfs_json(*options, "doctor", "--test-storage", code=code)
    print(json.dumps(report, indent=1))
    assert report["ok"] == (code == 0)
    return {
        finding["subject"]: "FAIL"
        if not finding["ok"]
        else "warn"
        if finding["detail"].startswith("warning: ")
        else "ok"
        for finding in report["findings"]
    }


def passed(*storages: str) -> dict[str, str]:
    return {f"{storage}: {trial}": "ok" for storage in storages for trial in TRIALS}


@contextlib.contextmanager
def paused_run(root: Path, *options):
    """Yields a process that is stopped while it has files in the directory `root`."""
    with subprocess.Popen([PROGRAM, *options, "doctor", "--test-storage"], stdout=subprocess.PIPE) as process:
        try:
            assert b"create and remove" in process.stdout.readline()
            process.send_signal(signal.SIGSTOP)
            assert list(root.glob(f".ragfs-mirror/doctor-*-{process.pid}/README"))
            yield process
        finally:
            process.kill()


def test_passes_on_every_mount_and_backup_and_claims_nothing(tmp_path):
    backups = [{"name": "near", **local(tmp_path / "backup")}]
    config = config_file(
        tmp_path,
        mounts=[
            {"path": "/local", **local(tmp_path / "data"), "backups": backups},
            {"path": "/sql", "type": "sqlfs", "sql": {"db_path": tmp_path / "tree.db"}},
            {"path": "/memory", "type": "memfs"},
            {"path": "/queue", "type": "queuefs", "queue": {"db_path": ":memory:"}},
        ],
    )
    assert verdicts("-c", config) == {
        **passed("mount /local", "backup /local:near", "mount /sql"),
        "mount /memory": "ok",
        "mount /queue": "ok",
    }
    assert [*(tmp_path / "data").iterdir(), *(tmp_path / "backup").iterdir()] == []


def test_needs_no_key_for_an_encrypted_workspace(tmp_path):
    (tmp_path / "viking").mkdir()
    (tmp_path / "ov.conf").write_text(
        json.dumps({"storage": {"workspace": str(tmp_path)}, "encryption": {"enabled": True, "provider": "vault"}})
    )
    assert verdicts("-c", tmp_path / "ov.conf") == passed("mount /local")


def test_refuses_a_remote_server():
    assert "server's host" in ragfs("--server", "http://127.0.0.1:1", "doctor", "--test-storage", code=USAGE).stderr


def test_cleans_up_after_a_signal_and_after_a_killed_run_but_spares_a_running_one(tmp_path):
    with paused_run(tmp_path, "--root", tmp_path) as running:
        with paused_run(tmp_path, "--root", tmp_path):
            pass
        assert len(list(tmp_path.glob("*/*"))) == 2
        assert verdicts("--root", tmp_path) == passed("mount /")
        assert [path.name.rpartition("-")[2] for path in tmp_path.glob("*/*")] == [str(running.pid)]
        running.send_signal(signal.SIGINT)
        running.send_signal(signal.SIGCONT)
        assert b"interrupted" in running.stdout.read() and running.wait() == -signal.SIGINT
    assert list(tmp_path.iterdir()) == []


def test_running_server_neither_shows_nor_copies_the_scratch_directory(tmp_path, monkeypatch):
    data, backup = tmp_path / "data", tmp_path / "backup"
    monkeypatch.setenv("ROOT_KEY", "ab" * 32)
    options = [
        "-c",
        config_file(
            tmp_path,
            encryption={"root_key_env": "ROOT_KEY"},
            mounts=[
                {"path": "/", **local(data), "backup_compare_ms": 1000, "backups": [{"name": "near", **local(backup)}]}
            ],
        ),
    ]
    with Server.of(*options) as server, paused_run(data, *options) as doctor:
        server.fetch("/api/v1/write?path=/during", {"data": "text"})
        assert [entry["name"] for entry in json.loads(server.fetch("/api/v1/directories?path=/"))["files"]] == [
            "during"
        ]
        ragfs(*options, "backup", "verify", "--repair")
        assert not list(backup.rglob("doctor-*"))
        doctor.send_signal(signal.SIGCONT)
        assert doctor.stdout.read().endswith(b"all checks passed\n")
        server.fetch("/api/v1/write?path=/after", {"data": "text"})
        assert wait_until((backup / "after").exists)
        assert json.loads(server.fetch("/api/v1/health"))["status"] == "healthy"
    ragfs(*options, "backup", "verify")
    assert not list(tmp_path.rglob("doctor-*")) and not (backup / ".ragfs-trash").exists()


@pytest.mark.integration
def test_fails_on_a_directory_that_loses_overwrites():
    with odd_disk(LosesOverwrites) as root:
        found = verdicts("--root", root, code=AT_RISK)
        assert found["mount /: overwrite"] == found["mount /: rename"] == "FAIL" and found["mount /: append"] == "ok"
        assert list(root.iterdir()) == []


@pytest.mark.full
def test_only_warns_about_a_backup_on_exfat(tmp_path):
    with exfat(tmp_path) as root:
        mount = {"path": "/", **local(tmp_path / "data"), "backups": [{"name": "usb", **local(root)}]}
        assert verdicts("-c", config_file(tmp_path, mounts=[mount]))["backup /:usb: names"] == "warn"
        assert list(root.iterdir()) == []


@pytest.mark.full
@pytest.mark.parametrize("server", ["postgresql", "mariadb"])
def test_passes_on_a_database_server(request, tmp_path, server):
    mount = {"path": "/", "type": "sqlfs", "sql": request.getfixturevalue(server)}
    assert verdicts("-c", config_file(tmp_path, mounts=[mount])) == passed("mount /")


@pytest.mark.full
def test_passes_on_minio(tmp_path, minio, monkeypatch):
    use_keys(monkeypatch)
    assert verdicts(*cli(tmp_path, minio, "p")) == {**passed("mount /local"), "mount /local: store": "ok"}
    assert objects_below(minio, "") == {}


@pytest.mark.full
def test_fails_on_a_store_that_loses_pages_and_damages_parts(tmp_path, minio, monkeypatch):
    def respond(request):
        if request.query.get("partNumber") == "2":
            request.body = request.body[::-1]
            request.headers.pop("content-md5", None)
        if "continuation-token" in request.query:
            return 200, {}, b"<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>"
        return send(minio, request)

    use_keys(monkeypatch)
    with endpoint(respond) as url:
        found = verdicts(*cli(tmp_path, url, "p", part_bytes="5MiB"), code=AT_RISK)
    assert [subject for subject in found if found[subject] != "ok"] == [
        "mount /local: paged listing",
        "mount /local: large file",
    ]
    assert objects_below(minio, "") == {}


@pytest.mark.full
def test_only_warns_about_a_store_without_conditions(tmp_path, minio, monkeypatch):
    def respond(request):
        request.headers = {name: value for name, value in request.headers.items() if not name.startswith("if-")}
        return send(minio, request)

    use_keys(monkeypatch)
    with endpoint(respond) as url:
        found = verdicts(*cli(tmp_path, url, "p", locks="filesystem"))
    assert found["mount /local: store"] == found["mount /local: locks"] == "warn"


@pytest.mark.full
def test_fails_on_a_store_that_refuses_true_conditions(tmp_path, minio, monkeypatch):
    def respond(request):
        is_conditional = request.method == "PUT" and "if-match" in request.headers and "/doctor-" in request.path
        return DENIED if is_conditional else send(minio, request)

    use_keys(monkeypatch)
    with endpoint(respond) as url:
        found = verdicts(*cli(tmp_path, url, "p", locks="filesystem"), code=AT_RISK)
    assert {found[f"mount /local: {trial}"] for trial in ("append", "conditions", "locks")} == {"FAIL"}


@pytest.mark.integration
def test_limited_credentials(tmp_path, minio, monkeypatch):
    def allow(*actions):
        use_keys(monkeypatch, session(minio, {"Effect": "Allow", "Action": actions, "Resource": "arn:aws:s3:::*"}))

    def prefix(name):
        return {"type": "s3fs", "s3": {"bucket": "tree", "endpoint": minio, "prefix": name}}

    allow("s3:GetObject", "s3:ListBucket")
    config = config_file(tmp_path, mounts=[{"path": "/", **prefix("p"), "backups": [{"name": "far", **prefix("b")}]}])
    assert verdicts("-c", config, code=4) == {"mount /": "warn", "backup /:far": "FAIL"}
    allow("s3:GetObject", "s3:ListBucket", "s3:PutObject")
    assert verdicts(*cli(tmp_path, minio, "p"), code=AT_RISK) == {
        "mount /local: create and remove": "FAIL",
        "mount /local: cleanup": "FAIL",
    }
    assert len(objects_below(minio, "")) < 10
