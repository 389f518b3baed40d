"""A build that is asked for an engine it cannot have stops and says which; it never goes on without it."""

import os
import subprocess

from support import ROOT


def configure(folder, *options):
    command = ["cmake", "-G", "Ninja", "-S", ROOT, "-B", folder, "-DCMAKE_BUILD_TYPE=Debug", "-DRAGFS_BUILD_TESTS=OFF",
               *options]
    env = {name: value for name, value in os.environ.items() if not name.startswith(("MOONCAKE_", "YUANRONG_"))}
    return subprocess.run(command, capture_output=True, text=True, timeout=300, check=False, env=env)


def test_an_engine_without_its_client_stops_the_build(tmp_path):
    done = configure(tmp_path, "-DRAGFS_WITH_MOONCAKE=ON", "-DMOONCAKE_BUILD_DIR=/none")
    assert done.returncode != 0, "cmake goes on without Mooncake's library"
    assert "mooncake" in done.stderr, f"it does not say what is missing: {done.stderr[-400:]}"


def test_an_engine_that_does_not_link_stops_the_build(tmp_path):
    library = tmp_path / "libmooncake_store.so"
    subprocess.run(["gcc", "-shared", "-x", "c", "-", "-o", library], input=b"int of_another_version;", check=True)
    header = ROOT / "tests" / "plugins" / "mooncake_library"
    build = tmp_path / "build"
    done = configure(build, "-DRAGFS_WITH_MOONCAKE=ON", f"-DMOONCAKE_STORE_INCLUDE_DIR={header}",
                     f"-DMOONCAKE_STORE_LIB_DIR={tmp_path}")
    assert done.returncode == 0, done.stderr[-400:]
    built = subprocess.run(["ninja", "-C", build, "ragfs_engine_mooncake"], capture_output=True, text=True,
                           timeout=600, check=False)
    assert built.returncode != 0, "a plugin without Mooncake's functions was built"
    assert "mooncake_store_setup" in built.stdout, f"it does not say what is missing: {built.stdout[-400:]}"
