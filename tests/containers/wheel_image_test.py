"""Builds deploy/wheel.Dockerfile unchanged, and installs its wheel in an image without a compiler."""

import pytest

from harness.support import ROOT, run
from podman_engine import DEBIAN_IMAGE, documented_command

pytestmark = [pytest.mark.full, pytest.mark.serial]

PYTHON_IMAGE = "docker.io/library/python:3.10-slim-bookworm"
HIT = """
import ragfs_python
client = ragfs_python.RAGFSBindingClient()
client.mount("localfs", "/local", {"local_dir": "/srv"})
client.write("/local/hello.md", b"Hello")
print(client.read("/local/hello.md"), client.cache_stats()["hits"])
"""


def test_wheel_for_another_python(podman, tmp_path):
    run([ROOT / "scripts/install_test_tools.sh", "python3.10"])
    dockerfile = f"FROM {DEBIAN_IMAGE}\nCOPY . /usr/local/\nENV PATH=/usr/local/bin:$PATH"
    podman.build_stand_in(PYTHON_IMAGE, dockerfile, ROOT / "build/python3.10")
    command = documented_command("docs/getting-started/packages.md", "docker build --file deploy/wheel")
    podman.build(*(tmp_path / "dist" if word == "dist" else word for word in command[2:]))
    [wheel] = (tmp_path / "dist").iterdir()
    assert "-cp310-manylinux_2_35_" in wheel.name

    script = 'python3 -m pip install --quiet --no-deps /dist/*.whl >&2 && python3 -c "$0"'
    options = ["--rm", "--pull=never", "--network=none", f"--volume={wheel.parent}:/dist:ro"]
    assert podman("run", *options, PYTHON_IMAGE, "sh", "-c", script, HIT) == "b'Hello' 1"
