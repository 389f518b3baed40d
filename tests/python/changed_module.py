"""Upstream's module behind a wrapper that adds the change which the variable CHANGE names."""

import asyncio
import copy
import importlib.util
import inspect
import os
import socket
import sys
import zlib
from pathlib import Path
from urllib.parse import urlsplit

_spec = importlib.util.spec_from_file_location(
    "_real.ragfs_python", Path(sys.modules["openviking"].__path__[0], "lib", "ragfs_python.abi3.so")
)
_real = importlib.util.module_from_spec(_spec)
_spec.loader.exec_module(_real)
globals().update({name: value for name, value in vars(_real).items() if not name.startswith("_")})


class RAGFSBindingClient:
    def __init__(self, config_path=None, config=None, git_config_path=None):
        self._config, config = config, copy.deepcopy(config)
        config.get("cache", {}).get("redis", {}).pop("tls_server_name", None)
        if _change == "database_locks":
            config_path, config = None, {"service_name": config["service_name"], "pathlock": {"provider": "memory"}}
        self._real = _real.RAGFSBindingClient(config_path, config, git_config_path)
        if _change == "database_locks":
            self._real.mount("memfs", "/local")  # these locks in memory create directories


def _wrap(name, change=lambda result, **_: result, **new_arguments):
    def method(self, *args, **kwargs):
        given = {key: kwargs.pop(key, default) for key, default in new_arguments.items()}
        return change(getattr(self._real, name)(*args, **kwargs), **given)

    signature = inspect.signature(getattr(_real.RAGFSBindingClient, name))
    if new_arguments:
        added = [inspect.Parameter(key, inspect.Parameter.KEYWORD_ONLY, default=v) for key, v in new_arguments.items()]
        signature = signature.replace(parameters=[*signature.parameters.values(), *added])
    method.__signature__ = signature
    setattr(RAGFSBindingClient, name, method)


def _replace(name):
    """A decorator for another implementation with the same signature."""

    def install(method):
        method.__signature__ = inspect.signature(getattr(RAGFSBindingClient, name))
        setattr(RAGFSBindingClient, name, method)

    return install


def _compress(applies):
    """Compresses the files for which `applies` is true, below which the real module encrypts them as before."""

    @_replace("write")
    def write(self, path, data, max_retries=3, ctx=None):
        data = b"ZIP" + zlib.compress(data) if applies(self._config, path, data) else data
        return self._real.write(path, data, max_retries, ctx)

    _wrap("read", lambda data: zlib.decompress(data[3:]) if data.startswith(b"ZIP") else data)


def _rewrite_repository(rewrite):
    @_replace("git_commit")
    def git_commit(self, **arguments):
        result = self._real.git_commit(**arguments)
        rewrite(Path(self._config["git"]["local"]["base_dir"], arguments["account"]))
        return result


def _recompress(repository):
    for file in repository.glob("objects/*/*"):
        if len(content := zlib.decompress(file.read_bytes())) > 1000:
            file.unlink()
            file.write_bytes(b"zstd" + content)


def _make_asynchronous(name):
    method = getattr(RAGFSBindingClient, name)

    def start(self, *args, **kwargs):
        return asyncio.ensure_future(asyncio.to_thread(method, self, *args, **kwargs))

    start.__signature__ = inspect.signature(method)
    setattr(RAGFSBindingClient, f"{name}_async", start)


def _imitate_main_branch():
    """Its file methods are asynchronous, and it has dropped the methods and backends that OpenViking does not use."""
    renamed = """cat write mkdir ensure_parent_dirs rm mv copy_within_mount grep tree_directory glob_directory
    pathlock_acquire_batch pathlock_release""".split()
    dropped = """create touch chmod digest pathlock_acquire_exact pathlock_acquire_exact_batch pathlock_acquire_tree
    pathlock_acquire_tree_batch pathlock_acquire_exact_tree_batch pathlock_release_selected""".split()
    for name in (*renamed, "ls", "read", "stat"):
        if not hasattr(RAGFSBindingClient, f"{name}_async"):
            _make_asynchronous(name)
    for name in (*renamed, *dropped):
        delattr(RAGFSBindingClient, name)

    async def rm_async(self, path, recursive=False, force=True, ctx=None):
        return self._real.rm(path, recursive, ctx)

    async def append_async(self, path, data, ctx=None):
        if "encryption" in self._config:
            raise RuntimeError("encrypted write requires whole-blob replacement")
        return self._real.write(path, self._real.read(path, ctx=ctx) + data, ctx=ctx)

    RAGFSBindingClient.rm_async, RAGFSBindingClient.append_async = rm_async, append_async

    @_replace("mount")
    def mount(self, fstype, path, config=None):
        if fstype in ("memfs", "kvfs", "sqlfs"):
            raise RuntimeError(f"plugin '{fstype}' not registered")
        return self._real.mount(fstype, path, config)


def _without(key):
    return lambda result: {name: value for name, value in result.items() if name != key}


for _name in dir(_real.RAGFSBindingClient):
    if not _name.startswith("_"):
        _wrap(_name)

_change = os.environ["CHANGE"]
if _change == "service":

    class Tokenizer:
        split = staticmethod(str.split)

    RAGFSBindingClient.quota_take = lambda self, key, amount=1: [key, amount, len(self._real.mounts())]
elif _change == "lock_method":
    RAGFSBindingClient.pathlock_count = lambda self, ctx=None: self._real.pathlock_observe(ctx)["active_locks"]
elif _change == "lock_key":
    _wrap("pathlock_acquire_batch", lambda lease: {**lease, "fence": 7})
elif _change == "read_key":
    _wrap("stat", lambda info: {**info, "generation": info["size"]})
elif _change == "read_argument":
    _wrap("read", lambda data, upper: data.upper() if upper else data, upper=False)
elif _change == "write_argument":
    _wrap("write", lambda result, if_match: result, if_match=None)
elif _change == "file_method":
    RAGFSBindingClient.truncate = lambda self, path, ctx=None: self._real.write(path, b"")
elif _change == "file_format":
    _replace("write")(lambda self, path, data, max_retries=3, ctx=None: self._real.write(path, b"v2" + data, ctx=ctx))
elif _change == "compressed_envelope":
    _compress(lambda config, path, data: "encryption" in config and len(data) > 1000)
elif _change == "compressed_large_files":
    _compress(lambda config, path, data: len(data) > 1 << 20)
elif _change == "compressed_logs":
    _compress(lambda config, path, data: path.endswith(".jsonl"))
elif _change == "required_header":  # it stores the same bytes, but no longer reads ours
    _wrap("read", lambda data: data[1:])
elif _change == "object_format":
    _rewrite_repository(_recompress)
elif _change == "ref_format":
    _rewrite_repository(lambda repository: (repository / "refs/heads/main").rename(repository / "reftable"))
elif _change == "index_format":
    _rewrite_repository(lambda repository: (repository / "index").rename(repository / "index-v2"))
elif _change == "restore_checks_first":

    @_replace("git_restore")
    def _restore(self, **arguments):
        if not arguments.get("dry_run"):
            self._real.stat("/local")
        return self._real.git_restore(**arguments)

elif _change == "main_branch":
    _imitate_main_branch()
elif _change == "unused_methods_gone":
    del RAGFSBindingClient.copy_within_mount, RAGFSBindingClient.glob_directory, RAGFSBindingClient.pathlock_is_locked
elif _change == "no_git_show":
    del RAGFSBindingClient.git_show
elif _change == "no_refresh":
    del RAGFSBindingClient.pathlock_refresh
elif _change == "renamed_lock_key":
    _wrap("pathlock_acquire_batch", lambda lease: {**_without("lock_paths")(lease), "handles": lease["lock_paths"]})
elif _change == "renamed_read_key":
    _wrap("ls", lambda entries: [{**_without("name")(entry), "file_name": entry["name"]} for entry in entries])
elif _change == "shorter_ls":
    RAGFSBindingClient.ls = lambda self, path, ctx=None: self._real.ls(path, ctx)
elif _change == "other_mount_error":

    @_replace("write")
    def _write_in_mounts(self, path, data, max_retries=3, ctx=None):
        if not path.startswith("/local/"):
            raise FileNotFoundError(path)
        return self._real.write(path, data, max_retries, ctx)

elif _change == "database_locks":  # for a release without them: the locks are in memory, but need their server

    @_replace("pathlock_is_locked")
    def _is_locked(self, ctx, path, ignore_stale=True):
        if variable := self._config["pathlock"].get("postgres_dsn_env"):
            url = urlsplit(os.environ[variable])
            socket.create_connection((url.hostname, url.port)).close()
        return self._real.pathlock_is_locked(ctx, path, ignore_stale)

elif _change == "hook":

    def _checked_write(self, path, data, max_retries=3, ctx=None):
        if path.endswith("/POLICY.md") and not data.startswith(b"---"):
            raise ValueError("invalid policy")
        return self._real.write(path, data, max_retries, ctx)

    RAGFSBindingClient.write = _checked_write
