"""The Python module in a child process. The module has process-wide state, so pytest itself never imports it."""

import contextlib
import multiprocessing
import os
import signal
from concurrent.futures import Future, ProcessPoolExecutor
from pathlib import Path

from harness import stand_in
from harness.support import BUILD

TIMEOUT_S = 300
_client = None  # in the child


def _mount(module: Path, plugin: str, parameters: dict, ov_conf: Path | None, sections: dict) -> None:
    global _client
    ragfs_python = stand_in.load_module(module)
    if "git" in sections:
        stand_in.lend()
    _client = ragfs_python.RAGFSBindingClient(ov_conf and str(ov_conf), {"service_name": "test", **sections})
    _client.mount(plugin, "/local", parameters)


def _apply(function, arguments: tuple):
    try:
        return getattr(_client, function)(*arguments) if isinstance(function, str) else function(_client, *arguments)
    except Exception as error:
        raise RuntimeError(f"{type(error).__name__}: {error}") from error  # the parent lacks the class


class ModuleProcess(contextlib.AbstractContextManager):
    """A client with one mount at /local. `module` is the directory of either module.

    It has default settings, unless `ov_conf` or `sections` are given for its constructor.
    A call takes the name of a method, or a function whose first parameter is the client. It raises RuntimeError.
    """

    def __init__(
        self,
        plugin: str,
        parameters: dict,
        module: Path = BUILD / "python",
        ov_conf: Path | None = None,
        sections: dict | None = None,
    ):
        others = set(multiprocessing.active_children())
        self._executor = ProcessPoolExecutor(1, multiprocessing.get_context("fork"))
        self._executor.submit(_mount, module, plugin, parameters, ov_conf, sections or {}).result(TIMEOUT_S)
        (self._process,) = set(multiprocessing.active_children()) - others

    def __exit__(self, *_error):
        self._process.kill()
        self._executor.shutdown()

    def __call__(self, function, *arguments):
        return self.start(function, *arguments).result(TIMEOUT_S)

    @contextlib.contextmanager
    def suspended(self):
        os.kill(self._process.pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(self._process.pid, signal.SIGCONT)

    def start(self, function, *arguments) -> Future:
        return self._executor.submit(_apply, function, arguments)
