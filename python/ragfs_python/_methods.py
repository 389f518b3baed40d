"""The typed methods of RAGFSBindingClient that only pass a call to its route (_routes.py).

A mutation's context is always its last argument, on which the routes rely. All arguments are passed by position,
because the extension takes longer for keywords than the whole routing does.
Thread safety: threads may share a client.
"""

from __future__ import annotations

from collections.abc import Awaitable, Sequence
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ._native import Client, _Context, _Data, _FileInfo, _TreeEntry


class FileMethods:
    _calls: Client

    def ls(
        self,
        path: str,
        ctx: _Context = None,
        *,
        offset: int = 0,
        limit: int | None = None,
        sort_by: str | None = None,
        sort_order: str | None = None,
    ) -> list[_FileInfo]:
        return self._calls.ls(path, ctx, offset, limit, sort_by, sort_order)

    def read(self, path: str, offset: int = 0, size: int = -1, stream: bool = False, ctx: _Context = None) -> bytes:
        return self._calls.read(path, offset, size, stream, ctx)

    def cat(self, path: str, offset: int = 0, size: int = -1, stream: bool = False, ctx: _Context = None) -> bytes:
        return self._calls.cat(path, offset, size, stream, ctx)

    def read_many(self, paths: Sequence[str], ctx: _Context = None) -> list[bytes | Exception]:
        return self._calls.read_many(paths, ctx)

    def stat_many(self, paths: Sequence[str], ctx: _Context = None) -> list[_FileInfo | Exception]:
        return self._calls.stat_many(paths, ctx)

    def list_with_abstracts(
        self,
        path: str,
        levels: int | None = 1,
        node_limit: int | None = None,
        show_hidden: bool = False,
        ctx: _Context = None,
    ) -> list[dict[str, Any]]:
        return self._calls.list_with_abstracts(path, levels, node_limit, show_hidden, ctx)

    def write_context(
        self,
        path: str,
        content: _Data | None = None,
        abstract: str | None = None,
        overview: str | None = None,
        content_name: str = "content.md",
        ctx: _Context = None,
    ) -> list[dict[str, Any]]:
        return self._calls.write_context(path, content, abstract, overview, content_name, ctx)

    def write(self, path: str, data: _Data, max_retries: int = 3, ctx: _Context = None) -> str:
        return self._calls.write(path, data, max_retries, ctx)

    def append(self, path: str, data: _Data, ctx: _Context = None) -> str:
        return self._calls.append(path, data, ctx)

    def create(self, path: str, ctx: _Context = None) -> dict[str, Any]:
        return self._calls.create(path, ctx)

    def touch(self, path: str, ctx: _Context = None) -> dict[str, Any]:
        return self._calls.touch(path, ctx)

    def mkdir(self, path: str, mode: str = "755", ctx: _Context = None) -> dict[str, Any]:
        return self._calls.mkdir(path, mode, ctx)

    def ensure_parent_dirs(self, path: str, mode: str = "755", ctx: _Context = None) -> dict[str, Any]:
        return self._calls.ensure_parent_dirs(path, mode, ctx)

    def rm(self, path: str, recursive: bool = False, ctx: _Context = None) -> dict[str, Any]:
        return self._calls.rm(path, recursive, ctx)

    def stat(self, path: str, ctx: _Context = None) -> _FileInfo:
        return self._calls.stat(path, ctx)

    def mv(self, old_path: str, new_path: str, ctx: _Context = None) -> dict[str, Any]:
        return self._calls.mv(old_path, new_path, ctx)

    def copy_within_mount(self, src_path: str, dst_path: str, ctx: _Context = None) -> dict[str, Any]:
        return self._calls.copy_within_mount(src_path, dst_path, ctx)

    def chmod(self, path: str, mode: int, ctx: _Context = None) -> dict[str, Any]:
        return self._calls.chmod(path, mode, ctx)

    def grep(
        self,
        path: str,
        pattern: str,
        recursive: bool = False,
        case_insensitive: bool = False,
        stream: bool = False,
        node_limit: int | None = None,
        exclude_path: str | None = None,
        level_limit: int | None = None,
        ctx: _Context = None,
        before_context: int = 0,
        after_context: int = 0,
        max_threads: int | None = None,
        files_with_matches: bool = False,
    ) -> dict[str, Any]:
        return self._calls.grep(
            path,
            pattern,
            recursive,
            case_insensitive,
            stream,
            node_limit,
            exclude_path,
            level_limit,
            ctx,
            before_context,
            after_context,
            max_threads,
            files_with_matches,
        )

    def grep_files(
        self,
        paths: Sequence[str],
        pattern: str,
        case_insensitive: bool = False,
        node_limit: int | None = None,
        ctx: _Context = None,
        before_context: int = 0,
        after_context: int = 0,
        max_threads: int | None = None,
        files_with_matches: bool = False,
    ) -> dict[str, Any]:
        return self._calls.grep_files(
            paths,
            pattern,
            case_insensitive,
            node_limit,
            ctx,
            before_context,
            after_context,
            max_threads,
            files_with_matches,
        )

    def tree_directory(
        self,
        path: str,
        show_hidden: bool = False,
        node_limit: int | None = None,
        level_limit: int | None = None,
        ctx: _Context = None,
        *,
        offset: int = 0,
        sort_by: str | None = None,
        sort_order: str | None = None,
        directories_only: bool = False,
    ) -> list[_TreeEntry]:
        return self._calls.tree_directory(
            path, show_hidden, node_limit, level_limit, ctx, offset, sort_by, sort_order, directories_only
        )

    def glob_directory(
        self,
        path: str,
        pattern: str,
        show_hidden: bool = False,
        page_size: int | None = None,
        level_limit: int | None = None,
        continuation_token: str | None = None,
        ctx: _Context = None,
    ) -> dict[str, Any]:
        return self._calls.glob_directory(path, pattern, show_hidden, page_size, level_limit, continuation_token, ctx)

    def get_capabilities(self) -> dict[str, Any]:
        return self._calls.get_capabilities()

    def list_plugins(self) -> list[str]:
        return self._calls.list_plugins()

    def get_plugins_info(self) -> list[str]:
        return self._calls.get_plugins_info()

    def load_plugin(self, library_path: str) -> None:
        self._calls.load_plugin(library_path)

    def unload_plugin(self, library_path: str) -> None:
        self._calls.unload_plugin(library_path)

    def digest(self, path: str, algorithm: str = "xxh3") -> dict[str, Any]:
        return self._calls.digest(path, algorithm)

    def cache_stats(self) -> dict[str, Any]:
        return self._calls.cache_stats()

    def cache_invalidate(self, path: str = "/") -> None:
        self._calls.cache_invalidate(path)

    def _try_read(
        self, path: str, offset: int = 0, size: int = -1, stream: bool = False, ctx: _Context = None
    ) -> bytes | None:
        return self._calls._try_read(path, offset, size, stream, ctx)

    def _try_stat(self, path: str, ctx: _Context = None) -> _FileInfo | None:
        return self._calls._try_stat(path, ctx)

    def _try_ls(
        self,
        path: str,
        ctx: _Context = None,
        *,
        offset: int = 0,
        limit: int | None = None,
        sort_by: str | None = None,
        sort_order: str | None = None,
    ) -> list[_FileInfo] | None:
        return self._calls._try_ls(path, ctx, offset, limit, sort_by, sort_order)

    def _try_tree_directory(
        self,
        path: str,
        show_hidden: bool = False,
        node_limit: int | None = None,
        level_limit: int | None = None,
        ctx: _Context = None,
        *,
        offset: int = 0,
        sort_by: str | None = None,
        sort_order: str | None = None,
        directories_only: bool = False,
    ) -> list[_TreeEntry] | None:
        return self._calls._try_tree_directory(
            path, show_hidden, node_limit, level_limit, ctx, offset, sort_by, sort_order, directories_only
        )


class LockMethods:
    _calls: Client

    def pathlock_acquire_exact(
        self, ctx: _Context, path: str, timeout_secs: float = 0.0, owner_lease_ref: dict[str, Any] | None = None
    ) -> dict[str, Any]:
        return self._calls.pathlock_acquire_exact(ctx, path, timeout_secs, owner_lease_ref)

    def pathlock_acquire_exact_batch(
        self,
        ctx: _Context,
        paths: Sequence[str],
        timeout_secs: float = 0.0,
        owner_lease_ref: dict[str, Any] | None = None,
    ) -> dict[str, Any]:
        return self._calls.pathlock_acquire_exact_batch(ctx, paths, timeout_secs, owner_lease_ref)

    def pathlock_acquire_tree(
        self, ctx: _Context, path: str, timeout_secs: float = 0.0, owner_lease_ref: dict[str, Any] | None = None
    ) -> dict[str, Any]:
        return self._calls.pathlock_acquire_tree(ctx, path, timeout_secs, owner_lease_ref)

    def pathlock_acquire_tree_batch(
        self,
        ctx: _Context,
        paths: Sequence[str],
        timeout_secs: float = 0.0,
        owner_lease_ref: dict[str, Any] | None = None,
    ) -> dict[str, Any]:
        return self._calls.pathlock_acquire_tree_batch(ctx, paths, timeout_secs, owner_lease_ref)

    def pathlock_acquire_exact_tree_batch(
        self,
        ctx: _Context,
        exact_paths: Sequence[str],
        tree_paths: Sequence[str],
        timeout_secs: float = 0.0,
        owner_lease_ref: dict[str, Any] | None = None,
    ) -> dict[str, Any]:
        return self._calls.pathlock_acquire_exact_tree_batch(
            ctx, exact_paths, tree_paths, timeout_secs, owner_lease_ref
        )

    def pathlock_acquire_batch(
        self,
        ctx: _Context,
        requests: Sequence[dict[str, str]],
        timeout_secs: float = 0.0,
        owner_lease_ref: dict[str, Any] | None = None,
    ) -> dict[str, Any]:
        return self._calls.pathlock_acquire_batch(ctx, requests, timeout_secs, owner_lease_ref)

    def pathlock_acquire_batch_async(
        self,
        ctx: _Context,
        requests: Sequence[dict[str, str]],
        timeout_secs: float = 0.0,
        owner_lease_ref: dict[str, Any] | None = None,
    ) -> Awaitable[dict[str, Any]]:
        return self._calls.pathlock_acquire_batch_async(ctx, requests, timeout_secs, owner_lease_ref)

    def pathlock_as_borrowed(self, ctx: _Context, owned_lease_ref: dict[str, Any]) -> dict[str, Any]:
        return self._calls.pathlock_as_borrowed(ctx, owned_lease_ref)

    def pathlock_refresh(self, ctx: _Context, owned_lease_ref: dict[str, Any]) -> str:
        return self._calls.pathlock_refresh(ctx, owned_lease_ref)

    def pathlock_release(self, ctx: _Context, owned_lease_ref: dict[str, Any]) -> None:
        self._calls.pathlock_release(ctx, owned_lease_ref)

    def pathlock_release_selected(
        self, ctx: _Context, owned_lease_ref: dict[str, Any], lock_paths: Sequence[str]
    ) -> None:
        self._calls.pathlock_release_selected(ctx, owned_lease_ref, lock_paths)

    def pathlock_to_handoff(self, ctx: _Context, owned_lease_ref: dict[str, Any]) -> dict[str, Any]:
        return self._calls.pathlock_to_handoff(ctx, owned_lease_ref)

    def pathlock_handoff(self, ctx: _Context, owned_lease_ref: dict[str, Any]) -> None:
        self._calls.pathlock_handoff(ctx, owned_lease_ref)

    def pathlock_adopt(self, ctx: _Context, handoff_ref: dict[str, Any]) -> dict[str, Any]:
        return self._calls.pathlock_adopt(ctx, handoff_ref)

    def pathlock_is_locked(self, ctx: _Context, path: str, ignore_stale: bool = True) -> bool:
        return self._calls.pathlock_is_locked(ctx, path, ignore_stale)

    def pathlock_reacquire_batch_async(
        self, ctx: _Context, requests: Sequence[dict[str, str]], owner_id: str, timeout_secs: float = 0.0
    ) -> Awaitable[dict[str, Any]]:
        return self._calls.pathlock_reacquire_batch_async(ctx, requests, owner_id, timeout_secs)

    def pathlock_abandon(self, ctx: _Context, handoff_ref: dict[str, Any]) -> None:
        self._calls.pathlock_abandon(ctx, handoff_ref)

    def pathlock_handle_mode(self) -> str:
        return self._calls.pathlock_handle_mode()

    def pathlock_observe(self, ctx: _Context = None, account_scope: bool = False) -> dict[str, Any]:
        # An older lender lacks the second argument.
        return self._calls.pathlock_observe(ctx, account_scope) if account_scope else self._calls.pathlock_observe(ctx)
