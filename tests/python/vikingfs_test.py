"""Runs OpenViking's package (vikingfs.py) on our module, and on upstream's module with the fake provider library."""

import json
import tempfile

import pytest

from harness import upstream
from harness.redis_server import RedisServer
from harness.support import BUILD, installed_tool, run
from harness.workers import EMBEDDED, OURS, SCRIPTS, worker_env

pytestmark = pytest.mark.integration

CHECKS = 20  # number of checks in vikingfs.py


def redis_settings(server: RedisServer) -> dict:
    return {
        "cache": {
            "provider": "redis",
            "params": {"endpoints": [server.url], "password": server.password, "command_timeout_ms": 5000},
        }
    }


def check_vikingfs(settings: dict, ours: bool, config: dict | None = None) -> None:
    package = upstream.package()
    module = OURS if ours else package
    env = worker_env(module, config)
    env["PYTHONPATH"] += f":{package}"
    command = [installed_tool("venv/bin/python3"), SCRIPTS / "vikingfs.py", tempfile.mkdtemp(), json.dumps(settings)]
    output = run(command, env=env)
    lines = output.splitlines()
    assert sum(line.startswith("ok ") for line in lines) == CHECKS, output
    assert lines[-1] == "done", output
    assert any(line.startswith(f"module {module}") for line in lines), "another module was used"


def test_vikingfs_on_our_module():
    check_vikingfs({}, ours=True)


def test_vikingfs_on_our_module_with_embedded_cache():
    check_vikingfs({}, ours=True, config=EMBEDDED)


def test_vikingfs_on_our_module_with_cache_locks_and_queue_in_redis(redis):
    redis.require_password("secret")
    check_vikingfs(
        {**redis_settings(redis), "agfs": {"pathlock": {"provider": "cache"}, "queuefs": {"backend": "cache"}}},
        ours=True,
    )
    assert redis.calls("evalsha") > 50, "the locks were not in Redis"


def test_unmodified_vikingfs_on_the_fake_library(redis):
    """Shows that ragfs/clients/dynamic/provider_api.h matches OpenViking's interface."""
    params = {"library": str(BUILD / "libfake_provider.so"), "redis": redis.url}
    check_vikingfs({"cache": {"provider": "dynamic", "params": params}}, ours=False)
    assert redis.calls("get") > 50, "the cache was not in Redis"
