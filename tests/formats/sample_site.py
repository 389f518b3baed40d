"""Site: the storage in which a sample is written or opened, and the archive that holds a sample.

An archive has the files of the site's directory. The contents of a server are one further file, named by `Server.file`.
"""

import contextlib
import io
import json
import lzma
import os
import re
import subprocess
import tarfile
import tempfile
from pathlib import Path
from urllib.parse import quote, unquote_plus
from xml.etree import ElementTree

from harness.command import PROGRAM, ragfs
from harness.config import agfs_config, write_config
from harness.database_copies import Mariadb, Postgresql
from harness.database_servers import serve_mariadb, serve_postgresql
from harness.redis_server import RedisServer
from harness.s3_deployed import send
from harness.s3_proxy import Request
from harness.s3_servers import KEY, SECRET, put, running_minio, serving
from harness.support import BUILD, installed_tool, reserved_port

SAMPLES = Path(__file__).with_name("samples")


def files_below(folder: Path) -> dict[str, bytes | None]:
    """Returns the content of each file, and None for each directory."""
    return {str(path.relative_to(folder)): None if path.is_dir() else path.read_bytes() for path in folder.rglob("*")}


def plant(folder: Path, files: dict[str, bytes | None]) -> Path:
    """The reverse of files_below()."""
    folder.mkdir(exist_ok=True)
    for name, content in files.items():
        (folder / name if content is None else (folder / name).parent).mkdir(parents=True, exist_ok=True)
        if content is not None:
            (folder / name).write_bytes(content)
    return folder


class Server:
    """A subclass starts its server with `stack`, and has dump() and load() for the server's whole contents."""

    file: str


class Minio(Server):
    """The dump maps each key to its content in Latin-1."""

    file = "bucket.json"

    def __init__(self, stack: contextlib.ExitStack):
        self.url = stack.enter_context(running_minio())

    def _send(self, method: str, path: str, query: dict, body: bytes = b"") -> bytes:
        status, _, reply = send(self.url, Request(method, quote(path), query, {}, body))
        assert status == 200, (path, reply)
        return reply

    def objects(self) -> dict[str, bytes]:
        listing = ElementTree.fromstring(self._send("GET", "/tree", {"list-type": "2", "encoding-type": "url"}))
        assert listing.findtext("{*}IsTruncated") == "false"
        keys = [unquote_plus(key.text) for key in listing.iterfind("{*}Contents/{*}Key")]
        return {key: self._send("GET", f"/tree/{key}", {}) for key in keys}

    def put(self, key: str, content: bytes) -> None:
        self._send("PUT", f"/tree/{key}", {}, content)

    def dump(self) -> bytes:
        return json.dumps({key: data.decode("latin-1") for key, data in self.objects().items()}, indent=1).encode()

    def load(self, dump: bytes) -> None:
        for key, text in json.loads(dump).items():
            self.put(key, text.encode("latin-1"))


class Moto(Minio):
    """Unlike MinIO, it keeps the leading slash of a key, as AWS does."""

    def __init__(self, stack: contextlib.ExitStack):
        port = stack.enter_context(reserved_port())
        command = [installed_tool("venv/bin/moto_server"), "-H", "127.0.0.1", "-p", str(port)]
        self.url = stack.enter_context(serving(command, port))
        put(f"{self.url}/tree", b"")


class Redis(Server):
    """The dump is a list of commands. It omits the keys that expire within a minute, such as heartbeats."""

    file = "redis.json"

    def __init__(self, stack: contextlib.ExitStack):
        self._server = stack.enter_context(RedisServer())
        self.url = self._server.url

    def _command_for(self, key: str) -> list[str]:
        def lines(*command: str) -> list[str]:
            return self._server.cli(*command).split("\n")

        match self._server.cli("TYPE", key):
            case "string":
                return ["SET", key, *lines("GET", key)]
            case "list":
                return ["RPUSH", key, *lines("LRANGE", key, "0", "-1")]
            case "set":
                return ["SADD", key, *sorted(lines("SMEMBERS", key))]
            case "hash":
                return ["HSET", key, *lines("HGETALL", key)]
            case "zset":
                return ["ZADD", key, *reversed(lines("ZRANGE", key, "0", "-1", "WITHSCORES"))]
        raise AssertionError(f"{key} has an unknown type")

    def dump(self) -> bytes:
        keys = [key for key in sorted(self._server.cli("KEYS", "*").split()) if self._server.cli("TTL", key) == "-1"]
        return json.dumps([self._command_for(key) for key in keys], indent=1).encode()

    def load(self, dump: bytes) -> None:
        for command in json.loads(dump):
            reply = self._server.cli(*command)
            assert reply == "OK" or reply.isdigit(), reply


class PostgresqlServer(Server):
    file = "database.sql"

    def __init__(self, stack: contextlib.ExitStack):
        self.settings = stack.enter_context(contextlib.contextmanager(serve_postgresql)(Path(tempfile.mkdtemp())))
        self._tools = Postgresql(self.settings)

    def dump(self) -> bytes:
        # Not every version of psql knows these two commands.
        return re.sub(rb"(?m)^\\(un)?restrict .*", b"", self._tools.dump())

    def load(self, dump: bytes) -> None:
        self._tools.load(dump)


class MariadbServer(Server):
    file = "database.sql"

    def __init__(self, stack: contextlib.ExitStack):
        self.settings = stack.enter_context(contextlib.contextmanager(serve_mariadb)(Path(tempfile.mkdtemp())))
        self._address = Mariadb.address_of(self.settings["port"])

    def dump(self) -> bytes:
        options = ["--compact", "--hex-blob", "--skip-extended-insert"]
        dump = subprocess.check_output(["mariadb-dump", *self._address, *options, "tree"])
        return dump.replace(b"DEFINER=``", b"")  # the test server has no users

    def load(self, dump: bytes) -> None:
        # The dump has the values of a generated column, which the strict mode refuses.
        subprocess.check_output(["mariadb", *self._address, "tree"], input=b"SET sql_mode = '';\n" + dump)


class Site(contextlib.AbstractContextManager):
    """An empty directory and at most one empty server. `release` is a folder with another release's programs."""

    def __init__(self, server: type[Server] | None, release: Path | None = None):
        self.program = release / "ragfs" if release else PROGRAM
        self.module = release or BUILD / "python"
        with contextlib.ExitStack() as stack:
            stack.callback(os.umask, os.umask(0o022))
            self._scratch = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            self.folder = self.new_folder()
            self.server = server(stack) if server else None
            self._stack = stack.pop_all()

    def __exit__(self, *_error):
        self._stack.close()

    def new_folder(self) -> Path:
        """Returns a directory that is not part of the sample."""
        return Path(tempfile.mkdtemp(dir=self._scratch))

    def ragfs(self, agfs: dict, *arguments, code: int = 0, **options) -> subprocess.CompletedProcess:
        """Runs a command. `agfs` is the section storage.agfs of its configuration."""
        config = write_config(self._scratch / "ragfs.yaml", agfs_config(**agfs))
        keys = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_EC2_METADATA_DISABLED": "true"}
        return ragfs("-c", config, *arguments, code=code, env=keys, program=self.program, **options)

    def store(self, agfs: dict, files: dict[str, bytes | None], path: str = "/local") -> None:
        self.ragfs(agfs, "import", plant(self.new_folder(), files), path)

    def read(self, agfs: dict, path: str = "/local") -> dict[str, bytes | None]:
        target = self.new_folder()
        self.ragfs(agfs, "export", path, target)
        return files_below(target)

    def pack(self) -> bytes:
        if self.server:
            (self.folder / self.server.file).write_bytes(self.server.dump())

        def without_owner(member: tarfile.TarInfo) -> tarfile.TarInfo:
            member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
            return member

        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w") as tar:
            tar.add(self.folder, ".", filter=without_owner)
        assert os.fsencode(self._scratch) not in archive.getvalue()
        return lzma.compress(archive.getvalue(), preset=1)

    def unpack(self, archive: Path) -> None:
        subprocess.run(["tar", "-xpJf", archive, "--no-same-owner", "--warning=none"], cwd=self.folder, check=True)
        if self.server:
            self.server.load((self.folder / self.server.file).read_bytes())
