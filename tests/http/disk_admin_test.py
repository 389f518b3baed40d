"""`ragfs disk` against a running server: draining, replacing and attaching cache disks, and the --server option."""

import contextlib
import json
import os
import signal
from pathlib import Path

import pytest

from harness import sandbox
from harness.command import try_ragfs
from harness.config import agfs_config, write_config
from harness.loop_disk import LoopDisk
from harness.server import Server
from harness.support import run, wait_until

TOKEN = "operator-token-0123456789"
OPERATOR = {"Authorization": f"Bearer {TOKEN}"}
TOKENS = f"{TOKEN} scopes=read,write,admin,metrics; reader-token-0123456789 scopes=read,metrics"
USAGE, PERMISSION, IO, CACHE, TIMEOUT = 2, 4, 5, 6, 7
FILES = 40
FILE_BYTES = 100_000  # together four times the memory

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="mounting a loop device requires root")


class DiskServer(Server):
    """A server with one cache disk."""

    def __init__(self, directory, has_tokens=True, **options):
        self.directory = str(directory)
        disk = {"directories": [directory], "capacity_bytes": "16MiB", "min_free_bytes": 0}
        super().__init__(
            {"tokens_env": "TOKENS"} if has_tokens else {},
            ["--durability", "none"],
            {"TOKENS": TOKENS},
            cache={"provider": "embedded", "embedded": {"dram_bytes": "1MiB", "disk": disk}},
            **options,
        )
        assert self.url, self.start_error

    def disk(self, *arguments):
        return try_ragfs("disk", *arguments, env={"RAGFS_SERVER": self.url, "RAGFS_TOKEN": TOKEN})

    def must(self, *arguments):
        result = self.disk(*arguments, "--json")
        assert (result.returncode, result.stderr) == (0, "")
        return json.loads(result.stdout)

    def state(self):
        return self.must("list")["disks"][0]["state"]

    def disk_metrics(self):
        return self.json("GET", "/api/v1/cache/stats", headers=OPERATOR)[1]["provider_metrics"]

    def gauges(self):
        """Returns the states whose gauge is 1."""
        return [name.partition("{")[0] for name, value in self.disk_metrics().items() if "{dir=" in name and value]

    def write_all(self, letter):
        for number in range(FILES):
            assert self.request("PUT", f"/api/v1/files?path=/local/{number}", letter * FILE_BYTES, OPERATOR)[0] == 200

    def expect_all(self, letter):
        for number in range(FILES):
            assert self.request("GET", f"/api/v1/files?path=/local/{number}", None, OPERATOR)[2] == letter * FILE_BYTES

    def expect_disk_hits(self, letter):
        before = self.disk_metrics()["disk_hits_total"]
        assert wait_until(lambda: self.expect_all(letter) or self.disk_metrics()["disk_hits_total"] > before)

    def descriptors_on_disk(self):
        targets = []
        for link in Path(f"/proc/{self.process.pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):
                targets.append(os.readlink(link))
        return [target for target in targets if target.startswith(self.directory)]


def test_drain_and_attach(tmp_path):
    with DiskServer(tmp_path) as server:
        server.write_all(b"a")
        server.expect_disk_hits(b"a")
        assert server.must("list")["disks"][0]["objects"] > 0
        assert server.disk("list").stdout.splitlines()[1].split()[:2] == [str(tmp_path), "serving"]
        assert server.descriptors_on_disk()

        waiting = server.disk("drain", tmp_path, "--grace", "600", "--timeout", "3")
        assert waiting.returncode == TIMEOUT and "cannot be unmounted yet" in waiting.stderr
        assert wait_until(lambda: server.gauges() == ["disk_draining"])
        assert server.disk("attach", tmp_path).returncode == TIMEOUT
        drained = server.disk("drain", f"{tmp_path}/")
        assert drained.stdout == f"{tmp_path}/ is drained and can be unmounted\n", drained.stderr
        assert server.descriptors_on_disk() == []
        assert server.gauges() == ["disk_drained"]

        server.write_all(b"b")
        assert server.must("attach", tmp_path)["state"] == "serving"
        assert server.gauges() == []
        server.expect_disk_hits(b"b")
        assert server.must("drain", tmp_path, "--grace", "2.1")["can_unmount"], "longer than one request"


@pytest.mark.integration
@needs_root
@pytest.mark.parametrize("subdirectory", ["", "cache"], ids=["mount_point", "subdirectory"])
def test_unmounted_disk_is_not_replaced_by_the_file_system_below(subdirectory):
    with LoopDisk("ext4") as disk:
        directory = disk.path / subdirectory
        directory.mkdir(exist_ok=True)
        with DiskServer(directory) as server:
            server.write_all(b"a")
            server.expect_disk_hits(b"a")
            server.must("drain", directory)
            run(["umount", disk.path])
            directory.mkdir(exist_ok=True)  # as a start script might
            refused = server.disk("attach", directory)
            assert refused.returncode == CACHE and f"no longer mounted at {disk.path}" in refused.stderr
        with DiskServer(directory) as server:
            server.write_all(b"b")
            server.expect_all(b"b")
            assert server.gauges() == ["disk_absent"]
            assert "no longer mounted" in server.disk("list").stdout
            assert server.disk("attach", directory).returncode == CACHE
            assert list(directory.iterdir()) == []
            run(["mount", disk.device, disk.path])
            server.must("attach", directory)
            server.expect_disk_hits(b"b")

            # The operator decides to do without the disk, and follows the advice of the message.
            server.must("drain", directory)
            run(["umount", disk.path])
            os.remove(server.disk("attach", directory).stderr.partition("or delete ")[2].split()[0])
            assert server.must("attach", directory)["state"] == "serving"


def test_doctor_fails_for_a_missing_disk_but_not_for_one_in_use(tmp_path):
    disk, config = tmp_path / "disk", tmp_path / "ragfs.yaml"
    cache = {"provider": "embedded", "embedded": {"disk": {"directories": [str(disk)]}}}
    write_config(config, agfs_config(mounts=[{"path": "/", "type": "memfs"}], cache=cache))
    missing = try_ragfs("-c", config, "doctor")
    assert missing.returncode == CACHE and f"FAIL  cache disk {disk}: the disk is absent" in missing.stdout, missing
    disk.mkdir()
    with DiskServer(disk):
        in_use = try_ragfs("-c", config, "doctor")
    assert in_use.returncode == 0 and "in use by another process" in in_use.stdout, in_use.stdout


def test_doctor_takes_the_state_of_a_served_disk_from_its_server(tmp_path):
    with DiskServer(tmp_path) as server:
        lines = try_ragfs("-c", server.config, "doctor", env={"TOKENS": TOKENS}).stdout.splitlines()
    [line] = [line for line in lines if f"{tmp_path} " in line or f"{tmp_path}:" in line]
    assert line.startswith("ok    process ") and line.endswith(f"cache disk {tmp_path}: works"), lines


def delete_all_but_buckets(directory):
    """Acts as a job that deletes old files. The buckets are the newest files."""
    for name in ("OWNER", "LOCK", "TOMBSTONES"):
        (directory / name).unlink()
    assert list(directory.glob("*.meta"))


def test_disk_returns_after_a_cleaning_job_and_a_crash(tmp_path):
    with DiskServer(tmp_path) as server:
        server.write_all(b"a")
        server.expect_disk_hits(b"a")
        delete_all_but_buckets(tmp_path)
        server.stop(signal.SIGKILL)
    with DiskServer(tmp_path) as server:
        assert server.state() == "serving"
        assert wait_until(lambda: sorted(os.listdir(tmp_path)) == ["LOCK", "OWNER", "TOMBSTONES"])
        assert server.must("list")["disks"][0]["objects"] == 0
        assert "action=disk_owner_missing" in server.stderr()
        server.write_all(b"b")
        server.expect_disk_hits(b"b")


def test_cleaned_directory_stays_with_its_process_until_that_ends(tmp_path):
    with DiskServer(tmp_path) as first:
        first.write_all(b"a")
        first.expect_disk_hits(b"a")
        delete_all_but_buckets(tmp_path)
        with DiskServer(tmp_path) as second:
            assert second.state() == "absent"
            assert "in use by another process" in second.disk("attach", tmp_path).stderr
            drained = second.disk("drain", tmp_path).stdout
            assert "in use by another process" in drained and "can be unmounted" not in drained
            doctor = try_ragfs("-c", first.config, "doctor", env={"TOKENS": TOKENS})
            assert doctor.returncode == 0 and "in use by another process" not in doctor.stdout, doctor
            assert not (tmp_path / "OWNER").exists() and not (tmp_path / "LOCK").exists()
            first.expect_disk_hits(b"a")

            first.stop(signal.SIGKILL)
            assert wait_until(lambda: second.state() == "serving")


def test_cleaned_directory_stays_drained_and_keeps_foreign_files(tmp_path):
    with DiskServer(tmp_path) as first:
        first.write_all(b"a")
        first.expect_disk_hits(b"a")
        first.must("drain", tmp_path)
        delete_all_but_buckets(tmp_path)
        with DiskServer(tmp_path) as second:
            assert second.state() == "drained"
            (tmp_path / "notes.tmp").write_text("not ours")
            before = sorted(os.listdir(tmp_path))
            assert 'do not belong to RAGFS, such as "notes.tmp"' in second.disk("attach", tmp_path).stderr
            assert sorted(os.listdir(tmp_path)) == before
            (tmp_path / "notes.tmp").unlink()
            assert second.must("attach", tmp_path)["state"] == "serving"


@pytest.mark.integration
def test_lock_file_decides_if_the_directory_cannot_be_locked(tmp_path):
    def start():
        return DiskServer(tmp_path, prefix=sandbox.prefix("flock=ENOLCK"))

    with start() as first:
        assert first.state() == "serving"
        (tmp_path / "OWNER").unlink()
        with start() as second:
            assert "in use by another process" in second.disk("list").stdout
            first.stop(signal.SIGKILL)
            assert wait_until(lambda: second.state() == "serving")
            (tmp_path / "OWNER").unlink()
            (tmp_path / "LOCK").unlink()
            with start() as third:
                assert third.state() == "absent"
                assert "another process may still use it" in third.disk("list").stdout


@pytest.mark.integration
@needs_root
def test_failed_disk_is_replaced_without_a_restart():
    with LoopDisk("xfs") as disk, DiskServer(disk.path) as server:
        server.write_all(b"a")
        server.expect_disk_hits(b"a")
        disk.cut_power()
        server.write_all(b"b")
        assert wait_until(lambda: server.expect_all(b"b") or server.state() == "fenced")
        assert server.disk("attach", disk.path).returncode == CACHE
        assert server.must("drain", disk.path)["disk"]["state"] == "fenced"
        assert server.gauges() == ["disk_fenced", "disk_fence_info"]
        run(["umount", disk.path])
        run(["mkfs.ext4", "-q", "-F", disk.device])
        run(["mount", disk.device, disk.path])
        server.must("attach", disk.path)
        server.expect_disk_hits(b"b")
        assert server.json("GET", "/health", headers=OPERATOR)[1]["problems"] == []


def test_server_without_tokens_numbers_its_disks(tmp_path):
    with DiskServer(tmp_path, has_tokens=False) as server:
        assert server.must("drain", "0")["disk"] == {
            "directory": "0",
            "state": "drained",
            "reason": "",
            "objects": 0,
            "used_bytes": 0,
            "capacity_bytes": 0,
        }
        assert server.must("attach", tmp_path)["state"] == "serving"
        unknown = server.disk("drain", "/elsewhere")
        assert unknown.returncode == 1 and "/elsewhere is not a cache disk" in unknown.stderr


def test_relative_path_starts_at_the_directory_of_the_command(tmp_path, monkeypatch):
    with DiskServer(tmp_path) as server:
        monkeypatch.chdir(tmp_path.parent)
        assert server.must("drain", f"./{tmp_path.name}")["disk"]["state"] == "drained"
        assert server.must("attach", tmp_path.name)["state"] == "serving"


def test_tokens_and_tls(tmp_path):
    key, certificate, token = tmp_path / "key.pem", tmp_path / "cert.pem", tmp_path / "token"
    run(
        [
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:P-256",
            "-nodes",
            "-keyout",
            key,
            "-out",
            certificate,
            "-subj",
            "/CN=ragfs",
            "-addext",
            "subjectAltName=IP:127.0.0.1",
        ]
    )
    token.write_text(f"{TOKEN}\n")
    with Server(
        {"tokens_env": "TOKENS", "tls_certificate_file": certificate, "tls_key_file": key},
        environment={"TOKENS": TOKENS},
    ) as server:

        def disk_list(*arguments, trusted=str(certificate), **environment):
            return try_ragfs(
                "--server", server.url, "disk", "list", *arguments, env={"SSL_CERT_FILE": trusted, **environment}
            )

        listed = disk_list("--token-file", token, RAGFS_TOKEN="overridden", https_proxy="http://127.0.0.1:1")
        assert listed.stdout == "the cache has no local disks\n", listed.stderr
        for result, code, advice in [
            (disk_list(), PERMISSION, "set RAGFS_TOKEN"),
            (disk_list(RAGFS_TOKEN="reader-token-0123456789"), PERMISSION, "admin scope"),
            (disk_list(RAGFS_TOKEN=f"{TOKEN}\r\nX: y"), USAGE, "one token"),
            (disk_list(RAGFS_TOKEN=TOKEN, trusted=""), IO, "SSL_CERT_FILE"),
        ]:
            assert (result.returncode, result.stdout) == (code, "") and advice in result.stderr, result.stderr
            assert TOKEN not in result.stderr


def test_server_option_is_never_ignored(tmp_path):
    nobody = "http://127.0.0.1:1"
    for result, code, message in [
        (try_ragfs("disk", "list", env={"HOME": str(tmp_path)}), USAGE, "no configuration found"),
        (try_ragfs("--root", tmp_path, "disk", "attach", "/d"), 6, "no running process"),
        (try_ragfs("--root", tmp_path, "disk", "list", env={"RAGFS_SERVER": nobody}), 6, "ignoring RAGFS_SERVER"),
        (try_ragfs("--server", nobody, "disk", "drain", "/d"), IO, "`ragfs serve` is running"),
        (try_ragfs("--server", "127.0.0.1:1", "disk", "list"), USAGE, "http://HOST:PORT"),
        (try_ragfs("--server", nobody, "--root", tmp_path, "disk", "list"), USAGE, "--root has no effect"),
        (try_ragfs("--server", nobody, "--root", tmp_path, "ls"), USAGE, "does not support --server"),
        (try_ragfs("--token-file", "t", "--root", tmp_path, "ls"), USAGE, "--token-file has no effect"),
        (try_ragfs("ls", env={"RAGFS_SERVER": nobody}), USAGE, "does not support RAGFS_SERVER"),
        (try_ragfs("--root", tmp_path, "ls", env={"RAGFS_SERVER": nobody}), 0, "does not support RAGFS_SERVER"),
    ]:
        assert result.returncode == code and message in result.stderr, (result.args, result.stderr)
    assert try_ragfs("version", env={"RAGFS_SERVER": nobody}).stderr == ""
