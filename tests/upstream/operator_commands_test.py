"""The command agrees with OpenViking's own code about URIs, and explains its running server."""

import json

import pytest

from harness.command import USAGE, ragfs, ragfs_json, succeeds, try_ragfs
from harness.fake_models import FakeModels
from harness.openviking_environment import Environment
from harness.openviking_server import Server, poll
from harness.support import run

pytestmark = [pytest.mark.integration, pytest.mark.slow]

# Prints the path of each pair of an account and a URI, or null if OpenViking refuses the pair.
OPENVIKINGS_PATHS = """
import json, sys
from openviking.core.identifiers import validate_account_id
from openviking.core.uri_validation import validate_request_viking_uri
from openviking.server.identity import RequestContext, Role
from openviking.storage.viking_fs import VikingFS
from openviking_cli.session.user_id import UserIdentifier

def path_of(account, uri):
    if validate_account_id(account):
        return None
    ctx = RequestContext(user=UserIdentifier(account, "alice"), role=Role.USER)
    try:
        uri = validate_request_viking_uri(uri, ctx, allow_internal=True)
        return VikingFS.__new__(VikingFS)._uri_to_path(uri, ctx)
    except Exception as error:
        assert type(error).__name__ in ("InvalidURIError", "PermissionDeniedError"), repr(error)

print(json.dumps([path_of(*pair) for pair in json.load(sys.stdin)]))
"""
URIS = [
    *("", "/", "resources", "resources/", "resources//a/", "/resources", "Resources", "default/resources", "_system"),
    *("user", "user/bob/memories/a.md", "user/bob/sessions/1", "user/a@b.c", "user/a b", "user/skills", "user/peers/x"),
    *("agent/skills/s", "system/example-skills", "temp/1", "queue/q", "upload/u"),
    *(f"resources/{name}" for name in (".", "../x", "a\\b", "c:d", "ab:c", "1:2", "a%20b", "a?b#c", "笔记 é", "~")),
    *(f"resources/{name}/f" for name in ("a" * 255, "a" * 256, "笔" * 86, "a" + "笔" * 86, "ab" + "😀" * 70)),
]


def test_uris_have_the_paths_that_openviking_gives_them(tmp_path):
    cases = [("default", f"viking://{uri}") for uri in URIS]
    cases += [(account, "viking://resources") for account in ("a.b-c_d@e", "a@b@c", "_system", "..", "a/b", "é")]
    environment = Environment(tmp_path / "venv")
    program = [environment.python, "-c", OPENVIKINGS_PATHS]
    expected = json.loads(run(program, stdin=json.dumps(cases), env=environment.variables(tmp_path)).splitlines()[-1])
    assert 20 < len([*filter(None, expected)]) < len(cases) - 10
    (tmp_path / "viking").mkdir()
    (tmp_path / "ov.conf").write_text(json.dumps({"storage": {"workspace": str(tmp_path)}}))
    for (account, uri), path in zip(cases, expected, strict=True):
        done = ragfs(
            "-c", tmp_path / "ov.conf", "--json", "locks", uri, "--account", account, code=0 if path else USAGE
        )
        assert not path or json.loads(done.stdout)["path"] == path


@pytest.mark.full
def test_an_operator_finds_the_server_and_a_lock_and_restores_a_file(tmp_path, monkeypatch):
    environment, home, note = Environment(tmp_path / "venv"), tmp_path / "home", "viking://resources/笔记.md"
    environment.install()
    (tmp_path / "backup").mkdir(0o700)
    backups = {"items": [{"name": "disk", "backend": "local", "params": {"workspace": str(tmp_path / "backup")}}]}
    module_file = {"storage": {"agfs": {"cache": {"embedded": {"dram_bytes": "96MiB"}}}}}
    with FakeModels() as models:
        settings = {"storage": {"agfs": {"backups": backups}}, **models.settings()}
        with Server(environment, home / ".openviking", settings, module_file) as server:
            server.start()
            monkeypatch.setenv("HOME", str(home))
            monkeypatch.setenv("RAGFS_CONFIG", str(server.folder / "ragfs.yaml"))
            monkeypatch.delenv("XDG_RUNTIME_DIR")  # the server has none
            assert f"process {server.process.pid} " in succeeds("stats")
            shown = ragfs("config", "show")
            assert f"dram_bytes: {96 << 20}\n" in shown.stdout
            assert shown.stderr == f"ragfs: using {server.folder}/ov.conf\n"

            with models.stalled() as is_summarizing:
                task = server.start_import({"page.md": "Text."}, "viking://resources/book")
                assert is_summarizing.wait(300)
                assert server.request("DELETE", "fs", uri="viking://resources/book", recursive="true")[0] == 409
                locks = ragfs_json("locks", "viking://resources/book")["locks"]
                expected = ("/local/default/resources/book", "tree", "held", server.process.pid)
                assert expected in [(lock["path"], lock["kind"], lock["state"], lock["pid"]) for lock in locks]
            server.wait_for_task(task)

            server.call("POST", "content/write", {"uri": note, "content": "Hello", "mode": "create", "wait": True})
            poll(lambda: try_ragfs("backup", "verify").returncode == 0, "the backup")
            for tree in ([], ["--root", ragfs_json("config", "show")["storage"]["agfs"]["mounts"][0]["local_dir"]]):
                assert "`ov rm`" in ragfs(*tree, "rm", note, code=1).stderr
            server.call("DELETE", "fs", uri=note)
            poll(lambda: try_ragfs("backup", "verify").returncode == 0, "the trash")
            assert ragfs_json("backup", "restore", note)["restored"] == 1
            assert server.call("GET", "content/read", uri=note) == succeeds("cat", note) == "Hello"
