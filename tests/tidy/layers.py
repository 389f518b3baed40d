"""Which folders may include each other."""

from pathlib import Path

CORE = ["ragfs/base", "ragfs/fs"]
RUNTIME = [
    *CORE,
    "ragfs/backends",
    "ragfs/cache",
    "ragfs/clients",
    "ragfs/config",
    "ragfs/coordination",
    "ragfs/encryption",
    "ragfs/json",
    "ragfs/locks",
    "ragfs/mirror",
    "ragfs/providers",
    "ragfs/runtime",
    "ragfs/store",
]
# Component -> the folders that it may include, besides itself and the public headers. A file belongs to the longest
# matching entry. "*" makes each subfolder a separate component, so that one backend cannot include another.
MAY_INCLUDE = {
    "include": [],
    "examples": [],
    "ragfs/base": [],
    "ragfs/fs": ["ragfs/base"],
    "ragfs/json": CORE,
    "ragfs/encryption": CORE,
    "ragfs/store": CORE,
    "ragfs/clients/*": ["ragfs/base"],
    "ragfs/clients/dynamic": ["ragfs/base", "ragfs/clients/redis"],
    "ragfs/clients/s3": ["ragfs/base", "ragfs/json"],
    "ragfs/locks": CORE,
    "ragfs/locks/redis": [*CORE, "ragfs/locks", "ragfs/clients/redis"],
    "ragfs/coordination": CORE,
    "ragfs/coordination/*": [*CORE, "ragfs/coordination"],
    "ragfs/coordination/redis": [*CORE, "ragfs/coordination", "ragfs/clients/redis"],
    "ragfs/backends/*": [*CORE, "ragfs/clients", "ragfs/coordination", "ragfs/json", "ragfs/locks"],
    "ragfs/cache": [*CORE, "ragfs/cache", "ragfs/coordination", "ragfs/locks"],
    "ragfs/cache/coherence": [
        *CORE,
        "ragfs/coordination",
        "ragfs/locks",
        "ragfs/cache/format",
        "ragfs/cache/stats",
        "ragfs/cache/tiers",
    ],
    "ragfs/cache/format": CORE,
    "ragfs/cache/stats": [*CORE, "ragfs/cache/format"],
    "ragfs/cache/tiers": [*CORE, "ragfs/coordination", "ragfs/cache/format"],
    "ragfs/providers/*": [*CORE, "ragfs/cache"],
    "ragfs/providers/dynamic": [*CORE, "ragfs/clients/dynamic"],
    "ragfs/providers/embedded": [*CORE, "ragfs/cache", "ragfs/store"],
    "ragfs/providers/plugin": [*CORE, "ragfs/cache", "ragfs/store/disk", "plugins/host"],
    "ragfs/providers/redis": [*CORE, "ragfs/cache", "ragfs/clients/redis"],
    "ragfs/mirror": [*CORE, "ragfs/backends/local", "ragfs/backends/s3", "ragfs/encryption", "ragfs/json"],
    "ragfs/config": ["ragfs/base", "ragfs/clients/redis", "ragfs/json"],
    "ragfs/runtime": RUNTIME,
    "ragfs/api": ["ragfs/base", "ragfs/config", "ragfs/runtime"],
    "ragfs/server": RUNTIME,
    "ragfs/fuse": RUNTIME,
    "ragfs/cli": [*RUNTIME, "ragfs/fuse", "ragfs/server"],
    "plugins/*": ["plugins/support"],
    "plugins/host": ["ragfs/base"],
    "openviking": RUNTIME,
    "python": [*RUNTIME, "openviking"],
    "tools/*": [*RUNTIME, "ragfs/cli", "tests/support"],
}
UNRESTRICTED = ("tests/", "bench/")
# What unit tests may include in addition to the dependencies of their component.
TEST_FIXTURES = ["tests", "ragfs/backends/mem", "ragfs/backends/queue", "ragfs/locks"]


def component(name: str) -> tuple[str, list[str]] | None:
    """Returns the root folder of the file's component and the folders that it may include."""
    for folder in Path(name).parents:
        for key in (str(folder), f"{folder.parent}/*"):
            if key in MAY_INCLUDE:
                return str(folder), MAY_INCLUDE[key]
    return None


def allowed(name: str, included: str) -> bool:
    """Both paths are relative to the project root."""
    if name.startswith(UNRESTRICTED):
        return True
    root, folders = component(name)
    if included.startswith("include/"):
        # Plugins are loaded through the C ABI and are not linked with the library.
        is_plugin = root.startswith("plugins/") and root != "plugins/host"
        return not is_plugin or included == "include/ragfs/ragfs_engine_v1.h"
    if name.endswith("_test.cc"):
        folders = [*folders, *TEST_FIXTURES]
    same_component = (component(included) or ("",))[0] == root
    return same_component or included.startswith(tuple(f"{folder}/" for folder in folders))
