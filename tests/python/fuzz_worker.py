"""Makes the same random calls on our module and on upstream's, and prints each difference that is not permitted.

Arguments: work directory, directory of upstream's module, lock provider, seed, first call, number of calls.
The last line of the output is the number of compared calls.

Each round of ROUND_LENGTH calls starts on empty mounts. Each batch of BATCH_LENGTH calls has new clients and its own
seed, so it can be repeated alone.
"""

import contextlib
import importlib.machinery
import importlib.util
import os
import shutil
import sys
from pathlib import Path

from fuzz_calls import NAMES, RELEASE, Call, CallGenerator
from fuzz_rules import (
    DATA_MOUNTS,
    DIRECTORY,
    Lock,
    State,
    defects_of,
    describe,
    has_expected_effect,
    is_allowed,
    is_below,
    locks_of,
    mount_of,
    paths_of,
)
from harness import stand_in

ROUND_LENGTH, BATCH_LENGTH = 100, 1000
MUTATIONS = ("write", "create", "touch", "mkdir", "ensure_parent_dirs", "rm", "mv", "copy_within_mount")
UNLOCKED = {"disable_auto_pathlock": "true"}


class Peer:
    """One client with its mounts."""

    def __init__(self, module, root: Path, lock_provider: str):
        self.client = module.RAGFSBindingClient(
            config={
                "service_name": root.name,
                "log": {"level": "ERROR", "output": "stderr"},
                "pathlock": {"provider": lock_provider},
            }
        )
        self.root = str(root)
        for mount in ("/local", "/local2"):
            os.makedirs(self.root + mount)
            self.client.mount("localfs", mount, {"local_dir": self.root + mount})
        self.client.mount("memfs", "/mem", {})
        self.client.mount("queuefs", "/queue", {"backend": "sqlite", "db_path": str(root / "queue.db")})
        self.client.mount("serverinfofs", "/serverinfo", {"version": "1.0.0"})

    def run(self, call: Call) -> object:
        """Returns the result or the exception."""
        try:
            result = getattr(self.client, call.method)(*call.args, **call.keywords)
            if call.method == "glob_directory":
                result["later_entries"] = self._later_entries(call, result["next_token"])
            return result
        except Exception as error:
            return error.with_traceback(None)  # a traceback would keep the client alive

    def _later_entries(self, call: Call, token: str | None) -> list:
        """Reads the remaining pages of a glob. Tokens cannot be compared, but the entries that they lead to can."""
        entries = []
        while token is not None:
            page = self.client.glob_directory(*call.args, **call.keywords | {"continuation_token": token})
            entries += page["entries"]
            token = page["next_token"]
        return entries

    def tree(self, mount: str) -> dict:
        """Maps each path of the mount to its size or DIRECTORY. Leaves out lock files and temporary files."""
        found = {mount: DIRECTORY}
        if mount == "/mem":
            for entry in self.client.tree_directory(mount, show_hidden=True):
                found[entry["path"]] = DIRECTORY if entry["info"]["isDir"] else entry["info"]["size"]
            return found
        pending = [mount]
        for directory in pending:
            for entry in os.scandir(self.root + directory):
                if entry.name.startswith(".ragfs") or ".ovlock" in entry.name:
                    continue
                path = f"{directory}/{entry.name}"
                found[path] = DIRECTORY if entry.is_dir() else entry.stat().st_size
                if entry.is_dir():
                    pending.append(path)
        return found


class Pair:
    """A client of each module. Both have the same files and locks, until `has_diverged`."""

    def __init__(self, modules: list, work: Path, name: str, lock_provider: str):
        self.ours, self.upstream = (Peer(module, work / side / name, lock_provider) for side, module in modules)
        self.lock_provider = lock_provider
        self.tree = {path: size for mount in DATA_MOUNTS for path, size in self.ours.tree(mount).items()}
        self.lock_sets = []  # (ours, upstream's, their locks), oldest first
        self.has_diverged = False

    def check(self, call: Call, label: str) -> None:
        """Makes the call on both clients, and prints any difference that is not permitted."""
        tree, locks = self.tree, self._held_locks()
        if difference := self._compare(call):
            print(f"{label}: {call}", difference, f"before: {tree} {locks}", sep="\n  ", flush=True)

    def calls_to_empty(self) -> list[Call]:
        """The calls that release all locks, and remove all files and queues."""
        paths = [f"{mount}/{name}" for mount in DATA_MOUNTS for name in NAMES]
        return [
            *[Call(RELEASE, [])] * len(self.lock_sets),
            *(
                Call("rm", [path, self.tree[path] == DIRECTORY], {"ctx": UNLOCKED})
                for path in paths
                if path in self.tree
            ),
            *(Call("rm", [queue, True]) for queue in ("/queue/q", "/queue/none")),
        ]

    def _held_locks(self) -> list[Lock]:
        return [lock for *_, locks in self.lock_sets for lock in locks]

    def _compare(self, call: Call) -> str | None:
        if call.method == RELEASE:
            return self._release_oldest()
        if call.method in ("rm", "mv") and call.args[0] in (DATA_MOUNTS if call.method == "rm" else ["/mem"]):
            return None  # upstream would remove the mount's own directory, which breaks all later calls
        mine, theirs = self.ours.run(call), self.upstream.run(call)
        is_equal = mine == theirs
        if not is_equal:
            ours, upstream = describe(call, mine, self.ours.root), describe(call, theirs, self.upstream.root)
            is_equal = ours == upstream
        if not is_equal:
            defects = defects_of(call, self.tree, self._held_locks())
            if not is_allowed(call, upstream, ours, State(self.tree, self._held_locks(), self.lock_provider)):
                self.has_diverged = True
                return f"defects: {defects}\n  ours: {ours}\n  upstream: {upstream}"
            if "into itself" in defects and upstream.startswith("ok "):
                self.has_diverged = True  # upstream's memfs now has entries that no listing shows
                return self._check_our_tree(call, mount_of(paths_of(call)[0]), has_failed=True)
        if call.method.startswith("pathlock_acquire"):
            self._keep_lock_sets(call, mine, theirs, is_equal)
        elif call.method not in MUTATIONS:
            return None
        if call.method in ("rm", "mv") and self.lock_provider == "filesystem" and not isinstance(theirs, Exception):
            self._repair_upstream_locks(call)
        return self._compare_trees(call, is_equal, [isinstance(result, Exception) for result in (mine, theirs)])

    def _keep_lock_sets(self, call: Call, mine: object, theirs: object, is_equal: bool) -> None:
        """Keeps the lock sets if both clients have acquired the same one, and otherwise releases them."""
        if is_equal and not isinstance(mine, Exception):
            self.lock_sets.append((mine, theirs, locks_of(call, self.tree)))
            return
        for peer, result in ((self.ours, mine), (self.upstream, theirs)):
            if not isinstance(result, Exception):
                peer.client.pathlock_release({}, result)

    def _release_oldest(self) -> str | None:
        if not self.lock_sets:
            return None
        calls = [Call("pathlock_release", [{}, lock_set]) for lock_set in self.lock_sets.pop(0)[:2]]
        ours, upstream = (
            describe(call, peer.run(call), peer.root) for peer, call in zip((self.ours, self.upstream), calls)
        )
        return None if ours == upstream else f"ours: {ours}\n  upstream: {upstream}"

    def _repair_upstream_locks(self, call: Call) -> None:
        """Upstream moves and removes lock files with their directory. Undoes the effects on that directory only.

        A moved lock file would lock the new path, so it is deleted. A lock set that has lost a file is released.
        """
        source, target = paths_of(call)[0], paths_of(call)[-1]
        if call.method == "mv" and source == target:
            return
        for lock_set in list(self.lock_sets):
            mine, theirs, _ = lock_set
            if any(is_below(file, source) for file in theirs["lock_paths"]):
                self.lock_sets.remove(lock_set)
                self.ours.client.pathlock_release({}, mine)
                with contextlib.suppress(Exception):
                    self.upstream.client.pathlock_release({}, theirs)
        if call.method == "mv" and self.tree.get(source) == DIRECTORY:
            if target.startswith("/mem"):
                self.upstream.run(Call("rm", [f"{target}/.path.ovlock"], {"ctx": UNLOCKED}))
            for file in list(Path(self.upstream.root + target).rglob("*.ovlock*")):
                file.unlink()

    def _compare_trees(self, call: Call, is_equal: bool, has_failed: list[bool]) -> str | None:
        """Compares the mounts that the call names. If it has failed in only one module, checks ours alone."""
        paths = paths_of(call)
        for mount in sorted({*map(mount_of, paths)}.intersection(DATA_MOUNTS)):
            mine, theirs = self.ours.tree(mount), self.upstream.tree(mount)
            if mine != theirs and (any(has_failed) or not is_equal):
                # A lock creates its directory, and the modules stop at different points of a failing call.
                for path, kind in sorted(mine.items() ^ theirs.items(), key=lambda item: item[0]):
                    if kind == DIRECTORY and path not in self.tree and any(is_below(f"{p}/", path) for p in paths):
                        (self.upstream if path in mine else self.ours).run(Call("mkdir", [path]))
                mine, theirs = self.ours.tree(mount), self.upstream.tree(mount)
            self.has_diverged |= mine != theirs
            if has_failed[0] != has_failed[1]:
                if difference := self._check_our_tree(call, mount, has_failed[0]):
                    return difference
            elif mine != theirs:
                return f"ours: {mine.items() - theirs.items()}\n  upstream: {theirs.items() - mine.items()}"
            self.tree = {path: size for path, size in self.tree.items() if mount_of(path) != mount} | mine
        return None

    def _check_our_tree(self, call: Call, mount: str, has_failed: bool) -> str | None:
        before = {path: size for path, size in self.tree.items() if mount_of(path) == mount}
        after = self.ours.tree(mount)
        if has_expected_effect(call, has_failed, before, after):
            return None
        self.has_diverged = True
        return f"ours has the wrong effect: {after.items() ^ before.items()}"


def load_module(directory: str):
    """Loads a second module with the name of ours."""
    spec = importlib.machinery.PathFinder.find_spec("ragfs_python", [directory])
    del sys.modules["ragfs_python"]
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def run_batch(modules: list, work: Path, lock_provider: str, seed: int, first: int) -> int:
    """Returns the number of compared calls."""
    calls, compared = CallGenerator(seed * 1_000_003 + first), 0
    pairs = {}
    for start in range(first, first + BATCH_LENGTH, ROUND_LENGTH):
        for name in ("left", "right"):  # two clients of one module must not affect each other
            if name in pairs and not pairs[name].has_diverged:
                for call in pairs[name].calls_to_empty():
                    pairs[name].check(call, f"before call {start}")
            if name not in pairs or pairs[name].has_diverged:
                # Our errors alter a bare "500" in a path, because OpenViking would read it as an HTTP status.
                pairs[name] = Pair(modules, work / f"round{start}", name, lock_provider)
        for number in range(start, start + ROUND_LENGTH):
            call, pair = calls.next(), pairs[calls.rng.choice(("left", "right"))]
            if not pair.has_diverged:
                compared += 1
                pair.check(call, f"call {number}")
    return compared


def main() -> None:
    stand_in.install()
    import ragfs_python

    work, upstream, lock_provider = Path(sys.argv[1]), sys.argv[2], sys.argv[3]
    seed, first, count = map(int, sys.argv[4:])
    modules = [("ours", ragfs_python), ("upstream", load_module(upstream))]
    assert [hasattr(module.RAGFSBindingClient, "cache_stats") for _, module in modules] == [True, False]
    compared = 0
    for start in range(first, first + count, BATCH_LENGTH):
        compared += run_batch(modules, work, lock_provider, seed, start)
        shutil.rmtree(work)
    print(compared)


if __name__ == "__main__":
    main()
