"""Gives upstream's module, our module and the command the same varied ov.conf. They must read it alike.

Both modules are started by OpenViking's own code (ov_conf_worker.py).
"""

import contextlib
import json
import os
import random
import select
import subprocess
from pathlib import Path

import pytest

from harness import upstream
from harness.command import ragfs, ragfs_json, succeeds
from harness.s3_deployed import objects_below, put_objects, send
from harness.s3_proxy import Request
from harness.s3_servers import KEY, SECRET
from harness.shared_minio import minio  # noqa: F401 (a fixture)
from harness.support import FULL, installed_tool, stress_seed, wait_until
from harness.workers import OURS, SCRIPTS, worker_env

pytestmark = pytest.mark.integration

CONFIG_ERROR = 3
ENVIRONMENT = {"OV_EMPTY": "", "OV_STAGE": "prod", "OV-DASHED": "dashed", "OV_NUMBER": "45", "OV_NO": "false"}
TRUE, FALSE = [True, 1, 1.0, "True", "yes", "ON"], [False, 0, "false", "No", "${OV_NO}"]
NUMBERS = [45, 45.0, 4.5e1, "45", " 45 ", "+45", "4_5", "45.0", "${OV_NUMBER}"]
PATHS = ["", ".", "./my data/", "数据", "~/w", "$OV_STAGE", "$OV_UNSET", "${OV-DASHED}", "link/../w"]

# Each file gets some of these keys, with one of the key's values.
COMMON = {
    "service_name": [" team ", "a.b-c", "${OV_STAGE}"],
    "storage.workspace": PATHS,
    "storage.transaction.lock_expire": [60, "60"],
    "storage.agfs.timeout": [30, "30"],
    "storage.agfs.path": [None, "/old"],
    "storage.agfs.port": [None, 1833],
    "storage.agfs.redirects": [None, []],
    "storage.agfs.queue_db_path": [None, "queue.db"],
    "storage.agfs.queuefs.backend": ["memory", "sqlite3"],
    "storage.agfs.queuefs.db_path": [None, "", "~/queue.db"],
    "storage.agfs.queuefs.busy_timeout_ms": [10**9, "5000"],
    "storage.agfs.pathlock.provider": ["filesystem", "memory"],
    "storage.agfs.pathlock.lock_expire_secs": NUMBERS,
    "storage.agfs.pathlock.lock_timeout_secs": [-1, "5", True, 1e12],
    "storage.agfs.cachefs.max_file_size_bytes": [45, 1 << 40],
    "storage.agfs.cachefs.bypass_prefixes": [[], [""], ["tmp/", "/a/../b"]],
    "storage.agfs.cachefs.traversal_mode": ["backend", "cached_traversal"],
    "encryption.enabled": TRUE + FALSE,
    "encryption.local.key_file": ["keys/root", "~/key", "link/../key", "${OV_STAGE}.key"],
    "git.enabled": TRUE + FALSE,
    "log.level": ["warning", "Error", "CRITICAL", "warn", "FATAL", "NOTSET", "", "verbose"],
    "cache": [None, {"provider": "other"}, {"provider": "redis", "params": {"key_prefix": "p", "db": -1}}],
}
S3 = {
    "storage.agfs.s3.prefix": [None, None, "None", "", "/", "p/", "/p", "a b/数据", "${OV_STAGE}", "p/$OV_UNSET"],
    "storage.agfs.s3.use_path_style": TRUE + FALSE,
    "storage.agfs.s3.use_ssl": TRUE + FALSE,
    "storage.agfs.s3.directory_marker_mode": ["empty", "nonempty"],
    "storage.agfs.s3.disable_batch_delete": TRUE + FALSE,
    "storage.agfs.s3.normalize_encoding_chars": ["", "+", "+é/"],
    "storage.agfs.s3.session_token": ["unknown", None],
    "git.s3.access_key": [None, ""],
    "git.s3.prefix": ["", "history/"],
}
REDIS = {
    "cache.params.password_env": ["OV_EMPTY", "OV_EMPTY", "", " "],
    "cache.params.sentinel_password_env": ["OV_UNSET", "OV_EMPTY"],
    "cache.params.username": ["", "default", "without-password"],
    "cache.params.master_name": [None, "", "unused"],
    "cache.params.db": [1, 3],
    "cache.params.pool_size": [45, 5000],
    "cache.params.default_ttl_seconds": [0, 10**10],
    "cache.params.tls_insecure_skip_verify": [False],
    "storage.agfs.cachefs.backend": ["cache"],
    "storage.agfs.queuefs.backend": ["cache"],
}
BACKUPS = [
    None,
    {},
    {"items": []},
    {"items": [{"name": "b", "backend": "local", "encryption": None, "params": None}], "trash_days": None},
    {"items": [{"name": "b", "backend": "local", "local": {"workspace": "~/copy", "_comment": "x"}}]},
    {"items": [{"name": "b", "backend": "local", "params": {"local_dir": "ignored"}}], "sync_type": "async"},
    {"items": [{"name": "b", "backend": "localfs", "backend_params": {"local_dir": "~"}}]},
    {"items": [{"name": "b", "backend": "sqlfs", "params": {"backend": "sqlite3", "db_path": "copy.db"}}]},
]


def backup(backend: str, **params) -> dict:
    return {"storage": {"agfs": {"backups": {"items": [{"name": "b", "backend": backend, "params": params}]}}}}


# Files on which upstream starts and we do not, as docs/reference/config.md lists them: whether our module refuses the
# file, whether the command does, and a part of the message.
EXCEPTIONS = [
    (backup("sqlfs"), True, True, "db_path"),
    (backup("kvfs"), True, True, "kvfs"),
    (backup("memfs", read_only=True), True, False, "read_only"),
    ({"service_name": "s" * 256}, True, True, "255 bytes"),
    ({"storage": {"agfs": {"mounts": []}}}, False, True, "only in a RAGFS configuration file"),
]


class Module:
    """A process with OpenViking on one of the modules."""

    def __init__(self, env: dict):
        self._env = env
        self._spawn()

    def _spawn(self) -> None:
        command = [installed_tool("venv/bin/python3"), SCRIPTS / "ov_conf_worker.py"]
        self._process = subprocess.Popen(
            command, env=self._env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def close(self) -> None:
        with self._process:
            self._process.kill()

    def restart(self) -> None:
        self.close()
        self._spawn()

    def attempt(self, *call) -> dict:
        print(json.dumps(call), file=self._process.stdin, flush=True)
        assert select.select([self._process.stdout], [], [], 120)[0], call
        return json.loads(self._process.stdout.readline())

    def __call__(self, *call):
        reply = self.attempt(*call)
        assert "error" not in reply, (call, reply)
        return reply["value"]

    @contextlib.contextmanager
    def started(self, file: Path):
        try:
            yield self("start", file.as_posix())
        finally:
            self("stop")


@pytest.fixture
def modules(tmp_path, monkeypatch):
    """Upstream's module and ours."""
    package = upstream.package()
    for name in [name for name in os.environ if name.startswith("AWS_") and name != "AWS_EC2_METADATA_DISABLED"]:
        monkeypatch.delenv(name)
    for name, value in {**ENVIRONMENT, "HOME": str(tmp_path / "home")}.items():
        monkeypatch.setenv(name, value)
    with contextlib.ExitStack() as stack:
        found = []
        for directory in (package, OURS):
            env = {**os.environ, "PYTHONPATH": f"{worker_env(directory)['PYTHONPATH']}:{package}"}
            found.append(stack.enter_context(contextlib.closing(Module(env))))
        yield found


def new_file(tmp_path: Path, name: str, text: str) -> Path:
    """Writes ov.conf into a new working directory, which also becomes the home directory."""
    folder = tmp_path / name
    (folder / "deep/target").mkdir(parents=True)
    (folder / "link").symlink_to("deep/target")
    (tmp_path / "home").unlink(missing_ok=True)
    (tmp_path / "home").symlink_to(folder / "deep")
    (folder / "ov.conf").write_bytes(text.encode())
    return folder / "ov.conf"


def empty_bucket(store: str) -> None:
    assert send(store, Request("DELETE", "/tree", {}, {"x-minio-force-delete": "true"}))[0] == 204
    assert send(store, Request("PUT", "/tree", {}, {}))[0] == 200


def s3_section(store: str, **changes) -> dict:
    return {"bucket": "tree", "region": "r", "endpoint": store, "access_key": KEY, "secret_key": SECRET, **changes}


def varied_settings(rng: random.Random, store: str, redis_url: str) -> dict:
    """Returns values by their dotted keys."""

    def some(choices: dict, share: float) -> dict:
        return {key: rng.choice(values) for key, values in choices.items() if rng.random() < share}

    settings = some(COMMON, 0.4)
    if rng.random() < 0.4:
        settings |= {"storage.agfs.backend": "s3", "storage.agfs.s3": s3_section(store), **some(S3, 0.6)}
        if settings.get("storage.agfs.s3.use_ssl", True) in FALSE:
            settings["storage.agfs.s3.endpoint"] = store.removeprefix("http://") + rng.choice(["", "/"])
    elif rng.random() < 0.5:
        settings["storage.agfs.backups"] = rng.choice(BACKUPS)
    # If it has a backup, upstream can leave a lock in Redis when it stops, and the next writer must wait for that.
    if "storage.agfs.backups" not in settings and rng.random() < 0.6:
        url = rng.choice([redis_url, redis_url.upper(), f" {redis_url}/", f"{redis_url}\n"])
        settings["cache"] = {"provider": "redis", "params": {"endpoints": [url], "command_timeout_ms": 20000}}
        settings |= {"cache.params.connect_timeout_ms": 20000, "storage.agfs.pathlock.provider": "cache"}
        settings |= some(REDIS, 0.5)
    return settings


def varied_text(rng: random.Random, settings: dict) -> str:
    conf: dict = {}
    for key, value in sorted(json.loads(json.dumps(settings)).items()):
        *sections, name = key.split(".")
        section = conf
        for part in sections:
            if rng.random() < 0.1:
                section[rng.choice(["_comment", "//", "see.also"])] = rng.choice(["costs $5", None, ["a", "b"]])
            section = section.setdefault(part, {})
        section[name] = value
        if rng.random() < 0.2 and not key.startswith("cache.params"):  # upstream refuses it there
            section["_comment"] = "x"
    text = json.dumps(conf, indent=rng.choice([None, 2, "\t"]), ensure_ascii=rng.random() < 0.5)
    if "storage" in conf and rng.random() < 0.3:  # the last of equal keys counts
        text = '{"storage": {"workspace": "other", "agfs": {"backend": "memory"}},' + text[1:]
    text = rng.choice(["", "\n  "]) + text + rng.choice(["", "\n\n"])
    return text.replace("\n", rng.choice(["\n", "\r\n"]))


def check_command_settings(file: Path, passed: dict) -> None:
    """Compares the settings of the command with those that OpenViking has passed to the modules."""
    shown = ragfs_json("-c", file, "config", "show", cwd=file.parent)["storage"]["agfs"]
    assert shown["cache"]["namespace"] == passed["service_name"]
    assert shown["cache"]["max_file_size_bytes"] == min(passed["cache"]["max_file_size_bytes"], 1 << 30)
    assert bool(shown["encryption"]["root_key_file"]) == passed["encryption"]
    for key in ("provider", "lock_expire_secs"):
        assert shown["pathlock"][key] == passed["pathlock"][key]
    if passed["pathlock"]["provider"] == "cache":
        assert shown["cache"]["redis"]["db"] == passed["cache"]["redis"]["db"]
    items = passed["mount"].get("backups", {}).get("items", [])
    for ours, item in zip(shown["mounts"][0]["backups"], items, strict=True):
        place = item["params"].get("local_dir") or item["params"]["db_path"]
        assert Path(ours["local_dir"] or ours["sql"]["db_path"]).resolve() == (file.parent / place).resolve()


def check_read_alike(theirs: Module, ours: Module, file: Path, passed: dict) -> None:
    """Each of the three reads what the others have written. `theirs` has started, and is stopped afterwards."""
    folder = f"/local/a/{file.parent.name}"
    theirs("write", f"{folder}/up+stream", "1")
    # Two modules must not copy to one backup at the same time.
    tests_locks = passed["pathlock"]["provider"] != "memory" and "backups" not in passed["mount"]
    if not tests_locks:
        theirs("stop")
    with ours.started(file) as settings:
        assert settings["ours"] and not passed["ours"]
        if tests_locks:
            lease = ours("lock", folder)
            assert "LockAcquisitionError" in theirs.attempt("lock", folder).get("error", "")
            ours("unlock", lease)
            theirs("stop")
        assert ours("read", f"{folder}/up+stream") == "1"
        ours("write", f"{folder}/mod+ule", "2")
    check_command_settings(file, passed)
    script = f"cat {folder}/up+stream\ncat {folder}/mod+ule\nwrite {folder}/com+mand 3\n"
    assert succeeds("-c", file, "shell", stdin=script, cwd=file.parent) == "12"
    with theirs.started(file):
        assert (theirs("read", f"{folder}/mod+ule"), theirs("read", f"{folder}/com+mand")) == ("2", "3")


def test_a_file_that_upstream_accepts_is_read_alike(modules, minio, redis, tmp_path):
    theirs, ours = modules
    rng, files, accepted = random.Random(stress_seed(1)), 400 if FULL else 25, 0
    redis.succeed("ACL", "SETUSER", "without-password", "on", "nopass", "~*", "&*", "+@all")
    for number in range(files):
        settings = varied_settings(rng, minio, redis.url)
        file = new_file(tmp_path, f"case{number}", text := varied_text(rng, settings))
        print(file, text)
        if "storage.agfs.s3" in settings:
            empty_bucket(minio)
        redis.succeed("FLUSHALL")
        reply = theirs.attempt("start", str(file))
        if "error" in reply:
            print("upstream refuses it:", reply["error"])
            theirs.restart()  # it remembers an invalid log level, and would refuse every later file for it
            continue
        accepted += 1
        check_read_alike(theirs, ours, file, reply["value"])
    assert accepted > files / 2


def test_an_empty_password_variable_means_no_password(modules, redis, tmp_path):
    redis.succeed("ACL", "SETUSER", "app", "on", "nopass", "~*", "&*", "+@all")
    for number, user in enumerate(["", "app"]):
        params = {"endpoints": [redis.url], "username": user, "password_env": "OV_EMPTY"}
        params |= {"command_timeout_ms": 20000, "connect_timeout_ms": 20000}
        conf = {
            "cache": {"provider": "redis", "params": params},
            "storage": {"agfs": {"pathlock": {"provider": "cache"}}},
        }
        file = new_file(tmp_path, f"case{number}", json.dumps(conf))
        if user:
            redis.succeed("ACL", "SETUSER", "default", "off")
        check_read_alike(*modules, file, modules[0]("start", str(file)))


def test_a_key_file_may_have_white_space_between_its_pairs(modules, tmp_path):
    key = bytes(range(32))
    conf = {"encryption": {"enabled": True, "local": {"key_file": "key"}}}
    for number, text in enumerate([key.hex(" "), key.hex("\n", -30) + "\n"]):
        file = new_file(tmp_path, f"case{number}", json.dumps(conf))
        (file.parent / "key").touch(0o600)
        (file.parent / "key").write_text(text)
        check_read_alike(*modules, file, modules[0]("start", str(file)))


def test_the_exceptions_name_their_cause(modules, tmp_path):
    theirs, ours = modules
    for number, (conf, module_refuses, command_refuses, cause) in enumerate(EXCEPTIONS):
        file = new_file(tmp_path, f"case{number}", json.dumps(conf))
        with theirs.started(file):
            pass
        error = ours.attempt("start", str(file)).get("error", "")
        ours("stop")
        assert cause in error if module_refuses else not error, (conf, error)
        checked = ragfs("config", "check", file, cwd=file.parent, code=CONFIG_ERROR if command_refuses else 0)
        assert cause in checked.stderr or not command_refuses, checked.stderr


def test_snapshots_without_credentials_fail_only_when_they_are_used(modules, minio, tmp_path):
    git = {"backend": "s3", "s3": s3_section(minio, access_key=None)}
    with modules[1].started(new_file(tmp_path, "case", json.dumps({"git": git}))):
        modules[1]("write", "/local/a/f", "x")
        assert "no credentials for bucket" in modules[1].attempt("snapshots")["error"]


def test_a_null_prefix_selects_the_place_that_holds_the_tree(modules, minio, tmp_path):
    theirs, ours = modules

    def conf(name: str, prefix: str | None) -> Path:
        agfs = {"backend": "s3", "s3": s3_section(minio, prefix=prefix)}
        return new_file(tmp_path, name, json.dumps({"storage": {"agfs": agfs}}))

    null, root, below = conf("null", None), conf("root", ""), conf("below", "None/")
    put_objects(minio, {"logs/of-another-program": "x"})
    with ours.started(null):
        ours("write", "/local/a/f", "new")
    assert objects_below(minio, "None/a/")["f"] == "new"
    with theirs.started(null):
        assert theirs("read", "/local/a/f") == "new"

    with ours.started(root):  # as 0.7 has done with the first file
        ours("write", "/local/a/f", "old")
    assert "two trees" in ours.attempt("start", str(null))["error"]
    assert "two trees" in ragfs("-c", null, "ls", "/local", code=CONFIG_ERROR).stderr
    assert [succeeds("-c", file, "cat", "/local/a/f") for file in (root, below)] == ["old", "new"]

    empty_bucket(minio)
    with ours.started(root):
        ours("write", "/local/a/f", "old")
    with ours.started(null):
        assert ours("read", "/local/a/f") == "old"
    assert succeeds("-c", null, "cat", "/local/a/f") == "old"
    assert objects_below(minio, "None/") == {}
    for arguments in (["doctor"], ["ls", "/local"]):
        result = ragfs("-c", null, *arguments)
        assert "has selected the root of the bucket tree" in (result.stdout if "doctor" in arguments else result.stderr)

    # A tree that only the command has written has none of OpenViking's own files.
    empty_bucket(minio)
    put_objects(minio, {"acme/resources/f": "old", ".ragfs-s3-epoch": "", "None/backend_meta.json": "{}"})
    assert "two trees" in ragfs("-c", null, "cat", "/local/acme/resources/f", code=CONFIG_ERROR).stderr
    assert send(minio, Request("DELETE", "/tree/acme/resources/f", {}, {}))[0] == 204
    assert "has selected the directory None/" in ragfs("-c", null, "doctor").stdout


@pytest.mark.parametrize("earlier_prefix, place", [(None, "null/"), ("", "")], ids=["new", "at_the_root"])
def test_a_backup_with_a_null_prefix_stays_in_its_place(modules, minio, tmp_path, earlier_prefix, place):
    ours = modules[1]
    file = new_file(tmp_path, "case", json.dumps(backup("s3", **s3_section(minio, prefix=earlier_prefix))))
    (file.parent / "data/viking/a").mkdir(parents=True)
    ragfs("-c", file, "write", "/local/a/command", "1", cwd=file.parent)
    file.write_text(json.dumps(backup("s3", **s3_section(minio, prefix=None))))
    with ours.started(file):
        ours("write", "/local/a/module", "2")
        assert wait_until(lambda: {"command", "module"} <= objects_below(minio, f"{place}a/").keys())
    selected = f"the directory {place}" if place else "the root"
    report = ragfs("-c", file, "doctor", cwd=file.parent).stdout
    assert f"backup /local:b: the null prefix has selected {selected}" in report
