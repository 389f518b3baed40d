"""Makes OpenViking answer memory hits on its event loops, and start queued jobs at once (docs/guides/openviking.md).

OpenViking passes its file system calls to AsyncAGFSClient.run(), which always uses a thread. install() wraps that
method. Every call that has no inline variant, such as a write, still goes through OpenViking's code.
"""

import functools
import importlib
import logging
import sys
from typing import Any

from . import _queues
from ._inline import has_inline_variant, run_method

__all__ = ["SUPPORTED_VERSIONS", "install"]

# The adapter relies on internals of OpenViking. Add a version only after tests/upstream has passed with it.
SUPPORTED_VERSIONS = ("0.5.2",)

_log = logging.getLogger("openviking.ragfs_python")


def install() -> bool:
    """Adapts all of OpenViking's clients in this process. It may be called repeatedly.

    If OpenViking is missing or its version is not supported, logs a warning, changes nothing and returns False.
    """
    try:
        version = getattr(importlib.import_module("openviking"), "__version__", "unknown")
    except ImportError as error:
        _log.warning("inline hits are off: OpenViking cannot be imported (%s). Unset RAGFS_INLINE_HITS.", error)
        return False
    if version not in SUPPORTED_VERSIONS:
        _log.warning(
            "inline hits are off: the adapter supports OpenViking %s, but this is version %s. OpenViking runs "
            "unchanged. Update ragfs-python, or unset RAGFS_INLINE_HITS.",
            ", ".join(SUPPORTED_VERSIONS),
            version,
        )
        return False
    client_class = importlib.import_module("openviking.pyagfs.async_client").AsyncAGFSClient
    run_on_thread = client_class.run
    if hasattr(run_on_thread, "answers_hits_inline"):
        return True

    @functools.wraps(run_on_thread)
    async def run(self: Any, method_name: str, /, *args: Any, **kwargs: Any) -> Any:
        call = functools.partial(run_on_thread, self, method_name, *args, **kwargs)
        if work := _queues.run(self._client, method_name, args, kwargs, call):
            return await work
        if has_inline_variant(self._client, method_name):
            return await run_method(self._client, method_name, args, kwargs)
        return await call()

    setattr(run, "answers_hits_inline", True)
    client_class.run = run
    # Like the module's other start-up line, this one also appears at OpenViking's default level, WARNING.
    if _log.isEnabledFor(logging.WARNING):
        _log.handle(_log.makeRecord(_log.name, logging.INFO, "", 0, f"inline_hits=on openviking={version}", (), None))
    return True


def _install_by_default() -> None:
    """Called when OpenViking constructs a RAGFSBindingClient with a cache, if RAGFS_INLINE_HITS is not set."""
    if getattr(sys.modules.get("openviking"), "__version__", None) in SUPPORTED_VERSIONS:
        install()


def _install_on_request(has_cache: bool) -> None:
    """Called by the constructor of RAGFSBindingClient if RAGFS_INLINE_HITS is 1."""
    if has_cache:
        install()
    else:
        _log.warning(
            "RAGFS_INLINE_HITS has no effect on a client without a cache. Check RAGFS_CACHE and the key cache.enabled."
        )
