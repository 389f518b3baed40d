"""Tests installing and removing the module beside OpenViking's package: selection, log line, doctor and old data.

The files are copied to where the wheel puts them. wheel_test.py does the same with pip and the real server.
"""

import shutil

import pytest

from drop_in import CONFIG, Installation
from harness.command import PROGRAM
from harness.config import agfs_config, write_config
from harness.support import BUILD

pytestmark = pytest.mark.integration


@pytest.fixture
def installation(tmp_path):
    return Installation(tmp_path)


def test_each_module_reads_what_the_other_wrote_despite_the_cache(installation, redis):
    cache = {"provider": "redis", "params": {"endpoints": [redis.url], "command_timeout_ms": 20000}}
    installation.configure({"cachefs": {"backend": "cache"}}, cache=cache)
    (installation.folder / "data/viking/a").mkdir(parents=True)
    (installation.folder / "data/viking/a/f").write_text("zero")
    assert installation.serve("one") == "found zero\n"

    module = installation.install()
    output = installation.serve("two")
    (line,) = (line for line in output.splitlines() if "module=ragfs-python/" in line)
    assert line.endswith("mount=/local backend=localfs provider=redis consistency=host")
    assert "found one" in output

    shutil.rmtree(module)
    assert installation.serve("three") == "found two\n"
    installation.install()
    installation.configure({"cachefs": {"backend": "cache"}}, cache=cache, server={"workers": 2})
    output = installation.serve("four")
    assert "found three" in output and "provider=redis consistency=host" in output


def test_doctor_names_the_module(installation):
    assert "will load its own module; to replace it, run" in installation.doctor()
    module = installation.install()
    for output in (installation.doctor(), installation.doctor(program=PROGRAM, PATH=str(installation.bin))):
        assert "OpenViking 0.5.2" in output and f"from {module}" in output and "warning" not in output, output
        assert "storage: not checked, because OpenViking will create" in output
    assert not (installation.folder / "data").exists()
    assert "module: warning: unknown" in installation.doctor(program=PROGRAM, PATH="/nonexistent")
    next(module.glob("_native*.so")).write_bytes(b"not a library")
    assert "FAIL  module: " in installation.doctor(CONFIG)


def test_doctor_lists_unsupported_settings_and_checks_the_others(installation, redis):
    (installation.bin / "openviking-server").unlink()  # saves the time of the probe
    (installation.folder / "data/viking").mkdir(parents=True)
    installation.configure({"backups": {"items": [{"name": "primary", "backend": "local"}]}})
    assert "needs a unique name" in installation.doctor(CONFIG)
    installation.configure({"timeout": 30})
    assert "storage.agfs.timeout: has no effect" in installation.doctor()

    redis.require_password("secret")
    cache = {"provider": "redis", "params": {"endpoints": [redis.url], "password": "${PASSWORD}"}}
    installation.configure(
        {"cachefs": {"backend": "cache"}}, cache=cache, encryption={"enabled": True, "provider": "vault"}
    )
    output = installation.doctor(PASSWORD="secret")
    assert "only OpenViking can fetch the root key from vault" in output and "cache provider redis: works" in output
    assert "FAIL  cache provider redis" in installation.doctor(6, PASSWORD="wrong")

    redis.require_password("")
    cache = {"provider": "dynamic", "params": {"library": str(BUILD / "libfake_provider.so"), "redis": redis.url}}
    installation.configure({"cachefs": {"backend": "cache"}}, cache=cache)
    assert "cache provider dynamic: works" in installation.doctor()
    overlay = installation.folder / "ragfs.yaml"
    write_config(overlay, agfs_config(cache={"provider": "embedded"}))
    assert "cache provider embedded: works" in installation.doctor(RAGFS_CONFIG=str(overlay))
