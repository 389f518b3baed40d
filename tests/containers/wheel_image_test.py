"""Builds deploy/wheel.Dockerfile unchanged, and installs its wheel in an image without a compiler."""

import shutil

import pytest

from harness.support import ROOT, run
from podman_engine import DEBIAN_IMAGE, documented_command

pytestmark = [pytest.mark.full, pytest.mark.serial]

PYTHON_IMAGE = "docker.io/library/python:3.10-slim-bookworm"
# In /usr/local, conda's libraries would replace Debian's. A mirror of PyPI may have a private CA.
STAND_IN = f"""FROM {DEBIAN_IMAGE}
COPY . /opt/
RUN ln -s /opt/python/bin/python3 /usr/local/bin/python3
ENV PATH=/usr/local/bin:$PATH PIP_CERT=/opt/pypi.crt
"""
HIT = """
import ragfs_python
client = ragfs_python.RAGFSBindingClient()
client.mount("localfs", "/local", {"local_dir": "/srv"})
client.write("/local/hello.md", b"Hello")
print(client.read("/local/hello.md"), client.cache_stats()["hits"])
"""


def test_wheel_for_another_python(podman, tmp_path):
    run([ROOT / "scripts/install_test_tools.sh", "python3.10"])
    shutil.copytree(ROOT / "build/python3.10", tmp_path / "base/python", symlinks=True)
    shutil.copy("/etc/ssl/certs/ca-certificates.crt", tmp_path / "base/pypi.crt")
    podman.build_stand_in(PYTHON_IMAGE, STAND_IN, tmp_path / "base")
    command = documented_command("docs/getting-started/install.md", "docker build --file deploy/wheel")
    podman.build(*(tmp_path / "dist" if word == "dist" else word for word in command[2:]))
    [wheel] = (tmp_path / "dist").iterdir()
    assert "-cp310-manylinux_2_35_" in wheel.name

    script = 'python3 -m pip install --quiet --no-deps /dist/*.whl >&2 && python3 -c "$0"'
    options = ["--rm", "--pull=never", "--network=none", f"--volume={wheel.parent}:/dist:ro"]
    assert podman("run", *options, PYTHON_IMAGE, "sh", "-c", script, HIT) == "b'Hello' 1"
