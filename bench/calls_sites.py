"""The processes of `bench/run calls`. Each has one module, and a client that OpenViking's own code has made."""

import contextlib
import ctypes
import importlib
import json
import logging
import multiprocessing
import os
import sys
import time
import warnings
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TypeVar
from unittest import mock

from harness import upstream
from harness.call_context import ctx_of
from harness.support import installed_tool

ACCOUNT = "default"
RESOURCES = f"{ACCOUNT}/resources"  # relative to the mount
BASE = f"/local/{RESOURCES}"
CTX = ctx_of(BASE)
TIMEOUT_S = 1800
CPU_STEP = "cpu"
BACKGROUND_S = 0.2  # the work that a call leaves to other threads counts for its CPU time

Value = TypeVar("Value")
Intervals = dict[str, list[tuple[int, int]]]  # the start and end of each timed call of a step, in monotonic nanoseconds


@dataclass
class Site:
    """What a scenario works with, inside the child process."""

    module: Any
    client: Any
    repeats: int  # of a short call in one round
    timing: ctypes.c_bool  # in memory that the parent shares
    intervals: Intervals = field(default_factory=dict)
    plays: int = 0  # the scenarios that this process has finished
    _directories: int = 0

    def time(self, step: str, call: Callable[..., Value], *arguments: Any, **named: Any) -> Value:
        """Times one call. The row has the name of the scenario, followed by `step` unless that is empty."""
        self.timing.value = True
        start_ns = time.monotonic_ns()
        value = call(*arguments, **named)
        end_ns = time.monotonic_ns()
        self.timing.value = False
        self.intervals.setdefault(step, []).append((start_ns, end_ns))
        return value

    @contextlib.contextmanager
    def timed(self, step: str) -> Iterator[None]:
        """Like time(), for a block with an `await`. It adds more to the time, so time() does not use it."""
        self.timing.value = True
        start_ns = time.monotonic_ns()
        yield
        self.intervals.setdefault(step, []).append((start_ns, time.monotonic_ns()))
        self.timing.value = False

    def time_again(self, step: str, call: Callable[..., Value], *arguments: Any, **named: Any) -> Value:
        """Makes the call once, and then times its repetitions for about 20 ms."""
        value = call(*arguments, **named)
        end_s = time.monotonic() + 0.02
        for _ in range(10 * self.repeats):
            self.time(step, call, *arguments, **named)
            if time.monotonic() > end_s:
                break
        return value

    def time_cpu(self, step: str, call: Callable[..., Value], *arguments: Any, **named: Any) -> Value:
        """Like time(). The further step CPU_STEP gets the CPU time of all threads, also for a moment after the call."""
        start_ns = time.process_time_ns()
        value = self.time(step, call, *arguments, **named)
        time.sleep(BACKGROUND_S)
        self.intervals.setdefault(f"{step}.{CPU_STEP}".lstrip("."), []).append((start_ns, time.process_time_ns()))
        return value

    def new_directory(self) -> str:
        """Creates a directory that is as deep as a session's, because each ancestor adds to the cost of a lock."""
        self._directories += 1
        path = f"/local/{ACCOUNT}/user/default/sessions/{os.getpid()}-{self._directories}"
        self.client.ensure_parent_dirs(path, ctx=CTX)
        self.client.mkdir(path, ctx=CTX)  # Without a marker in S3, 0.6.0's module can fail to lock two files there.
        return path


_sites: list[Site] = []  # the only site of a child process


def _drop_inherited_sockets() -> None:
    """A copy of a proxy's socket would keep its connection open, so the client would not notice that it has ended."""
    null = os.open(os.devnull, os.O_RDONLY)
    for link in Path("/proc/self/fd").iterdir():
        if link.is_socket() and int(link.name) > 2:
            os.dup2(null, int(link.name))


def _open(module: Path, home: Path, repeats: int, timing: ctypes.c_bool) -> None:
    _drop_inherited_sockets()
    os.environ.update(HOME=str(home), OPENVIKING_CONFIG_FILE=str(home / "ov.conf"), AWS_EC2_METADATA_DISABLED="true")
    os.environ["RAGFS_CONFIG"] = str(home / "ragfs.yaml") if (home / "ragfs.yaml").exists() else ""
    sys.path.insert(0, str(module))
    ragfs_python = importlib.import_module("ragfs_python")
    assert Path(str(ragfs_python.__file__)).resolve().is_relative_to(Path(module).resolve()), ragfs_python.__file__
    agfs_utils = importlib.import_module("openviking.utils.agfs_utils")
    config = importlib.import_module("openviking_cli.utils.config").get_openviking_config()
    binding, _ = agfs_utils.build_runtime_ragfs_binding_config(config)
    client = agfs_utils.create_agfs_client(binding, git_config=config.git)
    _sites.append(Site(ragfs_python, client, repeats, timing))


def _play(scenario: Callable[..., None], arguments: tuple[Any, ...]) -> Intervals:
    (site,) = _sites
    site.intervals = {}
    scenario(site, *arguments)
    site.plays += 1
    return site.intervals


def _close() -> None:
    _sites.pop().client.close()


def import_openviking() -> None:
    """Imports OpenViking without a module, so that the forked processes start quickly."""
    sys.path[:0] = map(str, [upstream.package(), *installed_tool("venv/lib").glob("*/site-packages")])
    upstream.stub_missing_imports()
    logging.disable(logging.INFO)
    warnings.filterwarnings("ignore", module="pydantic|requests")  # about the stubs
    sys.modules["ragfs_python"] = mock.Mock()  # or OpenViking would load its own module
    for name in ("openviking.utils.agfs_utils", "openviking.models.embedder"):
        importlib.import_module(name)
    del sys.modules["ragfs_python"]


class SiteProcess(contextlib.AbstractContextManager["SiteProcess"]):
    """`home` gets the workspace. `s3` has the connection to a bucket for the files, or is None."""

    def __init__(self, module: Path, home: Path, repeats: int, s3: dict[str, Any] | None) -> None:
        self._timing = multiprocessing.RawValue(ctypes.c_bool)
        self._arguments = module, home, repeats, self._timing
        self._executor: ProcessPoolExecutor | None = None
        storage: dict[str, Any] = {"workspace": str(home)}
        if s3:
            storage["agfs"] = {"backend": "s3", "s3": s3}
        (home / "ov.conf").write_text(json.dumps({"storage": storage, "log": {"level": "ERROR"}}))

    def __exit__(self, *_error: object) -> None:
        self.stop()

    def is_timing(self) -> bool:
        return bool(self._timing.value)

    def play(self, scenario: Callable[..., None], arguments: tuple[Any, ...]) -> Intervals:
        """Starts the process if it is not running."""
        if self._executor is None:
            self._executor = ProcessPoolExecutor(1, multiprocessing.get_context("fork"), _open, self._arguments)
        return self._executor.submit(_play, scenario, arguments).result(TIMEOUT_S)

    def stop(self) -> None:
        if executor := self._executor:
            self._executor = None
            executor.submit(_close)
            executor.shutdown()
