"""The container engine of these tests."""

import os

import pytest

from harness.support import ROOT, build_lock, run
from podman_engine import Podman


@pytest.fixture
def podman(request):
    if os.getuid() != 0:
        pytest.skip("requires root")
    if request.node.get_closest_marker("full"):
        run([ROOT / "scripts/install_test_tools.sh", "compose"])
    with build_lock("containers"):
        engine = Podman()
        engine.remove_containers()  # of an interrupted run
        engine.remove_outdated_images()
        engine.import_debian()
        yield engine
        engine.remove_containers()
