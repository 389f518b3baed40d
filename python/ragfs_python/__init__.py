"""RAGFS with the interface of OpenViking's module ragfs_python (docs/reference/python.md).

Files, the cache, backups and path locks are in the extension `_native`. Every other class and function is borrowed from
the module that the installed OpenViking bundles, which this package calls the lender.
Thread safety: all functions may be called from any thread.
"""

from typing import Any

from . import _extension, _host, _lender, _verdict
from ._client import RAGFSBindingClient

__all__ = ["RAGFSBindingClient", "reopen_tracing_file"]

__ragfs_version__: str = _extension.VERSION  # distinguishes this module from upstream's
RAGFSBindingClient.__module__ = __name__

# OpenViking would hide an ImportError and load its own module, so under it the constructor reports the failure.
if _extension.error and not _host.is_active():
    raise _extension.error


def reopen_tracing_file() -> None:
    """Opens the log file again, after it has been rotated."""
    if not _extension.error:
        _extension.native().reopen_tracing_file()
    if _lender.is_loaded():
        _lender.load().reopen_tracing_file()


def _verdict_for_doctor() -> dict[str, Any]:
    """What `ragfs doctor` reports about the start of the server."""
    return _verdict.for_doctor(RAGFSBindingClient)


def __dir__() -> list[str]:
    return [*__all__, "__ragfs_version__"]


def __getattr__(name: str) -> Any:
    # A private name is never borrowed, because tools probe modules for many of those.
    if name.startswith("_"):
        raise AttributeError(f"module 'ragfs_python' has no attribute '{name}'")
    return _lender.member(name)
