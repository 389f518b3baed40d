"""Installs RAGFS and uses the installation: the existing build, and a build without any optional feature."""

import json
import os
import re
import shutil
import sys

import pytest

from harness.command import PROGRAM
from harness.support import BUILD, ROOT
from installation import Installation, run

FEATURES = ["redis", "s3", "postgres", "mariadb", "uring", "server", "fuse"]


def test_installed_build_works(tmp_path):
    installed = Installation(BUILD, tmp_path)
    files = {
        str(path.relative_to(installed.prefix))
        for path in installed.prefix.rglob("*")
        if path.is_file() and not path.is_relative_to(installed.plugins)
    }
    completions = {
        "bash": "share/bash-completion/completions/ragfs",
        "zsh": "share/zsh/site-functions/_ragfs",
        "fish": "share/fish/vendor_completions.d/ragfs.fish",
    }
    lib = installed.plugins.parent.relative_to(installed.prefix)
    headers = {str(header.relative_to(ROOT)) for header in (ROOT / "include/ragfs").iterdir()}
    package = {file for file in files if file.startswith((f"{lib}/libragfs.so.", f"{lib}/cmake/ragfs/ragfsTargets"))}
    assert files - package == {
        "bin/ragfs",
        f"{lib}/libragfs.so",
        *headers,
        f"{lib}/cmake/ragfs/ragfsConfig.cmake",
        f"{lib}/cmake/ragfs/ragfsConfigVersion.cmake",
        "share/man/man1/ragfs.1",
        *completions.values(),
        "lib/systemd/system/ragfs.service",
        "lib/sysusers.d/ragfs.conf",
        "share/ragfs/ragfs.yaml",
        "share/ragfs/alerts.yml",
        "share/ragfs/dashboard.json",
    }
    optional = {"libragfs_engine_mooncake.so", "libragfs_engine_yuanrong.so", "yuanrong"}
    assert set(os.listdir(installed.plugins)) - optional == {
        "ragfs-engine-host",
        "libragfs_engine_example.so",
        "mooncake_host.py",
        "mooncake_adapter.py",
        "mooncake_disk.py",
        "mooncake_network.py",
        "mooncake_purge.py",
        "mooncake_versions.py",
        "mooncake_restart.py",
    }
    for shell, file in completions.items():
        assert (installed.prefix / file).read_text() == run(installed.program, "completion", shell)
    for binary in installed.binaries():
        libraries = run("ldd", binary).replace(str(installed.prefix), "")
        for forbidden in ("not found", str(BUILD), "build/venv"):
            assert forbidden not in libraries, binary
        assert binary == installed.program or "libfuse" not in libraries, binary
    assert not re.search("ragfs::stress::|ScriptedProvider", run("nm", "-C", installed.program))
    assert run(installed.program, "version") == run(PROGRAM, "version")
    assert "hello" in run(installed.program, "-c", installed.config(), "shell", stdin="write /a hello\ncat /a\n")
    installed.check_plugin_host()


def check_minimal_program(installed):
    version = json.loads(run(installed.program, "version", "--json"))
    assert version["features"] == []
    assert version["backends"] == ["localfs", "memfs", "sqlfs", "kvfs", "queuefs", "serverinfofs"]
    assert version["providers"] == ["embedded", "mooncake", "dynamic", "disabled"]
    assert not re.search(r"\b(redis|s3|s3fs|postgres|mariadb|uring|server|git)\b", run(installed.program, "version"))

    def sql(backend):
        return {"path": "/", "type": "sqlfs", "sql": {"backend": backend, "database": "d", "user": "u"}}

    for option, settings in [
        ("REDIS", {"cache": {"provider": "redis", "failure_mode": "bypass"}}),
        ("REDIS", {"mount": {"path": "/", "type": "queuefs", "queue": {"in_redis": True}}}),
        ("S3", {"mount": {"path": "/", "type": "s3fs", "s3": {"bucket": "b"}}}),
        ("POSTGRES", {"mount": sql("postgresql")}),
        ("MARIADB", {"mount": sql("mariadb")}),
        ("SERVER", {"server": {"address": "127.0.0.1:0"}}),
        ("SERVER", {"python": {"metrics_listen": "127.0.0.1:0"}}),
        ("YUANRONG", {"cache": {"provider": "yuanrong"}}),
        ("MOONCAKE", {"cache": {"provider": "mooncake", "mooncake": {"client": "library"}}}),
    ]:
        config = installed.config(**settings)
        for command in (["config", "check"], ["doctor"], ["ls"]):
            assert f"RAGFS_WITH_{option}" in run(installed.program, "-c", config, *command, code=3)
    assert "RAGFS_WITH_FUSE" in run(installed.program, "-c", installed.config(), "mount", installed.folder, code=9)
    assert "RAGFS_WITH_SERVER" in run(installed.program, "-c", installed.config(), "serve", code=9)

    # SQLite works, and a second process reads from the cache disk without io_uring.
    (installed.folder / "disk").mkdir()
    disk = {"directories": [str(installed.folder / "disk")], "min_free_bytes": 0}
    config = installed.config(
        {"path": "/", "type": "sqlfs", "sql": {"db_path": "files.db"}},
        {"embedded": {"disk": disk}, "operation_timeout_ms": 10_000},
    )
    run(installed.program, "-c", config, "shell", stdin="write /a hello\ncat /a\n")
    assert run(installed.program, "-c", config, "cat", "/a") == "hello"


def check_minimal_module(installed, site):
    def python(statement="", code=1, ragfs_config="", **sections):
        config = dict(sections, service_name="test")
        script = f"import ragfs_python\nclient = ragfs_python.RAGFSBindingClient(config={config})\n{statement}"
        return run(sys.executable, "-c", script, code=code, PYTHONPATH=site, RAGFS_CONFIG=ragfs_config)

    python(
        "client.mount('memfs', '/m', {}); client.write('/m/a', b'x'); assert client.read('/m/a') == b'x'",
        code=0,
        cache={"enabled": True, "provider": "embedded"},
    )
    assert "s3fs" not in python("print(client.get_capabilities())", code=0)
    for option, backend, parameters in [
        ("S3", "s3fs", {"bucket": "b"}),
        ("REDIS", "queuefs", {"backend": "cache"}),
        ("POSTGRES", "sqlfs", {"backend": "postgresql", "database": "d"}),
        ("MARIADB", "sqlfs", {"backend": "mysql", "database": "d"}),
    ]:
        assert f"RAGFS_WITH_{option}" in python(f"client.mount('{backend}', '/m', {parameters})")
    assert "RAGFS_WITH_REDIS" in python(cache={"enabled": True, "provider": "redis"})
    assert "RAGFS_WITH_REDIS" in python(cache={"runtime_enabled": True}, pathlock={"provider": "cache"})
    assert "RAGFS_WITH_SERVER" in python(ragfs_config=installed.config(python={"metrics_listen": "127.0.0.1:0"}))


@pytest.mark.full
@pytest.mark.serial
def test_build_without_optional_features(tmp_path):
    build, site = tmp_path / "build", tmp_path / "site"
    # Each library is one translation unit, as in the release preset, so that colliding file-local names fail here.
    run(
        "cmake",
        "-G",
        "Ninja",
        "-S",
        ROOT,
        "-B",
        build,
        "-DCMAKE_BUILD_TYPE=None",
        "-DCMAKE_CXX_FLAGS=-O0",
        "-DCMAKE_UNITY_BUILD_BATCH_SIZE=0",
        "-DCMAKE_COMPILE_WARNING_AS_ERROR=ON",
        "-DCMAKE_INSTALL_LIBDIR=lib/multiarch",
        f"-DPython_EXECUTABLE={sys.executable}",
        *(f"-DRAGFS_WITH_{name.upper()}=OFF" for name in [*FEATURES, "yuanrong"]),
    )
    jobs = str(len(os.sched_getaffinity(0)))
    run("ninja", "-C", build, "-j", jobs, "ragfs_programs")
    installed = Installation(build, tmp_path)
    run("ninja", "-C", build, "-j", jobs, "ragfs_python")
    run("cmake", "--install", build, "--prefix", site, "--component", "python")
    # The optional libraries are installed on this machine, so check that their headers were not used.
    headers = run("ninja", "-C", build, "-t", "deps")
    assert not re.findall(r"/(?:boost/|curl/|hiredis/|pugixml|libpq|mysql\.h|liburing|fuse3/)\S*", headers)
    shutil.rmtree(build)

    [module] = set(site.iterdir()) - {site / "ragfs", site / "ragfs_asyncio", site / "ragfs_fsspec"}
    for binary in [*installed.binaries(), module]:
        assert not re.findall("lib(?:curl|pugixml|pq|mariadb|uring|boost|fuse)|not found", run("ldd", binary)), binary
    check_minimal_program(installed)
    check_minimal_module(installed, site)
    installed.check_plugin_host()
