"""A process with one client of ragfs_python. It runs the commands of a Node (nodes.py). Argument: a socket."""

import importlib
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from multiprocessing import reduction
from multiprocessing.connection import Connection

from harness import stand_in
from harness.call_context import WithContext
from harness.workload import Workload, is_not_found

stand_in.install()
import ragfs_python  # noqa: E402


class Unlocked:
    """A client whose mutations take no path lock. Like a lock, it creates missing parents."""

    def __init__(self, client):
        self._client = client

    def __getattr__(self, name: str):
        method = getattr(self._client, name)
        if name not in ("write", "create", "rm", "mv", "copy_within_mount"):
            return method

        def mutate(*arguments, ctx=None):
            ctx = {**(ctx or {}), "disable_auto_pathlock": "true"}
            try:
                return method(*arguments, ctx=ctx)
            except Exception as error:
                if name == "rm" or not is_not_found(error):
                    raise
            self._client.ensure_parent_dirs(arguments[0 if name in ("write", "create") else 1])
            return method(*arguments, ctx=ctx)

        return mutate


def new_client(options: dict, plugin: str, parameters: dict):
    sections = {
        name: value for name, value in options.items() if name not in ("is_unlocked", "ov_conf")
    }  # see nodes.py
    if "git" in sections:
        stand_in.lend()
    client = ragfs_python.RAGFSBindingClient(options.get("ov_conf"), sections)
    client.mount(plugin, "/local", parameters)
    return Unlocked(client) if options.get("is_unlocked") else client


class Commands:
    """A command is a method of this class, "workload.METHOD", or a method of the client."""

    def __init__(self, connection: Connection):
        self.connection, self.client, self.workload, self.running = connection, None, None, None

    def open(self, options: dict, plugin: str, parameters: dict) -> None:
        self._arguments = options, plugin, parameters
        self.client = new_client(*self._arguments)

    def write_with_another_client(self, path: str, data: bytes) -> None:
        new_client(*self._arguments).write(path, data)

    def new_workload(self, *arguments) -> None:
        self.workload = Workload(WithContext(self.client), *arguments)

    def run(self, module: str, function: str, *arguments):
        return getattr(importlib.import_module(module), function)(self.client, *arguments)

    def with_context(self, method: str, *arguments):
        return getattr(WithContext(self.client), method)(*arguments)

    def with_keywords(self, method: str, arguments: dict):
        return getattr(self.client, method)(**arguments)

    def in_thread(self, method: str, *arguments) -> None:
        """Starts a call of the client, whose result join() returns."""
        self.running = ThreadPoolExecutor(1).submit(getattr(self.client, method), *arguments)

    def join(self):
        return self.running.result()

    def chdir(self, directory: str) -> None:
        os.chdir(directory)

    def fork(self) -> int:
        """The child keeps the client, and answers on the socket that follows this command."""
        connection = Connection(reduction.recv_handle(self.connection))
        if pid := os.fork():
            connection.close()
            return pid
        self.connection.close()
        self.connection = connection
        return os.getpid()

    def serve(self) -> None:
        while True:
            try:
                name, arguments = self.connection.recv()
            except EOFError:
                return
            owner = self.workload if "." in name else self if hasattr(self, name) else self.client
            try:
                reply = (getattr(owner, name.removeprefix("workload."))(*arguments), None)
            except Exception as error:
                reply = (None, f"{type(error).__name__}: {error}")
            self.connection.send(reply)


Commands(Connection(int(sys.argv[1]))).serve()
