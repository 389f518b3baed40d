"""Interprets the names that programs pass: URLs, relative names, patterns, and the contents of a directory.

Thread safety: no shared state.
"""

import errno
import glob
import os
import posixpath
import re
from collections.abc import Callable, Iterator

_URL = re.compile(r"([A-Za-z][\w+.:-]*)://")


def scheme_of(text: str) -> str:
    """Returns "s3" for "s3://bucket", and "" for a path."""
    url = _URL.match(text)
    return url[1] if url else ""


def tree_path(text: str) -> str:
    """Returns the absolute path. Raises ValueError for the URL of another file system."""
    text = text.removeprefix("ragfs://")
    if "://" in text and (scheme := scheme_of(text)):
        advice = (
            "with an ov.conf, viking://resources is /local/ACCOUNT/resources"
            if scheme == "viking"
            else "the option root selects the storage, and each path starts at that root"
        )
        # The rest of the URL is left out, because it may contain a password.
        raise ValueError(f"{scheme}://... is not a path in the tree; {advice}")
    text = "/" + text.strip("/")
    if "//" in text or "/." in text:
        # ".." stays, so that the module refuses it, as it does for the command.
        text = "/" + "/".join(part for part in text.split("/") if part not in ("", "."))
    return text


def spelled_like(given: str, path: str) -> Callable[[str], str] | None:
    """If `given` names the directory `path` without a first slash, returns a function that does so for its entries.

    pyarrow and zarr expect each listed name to start with the text that they have passed.
    """
    if path == "/" or given.startswith(("/", "ragfs://")):
        return None
    return lambda name: given.rstrip("/") + name.removeprefix(path)


def ancestors(path: str) -> Iterator[str]:
    while (parent := posixpath.dirname(path)) != path:
        path = parent
        yield path


def means_contents(given: str) -> bool:
    """Whether a source stands for the entries of its directory, as "d/" and "." do."""
    return given.rpartition("/")[2] in ("", ".", "..")


def pattern_in(path: str, exists: Callable[[str], bool], is_removed: bool) -> str | None:
    """Returns the pattern for which the absolute `path` stands, or None if it is the name of one file or directory.

    The longest start of `path` that exists is literal. Libraries also remove names that do not exist, such as "run[1]",
    and must not hit "run1" with that. A path whose matches would be removed therefore needs a "*" to be a pattern.
    """
    if not glob.has_magic(path) or (is_removed and "*" not in path):
        return None
    starts = (start for start in (path, *ancestors(path)) if glob.has_magic(posixpath.basename(start)))
    literal = next(filter(exists, starts), "")
    rest = path.removeprefix(literal)
    is_pattern = "*" in rest if is_removed else glob.has_magic(rest)
    return glob.escape(literal) + rest if is_pattern else None


def empty_name_error(has_entries: bool) -> OSError:
    """An unset variable must not empty the tree. zarr would ignore a FileNotFoundError, and keep its old chunks."""
    if not has_entries:
        return FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), "")
    advice = 'keep the data in a subdirectory, such as ragfs:///data, or pass "/" for the whole tree'
    return OSError(errno.EINVAL, f"the path is empty, so nothing was removed; {advice}", "")
