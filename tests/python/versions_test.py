"""Other releases of OpenViking beside our module: which module serves, what is logged, and what doctor says."""

import json
import os
import re
import shutil
import subprocess
import sys

import pytest

from drop_in import CONFIG, Installation
from harness import upstream
from harness.levels import full
from harness.support import ROOT, TESTS, run
from harness.workers import EMBEDDED, SCRIPTS, config_file

pytestmark = pytest.mark.integration

OUR_LINE = "module=ragfs-python/"
REMEDY = "Upgrade ragfs-python, or install OpenViking"
# Makes OpenViking pass one more setting for its storage.
NEW_MOUNT_SETTING = """
_original = _generate_plugin_config
def _generate_plugin_config(*args, **kwargs):
    plugins = _original(*args, **kwargs)
    plugins["localfs"]["config"]["compression"] = "zstd"
    return plugins
"""
# Makes OpenViking pass one more setting for its Redis.
NEW_REDIS_SETTING = """
class RedisCacheConfig(RedisCacheConfig):
    tls_server_name: str = "cache.internal"
"""


def install(folder, package):
    installation = Installation(folder, package)
    installation.install()
    (folder / "data/viking/a").mkdir(parents=True)
    (folder / "data/viking/a/f").write_text("zero")
    return installation


def append(file, text):
    """The file may be a link to the shared package, which must not change."""
    content = file.read_text()
    file.unlink()
    file.write_text(content + text)


def future_release(folder, change):
    """OpenViking 0.5.2 with a higher version, and with changed_module.py as its bundled module."""
    package = shutil.copytree(
        upstream.package(upstream.VERSION),
        folder / "package",
        copy_function=os.symlink,
        ignore=shutil.ignore_patterns("__pycache__"),
    )
    append(package / "openviking" / "_version.py", "\nversion = __version__ = '0.10.0'")
    override = f"\nos.environ['CHANGE'] = {change!r}\n_find_ragfs_so = lambda: {str(SCRIPTS / 'changed_module.py')!r}\n"
    append(package / "openviking" / "pyagfs/__init__.py", override)
    if change == "mount_setting":
        append(package / "openviking" / "utils/agfs_utils.py", NEW_MOUNT_SETTING)
    if change == "redis_setting":
        append(package / "openviking_cli" / "utils/config/agfs_config.py", NEW_REDIS_SETTING)
    installation = install(folder, package)
    stub_imports(installation)
    return installation


def stub_imports(installation):
    """For doctor's probe, if it reaches dependencies that are not installed."""
    stubs = f"{TESTS}\nimport logging; from harness import upstream; upstream.stub_missing_imports()\n"
    (installation.packages / "stubs.pth").write_text(stubs)


def serve(installation, script="", **env):
    """`script` runs last, and has the variable `client`."""
    env.update(OPENVIKING_CONFIG_FILE=str(installation.conf), HOME=str(installation.folder))
    return subprocess.run(
        [installation.bin / "openviking-server", "zero", script],
        env=env,
        cwd=installation.folder,
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        check=False,
    ).stdout


def assert_served(installation, borrowed, script=""):
    """Returns the line that says what is borrowed, which doctor must print too."""
    output = serve(installation, f"{script}\nprint('checked')")
    assert "found zero" in output and OUR_LINE in output and "\nchecked\n" in f"\n{output}", output
    (line,) = re.findall(r"openviking=\S+ borrowed=.*", output)
    assert f" borrowed={borrowed} " in line and line in installation.doctor()
    return line


def assert_falls_back(installation, reason):
    output = serve(installation, "print(len(client.mounts()), 'mounts', hasattr(client, 'cache_stats'))")
    assert "found zero" in output and "3 mounts False" in output and OUR_LINE not in output, output
    (warning,) = re.findall(f"{REMEDY}.*", output)
    assert reason in warning and "will use its own module" in warning
    assert warning in installation.doctor()


def assert_stops(installation, *texts, **env):
    output = serve(installation, **env)
    error = "".join(re.findall("^RuntimeError: (.*)", output, re.MULTILINE))
    assert "found zero" not in output and all(text in error for text in texts), output
    assert error in installation.doctor(CONFIG, **env)
    return error


@pytest.mark.parametrize("version", ["0.5.1", full("0.5.1.1")])
def test_tested_release_keeps_our_queues_and_locks(tmp_path, version):
    installation = install(tmp_path, upstream.package(version))
    line = assert_served(installation, "services,snapshots", "import sys; assert 'ragfs_asyncio' in sys.modules")
    assert line.endswith('cost="none"')


def test_old_release_uses_its_own_module(tmp_path):
    installation = install(tmp_path, upstream.package("0.5.0"))
    stub_imports(installation)
    (installation.packages / "z.pth").write_text("import ragfs_python\n")  # the order of the imports does not matter
    assert_falls_back(installation, "too old")


def test_new_service_is_borrowed(tmp_path):
    script = """
import ragfs_python
assert ragfs_python.Tokenizer.split("a b") == ["a", "b"]
assert client.quota_take("k", amount=2) == ["k", 2, 1], "its client has only the queues, and no storage"
"""
    line = assert_served(future_release(tmp_path, "service"), "services,snapshots,queues", script)
    assert line.endswith('cost="none"')


def test_new_write_hook_is_run(tmp_path):
    script = """
client.write("/local/a/POLICY.md", b"---")
for write in (
    lambda: client.write("/local/a/POLICY.md", b"bad"),
    lambda: client.write(" local/a/./POLICY.md/", memoryview(b"bad")),
    lambda: client.write_context("/local/a", b"bad", content_name="POLICY.md"),
):
    try:
        write()
    except ValueError:
        assert client.read("/local/a/POLICY.md") == b"---"
    else:
        raise AssertionError("the hook did not run")
"""
    installation = future_release(tmp_path, "hook")
    assert_served(installation, "services,snapshots,queues", script)
    installation.configure(cache={"provider": "redis", "params": {"endpoints": ["redis://127.0.0.1:1"]}})
    assert "into cache.instances.default" in installation.doctor(CONFIG)


@pytest.mark.parametrize(
    "change, check",
    [("lock_method", "client.pathlock_count() == 1"), full("lock_key", "lease['fence'] == 7")],
)
def test_any_change_of_locks_borrows_all_of_them(tmp_path, change, check):
    script = f"""
lease = client.pathlock_acquire_batch(None, [{{"path": "/local/a", "kind": "tree"}}])
assert {check}
client.write("/local/a/g", b"g", ctx={{"lease_ref": lease["lease_ref"]}})
try:
    client.write("/local/a/g", b"unlocked")
except Exception:
    assert client.read("/local/a/g") == b"g"
else:
    raise AssertionError("a write ignored the borrowed lock")
client.pathlock_release(None, lease)
client.rm("/local/a/g")
"""
    line = assert_served(future_release(tmp_path, change), "services,snapshots,queues,locks", script)
    assert "requests for lock files" in line and "Upgrade ragfs-python" in line


@pytest.mark.parametrize(
    "change, check",
    [
        ("read_key", "client.stat('/local/a/f')['generation'] == 4"),
        full("read_argument", "asyncio.run(client.read_async('/local/a/f', upper=True)) == b'ZERO'"),
    ],
)
def test_any_change_of_reads_borrows_all_of_them(tmp_path, change, check):
    installation = future_release(tmp_path, change)
    (tmp_path / "secret").write_text("zero")
    (tmp_path / "data/viking/a/.ragfs-tmp-00000000-00000000-0000000000000000").write_text("zero")
    (tmp_path / "data/viking/a/escape").symlink_to(tmp_path / "secret")
    script = f"""
import asyncio
assert {check}
assert [entry["name"] for entry in client.ls("/local/a", limit=1)] == ["f"]
assert [entry["rel_path"] for entry in client.tree_directory("/local/a", show_hidden=True)] == ["f"]
assert [entry["name"] for entry in client.glob_directory("/local/a", "*", show_hidden=True)["entries"]] == ["f"]
assert [match["file"] for match in client.grep("/local/a", "zero", recursive=True)["matches"]] == ["f"]
try:
    client.read("/local/a/escape")
except Exception:
    assert client.cache_stats()["hits"] == 0
else:
    raise AssertionError("a symlink has left the storage")
"""
    line = assert_served(installation, "services,snapshots,queues,reads", script)
    assert "no read uses the cache" in line


def test_changed_reads_stop_if_only_we_have_the_key(tmp_path):
    installation = future_release(tmp_path, "read_key")
    shutil.rmtree(tmp_path / "data/viking/a")
    (tmp_path / "key").write_text("ab" * 32)
    (tmp_path / "key").chmod(0o600)
    settings = config_file({"storage": {"agfs": {"encryption": {"root_key_file": str(tmp_path / "key")}}}})
    output = serve(installation, RAGFS_CONFIG=settings)
    assert re.search(f"RuntimeError: {REMEDY}.*lacks the keys", output), output


@pytest.mark.parametrize(
    "change, reason",
    [
        ("write_argument", "write(if_match)"),
        full("mount_setting", "the setting compression of localfs"),
        full("compressed_envelope", "the format of encrypted files"),
        full("object_format", "the format of snapshots"),
        full("file_method", "truncate"),
        full("file_format", "the format of files on a disk"),
    ],
)
def test_any_other_change_falls_back(tmp_path, change, reason):
    installation = future_release(tmp_path, change)
    if change != "file_format":  # it could not read the file back
        assert_falls_back(installation, reason)
    assert assert_stops(installation, reason, "RAGFS_CONFIG", RAGFS_CONFIG=config_file(EMBEDDED)).startswith(REMEDY)


def test_new_redis_setting_matters_only_if_we_use_that_redis(tmp_path, redis):
    installation = future_release(tmp_path, "redis_setting")
    cache = {"provider": "redis", "params": {"endpoints": [redis.url]}}
    installation.configure({"queuefs": {"backend": "cache"}}, cache=cache)
    output = serve(installation)
    assert "found zero" in output and OUR_LINE in output and REMEDY not in output, output
    installation.configure({"cachefs": {"backend": "cache"}}, cache=cache)
    assert_falls_back(installation, "the setting tls_server_name of the cache default")


def test_unfit_release_does_not_start_with_backups_or_replicas(tmp_path):
    installation = future_release(tmp_path, "file_method")
    backup = {"name": "b", "backend": "local", "params": {"workspace": str(tmp_path / "backup")}}
    for settings, harm, way_out in (
        ({"agfs": {"backups": {"items": [backup]}}}, "stop the backups", "remove storage.agfs.backups"),
        ({"vectordb": {"backend": "http", "url": "http://127.0.0.1:1"}}, "other replicas", "pip uninstall"),
        ({"skip_process_lock": True}, "other replicas", "pip uninstall"),
    ):
        installation.conf.write_text(json.dumps({"storage": {"workspace": str(tmp_path / "data"), **settings}}))
        assert_stops(installation, REMEDY, harm, way_out)


def test_extension_that_does_not_load_follows_the_rules_of_a_fallback(tmp_path):
    installation = install(tmp_path, upstream.package())
    next(installation.packages.glob("ragfs_python/_native*.so")).write_bytes(b"not a library")
    output = serve(installation)
    assert "found zero" in output and re.search("Install the missing library.*_native.*will use its own", output), (
        output
    )

    backup = {"name": "b", "backend": "local", "params": {"workspace": str(tmp_path / "backup")}}
    installation.configure({"backups": {"items": [backup]}})
    assert_stops(installation, "Install the missing library", "stop the backups")
    program = subprocess.run(
        [installation.bin / "python3", "-c", "import ragfs_python"], capture_output=True, text=True
    )
    assert "ImportError" in program.stderr and "_native" in program.stderr


def test_comparison_prints_what_a_release_has_changed(tmp_path):
    old = upstream.package(upstream.VERSION)
    compare = [sys.executable, ROOT / "scripts/compare_openviking.py", "--since", old]
    assert "unchanged" in run([*compare, old])
    package = shutil.copytree(old, tmp_path / "package")
    module = package / upstream.LIBRARY / "ragfs_python.abi3.so"
    module.write_bytes(module.read_bytes().replace(b"after_context=0", b"after_context=2"))
    (package / "openviking" / "pyagfs" / "new.py").write_text("KEY = 1\n")
    lines = run([*compare, package]).splitlines()
    signature, code = (line for line in lines if line.startswith("+") and not line.startswith("+++"))
    assert "after_context=2" in signature and code == "+KEY = 1"
