"""Upstream's module behind a wrapper that adds the change which the variable CHANGE names."""

import importlib.util
import inspect
import os
import sys
from pathlib import Path

_spec = importlib.util.spec_from_file_location(
    "_real.ragfs_python", Path(sys.modules["openviking"].__path__[0], "lib", "ragfs_python.abi3.so")
)
_real = importlib.util.module_from_spec(_spec)
_spec.loader.exec_module(_real)
globals().update({name: value for name, value in vars(_real).items() if not name.startswith("_")})


class RAGFSBindingClient:
    def __init__(self, config_path=None, config=None, git_config_path=None):
        self._real = _real.RAGFSBindingClient(config_path, config, git_config_path)


def _wrap(name, change=lambda result, **_: result, **new_arguments):
    def method(self, *args, **kwargs):
        given = {key: kwargs.pop(key, default) for key, default in new_arguments.items()}
        return change(getattr(self._real, name)(*args, **kwargs), **given)

    signature = inspect.signature(getattr(_real.RAGFSBindingClient, name))
    if new_arguments:
        added = [inspect.Parameter(key, inspect.Parameter.KEYWORD_ONLY, default=v) for key, v in new_arguments.items()]
        signature = signature.replace(parameters=[*signature.parameters.values(), *added])
    method.__signature__ = signature
    setattr(RAGFSBindingClient, name, method)


for _name in dir(_real.RAGFSBindingClient):
    if not _name.startswith("_"):
        _wrap(_name)

_change = os.environ["CHANGE"]
if _change == "service":

    class Tokenizer:
        split = staticmethod(str.split)

    RAGFSBindingClient.quota_take = lambda self, key, amount=1: [key, amount, len(self._real.mounts())]
elif _change == "lock_method":
    RAGFSBindingClient.pathlock_count = lambda self, ctx=None: self._real.pathlock_observe(ctx)["active_locks"]
elif _change == "lock_key":
    _wrap("pathlock_acquire_batch", lambda lease: {**lease, "fence": 7})
elif _change == "read_key":
    _wrap("stat", lambda info: {**info, "generation": info["size"]})
elif _change == "read_argument":
    _wrap("read", lambda data, upper: data.upper() if upper else data, upper=False)
elif _change == "write_argument":
    _wrap("write", lambda result, if_match: result, if_match=None)
elif _change == "file_method":
    RAGFSBindingClient.truncate = lambda self, path, ctx=None: self._real.write(path, b"")
elif _change == "file_format":
    RAGFSBindingClient.write = lambda self, path, data, ctx=None: self._real.write(path, b"v2" + data, ctx=ctx)
elif _change == "hook":

    def _checked_write(self, path, data, max_retries=3, ctx=None):
        if path.endswith("/POLICY.md") and not data.startswith(b"---"):
            raise ValueError("invalid policy")
        return self._real.write(path, data, max_retries, ctx)

    RAGFSBindingClient.write = _checked_write
