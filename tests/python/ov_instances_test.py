"""The module and the command with the settings of OpenViking 0.5.3 and later, whose cache providers have names."""

import importlib
import json

import pytest

from harness.command import ragfs, succeeds
from harness.module_process import ModuleProcess
from harness.openviking_server import s3_storage
from harness.redis_server import RedisServer
from harness.s3_servers import KEY, SECRET
from harness.support import BUILD, reserved_port

FILE = "/local/acme/buckets/f"
CONFIG_ERROR = 3
IN_REDIS = {
    "cachefs": {"backend": "cache", "instance": "files", "shared_redis_ttl_seconds": 0},
    "pathlock": {"provider": "cache", "instance": "state"},
    "queuefs": {"backend": "cache", "instance": "state"},
    "coordination": {"provider": "cache", "instance": "state"},
}


def instance(url: str, **params) -> dict:
    return {"provider": "redis", "params": {"endpoints": [url], **params}}


class Deployment:
    def __init__(self, folder):
        self.folder, self.conf = folder, folder / "ov.conf"
        self.mount = {"local_dir": str(folder / "viking"), "parallel_grep": True, "parallel_stat": True}
        (folder / "viking/acme").mkdir(parents=True)

    def configure(self, agfs: dict, **sections) -> None:
        storage = {"workspace": str(self.folder), "agfs": {"backend": "local_to_nas", **agfs}}
        self.conf.write_text(json.dumps({"service_name": "test", "storage": storage, **sections}))

    def ragfs(self, *arguments, **options):
        return ragfs("--config", self.conf, *arguments, **options)


@pytest.fixture
def deployment(tmp_path):
    return Deployment(tmp_path)


@pytest.mark.parametrize("source", ["file", "sections", "both"])
def test_each_service_uses_its_instance(deployment, redis, capfd, source):
    with RedisServer() as state, reserved_port() as closed:
        urls = {"default": f"redis://127.0.0.1:{closed}", "files": redis.url, "state": state.url}
        deployment.configure(IN_REDIS, cache={"instances": {name: instance(url) for name, url in urls.items()}})
        sections = {
            "cache": {
                "enabled": True,
                "runtime_enabled": True,
                "instances": {name: {"provider": "redis", "redis": {"endpoints": [url]}} for name, url in urls.items()},
                "cachefs": {
                    "enabled": True,
                    "instance": "files",
                    "service_name": "test",
                    "shared_redis_ttl_seconds": 0,
                },
            },
            "pathlock": IN_REDIS["pathlock"],
            "coordination": IN_REDIS["coordination"],
            "log": {"level": "WARNING", "output": "stdout", "format": "%(message)s"},
        }
        conf = None if source == "sections" else deployment.conf
        with ModuleProcess(
            "localfs", deployment.mount, ov_conf=conf, sections={} if source == "file" else sections
        ) as client:
            client("mount", "queuefs", "/queue", {"backend": "cache", "service_name": "test", "instance": "state"})
            client("mkdir", "/queue/jobs")
            client("write", "/queue/jobs/enqueue", b"job")
            client("write", FILE, b"text")
            assert client("read", FILE) == b"text"
            client("pathlock_acquire_exact", {}, FILE)

            assert {"queue", "pathlock"} == {key.split(":")[2] for key in state.cli("KEYS", "*").split()}
            assert redis.cli("KEYS", "ragfs-cache:*") and not redis.cli("KEYS", "{test}:*")
            assert "ignored" not in capfd.readouterr().err
            read = deployment.ragfs("--account", "acme", "cat", "viking://buckets/f")
            assert (read.stdout, read.stderr) == ("text", "")
            assert FILE in deployment.ragfs("locks").stdout
            assert "lock" in deployment.ragfs("--timeout", "1", "write", FILE, code=None).stderr
            with pytest.raises(RuntimeError, match='queuefs instance "other" is not in cache.instances'):
                client("mount", "queuefs", "/other", {"backend": "cache", "instance": "other"})


@pytest.mark.parametrize(
    "agfs",
    [
        {"pathlock": {"provider": "sqlite", "sqlite_path": "/missing/locks.db"}},
        {"pathlock": {"provider": "postgres", "postgres_dsn_env": "UNSET_DSN"}},
        {"queuefs": {"backend": "postgres", "postgres_dsn_env": "UNSET_DSN", "postgres_lease_seconds": 60}},
        {"coordination": {"provider": "sqlite", "sqlite_path": "/missing/leader.db"}},
        {"coordination": {"provider": "cache"}, "queuefs": {"backend": "cache"}},
        {"queuefs": {"backend": "cache", "instance": "missing"}},
        {"pathlock": {"provider": "cache"}},
    ],
    ids=json.dumps,
)
def test_settings_of_other_services_do_not_stop_a_read(deployment, agfs):
    (deployment.folder / "viking/acme/f").write_text("text")
    with reserved_port() as closed:
        default = instance(f"redis://127.0.0.1:{closed}", password_env="UNSET_PASSWORD")
        deployment.configure(agfs, cache={"instances": {"default": default}})
        read = deployment.ragfs("cat", "/local/acme/f")
    assert (read.stdout, read.stderr) == ("text", "")


@pytest.mark.parametrize("provider, reason", [("cache", "UNSET_PASSWORD is not set"), ("future", "locks in future")])
def test_a_command_that_cannot_take_the_locks_only_reads(deployment, redis, provider, reason):
    (deployment.folder / "viking/acme/f").write_text("text")
    instances = {"default": instance(redis.url), "state": instance(redis.url, password_env="UNSET_PASSWORD")}
    agfs = {"cachefs": {"backend": "cache"}, "pathlock": {"provider": provider, "instance": "state"}}
    deployment.configure(agfs, cache={"instances": instances})
    for command in ("write", "rm"):
        refused = deployment.ragfs(command, "/local/acme/f", code=None)
        assert refused.returncode != 0 and reason in refused.stderr
    assert deployment.ragfs("cat", "/local/acme/f").stdout == "text"


@pytest.mark.integration
def test_a_read_of_s3_needs_no_password_for_the_log(deployment, minio, redis):
    agfs = s3_storage(minio, KEY, SECRET)["agfs"] | {"queuefs": {"backend": "cache"}}
    deployment.configure(agfs, cache={"instances": {"default": instance(redis.url, password_env="SOME_PASSWORD")}})
    deployment.ragfs("write", "/local/f", stdin="text", env={"SOME_PASSWORD": ""})
    assert "SOME_PASSWORD is not set" in deployment.ragfs("write", "/local/f", code=CONFIG_ERROR).stderr
    assert deployment.ragfs("cat", "/local/f").stdout == "text"
    assert "SOME_PASSWORD is not set" in deployment.ragfs("doctor", code=None, env={"PATH": "/nonexistent"}).stdout


def lock_provider_of(_client, conf: str, pathlock: dict, borrows_locks: bool) -> str:
    extension = importlib.import_module("ragfs_python._native")
    client = extension.Client(conf, {"service_name": "test", "pathlock": pathlock}, borrows_locks=borrows_locks)
    client.close()
    return client._settings()["lock_provider"]


@pytest.mark.parametrize("provider", ["sqlite", "postgres", "future"])
def test_only_borrowed_locks_may_have_another_provider(deployment, capfd, provider):
    deployment.configure({"pathlock": {"provider": provider, **({"url": "x"} if provider == "future" else {})}})
    arguments = str(deployment.conf), {"provider": provider}
    with ModuleProcess("memfs", {}) as process:
        assert process(lock_provider_of, *arguments, True) == provider
        with pytest.raises(RuntimeError, match=f"ValueError: unsupported pathlock.provider: {provider}"):
            process(lock_provider_of, *arguments, False)
    assert " warn " not in capfd.readouterr().err


def test_inline_root_key(deployment):
    key = bytes(range(32))
    deployment.configure({}, encryption={"enabled": True, "provider": "local", "local": {"root_key": key.hex()}})
    sections = {"encryption": {"root_key": key, "provider_type": 1}}
    with ModuleProcess("localfs", deployment.mount, sections=sections) as client:
        client("write", FILE, b"secret text")
    assert deployment.ragfs("cat", FILE).stdout == "secret text"
    with ModuleProcess("localfs", deployment.mount, ov_conf=deployment.conf) as client:
        assert client("read", FILE) == b"secret text"
    for command in (["config", "show"], ["--json", "config", "show"], ["doctor"]):
        shown = deployment.ragfs(*command, env={"PATH": "/nonexistent"})
        assert key.hex() not in shown.stdout + shown.stderr


@pytest.mark.parametrize("provider", ["redis", "dynamic"])
def test_a_mutation_deletes_the_indexed_entries_of_upstream(deployment, redis, provider):
    """The keys are those of OpenViking 0.5.4 to 0.5.8, and of later releases."""
    fill = """for i = 1, 1500 do
                local key = '{test}:ov:cache:' .. ARGV[1] .. ':/f' .. i .. ':stat'
                redis.call('HSET', key, '__epoch', 'e')
                redis.call('ZADD', '{test}:ov:cacheidx:' .. ARGV[1], i, key)
              end"""
    library = {"provider": "dynamic", "params": {"library": str(BUILD / "libfake_provider.so"), "redis": redis.url}}
    default = instance(redis.url) if provider == "redis" else library
    deployment.configure({"cachefs": {"backend": "cache"}}, cache={"instances": {"default": default}})
    redis.succeed("SET", "{test}:ov:queue:kept", "job")
    with ModuleProcess("localfs", deployment.mount, ov_conf=deployment.conf) as client:
        for mutate in (lambda: client("write", FILE, b"new"), lambda: deployment.ragfs("rm", FILE)):
            for version in ("v1", "v2"):
                redis.cli("EVAL", fill, "0", version)
            mutate()
            assert redis.cli("KEYS", "{test}:*").split() == ["{test}:ov:queue:kept"]


def test_an_acl_for_the_old_keys_of_upstream_is_enough(deployment, redis):
    redis.succeed("ACL", "SETUSER", "old", "on", ">secret", "~test:*", "~ragfs-cache:*", "+@all")
    cache = instance(redis.url, username="old", password="secret", command_timeout_ms=5000)
    deployment.configure({"cachefs": {"backend": "cache"}}, cache=cache)
    assert deployment.ragfs("write", "/local/acme/f", stdin="text").stderr == ""
    assert redis.cli("KEYS", "test:ov:cache:*")


def test_doctor_reports_jobs_in_the_old_format(deployment, redis):
    def doctor(code: int = 0) -> str:
        return succeeds("--config", deployment.conf, "doctor", code=code, env={"PATH": "/nonexistent"})

    agfs = {"queuefs": {"backend": "cache"}}
    deployment.configure(agfs, cache=instance(redis.url))
    with ModuleProcess("localfs", deployment.mount, ov_conf=deployment.conf) as client:
        client("mount", "queuefs", "/queue", {"backend": "cache", "service_name": "test"})
        client("mkdir", "/queue/jobs")
        for job in (b"running", b"pending"):
            client("write", "/queue/jobs/enqueue", job)
        client("read", "/queue/jobs/dequeue")
    output = doctor()
    assert "before 0.5.6: jobs (2)" in output and "let them finish before you upgrade" in output

    deployment.configure(agfs, cache={"instances": {"default": instance(redis.url)}})
    assert "FAIL  Redis queues: jobs in the format of OpenViking before 0.5.6: jobs (2)" in doctor(CONFIG_ERROR)
    for name in ("pending", "processing"):
        redis.cli("DEL", f"{{test}}:ov:queue:jobs:{name}")
        redis.cli("ZADD", f"{{test}}:ov:queue:jobs:{name}", "1", "id")
    assert "Redis queues: no job has the format" in doctor()
