"""Finds out whether a file is being closed because the `with` block that wrote it has failed.

The context managers of fsspec.open() and of pandas close their files, and do not pass the exception on. The exception
that is being handled proves nothing, because a handler may close a file in order to save it. The arguments of the
owner's __exit__() do prove the failure, so they are read from the stack. For any other owner, close() stores the file.
Thread safety: no shared state.
"""

import sys
from types import FrameType
from typing import Any

from fsspec.core import OpenFile, OpenFiles


def error_of_block(file: object) -> BaseException | None:
    """Returns the exception with which the owner of `file` is closing it, if any."""
    error = sys.exc_info()[1]
    frame: FrameType | None = sys._getframe()
    while error is not None and frame is not None:
        if frame.f_code.co_name in ("__enter__", "__exit__"):
            variables = frame.f_locals
            if any(each is file for each in _files_of(variables.get("self"))):
                # __enter__() closes a file only if it cannot finish opening it, as with an unknown encoding.
                arguments = variables.get("exc_value"), *variables.get("args", ())
                if frame.f_code.co_name == "__enter__" or any(argument is error for argument in arguments):
                    return error
        frame = frame.f_back
    return None


def _files_of(owner: Any) -> list[object]:
    if isinstance(owner, OpenFile):
        return list(owner.fobjects)
    if isinstance(owner, OpenFiles):
        return [file for each in owner for file in _files_of(each)]
    if (type(owner).__module__, type(owner).__name__) == ("pandas.io.common", "IOHandles"):
        return list(getattr(owner, "created_handles", ()))
    return []
