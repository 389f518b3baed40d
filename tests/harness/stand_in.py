"""Stands in for the package openviking in a process that loads ragfs_python."""

import importlib
import sys
import types
from pathlib import Path

AGFS_ERRORS = """Connection Timeout HTTP NotSupported NotFound AlreadyExists PermissionDenied InvalidPath NotADirectory
IsADirectory DirectoryNotEmpty InvalidOperation ResourceExhausted Io Config MountPointNotFound MountPointExists
Serialization Network Internal Plugin""".split()
GIT_ERRORS = ["GitConcurrentCommitError", "GitRestoreWritebackPartialError"]


def install(package: Path | str | None = None) -> None:
    """Installs stubs of OpenViking's exception classes, so that the module can raise them without that package.

    With `package`, the result of upstream.package(), our module also finds the bundled module to borrow from.
    """
    modules = {
        name: types.ModuleType(name)
        for name in ("openviking", "openviking.storage", "openviking.storage.errors", "openviking.pyagfs")
    }
    pyagfs, errors = modules["openviking.pyagfs"], modules["openviking.storage.errors"]
    errors.LockAcquisitionError = type("LockAcquisitionError", (Exception,), {})
    errors.HandoffRecoveryRequired = type("HandoffRecoveryRequired", (errors.LockAcquisitionError,), {})
    if package:
        modules["openviking"].__path__ = [f"{package}/openviking"]
        pyagfs.__path__ = [f"{package}/openviking/pyagfs"]
    base = type("AGFSClientError", (Exception,), {})
    pyagfs.AGFSClientError = base
    for name in [f"AGFS{kind}Error" for kind in AGFS_ERRORS] + GIT_ERRORS:
        setattr(pyagfs, name, type(name, (base,), {}))
    pyagfs.GitRestoreWritebackPartialError.__init__ = lambda self, _message, payload: vars(self).update(payload)
    pyagfs.AGFSPathNotFoundError = type("AGFSPathNotFoundError", (pyagfs.AGFSNotFoundError,), {})
    modules["openviking"].storage = modules["openviking.storage"]
    modules["openviking"].pyagfs = pyagfs
    modules["openviking.storage"].errors = errors
    sys.modules.update(modules)


def lend() -> None:
    """After install(), lets our module find the bundled module, which snapshots need. Downloads OpenViking's wheel."""
    from harness import upstream  # Some users of this file cannot import the rest of the harness.

    sys.modules["openviking"].__path__ = [f"{upstream.package()}/openviking"]
    pyagfs().__path__ = [f"{upstream.package()}/openviking/pyagfs"]  # Later modules import a helper from there.


def pyagfs():
    return sys.modules["openviking.pyagfs"]


def load_module(directory: Path) -> types.ModuleType:
    """Imports the ragfs_python in `directory`, for a process whose PYTHONPATH does not select one."""
    install()
    sys.path.insert(0, str(directory))
    return importlib.import_module("ragfs_python")
