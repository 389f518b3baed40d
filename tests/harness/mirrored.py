"""Processes that mirror a tree, and storage that a test reads and changes without RAGFS."""

import contextlib
import json
import os
import pickle
import re
import select
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
import uuid
from pathlib import Path
from xml.etree import ElementTree

from harness.command import ragfs
from harness.config import agfs_config, write_config
from harness.hosts import Link
from harness.s3_servers import KEY, SECRET
from harness.support import wait_until
from harness.workers import OURS, worker_env

ROOT_KEY = bytes(range(32))
TIMEOUT_S = 90  # shorter than the default interval of the comparisons, which would hide a lost change
INTERNAL = re.compile(r"\.ovlock|\.ragfs-|^ragfs-mirror\.id$|^backend_meta\.json$|\.multiwrite\.reset_import$")
EXCLUDED = re.compile(r"^[^/]+/temp/|_system/(partitions/|\.multiwrite)")


class Process:
    """A process with the Python module. Calling it calls a function of mirror_process.py, or a method of the client."""

    def __init__(self, encrypted: bool = False, module: Path = OURS, host=None):
        command = [sys.executable, Path(__file__).with_name("mirror_process.py")]
        options = {
            "stdin": subprocess.PIPE,
            "stdout": subprocess.PIPE,
            "env": {**os.environ, **worker_env(module), **(host.variables if host else {})},
        }
        self.child = host.call(subprocess.Popen, command, **options) if host else subprocess.Popen(command, **options)
        encryption = {"encryption": {"root_key": ROOT_KEY, "provider_type": 1}} if encrypted else {}
        pickle.dump({"service_name": "test", **encryption}, self.child.stdin)

    def __enter__(self):
        return self

    def __exit__(self, *_error):
        with self.child:
            self.child.kill()

    def __call__(self, name: str, *arguments):
        self.send(name, *arguments)
        return self.receive()

    def send(self, name: str, *arguments) -> None:
        pickle.dump((name, arguments), self.child.stdin)
        self.child.stdin.flush()

    def receive(self):
        assert select.select([self.child.stdout], [], [], TIMEOUT_S)[0], "the call hangs"
        result, error = pickle.load(self.child.stdout)
        if error:
            raise RuntimeError(error)
        return result

    def mount(self, primary, *backups, **parameters) -> None:
        items = [
            {
                "name": backup.name,
                "backend": backup.plugin,
                "params": backup.parameters,
                "encryption": {"enabled": backup.encrypted},
            }
            for backup in backups
        ]
        if items:
            parameters.update(
                server_encryption_enabled=primary.encrypted,
                primary_encryption_enabled=primary.encrypted,
                backups={"service_name": "test", "items": items},
            )
        self("mount", primary.plugin, "/local", {**primary.parameters, **parameters})

    def metric(self, name: str) -> float:
        return max(series["value"] for series in self("metrics") if series["name"] == f"ragfs_multiwrite_{name}")

    def wait_until_copied(self) -> None:
        assert wait_until(
            lambda: self.metric("last_comparison_timestamp_seconds") > 0 and self.metric("pending_events") == 0,
            TIMEOUT_S,
        ), self("health")

    def wait_for_problem(self, text: str) -> None:
        assert wait_until(lambda: text in json.dumps(self("health")), TIMEOUT_S), self("health")
        assert self("health")["status"] == "degraded" and self.metric("failing") == 1

    def wait_until_healthy(self) -> None:
        assert wait_until(lambda: self.metric("failing") == 0, TIMEOUT_S), self("health")
        self.wait_until_copied()

    def stop(self) -> None:
        self("close")
        self.child.stdin.close()
        assert self.child.wait(TIMEOUT_S) == 0

    @contextlib.contextmanager
    def paused(self):
        self.child.send_signal(signal.SIGSTOP)
        os.waitpid(self.child.pid, os.WUNTRACED)
        yield
        self.child.send_signal(signal.SIGCONT)

    def kill(self) -> None:
        self.child.kill()
        self.child.wait()


class Storage:
    """A subclass has names() and get(), `parameters` for the Python module, and `settings` for a YAML file."""

    def stored(self, is_wanted=lambda name: True) -> dict[str, bytes]:
        """Leaves out the files that a mirror removes meanwhile."""
        files = {}
        for name in filter(is_wanted, self.names()):
            try:
                files[name] = self.get(name)
            except (FileNotFoundError, urllib.error.HTTPError) as error:
                assert getattr(error, "code", 404) == 404
        return files


class Directory(Storage):
    plugin = "localfs"

    def __init__(self, encrypted: bool = False, parent: Path | None = None):
        self.name, self.encrypted, self.path = uuid.uuid4().hex, encrypted, Path(tempfile.mkdtemp(dir=parent))
        self.parameters = {"local_dir": str(self.path)}
        self.settings = self.parameters

    def names(self) -> list[str]:
        return [
            os.path.relpath(f"{folder}/{file}", self.path) for folder, _, files in os.walk(self.path) for file in files
        ]

    def get(self, name: str) -> bytes:
        return (self.path / name).read_bytes()

    def put(self, name: str, data: bytes) -> None:
        (self.path / name).parent.mkdir(parents=True, exist_ok=True)
        (self.path / name).write_bytes(data)

    def delete(self, name: str) -> None:
        (self.path / name).unlink()

    def delete_tree(self, folder: str) -> None:
        shutil.rmtree(self.path / folder)

    def clear(self) -> None:
        trash = Path(tempfile.mkdtemp())
        for entry in list(self.path.iterdir()):
            with contextlib.suppress(FileNotFoundError):
                entry.rename(trash / entry.name)

    @contextlib.contextmanager
    def outage(self):
        """The directory disappears, also for a process that has it open, and returns as a copy."""
        saved = shutil.copytree(self.path, f"{self.path}.saved")
        shutil.rmtree(self.path)
        self.path.touch()
        yield
        self.path.unlink()
        os.rename(saved, self.path)


class Prefix(Storage):
    """A new prefix of a public bucket. RAGFS reaches it through `link`."""

    plugin = "s3fs"

    def __init__(self, endpoint: str, link: Link, encrypted: bool = False):
        self.name, self.encrypted, self.link, self._bucket = uuid.uuid4().hex, encrypted, link, f"{endpoint}/tree"
        self.parameters = {
            "bucket": "tree",
            "region": "us-east-1",
            "endpoint": f"http://127.0.0.1:{link.port}",
            "prefix": self.name,
            "access_key_id": KEY,
            "secret_access_key": SECRET,
            "use_path_style": True,
            "normalize_encoding_chars": "",
            "directory_marker_mode": "empty",
        }
        self.settings = {"s3": {key: value for key, value in self.parameters.items() if "access_key" not in key}}

    def _request(self, method: str, name: str, data: bytes | None = None) -> bytes:
        url = f"{self._bucket}/{self.name}/{urllib.parse.quote(name)}"
        with urllib.request.urlopen(urllib.request.Request(url, data, method=method), timeout=TIMEOUT_S) as reply:
            return reply.read()

    def _names(self, after: str = "") -> list[str]:
        query = urllib.parse.urlencode({"list-type": 2, "prefix": f"{self.name}/", "start-after": after})
        with urllib.request.urlopen(f"{self._bucket}?{query}", timeout=TIMEOUT_S) as reply:
            page = ElementTree.parse(reply)
        keys = [key.text for key in page.iterfind("{*}Contents/{*}Key")]
        rest = self._names(keys[-1]) if page.findtext("{*}IsTruncated") == "true" else []
        return [key.partition("/")[2] for key in keys] + rest

    def names(self) -> list[str]:
        return [name for name in self._names() if name and not name.endswith("/")]

    def get(self, name: str) -> bytes:
        return self._request("GET", name)

    def put(self, name: str, data: bytes) -> None:
        self._request("PUT", name, data)

    def delete(self, name: str) -> None:
        self._request("DELETE", name)

    def delete_tree(self, folder: str) -> None:
        for name in self._names():
            if name.startswith(f"{folder}/"):
                self.delete(name)

    def clear(self) -> None:
        for name in self._names():
            self.delete(name)

    @contextlib.contextmanager
    def outage(self):
        self.link.cut()
        yield
        self.link.heal()


def command(storages, *arguments, code: int | None = 0, launcher: tuple = ()) -> str:
    """Runs `ragfs` on the first of `storages`, with the others as its backups. Returns stderr, then stdout."""
    primary, *backups = storages
    mount = {"path": "/local", "type": primary.plugin, **primary.settings}
    for backup in backups:
        encryption = {"encrypted": backup.encrypted} if primary.encrypted else {}
        mount.setdefault("backups", []).append(
            {"name": backup.name, "type": backup.plugin, **backup.settings, **encryption}
        )
    agfs = {"mounts": [mount], **({"encryption": {"root_key_env": "ROOT_KEY"}} if primary.encrypted else {})}
    variables = {"ROOT_KEY": ROOT_KEY.hex(), "AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as config:
        write_config(Path(config.name), agfs_config(**agfs))
        done = ragfs("-c", config.name, *arguments, code=code, env=variables, prefix=launcher, timeout_s=TIMEOUT_S)
    return done.stderr + done.stdout


def make_public(endpoint: str) -> None:
    policy = {
        "Version": "2012-10-17",
        "Statement": [{"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": ["arn:aws:s3:::tree*"]}],
    }
    subprocess.run(
        [
            "curl",
            "-sS",
            "--fail-with-body",
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
            "-u",
            f"{KEY}:{SECRET}",
            "-H",
            "x-amz-content-sha256: UNSIGNED-PAYLOAD",
            "-X",
            "PUT",
            "--data-binary",
            json.dumps(policy),
            f"{endpoint}/tree?policy=",
        ],
        check=True,
    )


def files_of(storage) -> dict[str, bytes]:
    """The plaintext of the users' files. Decrypts a copy, because mounting the storage itself could repair it."""
    files = storage.stored(lambda name: not INTERNAL.search(name))
    if not storage.encrypted:
        return files
    # Upstream may have created a staging file, and not written it yet.
    files = {name: data for name, data in files.items() if data or "/temp/.encrypt_stage/" not in name}
    copy = Directory()
    with Process(encrypted=True) as reader:
        for name, data in files.items():
            copy.put(name, data)
        reader.mount(copy, durability="none")
        plain = {
            name: reader("read", f"/local/{name}", 0, -1, False, {"account_id": name.split("/")[0]}) for name in files
        }
    assert not [name for name in files if files[name] == plain[name]], "stored without encryption"
    return plain


def assert_converges(primary, backup, unrelated: dict | None = None, meanwhile=lambda: None) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    expected, found = {}, {}
    while time.monotonic() < deadline:
        with contextlib.suppress(NotADirectoryError, IsADirectoryError):
            expected = expected or {name: data for name, data in files_of(primary).items() if not EXCLUDED.search(name)}
            found = files_of(backup)  # fails if the mirror replaces a file meanwhile
            if expected and found == {**expected, **(unrelated or {})}:
                return
        meanwhile()
        time.sleep(1)
    different = sorted({name for name, _ in found.items() ^ {**expected, **(unrelated or {})}.items()})
    raise AssertionError(f"{different} differ; the primary has {sorted(expected)}")
