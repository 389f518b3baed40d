"""The command finds ov.conf, accepts viking:// paths, and shows the settings of OpenViking's server."""

import json
import re

import pytest

from harness.command import USAGE, ragfs, ragfs_json, succeeds
from harness.config import agfs_config, local_mount, write_config
from harness.module_process import ModuleProcess
from harness.openviking_server import s3_storage
from harness.roots import make_tree, read_tree
from harness.server import Server
from harness.support import ROOT

NOTE = "viking://resources/a.md"
CONFIG = 3  # exit code


def write_ov_conf(file, workspace, **sections):
    make_tree(workspace, {"viking/default/resources/a.md": workspace.name.encode(), "viking/acme/resources": None})
    agfs = sections.pop("agfs", {})
    file.parent.mkdir(exist_ok=True)
    file.write_text(json.dumps({"storage": {"workspace": str(workspace), "agfs": agfs}, **sections}))
    return file


@pytest.fixture
def ov_conf(tmp_path, monkeypatch):
    """The file in the home directory. Its storage is tmp_path/ours/viking."""
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    return write_ov_conf(tmp_path / ".openviking/ov.conf", tmp_path / "ours")


def test_every_path_argument_may_be_a_uri(ov_conf, tmp_path):
    top, account = "viking://resources", tmp_path / "ours/viking/acme"
    make_tree(tmp_path, {"in/imported.md": b"new"})

    def run(*arguments):
        return succeeds(*arguments, "--account", "acme")

    run("mkdir", f"{top}/d", f"{top}/e")
    run("write", f"{top}/d/a.md", NOTE)  # a text stays a text
    run("touch", f"{top}/gone")
    run("cp", f"{top}/d/a.md", f"{top}/b.md")
    run("mv", "--accept-stale-index", f"{top}/b.md", f"{top}/e")
    run("rm", "--accept-stale-index", f"{top}/gone")
    run("import", "in", f"{top}/e")
    run("export", f"{top}/e", "out")
    assert read_tree(tmp_path / "out") == read_tree(account / "resources/e")
    assert run("ls", f"{top}/e/").split() == ["b.md", "imported.md"] and run("ls", "viking://") == "resources/\n"
    assert run("cat", f"{top}/e/b.md", "/local/default/resources/a.md") == f"{NOTE}ours"
    assert run("grep", "-l", NOTE, top, "--exclude", f"{top}/e") == "/local/acme/resources/d/a.md\n"
    assert run("glob", "**/b.md", top) == run("glob", f"{top}/**/b.md") == "/local/acme/resources/e/b.md\n"
    for command in ("tree", "stat", "locks"):
        assert "/local/acme/resources/e" in run(command, f"{top}/e")

    lines = [f"cache {name} {top}/e" for name in ("warm", "top", "verify", "invalidate")]
    lines += [f"cat {NOTE} --account default", f"cat {top}/e/imported.md"]
    output = succeeds("-c", ov_conf, "--account", "acme", "shell", stdin="\n".join(lines))
    assert output.startswith("2 files") and output.endswith("/local/acme/resources/e and everything below it\noursnew")


def test_a_uri_that_needs_more_context_is_refused(ov_conf, tmp_path):
    before = read_tree(tmp_path / "ours")
    for arguments, advice in [
        (["viking://~/memories"], "viking://user/NAME"),
        (["viking://session/1"], "viking://user/NAME/sessions"),
        (["viking://user/memories"], "viking://user/NAME/memories"),
        (["viking://acme/resources"], "--account"),
        (["viking://resources/{calendar:today}"], "write the date"),
        (["viking://resources/../../acme"], "does not allow"),
        (["viking:/resources"], "must start with viking://"),
        ([NOTE, "viking://~"], "viking://user/NAME"),
        ([NOTE, "--account", "../default"], "not the name of an account"),
        ([NOTE, "--account", ""], "not the name of an account"),
        (["/local/default", "--account", "acme", "-c", ov_conf], "--account has no effect"),
    ]:
        assert advice in ragfs("rm", "-r", *arguments, code=USAGE).stderr, arguments
    assert "on this host" in ragfs("export", "viking://resources", "viking://agent", code=USAGE).stderr
    assert read_tree(tmp_path / "ours") == before and not (tmp_path / "viking:").exists()


def test_a_mistyped_account_is_neither_created_nor_ignored(ov_conf, tmp_path):
    make_tree(tmp_path, {"in/f": b"new", "ours/viking/_system": None})
    before = read_tree(tmp_path / "ours")
    for arguments in (
        ["write", "-p", NOTE, "x"],
        ["mkdir", "-p", NOTE],
        ["import", "in", NOTE],
        ["cp", "/local", NOTE],
        ["rm", "-f", NOTE],
        ["locks", NOTE],
        ["cache", "invalidate", NOTE],
        ["grep", "text", "viking://"],
    ):
        refused = ragfs(*arguments, "--account", "acne", code=USAGE).stderr
        assert 'no account "acne"' in refused and "one of: acme, default\n" in refused, refused
    assert read_tree(tmp_path / "ours") == before
    assert 'no account "acne"' in ragfs("locks", "/local/acne/resources", code=USAGE).stderr
    succeeds("locks", "/local/acme/resources/missing")
    with Server.of("-c", ov_conf) as server:
        invalidate = ["cache", "invalidate", "--server", server.url, NOTE, "--account"]
        assert "no such account" in ragfs(*invalidate, "acne", code=USAGE).stderr
        assert "does not exist" in ragfs(*invalidate, "acme").stderr

    succeeds("rm", "-r", "-c", ov_conf, "/local/acme", "/local/default")
    succeeds("write", "-p", NOTE, "x", "--account", "first")
    assert (tmp_path / "ours/viking/first/resources/a.md").read_text() == "x"


def test_a_uri_needs_openvikings_storage(ov_conf, tmp_path):
    storage = tmp_path / "ours/viking"
    with ModuleProcess("localfs", {"local_dir": str(storage)}):
        assert succeeds("--root", storage, "cat", NOTE) == "ours"
    config = write_config(tmp_path / "other.yaml", agfs_config(mounts=[local_mount(storage, "/m")]))
    assert succeeds("-c", config, "glob", "*", "viking://resources") == "/m/default/resources/a.md\n"
    assert "its ov.conf" in ragfs("--root", storage.parent, "write", "-p", NOTE, "x", code=USAGE).stderr
    with Server() as server:
        invalidated = succeeds("--server", server.url, "cache", "invalidate", NOTE)
        assert invalidated.startswith("invalidated /local/default/resources/a.md")


def test_ov_conf_is_found_as_openviking_finds_it(ov_conf, tmp_path):
    def read(**variables):
        done = ragfs("cat", NOTE, env=variables)
        return done.stdout, done.stderr

    assert read() == read(OPENVIKING_CONFIG_FILE="") == ("ours", f"ragfs: using {ov_conf}\n")
    named = write_ov_conf(tmp_path / "named.conf", tmp_path / "named")
    assert read(OPENVIKING_CONFIG_FILE="~/named.conf") == ("named", f"ragfs: using {named}\n")
    assert "absent.conf" in ragfs("cat", NOTE, env={"OPENVIKING_CONFIG_FILE": "absent.conf"}, code=CONFIG).stderr

    write_config(tmp_path / "ragfs.yaml", agfs_config(cache={"embedded": {"dram_bytes": "64MiB"}}))
    assert read() == read(RAGFS_CONFIG="ragfs.yaml") == ("ours", f"ragfs: using {ov_conf}\n")
    assert succeeds("config", "check") == "ragfs.yaml: ok\n"
    write_config(tmp_path / "ragfs.yaml", agfs_config(mounts=[local_mount(tmp_path / "named/viking", "/local")]))
    assert read() == ("named", "")


def test_only_reading_commands_use_ov_conf_without_a_uri(ov_conf, tmp_path):
    with ModuleProcess("localfs", {"local_dir": str(tmp_path / "ours/viking")}):
        for command in ("stats", "cache stats", "cache top", "locks", "config show", "config check", "ls /local"):
            assert ragfs(*command.split()).stderr.startswith(f"ragfs: using {ov_conf}\n"), command
        for command in ("rm -r /local/acme", "cache off", "backup verify --repair", "backup restore /", "serve"):
            assert "no configuration found" in ragfs(*command.split(), code=USAGE).stderr, command
        ov_conf.unlink()
        assert f"(Python module) serves {tmp_path}/ours/viking" in ragfs("stats", code=USAGE).stderr


def test_config_show_has_the_settings_of_the_server(ov_conf, tmp_path, monkeypatch):
    module_file = agfs_config(cache={"embedded": {"dram_bytes": "96MiB"}}) | {"log": {"level": "error"}}
    monkeypatch.setenv("RAGFS_CONFIG", str(write_config(tmp_path / "module.yaml", module_file)))
    shown = ragfs_json("-c", ov_conf, "config", "show")
    agfs = shown["storage"]["agfs"]
    assert agfs["cache"]["embedded"]["dram_bytes"] == 96 << 20 and shown["log"]["level"] == "error"
    assert agfs["mounts"][0]["local_dir"] == str(tmp_path / "ours/viking") and agfs["cache"]["enabled"]
    assert not ragfs_json("config", "show", env={"RAGFS_CACHE": "off"})["storage"]["agfs"]["cache"]["enabled"]
    with ModuleProcess("localfs", {"local_dir": str(tmp_path / "ours/viking")}, ov_conf=ov_conf):
        difference = f"runs with storage.agfs.cache.embedded.dram_bytes: {96 << 20}\n"
        assert "dram_bytes" not in ragfs("config", "show").stderr
        assert difference in ragfs("config", "show", env={"RAGFS_CONFIG": None}).stderr


@pytest.mark.parametrize(
    ("backend", "cachefs", "python", "expected"),
    [
        ("s3", "local", {}, ["0"]),
        ("s3", "local", {"content_revalidate_ms": 5000}, ["5000", "5000"]),
        ("s3", "local", {"exclusive": True}, []),
        ("s3", "cache", {}, ["9000"]),
        ("s3", "cache", {"content_revalidate_ms": 0}, ["0", "0"]),
        ("local", "local", {"content_revalidate_ms": 5000}, ["5000"]),
    ],
)
def test_config_show_gives_the_mount_the_values_of_the_module(ov_conf, tmp_path, backend, cachefs, python, expected):
    agfs = s3_storage("http://127.0.0.1:1", "key", "secret")["agfs"] if backend == "s3" else {}
    cache = {"cache": {"provider": "memory"}} if cachefs == "cache" else {}
    write_ov_conf(ov_conf, tmp_path / "ours", agfs=agfs | {"cachefs": {"backend": cachefs}}, **cache)
    module_file = write_config(tmp_path / "module.yaml", {"python": {"revalidate_ms": 9000, **python}})
    shown = succeeds("config", "show", env={"RAGFS_CONFIG": str(module_file)})
    assert re.findall(r" content_revalidate_ms: (\d+)", shown) == expected
    assert re.findall(r" revalidate_ms: (\d+)", shown) == ["9000", "9000"]


def test_the_modules_file_inherits_the_redis_of_the_queues(ov_conf, tmp_path, redis):
    cache = {"provider": "redis", "params": {"endpoints": [redis.url]}}
    write_ov_conf(ov_conf, tmp_path / "ours", cache=cache, agfs={"queuefs": {"backend": "cache"}})
    module_file = write_config(tmp_path / "module.yaml", agfs_config(cache={"provider": "redis"}))
    shown = ragfs_json("config", "show", env={"RAGFS_CONFIG": str(module_file)})["storage"]["agfs"]["cache"]
    assert shown["redis"]["endpoints"] == shown["coordination"]["redis"]["endpoints"] == [redis.url]


def test_the_command_prints_the_monitoring_files():
    rules = (ROOT / "deploy/alerts.yml").read_text()
    assert succeeds("monitoring", "alerts") == ragfs_json("monitoring", "alerts")["rules"] == rules
    assert succeeds("monitoring", "dashboard") == (ROOT / "deploy/dashboard.json").read_text()
