"""Checks with the real apt and dpkg, on a private package database, which Boost ./run would install."""

import os
import shutil

import pytest

from harness.support import ROOT, run

pytestmark = pytest.mark.skipif(not shutil.which("apt-get"), reason="requires apt")

DEBIAN_12 = {"libboost-dev": "1.74.0.3", "libboost1.74-dev": "1.74.0+ds1-21", "libboost1.81-dev": "1.81.0-5"}
FUTURE = {"libboost-dev": "1.102.0.1", "libboost1.100-dev": "1.100.0-1", "libboost1.102-dev": "1.102.0-1"}


def records(versions: dict[str, str], fields: str) -> str:
    return "".join(
        f"Package: {name}\nVersion: {version}\nArchitecture: all\nMaintainer: x\nDescription: x\n{fields}\n\n"
        for name, version in versions.items()
    )


def install_boost(tmp_path, offered: dict[str, str], installed: list[str]) -> list[str]:
    """Returns the packages that apt would install."""
    [line] = [line for line in (ROOT / "packages/build.txt").read_text().splitlines() if line.startswith("libboost")]
    settings = {
        **dict.fromkeys(["Dir::Etc", "Dir::State", "Dir::Cache", "Dir::Log"], tmp_path),
        "Dir::State::status": tmp_path / "status",
        "APT::Get::Simulate": "true",
    }
    files = {
        "boost.txt": line,
        "Packages": records(offered, "Filename: x.deb\nSize: 1"),
        "status": records({name: offered[name] for name in installed}, "Status: install ok installed"),
        "sources.list": f"deb [trusted=yes] copy:{tmp_path} ./\n",
        "apt.conf": "".join(f'{key} "{value}";\n' for key, value in settings.items()),
    }
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "lists/partial").mkdir(parents=True)
    (tmp_path / "sudo").write_text('#!/bin/sh\nexec "$@"\n')
    (tmp_path / "sudo").chmod(0o755)

    output = run(
        [ROOT / "scripts/install_packages.sh", tmp_path / "boost"],
        env={
            "APT_CONFIG": tmp_path / "apt.conf",
            "DPKG_ADMINDIR": tmp_path,
            "PATH": f"{tmp_path}:{os.environ['PATH']}",
            "RAGFS_SKIP_INSTALL": "",
        },
    )
    return [line.split()[1] for line in output.splitlines() if line.startswith("Inst ")]


@pytest.mark.parametrize(
    "offered, installed, expected",
    [
        pytest.param(DEBIAN_12, [], ["libboost1.81-dev"], id="old_default"),
        pytest.param(DEBIAN_12, ["libboost-dev", "libboost1.74-dev"], ["libboost1.81-dev"], id="old_installed"),
        pytest.param(FUTURE, [], ["libboost-dev"], id="new_default"),
        pytest.param(FUTURE, ["libboost1.100-dev"], [], id="other_installed"),
    ],
)
def test_chooses_boost(tmp_path, offered, installed, expected):
    assert install_boost(tmp_path, offered, installed) == expected


def test_reports_that_every_boost_is_too_old(tmp_path):
    with pytest.raises(AssertionError, match=r"exited with 1\n(?s:.*)apt offers no package for 'libboost-dev \(>= "):
        install_boost(tmp_path, {"libboost-dev": "1.74.0.3", "libboost1.74-dev": "1.74.0+ds1-21"}, [])
