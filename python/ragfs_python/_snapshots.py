"""Snapshots of a client's files.

Thread safety: all methods may be called from any thread.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from ._lender import Arguments, Mount

if TYPE_CHECKING:
    from ._client import RAGFSBindingClient


class Snapshots:
    def __init__(self, arguments: Arguments, mounts: Mapping[str, Mount]) -> None:
        """`mounts` is the client's live table, by path."""
        self._arguments, self._mounts = arguments, mounts

    def call(self, client: "RAGFSBindingClient", name: str, arguments: dict[str, Any]) -> Any:
        """Runs the method `name` of `client`, which starts with "git_"."""
        return getattr(client._native, name)(**arguments)

    def health(self) -> dict[str, str]:
        """The keys that health() adds."""
        return {}

    def close(self) -> None:
        """Ends the work in the background."""
