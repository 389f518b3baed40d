"""The recipe of docs/operations/backup.md brings the real openviking-server back from its mirror alone."""

import contextlib
import json
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.backup_guide import run_block
from harness.command import ragfs
from harness.fake_models import FakeModels
from harness.openviking_environment import RELEASE, Environment
from harness.openviking_server import Api, Server, poll, s3_storage
from harness.s3_servers import KEY, SECRET
from harness.sqlite_stores import ACCOUNTS, DATABASES, META_STORE, change, names_in

pytestmark = [pytest.mark.integration, pytest.mark.slow]

RECIPE = "OpenViking on a new machine"
ROOT_KEY = "the-root-key"
EDITED, REMOVED = "viking://resources/heron.md", "viking://resources/swift.md"
RESTRICTED = "viking://resources/board/pay.md"
MEMORY = "viking://user/bob/memories/preferences/tea.md"
# An earlier OpenViking ignores storage.meta_store. The test then keeps the keys in databases of the same names too.
HAS_META_STORE = RELEASE >= (0, 6, 0)


def client(server: Server, key: str) -> Api:
    return Api(server.port, {"X-API-Key": key})


class Tenants:
    """Changes a server, and remembers everything that it has acknowledged."""

    def __init__(self, server: Server):
        self.server, self.keys, self.revoked, self.pages, self.messages = server, {}, [], {}, []
        for account, admin in (("acme", "alice"), ("other", "olga")):
            self.issue_key(admin, "admin/accounts", {"account_id": account, "admin_user_id": admin})
        self.issue_key("bob", "admin/accounts/acme/users", {"user_id": "bob", "role": "user"})
        client(server, ROOT_KEY).call("PATCH", "admin/accounts/acme/settings", {"acl": {"enabled": True}})
        self.api("alice").call("POST", "sessions", {"session_id": "chat"})

    def api(self, user: str) -> Api:
        return client(self.server, self.keys[user])

    def issue_key(self, user: str, route: str, body: dict) -> None:
        if user in self.keys:
            self.revoked.append(self.keys[user])
        self.keys[user] = client(self.server, ROOT_KEY).call("POST", route, body)["user_key"]
        if not HAS_META_STORE:
            change(self.server.folder / "workspace" / ACCOUNTS, self.keys[user], (self.revoked or [None])[-1])

    def write(self, user: str, uri: str, text: str) -> None:
        mode = "replace" if (user, uri) in self.pages else "create"
        self.api(user).call("POST", "content/write", {"uri": uri, "content": text, "mode": mode, "wait": True})
        self.pages[user, uri] = text

    def say(self) -> None:
        text = f"message {len(self.messages)}"
        self.api("alice").call("POST", "sessions/chat/messages", {"role": "user", "content": text})
        self.messages.append(text)

    @contextlib.contextmanager
    def chatting(self):
        def chat():
            while not stop.wait(0.3):
                self.say()
            self.say()

        stop = threading.Event()
        with ThreadPoolExecutor() as pool:
            chatter = pool.submit(chat)
            try:
                yield
            finally:
                stop.set()
            chatter.result()

    def search(self, user: str, text: str) -> set[str]:
        found = self.api(user).call("POST", "search/find", {"query": text, "limit": 50})
        return {result["uri"] for result in found["resources"] + found["memories"]}

    def check(self) -> None:
        if not HAS_META_STORE:
            assert names_in(self.server.folder / "workspace" / ACCOUNTS) == set(self.keys.values())
        accounts = client(self.server, ROOT_KEY).call("GET", "admin/accounts")
        assert {account["account_id"] for account in accounts} >= {"acme", "other"}
        assert [client(self.server, key).request("GET", "sessions")[0] for key in self.revoked] == [401]
        assert [session["session_id"] for session in self.api("alice").call("GET", "sessions")] == ["chat"]
        messages = self.api("alice").call("GET", "sessions/chat/context")["messages"]
        assert [message["parts"][0]["text"] for message in messages] == self.messages
        assert self.api("alice").request("GET", "content/read", uri=REMOVED)[0] == 404
        assert self.api("bob").request("GET", "content/read", uri=RESTRICTED)[0] == 403
        assert RESTRICTED not in self.search("bob", self.pages["alice", RESTRICTED])
        for (user, uri), text in self.pages.items():
            assert self.api(user).call("GET", "content/read", uri=uri).strip() == text
            assert self.search(user, text) & {uri, REMOVED} == {uri}


def try_restore_and_damage(trial: Server) -> None:
    def has_account() -> bool:  # the mirror can lag, and a restore fails for a file that is removed meanwhile
        ragfs("-c", config, "backup", "restore", "/", "--no-trash", "--accept-lost-acls", code=None)
        return (trial.folder / "workspace/viking/other").exists() and (trial.folder / "workspace" / ACCOUNTS).exists()

    config = trial.folder / "ov.conf"
    storage = trial.settings["storage"] | {"agfs": {"backups": trial.settings["storage"]["agfs"]["backups"]}}
    config.write_text(json.dumps(trial.settings | {"storage": storage}))
    poll(has_account, "the trial restore")
    ragfs("-c", config, "rm", "-r", "--accept-stale-index", "/local/other")


def start_with_databases(server: Server) -> None:
    server.start()
    for database in () if HAS_META_STORE else DATABASES:
        change(server.folder / "workspace" / database)


def live_and_stop(old: Server, trial: Server) -> Tenants:
    start_with_databases(old)
    tenants = Tenants(old)
    with tenants.chatting():
        tenants.write("alice", EDITED, "The heron sleeps.")
        tenants.write("alice", REMOVED, "The swift flies.")
        tenants.write("olga", "viking://resources/carp.md", "The carp grows old.")
        tenants.write("bob", MEMORY, "Bob drinks green tea.")
        tenants.write("alice", RESTRICTED, "The pay rises.")
        tenants.api("alice").call("PUT", "acl", {"uri": RESTRICTED, "acl_mode": "restricted", "entries": []})
        try_restore_and_damage(trial)
        tenants.write("alice", EDITED, "The heron wades.")
        tenants.api("alice").call("DELETE", "fs", uri=REMOVED)
        del tenants.pages["alice", REMOVED]
        tenants.api("alice").call("POST", "system/wait", {})
        tenants.issue_key("bob", "admin/accounts/acme/users/bob/key", {})
    old.stop()
    assert "action=backup_held" not in old.log()
    return tenants


def rebuild_index(server: Server) -> None:
    run_block("Rebuilding the index", 0, server.folder)
    server.start("--config", "reindex.conf")
    key = json.loads((server.folder / "reindex.conf").read_text())["server"]["root_api_key"]
    bob = Api(server.port, {"X-API-Key": key, "X-OpenViking-Account": "acme", "X-OpenViking-User": "bob"})
    bob.call("GET", "content/read", uri=RESTRICTED)  # the ACL was lost with the index
    assert client(server, ROOT_KEY).request("GET", "admin/accounts")[0] == 401
    run_block("Rebuilding the index", 1, server.folder, URL=f"http://127.0.0.1:{server.port}")
    server.stop()


def check_that_an_unknown_account_fails(server: Server) -> None:
    """The server has been started with new databases, and the files have the old accounts."""
    run_block("Rebuilding the index", 0, server.folder)
    server.start("--config", "reindex.conf")
    with pytest.raises(AssertionError, match="unknown account acme\nunknown account other"):
        run_block("Rebuilding the index", 1, server.folder, URL=f"http://127.0.0.1:{server.port}")
    server.stop()


@pytest.mark.parametrize(
    "variant",
    [
        "disk",
        pytest.param("started_before", marks=pytest.mark.full),
        pytest.param("encrypted_s3", marks=pytest.mark.full),
        pytest.param("bucket_lost", marks=pytest.mark.full),
        pytest.param("bucket_survives", marks=pytest.mark.full),
    ],
)
def test_recipe_restores_everything_acknowledged(tmp_path, request, variant):
    (tmp_path / "backup").mkdir()
    backup = {"name": "b", "backend": "local", "params": {"workspace": str(tmp_path / "backup")}}
    settings = {
        "server": {"root_api_key": ROOT_KEY},
        "storage": {"agfs": {"backups": {"items": [backup]}}, "meta_store": META_STORE},
        "encryption": {"api_key_hashing": {"enabled": True}},
    }
    if variant == "encrypted_s3":
        backup.update(backend="s3", params=s3_storage(request.getfixturevalue("minio"), KEY, SECRET)["agfs"]["s3"])
        settings["encryption"] = {"enabled": True, "provider": "local", "local": {"key_file": str(tmp_path / "key")}}
    if variant.startswith("bucket"):
        settings["storage"]["agfs"] |= s3_storage(request.getfixturevalue("minio"), KEY, SECRET, variant)["agfs"]
    if HAS_META_STORE:
        settings["storage"]["agfs"]["pathlock"] = {"provider": "sqlite"}
    environment = Environment(tmp_path / "venv")
    environment.install()
    with FakeModels() as models, contextlib.ExitStack() as servers:
        old, trial, new = (
            servers.enter_context(Server(environment, tmp_path / name, settings | models.settings()))
            for name in ("old", "trial", "new")
        )
        tenants = live_and_stop(old, trial)
        shutil.rmtree(old.folder / "workspace")

        if variant == "bucket_lost":
            new.settings["storage"]["agfs"]["s3"]["prefix"] = "empty"
        config = new.folder / "ov.conf"
        config.write_text(json.dumps(new.settings))
        restore = ("-c", config, "backup", "restore", "/", "--no-trash", "--servers-stopped")
        assert "accounts: acme." in ragfs(*restore, code=1).stderr
        assert not (new.folder / "workspace/viking/acme").exists()
        if variant in ("started_before", "bucket_survives"):
            copy = tmp_path / "backup/.ragfs-mirror/databases/accounts.db"
            before = copy.read_bytes()
            if HAS_META_STORE and variant == "bucket_survives":
                check_that_an_unknown_account_fails(new)
            else:
                start_with_databases(new)
                assert "stop all servers" in ragfs(*restore, code=1).stderr
                new.stop()
            assert copy.read_bytes() == before
            assert variant == "started_before" or "accounts.db is new" in new.log()
            assert "--replace-databases" in ragfs(*restore, "--accept-lost-acls", "--overwrite", code=1).stderr
            run_block(RECIPE, 1, new.folder)
        run_block(RECIPE, 0, new.folder)
        rebuild_index(new)
        new.start()
        tenants.server = new
        tenants.say()
        tenants.check()
        new.stop()
        ragfs("-c", config, "backup", "verify")
