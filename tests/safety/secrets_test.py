"""No command prints a secret, even if it is in the wrong place or next to a syntax error."""

import pytest

from harness.command import try_ragfs
from harness.config import local_mount, s3_mount
from harness.redis_server import RedisServer
from harness.s3_proxy import endpoint
from harness.server import Server
from harness.support import wait_until
from harness.workers import run_python

SECRET = "hunter2"
KEYS = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": SECRET}


def mount(fields: str) -> str:
    return f"storage: {{agfs: {{mounts: [{{path: /, {fields}}}]}}}}"


def cache(fields: str) -> str:
    return f"storage: {{agfs: {{mounts: [{{path: /, type: memfs}}], cache: {{{fields}}}}}}}"


def output_of(*arguments, succeeds: bool = False, **env: str) -> str:
    result = try_ragfs(*arguments, env={**KEYS, "PATH": "", **env})
    output = result.stderr + result.stdout
    assert (result.returncode == 0) == succeeds and SECRET not in output, output
    return output


INVALID_FILES = {
    "endpoint": mount("type: s3fs, s3: {bucket: abc, endpoint: 'http://me:hunter2@127.0.0.1:1'}"),
    "bare_endpoint": mount("type: s3fs, s3: {bucket: abc, endpoint: 'me:hunter2@127.0.0.1:1'}"),
    "query": mount("type: s3fs, s3: {bucket: abc, endpoint: 'http://127.0.0.1:1/?token=hunter2'}"),
    "host": mount("type: sqlfs, sql: {backend: mariadb, user: u, database: d, host: 'u:hunter2@db'}"),
    "db_path": mount("type: sqlfs, sql: {db_path: 'postgres://u:hunter2@db/d'}"),
    "backend": mount("type: sqlfs, sql: {backend: 'postgres://u:hunter2@db/d'}"),
    "section": mount("type: sqlfs, sql: 'postgres://u:hunter2@db/d'"),
    "missing_space": mount("type: sqlfs, sql: {password:hunter2}"),
    "alias": mount("type: sqlfs, sql: {password: *hunter2}"),
    "redis": cache("provider: redis, redis: {endpoints: ['redis://h:1?password=hunter2']}"),
    "engine": cache("provider: mooncake, mooncake: {metadata_server: 'redis://:hunter2@h:1'}"),
    "token_file": "hunter2hunter2hunter2\n",
    "open_string": '{"vlm": {"api_key": "hunter2\n}}',
    "after_string": '{"vlm": {"api_key": "hunter2" x}}',
    "ov_endpoint": '{"storage": {"agfs": {"backend": "s3", "s3": {"bucket": "abc", "region": "r", "access_key": "a",'
    '"secret_key": "hunter2", "endpoint": "http://me:hunter2@127.0.0.1:1"}}}}',
}


@pytest.mark.parametrize("name", INVALID_FILES)
def test_an_error_names_the_line_but_not_the_secret(tmp_path, name):
    (tmp_path / "conf").write_text(INVALID_FILES[name])
    for command in (["doctor"], ["config", "show"]):
        assert "conf:1" in output_of("-c", tmp_path / "conf", *command)


def test_secrets_in_the_environment_are_not_printed(tmp_path):
    bucket = ["--root", "s3://abc", "doctor"]
    assert "endpoint" in output_of(*bucket, AWS_ENDPOINT_URL="http://me:hunter2@127.0.0.1:1")
    output_of(*bucket, AWS_ENDPOINT_URL="http://s3.invalid", http_proxy="http://me:hunter2@proxy:port", no_proxy="")
    config = tmp_path / "conf"
    config.write_text(
        mount("type: sqlfs, sql: {backend: mariadb, user: u, database: d, password_env: hunter2}")
        + "\nserver: {tokens_env: hunter2}"
    )
    assert output_of("-c", config, "doctor").count("is not set") == 2
    config.write_text(cache("provider: mooncake, mooncake: {environment: [MC_REDIS_PASSWORD=hunter2, LEVEL=3]}"))
    assert "LEVEL=3" in output_of("-c", config, "config", "show", succeeds=True)


def test_the_value_of_an_unknown_option_is_not_printed():
    assert '"--token"' in output_of("ls", f"--token={SECRET}")


def test_exceptions_of_the_module_hold_no_secret():
    output = run_python(
        "-c",
        """
from ragfs_python import RAGFSBindingClient as Client
url = "://me:hunter2@127.0.0.1:1"
redis = {"enabled": True, "provider": "redis", "redis": {"endpoints": ["redis" + url]}}
for call in (lambda: Client(None, config={"service_name": "s", "cache": redis}),
             lambda: Client().mount("s3fs", "/s", {"bucket": "abc", "endpoint": "http" + url}),
             lambda: Client().mount("sqlfs", "/s", {"backend": "mariadb", "user": "u", "database": "d", "host": url})):
    try:
        call()
    except Exception as error:
        print("raised", error)
""",
        **KEYS,
    )
    assert output.count("raised") == 3 and "service_name" not in output and SECRET not in output, output


@pytest.mark.integration
@pytest.mark.parametrize(
    "login",
    [
        "password_env: WORD",
        "username: me, password_env: WORD",
        "mode: sentinel, master_name: m, sentinel_password_env: WORD",
    ],
)
def test_a_password_that_redis_repeats_is_not_printed(tmp_path, login):
    with RedisServer(config='rename-command AUTH ""') as redis:
        assert SECRET in redis.cli("AUTH", SECRET)
        (tmp_path / "conf").write_text(cache(f"provider: redis, redis: {{endpoints: ['{redis.url}'], {login}}}"))
        for password in (SECRET, SECRET * 40):  # the server truncates a long one
            assert "unknown command" in output_of("-c", tmp_path / "conf", "doctor", WORD=password)


@pytest.mark.integration
def test_a_token_that_s3_repeats_is_not_printed():
    body = f"<Error><Code>InvalidToken</Code><Message>Bad token {SECRET * 5}</Message></Error>".encode()
    with endpoint(lambda _: (400, {}, body)) as url:
        assert "Bad token" in output_of("--root", "s3://abc", "ls", AWS_ENDPOINT_URL=url, AWS_SESSION_TOKEN=SECRET * 9)


@pytest.mark.integration
def test_the_files_of_aws_are_not_served(tmp_path, minio):
    mounts = [s3_mount(minio), local_mount(tmp_path / "home", "/home")]
    (tmp_path / "home").mkdir()
    for variable in ("HOME", "AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE", "AWS_WEB_IDENTITY_TOKEN_FILE"):
        environment = {**KEYS, variable: f"{tmp_path}/home/secret"}
        with Server(mounts=mounts, environment=environment) as server:
            assert "AWS credentials" in server.start_error and "move it outside" in server.start_error
    with Server({"allow_local_mounts": True}, environment=environment) as server:
        server.succeed(
            "POST",
            "/api/v1/mount",
            {"fstype": "s3fs", "path": "/s3", "config": {"s3": {"bucket": "tree", "endpoint": minio}}},
        )
        added = {"fstype": "localfs", "path": "/home", "config": {"local_dir": f"{tmp_path}/home"}}
        assert server.json("POST", "/api/v1/mount", added)[0] == 400
        assert wait_until(lambda: "move it outside" in server.stderr())
