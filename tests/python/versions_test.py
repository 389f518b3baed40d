"""Other releases of OpenViking beside our module: which module serves, what is logged, and what doctor says."""

import json
import runpy
import shutil
import subprocess
import sys

import pytest

from drop_in import CONFIG, Installation
from harness import upstream
from harness.levels import full
from harness.support import ROOT, TESTS, run
from harness.workers import EMBEDDED, config_file

pytestmark = pytest.mark.integration

OUR_LINE = "module=ragfs-python/"


def install(folder, package):
    installation = Installation(folder, package)
    installation.install()
    (folder / "data/viking/a").mkdir(parents=True)
    (folder / "data/viking/a/f").write_text("zero")
    return installation


def future_release(folder, old=b"", new=b""):
    """A copy of the supported release with a higher version, and `new` in place of `old` in its bundled module."""
    package = shutil.copytree(upstream.package(), folder / "package")
    (package / "openviking" / "_version.py").write_text("version = '0.10.0'")
    module = package / upstream.LIBRARY / "ragfs_python.abi3.so"
    if old:
        assert len(old) == len(new) and old in module.read_bytes()
        module.write_bytes(module.read_bytes().replace(old, new))
    return package


def serve(installation, **env):
    env.update(OPENVIKING_CONFIG_FILE=str(installation.conf), HOME=str(installation.folder))
    return subprocess.run(
        [installation.bin / "openviking-server", "zero"],
        env=env,
        cwd=installation.folder,
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        check=False,
    ).stdout


def assert_unsupported(installation, reason):
    output = serve(installation)
    assert "found zero" in output and OUR_LINE not in output, output
    (warning,) = (line[line.index("ragfs-python") :] for line in output.splitlines() if "ragfs-python" in line)
    assert reason in warning and "will load its own module" in warning
    assert warning in installation.doctor()

    settings = config_file(EMBEDDED)
    output = serve(installation, RAGFS_CONFIG=settings)
    error = output.splitlines()[-1].removeprefix("RuntimeError: ")
    assert "found zero" not in output and reason in error and "RAGFS_CONFIG" in error, output
    assert error in installation.doctor(CONFIG, RAGFS_CONFIG=settings)


@pytest.mark.parametrize("version", ["0.5.1", full("0.5.1.1")])
def test_supported_release_needs_no_warning(tmp_path, version):
    output = serve(install(tmp_path, upstream.package(version)))
    assert "found zero" in output and OUR_LINE in output and output.count("ragfs-python") == 1, output


def test_old_release_uses_its_own_module(tmp_path):
    installation = install(tmp_path, upstream.package("0.5.0"))
    # In this release, doctor's probe also reaches dependencies that are not installed.
    stubs = f"{TESTS}\nimport logging; from harness import upstream; upstream.stub_missing_imports()\n"
    (installation.packages / "stubs.pth").write_text(stubs)
    assert_unsupported(installation, "too old")
    (installation.packages / "z.pth").write_text("import ragfs_python\n")
    assert "ragfs_python was imported first" in serve(installation).splitlines()[-1]


def test_newer_release_with_the_same_interface_gets_a_warning(tmp_path):
    installation = install(tmp_path, future_release(tmp_path))
    output = serve(installation, RAGFS_CONFIG=config_file(EMBEDDED))
    warning = "is not tested with OpenViking 0.10.0; continuing"
    assert "found zero" in output and OUR_LINE in output and output.count(warning) == 1, output
    assert warning in installation.doctor()


@pytest.mark.parametrize(
    "old, new",
    [
        (b"copy_within_mount", b"copy_across_mount"),
        pytest.param(b"directories_only=", b"directories_last=", marks=pytest.mark.full),
        pytest.param(b"after_context=0", b"after_context=2", marks=pytest.mark.full),
    ],
)
def test_newer_release_with_another_interface_uses_its_own_module(tmp_path, old, new):
    assert_unsupported(install(tmp_path, future_release(tmp_path, old, new)), new.decode())


def test_unfit_release_does_not_start_with_backups_or_replicas(tmp_path):
    installation = install(tmp_path, future_release(tmp_path, b"copy_within_mount", b"copy_across_mount"))
    backup = {"name": "b", "backend": "local", "params": {"workspace": str(tmp_path / "backup")}}
    for settings, harm, way_out in (
        ({"agfs": {"backups": {"items": [backup]}}}, "stop the backups", "remove storage.agfs.backups"),
        ({"vectordb": {"backend": "http", "url": "http://127.0.0.1:1"}}, "other replicas", "pip uninstall"),
        ({"skip_process_lock": True}, "other replicas", "pip uninstall"),
    ):
        installation.conf.write_text(json.dumps({"storage": {"workspace": str(tmp_path / "data"), **settings}}))
        output = serve(installation)
        error = output.splitlines()[-1].removeprefix("RuntimeError: ")
        assert "found zero" not in output and harm in error and way_out in error and "Install a matching" in error, (
            output
        )
        assert error in installation.doctor(CONFIG)


def test_doctor_ignores_log_lines_after_the_answer(tmp_path):
    installation = install(tmp_path, upstream.package())
    (installation.packages / "z.pth").write_text("import atexit; atexit.register(print, 'closing\\n{}')\n")
    assert "will load RAGFS" in installation.doctor()


def test_extra_pins_the_supported_releases():
    versions = runpy.run_path(ROOT / "python/version_check.py")["SUPPORTED_VERSIONS"]
    assert f'openviking = ["openviking>={versions[0]},<={versions[-1]}"]' in (ROOT / "pyproject.toml").read_text()


def test_comparison_prints_what_a_release_has_changed(tmp_path):
    compare = [sys.executable, ROOT / "scripts/compare_openviking.py", "--since", upstream.package()]
    assert "unchanged" in run([*compare, upstream.package()])
    package = future_release(tmp_path, b"after_context=0", b"after_context=2")
    (package / "openviking" / "pyagfs" / "new.py").write_text("KEY = 1\n")
    lines = run([*compare, package]).splitlines()
    signature, code = (line for line in lines if line.startswith("+") and not line.startswith("+++"))
    assert "after_context=2" in signature and code == "+KEY = 1"
