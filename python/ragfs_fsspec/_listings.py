"""fsspec's options use_listings_cache and listings_expiry_time, which limit the age of the module's cached listings.

The cache is shared with objects that have other limits. Each object therefore notes when it has listed a directory in
the storage, which also corrects the cache. The cached listing is never older than that.
Thread safety: all methods may be called from any thread.
"""

import math
import time
from typing import Any

from ragfs_python._native import _Tree

MAX_DIRECTORIES = 10_000  # a directory that has been forgotten only costs another request


class Listings:
    def __init__(self, use_listings_cache: object, listings_expiry_time: Any) -> None:
        try:
            expiry_s = math.inf if listings_expiry_time is None else float(listings_expiry_time)
        except (TypeError, ValueError):
            expiry_s = math.nan
        if not expiry_s >= 0:
            raise ValueError("listings_expiry_time must be None or a number of seconds that is not negative")
        self._expiry_s = expiry_s if use_listings_cache else 0
        self._listed_at_s: dict[str, float] = {}
        # With a limit, info() and find() always ask the storage, because the age of their answers is unknown.
        self.has_limit = self._expiry_s < math.inf

    def entries(self, tree: _Tree, path: str) -> list[dict[str, Any]]:
        now_s = time.monotonic()
        if not self.has_limit or now_s - self._listed_at_s.get(path, -math.inf) < self._expiry_s:
            try:
                return tree.entries(path, is_uncached=False)
            except FileNotFoundError:  # perhaps only according to the cached listing of a parent
                tree.info(path, is_checked=True)
        entries = tree.entries(path, is_uncached=True)
        if len(self._listed_at_s) >= MAX_DIRECTORIES:
            self._listed_at_s.clear()
        self._listed_at_s[path] = now_s
        return entries
