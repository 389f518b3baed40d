"""`ragfs config check` and the Python module accept the same ov.conf files, with the same warnings."""

import json
import os
import subprocess
import sys

from harness.command import PROGRAM
from harness.workers import worker_env

OPEN_EACH = """
import sys, ragfs_python
for file in sys.argv[1:]:
    try:
        ragfs_python.RAGFSBindingClient(file, {"service_name": "s"}).close()
        print(True)
    except (RuntimeError, ValueError):
        print(False)
"""


def agfs(**sections) -> str:
    return json.dumps({"storage": {"agfs": sections}})


def provider(name: str, **params) -> str:
    return json.dumps(
        {"cache": {"provider": name, "params": params}, "storage": {"agfs": {"queuefs": {"backend": "cache"}}}}
    )


VALID = [
    '{"server": {"port": $NUMBER}}',
    '{"service_name": "a", "service_name": "b"}',
    agfs(pathlock={"lock_expire_secs": "${NUMBER}", "odd": 1}),
    agfs(pathlock={"provider": "filesystem", "lock_expire_secs": 5e9}),
    agfs(cachefs={"namespace": "n"}, timeout=30),
    provider("redis", db="${NUMBER}", pool_size=5000, master_name="m"),
    provider("embedded", dram_bytes=1),
    provider("redis", key_prefix="p"),
]
INVALID = [
    "{/* comment */}",
    agfs(pathlock={"lock_expire_secs": 0.5}),
    agfs(pathlock=5),
    agfs(cachefs={"backend": "cache"}),
    agfs(cachefs={"max_file_size_bytes": 0}),
    provider("redis", db=5000),
    provider("redis", mode="sentinel"),
    '{"encryption": {"enabled": true, "local": {"key_file": ""}}}',
]


def test_config_check_and_the_module_agree(tmp_path):
    def run(*command) -> subprocess.CompletedProcess:
        return subprocess.run(
            command,
            env={**os.environ, **worker_env(), "NUMBER": "7"},
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )

    files = {tmp_path / f"{number}.conf": text for number, text in enumerate(VALID + INVALID)}
    for file, text in files.items():
        file.write_text(text)
    module = run(sys.executable, "-c", OPEN_EACH, *files)
    assert module.returncode == 0, module.stderr
    for (file, text), accepted in zip(files.items(), module.stdout.split(), strict=True):
        check = run(PROGRAM, "config", "check", file)
        assert (check.returncode == 0) == (accepted == "True") == (text in VALID), (text, check.stderr)
        if text in VALID:
            assert check.stderr.count(f"{file}:1:") == module.stderr.count(f"{file}:1:"), (check.stderr, module.stderr)
    assert module.stderr.count(".conf:1:") == 8, module.stderr
