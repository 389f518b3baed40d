"""The kinds of sample. write() stores one with any release, and check() opens it with the current build.

The committed archives hold what these classes wrote, so change neither the contents nor the steps of write().
"""

import json
import shutil
from pathlib import Path

from harness.command import ragfs
from harness.config import local_mount, s3_mount
from harness.module_process import ModuleProcess
from harness.s3_deployed import send
from harness.s3_deviations import drops_final_slash
from harness.s3_proxy import DENIED, S3Proxy
from harness.s3_servers import KEY, SECRET
from harness.sqlite_stores import ACCOUNTS, DATABASES, change, names_in
from harness.support import run
from sample_site import MariadbServer, Minio, Moto, PostgresqlServer, Redis, Site, files_below, plant

ODD_NAME = "acme/潮汐 ?#%+@!41!.md"
FILES = {
    "acme": None,
    "acme/.abstract.md": b"Tide pools",
    "acme/bytes.bin": bytes(range(256)),
    "acme/empty": b"",
    "acme/notes": None,
    "acme/notes/a.md": b"# A\n",
    ODD_NAME: "潮汐\n".encode(),
    "other": None,
    "other/b.md": b"# B\n",
}
TREE = {**FILES, "acme/hollow": None}
LATER = {"acme/later.md": b"written after the upgrade"}
FIRST_KEY, SECOND_KEY = bytes(range(32)).hex(), bytes(range(32, 64)).hex()


def root_keys(site: Site, *keys: str) -> dict:
    file = site.new_folder() / "key"
    file.touch(0o600)
    file.write_text("".join(f"{key}\n" for key in keys))
    return {"encryption": {"root_key_file": file}}


def folder_mount(site: Site, name: str, **settings) -> dict:
    return local_mount(plant(site.folder / name, {}), "/local", **settings)


class Kind:
    server = None


class Tree(Kind):
    """A subclass has agfs(), the configuration of a mount at /local."""

    files = TREE

    def write(self, site: Site) -> None:
        site.store(self.agfs(site), self.files)

    def check(self, site: Site) -> None:
        assert site.read(self.agfs(site)) == self.files
        site.store(self.agfs(site), LATER)
        assert site.read(self.agfs(site)) == self.files | LATER


class Encrypted(Tree):
    def agfs(self, site: Site, keys: tuple = (FIRST_KEY,)) -> dict:
        return {"mounts": [folder_mount(site, "files")], **root_keys(site, *keys)}

    def check(self, site: Site) -> None:
        assert "encrypted" in site.ragfs({"mounts": [folder_mount(site, "files")]}, "ls", "/local", code=3).stderr
        super().check(site)


class RotatedKey(Encrypted):
    def agfs(self, site: Site, keys: tuple = (SECOND_KEY, FIRST_KEY)) -> dict:
        return super().agfs(site, keys)

    def write(self, site: Site) -> None:
        site.store(self.agfs(site, (FIRST_KEY,)), {name: TREE[name] for name in TREE if name.startswith("acme")})
        site.store(self.agfs(site), {"other/b.md": TREE["other/b.md"]})

    def check(self, site: Site) -> None:
        for key in (FIRST_KEY, SECOND_KEY):
            assert "another root key" in site.ragfs(self.agfs(site, (key,)), "ls", "/local", code=3).stderr
        super().check(site)


class Sqlite(Tree):
    # A file over 5 MiB is stored in parts. The pattern's length is prime, so the parts differ.
    files = {**TREE, "other/large.bin": bytes(range(251)) * 21_000}

    def agfs(self, site: Site) -> dict:
        database = site.server.settings if self.server else {"db_path": site.folder / "files.db"}
        return {"mounts": [{"path": "/local", "type": "sqlfs", "sql": {**database, "max_file_bytes": 8 << 20}}]}


class Postgresql(Sqlite):
    server = PostgresqlServer


class Mariadb(Sqlite):
    server = MariadbServer


class S3Keys(Tree):
    server = Minio
    files = {**TREE, "other/control\x01\r, and no UTF-8: \udcff": b"escaped"}
    settings = {"prefix": "some/prefix"}

    def agfs(self, site: Site, store=None) -> dict:
        return {"mounts": [s3_mount(store or site.server, "/local", **self.settings)]}


class S3OtherSettings(S3Keys):
    files = TREE
    settings = {"directory_marker_mode": "nonempty", "normalize_encoding_chars": ""}


class S3LeadingSlash(S3Keys):
    """Release 0.2 removed the slash from the keys, and later releases keep it."""

    server = Moto
    files = TREE
    settings = {"prefix": "/slash"}


class S3PlainKeys(S3Keys):
    """A mount of an s3:// URL leaves its new keys unescaped. One directory also has an escaped key."""

    settings = {"prefix": "plain"}
    escaped = {"C++": None, "C++/older#1.md": b"escaped"}
    plain = {"C++/newer#2.md": b"plain", "hour=12%3A00": None, "hour=12%3A00/潮汐 ?#%+@.csv": b"1,2\n", "a@b": None}
    files = TREE | escaped | plain

    def through_url(self, site: Site, *arguments) -> None:
        variables = {"ENDPOINT_URL": site.server.url, "ACCESS_KEY_ID": KEY, "SECRET_ACCESS_KEY": SECRET}
        env = {f"AWS_{name}": value for name, value in variables.items()} | {"AWS_EC2_METADATA_DISABLED": "true"}
        ragfs("--root", "s3://tree/plain", *arguments, env=env, program=site.program)

    def write(self, site: Site) -> None:
        site.store(self.agfs(site), self.escaped)
        self.through_url(site, "import", plant(site.new_folder(), TREE | self.plain), "/")

    def check(self, site: Site) -> None:
        def keys() -> set[str]:
            return {key.removeprefix("plain/") for key in site.server.objects() if ".ragfs-s3-" not in key}

        stored, exported = keys(), site.new_folder()
        assert {"C!2B!2B/older!231.md", "C++/newer#2.md", "hour=12%3A00/潮汐 ?#%+@.csv", "a@b/"} <= stored
        self.through_url(site, "export", "/", exported)
        assert files_below(exported) == self.files
        super().check(site)
        # Each kind of mount replaces a file under the key that the other kind has given it.
        self.through_url(site, "write", "/C++/older#1.md", "by URL")
        site.ragfs(self.agfs(site), "write", "/local/C++/newer#2.md", "configured")
        assert keys() == stored | LATER.keys()
        replaced = {"C++/older#1.md": b"by URL", "C++/newer#2.md": b"configured"}
        assert site.read(self.agfs(site)) == self.files | LATER | replaced


class S3Placeholders(S3Keys):
    """On a store that cannot hold directory markers, a hidden file keeps each directory."""

    files = TREE

    def write(self, site: Site) -> None:
        def like_rclone(request, _forward):
            return drops_final_slash(request, lambda changed: send(site.server.url, changed))

        with S3Proxy(site.server.url, like_rclone) as proxy:
            site.store(self.agfs(site, proxy), self.files)


class S3InterruptedMoves(S3Keys):
    """Three moves of a directory, each of which has stopped in another state of its markers."""

    settings = {"prefix": "moves", "max_parallel": 1}
    moved = {"a.md": b"a", "b.md": b"b", "deep": None, "deep/c.md": b"c"}
    states = ("started", "resumed", "copied")

    def write(self, site: Site) -> None:
        def interrupt(request, forward):
            if request.path.startswith("/tree/moves/copied/"):
                is_denied = request.method == "DELETE" and "/to/.ragfs-s3-move-" in request.path
            else:  # two copies fail, and so does the rollback
                is_marker_removal = request.method == "DELETE" and "/.ragfs-s3-move-" in request.path
                is_copy = request.method == "PUT" and request.path.endswith(("/to/b.md", "/to/deep/c.md"))
                is_denied = is_marker_removal or is_copy
            return DENIED if is_denied else forward(request)

        with S3Proxy(site.server.url, interrupt) as proxy:
            for state in self.states:
                site.store(self.agfs(site, proxy), self.moved, f"/local/{state}/from")
            for state in ("resumed", *self.states):
                site.ragfs(self.agfs(site, proxy), "mv", f"/local/{state}/from", f"/local/{state}/to", code=4)

    def check(self, site: Site) -> None:
        for state in self.states:
            self.check_move(site, state)
        assert not [key for key in site.server.objects() if ".ragfs-s3-move-" in key]

    def check_move(self, site: Site, state: str) -> None:
        site.ragfs(self.agfs(site), "mv", f"/local/{state}/from", f"/local/{state}/to")
        expected = {"to": None, **{f"to/{name}": content for name, content in self.moved.items()}}
        assert site.read(self.agfs(site), f"/local/{state}") == expected


class SqliteQueue(Kind):
    """Of four messages, the first is acknowledged, and the second was delivered to a process that has ended."""

    texts = ("done", "delivered", '潮汐 "quoted"\n', '{"pending": true}')

    def agfs(self, site: Site) -> dict:
        return {"mounts": [{"path": "/q", "type": "queuefs", "queue": {"db_path": site.folder / "queue.db"}}]}

    def read(self, site: Site, name: str):
        return json.loads(site.ragfs(self.agfs(site), "cat", f"/q/{name}").stdout)

    def write(self, site: Site) -> None:
        agfs = self.agfs(site)
        site.ragfs(agfs, "mkdir", "/q/jobs", "/q/idle")
        for text in self.texts:
            site.ragfs(agfs, "write", "/q/jobs/enqueue", stdin=text)
        first = self.read(site, "jobs/peek")["id"]
        site.ragfs(agfs, "shell", stdin=f"cat /q/jobs/dequeue\nwrite /q/jobs/ack {first}\n")
        # The IDs and times are not known in advance, so the sample records what the writing release reports.
        (site.folder / "messages.json").write_text(json.dumps(self.read(site, "jobs/messages")))
        self.read(site, "jobs/dequeue")

    def check(self, site: Site) -> None:
        written = json.loads((site.folder / "messages.json").read_text())
        assert [message["data"] for message in written] == list(self.texts[1:])
        assert self.read(site, "idle/messages") == []
        assert self.read(site, "jobs/messages") == written
        for message in written:
            delivered = self.read(site, "jobs/dequeue")
            assert (delivered["id"], delivered["data"]) == (message["id"], message["data"])
            site.ragfs(self.agfs(site), "write", "/q/jobs/ack", stdin=message["id"])
        assert self.read(site, "jobs/messages") == []


class RedisQueue(SqliteQueue):
    server = Redis

    def agfs(self, site: Site) -> dict:
        return {
            "mounts": [{"path": "/q", "type": "queuefs", "queue": {"in_redis": True}}],
            "cache": {"redis": {"endpoints": [site.server.url]}},
        }


def git(client, method: str, arguments: dict):
    return getattr(client, f"git_{method}")(account="acme", **arguments)


def write_file(client, name: str, content: bytes) -> None:
    client.write(f"/local/acme/{name}", content, ctx={"account_id": "acme"})


class Snapshots(Kind):
    """Two commits of the same paths."""

    author = {"branch": "main", "author_name": "Ann", "author_email": "ann@example.org"}
    versions = {
        "first": {"a.md": b"one", "deep/潮汐.bin": bytes(range(256)), "empty": b""},
        "second": {"a.md": b"two", "deep/潮汐.bin": bytes(range(256)), "empty": b"filled"},
    }

    def client(self, site: Site) -> ModuleProcess:
        section = {"enabled": True, "backend": "local", "local": {"base_dir": str(site.folder / "snapshots")}}
        files = {"local_dir": str(plant(site.folder / "files", {}))}
        return ModuleProcess("localfs", files, site.module, sections={"git": section})

    def write(self, site: Site) -> None:
        with self.client(site) as client:
            for message, files in self.versions.items():
                for name, content in files.items():
                    client(write_file, name, content)
                client(git, "commit", {**self.author, "message": message})
            client("close")

    def check(self, site: Site) -> None:
        with self.client(site) as client:
            history = client(git, "log", {"branch": "main"})
            assert [commit["message"] for commit in history] == list(reversed(self.versions))
            assert client(git, "commit", {**self.author, "message": "no change"})["result"] == "noop"
            for commit in history:
                files = self.versions[commit["message"]]
                assert (commit["author"]["name"], commit["author"]["email"]) == ("Ann", "ann@example.org")
                for name, content in files.items():
                    assert client(git, "show", {"target_ref": commit["oid"], "path": name})["bytes"] == content
                client(git, "restore", {**self.author, "source_commit": commit["oid"]})
                assert {name: client("read", f"/local/acme/{name}") for name in files} == files
            client("close")


class PackedSnapshots(Snapshots):
    """A repository that `git gc` has packed. Releases up to 0.8 read it as it is."""

    def write(self, site: Site) -> None:
        super().write(site)
        repository = site.folder / "snapshots/acme"
        (repository / "HEAD").write_text("ref: refs/heads/main\n")
        # Git would take OpenViking's directory `index` for its own file of that name.
        run(["git", f"--git-dir={repository}", "gc", "--quiet"], env={"GIT_INDEX_FILE": f"{repository}/none"})

    def check(self, site: Site) -> None:
        calls = {"log": {"branch": "main"}, "commit": {**self.author, "message": "would start a new history"}}
        before, commands = files_below(site.folder / "snapshots"), set()
        with self.client(site) as client:
            for method, arguments in calls.items():
                try:
                    commands.add(f"exit 1  # {client(git, method, arguments)}")
                except RuntimeError as error:
                    commands.add(str(error).partition("Unpack them with: ")[2])
        assert files_below(site.folder / "snapshots") == before
        (command,) = commands
        run(["sh", "-c", command])
        super().check(site)


class S3Snapshots(Snapshots):
    server = Minio

    def client(self, site: Site) -> ModuleProcess:
        bucket = {"bucket": "tree", "region": "us-east-1", "endpoint": site.server.url, "use_path_style": True}
        snapshots = {**bucket, "prefix": "snapshots", "access_key": KEY, "secret_key": SECRET}
        files = {**bucket, "prefix": "files", "access_key_id": KEY, "secret_access_key": SECRET}
        section = {"enabled": True, "backend": "s3", "s3": snapshots}
        return ModuleProcess("s3fs", files, site.module, sections={"git": section})


class Backup(Kind):
    """A directory and its backup, which also holds another program's file."""

    files = TREE
    trashed = {}
    foreign = {"acme/foreign.txt": b"not a copy"}

    def storage(self, site: Site) -> dict:
        return {"type": "localfs", "local_dir": site.folder / "backup"}

    def agfs(self, site: Site, primary: Path | None = None, **storage) -> dict:
        backup = {"name": "copy", **self.storage(site), **storage}
        return {"mounts": [local_mount(primary or site.folder / "primary", "/local", backups=[backup])]}

    def repair(self, site: Site, code: int = 0) -> str:
        done = site.ragfs(self.agfs(site), "backup", "verify", "--repair", code=code)
        return done.stdout + done.stderr

    def restored(self, site: Site, *options: str, code: int = 0) -> Path:
        target = site.new_folder()
        site.ragfs(self.agfs(site, target), "backup", "restore", "/", *options, code=code)
        return target

    def assert_restores(self, site: Site, expected: dict, *options: str) -> None:
        target = self.restored(site, *options, code=1 if self.foreign else 0)  # 1: it leaves out the foreign file
        assert site.read(self.agfs(site, target)) == expected
        modes = [(target / name).stat().st_mode & 0o777 for name in ("acme/notes", "acme/notes/a.md", "acme/empty")]
        assert modes == [0o750, 0o600, 0o644]

    def fill(self, site: Site) -> None:
        plant(site.folder / "backup", self.foreign)
        plant(site.folder / "primary", self.files | self.trashed)

    def write(self, site: Site) -> None:
        self.fill(site)
        (site.folder / "primary/acme/notes").chmod(0o750)
        (site.folder / "primary/acme/notes/a.md").chmod(0o600)
        self.repair(site)
        if self.trashed:
            site.ragfs(self.agfs(site), "rm", "-r", "/local/acme/removed")
            self.repair(site)

    def check(self, site: Site) -> None:
        self.assert_restores(site, self.files, "--no-trash")
        self.assert_restores(site, self.files | self.trashed)
        site.ragfs(self.agfs(site), "backup", "verify")
        # The mirror continues without an operator: it copies a new file, and removes only a copy that it owns.
        site.store(self.agfs(site), LATER)
        site.ragfs(self.agfs(site), "rm", "/local/other/b.md")
        site.ragfs(self.agfs(site), "backup", "verify")
        self.repair(site)
        remaining = {name: content for name, content in self.files.items() if name != "other/b.md"}
        self.assert_restores(site, remaining | LATER, "--no-trash")
        self.assert_restores(site, self.files | self.trashed | LATER)
        assert self.foreign.items() <= files_below(site.folder / "backup").items()


class BackupWithTrash(Backup):
    trashed = {"acme/removed": None, "acme/removed/c.md": b"in the trash"}


class EncryptedBackup(Backup):
    """The primary has one unencrypted file. The mirror must remember that, or it refuses the file's next version."""

    foreign = {}
    plaintext = {"acme/older.md": b"written before encryption was enabled"}
    files = TREE | plaintext

    def agfs(self, site: Site, primary: Path | None = None, **storage) -> dict:
        return super().agfs(site, primary, **storage) | root_keys(site, FIRST_KEY)

    def fill(self, site: Site) -> None:
        site.store({"mounts": [folder_mount(site, "primary")], **root_keys(site, FIRST_KEY)}, TREE | self.trashed)
        plant(site.folder / "primary", self.plaintext)
        plant(site.folder / "backup", {})
        for name, content in (TREE | self.trashed).items():  # the modes of imported files depend on the release
            (site.folder / "primary" / name).chmod(0o755 if content is None else 0o644)

    def check(self, site: Site) -> None:
        super().check(site)
        plant(site.folder / "primary", dict.fromkeys(self.plaintext, b"changed by another program"))
        self.repair(site)


class EncryptedS3Backup(EncryptedBackup, BackupWithTrash):
    """S3 stores no modes, so the attribute table does."""

    server = Minio

    def storage(self, site: Site) -> dict:
        return {"type": "s3fs", "s3": s3_mount(site.server, prefix="backup")["s3"]}


class S3BackupInRetry(Kind):
    """The store has refused to delete one copy. The trash also has a file whose path is too long for it."""

    server = Minio
    long_name = "acme/" + "/".join(["d" * 200] * 4) + "/" + "f" * 200

    def agfs(self, site: Site, store=None) -> dict:
        backup = {"name": "copy", "type": "s3fs", "s3": s3_mount(store or site.server, prefix="backup")["s3"]}
        return {"mounts": [folder_mount(site, "primary", backups=[backup])]}

    def write(self, site: Site) -> None:
        def refuse(request, forward):
            is_refused = request.method == "DELETE" and request.path == "/tree/backup/acme/refused"
            return DENIED if is_refused else forward(request)

        plant(site.folder / "primary", {"acme/kept": b"kept", "acme/refused": b"refused", self.long_name: b"long"})
        site.ragfs(self.agfs(site), "backup", "verify", "--repair")
        site.ragfs(self.agfs(site), "rm", f"/local/{self.long_name}")
        with S3Proxy(site.server.url, refuse) as proxy:
            site.ragfs(self.agfs(site, proxy), "rm", "/local/acme/refused")

    def check(self, site: Site) -> None:
        site.ragfs(self.agfs(site), "backup", "verify", "--repair")
        trash = [content for key, content in site.server.objects().items() if "/.ragfs-trash/" in key and content]
        assert sorted(trash) == [b"long", b"refused"]  # the retry has not added a second copy
        site.ragfs(self.agfs(site), "backup", "restore", "/")
        assert sorted(filter(None, site.read(self.agfs(site)).values())) == [b"kept", b"long", b"refused"]


def many_files(folder: str) -> dict:
    """Returns so many files that their loss puts a backup on hold."""
    return {folder: None, **{f"{folder}/{number}": str(number).encode() for number in range(12)}}


class BackupOnHold(Backup):
    files = TREE | many_files("lost")
    foreign = {}

    def write(self, site: Site) -> None:
        super().write(site)
        shutil.rmtree(site.folder / "primary/lost")
        self.repair(site, code=1)

    def check(self, site: Site) -> None:
        # This command compares nothing, so it knows the loss only from the record.
        assert "lost 12 " in site.ragfs(self.agfs(site), "backup", "empty-trash", code=2).stderr
        site.ragfs(self.agfs(site), "backup", "restore", "/")
        assert site.read(self.agfs(site)) == self.files
        site.ragfs(self.agfs(site), "backup", "verify")


class PendingRemovals(Backup):
    """The backup was down during a removal and a rename. Only their records show that the files were not lost."""

    files = TREE | many_files("removed") | many_files("old")
    foreign = {}

    def write(self, site: Site) -> None:
        super().write(site)
        backup_down = self.agfs(site, local_dir=site.new_folder() / "unmounted")
        site.ragfs(backup_down, "rm", "-r", "/local/removed")
        site.ragfs(backup_down, "mv", "/local/old", "/local/new")

    def check(self, site: Site) -> None:
        self.repair(site)
        self.assert_restores(site, TREE | many_files("new"), "--no-trash")
        self.assert_restores(site, self.files | many_files("new"))


class PromotedBackup(Backup):
    foreign = {}
    added = {"acme/added.md": b"written as a primary"}

    def write(self, site: Site) -> None:
        super().write(site)
        site.store({"mounts": [folder_mount(site, "backup")]}, self.added)

    def check(self, site: Site) -> None:
        assert "the backup was promoted" in self.repair(site, code=1)
        guard = {"backend_meta.json": b""}  # the mirror has created it
        assert site.read({"mounts": [folder_mount(site, "backup")]}) == self.files | self.added | guard


class IncompleteBackup(Backup):
    """One write has reached a new backup, but nothing has copied the older files."""

    foreign = {}

    def write(self, site: Site) -> None:
        self.fill(site)
        site.ragfs(self.agfs(site), "write", "/local/copied.md", stdin="copied")

    def check(self, site: Site) -> None:
        assert site.read(self.agfs(site, self.restored(site, code=1))) == {"copied.md": b"copied"}
        self.repair(site)
        assert site.read(self.agfs(site, self.restored(site))) == self.files | {"copied.md": b"copied"}


class BackupWithDatabases(Kind):
    """OpenViking's databases, and their copies in a plain and an encrypted backup. One copy has been replaced."""

    def ragfs(self, site: Site, workspace: Path, *arguments, code: int = 0) -> str:
        backups = [
            {
                "name": name,
                "backend": "local",
                "params": {"workspace": str(plant(site.folder / name, {}))},
                "encryption": {"enabled": name == "encrypted"},
            }
            for name in ("plain", "encrypted")
        ]
        settings = {
            "storage": {
                "workspace": str(workspace),
                "meta_store": {"provider": "sqlite"},
                "agfs": {"backups": {"items": backups}},
            },
            "encryption": {"enabled": True, "local": {"root_key": FIRST_KEY}},
        }
        config = site.new_folder() / "ov.conf"
        config.write_text(json.dumps(settings))
        return ragfs("-c", config, *arguments, code=code, program=site.program).stderr

    def write(self, site: Site) -> None:
        workspace = plant(site.folder / "workspace", {"viking": None})
        self.ragfs(site, workspace, "write", "/local/a.md", "text")
        for database in DATABASES:
            change(workspace / database, add="first")
        self.ragfs(site, workspace, "backup", "verify", "--repair")
        change(workspace / ACCOUNTS, add="潮汐")
        self.ragfs(site, workspace, "backup", "verify", "--repair")

    def check(self, site: Site) -> None:
        for backup in ("plain", "encrypted"):
            target, restore = site.new_folder(), ("backup", "restore", "/", "--from", backup)
            self.ragfs(site, target, *restore)
            assert [names_in(target / database) for database in DATABASES] == [{"first", "潮汐"}, {"first"}, {"first"}]
            self.ragfs(site, target, *restore, "--replace-databases", "--trash-since", "2020-01-01")
            assert names_in(target / ACCOUNTS) == {"first"}
        # The copies still belong to the sample's databases, and refuse an older one.
        workspace = site.folder / "workspace"
        change(workspace / ACCOUNTS, add="later")
        self.ragfs(site, workspace, "backup", "verify", "--repair")
        shutil.copy(target / ACCOUNTS, workspace / ACCOUNTS)
        assert "is older than its copy" in self.ragfs(site, workspace, "backup", "verify", "--repair", code=1)


KINDS = {
    "encrypted": Encrypted(),
    "rotated_key": RotatedKey(),
    "sqlite": Sqlite(),
    "postgresql": Postgresql(),
    "mariadb": Mariadb(),
    "s3_keys": S3Keys(),
    "s3_other_settings": S3OtherSettings(),
    "s3_leading_slash": S3LeadingSlash(),
    "s3_plain_keys": S3PlainKeys(),
    "s3_placeholders": S3Placeholders(),
    "s3_interrupted_moves": S3InterruptedMoves(),
    "sqlite_queue": SqliteQueue(),
    "redis_queue": RedisQueue(),
    "snapshots": Snapshots(),
    "packed_snapshots": PackedSnapshots(),
    "s3_snapshots": S3Snapshots(),
    "backup": Backup(),
    "backup_with_trash": BackupWithTrash(),
    "encrypted_backup": EncryptedBackup(),
    "encrypted_s3_backup": EncryptedS3Backup(),
    "s3_backup_in_retry": S3BackupInRetry(),
    "backup_on_hold": BackupOnHold(),
    "pending_removals": PendingRemovals(),
    "promoted_backup": PromotedBackup(),
    "incomplete_backup": IncompleteBackup(),
    "backup_with_databases": BackupWithDatabases(),
}
