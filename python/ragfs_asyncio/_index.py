"""GuardedChanges: the client's methods that can remove or replace a file, each preceded by the index guard's check.

The client itself has no such check, because OpenViking uses it and updates its index.
Thread safety: all methods may be called from any thread. They block.
"""

from typing import Any

from ragfs_python import RAGFSBindingClient


class GuardedChanges:
    def __init__(self, client: RAGFSBindingClient, accept_stale_index: bool, accept_lost_acls: bool) -> None:
        if not isinstance(accept_stale_index, bool) or not isinstance(accept_lost_acls, bool):
            raise TypeError("accept_stale_index and accept_lost_acls must be True or False")
        self._client = client
        self._accepted_risk = 2 if accept_lost_acls else int(accept_stale_index)  # an IndexRisk of index_guard.h

    def _check(self, change: str, *paths: str) -> None:
        native = getattr(self._client, "_native", None)  # missing after a fallback to OpenViking's own module
        if native is None:
            return
        stored = [native._normalize(path) if isinstance(path, str) else None for path in paths]
        if None not in stored:  # otherwise the path is a queue, or the call itself reports it
            native._check_index(change, stored, self._accepted_risk)

    def write(self, path: str, *args: Any, **options: Any) -> str:
        self._check("replace", path)
        return self._client.write(path, *args, **options)

    def write_context(
        self,
        path: str,
        content: Any = None,
        abstract: str | None = None,
        overview: str | None = None,
        content_name: str = "content.md",
        ctx: Any = None,
    ) -> list[dict[str, Any]]:
        for name, data in ((content_name, content), (".abstract.md", abstract), (".overview.md", overview)):
            if data is not None:
                self._check("replace", f"{path}/{name}")
        return self._client.write_context(path, content, abstract, overview, content_name, ctx)

    def rm(self, path: str, recursive: bool = False, ctx: Any = None) -> dict[str, Any]:
        self._check("remove_tree" if recursive else "remove", path)
        return self._client.rm(path, recursive, ctx)

    def mv(self, old_path: str, new_path: str, ctx: Any = None) -> dict[str, Any]:
        self._check("move", old_path, new_path)
        return self._client.mv(old_path, new_path, ctx)

    def copy_within_mount(self, src_path: str, dst_path: str, ctx: Any = None) -> dict[str, Any]:
        self._check("copy", src_path, dst_path)
        return self._client.copy_within_mount(src_path, dst_path, ctx)
