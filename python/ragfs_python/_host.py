"""Facts about the OpenViking that uses this package, and its log.

Thread safety: all functions may be called from any thread.
"""

import contextlib
import importlib
import importlib.util
import inspect
import logging
import re
import sys
from collections.abc import Iterator
from pathlib import Path

Release = tuple[int, ...]

log = logging.getLogger("openviking.ragfs_python")


def is_caller() -> bool:
    """Whether code of OpenViking is on the stack."""
    frame = inspect.currentframe()
    while frame and not str(frame.f_globals.get("__name__")).startswith("openviking."):
        frame = frame.f_back
    return frame is not None


_IS_IMPORTER = is_caller()


def is_active() -> bool:
    """Whether OpenViking has imported this package or is calling it. Being installed is not enough."""
    return _IS_IMPORTER or is_caller()


def version() -> str:
    return str(getattr(sys.modules.get("openviking"), "__version__", "unknown"))


def release_of(text: str) -> Release:
    """The numbers of a version. They are empty for a build without a release tag, which has 0.0.0 or 0.1.devN."""
    numbers = tuple(int(part) for part in re.split(r"[^\d.]", text)[0].split(".") if part)
    return numbers if numbers > (0, 1) else ()


def bundled_file() -> Path | None:
    """The file of the module that OpenViking bundles. Does not import OpenViking."""
    if find := getattr(sys.modules.get("openviking.pyagfs"), "_find_ragfs_so", None):
        file = find()
        return Path(file) if file else None
    if package := sys.modules.get("openviking"):
        folders = getattr(package, "__path__", ())
    else:
        spec = importlib.util.find_spec("openviking")
        folders = (spec and spec.submodule_search_locations) or ()
    return next((file for folder in folders for file in sorted(Path(folder).glob("lib/ragfs_python*.so"))), None)


def error(class_name: str, message: str, *details: object) -> Exception:
    """An exception of OpenViking's class of that name, or a RuntimeError if OpenViking lacks the class."""
    module = "openviking.storage.errors" if class_name == "LockAcquisitionError" else "openviking.pyagfs"
    try:
        exception: Exception = getattr(importlib.import_module(module), class_name)(message, *details)
    except (ImportError, AttributeError):
        return RuntimeError(message)
    return exception


def is_error(exception: BaseException, class_name: str) -> bool:
    return any(base.__name__ == class_name for base in type(exception).__mro__)


@contextlib.contextmanager
def logging_errors() -> Iterator[None]:
    """Logs the message of an exception, because OpenViking 0.6.0 logs only the class of one that stops its start.

    Use it only around the extension, whose messages hold no secrets.
    """
    try:
        yield
    except Exception as failure:
        if is_caller():
            log.error("%s", str(failure))  # its formatter would replace the exception itself by the name of its class
        raise


def announce(line: str) -> None:
    """Logs an informational line that also appears at OpenViking's default level, WARNING."""
    if log.hasHandlers() and log.isEnabledFor(logging.WARNING):
        # OpenViking's handlers filter by the number of the level, and print its name.
        record = log.makeRecord(log.name, logging.WARNING, "", 0, line, (), None)
        record.levelname = "INFO"
        log.handle(record)
