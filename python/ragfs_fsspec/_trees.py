"""Opens the trees of the module, shares them between file system objects, and closes them at exit.

fsspec creates a file system object for each thread. They must share one tree, because a tree has its own connections
and path locks, and storage whose path locks are kept in memory accepts only one writing tree.
Thread safety: all functions may be called from any thread.
"""

import atexit
import logging
import os
import re
import warnings
import weakref
from collections.abc import Mapping
from typing import Any, NamedTuple

from fsspec import AbstractFileSystem
from fsspec.config import apply_config
from ragfs_python._native import _Tree

from ragfs_fsspec import _names


class TreeOptions(NamedTuple):
    """The arguments of _Tree. An empty text means that the option was not given."""

    root: str
    config: str
    cache: str
    cache_dir: str
    cache_size: str
    exclusive: bool | None
    content_revalidate_ms: int | None
    durability: str
    timeout: float
    bypass_cache: bool
    shared: bool | None
    endpoint_url: str
    key: str
    secret: str
    token: str
    profile: str
    anon: bool

    def __repr__(self) -> str:
        """Shows no field, because tracebacks with local variables would print the secrets."""
        return "TreeOptions(...)"


_shared: weakref.WeakValueDictionary[TreeOptions, _Tree] = weakref.WeakValueDictionary()
_opened: weakref.WeakSet[_Tree] = weakref.WeakSet()
# The SQLite file of each tree whose opening has created that file.
new_databases: weakref.WeakKeyDictionary[_Tree, str] = weakref.WeakKeyDictionary()


def with_absolute_paths(options: dict[str, Any]) -> dict[str, Any]:
    """Returns options that name the same tree in every working directory, for the instance cache and for pickles."""
    options = dict(options)
    if options.get("root") is None and options.get("config") is None:
        options["config"] = _Tree.default_config() or None
    for name in ("root", "config", "cache_dir"):
        if options.get(name) is None:
            continue
        text = os.fsdecode(options[name])
        if not text:
            raise ValueError(f"{name} is empty; give a path, or omit the option")
        path = re.sub("^sqlite:(//)?", "", text) if name == "root" else text
        scheme = text.removesuffix(path)
        if path not in ("", "-", ":memory:") and "://" not in path:
            path = os.path.expanduser(path)
            path = path if os.path.isabs(path) else os.path.join(os.getcwd(), path)
        options[name] = scheme + path
    return options


class ByAbsolutePaths(type(AbstractFileSystem)):  # type: ignore[misc]
    """fsspec's metaclass finds cached objects by their options, and keeps the options for pickling."""

    def __call__(cls, *arguments: Any, **options: Any) -> Any:
        if arguments and "root" not in options:
            options["root"], arguments = arguments[0], arguments[1:]
        if options.get("skip_instance_cache"):
            stop_sharing()
        return super().__call__(*arguments, **with_absolute_paths(apply_config(cls, options)))


def check_types(content_revalidate_ms: object, flags: Mapping[str, object], texts: Mapping[str, object]) -> None:
    """pybind11 would quote all arguments in its TypeError, including the secrets."""
    for name, value in flags.items():
        if not isinstance(value, bool | None):
            raise TypeError(f"{name} must be True or False")
    for name, value in texts.items():
        if not isinstance(value, str | None):
            raise TypeError(f"{name} must be a str")
        # An unset variable must not select the identity or the store of the environment.
        if value == "" and name != "token":
            raise ValueError(f"{name} is empty; give a value, or omit the option")
    if content_revalidate_ms is not None:
        if type(content_revalidate_ms) is not int:
            raise TypeError("content_revalidate_ms must be an integer")
        if not 0 <= content_revalidate_ms <= 86_400_000:
            raise ValueError("content_revalidate_ms must be between 0 and 86400000")


def without_secrets(options: dict[str, Any]) -> dict[str, Any]:
    options = {name: value for name, value in options.items() if name not in ("secret", "token")}
    for name in ("root", "cache"):
        if isinstance(url := options.get(name), str) and _names.scheme_of(url) not in ("", "s3", "sqlite"):
            # In the URL of a Redis server, a single word before the "@" is the password.
            url = re.sub("://.*@", "://", url) if name == "cache" else re.sub("(://[^:@]*):.*@", r"\1@", url)
            options[name] = re.sub("(?<=[?&])password=[^&]*&?", "", url).rstrip("?&")
    return options


def shared_tree(options: TreeOptions) -> _Tree:
    if (tree := _shared.get(options)) is not None:
        return tree
    database = re.sub("^sqlite:(//)?", "", options.root)
    is_new_database = database != options.root and not os.path.exists(database)
    try:
        tree = _Tree(*options)
    except ValueError as error:
        # The messages are those of the command, which spells the options differently.
        options_of_command = (
            r"(?<!\S)--(root|config|cache-dir|cache-size|cache|exclusive|content-revalidate-ms|durability)\b"
        )
        raise ValueError(re.sub(options_of_command, lambda name: name[1].replace("-", "_"), str(error))) from None
    _opened.add(tree)
    if is_new_database:
        new_databases[tree] = os.path.realpath(database)
    for warning in tree.warnings():
        warnings.warn(warning, RuntimeWarning, stacklevel=2)
    _report_revalidation(tree)
    return _shared.setdefault(options, tree)


def _report_revalidation(tree: _Tree) -> None:
    """The results stay right, so this is no Python warning, which a program may have turned into an error.

    The module's own log reports the causes that arise later.
    """
    for mount, status in tree.stats()["coordination"].items():
        if status["degraded"]:
            logging.getLogger("ragfs").warning(
                "ragfs: in %s, every call asks the storage, even with content_revalidate_ms, because %s. "
                'Settings need the option config. With root, give all programs the same cache="redis://HOST", and '
                "start one that may write. To accept the cost without this message, pass shared=True.",
                mount,
                status["reason"].removesuffix("."),
            )


def stop_sharing() -> None:
    """Makes later file system objects open their trees again, with the current environment and configuration."""
    _shared.clear()


@atexit.register
def _close_trees() -> None:
    """Python may never destroy a tree, and its backups and its disk cache would then lack the last changes."""
    for tree in list(_opened):
        try:
            tree.close()
        except OSError as error:
            warnings.warn(f"closing RAGFS: {error.strerror}", RuntimeWarning, stacklevel=1)
