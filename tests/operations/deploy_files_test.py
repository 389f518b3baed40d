"""The files in deploy/: the alert rules and the dashboard with a real Prometheus, and the systemd service."""

import json
import math
import re
import subprocess
import uuid

import pytest

from harness.command import PROGRAM, succeeds
from harness.prometheus_server import PrometheusServer, prometheus_tool
from harness.s3_servers import KEY, SECRET
from harness.server import Server
from harness.support import ROOT, run, wait_for_file_events, wait_until

pytestmark = pytest.mark.integration

DEPLOY = ROOT / "deploy"


def test_every_alert_fires_and_resolves():
    run([prometheus_tool("promtool"), "test", "rules", DEPLOY / "alerts_test.yml"])
    alerts = set(re.findall(r"- alert: (\w+)", (DEPLOY / "alerts.yml").read_text()))
    assert alerts and alerts == set(re.findall(r"- alertname: (\w+)", (DEPLOY / "alerts_test.yml").read_text()))


def dashboard_queries(prometheus) -> list[str]:
    """Returns the panels' queries with Grafana's variables set to "All"."""
    dashboard = json.loads((DEPLOY / "dashboard.json").read_text())
    values = {"__rate_interval": "5m"}

    def expand(text):
        return re.sub(r"\$(\w+)", lambda match: values[match[1]], text)

    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            selector, label = re.fullmatch(r"label_values\((.*), (\w+)\)", expand(variable["query"])).groups()
            values[variable["name"]] = "|".join(prometheus.api(f"label/{label}/values", {"match[]": selector}))
    panels = [panel for panel in dashboard["panels"] if panel["type"] != "row"]
    assert all(panel["targets"] for panel in panels)
    return [expand(target["expr"]) for panel in panels for target in panel["targets"]]


def test_dashboard_and_rules_fit_real_servers(tmp_path, redis, minio):
    (tmp_path / "disk").mkdir()
    on_disk = {"embedded": {"disk": {"directories": [f"{tmp_path}/disk"], "min_free_bytes": 0}}}
    in_redis = {
        "provider": "redis",
        "namespace": "n",
        "redis": {"endpoints": [redis.url]},
        "prefetch": {"enabled": False},
        "operation_timeout_ms": 20_000,
    }
    s3 = {
        "bucket": "tree",
        "region": "us-east-1",
        "endpoint": minio,
        "access_key_id": KEY,
        "secret_access_key_env": "SECRET",
    }
    mount = {"path": "/s3", "type": "s3fs", "s3": s3, "backups": [{"name": "b", "type": "memfs"}]}
    with (
        Server(cache=on_disk, environment={"SECRET": SECRET}, mounts=[mount]) as first,
        Server(cache=in_redis) as second,
        PrometheusServer(f"127.0.0.1:{first.port}", f"127.0.0.1:{second.port}") as prometheus,
    ):
        assert wait_until(lambda: len(prometheus.query("ragfs_build_info")) == 2)
        rules = prometheus.api("rules")["groups"][0]["rules"]
        # A rule with a misspelled name would never fire, although its unit test passes.
        empty = {name for rule in rules for name in re.findall(r"\b(?:ragfs|process)_\w+", rule["query"])}
        empty.update(dashboard_queries(prometheus))
        empty.remove("ragfs_cache_provider_errors_total")  # appears with the first error; see below
        assert len(empty) > 40

        def every_query_has_data():
            name = uuid.uuid4().hex
            assert first.request("PUT", f"/api/v1/files?path=/s3/{name}", b"x")[0] == 200
            # The cache has not seen this directory, so the first read is a miss.
            (second.data / name).mkdir()
            (second.data / name / "f").write_text("x")
            wait_for_file_events(second.process.pid)
            for _ in range(2):
                assert second.request("GET", f"/api/v1/files?path=/local/{name}/f")[0] == 200
            empty.difference_update(
                [
                    query
                    for query in empty
                    if any(math.isfinite(float(sample["value"][1])) for sample in prometheus.query(query))
                ]
            )
            return not empty

        assert wait_until(every_query_has_data), empty
        assert wait_until(
            lambda: all(
                rule["health"] == "ok" and not rule["alerts"] for rule in prometheus.api("rules")["groups"][0]["rules"]
            )
        )

        redis.succeed("CONFIG", "SET", "maxmemory", "1")
        empty.add(next(rule["query"] for rule in rules if rule["name"] == "RagfsRedisFull"))
        assert wait_until(every_query_has_data), empty


def test_package_generates_one_private_token(tmp_path):
    script = (
        (DEPLOY / "debian/postinst")
        .read_text()
        .replace("ragfs -g ragfs", "root -g root")
        .replace("-g ragfs", "-g root")
    )
    script = re.sub(r"/(etc|var/lib|run)/", f"{tmp_path}/\\1/", script)
    stubs = "alias systemd-sysusers=true deb-systemd-helper=true\n"
    tokens = tmp_path / "etc/ragfs/tokens"
    tokens.parent.mkdir(parents=True)
    run(["sh", "-c", stubs + script, "postinst", "configure"])
    first = tokens.read_text()
    run(["sh", "-c", stubs + script, "postinst", "configure", "0.7.0"])
    assert tokens.read_text() == first and tokens.stat().st_mode & 0o777 == 0o640
    with Server({"tokens_file": tokens}) as server:
        assert server.request("GET", "/api/v1/directories?path=/")[0] == 401
        server.succeed("PUT", "/api/v1/files?path=/local/f", b"x", {"Authorization": f"Bearer {first.split()[0]}"})


def test_service_is_valid_and_hardened(tmp_path):
    text = (DEPLOY / "ragfs.service").read_text()
    unit = tmp_path / "ragfs.service"
    unit.write_text(re.sub(r"^(Exec\w+)=ragfs ", rf"\1={PROGRAM} ", text, flags=re.MULTILINE))
    # An unknown key is only a warning.
    verified = subprocess.run(
        ["systemd-analyze", "verify", "--man=no", "--recursive-errors=no", unit],
        capture_output=True,
        text=True,
        check=False,
    )
    assert verified.returncode == 0 and "ragfs.service" not in verified.stderr, verified.stderr
    run(["systemd-analyze", "security", "--offline=yes", "--threshold=25", unit])  # an exposure of 2.5 out of 10

    (tmp_path / "etc").mkdir()
    run(["systemd-sysusers", f"--root={tmp_path}", DEPLOY / "sysusers.conf"])
    assert (tmp_path / "etc/passwd").read_text().startswith(re.search(r"^User=(\w+)", text, re.MULTILINE)[1] + ":")

    (tmp_path / "data").mkdir()
    (tmp_path / "ragfs.yaml").write_text((DEPLOY / "ragfs.yaml").read_text().replace("/var/lib/ragfs", str(tmp_path)))
    succeeds("--config", tmp_path / "ragfs.yaml", "config", "check")
