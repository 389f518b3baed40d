"""Checks deploy/openviking/helm-values.yaml without a cluster.

The chart is only in OpenViking's sources. The test therefore renders it only if RAGFS_TEST_OPENVIKING provides them and
helm is on the PATH. Otherwise, it checks the values themselves.
"""

import json
import re
import shlex
import shutil
from pathlib import Path

import pytest

from harness.command import ragfs
from harness.openviking_environment import EXISTING
from harness.production_guide import block
from harness.support import ROOT, run

pytestmark = pytest.mark.integration  # for the module yaml

VALUES = ROOT / "deploy/openviking/helm-values.yaml"


def module_file(annotations: dict, variables: list, mounts: list, volumes: list) -> str:
    """Returns the content of the file that RAGFS_CONFIG names in a pod with these settings."""
    [path] = [Path(variable["value"]) for variable in variables if variable["name"] == "RAGFS_CONFIG"]
    [name] = [mount["name"] for mount in mounts if Path(mount["mountPath"]) == path.parent]
    [items] = [volume["downwardAPI"]["items"] for volume in volumes if volume["name"] == name]
    [field] = [item["fieldRef"]["fieldPath"] for item in items if item["path"] == path.name]
    return annotations[re.fullmatch(r"metadata\.annotations\['(.+)'\]", field)[1]]


def render(folder: Path) -> str:
    """Runs the guide's command as `helm template`, which contacts no cluster."""
    (folder / "my-values.yaml").write_text(json.dumps({"config": {"server": {"root_api_key": "root-key"}}}))
    command = block("Kubernetes", "sh").replace("helm install", "helm template")
    words = [
        word.replace("~/OpenViking", str(EXISTING / "source")).replace("~/ragfs", str(ROOT))
        for word in shlex.split(command)
    ]
    return run(words, cwd=folder, env={"HOME": str(folder)})


def test_the_pod_gets_our_image_and_settings(tmp_path):
    import yaml  # not installed yet when the build lists the tests

    values, ov_conf = yaml.safe_load(VALUES.read_text()), json.dumps({"storage": {"workspace": str(tmp_path)}})
    annotations = values["podAnnotations"]
    text = module_file(annotations, values["extraEnv"], values["extraVolumeMounts"], values["extraVolumes"])
    if EXISTING and shutil.which("helm"):
        objects = {found["kind"]: found for found in yaml.safe_load_all(render(tmp_path))}
        template, ov_conf = objects["Deployment"]["spec"]["template"], objects["ConfigMap"]["data"]["ov.conf"]
        annotations, pod = template["metadata"]["annotations"], template["spec"]
        [container] = pod["containers"]
        assert container["image"] == "{repository}:{tag}".format(**values["image"])
        assert module_file(annotations, container["env"], container["volumeMounts"], pod["volumes"]) == text
        assert "terminationGracePeriodSeconds" not in pod and "args" not in container, "shorten the guide"
        print("rendered the chart")

    (tmp_path / "ov.conf").write_text(ov_conf)
    (tmp_path / "ragfs.yaml").write_text(text)
    shown = ragfs("--config", "ov.conf", "config", "show", cwd=tmp_path, env={"RAGFS_CONFIG": "ragfs.yaml"})
    assert shown.stderr == ""
    settings = yaml.safe_load(shown.stdout)
    assert settings["storage"]["agfs"]["cache"]["embedded"]["dram_bytes"] in ("1GiB", 1 << 30)
    assert settings["python"]["metrics_listen"] == f"0.0.0.0:{annotations['prometheus.io/port']}"
