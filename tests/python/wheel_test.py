"""Tests that the wheel installs into OpenViking's environment, and that the module loads on the supported systems."""

import base64
import csv
import hashlib
import json
import os
import re
import sys
import zipfile
from pathlib import Path

import pytest

from harness.config import agfs_config, write_config
from harness.engine_servers import mooncake, yuanrong
from harness.fake_models import FakeModels
from harness.openviking_environment import Environment
from harness.openviking_server import Server
from harness.support import ROOT, build_package, run
from harness.workers import OURS

PRINT_PROVIDER = """
import ragfs_python
client = ragfs_python.RAGFSBindingClient(config={"service_name": "demo"})
client.mount("memfs", "/m", {})
client.write("/m/a", b"x")
assert client.read("/m/a") == b"x"
print(client.cache_stats()["provider"])
"""
# The symbol versions of Ubuntu 22.04, which is the baseline of manylinux_2_35.
UBUNTU_22_04 = {"GLIBC": (2, 35), "GLIBCXX": (3, 4, 30), "CXXABI": (1, 3, 13), "GCC": (12, 0, 0)}
# Libraries that every system has. auditwheel bundles all others.
SYSTEM_LIBRARIES = ("linux-vdso", "ld-linux", "libc.so", "libm.so", "libstdc++", "libgcc_s", "libresolv")


def check_licences_and_record(wheel: Path) -> None:
    with zipfile.ZipFile(wheel) as archive:
        files = {entry.filename: archive.read(entry) for entry in archive.infolist() if not entry.is_dir()}
    metadata = "-".join(wheel.name.split("-")[:2]) + ".dist-info"
    assert f"{metadata}/licenses/LICENSE" in files
    folder = f"{metadata}/licenses/third-party"
    packages = dict(re.findall(r"^(lib\S+) (\S+) \S+=\d\S*$", files[f"{folder}/README"].decode(), re.MULTILINE))
    assert packages and set(packages) == {Path(name).name for name in files if ".libs/" in name}
    for package in [*packages.values(), "libcli11-dev", "nlohmann-json3-dev", "pybind11-dev"]:
        for licence in re.findall(rb"common-licenses/([\w.-]*\w)", files[f"{folder}/{package}.copyright"]):
            assert f"{folder}/common-licenses/{licence.decode()}" in files, package

    record = {name: digest for name, digest, _ in csv.reader(files.pop(f"{metadata}/RECORD").decode().splitlines())}
    for name, data in files.items():
        assert record[name] == "sha256=" + base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=")


@pytest.mark.integration
@pytest.mark.slow
@pytest.mark.wheel
def test_wheel_replaces_the_module_of_the_real_server_until_it_is_uninstalled(tmp_path):
    wheel = build_package("wheel", tmp_path)
    assert not list(ROOT.glob("build/wheel/*/CMakeFiles/ragfs_cache.dir")), "pip compiled the libraries again"
    check_licences_and_record(wheel)
    environment = Environment(tmp_path / "venv")
    bundled, programs = environment.module, environment.python.parent
    script = environment.server_program.read_text()
    environment.server_program = programs / "openviking-server"  # as if OpenViking had been installed here
    environment.server_program.write_text(f"#!{environment.python}\n{script}")
    environment.server_program.chmod(0o755)
    pip = [environment.python, "-I", "-m", "pip", "--disable-pip-version-check"]
    note = "viking://resources/note.md"
    with FakeModels() as models, Server(environment, tmp_path / "server", models.settings()) as server:
        environment.install_wheel()
        (server.folder / "ov.conf").write_text(json.dumps(server.settings))  # for doctor, before the first start
        doctor = [programs / "ragfs", "doctor", "--config", server.folder / "ov.conf"]
        assert re.search(rf"will load RAGFS \S+ from {re.escape(str(environment.module.parent))}/", run(doctor))
        assert run([programs / "ragfs", "monitoring", "alerts"]) == (ROOT / "deploy/alerts.yml").read_text()
        assert json.loads(run([programs / "ragfs", "monitoring", "dashboard"]))["panels"]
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


@pytest.mark.integration
@pytest.mark.slow
@pytest.mark.wheel
def test_module_and_program_of_the_wheel_use_both_engines(tmp_path):
    programs = tmp_path / "venv" / "bin"
    run([sys.executable, "-I", "-m", "venv", programs.parent])
    run([programs / "pip", "install", "--disable-pip-version-check", "--no-index", build_package("wheel", tmp_path)])
    config = tmp_path / "ragfs.yaml"
    for engine, settings in ((mooncake, {}), (yuanrong, {"sdk_dir": str(ROOT / "build/venv")})):
        with engine(tmp_path) as cache:
            name = cache["provider"]
            agfs = {
                "cache": cache
                | {"failure_mode": "strict", "operation_timeout_ms": 60_000, name: cache[name] | settings}
            }
            write_config(config, agfs_config(**agfs))
            assert run([programs / "python3", "-I", "-c", PRINT_PROVIDER], env={"RAGFS_CONFIG": config}) == f"{name}\n"
            agfs["mounts"] = [{"path": "/", "type": "memfs"}]
            write_config(config, agfs_config(**agfs))
            assert "stored and read back" in run([programs / "ragfs", "--config", config, "doctor"])
    plugins = {file.name for file in programs.parent.glob("lib/*/site-packages/ragfs/libragfs_engine_yuanrong*")}
    assert plugins == {"libragfs_engine_yuanrong-0.8.1.so", "libragfs_engine_yuanrong-0.10.1.so"}


def libraries_of(module: Path) -> list[Path]:
    found = re.findall(r"=> (/\S+)", run(["ldd", module]))
    return [module] + [Path(path) for path in found if not Path(path).name.startswith(SYSTEM_LIBRARIES)]


@pytest.mark.skipif(os.confstr("CS_GNU_LIBC_VERSION") > "glibc 2.36", reason="portable wheels are built on Debian 12")
@pytest.mark.integration
def test_module_needs_no_symbols_newer_than_ubuntu_22_04():
    seen = set()
    for library in libraries_of(next(OURS.glob("ragfs_python/_native*.so"))):
        for name, text in re.findall(r"\*UND\*.*\((\w+)_([\d.]+)\)", run(["objdump", "-T", library])):
            version = tuple(int(part) for part in text.split("."))
            seen.add(name)
            assert version <= UBUNTU_22_04.get(name, version), f"{library.name} needs {name}_{text}"
    assert seen >= {"GLIBC", "GLIBCXX"}, f"only symbols of {seen} were found"
