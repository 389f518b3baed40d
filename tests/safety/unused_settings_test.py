"""Every configuration key, command-line flag and Python argument takes effect, is rejected, or causes a warning."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from harness.command import PROGRAM, try_ragfs
from harness.workers import EMBEDDED, embedded_cache, worker_env

USAGE, CONFIG, PERMISSION, UNSUPPORTED = 2, 3, 4, 9  # exit codes
MEMFS = "type: memfs"
REDIS = "provider: redis, redis: "


def config(folder: Path, cache: str = "", mount: str = MEMFS) -> Path:
    file = folder / "ragfs.yaml"
    file.write_text(f"storage: {{agfs: {{mounts: [{{path: /, {mount}}}], cache: {{{cache}}}}}}}\n")
    return file


# Each row has a key, a section in which the key has no effect, and a section in which it takes effect.
CACHE_KEYS = [
    ("redis", "redis: {endpoints: ['redis://127.0.0.1:6379']}", REDIS + "{endpoints: ['redis://127.0.0.1:6379']}"),
    ("embedded", "provider: redis, embedded: {dram_bytes: 8MiB}", "embedded: {dram_bytes: 8MiB}"),
    ("mooncake", "mooncake: {replica_num: 1}", "provider: mooncake, mooncake: {replica_num: 1}"),
    ("yuanrong", "yuanrong: {port: 1}", "provider: yuanrong, yuanrong: {port: 1}"),
    ("near_cache_bytes", "near_cache_bytes: 2MiB", "provider: redis, near_cache_bytes: 2MiB"),
    ("embedded.disk", "embedded: {disk: {direct_io: false}}", "embedded: {disk: {direct_io: false, directories: [d]}}"),
    ("negative.names", "negative: {names: [a]}", "negative: {names: [a], ttl_ms: 100}"),
    ("prefetch", "prefetch: {concurrency: 1}", "prefetch: {concurrency: 1, enabled: true}"),
    ("warm_on_start", "warm_on_start: true, hot_keys: false", "warm_on_start: true"),
    ("warm_on_start", "warm_on_start: true, shared: true", "warm_on_start: true"),
    (
        "coordination.redis",
        "coordination: {redis: {db: 1}}",
        "coordination: {redis: {db: 1, endpoints: ['redis://h:1']}}",
    ),
    (
        "coordination.read_lease_ms",
        "coordination: {read_lease_ms: 5}",
        "provider: redis, coordination: {read_lease_ms: 5}",
    ),
    ("redis.master_name", REDIS + "{master_name: m}", REDIS + "{master_name: m, mode: sentinel}"),
    ("redis.hash_tag", REDIS + "{hash_tag: t}", REDIS + "{hash_tag: t, mode: cluster}"),
    ("dynamic", "dynamic: {library: p.so}", "provider: dynamic, default_ttl_seconds: 9, dynamic: {library: p.so}"),
    ("redis.username", REDIS + "{username: u}", REDIS + "{username: u, password_env: P}"),
    ("redis.tls_ca_file", REDIS + "{tls_ca_file: c}", REDIS + "{tls_ca_file: c, endpoints: ['rediss://h:1']}"),
    ("redis.wait_timeout_ms", REDIS + "{wait_timeout_ms: 1}", REDIS + "{wait_timeout_ms: 1, wait_aof: true}"),
    (
        "yuanrong.port",
        "provider: yuanrong, yuanrong: {port: 1, etcd_address: 'h:1'}",
        "provider: yuanrong, yuanrong: {cluster_name: c, etcd_address: 'h:1'}",
    ),
]
POSTGRES = "type: sqlfs, sql: {backend: postgresql, user: u, database: d, "
QUEUE = "type: queuefs, queue: {db_path: ':memory:'}, "
SQLITE = "type: sqlfs, sql: {db_path: ':memory:'}, "
MOUNT_KEYS = [
    ("encrypted", "type: memfs, encrypted: true", "type: memfs, encrypted: false"),
    ("cache", QUEUE + "cache: true", QUEUE + "cache: false"),
    ("cache", "type: serverinfofs, cache: true", "type: memfs, cache: true"),
    ("exclusive", "type: memfs, exclusive: true", SQLITE + "exclusive: true"),
    ("content_revalidate_ms", "type: memfs, content_revalidate_ms: 5", SQLITE + "content_revalidate_ms: 5"),
    ("revalidate_ms", QUEUE + "revalidate_ms: 5", SQLITE + "revalidate_ms: 5"),
    ("sql.tls", "type: sqlfs, sql: {db_path: d, tls: verify}", POSTGRES + "tls: verify}"),
    ("sql.ca_file", POSTGRES + "ca_file: c}", POSTGRES + "ca_file: c, tls: verify}"),
    ("queue.db_path", "type: queuefs, queue: {db_path: q, in_redis: true}", "type: queuefs, queue: {db_path: q}"),
    (
        "s3.disable_ssl",
        "type: s3fs, s3: {bucket: b, disable_ssl: true, endpoint: 'https://h'}",
        "type: s3fs, s3: {bucket: b, disable_ssl: true, endpoint: h}",
    ),
]


@pytest.mark.parametrize("section, rows", [("cache", CACHE_KEYS), ("mount", MOUNT_KEYS)], ids=["cache", "mount"])
def test_unused_keys_are_rejected(tmp_path, section, rows):
    for key, unused, used in rows:
        result = try_ragfs("-c", config(tmp_path, **{section: unused}), "ls")
        assert result.returncode == CONFIG and f".{key}: has no effect" in result.stderr, (unused, result.stderr)
        shown = try_ragfs("-c", config(tmp_path, **{section: used}), "config", "show")
        assert shown.returncode == 0, shown.stderr
        (tmp_path / "shown.yaml").write_text(shown.stdout)
        assert try_ragfs("-c", tmp_path / "shown.yaml", "config", "show").stdout == shown.stdout


# The settings of OpenViking's cache RFC. Like its example, this has no mounts.
RFC_EXAMPLE = """
storage:
  agfs:
    cache:
      enabled: true
      provider: redis
      namespace: openviking
      failure_mode: bypass
      operation_timeout_ms: 50
      sdk_concurrency: 16
      redis:
        mode: standalone
        endpoints: ["redis://127.0.0.1:6379"]
        username: ""
        password_env: OPENVIKING_REDIS_PASSWORD
        pool_size: 32
        connect_timeout_ms: 1000
        command_timeout_ms: 20
        key_prefix: ragfs-cache
        default_ttl_seconds: 3600
        read_from_replica: false
"""


def test_rfc_example_is_valid(tmp_path):
    (tmp_path / "rfc.yaml").write_text(RFC_EXAMPLE)
    for arguments in (["config", "check", tmp_path / "rfc.yaml"], ["-c", tmp_path / "rfc.yaml", "config", "check"]):
        result = try_ragfs(*arguments)
        assert result.returncode == 0 and "only the Python module can use this file" in result.stderr, result.stderr
    assert try_ragfs("-c", tmp_path / "rfc.yaml", "ls").returncode == CONFIG


def test_redis_keys_override_the_timeout_and_ttl_of_the_cache(tmp_path, redis):
    overrides = (
        f"{REDIS}{{endpoints: ['{redis.url}'], connect_timeout_ms: 20000, command_timeout_ms: 20000, "
        "default_ttl_seconds: 500}"
    )
    file = config(tmp_path, f"failure_mode: strict, operation_timeout_ms: 1, default_ttl_seconds: 9000, {overrides}")
    redis.succeed("CLIENT", "PAUSE", "300", "WRITE")
    result = try_ragfs("-c", file, "write", "/f", stdin="x")
    assert result.returncode == 0, result.stderr
    assert 0 < int(redis.cli("TTL", redis.cli("KEYS", "*:file:*"))) <= 500


def test_queues_may_use_the_redis_section(tmp_path):
    file = config(tmp_path, "redis: {db: 1}", "type: queuefs, queue: {in_redis: true}")
    result = try_ragfs("config", "check", file)
    assert (result.returncode, result.stderr) == (0, "")


def test_keys_of_a_disabled_cache_cause_one_warning(tmp_path):
    result = try_ragfs(
        "-c", config(tmp_path, "enabled: false, embedded: {dram_bytes: 8MiB}"), "shell", stdin="ls\nls\n"
    )
    assert result.returncode == 0
    assert result.stderr.count("cache.embedded: has no effect while the cache is off") == 1


def test_ov_conf_reports_unused_keys(tmp_path):
    def check(**agfs) -> subprocess.CompletedProcess:
        (tmp_path / "ov.conf").write_text(json.dumps({"storage": {"agfs": agfs}}))
        return try_ragfs("config", "check", tmp_path / "ov.conf")

    result = check(timeout=10, backups=None, cachefs={"max_file_size_bytes": 5})
    assert result.returncode == 0 and "has no effect" not in result.stderr
    for agfs in ({"timeout": 30}, {"s3": {"bucket": "b"}}, {"backups": {"initial_partitions": 4}}):
        result = check(**agfs)
        assert (result.returncode, result.stderr.count("has no effect")) == (0, 1), result.stderr


def test_key_service_is_valid_but_never_means_plaintext(tmp_path):
    conf = tmp_path / "ov.conf"
    conf.write_text(
        json.dumps(
            {"storage": {"agfs": {"backend": "memory"}}, "encryption": {"enabled": True, "provider": "volcengine_kms"}}
        )
    )
    for command, code in ((["config", "check"], 0), (["write", "/local/f"], CONFIG)):
        result = try_ragfs("-c", conf, *command)
        assert result.returncode == code and "only OpenViking can fetch the root key" in result.stderr, result.stderr


def test_ineffective_flags_and_commands_are_rejected(tmp_path):
    for line in (
        "ls --human",
        "ls -l --human --json",
        "ls -l --agent",
        "grep x --flat -L 2",
        "grep x -C 2 -A 1",
        "serve --address 127.0.0.1:0 --timeout 1",
        "serve --address 127.0.0.1:0 --bypass-cache",
        "tour --bypass-cache",
        "config check other.yaml",
        "stats --interval 2",
        "cache stats --durability none",
    ):
        assert try_ragfs("--root", tmp_path, *line.split()).returncode == USAGE, line
    for line in ("off", "on", "flush", "invalidate /", "verify", "warm", "purge --account a"):
        result = try_ragfs("--root", tmp_path, "cache", *line.split())
        assert result.returncode != 0 and "no running process" in result.stderr, line
    for arguments in (["write", "/f", "--from", ""], ["serve", "--tokens-file", ""], ["ls", "--root", ""]):
        assert "must not be empty" in try_ragfs("-c", config(tmp_path), *arguments).stderr


def test_cache_commands_work_while_an_unreachable_process_uses_the_cache(tmp_path, redis):
    (tmp_path / "data/a").mkdir(parents=True)
    file = config(
        tmp_path,
        f"operation_timeout_ms: 10000, {REDIS}{{endpoints: ['{redis.url}']}}",
        "type: localfs, local_dir: data",
    )
    commands = (["flush"], ["invalidate", "/"], ["warm"], ["verify"], ["purge", "--account", "a"])
    with subprocess.Popen(
        [PROGRAM, "-c", file, "--json", "shell"],
        stdin=subprocess.PIPE,
        env={**os.environ, "XDG_RUNTIME_DIR": str(tmp_path)},
        stdout=subprocess.PIPE,
        text=True,
        bufsize=1,
    ) as holder:
        holder.stdin.write("stat /\n")
        assert holder.stdout.readline()
        for command in commands:
            result = try_ragfs("-c", file, "cache", *command)
            assert result.returncode == 0, (command, result.stderr)


def test_script_fails_if_an_earlier_command_failed(tmp_path):
    assert try_ragfs("--root", tmp_path, "shell", stdin="mv /missing /b\nls\n").returncode == 1


def test_script_fails_even_if_its_output_is_a_terminal(tmp_path):
    controller, terminal = os.openpty()
    with open(controller, "rb"), open(terminal, "wb") as output:
        result = subprocess.run(
            [PROGRAM, "--root", tmp_path, "shell"],
            input="cat /missing\nls /\n",
            text=True,
            stdout=output,
            stderr=subprocess.PIPE,
            env={**os.environ, "TERM": "xterm"},
            timeout=120,
            check=False,
        )
    assert result.returncode == 1 and "ragfs> " not in result.stderr


def test_grep_reports_unreadable_paths(tmp_path):
    (tmp_path / "closed").mkdir(0)
    for name, mode in (("open", 0o600), ("secret", 0)):
        (tmp_path / name).write_text("x\n")
        (tmp_path / name).chmod(mode)
    prefix = ["setpriv", "--bounding-set=-dac_override,-dac_read_search"] if os.getuid() == 0 else []
    result = try_ragfs("--root", tmp_path, "grep", "x", prefix=prefix)
    assert (result.returncode, result.stdout) == (PERMISSION, "/open:1:x\n")
    assert "/closed" in result.stderr and "/secret" in result.stderr


def test_explicit_limits_are_reported(tmp_path):
    for name in "ab":
        (tmp_path / name).write_text("x\n")
    for command in (["tree"], ["tree", "--agent"], ["grep", "x"]):
        assert "--limit" in try_ragfs("--root", tmp_path, *command, "--limit", "1").stderr
        assert try_ragfs("--root", tmp_path, *command, "--limit", "3").stderr == ""
    for limit, more in (("1", True), ("2", False)):
        assert json.loads(try_ragfs("--root", tmp_path, "--json", "tree", "--limit", limit).stdout)["more"] == more


def python(code: str, *arguments, ragfs_config: dict | None = None) -> subprocess.CompletedProcess:
    start = (
        "import sys; from harness import stand_in; stand_in.install(); import ragfs_python\n"
        "def client(**sections):\n"
        "    return ragfs_python.RAGFSBindingClient(config={'service_name': 's', **sections})\n"
    )
    return subprocess.run(
        [sys.executable, "-c", start + code, *arguments],
        capture_output=True,
        text=True,
        env={**os.environ, **worker_env(config=ragfs_config)},
        timeout=120,
        check=False,
    )


def test_listings_with_abstracts_have_no_hidden_limits(tmp_path):
    (tmp_path / "wide" / "a").mkdir(parents=True)
    (tmp_path / "wide" / "a" / ".abstract.md").write_text("x" * 100_000)
    for number in range(10_000):
        os.link(tmp_path / "wide" / "a" / ".abstract.md", tmp_path / "wide" / f"f{number}")
    (tmp_path / ("d/" * 66)).mkdir(parents=True)
    entries = json.loads(try_ragfs("--root", tmp_path, "--json", "ls", "--agent", "/wide").stdout)["entries"]
    assert (len(entries), len(entries[0]["abstract"])) == (10_001, 100_000)
    assert try_ragfs("--root", tmp_path, "tree", "--agent", "/d").returncode == UNSUPPORTED
    result = python(
        "c = client(); c.mount('localfs', '/l', {'local_dir': sys.argv[1]})\n"
        "entries = c.list_with_abstracts('/l/wide'); print(len(entries), len(entries[0]['abstract']))\n"
        "c.list_with_abstracts('/l/d', levels=None)",
        tmp_path,
    )
    assert result.stdout == "10001 100000\n" and "more than 64 levels" in result.stderr


# What OpenViking 0.5.2 passes with its default configuration.
OPENVIKING_DEFAULTS = """
c = client(cache={'enabled': False, 'runtime_enabled': False, 'provider': 'redis', 'max_file_size_bytes': 1048576,
                  'traversal_mode': 'backend', 'bypass_prefixes': []},
           pathlock={'provider': 'filesystem', 'lock_timeout_secs': 0.0, 'lock_expire_secs': 30.0},
           log={'level': 'WARNING', 'output': 'stdout'},
           git={'enabled': True, 'backend': 'local', 'default_branch': 'main', 'author_name': 'viking-bot',
                'author_email': 'bot@viking.local', 'local': {'base_dir': sys.argv[1] + '/.ovgit'}})
c.mount('serverinfofs', '/serverinfo', {'version': '1.0.0'})
c.mount('queuefs', '/queue', {'backend': 'sqlite', 'recover_stale_sec': 0, 'busy_timeout_ms': 5000,
                              'db_path': sys.argv[1] + '/queue.db'})
c.mount('localfs', '/local', {'local_dir': sys.argv[1]})
c.write('/local/a/f', b'x', ctx={'account_id': 'a'})
c.ls('/local', sort_order='asc')
"""


@pytest.mark.parametrize("ragfs_config", [None, EMBEDDED], ids=["alone", "with_cache"])
def test_openviking_defaults_cause_no_warning(tmp_path, ragfs_config):
    result = python(OPENVIKING_DEFAULTS, tmp_path, ragfs_config=ragfs_config)
    assert result.returncode == 0 and "effect" not in result.stderr and "ignore" not in result.stderr, result.stderr


def test_python_warns_once_about_each_ignored_option():
    result = python("""
client(unknown_section={'a': 1}, log={'level': 'WARNING', 'rotation': True})
client(cache={'enabled': False, 'redis': {'db': 1}, 'bypass_prefixes': ['/a']})
client(cache={'enabled': True, 'redis': {'master_name': 'm'}})
client(git={'enabled': True, 'backend': 's3',
            's3': {'bucket': 'tree', 'region': 'r', 'access_key': 'a', 'secret_key': 'b', 'use_ssl': False}})
ragfs_python.RAGFSBindingClient(config={'service_name': 's', 'git': {}}, git_config_path='/dev/null')
c = client(git={'enabled': True, 'local': {'base_dir': '/none'}, 'author_name': 'me'})
c.mount('queuefs', '/q', {'db_path': '/none/q.db'})
c.mount('sqlfs', '/s', {'cache_max_size': 5, 'host': 'h'})
for _ in range(2):
    c.write('/s/f', b'x', max_retries=9)
    c.read('/s/f', ctx={'acount_id': 'a'})
    c.read('/s/f', ctx={'bypass_cache': 'True'})
    c.ls('/s', sort_order='desc')
""")
    assert result.returncode == 0, result.stderr
    for name in (
        "unknown_section",
        "log.rotation",
        "cache.redis has",
        "cache.bypass_prefixes",
        "redis.master_name",
        "git.s3.use_ssl",
        "git.author_name",
        "option db_path",
        "option cache_max_size",
        "option host",
        "git_config_path",
        "max_retries",
        "ctx['acount_id']",
        "ctx['bypass_cache']",
        "sort_order",
    ):
        assert result.stderr.count(name) == 1, (name, result.stderr)


def test_python_rejects_options_that_it_cannot_honour():
    for code, ragfs_config, message in (
        ("client().mount('sqlfs', '/s', {'tls': 'verify'})", None, "'tls' is not supported"),
        (
            "client(cache={'enabled': True, 'provider': 'embedded', 'embedded': {'dram_bytes': 2**23}})",
            None,
            "RAGFS_CONFIG",
        ),
        (
            "client(git={'enabled': True, 'backend': 's3', 's3': {'bucket': 'b', 'region': 'r', 'cas_mode': 'other'}})",
            None,
            "unsupported cas_mode",
        ),
        ("client()", embedded_cache(namespace="other"), "differs from service_name"),
    ):
        result = python(code, ragfs_config=ragfs_config)
        assert result.returncode == 1 and message in result.stderr, result.stderr


def test_ragfs_config_overrides_only_the_keys_it_sets():
    code = (
        "c = client(cache={'bypass_prefixes': ['/m/secret']}); c.mount('memfs', '/m')\n"
        "for path in ('/m/secret', '/m/plain'):\n"
        "    c.write(path, b'x'); before = c.cache_stats()['hits']; c.read(path)\n"
        "    print(c.cache_stats()['hits'] - before)"
    )
    assert python(code, ragfs_config=EMBEDDED).stdout.split() == ["0", "1"]
    result = python(code, ragfs_config={"log": {"level": "error"}})
    assert (result.stdout.split(), result.stderr) == (["0", "1"], "")
