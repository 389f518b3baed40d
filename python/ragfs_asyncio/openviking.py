"""Makes OpenViking answer memory hits on its event loops (docs/guides/openviking.md).

Up to 0.6.0, OpenViking passes its file system calls to AsyncAGFSClient.run(), which always uses a thread. install()
wraps that method. Every call that has no inline variant, such as a write, still goes through OpenViking's code.
Later versions call the client's *_async methods, which need no adapter.
"""

import functools
import importlib
from typing import Any

from ragfs_python import _host, _lender
from ragfs_python._inline import has_inline_variant, run_method

__all__ = ["install"]


def _calls_async_methods() -> bool:
    # The tested versions without them need not load the lender.
    if () < _host.release_of(_host.version()) <= (0, 5, 2):
        return False
    return hasattr(_lender.load().RAGFSBindingClient, "read_async")


def install() -> bool:
    """Adapts all of OpenViking's clients in this process. It may be called repeatedly.

    If OpenViking is missing or has no such method, logs a warning, changes nothing and returns False.
    """
    try:
        client_class = importlib.import_module("openviking.pyagfs.async_client").AsyncAGFSClient
        if _calls_async_methods():
            return True
        run_on_thread = client_class.run
    except (ImportError, AttributeError) as error:
        _host.log.warning(
            "inline hits are off: OpenViking cannot be adapted (%s). Set RAGFS_INLINE_HITS=0.", str(error)
        )
        return False
    if hasattr(run_on_thread, "answers_hits_inline"):
        return True

    @functools.wraps(run_on_thread)
    async def run(self: Any, method_name: str, /, *args: Any, **kwargs: Any) -> Any:
        if has_inline_variant(self._client, method_name):
            return await run_method(self._client, method_name, args, kwargs)
        return await run_on_thread(self, method_name, *args, **kwargs)

    setattr(run, "answers_hits_inline", True)
    client_class.run = run
    _host.announce(f"inline_hits=on openviking={_host.version()}")
    return True
