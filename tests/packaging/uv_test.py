"""Installs and upgrades OpenViking and our module with `uv tool`, by the commands of the documentation."""

import os
import sys
import zipfile
from pathlib import Path

import pytest

from harness.openviking_environment import REQUIREMENTS, VERSION, shared_environment, site_packages
from harness.support import ROOT, build_package, installed_tool, run

INSTALL = "uv tool install openviking --with-executables-from 'ragfs-python[openviking] @ .'"
UPGRADE = f"{INSTALL} --reinstall-package ragfs-python"
UPSTREAM_UPGRADE = "uv tool install openviking --upgrade"


@pytest.fixture
def shell(tmp_path):
    """Runs a command in the clone. The only `ragfs` and `openviking-server` on the PATH are those of uv."""
    programs = tmp_path / "bin"
    programs.mkdir()
    (programs / "uv").symlink_to(installed_tool("venv/bin/uv"))
    (tmp_path / "ov.conf").write_text(f'{{"storage": {{"workspace": "{tmp_path}/data"}}}}')
    variables = {
        "PATH": f"{programs}:{os.defpath}",
        "UV_TOOL_BIN_DIR": programs,
        "UV_TOOL_DIR": tmp_path / "tools",
        "UV_CACHE_DIR": tmp_path / "cache",
        "UV_PYTHON": sys.executable,
    }
    return lambda command: run(["sh", "-c", command], cwd=ROOT, env=variables, timeout=None)


def publish(index: Path, version: str) -> None:
    """Writes a wheel of OpenViking that only refers to the installed one, so that uv downloads nothing."""
    info = f"openviking-{version}.dist-info"
    files = {
        "shared.pth": str(site_packages(shared_environment())),
        f"openviking-{version}.data/scripts/openviking-server": "#!python\n",
        f"{info}/METADATA": f"Metadata-Version: 2.1\nName: openviking\nVersion: {version}\n",
        f"{info}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    with zipfile.ZipFile(index / f"openviking-{version}-py3-none-any.whl", "w") as wheel:
        for name, text in files.items():
            wheel.writestr(name, text)
        wheel.writestr(f"{info}/RECORD", "".join(f"{name},,\n" for name in [*files, f"{info}/RECORD"]))


@pytest.mark.integration
@pytest.mark.wheel
def test_upgrade_keeps_the_module_and_the_version_of_openviking(shell, tmp_path, monkeypatch):
    guide = (ROOT / "docs/guides/openviking.md").read_text()
    assert all(command in guide for command in (INSTALL, UPGRADE, UPSTREAM_UPGRADE))
    (tmp_path / "uv.toml").write_text(f'no-index = true\nfind-links = ["{tmp_path}"]\n')
    monkeypatch.setenv("UV_CONFIG_FILE", str(tmp_path / "uv.toml"))
    install = INSTALL.replace("@ .", f"@ {build_package('wheel', tmp_path)}")
    doctor = f"ragfs doctor --config {tmp_path}/ov.conf"

    publish(tmp_path, "0.5.1")
    shell(UPSTREAM_UPGRADE)
    shell(install)
    publish(tmp_path, VERSION)
    publish(tmp_path, "99.0")
    shell(UPGRADE.replace(INSTALL, install))
    assert "openviking v0.5.1\n" in shell("uv tool list")
    assert "will load RAGFS" in shell(doctor)

    shell(UPSTREAM_UPGRADE)
    assert "openviking v99.0\n" in shell("uv tool list") and not (tmp_path / "bin/ragfs").exists()
    assert INSTALL in shell(f"build/release/{doctor}")
    shell(install)
    assert "openviking v99.0\n" in shell("uv tool list") and "s3fs" in shell("ragfs version")


@pytest.mark.full
@pytest.mark.serial
@pytest.mark.wheel
def test_installation_from_source_with_the_real_openviking(shell, tmp_path):
    for command in (f"{INSTALL} --constraints {REQUIREMENTS}", UPGRADE):
        shell(command)
        assert "will load RAGFS" in shell(f"ragfs doctor --config {tmp_path}/ov.conf")
