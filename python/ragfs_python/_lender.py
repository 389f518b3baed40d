"""The lender: the Rust module that the installed OpenViking bundles, and synchronous calls on its clients.

Thread safety: everything may be used from any thread.
"""

import asyncio
import copy
import ctypes
import importlib.machinery
import importlib.util
import os
import shutil
import sys
import threading
import weakref
from collections.abc import Callable
from dataclasses import dataclass
from types import ModuleType
from typing import Any

from . import _host
from ._ov_conf import read_ov_conf

# Only the last part of the name selects the module's init function, so ours keeps its place in sys.modules.
_NAME = "_ragfs_lender.ragfs_python"
_OWN_PARAMETERS = ("backups", "server_encryption_enabled", "primary_encryption_enabled", "durability", "exclusive")


class MissingLenderError(ImportError):
    """OpenViking is not installed, or its bundled module does not load."""


def is_loaded() -> bool:
    return _NAME in sys.modules


def load() -> ModuleType:
    """Returns the lender. The first call loads it, which imports parts of OpenViking."""
    if module := sys.modules.get(_NAME):
        return module
    file = _host.bundled_file()
    spec = importlib.util.spec_from_file_location(_NAME, file) if file else None
    if not spec or not spec.loader:
        raise MissingLenderError(
            "Install OpenViking in this Python environment (pip install openviking). RAGFS borrows snapshots, "
            "the privacy classes and other services from the module that OpenViking bundles, and has found none."
        )
    try:
        module = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(module)
    except ImportError as error:
        raise MissingLenderError(f"Install OpenViking again: its module {file} does not load ({error}).") from error
    return sys.modules.setdefault(_NAME, module)


def member(name: str) -> Any:
    """A class or function of the lender."""
    try:
        module = load()
    except MissingLenderError as error:
        # `from ragfs_python import X` would replace the text of an AttributeError, so known names get another class.
        if name in ("PrivacyMatcher", "PrivacyExtractor"):
            raise
        raise AttributeError(f"module 'ragfs_python' has no attribute '{name}'. {error}") from None
    if not hasattr(module, name):
        raise AttributeError(f"module 'ragfs_python' has no attribute '{name}'")
    return getattr(module, name)


@dataclass(frozen=True)
class Arguments:
    """The arguments of the constructor of RAGFSBindingClient."""

    config_path: str | None = None
    config: dict[str, Any] | None = None
    git_config_path: str | None = None

    def sections(self, *names: str) -> dict[str, Any]:
        """Copies of those sections of `config` that exist, and the name of the service."""
        config = {"service_name": "openviking", **(self.config or {})}
        return {name: copy.deepcopy(config[name]) for name in ("service_name", *names) if name in config}

    def file(self) -> dict[str, Any]:
        """The content of `config_path`. It is empty if that file is invalid, which the extension reports."""
        try:
            return _section(read_ov_conf(self.config_path)) if self.config_path else {}
        except (OSError, ValueError):
            return {}

    def agfs_of_file(self) -> dict[str, Any]:
        return _section(_section(self.file().get("storage")).get("agfs"))

    def lock_settings(self) -> dict[str, Any]:
        section = (self.config or {}).get("pathlock")
        return _section(self.agfs_of_file().get("pathlock") if section is None else section)


def _section(value: Any) -> dict[str, Any]:
    return value if isinstance(value, dict) else {}


@dataclass(frozen=True)
class Mount:
    """The arguments of a successful call of mount(). `path` is normalized."""

    fstype: str
    path: str
    parameters: dict[str, Any]

    @property
    def is_storage(self) -> bool:
        return self.fstype not in ("queuefs", "serverinfofs")

    def contains(self, path: str) -> bool:
        return f"{path}/".startswith(self.path.rstrip("/") + "/")

    def uncached_parameters(self) -> dict[str, Any]:
        """For a client of the lender that shares the storage. Its cache would not see our writes."""
        parameters = {key: value for key, value in self.parameters.items() if key not in _OWN_PARAMETERS}
        return parameters if self.fstype == "localfs" else {**parameters, "cache_enabled": False}


class _AsyncThreads:
    """The lender starts the threads of all its *_async methods once for each process, at the first such call."""

    def __init__(self) -> None:
        self._pid: int | None = None

    def belong_to_this_process(self) -> bool:
        self._pid = self._pid or os.getpid()
        return self._pid == os.getpid()


_async_threads = _AsyncThreads()


class _ModuleForClients:
    """The lender has one global table of its sleeping threads. In a child of fork(), that table points to the memory of
    threads that no longer exist, and a new client can crash on it. Such a child therefore loads a copy of the library.
    """

    def __init__(self) -> None:
        self._has_lost_threads = False
        self._copy: ModuleType | None = None

    def on_lost_threads(self) -> None:
        self._has_lost_threads, self._copy = True, None

    def get(self) -> ModuleType:
        if not self._has_lost_threads:
            return load()
        if self._copy is None:
            self._copy = self._load_copy()
        return self._copy

    @staticmethod
    def _load_copy() -> ModuleType:
        # The descriptor stays open, because the dynamic loader would take another file with its path for this one.
        descriptor = os.memfd_create("ragfs-lender")
        with open(str(load().__file__), "rb") as original, open(descriptor, "wb", closefd=False) as duplicate:
            shutil.copyfileobj(original, duplicate)
        loader = importlib.machinery.ExtensionFileLoader(f"_copy{_NAME}", f"/proc/self/fd/{descriptor}")
        module = importlib.util.module_from_spec(
            importlib.machinery.ModuleSpec(loader.name, loader, origin=loader.path)
        )
        loader.exec_module(module)
        return module


_module_for_clients = _ModuleForClients()


class LenderClient:
    """A client of the lender. Each one starts a thread for each core."""

    def __init__(
        self, config: dict[str, Any], config_path: str | None = None, git_config_path: str | None = None
    ) -> None:
        self._client = _module_for_clients.get().RAGFSBindingClient(config_path, config, git_config_path)
        self.arguments = Arguments(config_path, config, git_config_path)
        self.is_inherited = False  # by a child of fork()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._mutex = threading.Lock()
        _clients.add(self)

    def has(self, name: str) -> bool:
        return hasattr(self._client, name)

    def can_call(self, name: str) -> bool:
        """Whether call() finds the method."""
        return self.has(name) or self.has(f"{name}_async")

    def names(self) -> list[str]:
        return [name for name in dir(self._client) if not name.startswith("_")]

    def method(self, name: str) -> Callable[..., Any]:
        """The method of exactly that name."""
        if self.is_inherited or (name.endswith("_async") and not _async_threads.belong_to_this_process()):
            raise RuntimeError(
                f"{name}() cannot run after fork(), because it needs the threads of OpenViking's bundled module. "
                "Call it in the parent, or start the child with the method 'spawn'."
            )
        found: Callable[..., Any] = getattr(self._client, name)
        return found

    def call(self, name: str, /, *args: Any, **kwargs: Any) -> Any:
        """Calls a method. If the lender has it only as NAME_async, waits for that."""
        if self.has(name) or not self.has(f"{name}_async"):
            return self.method(name)(*args, **kwargs)
        start = self.method(f"{name}_async")

        async def run() -> Any:
            return await start(*args, **kwargs)

        return asyncio.run_coroutine_threadsafe(run(), self._event_loop()).result()

    def close(self) -> None:
        """Does nothing in a child of fork(), where the parent still uses the connections."""
        if not self.is_inherited:
            self._client.close()

    def _event_loop(self) -> asyncio.AbstractEventLoop:
        with self._mutex:
            if self._loop is None:
                loop = self._loop = asyncio.new_event_loop()
                threading.Thread(target=_run_and_close, args=(loop,), name="ragfs-lender", daemon=True).start()
                weakref.finalize(self, loop.call_soon_threadsafe, loop.stop).atexit = False
            return self._loop

    def _disown(self) -> None:
        self.is_inherited = True
        # The client's destructor would wait for threads that the child lacks, so it must never run.
        ctypes.pythonapi.Py_IncRef(ctypes.py_object(self._client))


def _run_and_close(loop: asyncio.AbstractEventLoop) -> None:
    loop.run_forever()
    loop.close()


_clients: weakref.WeakSet[LenderClient] = weakref.WeakSet()


def _disown_all() -> None:
    for client in list(_clients):
        client._disown()
        _module_for_clients.on_lost_threads()


os.register_at_fork(after_in_child=_disown_all)
