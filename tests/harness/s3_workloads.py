"""Workloads that check their own results, for any Store. Each uses a new prefix."""

import contextlib
import json
import random
import re
import uuid
from types import SimpleNamespace
from urllib.parse import urlencode

from harness.command import succeeds
from harness.deployed import server, write_files
from harness.lock_peer import Peer
from harness.mirrored import Directory, Process, files_of
from harness.s3_deviations import PAGE_ENTRIES
from harness.s3_stores import Store

NAMES = ("a", "a-b", "B", "é +%41")  # "a-b" sorts between "a" and "a/"
LARGE = b"0123456789" * 550_000  # two parts


def new_prefix() -> str:
    return uuid.uuid4().hex


def command(store: Store, prefix: str, *arguments) -> str:
    return succeeds("--root", f"s3://tree/{prefix}", *arguments, env=store.variables())


def texts_of(folder: Directory) -> dict[str, str]:
    return {name: data.decode() for name, data in files_of(folder).items()}


def exported(store: Store, prefix: str) -> dict[str, str]:
    """The users' files, as a new process reads them."""
    folder = Directory()
    command(store, prefix, "export", "/", folder.path)
    return texts_of(folder)


class ModelledTree:
    """Applies each operation to a server and to `model`, which maps a path to its content; None is a directory."""

    def __init__(self, served, seed: int):
        self.served, self.random, self.model = served, random.Random(seed), {}

    def call(self, method: str, route: str, path: str, body=None, **query) -> bytes:
        target = f"/api/v1/{route}?{urlencode({'path': f'/s3{path}', **query})}"
        status, _, reply = self.served.request(method, target, body)
        assert status < 300, (method, target, reply, self.served.stderr()[-2000:])
        return reply

    def files(self) -> list[str]:
        return [path for path, data in self.model.items() if data is not None]

    def directories(self) -> list[str]:
        return [path for path, data in self.model.items() if data is None]

    def subtree(self, top: str) -> list[str]:
        return [path for path in self.model if f"{path}/".startswith(f"{top}/")]

    def new_path(self, outside: str = "none") -> str:
        parent = self.random.choice(["", *(path for path in self.directories() if path not in self.subtree(outside))])
        path = f"{parent}/{self.random.choice(NAMES)}"
        while path in self.model:
            path += "0"
        return path

    def mkdir(self, path: str = "") -> None:
        self.call("POST", "directories", path := path or self.new_path())
        self.model[path] = None

    def write(self, path: str = "", data: bytes = b"") -> None:
        path = path or self.new_path()
        self.model[path] = data or self.random.randbytes(8)
        self.call("PUT", "files", path, self.model[path])

    def overwrite(self) -> None:
        self.write(self.random.choice(self.files()))

    def append(self, path: str = "") -> None:
        path = path or self.random.choice(self.files())
        self.call("PUT", "files", path, b"more", append="true")
        self.model[path] += b"more"

    def move(self, source: str) -> None:
        target = self.new_path(outside=source)
        self.call("POST", "rename", source, json.dumps({"newPath": f"/s3{target}"}))
        self.model.update({target + path[len(source) :]: self.model.pop(path) for path in self.subtree(source)})

    def move_file(self) -> None:
        self.move(self.random.choice(self.files()))

    def move_directory(self) -> None:
        self.move(max(self.directories(), key=lambda path: len(self.subtree(path))))

    def remove(self, top: str) -> None:
        self.call("DELETE", "files", top, recursive=str(len(self.subtree(top)) > 1).lower())
        for path in self.subtree(top):
            del self.model[path]

    def check(self) -> None:
        entries = json.loads(self.call("GET", "tree", ""))["entries"]
        assert sorted(entry["path"].removeprefix("/s3") for entry in entries) == sorted(self.model)
        for path in self.files():
            assert self.call("GET", "files", path, offset=3, size=4) == self.model[path][3:7], path
            is_equal = self.call("GET", "files", path) == self.model[path]  # pytest would print a large difference
            assert is_equal, path


def serve(store: Store, prefix: str):
    """Returns a server with the prefix at /s3."""
    mount = {"path": "/s3", "type": "s3fs", "s3": {"bucket": "tree", "prefix": prefix, "part_bytes": "5MiB"}}
    return server(mounts=[mount], default_mounts=False, environment=store.variables())


def check_random_operations(
    store: Store, seed: int, rounds: int, with_large_file: bool = True, allows_server_errors: bool = False
) -> None:
    """The seed chooses the paths and the order, but every seed causes every kind of request."""
    with serve(store, new_prefix()) as served:
        tree = ModelledTree(served, seed)
        for _ in range(rounds):
            tree.mkdir()  # no step removes anything, so each finds a directory and a file
            for name in NAMES[:2]:
                tree.write(f"{tree.directories()[-1]}/{name}")
            steps = [tree.mkdir, tree.write] * 2 + [tree.overwrite, tree.append, tree.move_file, tree.move_directory]
            for step in tree.random.sample(steps, len(steps)):
                step()
            tree.check()
            tree.remove(tree.random.choice(list(tree.model)))
        # Whatever the rounds have left, the rest needs several pages, encoded keys, ranges and a batch delete.
        tree.mkdir("/wide")
        for number in range(PAGE_ENTRIES + 1):
            tree.write(f"/wide/{NAMES[number % len(NAMES)]}{number}")
        if with_large_file:
            tree.write("/large", LARGE)
            tree.append("/large")
        served.succeed("POST", "/api/v1/cache/off")
        tree.check()
        while tree.model:
            tree.remove(min(tree.model))
        tree.check()
        errors = re.findall(rb'ragfs_s3_errors_total\{.*"server".*\} [1-9]', served.request("GET", "/metrics")[2])
        assert allows_server_errors or not errors


def check_walks(store: Store, prefix: str, names: list[str]) -> None:
    """Compares the traversals of new processes with the files `names`, each of which contains "x"."""
    expected = sorted(f"/{name}" for name in names)
    for options in ([], ["--bypass-cache", "--limit", "100000"]):  # a limited walk lists one page at a time
        assert sorted(command(store, prefix, "glob", *options, "**/*.md").splitlines()) == expected
    assert command(store, prefix, "tree").count(".md") == len(expected)
    assert sorted(line.partition(":")[0] for line in command(store, prefix, "grep", "x").splitlines()) == expected


def check_locks(store: Store, rounds: int) -> None:
    """Two processes pass a lock file from one to the other, and then count under locks."""
    mounts, counter = {"/local": ("s3fs", store.parameters(new_prefix()))}, "/local/a/d/counter"
    with contextlib.ExitStack() as stack:
        first = Peer(mounts, {})
        stack.callback(first.kill)
        second = Peer(mounts, {})
        stack.callback(second.kill)
        first.write(counter, b"0")
        lease = first.acquire("/local/a/d", "tree")
        assert first.refresh(lease) == "refreshed"
        assert second.try_acquire([counter], "exact") is None
        handoff = first.to_handoff(lease)
        first.handoff(lease)
        second.release(second.adopt(handoff))
        first.release(first.acquire(counter, "exact"))
        first.send("increment", counter, counter, "exact", rounds)
        second.increment(counter, "/local/a/d", "tree", rounds)
        first.receive()
        assert int(first.read(counter)) == int(second.read(counter)) == 2 * rounds


def check_mirror(store: Store, role: str, file_count: int) -> None:
    """`role` is "primary" or "backup". The other side is a local directory."""
    prefix, local = new_prefix(), Directory()
    remote = SimpleNamespace(name=prefix, plugin="s3fs", encrypted=False, parameters=store.parameters(prefix))
    files = {f"acme/d{number % 4}/f{number}": str(number) for number in range(file_count)}
    if role == "primary":
        store.put({f"{prefix}/{name}": text.encode() for name, text in files.items()})
    else:
        write_files(local.path, files)
    for start in (0, 1):  # the second process takes the backup over, and compares it
        with Process() as process:
            process.mount(*((remote, local) if role == "primary" else (local, remote)))
            process.wait_until_copied()
            changed, moved, removed = list(files)[start : start + 3]
            process("write", f"/local/{changed}", b"changed")
            process("mv", f"/local/{moved}", f"/local/{moved}-moved")
            process("rm", f"/local/{removed}")
            files.update({changed: "changed", f"{moved}-moved": files.pop(moved)})
            del files[removed]
            process.wait_until_copied()
            assert process.metric("failing") == 0, process("health")
            process.stop()
    assert exported(store, prefix) == files
    assert texts_of(local) == files
