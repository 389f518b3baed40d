"""The build fails, and names the cause, if a requested engine's client library is missing or incompatible."""

import os
import subprocess

import pytest

from harness.support import ROOT

pytestmark = pytest.mark.integration


def configure(folder, *options):
    command = [
        "cmake",
        "-G",
        "Ninja",
        "-S",
        ROOT,
        "-B",
        folder,
        "-DCMAKE_BUILD_TYPE=Debug",
        "-DRAGFS_BUILD_TESTS=OFF",
        *options,
    ]
    env = {name: value for name, value in os.environ.items() if not name.startswith(("MOONCAKE_", "YUANRONG_"))}
    return subprocess.run(command, capture_output=True, text=True, timeout=300, check=False, env=env)


def test_missing_client_library_fails_configuration(tmp_path):
    result = configure(tmp_path, "-DRAGFS_WITH_MOONCAKE=ON", "-DMOONCAKE_BUILD_DIR=/none")
    assert result.returncode != 0, "cmake succeeded without Mooncake's library"
    assert "mooncake" in result.stderr, f"the error does not name the cause: {result.stderr[-400:]}"


@pytest.mark.full
def test_incompatible_client_library_fails_linking(tmp_path):
    library = tmp_path / "libmooncake_store.so"
    subprocess.run(["gcc", "-shared", "-x", "c", "-", "-o", library], input=b"int of_another_version;", check=True)
    header = ROOT / "tests" / "plugins" / "mooncake_library"
    build = tmp_path / "build"
    result = configure(
        build,
        "-DRAGFS_WITH_MOONCAKE=ON",
        f"-DMOONCAKE_STORE_INCLUDE_DIR={header}",
        f"-DMOONCAKE_STORE_LIB_DIR={tmp_path}",
    )
    assert result.returncode == 0, result.stderr[-400:]
    built = subprocess.run(
        ["ninja", "-C", build, "ragfs_engine_mooncake"], capture_output=True, text=True, timeout=600, check=False
    )
    assert built.returncode != 0, "a plugin without Mooncake's functions was built"
    assert "mooncake_store_setup" in built.stdout, f"the error does not name the cause: {built.stdout[-400:]}"


def test_plugin_compiles_without_the_field_with_soft_pin(tmp_path):
    """Mooncake's pull request 3881 has replaced it. The regular build covers the older header."""
    header = (ROOT / "tests/plugins/mooncake_library/store_c.h").read_text()
    assert "int with_soft_pin;" in header
    (tmp_path / "store_c.h").write_text(header.replace("int with_soft_pin;", "int soft_pin_action;"))
    subprocess.run(
        [
            "g++",
            "-std=c++23",
            "-fsyntax-only",
            f"-I{tmp_path}",
            f"-I{ROOT}",
            f"-I{ROOT}/include",
            ROOT / "plugins/mooncake/mooncake_engine.cc",
        ],
        check=True,
    )
