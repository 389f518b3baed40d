"""Loads the extension `_native`, and keeps the reason if that fails, as it does when a system library is missing.

Thread safety: the state is constant after the import.
"""

import importlib
from typing import TYPE_CHECKING, Any

from ._version import VERSION

__all__ = ["VERSION", "Client", "error", "native"]

error: ImportError | None = None
try:
    _module = importlib.import_module("._native", __package__)
except ImportError as failure:
    error = failure

if TYPE_CHECKING:
    from ._native import Client
else:
    Client = object if error else _module.Client


def native() -> Any:
    if error:
        raise error
    return _module
