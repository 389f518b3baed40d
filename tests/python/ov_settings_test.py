"""Runs the table of OpenViking's storage settings (ov_settings.py) against real servers."""

import contextlib
import json
import subprocess
import tempfile
from pathlib import Path

import pytest

from harness import upstream
from harness.s3_servers import KEY, SECRET
from harness.support import BUILD, installed_tool, reserved_port, run, wait_until
from harness.workers import OURS, SCRIPTS, worker_env


def redis_cli(port: int, *arguments: str) -> str:
    return subprocess.run(["redis-cli", "-p", str(port), *arguments], capture_output=True, text=True).stdout


@contextlib.contextmanager
def redis_server(settings: str, *arguments: str):
    """Yields the port of a server with these lines in its configuration file."""
    with reserved_port() as port:
        file = Path(tempfile.mkdtemp(), "redis.conf")
        file.write_text(f"port {port}\nbind 127.0.0.1\ndir {file.parent}\n{settings}\n")
        with subprocess.Popen(["redis-server", file, *arguments], stdout=subprocess.DEVNULL) as server:
            try:
                assert wait_until(lambda: redis_cli(port, "PING"))
                yield port
            finally:
                server.kill()


@pytest.fixture
def servers(tmp_path, minio):
    pem = tmp_path / "tls.pem"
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
            "-subj",
            "/CN=x",
            "-keyout",
            pem,
            "-out",
            pem,
        ]
    )
    with contextlib.ExitStack() as stack:
        tls, bus = stack.enter_context(reserved_port()), stack.enter_context(reserved_port())
        cluster = stack.enter_context(
            redis_server(f"cluster-enabled yes\ncluster-port {bus}\ncluster-announce-ip 127.0.0.1")
        )
        redis_cli(cluster, "CLUSTER", "ADDSLOTSRANGE", "0", "16383")
        main = stack.enter_context(
            redis_server(
                f"tls-port {tls}\ntls-cert-file {pem}\ntls-key-file {pem}\ntls-auth-clients no\n"
                "user app on >data ~* +@all"
            )
        )
        sentinel = stack.enter_context(
            redis_server(
                f"sentinel monitor main 127.0.0.1 {main} 1\nuser default off\nuser watcher on >watch &* +@all",
                "--sentinel",
            )
        )
        assert wait_until(lambda: "cluster_state:ok" in redis_cli(cluster, "CLUSTER", "INFO"))
        yield {
            "redis": f"redis://127.0.0.1:{main}",
            "tls": f"rediss://127.0.0.1:{tls}",
            "sentinel": f"redis://127.0.0.1:{sentinel}",
            "cluster": f"redis://127.0.0.1:{cluster}",
            "library": str(BUILD / "libfake_provider.so"),
            "s3": minio,
            "bucket": {"bucket": "tree", "region": "eu-west-1", "access_key": KEY, "secret_key": SECRET},
        }


@pytest.mark.parametrize(
    "module", [pytest.param("ours", marks=pytest.mark.integration), pytest.param("upstream", marks=pytest.mark.full)]
)
def test_every_storage_setting_takes_effect(module, servers):
    package = upstream.package()
    env = worker_env(OURS if module == "ours" else package)
    env["PYTHONPATH"] += f":{package}"
    output = run(
        [installed_tool("venv/bin/python3"), SCRIPTS / "ov_settings.py", tempfile.mkdtemp(), json.dumps(servers)],
        env=env,
    )
    assert output.splitlines()[-1] == f"{module} done", output
