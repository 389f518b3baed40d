"""Tests that the wheel installs into a clean environment and into OpenViking's, and loads on the supported systems."""

import os
import re
import sys
from pathlib import Path

import pytest

from fake_models import FakeModels
from openviking_environment import Environment, site_packages
from openviking_server import Server
from support import JOBS, ROOT, build_lock, run
from workers import OURS

USE = """
import asyncio, sys, ragfs_asyncio.openviking, ragfs_python
client = ragfs_python.RAGFSBindingClient(config={"service_name": "demo"})
client.mount("localfs", "/local", {"local_dir": sys.argv[1]})
client.write("/local/notes/a.md", b"# A\\n")
assert asyncio.run(ragfs_asyncio.AsyncClient(client).read("/local/notes/a.md")) == b"# A\\n"
print(client.read("/local/notes/a.md"), ragfs_python.__file__)
"""
# The symbol versions of Ubuntu 22.04, which is the baseline of manylinux_2_35.
UBUNTU_22_04 = {"GLIBC": (2, 35), "GLIBCXX": (3, 4, 30), "CXXABI": (1, 3, 13), "GCC": (12, 0, 0)}
# Libraries that every system has. auditwheel bundles all others.
SYSTEM_LIBRARIES = ("linux-vdso", "ld-linux", "libc.so", "libm.so", "libstdc++", "libgcc_s", "libresolv")
needs_debian_12 = pytest.mark.skipif(os.confstr("CS_GNU_LIBC_VERSION") > "glibc 2.36",
                                     reason="portable wheels must be built on Debian 12")


@pytest.fixture
def tools(tmp_path):
    """The bin directory of a new virtual environment for build tools."""
    run([sys.executable, "-I", "-m", "venv", tmp_path / "tools"])
    return tmp_path / "tools" / "bin"


@pytest.fixture
def wheel(tools, tmp_path):
    with build_lock("wheel"):
        run([tools / "pip", "wheel", "--disable-pip-version-check", "--no-deps", "-w", tmp_path,
             f"--config-settings=build-dir={ROOT}/build/wheel", ROOT],
            env={"CMAKE_BUILD_PARALLEL_LEVEL": str(JOBS)}, timeout=None)
    return next(tmp_path.glob("*.whl"))


def install_and_use(folder: Path, wheel: Path) -> None:
    """Installs the wheel into a new environment and uses it from outside the source tree."""
    run([sys.executable, "-I", "-m", "venv", folder / "venv"])
    run([folder / "venv" / "bin" / "pip", "install", "--disable-pip-version-check", "--no-index", wheel])
    (folder / "files").mkdir()
    printed = run([folder / "venv" / "bin" / "python3", "-I", "-c", USE, folder / "files"], cwd=folder)
    assert printed.startswith("b'# A\\n' ") and str(folder / "venv") in printed, f"it printed {printed!r}"
    stubs = list(folder.glob("venv/lib/python3*/site-packages/ragfs_python-stubs/__init__.pyi"))
    assert len(stubs) == 1, "type stubs"
    assert (stubs[0].parents[1] / "ragfs_asyncio" / "py.typed").exists()
    assert run([folder / "venv" / "bin" / "ragfs", "--root", folder / "files", "cat", "/notes/a.md"]) == "# A\n"


@pytest.mark.full
def test_wheel_installs_into_a_clean_environment(wheel, tmp_path):
    install_and_use(tmp_path, wheel)


@pytest.mark.full
def test_wheel_replaces_the_module_of_the_real_server_until_it_is_uninstalled(wheel, tmp_path):
    environment = Environment(tmp_path / "venv")
    bundled, programs = environment.module, environment.python.parent
    script = environment.server_program.read_text()
    environment.server_program = programs / "openviking-server"  # as if OpenViking had been installed here
    environment.server_program.write_text(f"#!{environment.python}\n{script}")
    environment.server_program.chmod(0o755)
    pip = [environment.python, "-I", "-m", "pip", "--disable-pip-version-check"]
    note = "viking://resources/note.md"
    with FakeModels() as models, Server(environment, tmp_path / "server", models.settings()) as server:
        run([*pip, "install", "--no-index", wheel])
        environment.module = next(site_packages(environment.folder).glob("ragfs_python*.so")).resolve()
        doctor = [programs / "ragfs", "doctor", "--config", server.folder / "ov.conf"]
        assert re.search(rf"will load RAGFS \S+ from {re.escape(str(environment.module))}\n", run(doctor))
        server.start()
        server.call("POST", "content/write", {"uri": note, "content": "kept", "mode": "create", "wait": True})
        assert "mount /local: localfs" in run(doctor)
        server.stop()
        assert server.log().count("module=ragfs-python/") == 1

        run([*pip, "uninstall", "--yes", "ragfs-python"])
        assert not (programs / "ragfs").exists()
        environment.module = bundled
        server.start()
        assert server.call("GET", "content/read", uri=note) == "kept"
        assert "module=ragfs-python/" not in server.log()


def libraries_of(module: Path) -> list[Path]:
    found = re.findall(r"=> (/\S+)", run(["ldd", module]))
    return [module] + [Path(path) for path in found if not Path(path).name.startswith(SYSTEM_LIBRARIES)]


@needs_debian_12
@pytest.mark.integration
def test_module_needs_no_symbols_newer_than_ubuntu_22_04():
    seen = set()
    for library in libraries_of(next(OURS.glob("ragfs_python*.so"))):
        for name, text in re.findall(r"\*UND\*.*\((\w+)_([\d.]+)\)", run(["objdump", "-T", library])):
            version = tuple(int(part) for part in text.split("."))
            seen.add(name)
            assert version <= UBUNTU_22_04.get(name, version), f"{library.name} needs {name}_{text}"
    assert seen >= {"GLIBC", "GLIBCXX"}, f"only symbols of {seen} were found"


@needs_debian_12
@pytest.mark.full
def test_repaired_wheel_bundles_its_libraries(wheel, tools, tmp_path):
    run([tools / "pip", "install", "--quiet", "--disable-pip-version-check", "auditwheel", "patchelf"])
    run([tools / "auditwheel", "repair", "--plat", "manylinux_2_35_x86_64", "-w", tmp_path / "repaired", wheel],
        env={"PATH": f"{tools}:{os.environ['PATH']}"})
    install_and_use(tmp_path, next(tmp_path.glob("repaired/*manylinux_2_35*.whl")))
    module = next(tmp_path.glob("venv/lib/python3*/site-packages/ragfs_python*.so"))
    external = [path.name for path in libraries_of(module)[1:] if tmp_path not in path.parents]
    assert [name for name in external if not name.startswith("libz.so")] == []
