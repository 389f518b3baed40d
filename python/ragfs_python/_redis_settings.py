"""The Redis servers in the section `cache` that OpenViking passes, which a later release may describe differently.

The extension uses such a server only as the cache of files, or for the invalidation log of remote storage. All other
uses are the lender's, so an unknown setting then does not concern us.
Thread safety: the functions keep no state.
"""

import copy
from collections.abc import Iterator
from typing import Any

from . import _extension
from ._lender import Arguments

_MODES = (None, "standalone", "cluster", "sentinel")
_PROVIDERS = ("redis", "dynamic")


def instances(cache: Any) -> dict[str, Any]:
    """The descriptions of the providers, by name. Before OpenViking 0.5.6, the section itself is the only one."""
    found = cache.get("instances", {"default": cache}) if isinstance(cache, dict) else {}
    return {name: value for name, value in found.items() if isinstance(value, dict)}


def _unknown_keys(cache: dict[str, Any], name: str) -> Iterator[tuple[dict[str, Any], str]]:
    """Yields each setting of an instance that the extension does not know, as a dictionary and its key."""
    instance = instances(cache).get(name, {})
    if instance is not cache:
        is_known = instance.get("provider", "redis") in _PROVIDERS
        yield from ((instance, key) for key in instance if key != "provider" and not (is_known and key in _PROVIDERS))
    redis, known = instance.get("redis") or {}, _extension.native()._redis_keys()
    yield from ((redis, key) for key in redis if key not in known or (key == "mode" and redis[key] not in _MODES))


def unknown_settings(arguments: Arguments, has_remote_storage: bool) -> list[str]:
    """Those of the instances that the extension would use."""
    cache = (arguments.config or {}).get("cache") or {}
    used = set()
    if cache.get("enabled"):
        used = {(cache.get("cachefs") or {}).get("instance") or "default"}
    elif cache.get("runtime_enabled") and has_remote_storage:
        services = [*arguments.agfs_of_file().values(), *(arguments.config or {}).values()]
        sections = (section for section in services if isinstance(section, dict))
        selecting = (section for section in sections if "cache" in (section.get("backend"), section.get("provider")))
        used = {section.get("instance") or "default" for section in selecting} or {"default"}
    return [f"the setting {key} of the cache {name}" for name in sorted(used) for _, key in _unknown_keys(cache, name)]


def without_unknown_settings(cache: dict[str, Any]) -> dict[str, Any]:
    known = copy.deepcopy(cache)
    for name in instances(known):
        for section, key in list(_unknown_keys(known, name)):
            del section[key]
    return known
