"""When one of our mutations has returned, a running upstream module serves nothing older from its cache provider."""

import asyncio
import contextlib
import inspect
import json
import os
import subprocess
import sys
import threading
import timeit
import urllib.request

import pytest

from harness import upstream
from harness.command import PROGRAM
from harness.file_changes import CHANGES, TOP, observe, s3_mount
from harness.module_process import ModuleProcess
from harness.openviking_environment import RELEASE, cache_section
from harness.s3_deployed import send
from harness.s3_proxy import endpoint
from harness.support import BUILD, run, wait_until

pytestmark = pytest.mark.integration

FILE = f"{TOP}/a"
CACHES_CONTENT = RELEASE < (0, 5, 4)  # later releases cache only results such as listings


class Tree(contextlib.ExitStack):
    """A local directory with an ov.conf that enables upstream's cache."""

    def __init__(self, folder, redis, provider: str):
        super().__init__()
        self.conf, self.files = folder / "ov.conf", folder / "viking"
        self.mount = "localfs", {"local_dir": str(self.files)}
        self.cli = [PROGRAM, "--config", self.conf]
        (self.files / "acme").mkdir(parents=True)
        (self.files / "acme/a").write_text("old")
        self.params = {
            "redis": {"endpoints": [redis.url], "command_timeout_ms": 2000},
            "dynamic": {"library": str(BUILD / "libfake_provider.so"), "redis": redis.url},
        }[provider]
        self.settings = {
            "service_name": "test",
            "cache": cache_section(provider, self.params),
            "storage": {"workspace": str(folder), "agfs": {"cachefs": {"backend": "cache"}}},
        }
        self.conf.write_text(json.dumps(self.settings))

    def ours(self, **sections) -> ModuleProcess:
        return self.enter_context(ModuleProcess(*self.mount, ov_conf=self.conf, sections=sections))

    def upstream(self, **parameters) -> ModuleProcess:
        plugin, common = self.mount
        parameters = {**common, "cache_enabled": False, **parameters}  # turns off only the listings in its own memory
        return self.enter_context(ModuleProcess(plugin, parameters, upstream.directory(), ov_conf=self.conf))

    def start(self, *arguments) -> str:
        """Runs `ragfs` in the background, and returns its first line."""
        process = self.enter_context(subprocess.Popen([*self.cli, *arguments], stdout=subprocess.PIPE, text=True))
        self.callback(process.terminate)
        return process.stdout.readline()


@pytest.fixture
def tree(request, tmp_path, redis):
    provider = getattr(request, "param", "redis")
    if provider == "dynamic" and not CACHES_CONTENT:
        pytest.skip("this OpenViking's cache needs hashes, which libfake_provider.so lacks")
    with Tree(tmp_path, redis, provider) as made:
        yield made


with_each_provider = pytest.mark.parametrize("tree", ["redis", "dynamic"], indirect=True)


@contextlib.contextmanager
def seen_by(old: ModuleProcess, reference: ModuleProcess):
    before = old(observe)
    yield
    assert old(observe) == reference(observe) != before


def cached_size(client) -> int:
    """The size of FILE, by a call that upstream's cache answers."""
    if CACHES_CONTENT:
        return len(client.read(FILE))
    return next(entry["size"] for entry in client.ls(TOP) if entry["name"] == "a")


def write_in_child(client, data: bytes) -> None:
    if (child := os.fork()) == 0:
        client.write(FILE, data)
        os._exit(0)
    os.waitpid(child, 0)


def call_git(client, method: str, arguments: dict):
    return getattr(client, method)(account="acme", branch="main", author_name="N", author_email="n@e", **arguments)


@pytest.mark.parametrize(
    "tree, storage",
    [("redis", "local"), ("redis", "uncached"), ("redis", "s3"), ("redis", "sqlite"), ("dynamic", "local")],
    indirect=["tree"],
)
def test_each_mutation_of_the_module(tree, storage, request, tmp_path, monkeypatch):
    if storage == "s3":
        tree.mount = "s3fs", s3_mount(request.getfixturevalue("minio"))
    if storage == "sqlite":
        tree.mount = "sqlfs", {"db_path": str(tmp_path / "files.db")}
    if storage == "uncached":
        monkeypatch.setenv("RAGFS_CACHE", "off")
    old, new = (
        tree.upstream(),
        tree.ours(git={"enabled": True, "backend": "local", "local": {"base_dir": str(tmp_path / "git")}}),
    )
    new("write", FILE, b"snapshot")
    snapshot = new(call_git, "git_commit", {"message": "m"})["commit_oid"]
    parents = [] if storage == "s3" else [("ensure_parent_dirs", f"{TOP}/e/x")]  # S3 needs none
    for change in [
        *CHANGES,
        *parents,
        ("touch", f"{TOP}/b"),
        ("copy_within_mount", FILE, f"{TOP}/c"),
        ("write_context", f"{TOP}/d", b"text", "summary"),
        (write_in_child, b"child"),
    ]:
        print(change)
        with seen_by(old, new):
            new(*change)
    new(call_git, "git_commit", {"message": "m"})
    with seen_by(old, new):
        new(call_git, "git_restore", {"source_commit": snapshot})


@with_each_provider
def test_commands(tree, tmp_path):
    old, reference = tree.upstream(), tree.ours()
    tree.settings["storage"]["agfs"]["backups"] = {"items": [{"name": "copy", "backend": "local"}]}
    tree.conf.write_text(json.dumps(tree.settings))
    (tmp_path / "_backups/copy").mkdir(parents=True)
    (tmp_path / "source").mkdir()
    (tmp_path / "source/a").write_text("imported")
    for command in (
        ["write", FILE],
        ["write", "--append", FILE],
        ["mkdir", f"{TOP}/d"],
        ["touch", f"{TOP}/d/x"],
        ["cp", FILE, f"{TOP}/b"],
        ["mv", f"{TOP}/d", f"{TOP}/e"],
        ["rm", "-r", f"{TOP}/e"],
        ["import", tmp_path / "source", f"{TOP}/d"],
    ):
        with seen_by(old, reference):
            run([*tree.cli, *command], stdin="text")
    with seen_by(old, reference):
        (tree.files / "acme/b").unlink()
        run([*tree.cli, "cache", "flush"])
    with seen_by(old, reference):
        run([*tree.cli, "backup", "restore", TOP])


def test_password_database_and_padded_service_name(tree, redis):
    redis.succeed("CONFIG", "SET", "requirepass", "secret")
    tree.params.update(password="secret", db=3)
    tree.conf.write_text(json.dumps({**tree.settings, "service_name": " test\n"}))  # OpenViking strips it
    old, new = tree.upstream(), tree.ours()
    with seen_by(old, new):
        run([*tree.cli, "write", FILE], stdin="command")
    with seen_by(old, new):
        new("write", FILE, b"module")


def test_server_and_fuse_mount(tree, tmp_path):
    old, reference = tree.upstream(), tree.ours()
    url = tree.start("serve", "--address", "127.0.0.1:0").split()[-1]
    for method, data in (("DELETE", None), ("PUT", b"served")):
        with seen_by(old, reference):
            urllib.request.urlopen(urllib.request.Request(f"{url}/api/v1/files?path={FILE}", data, method=method))
    (tmp_path / "mounted").mkdir()
    tree.start("mount", "--read-write", tmp_path / "mounted")
    for command in ("echo more >> a", "truncate -s 2 a", "mv a b", "mkdir d", "rmdir d", "rm b"):
        with seen_by(old, reference):
            run(["sh", "-c", command], cwd=f"{tmp_path}/mounted{TOP}")


def test_reads_keep_upstreams_entries(tree):
    old, new = tree.upstream(), tree.ours()
    old(cached_size)
    (tree.files / "acme/a").write_text("unannounced")
    new(observe)
    run([*tree.cli, "cat", FILE])
    assert old(cached_size) == len("old")


def call_lock(client, method: str, argument):
    async def call():
        result = getattr(client, method)({}, argument)
        return await result if inspect.isawaitable(result) else result

    return asyncio.run(call())


def lock_tree(client, path: str):
    return call_lock(client, "pathlock_acquire_tree", path)


def unlock(client, lease) -> None:
    call_lock(client, "pathlock_release", lease)


@pytest.mark.parametrize("storage", ["local", "s3"])
def test_upstream_sees_our_lock_below_a_cached_listing(tree, storage, request):
    if storage == "s3":
        tree.mount = "s3fs", s3_mount(request.getfixturevalue("minio"))
    old, new = tree.upstream(), tree.ours()
    old("mkdir", f"{TOP}/d")
    old("write", f"{TOP}/d/x", b"")
    for path in (f"{TOP}/d", f"{TOP}/d/x", f"{TOP}/d/missing", f"{TOP}/e/missing"):
        old(observe)
        lease = new(lock_tree, path)
        with pytest.raises(RuntimeError, match="Lock"):
            old(lock_tree, TOP)
        new(unlock, lease)
        old(unlock, old(lock_tree, TOP))


def test_full_redis(tree, redis):
    old, new = tree.upstream(), tree.ours()
    with seen_by(old, new):
        redis.succeed("CONFIG", "SET", "maxmemory", "1")
        new("write", FILE, b"new")


@with_each_provider
@pytest.mark.parametrize("outage", ["kill", "suspend"])
def test_writes_succeed_during_an_outage_and_are_invalidated_afterwards(tree, redis, outage, capfd, monkeypatch):
    monkeypatch.setenv("RAGFS_CACHE", "off")  # our own entries would wait for command_timeout_ms
    new = tree.ours()
    tree.upstream()(cached_size)
    redis.succeed("SAVE")
    getattr(redis, outage)()
    for _ in range(10):
        new("write", FILE, b"newer")
    assert capfd.readouterr().err.count("action=upstream_invalidation_failed") == 1
    redis.kill()  # drops the requests that are waiting
    redis.start()
    old = tree.upstream()
    assert wait_until(lambda: old(cached_size) == len("newer"))


def test_writes_to_s3_succeed_while_redis_hangs(tree, redis, minio):
    tree.mount = "s3fs", s3_mount(minio)
    old = tree.upstream()
    del tree.params["command_timeout_ms"]
    tree.conf.write_text(json.dumps(tree.settings))
    new = tree.ours()
    new("write", FILE, b"old")
    assert old(cached_size) == len("old")
    redis.suspend()
    for _ in range(10):
        new("write", FILE, b"newer")
    redis.resume()
    assert wait_until(lambda: old(cached_size) == len("newer"))


@pytest.mark.parametrize("program", ["command", "module"])
def test_exit_during_an_outage_names_the_remedy(tree, redis, program):
    script = (
        f"import ragfs_python; c = ragfs_python.RAGFSBindingClient('{tree.conf}', {{'service_name': 'test'}});"
        f"c.mount('localfs', '/local', {tree.mount[1]}); c.write('{FILE}', b'newer')"
    )
    command = [*tree.cli, "write", FILE] if program == "command" else [sys.executable, "-c", script]
    tree.upstream()(cached_size)
    redis.succeed("SAVE")
    redis.kill()
    log = subprocess.run(
        command, input="newer", cwd=BUILD / "python", capture_output=True, text=True, check=True
    ).stderr
    assert log.count("Run `ragfs --config ov.conf cache flush`") == 1
    assert subprocess.run([*tree.cli, "cache", "flush"], check=False).returncode != 0
    redis.start()
    old = tree.upstream()
    assert old(cached_size) == len("old")
    run([*tree.cli, "cache", "flush"])
    assert old(cached_size) == len("newer")


def test_command_does_not_wait_for_a_dead_redis(tree, redis):
    redis.kill()
    durations_s = timeit.repeat(lambda: run([*tree.cli, "write", FILE], stdin="new"), number=1, repeat=3)
    assert min(durations_s) < 4  # the time that a command allows for draining the cache


def test_entry_from_an_overlapping_read_is_removed(tree, minio):
    is_mounted, was_read, was_written = (threading.Event() for _ in range(3))

    def delay_read(request):
        response = send(minio, request)
        is_read = request.path == "/tree/p/acme/a" if CACHES_CONTENT else "list-type" in request.query
        if request.method == "GET" and is_read and is_mounted.is_set():
            was_read.set()
            was_written.wait(60)
        return response

    tree.mount = "s3fs", s3_mount(minio)
    new = tree.ours()
    new("write", FILE, b"old")
    with endpoint(delay_read) as url:
        old = tree.upstream(endpoint=url)
        is_mounted.set()
        read = old.start(cached_size)
        assert was_read.wait(60)
        new("write", FILE, b"newer")
        with new.suspended():  # so that the read ends first, even on a busy machine
            was_written.set()
            assert read.result(60) == len("old")
            assert old(cached_size) == len("old" if CACHES_CONTENT else "newer")  # later releases discard that fill
        assert wait_until(lambda: old(cached_size) == len("newer"))
