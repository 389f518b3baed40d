"""Shows which parts our module really borrows in a server, by recording its calls of OpenViking's bundled module."""

from pathlib import Path

from harness.openviking_environment import RELEASE, Environment, site_packages

# Writes each method and the mount of its path once. Every call of the lender passes through LenderClient.method().
RECORDER = """
import os
from ragfs_python._lender import LenderClient

seen, find_method = set(), LenderClient.method

def method(client, name):
    def recorded(*args, **kwargs):
        mount = args[0].lstrip("/").partition("/")[0] if args and isinstance(args[0], str) else ""
        if (line := f"{name.removesuffix('_async')} /{mount}") not in seen:
            seen.add(line)
            with open(os.environ["LENDER_CALLS"], "a") as file:
                print(line, file=file)
        return found(*args, **kwargs)

    found = find_method(client, name)
    return recorded

LenderClient.method = method
"""


class LenderCalls:
    """Makes the servers of `environment` that get `variables` borrow `parts`. Our module must be installed there."""

    def __init__(self, environment: Environment, *parts: str):
        packages = site_packages(environment.folder)
        (packages / "lender_recorder.py").write_text(RECORDER)
        (packages / "z_lender_recorder.pth").write_text("import lender_recorder\n")
        self._file = Path(environment.folder, "lender_calls")
        self._file.touch()
        self._expected = {*parts, *(("queues", "hooks") if RELEASE >= (0, 5, 3) else ())}
        self.variables = {"RAGFS_TEST_BORROW": ",".join(parts), "LENDER_CALLS": str(self._file)}

    def check(self) -> None:
        """The lender has served exactly the expected parts. The servers must have written a file and run its job."""
        calls = set(self._file.read_text().splitlines())
        is_used = {
            "queues": {"write /queue", "read /queue"} <= calls,
            "hooks": "write /local" in calls,  # The lender runs its hooks and then finds no such mount.
            "locks": "pathlock_release /" in calls and any(call.startswith("pathlock_acquire") for call in calls),
        }
        assert {part for part in is_used if is_used[part]} == self._expected, sorted(calls)
