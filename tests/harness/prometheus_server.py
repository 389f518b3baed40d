"""A private Prometheus server on a free loopback port. It is killed at the end of the `with` block."""

import contextlib
import json
import shutil
import subprocess
import tempfile
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path

from harness.support import ROOT, installed_tool, reserved_port, wait_until


def prometheus_tool(name: str) -> Path:
    """Returns `prometheus` or `promtool` from the PATH, or else from build/prometheus."""
    found = shutil.which(name)
    return Path(found) if found else installed_tool(f"prometheus/usr/bin/{name}")


class PrometheusServer:
    """Scrapes each target (HOST:PORT) as the job "ragfs", and evaluates deploy/alerts.yml, once a second."""

    def __init__(self, *targets: str):
        self.config = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [str(ROOT / "deploy/alerts.yml")],
            "scrape_configs": [{"job_name": "ragfs", "static_configs": [{"targets": targets}]}],
        }

    def __enter__(self):
        with contextlib.ExitStack() as stack:
            self.address = f"127.0.0.1:{stack.enter_context(reserved_port())}"
            home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            (home / "prometheus.yml").write_text(json.dumps(self.config))
            process = stack.enter_context(
                subprocess.Popen(
                    [
                        prometheus_tool("prometheus"),
                        f"--config.file={home}/prometheus.yml",
                        "--log.level=warn",
                        f"--storage.tsdb.path={home}/data",
                        f"--web.listen-address={self.address}",
                    ]
                )
            )
            stack.callback(process.kill)
            assert wait_until(lambda: process.poll() is not None or self.is_ready()) and process.poll() is None
            self.resources = stack.pop_all()
        return self

    def __exit__(self, *_error):
        self.resources.close()

    def is_ready(self) -> bool:
        with contextlib.suppress(OSError), urllib.request.urlopen(f"http://{self.address}/-/ready", timeout=60):
            return True
        return False

    def api(self, path: str, parameters: dict | None = None):
        """Returns the member `data` of the reply to GET /api/v1/`path`."""
        url = f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters or {})}"
        try:
            with urllib.request.urlopen(url, timeout=60) as response:
                return json.load(response)["data"]
        except urllib.error.HTTPError as error:
            raise AssertionError(f"{path} {parameters}: {error.read().decode()}") from None

    def query(self, expression: str) -> list[dict]:
        """Returns the samples, each as {"metric": labels, "value": [time, text]}."""
        return self.api("query", {"query": expression})["result"]
