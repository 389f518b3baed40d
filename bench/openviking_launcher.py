"""Runs the unchanged openviking-server. On SIGUSR1, it executes the command in the file `command` and deletes the file.

The commands are those that OpenViking's API lacks: "load" fills a memfs mount, "copy_session" creates many sessions
quickly, "save_counters" stores the cache's counters, "trace" logs the module's calls, and "allow_strace" lets the
benchmark attach strace.
"""

import ctypes
import json
import os
import runpy
import signal
import sys
import time
from pathlib import Path

PR_SET_PTRACER = 0x59616D61


def load(client, folder: str, target: str) -> None:
    for file in Path(folder).rglob("*.md"):
        path = f"{target}/{file.relative_to(folder)}"
        client.ensure_parent_dirs(path)
        client.write(path, file.read_bytes())


def copy_session(client, sessions: str, source: str, *targets: str) -> None:
    """Copies a session within the directory `sessions`. One lock covers all writes, which saves most S3 requests."""
    ctx = {"account_id": sessions.split("/")[2]}
    directories, files = [""], {}
    for directory in directories:
        for entry in client.ls(f"{sessions}/{source}{directory}", ctx=ctx):
            path = f"{directory}/{entry['name']}"
            if entry["isDir"]:
                directories.append(path)
            elif ".ovlock" not in path:
                files[path] = client.read(f"{sessions}/{source}{path}", ctx=ctx)
    lease = client.pathlock_acquire_tree(ctx, sessions)
    locked = ctx | {"lease_ref": lease["lease_ref"]}
    for target in targets:
        for directory in directories:
            client.mkdir(f"{sessions}/{target}{directory}", ctx=locked)
        for path, data in files.items():
            client.write(f"{sessions}/{target}{path}", data.replace(source.encode(), target.encode()), ctx=locked)
    client.pathlock_release(ctx, lease)


def save_counters(client, file: str) -> None:
    Path(file).write_text(json.dumps(client.cache_stats()["counters"]))


def trace(client, log_file: str) -> None:
    """Writes a JSON line for each call: its start time, its duration in seconds, and a description."""
    log = open(log_file, "w", buffering=1)  # stays open until the process ends

    def traced(name: str, method):
        def call(self, *args, **kwargs):
            start_s, outcome = time.monotonic(), ""
            try:
                result = method(self, *args, **kwargs)
                outcome = " -> miss" if result is None and name.startswith("_try") else ""
                return result
            except Exception as error:
                outcome = f" -> {type(error).__name__}"
                raise
            finally:
                context = kwargs.get("ctx") or {}
                words = [str(word) for word in args if isinstance(word, str | list)]
                words += [f"{key}={value}" for key, value in kwargs.items() if value and key != "ctx"]
                words += [key for key in context if key != "account_id"]
                text = f"{name} {' '.join(words)[:300]}{outcome}"
                log.write(json.dumps([start_s, time.monotonic() - start_s, text]) + "\n")

        return call

    for name in dir(client):
        if not name.startswith("_") or name.startswith("_try"):
            setattr(type(client), name, traced(name, getattr(type(client), name)))


def allow_strace(_client) -> None:
    """With Yama, a normal user's strace needs this permission. Without Yama, the call fails and is not needed."""
    ctypes.CDLL(None).prctl(PR_SET_PTRACER, ctypes.c_ulong(os.getppid()))


def execute(*_signal) -> None:
    from openviking.storage.viking_fs import get_viking_fs

    name, *arguments = json.loads(Path("command").read_text())
    commands = {command.__name__: command for command in (load, copy_session, save_counters, trace, allow_strace)}
    commands[name](get_viking_fs().agfs, *arguments)
    Path("command").unlink()


if __name__ == "__main__":
    signal.signal(signal.SIGUSR1, execute)
    del sys.argv[0]
    runpy.run_path(sys.argv[0], run_name="__main__")
